//! Compares a file with the state of a cluster. It does no I/O.
//!
//! Invariants: the plan for the state after a plan is empty. What grants access comes before what revokes it, and a deletion comes last.
use super::Mistake;
use super::state::State;
use super::tree::ancestors;
use super::wanted::{Section, Statement, Subject, Wanted, Znode};
use crate::output::counted;
use crate::setting_effects::Change as Setting;
use crate::{acl, quota};
use base64::Engine as _;
use bytes::Bytes;
use client::kafka::{NewTopic, QuotaEntity, Record, ScramUser};
use jute::Acl;
use schemas::{Compatibility, Definition};
use security::Secret;
use security::authorizer::AclBinding;
use security::sasl::ScramMechanism;
use security::sasl::scram::ITERATIONS_MIN;
use serde_json::{Value, json};
use sha1::{Digest as _, Sha1};
use std::collections::{BTreeMap, BTreeSet};

/// What ZooKeeper shows instead of the hash in a `digest` entry.
pub(super) const MASK: &str = "x";
/// ZooKeeper's permission bits to create children and to set the ACL.
const CREATE: i32 = 4;
const ADMIN: i32 = 16;

#[derive(Clone, Copy, Default)]
pub(super) struct Options {
    pub(super) prunes: bool,
    pub(super) writes_records: bool,
}

pub(super) struct Step {
    /// The line that asks for it; 0 for what the file lacks.
    pub(super) line: u64,
    pub(super) name: String,
    pub(super) change: Change,
}

pub(super) enum Change {
    CreateTopic(NewTopic),
    SetTopic(Vec<Setting>),
    Grow(i32),
    Replicate(usize),
    /// With the latest schemas of the keys and the values, if the file has their subjects.
    WriteRecords(Vec<(u64, Record)>, [Option<Definition>; 2]),
    DeleteTopic,
    SetLevel(Option<Compatibility>),
    /// `follows_latest` if the registry can check it now, because nothing else changes before it.
    Register {
        definition: Definition,
        follows_latest: bool,
    },
    DeleteSubject,
    SetPassword {
        credentials: Vec<ScramUser>,
        password: Secret,
        is_new: bool,
    },
    DeleteUser(Vec<ScramUser>),
    CreateAcl(AclBinding),
    DeleteAcl(AclBinding),
    SetQuotas(QuotaEntity, Vec<(String, Option<f64>)>),
    CreateZnode(Option<Bytes>, Vec<Acl>),
    SetData(Bytes, i32),
    SetAcl(Vec<Acl>),
    DeleteZnode,
    RunSql {
        statement: Statement,
        is_new: bool,
    },
    DropSql,
}

