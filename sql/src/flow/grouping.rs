//! Compiles GROUP BY.
use super::compiler::{Branch, Compiler, Lineage, types};
use super::node::{Operator, TableOperator};
use super::unsupported;
use crate::dialect::relations::{WINDOW_END, WINDOW_START};
use crate::query::Emit;
use anyhow::{Result, bail, ensure};
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable as _, lit};
use datafusion::sql::sqlparser::ast::NullTreatment as Written;
use rows::Kind;
use rows::state::{Function, Groups, Order, Sessions, TableGroups};

impl Compiler<'_> {
    pub(super) fn aggregate(&mut self, plan: &Aggregate) -> Result<Branch> {
        let (keys, schema, is_legacy) = (&plan.group_expr, plan.input.schema(), self.blueprint.is_legacy);
        ensure!(
            !keys.iter().any(|key| matches!(key, Expr::GroupingSet(_))),
            unsupported("ROLLUP, CUBE or GROUPING SETS")
        );
        let (input, mut columns, mut functions) = (self.any_input(&plan.input)?, keys.clone(), Vec::new());
        for expr in &plan.aggr_expr {
            let Expr::AggregateFunction(call) = expr.clone().unalias_nested().data else {
                bail!(unsupported(expr.schema_name()))
            };
            ensure!(
                call.func.name() != "avg" || expr.get_type(schema)?.is_floating(),
                unsupported("avg of intervals")
            );
            functions.push(function(call, &mut columns)?);
        }
        let key_lineage =
            |key: &Expr| match (key.try_as_col().map(|it| &*it.name), input.lineage_of(key, schema)) {
                (Some(rows::KEY), _) if keys.len() == 1 => Lineage::Key,
                (_, Lineage::Key | Lineage::Time(_) | Lineage::SortKey) => Lineage::Unknown,
                // Version 1 jobs recognize windows by their column names.
                (name, _) if is_legacy && !matches!(name, Some(WINDOW_START | WINDOW_END)) => {
                    Lineage::Unknown
                }
                (_, lineage) => lineage,
            };
        let (mut lineage, types): (Vec<_>, _) = (keys.iter().map(key_lineage).collect(), types(&plan.schema));
        let (mut edges, mut session) = ([None; 2], None);
        for (index, key) in lineage.iter_mut().enumerate() {
            if let Lineage::Session { gap_ms, is_end, offset_ms } = *key {
                (edges[usize::from(is_end)], session) = (Some(index), Some((gap_ms, offset_ms)));
                *key = if is_end { Lineage::Time(offset_ms) } else { Lineage::Unknown };
            }
        }
        let (window, offset_ms) = self.window(&lineage).unzip();
        let (operator, offset_ms) = match session {
            // The windows of a table never close, because any row can change.
            None if input.has_changes() => {
                (Operator::Table(TableOperator::Groups(TableGroups::new(functions, types.clone()))), None)
            }
            Some(_) if input.is_updating() => {
                bail!(unsupported("SESSION over a result whose rows are updated"))
            }
            Some((gap_ms, offset_ms)) => {
                (Operator::Sessions(Sessions::new(functions, types.clone(), edges, gap_ms)), Some(offset_ms))
            }
            None => (Operator::Groups(Groups::new(functions, types.clone(), window, is_legacy)), offset_ms),
        };
        let is_final = offset_ms.is_some() && self.blueprint.query.emit == Emit::Final;
        ensure!(is_final || session.is_none(), unsupported("SESSION without EMIT FINAL"));
        let node =
            self.stateful(operator, vec![(input, self.stored(&columns, schema)?)], offset_ms, !is_final);
        if is_legacy {
            self.properties.state_types = vec![types.iter().map(legacy_name).collect::<Vec<_>>().join(", ")];
        }
        (self.properties.has_group_keys, self.properties.combines_records) = (true, true);
        lineage.resize(types.len(), Lineage::Unknown);
        Ok(Branch { node, lineage, scan: None })
    }
}

/// The name of a type in the state topic of a version 1 job.
fn legacy_name(data_type: &DataType) -> String {
    match Kind::of(data_type) {
        Kind::Instant { .. } => Kind::Timestamp,
        Kind::Date | Kind::Json => Kind::Text,
        kind => kind,
    }
    .to_string()
}

/// The function of a call, whose columns are added to `columns`.
pub(super) fn function(call: AggregateFunction, columns: &mut Vec<Expr>) -> Result<Function> {
    let (name, given) = (call.func.name(), call.params);
    let order = |is_turned: bool| {
        ensure!(!given.order_by.is_empty(), "{name} needs an order, such as {name}(x ORDER BY _timestamp)");
        let each = given
            .order_by
            .iter()
            .map(|it| Order { ascends: it.asc != is_turned, nulls_first: it.nulls_first != is_turned });
        Ok(Function::Last(each.collect()))
    };
    let function = match name {
        "count" => Function::Count,
        "sum" => Function::Sum,
        "avg" => Function::Average,
        "min" | "bool_and" => Function::Min,
        "max" | "bool_or" => Function::Max,
        "last_value" => order(false)?,
        "first_value" => order(true)?,
        _ => bail!(unsupported(format!("the aggregate {name}"))),
    };
    let value = match &given.args[..] {
        [] => lit(true),
        [value] => value.clone(),
        _ => bail!(unsupported(format!("{name} with several arguments"))),
    };
    let mut condition = given.filter.map_or(lit(true), |condition| *condition);
    if given.null_treatment == Some(Written::IgnoreNulls.into()) {
        condition = condition.and(value.clone().is_not_null());
    }
    columns.extend([condition, value]);
    if matches!(function, Function::Last(_)) {
        columns.extend(given.order_by.into_iter().map(|it| it.expr));
    }
    let is_distinct =
        given.distinct && matches!(function, Function::Count | Function::Sum | Function::Average);
    Ok(if is_distinct { Function::Distinct(function.into()) } else { function })
}
