//! The type JSON in expressions: conversions, operators and functions.
use super::coercion::type_of;
use super::functions::{Label, call};
use datafusion::arrow::array::{ArrayRef, AsArray as _};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode as _, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, exec_err, plan_datafusion_err, plan_err};
use datafusion::functions_nested::expr_fn::{array_length, map_keys};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::planner::TypePlanner;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan, cast, lit, try_cast};
use datafusion::optimizer::AnalyzerRule;
use datafusion::sql::sqlparser::ast;
use rows::Kind;
use rows::variant::{self, JSON};
use rows::warnings::warn;
use std::sync::atomic::{AtomicU8, Ordering};

pub(super) const FUNCTIONS: [&str; 7] = [
    "json_extract",
    "json_extract_string",
    "json_value",
    "json_typeof",
    "json_array_length",
    "json_keys",
    "to_json",
];

/// What a conversion does with a value that it cannot convert.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mismatch {
    /// An implicit conversion gives NULL and a warning.
    Warn,
    /// CAST
    Fail,
    /// TRY_CAST
    Null,
}

/// `convert` returns the result and the first value that it could not convert.
fn conversion(
    value: Expr,
    (target, returns): (String, DataType),
    mismatch: Mismatch,
    convert: impl Fn(&ArrayRef, &str) -> Result<(ArrayRef, Option<String>)> + Send + Sync + 'static,
) -> Expr {
    let subject = subject(&value);
    let (name, label) = match mismatch {
        Mismatch::Warn => ("$convert", Label::Converted),
        Mismatch::Fail => ("$cast", Label::Call),
        Mismatch::Null => ("$try_cast", Label::Call),
    };
    call(name, label, vec![value, lit(&target)], returns, move |arguments| {
        let (result, invalid) = convert(&arguments[0], &subject)?;
        match (invalid, mismatch) {
            (Some(value), Mismatch::Fail) => {
                return exec_err!("cannot convert {subject} to {target}: {value:.80}");
            }
            (Some(value), Mismatch::Warn) => warn("conversion", &subject, || {
                format!("{subject} is NULL where it cannot be converted to {target}, as for {value:.80}")
            }),
            _ => {}
        }
        Ok(result)
    })
}

/// The name of an expression in messages.
pub(super) fn subject(value: &Expr) -> String {
    value.try_as_col().map_or_else(|| value.schema_name().to_string(), |it| it.name.clone())
}

/// Converts a JSON value to a type.
pub(super) fn convert(value: Expr, kind: Kind, mismatch: Mismatch) -> Expr {
    let target = match &kind {
        Kind::Instant { epoch, .. } => format!("{kind} EPOCH {}", format!("{epoch:?}").to_uppercase()),
        _ => kind.to_string(),
    };
    conversion(value, (target, kind.data_type()), mismatch, move |it, name| {
        Ok(variant::to_column(it, name, &kind)?)
    })
}

/// Converts a JSON value to a JSON number, which can be compared without rounding.
pub(super) fn number(value: Expr) -> Expr {
    conversion(value, ("a number".to_owned(), JSON), Mismatch::Warn, |it, _| Ok(variant::numbers(it)))
}

/// Any value as JSON. Text becomes a JSON string.
pub(super) fn wrap(value: Expr) -> Expr {
    call("$to_json", Label::Converted, vec![value], JSON, |it| Ok(variant::from_column(&it[0])?))
}

/// Any value as JSON. Text and bytes are parsed.
pub(super) fn document(value: Expr, schema: &DFSchema, mismatch: Mismatch) -> Expr {
    let text = match type_of(&value, schema) {
        DataType::LargeBinary => return value,
        DataType::Utf8 => value,
        DataType::Utf8View | DataType::Binary => try_cast(value, DataType::Utf8),
        _ => return wrap(value),
    };
    conversion(text, ("JSON".to_owned(), JSON), mismatch, |it, _| Ok(variant::parse(it.as_string())))
}

