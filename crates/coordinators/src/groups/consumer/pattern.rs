//! The topics that a regular expression of a subscription matches. Clients write RE2's syntax, and the whole name has to match.
//!
//! Invariant: matching happens outside of the coordinator's lock, and takes time in proportion to the names.
use super::group::assignable;
use crate::groups::modern::{Refusal, topics_hash};
use controller::ClusterView;
use kafka_wire::ErrorCode;
use kafka_wire::Str;
use regex::bytes::{Regex, RegexBuilder};

/// The most memory that one compiled expression takes.
const COMPILED_BYTES_MAX: usize = 1024 * 1024;

/// How many names are matched before other work gets its turn.
const NAMES_AT_ONCE: usize = 64;

/// Stands for letters beyond ASCII: no topic has them in its name, nor this one.
const NO_LETTER: &str = r"\x7F";

/// The topics of a regular expression at one moment.
#[derive(Debug)]
pub(crate) struct Matched {
    pub(super) pattern: Str,
    /// Sorted.
    pub(super) topics: Vec<Str>,
    /// The hash of all topics of the cluster.
    pub(super) all_topics: i64,
}

impl Matched {
    /// Finds the topics that match and that the member may know of. The znode log is for those who name it.
    pub(crate) async fn find(
        pattern: Str,
        view: &ClusterView,
        may_describe: impl Fn(&str) -> bool,
    ) -> Result<Matched, Refusal> {
        let regex = compile(&pattern).map_err(|error| {
            let reason = error.to_string();
            let reason = reason.lines().last().unwrap_or_default().trim_start_matches("error: ");
            let message =
                format!("SubscribedTopicRegex `{pattern}` is not a valid regular expression: {reason}.");
            Refusal::new(ErrorCode::INVALID_REGULAR_EXPRESSION, message)
        })?;
        let mut topics = Vec::new();
        for (count, name) in (1..).zip(view.topics.keys()) {
            let is_offered = &**name != ensemble::ZNODES_TOPIC && assignable(view, name).is_some();
            if is_offered && regex.is_match(name.as_bytes()) && may_describe(name) {
                topics.push(Str::from(&**name));
            }
            if count % NAMES_AT_ONCE == 0 {
                tokio::task::yield_now().await;
            }
        }
        Ok(Matched { pattern, topics, all_topics: topics_hash(view.topics.values().map(|topic| &**topic)) })
    }
}

fn compile(pattern: &str) -> Result<Regex, regex::Error> {
    let build = |text: &str| RegexBuilder::new(text).unicode(false).size_limit(COMPILED_BYTES_MAX).build();
    let translated = translate(pattern);
    // Alone first, or `a)(b` would pass between the brackets.
    build(&translated)?;
    build(&format!(r"\A(?:{translated})\z"))
}

/// Says in the syntax of the crate `regex` what RE2 means, for names of ASCII letters.
fn translate(pattern: &str) -> String {
    let mut out = String::with_capacity(pattern.len());
    let mut rest = pattern;
    // Within a class: where its first item stands in `out`.
    let mut class: Option<usize> = None;
    while let Some(letter) = rest.chars().next() {
        let after = &rest[letter.len_utf8()..];
        let mut taken = letter.len_utf8();
        match (letter, class) {
            ('\\', _) => taken += escape(after, &mut out),
            ('[', None) => {
                taken += usize::from(after.starts_with('^'));
                out.push_str(&rest[..taken]);
                class = Some(out.len());
            }
            ('[', Some(_)) if let Some(length) = named_class(rest) => {
                taken = length;
                out.push_str(&rest[..taken]);
            }
            (']', Some(first)) if out.len() > first => {
                out.push(']');
                class = None;
            }
            // The crate has operations on classes, RE2 has not.
            ('[' | ']' | '&' | '~', Some(_)) => literal(letter, &mut out),
            ('-', Some(_)) if out.ends_with('-') => literal(letter, &mut out),
            ('{', None) if !is_count(after) => literal(letter, &mut out),
            _ if letter.is_ascii() => out.push(letter),
            _ => out.push_str(NO_LETTER),
        }
        rest = &rest[taken..];
    }
    out
}

