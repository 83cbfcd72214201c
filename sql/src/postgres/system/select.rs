//! Evaluates a query of the catalog with nested loops. A condition is applied as soon as its columns are there.
use super::expression::{Scope, Tuple, arguments, compare, function_name, is_aggregate};
use super::tables::{Row, System, Table};
use crate::postgres::value::Value;
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Distinct, Expr, FunctionArg, FunctionArgExpr, GroupByExpr, JoinConstraint, JoinOperator,
    LimitClause, OrderByExpr, OrderByKind, OrderBySort, Query, Select, SelectItem,
    SelectItemQualifiedWildcardKind, SetExpr, SetOperator, SetQuantifier, TableFactor, WindowType,
};
use std::cmp::Ordering;
use std::rc::Rc;

/// The most values of `generate_series`.
const SERIES_MAX: i64 = 100_000;

/// An item of a FROM clause.
pub(super) struct Input {
    pub(super) alias: String,
    pub(super) table: Table,
}

/// A result row with its sort key.
type Sortable = (Vec<Value>, Vec<Value>);

pub(super) fn unsupported(what: impl std::fmt::Display) -> anyhow::Error {
    anyhow!("a query of the catalog does not support {:.200}", what.to_string())
}

fn conjuncts(condition: &Expr) -> Vec<&Expr> {
    match condition {
        Expr::BinaryOp { left, op: BinaryOperator::And, right } => {
            [conjuncts(left), conjuncts(right)].concat()
        }
        Expr::Nested(inner) => conjuncts(inner),
        other => vec![other],
    }
}

/// Whether all conditions are true. An error counts only if none is false.
fn holds(conditions: &[&Expr], scope: &Scope<'_>) -> Result<bool> {
    let mut outcome = Ok(true);
    for condition in conditions {
        match scope.evaluate(condition) {
            Ok(Value::Bool(true)) => {}
            Ok(_) => return Ok(false),
            Err(error) => outcome = outcome.and(Err(error)),
        }
    }
    outcome
}

/// NULL sorts last.
fn sort_order(one: &[Value], other: &[Value], order: &[OrderByExpr]) -> Ordering {
    let mut by_key = one.iter().zip(other).zip(order).map(|((one, other), key)| {
        let descends = key.options.sort == Some(OrderBySort::Desc);
        match compare(one, other) {
            Some(ordering) if descends => ordering.reverse(),
            Some(ordering) => ordering,
            None if key.options.nulls_first.unwrap_or(descends) => {
                (*other == Value::Null).cmp(&(*one == Value::Null))
            }
            None => (*one == Value::Null).cmp(&(*other == Value::Null)),
        }
    });
    by_key.find(|it| it.is_ne()).unwrap_or(Ordering::Equal)
}

/// The output column that a sort key names.
fn output_of(key: &Expr, names: &[String]) -> Option<usize> {
    match key {
        Expr::Value(it) => {
            it.to_string().parse::<usize>().ok()?.checked_sub(1).filter(|at| *at < names.len())
        }
        Expr::Identifier(name) => names.iter().position(|it| *it == name.value),
        _ => None,
    }
}

fn remove_duplicates(rows: &mut Vec<Sortable>) {
    let mut seen = std::collections::HashSet::new();
    rows.retain(|it| seen.insert(format!("{:?}", it.0)));
}

/// `outer` is the row of the enclosing query.
pub(super) fn query(query: &Query, system: &System<'_>, outer: Option<&Scope<'_>>) -> Result<Table> {
    ensure!(query.with.is_none() && query.fetch.is_none(), unsupported("WITH or FETCH"));
    let scope = Scope { system, inputs: &[], tuple: &[], group: None, outer };
    let order = match query.order_by.as_ref().map(|it| &it.kind) {
        Some(OrderByKind::Expressions(order)) => &order[..],
        Some(OrderByKind::All(_)) => bail!(unsupported("ORDER BY ALL")),
        None => &[],
    };
    let (names, mut rows) = body(&query.body, order, &scope)?;
    rows.sort_by(|one, other| sort_order(&one.1, &other.1, order));
    let count = |expr: Option<&Expr>| -> Result<Option<usize>> {
        Ok(expr
            .map(|it| scope.evaluate(it)?.whole())
            .transpose()?
            .flatten()
            .map(usize::try_from)
            .transpose()?)
    };
    let (offset, limit) = match &query.limit_clause {
        Some(LimitClause::LimitOffset { limit, offset, .. }) => {
            (count(offset.as_ref().map(|it| &it.value))?, count(limit.as_ref())?)
        }
        Some(other) => bail!(unsupported(other)),
        None => (None, None),
    };
    let rows = rows.into_iter().skip(offset.unwrap_or(0)).take(limit.unwrap_or(usize::MAX));
    Ok(Table { columns: Some(names), rows: rows.map(|it| Rc::new(it.0)).collect(), of_columns: None })
}

