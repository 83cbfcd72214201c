//! The join of two tables or updating results.
//!
//! Invariants: after each flush, the output equals the join of the current rows. A change costs time only for the rows with its join
//! key on the other side. A NULL key matches nothing.
use super::cell::Cell;
use super::changes::{Change, Current, Row, RowId, Updated, Updates, key_of, to_json};
use super::columns;
use super::store::{Changelog, FastMap, MISMATCH, NEVER, Store};
use crate::{Origin, Origins, Rows, nameless};
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use std::collections::BTreeSet;

/// How many pairs of rows are collected before the join condition is evaluated for them.
const CANDIDATES_MAX: usize = 2048;

/// Returns the indices of the joined rows that satisfy the rest of the join condition.
pub type Condition<'a, E> = dyn FnMut(&Rows) -> Result<Vec<u32>, E> + 'a;

/// A row of an outer side that has changed, or whose matches have, since the last flush.
struct Touched {
    was_unmatched: bool,
    has_changed: bool,
    timestamp: i64,
}

/// A pair of rows with equal keys that is added or removed.
struct Candidate {
    ids: [RowId; 2],
    is_added: bool,
    timestamp: i64,
}

/// A joined row that has changed since the last flush.
struct Joined {
    existed: bool,
    timestamp: i64,
    row: Option<Row>,
}

struct Side {
    width: usize,
    is_outer: bool,
    /// Rows of join keys followed by the columns.
    rows: Current,
    index: FastMap<Vec<Cell>, BTreeSet<RowId>>,
    /// On an outer side, the number of matches of each row that has some.
    degrees: Store<i64>,
    touched: FastMap<RowId, Touched>,
}

fn degree_key((name, index): &RowId) -> [Cell; 2] {
    [name.clone(), Cell::Whole(*index as i64)]
}

impl Side {
    fn has_matches(&self, id: &RowId) -> bool {
        self.degrees.get(&degree_key(id)).is_some()
    }

    fn touch(&mut self, id: RowId, existed: bool, timestamp: i64) -> &mut Touched {
        let was_unmatched = existed && !self.has_matches(&id);
        let touched =
            self.touched.entry(id).or_insert(Touched { was_unmatched, has_changed: false, timestamp });
        touched.timestamp = touched.timestamp.max(timestamp);
        touched
    }

    fn count_match(&mut self, id: &RowId, candidate: &Candidate) {
        self.touch(id.clone(), true, candidate.timestamp);
        let key = degree_key(id);
        let add = |degree: &mut i64| {
            *degree += if candidate.is_added { 1 } else { -1 };
            *degree
        };
        if self.degrees.update(&key, NEVER, || 0, add) == 0 {
            self.degrees.remove(&key);
        }
    }
}

/// The state of a join.
pub struct TableJoin {
    key_count: usize,
    /// The types of the left columns, then those of the right.
    types: Vec<DataType>,
    keeps_left_key: bool,
    sides: [Side; 2],
    changed: FastMap<[RowId; 2], Joined>,
}

impl TableJoin {
    /// With `keeps_left_key`, a left row has at most one output row, which gets its key. Otherwise the key is an array of both keys.
    pub fn new(
        key_count: usize,
        types: [Vec<DataType>; 2],
        is_outer: [bool; 2],
        keeps_left_key: bool,
    ) -> TableJoin {
        let sides = [0, 1].map(|side| Side {
            width: types[side].len(),
            is_outer: is_outer[side],
            rows: Current::new(["l", "r"][side]),
            index: FastMap::default(),
            degrees: Store::new(["L", "R"][side]),
            touched: FastMap::default(),
        });
        TableJoin { key_count, types: types.concat(), keeps_left_key, sides, changed: FastMap::default() }
    }

