//! Moving aggregates: functions of a row and a fixed number of the rows before it.
//!
//! The input columns of both operators are the keys, the sort columns, the columns of each function, and the row. Their output is
//! the row followed by the results.
use super::aggregate::{Function, Order, Sorted, accumulate, compare, sort_key};
use super::cell::Cell;
use super::changes::{Change, Current, Row, RowId, Updated, Updates, key_of};
use super::columns;
use super::store::{Changelog, FastMap, Store};
use crate::{Rows, nameless};
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

/// The window functions of one `PARTITION BY` and `ORDER BY`.
pub struct Frames {
    /// The number of `PARTITION BY` columns.
    pub key_count: usize,
    /// The directions of the sort columns.
    pub order: Vec<Order>,
    /// Each function with the number of preceding rows in its frame.
    pub calls: Vec<(Function, usize)>,
    /// The types of the output.
    pub types: Vec<DataType>,
}

impl Frames {
    /// The number of rows in the largest frame.
    fn size(&self) -> usize {
        1 + self.calls.iter().map(|it| it.1).max().unwrap_or(0)
    }

    /// The input columns of the functions.
    fn arguments(&self) -> Range<usize> {
        let start = self.key_count + self.order.len();
        start..start + self.calls.iter().map(|it| it.0.width()).sum::<usize>()
    }

    /// The results for a row, given its arguments and then those of the preceding rows, the nearest first.
    fn results<'a>(&self, rows: impl Iterator<Item = &'a [Cell]> + Clone) -> Row {
        let mut start = 0;
        let result = |(function, preceding): &(Function, usize)| {
            let mut accumulators = [function.accumulator()];
            for row in rows.clone().take(preceding + 1) {
                accumulate(std::slice::from_ref(function), &mut accumulators, &row[start..], |_, _| true);
            }
            start += function.width();
            function.value(&accumulators[0])
        };
        self.calls.iter().map(result).collect()
    }
}

#[derive(Serialize, Deserialize)]
struct History {
    /// The wall-clock time of the last row.
    seen_at: i64,
    /// The sort columns of that row.
    position: Vec<Cell>,
    /// The arguments of the last rows, the newest first.
    rows: VecDeque<Row>,
}

/// Moving aggregates over a stream. A row that sorts before the last row of its key is late.
pub struct Moving {
    frames: Frames,
    keys: Store<History>,
}

impl Moving {
    /// An operator without state.
    pub fn new(frames: Frames) -> Moving {
        Moving { frames, keys: Store::new("") }
    }

    /// Loads a changelog record.
    pub fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), &'static str> {
        let width = self.frames.arguments().len();
        self.keys
            .restore(key, value, |_, it| it.rows.iter().all(|row| row.len() == width).then_some(it.seen_at))
    }

    /// Returns the output, and the indices of the late rows.
    pub fn add(&mut self, rows: &Rows, now: i64) -> Result<(Rows, Vec<u32>), ArrowError> {
        let Moving { frames, keys } = self;
        let ((own, payload), size) = (rows.data.columns().split_at(frames.arguments().end), frames.size());
        let (mut passed, mut late, mut results) = (Vec::new(), Vec::new(), Vec::new());
        Cell::each_row(&nameless(own.to_vec(), rows.count())?, |row, cells| {
            let (key, rest) = cells.split_at(frames.key_count);
            let (position, arguments) = rest.split_at(frames.order.len());
            let is_behind =
                keys.get(key).is_some_and(|it| compare(&frames.order, position, &it.position).is_lt());
            if is_behind || position.first() == Some(&Cell::Null) {
                return late.push(row as u32);
            }
            let create = || History { seen_at: now, position: Vec::new(), rows: VecDeque::new() };
            results.push(keys.update(key, now, create, |history| {
                (history.seen_at, history.position) = (now, position.to_vec());
                history.rows.push_front(arguments.to_vec());
                let results = frames.results(history.rows.iter().map(Vec::as_slice));
                history.rows.truncate(size - 1);
                results
            }));
            passed.push(row as u32);
        })?;
        let rows = rows.with_columns(payload.to_vec())?.take(passed)?;
        let results = columns(&results, &frames.types[payload.len()..])?;
        Ok((rows.with_columns([rows.data.columns(), &results].concat())?, late))
    }

    /// Deletes the keys that have had no row since `horizon`.
    pub fn flush(&mut self, horizon: i64, changelog: &mut Changelog<'_>) {
        self.keys.postpone(horizon, |it| it.seen_at);
        self.keys.expire(horizon);
        self.keys.checkpoint(changelog);
    }
}

