//! The GROUP BY of a plan as groups that go on.
use super::Blueprint;
use super::chain::{Compiled, Step};
use crate::query::{Emit, WINDOW_END, WINDOW_START};
use anyhow::{Result, bail, ensure};
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable as _, lit};
use datafusion::sql::sqlparser::ast::NullTreatment as Written;
use rows::{Function, Groups, Kind, Order, Window};

/// Groups, and the steps that their rows pass.
pub(crate) struct Grouping {
    pub(super) groups: Groups,
    pub(super) after: Vec<Step>,
    window: Option<Window>,
    /// The types of its keys and aggregates, as words.
    pub(crate) types: String,
    /// Whether it groups by `_key` and nothing else.
    pub(crate) is_by_key: bool,
}

impl Grouping {
    /// With the columns that [`Groups::add`] takes.
    pub(super) fn new(aggregate: &Aggregate, blueprint: &Blueprint) -> Result<(Vec<Compiled>, Grouping)> {
        let keys = &aggregate.group_expr;
        ensure!(
            !keys.iter().any(|key| matches!(key, Expr::GroupingSet(_))),
            "a continuous query does not support ROLLUP, CUBE or GROUPING SETS"
        );
        let (mut columns, mut functions) = (keys.clone(), Vec::new());
        for expr in &aggregate.aggr_expr {
            let Expr::AggregateFunction(call) = expr.clone().unalias_nested().data else {
                bail!("{expr} is not an aggregate")
            };
            functions.push(function(call, &mut columns)?);
        }
        for column in &columns {
            let data_type = column.get_type(aggregate.input.schema())?;
            ensure!(
                rows::is_kept(&data_type),
                "continuous aggregation supports BOOLEAN, BIGINT, DOUBLE, TEXT and TIMESTAMP, but {column} is {data_type}; CAST it"
            );
        }
        let types: Vec<DataType> =
            aggregate.schema.fields().iter().map(|field| field.data_type().clone()).collect();
        let place = |name: &str| {
            keys.iter().position(|key| matches!(key, Expr::Column(column) if column.name == name))
        };
        let window = blueprint.query.tumbles.first().and_then(|tumble| {
            let (key, rest_ms) = place(WINDOW_START)
                .map(|key| (key, tumble.size_ms))
                .or(place(WINDOW_END).map(|key| (key, 0)))?;
            Some(Window { key, rest_ms, is_final: blueprint.query.emit == Emit::Final })
                .filter(|_| types[key] == Kind::Timestamp.data_type())
        });
        let grouping = Grouping {
            types: types.iter().map(|it| Kind::of(it).to_string()).collect::<Vec<_>>().join(", "),
            is_by_key: keys.len() == 1 && place(rows::KEY).is_some(),
            groups: Groups::new(functions, types, window),
            after: Vec::new(),
            window,
        };
        Ok((blueprint.compile(&columns, &aggregate.input)?, grouping))
    }

    pub(super) fn has_windows(&self) -> bool {
        self.window.is_some()
    }

    /// Whether each group has one row, when its window closes.
    pub(crate) fn is_final(&self) -> bool {
        self.window.is_some_and(|window| window.is_final)
    }
}

/// The function of a call, whose columns are added to `columns`.
fn function(call: AggregateFunction, columns: &mut Vec<Expr>) -> Result<Function> {
    let (name, given) = (call.func.name(), call.params);
    ensure!(!given.distinct, "a continuous query does not support {name}(DISTINCT ...)");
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
        "min" => Function::Min,
        "max" => Function::Max,
        "last_value" => order(false)?,
        "first_value" => order(true)?,
        _ => bail!(
            "a continuous query does not support {name}; use count, sum, avg, min, max, first_value or last_value"
        ),
    };
    let value = match &given.args[..] {
        [] => lit(true),
        [value] => value.clone(),
        _ => bail!("{name} takes one argument in a continuous query"),
    };
    let mut condition = given.filter.map_or(lit(true), |condition| *condition);
    if given.null_treatment == Some(Written::IgnoreNulls.into()) {
        condition = condition.and(value.clone().is_not_null());
    }
    columns.extend([condition, value]);
    if matches!(function, Function::Last(_)) {
        columns.extend(given.order_by.into_iter().map(|it| it.expr));
    }
    Ok(function)
}
