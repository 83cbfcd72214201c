//! The registry's state: the result of applying the records of `_schemas` in order. Compaction does not change that result.
use crate::records::{Content, Fields, Key, RETIRED_PREFIX, Record, Setting, Version, to_json};
use kafka_wire::Uuid;
use schemas::{Definition, Guid, SchemaId, subject};
use serde_json::Value;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The memory that a version or a setting needs in addition to its text.
const ENTRY_BYTES: usize = 700;

/// How much of the log a state includes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) topic_id: Uuid,
    /// The next offset.
    pub(crate) offset: i64,
    /// The leader epoch of the last batch.
    pub(crate) epoch: i32,
}

/// Versions by some key and by offset.
type Index<K> = BTreeMap<(K, i64), Arc<Version>>;

#[derive(Default)]
pub(crate) struct State {
    pub(crate) position: Position,
    /// The versions of each subject in ascending order. No list is empty.
    pub(crate) subjects: BTreeMap<String, Vec<Arc<Version>>>,
    by_id: Index<i32>,
    by_guid: Index<Guid>,
    by_outline: Index<u64>,
    by_referenced_subject: Index<String>,
    /// The highest ID that each context has ever used.
    pub(crate) contexts: BTreeMap<String, i32>,
    settings: HashMap<(Setting, String), Fields>,
    /// The other encodings of a key that the log contains. Each needs its own tombstone.
    pub(crate) spellings: HashMap<Key, Vec<String>>,
    /// An estimate of the memory in use.
    pub(crate) bytes: usize,
}

fn under<K: Ord + Clone>(index: &Index<K>, key: K) -> impl DoubleEndedIterator<Item = &Arc<Version>> {
    index.range((key.clone(), i64::MIN)..=(key, i64::MAX)).map(|(_, version)| version)
}

fn size_of_fields(fields: &Fields) -> usize {
    ENTRY_BYTES + if fields.is_empty() { 0 } else { 8 * to_json(fields).len() }
}

pub(crate) fn size_of_version(version: &Version) -> usize {
    let references =
        version.definition.references.iter().map(|it| ENTRY_BYTES / 4 + it.name.len() + 2 * it.subject.len());
    version.definition.text.len()
        + version.subject.len()
        + size_of_fields(&version.extra)
        + references.sum::<usize>()
}

pub(crate) fn retired_subject(context: &str, id: i32) -> String {
    subject::qualify(context, &format!("{RETIRED_PREFIX}{id}"))
}

impl State {
    /// Includes soft-deleted versions, as all lookups here do.
    pub(crate) fn versions(&self, subject: &str) -> &[Arc<Version>] {
        self.subjects.get(subject).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn version(&self, subject: &str, number: i32) -> Option<&Arc<Version>> {
        let versions = self.versions(subject);
        versions.binary_search_by_key(&number, |it| it.number).ok().map(|index| &versions[index])
    }

    pub(crate) fn definition(&self, subject: &str, number: i32) -> Option<&Definition> {
        self.version(subject, number).map(|it| &it.definition)
    }

    /// The versions of a subject, of a context, or of the whole registry if `scope` is empty.
    pub(crate) fn within<'a>(&'a self, scope: &'a str) -> impl Iterator<Item = &'a Arc<Version>> {
        let is_prefix = subject::split(scope).1.is_empty();
        let subjects = self.subjects.range(scope.to_owned()..);
        subjects
            .take_while(move |(name, _)| *name == scope || (is_prefix && name.starts_with(scope)))
            .flat_map(|it| it.1)
    }

    /// The versions that have an ID in `context`, or a GUID in any context. If another registry has assigned an ID twice, the
    /// older record decides what it means.
    pub(crate) fn identified<'a>(
        &'a self,
        context: &'a str,
        id: SchemaId,
    ) -> Box<dyn Iterator<Item = &'a Arc<Version>> + 'a> {
        match id {
            SchemaId::Guid(guid) => Box::new(under(&self.by_guid, guid)),
            SchemaId::Id(id) => {
                let mut first = None;
                Box::new(under(&self.by_id, id).filter(move |it| {
                    it.context() == context && *first.get_or_insert(&it.definition) == &it.definition
                }))
            }
        }
    }

    /// The context in which a subject of this unqualified name has an ID. The default context comes first.
    pub(crate) fn context_of(&self, name: &str, id: i32) -> Option<&str> {
        under(&self.by_id, id)
            .map(|it| subject::split(&it.subject))
            .filter(|it| it.1 == name)
            .map(|it| it.0)
            .min()
    }

    /// The versions that may be another spelling of a schema, newest first.
    pub(crate) fn with_outline(&self, outline: u64) -> impl Iterator<Item = &Arc<Version>> {
        under(&self.by_outline, outline).rev()
    }

    pub(crate) fn referrers_of<'a>(&'a self, target: &'a Version) -> impl Iterator<Item = &'a Arc<Version>> {
        under(&self.by_referenced_subject, target.subject.clone()).filter(|it| {
            it.targets().any(|(subject, number)| number == target.number && subject == target.subject)
        })
    }

