//! Reference clients written only from the RFCs, which share no code with the crate: SCRAM (RFC 5802, with RFC 2104's HMAC) and
//! DIGEST-MD5 (RFC 2831).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::Md5;
use security::sasl::ScramMechanism;
use sha2::{Digest, Sha256, Sha512};

/// One hash with the length of its blocks.
#[derive(Clone, Copy)]
pub(crate) struct Hash {
    digest: fn(&[u8]) -> Vec<u8>,
    block: usize,
}

impl Hash {
    pub(crate) fn of(mechanism: ScramMechanism) -> Hash {
        match mechanism {
            ScramMechanism::Sha256 => Hash { digest: |bytes| Sha256::digest(bytes).to_vec(), block: 64 },
            ScramMechanism::Sha512 => Hash { digest: |bytes| Sha512::digest(bytes).to_vec(), block: 128 },
        }
    }

    fn hmac(self, key: &[u8], text: &[u8]) -> Vec<u8> {
        let mut key = if key.len() > self.block { (self.digest)(key) } else { key.to_vec() };
        key.resize(self.block, 0);
        let pad = |with: u8| key.iter().map(|byte| byte ^ with).collect::<Vec<u8>>();
        let inner = (self.digest)(&[pad(0x36), text.to_vec()].concat());
        (self.digest)(&[pad(0x5c), inner].concat())
    }

    /// `Hi` of RFC 5802.
    fn salted(self, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
        let mut last = self.hmac(password.as_bytes(), &[salt, &[0, 0, 0, 1]].concat());
        let mut all = last.clone();
        for _ in 1..iterations {
            last = self.hmac(password.as_bytes(), &last);
            all = xor(&all, &last);
        }
        all
    }
}

fn xor(one: &[u8], other: &[u8]) -> Vec<u8> {
    assert_eq!(one.len(), other.len());
    one.iter().zip(other).map(|(one, other)| one ^ other).collect()
}

/// What a SCRAM client sends and expects.
pub(crate) struct ScramExchange {
    pub(crate) proof: String,
    pub(crate) end: String,
}

/// The header and the rest of a client's first message.
pub(crate) fn scram_first(name: &str, nonce: &str, extensions: &str) -> (String, String) {
    let name = name.replace('=', "=3D").replace(',', "=2C");
    ("n,,".to_owned(), format!("n={name},r={nonce}{extensions}"))
}

/// What follows from the server's first message.
pub(crate) fn scram_exchange(
    hash: Hash,
    password: &str,
    header: &str,
    bare: &str,
    challenge: &str,
) -> ScramExchange {
    scram_exchange_with_nonce_prefix(hash, password, header, bare, challenge, "")
}

/// The same for a client that puts `prefix` in front of the server's nonce.
pub(crate) fn scram_exchange_with_nonce_prefix(
    hash: Hash,
    password: &str,
    header: &str,
    bare: &str,
    challenge: &str,
    prefix: &str,
) -> ScramExchange {
    let part = |name: &str| {
        let found = challenge.split(',').find_map(|part| part.strip_prefix(name));
        found.unwrap_or_else(|| panic!("{name} in {challenge}"))
    };
    let salt = STANDARD.decode(part("s=")).expect("a salt");
    let salted = hash.salted(password, &salt, part("i=").parse().expect("a number"));
    let without_proof = format!("c={},r={prefix}{}", STANDARD.encode(header), part("r="));
    let auth_message = format!("{bare},{challenge},{without_proof}");
    let client_key = hash.hmac(&salted, b"Client Key");
    let signature = hash.hmac(&(hash.digest)(&client_key), auth_message.as_bytes());
    let proof = format!("{without_proof},p={}", STANDARD.encode(xor(&client_key, &signature)));
    let server_key = hash.hmac(&salted, b"Server Key");
    let end = format!("v={}", STANDARD.encode(hash.hmac(&server_key, auth_message.as_bytes())));
    ScramExchange { proof, end }
}

fn hex_md5(text: &[u8]) -> String {
    Md5::digest(text).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// A DIGEST-MD5 client's response to a challenge, and the `rspauth` that it expects. Only for ASCII names and passwords.
pub(crate) fn digest_exchange(name: &str, password: &str, challenge: &str) -> (String, String) {
    let part = |name: &str| {
        let start = challenge.find(name).unwrap_or_else(|| panic!("{name} in {challenge}")) + name.len();
        challenge[start..].split('"').next().expect("a value").to_owned()
    };
    let (realm, nonce) = (part("realm=\""), part("nonce=\""));
    let a1 =
        [&Md5::digest(format!("{name}:{realm}:{password}"))[..], format!(":{nonce}:abc").as_bytes()].concat();
    let response = |a2: &str| {
        let kd = format!("{}:{nonce}:00000001:abc:auth:{}", hex_md5(&a1), hex_md5(a2.as_bytes()));
        hex_md5(kd.as_bytes())
    };
    let uri = "zookeeper/zk-sasl-md5";
    let reply = format!(
        "username=\"{name}\",realm=\"{realm}\",nonce=\"{nonce}\",cnonce=\"abc\",nc=00000001,qop=auth,digest-uri=\"{uri}\",response={}",
        response(&format!("AUTHENTICATE:{uri}"))
    );
    (reply, format!("rspauth={}", response(&format!(":{uri}"))))
}
