//! The aggregates of a GROUP BY that goes on for ever, with the records from which they can be restored.
//!
//! Invariants: restoring the records of all [`Changes`] so far gives the same groups; a window closes once, and no row counts for it later.
use crate::cell::Cell;
use crate::nameless;
use arrow::array::{BinaryArray, RecordBatch};
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use std::cmp::Ordering;
use std::collections::{BTreeSet, HashMap};

/// An aggregate function. It takes two columns, a condition and a value, and one more for each [`Order`].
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
}

/// The direction of one column of an order.
#[derive(Clone, Copy, Debug)]
pub struct Order {
    /// Whether small values come first.
    pub ascends: bool,
    /// Whether NULL does.
    pub nulls_first: bool,
}

/// Which key says when a group's window ends.
#[derive(Clone, Copy, Debug)]
pub struct Window {
    /// Its place among the keys. It is a time in milliseconds.
    pub key: usize,
    /// How long after that time the window ends.
    pub rest_ms: i64,
    /// Whether a group has a row only when its window closes.
    pub is_final: bool,
}

/// What has changed since it was last asked.
#[derive(Debug)]
pub struct Changes {
    /// The rows to be told: keys, then aggregates.
    pub rows: RecordBatch,
    /// The key that the record of each has.
    pub keys: BinaryArray,
    /// Keys and values to restore from; no value removes the key.
    pub state: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// What each function remembers of a group.
type Memory = Vec<Vec<Cell>>;

/// The groups.
#[derive(Debug)]
pub struct Groups {
    functions: Vec<Function>,
    /// The types of the keys, then those of the aggregates.
    types: Vec<DataType>,
    window: Option<Window>,
    groups: HashMap<Vec<Cell>, Memory>,
    changed: BTreeSet<Vec<Cell>>,
    /// No group's window ends earlier.
    first_end: i64,
}

impl Groups {
    /// No groups yet. `types` are those of the keys, then those of the aggregates.
    pub fn new(functions: Vec<Function>, types: Vec<DataType>, window: Option<Window>) -> Groups {
        Groups {
            functions,
            types,
            window,
            groups: HashMap::new(),
            changed: BTreeSet::new(),
            first_end: i64::MIN,
        }
    }

    fn key_count(&self) -> usize {
        self.types.len() - self.functions.len()
    }

    /// Takes a record of [`Changes::state`].
    ///
    /// # Errors
    /// It is none of these groups.
    pub fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), String> {
        let key = serde_json::from_slice::<Vec<Cell>>(key).ok().filter(|key| key.len() == self.key_count());
        let lengths = self.functions.iter().map(|function| function.empty().len());
        let memory =
            serde_json::from_slice::<Memory>(value).ok().filter(|it| it.iter().map(Vec::len).eq(lengths));
        let (key, memory) = key.zip(memory).ok_or("a state record does not match this job's aggregation")?;
        self.groups.insert(key, memory);
        Ok(())
    }

    /// Adds rows: the keys, then the columns of each function. Gives how many came too late, as their windows end at `watermark` or before.
    ///
    /// # Errors
    /// A sum overflows. The groups are of no use then.
    pub fn add(&mut self, rows: &RecordBatch, watermark: i64) -> Result<u64, ArrowError> {
        let (keys, arguments) = rows.columns().split_at(self.key_count());
        let keys = Cell::rows_of(keys, rows.num_rows())?;
        let mut late = 0;
        for (key, arguments) in keys.into_iter().zip(Cell::rows_of(arguments, rows.num_rows())?) {
            let end = end_of(self.window, &key);
            if self.window.is_some() && end <= watermark {
                late += 1;
                continue;
            }
            self.first_end = self.first_end.min(end);
            if !self.changed.contains(&key) {
                self.changed.insert(key.clone());
            }
            let memory = self
                .groups
                .entry(key)
                .or_insert_with(|| self.functions.iter().map(Function::empty).collect());
            let mut rest = &arguments[..];
            for (function, memory) in self.functions.iter().zip(memory) {
                let own = rest.split_off(..function.width()).unwrap_or_default();
                if let [Cell::Boolean(true), value, order @ ..] = own {
                    function.add(memory, value, order)?;
                }
            }
        }
        Ok(late)
    }

