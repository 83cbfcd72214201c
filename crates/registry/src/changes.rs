//! Turns a request into the records that apply it. The leader appends them as one batch, so a change is atomic.
use crate::catalog::{Candidate, Catalog, hash};
use crate::error::require;
use crate::records::{Body, Fields, Key, LEVEL, SWITCHES, Setting, Version, is_empty, to_json};
use crate::request::{LATEST, Operation, Request};
use crate::state::{State, retired_subject};
use crate::{Code, Result};
use schemas::subject::DEFAULT_CONTEXT;
use schemas::{Compatibility, Format, SchemaId};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;

const MODES: [&str; 4] = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];

/// How many versions with the same outline a registration examines, and how many schemas among them it parses.
const OUTLINES_MAX: usize = 1_000;
const SPELLINGS_MAX: usize = 16;

/// The IDs above which a new one is chosen, besides those in the state.
#[derive(Clone, Copy, Default)]
pub(crate) struct IdFloor {
    /// The highest ID that the tree records for the request's context. It is higher than the state's if the topic has lost records.
    pub(crate) recorded: i32,
    /// Applies to a context without IDs.
    pub(crate) of_new_context: i32,
}

/// The effect of a request.
#[derive(Default)]
pub(crate) struct Change {
    /// Keys and values.
    pub(crate) records: Vec<(String, Option<String>)>,
    pub(crate) response: String,
    /// The context and the ID of the version that it stores.
    pub(crate) id: Option<(String, i32)>,
}

impl Change {
    fn put(&mut self, key: Key, value: String) {
        self.records.push((key.encode(), Some(value)));
    }

    fn remove(&mut self, state: &State, key: Key) {
        let spellings = state.spellings.get(&key).into_iter().flatten().cloned();
        self.records.extend(spellings.chain([key.encode()]).map(|key| (key, None)));
    }

    /// Deletes versions of one subject permanently, and retires the IDs that no other version has.
    fn purge(&mut self, state: &State, versions: &[Arc<Version>]) -> Result<()> {
        let offsets = BTreeSet::from_iter(versions.iter().map(|it| it.offset));
        for version in versions {
            // The ID of a soft-deleted schema still resolves, so its references must stay too.
            check_unreferenced(state, version, |it| !offsets.contains(&it.offset))?;
            if state
                .identified(version.context(), SchemaId::Id(version.id))
                .all(|it| offsets.contains(&it.offset))
            {
                let subject = retired_subject(version.context(), version.id);
                let value = json!({ "subject": subject, LEVEL: "NONE", "guid": version.guid.to_string() });
                self.put(Key::Setting(Setting::Config, subject), value.to_string());
            }
            self.remove(state, key_of(version));
        }
        Ok(())
    }
}

fn key_of(version: &Version) -> Key {
    Key::Schema(version.subject.clone(), version.number)
}

fn check_unreferenced(state: &State, version: &Version, counts: impl Fn(&Version) -> bool) -> Result<()> {
    state.referrers_of(version).find(|it| counts(it)).map_or(Ok(()), |referrer| {
        let (Version { subject, number, .. }, id) = (version, referrer.id);
        Err(Code::REFERENCE_EXISTS
            .with(format!("Version {number} of subject '{subject}' is referenced by schema {id}.")))
    })
}

