//! UNION ALL of tables or updating results.
//!
//! Invariant: an output key contains the index of its input, so equal keys of two inputs remain two rows.
use super::cell::Cell;
use super::changes::{Change, Current, Updated, Updates, key_of, name_of, to_json};
use super::store::{Changelog, FastMap};
use arrow::datatypes::DataType;
use arrow::error::ArrowError;

/// The current rows of all inputs.
pub struct TableUnion {
    types: Vec<DataType>,
    rows: Current,
    /// The keys that have changed since the last flush, with their number of rows then and their newest timestamp.
    changed: FastMap<Cell, (usize, i64)>,
}

impl TableUnion {
    /// An operator without rows.
    pub fn new(types: Vec<DataType>) -> TableUnion {
        TableUnion { types, rows: Current::new(""), changed: FastMap::default() }
    }

    /// Loads a changelog record.
    pub fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), &'static str> {
        self.rows.restore(key, value, self.types.len(), |_, _| {})
    }

    /// Applies changes of one input.
    pub fn update(&mut self, input: usize, changes: Vec<Change>, now: i64) {
        for mut change in changes {
            change.key = to_json(&(input, name_of(&change.key)));
            let timestamp = change.timestamp;
            if let Some((name, former)) = self.rows.apply(change, now) {
                self.changed.entry(name).or_insert((former.len(), timestamp)).1 = timestamp;
            }
        }
    }

    /// Returns the changed output. Keys that have had no rows since `horizon` are forgotten.
    pub fn flush(&mut self, horizon: i64, changelog: &mut Changelog<'_>) -> Result<Updated, ArrowError> {
        let mut updates = Updates::default();
        for (name, (former_count, timestamp)) in self.changed.drain() {
            let rows = self.rows.rows(&name);
            for index in 0..former_count.max(rows.len()) {
                let key = key_of(&(name.clone(), index));
                match rows.get(index) {
                    Some(row) => updates.put(key, timestamp, row.clone()),
                    None => updates.delete(key),
                }
            }
        }
        self.rows.flush(horizon, changelog);
        updates.finish(&self.types)
    }
}
