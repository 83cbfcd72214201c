//! The rows of a joined table, indexed by the join key.
//!
//! Invariants: a change costs time for that record only; a NULL key matches nothing.
use super::cell::Cell;
use super::store::{FastMap, Key};
use crate::{Origins, Rows};
use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use std::collections::BTreeMap;

/// The join key, and a number that distinguishes the rows with that key.
type RowId = (Key, u64);

/// The current rows of a table.
pub struct Index {
    types: Vec<DataType>,
    /// A row, or the reason why its record is invalid.
    rows: BTreeMap<RowId, Result<Vec<Cell>, String>>,
    /// The rows of each partition and record key.
    records: FastMap<(i32, Box<[u8]>), Vec<RowId>>,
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
        Index { types, rows: BTreeMap::new(), records: FastMap::default(), next_id: 0 }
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
            for row in self.records.remove(&(partition, key.into())).unwrap_or_default() {
                self.rows.remove(&row);
            }
            latest.insert(key, (!record.is_tombstone).then_some(id));
        }
        let mut ids: Vec<u32> = latest.into_values().flatten().collect();
        ids.sort_unstable();
        ids
    }

    /// Adds rows: the join keys, then the columns. With `fault`, a stream row that matches one of them fails for that reason.
    ///
    /// # Errors
    /// A column's type cannot be stored.
    pub fn insert(&mut self, partition: i32, rows: &Rows, fault: Option<&str>) -> Result<(), ArrowError> {
        Cell::each_row(&rows.data, |row, cells| {
            let (key, cells) = cells.split_at(cells.len() - self.types.len());
            if let Some(record) =
                rows.origins.get(rows.ids.value(row)).key.filter(|_| !key.contains(&Cell::Null))
            {
                let id = (Key::from(key), self.next_id);
                self.records
                    .entry((partition, record.into()))
                    .or_insert_with(|| Vec::with_capacity(1))
                    .push(id.clone());
                self.rows
                    .insert(id, fault.map_or_else(|| Ok(cells.to_vec()), |reason| Err(reason.to_owned())));
                self.next_id += 1;
            }
        })
    }

    /// Finds the rows for the join keys of a stream.
    ///
    /// # Errors
    /// A column's type cannot be stored.
    pub fn matches(&self, keys: &RecordBatch) -> Result<Matches, ArrowError> {
        let (mut indices, mut found) = (Vec::new(), Vec::new());
        Cell::each_row(keys, |index, key| {
            let key = Key::from(&*key);
            for (_, row) in self.rows.range((key.clone(), 0)..).take_while(|(id, _)| id.0 == key) {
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
