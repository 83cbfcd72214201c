//! Converts the rows of a job to records. The columns `_key`, `_value`, `_timestamp` and `_headers` set those parts of the
//! record, and the other columns form its value. Without such a column, a record inherits the key, timestamp and headers of its
//! origin.
use crate::encoding::{self, Encoding};
use crate::layout::{self, Field, Layout};
use crate::{Objects, Outbox, Rows, csv};
use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, ListArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Schema, TimestampMillisecondType};
use arrow::error::ArrowError;
use log::RecordHeader;
use schemas::{Part, SchemaId};
use std::sync::Arc;

/// The format of the values that a job writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SinkFormat {
    /// A JSON object.
    #[default]
    Json,
    /// One line of fields, with this delimiter.
    Csv(u8),
    /// Avro or Protobuf, with a schema ID.
    Framed(schemas::Format),
}

/// How a job's rows become records.
#[derive(Clone, Debug, Default)]
pub struct SinkOptions {
    /// A column that is also the key.
    pub key: Option<String>,
    /// Whether the key of a row's origin takes precedence over the column `_key`.
    pub prefers_origin_key: bool,
    /// Whether a row of a tombstone is written as a tombstone.
    pub keeps_tombstones: bool,
    /// The format of values.
    pub format: SinkFormat,
    /// Whether it is a version 1 job, whose records inherit nothing from the input.
    pub is_legacy: bool,
}

/// Maps columns to the parts of a record.
#[derive(Clone, Debug)]
pub struct Sink {
    key: Option<usize>,
    value: Option<usize>,
    time: Option<usize>,
    headers: Option<usize>,
    fields: Vec<(String, usize)>,
    layout: Layout,
    encoding: Option<Arc<Encoding>>,
    options: SinkOptions,
}

