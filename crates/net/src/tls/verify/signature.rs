//! Signatures of certificates, and the algorithms that are too weak for them. webpki and AWS-LC do the cryptography.
use super::certificate::Certificate;
use aws_lc_rs::signature::{self as rsa, RsaPssSaltLength, VerificationAlgorithm as _};
use rustls::pki_types::{SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer};
use rustls::{CertificateError, Error};
use webpki::RawPublicKeyEntity;
use x509_parser::asn1_rs::{FromDer as _, Oid};
use x509_parser::oid_registry::{OID_PKCS1_RSAENCRYPTION, OID_PKCS1_RSASSAPSS};
use x509_parser::public_key::RSAPublicKey;
use x509_parser::signature_algorithm::RsaSsaPssParams;

const RSA_BITS_MIN: usize = 2048;

/// Rejects a key that is too short.
pub(super) fn check_key_size(certificate: &Certificate<'_>) -> Result<(), Error> {
    let Some((_, key)) = rsa_key(certificate).and_then(|key| RSAPublicKey::from_der(key).ok()) else {
        return Ok(());
    };
    match 8 * key.modulus.iter().skip_while(|byte| **byte == 0).count() {
        RSA_BITS_MIN.. => Ok(()),
        bits => Err(certificate.reject(format!(
            "has a {bits}-bit RSA key, which is insecure; reissue it with at least {RSA_BITS_MIN} bits"
        ))),
    }
}

/// Rejects a signature over a hash that is not collision-resistant.
pub(super) fn check_hash(certificate: &Certificate<'_>) -> Result<(), Error> {
    let id = pss_parameters(certificate)
        .map_or_else(|| certificate.x509.signature.algorithm.to_id_string(), |(hash, _)| hash);
    let hash = match id.as_str() {
        "1.2.840.113549.1.1.4" => "MD5",
        "1.2.840.113549.1.1.5"
        | "1.2.840.10045.4.1"
        | "1.2.840.10040.4.3"
        | "1.3.14.3.2.26"
        | "1.3.14.3.2.29" => "SHA-1",
        _ => return Ok(()),
    };
    Err(certificate.reject(format!("is signed with {hash}, which is insecure; reissue it with SHA-256")))
}

/// Checks that the key of `issuer` signed `certificate`.
pub(super) fn verify(
    certificate: &Certificate<'_>,
    issuer: &Certificate<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
) -> Result<(), Error> {
    check_hash(certificate)?;
    check_key_size(issuer)?;
    let x509 = &certificate.x509;
    let (message, signature, id) =
        (x509.tbs_certificate.as_ref(), &*x509.signature_value.data, &x509.signature.algorithm);
    let unsupported = || {
        certificate.reject(format!("is not signed by a trusted CA, or has an unsupported signature algorithm ({id}) or issuer key; use RSA, ECDSA on a NIST curve or Ed25519, with SHA-256 or stronger"))
    };
    let is_valid = if let Some((hash, salt_bytes)) = pss_parameters(certificate) {
        // webpki supports only salts as long as the hash, and OpenSSL 3.0 uses the longest possible salt.
        let algorithm = match hash.as_str() {
            "2.16.840.1.101.3.4.2.1" => &rsa::RSA_PSS_2048_8192_SHA256,
            "2.16.840.1.101.3.4.2.2" => &rsa::RSA_PSS_2048_8192_SHA384,
            "2.16.840.1.101.3.4.2.3" => &rsa::RSA_PSS_2048_8192_SHA512,
            _ => return Err(unsupported()),
        };
        let algorithm = algorithm.copy_with_pss_salt_length(RsaPssSaltLength::Custom(salt_bytes));
        rsa_key(issuer).is_some_and(|key| algorithm.verify_sig(key, message, signature).is_ok())
    } else {
        let key = SubjectPublicKeyInfoDer::from(issuer.x509.public_key().raw);
        let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
        let mut named = algorithms
            .iter()
            .filter(|it| Oid::from_der(&it.signature_alg_id()).is_ok_and(|(_, own)| own == *id));
        let outcome =
            named.find_map(|algorithm| match key.verify_signature(*algorithm, message, signature) {
                Ok(()) => Some(true),
                Err(webpki::Error::InvalidSignatureForPublicKey) => Some(false),
                // The algorithm is for another type of key.
                Err(_) => None,
            });
        outcome.ok_or_else(unsupported)?
    };
    if is_valid && x509.signature_algorithm.algorithm == *id {
        Ok(())
    } else {
        Err(CertificateError::BadSignature.into())
    }
}

/// The public key in PKCS #1 format, if it is an RSA key.
fn rsa_key<'a>(certificate: &'a Certificate<'_>) -> Option<&'a [u8]> {
    let key = certificate.x509.public_key();
    [OID_PKCS1_RSAENCRYPTION, OID_PKCS1_RSASSAPSS]
        .contains(&key.algorithm.algorithm)
        .then_some(&*key.subject_public_key.data)
}

/// The OID of the hash and the salt length of an RSA-PSS signature.
fn pss_parameters(certificate: &Certificate<'_>) -> Option<(String, u16)> {
    let algorithm = Some(&certificate.x509.signature).filter(|it| it.algorithm == OID_PKCS1_RSASSAPSS)?;
    let parameters = RsaSsaPssParams::try_from(algorithm.parameters.as_ref()?).ok()?;
    Some((parameters.hash_algorithm_oid().to_id_string(), parameters.salt_length().try_into().ok()?))
}