impl Step {
    pub(super) fn row(&self) -> Value {
        fn settings<T: ToString>(changes: &[(String, Option<T>)]) -> String {
            let each = changes.iter().map(|(key, value)| match value {
                Some(value) => format!("{key}={}", value.to_string()),
                None => format!("unset {key}"),
            });
            Vec::from_iter(each).join(" ")
        }
        let action = |is_new: &bool| if *is_new { "create" } else { "set" };
        let acl_text = |acl: &[Acl]| Vec::from_iter(acl.iter().map(|it| acl::format(&masked(it)))).join(",");
        let binding = |AclBinding { pattern, entry }: &AclBinding| {
            let (kind, pattern_type) = (pattern.resource_type, pattern.pattern_type.name());
            format!(
                "{} {} on {kind}:{pattern_type}:{} from {}",
                entry.permission_type, entry.operation, pattern.name, entry.host
            )
        };
        let (change, resource, detail) = match &self.change {
            Change::CreateTopic(new) => {
                let counts = [("partitions", new.partitions), ("replicas", new.replicas.map(i32::from))];
                let counts =
                    counts.into_iter().filter_map(|(key, count)| Some((key.to_owned(), count?.to_string())));
                let all = counts.chain(new.settings.iter().cloned()).map(|(key, value)| (key, Some(value)));
                ("create", "topic", settings(&Vec::from_iter(all)))
            }
            Change::SetTopic(changes) => ("set", "topic", settings(changes)),
            Change::Grow(count) => ("set", "topic", format!("partitions={count}")),
            Change::Replicate(count) => ("set", "topic", format!("replicas={count}")),
            Change::WriteRecords(records, _) => ("write", "topic", counted(records.len(), "record")),
            Change::DeleteTopic => ("delete", "topic", String::new()),
            Change::SetLevel(level) => {
                ("set", "subject", settings(&[("compatibility".to_owned(), level.map(|it| it.name()))]))
            }
            Change::Register { .. } => ("create", "schema", format!("line {}", self.line)),
            Change::DeleteSubject => ("delete", "subject", String::new()),
            Change::SetPassword { is_new, .. } => (action(is_new), "user", "password".to_owned()),
            Change::DeleteUser(_) => ("delete", "user", String::new()),
            Change::CreateAcl(acl) => ("create", "acl", binding(acl)),
            Change::DeleteAcl(acl) => ("delete", "acl", binding(acl)),
            Change::SetQuotas(_, changes) => ("set", "quota", settings(changes)),
            Change::CreateZnode(_, acl) => ("create", "znode", acl_text(acl)),
            Change::SetData(data, _) => ("set", "znode", counted(data.len(), "byte")),
            Change::SetAcl(acl) => ("set", "znode", acl_text(acl)),
            Change::DeleteZnode => ("delete", "znode", String::new()),
            Change::RunSql { is_new, .. } => (action(is_new), "sql", String::new()),
            Change::DropSql => ("delete", "sql", String::new()),
        };
        json!({"change": change, "resource": resource, "name": self.name, "detail": Some(detail).filter(|it| !it.is_empty())})
    }
}

struct Planner<'a> {
    wanted: &'a Wanted,
    state: &'a State,
    options: Options,
    steps: Vec<Step>,
    mistakes: Vec<Mistake>,
}

/// The steps in their order, and the changes that cannot be made.
pub(super) fn plan(wanted: &Wanted, state: &State, options: Options) -> (Vec<Step>, Vec<Mistake>) {
    let mut planner = Planner { wanted, state, options, steps: Vec::new(), mistakes: Vec::new() };
    planner.access();
    planner.topics();
    wanted.subjects.iter().for_each(|subjects| planner.subjects(subjects));
    wanted.znodes.iter().for_each(|znodes| planner.znodes(znodes));
    planner.records();
    planner.sql();
    if options.prunes {
        planner.deletions();
    }
    // This client may log in with one of these passwords.
    planner.steps.sort_by_key(|step| matches!(step.change, Change::SetPassword { is_new: false, .. }));
    (planner.steps, planner.mistakes)
}

