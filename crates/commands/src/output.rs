//! Command output. One value is printed either as tables or as JSON, so that both always have the same content.
//!
//! Invariant: on a terminal and in tables, unprintable bytes are escaped.
use crate::failure::Failure;
use crate::template::Template;
use crate::terminal::wants_colour;
use base64::Engine as _;
pub(crate) use health::{counted, listed};
use serde_json::{Map, Value};
use std::borrow::Cow;
use std::io::{self, BufWriter, IsTerminal as _, Stdout, Write};
use unicode_width::UnicodeWidthStr as _;

/// The form of the output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    #[default]
    Table,
    Json,
}

/// The standard output.
pub(crate) struct Output {
    out: BufWriter<Stdout>,
    pub(crate) is_json: bool,
    pub(crate) is_terminal: bool,
    template: Option<Template>,
    /// Ends each line.
    pub(crate) delimiter: String,
    /// Separates the fields of a line.
    pub(crate) separator: String,
}

impl Output {
    pub(crate) fn new(format: Format, template: Option<Template>) -> Output {
        let out = io::stdout();
        Output {
            is_terminal: out.is_terminal(),
            out: BufWriter::new(out),
            is_json: format == Format::Json || template.is_some(),
            template,
            delimiter: "\n".to_owned(),
            separator: "\t".to_owned(),
        }
    }

    /// Prints a list of objects as a table, or an object as its fields with a table for each list of objects in it.
    pub(crate) fn show(&mut self, value: &Value) -> Result<(), Failure> {
        if self.is_json {
            return self.json(value);
        }
        let converted = self.is_terminal.then(|| crate::terminal_form::convert(value));
        let value = converted.as_ref().unwrap_or(value);
        Ok(self.out.write_all(human_readable(value, wants_colour(self.is_terminal)).as_bytes())?)
    }

    /// Reports a completed action: the sentence in text mode, the value in JSON mode.
    pub(crate) fn done(&mut self, sentence: &str, value: &Value) -> Result<(), Failure> {
        if self.is_json {
            self.json(value)
        } else {
            Ok(writeln!(self.out, "{}", printable(sentence.as_bytes(), &[]))?)
        }
    }

    /// One line of JSON, or the template for each row.
    pub(crate) fn json(&mut self, value: &Value) -> Result<(), Failure> {
        if let Some(template) = &self.template {
            let rows = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
            let lines: Result<Vec<_>, _> = rows.iter().map(|row| template.render(row)).collect();
            return lines.map_err(Failure::Usage)?.iter().try_for_each(|line| self.line(&[line]));
        }
        if self.is_terminal {
            let escape =
                |c: char| if is_unprintable(c) { format!("\\u{:04x}", u32::from(c)) } else { c.into() };
            self.out.write_all(value.to_string().chars().map(escape).collect::<String>().as_bytes())?;
        } else {
            serde_json::to_writer(&mut self.out, value).map_err(io::Error::from)?;
        }
        Ok(self.out.write_all(self.delimiter.as_bytes())?)
    }

    /// One line of fields. A program gets their bytes as they are.
    pub(crate) fn line(&mut self, fields: &[&[u8]]) -> Result<(), Failure> {
        for (place, field) in fields.iter().enumerate() {
            if place > 0 {
                self.out.write_all(self.separator.as_bytes())?;
            }
            self.data(field)?;
        }
        Ok(self.out.write_all(self.delimiter.as_bytes())?)
    }

    /// Prints user data.
    pub(crate) fn data(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        match self.is_terminal {
            true => Ok(self.out.write_all(printable(bytes, &['\n', '\t']).as_bytes())?),
            false => Ok(self.out.write_all(bytes)?),
        }
    }

    /// Clears the terminal.
    pub(crate) fn clear_screen(&mut self) -> Result<(), Failure> {
        Ok(self.out.write_all(b"\x1b[H\x1b[2J")?)
    }

    pub(crate) fn flush(&mut self) -> Result<(), Failure> {
        Ok(self.out.flush()?)
    }
}

/// Prints a notice to standard error, ignoring write failures.
pub(crate) fn note(text: &str) {
    let _unread = writeln!(io::stderr(), "zoolog: {}", printable(text.as_bytes(), &[]));
}

/// Prints a warning to stderr.
pub(crate) fn warn(text: impl std::fmt::Display) {
    note(&format!("warning: {text}"));
}

/// Puts bytes into an object: as text under `name`, or else under `name_base64`.
pub(crate) fn put_bytes(object: &mut Value, name: &str, bytes: Option<&[u8]>) {
    match bytes.map(|bytes| std::str::from_utf8(bytes).map_err(|_| bytes)) {
        None => object[name] = Value::Null,
        Some(Ok(text)) => object[name] = text.into(),
        Some(Err(bytes)) => {
            object[format!("{name}_base64")] = base64::engine::general_purpose::STANDARD.encode(bytes).into();
        }
    }
}

