//! Parses header text. Every follower parses several headers per write, and nearly all are short ASCII words or numbers. Those
//! take a fast path; the rest use the standard library.
#![allow(unsafe_code, reason = "text is validated as UTF-8 only once")]
use tree::{RawStat, Zxid};

/// A number with at most this many digits cannot overflow.
const SAFE_DIGITS: usize = 18;

/// The bytes as text, if they are UTF-8.
#[inline(always)]
pub(super) fn utf8(bytes: &[u8]) -> Option<&str> {
    if bytes.is_ascii() {
        // SAFETY: ASCII is UTF-8.
        return Some(unsafe { std::str::from_utf8_unchecked(bytes) });
    }
    std::str::from_utf8(bytes).ok()
}

/// Parses a decimal number.
#[inline]
pub(super) fn decimal(bytes: &[u8]) -> Option<i64> {
    if (1..=SAFE_DIGITS).contains(&bytes.len()) && bytes.iter().all(u8::is_ascii_digit) {
        return Some(bytes.iter().fold(0, |number, digit| number * 10 + i64::from(digit - b'0')));
    }
    utf8(bytes)?.parse().ok()
}

/// Parses the usual `stat` header of a snapshot: all fields in order, none negative. Other forms need the general parser.
#[inline]
pub(super) fn full_stat(mut text: &[u8]) -> Option<RawStat> {
    let stat = RawStat {
        czxid: Zxid(take_field(&mut text, b"czxid=")?),
        mzxid: Zxid(take_field(&mut text, b",mzxid=")?),
        pzxid: Zxid(take_field(&mut text, b",pzxid=")?),
        ctime_ms: take_field(&mut text, b",ctime=")?,
        mtime_ms: take_field(&mut text, b",mtime=")?,
        version: take_field(&mut text, b",version=")?.try_into().ok()?,
        cversion: take_field(&mut text, b",cversion=")?.try_into().ok()?,
        aversion: take_field(&mut text, b",aversion=")?.try_into().ok()?,
    };
    text.is_empty().then_some(stat)
}

#[inline(always)]
fn take_field(text: &mut &[u8], prefix: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(prefix)?;
    let (mut number, mut rest) = (0_i64, digits);
    while let [digit @ b'0'..=b'9', after @ ..] = rest {
        (number, rest) = (number.wrapping_mul(10).wrapping_add(i64::from(digit - b'0')), after);
    }
    *text = rest;
    (1..=SAFE_DIGITS).contains(&(digits.len() - rest.len())).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fast_paths_match_the_standard_library() {
        let nines = [18, 19].map(|count| "9".repeat(count));
        for text in ["", "0", "007", "-1", "+1", "1x", " 1", "ü", "9223372036854775807", &nines[0], &nines[1]]
        {
            assert_eq!((utf8(text.as_bytes()), decimal(text.as_bytes())), (Some(text), text.parse().ok()));
        }
        assert_eq!((utf8(b"a\xff"), decimal(b"1\xff")), (None, None));
    }

    #[test]
    fn only_the_usual_stat_takes_the_fast_path() {
        let text = "czxid=1,mzxid=20,pzxid=3,ctime=4,mtime=5,version=6,cversion=7,aversion=8";
        let (czxid, mzxid, pzxid) = (Zxid(1), Zxid(20), Zxid(3));
        let stat =
            RawStat { czxid, mzxid, pzxid, ctime_ms: 4, mtime_ms: 5, version: 6, cversion: 7, aversion: 8 };
        assert_eq!(full_stat(text.as_bytes()), Some(stat));
        for (from, to) in
            [("8", "-1"), ("8", "8,x=1"), ("20", ""), ("20", "99999999999999999999"), ("ctime", "mtime")]
        {
            assert_eq!(full_stat(text.replace(from, to).as_bytes()), None, "{to}");
        }
    }
}
