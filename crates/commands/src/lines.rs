//! Reads a stream as lines, in the encodings and with the line endings that editors and shells produce.
//!
//! `encoding_rs_io` is not used: it replaces invalid UTF-16, and so would change binary records that begin like a byte order mark.
//!
//! Invariants: a complete line never waits for the next one. Input that cannot be read as text is an error that names the cause, or
//! is returned unchanged if the [`Mode`] allows that. Every conversion is reported.
use bytes::{Buf as _, Bytes, BytesMut};
use std::io::{self, Read};

const READ_BYTES: usize = 512 << 10;
const LINE_BYTES_MAX: usize = 100 << 20;
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// Ctrl-Z, which DOS tools append to a file.
const END_OF_FILE_MARK: &[u8] = b"\x1a";

#[derive(Clone, Copy)]
enum Encoding {
    Undetected,
    Bytes,
    Utf16(fn([u8; 2]) -> u16),
}

/// What the input may be.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Text, which is converted to UTF-8 without line endings.
    Text,
    /// The same, but input that is not text is returned unchanged.
    TextOrBinary,
    /// Bytes, which are never converted.
    Raw,
}

/// A stream of lines.
pub(crate) struct Lines<R> {
    source: R,
    delimiter: Vec<u8>,
    /// [`Mode::TextOrBinary`] becomes [`Mode::Raw`] if the start of the input is not text.
    mode: Mode,
    encoding: Encoding,
    undecoded: Vec<u8>,
    /// The UTF-16 input that was decoded before the first line was returned, in case it proves to be binary.
    original: Vec<u8>,
    text: BytesMut,
    /// How many bytes of `text` cannot start a delimiter.
    searched: usize,
    is_at_end: bool,
    /// The number of the last line returned, from 1.
    pub(crate) number: u64,
    /// The first conversion that changed a byte.
    pub(crate) conversion: Option<&'static str>,
    /// Why input that may have been meant as text is returned unchanged.
    pub(crate) fallback: Option<&'static str>,
}

impl<R: Read> Lines<R> {
    /// Lines of text that end with LF or CRLF.
    pub(crate) fn new(source: R) -> Lines<R> {
        Lines::delimited(source, "\n", Mode::Text)
    }

    /// `delimiter` must not be empty.
    pub(crate) fn delimited(source: R, delimiter: &str, mode: Mode) -> Lines<R> {
        Lines {
            source,
            delimiter: delimiter.into(),
            mode,
            encoding: if mode == Mode::Raw { Encoding::Bytes } else { Encoding::Undetected },
            undecoded: Vec::new(),
            original: Vec::new(),
            text: BytesMut::new(),
            searched: 0,
            is_at_end: false,
            number: 0,
            conversion: None,
            fallback: None,
        }
    }

    /// Whether lines are returned with every byte unchanged.
    pub(crate) fn is_raw(&self) -> bool {
        self.mode == Mode::Raw
    }

    /// Whether the next line is available without blocking.
    pub(crate) fn is_ready(&mut self) -> bool {
        self.is_at_end || self.find_delimiter().is_some()
    }

    /// The next line without its ending.
    pub(crate) fn read(&mut self) -> io::Result<Option<Bytes>> {
        while !self.is_ready() {
            if self.text.len() > LINE_BYTES_MAX {
                return Err(io::Error::other(format!(
                    "line {} has more than {LINE_BYTES_MAX} bytes",
                    self.number + 1
                )));
            }
            self.fill()?;
        }
        let end = self.find_delimiter();
        let whole = self.text.split_to(end.unwrap_or(self.text.len())).freeze();
        self.text.advance(end.map_or(0, |_| self.delimiter.len()));
        (self.searched, self.number) = (0, self.number + 1);
        let line = self.trimmed(&whole, end.is_none())?;
        Ok((end.is_some() || !line.is_empty()).then(|| whole.slice_ref(line)))
    }

