//! The encryption of backups with AES-256-GCM.
//!
//! Each object has its own key, derived by HKDF-SHA256 from a key of the file and a random salt. The nonce is the index of
//! the chunk, and the object's name is authenticated with it, so chunks cannot be reordered or moved to another object.
//!
//! Invariants: no nonce is used twice with one key. Once a node has encrypted a backup, a node without a key writes none
//! unless the operator allows it.
//! Tested in `crates/remote/src/tests/encryption.rs`.
use crate::bucket::RemoteError;
use crate::document::encode_document;
use crate::store::Store;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::{hkdf, hmac};
use base::properties::{FILE_BYTES_MAX, text_of};
use base::{Disk as _, SystemDisk};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

pub(super) const SETTING: &str = "remote.backup.encryption.key.file";
/// The object whose existence indicates that the cluster encrypts its backups.
const MARKER: &str = "backup/encrypted";
const KEY_BYTES: usize = 32;
const KEY_ID_BYTES: usize = 8;

/// The keys of the file. The first encrypts, and each decrypts.
pub(crate) struct BackupKeys {
    keys: Vec<(String, [u8; KEY_BYTES])>,
    /// The IDs in the lines `lost ID`.
    pub(super) lost: Vec<String>,
    /// The IDs that the bucket had recorded when this process was allowed to use its key, oldest first.
    pub(super) registered: OnceLock<Vec<String>>,
    has_read_unencrypted: AtomicBool,
}

impl std::fmt::Debug for BackupKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BackupKeys").finish_non_exhaustive()
    }
}

impl BackupKeys {
    pub(crate) fn read(path: &str, is_restore: bool) -> Result<BackupKeys, String> {
        let advice = match is_restore {
            true => "use the key file of the cluster that wrote the backup".to_owned(),
            false => format!(
                "use the same file on every broker; create the cluster's first key with `openssl rand -base64 {KEY_BYTES}`"
            ),
        };
        let invalid = |reason: String| format!("{SETTING}: {path:?} {reason}; {advice}");
        let text = SystemDisk
            .read_file(path.trim().as_ref(), FILE_BYTES_MAX)
            .and_then(|content| Ok(text_of(&content)?))
            .map_err(|error| invalid(format!("cannot be read: {error}")))?;
        let (mut keys, mut lost) = (Vec::new(), Vec::new());
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if let Some(id) = line.strip_prefix("lost ") {
                lost.push(id.trim().to_owned());
            } else if !line.is_empty() && !line.starts_with('#') {
                let key =
                    STANDARD.decode(line).ok().and_then(|bytes| <[u8; KEY_BYTES]>::try_from(bytes).ok());
                let key = key.ok_or_else(|| {
                    invalid(format!("has no Base64 text of {KEY_BYTES} bytes in line {number}"))
                })?;
                let digest = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), b"zoolog backup key ID");
                keys.push((hex::encode(&digest.as_ref()[..KEY_ID_BYTES]), key));
            }
        }
        if keys.is_empty() {
            return Err(invalid("has no key".to_owned()));
        }
        Ok(BackupKeys {
            keys,
            lost,
            registered: OnceLock::new(),
            has_read_unencrypted: AtomicBool::new(false),
        })
    }

    /// In the order of the file. There is at least one.
    pub(super) fn ids(&self) -> Vec<&str> {
        self.keys.iter().map(|(id, _)| id.as_str()).collect()
    }

    pub(super) fn note_unencrypted_read(&self) {
        self.has_read_unencrypted.store(true, Ordering::Relaxed);
    }
}

/// What each chunk of an encrypted object states in clear text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Encryption {
    pub(super) key_id: String,
    salt: String,
}

/// The key of one object.
pub(super) struct Cipher(LessSafeKey);

impl Cipher {
    /// For a new object.
    pub(super) fn create(keys: &BackupKeys) -> Result<(Encryption, Cipher), RemoteError> {
        let (mut salt, (key_id, key)) = ([0; KEY_BYTES], &keys.keys[0]);
        aws_lc_rs::rand::fill(&mut salt).map_err(library_failure)?;
        let encryption = Encryption { key_id: key_id.clone(), salt: STANDARD.encode(salt) };
        let cipher = Cipher::derive(key, &encryption.salt)?;
        Ok((encryption, cipher))
    }

