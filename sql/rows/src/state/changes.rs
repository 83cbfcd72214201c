//! The input of an operator over a table or over an updating result: the rows of a key replace its earlier rows.
//!
//! Invariant: only the current rows of each key are in the changelog, so the state is proportional to the table and not to its
//! history.
use super::cell::Cell;
use super::columns;
use super::store::{Changelog, FastMap, NEVER, Store, write_json};
use crate::latest::{Versions, warn_of_missing_key};
use crate::{Origin, Origins, Rows, nameless};
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use serde::{Deserialize, Serialize};

pub(super) type Row = Vec<Cell>;
/// The record key of a row, and its index among the rows of that key. `unnest` makes several.
pub(super) type RowId = (Cell, usize);

/// The new rows of one key. Without rows, it deletes the key.
pub struct Change {
    pub(super) key: Vec<u8>,
    partition: i32,
    pub(super) timestamp: i64,
    rows: Vec<Row>,
}

impl Change {
    /// The changes of the next records of a table's partition. `batches` are the rows that the query has made of them.
    pub fn of_records(
        partition: i32,
        records: &Origins,
        batches: &[Rows],
    ) -> Result<Vec<Change>, ArrowError> {
        let mut rows_by_record = vec![Vec::new(); records.offsets.len()];
        for rows in batches {
            Cell::each_row(&rows.data, |row, cells| {
                let own: &mut Vec<Row> = &mut rows_by_record[rows.ids.value(row) as usize];
                own.reserve_exact(usize::from(own.is_empty()));
                own.push(cells.to_vec());
            })?;
        }
        let changes = (0..).zip(rows_by_record).filter_map(|(id, rows)| {
            let record = records.get(id);
            if record.key.is_none() {
                warn_of_missing_key();
            }
            Some(Change { key: record.key?.to_vec(), partition, timestamp: record.timestamp, rows })
        });
        Ok(changes.collect())
    }

    /// The changes of another operator, which has one row for each key.
    pub fn of_results(batches: &[Rows], deleted: Vec<Vec<u8>>, now: i64) -> Result<Vec<Change>, ArrowError> {
        let deletion = |key| Change { key, partition: 0, timestamp: now, rows: Vec::new() };
        let mut changes: Vec<Change> = deleted.into_iter().map(deletion).collect();
        for rows in batches {
            Cell::each_row(&rows.data, |row, cells| {
                let Origin { key, timestamp, .. } = rows.origins.get(rows.ids.value(row));
                let key = key.unwrap_or_default().to_vec();
                changes.push(Change { key, partition: 0, timestamp, rows: vec![cells.to_vec()] });
            })?;
        }
        Ok(changes)
    }
}

/// A record key as it is stored.
pub(super) fn name_of(key: &[u8]) -> Cell {
    str::from_utf8(key).map_or_else(|_| Cell::Bytes(key.to_vec()), |it| Cell::Text(it.to_owned()))
}

pub(super) fn to_json(value: &impl Serialize) -> Vec<u8> {
    let mut json = Vec::new();
    write_json(value, &mut json);
    json
}

/// The output key of a row, which is text: its own key if possible, and otherwise JSON.
pub(super) fn key_of(id: &RowId) -> Vec<u8> {
    match id {
        (Cell::Text(key), 0) => key.clone().into_bytes(),
        other => to_json(other),
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Entry {
    /// A tombstone, or a record that the query rejects, has no rows.
    versions: Versions<Vec<Row>>,
    /// The wall-clock time of its last record.
    changed_at: i64,
}

impl Entry {
    fn rows(&self) -> &[Row] {
        self.versions.current().map_or(&[], |(_, rows)| rows)
    }

    /// A key without rows is kept only while it may have to hide an older record in another partition.
    fn deadline(&self) -> i64 {
        if self.rows().is_empty() { self.changed_at } else { NEVER }
    }
}

/// The current rows of each key.
pub(super) struct Current(Store<Entry>);

impl Current {
    pub(super) fn new(prefix: &'static str) -> Current {
        Current(Store::new(prefix))
    }

    pub(super) fn rows(&self, name: &Cell) -> &[Row] {
        self.0.get(std::slice::from_ref(name)).map_or(&[], Entry::rows)
    }

    pub(super) fn row(&self, (name, index): &RowId) -> Option<&Row> {
        self.rows(name).get(*index)
    }

    /// Loads a changelog record whose rows have `width` columns, and visits its current rows.
    pub(super) fn restore(
        &mut self,
        key: &[u8],
        value: &[u8],
        width: usize,
        mut visit: impl FnMut(RowId, &Row),
    ) -> Result<(), &'static str> {
        self.0.restore(key, value, |key, entry| {
            let name = key
                .first()
                .filter(|_| entry.versions.iter().flat_map(|it| it.1).all(|row| row.len() == width))?;
            entry.rows().iter().enumerate().for_each(|(index, row)| visit((name.clone(), index), row));
            Some(entry.deadline())
        })
    }

    /// Returns the key and its former rows, unless its rows are unchanged.
    pub(super) fn apply(&mut self, change: Change, now: i64) -> Option<(Cell, Vec<Row>)> {
        let name = [name_of(&change.key)];
        let (former, deadline) = self.0.update(&name, NEVER, Entry::default, |entry| {
            let former = entry.rows().to_vec();
            entry.versions.put(&change.key, change.partition, change.timestamp, change.rows);
            entry.changed_at = now;
            ((former != entry.rows()).then_some(former), entry.deadline())
        });
        if deadline < NEVER {
            self.0.update(&name, deadline, Entry::default, |_| ());
        }
        let [name] = name;
        Some((name, former?))
    }

    /// Forgets the keys that have had no rows since `horizon`, and writes the changes.
    pub(super) fn flush(&mut self, horizon: i64, changelog: &mut Changelog<'_>) {
        self.0.postpone(horizon, Entry::deadline);
        self.0.expire(horizon);
        self.0.checkpoint(changelog);
    }
}

/// The changed rows of an operator, and the keys that it has deleted.
pub type Updated = (Rows, Vec<Vec<u8>>);

/// Collects the output of a flush. A row takes precedence over a deletion of its key.
#[derive(Default)]
pub(super) struct Updates(FastMap<Vec<u8>, Option<(i64, Row)>>);

impl Updates {
    pub(super) fn put(&mut self, key: Vec<u8>, timestamp: i64, row: Row) {
        self.0.insert(key, Some((timestamp, row)));
    }

    pub(super) fn delete(&mut self, key: Vec<u8>) {
        self.0.entry(key).or_default();
    }

    pub(super) fn finish(self, types: &[DataType]) -> Result<Updated, ArrowError> {
        let (mut rows, mut origins, mut deleted) = (Vec::new(), Origins::default(), Vec::new());
        for (key, row) in self.0 {
            match row {
                Some((timestamp, row)) => {
                    origins.push(&Origin {
                        timestamp,
                        key: Some(key),
                        is_tombstone: false,
                        headers: Vec::new(),
                    });
                    rows.push(row);
                }
                None => deleted.push(key),
            }
        }
        Ok((Rows::new(nameless(columns(&rows, types)?, rows.len())?, origins), deleted))
    }
}