fn body(set: &SetExpr, order: &[OrderByExpr], scope: &Scope<'_>) -> Result<(Vec<String>, Vec<Sortable>)> {
    let (names, mut rows) = match set {
        SetExpr::Select(it) => return select(it, order, scope),
        SetExpr::Query(inner) => {
            let Table { columns, rows, .. } = query(inner, scope.system, scope.outer)?;
            (columns.unwrap_or_default(), rows.iter().map(|it| (it.to_vec(), Vec::new())).collect())
        }
        SetExpr::SetOperation { left, op: SetOperator::Union, set_quantifier, right } => {
            let ((names, mut rows), (others, more)) = (body(left, &[], scope)?, body(right, &[], scope)?);
            ensure!(
                names.len() == others.len(),
                "each query of a UNION must have the same number of columns"
            );
            rows.extend(more);
            if *set_quantifier != SetQuantifier::All {
                remove_duplicates(&mut rows);
            }
            (names, rows)
        }
        other => bail!(unsupported(other)),
    };
    for key in order {
        let at =
            output_of(&key.expr, &names).ok_or_else(|| unsupported(format!("ORDER BY {key} after UNION")))?;
        rows.iter_mut().for_each(|(row, sort_key)| sort_key.push(row[at].clone()));
    }
    Ok((names, rows))
}

/// A function in FROM, whose column has the name of its alias.
fn series(name: &str, given: &[Value], column: &str) -> Result<Table> {
    let values = match (name, given) {
        ("generate_series", [from, to]) => {
            let (from, to) = from.whole()?.zip(to.whole()?).unwrap_or((1, 0));
            ensure!(to.saturating_sub(from) < SERIES_MAX, unsupported("such a long series"));
            (from..=to).map(Value::Int).collect()
        }
        ("unnest", [array]) => array.items(),
        _ => bail!(unsupported(format!("{name} in FROM"))),
    };
    Ok(Table {
        columns: Some(vec![column.to_owned()]),
        rows: values.into_iter().map(|it| Rc::new(vec![it])).collect(),
        of_columns: None,
    })
}

fn input(factor: &TableFactor, scope: &Scope<'_>) -> Result<Input> {
    let (TableFactor::Table { alias, .. }
    | TableFactor::Derived { alias, .. }
    | TableFactor::UNNEST { alias, .. }) = factor
    else {
        bail!(unsupported(factor));
    };
    let named = |own: &str| alias.as_ref().map_or(own, |it| &it.name.value).to_owned();
    let (alias_name, mut table) = match factor {
        TableFactor::Table { name, args, .. } => {
            let parts: Vec<&str> =
                name.0.iter().filter_map(|it| Some(it.as_ident()?.value.as_str())).collect();
            let own = parts.last().copied().unwrap_or_default();
            let Some(call) = args else {
                return Ok(Input { alias: named(own), table: scope.system.table(&parts)? });
            };
            let given = call.args.iter().map(|it| match it {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => scope.evaluate(expr),
                other => Err(unsupported(other)),
            });
            let given = given.collect::<Result<Vec<_>>>()?;
            let table = match super::functions::call(own, &given, scope.system) {
                Ok(value) => series("unnest", &[Value::Array(vec![value])], &named(own))?,
                Err(_) => series(own, &given, &named(own))?,
            };
            (named(own), table)
        }
        TableFactor::UNNEST { array_exprs, .. } => {
            (named("unnest"), series("unnest", &scope.all(array_exprs)?, &named("unnest"))?)
        }
        TableFactor::Derived { subquery, .. } => (named(""), query(subquery, scope.system, scope.outer)?),
        other => bail!(unsupported(other)),
    };
    for (name, new) in table.columns.iter_mut().flatten().zip(alias.iter().flat_map(|it| &it.columns)) {
        name.clone_from(&new.name.value);
    }
    Ok(Input { alias: alias_name, table })
}

