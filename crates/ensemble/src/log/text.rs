//! Reads the texts of headers. Every follower reads several for each write, and nearly all are a few letters or digits: these take a short way,
//! and the others that of the standard library.
#![allow(unsafe_code, reason = "text is validated as UTF-8 only once")]

/// The bytes as text, if they are UTF-8.
#[inline(always)]
pub(super) fn utf8(bytes: &[u8]) -> Option<&str> {
    if bytes.is_ascii() {
        // SAFETY: ASCII is UTF-8.
        return Some(unsafe { std::str::from_utf8_unchecked(bytes) });
    }
    std::str::from_utf8(bytes).ok()
}

/// The number that the bytes spell.
#[inline]
pub(super) fn decimal(bytes: &[u8]) -> Option<i64> {
    /// So many digits never overflow.
    const SAFE_DIGITS: usize = 18;
    if (1..=SAFE_DIGITS).contains(&bytes.len()) && bytes.iter().all(u8::is_ascii_digit) {
        return Some(bytes.iter().fold(0, |number, digit| number * 10 + i64::from(digit - b'0')));
    }
    utf8(bytes)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_short_ways_end_where_the_long_ones_do() {
        let nines = [18, 19].map(|count| "9".repeat(count));
        for text in ["", "0", "007", "-1", "+1", "1x", " 1", "ü", "9223372036854775807", &nines[0], &nines[1]]
        {
            assert_eq!((utf8(text.as_bytes()), decimal(text.as_bytes())), (Some(text), text.parse().ok()));
        }
        assert_eq!((utf8(b"a\xff"), decimal(b"1\xff")), (None, None));
    }
}
