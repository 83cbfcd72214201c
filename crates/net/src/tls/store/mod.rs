//! Key stores and trust stores: PEM, PKCS12 and JKS, distinguished by their first bytes.
//!
//! Invariants: at most [`STORE_BYTES_MAX`] of a file are read. No message contains any part of a key or password.
mod jks;
mod pem;
mod pkcs12;

use super::options::{Password, Store, StoreSource, TlsError};
use base::{Disk as _, SystemDisk};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::{Path, PathBuf};

/// The maximum file size, about 50 times that of a JDK's trust store.
const STORE_BYTES_MAX: u64 = 16 << 20;

/// The contents of a store.
#[derive(Debug, Default)]
pub(super) struct Contents {
    /// The keys that could be decrypted.
    pub(super) keys: Vec<PrivateKeyDer<'static>>,
    pub(super) certificates: Vec<CertificateDer<'static>>,
    /// The certificates that are trusted if this is used as a trust store.
    pub(super) trusted: Vec<CertificateDer<'static>>,
    /// Why a key couldn't be decrypted. A trust store needs no keys.
    pub(super) locked: Option<String>,
}

impl Contents {
    fn add_key(&mut self, key: Result<PrivateKeyDer<'static>, String>) {
        match key {
            Ok(key) => self.keys.push(key),
            Err(reason) => self.locked = Some(reason),
        }
    }
}

/// The passwords of a store.
#[derive(Clone, Copy, Debug, Default)]
struct Passwords<'a> {
    store: Option<&'a str>,
    key: Option<&'a str>,
}

impl Store {
    /// The files that the store depends on.
    pub(super) fn files(&self) -> impl Iterator<Item = &Path> {
        let location = match &self.source {
            StoreSource::File(path) => Some(path),
            StoreSource::Pem(_) | StoreSource::System => None,
        };
        let passwords = [&self.password, &self.key_password].into_iter().flatten();
        location
            .into_iter()
            .chain(passwords.filter_map(|password| match password {
                Password::File(path) => Some(path),
                Password::Text(_) => None,
            }))
            .map(PathBuf::as_path)
    }

    /// Reads the store.
    pub(super) fn open(&self) -> Result<Contents, TlsError> {
        let refuse = |reason: String| match &self.source {
            StoreSource::File(path) => {
                TlsError::new(&self.setting, format!("{} can't be used: {reason}", path.display()))
            }
            StoreSource::Pem(_) | StoreSource::System => TlsError::new(&self.setting, reason),
        };
        // Only ZooKeeper's stores have password files.
        let in_password_file =
            |reason| refuse(format!("{reason} ({})", self.setting.replace(".location", ".passwordPath")));
        let password = self.password.as_ref().map(read_password).transpose().map_err(in_password_file)?;
        let key_password = self.key_password.as_ref().map(read_password).transpose().map_err(&refuse)?;
        let passwords =
            Passwords { store: password.as_deref(), key: key_password.as_deref().or(password.as_deref()) };
        let contents = match &self.source {
            StoreSource::System => read_system(),
            StoreSource::Pem(text) => pem::read(text.expose(), passwords.key),
            StoreSource::File(path) => {
                read_file(path).map_err(|error| error.to_string()).and_then(|bytes| read(&bytes, passwords))
            }
        };
        contents.map_err(refuse)
    }
}

/// Reads a file of a store. A file above the size limit is an error.
pub(super) fn read_file(path: &Path) -> std::io::Result<Vec<u8>> {
    SystemDisk.read_file(path, STORE_BYTES_MAX)
}

/// A directory of the system can also hold unreadable and unrelated files, which must not disable the other CAs.
fn read_system() -> Result<Contents, String> {
    let mut found = rustls_native_certs::load_native_certs();
    found.certs.retain(|it| super::verify::key_of(it).is_ok());
    if found.certs.is_empty() {
        let cause = found.errors.first().map(|it| format!(" ({it})")).unwrap_or_default();
        return Err(format!("the system has no CA certificate{cause}; set this key or SSL_CERT_FILE"));
    }
    Ok(Contents { trusted: found.certs, ..Contents::default() })
}

fn read_password(password: &Password) -> Result<String, String> {
    match password {
        Password::Text(text) => Ok(text.expose().to_owned()),
        Password::File(path) => {
            let content = read_file(path)
                .map_err(|error| format!("its password can't be read from {}: {error}", path.display()))?;
            let content = String::from_utf8(content)
                .map_err(|_| format!("its password in {} is not valid UTF-8", path.display()))?;
            Ok(content.lines().next().unwrap_or_default().to_owned())
        }
    }
}

fn read(bytes: &[u8], passwords: Passwords<'_>) -> Result<Contents, String> {
    match bytes {
        [0xfe, 0xed, 0xfe, 0xed, ..] => jks::read(bytes, passwords),
        [0xce, 0xce, 0xce, 0xce, ..] => Err(
            "it is a JCEKS store; convert it: keytool -importkeystore -srckeystore OLD -srcstoretype JCEKS -destkeystore NEW \
             -deststoretype PKCS12"
                .to_owned(),
        ),
        // A DER sequence with a long-form length, as opposed to text that begins with the digit 0.
        [0x30, 0x80..=0xff, ..] => pkcs12::read(bytes, passwords.store),
        _ => pem::read(&String::from_utf8_lossy(bytes), passwords.key),
    }
}
