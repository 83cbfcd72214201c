//! Compiles `lag()`, and the sorting of a stream that it and deduplication need.
use super::compiler::{Branch, Compiler, Lineage, columns, plain_time, types};
use super::node::Operator;
use super::ranking::{arguments, directions};
use super::steps::Step;
use super::unsupported;
use crate::dialect::{ties, time};
use anyhow::{Result, bail, ensure};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Expr, ExprSchemable as _, SortExpr, Window, lit};
use datafusion::sql::sqlparser::ast::NullTreatment as Written;
use rows::state::{Lag, LagCall, Reorder};

/// The largest offset of `lag`. The values of one key are one state record.
const OFFSET_MAX: usize = 1000;

/// How long rows are held before they are deduplicated or get their `lag`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ordering {
    /// Until the watermark passes their sort key, or their record timestamp if that key is not a time. No window can follow.
    SortKey,
    /// Until it passes their sort key, which is an event time as for windows. Windows and joins on that time can follow.
    EventTime,
    /// Deduplication does not hold them, because what follows has another event time. For `lag` this is `EventTime`.
    Arrival,
}

pub(super) fn is_lag(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(it) => is_lag(&it.expr),
        Expr::WindowFunction(it) => it.fun.name() == "lag",
        _ => false,
    }
}

impl Compiler<'_> {
    /// Makes the rows of each key arrive in their sort order. The inner error returns an input that has no watermark for that order.
    pub(super) fn reorder(
        &mut self,
        mut input: Branch,
        keys: &[Expr],
        order: &[SortExpr],
        schema: &DFSchema,
    ) -> Result<Result<Branch, Branch>> {
        let is_offset = |it: &&Expr| it.try_as_col().is_some_and(|it| it.name == rows::OFFSET);
        let Some(first) = order.first().map(|it| &it.expr).filter(|it| !is_offset(it)) else {
            return Ok(Ok(input));
        };
        let is_window = |it: &Lineage| matches!(it, Lineage::Window { .. } | Lineage::Session { .. });
        let (own, is_direct) = (input.lineage_of(plain_time(first, schema), schema), input.scan.is_some());
        // What is known about the sort key afterwards. `None` leaves the event time of the rows as it is.
        let (offset_ms, sorted) = if is_direct && input.lineage.iter().any(is_window) {
            (0, None)
        } else if self.ordering == Ordering::SortKey && (is_direct || own == Lineage::SortKey) {
            input.node.steps.push(Step::SortTime(self.expression(first, schema)?));
            (0, Some(Lineage::SortKey))
        } else if is_direct || own.time_offset().is_some() {
            let offset_ms = own.time_offset().unwrap_or(0);
            input
                .node
                .steps
                .push(Step::Time(self.expression(&time::millis(first.clone(), schema)?, schema)?));
            (offset_ms, Some(if is_window(&own) { own } else { Lineage::Time(offset_ms) }))
        } else {
            return Ok(Err(input));
        };
        let lineage = input.lineage.iter().zip(columns(schema)).map(|(known, column)| match sorted {
            None => *known,
            Some(sorted) if column == *plain_time(first, schema) && *known != Lineage::Key => sorted,
            Some(sorted) if *known == Lineage::Key || (is_window(&sorted) && is_window(known)) => *known,
            Some(_) => Lineage::Unknown,
        });
        let (lineage, arguments) = (lineage.collect(), self.stored(&arguments(keys, order, schema), schema)?);
        let operator = Operator::Reorder(Reorder::new(keys.len(), directions(order), types(schema)));
        let node = self.stateful(operator, vec![(input, arguments)], Some(offset_ms), false);
        Ok(Ok(Branch { node, lineage, scan: None }))
    }

    pub(super) fn lag(&mut self, plan: &Window) -> Result<Branch> {
        let (schema, mut windows) =
            (plan.input.schema(), plan.window_expr.iter().filter_map(ties::window_of));
        let (keys, order) = windows.next().unwrap_or_default();
        ensure!(
            order.first().is_some_and(|it| it.asc),
            "lag needs an ascending order, such as OVER (PARTITION BY id ORDER BY _timestamp)"
        );
        ensure!(windows.all(|it| it == (keys, order)), unsupported("this combination of windows"));
        let mut inputs: Vec<Expr> = keys.iter().chain(order.iter().map(|it| &it.expr)).cloned().collect();
        let calls =
            plan.window_expr.iter().map(|it| call(it, schema, &mut inputs)).collect::<Result<Vec<_>>>()?;
        inputs.extend(columns(schema));
        let input = self.input(&plan.input)?;
        let Ok(input) = self.reorder(input, keys, order, schema)? else {
            bail!(unsupported(format!(
                "lag ordered by {} after an operation on another time",
                order[0].expr.schema_name()
            )))
        };
        let (mut lineage, scan, inputs) = (input.lineage.clone(), input.scan, self.stored(&inputs, schema)?);
        lineage.resize(plan.schema.fields().len(), Lineage::Unknown);
        (self.properties.remembers_keys, self.properties.combines_records) = (true, true);
        let operator = Operator::Lag(Lag::new(keys.len(), directions(order), calls));
        Ok(Branch { node: self.stateful(operator, vec![(input, inputs)], None, false), lineage, scan })
    }
}

/// The description of a call, whose value and default are added to `inputs`.
fn call(expr: &Expr, schema: &DFSchema, inputs: &mut Vec<Expr>) -> Result<LagCall> {
    let Expr::WindowFunction(call) = expr.clone().unalias_nested().data else {
        bail!(unsupported(expr.schema_name()))
    };
    let (arguments, data_type) = (&call.params.args, expr.get_type(schema)?);
    let offset = arguments.get(1).map_or(Some(1), |it| it.as_literal()?.to_string().parse().ok());
    let Some(offset) = offset.filter(|it| *it <= OFFSET_MAX) else {
        bail!(unsupported(format!("an offset of lag other than a constant from 0 to {OFFSET_MAX}")))
    };
    for index in [0, 2] {
        inputs.push(
            arguments.get(index).cloned().unwrap_or(lit(ScalarValue::Null)).cast_to(&data_type, schema)?,
        );
    }
    Ok(LagCall {
        offset,
        ignores_nulls: call.params.null_treatment == Some(Written::IgnoreNulls.into()),
        data_type,
    })
}
