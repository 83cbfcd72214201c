//! One value that a job keeps: of a key, or of an aggregate.
//!
//! Invariant: the JSON form stands in the topics of jobs' state, and gives back exactly the value.
use arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, BooleanArray, Float64Array, Int64Array, StringArray,
};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{DataType, Float64Type, Int64Type};
use arrow::error::ArrowError;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A value. Those of one type are ordered as SQL orders them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Cell {
    /// NULL.
    Null,
    /// True or false.
    Boolean(bool),
    /// A whole number, a time or a date.
    Whole(i64),
    /// A floating-point number, because JSON has none for what is not finite.
    Double {
        /// Its bits, turned so that they are ordered as the numbers are.
        bits: i64,
    },
    /// Text.
    Text(String),
    /// Bytes.
    Bytes(Vec<u8>),
}

/// Whether values of a type can be kept.
pub fn is_kept(data_type: &DataType) -> bool {
    plain(data_type).is_some()
}

/// The type of the cells that stand for values of a type.
fn plain(data_type: &DataType) -> Option<DataType> {
    use DataType::*;
    match data_type {
        Boolean => Some(Boolean),
        Null | Timestamp(..) | Date32 | Date64 => Some(Int64),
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

/// Turns the bits of negative numbers round, and back again.
fn turned(bits: i64) -> i64 {
    if bits < 0 { bits ^ i64::MAX } else { bits }
}

impl Cell {
    pub(crate) fn double(number: f64) -> Cell {
        // Adding zero makes one value of the two zeros.
        Cell::Double { bits: turned((number + 0.0).to_bits() as i64) }
    }

    pub(crate) fn as_double(&self) -> Option<f64> {
        if let Cell::Double { bits } = self { Some(f64::from_bits(turned(*bits) as u64)) } else { None }
    }

    pub(crate) fn as_whole(&self) -> Option<i64> {
        if let Cell::Whole(number) = self { Some(*number) } else { None }
    }

    /// The values of a column.
    pub(crate) fn all_of(array: &dyn Array) -> Result<Vec<Cell>, ArrowError> {
        fn cells<T>(values: impl IntoIterator<Item = Option<T>>, make: impl Fn(T) -> Cell) -> Vec<Cell> {
            values.into_iter().map(|value| value.map_or(Cell::Null, &make)).collect()
        }
        let array = cast(array, &plain(array.data_type()).ok_or_else(|| unkept(array.data_type()))?)?;
        Ok(match array.data_type() {
            DataType::Boolean => cells(array.as_boolean(), Cell::Boolean),
            DataType::Int64 => cells(array.as_primitive::<Int64Type>(), Cell::Whole),
            DataType::Float64 => cells(array.as_primitive::<Float64Type>(), Cell::double),
            DataType::Utf8 => cells(array.as_string::<i32>(), |text| Cell::Text(text.to_owned())),
            _ => cells(array.as_binary::<i32>(), |bytes| Cell::Bytes(bytes.to_vec())),
        })
    }

    /// The values of each row of some columns.
    pub(crate) fn rows_of(columns: &[ArrayRef], count: usize) -> Result<Vec<Vec<Cell>>, ArrowError> {
        let mut rows: Vec<_> = (0..count).map(|_| Vec::with_capacity(columns.len())).collect();
        for column in columns {
            rows.iter_mut().zip(Cell::all_of(column)?).for_each(|(row, cell)| row.push(cell));
        }
        Ok(rows)
    }

    /// A column of these values.
    pub(crate) fn column<'a>(
        cells: impl Iterator<Item = &'a Cell>,
        data_type: &DataType,
    ) -> Result<ArrayRef, ArrowError> {
        let array: ArrayRef = match plain(data_type).ok_or_else(|| unkept(data_type))? {
            _ if data_type.is_null() => return Ok(arrow::array::new_null_array(data_type, cells.count())),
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
    fn cells_survive_their_json_and_doubles_keep_their_order() {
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
        ];
        for cell in doubles.into_iter().chain(others) {
            let json = serde_json::to_string(&cell).expect("JSON");
            assert_eq!(serde_json::from_str::<Cell>(&json).expect("a cell"), cell, "{json}");
        }
    }
}
