//! `ORDER BY _timestamp DESC LIMIT n` without a full scan: the sort is first tried on the ends of the partitions.
//!
//! Invariant: if a trial has n rows, none of the newest n is older than its last one. The query itself then starts at that time, which is
//! sound however the times are ordered.
use crate::meter::Meter;
use crate::source::{Hint, Source};
use crate::table::Keeps;
use crate::topic;
use anyhow::Result;
use datafusion::arrow::array::AsArray as _;
use datafusion::arrow::datatypes::TimestampMillisecondType;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::collect;

/// How many offsets of each partition the first trial reads at least, and by how much each further one grows.
const FIRST_TAIL: i64 = 256;
const GROWTH: i64 = 8;

/// If an optimized plan selects the newest rows, runs trials to find their earliest time, and passes it to the plan's only
/// source.
pub(crate) async fn narrow(
    state: &SessionState,
    plan: &LogicalPlan,
    source: &Source,
    meter: &Meter,
) -> Result<()> {
    let Some((sort, column, wanted)) =
        newest_first(plan).filter(|_| source.table.keeps == Keeps::Stream && is_simple(plan))
    else {
        return Ok(());
    };
    let mut tail = FIRST_TAIL.max(i64::try_from(wanted).unwrap_or(i64::MAX));
    let mut found = Hint::Nothing;
    // Trials that would read more than a quarter of the topic save too little.
    while topic::size(&topic::tails(&source.extent, tail)) < topic::size(&source.extent) / 4 {
        *source.hint.lock() = Hint::Tail(tail);
        let rows =
            collect(state.query_planner().create_physical_plan(sort, state).await?, state.task_ctx()).await?;
        let times =
            rows.iter().filter_map(|rows| rows.column(column).as_primitive_opt::<TimestampMillisecondType>());
        if let Some(last) = times.flat_map(|times| times.values()).nth(wanted - 1) {
            found = Hint::Since(*last);
            break;
        }
        tail *= GROWTH;
    }
    *source.hint.lock() = found;
    meter.forget_trial();
    Ok(())
}

/// The sort node of a plan that selects the newest rows, the index of their time column, and their number.
fn newest_first(plan: &LogicalPlan) -> Option<(&LogicalPlan, usize, usize)> {
    match plan {
        LogicalPlan::Projection(it) => newest_first(&it.input),
        LogicalPlan::Limit(it) => newest_first(&it.input),
        LogicalPlan::Sort(sort) => {
            let first = sort.expr.first().filter(|first| !first.asc)?;
            let column =
                place_of(&first.expr, &sort.input).filter(|column| is_record_time(&sort.input, *column))?;
            Some((plan, column, sort.fetch.filter(|count| *count > 0)?))
        }
        _ => None,
    }
}

fn place_of(expr: &Expr, input: &LogicalPlan) -> Option<usize> {
    match expr {
        Expr::Alias(alias) => place_of(&alias.expr, input),
        Expr::Column(column) => input.schema().maybe_index_of_column(column),
        _ => None,
    }
}

/// Whether a column is `_timestamp`, in rows that each derive from a single record.
fn is_record_time(plan: &LogicalPlan, column: usize) -> bool {
    match plan {
        LogicalPlan::Filter(it) => is_record_time(&it.input, column),
        LogicalPlan::SubqueryAlias(it) => is_record_time(&it.input, column),
        LogicalPlan::Projection(it) => {
            place_of(&it.expr[column], &it.input).is_some_and(|column| is_record_time(&it.input, column))
        }
        LogicalPlan::TableScan(it) => {
            it.fetch.is_none() && it.projected_schema.field(column).name() == rows::TIMESTAMP
        }
        _ => false,
    }
}

/// Whether a plan scans once, and gives the same rows when it runs again.
fn is_simple(plan: &LogicalPlan) -> bool {
    let (mut scans, mut is_volatile) = (0, false);
    let visited = plan.apply_with_subqueries(|node| {
        scans += usize::from(matches!(node, LogicalPlan::TableScan(_)));
        is_volatile |= node.expressions().iter().any(Expr::is_volatile);
        Ok(TreeNodeRecursion::Continue)
    });
    visited.is_ok() && scans == 1 && !is_volatile
}