/// `value -> key`
pub(super) fn get(value: Expr, key: Expr) -> Expr {
    let arguments = vec![value, cast(key, DataType::Utf8)];
    call("$get", Label::Infix("->".to_owned()), arguments, JSON, |it| {
        Ok(variant::get(&it[0], it[1].as_string()))
    })
}

/// The text of a JSON value, without the quotes of a string.
pub(super) fn text(value: Expr) -> Expr {
    convert(value, Kind::Text, Mismatch::Fail)
}

/// Follows a path literal: `$.a[0]."b c"`, or PostgreSQL's `{a,0,b}`.
pub(super) fn follow(value: Expr, path: &Expr) -> Result<Expr> {
    let keys = path.as_literal().and_then(|it| path_keys(it.try_as_str()??));
    let keys = keys.ok_or_else(|| {
        plan_datafusion_err!("a JSON path must be a literal without wildcards, such as '$.lines[0].sku'")
    })?;
    Ok(keys.into_iter().fold(value, |value, key| get(value, lit(key))))
}

fn path_keys(path: &str) -> Option<Vec<&str>> {
    const STEPS_MAX: usize = 64;
    let mut keys = Vec::new();
    let mut rest = path.strip_prefix('$').or_else(|| {
        keys.extend(
            path.strip_prefix('{')?
                .strip_suffix('}')?
                .split_terminator(',')
                .map(|it| it.trim().trim_matches('"')),
        );
        Some("")
    })?;
    while !rest.is_empty() {
        let quoted = [(".\"", "\""), ("[\"", "\"]"), ("['", "']")]
            .into_iter()
            .find_map(|(open, close)| rest.strip_prefix(open)?.split_once(close));
        let index = || rest.strip_prefix('[')?.split_once(']').filter(|it| it.0.parse::<i64>().is_ok());
        let name = || rest.strip_prefix('.').map(|it| it.split_at(it.find(['.', '[']).unwrap_or(it.len())));
        let (key, more) = quoted.or_else(index).or_else(|| name().filter(|it| !matches!(it.0, "" | "*")))?;
        keys.push(key);
        rest = more;
    }
    (keys.len() <= STEPS_MAX).then_some(keys)
}

/// Expands a call of one of [`FUNCTIONS`].
pub(super) fn function(name: &str, arguments: &[Expr], schema: &DFSchema) -> Result<Expr> {
    let parsed = |value: &Expr| document(value.clone(), schema, Mismatch::Warn);
    Ok(match (name, arguments) {
        ("to_json", [value]) => {
            call("$json", Label::Call, vec![value.clone()], JSON, |it| Ok(variant::from_column(&it[0])?))
        }
        ("json_extract", [value, path]) => follow(parsed(value), path)?,
        ("json_extract_string" | "json_value", [value, path]) => text(follow(parsed(value), path)?),
        ("json_typeof", [value]) => {
            call("$json_typeof", Label::Call, vec![parsed(value)], DataType::Utf8, |it| {
                Ok(variant::type_names(&it[0]))
            })
        }
        ("json_array_length", [value]) => {
            array_length(convert(parsed(value), Kind::Array(Kind::Json.into()), Mismatch::Warn))
        }
        ("json_keys", [value]) => {
            map_keys(convert(parsed(value), Kind::Map(Kind::Json.into()), Mismatch::Warn))
        }
        _ => return plan_err!("{name} does not take {} arguments", arguments.len()),
    })
}

