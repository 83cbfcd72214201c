//! Session windows. SESSION gives each row a window of its own; the aggregation merges the overlapping windows of each group.
//!
//! A job merges them in its operator. For a one-time query, this module inserts a window function below the aggregation.
use super::relations::{WINDOW_END, WINDOW_START, columns};
use super::time::SESSION;
use datafusion::arrow::array::{ArrayRef, AsArray as _, TimestampMillisecondArray};
use datafusion::arrow::datatypes::TimestampMillisecondType;
use datafusion::common::tree_node::{Transformed, TreeNode as _};
use datafusion::common::{Result, ScalarValue, plan_err};
use datafusion::logical_expr::{
    Aggregate, Expr, ExprFunctionExt as _, LogicalPlan, LogicalPlanBuilder, PartitionEvaluator, Volatility,
    create_udwf, ident,
};
use rows::Kind;
use std::collections::BTreeSet;
use std::sync::Arc;

const USAGE: &str = "SESSION needs GROUP BY window_start or window_end in the same SELECT, and these columns cannot be used in WHERE or inside aggregates";

/// Checks the use of SESSION, and with `merges` makes the plan merge sessions. `partitions` are the PARTITION BY clauses.
pub(crate) fn plan(plan: LogicalPlan, partitions: &[BTreeSet<String>], merges: bool) -> Result<LogicalPlan> {
    if unmerged_gap(&plan)?.is_some() {
        return plan_err!("{USAGE}");
    }
    let rewritten = plan.transform_up_with_subqueries(|node| {
        let LogicalPlan::Aggregate(aggregate) = &node else { return Ok(Transformed::no(node)) };
        let Some(gap) = unmerged_gap(&aggregate.input)? else { return Ok(Transformed::no(node)) };
        let (edges, keys): (Vec<_>, Vec<_>) = aggregate.group_expr.iter().cloned().partition(is_edge);
        if edges.is_empty() || keys.iter().chain(&aggregate.aggr_expr).any(uses_edge) {
            return plan_err!("{USAGE}");
        }
        if !partitions.is_empty() && !partitions.contains(&keys.iter().map(super::json::subject).collect()) {
            return plan_err!("the PARTITION BY columns of SESSION must be the other GROUP BY columns");
        }
        Ok(if merges {
            Transformed::yes(merged(aggregate, &edges, &keys, gap)?)
        } else {
            Transformed::no(node)
        })
    });
    Ok(rewritten?.data)
}

fn is_edge(expr: &Expr) -> bool {
    expr.try_as_col().is_some_and(|it| it.name == WINDOW_START || it.name == WINDOW_END)
}

fn uses_edge(expr: &Expr) -> bool {
    expr.exists(|it| Ok(is_edge(it))).unwrap_or(false)
}

/// The gap of a SESSION in the plan that no aggregation has merged.
fn unmerged_gap(plan: &LogicalPlan) -> Result<Option<i64>> {
    let exprs = plan.expressions();
    if let Some(Expr::ScalarFunction(call)) = exprs.last().cloned().map(Expr::unalias)
        && let (SESSION, [_, Expr::Literal(ScalarValue::Int64(gap), _)]) = (call.name(), &call.args[..])
    {
        return Ok(*gap);
    }
    let mut gap = None;
    for input in plan.inputs().into_iter().filter(|_| !matches!(plan, LogicalPlan::Aggregate(_))) {
        gap = gap.or(unmerged_gap(input)?);
    }
    if gap.is_some() && exprs.iter().any(|it| uses_edge(it) && !is_edge(it)) {
        plan_err!("{USAGE}")
    } else {
        Ok(gap)
    }
}

fn merged(aggregate: &Aggregate, edges: &[Expr], keys: &[Expr], gap: i64) -> Result<LogicalPlan> {
    let (mut plan, mut outputs) =
        (LogicalPlanBuilder::from(aggregate.input.clone()), columns(&aggregate.input));
    for output in outputs.iter_mut().filter(|it| edges.contains(it)) {
        let ((table, name), time) = (output.qualified_name(), Kind::Timestamp.data_type());
        let (merge, hidden) = (Merge { gap, is_end: name == WINDOW_END }, format!("$session_{name}"));
        let function = create_udwf(
            &hidden,
            time.clone(),
            time.into(),
            Volatility::Immutable,
            Arc::new(move || Ok(Box::new(merge))),
        );
        let call = function
            .call(vec![output.clone()])
            .partition_by(keys.to_vec())
            .order_by(vec![edges[0].clone().sort(true, false)]);
        plan = plan.window([call.build()?.alias(&hidden)])?;
        *output = ident(hidden).alias_qualified(table, name);
    }
    let input = plan.project(outputs)?.build()?.into();
    Aggregate::try_new(input, aggregate.group_expr.clone(), aggregate.aggr_expr.clone())
        .map(LogicalPlan::Aggregate)
}

/// Replaces each of some sorted times with the first or last one of its session.
#[derive(Clone, Copy, Debug)]
struct Merge {
    gap: i64,
    is_end: bool,
}

impl PartitionEvaluator for Merge {
    fn evaluate_all(&mut self, arguments: &[ArrayRef], _: usize) -> Result<ArrayRef> {
        let times: Vec<_> = arguments[0].as_primitive::<TimestampMillisecondType>().iter().collect();
        let sessions = times.chunk_by(|one, next| {
            one.zip(*next).is_some_and(|(one, next)| next.saturating_sub(one) <= self.gap)
        });
        let edges = sessions
            .flat_map(|it| std::iter::repeat_n(it[if self.is_end { it.len() - 1 } else { 0 }], it.len()));
        Ok(Arc::new(edges.collect::<TimestampMillisecondArray>()))
    }
}
