//! A backup object is a series of documents. Each has a chunk of the log's batches as its attachment, and the last has none.
//!
//! The document's CRC also covers the offsets and epochs of those batches. Its value detects a renamed or truncated object.
//! With a key, each attachment is encrypted, including the empty one at the end.
use super::chain::BackupObject;
use super::encryption::{Cipher, Encryption};
use crate::bucket::RemoteError;
use crate::document::{decode_document, encode_document, encode_encrypted_document};
use crate::store::{ObjectWriter, Store};
use bytes::{Bytes, BytesMut};
use log::BatchHeader;
use log::header::HEADER_SIZE;
use serde::{Deserialize, Serialize};

const READ_BYTES: u64 = 8 << 20;
/// A chunk that ends with the largest batch of the znode log is smaller than this.
const DOCUMENT_BYTES_MAX: usize = 512 << 20;
/// The last document has only the object's name, the key's ID and the salt.
const LAST_DOCUMENT_BYTES_MAX: u64 = 2 << 10;

#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct Position {
    key: String,
    index: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    encryption: Option<Encryption>,
}

/// Writes a backup object in bounded memory. Dropping it aborts the upload.
pub struct BackupWriter {
    object: ObjectWriter,
    next: Position,
    cipher: Option<Cipher>,
    bytes: u64,
}

impl BackupWriter {
    /// Starts the upload.
    pub fn new(store: &Store, key: String) -> Result<BackupWriter, RemoteError> {
        let (encryption, cipher) = store.backup_keys.as_deref().map(Cipher::create).transpose()?.unzip();
        Ok(BackupWriter {
            object: store.writer(&key)?,
            next: Position { key, index: 0, encryption },
            cipher,
            bytes: 0,
        })
    }

    /// Appends whole batches.
    pub async fn write(&mut self, batches: &[u8]) -> Result<(), RemoteError> {
        if batches.is_empty() { Ok(()) } else { self.append(batches).await }
    }

    /// Completes the object and returns its size.
    pub async fn finish(mut self) -> Result<u64, RemoteError> {
        self.append(&[]).await?;
        self.object.finish().await?;
        Ok(self.bytes)
    }

    async fn append(&mut self, attachment: &[u8]) -> Result<(), RemoteError> {
        let Position { key, index, .. } = &self.next;
        let document = match &self.cipher {
            Some(cipher) => {
                encode_encrypted_document(key, &self.next, &cipher.encrypt(key, *index, attachment)?)?
            }
            None => encode_document(key, &self.next, attachment)?,
        };
        self.next.index += 1;
        self.bytes += document.len() as u64;
        self.object.write(document).await
    }
}

impl Store {
    /// The ID of the key that encrypts a backup object; none if it is not encrypted. Reads only the last document.
    pub(super) async fn key_id_of(&self, object: &BackupObject) -> Result<Option<String>, RemoteError> {
        let tail =
            self.get(&object.key, object.bytes.saturating_sub(LAST_DOCUMENT_BYTES_MAX)..object.bytes).await?;
        let ends_here = |start: &usize| {
            BatchHeader::parse(&tail[*start..]).is_ok_and(|it| start + it.size() == tail.len())
        };
        let mut documents = (0..tail.len())
            .filter(ends_here)
            .filter_map(|start| decode_document::<Position>(&object.key, &tail.slice(start..)).ok());
        let (position, _) =
            documents.next().ok_or_else(|| RemoteError::corrupt(&object.key, "it is truncated"))?;
        Ok(position.encryption.map(|it| it.key_id))
    }
}

/// Reads and verifies a backup object in bounded memory.
pub struct BackupReader<'a> {
    store: &'a Store,
    next: Position,
    cipher: Option<Cipher>,
    unread: std::ops::Range<u64>,
    buffer: BytesMut,
}

impl<'a> BackupReader<'a> {
    /// Sends no request yet.
    pub fn new(store: &'a Store, object: &BackupObject) -> BackupReader<'a> {
        let next = Position { key: object.key.clone(), index: 0, encryption: None };
        BackupReader { store, next, cipher: None, unread: 0..object.bytes, buffer: BytesMut::new() }
    }

    /// The next whole batches; none at the end.
    pub async fn read(&mut self) -> Result<Option<Bytes>, RemoteError> {
        self.fill(HEADER_SIZE).await?;
        let size = BatchHeader::parse(&self.buffer).map_err(|fault| self.corrupt(fault))?.size();
        if size > DOCUMENT_BYTES_MAX {
            return Err(self.corrupt("a batch has an invalid length"));
        }
        self.fill(size).await?;
        let (position, mut batches): (Position, _) =
            decode_document(&self.next.key, &self.buffer.split_to(size).freeze())?;
        if self.next.index == 0 {
            self.begin(position.encryption.clone())?;
        }
        if position != self.next {
            return Err(self.corrupt(format!("it contains chunk {} of {}", position.index, position.key)));
        }
        if let Some(cipher) = &self.cipher {
            batches = cipher.decrypt(&position.key, position.index, batches)?;
        }
        self.next.index += 1;
        Ok((!batches.is_empty()).then(|| batches.into()))
    }

    /// All chunks must have the encryption of the first.
    fn begin(&mut self, encryption: Option<Encryption>) -> Result<(), RemoteError> {
        let keys = self.store.backup_keys.as_deref();
        match (&encryption, keys) {
            (Some(encryption), _) => self.cipher = Some(Cipher::find(keys, encryption, &self.next.key)?),
            (None, Some(keys)) if self.store.reads_unencrypted_backups => keys.note_unencrypted_read(),
            (None, Some(_)) => {
                return Err(RemoteError::Encryption(format!(
                    "the backup {} is not encrypted, so the key does not authenticate it, and anyone with write access to the \
                     bucket could have created it. If it is from before encryption was turned on, add --allow-unencrypted",
                    self.next.key
                )));
            }
            (None, None) => {}
        }
        self.next.encryption = encryption;
        Ok(())
    }

    async fn fill(&mut self, bytes: usize) -> Result<(), RemoteError> {
        while self.buffer.len() < bytes {
            let range = self.unread.start..self.unread.end.min(self.unread.start + READ_BYTES);
            if range.is_empty() {
                return Err(self.corrupt("it is truncated"));
            }
            self.unread.start = range.end;
            self.buffer.extend_from_slice(&self.store.get(&self.next.key, range).await?);
        }
        Ok(())
    }

    fn corrupt(&self, reason: impl ToString) -> RemoteError {
        RemoteError::corrupt(&self.next.key, reason)
    }
}
