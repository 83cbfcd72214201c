//! A query that never ends, as jobs and EMIT CHANGES run it: DataFusion plans it and computes its expressions, and the state is ours.
//!
//! `chain` turns a plan into steps, `lookup` is the step that joins a table, `grouping` the aggregates, `clock` says when windows close,
//! and `feed` brings the records. Invariant: a [`Flow`] knows nothing of where its rows go, nor of transactions.
mod chain;
mod clock;
pub(crate) mod feed;
mod grouping;
mod lookup;

use crate::catalog::Catalog;
use crate::planner::Planner;
use crate::query::{Emit, Query};
use crate::registry::Registry;
use crate::table::{Keeps, Table};
use crate::topic;
use anyhow::{Result, ensure};
use chain::{Chain, Step};
use client::kafka::{Fetched, Kafka};
use clock::Clock;
use datafusion::arrow::array::{Array as _, AsArray as _, BinaryArray, RecordBatch};
use datafusion::arrow::compute::filter;
use datafusion::common::plan_err;
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::datasource::empty::EmptyTable;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, Volatility};
use datafusion::optimizer::extract_equijoin_predicate::ExtractEquijoinPredicate;
use datafusion::optimizer::optimize_projections::OptimizeProjections;
use datafusion::optimizer::simplify_expressions::SimplifyExpressions;
use feed::Feed;
use grouping::Grouping;
use rows::{Decoded, Decoder};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// How long a window waits for records that are out of order, unless a job says otherwise.
pub(crate) const DELAY_MS: i64 = 5000;
/// The key of the clock's record in the state. Those of groups are JSON arrays.
const CLOCK_KEY: &[u8] = b"clock";

/// What becomes of a record that doesn't fit its columns, or for which an expression fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnError {
    /// The flow goes up to it and no further.
    Stop,
    /// It is left out.
    Skip,
    /// It is left out, and its job copies it to a topic.
    Topic,
    /// What doesn't fit is NULL, as in a query that is answered at once; an expression that fails stops the flow.
    Null,
}

/// A query that is planned, from which flows are made.
pub(crate) struct Blueprint {
    pub(crate) plan: LogicalPlan,
    pub(crate) query: Query,
    tables: BTreeMap<String, Table>,
    state: SessionState,
}

impl Blueprint {
    /// `shape` chooses the columns. `tables` says what names stand for, and afterwards holds exactly those of the query.
    pub(crate) async fn new(
        query: &Query,
        shape: impl FnOnce(LogicalPlan) -> Result<LogicalPlan>,
        tables: &mut BTreeMap<String, Table>,
        catalog: &mut Catalog,
    ) -> Result<Blueprint> {
        // The other rules would turn a plan into operators that a flow doesn't have.
        let planner = Planner::new(Some(vec![
            Arc::new(SimplifyExpressions::new()),
            Arc::new(ExtractEquijoinPredicate::new()),
            Arc::new(OptimizeProjections::new()),
        ]))?;
        let mut known = std::mem::take(tables);
        for name in planner.names(query)? {
            let table = match known.remove(&name) {
                Some(table) => table,
                None => catalog.table(&name).await?,
            };
            planner.register(&name, Arc::new(EmptyTable::new(table.layout.schema().into())))?;
            tables.insert(name, table);
        }
        let (plan, state) = (shape(planner.plan(query).await?)?, planner.context.state());
        check_expressions(&plan)?;
        Ok(Blueprint { plan: state.optimize(&plan)?, query: query.clone(), tables: tables.clone(), state })
    }
}

/// Refuses expressions whose values don't follow from their row alone.
fn check_expressions(plan: &LogicalPlan) -> Result<()> {
    let check = |part: &Expr| match part {
        Expr::ScalarFunction(call) if call.func.signature().volatility != Volatility::Immutable => {
            plan_err!(
                "{}() is not deterministic, so a continuous query cannot use it; use _timestamp",
                call.name()
            )
        }
        Expr::ScalarSubquery(_) | Expr::InSubquery(_) | Expr::Exists(_) | Expr::SetComparison(_) => {
            plan_err!("a continuous query supports subqueries only in FROM; JOIN a table instead")
        }
        _ => Ok(TreeNodeRecursion::Continue),
    };
    Ok(plan.apply(|node| node.apply_expressions(|expr| expr.apply(check))).map(drop)?)
}

