//! JKS, Java's older key store format: length-prefixed entries and a hash over all of them. Keys are encrypted with a SHA-1 key
//! stream.
use super::{Contents, Passwords};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use sha1::{Digest as _, Sha1};
use x509_parser::asn1_rs::{Any, FromDer as _};

const HASH_BYTES: usize = 20;
const KEY: u32 = 1;
const TRUSTED: u32 = 2;
/// What Java puts between the password and the entries when it hashes them.
const SALT: &[u8] = b"Mighty Aphrodite";
/// The OID of this key protection algorithm, as DER.
const HIDDEN: &[u8] = &[0x06, 0x0a, 0x2b, 0x06, 0x01, 0x04, 0x01, 0x2a, 0x02, 0x11, 0x01, 0x01];

const DAMAGED: &str = "it is corrupt; replace the file";
const OTHER_PASSWORD: &str = "the password is incorrect, or the file is corrupt";

/// Reads a store.
pub(super) fn read(bytes: &[u8], passwords: Passwords<'_>) -> Result<Contents, String> {
    let (entries, hash) = bytes.split_last_chunk::<HASH_BYTES>().ok_or(DAMAGED)?;
    // Java also opens a store without a password, and then skips the integrity check.
    if let Some(password) = passwords.store {
        let whole = Sha1::new().chain_update(in_utf16(password)).chain_update(SALT).chain_update(entries);
        if whole.finalize()[..] != hash[..] {
            return Err(OTHER_PASSWORD.to_owned());
        }
    }
    let mut contents = Contents::default();
    read_entries(&mut Reader(entries), passwords.key, &mut contents)?;
    Ok(contents)
}

fn read_entries(
    reader: &mut Reader<'_>,
    password: Option<&str>,
    contents: &mut Contents,
) -> Result<(), String> {
    let _magic = reader.number()?;
    let version = reader.number()?;
    if !(1..=2).contains(&version) {
        return Err(format!("unsupported JKS version {version}"));
    }
    let count = reader.number()?;
    for _ in 0..count {
        let kind = reader.number()?;
        let _alias = reader.text()?;
        let _created = reader.take(size_of::<u64>())?;
        match kind {
            KEY => {
                let hidden = reader.long()?;
                contents.add_key(decrypt_key(hidden, password));
                for at in 0..reader.number()? {
                    let certificate = reader.certificate(version)?;
                    // Java trusts the key's own certificate, but not the rest of its chain.
                    if at == 0 {
                        contents.trusted.push(certificate.clone());
                    }
                    contents.certificates.push(certificate);
                }
            }
            TRUSTED => {
                let certificate = reader.certificate(version)?;
                contents.trusted.push(certificate.clone());
                contents.certificates.push(certificate);
            }
            _ => return Err(DAMAGED.to_owned()),
        }
    }
    Ok(())
}

fn decrypt_key(hidden: &[u8], password: Option<&str>) -> Result<PrivateKeyDer<'static>, String> {
    let password = in_utf16(password.ok_or("it contains a private key; set the key store password")?);
    let hidden = content(hidden).ok_or(DAMAGED)?;
    let (salt, hidden) = hidden.split_first_chunk::<HASH_BYTES>().ok_or(DAMAGED)?;
    let (hidden, check) = hidden.split_last_chunk::<HASH_BYTES>().ok_or(DAMAGED)?;
    let mut key = Vec::with_capacity(hidden.len());
    let mut stream = *salt;
    for chunk in hidden.chunks(HASH_BYTES) {
        stream = Sha1::new().chain_update(&password).chain_update(stream).finalize().into();
        key.extend(chunk.iter().zip(stream).map(|(byte, mask)| byte ^ mask));
    }
    if Sha1::new().chain_update(&password).chain_update(&key).finalize()[..] != check[..] {
        return Err("the key password is incorrect".to_owned());
    }
    Ok(PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key)))
}

/// The encrypted data of an `EncryptedPrivateKeyInfo` structure.
fn content(envelope: &[u8]) -> Option<&[u8]> {
    let (_, envelope) = Any::from_der(envelope).ok()?;
    let (rest, way) = Any::from_der(envelope.data).ok()?;
    let (_, content) = Any::from_der(rest).ok()?;
    way.data.starts_with(HIDDEN).then_some(content.data)
}

fn in_utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// The remaining input.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], String> {
        let (taken, rest) = self.0.split_at_checked(count).ok_or(DAMAGED)?;
        self.0 = rest;
        Ok(taken)
    }

    fn number(&mut self) -> Result<u32, String> {
        let (taken, rest) = self.0.split_first_chunk().ok_or(DAMAGED)?;
        self.0 = rest;
        Ok(u32::from_be_bytes(*taken))
    }

    fn text(&mut self) -> Result<&'a [u8], String> {
        let (length, rest) = self.0.split_first_chunk().ok_or(DAMAGED)?;
        self.0 = rest;
        self.take(usize::from(u16::from_be_bytes(*length)))
    }

    fn long(&mut self) -> Result<&'a [u8], String> {
        let length = self.number()?;
        self.take(usize::try_from(length).map_err(|_| DAMAGED)?)
    }

    fn certificate(&mut self, version: u32) -> Result<CertificateDer<'static>, String> {
        if version == 2 {
            let _format = self.text()?;
        }
        Ok(self.long()?.to_vec().into())
    }
}
