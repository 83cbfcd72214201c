//! Plans the FROM items that DataFusion lacks: TUMBLE, HOP, SESSION, and joins with UNNEST.
use super::time;
use crate::query::span_ms;
use datafusion::common::{
    Column, NullHandling, Result, TableReference, UnnestOptions, plan_datafusion_err, plan_err,
};
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, ident};
use datafusion::sql::sqlparser::ast::{
    self, FunctionArg, FunctionArgExpr, JoinConstraint, JoinOperator, TableFactor,
};

/// The window table functions.
pub(crate) const WINDOWS: [&str; 3] = ["TUMBLE", "HOP", "SESSION"];
/// The columns that they add.
pub(crate) const WINDOW_START: &str = "window_start";
pub(crate) const WINDOW_END: &str = "window_end";
/// How many hopping windows may contain one row.
const OVERLAP_MAX: i64 = 1440;
const USAGE: &str = "write windows as TUMBLE(orders, _timestamp, INTERVAL '1 minute'), HOP(orders, time, slide, size) or SESSION(orders, time, gap)";

#[derive(Debug)]
pub(super) struct Relations;

impl RelationPlanner for Relations {
    fn plan_relation(
        &self,
        mut factor: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        let (plan, alias) = match &mut factor {
            TableFactor::Table { name, args: Some(call), alias, .. }
                if WINDOWS.contains(&&*name.to_string()) =>
            {
                (window(&name.to_string(), &call.args, context)?, alias.take())
            }
            TableFactor::NestedJoin { table_with_joins: item, alias: None } => {
                match item.joins.pop_if(|it| matches!(it.relation, TableFactor::UNNEST { .. })) {
                    Some(join) => (unnest(context.plan(factor)?, join, context)?, None),
                    None => return Ok(RelationPlanning::Original(factor.into())),
                }
            }
            _ => return Ok(RelationPlanning::Original(factor.into())),
        };
        Ok(RelationPlanning::Planned(PlannedRelation::new(plan, alias).into()))
    }
}

pub(super) fn columns(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().columns().into_iter().map(Expr::Column).collect()
}

fn window(
    name: &str,
    arguments: &[FunctionArg],
    context: &mut dyn RelationPlannerContext,
) -> Result<LogicalPlan> {
    let arguments = arguments
        .iter()
        .map(|it| if let FunctionArg::Unnamed(FunctionArgExpr::Expr(it)) = it { Some(it) } else { None });
    let arguments = arguments.collect::<Option<Vec<_>>>().unwrap_or_default();
    let [ast::Expr::Subquery(subquery), time, lengths @ ..] = &arguments[..] else {
        return plan_err!("{USAGE}");
    };
    let input = context.plan(TableFactor::Derived {
        lateral: false,
        subquery: subquery.clone(),
        alias: None,
        sample: None,
    })?;
    let time = time::millis(context.sql_to_expr((*time).clone(), input.schema())?, input.schema())?;
    let (start, size) = match (name, &lengths.iter().copied().map(length_ms).collect::<Result<Vec<_>>>()?[..])
    {
        ("TUMBLE", &[size]) => (time::tumble_start(time, size), size),
        ("SESSION", &[gap]) => (time::session_start(time, gap), gap),
        ("HOP", &[slide, size]) if (1..=OVERLAP_MAX).contains(&(size / slide)) => {
            (time::hop_starts(time, size, slide), size)
        }
        ("HOP", [_, _]) => {
            return plan_err!(
                "HOP takes the slide and then the size, which must be 1 to {OVERLAP_MAX} slides"
            );
        }
        _ => return plan_err!("{USAGE}"),
    };
    // The new window columns replace those of an input that is itself the result of windows.
    let mut kept = columns(&input);
    kept.retain(|it| it.try_as_col().is_none_or(|it| it.name != WINDOW_START && it.name != WINDOW_END));
    let mut plan =
        LogicalPlanBuilder::from(input).project(kept.iter().cloned().chain([start.alias("$start")]))?;
    if name == "HOP" {
        plan = plan.unnest_column(Column::new_unqualified("$start"))?;
    }
    let bounds =
        [ident("$start").alias(WINDOW_START), time::window_end(ident("$start"), size).alias(WINDOW_END)];
    plan.project(kept.into_iter().chain(bounds))?.build()
}

fn length_ms(expr: &ast::Expr) -> Result<i64> {
    let ast::Expr::Interval(it) = expr else { return plan_err!("{USAGE}") };
    let unit = it.leading_field.as_ref().map(|unit| format!(" {unit}")).unwrap_or_default();
    match span_ms(&format!("{}{unit}", it.value.to_string().trim_matches('\'')))
        .map_err(|it| plan_datafusion_err!("{it}"))?
    {
        0 => plan_err!("the window size must be positive"),
        ms => Ok(ms),
    }
}

/// `input CROSS JOIN UNNEST(array) AS name`, where the alias may also be `table(name)`.
fn unnest(
    input: LogicalPlan,
    join: ast::Join,
    context: &mut dyn RelationPlannerContext,
) -> Result<LogicalPlan> {
    let TableFactor::UNNEST { alias, array_exprs, with_offset: false, with_ordinality: false, .. } =
        join.relation
    else {
        return plan_err!("UNNEST does not support WITH ORDINALITY or WITH OFFSET");
    };
    let is_true = |it: &JoinConstraint| {
        matches!(it, JoinConstraint::On(it) if it.to_string() == "true") || *it == JoinConstraint::None
    };
    let nulls = match &join.join_operator {
        JoinOperator::CrossJoin(it) | JoinOperator::Join(it) | JoinOperator::Inner(it) if is_true(it) => {
            NullHandling::Drop
        }
        JoinOperator::Left(it) | JoinOperator::LeftOuter(it) if is_true(it) => {
            NullHandling::PreserveAndExpandEmpty
        }
        _ => {
            return plan_err!(
                "write CROSS JOIN UNNEST(...) or LEFT JOIN UNNEST(...) ON true, and put conditions in WHERE"
            );
        }
    };
    let (table, names) = match alias {
        None => (None, vec!["unnest".to_owned()]),
        Some(it) if it.columns.is_empty() => (None, vec![it.name.value]),
        Some(it) => (
            Some(TableReference::bare(it.name.value)),
            it.columns.into_iter().map(|it| it.name.value).collect(),
        ),
    };
    if names.len() != array_exprs.len() {
        return plan_err!("UNNEST needs one column name per array, as in UNNEST(lines) AS t(line)");
    }
    let (mut before, mut after, mut arrays) = (columns(&input), columns(&input), Vec::new());
    for (array, name) in array_exprs.into_iter().zip(names) {
        let hidden = format!("$unnest_{name}");
        before.push(context.sql_to_expr(array, input.schema())?.alias(&hidden));
        after.push(ident(&hidden).alias_qualified(table.clone(), name));
        arrays.push(Column::new_unqualified(hidden));
    }
    let options = UnnestOptions::new().with_null_handling(nulls);
    LogicalPlanBuilder::from(input)
        .project(before)?
        .unnest_columns_with_options(arrays, options)?
        .project(after)?
        .build()
}
