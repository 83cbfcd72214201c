//! Decodes record batches into rows.
//!
//! Invariants: each record within the offset range is one row. Only the requested columns are decoded, so only they can make a
//! record invalid. The value of a column doesn't depend on which other columns were requested.
use crate::column::Column;
use crate::layout::{self, Field, Format, KeyFormat, Layout};
use crate::{Origin, Origins, Schemas, csv, framed, json};
use arrow::array::{
    ArrayRef, BinaryBuilder, Int64Array, ListArray, RecordBatch, RecordBatchOptions, StringBuilder,
    StructArray, TimestampMillisecondArray,
};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{self, SchemaRef};
use arrow::error::ArrowError;
use log::{Batch, RecordView, Scratch};
use schemas::{Part, Schema, SchemaId, Style};
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

/// Why nothing was decoded.
#[derive(Debug)]
pub enum Halt {
    /// The schema with this id is needed first.
    Schema(Part, SchemaId),
    /// A batch is corrupt.
    Damaged(String),
}

impl From<ArrowError> for Halt {
    fn from(error: ArrowError) -> Halt {
        Halt::Damaged(error.to_string())
    }
}

/// A record that doesn't match the layout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    pub row: usize,
    /// What is wrong with it.
    pub reason: String,
    /// The indices of the columns that are NULL as a result.
    pub columns: Vec<usize>,
    /// How much of the record is invalid.
    pub scope: Scope,
}

/// How much of a record is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The key or some fields do not match their types.
    Columns,
    /// The value is not in the expected format, so it has no fields.
    Value,
    /// The value is empty or only white space.
    Blank,
}

/// Rows of one partition.
#[derive(Debug)]
pub struct Decoded {
    pub rows: RecordBatch,
    /// The offset of each, and its other attributes if the decoder keeps them.
    pub origins: Origins,
    /// The rows in which a value is NULL because it didn't match its type, in order.
    pub faults: Vec<Fault>,
}

/// Decodes a subset of the columns of a layout.
#[derive(Debug)]
pub struct Decoder {
    layout: Layout,
    schema: SchemaRef,
    /// The requested fields: their names, and their indexes in the layout.
    names: Vec<String>,
    places: Vec<usize>,
    declared: Option<Schema>,
    /// The index of the hidden column for unknown fields in `names`.
    rest: Option<usize>,
    keeps_origins: bool,
}

/// The column builders.
struct Rows {
    origins: Origins,
    times: Vec<i64>,
    keys: Option<Blobs>,
    typed_keys: Option<Column>,
    values: Option<Blobs>,
    headers: Option<Headers>,
    fields: Vec<Column>,
    faults: Vec<Fault>,
}

impl Decoder {
    /// A decoder of these columns of [`Layout::schema`], each once.
    pub fn new(layout: &Layout, columns: &[usize]) -> Result<Decoder, ArrowError> {
        let schema = Arc::new(layout.schema().project(columns)?);
        let is_wanted = |(_, field): &(usize, &Field)| schema.column_with_name(&field.name).is_some();
        let wanted = layout.fields.iter().enumerate().filter(is_wanted);
        let (places, names): (_, Vec<_>) = wanted.map(|(place, field)| (place, field.name.clone())).unzip();
        let declared = match &layout.format {
            Format::Avro(Some(text)) | Format::Framed { declared: Some(text), .. } => Some(
                Schema::parse(schemas::Format::Avro, text, &[])
                    .map_err(|it| ArrowError::SchemaError(it.to_string()))?,
            ),
            _ => None,
        };
        let rest = names.iter().position(|name| name == layout::REST);
        Ok(Decoder { layout: layout.clone(), schema, names, places, declared, rest, keeps_origins: false })
    }

    /// Also keeps the timestamp, key and headers of each record.
    pub fn with_origins(self) -> Decoder {
        Decoder { keeps_origins: true, ..self }
    }

    /// The indices of the columns that come from fields of the value.
    pub fn field_columns(&self) -> Vec<usize> {
        self.names.iter().filter_map(|name| self.schema.index_of(name).ok()).collect()
    }

