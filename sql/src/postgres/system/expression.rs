//! Evaluates an expression for one row of the catalog. Values are dynamically typed: text is a number where one is needed.
use super::functions;
use super::select::{self, Input, unsupported};
use super::tables::{Row, System};
use crate::postgres::types::{self, BOOL, TEXT};
use crate::postgres::value::{Value, split_array};
use anyhow::{Context as _, Result, bail, ensure};
use datafusion::sql::sqlparser::ast::{
    self, AccessExpr, BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident,
    Query, Subscript, UnaryOperator,
};
use std::cmp::Ordering;

const AGGREGATES: [&str; 7] = ["count", "min", "max", "array_agg", "string_agg", "bool_and", "bool_or"];

/// One row of each input so far; `None` is the missing row of a LEFT JOIN.
pub(super) type Tuple = Vec<Option<Row>>;

/// What the names in an expression refer to.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub(super) system: &'a System<'a>,
    pub(super) inputs: &'a [Input],
    pub(super) tuple: &'a [Option<Row>],
    /// The rows of which aggregates are computed.
    pub(super) group: Option<&'a [Tuple]>,
    pub(super) outer: Option<&'a Scope<'a>>,
}

impl Value {
    pub(super) fn string(&self) -> Option<String> {
        self.text(TEXT).ok().filter(|_| *self != Value::Null).map(String::from)
    }

    pub(super) fn whole(&self) -> Result<Option<i64>> {
        self.string()
            .map(|it| it.trim().parse().with_context(|| format!("'{it:.100}' is not an integer")))
            .transpose()
    }

    /// The elements of an array, which may be text.
    pub(super) fn items(&self) -> Vec<Value> {
        match self {
            Value::Array(items) => items.clone(),
            Value::Text(text) => split_array(text)
                .into_iter()
                .flatten()
                .map(|it| it.map_or(Value::Null, Value::Text))
                .collect(),
            _ => Vec::new(),
        }
    }

    fn truth(&self) -> Option<bool> {
        if let Value::Bool(it) = self { Some(*it) } else { None }
    }
}

fn logical(truth: Option<bool>) -> Value {
    truth.map_or(Value::Null, Value::Bool)
}

/// None if either is NULL.
pub(super) fn compare(one: &Value, other: &Value) -> Option<Ordering> {
    match (one, other) {
        (Value::Int(one), Value::Int(other)) => Some(one.cmp(other)),
        (Value::Text(one), Value::Text(other)) => Some(one.cmp(other)),
        (Value::Int(number), Value::Text(text)) if text.parse::<i64>().is_ok() => {
            Some(number.cmp(&text.parse().ok()?))
        }
        (Value::Bool(truth), Value::Text(text)) => {
            Some(truth.cmp(&Value::from_text(BOOL, text).ok()?.truth()?))
        }
        (Value::Text(_), Value::Int(_) | Value::Bool(_)) => compare(other, one).map(Ordering::reverse),
        _ => Some(one.string()?.cmp(&other.string()?)),
    }
}

/// True if any is true, and otherwise NULL if any is NULL.
fn any(truths: impl IntoIterator<Item = Option<bool>>) -> Option<bool> {
    let mut result = Some(false);
    for truth in truths {
        if truth == Some(true) {
            return truth;
        }
        result = result.and(truth);
    }
    result
}

fn contains(value: &Value, list: &[Value], negated: bool) -> Value {
    logical(any(list.iter().map(|it| compare(value, it).map(Ordering::is_eq))).map(|it| it != negated))
}

pub(super) fn function_name(call: &Function) -> &str {
    call.name.0.last().and_then(|it| it.as_ident()).map_or("", |it| &it.value)
}

/// The arguments of a call, without `*`.
pub(super) fn arguments(call: &Function) -> Vec<&Expr> {
    let FunctionArguments::List(list) = &call.args else { return Vec::new() };
    list.args
        .iter()
        .filter_map(|it| {
            if let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = it { Some(expr) } else { None }
        })
        .collect()
}

pub(super) fn is_aggregate(expr: &Expr) -> bool {
    match expr {
        Expr::Function(call) => {
            AGGREGATES.contains(&function_name(call)) || arguments(call).into_iter().any(is_aggregate)
        }
        Expr::Cast { expr, .. } | Expr::Nested(expr) => is_aggregate(expr),
        Expr::BinaryOp { left, right, .. } => is_aggregate(left) || is_aggregate(right),
        _ => false,
    }
}

