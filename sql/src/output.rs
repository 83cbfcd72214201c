//! The output of a statement: a human-readable table, one JSON object per row, the events that `POST /sql` forwards, or the
//! format of an [`Encoder`].
//!
//! Invariants: except with events and PostgreSQL's messages, only rows go to standard output. Stored data cannot inject terminal control sequences.
//! Nothing is printed after the end.
use crate::export::{Csv, Parquet};
use anyhow::Result;
use commands::printable;
use datafusion::arrow::array::{ArrayRef, AsArray as _, Int64Array, RecordBatch, StringArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use rows::{Kind, Objects};
use serde_json::{Value, json};
use std::io::{self, IsTerminal as _, Write as _};
use std::sync::Arc;
use unicode_width::UnicodeWidthStr as _;

/// How many rows of a table are buffered for column alignment.
const ALIGNED_MAX: usize = 1000;
/// A longer cell doesn't make its column wider.
const WIDTH_MAX: usize = 80;

/// The form of the output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Form {
    /// Aligned columns
    #[default]
    Table,
    /// An object for each row
    Json,
    /// Comma-separated values with a header line
    Csv,
    /// A Parquet file, with exact types
    Parquet,
    /// The lines of POST /sql: columns, rows, progress and the end
    Events,
}

/// A format that is made from typed columns. Each method appends to `out`.
pub(crate) trait Encoder: Send {
    /// Begins a result with these columns.
    fn begin(&mut self, columns: &[(String, DataType)], out: &mut Vec<u8>) -> Result<()>;

    fn rows(&mut self, rows: &RecordBatch, out: &mut Vec<u8>) -> Result<()>;

    /// Ends a result, or a statement without one. `end` has the fields of the event `end`.
    fn end(&mut self, _end: &Value, _out: &mut Vec<u8>) -> Result<()> {
        Ok(())
    }

    fn fail(&mut self, _error: &anyhow::Error, _out: &mut Vec<u8>) {}
}

/// The names and types of the columns of a result. Columns with the same name are qualified with their tables.
pub(crate) fn columns_of(schema: &DFSchema) -> Vec<(String, DataType)> {
    let is_standalone = |name: &str| schema.fields().iter().filter(|it| it.name() == name).count() == 1;
    let names =
        schema.columns().into_iter().map(|it| if is_standalone(&it.name) { it.name } else { it.flat_name() });
    names.zip(schema.fields().iter().map(|it| it.data_type().clone())).collect()
}

/// The output of one statement.
#[derive(Default)]
pub(crate) struct Output {
    form: Form,
    /// It takes the place of `form`.
    encoder: Option<Box<dyn Encoder>>,
    /// Whether standard error is left to errors, because the encoder reports the end itself.
    is_quiet: bool,
    names: Vec<String>,
    /// How many of the columns are visible.
    column_count: usize,
    waiting: Vec<Vec<String>>,
    widths: Vec<usize>,
    shows_progress: bool,
    has_ended: bool,
}

/// Prints a message to standard error, ignoring write errors.
pub(crate) fn note(text: &str) {
    let _unread = writeln!(io::stderr(), "zoolog: {}", printable(text.as_bytes(), &[]));
}

/// A summary, followed by the warnings of this statement.
pub(crate) fn with_warnings(summary: &str) -> String {
    rows::warnings::all()
        .iter()
        .fold(summary.to_owned(), |text, warning| format!("{text}; warning: {warning}"))
}

impl Output {
    pub(crate) fn new(form: Form) -> Result<Output> {
        let encoder: Option<Box<dyn Encoder>> = match form {
            Form::Csv => Some(Box::new(Csv::new())),
            Form::Parquet => Some(Box::new(Parquet::new()?)),
            Form::Table | Form::Json | Form::Events => None,
        };
        Ok(Output { form, encoder, ..Output::default() })
    }

    /// The output of a protocol that has its own messages for warnings and the end.
    pub(crate) fn of_protocol(encoder: Box<dyn Encoder>) -> Output {
        Output { encoder: Some(encoder), is_quiet: true, ..Output::default() }
    }

