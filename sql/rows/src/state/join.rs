//! The buffered rows of a join of two streams.
//!
//! Each row has a time and a limit: the latest time of a row of the other stream that it can match. Invariant: a row stays buffered
//! until the other stream's watermark has passed its limit, so every pair of rows that are not late is found exactly once.
use super::cell::Cell;
use super::columns;
use super::store::{Changelog, FastMap, Pending, Store};
use crate::{Origin, Origins, Rows, nameless};
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// One input of a join.
pub struct JoinSide {
    /// The types of its columns.
    pub types: Vec<DataType>,
    /// Whether a row without a match is emitted with NULLs.
    pub is_outer: bool,
    /// Added to the job's watermark to get that of this input.
    pub offset_ms: i64,
}

#[derive(Serialize, Deserialize)]
struct Buffered {
    is_right: bool,
    key: Vec<Cell>,
    time: i64,
    limit: i64,
    is_matched: bool,
    cells: Vec<Cell>,
    origin: Origin<Vec<u8>>,
}

#[derive(Default)]
struct TimeIndex {
    /// The time and ID of the rows of each key.
    keys: FastMap<Vec<Cell>, BTreeSet<(i64, i64)>>,
    /// The largest difference between a row's limit and its time.
    span: i64,
}

impl TimeIndex {
    fn insert(&mut self, id: i64, row: &Buffered) {
        if !row.key.contains(&Cell::Null) {
            self.span = self.span.max(row.limit.saturating_sub(row.time));
            self.keys.entry(row.key.clone()).or_default().insert((row.time, id));
        }
    }
}

/// The rows of both inputs that can still match.
pub struct JoinBuffer {
    sides: [JoinSide; 2],
    rows: Store<Buffered>,
    indexes: [TimeIndex; 2],
    next_id: i64,
}

/// The IDs of a left and a right row.
type Pair = [i64; 2];

fn deadline(sides: &[JoinSide; 2], row: &Buffered) -> i64 {
    row.limit.saturating_add(1 - sides[usize::from(!row.is_right)].offset_ms)
}

impl JoinBuffer {
    /// An empty buffer.
    pub fn new(sides: [JoinSide; 2]) -> JoinBuffer {
        JoinBuffer { sides, rows: Store::new(""), indexes: Default::default(), next_id: 0 }
    }

    /// Loads a changelog record.
    pub fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), &'static str> {
        self.rows.restore(key, value, |key, row| {
            let (id, side) = (key.first()?.as_whole()?, usize::from(row.is_right));
            self.next_id = self.next_id.max(id.checked_add(1)?);
            self.indexes[side].insert(id, row);
            (row.cells.len() == self.sides[side].types.len()).then(|| deadline(&self.sides, row))
        })
    }

    /// Buffers rows of one input: time, limit, keys, then the columns. Returns the candidate pairs, which have equal keys and
    /// compatible times, and the indices of the late rows.
    pub fn add(
        &mut self,
        side: usize,
        rows: &Rows,
        watermark: i64,
    ) -> Result<(Vec<Pair>, Vec<u32>), ArrowError> {
        let (mut pairs, mut late) = (Vec::new(), Vec::new());
        let watermark = watermark.saturating_add(self.sides[side].offset_ms);
        Cell::each_row(&rows.data, |index, cells| {
            let Some(time) = cells[0].as_whole().filter(|time| *time >= watermark) else {
                return late.push(index as u32);
            };
            let (limit, id) = (cells[1].as_whole().unwrap_or(time), self.next_id);
            let (key, cells) = cells[2..].split_at(cells.len() - 2 - self.sides[side].types.len());
            let other = &self.indexes[1 - side];
            let candidates = other
                .keys
                .get(key)
                .into_iter()
                .flat_map(|it| it.range((time.saturating_sub(other.span), 0)..));
            pairs.extend(
                candidates
                    .take_while(|it| it.0 <= limit)
                    .map(|it| if side == 0 { [id, it.1] } else { [it.1, id] }),
            );
            let (key, cells, origin) = (key.to_vec(), cells.to_vec(), rows.owned_origin(index));
            let row = Buffered { is_right: side == 1, key, time, limit, is_matched: false, cells, origin };
            self.indexes[side].insert(id, &row);
            self.rows.update(&[Cell::Whole(id)], deadline(&self.sides, &row), || row, |_| ());
            self.next_id += 1;
        })?;
        Ok((pairs, late))
    }

    /// The joined rows of candidate pairs.
    pub fn joined(&self, pairs: &[Pair]) -> Result<Rows, ArrowError> {
        self.output(pairs.iter().map(|pair| pair.map(|id| self.rows.get(&[Cell::Whole(id)]))))
    }

    /// Records that a pair satisfies the join condition.
    pub fn set_matched(&mut self, pair: Pair) {
        for (key, side) in pair.map(|id| [Cell::Whole(id)]).iter().zip(&self.sides) {
            if side.is_outer && self.rows.get(key).is_some_and(|it| !it.is_matched) {
                self.rows.update(key, i64::MAX, || unreachable!("the row exists"), |it| it.is_matched = true);
            }
        }
    }

    /// Deletes the rows that can no longer match, and returns the unmatched ones of an outer join.
    pub fn flush(&mut self, watermark: i64, changelog: &mut Changelog<'_>) -> Result<Rows, ArrowError> {
        let expired = self.rows.expire(watermark);
        for (id, row) in &expired {
            let keys = &mut self.indexes[usize::from(row.is_right)].keys;
            let entry = (row.time, id[0].as_whole().unwrap_or_default());
            if keys.get_mut(&row.key).is_some_and(|times| times.remove(&entry) && times.is_empty()) {
                keys.remove(&row.key);
            }
        }
        self.rows.checkpoint(changelog);
        let unmatched =
            expired.iter().filter(|(_, it)| !it.is_matched && self.sides[usize::from(it.is_right)].is_outer);
        self.output(unmatched.map(|(_, it)| if it.is_right { [None, Some(it)] } else { [Some(it), None] }))
    }

    /// A joined row has the key and headers of the left record, and the later of the two timestamps.
    fn output<'a>(&self, pairs: impl Iterator<Item = [Option<&'a Buffered>; 2]>) -> Result<Rows, ArrowError> {
        let (mut rows, mut origins) = (Vec::new(), Origins::default());
        for pair in pairs {
            let Some(first) = pair[0].or(pair[1]) else { continue };
            let timestamp = first.origin.timestamp.max(pair[1].unwrap_or(first).origin.timestamp);
            origins.push(&Origin { timestamp, is_tombstone: false, ..first.origin.map(Vec::as_slice) });
            let cells = |(row, side): (Option<&Buffered>, &JoinSide)| {
                row.map_or_else(|| vec![Cell::Null; side.types.len()], |it| it.cells.clone())
            };
            rows.push(pair.into_iter().zip(&self.sides).flat_map(cells).collect());
        }
        let types = [&self.sides[0].types[..], &self.sides[1].types].concat();
        Ok(Rows::new(nameless(columns(&rows, &types)?, rows.len())?, origins))
    }

    /// The state that waits for the watermark.
    pub fn pending(&self, limit: i64) -> Pending {
        self.rows.pending(limit)
    }
}