    /// What has changed, with the windows closed and forgotten that end at `watermark` or before.
    ///
    /// # Errors
    /// An aggregate doesn't fit its type.
    pub fn changes(&mut self, watermark: i64) -> Result<Changes, ArrowError> {
        let (closed, changed) = (self.closed(watermark), std::mem::take(&mut self.changed));
        let told = if self.window.is_some_and(|window| window.is_final) { &closed } else { &changed };
        let rows: Vec<Vec<Cell>> = told.iter().map(|key| self.row(key)).collect();
        let column =
            |(place, data_type)| Cell::column(rows.iter().map(|row: &Vec<Cell>| &row[place]), data_type);
        let columns = self.types.iter().enumerate().map(column).collect::<Result<_, _>>()?;
        let keys = BinaryArray::from_iter_values(told.iter().map(|key| record_key(key)));
        closed.iter().for_each(|key| drop(self.groups.remove(key)));
        let state = changed.union(&closed).map(|key| (json(key), self.groups.get(key).map(json))).collect();
        Ok(Changes { rows: nameless(columns, rows.len())?, keys, state })
    }

    /// When the first window ends that is open.
    pub fn first_end(&self) -> Option<i64> {
        Some(self.first_end).filter(|_| self.window.is_some() && !self.groups.is_empty())
    }

    fn closed(&mut self, watermark: i64) -> BTreeSet<Vec<Cell>> {
        if self.window.is_none() || watermark < self.first_end {
            return BTreeSet::new();
        }
        let ends = self.groups.keys().map(|key| (key, end_of(self.window, key)));
        self.first_end =
            ends.clone().map(|(_, end)| end).filter(|end| *end > watermark).min().unwrap_or(i64::MAX);
        ends.filter(|(_, end)| *end <= watermark).map(|(key, _)| key.clone()).collect()
    }

    fn row(&self, key: &[Cell]) -> Vec<Cell> {
        let values =
            self.functions.iter().zip(&self.groups[key]).map(|(function, memory)| function.value(memory));
        key.iter().cloned().chain(values).collect()
    }
}

/// A row without a time is late for every window.
fn end_of(window: Option<Window>, key: &[Cell]) -> i64 {
    window
        .and_then(|window| Some(key[window.key].as_whole()?.saturating_add(window.rest_ms)))
        .unwrap_or(i64::MIN)
}

fn json(value: &impl serde::Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("cells are JSON")
}

/// One text or one string of bytes is the key as it is, and anything else is JSON. A compacted topic takes no null key, so NULL alone is a zero byte, and text
/// that begins with one gets another.
fn record_key(key: &[Cell]) -> Vec<u8> {
    match key {
        [Cell::Null] => vec![0],
        [Cell::Text(text)] if text.starts_with('\0') => [b"\0", text.as_bytes()].concat(),
        [Cell::Text(text)] => text.as_bytes().to_vec(),
        [Cell::Bytes(bytes)] => bytes.clone(),
        [only] => json(only),
        _ => json(&key),
    }
}

impl Function {
    fn width(&self) -> usize {
        if let Function::Last(order) = self { 2 + order.len() } else { 2 }
    }

    /// What it remembers first: the count of rows, the value so far, and where that stands in the order.
    fn empty(&self) -> Vec<Cell> {
        let mut memory = vec![Cell::Null; self.width()];
        memory[0] = Cell::Whole(0);
        memory
    }

