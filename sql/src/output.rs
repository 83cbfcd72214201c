//! The output of a statement: a human-readable table, one JSON object per row, or the events that `POST /sql` forwards.
//!
//! Invariants: in the first two forms only rows go to standard output. Stored data cannot inject terminal control sequences.
//! Nothing is printed after the end.
use anyhow::Result;
use commands::printable;
use datafusion::arrow::array::{AsArray as _, RecordBatch};
use datafusion::common::DFSchema;
use rows::{Kind, Objects};
use serde_json::{Value, json};
use std::io::{self, IsTerminal as _, Write as _};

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
    /// The lines of POST /sql: columns, rows, progress and the end
    Events,
}

/// The output of one statement.
#[derive(Debug, Default)]
pub(crate) struct Output {
    form: Form,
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
    pub(crate) fn new(form: Form) -> Output {
        Output { form, ..Output::default() }
    }

    /// Begins a result. Columns with the same name are qualified with their tables.
    pub(crate) fn columns(&mut self, schema: &DFSchema) -> Result<()> {
        let is_standalone = |name: &str| schema.fields().iter().filter(|it| it.name() == name).count() == 1;
        let names = schema
            .columns()
            .into_iter()
            .map(|it| if is_standalone(&it.name) { it.name } else { it.flat_name() });
        let kinds = schema.fields().iter().map(|field| Kind::of(field.data_type()));
        self.begin(names.zip(kinds).collect())
    }

    fn begin(&mut self, mut columns: Vec<(String, Kind)>) -> Result<()> {
        self.names = columns.iter().map(|(name, _)| name.clone()).collect();
        columns.retain(|(name, _)| !name.contains(rows::REST));
        self.column_count = columns.len();
        if self.form == Form::Table {
            self.waiting.push(columns.iter().map(|(name, _)| cell(Some(name))).collect());
        }
        let columns = columns.iter().map(|(name, kind)| json!({ "name": name, "type": kind.to_string() }));
        self.event("columns", &columns.collect())
    }

    pub(crate) fn rows(&mut self, rows: &RecordBatch) -> Result<()> {
        let mut objects = Objects::new(self.names.iter().zip(rows.columns()), false)?;
        let rests = self.names.iter().zip(rows.columns()).filter(|(name, _)| name.contains(rows::REST));
        for rest in rests.filter_map(|(_, column)| column.as_binary_opt::<i64>()?.iter().flatten().next()) {
            rows::warnings::warn("rest", "", || {
                let names = rows::variant::member_names(rest).join(", ");
                format!(
                    "some rows have fields that the sample lacks, such as {names}; select them by name, or use -o json"
                )
            });
        }
        let mut lines = Vec::new();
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

    /// Prints a complete result whose rows are arrays of plain values.
    pub(crate) fn list(&mut self, columns: &[(&str, Kind)], rows: &[Value]) -> Result<()> {
        self.begin(columns.iter().map(|(name, kind)| ((*name).to_owned(), kind.clone())).collect())?;
        let mut lines = Vec::new();
        for row in rows.iter().filter_map(Value::as_array) {
            let text = |value: &Value| {
                (!value.is_null()).then(|| value.as_str().map_or_else(|| value.to_string(), str::to_owned))
            };
            let object = Value::Object(self.names.iter().cloned().zip(row.iter().cloned()).collect());
            match self.form {
                Form::Table => self.waiting.push(row.iter().map(|it| cell(text(it).as_deref())).collect()),
                _ => self.line(&mut lines, |line| line.extend(object.to_string().bytes())),
            }
        }
        self.write(&lines)?;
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
            let widths = self.waiting.iter().map(|row| row[place].chars().count());
            *width = widths.filter(|it| *it <= WIDTH_MAX).fold(*width, usize::max);
        }
        let mut text = String::new();
        for row in self.waiting.drain(..) {
            let last = row.len().saturating_sub(1);
            for (place, (cell, width)) in row.iter().zip(&self.widths).enumerate() {
                text += &if place == last { cell.clone() } else { format!("{cell:width$}  ") };
            }
            text.push('\n');
        }
        self.write(text.as_bytes())
    }

    /// Reports progress: always in the event form, otherwise on one line of the terminal.
    pub(crate) fn progress(&mut self, progress: &Value, is_human_readable: bool) -> Result<()> {
        if is_human_readable && self.form != Form::Events && !self.has_ended && io::stderr().is_terminal() {
            self.shows_progress = true;
            write!(io::stderr(), "\r{}\x1b[K", progress["text"].as_str().unwrap_or_default())?;
        }
        self.event("progress", progress)
    }

    /// Reports a completed statement with a message, in the selected form.
    pub(crate) fn done(&mut self, sentence: &str) -> Result<()> {
        let warnings = rows::warnings::all();
        if self.form != Form::Events {
            warnings.iter().for_each(|it| note(&format!("warning: {it}")));
        }
        match self.form {
            Form::Table => self.write(format!("{sentence}\n").as_bytes()),
            Form::Json => self.write(format!("{}\n", json!({ "done": sentence })).as_bytes()),
            Form::Events => self.end(&json!({ "text": with_warnings(sentence), "warnings": warnings })),
        }
    }

    /// Ends the result, unless it has already ended. Outside the event form, prints the `text` if there is one.
    pub(crate) fn end(&mut self, end: &Value) -> Result<()> {
        self.flush()?;
        self.event("end", end)?;
        if let Some(text) = end["text"].as_str().filter(|_| self.form != Form::Events && !self.has_ended) {
            note(text);
        }
        self.has_ended = true;
        Ok(())
    }

    /// Ends a failed result. The rows so far are printed, if there are any.
    pub(crate) fn fail(&mut self, reason: &str) -> Result<()> {
        if self.widths.is_empty() && self.waiting.len() == 1 {
            self.waiting.clear();
        }
        self.flush()?;
        self.event("error", &reason.into())?;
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
