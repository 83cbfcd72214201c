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

/// Decodes a subject, or any other part of a URL.
pub fn percent_decode(text: &str) -> Option<String> {
    let mut pieces = text.split('%');
    let mut bytes = pieces.next()?.as_bytes().to_vec();
    for piece in pieces {
        let (hex, rest) = piece.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(hex, 16).ok()?);
        bytes.extend(rest.bytes());
    }
    String::from_utf8(bytes).ok()
}