    /// Removes byte order marks and the line ending from a line of text. `is_last` means that no delimiter follows it.
    fn trimmed<'a>(&mut self, whole: &'a [u8], is_last: bool) -> io::Result<&'a [u8]> {
        let may_be_binary = self.mode == Mode::TextOrBinary && matches!(self.encoding, Encoding::Bytes);
        if may_be_binary && self.number == 1 && is_binary(whole) {
            self.mode = Mode::Raw;
        }
        if self.is_raw() {
            return Ok(whole);
        }
        let (mut line, mut conversion) = (whole, None);
        // Concatenated files have a mark at the start of each part.
        while let Some(rest) = line.strip_prefix(BYTE_ORDER_MARK) {
            (line, conversion) = (rest, Some("a byte order mark was removed"));
        }
        if is_last && line == END_OF_FILE_MARK {
            (line, conversion) = (&[], Some("the final Ctrl-Z was removed"));
        } else if let Some(rest) = line.strip_suffix(b"\n").filter(|_| is_last) {
            (line, conversion) = (rest, Some("the final newline was removed"));
        }
        while let Some(rest) = line.strip_suffix(b"\r").filter(|_| self.delimiter == b"\n" || is_last) {
            (line, conversion) = (rest, Some("carriage returns at the ends of lines were removed"));
        }
        if matches!(self.encoding, Encoding::Utf16(_)) {
            conversion = Some("the input was converted from UTF-16 to UTF-8");
        }
        if self.number == 1 && is_last && self.delimiter == b"\n" && line.contains(&b'\r') {
            self.fall_back("its lines end with CR; save it with LF or CRLF line endings")?;
            return Ok(whole);
        }
        if conversion.is_some() && may_be_binary && is_binary(whole) {
            return Ok(whole);
        }
        self.conversion = self.conversion.or(conversion);
        Ok(line)
    }

    /// Handles input that cannot be read as text: stops all conversions if the mode allows that.
    fn fall_back(&mut self, reason: &'static str) -> io::Result<()> {
        if self.mode != Mode::TextOrBinary {
            return Err(invalid(reason));
        }
        (self.mode, self.encoding, self.fallback) = (Mode::Raw, Encoding::Bytes, Some(reason));
        Ok(())
    }

    /// The next line, which must be valid UTF-8.
    pub(crate) fn read_text(&mut self) -> io::Result<Option<String>> {
        let line = self.read()?.map(|line| String::from_utf8(line.to_vec())).transpose();
        line.map_err(|_| invalid(&format!("line {} is not valid UTF-8", self.number)))
    }

    fn find_delimiter(&mut self) -> Option<usize> {
        let mut windows = self.text[self.searched..].windows(self.delimiter.len());
        let count = windows.len();
        let found = windows.position(|it| it[0] == self.delimiter[0] && it == self.delimiter);
        self.searched += found.unwrap_or(count);
        found.map(|_| self.searched)
    }

    fn fill(&mut self) -> io::Result<()> {
        let mut buffer = vec![0; READ_BYTES];
        let count = match self.source.read(&mut buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(()),
            count => count?,
        };
        self.is_at_end = count == 0;
        self.undecoded.extend_from_slice(&buffer[..count]);
        if matches!(self.encoding, Encoding::Undetected) {
            match self.undecoded[..] {
                [0xff | 0xfe] if !self.is_at_end => return Ok(()),
                [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
                    self.fall_back("it is UTF-32; save it as UTF-8")?
                }
                [0xff, 0xfe, ..] => self.encoding = Encoding::Utf16(u16::from_le_bytes),
                [0xfe, 0xff, ..] => self.encoding = Encoding::Utf16(u16::from_be_bytes),
                [b'\t'..=0xff, 0, b'\t'..=0xff, 0, ..] | [0, b'\t'..=0xff, 0, b'\t'..=0xff, ..] => {
                    self.fall_back("it looks like UTF-16 without a byte order mark; save it as UTF-8")?;
                }
                [0x1f, 0x8b, 8, ..] | [b'P', b'K', 3, 4, ..] => {
                    self.fall_back("it is a gzip or zip file; decompress it")?
                }
                _ => self.encoding = Encoding::Bytes,
            }
        }
        if let Encoding::Utf16(unit) = self.encoding {
            if self.decode_utf16(unit) {
                return Ok(());
            }
            let reason = "it has a UTF-16 byte order mark but is not valid UTF-16";
            // Once converted lines have been returned, the input can no longer be returned unchanged.
            if self.number > 0 {
                return Err(invalid(reason));
            }
            self.fall_back(reason)?;
            (self.text, self.searched) = (BytesMut::from(&self.original[..]), 0);
        }
        self.text.extend_from_slice(&self.undecoded);
        self.undecoded.clear();
        Ok(())
    }

    /// Moves the complete characters from `undecoded` to `text`. Changes nothing and returns false if they are invalid.
    fn decode_utf16(&mut self, unit: fn([u8; 2]) -> u16) -> bool {
        let mut units: Vec<u16> = self.undecoded.as_chunks::<2>().0.iter().copied().map(unit).collect();
        // The second half of a surrogate pair comes with the next read.
        units.pop_if(|last| (0xd800..0xdc00).contains(last));
        let is_cut_off = self.is_at_end && self.undecoded.len() > units.len() * 2;
        let Some(text) = String::from_utf16(&units).ok().filter(|_| !is_cut_off) else { return false };
        self.text.extend_from_slice(text.as_bytes());
        let decoded = self.undecoded.drain(..units.len() * 2);
        if self.number == 0 {
            self.original.extend(decoded);
        }
        true
    }
}

