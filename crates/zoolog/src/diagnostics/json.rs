//! The JSON log format.
//!
//! That of `tracing-subscriber` cannot put the message beside nested fields, and leaves C1 controls and direction overrides unescaped.
//!
//! Invariants: an event is one line. Its fields are nested, so that they cannot replace the four fixed keys.
use super::escape::needs_escape;
use serde_json::{Map, Value, json};
use std::fmt::{self, Write as _};
use tracing::field::{Field, Visit};
use tracing::{Event, Level};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

/// The line of an event.
pub(super) fn event(event: &Event<'_>) -> String {
    let mut fields = Fields::default();
    event.record(&mut fields);
    let message = fields.0.shift_remove("message").unwrap_or_else(|| "".into());
    line(*event.metadata().level(), event.metadata().target(), &message, &fields)
}

/// The line of an error that must bypass the log filter.
pub(super) fn error(target: &str, message: &str) -> String {
    line(Level::ERROR, target, &message.into(), &Fields::default())
}

fn line(level: Level, target: &str, message: &Value, Fields(fields): &Fields) -> String {
    let (mut timestamp, mut line) = (String::new(), String::new());
    // Writing to a string cannot fail.
    let _ = SystemTime.format_time(&mut Writer::new(&mut timestamp));
    let object = json!({
        "timestamp": timestamp, "level": level.as_str(), "target": target, "message": message, "fields": fields,
    });
    // JSON allows some control characters and line separators in strings.
    for c in object.to_string().chars() {
        let _ = if needs_escape(c) { write!(line, "\\u{:04x}", u32::from(c)) } else { line.write_char(c) };
    }
    line
}

#[derive(Default)]
struct Fields(Map<String, Value>);

impl Fields {
    fn insert(&mut self, field: &Field, value: impl Into<Value>) {
        self.0.insert(field.name().to_owned(), value.into());
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.insert(field, format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.insert(field, value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.insert(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.insert(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.insert(field, value);
    }
}