/// The position of a row in its partition.
type Place = (Vec<Sorted>, RowId);

/// Moving aggregates over a table or an updating result. A change updates the rows whose frames contain it.
pub struct TableMoving {
    frames: Frames,
    rows: Current,
    partitions: FastMap<Vec<Cell>, BTreeSet<Place>>,
    /// The places at which a row was added or removed since the last flush, with the timestamp of that change.
    changed: Vec<(Vec<Cell>, Place, i64)>,
}

fn place(frames: &Frames, id: RowId, row: &[Cell]) -> (Vec<Cell>, Place) {
    let (key, position) = row.split_at(frames.key_count);
    (key.to_vec(), (sort_key(&frames.order, position), id))
}

impl TableMoving {
    /// An operator without rows.
    pub fn new(frames: Frames) -> TableMoving {
        TableMoving { frames, rows: Current::new(""), partitions: FastMap::default(), changed: Vec::new() }
    }

    /// Loads a changelog record.
    pub fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), &'static str> {
        let width = self.frames.arguments().end + self.frames.types.len() - self.frames.calls.len();
        self.rows.restore(key, value, width, |id, row| {
            let (key, place) = place(&self.frames, id, row);
            self.partitions.entry(key).or_default().insert(place);
        })
    }

    /// Applies changes of its input.
    pub fn update(&mut self, changes: Vec<Change>, now: i64) {
        for change in changes {
            let timestamp = change.timestamp;
            let Some((name, former)) = self.rows.apply(change, now) else { continue };
            for (rows, is_added) in [(&former[..], false), (self.rows.rows(&name), true)] {
                for (index, row) in rows.iter().enumerate() {
                    let (key, place) = place(&self.frames, (name.clone(), index), row);
                    if is_added {
                        self.partitions.entry(key.clone()).or_default().insert(place.clone());
                    } else if self
                        .partitions
                        .get_mut(&key)
                        .is_some_and(|it| it.remove(&place) && it.is_empty())
                    {
                        self.partitions.remove(&key);
                    }
                    self.changed.push((key, place, timestamp));
                }
            }
        }
    }

    /// Returns the changed output, with the keys of the input. Keys that have had no rows since `horizon` are forgotten.
    pub fn flush(&mut self, horizon: i64, changelog: &mut Changelog<'_>) -> Result<Updated, ArrowError> {
        let (mut updates, size, arguments) =
            (Updates::default(), self.frames.size(), self.frames.arguments());
        let mut affected = BTreeMap::<&Place, (&BTreeSet<Place>, i64)>::default();
        for (key, place, timestamp) in self.changed.drain(..) {
            updates.delete(key_of(&place.1));
            let Some(partition) = self.partitions.get(&key) else { continue };
            affected.extend(partition.range(place..).take(size).map(|it| (it, (partition, timestamp))));
        }
        for (place, (partition, timestamp)) in affected {
            let frame = partition.range::<Place, _>(..=place).rev().take(size);
            let frame: Vec<&Row> = frame.filter_map(|it| self.rows.row(&it.1)).collect();
            let Some(row) = frame.first() else { continue };
            let results = self.frames.results(frame.iter().map(|it| &it[arguments.clone()]));
            updates.put(key_of(&place.1), timestamp, [&row[arguments.end..], &results[..]].concat());
        }
        self.rows.flush(horizon, changelog);
        updates.finish(&self.frames.types)
    }
}