/// What has come of some records.
#[derive(Default)]
pub(crate) struct Taken {
    /// Rows to be told; none where there are groups.
    pub(crate) rows: Vec<RecordBatch>,
    pub(crate) records: u64,
    /// The bad records by their offsets, each with its place and what is wrong.
    pub(crate) bad: BTreeMap<i64, String>,
    pub(crate) late: u64,
    /// The offset to go on at.
    pub(crate) next: i64,
    /// Why the record there can't be passed.
    pub(crate) halt: Option<String>,
}

/// What has changed in the groups.
pub(crate) struct Changes {
    pub(crate) rows: RecordBatch,
    /// The key of each row's record.
    pub(crate) keys: BinaryArray,
    /// The keys of the groups that have changed and have no row, because HAVING leaves them out.
    pub(crate) gone: Vec<Vec<u8>>,
    /// Records that [`Flow::restore`] takes.
    pub(crate) state: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// The steps of a query with their state.
pub(crate) struct Flow {
    source: Table,
    decoder: Decoder,
    steps: Vec<Step>,
    grouping: Option<Grouping>,
    clock: Option<Clock>,
    on_error: OnError,
    registry: Registry,
}

/// The rows of a stretch of records, before any of them counts.
#[derive(Default)]
struct Computed {
    rows: Vec<RecordBatch>,
    newest: Option<i64>,
    /// By row: why it can't be computed.
    failures: BTreeMap<usize, String>,
}

impl Flow {
    pub(crate) fn new(
        blueprint: &Blueprint,
        on_error: OnError,
        delay_ms: i64,
        registry: &Registry,
    ) -> Result<Flow> {
        let Chain { name, table: source, mut columns, mut steps, grouping } =
            Chain::of(&blueprint.plan, blueprint)?;
        ensure!(
            source.keeps == Keeps::Stream,
            "{name} is a table; a continuous query must read a stream, which it can JOIN with tables"
        );
        let has_windows = grouping.as_ref().is_some_and(Grouping::has_windows);
        ensure!(
            has_windows || blueprint.query.emit != Emit::Final,
            "EMIT FINAL needs FROM TUMBLE(...) and GROUP BY window_start"
        );
        let mut clock = None;
        if let Some(tumble) = blueprint.query.tumbles.first().filter(|_| has_windows) {
            ensure!(
                tumble.table == name && blueprint.query.tumbles.len() == 1,
                "a continuous query supports only one TUMBLE, on its stream"
            );
            let (schema, count) = (source.layout.schema(), columns.len());
            let time = schema.index_of(&tumble.column)?;
            if !columns.contains(&time) {
                columns.push(time);
                steps.insert(0, Step::first_columns(count));
            }
            clock = Some(Clock::new(&tumble.column, schema.project(&columns)?, delay_ms, &blueprint.state)?);
        }
        let decoder = Decoder::new(&source.layout, &columns)?;
        Ok(Flow { source, decoder, steps, grouping, clock, on_error, registry: registry.clone() })
    }

    /// The stream that it reads.
    pub(crate) fn source(&self) -> &Table {
        &self.source
    }

    /// What is to be known of its groups, if it has any.
    pub(crate) fn grouping(&self) -> Option<&Grouping> {
        self.grouping.as_ref()
    }

    pub(crate) fn has_windows(&self) -> bool {
        self.clock.is_some()
    }

    /// Takes a record of [`Changes::state`].
    pub(crate) fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), String> {
        match (&mut self.clock, &mut self.grouping) {
            (Some(clock), _) if key == CLOCK_KEY => clock.restore(value),
            (_, Some(grouping)) => grouping.groups.restore(key, value),
            (_, None) => Err("it contains aggregates, but the job has none".to_owned()),
        }
    }

    /// Reads the joined tables to their ends if records wait for them. So a record meets all that was written to them before it.
    pub(crate) async fn refresh_tables(&mut self, kafka: &Kafka, has_records: bool) -> Result<()> {
        for step in self.steps.iter_mut().filter(|_| has_records) {
            if let Step::Join(lookup) = step {
                lookup.refresh(kafka, &self.registry, self.on_error).await?;
            }
        }
        Ok(())
    }

