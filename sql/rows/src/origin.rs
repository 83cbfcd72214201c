//! Rows of a continuous query, each linked to the record attributes that its output inherits.
use crate::nameless;
use arrow::array::{ArrayRef, BooleanArray, RecordBatch, UInt32Array};
use arrow::compute::{filter_record_batch, take};
use arrow::error::ArrowError;
use log::{RecordHeader, RecordView};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::rc::Rc;

/// The attributes of one record. `B` is the representation of bytes; job state contains the JSON form of `Origin<Vec<u8>>`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Origin<B> {
    /// The record timestamp.
    pub timestamp: i64,
    /// The record key.
    pub key: Option<B>,
    /// Whether the value is null.
    pub is_tombstone: bool,
    pub(crate) headers: Vec<(B, Option<B>)>,
}

impl<B> Origin<B> {
    pub(crate) fn map<'a, C>(&'a self, mut convert: impl FnMut(&'a B) -> C) -> Origin<C> {
        Origin {
            timestamp: self.timestamp,
            key: self.key.as_ref().map(&mut convert),
            is_tombstone: self.is_tombstone,
            headers: self
                .headers
                .iter()
                .map(|(name, it)| (convert(name), it.as_ref().map(&mut convert)))
                .collect(),
        }
    }
}

impl<'a> Origin<&'a [u8]> {
    pub(crate) fn of(record: &RecordView<'a>) -> Self {
        let headers = match record.header_count() {
            0 => Vec::new(),
            _ => record.headers().map(|it| (it.key, it.value)).collect(),
        };
        Origin { timestamp: record.timestamp, key: record.key, is_tombstone: record.value.is_none(), headers }
    }

    pub(crate) fn record_headers(&self) -> Vec<RecordHeader<'a>> {
        self.headers.iter().map(|&(key, value)| RecordHeader { key, value }).collect()
    }
}

/// The attributes of many records, with their bytes in one buffer.
#[derive(Debug, Default)]
pub struct Origins {
    entries: Vec<Origin<Range<usize>>>,
    bytes: Vec<u8>,
    /// The offset of each record. Empty if the rows come from operator state and not from the current fetch.
    pub offsets: Vec<i64>,
}

impl Origins {
    pub(crate) fn push(&mut self, origin: &Origin<impl AsRef<[u8]>>) {
        self.entries.push(origin.map(|bytes| {
            self.bytes.extend_from_slice(bytes.as_ref());
            self.bytes.len() - bytes.as_ref().len()..self.bytes.len()
        }));
    }

    /// The attributes of one record.
    pub fn get(&self, id: u32) -> Origin<&[u8]> {
        self.entries[id as usize].map(|range| &self.bytes[range.clone()])
    }

    /// The IDs of the tombstones.
    pub fn tombstones(&self) -> Vec<u32> {
        (0..)
            .zip(&self.entries)
            .filter(|(_, it)| it.is_tombstone && it.key.is_some())
            .map(|(id, _)| id)
            .collect()
    }
}

/// A batch of rows in a continuous query.
#[derive(Clone, Debug)]
pub struct Rows {
    /// The columns.
    pub data: RecordBatch,
    /// For each row, its index in `origins`.
    pub ids: UInt32Array,
    /// The records that the rows derive from.
    pub origins: Rc<Origins>,
    /// The event time of each row in milliseconds, if the query has computed one.
    pub times: Option<ArrayRef>,
}

impl Rows {
    /// One row for each origin.
    pub fn new(data: RecordBatch, origins: Origins) -> Rows {
        let ids = UInt32Array::from_iter_values(0..data.num_rows() as u32);
        Rows { data, ids, origins: Rc::new(origins), times: None }
    }

    /// The number of rows.
    pub fn count(&self) -> usize {
        self.ids.len()
    }

    pub(crate) fn timestamp(&self, row: usize) -> i64 {
        self.origins.entries[self.ids.value(row) as usize].timestamp
    }

    pub(crate) fn owned_origin(&self, row: usize) -> Origin<Vec<u8>> {
        self.origins.get(self.ids.value(row)).map(|bytes| bytes.to_vec())
    }

    /// The same rows with other columns.
    pub fn with_columns(&self, columns: Vec<ArrayRef>) -> Result<Rows, ArrowError> {
        Ok(Rows { data: nameless(columns, self.count())?, ..self.clone() })
    }

    /// A range of the rows.
    pub fn slice(&self, range: Range<usize>) -> Rows {
        Rows {
            data: self.data.slice(range.start, range.len()),
            ids: self.ids.slice(range.start, range.len()),
            origins: self.origins.clone(),
            times: self.times.as_ref().map(|it| it.slice(range.start, range.len())),
        }
    }

    /// The rows at these indices.
    pub fn take(&self, indices: Vec<u32>) -> Result<Rows, ArrowError> {
        let ids = UInt32Array::from_iter_values(indices.iter().map(|row| self.ids.value(*row as usize)));
        let indices = UInt32Array::from(indices);
        let select = |column: &ArrayRef| take(column, &indices, None);
        Ok(Rows {
            data: nameless(self.data.columns().iter().map(select).collect::<Result<_, _>>()?, ids.len())?,
            ids,
            origins: self.origins.clone(),
            times: self.times.as_ref().map(select).transpose()?,
        })
    }

    /// The rows for which a condition is true.
    pub fn filter(&self, mask: &BooleanArray) -> Result<Rows, ArrowError> {
        use arrow::array::AsArray as _;
        Ok(Rows {
            data: filter_record_batch(&self.data, mask)?,
            ids: arrow::compute::filter(&self.ids, mask)?.as_primitive().clone(),
            origins: self.origins.clone(),
            times: self.times.as_ref().map(|it| arrow::compute::filter(it, mask)).transpose()?,
        })
    }
}