    /// The output columns.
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
        // The user did not choose an inferred type, so values must not be rounded to fit it.
        let column = |column: Column| if self.layout.inferred { column.without_rounding() } else { column };
        let mut rows = Rows {
            origins: Origins::default(),
            times: Vec::new(),
            keys: (has(layout::KEY) && self.layout.key.is_none())
                .then(|| Blobs::new(self.layout.binary_keys)),
            typed_keys: self
                .layout
                .key
                .as_ref()
                .filter(|_| has(layout::KEY))
                .map(|it| column(Column::new(layout::KEY, it.kind()))),
            values: has(layout::VALUE).then(|| Blobs::new(self.layout.has_binary_values())),
            headers: has(layout::HEADERS).then(Headers::default),
            fields: self.places.iter().map(|place| column(Column::of(&self.layout.fields[*place]))).collect(),
            faults: Vec::new(),
        };
        let mut reader = framed::Reader::new(&self.layout, self.declared.as_ref(), schemas);
        each_record(batches, offsets, |record| self.add(&mut rows, record, &mut reader))?;
        Ok(self.finish(partition, rows)?)
    }

    fn add(
        &self,
        rows: &mut Rows,
        record: &RecordView<'_>,
        reader: &mut framed::Reader<'_>,
    ) -> Result<(), Halt> {
        let fields = &mut rows.fields[..];
        let mut fault = match (record.value.filter(|_| !fields.is_empty()), &self.layout.format) {
            (Some(value), Format::Json) => self.push_json(fields, value),
            (Some(value), Format::Csv(delimiter)) => self.push_csv(fields, value, *delimiter),
            (Some(value), format @ (Format::Avro(_) | Format::Framed { .. })) => {
                let style = if matches!(format, Format::Avro(_)) { Style::Columns } else { Style::Exact };
                match reader.decode(record, Part::Value, style)? {
                    Ok(()) => self.push_json(fields, &reader.json),
                    Err(reason) => self.push_invalid(fields, value, reason),
                }
            }
            _ => {
                fields.iter_mut().for_each(Column::push_null);
                None
            }
        };
        if rows.keys.as_mut().is_some_and(|keys| !keys.push(record.key)) {
            self.add_fault(
                &mut fault,
                layout::KEY,
                "its key is not UTF-8 text; declare its key_format".to_owned(),
            );
        }
        if let (Some(keys), Some(format)) = (&mut rows.typed_keys, &self.layout.key)
            && !push_key(keys, format, record, reader)?
        {
            self.add_fault(
                &mut fault,
                layout::KEY,
                format!("its key is not of type {}; check key_format", format.kind()),
            );
        }
        if rows.values.as_mut().is_some_and(|values| !values.push(record.value)) {
            self.add_fault(
                &mut fault,
                layout::VALUE,
                "its value is not UTF-8 text; declare format = 'bytes'".to_owned(),
            );
        }
        if let Some(headers) = &mut rows.headers {
            headers.push(record);
        }
        if let Some(fault) = fault {
            rows.faults.push(Fault { row: rows.times.len(), ..fault });
        }
        if self.keeps_origins {
            rows.origins.push(&Origin::of(record));
        }
        rows.origins.offsets.push(record.offset);
        rows.times.push(record.timestamp);
        Ok(())
    }

    #[cold]
    fn add_fault(&self, fault: &mut Option<Fault>, column: &str, reason: String) {
        let fault = fault.get_or_insert(Fault { row: 0, reason, columns: Vec::new(), scope: Scope::Columns });
        fault.columns.extend(self.schema.index_of(column));
    }

    #[cold]
    fn push_invalid(&self, columns: &mut [Column], value: &[u8], reason: String) -> Option<Fault> {
        columns.iter_mut().for_each(Column::push_null);
        let scope = if value.trim_ascii().is_empty() { Scope::Blank } else { Scope::Value };
        Some(Fault { row: 0, reason, columns: self.field_columns(), scope })
    }

    fn push_json(&self, columns: &mut [Column], value: &[u8]) -> Option<Fault> {
        let text = json::without_bom(str::from_utf8(value).unwrap_or_default());
        let rest = self.rest.and_then(|_| self.unknown_fields(text));
        // Most queries read few fields, whose slots need no allocation.
        let (mut few, mut many) = ([None; 16], Vec::new());
        let slots = few.get_mut(..columns.len()).unwrap_or_else(|| {
            many.resize(columns.len(), None);
            &mut many
        });
        if !json::fields(text, &self.names, slots) {
            return match json::replace_non_finite(text, |token| format!("\"{token}\"")) {
                Some(repaired) => self.push_json(columns, repaired.as_bytes()),
                None => self.push_invalid(columns, value, "its value is not a JSON object".to_owned()),
            };
        }
        if let Some(index) = self.rest {
            slots[index] = rest.as_deref();
        }
        self.push_each(columns, |at, column| column.push_json(slots[at]))
    }

    /// The members that have no column, as an object.
    fn unknown_fields(&self, text: &str) -> Option<String> {
        let unknown = json::members_except(text, |name| {
            self.layout.fields.iter().any(|it| it.name.as_bytes() == name)
        })?;
        let members: Vec<_> =
            unknown.into_iter().map(|(name, it)| format!("{}:{it}", serde_json::Value::from(name))).collect();
        (!members.is_empty()).then(|| format!("{{{}}}", members.join(",")))
    }

    fn push_csv(&self, columns: &mut [Column], value: &[u8], delimiter: u8) -> Option<Fault> {
        let count = self.layout.fields.len();
        match str::from_utf8(value).ok().and_then(|line| csv::split(json::without_bom(line), delimiter)) {
            Some(texts) if texts.len() == count => {
                self.push_each(columns, |at, column| column.push_text(texts[self.places[at]].as_deref()))
            }
            _ => {
                self.push_invalid(columns, value, format!("its value is not a CSV line with {count} fields"))
            }
        }
    }

    fn push_each(&self, columns: &mut [Column], push: impl Fn(usize, &mut Column) -> bool) -> Option<Fault> {
        let mut fault = None;
        for (at, column) in columns.iter_mut().enumerate() {
            if !push(at, column) {
                let Field { name, kind, .. } = &self.layout.fields[self.places[at]];
                let advice = if self.layout.inferred {
                    " (inferred; declare another type with CREATE STREAM)"
                } else {
                    ""
                };
                self.add_fault(&mut fault, name, format!("its field {name} is not of type {kind}{advice}"));
            }
        }
        fault
    }

    fn finish(&self, partition: i32, rows: Rows) -> Result<Decoded, ArrowError> {
        let Rows { origins, times, keys, typed_keys, values, headers, fields, faults } = rows;
        let offsets = &origins.offsets;
        let mut made: HashMap<&str, ArrayRef> = HashMap::new();
        made.insert(layout::PARTITION, Arc::new(Int64Array::from_value(partition.into(), offsets.len())));
        made.insert(layout::OFFSET, Arc::new(Int64Array::from(offsets.clone())));
        made.insert(layout::TIMESTAMP, Arc::new(TimestampMillisecondArray::from(times)));
        made.extend(keys.map(|keys| (layout::KEY, keys.finish())));
        made.extend(typed_keys.map(Column::finish).transpose()?.map(|keys| (layout::KEY, keys)));
        made.extend(values.map(|values| (layout::VALUE, values.finish())));
        made.extend(headers.map(Headers::finish).transpose()?.map(|headers| (layout::HEADERS, headers)));
        for (name, column) in self.names.iter().zip(fields) {
            made.insert(name, column.finish()?);
        }
        let columns = self.schema.fields().iter().filter_map(|field| made.remove(&**field.name())).collect();
        let options = RecordBatchOptions::new().with_row_count(Some(offsets.len()));
        Ok(Decoded {
            rows: RecordBatch::try_new_with_options(self.schema.clone(), columns, &options)?,
            origins,
            faults,
        })
    }
}

