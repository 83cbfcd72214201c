//! A Java regular expression that must match the whole text, as with `Matcher.matches`.
use crate::java_regex;
use regex::{Regex, RegexBuilder};

/// How much memory a compiled pattern may take.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// A compiled pattern. Matching takes time in proportion to the text.
#[derive(Clone, Debug)]
pub struct JavaPattern(Regex);

impl JavaPattern {
    /// Compiles a pattern.
    ///
    /// # Errors
    /// The pattern is invalid, or uses a construct that would behave differently here.
    pub fn new(pattern: &str) -> Result<JavaPattern, String> {
        let translated = java_regex::translate(pattern).map_err(|error| error.to_string())?;
        let compile = |pattern: &str| {
            let compiled = RegexBuilder::new(pattern).size_limit(COMPILED_BYTES_MAX).build();
            // The first lines of the crate's errors point into the translated text.
            compiled.map_err(|error| error.to_string().lines().last().unwrap_or_default().to_owned())
        };
        // Compile it without the enclosing group first, or `a)(b` would be accepted.
        compile(&translated)?;
        compile(&format!(r"\A(?:{translated})\z")).map(JavaPattern)
    }

    /// Whether all of the text matches.
    pub fn matches(&self, text: &str) -> bool {
        self.0.is_match(text)
    }
}
