//! PEM: certificates and keys as text between BEGIN and END lines. In a properties file all of it may be on one line.
use super::{Contents, pkcs12};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer};

const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";

/// Reads all certificates and keys of a text.
pub(super) fn read(text: &str, key_password: Option<&str>) -> Result<Contents, String> {
    let mut contents = Contents::default();
    let mut rest = text;
    while let Some(at) = rest.find(BEGIN) {
        let unfinished = || "a PEM block is unterminated; replace the file".to_owned();
        let (label, behind) = rest[at + BEGIN.len()..].split_once(DASHES).ok_or_else(unfinished)?;
        let (body, behind) = behind.split_once(&format!("-----END {label}-----")).ok_or_else(unfinished)?;
        rest = behind;
        let bytes = || {
            if body.contains(':') {
                return Err(format!(
                    "its {label} uses legacy OpenSSL encryption; convert it: openssl pkcs8 -topk8 -in OLD -out NEW"
                ));
            }
            let packed: String = body.chars().filter(|c| !c.is_whitespace()).collect();
            STANDARD.decode(packed).map_err(|_| format!("its {label} is corrupt; replace the file"))
        };
        match label {
            "CERTIFICATE" | "X509 CERTIFICATE" => contents.certificates.push(bytes()?.into()),
            "PRIVATE KEY" => {
                contents.keys.push(PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(bytes()?)));
            }
            "RSA PRIVATE KEY" => {
                contents.keys.push(PrivateKeyDer::Pkcs1(PrivatePkcs1KeyDer::from(bytes()?)));
            }
            "EC PRIVATE KEY" => {
                contents.keys.push(PrivateKeyDer::Sec1(PrivateSec1KeyDer::from(bytes()?)));
            }
            "ENCRYPTED PRIVATE KEY" => contents.add_key(pkcs12::open_key(&bytes()?, key_password)),
            // Parameters and certificate requests are ignored.
            _ => {}
        }
    }
    if contents.certificates.is_empty() && contents.keys.is_empty() && contents.locked.is_none() {
        return Err("it contains no certificate or key in PEM, PKCS12 or JKS format".to_owned());
    }
    contents.trusted = contents.certificates.clone();
    Ok(contents)
}