impl Catalog<'_> {
    pub(crate) fn change(&self, request: &Request, id_floor: IdFloor) -> Result<Change> {
        let (mut change, subject) = (Change::default(), &request.subject);
        if !matches!(
            request.operation,
            Operation::Register | Operation::Put(Setting::Mode) | Operation::Reset(Setting::Mode)
        ) {
            self.check_writable(subject)?;
        }
        change.response = match request.operation {
            Operation::Register => self.register(request, id_floor, &mut change)?,
            Operation::DeleteSubject => self.delete_subject(request, &mut change)?,
            Operation::DeleteVersion => self.delete_version(request, &mut change)?,
            Operation::Put(setting) => self.put(setting, request, &mut change)?,
            Operation::Reset(setting) => {
                let previous = self
                    .setting(setting, subject, false)
                    .map_err(|it| Code::SUBJECT_NOT_FOUND.with(it.message))?;
                change.remove(&self.state.read(), Key::Setting(setting, subject.clone()));
                to_json(&previous)
            }
            _ => return Err(Code::BAD_REQUEST.with("The request is not a change.")),
        };
        Ok(change)
    }

    fn check_writable(&self, subject: &str) -> Result<()> {
        require!(
            !self.state.read().mode(subject).starts_with("READONLY"),
            NOT_PERMITTED,
            "Subject '{subject}' is in read-only mode."
        );
        Ok(())
    }

    fn register(&self, request: &Request, id_floor: IdFloor, change: &mut Change) -> Result<String> {
        let (mut candidate, subject) = (self.candidate(request, None)?, &request.subject);
        let all = self.versions(subject, true).unwrap_or_default();
        let (deleted, live): (Vec<_>, Vec<_>) = all.iter().cloned().partition(|it| it.is_deleted());
        if let Some(known) = self.find_equal(&candidate, &live)? {
            return self.show(request, &known);
        }
        self.check_writable(subject)?;
        let is_import = self.state.read().mode(subject) == "IMPORT";
        require!(
            is_import || candidate.version.id == 0,
            NOT_PERMITTED,
            "Subject '{subject}' is not in IMPORT mode."
        );
        require!(
            !is_import || candidate.version.id > 0,
            NOT_PERMITTED,
            "Subject '{subject}' is in IMPORT mode, which requires an ID."
        );
        let next = successor(all.last().map_or(0, |it| it.number), "version numbers")?;
        if !is_import {
            require!(
                [0, next].contains(&candidate.version.number),
                INVALID_SCHEMA,
                "The next version of the subject is {next}."
            );
            self.admit(&mut candidate, &live, &deleted)?;
        }
        let stored = self.find_stored_spelling(&candidate)?;
        let is_reformatted = candidate.version.definition.text != candidate.submitted;
        let mut new = candidate.into_version();
        new.guid = new.computed_guid();
        if let Some(old) = stored {
            new.definition = old.definition.clone();
            new.guid = if new.extra.get("ruleSet") == old.extra.get("ruleSet") {
                old.guid
            } else {
                new.computed_guid()
            };
        } else if is_reformatted {
            // Reformatting can push a schema over a limit, and what is stored must be usable.
            self.parse(&new)?;
        }
        new.number = if new.number == 0 { next } else { new.number };
        store(&self.state.read(), &mut new, &deleted, id_floor, change)?;
        self.show(request, &new)
    }

    /// Finds the same schema with another text under any subject of the context, so that it keeps its ID. Such texts come from
    /// other registries, from imports, and from Protobuf descriptors.
    fn find_stored_spelling(&self, candidate: &Candidate) -> Result<Option<Arc<Version>>> {
        let (new, outline) = (&candidate.version, candidate.version.definition.outline());
        let mut ids = BTreeSet::new();
        let others = {
            let state = self.state.read();
            let holder = state.identified(new.context(), SchemaId::Id(new.id)).take(1);
            let similar = state.with_outline(outline).take(if new.id == 0 { OUTLINES_MAX } else { 0 });
            let others = holder.chain(similar).filter(|old| {
                old.context() == new.context()
                    && old.definition.format == new.definition.format
                    && old.metadata() == new.metadata()
                    && (new.id > 0 || old.extra.get("ruleSet") == new.extra.get("ruleSet"))
                    && candidate.has_references_of(old)
                    && ids.insert(old.id)
            });
            let exact = state.identified(new.context(), SchemaId::Guid(new.computed_guid()));
            if new.id == 0
                && exact.filter(|it| it.context() == new.context()).any(|it| it.has_same_schema(new))
            {
                return Ok(None);
            }
            Vec::from_iter(others.take(SPELLINGS_MAX).cloned())
        };
        for old in others {
            match self.is_spelling_of(candidate, &old) {
                Ok(true) => return Ok(Some(old)),
                // A schema that is too large or too slow to compare can always get an ID of its own.
                Err(error) if new.id > 0 => return Err(error),
                _ => {}
            }
        }
        Ok(None)
    }

    fn is_spelling_of(&self, candidate: &Candidate, old: &Version) -> Result<bool> {
        let Version { id, definition, .. } = &candidate.version;
        let is_equal = |is_canonical| -> Result<bool> {
            Ok(candidate.fingerprint(is_canonical)? == self.fingerprint(old, is_canonical)?)
        };
        if old.definition.text == definition.text {
            return Ok(true);
        }
        if *id > 0 {
            return is_equal(candidate.is_compared_canonically());
        }
        // A client that requests normalization gets a normalized text.
        Ok(self.fingerprint(old, false)? == Some(hash(&definition.text))
            || (candidate.normalize
                && definition.format == Format::Protobuf
                && is_equal(true)?
                && Some(hash(&self.parse(old)?.text(true))) == self.fingerprint(old, false)?))
    }

    /// Checks a new schema, and completes it from the subject's other versions.
    fn admit(
        &self,
        candidate: &mut Candidate,
        live: &[Arc<Version>],
        deleted: &[Arc<Version>],
    ) -> Result<()> {
        self.validate(candidate)?;
        for (target, number) in candidate.version.targets() {
            let is_live = self.state.read().version(&target, number).is_some_and(|it| !it.is_deleted());
            require!(
                is_live,
                INVALID_SCHEMA,
                "The referenced version {number} of subject '{target}' is deleted."
            );
        }
        let (violations, subject) = (self.violations(candidate, live)?, &candidate.version.subject);
        require!(
            violations.is_empty(),
            INCOMPATIBLE_SCHEMA,
            "The schema is incompatible with an earlier schema of subject '{subject}' at level {}: {}",
            self.level(subject).name(),
            violations.join("; ")
        );
        // Clients apply the rules of a migrated subject, such as encryption, so a new version must keep them.
        for (name, value) in
            ["metadata", "ruleSet"].into_iter().filter_map(|it| live.last()?.extra.get_key_value(it))
        {
            candidate.version.extra.entry(name).or_insert_with(|| value.clone());
        }
        if let Some(old) = self.find_equal(candidate, deleted)? {
            (candidate.version.definition, candidate.version.extra) =
                (old.definition.clone(), old.extra.clone());
        }
        Ok(())
    }

    fn delete_subject(&self, request: &Request, change: &mut Change) -> Result<String> {
        let subject = &request.subject;
        let mut versions = self.versions(subject, true)?;
        let (state, is_deleted) = (self.state.read(), versions.iter().all(|it| it.is_deleted()));
        if request.flag("permanent") {
            require!(
                is_deleted,
                SUBJECT_NOT_SOFT_DELETED,
                "Subject '{subject}' must be soft-deleted before it is deleted permanently."
            );
            change.purge(&state, &versions)?;
            for setting in [Setting::Config, Setting::Mode]
                .into_iter()
                .filter(|it| state.own_setting(*it, subject).is_some())
            {
                change.remove(&state, Key::Setting(setting, subject.clone()));
            }
            change.remove(&state, Key::DeleteSubject(subject.clone()));
        } else {
            require!(
                !is_deleted,
                SUBJECT_SOFT_DELETED,
                "Subject '{subject}' is already soft-deleted. Set permanent=true to delete it permanently."
            );
            // This record replaces the previous one at compaction, so it covers the deleted versions too.
            let value = json!({ "subject": subject, "version": versions.last().map(|it| it.number) });
            change.put(Key::DeleteSubject(subject.clone()), value.to_string());
            versions.retain(|it| !it.is_deleted());
            versions.iter().try_for_each(|it| {
                check_unreferenced(&state, it, |it| !it.is_deleted() && it.subject != *subject)
            })?;
        }
        Ok(to_json(&Vec::from_iter(versions.iter().map(|it| it.number))))
    }

    fn delete_version(&self, request: &Request, change: &mut Change) -> Result<String> {
        let (number, is_permanent) = (request.version.unwrap_or(LATEST), request.flag("permanent"));
        let version = self.version(&request.subject, number, is_permanent || number != LATEST)?;
        let (state, number) = (self.state.read(), version.number);
        if is_permanent {
            require!(
                version.is_deleted(),
                VERSION_NOT_SOFT_DELETED,
                "Version {number} must be soft-deleted before it is deleted permanently."
            );
            change.purge(&state, &[version])?;
        } else {
            require!(
                !version.is_deleted(),
                VERSION_SOFT_DELETED,
                "Version {number} is already soft-deleted. Set permanent=true to delete it permanently."
            );
            check_unreferenced(&state, &version, |it| !it.is_deleted())?;
            change.put(key_of(&version), to_json(&Body { deleted: true, ..version.body() }));
        }
        Ok(number.to_string())
    }

    fn put(&self, setting: Setting, request: &Request, change: &mut Change) -> Result<String> {
        let (body, subject) = (Value::Object(request.json()?), &request.subject);
        let state = self.state.read();
        let (mut stored, mut response) = (Fields::new(), Fields::new());
        stored.extend((!subject.is_empty()).then(|| ("subject".to_owned(), json!(subject))));
        stored.extend(state.own_setting(setting, subject).cloned().unwrap_or_default());
        let mut set = |in_record: &str, in_response: &str, value: Value| {
            stored.insert(in_record.to_owned(), value.clone());
            response.insert(in_response.to_owned(), value);
        };
        if setting == Setting::Mode {
            let mode = body["mode"].as_str().unwrap_or_default().to_ascii_uppercase();
            require!(
                MODES.contains(&mode.as_str()),
                INVALID_MODE,
                "Invalid mode; use one of {}.",
                MODES.join(", ")
            );
            let may_import = || {
                request.flag("force")
                    || state.mode(subject) == mode
                    || state.within(subject).all(|it| it.is_deleted())
            };
            require!(
                mode != "IMPORT" || may_import(),
                NOT_PERMITTED,
                "IMPORT mode requires that no versions exist, or force=true."
            );
            set("mode", "mode", mode.into());
        } else {
            for (field, value) in body.as_object().into_iter().flatten() {
                require!(
                    is_applied(field, value),
                    INVALID_LEVEL,
                    "The setting {field} is not supported, or not with this value."
                );
            }
            let switches = SWITCHES.into_iter().filter(|name| body[name].is_boolean());
            switches.clone().for_each(|name| set(name, name, body[name].clone()));
            let level = body["compatibility"].as_str().or(body[LEVEL].as_str());
            if level.is_some() || switches.count() == 0 {
                let level: Compatibility =
                    level.unwrap_or_default().parse().map_err(|it| Code::INVALID_LEVEL.with(it))?;
                set(LEVEL, "compatibility", level.name().into());
            }
        }
        change.put(Key::Setting(setting, subject.clone()), to_json(&stored));
        Ok(to_json(&response))
    }
}

