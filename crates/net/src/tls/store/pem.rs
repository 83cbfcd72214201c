//! PEM: certificates and keys as text between BEGIN and END lines. In a properties file all of it may be on one line.
use super::{Contents, pkcs12};
use rustls::pki_types::PrivateKeyDer;

/// Reads all certificates and keys of a text.
pub(super) fn read(text: &str, key_password: Option<&str>) -> Result<Contents, String> {
    let mut contents = Contents::default();
    // The library's errors can quote a key. It skips an unterminated block, which a file has while it is being replaced.
    let blocks = pem::parse_many(text).map_err(|_| "a PEM block is corrupt; replace the file")?;
    if blocks.len() != text.matches("-----BEGIN ").count() {
        return Err("a PEM block is unterminated; replace the file".to_owned());
    }
    for block in blocks {
        let (label, bytes) = (block.tag(), block.contents().to_vec());
        if block.headers().get("DEK-Info").is_some() {
            return Err(format!(
                "its {label} uses legacy OpenSSL encryption; convert it: openssl pkcs8 -topk8 -in OLD -out NEW"
            ));
        }
        match label {
            "CERTIFICATE" | "X509 CERTIFICATE" => contents.certificates.push(bytes.into()),
            "PRIVATE KEY" => contents.keys.push(PrivateKeyDer::Pkcs8(bytes.into())),
            "RSA PRIVATE KEY" => contents.keys.push(PrivateKeyDer::Pkcs1(bytes.into())),
            "EC PRIVATE KEY" => contents.keys.push(PrivateKeyDer::Sec1(bytes.into())),
            "ENCRYPTED PRIVATE KEY" => contents.add_key(pkcs12::open_key(&bytes, key_password)),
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
