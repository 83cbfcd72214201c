//! Reads Jute values from a stream. The crate `jute` needs whole frames in memory, and these files may be too large for that.
//!
//! Invariant: memory is taken only for bytes that the stream really has, beyond one small step.
use std::io::{self, Read};
use tree::{Acl, AclList, Perms};

/// A value up to this length gets its memory at once.
const STEP_BYTES: usize = 1 << 20;
/// The longest znode or transaction. Apache's default is 1 MiB (`jute.maxbuffer`).
pub(super) const VALUE_BYTES_MAX: usize = 128 << 20;

/// Why a stream is not a valid snapshot or log of Apache ZooKeeper.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    /// It ends too early, as when its writer was killed.
    #[error("it is truncated")]
    Cut,
    /// It is corrupt.
    #[error("{0}")]
    Damaged(String),
    /// It can't be read.
    #[error(transparent)]
    Io(io::Error),
}

impl From<io::Error> for FormatError {
    fn from(error: io::Error) -> FormatError {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => FormatError::Cut,
            // The errors that decompressors return.
            io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput => damaged(error),
            _ => FormatError::Io(error),
        }
    }
}

/// The error for invalid content.
pub fn damaged(what: impl ToString) -> FormatError {
    FormatError::Damaged(what.to_string())
}

/// The result of decoding.
pub type Parsed<T> = Result<T, FormatError>;

/// A stream of values.
pub struct Input<R>(pub R);

impl<R: Read> Input<R> {
    pub(super) fn array<const N: usize>(&mut self) -> Parsed<[u8; N]> {
        let mut bytes = [0; N];
        self.0.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    /// A 32-bit integer.
    pub fn int(&mut self) -> Parsed<i32> {
        self.array().map(i32::from_be_bytes)
    }

    /// A 64-bit integer.
    pub fn long(&mut self) -> Parsed<i64> {
        self.array().map(i64::from_be_bytes)
    }

    /// The length of a list; null is an empty one.
    pub fn count(&mut self) -> Parsed<usize> {
        Ok(self.length()?.unwrap_or(0))
    }

    fn length(&mut self) -> Parsed<Option<usize>> {
        match self.int()? {
            -1 => Ok(None),
            length => match usize::try_from(length) {
                Ok(length) if length <= VALUE_BYTES_MAX => Ok(Some(length)),
                _ => Err(damaged(format!("invalid length {length}"))),
            },
        }
    }

    /// A length-prefixed byte array, which may be null.
    pub fn buffer(&mut self) -> Parsed<Option<Box<[u8]>>> {
        let Some(length) = self.length()? else { return Ok(None) };
        let mut bytes = Vec::with_capacity(length.min(STEP_BYTES));
        while bytes.len() < length {
            let filled = bytes.len();
            bytes.resize(length.min(filled + STEP_BYTES), 0);
            self.0.read_exact(&mut bytes[filled..])?;
        }
        Ok(Some(bytes.into()))
    }

    /// A text; null is an empty one.
    pub fn text(&mut self) -> Parsed<Box<str>> {
        let bytes = self.buffer()?.unwrap_or_default().into_vec();
        String::from_utf8(bytes).map(Box::from).map_err(|_| damaged("a path or an id in it is not UTF-8"))
    }

    /// An ACL. One without entries permits everything, as the open one does.
    pub(super) fn acl(&mut self) -> Parsed<AclList> {
        let mut entries = Vec::new();
        for _ in 0..self.count()? {
            entries.push(Acl::new(Perms(self.int()?), &self.text()?, &self.text()?));
        }
        let list = AclList::from(entries);
        Ok(if list.is_open() || list.entries().is_empty() { AclList::open() } else { list })
    }

    /// Reads the header of both kinds of file: a four-byte magic, version 2, and an unused number.
    pub(super) fn file_header(&mut self, magic: &[u8; 4]) -> Parsed<()> {
        if self.array()? != *magic {
            return Err(damaged(format!("it doesn't begin with {}", String::from_utf8_lossy(magic))));
        }
        match self.int()? {
            2 => self.long().map(drop),
            version => Err(damaged(format!("its format has version {version}, but only 2 is supported"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An empty stream that records the largest buffer that it was asked to fill.
    struct Empty(usize);

    impl Read for Empty {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.0 = self.0.max(buffer.len());
            Ok(0)
        }
    }

    #[test]
    fn a_length_without_its_bytes_takes_one_step_of_memory() {
        let (length, mut rest) = ((VALUE_BYTES_MAX as i32).to_be_bytes(), Empty(0));
        assert!(matches!(Input(length.as_slice().chain(&mut rest)).buffer(), Err(FormatError::Cut)));
        assert_eq!(rest.0, STEP_BYTES);
    }
}
