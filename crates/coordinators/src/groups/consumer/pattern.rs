//! Clients' regular expressions, for the topics of a subscription and for transactional IDs. Clients write RE2's syntax, and the
//! whole name has to match.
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
/// The most memory for the states that an expression caches while it matches.
const CACHE_BYTES_MAX: usize = 64 * 1024;

/// The longest expression for transactional IDs, in bytes: the longest string of the protocol.
const EXPRESSION_BYTES_MAX: usize = i16::MAX as usize;

/// The number of names matched before yielding to other tasks.
const NAMES_AT_ONCE: usize = 64;

/// Replaces every character beyond ASCII. No topic name contains either.
const NON_ASCII: u32 = 0x7f;
/// RE2's limit for counted repetitions.
const REPETITIONS_MAX: u32 = 1000;
const POSIX_CLASSES: [&str; 14] = [
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct", "space",
    "upper", "word", "xdigit",
];

/// A compiled expression.
#[derive(Clone, Debug)]
pub struct Pattern(Regex);

impl Pattern {
    /// An expression for transactional IDs. They can contain any character, so it is not translated to ASCII.
    ///
    /// # Errors
    /// `INVALID_REGULAR_EXPRESSION` if the expression is invalid or too large.
    pub fn new(expression: &str) -> Result<Pattern, ErrorCode> {
        if expression.len() > EXPRESSION_BYTES_MAX {
            return Err(ErrorCode::INVALID_REGULAR_EXPRESSION);
        }
        Pattern::compile(expression, true).map_err(|_| ErrorCode::INVALID_REGULAR_EXPRESSION)
    }

    fn for_topics(expression: &str) -> Result<Pattern, regex::Error> {
        let translated = translate(expression).map_err(|reason| regex::Error::Syntax(reason.to_owned()))?;
        Pattern::compile(&translated, false)
    }

    fn compile(expression: &str, is_unicode: bool) -> Result<Pattern, regex::Error> {
        let build = |text: &str| {
            RegexBuilder::new(text)
                .unicode(is_unicode)
                .size_limit(COMPILED_BYTES_MAX)
                .dfa_size_limit(CACHE_BYTES_MAX)
                .build()
        };
        // Compile it without the enclosing group first, or `a)|(b` would escape the anchors.
        build(expression)?;
        build(&format!(r"\A(?:{expression})\z")).map(Pattern)
    }

    /// Whether all of the name matches.
    pub fn matches(&self, name: &str) -> bool {
        self.0.is_match(name.as_bytes())
    }
}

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
    /// Finds the matching topics that the member may describe. The znode log can be subscribed to only by name.
    pub(crate) async fn find(
        pattern: Str,
        view: &ClusterView,
        may_describe: impl Fn(&str) -> bool,
    ) -> Result<Matched, Refusal> {
        let compiled = Pattern::for_topics(&pattern).map_err(|error| {
            let reason = error.to_string();
            let reason = reason.lines().last().unwrap_or_default().trim_start_matches("error: ");
            let message =
                format!("SubscribedTopicRegex `{pattern}` is not a valid regular expression: {reason}.");
            Refusal::new(ErrorCode::INVALID_REGULAR_EXPRESSION, message)
        })?;
        let mut topics = Vec::new();
        for (count, name) in (1..).zip(view.topics.keys()) {
            let is_offered = &**name != ensemble::ZNODES_TOPIC && assignable(view, name).is_some();
            if is_offered && compiled.matches(name) && may_describe(name) {
                topics.push(Str::from(&**name));
            }
            if count % NAMES_AT_ONCE == 0 {
                tokio::task::yield_now().await;
            }
        }
        Ok(Matched { pattern, topics, all_topics: topics_hash(view.topics.values().map(|topic| &**topic)) })
    }
}

/// The topics that the regular expression of a subscription matches, sorted and regardless of permissions.
pub async fn matching_topics(pattern: Str, view: &ClusterView) -> Result<Vec<Str>, Refusal> {
    Ok(Matched::find(pattern, view, |_| true).await?.topics)
}

/// Translates RE2 syntax to that of the crate `regex`, for ASCII names.
fn translate(pattern: &str) -> Result<String, &'static str> {
    let mut translator = Translator { rest: pattern, out: String::new() };
    let mut was_repetition = false;
    while !translator.rest.is_empty() {
        let is_repetition = translator.repetition()?;
        match is_repetition {
            true if was_repetition => return Err("invalid nested repetition operator"),
            true => {}
            false => translator.item()?,
        }
        was_repetition = is_repetition;
    }
    Ok(translator.out)
}

