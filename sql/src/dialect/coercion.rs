//! Adjusts each expression to the types of its operands while DataFusion plans it.
//!
//! Invariant: a JSON value is converted to the type that its context needs, so it is never compared or computed on as text by accident.
use super::json::{self, Mismatch};
use super::{numbers, syntax, time};
use datafusion::arrow::datatypes::{DataType, Field, TimeUnit};
use datafusion::common::{Column, DFSchema, Result, TableReference, plan_err};
use datafusion::functions::{self, expr_fn};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannerResult, RawBinaryExpr, RawFieldAccessExpr, RawScalarExpr,
};
use datafusion::logical_expr::{
    Expr, ExprSchemable as _, GetFieldAccess, ScalarUDF, cast, lit, try_cast, when,
};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use rows::variant::JSON;
use rows::warnings::warn;
use rows::{Epoch, Kind};
use std::sync::Arc;

/// The type of an expression, or NULL's type if it is invalid, which DataFusion reports later.
pub(super) fn type_of(expr: &Expr, schema: &DFSchema) -> DataType {
    expr.get_type(schema).unwrap_or(DataType::Null)
}

fn replace(expr: &mut Expr, with: impl FnOnce(Expr) -> Expr) {
    *expr = with(std::mem::take(expr));
}

#[derive(Debug)]
pub(super) struct Coercion;

impl ExprPlanner for Coercion {
    fn plan_scalar(&self, call: RawScalarExpr, schema: &DFSchema) -> Result<PlannerResult<RawScalarExpr>> {
        let (name, scope) = (call.func.name(), Scope(schema));
        if json::FUNCTIONS.contains(&name) {
            return json::function(name, &call.args, schema).map(PlannerResult::Planned);
        }
        let ([expr], true) = (&call.args[..], name.starts_with('$')) else {
            return Ok(PlannerResult::Original(call));
        };
        let mut expr = expr.clone();
        match name {
            syntax::AS_ARRAY => {
                if type_of(&expr, schema) == DataType::Utf8 {
                    expr = json::document(expr, schema, Mismatch::Warn);
                }
                scope.expect(&mut expr, Kind::Array(Kind::Json.into()));
            }
            syntax::AS_NUMBER => scope.expect(&mut expr, Kind::Double),
            syntax::AS_BOOLEAN => scope.expect(&mut expr, Kind::Boolean),
            _ => scope.coerce(&mut expr)?,
        }
        Ok(PlannerResult::Planned(expr))
    }

    fn plan_binary_op(&self, expr: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator as Op;
        let (RawBinaryExpr { op, mut left, mut right }, scope) = (expr, Scope(schema));
        let types = || [&left, &right].map(|it| type_of(it, schema));
        let operands = match op {
            Op::Arrow | Op::LongArrow | Op::HashArrow | Op::HashLongArrow => {
                scope.expect(&mut right, Kind::Text);
                let value = json::document(left, schema, Mismatch::Warn);
                let part = if matches!(op, Op::Arrow | Op::LongArrow) {
                    json::get(value, right)
                } else {
                    json::follow(value, &right)?
                };
                return Ok(PlannerResult::Planned(if matches!(op, Op::Arrow | Op::HashArrow) {
                    part
                } else {
                    json::text(part)
                }));
            }
            Op::Lt | Op::LtEq | Op::Gt | Op::GtEq => {
                scope.order(vec![&mut left, &mut right])?;
                return Ok(PlannerResult::Original(RawBinaryExpr { op, left, right }));
            }
            Op::Eq | Op::NotEq | Op::Spaceship => {
                scope.compare(vec![&mut left, &mut right])?;
                return Ok(PlannerResult::Original(RawBinaryExpr { op, left, right }));
            }
            Op::Plus | Op::Minus | Op::Multiply if types().iter().all(DataType::is_integer) => {
                return Ok(PlannerResult::Planned(numbers::checked(left, &op.to_string(), right)));
            }
            Op::Plus | Op::Minus if types().iter().any(DataType::is_temporal) => time::INSTANT,
            Op::Plus | Op::Minus | Op::Multiply | Op::Divide | Op::Modulo => Kind::Double,
            Op::And | Op::Or => Kind::Boolean,
            Op::BitwiseAnd
            | Op::BitwiseOr
            | Op::BitwiseXor
            | Op::PGBitwiseShiftLeft
            | Op::PGBitwiseShiftRight => Kind::Bigint,
            _ => Kind::Text,
        };
        [&mut left, &mut right].into_iter().for_each(|it| scope.expect(it, operands.clone()));
        scope.align_decimals(&mut [&mut left, &mut right]);
        Ok(PlannerResult::Original(RawBinaryExpr { op, left, right }))
    }

