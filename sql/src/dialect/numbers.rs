//! Exact arithmetic. DataFusion's integer operators and sums wrap on overflow; these fail instead.
use super::functions::{Label, call};
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{ScalarValue, exec_datafusion_err};
use datafusion::logical_expr::{Expr, cast, lit};
use rows::{Kind, Number};

/// The name of a chain of integer operations, which is followed by its operators.
const CHECKED: &str = "$checked ";

/// `+`, `-` or `*` of two integers, as BIGINT. A chain is one call, because DataFusion takes cubic time to plan nested calls.
pub(super) fn checked(left: Expr, operator: &str, right: Expr) -> Expr {
    let (operators, mut arguments) = match left {
        Expr::ScalarFunction(it) if it.name().starts_with(CHECKED) => {
            (format!("{} {operator}", &it.name()[CHECKED.len()..]), it.args)
        }
        left => (operator.to_owned(), vec![cast(left, DataType::Int64)]),
    };
    arguments.push(cast(right, DataType::Int64));
    call(
        &format!("{CHECKED}{operators}"),
        Label::Infix(operators.clone()),
        arguments,
        DataType::Int64,
        move |it| {
            Ok(operators.split(' ').zip(&it[1..]).try_fold(it[0].clone(), |left, (operator, right)| {
                match operator {
                    "+" => numeric::add(&left, right),
                    "-" => numeric::sub(&left, right),
                    _ => numeric::mul(&left, right),
                }
            })?)
        },
    )
}

/// The negative of an integer, as BIGINT.
pub(super) fn negated(value: Expr) -> Expr {
    call("$negate", Label::Negative, vec![cast(value, DataType::Int64)], DataType::Int64, |it| {
        Ok(numeric::neg(&it[0])?)
    })
}

/// The type in which a sum is computed without overflow, and the type of its result.
pub(super) fn sum_types(input: &DataType) -> Option<(DataType, DataType)> {
    match input {
        DataType::Decimal128(_, scale) => {
            Some((DataType::Decimal256(50, *scale), DataType::Decimal128(38, *scale)))
        }
        _ => input.is_integer().then_some((DataType::Decimal128(28, 0), DataType::Int64)),
    }
}

/// Converts a sum to its result type.
pub(super) fn narrow(sum: Expr, to: DataType) -> Expr {
    call("$narrow", Label::Hidden, vec![sum], to.clone(), move |it| {
        let wider = if to.is_integer() { "DECIMAL(38)" } else { "DOUBLE" };
        cast_with_options(&it[0], &to, &CastOptions { safe: false, ..CastOptions::default() }).map_err(|_| {
            exec_datafusion_err!("a sum overflows {}; cast the values to {wider}", Kind::of(&to))
        })
    })
}

/// A floating-point literal as the DECIMAL that was written.
pub(super) fn decimal_literal(expr: &Expr) -> Option<Expr> {
    let ScalarValue::Float64(Some(value)) = expr.as_literal()? else { return None };
    let number = Number::parse(&format!("{value:e}")).filter(|it| it.precision() <= 38)?;
    Some(lit(ScalarValue::Decimal128(
        number.scaled(number.scale()),
        number.precision() as u8,
        number.scale() as i8,
    )))
}