struct Translator<'a> {
    rest: &'a str,
    out: String,
}

impl<'a> Translator<'a> {
    fn skip(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// Copies the first of these prefixes that the input starts with.
    fn copy(&mut self, prefixes: &[&str]) -> bool {
        prefixes.iter().find(|prefix| self.skip(prefix)).map(|prefix| self.out.push_str(prefix)).is_some()
    }

    fn take(&mut self, length: usize) -> Option<&'a str> {
        let taken;
        (taken, self.rest) = self.rest.split_at_checked(length)?;
        Some(taken)
    }

    /// Consumes the input up to and including `end`, and returns what precedes `end`.
    fn until(&mut self, end: &str) -> Option<&'a str> {
        let taken;
        (taken, self.rest) = self.rest.split_once(end)?;
        Some(taken)
    }

    /// Literals are written as hex escapes, which mean the same inside and outside a class.
    fn literal(&mut self, code: u32) {
        self.out.push_str(&format!(r"\x{:02x}", code.min(NON_ASCII)));
    }

    /// Copies a repetition operator, if one follows.
    fn repetition(&mut self) -> Result<bool, &'static str> {
        let is_found = match counted_repetition(self.rest) {
            Some((_, most)) if most > REPETITIONS_MAX => return Err("invalid repeat count"),
            Some((text, _)) => self.copy(&[text]),
            None => self.copy(&["*", "+", "?"]),
        };
        if is_found {
            self.copy(&["?"]);
        }
        Ok(is_found)
    }

    fn item(&mut self) -> Result<(), &'static str> {
        if self.skip(r"\Q") {
            let quoted = self.until(r"\E").unwrap_or_else(|| std::mem::take(&mut self.rest));
            quoted.chars().for_each(|letter| self.literal(letter.into()));
        } else if self.skip("(?P<") || self.skip("(?<") {
            let is_name = |name: &&str| {
                !name.is_empty() && name.bytes().all(|it| it == b'_' || it.is_ascii_alphanumeric())
            };
            self.until(">").filter(is_name).ok_or("invalid named capture")?;
            self.out.push('(');
        } else if self.copy(&["(?"]) {
            while self.copy(&["i", "m", "s", "U", "-"]) {}
            if !self.copy(&[":", ")"]) {
                return Err("invalid or unsupported Perl syntax");
            }
        } else if self.copy(&["[^", "["]) {
            self.class()?;
        } else if !self.copy(&["(", ")", "|", ".", "^", "$", r"\A", r"\z", r"\b", r"\B"])
            && !self.class_escape()?
        {
            let code = self.character()?;
            self.literal(code);
        }
        Ok(())
    }

    /// The rest of a class. A `]` at its start and a `-` that forms no range are literals, and there are no set operations.
    fn class(&mut self) -> Result<(), &'static str> {
        loop {
            if !self.posix_class()? && !self.class_escape()? {
                let low = self.character()?;
                self.literal(low);
                if !self.rest.starts_with("-]") && self.copy(&["-"]) {
                    let high = Some(self.character()?)
                        .filter(|high| *high >= low)
                        .ok_or("invalid character class range")?;
                    self.literal(high);
                }
            }
            if self.copy(&["]"]) {
                return Ok(());
            }
        }
    }

    fn posix_class(&mut self) -> Result<bool, &'static str> {
        let Some(inner) = self.rest.strip_prefix("[:") else { return Ok(false) };
        let name = inner.strip_prefix('^').unwrap_or(inner);
        let length = name.bytes().take_while(u8::is_ascii_alphabetic).count();
        match name[length..].strip_prefix(":]") {
            Some(after) if POSIX_CLASSES.contains(&&name[..length]) => {
                Ok(self.copy(&[&self.rest[..self.rest.len() - after.len()]]))
            }
            Some(_) => Err("invalid character class range"),
            None => Ok(false),
        }
    }

    /// Translates a Perl class or a Unicode category, if one follows.
    fn class_escape(&mut self) -> Result<bool, &'static str> {
        let is_negated = self.skip(r"\P");
        if !is_negated && !self.skip(r"\p") {
            return Ok(self.copy(&[r"\d", r"\D", r"\s", r"\S", r"\w", r"\W"]));
        }
        let name = if self.skip("{") { self.until("}") } else { self.take(1) }.unwrap_or_default();
        // The members that a topic name can contain.
        let members = match name.strip_prefix('^').unwrap_or(name) {
            "Any" => r"\x00-\x7f",
            "L" | "Latin" => "A-Za-z",
            "Lu" => "A-Z",
            "Ll" => "a-z",
            "N" | "Nd" => "0-9",
            "P" => r"._\-",
            "Pc" => "_",
            "Pd" => r"\-",
            "Po" => ".",
            "C" | "M" | "S" | "Z" => r"\x7f",
            _ => return Err("unsupported Unicode class"),
        };
        self.out.extend([if is_negated != name.starts_with('^') { "[^" } else { "[" }, members, "]"]);
        Ok(true)
    }

    /// The code point of the next character, which can be escaped.
    fn character(&mut self) -> Result<u32, &'static str> {
        let is_escaped = self.skip(r"\");
        let octal_digits = self.rest.bytes().take(3).take_while(|it| matches!(it, b'0'..=b'7')).count();
        // A single digit other than 0 would be a backreference.
        let code = if is_escaped && (octal_digits > 1 || self.rest.starts_with('0')) {
            self.take(octal_digits).and_then(|digits| u32::from_str_radix(digits, 8).ok())
        } else if is_escaped && self.skip("x") {
            let digits = if self.skip("{") { self.until("}") } else { self.take(2) };
            digits
                .filter(|digits| !digits.starts_with('+'))
                .and_then(|digits| u32::from_str_radix(digits, 16).ok())
        } else {
            let letter = self.rest.chars().next().ok_or(if is_escaped {
                "trailing backslash at end of expression"
            } else {
                "missing closing ]"
            })?;
            self.take(letter.len_utf8());
            match is_escaped && letter.is_ascii_alphanumeric() {
                true => [('a', 7), ('t', 9), ('n', 10), ('v', 11), ('f', 12), ('r', 13)]
                    .iter()
                    .find(|(name, _)| *name == letter)
                    .map(|(_, code)| *code),
                false => Some(letter.into()),
            }
        };
        code.ok_or("invalid escape sequence")
    }
}

