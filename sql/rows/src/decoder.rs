//! Makes rows of record batches.
//!
//! Invariants: each record within the offsets is one row; only the columns that were asked for are looked at, so a record is bad only for
//! those; the value of a column doesn't depend on which others were asked for.
use crate::column::Column;
use crate::layout::{self, Field, Format, Layout};
use crate::{avro, csv, json};
use arrow::array::{
    ArrayRef, BinaryBuilder, Int64Array, ListArray, RecordBatch, RecordBatchOptions, StringBuilder,
    StructArray, TimestampMillisecondArray,
};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{self, SchemaRef};
use arrow::error::ArrowError;
use log::{Batch, RecordView, Scratch};
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

/// Avro's schemas by their ids, or why one can't be had.
pub type Schemas = HashMap<u32, Result<avro::Schema, String>>;

/// Why nothing was decoded.
#[derive(Debug)]
pub enum Halt {
    /// The schema with this id is needed first.
    Schema(u32),
    /// A batch can't be read.
    Damaged(String),
}

impl From<ArrowError> for Halt {
    fn from(error: ArrowError) -> Halt {
        Halt::Damaged(error.to_string())
    }
}

/// A record that doesn't fit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// Its row.
    pub row: usize,
    /// What is wrong with it.
    pub reason: String,
}

/// Rows of one partition.
#[derive(Debug)]
pub struct Decoded {
    /// The rows.
    pub rows: RecordBatch,
    /// The offset of each.
    pub offsets: Vec<i64>,
    /// Those in which something is NULL because it didn't fit, in order.
    pub faults: Vec<Fault>,
}

/// Makes some of the columns of a layout.
#[derive(Debug)]
pub struct Decoder {
    layout: Layout,
    schema: SchemaRef,
    /// The wanted fields: their names, and their places in the layout.
    names: Vec<String>,
    places: Vec<usize>,
    declared: Option<avro::Schema>,
}

/// The columns while they grow.
struct Rows {
    offsets: Vec<i64>,
    times: Vec<i64>,
    keys: Option<Blobs>,
    values: Option<Blobs>,
    headers: Option<Headers>,
    fields: Vec<Column>,
    faults: Vec<Fault>,
}

impl Decoder {
    /// A decoder of these columns of [`Layout::schema`], each once.
    ///
    /// # Errors
    /// There is no such column, or the layout has an Avro schema that is none.
    pub fn new(layout: &Layout, columns: &[usize]) -> Result<Decoder, ArrowError> {
        let schema = Arc::new(layout.schema().project(columns)?);
        let is_wanted = |(_, field): &(usize, &Field)| schema.column_with_name(&field.name).is_some();
        let wanted = layout.fields.iter().enumerate().filter(is_wanted);
        let (places, names) = wanted.map(|(place, field)| (place, field.name.clone())).unzip();
        let declared = match &layout.format {
            Format::Avro(Some(text)) => Some(avro::Schema::parse(text).map_err(ArrowError::SchemaError)?),
            _ => None,
        };
        Ok(Decoder { layout: layout.clone(), schema, names, places, declared })
    }

    /// The columns that it makes.
    pub fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    /// The rows of the records within `offsets`.
    ///
    /// # Errors
    /// See [`Halt`].
    pub fn decode(
        &self,
        partition: i32,
        batches: &[Batch],
        offsets: &Range<i64>,
        schemas: &Schemas,
    ) -> Result<Decoded, Halt> {
        let has = |name| self.schema.column_with_name(name).is_some();
        let mut rows = Rows {
            offsets: Vec::new(),
            times: Vec::new(),
            keys: has(layout::KEY).then(|| Blobs::new(self.layout.binary_keys)),
            values: has(layout::VALUE).then(|| Blobs::new(self.layout.has_binary_values())),
            headers: has(layout::HEADERS).then(Headers::default),
            fields: self.places.iter().map(|place| Column::new(&self.layout.fields[*place].kind)).collect(),
            faults: Vec::new(),
        };
        let mut json = Vec::new();
        each_record(batches, offsets, |record| self.add(&mut rows, record, schemas, &mut json))?;
        Ok(self.finish(partition, rows)?)
    }

