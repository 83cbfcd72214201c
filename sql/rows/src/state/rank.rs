//! Deduplication and top-N: the first rows of each key in some order.
//!
//! The input columns of both operators are the keys, the sort columns and the row.
use super::aggregate::{Order, compare};
use super::cell::Cell;
use super::store::{Changelog, FastMap, Key, NEVER, Pending, Store};
use super::{Window, columns, record_keys};
use crate::{Origin, Origins, Rows, nameless};
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use serde::{Deserialize, Serialize};

/// Passes the first row that arrives for each key.
pub struct Deduplicate {
    key_count: usize,
    order: Vec<Order>,
    /// When each key was first seen, and the sort columns of that row.
    seen: Store<(i64, Vec<Cell>)>,
}

impl Deduplicate {
    /// An operator without state.
    pub fn new(key_count: usize, order: Vec<Order>) -> Deduplicate {
        Deduplicate { key_count, order, seen: Store::new("") }
    }

    /// Loads a changelog record.
    pub fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), &'static str> {
        self.seen.restore(key, value, |_, (time, _)| Some(*time))
    }

    /// Returns the rows with new keys, and the indices of the late rows: those that sort before the row that was passed.
    /// With `passes_tombstones`, tombstones are never duplicates.
    pub fn add(
        &mut self,
        rows: &Rows,
        now: i64,
        passes_tombstones: bool,
    ) -> Result<(Rows, Vec<u32>), ArrowError> {
        let (own, payload) = rows.data.columns().split_at(self.key_count + self.order.len());
        let (mut passed, mut late) = (Vec::new(), Vec::new());
        Cell::each_row(&nameless(own.to_vec(), rows.count())?, |row, cells| {
            let (key, position) = cells.split_at(self.key_count);
            match self.seen.get(key) {
                _ if passes_tombstones && rows.origins.get(rows.ids.value(row)).is_tombstone => {
                    passed.push(row as u32)
                }
                Some((_, first)) => {
                    late.extend(compare(&self.order, position, first).is_lt().then_some(row as u32))
                }
                None => self.seen.update(key, now, || (now, position.to_vec()), |_| passed.push(row as u32)),
            }
        })?;
        Ok((rows.with_columns(payload.to_vec())?.take(passed)?, late))
    }

    /// Deletes the keys that were first seen at or before `horizon`.
    pub fn flush(&mut self, horizon: i64, changelog: &mut Changelog<'_>) {
        self.seen.expire(horizon);
        self.seen.checkpoint(changelog);
    }
}

#[derive(Serialize, Deserialize)]
struct Ranked {
    /// The sort columns, then the row.
    cells: Vec<Cell>,
    origin: Origin<Vec<u8>>,
}

/// Keeps the first rows of each key.
pub struct TopN {
    key_types: Vec<DataType>,
    order: Vec<Order>,
    /// The types of the row, then that of its rank.
    types: Vec<DataType>,
    limit: usize,
    window: Option<Window>,
    best: Store<Vec<Ranked>>,
    /// For each changed key, how many leading ranks are unchanged.
    unchanged: FastMap<Key, usize>,
}

impl TopN {
    /// `types` are those of the output: the row, then its rank.
    pub fn new(
        key_types: Vec<DataType>,
        order: Vec<Order>,
        types: Vec<DataType>,
        limit: usize,
        window: Option<Window>,
    ) -> TopN {
        TopN { key_types, order, types, limit, window, best: Store::new(""), unchanged: FastMap::default() }
    }

    /// Loads a changelog record.
    pub fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), &'static str> {
        let width = self.order.len() + self.types.len() - 1;
        self.best.restore(key, value, |key, best| {
            let fits = key.len() == self.key_types.len() && best.iter().all(|it| it.cells.len() == width);
            fits.then(|| self.window.map_or(NEVER, |it| it.end(key)))
        })
    }

    /// Adds rows, and returns the indices of the late ones.
    pub fn add(&mut self, rows: &Rows, watermark: i64) -> Result<Vec<u32>, ArrowError> {
        let mut late = Vec::new();
        Cell::each_row(&rows.data, |row, cells| {
            let (key, cells) = cells.split_at(self.key_types.len());
            let end = self.window.map_or(NEVER, |it| it.end(key));
            let precedes = |it: &Ranked| compare(&self.order, &it.cells, cells).is_le();
            let index = self.best.get(key).map_or(0, |best| best.partition_point(precedes));
            if end <= watermark {
                late.push(row as u32);
            } else if index < self.limit {
                self.unchanged.entry(key.into()).and_modify(|it| *it = index.min(*it)).or_insert(index);
                self.best.update(
                    key,
                    end,
                    || Vec::with_capacity(1),
                    |best| {
                        best.truncate(self.limit - 1);
                        best.insert(index, Ranked { cells: cells.to_vec(), origin: rows.owned_origin(row) });
                    },
                );
            }
        })?;
        Ok(late)
    }

    /// Returns the rows to emit, each followed by its rank. Their record key is the key, with the rank if there are several.
    pub fn flush(&mut self, watermark: i64, changelog: &mut Changelog<'_>) -> Result<Rows, ArrowError> {
        let (mut rows, mut keys, mut sources) = (Vec::new(), Vec::new(), Vec::new());
        let mut emit = |key: &[Cell], best: &[Ranked], skipped: usize| {
            for (rank, it) in (1..).zip(best).skip(skipped) {
                rows.push([&it.cells[self.order.len()..], &[Cell::Whole(rank)]].concat());
                keys.push([key, &[Cell::Whole(rank)]].concat());
                sources.push(it.origin.clone());
            }
        };
        match self.window.is_some_and(|it| it.is_final) {
            true => self.best.expire(watermark).iter().for_each(|(key, best)| emit(key, best, 0)),
            false => self.best.changed().for_each(|(key, best)| emit(key, best, self.unchanged[key])),
        }
        self.unchanged.clear();
        self.best.expire(watermark);
        self.best.checkpoint(changelog);
        let key_types: Vec<_> =
            self.key_types.iter().cloned().chain((self.limit > 1).then_some(DataType::Int64)).collect();
        let mut origins = Origins::default();
        for (key, origin) in record_keys(&keys, &columns(&keys, &key_types)?, false)?.into_iter().zip(sources)
        {
            origins.push(&Origin { key: Some(key), ..origin });
        }
        Ok(Rows::new(nameless(columns(&rows, &self.types)?, rows.len())?, origins))
    }

    /// The state that waits for the watermark.
    pub fn pending(&self, limit: i64) -> Pending {
        self.best.pending(limit)
    }
}