    /// The GUID of the schema that had an ID before it was deleted permanently.
    pub(crate) fn retired_guid(&self, context: &str, id: i32) -> Option<&Value> {
        self.own_setting(Setting::Config, &retired_subject(context, id))?.get("guid")
    }

    pub(crate) fn own_setting(&self, setting: Setting, scope: &str) -> Option<&Fields> {
        self.settings.get(&(setting, scope.to_owned()))
    }

    /// A field of the subject's setting, else of its context's, else of the global one.
    pub(crate) fn inherited(&self, setting: Setting, subject: &str, field: &str) -> &Value {
        let context = subject::qualify(subject::split(subject).0, "");
        let found = [subject, &context, ""]
            .into_iter()
            .find_map(|scope| self.own_setting(setting, scope)?.get(field));
        found.unwrap_or(&Value::Null)
    }

    pub(crate) fn mode(&self, subject: &str) -> &str {
        let [global, own] = ["", subject].map(|scope| self.inherited(Setting::Mode, scope, "mode").as_str());
        global.filter(|it| *it == "READONLY_OVERRIDE").or(own).unwrap_or("READWRITE")
    }

    pub(crate) fn apply(&mut self, Record { key, spelling, content }: Record) {
        if let Some(spelling) = spelling {
            let known = self.spellings.entry(key.clone()).or_default();
            known.retain(|it| *it != spelling);
            known.extend((!matches!(content, Content::Tombstone)).then_some(spelling));
        }
        match (key, content) {
            (_, Content::Version(version)) => self.insert(version),
            (Key::Schema(subject, number), Content::Tombstone) => self.remove(&subject, number),
            (Key::Schema(subject, _), Content::Fields(fields)) => {
                self.reserve_id(&subject, number(&fields, "id"))
            }
            (Key::Setting(setting, scope), content) => self.set((setting, scope), content),
            (Key::DeleteSubject(subject), Content::Fields(fields)) => {
                let deleted =
                    self.versions(&subject).iter().filter(|it| it.number <= number(&fields, "version"));
                deleted.for_each(|it| it.deleted.store(true, Relaxed));
            }
            (Key::ClearSubject(scope), Content::Fields(_)) => {
                for version in Vec::from_iter(self.within(&scope).filter(|it| it.is_deleted()).cloned()) {
                    self.remove(&version.subject, version.number);
                }
            }
            (Key::Context(name), Content::Fields(_)) => _ = self.contexts.entry(name).or_default(),
            (_, Content::Tombstone) => {}
        }
    }

    fn set(&mut self, key: (Setting, String), content: Content) {
        self.bytes -= self.settings.remove(&key).as_ref().map_or(0, size_of_fields);
        let Content::Fields(mut fields) = content else { return };
        if let Some(Ok(id)) = subject::split(&key.1).1.strip_prefix(RETIRED_PREFIX).map(str::parse) {
            self.reserve_id(&key.1, id);
        }
        fields
            .retain(|name, value| !value.is_null() && !["subject", "offset", "ts"].contains(&name.as_str()));
        self.bytes += size_of_fields(&fields);
        self.settings.insert(key, fields);
    }

    fn reserve_id(&mut self, subject: &str, id: i32) {
        let highest = self.contexts.entry(subject::split(subject).0.to_owned()).or_default();
        *highest = id.max(*highest);
    }

    fn insert(&mut self, version: Arc<Version>) {
        let Version { subject, number, id, guid, offset, .. } = &*version;
        self.remove(subject, *number);
        if self
            .identified(version.context(), SchemaId::Id(*id))
            .next()
            .is_some_and(|it| it.definition != version.definition)
        {
            tracing::error!(
                id,
                subject,
                offset,
                "_schemas assigns one ID to two schemas; the older one is served"
            );
        }
        self.reserve_id(subject, *id);
        self.bytes += size_of_version(&version);
        self.by_id.insert((*id, *offset), version.clone());
        self.by_guid.insert((*guid, *offset), version.clone());
        self.by_outline.insert((version.outline, *offset), version.clone());
        self.by_referenced_subject
            .extend(version.targets().map(|(target, _)| ((target, *offset), version.clone())));
        let versions = self.subjects.entry(subject.clone()).or_default();
        versions.insert(versions.partition_point(|it| it.number < *number), version.clone());
    }

    fn remove(&mut self, subject: &str, number: i32) {
        let Some(versions) = self.subjects.get_mut(subject) else { return };
        let Ok(index) = versions.binary_search_by_key(&number, |it| it.number) else { return };
        let version = versions.remove(index);
        if versions.is_empty() {
            self.subjects.remove(subject);
        }
        self.bytes -= size_of_version(&version);
        self.by_id.remove(&(version.id, version.offset));
        self.by_guid.remove(&(version.guid, version.offset));
        self.by_outline.remove(&(version.outline, version.offset));
        version
            .targets()
            .for_each(|(target, _)| _ = self.by_referenced_subject.remove(&(target, version.offset)));
    }
}

fn number(fields: &Fields, name: &str) -> i32 {
    fields.get(name).and_then(Value::as_i64).and_then(|it| it.try_into().ok()).unwrap_or(0)
}
