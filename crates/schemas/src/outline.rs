//! A cheap hash that reformatting does not change, so that a registry can find the stored spellings of a schema without parsing
//! all stored schemas. Different schemas can have the same outline.
use crate::json::string_length;
use crate::{Definition, Format};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

/// The tokens of JSON or Protobuf text: string literals with their quotes, words, and single characters. Comments are skipped.
pub(crate) fn tokens(text: &str) -> impl Iterator<Item = &[u8]> {
    let mut rest = text.as_bytes();
    std::iter::from_fn(move || {
        loop {
            rest = rest.trim_ascii_start();
            let (length, is_comment) = match rest {
                [] => return None,
                [b'/', b'/', ..] | [b'#', ..] => (rest.iter().take_while(|it| **it != b'\n').count(), true),
                [b'/', b'*', body @ ..] => {
                    (body.windows(2).position(|it| it == b"*/").map_or(rest.len(), |it| it + 4), true)
                }
                [b'"' | b'\'', ..] => (string_length(rest), false),
                _ => (
                    rest.iter().take_while(|it| it.is_ascii_alphanumeric() || **it == b'_').count().max(1),
                    false,
                ),
            };
            let token = rest.split_off(..length)?;
            if !is_comment {
                return Some(token);
            }
        }
    })
}

impl Definition {
    /// A hash of the names that the text declares, in any order. It is not stable between releases.
    pub fn outline(&self) -> u64 {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let (mut sum, mut recent, mut brackets) = (self.format as u64, [&[][..]; 3], 0_usize);
        for token in tokens(&self.text) {
            let name = match (self.format, recent, token) {
                (Format::Avro, [_, b"\"name\"", b":"], [b'"', name @ ..]) => {
                    name.rsplit(|it| *it == b'.').next()
                }
                // Escape sequences have several spellings.
                (Format::Json, _, [b'"', ..]) => {
                    Some(token).filter(|it| it.is_ascii() && !it.contains(&b'\\'))
                }
                (Format::Protobuf, [_, b"message" | b"enum" | b"service", name], b"{") if brackets == 0 => {
                    Some(name)
                }
                (Format::Protobuf, [before, name, b"="], [b'0'..=b'9', ..]) if brackets == 0 => {
                    Some(name).filter(|_| name != b")" && before != b"." && before != b"option")
                }
                _ => None,
            };
            sum = sum.wrapping_add(name.map_or(0, |it| hasher.hash_one(it)));
            brackets = (brackets + usize::from(token == b"[")).saturating_sub(usize::from(token == b"]"));
            recent = [recent[1], recent[2], token];
        }
        sum
    }
}