    fn add(&self, memory: &mut [Cell], value: &Cell, place: &[Cell]) -> Result<(), ArrowError> {
        let [Cell::Whole(count), kept, kept_place @ ..] = memory else { return Ok(()) };
        match self {
            Function::Last(order) if *count == 0 || compare(order, place, kept_place).is_ge() => {
                kept.clone_from(value);
                kept_place.clone_from_slice(place);
            }
            Function::Last(_) => {}
            _ if *value == Cell::Null => return Ok(()),
            Function::Count => {}
            _ if *count == 0 => kept.clone_from(value),
            Function::Sum | Function::Average => *kept = sum(kept, value)?,
            Function::Min if value < kept => kept.clone_from(value),
            Function::Max if value > kept => kept.clone_from(value),
            Function::Min | Function::Max => {}
        }
        *count += 1;
        Ok(())
    }

    fn value(&self, memory: &[Cell]) -> Cell {
        match (self, memory[0].as_whole().zip(memory[1].as_double())) {
            (Function::Count, _) => memory[0].clone(),
            (Function::Average, Some((count, sum))) => Cell::double(sum / count as f64),
            _ => memory[1].clone(),
        }
    }
}

fn sum(one: &Cell, other: &Cell) -> Result<Cell, ArrowError> {
    let wholes = || one.as_whole()?.checked_add(other.as_whole()?).map(Cell::Whole);
    let sum = wholes().or_else(|| Some(Cell::double(one.as_double()? + other.as_double()?)));
    sum.ok_or_else(|| {
        ArrowError::ArithmeticOverflow("a sum overflows BIGINT; cast the values to DOUBLE".to_owned())
    })
}

fn compare(order: &[Order], one: &[Cell], other: &[Cell]) -> Ordering {
    let by_column = order.iter().zip(one.iter().zip(other)).map(|(order, (one, other))| {
        // NULL is the smallest of cells.
        let is_straight =
            if *one == Cell::Null || *other == Cell::Null { order.nulls_first } else { order.ascends };
        if is_straight { one.cmp(other) } else { other.cmp(one) }
    });
    by_column.fold(Ordering::Equal, Ordering::then)
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{AsArray, BooleanArray, Int64Array};
    use arrow::datatypes::Int64Type;
    use std::sync::Arc;

    fn sums(is_final: bool) -> Groups {
        Groups::new(
            vec![Function::Sum],
            vec![DataType::Int64; 2],
            Some(Window { key: 0, rest_ms: 10, is_final }),
        )
    }

    fn rows(pairs: &[(i64, i64)]) -> RecordBatch {
        let (starts, values): (Vec<i64>, Vec<i64>) = pairs.iter().copied().unzip();
        let all = Arc::new(BooleanArray::from(vec![true; pairs.len()]));
        nameless(
            vec![Arc::new(Int64Array::from(starts)), all, Arc::new(Int64Array::from(values))],
            pairs.len(),
        )
        .expect("rows")
    }

    fn told(changes: &Changes) -> &[i64] {
        changes.rows.column(1).as_primitive::<Int64Type>().values()
    }

    #[test]
    fn a_window_closes_once_also_after_it_was_restored() {
        let mut before = sums(true);
        assert_eq!(before.add(&rows(&[(0, 1), (0, 2), (10, 4)]), 0).expect("sums"), 0);
        let open = before.changes(9).expect("changes");
        assert!(told(&open).is_empty());
        let mut after = sums(true);
        for (key, value) in &open.state {
            after.restore(key, value.as_ref().expect("a group")).expect("it fits");
        }
        let closed = after.changes(10).expect("changes");
        assert_eq!((told(&closed), &closed.state[..]), (&[3][..], &[(b"[0]".to_vec(), None)][..]));
        assert_eq!(after.add(&rows(&[(0, 8), (10, 16)]), 10).expect("sums"), 1);
        assert_eq!(told(&after.changes(20).expect("changes")), [20]);
        assert!(after.restore(b"[0]", b"[[1]]").is_err());
    }

    #[test]
    fn a_sum_that_overflows_is_an_error() {
        assert!(sums(false).add(&rows(&[(0, i64::MAX), (0, 1)]), 0).is_err());
    }
}