/// The inputs of a query, and the combinations of their rows that satisfy its conditions.
fn join(select: &Select, scope: &Scope<'_>) -> Result<(Vec<Input>, Vec<Tuple>)> {
    let mut steps = Vec::new();
    for from in &select.from {
        steps.push((&from.relation, false, Vec::new()));
        for join in &from.joins {
            let (is_left, constraint) = match &join.join_operator {
                JoinOperator::Join(it) | JoinOperator::Inner(it) | JoinOperator::CrossJoin(it) => (false, it),
                JoinOperator::Left(it) | JoinOperator::LeftOuter(it) => (true, it),
                _ => bail!(unsupported(join)),
            };
            steps.push(match constraint {
                JoinConstraint::On(condition) => (&join.relation, is_left, conjuncts(condition)),
                JoinConstraint::None => (&join.relation, is_left, Vec::new()),
                _ => bail!(unsupported(join)),
            });
        }
    }
    let inputs = steps.iter().map(|it| input(it.0, scope)).collect::<Result<Vec<_>>>()?;
    let is_empty = inputs.iter().zip(&steps).any(|(input, step)| input.table.rows.is_empty() && !step.1);
    let (filter, mut tuples) = (
        select.selection.as_ref().map(conjuncts).unwrap_or_default(),
        vec![Tuple::new(); usize::from(!is_empty)],
    );
    let holds =
        |conditions: &[&Expr], tuple: &Tuple| holds(conditions, &Scope { inputs: &inputs, tuple, ..*scope });
    // A condition that fails on a partial row is evaluated again later.
    let may_hold = |conditions: &[&Expr], tuple: &Tuple| holds(conditions, tuple).unwrap_or(true);
    for (Input { table, .. }, (_, is_left, on)) in inputs.iter().zip(&steps) {
        let mut longer = Vec::new();
        for tuple in tuples {
            let (with, before) = (|row: Option<&Row>| [&tuple[..], &[row.cloned()]].concat(), longer.len());
            for (index, row) in table.rows.iter().enumerate() {
                let rows = match table.of_columns {
                    Some(_)
                        if !may_hold(on, &with(Some(row)))
                            || !(*is_left || may_hold(&filter, &with(Some(row)))) =>
                    {
                        continue;
                    }
                    Some(kind) => scope.system.column_rows(kind, index)?,
                    None => vec![row.clone()],
                };
                for joined in rows.iter().map(|it| with(Some(it))) {
                    if holds(on, &joined)? {
                        longer.push(joined);
                    }
                }
            }
            if *is_left && longer.len() == before {
                longer.push(with(None));
            }
        }
        longer.retain(|it| may_hold(&filter, it));
        tuples = longer;
    }
    let kept =
        tuples.into_iter().filter_map(|it| holds(&filter, &it).map(|holds| holds.then_some(it)).transpose());
    let kept = kept.collect::<Result<_>>()?;
    Ok((inputs, kept))
}

fn column_name(expr: &Expr) -> String {
    match expr {
        Expr::Identifier(name) => name.value.clone(),
        Expr::CompoundIdentifier(path) => path.last().map(|it| it.value.clone()).unwrap_or_default(),
        Expr::Function(call) => function_name(call).to_owned(),
        Expr::Cast { expr, .. } | Expr::Nested(expr) => column_name(expr),
        _ => "?column?".to_owned(),
    }
}

