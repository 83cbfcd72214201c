//! Finds a search text in names and data, ignoring case.
use super::problem::Problem;

/// The maximum length of a search text.
const TEXT_BYTES_MAX: usize = 4096;
/// The longest text that is compared at every position. That needs no copy, but costs the product of both lengths at worst.
const SHORT_BYTES_MAX: usize = 32;
/// By how much a change of case can lengthen UTF-8.
const CASE_GROWTH_MAX: usize = 3;

pub(super) fn check_length(text: &str) -> Result<(), Problem> {
    match text.len() <= TEXT_BYTES_MAX {
        true => Ok(()),
        false => Err(Problem::bad(format!("The search text exceeds {TEXT_BYTES_MAX} bytes."))),
    }
}

/// Whether `bytes` contain `part`.
pub(super) fn contains(bytes: &[u8], part: &str) -> bool {
    if part.len() <= SHORT_BYTES_MAX && part.is_ascii() {
        let part = part.as_bytes();
        return part.is_empty() || bytes.windows(part.len()).any(|window| window.eq_ignore_ascii_case(part));
    }
    // Unlike lowercase, uppercase does not depend on a letter's position in the word.
    part.len() <= bytes.len() * CASE_GROWTH_MAX
        && String::from_utf8_lossy(bytes).to_uppercase().contains(&part.to_uppercase())
}

/// Whether data contains `part`, as it is stored or with the escapes of its JSON strings resolved.
pub(super) fn data_contains(data: &[u8], part: &str) -> bool {
    contains(data, part) || (data.contains(&b'\\') && contains(&unescaped(data), part))
}

/// Resolves the escapes in the strings of a JSON text, up to the first invalid string.
fn unescaped(mut json: &[u8]) -> Vec<u8> {
    let mut text = Vec::with_capacity(json.len());
    while let Some(quote) = json.iter().position(|byte| *byte == b'"') {
        let mut strings = serde_json::Deserializer::from_slice(&json[quote..]).into_iter::<String>();
        let Some(Ok(string)) = strings.next() else { break };
        text.extend_from_slice(&json[..=quote]);
        text.extend_from_slice(string.as_bytes());
        text.push(b'"');
        json = &json[quote + strings.byte_offset()..];
    }
    text.extend_from_slice(json);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_found_in_any_case_and_behind_json_escapes() {
        let data = br#"{"to":"Troms\u00f8","url":"a\/b","mood":"\ud83d\ude00","cut":"\u00"#;
        for part in ["TROMSØ", r#""to":"tromsø","url""#, r"Troms\u00f8", "a/b", "😀", r#""cut":"\u00"#] {
            assert!(data_contains(data, part), "{part}");
        }
        assert!(!data_contains(data, "Tromso"));
        assert!(contains(&[b'a'; 99], &"A".repeat(99)) && !contains(&[b'a'; 99], &"A".repeat(100)));
    }
}