    fn add(
        &self,
        rows: &mut Rows,
        record: &RecordView<'_>,
        schemas: &Schemas,
        json: &mut Vec<u8>,
    ) -> Result<(), Halt> {
        let mut reason = None;
        if rows.keys.as_mut().is_some_and(|keys| !keys.push(record.key)) {
            reason = Some("its key is not UTF-8 text; declare key_format = 'bytes'".to_owned());
        }
        if rows.values.as_mut().is_some_and(|values| !values.push(record.value)) {
            reason = Some("its value is not UTF-8 text; declare format = 'bytes'".to_owned());
        }
        if let Some(headers) = &mut rows.headers {
            headers.push(record);
        }
        let fields = &mut rows.fields[..];
        let pushed = match (record.value.filter(|_| !fields.is_empty()), &self.layout.format) {
            (Some(value), Format::Json) => self.push_json(fields, value),
            (Some(value), Format::Csv(delimiter)) => self.push_csv(fields, value, *delimiter),
            (Some(value), Format::Avro(_)) => match self.avro_as_json(value, schemas, json)? {
                Ok(()) => self.push_json(fields, json),
                Err(reason) => nulls(fields, Err(reason)),
            },
            _ => nulls(fields, Ok(())),
        };
        if let Some(reason) = pushed.err().or(reason) {
            rows.faults.push(Fault { row: rows.offsets.len(), reason });
        }
        rows.offsets.push(record.offset);
        rows.times.push(record.timestamp);
        Ok(())
    }

    fn push_json(&self, columns: &mut [Column], value: &[u8]) -> Result<(), String> {
        // Most queries want few fields, whose slots need no allocation.
        let (mut few, mut many) = ([None; 16], Vec::new());
        let slots = few.get_mut(..columns.len()).unwrap_or_else(|| {
            many.resize(columns.len(), None);
            &mut many
        });
        if !str::from_utf8(value).is_ok_and(|text| json::fields(text, &self.names, slots)) {
            return nulls(columns, Err("its value is not a JSON object".to_owned()));
        }
        self.push_each(columns, |at, column| column.push_json(slots[at]))
    }

    fn push_csv(&self, columns: &mut [Column], value: &[u8], delimiter: u8) -> Result<(), String> {
        let count = self.layout.fields.len();
        match str::from_utf8(value).ok().and_then(|line| csv::split(line, delimiter)) {
            Some(texts) if texts.len() == count => {
                self.push_each(columns, |at, column| column.push_text(texts[self.places[at]].as_deref()))
            }
            _ => nulls(columns, Err(format!("its value is not a CSV line with {count} fields"))),
        }
    }

    fn push_each(
        &self,
        columns: &mut [Column],
        push: impl Fn(usize, &mut Column) -> bool,
    ) -> Result<(), String> {
        let mut unfit = None;
        for (at, column) in columns.iter_mut().enumerate() {
            if !push(at, column) {
                unfit = unfit.or(Some(&self.layout.fields[self.places[at]]));
            }
        }
        unfit.map_or(Ok(()), |field| Err(format!("its field {} is not of type {}", field.name, field.kind)))
    }

    /// The inner error is the record's fault.
    fn avro_as_json(
        &self,
        value: &[u8],
        schemas: &Schemas,
        json: &mut Vec<u8>,
    ) -> Result<Result<(), String>, Halt> {
        let Some((id, datum)) = avro::unframed(value) else {
            return Ok(Err("its value does not start with a zero byte and an Avro schema ID".to_owned()));
        };
        let schema = match &self.declared {
            Some(schema) => Ok(schema),
            None => schemas.get(&id).ok_or(Halt::Schema(id))?.as_ref(),
        };
        Ok(schema.map_err(Clone::clone).and_then(|schema| {
            schema
                .write_json(datum, json)
                .ok_or_else(|| format!("its value does not match the Avro schema {id}"))
        }))
    }

