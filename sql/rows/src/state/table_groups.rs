//! GROUP BY over a table, whose records replace and delete earlier rows.
//!
//! Invariants: the groups always equal the aggregates of the current rows; only those rows are in the changelog, so the state is
//! proportional to the table and not to its history.
use super::aggregate::Function;
use super::cell::Cell;
use super::retraction::Retractable;
use super::store::{Changelog, FastMap, NEVER, Store};
use super::{columns, group_rows, record_keys};
use crate::latest::{Versions, warn_of_missing_key};
use crate::{Origins, Rows};
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use serde::{Deserialize, Serialize};

/// What one key of the table contributes: rows of group keys followed by the columns of each function.
#[derive(Default, Serialize, Deserialize)]
struct Entry {
    /// A tombstone, or a record that the query rejects, has no rows.
    versions: Versions<Vec<Vec<Cell>>>,
    /// The wall-clock time of its last record.
    changed_at: i64,
}

impl Entry {
    fn rows(&self) -> &[Vec<Cell>] {
        self.versions.current().map_or(&[], |(_, rows)| rows)
    }

    /// A key without rows is kept only while it may have to hide an older record in another partition.
    fn deadline(&self) -> i64 {
        if self.rows().is_empty() { self.changed_at } else { NEVER }
    }
}

struct Group {
    row_count: i64,
    accumulators: Vec<Retractable>,
}

/// A group that has changed since the last flush.
struct Change {
    existed: bool,
    /// The highest timestamp of the records that changed it.
    timestamp: Option<i64>,
}

/// The current aggregates.
struct Totals {
    functions: Vec<Function>,
    key_count: usize,
    groups: FastMap<Vec<Cell>, Group>,
}

impl Totals {
    fn empty_group(&self) -> Group {
        Group { row_count: 0, accumulators: vec![Retractable::default(); self.functions.len()] }
    }

    /// Adds a row, or removes it if `sign` is -1. Returns whether its group existed.
    fn apply(&mut self, row: &[Cell], sign: i64) -> bool {
        let (key, mut arguments) = row.split_at(self.key_count);
        let former = self.groups.remove_entry(key);
        let existed = former.is_some();
        let (key, mut group) = former.unwrap_or_else(|| (key.to_vec(), self.empty_group()));
        for (function, accumulator) in self.functions.iter().zip(&mut group.accumulators) {
            accumulator.update(function, arguments.split_off(..function.width()).unwrap_or_default(), sign);
        }
        group.row_count += sign;
        if group.row_count > 0 {
            self.groups.insert(key, group);
        }
        existed
    }
}

/// The groups of an aggregation over a table.
pub struct TableGroups {
    types: Vec<DataType>,
    table: Store<Entry>,
    totals: Totals,
    changes: FastMap<Vec<Cell>, Change>,
}

impl TableGroups {
    /// `types` are those of the keys, then those of the aggregates.
    pub fn new(functions: Vec<Function>, types: Vec<DataType>) -> TableGroups {
        let key_count = types.len() - functions.len();
        // Without GROUP BY, an empty table has a result too.
        let initial = (key_count == 0).then(|| (Vec::new(), Change { existed: false, timestamp: None }));
        let totals = Totals { functions, key_count, groups: FastMap::default() };
        TableGroups { types, table: Store::new(""), totals, changes: initial.into_iter().collect() }
    }

    /// Loads a changelog record.
    pub fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), &'static str> {
        let width = self.totals.key_count + self.totals.functions.iter().map(Function::width).sum::<usize>();
        self.changes.clear();
        self.table.restore(key, value, |_, entry| {
            entry.versions.iter().flat_map(|it| it.1).all(|row| row.len() == width).then_some(())?;
            entry.rows().iter().for_each(|row| _ = self.totals.apply(row, 1));
            Some(entry.deadline())
        })
    }

    /// Applies the next records of a partition. `batches` are the rows that the query has made of them.
    pub fn update(
        &mut self,
        partition: i32,
        records: &Origins,
        batches: &[Rows],
        now: i64,
    ) -> Result<(), ArrowError> {
        let mut rows_by_record = vec![Vec::new(); records.offsets.len()];
        for rows in batches {
            Cell::each_row(&rows.data, |row, cells| {
                let own: &mut Vec<Vec<Cell>> = &mut rows_by_record[rows.ids.value(row) as usize];
                own.reserve_exact(usize::from(own.is_empty()));
                own.push(cells.to_vec());
            })?;
        }
        for (id, rows) in (0..).zip(rows_by_record) {
            let record = records.get(id);
            let Some(key) = record.key else {
                warn_of_missing_key();
                continue;
            };
            let name = [str::from_utf8(key)
                .map_or_else(|_| Cell::Bytes(key.to_vec()), |it| Cell::Text(it.to_owned()))];
            let deadline = self.table.update(&name, NEVER, Entry::default, |entry| {
                let former = entry.rows().to_vec();
                entry.versions.put(key, partition, record.timestamp, rows);
                entry.changed_at = now;
                if former != entry.rows() {
                    for (row, sign) in
                        former.iter().map(|it| (it, -1)).chain(entry.rows().iter().map(|it| (it, 1)))
                    {
                        let existed = self.totals.apply(row, sign);
                        let group = self.changes.entry(row[..self.totals.key_count].to_vec());
                        let change = group.or_insert(Change { existed, timestamp: None });
                        change.timestamp = change.timestamp.max(Some(record.timestamp));
                    }
                }
                entry.deadline()
            });
            if deadline < NEVER {
                self.table.update(&name, deadline, Entry::default, |_| ());
            }
        }
        Ok(())
    }

    /// Returns the changed groups, and the record keys of those that have become empty. Keys that have had no rows since `horizon`
    /// are forgotten.
    pub fn flush(
        &mut self,
        horizon: i64,
        now: i64,
        changelog: &mut Changelog<'_>,
    ) -> Result<(Rows, Vec<Vec<u8>>), ArrowError> {
        self.table.postpone(horizon, Entry::deadline);
        self.table.expire(horizon);
        self.table.checkpoint(changelog);
        let (Totals { functions, key_count, groups }, empty) = (&self.totals, self.totals.empty_group());
        let (mut results, mut emptied) = (Vec::new(), Vec::new());
        for (mut row, change) in self.changes.drain() {
            match groups.get(&row).or((*key_count == 0).then_some(&empty)) {
                Some(group) => {
                    row.extend(
                        group.accumulators.iter().zip(functions).map(|(it, function)| it.value(function)),
                    );
                    results.push((change.timestamp.unwrap_or(now), row));
                }
                None => emptied.extend(change.existed.then_some(row)),
            }
        }
        let deleted = record_keys(&emptied, &columns(&emptied, &self.types[..*key_count])?, false)?;
        Ok((group_rows(results, &self.types, *key_count, false)?, deleted))
    }
}