/// The values of `row_number()`, if that is the expression.
fn row_numbers(expr: &Expr, rows: &[Scope<'_>]) -> Result<Option<Vec<Value>>> {
    let Expr::Function(call) = expr else { return Ok(None) };
    let (Some(WindowType::WindowSpec(window)), "row_number", []) =
        (&call.over, function_name(call), &arguments(call)[..])
    else {
        return Ok(None);
    };
    let mut keyed = Vec::new();
    for (index, row) in rows.iter().enumerate() {
        let sort_key = window.order_by.iter().map(|it| row.evaluate(&it.expr)).collect::<Result<Vec<_>>>()?;
        keyed.push((format!("{:?}", row.all(&window.partition_by)?), sort_key, index));
    }
    keyed.sort_by(|one, other| {
        one.0.cmp(&other.0).then_with(|| sort_order(&one.1, &other.1, &window.order_by))
    });
    let mut numbers = vec![Value::Null; rows.len()];
    for (number, row) in keyed.chunk_by(|one, other| one.0 == other.0).flat_map(|it| (1..).zip(it)) {
        numbers[row.2] = Value::Int(number);
    }
    Ok(Some(numbers))
}

/// The groups of an aggregating query.
fn groups(select: &Select, tuples: &[Tuple], scope: &Scope<'_>) -> Result<Option<Vec<Vec<Tuple>>>> {
    let GroupByExpr::Expressions(keys, _) = &select.group_by else { bail!(unsupported("GROUP BY ALL")) };
    fn expression(item: &SelectItem) -> Option<&Expr> {
        if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
            Some(expr)
        } else {
            None
        }
    }
    if keys.is_empty() {
        return Ok(select
            .projection
            .iter()
            .filter_map(expression)
            .any(is_aggregate)
            .then(|| vec![tuples.to_vec()]));
    }
    let numbered = |key: &Expr| {
        expression(select.projection.get(key.to_string().parse::<usize>().ok()?.checked_sub(1)?)?)
    };
    let keys: Vec<Expr> = keys.iter().map(|key| numbered(key).unwrap_or(key).clone()).collect();
    let mut groups = std::collections::BTreeMap::<String, Vec<Tuple>>::new();
    for tuple in tuples {
        groups.entry(format!("{:?}", Scope { tuple, ..*scope }.all(&keys)?)).or_default().push(tuple.clone());
    }
    Ok(Some(groups.into_values().collect()))
}

fn select(select: &Select, order: &[OrderByExpr], scope: &Scope<'_>) -> Result<(Vec<String>, Vec<Sortable>)> {
    let (inputs, tuples) = join(select, scope)?;
    let scope = Scope { inputs: &inputs, ..*scope };
    let groups = groups(select, &tuples, &scope)?;
    let mut rows = Vec::new();
    for group in groups.iter().flatten() {
        let row = Scope { tuple: group.first().map_or(&[], |it| &it[..]), group: Some(group), ..scope };
        rows.extend(holds(&Vec::from_iter(&select.having), &row)?.then_some(row));
    }
    rows.extend(tuples.iter().filter(|_| groups.is_none()).map(|tuple| Scope { tuple, ..scope }));
    let (mut names, mut results) = (Vec::new(), vec![Sortable::default(); rows.len()]);
    let mut add = |name: String, values: Vec<Value>| {
        names.push(name);
        results.iter_mut().zip(values).for_each(|(result, value)| result.0.push(value));
    };
    for item in &select.projection {
        let evaluate = |expr| {
            row_numbers(expr, &rows)?.map_or_else(|| rows.iter().map(|it| it.evaluate(expr)).collect(), Ok)
        };
        let qualifier = match item {
            SelectItem::UnnamedExpr(expr) => {
                add(column_name(expr), evaluate(expr)?);
                continue;
            }
            SelectItem::ExprWithAlias { expr, alias } => {
                add(alias.value.clone(), evaluate(expr)?);
                continue;
            }
            SelectItem::Wildcard(_) => None,
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
                name.0.last().and_then(|it| it.as_ident())
            }
            other => bail!(unsupported(other)),
        };
        for (at, input) in
            inputs.iter().enumerate().filter(|(_, it)| qualifier.is_none_or(|name| name.value == it.alias))
        {
            for (index, name) in input.table.columns.iter().flatten().enumerate() {
                add(
                    name.clone(),
                    rows.iter()
                        .map(|it| it.value(at, index))
                        .collect::<Option<_>>()
                        .context("* with an aggregate")?,
                );
            }
        }
    }
    for (row, (result, sort_key)) in rows.iter().zip(&mut results) {
        for OrderByExpr { expr, .. } in order {
            sort_key.push(
                output_of(expr, &names).map_or_else(|| row.evaluate(expr), |at| Ok(result[at].clone()))?,
            );
        }
    }
    match &select.distinct {
        Some(Distinct::Distinct) => remove_duplicates(&mut results),
        Some(on @ Distinct::On(_)) => ensure!(results.is_empty(), unsupported(on)),
        Some(Distinct::All) | None => {}
    }
    Ok((names, results))
}
