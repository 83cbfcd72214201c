//! One line of CSV, quoted as in RFC 4180.
use std::borrow::Cow;

/// The fields of a line. An empty unquoted field is NULL. `None` if a quote is not closed, or text follows a closing quote.
pub(crate) fn split(line: &str, delimiter: u8) -> Option<Vec<Option<Cow<'_, str>>>> {
    let delimiter = char::from(delimiter);
    let mut rest = line.trim_end_matches(['\r', '\n']);
    let mut fields = Vec::new();
    loop {
        let (field, behind) = match rest.strip_prefix('"') {
            Some(opened) => quoted(opened).map(|(field, behind)| (Some(field), behind))?,
            None => {
                let (field, behind) = rest.split_at(rest.find(delimiter).unwrap_or(rest.len()));
                ((!field.is_empty()).then_some(Cow::Borrowed(field)), behind)
            }
        };
        fields.push(field);
        if behind.is_empty() {
            return Some(fields);
        }
        rest = behind.strip_prefix(delimiter)?;
    }
}

/// Appends a line that `split` reads back.
pub fn write(fields: Vec<Option<String>>, delimiter: u8, out: &mut Vec<u8>) {
    let quote =
        |text: String| match text.is_empty() || text.contains([char::from(delimiter), '"', '\r', '\n']) {
            true => format!("\"{}\"", text.replace('"', "\"\"")),
            false => text,
        };
    for (index, field) in fields.into_iter().enumerate() {
        out.extend((index > 0).then_some(delimiter));
        out.extend(field.map(quote).unwrap_or_default().bytes());
    }
}

/// The text before the closing quote, and the text after it.
fn quoted(text: &str) -> Option<(Cow<'_, str>, &str)> {
    let mut end = text.find('"')?;
    while text[end + 1..].starts_with('"') {
        end += 2 + text[end + 2..].find('"')?;
    }
    let field = &text[..end];
    Some((
        if field.contains('"') { field.replace("\"\"", "\"").into() } else { field.into() },
        &text[end + 1..],
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_fields_can_contain_delimiters_and_quotes() {
        let fields = split("a;;\"\";\"b;\"\"c\"\"\";\r\n", b';').expect("a line");
        let fields: Vec<_> = fields.iter().map(Option::as_deref).collect();
        assert_eq!(fields, [Some("a"), None, Some(""), Some("b;\"c\""), None]);
        for wrong in ["\"a", "\"a\"b", "\"a\"\""] {
            assert_eq!(split(wrong, b','), None, "{wrong}");
        }
    }
}
