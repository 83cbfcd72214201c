//! Escapes control characters in log messages and fields, which may contain text that a client chose.
//!
//! Invariant: an event is one line, and its content cannot control a terminal.
use std::fmt::{self, Write};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

/// The default field format with escaping. It covers messages, event fields and span fields.
pub(super) struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'w>, fields: R) -> fmt::Result {
        DefaultFields::new().format_fields(Writer::new(&mut Escaper(writer)), fields)
    }
}

struct Escaper<'w>(Writer<'w>);

impl Write for Escaper<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        if !text.contains(needs_escape) {
            return self.0.write_str(text);
        }
        text.chars().try_for_each(|c| match needs_escape(c) {
            true => write!(self.0, "{}", c.escape_default()),
            false => self.0.write_char(c),
        })
    }
}

/// Control characters, Unicode line separators and bidirectional overrides. The tab is exempt: it separates the
/// fields of the audit log, which removes it from their values.
pub(super) fn needs_escape(c: char) -> bool {
    (c.is_control() && c != '\t') || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}