impl Planner<'_> {
    fn add(&mut self, line: u64, name: &str, change: Change) {
        self.steps.push(Step { line, name: name.to_owned(), change });
    }

    /// The keys that must be set, and with `--prune` those that must be reset.
    fn differences<T: Clone>(
        &self,
        wanted: &BTreeMap<String, T>,
        current: &BTreeMap<String, T>,
        are_equal: impl Fn(&str, &T, &T) -> bool,
    ) -> Vec<(String, Option<T>)> {
        let set =
            wanted.iter().filter(|(key, new)| current.get(*key).is_none_or(|old| !are_equal(key, new, old)));
        let reset = current.keys().filter(|key| self.options.prunes && !wanted.contains_key(*key));
        set.map(|(key, value)| (key.clone(), Some(value.clone())))
            .chain(reset.map(|key| (key.clone(), None)))
            .collect()
    }

    fn access(&mut self) {
        let (wanted, state) = (self.wanted, self.state);
        for (acl, line) in wanted.acls.iter().flatten().filter(|(acl, _)| !state.acls.contains(acl)) {
            self.add(*line, &acl.entry.principal.to_string(), Change::CreateAcl(acl.clone()));
        }
        for (entity, (line, values)) in wanted.quotas.iter().flatten() {
            let changes = self.differences(
                values,
                state.quotas.get(entity).unwrap_or(&BTreeMap::new()),
                |_, new, old| new == old,
            );
            if !changes.is_empty() {
                self.add(*line, &quota::describe(entity), Change::SetQuotas(entity.clone(), changes));
            }
        }
        for (name, (line, password)) in wanted.users.iter().flatten() {
            let new = |mechanism| ScramUser { name: name.clone(), mechanism, iterations: ITERATIONS_MIN };
            let (credentials, is_new) = match state.users.get(name) {
                None => (ScramMechanism::ALL.map(new).to_vec(), true),
                Some(credentials) if state.outdated_passwords.contains(name) => (credentials.clone(), false),
                Some(_) => continue,
            };
            match password.clone() {
                Ok(password) => self.add(*line, name, Change::SetPassword { credentials, password, is_new }),
                Err(variable) => {
                    self.mistakes.push(Mistake(*line, format!("set {variable} to the password of {name}")))
                }
            }
        }
    }

    fn topics(&mut self) {
        let (wanted, state) = (self.wanted.topics.iter().flatten(), self.state);
        for (name, (line, topic)) in wanted.clone().filter(|(name, _)| !state.topics.contains_key(*name)) {
            let (partitions, replicas, settings) =
                (topic.partitions, topic.replicas, topic.settings.clone().into_iter().collect());
            self.add(
                *line,
                name,
                Change::CreateTopic(NewTopic { name: name.clone(), partitions, replicas, settings }),
            );
        }
        let existing = Vec::from_iter(
            wanted.filter_map(|(name, (line, it))| Some((*line, name, it, state.topics.get(name)?))),
        );
        for &(line, name, topic, current) in &existing {
            let changes = self.differences(&topic.settings, &current.settings, |key, new, old| {
                let parsed = |text| settings::parse_value(settings::topic_config(key)?, text).ok();
                new == old || parsed(new).is_some_and(|new| parsed(old) == Some(new))
            });
            if !changes.is_empty() {
                self.add(line, name, Change::SetTopic(changes));
            }
        }
        for (line, name, topic, current) in existing {
            match topic.partitions.unwrap_or(current.partitions) {
                count if count > current.partitions => self.add(line, name, Change::Grow(count)),
                count if count < current.partitions => {
                    let reason = format!(
                        "{name} has {} partitions, and their number cannot be reduced",
                        current.partitions
                    );
                    self.mistakes.push(Mistake(line, reason));
                }
                _ => {}
            }
            if let Some(count) =
                topic.replicas.map(|it| it as usize).filter(|it| (*it, *it) != current.replicas)
            {
                self.add(line, name, Change::Replicate(count));
            }
        }
    }

    fn records(&mut self) {
        let (wanted, state) = (self.wanted, self.state);
        for (name, (line, topic)) in wanted.topics.iter().flatten() {
            if self.options.writes_records
                && !topic.records.is_empty()
                && state.topics.get(name).is_none_or(|it| it.is_unwritten)
            {
                let latest = |part| {
                    Some(
                        wanted
                            .subjects
                            .as_ref()?
                            .get(&format!("{name}-{part}"))?
                            .1
                            .versions
                            .last()?
                            .1
                            .clone(),
                    )
                };
                self.add(
                    *line,
                    name,
                    Change::WriteRecords(topic.records.clone(), ["key", "value"].map(latest)),
                );
            }
        }
    }

    /// Registers each version after those that it refers to.
    fn subjects(&mut self, subjects: &Section<String, Subject>) {
        let (state, mut next) = (self.state, BTreeMap::new());
        for (name, (line, subject)) in subjects {
            let level = subject.compatibility.map(Compatibility::name);
            let keeps_level = state.levels.get(name).map(String::as_str) == level
                || (level.is_none() && !self.options.prunes);
            if !keeps_level {
                self.add(*line, name, Change::SetLevel(subject.compatibility));
            }
            next.insert(&**name, (0, keeps_level && state.subjects.contains(name)));
        }
        let mut has_progressed = true;
        while std::mem::take(&mut has_progressed) {
            for (name, (_, subject)) in subjects {
                while let Some((line, definition)) = subject.versions.get(next[&**name].0) {
                    let is_pending = |it: &schemas::Reference| {
                        let done = next.get(&*it.subject).map_or(0, |it| it.0);
                        let count = subjects
                            .get(&it.subject)
                            .filter(|_| it.subject != *name)
                            .map_or(0, |it| it.1.versions.len());
                        done < count.min(usize::try_from(it.version).unwrap_or(count))
                    };
                    if definition.references.iter().any(is_pending) {
                        break;
                    }
                    let (index, is_unchanged) = next[&**name];
                    let is_registered = state.registered.contains(&(name.clone(), index));
                    if !is_registered {
                        let follows_latest = is_unchanged && definition.references.is_empty();
                        self.add(
                            *line,
                            name,
                            Change::Register { definition: definition.clone(), follows_latest },
                        );
                    }
                    next.insert(name, (index + 1, is_unchanged && is_registered));
                    has_progressed = true;
                }
            }
        }
        let stuck = subjects.iter().filter_map(|(name, (_, it))| it.versions.get(next[&**name].0));
        self.mistakes.extend(stuck.map(|(line, _)| Mistake(*line, "the references form a cycle".to_owned())));
    }

    fn znodes(&mut self, znodes: &Section<String, Znode>) {
        let tree = &self.state.tree;
        let mut paths = BTreeMap::new();
        for (path, (line, _)) in znodes {
            if tree.is_reserved(path) || tree.znodes.get(path).is_some_and(|it| it.is_ephemeral) {
                self.mistakes.push(Mistake(
                    *line,
                    format!("{path} belongs to ZooKeeper, Kafka, the SQL jobs or a session"),
                ));
            } else {
                paths.extend(
                    ancestors(path)
                        .filter(|it| !znodes.contains_key(*it))
                        .chain([&**path])
                        .map(|it| (it, *line)),
                );
            }
        }
        let parents_of_new = BTreeSet::from_iter(
            paths.keys().filter(|it| !tree.znodes.contains_key(**it)).filter_map(|it| ancestors(it).next()),
        );
        let (mut acls, mut last) = (BTreeMap::<&str, Vec<Acl>>::new(), Vec::new());
        // A parent sorts before its children.
        for (path, line) in paths {
            let (znode, current) = (znodes.get(path).map(|it| &it.1), tree.znodes.get(path));
            let old = current.map_or(&[][..], |it| &it.acl);
            let inherited = || {
                ancestors(path).next().filter(|it| *it != "/").and_then(|parent| acls.get(parent).cloned())
            };
            let acl = match (znode.and_then(|it| it.acl.clone()), current) {
                (None, Some(_)) => Ok(old.to_vec()),
                (Some(acl), _) => self.resolved(acl, old),
                (None, None) => {
                    self.resolved(inherited().unwrap_or_else(|| Vec::from_iter(acl::parse(acl::OPEN))), old)
                }
            };
            let Ok(acl) =
                acl.map_err(|reason| self.mistakes.push(Mistake(line, format!("{path}: {reason}"))))
            else {
                continue;
            };
            let data = znode.and_then(|it| it.data.clone());
            let mut stored = old.to_vec();
            if let Some(current) = current {
                if let Some(data) = data.filter(|it| *it != current.data) {
                    self.add(line, path, Change::SetData(data, current.version));
                }
            } else {
                stored.clone_from(&acl);
                if parents_of_new.contains(path) && acl.iter().all(|it| it.perms & CREATE == 0) {
                    stored.iter_mut().for_each(|it| it.perms |= CREATE | ADMIN);
                }
                self.add(line, path, Change::CreateZnode(data, stored.clone()));
            }
            if !is_same_acl(&acl, &stored) {
                last.push(Step { line, name: path.to_owned(), change: Change::SetAcl(acl.clone()) });
            }
            acls.insert(path, acl);
        }
        // An ACL can take the permission for the other changes away.
        self.steps.extend(last.into_iter().rev());
    }

    /// Replaces each masked hash with that of the user's password in the file, or else with the one that the znode has.
    fn resolved(&self, mut acl: Vec<Acl>, old: &[Acl]) -> Result<Vec<Acl>, String> {
        if acl.is_empty() {
            return Err("the ACL of its parent cannot be read; give it an acl".to_owned());
        }
        for entry in &mut acl {
            let Some((user, MASK)) = digest_of(entry) else { continue };
            let password = self.wanted.users.as_ref().and_then(|users| users.get(user)?.1.as_ref().ok());
            let hash = password.map(|it| {
                base64::engine::general_purpose::STANDARD
                    .encode(Sha1::digest(format!("{user}:{}", it.expose())))
            });
            let hash =
                hash.or_else(|| Some(old.iter().filter_map(digest_of).find(|it| it.0 == user)?.1.to_owned()));
            let hash =
                hash.ok_or_else(|| format!("its ACL needs the password of {user}; add that user to users"))?;
            entry.id.id = Some(format!("{user}:{hash}").as_str().into());
        }
        Ok(acl)
    }

    fn sql(&mut self) {
        let mut statements = Vec::from_iter(self.wanted.sql.iter().flatten());
        statements.sort_by_key(|(_, (_, it))| it.order);
        for (name, (line, statement)) in statements {
            let current = self.state.sql.get(name);
            if current.and_then(|it| it.statement.as_ref()).is_none_or(|it| it.rest != statement.rest) {
                self.add(
                    *line,
                    name,
                    Change::RunSql { statement: statement.clone(), is_new: current.is_none() },
                );
            }
        }
    }

    fn deletions(&mut self) {
        fn lacks<K: Ord, T>(section: &Option<BTreeMap<K, T>>, key: &K) -> bool {
            section.as_ref().is_some_and(|it| !it.contains_key(key))
        }
        let (wanted, state) = (self.wanted, self.state);
        let mut outputs = BTreeSet::new();
        for (name, object) in &state.sql {
            if lacks(&wanted.sql, name) {
                self.add(0, name, Change::DropSql);
            } else if let Some(topic) = &object.output {
                outputs.extend([topic.clone(), format!("{name}-errors")]);
            }
        }
        for name in state.topics.keys().filter(|name| lacks(&wanted.topics, name) && !outputs.contains(*name))
        {
            self.add(0, name, Change::DeleteTopic);
        }
        for name in state.subjects.iter().filter(|name| lacks(&wanted.subjects, name)) {
            self.add(0, name, Change::DeleteSubject);
        }
        if let Some(znodes) = &wanted.znodes {
            let kept = BTreeSet::from_iter(znodes.keys().flat_map(|path| ancestors(path).chain([&**path])));
            for (path, _) in state
                .tree
                .znodes
                .iter()
                .rev()
                .filter(|(path, it)| !it.is_in_use && !kept.contains(path.as_str()))
            {
                self.add(0, path, Change::DeleteZnode);
            }
        }
        for (entity, values) in state.quotas.iter().filter(|(entity, _)| lacks(&wanted.quotas, entity)) {
            let resets = values.keys().map(|key| (key.clone(), None)).collect();
            self.add(0, &quota::describe(entity), Change::SetQuotas(entity.clone(), resets));
        }
        for (name, credentials) in state.users.iter().filter(|(name, _)| lacks(&wanted.users, name)) {
            self.add(0, name, Change::DeleteUser(credentials.clone()));
        }
        for acl in state.acls.iter().filter(|acl| lacks(&wanted.acls, acl)) {
            self.add(0, &acl.entry.principal.to_string(), Change::DeleteAcl(acl.clone()));
        }
    }
}

/// The user and the hash of a `digest` entry.
fn digest_of(entry: &Acl) -> Option<(&str, &str)> {
    entry.id.id.as_deref().filter(|_| entry.id.scheme.as_deref() == Some("digest"))?.split_once(':')
}

/// The entry without the hash of a password.
pub(super) fn masked(entry: &Acl) -> Acl {
    let mut masked = entry.clone();
    if let Some((user, _)) = digest_of(entry) {
        masked.id.id = Some(format!("{user}:{MASK}").as_str().into());
    }
    masked
}

/// The server masks the hashes for a client without the permission to change them.
fn is_same_acl(new: &[Acl], old: &[Acl]) -> bool {
    let is_masked = old.iter().filter_map(digest_of).any(|it| it.1 == MASK);
    let texts = |acl: &[Acl]| {
        BTreeSet::from_iter(
            acl.iter().map(|it| if is_masked { acl::format(&masked(it)) } else { acl::format(it) }),
        )
    };
    texts(new) == texts(old)
}