/// Translates what follows a backslash; returns how many bytes that was.
fn escape(text: &str, out: &mut String) -> usize {
    let mut letters = text.chars();
    match letters.next() {
        Some('Q') => {
            let quoted = letters.as_str().split_once(r"\E").map_or(letters.as_str(), |(quoted, _)| quoted);
            quoted.chars().for_each(|letter| literal(letter, out));
            text.len().min(quoted.len() + 3)
        }
        Some(kind @ ('p' | 'P')) if let Some((length, letters)) = category(letters.as_str()) => {
            out.extend([if kind == 'p' { "[" } else { "[^" }, letters, "]"]);
            1 + length
        }
        Some('x')
            if let Some((digits, _)) = text.strip_prefix("x{").and_then(|rest| rest.split_once('}')) =>
        {
            out.extend([r"\x{", digits, "}"]);
            digits.len() + 3
        }
        Some(letter) if !letter.is_ascii_alphanumeric() => {
            literal(letter, out);
            letter.len_utf8()
        }
        other => {
            out.push('\\');
            out.extend(other);
            other.map_or(0, char::len_utf8)
        }
    }
}

fn literal(letter: char, out: &mut String) {
    match letter.is_ascii() {
        true => out.push_str(&regex::escape(letter.encode_utf8(&mut [0; 4]))),
        false => out.push_str(NO_LETTER),
    }
}

/// The length of the name of a Unicode category at the start of a text, and those of its letters that topics can have.
fn category(text: &str) -> Option<(usize, &'static str)> {
    const CATEGORIES: [(&str, &str); 8] = [
        ("L", "A-Za-z"),
        ("{L}", "A-Za-z"),
        ("{Latin}", "A-Za-z"),
        ("{Lu}", "A-Z"),
        ("{Ll}", "a-z"),
        ("N", "0-9"),
        ("{N}", "0-9"),
        ("{Nd}", "0-9"),
    ];
    CATEGORIES.iter().find(|(name, _)| text.starts_with(name)).map(|(name, letters)| (name.len(), *letters))
}

/// The length of a class such as `[:alpha:]` at the start of a text.
fn named_class(text: &str) -> Option<usize> {
    let rest = text.strip_prefix("[:")?.trim_start_matches(|it: char| it == '^' || it.is_ascii_lowercase());
    rest.strip_prefix(":]").map(|rest| text.len() - rest.len())
}

/// Whether a text goes on as `3}`, `3,}` or `3,5}`. Any other brace is a letter.
fn is_count(text: &str) -> bool {
    let is_digit = |letter: char| letter.is_ascii_digit();
    let rest = text.trim_start_matches(is_digit);
    let end = rest.strip_prefix(',').map_or(rest, |most| most.trim_start_matches(is_digit));
    rest.len() < text.len() && end.starts_with('}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_mean_what_they_do_in_re2() {
        for (pattern, yes, no) in [
            ("orders", "orders", "orders-eu"),
            ("a|b.*", "bcd", "ab"),
            ("(^a.*)|(^b$)", "b", "ba"),
            (r"\Qa.b\E\d{2,}", "a.b12", "axb12"),
            (r"\Qa.b", "a.b", "axb"),
            (r"(?i)\pL+\P{Nd}", "Ab_", "Ab1"),
            (r"[\p{Lu}_]+", "A_B", "a"),
            ("[[:digit:]a]+", "1a", "b"),
            ("[a&&b]", "a", "c"),
            ("[^[a]", "b", "a"),
            ("[]a]", "a", "b"),
            ("[+--]", "-", "a"),
            ("a{,2}|b", "b", "aa"),
            ("[aü]x|ö", "ax", "ux"),
            (r"a\_\x{62}\-", "a_b-", "ab"),
        ] {
            let regex = compile(pattern).unwrap_or_else(|error| panic!("{pattern}: {error}"));
            assert!(regex.is_match(yes.as_bytes()) && !regex.is_match(no.as_bytes()), "{pattern}");
        }
        for bad in ["[", "a)(b", "*a", r"(a)\1", "(?=a)", "a\\", "((a{1000}){1000}){1000}"] {
            assert!(compile(bad).is_err(), "{bad}");
        }
    }
}
