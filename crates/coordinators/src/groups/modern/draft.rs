//! A multi-step change of a group in which each step sees the records of the earlier steps.
//!
//! Invariants: a draft leaves the group unchanged, whether it is finished or dropped. Its records take effect
//! when the shard has appended and applied them. Its cost depends on its records, not on the group's size.
//! Tested in `crates/coordinators/src/groups/tests/random.rs`.
use std::ops::{Deref, DerefMut};

/// A state that is made of records.
pub(crate) trait Recorded {
    type Record: Clone;

    /// Applies a record and returns its inverse.
    fn apply(&mut self, record: Self::Record) -> Self::Record;
}

/// A group as it will be after the records written so far.
pub(crate) struct Draft<'a, G: Recorded> {
    group: &'a mut G,
    written: Vec<G::Record>,
    undo: Vec<G::Record>,
}

impl<'a, G: Recorded> Draft<'a, G> {
    pub(crate) fn of(group: &'a mut G) -> Self {
        Draft { group, written: Vec::new(), undo: Vec::new() }
    }

    pub(crate) fn write(&mut self, record: impl Into<G::Record>) {
        let record = record.into();
        self.undo.push(self.group.apply(record.clone()));
        self.written.push(record);
    }

    pub(crate) fn write_all<R: Into<G::Record>>(&mut self, records: impl IntoIterator<Item = R>) {
        records.into_iter().for_each(|record| self.write(record));
    }

    pub(crate) fn is_blank(&self) -> bool {
        self.written.is_empty()
    }

    /// The records, to be appended as one batch.
    pub(crate) fn finish(mut self) -> Vec<G::Record> {
        std::mem::take(&mut self.written)
    }
}

impl<G: Recorded> Drop for Draft<'_, G> {
    fn drop(&mut self) {
        while let Some(record) = self.undo.pop() {
            self.group.apply(record);
        }
    }
}

impl<G: Recorded> Deref for Draft<'_, G> {
    type Target = G;

    fn deref(&self) -> &G {
        self.group
    }
}

/// For transient state, such as timers.
impl<G: Recorded> DerefMut for Draft<'_, G> {
    fn deref_mut(&mut self) -> &mut G {
        self.group
    }
}
