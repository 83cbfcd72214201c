//! The operator tree of a continuous query. Each node is a scan or a stateful operator, followed by stateless steps.
//!
//! Invariant: in a flush, an operator receives the output of its inputs before its own watermark advances, so that output is not late.
use super::steps::{self, Evaluated, Step};
use super::{Output, Settings};
use crate::table::Table;
use anyhow::Result;
use datafusion::arrow::array::ArrayRef;
use rows::state::{
    Change, Changelog, Condition, Deduplicate, Groups, JoinBuffer, Lag, Moving, Pending, Reorder, Sessions,
    TableGroups, TableJoin, TableMoving, TableUnion, TopN,
};
use rows::{Decoder, Origins, Rows};
use std::collections::HashSet;
use std::rc::Rc;

/// How many rows an operator takes at a time.
const CHUNK_ROWS: usize = 2048;

pub(super) struct Node {
    pub(super) source: Source,
    pub(super) steps: Vec<Step>,
    /// The scan whose watermark the event times of the output advance, if any.
    pub(super) timed_scan: Option<usize>,
}

pub(super) enum Source {
    Scan(Box<Scan>),
    Stateful(Box<Stateful>),
}

pub(super) struct Scan {
    pub(super) id: usize,
    pub(super) table: Table,
    pub(super) decoder: Decoder,
    /// The rows of the current fetch, after the node's steps.
    pub(super) pending: Vec<Rows>,
    /// For a table, the partition and all records of the current fetch. One without rows deletes those of its key.
    pub(super) records: Option<(i32, Rc<Origins>)>,
}

pub(super) struct Stateful {
    /// The prefix of its keys in the state topic.
    pub(super) prefix: String,
    pub(super) operator: Operator,
    pub(super) inputs: Vec<Node>,
    /// Added to the job's watermark to get that of this operator.
    pub(super) offset_ms: i64,
    /// Whether an output row replaces the previous one with its key.
    pub(super) is_updating: bool,
}

pub(super) enum Operator {
    Groups(Groups),
    Sessions(Sessions),
    TopN(TopN),
    Deduplicate(Deduplicate),
    Reorder(Reorder),
    Lag(Lag),
    Moving(Moving),
    /// With the filters of the join condition.
    Join(JoinBuffer, Vec<Step>),
    /// UNION ALL of streams. It has no state, but one worker must read all of its topics.
    Union,
    Table(TableOperator),
}

/// An operator whose inputs are tables or updating results.
pub(super) enum TableOperator {
    Groups(TableGroups),
    /// With the filters of the join condition.
    Join(Box<TableJoin>, Vec<Step>),
    Moving(TableMoving),
    Union(TableUnion),
}

/// One traversal of the tree.
pub(super) struct Pass<'a, 'b> {
    pub(super) settings: &'a Settings,
    pub(super) now: i64,
    pub(super) watermark: i64,
    /// In a flush, the new watermark and the receiver of the changed state.
    pub(super) flush: Option<(i64, &'a mut Changelog<'b>)>,
    /// A wall-clock time. No partition has an unread record that is older than a tombstone which was read before it.
    pub(super) settled: i64,
    /// The event times that were seen, by scan.
    pub(super) times: Vec<(usize, ArrayRef)>,
    pub(super) output: &'a mut Output,
}

impl Node {
    /// The steps of all nodes, each with its scan if it has one.
    pub(super) fn stages(&mut self) -> Vec<(Option<&mut Scan>, &mut Vec<Step>)> {
        match &mut self.source {
            Source::Scan(scan) => vec![(Some(scan), &mut self.steps)],
            Source::Stateful(it) => {
                it.inputs.iter_mut().flat_map(Node::stages).chain([(None, &mut self.steps)]).collect()
            }
        }
    }