    /// Writes what the encoder produces. Returns false if there is none.
    fn encode(&mut self, step: impl FnOnce(&mut dyn Encoder, &mut Vec<u8>) -> Result<()>) -> Result<bool> {
        let (Some(encoder), mut out) = (&mut self.encoder, Vec::new()) else { return Ok(false) };
        if !self.has_ended {
            step(&mut **encoder, &mut out)?;
            self.write(&out)?;
            io::stdout().flush()?;
        }
        Ok(true)
    }

    /// Begins a result.
    pub(crate) fn columns(&mut self, schema: &DFSchema) -> Result<()> {
        self.begin(columns_of(schema))
    }

    pub(crate) fn begin(&mut self, mut columns: Vec<(String, DataType)>) -> Result<()> {
        self.names = columns.iter().map(|(name, _)| name.clone()).collect();
        columns.retain(|(name, _)| !name.contains(rows::REST));
        if self.encode(|encoder, out| encoder.begin(&columns, out))? {
            return Ok(());
        }
        self.column_count = columns.len();
        if self.form == Form::Table {
            self.waiting.push(columns.iter().map(|(name, _)| cell(Some(name))).collect());
        }
        let columns =
            columns.iter().map(|(name, it)| json!({ "name": name, "type": Kind::of(it).to_string() }));
        self.event("columns", &columns.collect())
    }

    pub(crate) fn rows(&mut self, rows: &RecordBatch) -> Result<()> {
        let rests = self.names.iter().zip(rows.columns()).filter(|(name, _)| name.contains(rows::REST));
        for rest in rests.filter_map(|(_, column)| column.as_binary_opt::<i64>()?.iter().flatten().next()) {
            rows::warnings::warn("rest", "", || {
                let names = rows::variant::member_names(rest).join(", ");
                format!(
                    "some rows have fields that the sample lacks, such as {names}; select them by name, or use -o json"
                )
            });
        }
        let visible: Vec<usize> =
            (0..self.names.len()).filter(|at| !self.names[*at].contains(rows::REST)).collect();
        if self.encode(|encoder, out| encoder.rows(&rows.project(&visible)?, out))? {
            return Ok(());
        }
        let (mut objects, mut lines) =
            (Objects::new(self.names.iter().zip(rows.columns()), false)?, Vec::new());
        for row in 0..rows.num_rows() {
            match self.form {
                Form::Table => {
                    self.waiting.push(objects.texts(row).iter().map(|it| cell(it.as_deref())).collect())
                }
                _ => self.line(&mut lines, |line| objects.write(row, line)),
            }
        }
        self.write(&lines)?;
        if self.waiting.len() > ALIGNED_MAX { self.flush() } else { Ok(()) }
    }

    /// Prints a complete result whose rows are arrays of strings and integers.
    pub(crate) fn list(&mut self, columns: &[(&str, Kind)], rows: &[Value]) -> Result<()> {
        self.begin(columns.iter().map(|(name, kind)| ((*name).to_owned(), kind.data_type())).collect())?;
        let arrays = columns.iter().enumerate().map(|(at, (_, kind))| -> ArrayRef {
            match kind {
                Kind::Bigint => Arc::new(rows.iter().map(|row| row[at].as_i64()).collect::<Int64Array>()),
                _ => Arc::new(rows.iter().map(|row| row[at].as_str()).collect::<StringArray>()),
            }
        });
        self.rows(&rows::nameless(arrays.collect(), rows.len())?)?;
        self.flush()
    }

    fn line(&self, lines: &mut Vec<u8>, object: impl FnOnce(&mut Vec<u8>)) {
        let (before, behind) = if self.form == Form::Events { ("{\"row\":", "}\n") } else { ("", "\n") };
        lines.extend_from_slice(before.as_bytes());
        object(lines);
        lines.extend_from_slice(behind.as_bytes());
    }