/// Whether a field of a configuration takes effect, or describes what this registry does anyway.
fn is_applied(field: &str, value: &Value) -> bool {
    let is_supported = match field {
        "compatibility" | LEVEL | "subject" => value.is_string(),
        "compatibilityPolicy" => value == "STRICT",
        "validateFields" => value == false,
        // There are no rules to validate.
        "validateRules" => value.is_boolean(),
        _ => SWITCHES.contains(&field) && value.is_boolean(),
    };
    is_supported || is_empty(value) || value == ""
}

fn successor(number: i32, what: &str) -> Result<i32> {
    number.checked_add(1).ok_or_else(|| Code::NOT_PERMITTED.with(format!("All {what} are used.")))
}

/// Checks the ID of an imported version, or chooses one.
fn assign_id(state: &State, new: &Version, id_floor: IdFloor) -> Result<i32> {
    let (context, id) = (new.context(), new.id);
    let holder = |id| state.identified(context, id).next();
    let is_free = holder(SchemaId::Guid(new.guid)).is_none_or(|it| it.has_same_schema(new));
    require!(is_free, INVALID_SCHEMA, "A different schema has the same GUID; change the text.");
    if id > 0 {
        let retired = state.retired_guid(context, id);
        let is_free = holder(SchemaId::Id(id)).is_none_or(|it| it.has_same_schema(new))
            && retired.is_none_or(|it| *it == new.guid.to_string().as_str());
        require!(is_free, NOT_PERMITTED, "ID {id} was assigned to a different schema.");
        return Ok(id);
    }
    let mut equal = state.identified(context, SchemaId::Guid(new.guid)).map(|it| it.id);
    let known = equal.find(|id| holder(SchemaId::Id(*id)).is_some_and(|it| it.has_same_schema(new)));
    let highest =
        state.contexts.get(context).copied().filter(|it| *it > 0).unwrap_or(id_floor.of_new_context);
    known.map_or_else(|| successor(highest.max(id_floor.recorded), "schema IDs"), Ok)
}

/// Adds the records of a new version. `deleted` are the soft-deleted versions of its subject.
fn store(
    state: &State,
    new: &mut Version,
    deleted: &[Arc<Version>],
    id_floor: IdFloor,
    change: &mut Change,
) -> Result<()> {
    new.id = assign_id(state, new, id_floor)?;
    change.id = Some((new.context().to_owned(), new.id));
    if let Some(old) = state.version(&new.subject, new.number) {
        require!(
            old.is_deleted(),
            NOT_PERMITTED,
            "Version {} already exists with a different schema or ID.",
            old.number
        );
        if old.id != new.id {
            change.purge(state, std::slice::from_ref(old))?;
        }
    }
    let context = new.context();
    if context != DEFAULT_CONTEXT && !state.contexts.contains_key(context) {
        change.put(
            Key::Context(context.to_owned()),
            json!({ "tenant": "default", "context": context }).to_string(),
        );
    }
    change.put(key_of(new), to_json(&new.body()));
    for old in deleted
        .iter()
        .filter(|it| it.id == new.id && it.number < new.number && state.referrers_of(it).next().is_none())
    {
        change.remove(state, key_of(old));
    }
    Ok(())
}
