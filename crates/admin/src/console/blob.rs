//! Encodes user data for JSON: as text if it is text, and otherwise as hexadecimal digits.
use super::problem::Problem;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};

/// The maximum number of bytes shown when a single value is requested.
pub(super) const WHOLE_BYTES_MAX: usize = 1 << 20;

/// Bytes in a request: a string, or an object as [`show`] returns it.
#[derive(Deserialize)]
pub(super) struct Blob(Value);

impl Blob {
    pub(super) fn into_bytes(self) -> Result<Bytes, Problem> {
        let invalid = |cause: &str| {
            Problem::bad(format!(
                r#"Invalid data: {cause}; expected a string, {{"text": "..."}} or {{"hex": "..."}}."#
            ))
        };
        let mut fields = self.0.as_object().into_iter().flat_map(|fields| fields.keys());
        if let Some(name) = fields.find(|name| !["text", "hex", "size", "cut"].contains(&name.as_str())) {
            return Err(invalid(&format!("unknown field {name:?}")));
        }
        if self.0["cut"] == true {
            return Err(Problem::bad("Invalid data: it is marked as truncated."));
        }
        let hex = match (&self.0, &self.0["text"], &self.0["hex"]) {
            (Value::String(text), ..) | (_, Value::String(text), Value::Null) => {
                return Ok(text.clone().into());
            }
            (_, Value::Null, Value::String(hex)) => hex,
            (Value::Object(fields), ..) if fields.is_empty() => return Ok(Bytes::new()),
            (_, Value::String(_), Value::String(_)) => return Err(invalid("both text and hex are set")),
            _ => return Err(invalid("the content is not a string")),
        };
        let bytes = hex::decode(hex.replace(char::is_whitespace, "")).map(Bytes::from);
        bytes.map_err(|_| Problem::bad("Invalid hex data: expected pairs of the digits 0-9 and a-f."))
    }
}

/// The first `most` bytes, with the size of all; null stays null.
pub(super) fn show(bytes: Option<&[u8]>, most: usize) -> Value {
    let Some(bytes) = bytes else { return Value::Null };
    let (size, cut) = (bytes.len(), bytes.len() > most);
    let prefix = &bytes[..size.min(most)];
    let text = match std::str::from_utf8(prefix) {
        // The truncation split a character.
        Err(error) if cut && error.error_len().is_none() => {
            std::str::from_utf8(&prefix[..error.valid_up_to()]).ok()
        }
        whole => whole.ok(),
    };
    match text.filter(|text| !text.chars().any(|sign| sign.is_control() && !sign.is_ascii_whitespace())) {
        Some(text) => json!({ "size": size, "cut": cut, "text": text }),
        None => json!({ "size": size, "cut": cut, "hex": hex::encode(prefix) }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_truncated_between_characters_and_binary_data_is_hex() {
        assert_eq!(show(Some("aä".as_bytes()), 2), json!({ "size": 3, "cut": true, "text": "a" }));
        assert_eq!(show(Some(b"a\xc3"), 2), json!({ "size": 2, "cut": false, "hex": "61c3" }));
        assert_eq!(show(Some(b"\0\n"), 9)["hex"], "000a");
        let read = |hex: &str| Blob(json!({ "hex": hex })).into_bytes().ok();
        assert_eq!((read("61 C3").as_deref(), read("6"), read("+1")), (Some(&b"a\xc3"[..]), None, None));
    }
}