/// Whether a character controls the terminal, or changes the direction of the text after it.
fn is_unprintable(c: char) -> bool {
    c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Bytes as text, with escapes such as `\x1b` for invalid UTF-8 and for control characters other than those `kept`.
pub fn printable<'a>(bytes: &'a [u8], kept: &[char]) -> Cow<'a, str> {
    let is_escaped = |c: char| is_unprintable(c) && !kept.contains(&c);
    if let Some(text) = std::str::from_utf8(bytes).ok().filter(|text| !text.contains(is_escaped)) {
        return Cow::Borrowed(text);
    }
    let mut text = String::with_capacity(bytes.len());
    let escape = |text: &mut String, bytes: &[u8]| text.extend(bytes.escape_ascii().map(char::from));
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            if is_escaped(c) {
                escape(&mut text, c.encode_utf8(&mut [0; 4]).as_bytes())
            } else {
                text.push(c)
            }
        }
        escape(&mut text, chunk.invalid());
    }
    Cow::Owned(text)
}

fn human_readable(value: &Value, has_colour: bool) -> String {
    match value {
        Value::Array(rows) => table(rows, has_colour),
        Value::Object(fields) => report(fields, has_colour),
        value => cell(value) + "\n",
    }
}

fn report(fields: &Map<String, Value>, has_colour: bool) -> String {
    let is_table = |value: &Value| value.as_array().is_some_and(|rows| rows.iter().all(Value::is_object));
    let plain = fields.iter().filter(|(_, value)| !is_table(value));
    let lines: Vec<Vec<String>> =
        plain.map(|(name, value)| vec![name.replace('_', " "), cell(value)]).collect();
    let tables = fields.values().filter(|value| is_table(value)).map(|rows| human_readable(rows, has_colour));
    let parts: Vec<String> =
        [aligned(&lines)].into_iter().chain(tables).filter(|part| !part.is_empty()).collect();
    parts.join("\n")
}

fn table(rows: &[Value], has_colour: bool) -> String {
    let Some(first) = rows.first().and_then(Value::as_object) else { return String::new() };
    let head = first.keys().map(|name| name.to_uppercase().replace('_', "-")).collect();
    let cells = rows.iter().map(|row| first.keys().map(|name| cell(&row[name])).collect());
    let text = aligned(&[head].into_iter().chain(cells).collect::<Vec<_>>());
    if has_colour { format!("\x1b[1m{}", text.replacen('\n', "\x1b[0m\n", 1)) } else { text }
}

fn aligned(lines: &[Vec<String>]) -> String {
    let width = |column: usize| lines.iter().map(|line| line[column].width()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..lines.first().map_or(0, Vec::len)).map(width).collect();
    let mut text = String::new();
    for line in lines {
        for (place, (cell, width)) in line.iter().zip(&widths).enumerate() {
            text += cell;
            if place + 1 < line.len() {
                text.extend(std::iter::repeat_n(' ', width + 2 - cell.width()));
            }
        }
        text.push('\n');
    }
    text
}

/// Formats a table cell. It is never empty, so that `awk` sees the same columns as a reader.
fn cell(value: &Value) -> String {
    match value {
        Value::String(text) if !text.is_empty() => printable(text.as_bytes(), &[]).into_owned(),
        Value::Array(items) if !items.is_empty() => items.iter().map(cell).collect::<Vec<_>>().join(","),
        Value::Null | Value::String(_) | Value::Array(_) => "-".to_owned(),
        Value::Bool(is_so) => if *is_so { "yes" } else { "no" }.to_owned(),
        value => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_object_is_its_fields_and_its_tables() {
        let rows =
            json!([{"id": 0, "in_sync": [1, 2], "rack": null}, {"id": 1000, "in_sync": [], "rack": "ä"}]);
        let value = json!({"topic": "a\nb", "is_new": false, "rows": rows, "none": []});
        let text = "topic   a\\nb\nis new  no\n\nID    IN-SYNC  RACK\n0     1,2      -\n1000  -        ä\n";
        assert_eq!(human_readable(&value, false), text);
        assert!(human_readable(&rows, true).starts_with("\x1b[1mID    IN-SYNC  RACK\x1b[0m\n0 "));
    }

    #[test]
    fn columns_are_aligned_by_display_width() {
        let rows = json!([{"name": "注文履歴", "n": 1}, {"name": "e\u{301}", "n": 2}]);
        assert_eq!(human_readable(&rows, false), "NAME      N\n注文履歴  1\ne\u{301}         2\n");
    }

    #[test]
    fn stored_bytes_cannot_control_a_terminal() {
        assert_eq!(
            printable(b"\x1b[2J\xff\xc2\x9b\r\n\xc3\xa4\"", &['\n']),
            "\\x1b[2J\\xff\\xc2\\x9b\\r\nä\""
        );
    }

    #[test]
    fn binary_data_survives_json() {
        let mut object = json!({});
        put_bytes(&mut object, "a", Some(b"\xff"));
        put_bytes(&mut object, "b", Some(b""));
        put_bytes(&mut object, "c", None);
        assert_eq!(object, json!({"a_base64": "/w==", "b": "", "c": null}));
    }
}