/// The `{3}`, `{3,}` or `{3,5}` at the start of a text, and its largest number. Any other brace is a literal.
fn counted_repetition(text: &str) -> Option<(&str, u32)> {
    let after = text
        .strip_prefix('{')?
        .trim_start_matches(|it: char| it == ',' || it.is_ascii_digit())
        .strip_prefix('}')?;
    let whole = &text[..text.len() - after.len()];
    let inner = &whole[1..whole.len() - 1];
    let (least, most) = inner.split_once(',').unwrap_or((inner, ""));
    let number = |digits: &str| {
        let is_number =
            digits == "0" || !(digits.is_empty() || digits.starts_with('0') || digits.contains(','));
        is_number.then(|| digits.parse().unwrap_or(u32::MAX))
    };
    Some((whole, number(least)?.max(if most.is_empty() { 0 } else { number(most)? })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_transactional_ids_match_and_invalid_expressions_are_rejected() {
        let pattern = Pattern::new(r"pay-\d+|x|ü.").expect("an expression");
        assert_eq!(
            ["pay-12", "x", "üö", "pay-12a", "ax", "öö"].map(|name| pattern.matches(name)),
            [true, true, true, false, false, false]
        );
        for invalid in ["(", "a)|(b", "(a{1000}){1000}"] {
            assert_eq!(Pattern::new(invalid).err(), Some(ErrorCode::INVALID_REGULAR_EXPRESSION), "{invalid}");
        }
    }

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
            (r"[\w-.]+", "a-b.c", "a+"),
            (r"[\d-_a]+", "1-_", "A"),
            (r"[a-c-e]+", "b-e", "d"),
            (r"[--9]", ".", "a"),
            (r"[\---]", "-", "."),
            (r"[a-\x{100}]\055\p{^L}\pP", "z-1_", "z-a_"),
            ("[+--]", "-", "a"),
            ("a{,2}|b", "b", "aa"),
            ("[aü]x|ö", "ax", "ux"),
            (r"a\_\x{62}\-", "a_b-", "ab"),
        ] {
            let compiled = Pattern::for_topics(pattern).unwrap_or_else(|error| panic!("{pattern}: {error}"));
            assert!(compiled.matches(yes) && !compiled.matches(no), "{pattern}");
        }
        for bad in [
            "[",
            r"[a-\d]",
            "[b-a]",
            "a**",
            "a{1001}",
            "[[:no:]]",
            "(?x)a",
            "a)(b",
            "*a",
            r"(a)\1",
            "(?=a)",
            "a\\",
            "((a{1000}){1000}){1000}",
        ] {
            assert!(Pattern::for_topics(bad).is_err(), "{bad}");
        }
    }
}
