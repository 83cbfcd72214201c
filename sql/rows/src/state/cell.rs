//! One value in a job's state: part of a key, or an aggregate.
//!
//! Invariant: the JSON form is stored in the jobs' state topics, and round-trips exactly.
use arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, BooleanArray, Decimal128Array, Decimal256Array, Float64Array,
    Int64Array, ListArray, MapArray, RecordBatch, StringArray, StructArray,
};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, Float64Type, Int64Type, i256};
use arrow::error::ArrowError;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A value. Those of one type are ordered as SQL orders them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Cell {
    Null,
    /// True or false.
    Boolean(bool),
    /// An unscaled decimal below the range of `Whole`.
    Below {
        below: Box<Limbs>,
    },
    /// An integer, an unscaled decimal, a time or a date.
    Whole(i64),
    /// An unscaled decimal above the range of `Whole`.
    Above {
        above: Box<Limbs>,
    },
    /// A floating-point number, stored as bits because JSON cannot represent non-finite values.
    Double {
        /// Its bits, transformed so that they sort in numeric order.
        bits: i64,
    },
    Text(String),
    Bytes(Vec<u8>),
    /// The elements of an array, the fields of a struct, or the entries of a map.
    Nested {
        items: Vec<Cell>,
    },
}

/// A 256-bit integer, most significant part first.
type Limbs = (i64, u64, u64, u64);

/// Whether operator state can hold values of a type.
pub fn is_storable(data_type: &DataType) -> bool {
    match data_type {
        DataType::List(item) | DataType::Map(item, _) => is_storable(item.data_type()),
        DataType::Struct(fields) => fields.iter().all(|it| is_storable(it.data_type())),
        other => plain(other).is_some(),
    }
}

/// The cell type that represents values of `data_type`.
fn plain(data_type: &DataType) -> Option<DataType> {
    use DataType::*;
    match data_type {
        Boolean => Some(Boolean),
        Null | Timestamp(..) | Date32 | Date64 | Duration(_) | Time64(_) => Some(Int64),
        Decimal128(..) | Decimal256(..) | List(_) | Map(..) | Struct(_) => Some(data_type.clone()),
        Utf8 | LargeUtf8 | Utf8View => Some(Utf8),
        Binary | LargeBinary | BinaryView => Some(Binary),
        other if other.is_integer() => Some(Int64),
        other if other.is_floating() => Some(Float64),
        _ => None,
    }
}

fn unkept(data_type: &DataType) -> ArrowError {
    ArrowError::CastError(format!("values of type {data_type} cannot be stored"))
}

fn cast(array: &dyn Array, to: &DataType) -> Result<ArrayRef, ArrowError> {
    cast_with_options(array, to, &CastOptions { safe: false, ..CastOptions::default() })
}

/// Inverts the bits of negative numbers. The function is its own inverse.
fn flip_negative(bits: i64) -> i64 {
    if bits < 0 { bits ^ i64::MAX } else { bits }
}

impl Cell {
    pub(super) fn double(number: f64) -> Cell {
        // Adding zero normalizes negative zero.
        Cell::Double { bits: flip_negative((number + 0.0).to_bits() as i64) }
    }

    pub(super) fn as_double(&self) -> Option<f64> {
        if let Cell::Double { bits } = self {
            Some(f64::from_bits(flip_negative(*bits) as u64))
        } else {
            None
        }
    }

    pub(super) fn as_whole(&self) -> Option<i64> {
        if let Cell::Whole(number) = self { Some(*number) } else { None }
    }

    fn wide(number: i256) -> Cell {
        let (low, high) = number.to_parts();
        let limbs = || Box::new(((high >> 64) as i64, high as u64, (low >> 64) as u64, low as u64));
        match number.to_i128().and_then(|it| i64::try_from(it).ok()) {
            Some(small) => Cell::Whole(small),
            None if high < 0 => Cell::Below { below: limbs() },
            None => Cell::Above { above: limbs() },
        }
    }

