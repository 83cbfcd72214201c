//! `ssl.principal.mapping.rules`: which name the subject of a certificate gets.
//!
//! The value is a list of `DEFAULT`, which keeps the subject unchanged, and `RULE:pattern/replacement/`, optionally followed by
//! `L` or `U` for lower or upper case. The first rule whose pattern matches the whole subject wins.

use std::str::FromStr;

use regex::{Captures, Regex};

use crate::java_regex;

/// The rules of a listener.
#[derive(Clone, Debug, PartialEq)]
pub struct MappingRules(Vec<Rule>);

#[derive(Clone, Debug, PartialEq)]
enum Rule {
    Default,
    Replace(Box<Replace>),
}

#[derive(Clone, Debug)]
pub(crate) struct Replace {
    /// The pattern for the whole subject, which decides whether the rule fits.
    whole: Regex,
    /// The pattern as it is: Java replaces everything that it finds.
    part: Regex,
    replacement: Vec<Piece>,
    letters: CaseConversion,
}

/// Rules are the same if they are written the same way.
impl PartialEq for Replace {
    fn eq(&self, other: &Replace) -> bool {
        (self.part.as_str(), &self.replacement, self.letters)
            == (other.part.as_str(), &other.replacement, other.letters)
    }
}

/// A piece of a replacement.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece {
    Text(String),
    /// What this group of the pattern has matched.
    Group(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CaseConversion {
    Unchanged,
    Lower,
    Upper,
}

impl CaseConversion {
    /// Parses the case suffix of a rule. Returns it with the rest of the text.
    pub(crate) fn read(text: &str) -> (CaseConversion, &str) {
        match text.split_at_checked(1) {
            Some(("L", rest)) => (CaseConversion::Lower, rest),
            Some(("U", rest)) => (CaseConversion::Upper, rest),
            _ => (CaseConversion::Unchanged, text),
        }
    }

    pub(crate) fn of(self, name: String) -> String {
        match self {
            CaseConversion::Unchanged => name,
            CaseConversion::Lower => name.to_lowercase(),
            CaseConversion::Upper => name.to_uppercase(),
        }
    }
}

/// An invalid value of `ssl.principal.mapping.rules`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("ssl.principal.mapping.rules: invalid rule `{rule}`: {reason}")]
pub struct MappingRuleError {
    /// The rule, or the rest of the value from there on.
    pub rule: String,
    /// What is wrong with it.
    pub reason: String,
}

/// `DEFAULT`.
impl Default for MappingRules {
    fn default() -> MappingRules {
        MappingRules(vec![Rule::Default])
    }
}

impl MappingRules {
    /// The name for a certificate's subject. `None` if no rule matches, in which case the certificate must be rejected.
    pub fn name(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(subject.to_owned()),
            Rule::Replace(rule) => rule.fits(subject).then(|| rule.replace(subject, true)),
        })
    }
}

impl FromStr for MappingRules {
    type Err = MappingRuleError;

    fn from_str(text: &str) -> Result<MappingRules, MappingRuleError> {
        let mut rules = Vec::new();
        let is_between = |c: char| c.is_whitespace() || c == ',';
        let mut rest = text.trim_start_matches(is_between);
        while !rest.is_empty() {
            let fault = |reason: &str| MappingRuleError {
                rule: rest.trim_end().to_owned(),
                reason: reason.to_owned(),
            };
            let (rule, behind) = if let Some(behind) = rest.strip_prefix("DEFAULT") {
                (Rule::Default, behind)
            } else if let Some(body) = rest.strip_prefix("RULE:") {
                let unclosed = || {
                    fault(
                        "expected RULE:pattern/replacement/, optionally followed by L (lowercase) or U (uppercase)",
                    )
                };
                let (pattern, body) = up_to_slash(body).ok_or_else(unclosed)?;
                let (replacement, body) = up_to_slash(body).ok_or_else(unclosed)?;
                let (letters, behind) = CaseConversion::read(body);
                let rule = Replace::new(pattern, replacement, letters).map_err(|reason| fault(&reason))?;
                (Rule::Replace(Box::new(rule)), behind)
            } else {
                return Err(fault("it begins with neither DEFAULT nor RULE:"));
            };
            let next = behind.trim_start();
            if !next.is_empty() && !next.starts_with(',') {
                return Err(fault("expected a comma after the rule"));
            }
            rules.push(rule);
            rest = next.trim_start_matches(is_between);
        }
        Ok(MappingRules(rules))
    }
}

