//! Results as CSV and Parquet files.
//!
//! Invariants: a spreadsheet never takes a text cell of CSV for a formula. Parquet has the exact values, and a file whose query
//! failed has no footer, so no program reads it.
use crate::output::Encoder;
use anyhow::{Result, ensure};
use commands::printable;
use datafusion::arrow::array::{Array as _, ArrayRef, RecordBatch, StringArray};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use parquet::arrow::ArrowWriter;
use parquet::basic::Compression;
use parquet::file::properties::WriterProperties;
use rows::Objects;
use serde_json::Value;
use std::io::{self, IsTerminal as _};
use std::sync::Arc;

/// The encoded size at which a row group of Parquet is written.
const ROW_GROUP_BYTES: usize = 32 << 20;

/// RFC 4180 with a header line. Text is always quoted, so an empty field is NULL.
pub(crate) struct Csv {
    is_terminal: bool,
}

impl Csv {
    pub(crate) fn new() -> Csv {
        Csv { is_terminal: io::stdout().is_terminal() }
    }

    fn text(&self, text: &str) -> String {
        // A spreadsheet shows the apostrophe, or takes it as the mark of text.
        let is_formula =
            text.starts_with(['\t', '\r', '\n']) || text.trim_start().starts_with(['=', '+', '-', '@']);
        let text = if self.is_terminal { printable(text.as_bytes(), &[]) } else { text.into() };
        format!("\"{}{}\"", if is_formula { "'" } else { "" }, text.replace('"', "\"\""))
    }
}

fn push_line(fields: &[String], out: &mut Vec<u8>) {
    out.extend(fields.join(",").bytes());
    out.push(b'\n');
}

impl Encoder for Csv {
    fn begin(&mut self, columns: &[(String, DataType)], out: &mut Vec<u8>) -> Result<()> {
        push_line(&columns.iter().map(|(name, _)| self.text(name)).collect::<Vec<_>>(), out);
        Ok(())
    }

    fn rows(&mut self, rows: &RecordBatch, out: &mut Vec<u8>) -> Result<()> {
        let name = String::new();
        let mut objects = Objects::new(rows.columns().iter().map(|it| (&name, it)), false)?;
        for row in 0..rows.num_rows() {
            let fields = rows.columns().iter().enumerate().map(|(at, column)| {
                let Some(json) = objects.value(row, at) else { return String::new() };
                let data_type = column.data_type();
                match json.as_bytes().first() {
                    // NaN, the infinities and times.
                    Some(b'"')
                        if data_type.is_floating()
                            || matches!(data_type, DataType::Timestamp(..) | DataType::Date32) =>
                    {
                        json.trim_matches('"').to_owned()
                    }
                    Some(b'"') => self.text(serde_json::from_str::<String>(&json).as_ref().unwrap_or(&json)),
                    Some(b'[' | b'{') => self.text(&json),
                    _ => json,
                }
            });
            push_line(&fields.collect::<Vec<_>>(), out);
        }
        Ok(())
    }
}

/// One Parquet file, compressed with Snappy.
pub(crate) struct Parquet(Option<(SchemaRef, ArrowWriter<Vec<u8>>)>);

impl Parquet {
    pub(crate) fn new() -> Result<Parquet> {
        ensure!(!io::stdout().is_terminal(), "Parquet is binary; redirect the output to a file");
        Ok(Parquet(None))
    }
}

/// Whether Parquet has a type. The others are written as JSON text, or as plain text if they are intervals.
fn is_native(data_type: &DataType) -> bool {
    match data_type {
        DataType::List(item) | DataType::LargeList(item) | DataType::Map(item, _) => {
            is_native(item.data_type())
        }
        DataType::Struct(fields) => !fields.is_empty() && fields.iter().all(|it| is_native(it.data_type())),
        DataType::Interval(_) | DataType::Duration(_) | DataType::Union(..) | DataType::Null => false,
        other => *other != rows::variant::JSON,
    }
}

fn as_text(column: &ArrayRef) -> Result<ArrayRef> {
    let mut objects = Objects::new([(&String::new(), column)].into_iter(), false)?;
    let texts = (0..column.len()).map(|row| match column.data_type() {
        DataType::Null => None,
        DataType::Interval(_) | DataType::Duration(_) => objects.texts(row).pop().flatten(),
        _ => objects.value(row, 0),
    });
    Ok(Arc::new(texts.collect::<StringArray>()))
}

impl Encoder for Parquet {
    fn begin(&mut self, columns: &[(String, DataType)], _: &mut Vec<u8>) -> Result<()> {
        let field = |(name, own): &(String, DataType)| {
            Field::new(name, if is_native(own) { own.clone() } else { DataType::Utf8 }, true)
        };
        let schema = Arc::new(Schema::new(columns.iter().map(field).collect::<Vec<_>>()));
        let properties = WriterProperties::builder()
            .set_compression(Compression::SNAPPY)
            .set_max_row_group_bytes(Some(ROW_GROUP_BYTES));
        self.0 = Some((schema.clone(), ArrowWriter::try_new(Vec::new(), schema, Some(properties.build()))?));
        Ok(())
    }

    fn rows(&mut self, rows: &RecordBatch, out: &mut Vec<u8>) -> Result<()> {
        let Some((schema, writer)) = &mut self.0 else { return Ok(()) };
        let columns = rows
            .columns()
            .iter()
            .map(|it| if is_native(it.data_type()) { Ok(it.clone()) } else { as_text(it) });
        writer.write(&RecordBatch::try_new(schema.clone(), columns.collect::<Result<_>>()?)?)?;
        // The writer counts its offsets itself.
        out.append(writer.inner_mut());
        Ok(())
    }

    fn end(&mut self, _: &Value, out: &mut Vec<u8>) -> Result<()> {
        if let Some((_, writer)) = self.0.take() {
            out.append(&mut writer.into_inner()?);
        }
        Ok(())
    }
}
