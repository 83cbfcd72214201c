//! Which offsets and times a record of a partition must have to meet some conditions.
//!
//! Invariant: the bounds may be too wide but are never too narrow. An unsupported condition allows everything, and DataFusion
//! still filters every row that is read.
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};

/// The smallest and the largest value that is allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bounds {
    pub(crate) least: i64,
    pub(crate) most: i64,
}

const ALL: Bounds = Bounds { least: i64::MIN, most: i64::MAX };
const NONE: Bounds = Bounds { least: i64::MAX, most: i64::MIN };

impl Bounds {
    pub(crate) fn is_empty(self) -> bool {
        self.least > self.most
    }

    fn and(self, other: Bounds) -> Bounds {
        let both = Bounds { least: self.least.max(other.least), most: self.most.min(other.most) };
        if both.is_empty() { NONE } else { both }
    }

    fn or(self, other: Bounds) -> Bounds {
        Bounds { least: self.least.min(other.least), most: self.most.max(other.most) }
    }
}

/// The values of `column` with which a record of the partition can meet all conditions.
pub(crate) fn bounds(conditions: &[Expr], column: &str, partition: i32) -> Bounds {
    conditions.iter().map(|it| Question { column, partition }.of(it)).fold(ALL, Bounds::and)
}

struct Question<'a> {
    column: &'a str,
    partition: i32,
}

impl Question<'_> {
    fn of(&self, condition: &Expr) -> Bounds {
        match condition {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
                self.of(left).and(self.of(right))
            }
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
                self.of(left).or(self.of(right))
            }
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => self
                .compared(left, *op, right)
                .and(op.swap().map_or(ALL, |op| self.compared(right, op, left))),
            Expr::Between(it) if !it.negated => self
                .compared(&it.expr, Operator::GtEq, &it.low)
                .and(self.compared(&it.expr, Operator::LtEq, &it.high)),
            Expr::InList(it) if !it.negated => {
                it.list.iter().map(|item| self.compared(&it.expr, Operator::Eq, item)).fold(NONE, Bounds::or)
            }
            _ => ALL,
        }
    }

    fn compared(&self, subject: &Expr, op: Operator, other: &Expr) -> Bounds {
        let (Some(name), Expr::Literal(value, _)) = (column_of(subject), other) else { return ALL };
        let Some((below, above)) = neighbors(value) else { return ALL };
        let allowed = match op {
            Operator::Eq => Bounds { least: below, most: above },
            Operator::Gt => Bounds { least: below.saturating_add(1), ..ALL },
            Operator::GtEq => Bounds { least: below, ..ALL },
            Operator::Lt => Bounds { most: above.saturating_sub(1), ..ALL },
            Operator::LtEq => Bounds { most: above, ..ALL },
            _ => ALL,
        };
        match name {
            rows::PARTITION if !(allowed.least..=allowed.most).contains(&self.partition.into()) => NONE,
            name if name == self.column => allowed,
            _ => ALL,
        }
    }
}

/// The column that an expression refers to, ignoring a cast of a time to a finer unit.
fn column_of(subject: &Expr) -> Option<&str> {
    match subject {
        Expr::Column(column) => Some(&column.name),
        Expr::Cast(cast)
            if matches!(
                cast.field.data_type(),
                DataType::Timestamp(unit, zone) if *unit != TimeUnit::Second && zone.as_deref().is_none_or(|it| it == rows::UTC)
            ) =>
        {
            column_of(&cast.expr).filter(|name| *name == rows::TIMESTAMP)
        }
        _ => None,
    }
}

/// The floor and ceiling of a value, as integers or milliseconds.
fn neighbors(value: &ScalarValue) -> Option<(i64, i64)> {
    let (count, per_whole) = match *value {
        ScalarValue::Int64(count) | ScalarValue::TimestampMillisecond(count, _) => (count?, 1),
        ScalarValue::TimestampMicrosecond(count, _) => (count?, 1_000),
        ScalarValue::TimestampNanosecond(count, _) => (count?, 1_000_000),
        _ => return None,
    };
    let below = count.div_euclid(per_whole);
    Some((below, below + i64::from(count.rem_euclid(per_whole) != 0)))
}