/// Visits the records of the batches that are within `offsets`.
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

/// Adds a typed key. Returns false if it is invalid.
fn push_key(
    column: &mut Column,
    format: &KeyFormat,
    record: &RecordView<'_>,
    reader: &mut framed::Reader<'_>,
) -> Result<bool, Halt> {
    let Some(key) = record.key else { return Ok(column.push_text(None)) };
    let bits = || key.iter().fold(i64::from(key[0] as i8), |bits, byte| bits << 8 | i64::from(*byte));
    let text = match (format, key.len()) {
        (KeyFormat::Integer, 2 | 4 | 8) => Some(bits().to_string()),
        (KeyFormat::Double, 4) => Some(f32::from_bits(bits() as u32).to_string()),
        (KeyFormat::Double, 8) => Some(f64::from_bits(bits() as u64).to_string()),
        (KeyFormat::Json(_), _) => {
            str::from_utf8(key).ok().filter(|it| json::is_valid(it)).map(|it| it.trim().to_owned())
        }
        (KeyFormat::Registry(_), _) => reader
            .decode(record, Part::Key, Style::Exact)?
            .ok()
            .map(|()| String::from_utf8_lossy(&reader.json).into_owned()),
        _ => None,
    };
    Ok(column.push_json(text.as_deref()) && text.is_some())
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

    /// Returns false if the column is text and the value is not valid UTF-8.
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
