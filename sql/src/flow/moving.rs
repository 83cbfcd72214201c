//! Compiles moving aggregates, such as `avg(x) OVER (... ROWS 10 PRECEDING)`.
use super::compiler::{Branch, Compiler, Lineage, columns, types};
use super::grouping::function;
use super::node::{Operator, TableOperator};
use super::ranking::directions;
use super::unsupported;
use crate::dialect::ties;
use anyhow::{Result, bail, ensure};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{
    Expr, ExprSchemable as _, Window, WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition,
};
use rows::state::{Frames, Moving, TableMoving};

/// The most preceding rows of a frame. Those of one key of a stream are one state record.
const PRECEDING_MAX: usize = 1000;

/// The aggregate of a call, and the number of preceding rows in its frame.
fn parts(expr: &Expr) -> Option<(AggregateFunction, usize)> {
    let Expr::WindowFunction(call) = expr.clone().unalias_nested().data else { return None };
    let (WindowFunctionDefinition::AggregateUDF(aggregate), given) = (call.fun, call.params) else {
        return None;
    };
    let frame = given.window_frame;
    let (WindowFrameUnits::Rows, WindowFrameBound::Preceding(count), WindowFrameBound::CurrentRow, false) =
        (frame.units, frame.start_bound, frame.end_bound, given.distinct)
    else {
        return None;
    };
    let call = AggregateFunction::new_udf(aggregate, given.args, false, given.filter, Vec::new(), None);
    Some((call, count.to_string().parse().ok()?))
}

pub(super) fn is_moving(expr: &Expr) -> bool {
    parts(expr).is_some()
}

impl Compiler<'_> {
    pub(super) fn moving(&mut self, plan: &Window) -> Result<Branch> {
        let (schema, mut windows) =
            (plan.input.schema(), plan.window_expr.iter().filter_map(ties::window_of));
        let (keys, order) = windows.next().unwrap_or_default();
        ensure!(windows.all(|it| it == (keys, order)), unsupported("this combination of windows"));
        let mut inputs: Vec<Expr> = keys.iter().chain(order.iter().map(|it| &it.expr)).cloned().collect();
        let mut calls = Vec::new();
        for (expr, (call, preceding)) in plan.window_expr.iter().filter_map(|it| Some((it, parts(it)?))) {
            ensure!(
                preceding <= PRECEDING_MAX,
                unsupported(format!("more than {PRECEDING_MAX} preceding rows"))
            );
            ensure!(
                call.func.name() != "avg" || expr.get_type(schema)?.is_floating(),
                unsupported("avg of intervals")
            );
            calls.push((function(call, &mut inputs)?, preceding));
        }
        inputs.extend(columns(schema));
        let (input, inputs) = (self.any_input(&plan.input)?, self.stored(&inputs, schema)?);
        let frames =
            Frames { key_count: keys.len(), order: directions(order), calls, types: types(&plan.schema) };
        ensure!(
            order.first().is_some_and(|it| it.asc || input.has_changes()),
            "a moving aggregate needs an ascending order, such as OVER (PARTITION BY id ORDER BY _timestamp ROWS 9 PRECEDING)"
        );
        let width = plan.schema.fields().len();
        if input.has_changes() {
            let operator = Operator::Table(TableOperator::Moving(TableMoving::new(frames)));
            let node = self.stateful(operator, vec![(input, inputs)], None, true);
            return Ok(Branch { node, lineage: vec![Lineage::Unknown; width], scan: None });
        }
        let Ok(input) = self.reorder(input, keys, order, schema)? else {
            bail!(unsupported(format!(
                "a moving aggregate ordered by {} after an operation on another time",
                order[0].expr.schema_name()
            )))
        };
        let (mut lineage, scan) = (input.lineage.clone(), input.scan);
        lineage.resize(width, Lineage::Unknown);
        (self.properties.remembers_keys, self.properties.combines_records) = (true, true);
        let node = self.stateful(Operator::Moving(Moving::new(frames)), vec![(input, inputs)], None, false);
        Ok(Branch { node, lineage, scan })
    }
}