/// Whether a line has control characters that text files and terminal output do not contain.
fn is_binary(line: &[u8]) -> bool {
    line.iter().any(|byte| matches!(byte, 0..=0x06 | 0x0e..=0x19 | 0x1c..=0x1f))
}

fn invalid(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(mut lines: Lines<impl Read>) -> io::Result<Vec<Bytes>> {
        std::iter::from_fn(|| lines.read().transpose()).collect()
    }

    #[test]
    fn saved_files_give_the_same_lines_wherever_a_read_ends() {
        let text = "\u{feff}Köln\r\n\r\n😀 \u{a0a}\r\n";
        let utf16 = |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        let (unterminated, dos) = (text.trim_end().into(), format!("{text}\x1a").into());
        for file in [text.into(), unterminated, dos, utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
            for cut in 0..file.len() {
                let lines = all(Lines::new(Read::chain(&file[..cut], &file[cut..]))).expect("lines");
                assert_eq!(lines, ["Köln", "", "😀 \u{a0a}"], "{file:?} at {cut}");
            }
        }
    }

    #[test]
    fn input_that_is_not_text_is_an_error_or_stays_unchanged() {
        for (file, cause) in [
            (&b"a\0b\0"[..], "byte order mark"),
            (b"\xff\xfea", "not valid UTF-16"),
            (b"a\rb\r", "CR"),
            (b"\xff\xfe\0\0", "UTF-32"),
            (b"\xff\xfeab\0\xdc", "not valid UTF-16"),
            (b"\x1f\x8b\x08\r", "gzip"),
        ] {
            assert!(all(Lines::new(file)).expect_err("an error").to_string().contains(cause), "{cause}");
            for mode in [Mode::Raw, Mode::TextOrBinary] {
                assert_eq!(all(Lines::delimited(file, "\n", mode)).expect("lines"), [file]);
            }
        }
    }

    #[test]
    fn only_text_is_converted_and_each_conversion_is_reported() {
        for (file, expected, conversion) in [
            (&b"a\nb"[..], &[&b"a"[..], b"b"][..], None),
            (b"a\r\n\x01\r\n", &[b"a", b"\x01\r"], Some("carriage returns")),
            (b"\x01\r\na\r\n", &[b"\x01\r", b"a\r"], None),
            (b"\xef\xbb\xbfa\n", &[b"a"], Some("byte order mark")),
            (b"\xff\xfea\0", &[b"a"], Some("UTF-16")),
            (b"a\n\x1a", &[b"a"], Some("Ctrl-Z")),
        ] {
            let mut lines = Lines::delimited(file, "\n", Mode::TextOrBinary);
            let found: Vec<Bytes> = std::iter::from_fn(|| lines.read().expect("a line")).collect();
            assert_eq!(found, expected);
            assert_eq!(lines.conversion.is_some(), conversion.is_some(), "{file:?}");
            assert!(
                lines.conversion.unwrap_or_default().contains(conversion.unwrap_or_default()),
                "{file:?}"
            );
        }
    }

    #[test]
    fn a_complete_line_does_not_wait_for_the_next() {
        let mut lines = Lines::delimited(Read::chain(&b"a||b|"[..], &b"|c\n"[..]), "||", Mode::Text);
        assert_eq!((lines.read().expect("a line"), lines.is_ready()), (Some("a".into()), false));
        assert_eq!(all(lines).expect("lines"), ["b", "c"]);
    }
}
