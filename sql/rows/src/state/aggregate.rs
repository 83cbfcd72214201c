//! Aggregate functions and their accumulators.
use super::cell::Cell;
use std::cmp::{Ordering, Reverse};

/// An aggregate function. Its input columns are a condition, a value, and one column for each [`Order`].
#[derive(Clone, Debug)]
pub enum Function {
    /// `count`
    Count,
    /// `sum`
    Sum,
    /// `avg`, of floating-point numbers.
    Average,
    /// `min`
    Min,
    /// `max`
    Max,
    /// `last_value`: the value of the row that comes last in this order.
    Last(Vec<Order>),
    /// A function of the distinct values. The operator passes each value only once.
    Distinct(Box<Function>),
}

/// The direction of one sort column.
#[derive(Clone, Copy, Debug)]
pub struct Order {
    /// Whether small values come first.
    pub ascends: bool,
    /// Whether NULL comes first.
    pub nulls_first: bool,
}

/// The row count, the value so far, and the sort columns of that value.
pub(super) type Accumulator = Vec<Cell>;

impl Function {
    pub(super) fn width(&self) -> usize {
        if let Function::Last(order) = self { 2 + order.len() } else { 2 }
    }

    pub(super) fn accumulator(&self) -> Accumulator {
        let mut accumulator = vec![Cell::Null; self.width()];
        accumulator[0] = Cell::Whole(0);
        accumulator
    }

    /// Adds a value that represents `rows` rows.
    pub(super) fn add(&self, accumulator: &mut [Cell], rows: i64, value: &Cell, position: &[Cell]) {
        let [Cell::Whole(count), kept, kept_position @ ..] = accumulator else { return };
        match self {
            Function::Distinct(inner) => return inner.add(accumulator, rows, value, position),
            Function::Last(order) if *count == 0 || compare(order, position, kept_position).is_ge() => {
                kept.clone_from(value);
                kept_position.clone_from_slice(position);
            }
            Function::Last(_) | Function::Count => {}
            _ if *count == 0 => kept.clone_from(value),
            Function::Sum | Function::Average => *kept = kept.plus(value),
            Function::Min if value < kept => kept.clone_from(value),
            Function::Max if value > kept => kept.clone_from(value),
            Function::Min | Function::Max => {}
        }
        *count += rows;
    }

    pub(super) fn value(&self, accumulator: &[Cell]) -> Cell {
        match (self, accumulator[0].as_whole().zip(accumulator[1].as_double())) {
            (Function::Distinct(inner), _) => inner.value(accumulator),
            (Function::Count, _) => accumulator[0].clone(),
            (Function::Average, Some((count, sum))) => Cell::double(sum / count as f64),
            _ => accumulator[1].clone(),
        }
    }
}

/// Adds one row to the accumulators. `is_new` records a value of the DISTINCT function at an index, and returns whether it is new.
pub(super) fn accumulate(
    functions: &[Function],
    accumulators: &mut [Accumulator],
    mut arguments: &[Cell],
    mut is_new: impl FnMut(usize, &Cell) -> bool,
) {
    for (index, (function, accumulator)) in functions.iter().zip(accumulators).enumerate() {
        let Some([Cell::Boolean(true), value, position @ ..]) = arguments.split_off(..function.width())
        else {
            continue;
        };
        let counts = match (function, value) {
            (Function::Last(_), _) => true,
            (_, Cell::Null) => false,
            (Function::Distinct(_), _) => is_new(index, value),
            _ => true,
        };
        if counts {
            function.add(accumulator, 1, value, position);
        }
    }
}

pub(super) fn compare(order: &[Order], one: &[Cell], other: &[Cell]) -> Ordering {
    let mut by_column = order.iter().zip(one.iter().zip(other)).map(|(order, (one, other))| {
        // NULL is the smallest cell.
        let ascends =
            if *one == Cell::Null || *other == Cell::Null { order.nulls_first } else { order.ascends };
        if ascends { one.cmp(other) } else { other.cmp(one) }
    });
    by_column.find(|it| it.is_ne()).unwrap_or(Ordering::Equal)
}

/// The value of one sort column, ordered as [`compare`] orders it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Sorted {
    NullFirst,
    Ascending(Cell),
    Descending(Reverse<Cell>),
    NullLast,
}

pub(super) fn sort_key(order: &[Order], position: &[Cell]) -> Vec<Sorted> {
    let sorted = |(order, cell): (&Order, &Cell)| match cell {
        Cell::Null if order.nulls_first => Sorted::NullFirst,
        Cell::Null => Sorted::NullLast,
        _ if order.ascends => Sorted::Ascending(cell.clone()),
        _ => Sorted::Descending(Reverse(cell.clone())),
    };
    order.iter().zip(position).map(sorted).collect()
}
