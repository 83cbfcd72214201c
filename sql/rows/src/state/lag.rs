//! `lag()`: values of earlier rows with the same key.
//!
//! Invariant: a row that sorts before the last row of its key is late, because the results that it would change have been emitted.
use super::aggregate::{Order, compare};
use super::cell::Cell;
use super::columns;
use super::store::{Changelog, Store};
use crate::{Rows, nameless};
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// One call of `lag`. Its input columns are the value and the default.
pub struct LagCall {
    /// How many rows it looks back.
    pub offset: usize,
    /// Whether rows whose value is NULL are not counted.
    pub ignores_nulls: bool,
    /// The type of its result.
    pub data_type: DataType,
}

#[derive(Serialize, Deserialize)]
struct History {
    /// The wall-clock time of the last row.
    seen_at: i64,
    /// The sort columns of that row.
    position: Vec<Cell>,
    /// For each call, its last values, the newest first.
    values: Vec<VecDeque<Cell>>,
}

/// The last values of each key.
pub struct Lag {
    key_count: usize,
    order: Vec<Order>,
    calls: Vec<LagCall>,
    keys: Store<History>,
}

impl Lag {
    /// An operator without state.
    pub fn new(key_count: usize, order: Vec<Order>, calls: Vec<LagCall>) -> Lag {
        Lag { key_count, order, calls, keys: Store::new("") }
    }

    /// Loads a changelog record.
    pub fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), &'static str> {
        self.keys.restore(key, value, |_, it| (it.values.len() == self.calls.len()).then_some(it.seen_at))
    }

    /// Takes the keys, the sort columns, the columns of each call, and the row. Returns the rows followed by the results of the calls,
    /// and the indices of the late rows.
    pub fn add(&mut self, rows: &Rows, now: i64) -> Result<(Rows, Vec<u32>), ArrowError> {
        let Lag { key_count, order, calls, keys } = self;
        let (own, payload) = rows.data.columns().split_at(*key_count + order.len() + 2 * calls.len());
        let (mut passed, mut late, mut results) = (Vec::new(), Vec::new(), Vec::new());
        Cell::each_row(&nameless(own.to_vec(), rows.count())?, |row, cells| {
            let (key, rest) = cells.split_at(*key_count);
            let (position, arguments) = rest.split_at(order.len());
            let is_behind = keys.get(key).is_some_and(|it| compare(order, position, &it.position).is_lt());
            if is_behind || position.first() == Some(&Cell::Null) {
                return late.push(row as u32);
            }
            let create =
                || History { seen_at: now, position: Vec::new(), values: vec![VecDeque::new(); calls.len()] };
            results.push(keys.update(key, now, create, |history| {
                (history.seen_at, history.position) = (now, position.to_vec());
                let inputs = calls.iter().zip(&mut history.values).zip(arguments.as_chunks::<2>().0);
                let result =
                    |((call, values), [value, default]): ((&LagCall, &mut VecDeque<Cell>), &[Cell; 2])| {
                        let earlier =
                            call.offset.checked_sub(1).map_or(Some(value), |index| values.get(index));
                        let result = earlier.unwrap_or(default).clone();
                        if !(call.ignores_nulls && *value == Cell::Null) {
                            values.push_front(value.clone());
                            values.truncate(call.offset);
                        }
                        result
                    };
                inputs.map(result).collect::<Vec<_>>()
            }));
            passed.push(row as u32);
        })?;
        let rows = rows.with_columns(payload.to_vec())?.take(passed)?;
        let results = columns(&results, &calls.iter().map(|it| it.data_type.clone()).collect::<Vec<_>>())?;
        Ok((rows.with_columns([rows.data.columns(), &results].concat())?, late))
    }

    /// Deletes the keys that have had no row since `horizon`.
    pub fn flush(&mut self, horizon: i64, changelog: &mut Changelog<'_>) {
        self.keys.postpone(horizon, |it| it.seen_at);
        self.keys.expire(horizon);
        self.keys.checkpoint(changelog);
    }
}
