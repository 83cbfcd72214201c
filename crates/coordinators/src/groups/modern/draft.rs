//! A decision of several steps, each of which has to see what the ones before will have written.
//!
//! Invariant: a draft leaves the group as it found it, whether it is finished or given up. Its records count once the shard has appended and
//! applied them. A draft costs as much as its records, not as much as the group.
use std::ops::{Deref, DerefMut};

/// A state that is made of records.
pub(crate) trait Recorded {
    type Record: Clone;

    /// Takes a record in, and returns the one that undoes it.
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

/// For what doesn't last, such as timers.
impl<G: Recorded> DerefMut for Draft<'_, G> {
    fn deref_mut(&mut self) -> &mut G {
        self.group
    }
}
