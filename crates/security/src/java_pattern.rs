//! A regular expression of Java's that a whole text must match, as `Matcher.matches` asks.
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
    /// What is wrong with it, or what of it would mean something else here.
    pub fn new(pattern: &str) -> Result<JavaPattern, String> {
        let translated = java_regex::translate(pattern).map_err(|error| error.to_string())?;
        let compile = |pattern: &str| {
            let compiled = RegexBuilder::new(pattern).size_limit(COMPILED_BYTES_MAX).build();
            // The first lines of the crate's errors point into the translated text.
            compiled.map_err(|error| error.to_string().lines().last().unwrap_or_default().to_owned())
        };
        // By itself first: `a)(b` is no pattern, though it would be one between parentheses.
        compile(&translated)?;
        compile(&format!(r"\A(?:{translated})\z")).map(JavaPattern)
    }

    /// Whether all of the text matches.
    pub fn matches(&self, text: &str) -> bool {
        self.0.is_match(text)
    }
}