    /// Loads a changelog record.
    pub fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), &'static str> {
        let (prefix, count) = (key.first().ok_or(MISMATCH)?, self.key_count);
        let Side { width, rows, index, degrees, .. } = &mut self.sides[usize::from(b"rR".contains(prefix))];
        if prefix.is_ascii_uppercase() {
            return degrees.restore(key, value, |key, _| (key.len() == 2).then_some(NEVER));
        }
        rows.restore(key, value, count + *width, |id, row| {
            if !row[..count].contains(&Cell::Null) {
                index.entry(row[..count].to_vec()).or_default().insert(id);
            }
        })
    }

    /// Applies changes of one input.
    pub fn update<E: From<ArrowError>>(
        &mut self,
        side: usize,
        changes: Vec<Change>,
        now: i64,
        mut condition: Option<&mut Condition<'_, E>>,
    ) -> Result<(), E> {
        let (mut candidates, mut rows) = (Vec::new(), Vec::new());
        for change in changes {
            self.apply(side, change, now, &mut candidates, &mut rows);
            if candidates.len() >= CANDIDATES_MAX {
                self.settle(std::mem::take(&mut candidates), std::mem::take(&mut rows), &mut condition)?;
            }
        }
        self.settle(candidates, rows, &mut condition)
    }

    /// Stores a change, and adds the pairs that it affects with their joined rows.
    fn apply(
        &mut self,
        side: usize,
        change: Change,
        now: i64,
        candidates: &mut Vec<Candidate>,
        joined: &mut Vec<Row>,
    ) {
        let ([left, right], count, timestamp) = (&mut self.sides, self.key_count, change.timestamp);
        let (own, other) = if side == 0 { (left, &*right) } else { (right, &*left) };
        let Some((name, former)) = own.rows.apply(change, now) else { return };
        if own.is_outer {
            for index in 0..former.len().max(own.rows.rows(&name).len()) {
                own.touch((name.clone(), index), index < former.len(), timestamp).has_changed = true;
            }
        }
        for (rows, is_added) in [(&former[..], false), (own.rows.rows(&name), true)] {
            for (index, row) in rows.iter().enumerate().filter(|(_, row)| !row[..count].contains(&Cell::Null))
            {
                let (id, (key, cells)) = ((name.clone(), index), row.split_at(count));
                for partner in other.index.get(key).into_iter().flatten() {
                    let Some(found) = other.rows.row(partner) else { continue };
                    let (mut ids, mut parts) = ([id.clone(), partner.clone()], [cells, &found[count..]]);
                    ids.swap(0, side);
                    parts.swap(0, side);
                    candidates.push(Candidate { ids, is_added, timestamp });
                    joined.push(parts.concat());
                }
                if is_added {
                    own.index.entry(key.to_vec()).or_default().insert(id);
                } else if own.index.get_mut(key).is_some_and(|ids| ids.remove(&id) && ids.is_empty()) {
                    own.index.remove(key);
                }
            }
        }
    }

    /// Applies the candidates that satisfy the condition. It is deterministic, so a pair is removed only if it was added.
    fn settle<E: From<ArrowError>>(
        &mut self,
        candidates: Vec<Candidate>,
        rows: Vec<Row>,
        condition: &mut Option<&mut Condition<'_, E>>,
    ) -> Result<(), E> {
        let mut matches = vec![condition.is_none(); rows.len()];
        if let Some(condition) = condition.as_mut().filter(|_| !rows.is_empty()) {
            let mut origins = Origins::default();
            for Candidate { ids: [left, right], timestamp, .. } in &candidates {
                let key = Some(self.output_key([Some(left), Some(right)]));
                origins.push(&Origin {
                    timestamp: *timestamp,
                    key,
                    is_tombstone: false,
                    headers: Vec::new(),
                });
            }
            let joined = Rows::new(nameless(columns(&rows, &self.types)?, rows.len())?, origins);
            condition(&joined)?.into_iter().for_each(|index| matches[index as usize] = true);
        }
        for ((candidate, row), _) in candidates.into_iter().zip(rows).zip(matches).filter(|it| it.1) {
            for (side, id) in self.sides.iter_mut().zip(&candidate.ids).filter(|it| it.0.is_outer) {
                side.count_match(id, &candidate);
            }
            let Candidate { ids, is_added, timestamp } = candidate;
            let joined =
                self.changed.entry(ids).or_insert(Joined { existed: !is_added, timestamp, row: None });
            (joined.timestamp, joined.row) = (joined.timestamp.max(timestamp), is_added.then_some(row));
        }
        Ok(())
    }

    fn output_key(&self, ids: [Option<&RowId>; 2]) -> Vec<u8> {
        let (names, indices) = (ids.map(|id| id.map(|it| &it.0)), ids.map(|id| id.map_or(0, |it| it.1)));
        match ids[0].filter(|_| self.keeps_left_key) {
            Some(left) => key_of(left),
            None if indices == [0, 0] => to_json(&names),
            None => to_json(&(names[0], names[1], indices[0], indices[1])),
        }
    }

    /// Returns the changed output. Keys that have had no rows since `horizon` are forgotten.
    pub fn flush(&mut self, horizon: i64, changelog: &mut Changelog<'_>) -> Result<Updated, ArrowError> {
        let mut updates = Updates::default();
        for ([left, right], joined) in std::mem::take(&mut self.changed) {
            let key = self.output_key([Some(&left), Some(&right)]);
            match joined.row {
                Some(row) => updates.put(key, joined.timestamp, row),
                None if joined.existed => updates.delete(key),
                None => {}
            }
        }
        for side in 0..2 {
            let nulls = vec![Cell::Null; self.sides[1 - side].width];
            for (id, touched) in std::mem::take(&mut self.sides[side].touched) {
                let (own, mut ids) = (&self.sides[side], [Some(&id), None]);
                ids.swap(0, side);
                match own.rows.row(&id).filter(|_| !own.has_matches(&id)) {
                    Some(row) if touched.has_changed || !touched.was_unmatched => {
                        let mut parts = [&row[self.key_count..], &nulls[..]];
                        parts.swap(0, side);
                        updates.put(self.output_key(ids), touched.timestamp, parts.concat());
                    }
                    None if touched.was_unmatched => updates.delete(self.output_key(ids)),
                    _ => {}
                }
            }
            self.sides[side].rows.flush(horizon, changelog);
            self.sides[side].degrees.checkpoint(changelog);
        }
        updates.finish(&self.types)
    }
}