    /// Prints the buffered rows of a table. Columns only ever get wider.
    pub(crate) fn flush(&mut self) -> Result<()> {
        self.widths.resize(self.column_count, 0);
        for (width, place) in self.widths.iter_mut().zip(0..) {
            let widths = self.waiting.iter().map(|row| row[place].as_str().width());
            *width = widths.filter(|it| *it <= WIDTH_MAX).fold(*width, usize::max);
        }
        let mut text = String::new();
        for row in self.waiting.drain(..) {
            let last = row.len().saturating_sub(1);
            for (place, (cell, width)) in row.iter().zip(&self.widths).enumerate() {
                let padding = if place == last { 0 } else { width.saturating_sub(cell.as_str().width()) + 2 };
                text += cell;
                text.extend(std::iter::repeat_n(' ', padding));
            }
            text.push('\n');
        }
        self.write(text.as_bytes())
    }

    /// Reports progress: always in the event form, otherwise on one line of the terminal.
    pub(crate) fn progress(&mut self, progress: &Value, is_human_readable: bool) -> Result<()> {
        if is_human_readable
            && !self.is_quiet
            && self.form != Form::Events
            && !self.has_ended
            && io::stderr().is_terminal()
        {
            self.shows_progress = true;
            write!(io::stderr(), "\r{}\x1b[K", progress["text"].as_str().unwrap_or_default())?;
        }
        self.event("progress", progress)
    }

    /// Reports a completed statement with a message, in the selected form. `count` is the number of rows that it has written.
    pub(crate) fn done(&mut self, sentence: &str, count: usize) -> Result<()> {
        let warnings = rows::warnings::all();
        if self.encoder.is_some() {
            return self.end(&json!({ "text": with_warnings(sentence), "done": sentence, "rows": count }));
        }
        if self.form != Form::Events {
            warnings.iter().for_each(|it| note(&format!("warning: {it}")));
        }
        match self.form {
            Form::Table | Form::Csv | Form::Parquet => self.write(format!("{sentence}\n").as_bytes()),
            Form::Json => self.write(format!("{}\n", json!({ "done": sentence })).as_bytes()),
            Form::Events => self.end(&json!({ "text": with_warnings(sentence), "warnings": warnings })),
        }
    }

    /// Ends the result, unless it has already ended. Outside the event form, prints the `text` if there is one.
    pub(crate) fn end(&mut self, end: &Value) -> Result<()> {
        self.flush()?;
        self.event("end", end)?;
        self.encode(|encoder, out| encoder.end(end, out))?;
        let is_reported = self.form == Form::Events || self.is_quiet || self.has_ended;
        if let Some(text) = end["text"].as_str().filter(|_| !is_reported) {
            note(text);
        }
        self.has_ended = true;
        Ok(())
    }

    /// Ends a failed result. The rows so far are printed, if there are any.
    pub(crate) fn fail(&mut self, error: &anyhow::Error) -> Result<()> {
        if self.widths.is_empty() && self.waiting.len() == 1 {
            self.waiting.clear();
        }
        self.flush()?;
        self.event("error", &crate::sentence(error).into())?;
        self.encode(|encoder, out| {
            encoder.fail(error, out);
            Ok(())
        })?;
        self.has_ended = true;
        Ok(())
    }

    fn event(&mut self, name: &str, content: &Value) -> Result<()> {
        if self.form == Form::Events {
            self.write(format!("{}\n", json!({ name: content })).as_bytes())
        } else {
            Ok(())
        }
    }

    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        if std::mem::take(&mut self.shows_progress) {
            io::stderr().write_all(b"\r\x1b[K")?;
        }
        if self.has_ended {
            return Ok(());
        }
        Ok(io::stdout().write_all(bytes)?)
    }
}

/// Never empty, so that `awk` counts the columns correctly.
fn cell(text: Option<&str>) -> String {
    match text {
        None => "NULL".to_owned(),
        Some("") => "\"\"".to_owned(),
        Some(text) => printable(text.as_bytes(), &[]).into_owned(),
    }
}
