//! PKCS12 stores, as keytool and OpenSSL write them, and encrypted keys, which are PKCS12 without the wrapping.
use super::Contents;
use p12_keystore::Pkcs12Archive;
use p12_keystore::error::Error;
// Only its feature `3des` is needed, which takes effect inside p12-keystore.
use pkcs5 as _;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};

/// The OIDs of data and of an encrypted key in a store, as DER.
const DATA: &[u8] = &[0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x07, 0x01];
const ENCRYPTED_KEY: &[u8] = &[0x06, 0x0b, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x0c, 0x0a, 0x01, 0x02];
const SEQUENCE: u8 = 0x30;
const OCTETS: u8 = 0x04;
const CONTENT: u8 = 0xa0;

/// Reads a store.
pub(super) fn read(bytes: &[u8], password: Option<&str>) -> Result<Contents, String> {
    let archive = Pkcs12Archive::from_pkcs12(bytes, password.unwrap_or_default())
        .map_err(|error| explain(&error, password))?;
    // Java marks trusted certificates; of a key's chain it trusts only the key's own certificate. OpenSSL marks nothing.
    let is_chosen = |certificate: &p12_keystore::CertificateBag| {
        certificate.trusted || certificate.local_key_id.is_some()
    };
    let has_chosen = archive.certs.iter().any(is_chosen);
    let der = |certificate: &p12_keystore::CertificateBag| certificate.cert.as_der().to_vec().into();
    Ok(Contents {
        keys: archive.keys.iter().map(|bag| key(&bag.key)).collect(),
        certificates: archive.certs.iter().map(der).collect(),
        trusted: archive.certs.iter().filter(|it| !has_chosen || is_chosen(it)).map(der).collect(),
        locked: None,
    })
}

/// Decrypts a PKCS8 key.
pub(super) fn open_key(encrypted: &[u8], password: Option<&str>) -> Result<PrivateKeyDer<'static>, String> {
    let Some(password) = password else {
        return Err("its key is encrypted; set the key password".to_owned());
    };
    let bag = der(SEQUENCE, &[ENCRYPTED_KEY, &der(CONTENT, &[encrypted])]);
    let safe = data(&der(SEQUENCE, &[&bag]));
    let store = der(SEQUENCE, &[&[0x02, 0x01, 0x03], &data(&der(SEQUENCE, &[&safe]))]);
    let archive =
        Pkcs12Archive::from_pkcs12(&store, password).map_err(|error| match error {
        Error::DerError(_) | Error::UnsupportedEncryptionScheme => {
            "its key is corrupt, or encrypted with an unsupported cipher such as DES; convert it: openssl pkcs8 -topk8 -v2 aes256 -in OLD -out NEW".to_owned()
        }
        _ => explain(&error, Some(password)),
    })?;
    archive.keys.first().map(|bag| key(&bag.key)).ok_or_else(|| "its key is corrupt".to_owned())
}

fn key(key: &p12_keystore::PrivateKey) -> PrivateKeyDer<'static> {
    PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.as_der().to_vec()))
}

fn explain(error: &Error, password: Option<&str>) -> String {
    match error {
        Error::MacError(_) | Error::UnpadError | Error::Pkcs5Error(_) | Error::InvalidPrivateKey => {
            match password {
                Some(_) => "the password is incorrect".to_owned(),
                None => "it needs a password".to_owned(),
            }
        }
        Error::UnsupportedEncryptionScheme | Error::UnsupportedMacAlgorithm => {
            "it uses an unsupported encryption algorithm; export it again with AES, the default of keytool and OpenSSL"
                .to_owned()
        }
        _ => "it is corrupt or not a PKCS12 store; replace the file".to_owned(),
    }
}

/// Wraps bytes as the content of a store.
fn data(content: &[u8]) -> Vec<u8> {
    der(SEQUENCE, &[DATA, &der(CONTENT, &[&der(OCTETS, &[content])])])
}

/// Encodes a DER value with its tag and length.
fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let mut value = vec![tag];
    match u8::try_from(content.len()) {
        Ok(length) if length < 0x80 => value.push(length),
        _ => {
            let length = content.len().to_be_bytes();
            let unused = length.iter().take_while(|byte| **byte == 0).count();
            value.push(0x80 | (length.len() - unused) as u8);
            value.extend_from_slice(&length[unused..]);
        }
    }
    value.extend_from_slice(&content);
    value
}
