//! Makes records of the rows of a job: `_key`, `_value`, `_timestamp` and `_headers` are those of the record, and the other columns are
//! its value as JSON.
use crate::layout::{self, Field, Layout};
use crate::{Objects, Outbox};
use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, ListArray, RecordBatch};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{DataType, Schema, TimestampMillisecondType};
use arrow::error::ArrowError;
use log::RecordHeader;

/// Which column is which part of a record.
#[derive(Clone, Debug)]
pub struct Sink {
    key: Option<usize>,
    value: Option<usize>,
    time: Option<usize>,
    headers: Option<usize>,
    fields: Vec<(String, usize)>,
    layout: Layout,
}

impl Sink {
    /// A sink of these columns. `key` names one that is the key, too.
    ///
    /// # Errors
    /// They make no record.
    pub fn new(schema: &Schema, key: Option<&str>) -> Result<Sink, String> {
        let place = |name: &str| schema.index_of(name).ok();
        let columns = || schema.fields().iter().enumerate();
        if let Some((_, twice)) = columns().find(|(at, it)| place(it.name()) != Some(*at)) {
            return Err(format!("two columns have the name {}; rename one with AS", twice.name()));
        }
        if let Some(name) = [layout::PARTITION, layout::OFFSET].into_iter().find(|name| place(name).is_some())
        {
            return Err(format!("a job cannot set the {name} of its output; rename the column with AS"));
        }
        let fields: Vec<_> = columns().filter(|(_, it)| !layout::OF_RECORD.contains(&&**it.name())).collect();
        let (value, headers) = (place(layout::VALUE), place(layout::HEADERS));
        if let (Some(_), Some((_, field))) = (value, fields.first()) {
            return Err(format!(
                "_value is the entire record value and cannot be combined with {}; rename it with AS",
                field.name()
            ));
        }
        if headers.is_some_and(|at| *schema.field(at).data_type() != Layout::headers_type()) {
            return Err("_headers must be the headers of a record".to_owned());
        }
        let named =
            key.map(|name| place(name).ok_or_else(|| format!("the key {name} is not a selected column")));
        let key = named.transpose()?.or(place(layout::KEY));
        let is_binary = |at: Option<usize>| at.is_some_and(|at| schema.field(at).data_type().is_binary());
        let format = match value {
            None => layout::Format::Json,
            Some(_) if is_binary(value) => layout::Format::Bytes,
            Some(_) => layout::Format::Text,
        };
        let layout = Layout {
            format,
            fields: fields.iter().map(|(_, it)| Field::of(it)).collect(),
            binary_keys: is_binary(key),
        };
        let fields = fields.into_iter().map(|(at, it)| (it.name().clone(), at)).collect();
        Ok(Sink { key, value, time: place(layout::TIMESTAMP), headers, fields, layout })
    }

    /// How its records are read again.
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Whether its records have keys.
    pub fn has_key(&self) -> bool {
        self.key.is_some()
    }

    /// Puts rows from the partition `origin` into an outbox. `keys` count before a column; the time is `now` unless a column has one.
    ///
    /// # Errors
    /// A column can't be what it is to be.
    pub fn write(
        &self,
        rows: &RecordBatch,
        keys: Option<&BinaryArray>,
        origin: i32,
        now: i64,
        outbox: &mut Outbox,
    ) -> Result<(), ArrowError> {
        let blobs = |at: Option<usize>| at.map(|at| bytes_of(rows.column(at))).transpose();
        let (own_keys, values) = (blobs(self.key)?, blobs(self.value)?);
        let keys = keys.or(own_keys.as_ref());
        let times =
            self.time.map(|at| cast(rows.column(at), &layout::Kind::Timestamp.data_type())).transpose()?;
        let times = times.as_ref().map(|times| times.as_primitive::<TimestampMillisecondType>());
        let headers = self.headers.map(|at| rows.column(at).as_list::<i32>());
        let mut objects = Objects::new(self.fields.iter().map(|(name, at)| (name, rows.column(*at))))?;
        let mut json = Vec::new();
        for row in 0..rows.num_rows() {
            let value = match &values {
                Some(values) => blob_at(values, row),
                None => {
                    json.clear();
                    objects.write(row, &mut json);
                    Some(&json[..])
                }
            };
            let time = times.filter(|times| times.is_valid(row)).map_or(now, |times| times.value(row));
            let headers = headers.map(|all| headers_at(all, row)).unwrap_or_default();
            outbox
                .put(origin, time, keys.and_then(|keys| blob_at(keys, row)), value, &headers)
                .map_err(ArrowError::ComputeError)?;
        }
        Ok(())
    }
}

fn cast(array: &dyn Array, to: &DataType) -> Result<ArrayRef, ArrowError> {
    cast_with_options(array, to, &CastOptions { safe: false, ..CastOptions::default() })
}

/// Bytes as they are, and anything else as text.
fn bytes_of(column: &ArrayRef) -> Result<BinaryArray, ArrowError> {
    let blobs = if column.data_type().is_binary() { column.clone() } else { cast(column, &DataType::Utf8)? };
    Ok(cast(&blobs, &DataType::Binary)?.as_binary().clone())
}

fn blob_at(blobs: &BinaryArray, row: usize) -> Option<&[u8]> {
    blobs.is_valid(row).then(|| blobs.value(row))
}

fn headers_at(all: &ListArray, row: usize) -> Vec<RecordHeader<'_>> {
    let (parts, bounds) = (all.values().as_struct(), all.value_offsets());
    let (names, texts) = (parts.column(0).as_string::<i32>(), parts.column(1).as_string::<i32>());
    let header = |at: usize| RecordHeader {
        key: names.value(at).as_bytes(),
        value: texts
            .is_valid(at)
            .then(|| texts.value(at).as_bytes())
            .or(blob_at(parts.column(2).as_binary(), at)),
    };
    (bounds[row] as usize..bounds[row + 1] as usize).filter(|_| all.is_valid(row)).map(header).collect()
}
