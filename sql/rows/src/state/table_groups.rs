//! GROUP BY over a table or over an updating result, whose changes replace and delete earlier rows.
//!
//! Invariant: the groups always equal the aggregates of the current rows, from which they are rebuilt on restore.
use super::aggregate::Function;
use super::cell::Cell;
use super::changes::{Change, Current, Updated};
use super::retraction::Retractable;
use super::store::{Changelog, FastMap};
use super::{columns, group_rows, record_keys};
use arrow::datatypes::DataType;
use arrow::error::ArrowError;

struct Group {
    row_count: i64,
    accumulators: Vec<Retractable>,
}

/// A group that has changed since the last flush.
struct ChangedGroup {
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
    /// Rows of group keys followed by the columns of each function.
    table: Current,
    totals: Totals,
    changes: FastMap<Vec<Cell>, ChangedGroup>,
}

impl TableGroups {
    /// `types` are those of the keys, then those of the aggregates.
    pub fn new(functions: Vec<Function>, types: Vec<DataType>) -> TableGroups {
        let key_count = types.len() - functions.len();
        // Without GROUP BY, an empty table has a result too.
        let initial =
            (key_count == 0).then(|| (Vec::new(), ChangedGroup { existed: false, timestamp: None }));
        let totals = Totals { functions, key_count, groups: FastMap::default() };
        TableGroups { types, table: Current::new(""), totals, changes: initial.into_iter().collect() }
    }

    /// Loads a changelog record.
    pub fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), &'static str> {
        let width = self.totals.key_count + self.totals.functions.iter().map(Function::width).sum::<usize>();
        self.changes.clear();
        self.table.restore(key, value, width, |_, row| _ = self.totals.apply(row, 1))
    }

    /// Applies changes of its input.
    pub fn update(&mut self, changes: Vec<Change>, now: i64) {
        for change in changes {
            let timestamp = change.timestamp;
            let Some((name, former)) = self.table.apply(change, now) else { continue };
            let added = self.table.rows(&name).iter().map(|it| (it, 1));
            for (row, sign) in former.iter().map(|it| (it, -1)).chain(added) {
                let existed = self.totals.apply(row, sign);
                let group = self.changes.entry(row[..self.totals.key_count].to_vec());
                let group = group.or_insert(ChangedGroup { existed, timestamp: None });
                group.timestamp = group.timestamp.max(Some(timestamp));
            }
        }
    }

    /// Returns the changed groups, and the record keys of those that have become empty. Keys that have had no rows since `horizon`
    /// are forgotten.
    pub fn flush(
        &mut self,
        horizon: i64,
        now: i64,
        changelog: &mut Changelog<'_>,
    ) -> Result<Updated, ArrowError> {
        self.table.flush(horizon, changelog);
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