    fn as_wide(&self) -> Option<i256> {
        let (Cell::Below { below: limbs } | Cell::Above { above: limbs }) = self else {
            return self.as_whole().map(i256::from);
        };
        let (a, b, c, d) = **limbs;
        Some(i256::from_parts(u128::from(c) << 64 | u128::from(d), i128::from(a) << 64 | i128::from(b)))
    }

    fn items(&self) -> &[Cell] {
        if let Cell::Nested { items } = self { items } else { &[] }
    }

    /// The sum of two numbers. Inputs have at most 128 bits, so no sum of them overflows 256.
    pub(super) fn plus(&self, other: &Cell) -> Cell {
        let small = || self.as_whole()?.checked_add(other.as_whole()?).map(Cell::Whole);
        let double = || Some(Cell::double(self.as_double()? + other.as_double()?));
        let wide = || self.as_wide()?.checked_add(other.as_wide()?).map(Cell::wide);
        small().or_else(double).or_else(wide).unwrap_or(Cell::Null)
    }

    /// The negative of an integer or a decimal.
    pub(super) fn negated(&self) -> Cell {
        self.as_wide().and_then(i256::checked_neg).map_or(Cell::Null, Cell::wide)
    }

    /// The values of a column.
    pub(super) fn all_of(array: &dyn Array) -> Result<Vec<Cell>, ArrowError> {
        fn cells<T>(values: impl IntoIterator<Item = Option<T>>, make: impl Fn(T) -> Cell) -> Vec<Cell> {
            values.into_iter().map(|value| value.map_or(Cell::Null, &make)).collect()
        }
        let array = cast(array, &plain(array.data_type()).ok_or_else(|| unkept(array.data_type()))?)?;
        let nested = |row: usize, items: &[Cell]| {
            if array.is_null(row) { Cell::Null } else { Cell::Nested { items: items.to_vec() } }
        };
        let lists = |offsets: &[i32], values: &dyn Array| {
            let first = offsets[0] as usize;
            let items = Cell::all_of(&values.slice(first, offsets[array.len()] as usize - first))?;
            let list = |(row, ends): (usize, &[i32])| {
                nested(row, &items[ends[0] as usize - first..ends[1] as usize - first])
            };
            Ok::<_, ArrowError>(offsets.windows(2).enumerate().map(list).collect())
        };
        Ok(match array.data_type() {
            DataType::List(_) => lists(array.as_list::<i32>().offsets(), array.as_list::<i32>().values())?,
            DataType::Map(..) => lists(array.as_map().offsets(), array.as_map().entries())?,
            DataType::Struct(_) => {
                let (fields, mut all) =
                    (crate::nameless(array.as_struct().columns().to_vec(), array.len())?, Vec::new());
                Cell::each_row(&fields, |row, items| all.push(nested(row, items)))?;
                all
            }
            DataType::Decimal128(..) => {
                cells(array.as_primitive::<Decimal128Type>(), |it| Cell::wide(i256::from_i128(it)))
            }
            DataType::Decimal256(..) => cells(array.as_primitive::<Decimal256Type>(), Cell::wide),
            DataType::Boolean => cells(array.as_boolean(), Cell::Boolean),
            DataType::Int64 => cells(array.as_primitive::<Int64Type>(), Cell::Whole),
            DataType::Float64 => cells(array.as_primitive::<Float64Type>(), Cell::double),
            DataType::Utf8 => cells(array.as_string::<i32>(), |text| Cell::Text(text.to_owned())),
            _ => cells(array.as_binary::<i32>(), |bytes| Cell::Bytes(bytes.to_vec())),
        })
    }

    /// Visits the values of each row.
    pub(super) fn each_row(
        rows: &RecordBatch,
        mut visit: impl FnMut(usize, &mut [Cell]),
    ) -> Result<(), ArrowError> {
        let columns = rows.columns().iter().map(|column| Cell::all_of(column).map(Vec::into_iter));
        let (mut columns, mut cells) = (columns.collect::<Result<Vec<_>, _>>()?, Vec::new());
        for row in 0..rows.num_rows() {
            cells.clear();
            cells.extend(columns.iter_mut().filter_map(Iterator::next));
            visit(row, &mut cells);
        }
        Ok(())
    }