    fn plan_field_access(
        &self,
        access: RawFieldAccessExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawFieldAccessExpr>> {
        let data_type = type_of(&access.expr, schema);
        Ok(PlannerResult::Planned(match &access.field_access {
            GetFieldAccess::NamedStructField { name } => Scope(schema).member(access.expr, &name.to_string()),
            GetFieldAccess::ListIndex { key }
                if matches!(data_type, DataType::LargeBinary | DataType::Utf8) =>
            {
                let mut key = (**key).clone();
                Scope(schema).expect(&mut key, Kind::Text);
                if type_of(&key, schema).is_integer() {
                    // Subscripts count from 1 whether or not the sample showed the value to be an array.
                    key = when(key.clone().gt(lit(0)), key.clone() - lit(1))
                        .when(key.clone().lt(lit(0)), key)
                        .end()?;
                }
                json::get(json::document(access.expr, schema, Mismatch::Warn), key)
            }
            _ => return Ok(PlannerResult::Original(access)),
        }))
    }

    fn plan_compound_identifier(
        &self,
        field: &Field,
        table: Option<&TableReference>,
        names: &[String],
    ) -> Result<PlannerResult<Vec<Expr>>> {
        let schema = DFSchema::new_with_metadata(
            vec![(table.cloned(), Arc::new(field.clone()))],
            field.metadata().clone(),
        )?;
        let root = Expr::Column(Column::from((table, field)));
        Ok(PlannerResult::Planned(names.iter().fold(root, |value, name| Scope(&schema).member(value, name))))
    }
}

/// The columns that expressions can refer to.
struct Scope<'a>(&'a DFSchema);