    /// Loads a state record. Returns `None` if it belongs to no operator.
    pub(super) fn restore(&mut self, key: &[u8], value: &[u8]) -> Option<Result<(), &'static str>> {
        let Source::Stateful(it) = &mut self.source else { return None };
        let Some(key) = key.strip_prefix(it.prefix.as_bytes()) else {
            return it.inputs.iter_mut().find_map(|input| input.restore(key, value));
        };
        Some(match &mut it.operator {
            Operator::Groups(it) => it.restore(key, value),
            Operator::Sessions(it) => it.restore(key, value),
            Operator::TopN(it) => it.restore(key, value),
            Operator::Deduplicate(it) => it.restore(key, value),
            Operator::Table(TableOperator::Groups(it)) => it.restore(key, value),
            Operator::Table(TableOperator::Join(it, _)) => it.restore(key, value),
            Operator::Table(TableOperator::Moving(it)) => it.restore(key, value),
            Operator::Table(TableOperator::Union(it)) => it.restore(key, value),
            Operator::Moving(it) => it.restore(key, value),
            Operator::Union => return None,
            Operator::Reorder(it) => it.restore(key, value),
            Operator::Lag(it) => it.restore(key, value),
            Operator::Join(it, _) => it.restore(key, value),
        })
    }

    /// The state of all operators that waits for the watermark.
    pub(super) fn pending(&self, limit: i64) -> Pending {
        let Source::Stateful(it) = &self.source else { return Pending::default() };
        let own_limit = limit.saturating_add(it.offset_ms);
        let mut all = match &it.operator {
            Operator::Groups(it) => it.pending(own_limit),
            Operator::Sessions(it) => it.pending(own_limit),
            Operator::TopN(it) => it.pending(own_limit),
            Operator::Join(it, _) => it.pending(own_limit),
            Operator::Reorder(it) => it.pending(own_limit),
            Operator::Deduplicate(_)
            | Operator::Lag(_)
            | Operator::Moving(_)
            | Operator::Union
            | Operator::Table(_) => Pending::default(),
        };
        all.deadlines.iter_mut().for_each(|time| *time = time.saturating_sub(it.offset_ms));
        for input in it.inputs.iter().map(|input| input.pending(limit)) {
            all.deadlines.extend(input.deadlines);
            all.keys += input.keys;
        }
        all
    }

    /// Moves the pending rows of the scans through the operators, and returns this node's output.
    pub(super) fn pull(&mut self, pass: &mut Pass<'_, '_>) -> Result<Vec<Rows>> {
        let mut results = Vec::new();
        match &mut self.source {
            Source::Scan(scan) => results.append(&mut scan.pending),
            Source::Stateful(stateful) => {
                for rows in stateful.pull(pass)? {
                    let passed = pass.evaluate(&self.steps, &rows)?;
                    if stateful.is_updating && passed.iter().map(Rows::count).sum::<usize>() < rows.count() {
                        let kept: HashSet<u32> = steps::ids(&passed).collect();
                        let removed = rows.ids.values().iter().filter(|id| !kept.contains(id));
                        pass.output
                            .deleted
                            .extend(removed.filter_map(|id| Some(rows.origins.get(*id).key?.to_vec())));
                    }
                    results.extend(passed);
                }
            }
        }
        pass.times.extend(results.iter().filter_map(|rows| self.timed_scan.zip(rows.times.clone())));
        Ok(results)
    }

    /// Like [`Node::pull`], for a table or an updating result.
    fn pull_changes(&mut self, pass: &mut Pass<'_, '_>) -> Result<Vec<Change>> {
        let of_others = std::mem::take(&mut pass.output.deleted);
        let batches = self.pull(pass)?;
        let deleted = std::mem::replace(&mut pass.output.deleted, of_others);
        Ok(match &mut self.source {
            Source::Scan(scan) => match scan.records.take() {
                Some((partition, records)) => Change::of_records(partition, &records, &batches)?,
                None => Vec::new(),
            },
            Source::Stateful(_) => Change::of_results(&batches, deleted, pass.now)?,
        })
    }
}

impl TableOperator {
    fn update(&mut self, side: usize, changes: Vec<Change>, pass: &mut Pass<'_, '_>) -> Result<()> {
        let now = pass.now;
        match self {
            TableOperator::Groups(it) => it.update(changes, now),
            TableOperator::Moving(it) => it.update(changes, now),
            TableOperator::Union(it) => it.update(side, changes, now),
            TableOperator::Join(it, filters) => {
                let condition: &mut Condition<'_, anyhow::Error> =
                    &mut |rows| Ok(steps::ids(&pass.evaluate(filters, rows)?).collect());
                it.update(side, changes, now, (!filters.is_empty()).then_some(condition))?;
            }
        }
        Ok(())
    }
}

