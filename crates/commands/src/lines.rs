//! Reads a stream as lines, in the encodings and with the line endings that editors and shells produce.
//!
//! Invariants: a complete line never waits for the next one. Ambiguous input is an error that names the cause.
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

/// A stream of lines.
pub(crate) struct Lines<R> {
    source: R,
    delimiter: Vec<u8>,
    /// Disables all conversions.
    is_raw: bool,
    encoding: Encoding,
    undecoded: Vec<u8>,
    text: BytesMut,
    /// How many bytes of `text` cannot start a delimiter.
    searched: usize,
    is_at_end: bool,
    /// The number of the last line returned, from 1.
    pub(crate) number: u64,
}

impl<R: Read> Lines<R> {
    /// Lines of text that end with LF or CRLF.
    pub(crate) fn new(source: R) -> Lines<R> {
        Lines::delimited(source, "\n", false)
    }

    /// `delimiter` must not be empty.
    pub(crate) fn delimited(source: R, delimiter: &str, is_raw: bool) -> Lines<R> {
        Lines {
            source,
            delimiter: delimiter.into(),
            is_raw,
            encoding: if is_raw { Encoding::Bytes } else { Encoding::Undetected },
            undecoded: Vec::new(),
            text: BytesMut::new(),
            searched: 0,
            is_at_end: false,
            number: 0,
        }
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
        let mut line = &whole[..];
        if !self.is_raw {
            // Concatenated files have a mark at the start of each part.
            while let Some(rest) = line.strip_prefix(BYTE_ORDER_MARK) {
                line = rest;
            }
            if end.is_none() {
                line = if line == END_OF_FILE_MARK { &[] } else { line.strip_suffix(b"\n").unwrap_or(line) };
            }
            while let Some(rest) =
                line.strip_suffix(b"\r").filter(|_| self.delimiter == b"\n" || end.is_none())
            {
                line = rest;
            }
            if self.number == 1 && end.is_none() && self.delimiter == b"\n" && line.contains(&b'\r') {
                return Err(invalid("its lines end with CR; save it with LF or CRLF line endings"));
            }
        }
        Ok((end.is_some() || !line.is_empty()).then(|| whole.slice_ref(line)))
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
            self.encoding = match self.undecoded[..] {
                [0xff | 0xfe] if !self.is_at_end => return Ok(()),
                [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
                    return Err(invalid("it is UTF-32; save it as UTF-8"));
                }
                [0xff, 0xfe, ..] => Encoding::Utf16(u16::from_le_bytes),
                [0xfe, 0xff, ..] => Encoding::Utf16(u16::from_be_bytes),
                [b'\t'..=0xff, 0, b'\t'..=0xff, 0, ..] | [0, b'\t'..=0xff, 0, b'\t'..=0xff, ..] => {
                    return Err(invalid("it looks like UTF-16 without a byte order mark; save it as UTF-8"));
                }
                [0x1f, 0x8b, 8, ..] | [b'P', b'K', 3, 4, ..] => {
                    return Err(invalid("it is a gzip or zip file; decompress it"));
                }
                _ => Encoding::Bytes,
            };
        }
        let Encoding::Utf16(unit) = self.encoding else {
            self.text.extend_from_slice(&self.undecoded);
            self.undecoded.clear();
            return Ok(());
        };
        let mut units: Vec<u16> = self.undecoded.as_chunks::<2>().0.iter().copied().map(unit).collect();
        // The second half of a surrogate pair comes with the next read.
        units.pop_if(|last| (0xd800..0xdc00).contains(last));
        self.undecoded.drain(..units.len() * 2);
        let text = String::from_utf16(&units).ok().filter(|_| !self.is_at_end || self.undecoded.is_empty());
        let text = text.ok_or_else(|| invalid("it has a UTF-16 byte order mark but is not valid UTF-16"))?;
        self.text.extend_from_slice(text.as_bytes());
        Ok(())
    }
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
    fn ambiguous_input_is_an_error_unless_it_is_raw() {
        for (file, cause) in [
            (&b"a\0b\0"[..], "byte order mark"),
            (b"\xff\xfea", "not valid UTF-16"),
            (b"a\rb\r", "CR"),
            (b"\xff\xfe\0\0", "UTF-32"),
        ] {
            assert!(all(Lines::new(file)).expect_err("an error").to_string().contains(cause), "{cause}");
            assert_eq!(all(Lines::delimited(file, "\n", true)).expect("lines"), [file]);
        }
    }

    #[test]
    fn a_complete_line_does_not_wait_for_the_next() {
        let mut lines = Lines::delimited(Read::chain(&b"a||b|"[..], &b"|c\n"[..]), "||", false);
        assert_eq!((lines.read().expect("a line"), lines.is_ready()), (Some("a".into()), false));
        assert_eq!(all(lines).expect("lines"), ["b", "c"]);
    }
}
