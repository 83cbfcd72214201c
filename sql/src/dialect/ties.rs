//! Makes `first_value`, `last_value`, `row_number`, `lag`, `lead` and frames of `ROWS` deterministic.
//!
//! Rows that are equal in ORDER BY are ordered by offset and partition, or by their group keys, in the direction of the last sort key.
use super::relations::columns;
use datafusion::common::tree_node::{Transformed, TreeNode as _};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::{
    Aggregate, Expr, JoinType, LogicalPlan, Projection, SortExpr, SubqueryAlias, Window, WindowFrameBound,
    WindowFrameUnits,
};
use std::sync::Arc;

pub(crate) fn break_ties(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut names = 0;
    let rewritten = plan.transform_up_with_subqueries(|node| {
        let (mut calls, input) = match &node {
            LogicalPlan::Aggregate(it) => (it.aggr_expr.clone(), &it.input),
            LogicalPlan::Window(it) => (it.window_expr.clone(), &it.input),
            _ => return Ok(Transformed::no(node)),
        };
        if !calls.iter_mut().any(|it| order_of(it).is_some()) {
            return Ok(Transformed::no(node));
        }
        let (input, identity) = expose(input, &mut names)?;
        for call in &mut calls {
            let name = call.schema_name().to_string();
            let Some(order) = order_of(call) else { continue };
            let ascends = order.last().is_none_or(|it| it.asc);
            order.extend(identity.iter().map(|it| Expr::Column(it.clone()).sort(ascends, !ascends)));
            *call = std::mem::take(call).unalias().alias(name);
        }
        Ok(Transformed::yes(match &node {
            LogicalPlan::Aggregate(it) => {
                LogicalPlan::Aggregate(Aggregate::try_new(input, it.group_expr.clone(), calls)?)
            }
            _ => {
                // The calls of one node must have the same window.
                let mut nodes: Vec<Vec<Expr>> = Vec::new();
                for call in calls {
                    match nodes.iter_mut().find(|it| window_of(&it[0]) == window_of(&call)) {
                        Some(node) => node.push(call),
                        None => nodes.push(vec![call]),
                    }
                }
                let add =
                    |input, calls| Window::try_new(calls, input).map(|it| Arc::new(LogicalPlan::Window(it)));
                LogicalPlan::Projection(Projection::try_new(
                    columns(&node),
                    nodes.into_iter().try_fold(input, add)?,
                )?)
            }
        }))
    });
    Ok(rewritten?.data)
}

/// The PARTITION BY and ORDER BY of a window function.
pub(crate) fn window_of(call: &Expr) -> Option<(&[Expr], &[SortExpr])> {
    match call {
        Expr::Alias(it) => window_of(&it.expr),
        Expr::WindowFunction(it) => Some((&it.params.partition_by, &it.params.order_by)),
        _ => None,
    }
}

fn order_of(call: &mut Expr) -> Option<&mut Vec<SortExpr>> {
    let order = match call {
        Expr::Alias(it) => return order_of(&mut it.expr),
        Expr::AggregateFunction(it) if matches!(it.func.name(), "first_value" | "last_value") => {
            &mut it.params.order_by
        }
        Expr::WindowFunction(it)
            if matches!(it.fun.name(), "row_number" | "lag" | "lead")
                || (it.params.window_frame.units == WindowFrameUnits::Rows
                    && matches!(&it.params.window_frame.start_bound, WindowFrameBound::Preceding(it) if !it.is_null())) =>
        {
            &mut it.params.order_by
        }
        _ => return None,
    };
    Some(order).filter(|it| !it.is_empty())
}

/// The plan with additional columns that identify its rows, and those columns.
fn expose(plan: &Arc<LogicalPlan>, names: &mut usize) -> Result<(Arc<LogicalPlan>, Vec<Column>)> {
    let mut own = plan.schema().columns();
    match &**plan {
        LogicalPlan::TableScan(_) => {
            own.retain(|it| it.name == rows::PARTITION || it.name == rows::OFFSET);
            own.reverse();
            return Ok((plan.clone(), own));
        }
        LogicalPlan::Aggregate(it) => return Ok((plan.clone(), own[..it.group_expr.len()].to_vec())),
        LogicalPlan::Join(it)
            if matches!(
                it.join_type,
                JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full
            ) => {}
        LogicalPlan::Projection(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Window(_)
        | LogicalPlan::Unnest(_) => {}
        _ => return Ok((plan.clone(), Vec::new())),
    }
    let mut identity = Vec::new();
    let node = (**plan).clone().map_children(|input| {
        let (input, columns) = expose(&Arc::new(input), names)?;
        identity.extend(columns);
        Ok(Transformed::yes(Arc::unwrap_or_clone(input)))
    })?;
    let node = match node.data {
        LogicalPlan::Projection(Projection { mut expr, input, .. }) => {
            for column in &mut identity {
                *names += 1;
                let name = format!("$tie{names}");
                expr.push(
                    Expr::Column(std::mem::replace(column, Column::new_unqualified(&name))).alias(name),
                );
            }
            LogicalPlan::Projection(Projection::try_new(expr, input)?)
        }
        LogicalPlan::SubqueryAlias(it) => {
            let renamed = SubqueryAlias::try_new(it.input.clone(), it.alias)?;
            for column in &mut identity {
                *column = renamed.schema.qualified_field(it.input.schema().index_of_column(column)?).into();
            }
            LogicalPlan::SubqueryAlias(renamed)
        }
        other => other.recompute_schema()?,
    };
    Ok((Arc::new(node), identity))
}
