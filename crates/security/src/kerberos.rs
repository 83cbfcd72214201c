//! Which name a Kerberos principal gets: Kafka's `sasl.kerberos.principal.to.local.rules` and ZooKeeper's `security.auth_to_local`.
//!
//! `DEFAULT` takes the first component of a principal in the default realm. `RULE:[N:format](pattern)s/from/to/g/L` applies to
//! principals with N components: it formats them (`$0` is the realm), matches if the pattern matches the whole result, and then
//! applies the substitution. Everything after the format is optional. The first matching rule wins.

use std::str::FromStr;

use crate::mapping::{CaseConversion, Replace};

/// The rules of one protocol front end.
#[derive(Clone, Debug, PartialEq)]
pub struct LocalRules(Vec<Rule>);

#[derive(Clone, Debug, PartialEq)]
enum Rule {
    Default,
    Format(Box<Format>),
}

#[derive(Clone, Debug, PartialEq)]
struct Format {
    parts: usize,
    /// Texts, each with the number of the part that follows it.
    pieces: Vec<(String, Option<usize>)>,
    pattern: Option<Replace>,
    /// The substitution, and whether it replaces all matches or only the first.
    substitution: Option<(Replace, bool)>,
    letters: CaseConversion,
}

/// How a front end maps principals to names.
#[derive(Clone, Debug, PartialEq)]
pub enum Naming {
    /// By the rules. A principal that matches no rule is rejected.
    Kafka(LocalRules),
    /// By the rules, optionally followed by host and realm. A principal that matches no rule is used unchanged.
    ZooKeeper {
        /// `security.auth_to_local`
        rules: LocalRules,
        /// Unless `kerberos.removeHostFromPrincipal`.
        keeps_host: bool,
        /// Unless `kerberos.removeRealmFromPrincipal`.
        keeps_realm: bool,
    },
}

/// An invalid list of rules.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid rule `{rule}`: {reason}")]
pub struct LocalRuleError {
    /// The value from the rule on.
    pub rule: String,
    /// What is wrong with it.
    pub reason: String,
}

impl Naming {
    /// The name of a principal, such as `ann@EXAMPLE.COM` or `app/host@EXAMPLE.COM`; `None` if it must be rejected.
    pub fn name(&self, principal: &str, default_realm: &str) -> Option<String> {
        let (who, realm) = principal.split_once('@')?;
        let parts: Vec<&str> = std::iter::once(realm).chain(who.split('/')).collect();
        // A backslash escapes `@` or `/`, which could make one principal look like another. That realm denotes anonymous clients
        // (RFC 8062).
        let is_strange = principal.contains('\\') || realm.contains('@') || realm == "WELLKNOWN:ANONYMOUS";
        if is_strange || parts.len() > 3 || parts.contains(&"") {
            return None;
        }
        match self {
            Naming::Kafka(rules) => rules.name(&parts, default_realm),
            Naming::ZooKeeper { rules, keeps_host, keeps_realm } => {
                let Some(name) = rules.name(&parts, default_realm) else { return Some(principal.to_owned()) };
                let host = parts.get(2).filter(|_| *keeps_host).map(|host| format!("/{host}"));
                let realm = keeps_realm.then(|| format!("@{realm}"));
                Some(std::iter::once(name).chain(host).chain(realm).collect())
            }
        }
    }
}

impl LocalRules {
    /// `parts` are the realm and one or two more.
    fn name(&self, parts: &[&str], default_realm: &str) -> Option<String> {
        let name = self.0.iter().find_map(|rule| match rule {
            Rule::Default => parts.get(1).filter(|_| parts[0] == default_realm).map(|it| (*it).to_owned()),
            Rule::Format(format) => format.apply(parts),
        });
        name.filter(|name| !name.is_empty() && !name.contains(['/', '@']))
    }
}

impl FromStr for LocalRules {
    type Err = LocalRuleError;

    /// Kafka separates rules with commas, ZooKeeper with spaces.
    fn from_str(text: &str) -> Result<LocalRules, LocalRuleError> {
        let is_between = |c: char| c.is_whitespace() || c == ',';
        let mut rules = Vec::new();
        let mut rest = text.trim_start_matches(is_between);
        while !rest.is_empty() {
            let fault = |reason: String| LocalRuleError { rule: rest.trim_end().to_owned(), reason };
            let (rule, behind) = match rest.strip_prefix("DEFAULT") {
                Some(behind) => (Rule::Default, behind),
                None => {
                    Format::read(rest).map(|(it, behind)| (Rule::Format(it.into()), behind)).map_err(fault)?
                }
            };
            if !behind.is_empty() && !behind.starts_with(is_between) {
                return Err(fault(FORM.to_owned()));
            }
            rules.push(rule);
            rest = behind.trim_start_matches(is_between);
        }
        Ok(LocalRules(rules))
    }
}

const FORM: &str = "expected DEFAULT or a rule such as RULE:[1:$1@$0](.*@EXAMPLE.COM)s/@.*//";

impl Format {
    /// The rule that a text begins with, and the rest.
    fn read(text: &str) -> Result<(Format, &str), String> {
        let (head, mut rest) = text.strip_prefix("RULE:[").and_then(|it| it.split_once(']')).ok_or(FORM)?;
        let (parts, format) = head.split_once(':').ok_or(FORM)?;
        let parts = parts.parse().map_err(|_| FORM)?;
        let (mut pattern, mut substitution) = (None, None);
        if let Some(inner) = rest.strip_prefix('(') {
            let (inner, behind) = inner.split_once(')').ok_or(FORM)?;
            (pattern, rest) = (Some(Replace::new(inner, "", CaseConversion::Unchanged)?), behind);
        }
        if let Some(inner) = rest.strip_prefix("s/") {
            let (from, inner) = inner.split_once('/').ok_or(FORM)?;
            let (to, behind) = inner.split_once('/').ok_or(FORM)?;
            substitution =
                Some((Replace::new(from, to, CaseConversion::Unchanged)?, behind.starts_with('g')));
            rest = behind.strip_prefix('g').unwrap_or(behind);
        }
        let (letters, rest) = CaseConversion::read(rest.strip_prefix('/').unwrap_or(rest));
        Ok((Format { parts, pieces: pieces(format, parts)?, pattern, substitution, letters }, rest))
    }

    fn apply(&self, parts: &[&str]) -> Option<String> {
        if parts.len() - 1 != self.parts {
            return None;
        }
        let part = |number: &Option<usize>| number.and_then(|number| parts.get(number).copied());
        let pieces = self.pieces.iter().flat_map(|(text, number)| [text, part(number).unwrap_or_default()]);
        let written: String = pieces.collect();
        if self.pattern.as_ref().is_some_and(|pattern| !pattern.fits(&written)) {
            return None;
        }
        Some(self.letters.of(match &self.substitution {
            Some((replace, all)) => replace.replace(&written, *all),
            None => written,
        }))
    }
}

/// Parses a format.
fn pieces(mut format: &str, parts: usize) -> Result<Vec<(String, Option<usize>)>, String> {
    let mut pieces = Vec::new();
    while let Some((text, behind)) = format.split_once('$') {
        let (digits, rest) = behind.split_at(behind.bytes().take_while(u8::is_ascii_digit).count());
        let number = digits.parse().ok().filter(|number| *number <= parts);
        let number =
            number.ok_or_else(|| format!("a $ in the format must refer to a component, $0 to ${parts}"))?;
        pieces.push((text.to_owned(), Some(number)));
        format = rest;
    }
    pieces.push((format.to_owned(), None));
    Ok(pieces)
}
