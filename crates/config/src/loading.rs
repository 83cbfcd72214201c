//! The state that the steps of `load` share: the settings that were given, and the warnings and errors so far.
use super::diagnostic::{Diagnostic, Entry, Origin};
use super::member_files::MemberFiles;
use base::Disk;
use base::properties::{FILE_BYTES_MAX, Properties};
use net::Address;
use settings::ConfigWarning;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct Loading {
    pub(crate) entries: Vec<Entry>,
    pub(crate) java_properties: BTreeMap<String, security::Secret>,
    pub(crate) jaas: Option<security::Secret>,
    pub(crate) join_security: Option<crate::quorum::Secured>,
    pub(crate) has_files: bool,
    pub(crate) is_no_broker: bool,
    pub(crate) is_container: bool,
    pub(crate) join: Vec<Address>,
    pub(crate) member_files: MemberFiles,
    pub(crate) warnings: Vec<Diagnostic>,
    pub(crate) errors: Vec<Diagnostic>,
}

impl Loading {
    /// The contents of a file, with the name to use in messages. `kind` describes the file in errors.
    pub(crate) fn read_properties(
        &mut self,
        disk: &dyn Disk,
        kind: &str,
        path: &Path,
    ) -> Option<(Arc<str>, Properties)> {
        let name: Arc<str> = Arc::from(path.display().to_string());
        let content = match disk.read_file(path, FILE_BYTES_MAX) {
            Ok(content) => content,
            Err(error) => {
                self.refuse(format!("{kind} {name} cannot be read: {error}"));
                return None;
            }
        };
        match Properties::parse(&content) {
            Ok(properties) => Some((name, properties)),
            Err(error) => {
                self.refuse(format!("{kind} {name} {error}"));
                None
            }
        }
    }

    pub(crate) fn refuse(&mut self, text: String) {
        self.errors.push(Diagnostic { origin: None, text });
    }

    pub(crate) fn refuse_at(&mut self, origin: &Origin, text: String) {
        self.errors.push(Diagnostic { origin: Some(origin.clone()), text });
    }

    /// Drops settings that a later file or the command line overrides.
    pub(crate) fn keep_last_of_each(&mut self) {
        let mut seen = BTreeSet::new();
        let mut kept: Vec<Entry> = Vec::with_capacity(self.entries.len());
        for entry in self.entries.drain(..).rev() {
            if seen.insert(entry.key.clone()) {
                kept.push(entry);
            }
        }
        kept.reverse();
        self.entries = kept;
    }

    /// Adds warnings about settings, with their locations. Similar warnings for one file are merged into one line.
    pub(crate) fn warn(&mut self, warnings: &[ConfigWarning]) {
        let mut groups: Vec<(Option<Origin>, Vec<ConfigWarning>)> = Vec::new();
        for warning in warnings {
            let origin = self.origin_of(&warning.key);
            let alike = groups.iter_mut().find(|(place, group)| {
                group[0].has_same_reason(warning) && Origin::same_file(place.as_ref(), origin.as_ref())
            });
            match alike {
                Some((place, group)) => {
                    group.push(warning.clone());
                    if let (Some(place), Some(origin)) = (place, origin) {
                        place.and(origin);
                    }
                }
                None => groups.push((origin, vec![warning.clone()])),
            }
        }
        let notes = groups
            .into_iter()
            .map(|(origin, group)| Diagnostic { origin, text: ConfigWarning::join(&group) });
        self.warnings.extend(notes);
    }

    pub(crate) fn origin_of(&self, key: &str) -> Option<Origin> {
        self.entries.iter().find(|entry| entry.key == key).map(|entry| entry.origin.clone())
    }
}
