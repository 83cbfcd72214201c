//! Holds rows until the watermark has passed them, so that the rows of each key leave in their sort order, whichever partitions they
//! come from.
//!
//! Invariant: no row is dropped. One that arrives behind the watermark leaves at once, and the next operator decides whether it is late.
use super::aggregate::{Order, Sorted, sort_key};
use super::cell::Cell;
use super::columns;
use super::store::{Changelog, FastMap, Pending, Store};
use crate::{Origin, Origins, Rows, json, nameless, parse_time, variant};
use arrow::array::{Array as _, ArrayRef, AsArray as _, TimestampMillisecondArray};
use arrow::datatypes::{DataType, TimeUnit, TimestampMillisecondType};
use arrow::error::ArrowError;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// September 2001. A smaller number is not taken for Unix time in milliseconds.
const UNIX_MS_MIN: i64 = 1_000_000_000_000;
const DAY_MS: i64 = 86_400_000;

/// The event times of rows that are sorted by a column. If a value is not a time, such as a sequence number, the timestamp of its
/// record is used.
pub fn sort_times(column: &ArrayRef, rows: &Rows, now: i64) -> Result<ArrayRef, ArrowError> {
    if matches!(column.data_type(), DataType::Timestamp(..)) {
        return arrow::compute::cast(column, &DataType::Timestamp(TimeUnit::Millisecond, None));
    }
    let of_number = |ms: i64| (UNIX_MS_MIN..now + DAY_MS).contains(&ms).then_some(ms);
    let of_text =
        |text: &str| parse_time(text).map(|it| it.div_euclid(1000)).or_else(|| of_number(text.parse().ok()?));
    let time = |(row, cell): (usize, Cell)| {
        let own = match &cell {
            Cell::Null => return None,
            Cell::Whole(number) => of_number(*number),
            Cell::Text(text) => of_text(text),
            Cell::Bytes(value) if *column.data_type() == variant::JSON => {
                json::unquoted(&variant::to_text(value)).and_then(|it| of_text(&it))
            }
            other => other.as_double().and_then(|it| of_number(it as i64)),
        };
        Some(own.unwrap_or_else(|| rows.timestamp(row)))
    };
    Ok(Arc::new(
        Cell::all_of(column)?.into_iter().enumerate().map(time).collect::<TimestampMillisecondArray>(),
    ))
}

#[derive(Serialize, Deserialize)]
struct Held {
    time: i64,
    /// False for a tombstone that only waits for the rows with its record key.
    is_sorted: bool,
    /// The keys, the sort columns and the row.
    cells: Vec<Cell>,
    origin: Origin<Vec<u8>>,
}

/// The position and the ID of a held row.
type Place = (Vec<Sorted>, i64);

/// Finds held rows.
struct Queues {
    key_count: usize,
    order: Vec<Order>,
    by_key: FastMap<Vec<Cell>, BTreeSet<Place>>,
    /// For each record key, the highest time of its held rows.
    newest: FastMap<Vec<u8>, i64>,
}

impl Queues {
    fn place<'a>(&self, id: i64, cells: &'a [Cell]) -> (&'a [Cell], Place) {
        let (key, position) = cells.split_at(self.key_count);
        (key, (sort_key(&self.order, position), id))
    }

    fn insert(&mut self, id: i64, row: &Held) {
        if row.is_sorted {
            let (key, place) = self.place(id, &row.cells);
            self.by_key.entry(key.to_vec()).or_default().insert(place);
        }
        if let Some(key) = &row.origin.key {
            self.newest.entry(key.clone()).and_modify(|it| *it = row.time.max(*it)).or_insert(row.time);
        }
    }

    /// Removes a row and those of its key that sort before it, and returns their IDs in order.
    fn pop_through(&mut self, id: i64, row: &Held) -> Vec<i64> {
        let (key, place) = self.place(id, &row.cells);
        let Some(queue) = self.by_key.get_mut(key).filter(|_| row.is_sorted) else { return vec![id] };
        let mut ids = Vec::new();
        while queue.first().is_some_and(|first| *first <= place) {
            ids.extend(queue.pop_first().map(|it| it.1));
        }
        if queue.is_empty() {
            self.by_key.remove(key);
        }
        ids
    }
}

