//! Splits a line into words as a shell does, with quotes and backslashes, but without variables and patterns.
//!
//! The `shlex` crate would change existing scripts: it removes the backslash of `"\$"`, rejects a trailing backslash, and does not
//! split at a carriage return.

pub(super) fn split(line: &str) -> Result<Vec<String>, &'static str> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        match (quote, c) {
            (None, '#') if word.is_none() => break,
            (None, c) if c.is_whitespace() => words.extend(word.take()),
            (None, '\'' | '"') => (quote, word) = (Some(c), Some(word.unwrap_or_default())),
            (Some(open), c) if c == open => quote = None,
            (None, '\\') => word.get_or_insert_default().push(chars.next().unwrap_or('\\')),
            (Some('"'), '\\') => {
                word.get_or_insert_default()
                    .push(chars.next_if(|next| matches!(next, '"' | '\\')).unwrap_or('\\'));
            }
            (_, c) => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    if quote.is_some() { Err("unterminated quote") } else { Ok(words) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_hold_words_together() {
        let words = split(r#" set /a\ b '{"a": 1}' "x\"\n"y '' a#b # rest"#).expect("words");
        assert_eq!(words, ["set", "/a b", r#"{"a": 1}"#, r#"x"\ny"#, "", "a#b"]);
        assert!(split("set 'a").is_err());
    }

    #[test]
    fn backslashes_that_escape_nothing_are_kept() {
        assert_eq!(split("\"\\$\\`\"\rb\u{a0}c\\").expect("words"), ["\\$\\`", "b", "c\\"]);
    }
}
