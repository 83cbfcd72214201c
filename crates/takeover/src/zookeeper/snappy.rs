//! A stream in the framing of xerial's `SnappyOutputStream`, in which `snapshot.compression.method=snappy` writes: a header, then blocks with
//! their lengths.
use std::io::{self, Read};

const MAGIC: [u8; 8] = *b"\x82SNAPPY\0";
/// The magic and two versions.
const HEADER_BYTES: usize = 16;
/// The writer's blocks have 32 KiB.
const BLOCK_BYTES_MAX: usize = 8 << 20;

/// Decompresses one block at a time.
pub(super) struct SnappyStream<R> {
    source: R,
    compressed: Vec<u8>,
    block: io::Cursor<Vec<u8>>,
}

impl<R: Read> SnappyStream<R> {
    pub(super) fn new(mut source: R) -> io::Result<SnappyStream<R>> {
        let mut header = [0; HEADER_BYTES];
        source.read_exact(&mut header)?;
        match header.starts_with(&MAGIC) {
            true => Ok(SnappyStream { source, compressed: Vec::new(), block: io::Cursor::default() }),
            false => Err(invalid("invalid snappy stream header")),
        }
    }

    /// False at the end.
    fn next_block(&mut self) -> io::Result<bool> {
        let mut length = [0; 4];
        if self.source.read(&mut length[..1])? == 0 {
            return Ok(false);
        }
        self.source.read_exact(&mut length[1..])?;
        self.compressed.resize(bounded(u32::from_be_bytes(length) as usize)?, 0);
        self.source.read_exact(&mut self.compressed)?;
        let length = bounded(snap::raw::decompress_len(&self.compressed).map_err(invalid)?)?;
        self.block.set_position(0);
        self.block.get_mut().resize(length, 0);
        snap::raw::Decoder::new().decompress(&self.compressed, self.block.get_mut()).map_err(invalid)?;
        Ok(true)
    }
}

impl<R: Read> Read for SnappyStream<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.block.read(buffer)?;
            if count > 0 || buffer.is_empty() || !self.next_block()? {
                return Ok(count);
            }
        }
    }
}

fn bounded(length: usize) -> io::Result<usize> {
    match length <= BLOCK_BYTES_MAX {
        true => Ok(length),
        false => Err(invalid(format!("invalid snappy block size {length}"))),
    }
}

fn invalid(what: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_string())
}
