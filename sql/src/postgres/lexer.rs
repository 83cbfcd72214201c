//! Splits text into statements and tokens for the listener, which only has to recognize a few short forms.
//!
//! Invariant: it takes linear time and never fails; what it does not understand is left to the parser in the backend.
use std::borrow::Cow;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Token<'a> {
    /// A keyword, or an identifier without quotes.
    Word(&'a str),
    /// An identifier in double quotes.
    Quoted(Cow<'a, str>),
    Text(Cow<'a, str>),
    Number(&'a str),
    /// `$n`, counted from 1.
    Parameter(usize),
    Symbol(char),
    /// A string with escapes or in dollar quotes, or anything that is not terminated.
    Other,
}

/// A statement that has tokens.
pub(super) struct Statement<'a> {
    pub(super) text: &'a str,
    /// Each with its offset in `text`.
    pub(super) tokens: Vec<(usize, Token<'a>)>,
}

fn word_length(text: &str) -> usize {
    text.find(|it: char| !(it.is_alphanumeric() || it == '_' || it == '$')).unwrap_or(text.len())
}

/// The length of a quoted token.
fn quoted_length(text: &str, has_escapes: bool) -> Option<usize> {
    let (bytes, mut at) = (text.as_bytes(), 1);
    loop {
        match *bytes.get(at)? {
            b'\\' if has_escapes => at += 2,
            quote if quote == bytes[0] && bytes.get(at + 1) == Some(&quote) => at += 2,
            quote if quote == bytes[0] => return Some(at + 1),
            _ => at += 1,
        }
    }
}

/// The length of a block comment, which may contain others.
fn comment_length(text: &str) -> Option<usize> {
    let (bytes, mut at, mut depth) = (text.as_bytes(), 2, 1);
    while depth > 0 {
        (at, depth) = match bytes.get(at..at + 2)? {
            b"/*" => (at + 2, depth + 1),
            b"*/" => (at + 2, depth - 1),
            _ => (at + 1, depth),
        };
    }
    Some(at)
}

/// The length of the first token, and that token unless it is white space or a comment.
fn next(text: &str, first: char) -> Option<(usize, Option<Token<'_>>)> {
    Some(match first {
        _ if first.is_whitespace() => (first.len_utf8(), None),
        '-' if text.starts_with("--") => (text.find('\n').unwrap_or(text.len()), None),
        '/' if text.starts_with("/*") => (comment_length(text)?, None),
        'E' | 'e' if text[1..].starts_with('\'') => {
            (1 + quoted_length(&text[1..], true)?, Some(Token::Other))
        }
        '\'' | '"' => {
            let length = quoted_length(text, false)?;
            let (inner, quote) = (&text[1..length - 1], &text[..1]);
            let inner = if inner.contains(first) {
                inner.replace(&quote.repeat(2), quote).into()
            } else {
                inner.into()
            };
            (length, Some(if first == '"' { Token::Quoted(inner) } else { Token::Text(inner) }))
        }
        '$' => {
            let end =
                1 + text[1..].find(|it: char| !(it.is_alphanumeric() || it == '_')).unwrap_or(text.len() - 1);
            match text[1..end].parse() {
                Ok(number) => (end, Some(Token::Parameter(number))),
                Err(_) if text[end..].starts_with('$') => {
                    (2 * (end + 1) + text[end + 1..].find(&text[..=end])?, Some(Token::Other))
                }
                Err(_) => (end, Some(Token::Other)),
            }
        }
        _ if first.is_alphanumeric() || first == '_' => {
            let word = &text[..word_length(text)];
            (word.len(), Some(if first.is_ascii_digit() { Token::Number(word) } else { Token::Word(word) }))
        }
        _ => (first.len_utf8(), Some(Token::Symbol(first))),
    })
}

/// The statements between the semicolons of a text.
pub(super) fn split(text: &str) -> Vec<Statement<'_>> {
    let (mut statements, mut tokens, mut start, mut at) = (Vec::new(), Vec::new(), 0, 0);
    while let Some(first) = text[at..].chars().next() {
        let (length, token) = next(&text[at..], first).unwrap_or((text.len() - at, Some(Token::Other)));
        if token == Some(Token::Symbol(';')) {
            statements.push(Statement { text: &text[start..at], tokens: std::mem::take(&mut tokens) });
            start = at + length;
        } else {
            tokens.extend(token.map(|it| (at - start, it)));
        }
        at += length;
    }
    statements.push(Statement { text: &text[start..], tokens });
    statements.retain(|it| !it.tokens.is_empty());
    statements
}

/// The tokens that have yet to be read.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'a>(pub(super) &'a [(usize, Token<'a>)]);

impl<'a> Cursor<'a> {
    pub(super) fn peek(&self) -> Option<&'a Token<'a>> {
        self.0.first().map(|it| &it.1)
    }

    pub(super) fn take(&mut self) -> Option<&'a Token<'a>> {
        self.0.split_off_first().map(|it| &it.1)
    }

    /// Consumes these space-separated keywords, if they all come next.
    pub(super) fn words(&mut self, words: &str) -> bool {
        let mut ahead = *self;
        let are_next = words
            .split(' ')
            .all(|word| matches!(ahead.take(), Some(Token::Word(it)) if it.eq_ignore_ascii_case(word)));
        if are_next {
            *self = ahead;
        }
        are_next
    }

    /// Whether these keywords come anywhere.
    pub(super) fn contains(&self, words: &str) -> bool {
        (0..self.0.len()).any(|start| Cursor(&self.0[start..]).words(words))
    }

    pub(super) fn symbol(&mut self, symbol: char) -> bool {
        self.peek() == Some(&Token::Symbol(symbol)) && self.take().is_some()
    }

    /// An identifier, as it is written.
    pub(super) fn name(&mut self) -> Option<&'a str> {
        let name: &'a str = match self.peek()? {
            Token::Word(name) => name,
            Token::Quoted(name) => name,
            _ => return None,
        };
        self.take().map(|_| name)
    }
}
