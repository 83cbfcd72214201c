//! Translates Java regular expressions for the crate `regex`, which has no backtracking and partly different semantics.
//!
//! Invariant: a pattern matches exactly what it matches in Java, or it is rejected. A wrong match would yield a wrong identity.

use std::iter::Peekable;
use std::str::Chars;

/// What `.` matches in Java: no end of a line.
const ANY: &str = r"[^\n\r\u{85}\u{2028}\u{2029}]";

/// Why a pattern cannot be translated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not supported")]
pub(crate) struct Unsupported(String);

/// The pattern in the language of the crate `regex`.
pub(crate) fn translate(java: &str) -> Result<String, Unsupported> {
    let mut translator = Translator { rest: java.chars().peekable(), out: String::new(), classes: 0 };
    translator.run()?;
    Ok(translator.out)
}

struct Translator<'a> {
    rest: Peekable<Chars<'a>>,
    out: String,
    /// How many classes, which nest, are open.
    classes: usize,
}

impl Translator<'_> {
    fn run(&mut self) -> Result<(), Unsupported> {
        while let Some(next) = self.rest.next() {
            match next {
                '\\' => self.escape()?,
                _ if self.classes > 0 => self.in_class(next)?,
                '[' => self.open_class(),
                '.' => self.out.push_str(ANY),
                '(' => self.group()?,
                '*' | '+' | '?' | '{' => self.quantifier(next)?,
                '^' | '$' | '|' | ')' => self.out.push(next),
                literal => self.literal(literal),
            }
        }
        Ok(())
    }

    fn literal(&mut self, literal: char) {
        self.out.push_str(&regex::escape(literal.encode_utf8(&mut [0; 4])));
    }

    fn open_class(&mut self) {
        self.classes += 1;
        self.out.push('[');
        if self.rest.next_if_eq(&'^').is_some() {
            self.out.push('^');
        }
        if self.rest.next_if_eq(&']').is_some() {
            self.literal(']');
        }
    }

    fn in_class(&mut self, next: char) -> Result<(), Unsupported> {
        match next {
            '[' => self.open_class(),
            ']' => {
                self.classes -= 1;
                self.out.push(']');
            }
            '&' if self.rest.next_if_eq(&'&').is_some() => self.out.push_str("&&"),
            '-' if self.rest.peek() == Some(&'-') => return Err(Unsupported("--".to_owned())),
            '-' => self.out.push('-'),
            literal => self.literal(literal),
        }
        Ok(())
    }

    /// What follows a `(`. Look-around and flags other than `i` have no counterpart.
    fn group(&mut self) -> Result<(), Unsupported> {
        self.out.push('(');
        if self.rest.next_if_eq(&'?').is_none() {
            return Ok(());
        }
        let (first, second) = (self.rest.next(), self.rest.peek().copied());
        match (first, second) {
            (Some(':'), _) => self.out.push_str("?:"),
            (Some('i'), Some(end @ (')' | ':'))) => {
                self.rest.next();
                self.out.push_str("?i");
                self.out.push(end);
            }
            (Some('<'), Some(letter)) if letter.is_ascii_alphabetic() => {
                self.out.push_str("?<");
                while let Some(part) = self.rest.next_if(char::is_ascii_alphanumeric) {
                    self.out.push(part);
                }
                self.rest.next_if_eq(&'>').ok_or_else(|| Unsupported("(?<".to_owned()))?;
                self.out.push('>');
            }
            _ => return Err(Unsupported(["(?".to_owned(), first.into_iter().collect()].concat())),
        }
        Ok(())
    }

    /// A quantifier may be lazy. A possessive one would quietly mean something else.
    fn quantifier(&mut self, first: char) -> Result<(), Unsupported> {
        self.out.push(first);
        if first == '{' {
            while let Some(part) = self.rest.next_if(|part| part.is_ascii_digit() || *part == ',') {
                self.out.push(part);
            }
            self.rest.next_if_eq(&'}').ok_or_else(|| Unsupported("{".to_owned()))?;
            self.out.push('}');
        }
        if self.rest.next_if_eq(&'?').is_some() {
            self.out.push('?');
        }
        match self.rest.peek() {
            Some(again @ ('*' | '+' | '?' | '{')) => Err(Unsupported(format!("{first}{again}"))),
            _ => Ok(()),
        }
    }

    fn escape(&mut self) -> Result<(), Unsupported> {
        let Some(next) = self.rest.next() else { return Err(Unsupported("\\".to_owned())) };
        let plain = match next {
            // Java's character classes are ASCII only.
            'd' => "[0-9]",
            'D' => "[^0-9]",
            'w' => "[0-9A-Za-z_]",
            'W' => "[^0-9A-Za-z_]",
            's' => r"[ \t\n\x0B\f\r]",
            'S' => r"[^ \t\n\x0B\f\r]",
            't' => r"\t",
            'n' => r"\n",
            'r' => r"\r",
            'f' => r"\f",
            'a' => r"\a",
            'e' => r"\x1B",
            'b' if self.classes == 0 => r"\b",
            'B' if self.classes == 0 => r"\B",
            'A' if self.classes == 0 => r"\A",
            'z' if self.classes == 0 => r"\z",
            'x' | 'u' => {
                self.out.push('\\');
                self.out.push(next);
                return self.hexadecimal(next);
            }
            'p' | 'P' => return self.named_class(next == 'P'),
            'Q' => {
                self.quoted();
                return Ok(());
            }
            _ if next.is_ascii_alphanumeric() => return Err(Unsupported(format!("\\{next}"))),
            literal => {
                self.literal(literal);
                return Ok(());
            }
        };
        self.out.push_str(plain);
        Ok(())
    }

    /// `7F` of `\x7F`, `{7F}` of `\x{7F}`, `007F` of `\u007F`.
    fn hexadecimal(&mut self, kind: char) -> Result<(), Unsupported> {
        let fault = || Unsupported(format!("\\{kind}"));
        if kind == 'x' && self.rest.next_if_eq(&'{').is_some() {
            self.out.push('{');
            while let Some(digit) = self.rest.next_if(char::is_ascii_hexdigit) {
                self.out.push(digit);
            }
            self.rest.next_if_eq(&'}').ok_or_else(fault)?;
            self.out.push('}');
            return Ok(());
        }
        for _ in 0..if kind == 'x' { 2 } else { 4 } {
            self.out.push(self.rest.next_if(char::is_ascii_hexdigit).ok_or_else(fault)?);
        }
        Ok(())
    }

    /// `\p{Alpha}` and the like, which are of ASCII. Others need tables of Unicode.
    fn named_class(&mut self, negated: bool) -> Result<(), Unsupported> {
        let mut name = String::new();
        if self.rest.next_if_eq(&'{').is_some() {
            while let Some(part) = self.rest.next_if(|part| *part != '}') {
                name.push(part);
            }
            self.rest.next();
        }
        let posix =
            ["Lower", "Upper", "Alpha", "Digit", "Alnum", "Punct", "Graph", "Print", "Blank", "Cntrl"];
        let class = match name.as_str() {
            "ASCII" => "ascii".to_owned(),
            "XDigit" => "xdigit".to_owned(),
            "Space" => "space".to_owned(),
            known if posix.contains(&known) => known.to_ascii_lowercase(),
            _ => return Err(Unsupported(format!("\\p{{{name}}}"))),
        };
        self.out.push_str(if negated { "[[:^" } else { "[[:" });
        self.out.push_str(&class);
        self.out.push_str(":]]");
        Ok(())
    }

    /// Literal text up to `\E`.
    fn quoted(&mut self) {
        while let Some(next) = self.rest.next() {
            if next == '\\' && self.rest.next_if_eq(&'E').is_some() {
                return;
            }
            self.literal(next);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use regex::Regex;

    fn matches(java: &str, text: &str) -> bool {
        let pattern = translate(java).unwrap_or_else(|error| panic!("{java}: {error}"));
        Regex::new(&format!(r"\A(?:{pattern})\z"))
            .unwrap_or_else(|error| panic!("{java}: {error}"))
            .is_match(text)
    }

    #[test]
    fn patterns_mean_what_they_mean_in_java() {
        // The results of `text.matches(pattern)` on OpenJDK 17.
        for (java, text, wanted) in [
            ("CN=(.*?),.*", "CN=ann,OU=x", true),
            ("CN=.*", "CN=a\nb", false),
            ("CN=.*", "CN=a\u{2028}b", false),
            (r"\w+", "ann_1", true),
            (r"\w+", "änn", false),
            (r"\d", "٣", false),
            (r"[\w-z]+", "a-z", true),
            (r"[\w.-]+@\S+", "a.b-c@d", true),
            (r"a\/b", "a/b", true),
            (r"a\ b\,c", "a b,c", true),
            (r"[^,&&[^=]]+", "ab", true),
            ("[^,&&[^=]]+", "a=b", true),
            ("[^a&&b]+", "b", true),
            ("[a-z&&[^b]]+", "abc", false),
            ("[]a-]+", "]-a", true),
            ("[a&b]+", "a&b", true),
            ("[[:x]]+", ":x", true),
            ("[~a#]+", "~#", true),
            (r"\Qa.b*\E+", "a.b**", true),
            (r"\Qa.b\E", "axb", false),
            (r"(?i)cn=ann", "CN=Ann", true),
            (r"(?:a|b){2,3}", "abab", false),
            (r"(?<name>a+)b", "aab", true),
            (r"\x41\u0042\x{43}", "ABC", true),
            (r"\p{Alpha}+\P{Alpha}", "ab1", true),
            (r"\p{Alpha}", "ä", false),
            ("a]b}", "a]b}", true),
            ("^a$", "a", true),
        ] {
            assert_eq!(matches(java, text), wanted, "{java} on {text:?}");
        }
    }

    #[test]
    fn patterns_with_different_semantics_are_rejected() {
        for java in [
            "(?=a)b",
            "(?!a)b",
            "(?<=a)b",
            "(?<!a)b",
            "(?>a)b",
            "(?s)a",
            "(?m)^a",
            "(a)\\1",
            "a*+b",
            "a++",
            "a?+",
            "a{2}+",
            "a**",
            r"\R",
            r"\p{L}",
            r"\p{javaLowerCase}",
            r"\Z",
            r"\k<n>",
            r"\07",
            r"[\b]",
            "[a--b]",
            r"a\",
            "a{",
            r"\xZ",
        ] {
            assert!(translate(java).is_err(), "{java} is refused");
        }
        assert_eq!(
            translate("a*+").map_err(|error| error.to_string()),
            Err("`*+` is not supported".to_owned())
        );
    }
}
