//! Bounds Protobuf text before it is parsed. The result is ASCII without comments, so the parser cannot disagree about which
//! brackets count. Line numbers are preserved.
use crate::limits::{NAME_BYTES_MAX, PROTOBUF_DEPTH_MAX, PROTOBUF_TOKENS_MAX};
use crate::{Result, ensure, error};

/// The ranges of an `extensions` statement with options. The parser copies the options for each range.
const RANGES_WITH_OPTIONS_MAX: usize = 4;
/// The cost in tokens of a number with an exponent, which the parser expands to all its digits.
const EXPONENT_TOKENS: usize = 32;

#[derive(Default)]
struct Scanner {
    out: String,
    /// The closing brackets that are due.
    open: Vec<u8>,
    /// The dots in the current name.
    dots: usize,
    /// The ranges so far, within an `extensions` statement.
    ranges: Option<usize>,
}

pub(super) fn sanitize(text: &str, tokens_left: &mut usize) -> Result<String> {
    let (mut scanner, mut rest) = (Scanner::default(), text.trim_start_matches('\u{feff}').as_bytes());
    while !rest.is_empty() {
        let step = scanner.step(rest);
        let (length, tokens) =
            step.map_err(|error| error.at(&format!("line {}", scanner.out.split('\n').count())))?;
        *tokens_left = tokens_left
            .checked_sub(tokens)
            .ok_or_else(|| error!("the schema has more than {PROTOBUF_TOKENS_MAX} tokens"))?;
        rest = &rest[length..];
    }
    Ok(scanner.out)
}

impl Scanner {
    /// Handles the start of `rest`. Returns its length and its cost in tokens.
    fn step(&mut self, rest: &[u8]) -> Result<(usize, usize)> {
        let word = rest.iter().take_while(|it| it.is_ascii_alphanumeric() || **it == b'_').count();
        let blank = match rest {
            [b'/', b'/', ..] | [b'#', ..] => rest.iter().take_while(|it| **it != b'\n').count(),
            [b'/', b'*', body @ ..] => {
                4 + body
                    .windows(2)
                    .position(|it| it == b"*/")
                    .ok_or_else(|| error!("unterminated comment"))?
            }
            [b' ' | b'\t'..=b'\r', ..] => 1,
            [b'"' | b'\'', ..] => return Ok((self.string(rest)?, 1)),
            _ if word > 0 => return Ok((word, self.word(&rest[..word])?)),
            _ => return self.symbol(rest[0]).map(|()| (1, 1)),
        };
        self.out.extend(rest[..blank].iter().map(|it| if *it == b'\n' { '\n' } else { ' ' }));
        Ok((blank, 0))
    }

    fn word(&mut self, word: &[u8]) -> Result<usize> {
        ensure!(word.len() <= NAME_BYTES_MAX, "a name exceeds {NAME_BYTES_MAX} bytes");
        let is_number = word[0].is_ascii_digit();
        let has_exponent = match word {
            [b'e' | b'E', digits @ ..] => {
                digits.first().is_none_or(u8::is_ascii_digit) && self.out.ends_with('.')
            }
            _ => is_number && word.iter().any(|it| matches!(it, b'e' | b'E')),
        };
        match word {
            // The parser accepts `-inf` only as a default value.
            b"inf"
                if self.out.trim_end().strip_suffix('-').is_some_and(|it| it.trim_end().ends_with('=')) =>
            {
                self.out.push_str("1e999");
                return Ok(1);
            }
            b"extensions" => self.ranges = Some(1),
            b"to" | b"max" => {}
            _ => self.ranges = self.ranges.filter(|_| is_number),
        }
        self.out.extend(word.iter().copied().map(char::from));
        Ok(if has_exponent { EXPONENT_TOKENS } else { 1 })
    }

    fn symbol(&mut self, symbol: u8) -> Result<()> {
        match symbol {
            b'(' => self.open.push(b')'),
            b'{' => self.open.push(b'}'),
            b'<' => self.open.push(b'>'),
            b'[' => {
                ensure!(
                    self.ranges.take().unwrap_or(0) <= RANGES_WITH_OPTIONS_MAX,
                    "too many extension ranges share their options"
                );
                self.open.push(b']');
            }
            b')' | b'}' | b'>' | b']' => {
                ensure!(self.open.pop() == Some(symbol), "unexpected '{}'", char::from(symbol))
            }
            b'.' => self.dots += 1,
            b',' => (self.dots, self.ranges) = (0, self.ranges.map(|count| count + 1)),
            b'=' | b';' | b':' => self.dots = 0,
            b'-' | b'+' | b'/' => {}
            _ => return Err(error!("unexpected character '{}'", symbol.escape_ascii())),
        }
        ensure!(
            self.open.len().max(self.dots) <= PROTOBUF_DEPTH_MAX,
            "the schema is nested deeper than {PROTOBUF_DEPTH_MAX} levels"
        );
        self.out.push(symbol.into());
        Ok(())
    }

    /// Copies a string literal. Brackets in it are escaped, so they stay harmless if the parser rejects an escape sequence.
    fn string(&mut self, rest: &[u8]) -> Result<usize> {
        let mut is_escaped = false;
        for (index, &byte) in rest.iter().enumerate().take_while(|it| *it.1 != b'\n') {
            if (b' '..=b'~').contains(&byte) && !b"{}<>[]".contains(&byte) {
                self.out.push(byte.into());
            } else {
                ensure!(!is_escaped, "invalid escape sequence");
                self.out.push_str(&format!("\\{byte:03o}"));
            }
            if index > 0 && byte == rest[0] && !is_escaped {
                return Ok(index + 1);
            }
            is_escaped = byte == b'\\' && !is_escaped;
        }
        Err(error!("unterminated string"))
    }
}