/// Splits at the first `/` that no backslash escapes.
fn up_to_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    for (at, c) in text.char_indices() {
        match c {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '/' => return Some((&text[..at], &text[at + 1..])),
            _ => {}
        }
    }
    None
}

impl Replace {
    pub(crate) fn new(pattern: &str, replacement: &str, letters: CaseConversion) -> Result<Replace, String> {
        let translated = java_regex::translate(pattern).map_err(|error| error.to_string())?;
        // The first lines of the crate's errors point into the translated text.
        let compile = |pattern: &str| {
            Regex::new(pattern)
                .map_err(|error| error.to_string().lines().last().unwrap_or_default().to_owned())
        };
        let whole = compile(&format!(r"\A(?:{translated})\z"))?;
        let part = compile(&translated)?;
        let replacement = pieces(replacement, &part)?;
        Ok(Replace { whole, part, replacement, letters })
    }

    /// Whether the pattern matches the whole subject.
    pub(crate) fn fits(&self, subject: &str) -> bool {
        self.whole.is_match(subject)
    }

    /// The result of Java's `replaceAll` or `replaceFirst`, which can find an empty match directly after another match.
    pub(crate) fn replace(&self, subject: &str, all: bool) -> String {
        let mut name = String::with_capacity(subject.len());
        let (mut from, mut copied) = (0, 0);
        while from <= subject.len() {
            let Some(found) = self.part.captures_at(subject, from) else { break };
            let Some(whole) = found.get(0) else { break };
            name.push_str(&subject[copied..whole.start()]);
            self.expand(&found, &mut name);
            copied = whole.end();
            if !all {
                break;
            }
            from = whole.end();
            if whole.is_empty() {
                from += subject[from..].chars().next().map_or(1, char::len_utf8);
            }
        }
        name.push_str(&subject[copied..]);
        self.letters.of(name)
    }

    fn expand(&self, found: &Captures<'_>, name: &mut String) {
        for piece in &self.replacement {
            match piece {
                Piece::Text(text) => name.push_str(text),
                Piece::Group(group) => name.push_str(found.get(*group).map_or("", |part| part.as_str())),
            }
        }
    }
}

/// Parses a replacement: `$1`, `${name}`, and backslash escapes.
fn pieces(replacement: &str, pattern: &Regex) -> Result<Vec<Piece>, String> {
    let groups = pattern.captures_len() - 1;
    let mut pieces = Vec::new();
    let mut text = String::new();
    let mut rest = replacement.chars().peekable();
    while let Some(next) = rest.next() {
        let group = match next {
            '\\' => {
                text.push(rest.next().ok_or("a backslash at the end of the replacement escapes nothing")?);
                continue;
            }
            '$' if rest.next_if_eq(&'{').is_some() => {
                let mut name = String::new();
                while let Some(part) = rest.next_if(|part| *part != '}') {
                    name.push(part);
                }
                rest.next();
                let known = pattern.capture_names().position(|known| known == Some(name.as_str()));
                known.ok_or_else(|| format!("the pattern has no group `{name}`"))?
            }
            '$' => {
                let digit = rest.peek().and_then(|digit| digit.to_digit(10));
                let first = digit
                    .ok_or("`$` in the replacement must name a group, as in $1, or follow a backslash")?;
                let first = first as usize;
                if first > groups {
                    if groups == 0 {
                        return Err(format!("the pattern has no group {first}"));
                    }
                    // Kafka treats a reference to a missing group as literal text.
                    text.push('$');
                    continue;
                }
                rest.next();
                let mut group = first;
                while let Some(digit) = rest.peek().and_then(|digit| digit.to_digit(10)) {
                    let longer = group.saturating_mul(10).saturating_add(digit as usize);
                    if longer > groups {
                        break;
                    }
                    group = longer;
                    rest.next();
                }
                group
            }
            literal => {
                text.push(literal);
                continue;
            }
        };
        if !text.is_empty() {
            pieces.push(Piece::Text(std::mem::take(&mut text)));
        }
        pieces.push(Piece::Group(group));
    }
    if !text.is_empty() {
        pieces.push(Piece::Text(text));
    }
    Ok(pieces)
}
