//! Finds the rows of a table by the values that a join compares.
//!
//! Invariant: NULL equals nothing.
use crate::cell::Cell;
use arrow::array::{ArrayRef, UInt64Array};
use arrow::error::ArrowError;
use std::collections::HashMap;

/// The rows that have each combination of values.
#[derive(Debug, Default)]
pub struct Index(HashMap<Vec<Cell>, Vec<u64>>);

impl Index {
    /// An index of so many rows by these columns.
    ///
    /// # Errors
    /// Values of their types can't be kept.
    pub fn new(columns: &[ArrayRef], count: usize) -> Result<Index, ArrowError> {
        let mut index = Index::default();
        for (row, key) in (0..).zip(Cell::rows_of(columns, count)?) {
            if !key.contains(&Cell::Null) {
                index.0.entry(key).or_default().push(row);
            }
        }
        Ok(index)
    }

    /// The pairs of a given row and a row of the table that are equal. With `keeps_all`, a given row without any has NULL for a partner.
    ///
    /// # Errors
    /// Values of their types can't be kept.
    pub fn pairs(
        &self,
        columns: &[ArrayRef],
        count: usize,
        keeps_all: bool,
    ) -> Result<(UInt64Array, UInt64Array), ArrowError> {
        let mut pairs: (Vec<u64>, Vec<Option<u64>>) = Default::default();
        for (row, key) in (0..).zip(Cell::rows_of(columns, count)?) {
            match self.0.get(&key) {
                Some(partners) => pairs.extend(partners.iter().map(|partner| (row, Some(*partner)))),
                None => pairs.extend(keeps_all.then_some((row, None))),
            }
        }
        Ok((pairs.0.into(), pairs.1.into()))
    }
}