    /// Takes the next records of a partition, up to the first that stops it.
    pub(crate) async fn take(&mut self, fetched: &Fetched) -> Result<Taken> {
        let (mut taken, mut computed) = self.compute(fetched, &fetched.offsets).await?;
        if taken.halt.is_some() {
            let halt = taken.halt;
            (taken, computed) = self.compute(fetched, &(fetched.offsets.start..taken.next)).await?;
            taken.halt = halt;
        }
        if let Some((clock, newest)) = self.clock.as_mut().zip(computed.newest) {
            clock.see(fetched.partition, newest);
        }
        let Some(grouping) = &mut self.grouping else { return Ok(Taken { rows: computed.rows, ..taken }) };
        for rows in &computed.rows {
            taken.late +=
                grouping.groups.add(rows, self.clock.as_ref().map_or(i64::MIN, Clock::watermark))?;
        }
        Ok(taken)
    }

    async fn compute(&self, fetched: &Fetched, offsets: &Range<i64>) -> Result<(Taken, Computed)> {
        let (name, partition) = (&self.source.topic, fetched.partition);
        let Decoded { rows, offsets: places, faults } =
            self.registry.decode(&self.decoder, name, partition, &fetched.batches, offsets).await?;
        let mut computed = Computed::default();
        let left_out = faults.iter().map(|fault| fault.row).filter(|_| self.on_error != OnError::Null);
        let mut start = 0;
        for end in left_out.chain([rows.num_rows()]) {
            self.compute_rows(&rows, start..end, &mut computed);
            start = end + 1;
        }
        let first_failure = computed.failures.keys().next().map(|row| places[*row]);
        let reasons = faults
            .into_iter()
            .map(|fault| (fault.row, fault.reason))
            .chain(std::mem::take(&mut computed.failures));
        let bad: BTreeMap<_, _> = reasons
            .map(|(row, reason)| (places[row], topic::fault(name, partition, places[row], &reason)))
            .collect();
        let stop = match self.on_error {
            OnError::Stop => bad.keys().next().copied(),
            OnError::Null => first_failure,
            OnError::Skip | OnError::Topic => None,
        };
        let (next, halt) = (stop.unwrap_or(offsets.end), stop.and_then(|offset| bad.get(&offset).cloned()));
        Ok((Taken { records: places.len() as u64, bad, next, halt, ..Taken::default() }, computed))
    }

    /// An expression fails for all rows at once; halving finds those that it fails for.
    fn compute_rows(&self, all: &RecordBatch, span: Range<usize>, computed: &mut Computed) {
        let stops = matches!(self.on_error, OnError::Stop | OnError::Null);
        if span.is_empty() || (stops && !computed.failures.is_empty()) {
            return;
        }
        let rows = all.slice(span.start, span.len());
        let newest = self.clock.as_ref().map_or(Ok(None), |clock| clock.newest_of(&rows));
        match newest.and_then(|newest| Ok((newest, chain::apply(&self.steps, rows)?))) {
            Ok((newest, rows)) => {
                computed.newest = computed.newest.max(newest);
                computed.rows.push(rows);
            }
            Err(error) if span.len() == 1 => {
                drop(computed.failures.insert(span.start, crate::sentence(&error)))
            }
            Err(_) => {
                let middle = span.start + span.len() / 2;
                self.compute_rows(all, span.start..middle, computed);
                self.compute_rows(all, middle..span.end, computed);
            }
        }
    }

    /// Moves the clock, and gives what has changed in the groups since the last call.
    pub(crate) fn changes(&mut self, feed: &Feed) -> Result<Option<Changes>> {
        let Some(grouping) = &mut self.grouping else { return Ok(None) };
        let time = self.clock.as_mut().and_then(|clock| clock.advance(feed));
        let rows::Changes { mut rows, keys: all, mut state } =
            grouping.groups.changes(self.clock.as_ref().map_or(i64::MIN, Clock::watermark))?;
        state.extend(time.map(|value| (CLOCK_KEY.to_vec(), Some(value))));
        let mut keys = all.clone();
        for step in &grouping.after {
            if let Some(mask) = step.mask(&rows)? {
                keys = filter(&keys, &mask)?.as_binary().clone();
            }
            rows = step.apply(rows)?;
        }
        let mut gone = Vec::new();
        if keys.len() < all.len() && !grouping.is_final() {
            let kept: BTreeSet<&[u8]> = keys.iter().flatten().collect();
            gone.extend(all.iter().flatten().filter(|key| !kept.contains(key)).map(<[u8]>::to_vec));
        }
        Ok(Some(Changes { rows, keys, gone, state }))
    }

    /// What its first open window waits for.
    pub(crate) fn awaited(&self, feed: &Feed) -> Option<String> {
        Some(self.clock.as_ref()?.awaited(self.grouping.as_ref()?.groups.first_end()?, feed))
    }
}