    /// For the stored object `name`.
    pub(super) fn find(
        keys: Option<&BackupKeys>,
        encryption: &Encryption,
        name: &str,
    ) -> Result<Cipher, RemoteError> {
        let known = keys.map_or(&[][..], |it| &it.keys);
        if let Some((_, key)) = known.iter().find(|(id, _)| *id == encryption.key_id) {
            return Cipher::derive(key, &encryption.salt);
        }
        let advice = match known.iter().map(|(id, _)| id.as_str()).collect::<Vec<_>>().join(", ") {
            ids if ids.is_empty() => format!("set {SETTING} to a file with that key"),
            ids => format!("add that key to {SETTING}, which has only {ids}"),
        };
        let key_id = encryption.key_id.escape_debug();
        Err(RemoteError::Encryption(format!(
            "the backup {name} is encrypted with the key {key_id}; {advice}"
        )))
    }

    fn derive(key: &[u8], salt: &str) -> Result<Cipher, RemoteError> {
        let secret = hkdf::Salt::new(hkdf::HKDF_SHA256, salt.as_bytes()).extract(key);
        let derived = secret.expand(&[b"zoolog backup object"], &AES_256_GCM).map_err(library_failure)?;
        Ok(Cipher(LessSafeKey::new(UnboundKey::from(derived))))
    }

    pub(super) fn encrypt(&self, name: &str, index: u64, data: &[u8]) -> Result<Vec<u8>, RemoteError> {
        let mut sealed = Vec::with_capacity(data.len() + AES_256_GCM.tag_len());
        sealed.extend_from_slice(data);
        self.0
            .seal_in_place_append_tag(nonce(index), Aad::from(name), &mut sealed)
            .map_err(library_failure)?;
        Ok(sealed)
    }

    pub(super) fn decrypt(&self, name: &str, index: u64, mut data: Vec<u8>) -> Result<Vec<u8>, RemoteError> {
        let opened = self.0.open_in_place(nonce(index), Aad::from(name), &mut data);
        let length = opened
            .map_err(|_| RemoteError::corrupt(name, format!("chunk {index} fails its authentication")))?
            .len();
        data.truncate(length);
        Ok(data)
    }
}

fn nonce(index: u64) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[..8].copy_from_slice(&index.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

fn library_failure(_: aws_lc_rs::error::Unspecified) -> RemoteError {
    RemoteError::Encryption("the encryption library failed".to_owned())
}

impl Store {
    /// Whether this node has a key for backups.
    pub fn encrypts_backups(&self) -> bool {
        self.backup_keys.is_some()
    }

    /// Whether a backup that was read was not encrypted, and so not authenticated, although there is a key.
    pub fn has_read_unencrypted_backup(&self) -> bool {
        self.backup_keys.as_ref().is_some_and(|keys| keys.has_read_unencrypted.load(Ordering::Relaxed))
    }

    /// Records that the cluster encrypts its backups if this node has a key. Otherwise checks that no other node has.
    ///
    /// # Errors
    /// [`RemoteError::Encryption`] if this node must not write backups.
    pub async fn check_backup_encryption(&self, allows_unencrypted: bool) -> Result<(), RemoteError> {
        if allows_unencrypted && !self.encrypts_backups() {
            return Ok(());
        }
        match (self.get(MARKER, 0..1).await, self.encrypts_backups()) {
            (Ok(_), true) | (Err(RemoteError::NotFound(_)), false) => Ok(()),
            (Err(RemoteError::NotFound(_)), true) => {
                self.put_if_absent(MARKER, encode_document(MARKER, &serde_json::json!({}), &[])?).await
            }
            (Ok(_), false) => Err(RemoteError::Encryption(format!(
                "the cluster's backups are encrypted, but this node has no key; set {SETTING} and restart it, or set \
                 remote.backup.unencrypted.allow=true"
            ))),
            (Err(error), _) => Err(error),
        }
    }
}
