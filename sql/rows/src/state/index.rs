//! The rows of a joined table, indexed by the join key.
//!
//! Invariants: a change costs time for that record only; a NULL key matches nothing.
use super::cell::Cell;
use super::store::{FastMap, Key};
use crate::latest::Versions;
use crate::{Origins, Rows};
use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use std::collections::{BTreeMap, BTreeSet};

/// The join key, and a number that distinguishes the rows with that key.
type RowId = (Key, u64);

/// The current rows of a table.
pub struct Index {
    types: Vec<DataType>,
    /// A row, or the reason why its record is invalid.
    rows: BTreeMap<RowId, Result<Vec<Cell>, String>>,
    /// The rows of each record key.
    records: FastMap<Box<[u8]>, Versions<Vec<RowId>>>,
    /// The numbers of the rows whose key has a later record in another partition.
    superseded: BTreeSet<u64>,
    /// The keys that may have no rows any more.
    changed: Vec<Box<[u8]>>,
    next_id: u64,
}

/// The table rows that match some stream rows.
pub struct Matches {
    /// For each match, the index of the stream row.
    pub indices: Vec<u32>,
    /// The table's columns.
    pub columns: Vec<ArrayRef>,
    /// The reason, if a matched record is invalid. Its columns are NULL.
    pub fault: Option<String>,
}

impl Index {
    /// An empty table with columns of these types.
    pub fn new(types: Vec<DataType>) -> Index {
        Index {
            types,
            rows: BTreeMap::new(),
            records: FastMap::default(),
            superseded: BTreeSet::new(),
            changed: Vec::new(),
            next_id: 0,
        }
    }

    /// The types of the columns.
    pub fn types(&self) -> &[DataType] {
        &self.types
    }

    /// Deletes the rows that new records replace. Returns the IDs of the records that are the latest of their key and not tombstones.
    pub fn replace(&mut self, partition: i32, records: &Origins) -> Vec<u32> {
        let mut latest = FastMap::default();
        for id in 0..records.offsets.len() as u32 {
            let record = records.get(id);
            let Some(key) = record.key else {
                crate::latest::warn_of_missing_key();
                continue;
            };
            latest.insert(key, id);
        }
        let mut ids = Vec::new();
        for (key, id) in latest {
            let (record, versions) = (records.get(id), self.records.entry(key.into()).or_default());
            for row in versions.put(key, partition, record.timestamp, Vec::new()).unwrap_or_default() {
                self.superseded.remove(&row.1);
                self.rows.remove(&row);
            }
            for (age, (_, rows)) in versions.iter().rev().enumerate() {
                for (_, number) in rows {
                    match age {
                        0 => self.superseded.remove(number),
                        _ => self.superseded.insert(*number),
                    };
                }
            }
            self.changed.push(key.into());
            ids.extend((!record.is_tombstone).then_some(id));
        }
        ids.sort_unstable();
        ids
    }

    /// Forgets the keys without current rows. Until all partitions have been read, such a key may have to hide an older record.
    pub fn prune(&mut self) {
        for key in std::mem::take(&mut self.changed) {
            if self.records.get(&key).and_then(Versions::current).is_some_and(|(_, rows)| rows.is_empty())
                && let Some(versions) = self.records.remove(&key)
            {
                for row in versions.iter().flat_map(|(_, rows)| rows) {
                    self.superseded.remove(&row.1);
                    self.rows.remove(row);
                }
            }
        }
    }

    /// Why a current record is invalid whose join key is unknown, if there is one.
    pub fn fault_without_key(&self) -> Option<&str> {
        let rows = self.rows.iter().take_while(|(id, _)| id.0.first() == Some(&Cell::Null));
        rows.filter(|(id, _)| !self.superseded.contains(&id.1))
            .find_map(|(_, row)| row.as_ref().err())
            .map(String::as_str)
    }

    /// Adds rows: the join keys, then the columns. With `fault`, a stream row that matches one of them fails for that reason.
    pub fn insert(&mut self, partition: i32, rows: &Rows, fault: Option<&str>) -> Result<(), ArrowError> {
        Cell::each_row(&rows.data, |row, cells| {
            let (key, cells) = cells.split_at(cells.len() - self.types.len());
            let has_null = key.contains(&Cell::Null);
            let record = rows.origins.get(rows.ids.value(row)).key.filter(|_| !has_null || fault.is_some());
            if let Some(versions) = record.and_then(|it| self.records.get_mut(it)) {
                let id = (if has_null { Key::from([Cell::Null]) } else { Key::from(key) }, self.next_id);
                if versions.current().is_some_and(|(current, _)| current != partition) {
                    self.superseded.insert(id.1);
                }
                if let Some(ids) = versions.get_mut(partition) {
                    ids.reserve_exact(usize::from(ids.is_empty()));
                    ids.push(id.clone());
                }
                self.rows
                    .insert(id, fault.map_or_else(|| Ok(cells.to_vec()), |reason| Err(reason.to_owned())));
                self.next_id += 1;
            }
        })
    }

    /// Finds the rows for the join keys of a stream.
    pub fn matches(&self, keys: &RecordBatch) -> Result<Matches, ArrowError> {
        let (mut indices, mut found) = (Vec::new(), Vec::new());
        Cell::each_row(keys, |index, key| {
            let key = Key::from(&*key);
            let rows = self
                .rows
                .range((key.clone(), 0)..)
                .take_while(|(id, _)| id.0 == key && !key.contains(&Cell::Null));
            for (_, row) in rows.filter(|(id, _)| !self.superseded.contains(&id.1)) {
                indices.push(index as u32);
                found.push(row.as_ref());
            }
        })?;
        let column = |(index, data_type): (usize, _)| {
            let cells: Vec<&Cell> =
                found.iter().map(|row| row.map_or(&Cell::Null, |it| &it[index])).collect();
            Cell::column(&cells, data_type)
        };
        let columns = self.types.iter().enumerate().map(column).collect::<Result<_, _>>()?;
        Ok(Matches { indices, columns, fault: found.iter().find_map(|row| row.err().cloned()) })
    }
}