/// The regular expression of a LIKE pattern.
fn like(pattern: &str, escape: Option<char>) -> String {
    let (mut expression, mut chars) = ("(?s)^".to_owned(), pattern.chars());
    while let Some(next) = chars.next() {
        expression += &match next {
            _ if Some(next) == escape => regex::escape(&chars.next().unwrap_or(next).to_string()),
            '%' => ".*".to_owned(),
            '_' => ".".to_owned(),

            other => regex::escape(&other.to_string()),
        };
    }
    expression + "$"
}

impl Scope<'_> {
    /// The value of a column of an input, if the row has it already.
    pub(super) fn value(&self, input: usize, column: usize) -> Option<Value> {
        self.tuple.get(input)?.as_ref().map_or(Some(Value::Null), |row| row.get(column).cloned())
    }

    /// None if no input of this query or an enclosing one has the column.
    fn find(&self, qualifier: Option<&str>, name: &str) -> Result<Option<Value>> {
        let mut has_any_column = false;
        for (at, input) in
            self.inputs.iter().enumerate().filter(|(_, it)| qualifier.is_none_or(|name| name == it.alias))
        {
            has_any_column |= input.table.columns.is_none();
            if let Some(column) = input.table.columns.iter().flatten().position(|it| it == name) {
                return self.value(at, column).map(Some).context("a column is used before its table");
            }
        }
        let outer = self
            .outer
            .filter(|_| !(has_any_column && qualifier.is_some()))
            .map(|it| it.find(qualifier, name));
        Ok(outer.transpose()?.flatten().or(has_any_column.then_some(Value::Null)))
    }

    fn column(&self, path: &[Ident]) -> Result<Value> {
        let [qualifiers @ .., name] = path else { bail!("a column has no name") };
        match self.find(qualifiers.last().map(|it| it.value.as_str()), &name.value)? {
            Some(value) => Ok(value),
            None => functions::call(&name.value, &[], self.system)
                .ok()
                .with_context(|| format!("the catalog has no column {name}")),
        }
    }

    pub(super) fn all(&self, exprs: &[Expr]) -> Result<Vec<Value>> {
        exprs.iter().map(|it| self.evaluate(it)).collect()
    }

    /// The first column of a subquery.
    fn subquery(&self, query: &Query) -> Result<Vec<Value>> {
        Ok(select::query(query, self.system, Some(self))?
            .rows
            .iter()
            .map(|row| row.first().cloned().unwrap_or(Value::Null))
            .collect())
    }

    fn matches(
        &self,
        text: &Value,
        pattern: Option<String>,
        ignores_case: bool,
        negated: bool,
    ) -> Result<Value> {
        let Some((text, pattern)) = text.string().zip(pattern) else { return Ok(Value::Null) };
        let (pattern, mut known) = (
            if ignores_case { format!("(?i){pattern}") } else { pattern },
            self.system.patterns.borrow_mut(),
        );
        let compiled = match known.get(&pattern) {
            Some(compiled) => compiled.is_match(&text),
            None => known.entry(pattern.clone()).or_insert(regex::Regex::new(&pattern)?).is_match(&text),
        };
        Ok(Value::Bool(compiled != negated))
    }

    fn binary(&self, left: &Value, operator: &BinaryOperator, right: &Value) -> Result<Value> {
        let name = match operator {
            BinaryOperator::PGCustomBinaryOperator(parts) => parts.concat(),
            other => other.to_string(),
        };
        let ordered = |test: fn(Ordering) -> bool| Ok(logical(compare(left, right).map(test)));
        let computed = |compute: fn(i64, i64) -> Option<i64>| match left.whole()?.zip(right.whole()?) {
            Some((left, right)) => compute(left, right).map(Value::Int).context("an integer is out of range"),
            None => Ok(Value::Null),
        };
        match name.as_str() {
            "=" => ordered(Ordering::is_eq),
            "<>" => ordered(Ordering::is_ne),
            "<" => ordered(Ordering::is_lt),
            "<=" => ordered(Ordering::is_le),
            ">" => ordered(Ordering::is_gt),
            ">=" => ordered(Ordering::is_ge),
            "+" => computed(i64::checked_add),
            "-" => computed(i64::checked_sub),
            "*" => computed(i64::checked_mul),
            "/" => computed(i64::checked_div),
            "%" => computed(i64::checked_rem),
            "&" => computed(|left, right| Some(left & right)),
            "||" if [left, right].iter().any(|it| matches!(it, Value::Array(_))) => {
                Ok(Value::Array([left.items(), right.items()].concat()))
            }
            "||" => Ok(left.string().zip(right.string()).map_or(Value::Null, |it| Value::Text(it.0 + &it.1))),
            "~" | "~*" | "!~" | "!~*" => {
                self.matches(left, right.string(), name.ends_with('*'), name.starts_with('!'))
            }
            "~~" | "~~*" | "!~~" | "!~~*" => {
                let pattern = right.string().map(|it| like(&it, Some('\\')));
                self.matches(left, pattern, name.ends_with('*'), name.starts_with('!'))
            }
            _ => Err(unsupported(format!("the operator {name}"))),
        }
    }

    fn cast(&self, value: Value, to: &ast::DataType) -> Result<Value> {
        let to = to.to_string().to_lowercase();
        Ok(match (to.as_str(), &value) {
            (_, Value::Null) => value,
            _ if to.ends_with(']') => Value::Array(value.items()),
            ("regclass", Value::Text(name)) if name.parse::<i64>().is_err() => {
                let found = functions::call("to_regclass", std::slice::from_ref(&value), self.system)?;
                ensure!(
                    found != Value::Null || name.starts_with("pg_"),
                    client::Error::Missing(format!("relation {name}"))
                );
                found
            }
            ("regclass", _) => {
                let oid = value.whole()?;
                self.system
                    .relations()?
                    .iter()
                    .find(|it| Some(it.oid) == oid)
                    .map_or(value, |it| it.name.as_str().into())
            }
            ("regtype", Value::Int(oid)) => types::title(*oid as u32, -1).map_or(value, Value::Text),
            ("regtype", _) => functions::call("to_regtype", &[value], self.system)?,
            ("regproc", Value::Text(name)) => name.trim_start_matches("pg_catalog.").into(),
            ("int" | "integer" | "smallint" | "bigint" | "int2" | "int4" | "int8" | "oid", _) => {
                value.whole()?.map_or(Value::Null, Value::Int)
            }
            ("bool" | "boolean", _) => Value::from_text(BOOL, &value.text(TEXT)?)?,
            _ => Value::Text(value.text(TEXT)?.into_owned()),
        })
    }

    fn aggregate(&self, call: &Function, group: &[Tuple]) -> Result<Value> {
        let is_plain = matches!(&call.args, FunctionArguments::List(it) if it.clauses.is_empty() && it.duplicate_treatment.is_none());
        ensure!(group.is_empty() || (is_plain && call.filter.is_none()), unsupported(call));
        let given = arguments(call);
        let of_row = |tuple: &Tuple| {
            given.first().map_or(Ok(Value::Int(1)), |it| Scope { tuple, group: None, ..*self }.evaluate(it))
        };
        let mut values = group.iter().map(of_row).collect::<Result<Vec<_>>>()?;
        values.retain(|it| *it != Value::Null || function_name(call) == "array_agg");
        let order = |one: &Value, other: &Value| compare(one, other).unwrap_or(Ordering::Equal);
        Ok(match (function_name(call), &given[..]) {
            ("count", _) => Value::Int(values.len() as i64),
            _ if values.is_empty() => Value::Null,
            ("min" | "bool_and", _) => values.into_iter().min_by(order).unwrap_or(Value::Null),
            ("max" | "bool_or", _) => values.into_iter().max_by(order).unwrap_or(Value::Null),
            ("string_agg", [_, separator]) => functions::call(
                "array_to_string",
                &[Value::Array(values), self.evaluate(separator)?],
                self.system,
            )?,
            _ => Value::Array(values),
        })
    }

    fn call(&self, call: &Function) -> Result<Value> {
        let name = function_name(call);
        ensure!(call.over.is_none(), unsupported(call));
        match (&call.args, self.group) {
            (FunctionArguments::Subquery(query), _) if name == "array" => {
                self.subquery(query).map(Value::Array)
            }
            (_, Some(group)) if AGGREGATES.contains(&name) => self.aggregate(call, group),
            _ => functions::call(
                name,
                &arguments(call).into_iter().map(|it| self.evaluate(it)).collect::<Result<Vec<_>>>()?,
                self.system,
            ),
        }
    }

    fn subscript(&self, root: &Expr, chain: &[AccessExpr]) -> Result<Value> {
        let (array, index) = match (root, chain) {
            (_, [AccessExpr::Subscript(Subscript::Index { index })]) => (self.evaluate(root)?, index),
            (
                Expr::Identifier(table),
                [AccessExpr::Dot(Expr::Identifier(name)), AccessExpr::Subscript(Subscript::Index { index })],
            ) => (self.column(&[table.clone(), name.clone()])?, index),
            _ => bail!(unsupported(format!("this access to {root}"))),
        };
        let index = self.evaluate(index)?.whole()?.and_then(|it| usize::try_from(it).ok()?.checked_sub(1));
        Ok(index.and_then(|it| array.items().into_iter().nth(it)).unwrap_or(Value::Null))
    }

    pub(super) fn evaluate(&self, expr: &Expr) -> Result<Value> {
        let truth = |expr| self.evaluate(expr).map(|it| it.truth());
        Ok(match expr {
            Expr::Identifier(name) => self.column(std::slice::from_ref(name))?,
            Expr::CompoundIdentifier(path) => self.column(path)?,
            Expr::CompoundFieldAccess { root, access_chain } => self.subscript(root, access_chain)?,
            Expr::Nested(expr) | Expr::Collate { expr, .. } => self.evaluate(expr)?,
            Expr::Value(literal) => match &literal.value {
                ast::Value::Null => Value::Null,
                ast::Value::Boolean(it) => Value::Bool(*it),
                ast::Value::Number(digits, _) => {
                    digits.parse().map_or_else(|_| digits.as_str().into(), Value::Int)
                }
                other => Value::Text(other.clone().into_string().ok_or_else(|| unsupported(expr))?),
            },
            Expr::Array(array) => Value::Array(self.all(&array.elem)?),
            Expr::Cast { expr, data_type, .. } => self.cast(self.evaluate(expr)?, data_type)?,
            Expr::Function(call) => self.call(call)?,
            Expr::Trim { expr, trim_where: None, trim_what: None, trim_characters: None } => {
                self.evaluate(expr)?.string().map_or(Value::Null, |it| it.trim().into())
            }
            Expr::IsNull(it) => Value::Bool(self.evaluate(it)? == Value::Null),
            Expr::IsNotNull(it) => Value::Bool(self.evaluate(it)? != Value::Null),
            Expr::IsTrue(it) => Value::Bool(truth(it)? == Some(true)),
            Expr::IsNotTrue(it) => Value::Bool(truth(it)? != Some(true)),
            Expr::IsFalse(it) => Value::Bool(truth(it)? == Some(false)),
            Expr::UnaryOp { op: UnaryOperator::Not, expr } => logical(truth(expr)?.map(|it| !it)),
            Expr::UnaryOp { op: UnaryOperator::Minus, expr } => {
                self.binary(&Value::Int(0), &BinaryOperator::Minus, &self.evaluate(expr)?)?
            }
            Expr::BinaryOp { left, op: op @ (BinaryOperator::And | BinaryOperator::Or), right } => {
                let decisive = *op == BinaryOperator::Or;
                let decides = |expr| truth(expr).map(|it| it.map(|it| it == decisive));
                let first = decides(left)?;
                logical(
                    if first == Some(true) { first } else { any([first, decides(right)?]) }
                        .map(|it| it == decisive),
                )
            }
            Expr::BinaryOp { left, op, right } => {
                self.binary(&self.evaluate(left)?, op, &self.evaluate(right)?)?
            }
            Expr::AnyOp { left, compare_op, right, .. } => {
                let items = if let Expr::Subquery(query) = &**right {
                    self.subquery(query)?
                } else {
                    self.evaluate(right)?.items()
                };
                let left = self.evaluate(left)?;
                logical(any(items
                    .iter()
                    .map(|it| Ok(self.binary(&left, compare_op, it)?.truth()))
                    .collect::<Result<Vec<_>>>()?))
            }
            Expr::InList { expr, list, negated } => {
                contains(&self.evaluate(expr)?, &self.all(list)?, *negated)
            }
            Expr::InSubquery { expr, subquery, negated } => {
                contains(&self.evaluate(expr)?, &self.subquery(subquery)?, *negated)
            }
            Expr::Exists { subquery, negated } => {
                Value::Bool(self.subquery(subquery)?.is_empty() == *negated)
            }
            Expr::Subquery(query) => {
                let mut values = self.subquery(query)?;
                ensure!(values.len() <= 1, "a subquery that is used as an expression has several rows");
                values.pop().unwrap_or(Value::Null)
            }
            Expr::Like { negated, expr: text, pattern, escape_char, .. }
            | Expr::ILike { negated, expr: text, pattern, escape_char, .. } => {
                let escape = escape_char.as_ref().map_or(Ok("\\".into()), |it| self.evaluate(it))?;
                let escape = escape.string().and_then(|it| it.chars().next());
                let pattern = self.evaluate(pattern)?.string().map(|it| like(&it, escape));
                self.matches(&self.evaluate(text)?, pattern, matches!(expr, Expr::ILike { .. }), *negated)?
            }
            Expr::Case { operand, conditions, else_result, .. } => {
                let operand = operand.as_ref().map_or(Ok(Value::Bool(true)), |it| self.evaluate(it))?;
                for when in conditions {
                    if compare(&operand, &self.evaluate(&when.condition)?) == Some(Ordering::Equal) {
                        return self.evaluate(&when.result);
                    }
                }
                else_result.as_ref().map_or(Ok(Value::Null), |it| self.evaluate(it))?
            }
            other => bail!(unsupported(other)),
        })
    }
}
