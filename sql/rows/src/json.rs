//! Parses JSON without building a tree: the values of the requested fields are slices of the text.
//!
//! Invariant: whether a text is a valid object doesn't depend on which fields are requested.
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use std::borrow::Cow;

/// Puts the value of each of `names` into its slot; the last one if a name repeats. Returns false, with empty slots, if the text
/// is not an object.
pub(crate) fn fields<'a>(text: &'a str, names: &[String], slots: &mut [Option<&'a str>]) -> bool {
    slots.fill(None);
    let visit = |name: &[u8], value: &[u8], rest: &[u8]| {
        if let Some(place) = place_of(name, names) {
            slots[place] = between(text, value, rest);
        }
    };
    let is_object = object(text, visit).is_some();
    if !is_object {
        slots.fill(None);
    }
    is_object
}

/// The names and values of an object, in order.
pub(crate) fn members(text: &str) -> Option<Vec<(String, &str)>> {
    members_except(text, |_| false)
}

/// The members of an object, without those whose name is excluded.
pub(crate) fn members_except(text: &str, is_excluded: impl Fn(&[u8]) -> bool) -> Option<Vec<(String, &str)>> {
    let mut members = Vec::new();
    object(text, |name, value, rest| {
        let value = between(text, value, rest).filter(|_| !is_excluded(name));
        members.extend(value.map(|value| (String::from_utf8_lossy(name).into_owned(), value)));
    })?;
    Some(members)
}

pub(crate) fn is_valid(text: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// Replaces the bare `NaN`, `Infinity` and `-Infinity` that Python writes. `None` unless that turns the text into a JSON object.
#[cold]
pub(crate) fn replace_non_finite(text: &str, replacement: impl Fn(&str) -> String) -> Option<String> {
    let (mut rest, mut repaired, mut has_changed) = (text, String::new(), false);
    text.trim_start().strip_prefix('{')?;
    while let Some(first) = rest.chars().next() {
        let token = ["NaN", "Infinity", "-Infinity"].into_iter().find(|it| rest.starts_with(it));
        let length = match (token, first) {
            (Some(token), _) => token.len(),
            (None, '"') => rest.len() - any_value(rest.as_bytes())?.len(),
            (None, other) => other.len_utf8(),
        };
        let (part, more) = rest.split_at_checked(length)?;
        match token {
            Some(token) => repaired += &replacement(token),
            None => repaired += part,
        }
        (rest, has_changed) = (more, has_changed || token.is_some());
    }
    (has_changed && object(&repaired, |_, _, _| {}).is_some()).then_some(repaired)
}

/// Removes the byte order mark that the first line of a file may have.
pub(crate) fn without_bom(text: &str) -> &str {
    text.strip_prefix('\u{feff}').unwrap_or(text)
}

/// The items of an array.
pub(crate) fn items(text: &str) -> Option<Vec<&RawValue>> {
    serde_json::from_str(text).ok()
}

/// The content of a JSON string, or the text of any other JSON value.
pub(crate) fn unquoted(text: &str) -> Option<Cow<'_, str>> {
    match text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        None => Some(Cow::Borrowed(text)),
        Some(inner) if plain_length(inner.as_bytes()) == inner.len() => Some(Cow::Borrowed(inner)),
        Some(_) => serde_json::from_str(text).ok().map(Cow::Owned),
    }
}

/// Iterates over one object; `None` if the text is not an object. Plain strings and integers, which dominate a scan, are skipped
/// here, and every other value by serde_json. `visit` gets each name, the text from its value on, and the text after its value.
#[inline(always)]
fn object(text: &str, mut visit: impl FnMut(&[u8], &[u8], &[u8])) -> Option<()> {
    let mut rest = behind(b'{', text.as_bytes())?;
    if let Some(end) = behind(b'}', rest) {
        return spaceless(end).is_empty().then_some(());
    }
    loop {
        let name = spaceless(rest);
        let unescaped;
        let name = match plain_string(name) {
            Some((plain, more)) => {
                rest = more;
                plain
            }
            None => {
                rest = behind(b'"', name).and_then(|_| any_value(name))?;
                let written = between(text, name, rest)?;
                unescaped = unquoted(written).unwrap_or(written.into());
                unescaped.as_bytes()
            }
        };
        let value = spaceless(behind(b':', rest)?);
        rest = plain_string(value)
            .map(|(_, more)| more)
            .or_else(|| whole_number(value))
            .or_else(|| any_value(value))?;
        visit(name, value, rest);
        match behind(b',', rest) {
            Some(more) => rest = more,
            None => return spaceless(behind(b'}', rest)?).is_empty().then_some(()),
        }
    }
}

/// The text between the starts of two of its suffixes.
#[inline(always)]
fn between<'a>(text: &'a str, longer: &[u8], shorter: &[u8]) -> Option<&'a str> {
    text.get(text.len() - longer.len()..text.len() - shorter.len())
}

