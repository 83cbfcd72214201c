//! A client's regular expression, which a whole name has to match. Kafka reads them with RE2J, whose syntax and linear time this one shares.
use kafka_wire::ErrorCode;
use regex::{Regex, RegexBuilder};

/// The most memory that a compiled expression may take, in bytes.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// The longest expression, in bytes: the longest string of the protocol.
const EXPRESSION_BYTES_MAX: usize = i16::MAX as usize;

/// A compiled expression.
#[derive(Clone, Debug)]
pub struct Pattern(Regex);

impl Pattern {
    /// Compiles an expression.
    ///
    /// # Errors
    /// `INVALID_REGULAR_EXPRESSION` if the expression is invalid or too large.
    pub fn new(expression: &str) -> Result<Pattern, ErrorCode> {
        if expression.len() > EXPRESSION_BYTES_MAX {
            return Err(ErrorCode::INVALID_REGULAR_EXPRESSION);
        }
        let compile = |text: &str| RegexBuilder::new(text).size_limit(COMPILED_BYTES_MAX).build();
        // Compile it without the enclosing group first, or `a)|(b` would escape the anchors.
        let whole = compile(expression).and_then(|_| compile(&format!(r"\A(?:{expression})\z")));
        whole.map(Pattern).map_err(|_| ErrorCode::INVALID_REGULAR_EXPRESSION)
    }

    /// Whether all of the name matches.
    pub fn matches(&self, name: &str) -> bool {
        self.0.is_match(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_names_match_and_invalid_expressions_are_rejected() {
        let pattern = Pattern::new(r"pay-\d+|x").expect("an expression");
        assert_eq!(
            ["pay-12", "x", "pay-12a", "ax"].map(|name| pattern.matches(name)),
            [true, true, false, false]
        );
        for invalid in ["(", "a)|(b", "(a{1000}){1000}"] {
            assert_eq!(Pattern::new(invalid).err(), Some(ErrorCode::INVALID_REGULAR_EXPRESSION), "{invalid}");
        }
    }
}
