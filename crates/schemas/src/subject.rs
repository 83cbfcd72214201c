//! Subject names. `:.c:X` is the subject `X` in the context `.c`; a name without that prefix is in the default context.

/// The name of the default context.
pub const DEFAULT_CONTEXT: &str = ".";

/// Splits a subject into its context and its unqualified name, which is empty if the subject names a whole context.
pub fn split(subject: &str) -> (&str, &str) {
    match subject.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT_CONTEXT, subject),
    }
}

/// The canonical name of `subject`, which is in `context` unless it names its own.
pub fn qualify(context: &str, subject: &str) -> String {
    match if subject.starts_with(":.") { split(subject) } else { (context, subject) } {
        (DEFAULT_CONTEXT, name) => name.to_owned(),
        (context, name) => format!(":{context}:{name}"),
    }
}

/// The topic `T` of the subjects `T-key` and `T-value`, in any context.
pub fn topic(subject: &str) -> Option<&str> {
    let (_, name) = split(subject);
    name.strip_suffix("-value").or_else(|| name.strip_suffix("-key")).filter(|topic| !topic.is_empty())
}

/// Decodes a subject, or any other part of a URL. `None` if an escape is malformed, which the library would keep as text.
pub fn percent_decode(text: &str) -> Option<String> {
    let decoded = percent_encoding::percent_decode_str(text).decode_utf8().ok()?;
    (decoded.len() + 2 * text.matches('%').count() == text.len()).then(|| decoded.into_owned())
}