/// The rows that wait for the watermark.
pub struct Reorder {
    types: Vec<DataType>,
    rows: Store<Held>,
    queues: Queues,
    next_id: i64,
    /// The time of the previous row, which a row without a time borrows.
    last_time: i64,
}

impl Reorder {
    /// `types` are those of the row.
    pub fn new(key_count: usize, order: Vec<Order>, types: Vec<DataType>) -> Reorder {
        let queues = Queues { key_count, order, by_key: FastMap::default(), newest: FastMap::default() };
        Reorder { types, rows: Store::new(""), queues, next_id: 0, last_time: i64::MIN }
    }

    /// The index of the first column of the row.
    fn row_start(&self) -> usize {
        self.queues.key_count + self.queues.order.len()
    }

    /// Loads a changelog record.
    pub fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), &'static str> {
        let width = self.row_start() + self.types.len();
        self.rows.restore(key, value, |key, row| {
            let id = key.first()?.as_whole().filter(|_| row.cells.len() == width)?;
            self.next_id = self.next_id.max(id.checked_add(1)?);
            self.queues.insert(id, row);
            Some(row.time.saturating_add(1))
        })
    }

    /// Adds rows: the keys, the sort columns, then the row. Returns those that need not wait. With `passes_tombstones`, a
    /// tombstone is not sorted, and stays after the rows with its record key.
    pub fn add(&mut self, rows: &Rows, watermark: i64, passes_tombstones: bool) -> Result<Rows, ArrowError> {
        let times = rows.times.as_ref().map(|it| it.as_primitive::<TimestampMillisecondType>());
        let mut passed = Vec::new();
        Cell::each_row(&rows.data, |index, cells| {
            let (id, origin) = (self.next_id, rows.owned_origin(index));
            let is_sorted = !(passes_tombstones && origin.is_tombstone);
            let held_until = if is_sorted {
                let time = times.filter(|it| it.is_valid(index)).map_or(self.last_time, |it| it.value(index));
                self.last_time = time;
                let has_predecessor = || {
                    let (key, place) = self.queues.place(id, cells);
                    self.queues.by_key.get(key).and_then(BTreeSet::first).is_some_and(|first| *first < place)
                };
                (time >= watermark || has_predecessor()).then_some(time)
            } else {
                origin.key.as_ref().and_then(|key| self.queues.newest.get(key)).copied()
            };
            let Some(time) = held_until else { return passed.push(index as u32) };
            let row = Held { time, is_sorted, cells: cells.to_vec(), origin };
            self.queues.insert(id, &row);
            self.rows.update(&[Cell::Whole(id)], time.saturating_add(1), || row, |_| ());
            self.next_id += 1;
        })?;
        rows.with_columns(rows.data.columns()[self.row_start()..].to_vec())?.take(passed)
    }

    /// Returns the rows that the watermark has passed, each after the rows of its key that sort before it.
    pub fn flush(&mut self, watermark: i64, changelog: &mut Changelog<'_>) -> Result<Rows, ArrowError> {
        let expired = self.rows.expire(watermark).into_iter();
        let mut due: BTreeMap<i64, Held> =
            expired.filter_map(|(key, row)| Some((key[0].as_whole()?, row))).collect();
        let order: BTreeSet<(i64, i64)> = due.iter().map(|(id, row)| (row.time, *id)).collect();
        let (mut rows, mut origins) = (Vec::new(), Origins::default());
        for (_, id) in order {
            let ids = due.get(&id).map(|row| self.queues.pop_through(id, row)).unwrap_or_default();
            for id in ids {
                let Some(mut row) = due.remove(&id).or_else(|| self.rows.remove(&[Cell::Whole(id)])) else {
                    continue;
                };
                if let Some(key) =
                    row.origin.key.as_ref().filter(|it| self.queues.newest.get(*it) == Some(&row.time))
                {
                    self.queues.newest.remove(key);
                }
                origins.push(&row.origin);
                rows.push(row.cells.split_off(self.row_start()));
            }
        }
        self.rows.checkpoint(changelog);
        Ok(Rows::new(nameless(columns(&rows, &self.types)?, rows.len())?, origins))
    }

    /// The state that waits for the watermark.
    pub fn pending(&self, limit: i64) -> Pending {
        self.rows.pending(limit)
    }
}
