//! `Text`: a protocol string that shares memory with the frame that it was decoded from.
//! Invariant: the bytes are valid UTF-8.
#![allow(unsafe_code, reason = "text is validated as UTF-8 only once")]

use std::borrow::Borrow;
use std::fmt;
use std::ops::Deref;

use bytes::Bytes;

/// A UTF-8 string that is a counted reference into a frame, or owns its bytes. Cloning shares.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Text(Bytes);

impl Text {
    /// The string in `bytes`. Invalid UTF-8 becomes U+FFFD, as in the Java server, so a client that sends Latin-1 finds no such
    /// znode, and can still use any name in an ACL.
    #[inline]
    pub fn from_bytes(bytes: Bytes) -> Text {
        // Nearly all strings are ASCII, which is much faster to check.
        match bytes.is_ascii() || std::str::from_utf8(&bytes).is_ok() {
            true => Text(bytes),
            false => Text::from(repaired(&bytes)),
        }
    }

    /// A string that needs no memory of its own.
    pub fn from_static(text: &'static str) -> Text {
        Text(Bytes::from_static(text.as_bytes()))
    }

    /// The string.
    pub fn as_str(&self) -> &str {
        // SAFETY: every constructor takes a string or checks that the bytes are UTF-8, and `Bytes` is immutable.
        unsafe { std::str::from_utf8_unchecked(&self.0) }
    }

    /// Its bytes, shared.
    pub fn into_bytes(self) -> Bytes {
        self.0
    }
}

fn repaired(mut bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    while let Some(chunk) = bytes.utf8_chunks().next() {
        text.push_str(chunk.valid());
        let broken = &bytes[chunk.valid().len()..];
        // Half of a surrogate pair is one broken character to Java, and several to Rust.
        let length = match broken {
            [] => break,
            [0xed, 0xa0..=0xbf, 0x80..=0xbf, ..] => 3,
            [0xed, 0xa0..=0xbf, ..] => 2,
            _ => chunk.invalid().len(),
        };
        text.push(char::REPLACEMENT_CHARACTER);
        bytes = &broken[length..];
    }
    text
}

impl Deref for Text {
    type Target = str;

    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl AsRef<str> for Text {
    fn as_ref(&self) -> &str {
        self.as_str()
    }
}

impl Borrow<str> for Text {
    fn borrow(&self) -> &str {
        self.as_str()
    }
}

impl From<&str> for Text {
    fn from(text: &str) -> Text {
        Text(Bytes::copy_from_slice(text.as_bytes()))
    }
}

impl From<String> for Text {
    fn from(text: String) -> Text {
        Text(text.into())
    }
}

impl PartialEq<str> for Text {
    fn eq(&self, other: &str) -> bool {
        self.as_str() == other
    }
}

impl PartialEq<&str> for Text {
    fn eq(&self, other: &&str) -> bool {
        self.as_str() == *other
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What Java 17 makes of these bytes, with `?` for U+FFFD.
    #[test]
    fn zk_3_31_broken_bytes_are_replaced_as_in_java() {
        for (bytes, expected) in [
            (&b"/caf\xe9"[..], "/caf?"),
            (b"/caf\xc3\xa9", "/caf\u{e9}"),
            (b"\xff\xfea\x80", "??a?"),
            (b"\xed\xa0\x81\xed\xb0\x80z", "??z"),
            (b"\xed\xa0\xc3\xa9", "?\u{e9}"),
            (b"\xeda\xed\xa0", "?a?"),
            (b"\xe2\x82a\xf0\x9f\x98", "?a?"),
            (b"\xc0\x80\xe0\x80\x80\xf5\x80", "???????"),
            (b"", ""),
        ] {
            let text = Text::from_bytes(Bytes::from_static(bytes));
            assert_eq!(text, expected.replace('?', "\u{fffd}").as_str(), "{bytes:x?}");
        }
    }
}