    /// A column of these values.
    pub(super) fn column(all: &[&Cell], data_type: &DataType) -> Result<ArrayRef, ArrowError> {
        let cells = all.iter().copied();
        let nulls = || Some(all.iter().map(|it| **it != Cell::Null).collect::<NullBuffer>());
        let offsets = || OffsetBuffer::from_lengths(all.iter().map(|it| it.items().len()));
        let items =
            |of: &DataType| Cell::column(&all.iter().flat_map(|it| it.items()).collect::<Vec<_>>(), of);
        let array: ArrayRef = match plain(data_type).ok_or_else(|| unkept(data_type))? {
            _ if data_type.is_null() => return Ok(arrow::array::new_null_array(data_type, all.len())),
            DataType::List(item) => {
                Arc::new(ListArray::try_new(item.clone(), offsets(), items(item.data_type())?, nulls())?)
            }
            DataType::Map(entry, is_sorted) => {
                let entries = items(entry.data_type())?.as_struct().clone();
                Arc::new(MapArray::try_new(entry, offsets(), entries, nulls(), is_sorted)?)
            }
            DataType::Struct(fields) => {
                let columns = fields.iter().enumerate().map(|(index, field)| {
                    let cells: Vec<_> =
                        all.iter().map(|it| it.items().get(index).unwrap_or(&Cell::Null)).collect();
                    Cell::column(&cells, field.data_type())
                });
                Arc::new(StructArray::try_new_with_length(
                    fields.clone(),
                    columns.collect::<Result<_, _>>()?,
                    nulls(),
                    all.len(),
                )?)
            }
            own @ DataType::Decimal128(..) => Arc::new(
                cells.map(|it| it.as_wide()?.to_i128()).collect::<Decimal128Array>().with_data_type(own),
            ),
            own @ DataType::Decimal256(..) => {
                Arc::new(cells.map(Cell::as_wide).collect::<Decimal256Array>().with_data_type(own))
            }
            DataType::Int64 if all.iter().any(|it| matches!(it, Cell::Below { .. } | Cell::Above { .. })) => {
                return Err(ArrowError::ArithmeticOverflow(
                    "a sum overflows BIGINT; cast the values to DECIMAL(38)".to_owned(),
                ));
            }
            DataType::Int64 => Arc::new(cells.map(Cell::as_whole).collect::<Int64Array>()),
            DataType::Float64 => Arc::new(cells.map(Cell::as_double).collect::<Float64Array>()),
            DataType::Boolean => Arc::new(
                cells
                    .map(|it| if let Cell::Boolean(it) = it { Some(*it) } else { None })
                    .collect::<BooleanArray>(),
            ),
            DataType::Utf8 => Arc::new(
                cells
                    .map(|it| if let Cell::Text(it) = it { Some(it) } else { None })
                    .collect::<StringArray>(),
            ),
            _ => Arc::new(
                cells
                    .map(|it| if let Cell::Bytes(it) = it { Some(it) } else { None })
                    .collect::<BinaryArray>(),
            ),
        };
        cast(&array, data_type)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_round_trip_through_json_and_doubles_keep_their_order() {
        let doubles = [f64::NEG_INFINITY, -2.5, -1e-300, 0.0, 0.1, f64::INFINITY, f64::NAN].map(Cell::double);
        assert!(doubles.is_sorted());
        assert_eq!(doubles[1].as_double(), Some(-2.5));
        let others = [
            Cell::Null,
            Cell::Boolean(true),
            Cell::Whole(i64::MIN),
            Cell::Text("1".into()),
            Cell::Bytes(vec![1]),
            Cell::Bytes(vec![]),
            Cell::wide(i256::MIN),
            Cell::Whole(i64::MAX).plus(&Cell::Whole(1)),
            Cell::Nested { items: vec![Cell::Whole(1)] },
        ];
        for cell in doubles.into_iter().chain(others) {
            let json = serde_json::to_string(&cell).expect("JSON");
            assert_eq!(serde_json::from_str::<Cell>(&json).expect("a cell"), cell, "{json}");
        }
    }
}