/// The names of the columns and struct fields that a plan implicitly converts to text.
pub(crate) fn used_as_text(plan: &LogicalPlan) -> Result<Vec<String>> {
    let mut names = Vec::new();
    let mut visit = |expr: &Expr| {
        if let Expr::ScalarFunction(outer) = expr
            && let ("$convert", [Expr::ScalarFunction(inner), target]) = (outer.name(), &outer.args[..])
            && inner.name() == "$to_json"
            && *target == lit("TEXT")
        {
            names.extend(match &inner.args[0] {
                Expr::ScalarFunction(it) if it.name() == "get_field" => {
                    it.args.last().and_then(Expr::as_literal).map(ToString::to_string)
                }
                other => other.try_as_col().map(|it| it.name.clone()),
            });
        }
        Ok(TreeNodeRecursion::Continue)
    };
    plan.apply_with_subqueries(|node| node.apply_expressions(|expr| expr.apply(&mut visit)))?;
    Ok(names)
}

/// Passes a JSON value that is about to be sorted, and warns if it has several types.
pub(super) fn ordered(value: Expr) -> Expr {
    let (subject, seen) = (subject(&value), AtomicU8::new(0));
    call("$ordered", Label::Hidden, vec![value], JSON, move |it| {
        let categories = variant::categories(&it[0]);
        if (seen.fetch_or(categories, Ordering::Relaxed) | categories).count_ones() > 1 {
            warn("mixed", &subject, || {
                format!("{subject} has mixed types: numbers sort first, and min and max prefer numbers")
            });
        }
        Ok(it[0].clone())
    })
}

/// See [`variant::with_numbers_last`].
pub(super) fn numbers_last(value: Expr, are_last: bool) -> Expr {
    call("$numbers_last", Label::Hidden, vec![value, lit(are_last)], JSON, move |it| {
        Ok(variant::with_numbers_last(&it[0], are_last))
    })
}

/// Names the type in CAST, and replaces the casts that DataFusion adds by itself, which would expose the encoding.
#[derive(Debug)]
pub(super) struct JsonType;

impl TypePlanner for JsonType {
    fn plan_type_field(&self, written: &ast::DataType) -> Result<Option<FieldRef>> {
        Ok(matches!(written, ast::DataType::JSON | ast::DataType::JSONB)
            .then(|| Field::new("", JSON, true).into()))
    }
}

impl AnalyzerRule for JsonType {
    fn name(&self) -> &str {
        "json_casts"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let rewritten = plan.transform_up_with_subqueries(|node| {
            let (schema, names) = (merge_schema(&node.inputs()), NamePreserver::new(&node));
            let keys = match &node {
                LogicalPlan::Aggregate(it) => it.group_expr.clone(),
                LogicalPlan::Distinct(_) => super::relations::columns(&node),
                _ => Vec::new(),
            };
            for name in keys
                .iter()
                .filter(|it| matches!(Kind::of(&type_of(it, &schema)), Kind::Object(_)))
                .map(subject)
            {
                warn("object", &name, || {
                    format!(
                        "{name} is an object, which is grouped by its exact text; group by its fields instead"
                    )
                });
            }
            let sorts = matches!(node, LogicalPlan::Sort(_));
            node.map_expressions(|expr| {
                let name = names.save(&expr);
                let expr = expr.transform_up(|part| Ok(Transformed::yes(replace_cast(part, &schema))))?.data;
                Ok(Transformed::yes(name.restore(if sorts && type_of(&expr, &schema) == JSON {
                    ordered(expr)
                } else {
                    expr
                })))
            })
        });
        Ok(rewritten?.data)
    }
}

fn replace_cast(expr: Expr, schema: &DFSchema) -> Expr {
    let Expr::Cast(it) = &expr else { return expr };
    let (from, to) = (type_of(&it.expr, schema), it.field.data_type());
    if from == *to || from.is_null() || !(contains_json(&from) || contains_json(to)) {
        return expr;
    }
    cast(convert(wrap((*it.expr).clone()), Kind::of(to), Mismatch::Warn), to.clone())
}

pub(super) fn contains_json(data_type: &DataType) -> bool {
    match data_type {
        DataType::List(item) | DataType::Map(item, _) => contains_json(item.data_type()),
        DataType::Struct(fields) => fields.iter().any(|it| contains_json(it.data_type())),
        other => *other == JSON,
    }
}
