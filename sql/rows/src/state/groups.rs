//! GROUP BY without windows, or with tumbling or hopping windows.
//!
//! Invariant: a window closes once, and later rows for it are late.
use super::aggregate::{Accumulator, Function, accumulate};
use super::cell::Cell;
use super::store::{Changelog, NEVER, Pending, Store};
use super::{Window, group_rows};
use crate::Rows;
use arrow::datatypes::DataType;
use arrow::error::ArrowError;

/// The groups of an aggregation.
pub struct Groups {
    functions: Vec<Function>,
    types: Vec<DataType>,
    window: Option<Window>,
    is_legacy: bool,
    /// One accumulator per function. Except in a version 1 job, one more holds the highest record timestamp.
    groups: Store<Vec<Accumulator>>,
    /// One entry per group, DISTINCT function and value, so that a new value does not rewrite the others.
    distinct: Store<()>,
}

impl Groups {
    /// `types` are those of the keys, then those of the aggregates. `is_legacy` selects the formats of version 1 jobs.
    pub fn new(
        functions: Vec<Function>,
        types: Vec<DataType>,
        window: Option<Window>,
        is_legacy: bool,
    ) -> Groups {
        Groups { functions, types, window, is_legacy, groups: Store::new(""), distinct: Store::new("d") }
    }

    fn key_count(&self) -> usize {
        self.types.len() - self.functions.len()
    }

    /// Loads a changelog record.
    pub fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), &'static str> {
        let (count, end) = (self.key_count(), |key: &[Cell]| self.window.map_or(NEVER, |it| it.end(key)));
        if key.starts_with(b"d") {
            return self.distinct.restore(key, value, |key, ()| (key.len() == count + 2).then(|| end(key)));
        }
        let widths = self.functions.iter().map(Function::width).chain((!self.is_legacy).then_some(1));
        self.groups.restore(key, value, |key, group| {
            (key.len() == count && group.iter().map(Vec::len).eq(widths)).then(|| end(key))
        })
    }

    /// Adds rows: the keys, then the columns of each function. Returns the indices of the late rows.
    pub fn add(&mut self, rows: &Rows, watermark: i64) -> Result<Vec<u32>, ArrowError> {
        let (count, mut late) = (self.key_count(), Vec::new());
        let Groups { functions, groups, distinct, window, is_legacy, .. } = self;
        let create = || {
            let timestamp = (!*is_legacy).then(|| vec![Cell::Whole(i64::MIN)]);
            functions.iter().map(Function::accumulator).chain(timestamp).collect()
        };
        Cell::each_row(&rows.data, |row, cells| {
            let (key, arguments) = cells.split_at(count);
            let end = window.map_or(NEVER, |it| it.end(key));
            if end <= watermark {
                return late.push(row as u32);
            }
            groups.update(key, end, create, |group| {
                accumulate(functions, group, arguments, |index, value| {
                    let entry = [key, &[Cell::Whole(index as i64), value.clone()]].concat();
                    distinct.get(&entry).is_none() && distinct.update(&entry, end, || (), |()| true)
                });
                if let Some([Cell::Whole(highest)]) = group.get_mut(functions.len()).map(Vec::as_mut_slice) {
                    *highest = rows.timestamp(row).max(*highest);
                }
            });
        })?;
        Ok(late)
    }

    /// Closes the windows that end at or before `watermark`, and returns the rows to emit: keys, then aggregates.
    pub fn flush(&mut self, watermark: i64, changelog: &mut Changelog<'_>) -> Result<Rows, ArrowError> {
        let result = |key: &[Cell], group: &[Accumulator]| {
            let values = self.functions.iter().zip(group).map(|(function, it)| function.value(it));
            let timestamp = group.get(self.functions.len()).and_then(|it| it[0].as_whole());
            (timestamp.unwrap_or(-1), key.iter().cloned().chain(values).collect())
        };
        let results = match self.window.is_some_and(|it| it.is_final) {
            true => self.groups.expire(watermark).into_iter().map(|(key, it)| result(&key, &it)).collect(),
            false => self.groups.changed().map(|(key, it)| result(key, it)).collect(),
        };
        self.groups.expire(watermark);
        self.distinct.expire(watermark);
        self.groups.checkpoint(changelog);
        self.distinct.checkpoint(changelog);
        group_rows(results, &self.types, self.key_count(), self.is_legacy)
    }

    /// The state that waits for the watermark.
    pub fn pending(&self, limit: i64) -> Pending {
        self.groups.pending(limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Origins, nameless};
    use arrow::array::{ArrayRef, AsArray, BooleanArray, Int64Array};
    use arrow::datatypes::Int64Type;
    use std::sync::Arc;

    fn sums() -> Groups {
        Groups::new(
            vec![Function::Sum],
            vec![DataType::Int64; 2],
            Some(Window { key: 0, rest_ms: 10, is_final: true }),
            true,
        )
    }

    fn rows(pairs: &[(i64, i64)]) -> Rows {
        let (starts, values): (Vec<i64>, Vec<i64>) = pairs.iter().copied().unzip();
        let all = Arc::new(BooleanArray::from(vec![true; pairs.len()]));
        let columns: Vec<ArrayRef> =
            vec![Arc::new(Int64Array::from(starts)), all, Arc::new(Int64Array::from(values))];
        Rows::new(nameless(columns, pairs.len()).expect("rows"), Origins::default())
    }

    /// The emitted sums, and the changelog as text.
    fn flush(groups: &mut Groups, watermark: i64) -> (Vec<i64>, String) {
        let mut log = Vec::new();
        let rows = groups.flush(watermark, &mut |key, value| {
            log.extend([key, b"=", value.unwrap_or_default(), b";"].concat())
        });
        let sums = rows.expect("rows").data.column(1).as_primitive::<Int64Type>().values().to_vec();
        (sums, String::from_utf8(log).expect("text"))
    }

    #[test]
    fn a_window_closes_once_also_after_it_was_restored() {
        let (mut before, mut after) = (sums(), sums());
        assert!(before.add(&rows(&[(0, 1), (0, 2), (10, 4)]), 0).expect("sums").is_empty());
        assert_eq!(flush(&mut before, 9), (vec![], "[0]=[[2,3]];[10]=[[1,4]];".into()));
        after.restore(b"[0]", b"[[2,3]]").and(after.restore(b"[10]", b"[[1,4]]")).expect("state");
        assert_eq!(flush(&mut after, 10), (vec![3], "[0]=;".into()));
        assert_eq!(after.add(&rows(&[(0, 8), (10, 16)]), 10).expect("sums"), [0]);
        assert_eq!(flush(&mut after, 20).0, [20]);
        assert!(after.restore(b"[0]", b"[[1]]").is_err());
    }

    #[test]
    fn a_sum_that_overflows_is_an_error() {
        let mut groups = sums();
        groups.add(&rows(&[(0, i64::MAX), (0, 1)]), 0).expect("sums");
        assert!(groups.flush(10, &mut |_, _| {}).is_err());
    }
}
