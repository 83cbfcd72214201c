//! JAAS configuration: which login modules a server or a client uses, and the names and passwords in their options.
//!
//! There are two forms of it. Kafka's `sasl.jaas.config` is one module, `CLASS required name="value" ...;`. A file, such as Java's
//! `java.security.auth.login.config` names, has sections of such modules, `NAME { ... };`. Values may be without quotes.
//!
//! Invariant: errors contain positions and keys, but never a value, because most values are secret.

use std::collections::BTreeMap;

use crate::secret::{Passwords, Secret};

/// The prefix of the options that define users.
const USER_PREFIX: &str = "user_";

/// The login modules that are known here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginModuleKind {
    /// `org.apache.kafka.common.security.plain.PlainLoginModule`.
    Plain,
    /// `org.apache.kafka.common.security.scram.ScramLoginModule`.
    Scram,
    /// `org.apache.zookeeper.server.auth.DigestLoginModule`.
    Digest,
    /// `org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule`.
    OAuthBearer,
    /// `com.sun.security.auth.module.Krb5LoginModule`.
    Kerberos,
    /// Another class.
    Other,
}

/// One login module with its options.
#[derive(Clone, Debug)]
pub struct LoginModule {
    class: String,
    options: BTreeMap<String, Secret>,
}

impl LoginModule {
    /// Reads a value of `sasl.jaas.config`.
    pub fn parse(text: &str) -> Result<LoginModule, JaasError> {
        let mut reader = Reader { text, at: 0 };
        let module = reader.module(None)?;
        match reader.skip_blanks()? {
            None => Ok(module),
            Some(_) => Err(reader.fault("only one login module is allowed here")),
        }
    }

    /// The name of the class.
    pub fn class(&self) -> &str {
        &self.class
    }

    /// Which of the known modules it is.
    pub fn kind(&self) -> LoginModuleKind {
        match self.class.as_str() {
            "org.apache.kafka.common.security.plain.PlainLoginModule" => LoginModuleKind::Plain,
            "org.apache.kafka.common.security.scram.ScramLoginModule" => LoginModuleKind::Scram,
            "org.apache.zookeeper.server.auth.DigestLoginModule" => LoginModuleKind::Digest,
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule" => {
                LoginModuleKind::OAuthBearer
            }
            "com.sun.security.auth.module.Krb5LoginModule" => LoginModuleKind::Kerberos,
            _ => LoginModuleKind::Other,
        }
    }

    /// An option by name.
    pub fn option(&self, name: &str) -> Option<&Secret> {
        self.options.get(name)
    }

    /// All options, sorted by name.
    pub fn options(&self) -> impl Iterator<Item = (&str, &Secret)> {
        self.options.iter().map(|(name, value)| (name.as_str(), value))
    }

    /// The users that a server accepts, from the options `user_NAME="password"`.
    pub fn users(&self) -> Passwords {
        let named = |(key, password): (&String, &Secret)| {
            key.strip_prefix(USER_PREFIX).map(|name| (name.to_owned(), password.clone()))
        };
        self.options.iter().filter_map(named).collect()
    }

    /// The `username` and `password` with which a client authenticates.
    pub fn login(&self) -> Option<(&str, &Secret)> {
        Some((self.option("username")?.expose(), self.option("password")?))
    }
}

#[derive(Clone, Debug, Default)]
pub struct JaasFile(BTreeMap<String, Vec<LoginModule>>);

impl JaasFile {
    /// Reads all sections of a file that refers to no properties.
    ///
    /// # Errors
    /// [`JaasError`] with the line.
    pub fn parse(text: &str) -> Result<JaasFile, JaasError> {
        JaasFile::parse_sections(text, &|_| true, &|_| None)
    }