impl Stateful {
    fn pull(&mut self, pass: &mut Pass<'_, '_>) -> Result<Vec<Rows>> {
        let mut results = Vec::new();
        for side in 0..self.inputs.len() {
            if let Operator::Table(operator) = &mut self.operator {
                let changes = self.inputs[side].pull_changes(pass)?;
                operator.update(side, changes, pass)?;
                continue;
            }
            for rows in self.inputs[side].pull(pass)? {
                for start in (0..rows.count()).step_by(CHUNK_ROWS) {
                    let chunk = rows.slice(start..rows.count().min(start + CHUNK_ROWS));
                    for row in self.add(side, &chunk, pass, &mut results)? {
                        let reason = "it arrived too late, or has no event time".to_owned();
                        pass.output.late.add(&chunk.origins, chunk.ids.value(row as usize), reason);
                    }
                }
            }
        }
        let Some((watermark, changelog)) = &mut pass.flush else { return Ok(results) };
        let (watermark, mut name) =
            (watermark.saturating_add(self.offset_ms), self.prefix.clone().into_bytes());
        let changelog = &mut |key: &[u8], value: Option<&[u8]>| {
            name.truncate(self.prefix.len());
            name.extend_from_slice(key);
            changelog(&name, value);
        };
        match &mut self.operator {
            Operator::Groups(it) => results.push(it.flush(watermark, changelog)?),
            Operator::Sessions(it) => results.push(it.flush(watermark, changelog)?),
            Operator::TopN(it) => results.push(it.flush(watermark, changelog)?),
            Operator::Join(it, _) => results.push(it.flush(watermark, changelog)?),
            Operator::Deduplicate(it) => it.flush(pass.now - pass.settings.state_ttl_ms, changelog),
            Operator::Lag(it) => it.flush(pass.now - pass.settings.state_ttl_ms, changelog),
            Operator::Reorder(it) => results.push(it.flush(watermark, changelog)?),
            Operator::Moving(it) => it.flush(pass.now - pass.settings.state_ttl_ms, changelog),
            Operator::Union => {}
            Operator::Table(operator) => {
                let (changed, emptied) = match operator {
                    TableOperator::Groups(it) => it.flush(pass.settled, pass.now, changelog)?,
                    TableOperator::Join(it, _) => it.flush(pass.settled, changelog)?,
                    TableOperator::Moving(it) => it.flush(pass.settled, changelog)?,
                    TableOperator::Union(it) => it.flush(pass.settled, changelog)?,
                };
                results.push(changed);
                pass.output.deleted.extend(emptied);
            }
        }
        Ok(results)
    }

    /// Returns the indices of the late rows.
    fn add(
        &mut self,
        side: usize,
        rows: &Rows,
        pass: &mut Pass<'_, '_>,
        results: &mut Vec<Rows>,
    ) -> Result<Vec<u32>> {
        let watermark = pass.watermark.saturating_add(self.offset_ms);
        let passes_tombstones = pass.settings.tombstones == super::Tombstones::Keep;
        Ok(match &mut self.operator {
            Operator::Groups(it) => it.add(rows, watermark)?,
            Operator::Sessions(it) => it.add(rows, watermark)?,
            Operator::TopN(it) => it.add(rows, watermark)?,
            Operator::Table(_) => unreachable!("it takes changes"),
            Operator::Union => {
                results.push(rows.clone());
                Vec::new()
            }
            Operator::Moving(it) => {
                let (passed, late) = it.add(rows, pass.now)?;
                results.push(passed);
                late
            }
            Operator::Reorder(it) => {
                results.push(it.add(rows, watermark, passes_tombstones)?);
                Vec::new()
            }
            Operator::Deduplicate(it) => {
                let (passed, late) = it.add(rows, pass.now, passes_tombstones)?;
                results.push(passed);
                late
            }
            Operator::Lag(it) => {
                let (passed, late) = it.add(rows, pass.now)?;
                results.push(passed);
                late
            }
            Operator::Join(buffer, condition) => {
                let (pairs, late) = buffer.add(side, rows, watermark)?;
                for pairs in pairs.chunks(CHUNK_ROWS) {
                    let matched = pass.evaluate(condition, &buffer.joined(pairs)?)?;
                    steps::ids(&matched).for_each(|id| buffer.set_matched(pairs[id as usize]));
                    results.extend(matched);
                }
                late
            }
        })
    }
}

impl Pass<'_, '_> {
    /// Applies steps to the output of an operator. Its state has already changed, so stopping means abandoning the transaction.
    fn evaluate(&mut self, steps: &[Step], rows: &Rows) -> Result<Vec<Rows>> {
        let result = Evaluated::new(steps, rows, &[], false)?;
        for (id, failure) in result.failures {
            self.output.fail(&rows.origins, id, failure.reason, self.settings.on_error)?;
        }
        Ok(result.rows)
    }
}