impl Scope<'_> {
    /// Converts a JSON value to a type. A timestamp that was inferred from strings can still be used as text.
    fn expect(&self, expr: &mut Expr, kind: Kind) {
        match type_of(expr, self.0) {
            DataType::LargeBinary => replace(expr, |it| json::convert(it, kind, Mismatch::Warn)),
            DataType::Timestamp(TimeUnit::Microsecond, _) | DataType::Struct(_) if kind == Kind::Text => {
                replace(expr, |it| json::convert(json::wrap(it), kind, Mismatch::Warn));
            }
            _ => {}
        }
    }

    /// `value.name`. A member that an inferred object does not list comes from its original text.
    fn member(&self, value: Expr, name: &str) -> Expr {
        match type_of(&value, self.0) {
            DataType::Struct(fields)
                if fields.find(name).is_none() && fields.find(rows::ORIGINAL).is_some() =>
            {
                crate::inference::warn_of_unsampled(&format!("{}.{name}", json::subject(&value)));
                json::get(json::wrap(value), lit(name))
            }
            DataType::LargeBinary | DataType::Utf8 => {
                json::get(json::document(value, self.0, Mismatch::Warn), lit(name))
            }
            _ => expr_fn::get_field(value, name),
        }
    }

    /// Next to a DECIMAL, a literal such as 1.1 is exact. Next to any other DOUBLE, a DECIMAL becomes DOUBLE.
    fn align_decimals(&self, operands: &mut [&mut Expr]) {
        if operands.iter().any(|it| type_of(it, self.0).is_decimal()) {
            operands.iter_mut().for_each(|it| replace(it, |it| numbers::decimal_literal(&it).unwrap_or(it)));
            if operands.iter().any(|it| type_of(it, self.0).is_floating()) {
                operands.iter_mut().for_each(|it| replace(it, |it| cast(it, DataType::Float64)));
            }
        }
    }

    /// Like `compare`, for inequalities: a string literal that is a number or a date orders JSON values as such.
    fn order(&self, mut operands: Vec<&mut Expr>) -> Result<()> {
        let is_json = |it: &&mut Expr| type_of(it, self.0) == JSON;
        let (has_json, is_all_json) = (operands.iter().any(is_json), operands.iter().all(is_json));
        let literal = operands.iter().find_map(|it| it.as_literal()?.try_as_str()?).unwrap_or_default();
        let (is_number, is_time) =
            (rows::Number::parse(literal).is_some(), rows::parse_time(literal).is_some());
        for operand in operands.iter_mut().filter(|_| has_json) {
            if is_all_json {
                replace(operand, json::ordered);
            } else if is_number {
                replace(operand, |it| json::number(json::wrap(it)));
            } else if is_time {
                self.expect(operand, time::INSTANT);
            }
        }
        self.compare(operands)
    }

    /// Makes operands comparable with each other.
    fn compare(&self, mut operands: Vec<&mut Expr>) -> Result<()> {
        let types: Vec<_> = operands.iter().map(|it| type_of(it, self.0)).collect();
        let Some(other) = types.iter().find(|it| **it != JSON && !it.is_null()) else { return Ok(()) };
        let is_time = |it: &&mut Expr| {
            it.as_literal().and_then(|it| rows::parse_time(it.try_as_str()??.get(..19)?)).is_some()
        };
        let (has_json, has_time_literal) = (types.contains(&JSON), operands.iter().any(is_time));
        let timestamp = types
            .iter()
            .find_map(|it| if let DataType::Timestamp(_, zone) = it { Some(zone.clone()) } else { None });
        let timestamp = timestamp.or((has_json && has_time_literal).then(|| Some(rows::UTC.into())));
        for (operand, own) in operands.iter_mut().zip(&types) {
            let name = operand.try_as_col().map(|it| it.name.clone());
            match (own, &timestamp, name.as_deref()) {
                (DataType::Binary, _, Some(rows::KEY)) if types.iter().any(|it| it != own) => {
                    let advice = "_key is binary; declare its key_format to compare it with other types";
                    if types.iter().any(DataType::is_numeric) {
                        return plan_err!("{advice}");
                    }
                    warn("binary", rows::KEY, || advice.to_owned());
                }
                (DataType::LargeBinary, Some(_), _) => self.expect(operand, time::INSTANT),
                (DataType::Utf8, Some(zone), _) => {
                    replace(operand, |it| cast(it, DataType::Timestamp(TimeUnit::Microsecond, zone.clone())))
                }
                (DataType::Utf8, None, Some(name)) if has_time_literal => {
                    warn("text", name, || {
                        format!(
                            "{name} is TEXT, so it is compared as text; use TRY_CAST({name} AS TIMESTAMPTZ)"
                        )
                    });
                }
                (DataType::LargeBinary, ..) if other.is_numeric() => replace(operand, json::number),
                (DataType::LargeBinary, ..) => self.expect(operand, Kind::of(other)),
                _ if has_json && other.is_numeric() => replace(operand, json::wrap),
                _ => {}
            }
        }
        self.align_decimals(&mut operands);
        Ok(())
    }

    /// Gives alternatives, such as the branches of CASE, a common type.
    fn unite(&self, mut branches: Vec<&mut Expr>) {
        let mut types: Vec<_> =
            branches.iter().map(|it| type_of(it, self.0)).filter(|it| !it.is_null()).collect();
        types.dedup();
        if types.len() > 1 && types.iter().any(json::contains_json) {
            branches.iter_mut().for_each(|it| replace(it, json::wrap));
        }
        self.align_decimals(&mut branches);
    }

    /// Adjusts the root of an expression whose operands are already adjusted.
    fn coerce(&self, expr: &mut Expr) -> Result<()> {
        match expr {
            Expr::Alias(it) => self.coerce(&mut it.expr)?,
            Expr::IsTrue(it) | Expr::IsFalse(it) | Expr::IsNotTrue(it) | Expr::IsNotFalse(it) => {
                self.expect(it, Kind::Boolean)
            }
            Expr::Negative(it) if type_of(it, self.0).is_integer() => {
                *expr = numbers::negated(std::mem::take(it))
            }

            Expr::Like(it) | Expr::SimilarTo(it) => {
                [&mut it.expr, &mut it.pattern].into_iter().for_each(|it| self.expect(it, Kind::Text))
            }
            Expr::Between(it) => self.order(vec![&mut it.expr, &mut it.low, &mut it.high])?,
            Expr::InList(it) => self.compare([&mut *it.expr].into_iter().chain(&mut it.list).collect())?,
            Expr::InSubquery(it) => {
                match it.subquery.subquery.schema().fields().first().map(|it| Kind::of(it.data_type())) {
                    Some(Kind::Json) | None => replace(&mut it.expr, json::wrap),
                    Some(kind) => self.expect(&mut it.expr, kind),
                }
            }
            Expr::BinaryExpr(it) => self.compare(vec![&mut it.left, &mut it.right])?,
            Expr::Case(it) => {
                let (mut tests, mut results): (Vec<_>, Vec<_>) =
                    it.when_then_expr.iter_mut().map(|(a, b)| (&mut **a, &mut **b)).unzip();
                results.extend(it.else_expr.as_deref_mut());
                self.unite(results);
                match it.expr.as_deref_mut() {
                    Some(operand) => self.compare([operand].into_iter().chain(tests).collect())?,
                    None => tests.iter_mut().for_each(|it| self.expect(it, Kind::Boolean)),
                }
            }
            Expr::Cast(it) => {
                *expr = self.cast(std::mem::take(&mut it.expr), it.field.data_type(), Mismatch::Fail)
            }
            Expr::TryCast(it) => {
                *expr = self.cast(std::mem::take(&mut it.expr), it.field.data_type(), Mismatch::Null)
            }
            Expr::ScalarFunction(call) => *expr = self.scalar(call.clone()),
            Expr::AggregateFunction(_) | Expr::WindowFunction(_) => self.aggregate(expr),
            _ => {}
        }
        Ok(())
    }

    fn cast(&self, value: Expr, to: &DataType, mismatch: Mismatch) -> Expr {
        let (from, plain) =
            (type_of(&value, self.0), if mismatch == Mismatch::Fail { cast } else { try_cast });
        match to {
            DataType::LargeBinary => json::document(value, self.0, mismatch),
            // As in PostgreSQL, timestamps have microseconds. Nanoseconds would end in the year 2262.
            DataType::Timestamp(TimeUnit::Nanosecond, zone) => {
                let kind = Kind::Instant { epoch: Epoch::Seconds, zoned: zone.is_some() };
                match from {
                    _ if from == JSON || from.is_numeric() => {
                        json::convert(json::wrap(value), kind, mismatch)
                    }
                    DataType::Timestamp(TimeUnit::Second, _) => {
                        plain(time::plausible(value, from), kind.data_type())
                    }
                    _ => plain(value, kind.data_type()),
                }
            }
            _ if json::contains_json(&from) => {
                plain(json::convert(json::wrap(value), Kind::of(to), mismatch), to.clone())
            }
            DataType::Decimal128(..) => plain(numbers::decimal_literal(&value).unwrap_or(value), to.clone()),
            _ => plain(value, to.clone()),
        }
    }

    fn scalar(&self, ScalarFunction { func, mut args }: ScalarFunction) -> Expr {
        let (name, first) = (func.name(), args.first().map_or(DataType::Null, |it| type_of(it, self.0)));
        let is_in = |package: Vec<Arc<ScalarUDF>>| package.iter().any(|it| it.name() == name);
        let mut expect_all = |kind: Kind| args.iter_mut().for_each(|it| self.expect(it, kind.clone()));
        let epoch = match name {
            "to_timestamp" | "to_timestamp_seconds" | "from_unixtime" => Some(Epoch::Seconds),
            "to_timestamp_millis" => Some(Epoch::Milliseconds),
            "to_timestamp_micros" => Some(Epoch::Microseconds),
            "to_timestamp_nanos" => Some(Epoch::Nanoseconds),
            _ => None,
        };
        match name {
            _ if name.starts_with('$') || name.starts_with("arrow_") => {}
            "struct" | "named_struct" | "get_field" | "map" => {}
            "coalesce" | "nvl" | "nullif" | "greatest" | "least" | "make_array" => {
                self.unite(args.iter_mut().collect())
            }
            "nvl2" => self.unite(args.iter_mut().skip(1).collect()),
            _ if name.starts_with("array_") || matches!(name, "cardinality" | "empty" | "flatten") => {
                self.array_arguments(name, &mut args)
            }
            _ if name.starts_with("map_") => expect_all(Kind::Map(Kind::Json.into())),
            _ if is_in(functions::math::functions()) => expect_all(Kind::Double),
            _ if name.starts_with("to_timestamp") || name == "to_date" || name == "from_unixtime" => {
                match (epoch, &mut args[..]) {
                    (Some(epoch), [value]) if first == JSON => {
                        return json::convert(
                            std::mem::take(value),
                            Kind::Instant { epoch, zoned: true },
                            Mismatch::Fail,
                        );
                    }
                    _ if first.is_temporal() => args.truncate(1),
                    (_, [value, formats @ ..]) if !first.is_numeric() => {
                        self.expect(value, Kind::Text);
                        formats.iter_mut().for_each(|it| replace(it, time::format));
                    }
                    _ => {}
                }
            }
            _ if is_in(functions::datetime::functions()) => expect_all(time::INSTANT),
            "range" | "generate_series" => expect_all(Kind::Bigint),
            _ => expect_all(Kind::Text),
        }
        match (name, &mut args[..]) {
            ("to_char", [_, format]) if !matches!(first, DataType::Duration(_)) => {
                replace(format, time::format)
            }
            ("timezone", [zone, Expr::Column(it)]) if it.name == rows::TIMESTAMP && *zone != lit("UTC") => {
                warn("zone", "", || {
                    "AT TIME ZONE reads a TIMESTAMP as local time; to convert from UTC, write _timestamp::TIMESTAMPTZ AT TIME ZONE".to_owned()
                })
            }
            _ => {}
        }
        let call = Expr::ScalarFunction(ScalarFunction::new_udf(func.clone(), args));
        match type_of(&call, self.0) {
            // A TIMESTAMPTZ is an instant, whose parts are those in UTC.
            DataType::Timestamp(unit, Some(_)) if name == "timezone" => {
                cast(call, DataType::Timestamp(unit, Some(rows::UTC.into())))
            }
            data_type @ DataType::Timestamp(..) if epoch.is_some() && first.is_numeric() => {
                time::plausible(call, data_type)
            }
            _ => call,
        }
    }

    fn array_arguments(&self, name: &str, arguments: &mut [Expr]) {
        let [array, rest @ ..] = arguments else { return };
        self.expect(array, Kind::Array(Kind::Json.into()));
        match (name, Kind::of(&type_of(array, self.0)), rest) {
            ("array_to_string", Kind::Array(item), _) if json::contains_json(&item.data_type()) => {
                replace(array, |it| {
                    json::convert(json::wrap(it), Kind::Array(Kind::Text.into()), Mismatch::Warn)
                });
            }
            (
                "array_has" | "array_position" | "array_append" | "array_remove",
                Kind::Array(item),
                [element, ..],
            ) => match *item {
                Kind::Json => replace(element, json::wrap),
                kind => self.expect(element, kind),
            },
            _ => {}
        }
    }

    fn aggregate(&self, expr: &mut Expr) {
        let (name, arguments, filter) = match expr {
            Expr::AggregateFunction(it) => (it.func.name(), &mut it.params.args, &mut it.params.filter),
            Expr::WindowFunction(it) => (it.fun.name(), &mut it.params.args, &mut it.params.filter),
            _ => return,
        };
        filter.iter_mut().for_each(|it| self.expect(it, Kind::Boolean));
        let [value, rest @ ..] = &mut arguments[..] else { return };
        let data_type = type_of(value, self.0);
        match (name, numbers::sum_types(&data_type)) {
            ("sum", Some((wide, result))) => {
                replace(value, |it| cast(it, wide));
                replace(expr, |it| numbers::narrow(it, result));
            }
            ("avg", _) if data_type.is_decimal() => replace(value, |it| cast(it, DataType::Float64)),
            ("min", _) if data_type == JSON => replace(value, json::ordered),
            ("max", _) if data_type == JSON => {
                replace(value, |it| json::numbers_last(json::ordered(it), true));
                replace(expr, |it| json::numbers_last(it, false));
            }
            ("lag" | "lead", _) => self.unite([value].into_iter().chain(rest.get_mut(1)).collect()),
            ("count" | "approx_distinct" | "array_agg" | "grouping", _) => {}
            _ if name.ends_with("_value") => {}
            ("string_agg", _) => self.expect(value, Kind::Text),
            ("bool_and" | "bool_or", _) => self.expect(value, Kind::Boolean),
            _ => arguments.iter_mut().for_each(|it| self.expect(it, Kind::Double)),
        }
    }
}
