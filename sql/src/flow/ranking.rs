//! Compiles DISTINCT, and `row_number()` with an upper bound.
use super::compiler::{Branch, Compiler, Lineage, columns, types};
use super::node::Operator;
use super::ordering::Ordering;
use super::steps::Step;
use super::unsupported;
use anyhow::{Result, ensure};
use datafusion::common::DFSchema;
use datafusion::logical_expr::{self, Expr, LogicalPlan, SortExpr, Window, lit};
use rows::state::{Deduplicate, Order, TopN};

/// The largest N of a top-N. The rows of one key are one state record.
const RANKS_MAX: i64 = 1000;

/// The column that a condition bounds from above, and the bound.
pub(super) fn limit(condition: &Expr) -> Option<(String, i64)> {
    use logical_expr::Operator::{Eq, Lt, LtEq};
    let Expr::BinaryExpr(it) = condition else { return None };
    let column = if let Expr::Cast(cast) = &*it.left { &cast.expr } else { &it.left }.try_as_col()?;
    let bound: i64 = it.right.as_literal()?.to_string().parse().ok()?;
    matches!(it.op, Eq | Lt | LtEq).then(|| (column.name.clone(), bound.saturating_sub((it.op == Lt).into())))
}

pub(super) fn directions(order: &[SortExpr]) -> Vec<Order> {
    order.iter().map(|it| Order { ascends: it.asc, nulls_first: it.nulls_first }).collect()
}

pub(super) fn arguments(keys: &[Expr], order: &[SortExpr], schema: &DFSchema) -> Vec<Expr> {
    keys.iter().chain(order.iter().map(|it| &it.expr)).cloned().chain(columns(schema)).collect()
}

impl Compiler<'_> {
    pub(super) fn distinct(&mut self, input: &LogicalPlan) -> Result<Branch> {
        let branch = self.input(input)?;
        self.properties.combines_records = true;
        self.deduplicate(branch, &columns(input.schema()), &[], input.schema())
    }

    fn deduplicate(
        &mut self,
        input: Branch,
        keys: &[Expr],
        order: &[SortExpr],
        schema: &DFSchema,
    ) -> Result<Branch> {
        let (lineage, scan, arguments) =
            (input.lineage.clone(), input.scan, self.stored(&arguments(keys, order, schema), schema)?);
        let operator = Operator::Deduplicate(Deduplicate::new(keys.len(), directions(order)));
        self.properties.remembers_keys = true;
        Ok(Branch { node: self.stateful(operator, vec![(input, arguments)], None, false), lineage, scan })
    }

    pub(super) fn rank(&mut self, plan: &Window) -> Result<Branch> {
        let refusal = || {
            unsupported(format!(
                "OVER, except for lag(), aggregates of ROWS n PRECEDING, and one row_number() that a condition limits to at most {RANKS_MAX}"
            ))
        };
        let [expr] = &plan.window_expr[..] else { return Err(refusal()) };
        let Expr::WindowFunction(call) = expr.clone().unalias_nested().data else { return Err(refusal()) };
        let limit =
            self.limits.remove(&expr.schema_name().to_string()).filter(|it| (1..=RANKS_MAX).contains(it));
        let limit = limit.filter(|_| call.fun.name() == "row_number").ok_or_else(refusal)?;
        let (input, schema) = (self.input(&plan.input)?, plan.input.schema());
        let (keys, order) = (&call.params.partition_by, &call.params.order_by);
        let key_lineage: Vec<_> = keys.iter().map(|it| input.lineage_of(it, schema)).collect();
        let (window, offset_ms) = self.window(&key_lineage).unzip();
        let is_final = window.is_some_and(|it| it.is_final);
        let keeps_first = limit == 1 && order.first().is_none_or(|it| it.asc);
        if !is_final && !self.takes_updates && (keeps_first || !self.may_update) {
            ensure!(
                keeps_first,
                unsupported(
                    "keeping the last or the top rows, except as the result of CREATE TABLE or per window with EMIT FINAL"
                )
            );
            let input = match self.ordering {
                Ordering::Arrival => input,
                _ => self.reorder(input, keys, order, schema)?.unwrap_or_else(|unordered| unordered),
            };
            let mut branch = self.deduplicate(input, keys, order, schema)?;
            branch
                .node
                .steps
                .push(Step::Project(self.stored(&[columns(schema), vec![lit(1_u64)]].concat(), schema)?));
            branch.lineage.push(Lineage::Unknown);
            return Ok(branch);
        }
        let is_by_key = key_lineage == [Lineage::Key] && limit == 1;
        // A record that is passed through is written with the key of its group, whatever its own key was.
        let survives = |it: &Lineage| {
            *it == Lineage::Key && !is_final
                || key_lineage.contains(it) && matches!(it, Lineage::Window { .. })
        };
        let lineage = input
            .lineage
            .iter()
            .map(|it| if survives(it) { *it } else { Lineage::Unknown })
            .chain([Lineage::Unknown])
            .collect();
        let arguments = self.stored(&arguments(keys, order, schema), schema)?;
        let key_types = arguments[..keys.len()].iter().map(|it| it.data_type.clone()).collect();
        let operator = Operator::TopN(TopN::new(
            key_types,
            directions(order),
            types(&plan.schema),
            limit as usize,
            window,
        ));
        self.properties.has_group_keys = true;
        self.properties.combines_records |= !is_by_key;
        Ok(Branch {
            node: self.stateful(operator, vec![(input, arguments)], offset_ms, !is_final),
            lineage,
            scan: None,
        })
    }
}
