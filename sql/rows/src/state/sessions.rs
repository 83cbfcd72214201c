//! GROUP BY with session windows.
//!
//! Invariant: the sessions of a key never overlap. A row older than the watermark is late unless it is inside an open session,
//! because it might belong to one that was already emitted.
use super::aggregate::{Accumulator, Function, accumulate};
use super::cell::Cell;
use super::group_rows;
use super::store::{Changelog, Pending, Store};
use crate::Rows;
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Serialize, Deserialize)]
struct Session {
    start: i64,
    /// The time of the last row plus the gap. A row at exactly this time still extends the session.
    end: i64,
    timestamp: i64,
    accumulators: Vec<Accumulator>,
    /// The values of DISTINCT functions, by function index.
    distinct: BTreeSet<(usize, Cell)>,
}

/// The open sessions of an aggregation.
pub struct Sessions {
    functions: Vec<Function>,
    types: Vec<DataType>,
    /// The indices of `window_start` and `window_end` among the keys.
    edges: [Option<usize>; 2],
    gap_ms: i64,
    /// By key, with NULL in place of the window columns; sorted by time.
    sessions: Store<Vec<Session>>,
}

impl Session {
    fn merge(&mut self, other: Session, functions: &[Function]) {
        (self.end, self.timestamp) = (self.end.max(other.end), self.timestamp.max(other.timestamp));
        for ((function, own), other) in functions.iter().zip(&mut self.accumulators).zip(other.accumulators) {
            if let [Cell::Whole(count @ 1..), value, position @ ..] = &other[..]
                && !matches!(function, Function::Distinct(_))
            {
                function.add(own, *count, value, position);
            }
        }
        for (index, value) in other.distinct {
            if index < functions.len() && self.distinct.insert((index, value.clone())) {
                functions[index].add(&mut self.accumulators[index], 1, &value, &[]);
            }
        }
    }
}

impl Sessions {
    /// `types` are those of the keys, then those of the aggregates. `edges` locates `window_start` and `window_end` in the keys.
    pub fn new(
        functions: Vec<Function>,
        types: Vec<DataType>,
        edges: [Option<usize>; 2],
        gap_ms: i64,
    ) -> Sessions {
        Sessions { functions, types, edges, gap_ms, sessions: Store::new("") }
    }

    fn key_count(&self) -> usize {
        self.types.len() - self.functions.len()
    }

    /// Loads a changelog record.
    pub fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), &'static str> {
        let count = self.key_count();
        let fits = |it: &Session| {
            it.accumulators.iter().map(Vec::len).eq(self.functions.iter().map(Function::width))
        };
        self.sessions.restore(key, value, |key, open| {
            (key.len() == count && open.iter().all(fits)).then_some(open.first()?.end.saturating_add(1))
        })
    }

    /// Adds rows: the keys, then the columns of each function. The window of each row starts at its time and lasts for the gap.
    /// Returns the indices of the late rows.
    pub fn add(&mut self, rows: &Rows, watermark: i64) -> Result<Vec<u32>, ArrowError> {
        let (count, functions, mut late) = (self.key_count(), &self.functions, Vec::new());
        Cell::each_row(&rows.data, |row, cells| {
            let (key, arguments) = cells.split_at_mut(count);
            let [start, end] =
                self.edges.map(|index| std::mem::replace(&mut key[index?], Cell::Null).as_whole());
            let is_open = |time: &i64| {
                self.sessions.get(key).into_iter().flatten().any(|it| (it.start..=it.end).contains(time))
            };
            let start = start.or(end.map(|end| end.saturating_sub(self.gap_ms)));
            let Some(start) = start.filter(|time| *time >= watermark || is_open(time)) else {
                return late.push(row as u32);
            };
            let (end, timestamp) = (start.saturating_add(self.gap_ms), rows.timestamp(row));
            self.sessions.update(key, end.saturating_add(1), Vec::new, |open| {
                let index = open.partition_point(|it| it.end < start);
                if open.get(index).is_none_or(|it| it.start > end) {
                    let accumulators = functions.iter().map(Function::accumulator).collect();
                    open.insert(
                        index,
                        Session { start, end, timestamp, accumulators, distinct: BTreeSet::new() },
                    );
                }
                if open.get(index + 1).is_some_and(|next| next.start <= end) {
                    let next = open.remove(index + 1);
                    open[index].merge(next, functions);
                }
                let it = &mut open[index];
                (it.start, it.end, it.timestamp) =
                    (it.start.min(start), it.end.max(end), it.timestamp.max(timestamp));
                accumulate(functions, &mut it.accumulators, arguments, |at, value| {
                    it.distinct.insert((at, value.clone()))
                });
            });
        })?;
        Ok(late)
    }

    /// Closes the sessions that end before `watermark`, and returns their rows: keys, then aggregates.
    pub fn flush(&mut self, watermark: i64, changelog: &mut Changelog<'_>) -> Result<Rows, ArrowError> {
        let mut results = Vec::new();
        for (key, mut open) in self.sessions.expire(watermark) {
            for session in open.extract_if(.., |it| it.end < watermark) {
                let values =
                    self.functions.iter().zip(&session.accumulators).map(|(function, it)| function.value(it));
                let mut row: Vec<Cell> = key.iter().cloned().chain(values).collect();
                for (index, time) in self.edges.into_iter().zip([session.start, session.end]) {
                    index.into_iter().for_each(|index| row[index] = Cell::Whole(time));
                }
                results.push((session.timestamp, row));
            }
            if let Some(end) = open.first().map(|it| it.end) {
                self.sessions.update(&key, end.saturating_add(1), || open, |_| ());
            }
        }
        self.sessions.checkpoint(changelog);
        group_rows(results, &self.types, self.key_count(), false)
    }

    /// The state that waits for the watermark.
    pub fn pending(&self, limit: i64) -> Pending {
        self.sessions.pending(limit)
    }
}