    fn finish(&self, partition: i32, rows: Rows) -> Result<Decoded, ArrowError> {
        let Rows { offsets, times, keys, values, headers, fields, faults } = rows;
        let mut made: HashMap<&str, ArrayRef> = HashMap::new();
        made.insert(layout::PARTITION, Arc::new(Int64Array::from_value(partition.into(), offsets.len())));
        made.insert(layout::OFFSET, Arc::new(Int64Array::from(offsets.clone())));
        made.insert(layout::TIMESTAMP, Arc::new(TimestampMillisecondArray::from(times)));
        made.extend(keys.map(|keys| (layout::KEY, keys.finish())));
        made.extend(values.map(|values| (layout::VALUE, values.finish())));
        made.extend(headers.map(Headers::finish).transpose()?.map(|headers| (layout::HEADERS, headers)));
        for (name, column) in self.names.iter().zip(fields) {
            made.insert(name, column.finish()?);
        }
        let columns = self.schema.fields().iter().filter_map(|field| made.remove(&**field.name())).collect();
        let options = RecordBatchOptions::new().with_row_count(Some(offsets.len()));
        Ok(Decoded {
            rows: RecordBatch::try_new_with_options(self.schema.clone(), columns, &options)?,
            offsets,
            faults,
        })
    }
}

/// Visits the records of the batches that lie within `offsets`.
pub(crate) fn each_record(
    batches: &[Batch],
    offsets: &Range<i64>,
    mut visit: impl FnMut(&RecordView<'_>) -> Result<(), Halt>,
) -> Result<(), Halt> {
    let mut scratch = Scratch::new();
    for batch in batches {
        let base = batch.header().base_offset;
        let damaged = |fault| Halt::Damaged(format!("the batch at offset {base} cannot be read: {fault}"));
        for record in batch.records(&mut scratch).map_err(damaged)? {
            let record = record.map_err(damaged)?;
            if offsets.contains(&record.offset) {
                visit(&record)?;
            }
        }
    }
    Ok(())
}

fn nulls(columns: &mut [Column], outcome: Result<(), String>) -> Result<(), String> {
    columns.iter_mut().for_each(Column::push_null);
    outcome
}

/// Keys or whole values.
enum Blobs {
    Text(StringBuilder),
    Bytes(BinaryBuilder),
}

impl Blobs {
    fn new(is_binary: bool) -> Blobs {
        if is_binary { Blobs::Bytes(BinaryBuilder::new()) } else { Blobs::Text(StringBuilder::new()) }
    }

    /// False if it is to be text and is none.
    fn push(&mut self, blob: Option<&[u8]>) -> bool {
        match self {
            Blobs::Bytes(all) => all.append_option(blob),
            Blobs::Text(all) => {
                let text = blob.and_then(|blob| str::from_utf8(blob).ok());
                all.append_option(text);
                return text.is_some() == blob.is_some();
            }
        }
        true
    }

    fn finish(self) -> ArrayRef {
        match self {
            Blobs::Text(mut all) => Arc::new(all.finish()),
            Blobs::Bytes(mut all) => Arc::new(all.finish()),
        }
    }
}

#[derive(Default)]
struct Headers {
    names: StringBuilder,
    texts: StringBuilder,
    bytes: BinaryBuilder,
    counts: Vec<usize>,
}

impl Headers {
    fn push(&mut self, record: &RecordView<'_>) {
        self.counts.push(record.header_count());
        for header in record.headers() {
            let text = header.value.and_then(|value| str::from_utf8(value).ok());
            self.names.append_value(String::from_utf8_lossy(header.key));
            self.texts.append_option(text);
            self.bytes.append_option(header.value.filter(|_| text.is_none()));
        }
    }

    fn finish(mut self) -> Result<ArrayRef, ArrowError> {
        let parts: Vec<ArrayRef> =
            vec![Arc::new(self.names.finish()), Arc::new(self.texts.finish()), Arc::new(self.bytes.finish())];
        let all: ArrayRef = Arc::new(StructArray::try_new(layout::header_fields(), parts, None)?);
        let item = Arc::new(datatypes::Field::new_list_field(all.data_type().clone(), true));
        Ok(Arc::new(ListArray::try_new(item, OffsetBuffer::from_lengths(self.counts), all, None)?))
    }
}