#[inline(always)]
fn spaceless(mut bytes: &[u8]) -> &[u8] {
    while let [first @ ..=b' ', rest @ ..] = bytes
        && matches!(first, b' ' | b'\t' | b'\n' | b'\r')
    {
        bytes = rest;
    }
    bytes
}

/// The text after `sign`, if that is the next character.
#[inline(always)]
fn behind(sign: u8, bytes: &[u8]) -> Option<&[u8]> {
    bytes.strip_prefix(&[sign]).or_else(|| spaceless(bytes).strip_prefix(&[sign]))
}

/// A string without escapes, and what follows it.
#[inline(always)]
fn plain_string(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let opened = bytes.strip_prefix(b"\"")?;
    let (string, rest) = opened.split_at_checked(plain_length(opened))?;
    Some((string, rest.strip_prefix(b"\"")?))
}

/// The text after a positive integer.
#[inline(always)]
fn whole_number(bytes: &[u8]) -> Option<&[u8]> {
    let [b'1'..=b'9', ..] = bytes else { return None };
    let rest = bytes.get(count_until(bytes, |byte| !byte.is_ascii_digit())..)?;
    (!matches!(rest, [b'.' | b'e' | b'E', ..])).then_some(rest)
}

/// The text after a value.
#[inline(never)]
fn any_value(bytes: &[u8]) -> Option<&[u8]> {
    let mut values = serde_json::Deserializer::from_slice(bytes).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    bytes.get(values.byte_offset()..)
}

#[inline(always)]
fn place_of(name: &[u8], names: &[String]) -> Option<usize> {
    names
        .iter()
        .map(String::as_bytes)
        .position(|it| it.len() == name.len() && it.first() == name.first() && it == name)
}

/// The number of bytes before the first that a JSON string must escape: a quote, a backslash or a control character.
#[inline(always)]
pub(crate) fn plain_length(bytes: &[u8]) -> usize {
    count_until(bytes, |byte| (byte < b' ') | (byte == b'"') | (byte == b'\\'))
}

/// The number of bytes before the first for which `stops` is true. The compiler vectorizes this to 16 bytes per instruction.
#[inline(always)]
fn count_until(bytes: &[u8], stops: impl Fn(u8) -> bool) -> usize {
    let mut rest = bytes;
    while let Some((chunk, more)) = rest.split_first_chunk::<16>() {
        let mut marks = [0; 16];
        for place in 0..16 {
            marks[place] = if stops(chunk[place]) { u8::MAX } else { 0 };
        }
        match u128::from_le_bytes(marks) {
            0 => rest = more,
            found => return bytes.len() - rest.len() + found.trailing_zeros() as usize / 8,
        }
    }
    bytes.len() - rest.len() + rest.iter().position(|byte| stops(*byte)).unwrap_or(rest.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> Option<[Option<&str>; 2]> {
        let mut slots = [Some("old"); 2];
        fields(text, &["a".to_owned(), "b".to_owned()], &mut slots).then_some(slots)
    }

    #[test]
    fn requested_fields_are_found_in_any_order_and_spelling() {
        assert_eq!(
            of(r#" {"x": {"a": 0}, "b": [1, 2], "\u0061": "y"} "#),
            Some([Some("\"y\""), Some("[1, 2]")])
        );
        assert_eq!(of(r#"{"a": 1, "a": 2}"#), Some([Some("2"), None]));
    }

    #[test]
    fn a_non_object_yields_no_fields() {
        for text in ["", "1", "[]", r#"{"a": 1"#, r#"{"a": 1} {"a": 2}"#, r#"{"a": 1, "x": tru}"#] {
            assert_eq!(of(text), None, "{text}");
        }
    }

    #[test]
    fn every_small_mutation_of_a_record_is_validated_as_by_serde_json() {
        let record = r#"{"a":1200, "long name of a field" : "größer als acht Bytes","c":[1,{"d":null}],"e":-0.5e3,"b":"x\ty","f":true}"#;
        let signs =
            ["", " ", "\"", "\\", ",", ":", "{", "}", "]", "0", "7", "-", ".", "e", "\n", "\u{1}", "ä", "a"];
        let mut objects = 0;
        for (at, old) in record.char_indices() {
            for (sign, rest) in signs.iter().flat_map(|sign| [(sign, at), (sign, at + old.len_utf8())]) {
                let text = format!("{}{sign}{}", &record[..at], &record[rest..]);
                let theirs = serde_json::from_str::<std::collections::HashMap<String, &RawValue>>(&text).ok();
                objects += usize::from(theirs.is_some());
                assert_eq!(
                    of(&text),
                    theirs.map(|all| ["a", "b"].map(|name| all.get(name).map(|it| it.get()))),
                    "{text}"
                );
            }
        }
        assert!(objects > 1000, "{objects}");
    }
}
