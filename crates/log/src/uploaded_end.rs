//! The file `.zoolog_uploaded_end`, which shows that the records below a log's start offset were uploaded, and not deleted.
//!
//! The broker needs it only if the znodes that list the uploads are lost. A missing or corrupt file only proves less.
//! Tested in `crates/kafka/tests/it/tiering.rs`.
use crate::error::LogError;
use crate::partition_log::Log;
use base::Disk;
use std::path::Path;

pub(crate) const FILE: &str = ".zoolog_uploaded_end";
/// The size of the file: generation, offset and a CRC-32C of both.
const FILE_BYTES: u64 = 16;

/// How far a partition was uploaded. A later state compares as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UploadedEnd {
    /// How often tiering had been disabled.
    pub generation: u32,
    /// The end of the uploaded records.
    pub offset: i64,
}

impl UploadedEnd {
    pub(crate) fn load(disk: &dyn Disk, dir: &Path) -> Option<UploadedEnd> {
        UploadedEnd::decode(&disk.read_file(&dir.join(FILE), FILE_BYTES).ok()?)
    }

    fn encode(self) -> Vec<u8> {
        let mut content = self.generation.to_be_bytes().to_vec();
        content.extend(self.offset.to_be_bytes());
        let crc = crc_fast::crc32_iscsi(&content);
        content.extend(crc.to_be_bytes());
        content
    }

    fn decode(content: &[u8]) -> Option<UploadedEnd> {
        let (fields, crc) = content.split_last_chunk::<4>()?;
        let (generation, offset) = fields.split_first_chunk::<4>()?;
        let end = UploadedEnd {
            generation: u32::from_be_bytes(*generation),
            offset: i64::from_be_bytes(offset.try_into().ok()?),
        };
        (crc_fast::crc32_iscsi(fields) == u32::from_be_bytes(*crc)).then_some(end)
    }
}

impl Log {
    /// The stored value. This does not wait for the disk.
    pub fn uploaded_end(&self) -> Option<UploadedEnd> {
        *self.uploaded_end.read()
    }

    /// Stores a value durably, or removes the file. Without space it keeps the previous value and succeeds, because the
    /// removal of segments that follows must work on a full disk.
    pub fn set_uploaded_end(&self, end: Option<UploadedEnd>) -> Result<(), LogError> {
        if end == self.uploaded_end() {
            return Ok(());
        }
        let _writer = self.writer.lock();
        self.check_open()?;
        let path = self.dir.join(FILE);
        let stored = match end {
            Some(end) => {
                let written = self.world.disk.write_file_atomic(&path, &end.encode());
                written.map_err(|error| LogError::io("writing", &path, error))
            }
            None => self.remove_file(&path),
        };
        match stored {
            Ok(()) => *self.uploaded_end.write() = end,
            Err(error) if error.is_out_of_space() => {}
            Err(error) => return Err(self.fail(error)),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_torn_or_corrupt_file_has_no_value() {
        let end = UploadedEnd { generation: 3, offset: 1 << 40 };
        let content = end.encode();
        assert_eq!((UploadedEnd::decode(&content), content.len() as u64), (Some(end), FILE_BYTES));
        for at in 0..content.len() {
            let mut flipped = content.clone();
            flipped[at] ^= 1;
            assert_eq!((UploadedEnd::decode(&flipped), UploadedEnd::decode(&content[..at])), (None, None));
        }
    }
}