impl Sink {
    /// A sink of these columns.
    pub fn new(schema: &Schema, options: SinkOptions) -> Result<Sink, String> {
        let place = |name: &str| schema.index_of(name).ok();
        let columns = || schema.fields().iter().enumerate();
        if let Some((_, twice)) =
            columns().find(|(at, it)| place(it.name()) != Some(*at) && it.name() != layout::REST)
        {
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
        let named = options
            .key
            .as_ref()
            .map(|name| place(name).ok_or_else(|| format!("the key {name} is not a selected column")));
        let key = named.transpose()?.or(place(layout::KEY).filter(|_| !options.prefers_origin_key));
        let is_binary = |at: Option<usize>| at.is_some_and(|at| is_bytes(schema.field(at).data_type()));
        let format = match (value, options.format) {
            (None, SinkFormat::Json) => layout::Format::Json,
            (None, SinkFormat::Csv(delimiter)) => layout::Format::Csv(delimiter),
            (None, SinkFormat::Framed(format)) => {
                layout::Format::Framed { name: format.name().to_lowercase(), declared: None }
            }
            (Some(_), SinkFormat::Framed(_)) => {
                return Err("_value has no schema; select fields instead".to_owned());
            }
            _ if is_binary(value) => layout::Format::Bytes,
            _ => layout::Format::Text,
        };
        let mut visible: Vec<_> = fields
            .iter()
            .filter(|(_, it)| !it.name().contains(layout::REST))
            .map(|(_, it)| Field::of(it))
            .collect();
        let inferred = visible.len() < fields.len();
        if inferred && options.format != SinkFormat::Json {
            return Err(
                "CSV, Avro and Protobuf output needs fixed columns; list them instead of *".to_owned()
            );
        }
        let mut encoding = None;
        if let SinkFormat::Framed(format) = options.format {
            visible = visible.iter().map(encoding::stored).collect();
            encoding = Some(Arc::new(Encoding::new(format, &visible)?));
        }
        let layout = Layout { binary_keys: is_binary(key), inferred, ..Layout::new(format, visible) };
        let fields = fields.into_iter().map(|(at, it)| (it.name().clone(), at)).collect();
        Ok(Sink { key, value, time: place(layout::TIMESTAMP), headers, fields, layout, encoding, options })
    }

    /// The layout for reading its records back.
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// The schema of its values, which the caller has to register.
    pub fn encoding(&self) -> Option<&Encoding> {
        self.encoding.as_deref()
    }

    /// Whether the key comes from a column.
    pub fn has_key(&self) -> bool {
        self.key.is_some()
    }

    /// Writes rows that come from `partition` to an outbox. `schema_id` is that of [`Sink::encoding`]. Returns the rows that cannot be
    /// written, with the reasons.
    pub fn write(
        &self,
        rows: &Rows,
        partition: i32,
        now: i64,
        schema_id: Option<SchemaId>,
        outbox: &mut Outbox,
    ) -> Result<Vec<(usize, String)>, ArrowError> {
        let (data, options) = (&rows.data, &self.options);
        let blobs = |at: Option<usize>| at.map(|at| bytes_of(data.column(at))).transpose();
        let (keys, values) = (blobs(self.key)?, blobs(self.value)?);
        let times = self.time.map(|at| times_of(data.column(at))).transpose()?;
        let times = times.as_ref().map(|times| times.as_primitive::<TimestampMillisecondType>());
        let headers = self.headers.map(|at| data.column(at).as_list::<i32>());
        let columns = self.fields.iter().map(|(_, at)| match options.format {
            SinkFormat::Framed(format) => encoding::conform(data.column(*at), format),
            _ => Ok(data.column(*at).clone()),
        });
        let columns: Vec<ArrayRef> = columns.collect::<Result<_, _>>()?;
        let mut objects = Objects::new(self.fields.iter().map(|it| &it.0).zip(&columns), options.is_legacy)?;
        let (mut buffer, mut failures) = (Vec::new(), Vec::new());
        for (row, id) in rows.ids.values().iter().enumerate() {
            let mut origin = rows.origins.get(*id);
            if options.is_legacy {
                (origin.timestamp, origin.key) =
                    (now, origin.key.filter(|_| rows.origins.offsets.is_empty()));
                origin.headers.clear();
            }
            let key = keys.as_ref().map_or(origin.key, |keys| blob_at(keys, row));
            let value = match &values {
                _ if origin.is_tombstone && options.keeps_tombstones => None,
                Some(values) => blob_at(values, row),
                None => {
                    buffer.clear();
                    match options.format {
                        SinkFormat::Csv(delimiter) => csv::write(objects.texts(row), delimiter, &mut buffer),
                        _ => objects.write(row, &mut buffer),
                    }
                    if let Some((encoding, id)) = self.encoding.as_ref().zip(schema_id) {
                        match encoding.schema.encode(&String::from_utf8_lossy(&buffer), None) {
                            Ok(encoded) => buffer = id.frame(&encoded.payload),
                            Err(error) => {
                                failures.push((row, format!("it does not match the output schema: {error}")));
                                continue;
                            }
                        }
                    }
                    Some(&buffer[..])
                }
            };
            if value.is_none() && key.is_none() && origin.key.is_some() {
                crate::warnings::warn("tombstone", "", || {
                    "tombstones are dropped because their output key is NULL".to_owned()
                });
                continue;
            }
            let time = match times.filter(|times| times.is_valid(row)) {
                Some(times) => times.value(row),
                None if self
                    .time
                    .is_some_and(|at| data.column(at).logical_nulls().is_none_or(|it| it.is_valid(row))) =>
                {
                    failures.push((row, "its _timestamp column is not a time".to_owned()));
                    continue;
                }
                None => origin.timestamp,
            };
            let mut headers = headers.map_or_else(|| origin.record_headers(), |all| headers_at(all, row));
            // A schema ID in a header does not apply to a key or value that was re-encoded.
            let is_stale = |name: &[u8]| {
                (values.is_none() && name == Part::Value.header().as_bytes())
                    || (keys.is_some() && name == Part::Key.header().as_bytes())
            };
            headers.retain(|it| options.is_legacy || !is_stale(it.key));
            if let Err(reason) = outbox.put(partition, time, key, value, &headers) {
                failures.push((row, reason));
            }
        }
        Ok(failures)
    }
}

fn is_bytes(data_type: &DataType) -> bool {
    data_type.is_binary() && *data_type != crate::variant::JSON
}

/// Invalid times become NULL.
fn times_of(column: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    match column.data_type() {
        DataType::LargeBinary => {
            Ok(crate::variant::to_column(column, layout::TIMESTAMP, &layout::Kind::Timestamp)?.0)
        }
        _ => cast(column, &layout::Kind::Timestamp.data_type()),
    }
}

/// Bytes as they are, nested values as JSON, and anything else as text.
fn bytes_of(column: &ArrayRef) -> Result<BinaryArray, ArrowError> {
    if matches!(column.data_type(), DataType::LargeBinary | DataType::Struct(_) | DataType::Map(..)) {
        let mut objects = Objects::new([(&String::new(), column)].into_iter(), false)?;
        return Ok((0..column.len()).map(|row| objects.texts(row).pop().flatten()).collect());
    }
    let blobs = if is_bytes(column.data_type()) { column.clone() } else { cast(column, &DataType::Utf8)? };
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