    /// Reads the sections that `is_needed` selects. `${name}` in their values is replaced by `property`, as Java does with system
    /// properties. Of other sections only the syntax is checked.
    pub fn parse_sections(
        text: &str,
        is_needed: &dyn Fn(&str) -> bool,
        property: PropertyLookup<'_>,
    ) -> Result<JaasFile, JaasError> {
        let mut reader = Reader { text: text.trim_start_matches('\u{feff}'), at: 0 };
        let mut sections = BTreeMap::new();
        while reader.skip_blanks()?.is_some() {
            let name = reader.word("a section name")?;
            reader.sign('{', "after the section name")?;
            let mut modules = Vec::new();
            while !matches!(reader.skip_blanks()?, Some('}') | None) {
                modules.push(reader.module(is_needed(&name).then_some(property))?);
            }
            reader.sign('}', "at the end of a section")?;
            reader.sign(';', "after the } of a section")?;
            if sections.insert(name.clone(), modules).is_some() {
                return Err(reader.fault(&format!("duplicate section {name}")));
            }
        }
        sections.retain(|name, _| is_needed(name));
        Ok(JaasFile(sections))
    }

    /// The modules of a section, such as `Server` for ZooKeeper's clients.
    pub fn section(&self, name: &str) -> Option<&[LoginModule]> {
        self.0.get(name).map(Vec::as_slice)
    }

    /// The modules for a Kafka listener: those of `LISTENER.KafkaServer`, with the listener's name in lower case, or else of `KafkaServer`.
    pub fn listener(&self, listener: &str) -> Option<&[LoginModule]> {
        let own = format!("{}.KafkaServer", listener.to_lowercase());
        self.section(&own).or_else(|| self.section("KafkaServer"))
    }
}

/// A JAAS syntax error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid JAAS configuration in line {line}: {reason}")]
pub struct JaasError {
    /// Counted from 1.
    pub line: usize,
    /// What is wrong there.
    pub reason: String,
}

