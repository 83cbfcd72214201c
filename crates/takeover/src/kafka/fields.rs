//! The fields of KRaft's records, in Kafka's flexible encoding: lengths are varints and one too high, so that 0 is null.
//!
//! Invariant: every length is checked against the remaining bytes.
//! Tested in `crates/takeover/src/kafka/tests.rs`.
use uuid::Uuid;

/// A decoded value, or a description of the error.
pub(super) type Decoded<T> = Result<T, String>;

/// The unread bytes of a record.
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Decoded<&'a [u8]> {
        self.0.split_off(..count).ok_or_else(|| "it is truncated".to_owned())
    }

    pub(super) fn array<const N: usize>(&mut self) -> Decoded<[u8; N]> {
        let mut bytes = [0; N];
        bytes.copy_from_slice(self.take(N)?);
        Ok(bytes)
    }

    pub(super) fn byte(&mut self) -> Decoded<i8> {
        self.array().map(i8::from_be_bytes)
    }

    pub(super) fn int(&mut self) -> Decoded<i32> {
        self.array().map(i32::from_be_bytes)
    }

    pub(super) fn long(&mut self) -> Decoded<i64> {
        self.array().map(i64::from_be_bytes)
    }

    pub(super) fn id(&mut self) -> Decoded<Uuid> {
        self.array().map(Uuid::from_bytes)
    }

    pub(super) fn varint(&mut self) -> Decoded<usize> {
        let mut value = 0_u64;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.array()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value as usize);
            }
        }
        Err("it contains an unterminated varint".to_owned())
    }

    pub(super) fn bytes(&mut self) -> Decoded<Option<&'a [u8]>> {
        self.varint()?.checked_sub(1).map(|length| self.take(length)).transpose()
    }

    pub(super) fn text_or_null(&mut self) -> Decoded<Option<String>> {
        let text = |bytes: &[u8]| {
            String::from_utf8(bytes.to_vec()).map_err(|_| "it contains a string that is not UTF-8".to_owned())
        };
        self.bytes()?.map(text).transpose()
    }

    pub(super) fn text(&mut self) -> Decoded<String> {
        Ok(self.text_or_null()?.unwrap_or_default())
    }

    pub(super) fn list_or_null<T>(
        &mut self,
        mut one: impl FnMut(&mut Self) -> Decoded<T>,
    ) -> Decoded<Option<Vec<T>>> {
        self.varint()?.checked_sub(1).map(|count| (0..count).map(|_| one(self)).collect()).transpose()
    }

    pub(super) fn list<T>(&mut self, one: impl FnMut(&mut Self) -> Decoded<T>) -> Decoded<Vec<T>> {
        Ok(self.list_or_null(one)?.unwrap_or_default())
    }

    /// The tagged fields that end every structure. Kafka allows a reader to skip unknown ones.
    pub(super) fn tagged(&mut self) -> Decoded<Vec<(usize, Reader<'a>)>> {
        let field = |reader: &mut Self| {
            let (tag, length) = (reader.varint()?, reader.varint()?);
            Ok((tag, Reader(reader.take(length)?)))
        };
        (0..self.varint()?).map(|_| field(self)).collect()
    }
}

/// A record being encoded.
pub(super) struct Writer(Vec<u8>);

impl Writer {
    /// Begins version 0 of a type.
    pub(super) fn new(kind: usize) -> Writer {
        Writer(Vec::new()).varint(1).varint(kind).varint(0)
    }

    pub(super) fn fixed(mut self, bytes: impl AsRef<[u8]>) -> Writer {
        self.0.extend_from_slice(bytes.as_ref());
        self
    }

    pub(super) fn byte(self, value: i8) -> Writer {
        self.fixed(value.to_be_bytes())
    }

    pub(super) fn int(self, value: i32) -> Writer {
        self.fixed(value.to_be_bytes())
    }

    pub(super) fn long(self, value: i64) -> Writer {
        self.fixed(value.to_be_bytes())
    }

    pub(super) fn varint(mut self, mut value: usize) -> Writer {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.fixed([value as u8])
    }

    /// Bytes, or a text.
    pub(super) fn bytes(self, bytes: impl AsRef<[u8]>) -> Writer {
        self.varint(bytes.as_ref().len() + 1).fixed(bytes)
    }

    pub(super) fn null(self) -> Writer {
        self.varint(0)
    }

    pub(super) fn list<T>(self, all: &[T], one: impl Fn(Writer, &T) -> Writer) -> Writer {
        all.iter().fold(self.varint(all.len() + 1), one)
    }

    pub(super) fn ints(self, all: &[i32]) -> Writer {
        self.list(all, |out, one| out.int(*one))
    }

    /// Ends a structure: it has no tagged fields.
    pub(super) fn end(self) -> Writer {
        self.varint(0)
    }

    pub(super) fn finish(self) -> Vec<u8> {
        self.end().0
    }
}