/// Returns the value of a Java system property.
pub type PropertyLookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Replaces each `${name}`; `None` if one is unset. As in Java's `PropertyExpander`, `${/}` is a slash and `${{text}}` is literal.
fn expand(value: &str, property: PropertyLookup<'_>) -> Option<String> {
    let (mut expanded, mut rest) = (String::new(), value);
    while let Some((before, reference)) = rest.split_once("${") {
        let is_literal = reference.starts_with('{');
        let Some((name, after)) = reference.split_once(if is_literal { "}}" } else { "}" }) else { break };
        expanded.push_str(before);
        match name {
            _ if is_literal => expanded.extend(["${", name, "}}"]),
            "/" => expanded.push('/'),
            _ => expanded.push_str(&property(name)?),
        }
        rest = after;
    }
    expanded.push_str(rest);
    // An empty property must not become an empty password.
    Some(expanded).filter(|expanded| !expanded.is_empty() || value.is_empty())
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Reader<'a> {
    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn fault(&self, reason: &str) -> JaasError {
        JaasError { line: 1 + self.text[..self.at].matches('\n').count(), reason: reason.to_owned() }
    }

    /// Skips blanks and comments. Returns the next character, unless this is the end.
    fn skip_blanks(&mut self) -> Result<Option<char>, JaasError> {
        loop {
            let rest = self.rest();
            let blanks = rest.len() - rest.trim_start().len();
            self.at += blanks;
            let rest = self.rest();
            if rest.starts_with("//") {
                self.at += rest.find('\n').unwrap_or(rest.len());
            } else if rest.starts_with("/*") {
                self.at += rest.find("*/").ok_or_else(|| self.fault("unterminated comment"))? + 2;
            } else {
                return Ok(rest.chars().next());
            }
        }
    }

    fn sign(&mut self, sign: char, place: &str) -> Result<(), JaasError> {
        if self.skip_blanks()? != Some(sign) {
            return Err(self.fault(&format!("a {sign} is missing {place}")));
        }
        self.at += sign.len_utf8();
        Ok(())
    }

    /// `CLASS required name="value" ...;`
    fn module(&mut self, property: Option<PropertyLookup<'_>>) -> Result<LoginModule, JaasError> {
        let class = self.word("a login module class")?;
        let flag = self.word("the control flag (required, requisite, sufficient or optional)")?;
        let flags = ["required", "requisite", "sufficient", "optional"];
        if !flags.iter().any(|known| known.eq_ignore_ascii_case(&flag)) {
            return Err(self
                .fault(&format!("{class} must be followed by required, requisite, sufficient or optional")));
        }
        let mut options = BTreeMap::new();
        loop {
            match self.skip_blanks()? {
                Some(';') => break,
                None | Some('}') => {
                    return Err(self.fault(&format!("the ; after the options of {class} is missing")));
                }
                Some(_) => {}
            }
            let key = self.word("an option name")?;
            self.sign('=', &format!("after {key}"))?;
            let mut value = self.value(&key)?;
            if let Some(property) = property {
                value = expand(&value, property).ok_or_else(|| {
                    self.fault(&format!("{key} refers to a Java system property that is unset or empty; set it like a configuration key"))
                })?;
            }
            options.insert(key, Secret::from(value.as_str()));
        }
        self.at += 1;
        Ok(LoginModule { class, options })
    }

    /// A name, which may be in quotes.
    fn word(&mut self, what: &str) -> Result<String, JaasError> {
        let missing = |reader: &Reader<'_>| reader.fault(&format!("{what} is missing"));
        match self.skip_blanks()? {
            Some(quote @ ('"' | '\'')) => self.quoted(quote),
            Some(_) => {
                let word = self.bare(|c| "={};\"'".contains(c));
                if word.is_empty() { Err(missing(self)) } else { Ok(word) }
            }
            None => Err(missing(self)),
        }
    }

    fn value(&mut self, key: &str) -> Result<String, JaasError> {
        match self.skip_blanks()? {
            Some(quote @ ('"' | '\'')) => self.quoted(quote),
            _ => {
                let value = self.bare(|c| c == ';');
                if value.is_empty() { Err(self.fault(&format!("{key} has no value"))) } else { Ok(value) }
            }
        }
    }

    /// Unquoted text, up to whitespace or a delimiter.
    fn bare(&mut self, is_end: impl Fn(char) -> bool) -> String {
        let rest = self.rest();
        let end = rest.find(|c: char| c.is_whitespace() || is_end(c)).unwrap_or(rest.len());
        self.at += end;
        rest[..end].to_owned()
    }

    /// Text in quotes, with the escapes of Java's StreamTokenizer. It ends in its line.
    fn quoted(&mut self, quote: char) -> Result<String, JaasError> {
        let unclosed = self.fault("unterminated quote");
        let mut text = String::new();
        let mut rest = self.rest().char_indices().skip(1).peekable();
        while let Some((at, c)) = rest.next() {
            match c {
                _ if c == quote => {
                    self.at += at + c.len_utf8();
                    return Ok(text);
                }
                '\n' | '\r' => break,
                '\\' => match rest.next() {
                    Some((_, digit @ '0'..='7')) => {
                        let mut code = digit.to_digit(8).unwrap_or_default();
                        // Three digits if the first one is at most 3, else two.
                        for _ in 0..if digit <= '3' { 2 } else { 1 } {
                            let Some((_, digit)) = rest.next_if(|(_, next)| next.is_digit(8)) else { break };
                            code = code * 8 + digit.to_digit(8).unwrap_or_default();
                        }
                        text.extend(char::from_u32(code));
                    }
                    Some((_, escaped)) => text.push(match escaped {
                        'n' => '\n',
                        't' => '\t',
                        'r' => '\r',
                        'a' => '\x07',
                        'b' => '\x08',
                        'f' => '\x0c',
                        'v' => '\x0b',
                        other => other,
                    }),
                    None => break,
                },
                _ => text.push(c),
            }
        }
        Err(unclosed)
    }
}
