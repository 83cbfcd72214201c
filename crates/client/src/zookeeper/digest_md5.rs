//! The client's side of SASL DIGEST-MD5 (RFC 2831), as ZooKeeper uses it.
use base::{Random as _, SystemRandom};
use md5::{Digest as _, Md5};
use security::Secret;

const REALM: &str = "zk-sasl-md5";
const URI: &str = "zookeeper/zk-sasl-md5";

fn md5_hex(input: impl AsRef<[u8]>) -> String {
    format!("{:032x}", u128::from_be_bytes(Md5::digest(input).into()))
}

/// The response to a challenge, and the reply expected from a server that knows the password. `None` if the challenge is
/// malformed.
pub(super) fn respond(challenge: &[u8], name: &str, password: &Secret) -> Option<(String, String)> {
    let parts = std::str::from_utf8(challenge).ok()?.split(',');
    let nonce = parts.map(str::trim).find_map(|part| part.strip_prefix("nonce=\"")?.strip_suffix('"'))?;
    let own = format!("{:032x}", u128::from_le_bytes(SystemRandom.bytes16()));
    let user = Md5::digest([hashed_form(name), REALM.into(), hashed_form(password.expose())].join(&b':'));
    let key = md5_hex([&user[..], nonce.as_bytes(), own.as_bytes()].join(&b':'));
    let proof = |verb: &str| {
        let action = md5_hex(format!("{verb}:{URI}"));
        md5_hex(format!("{key}:{nonce}:00000001:{own}:auth:{action}"))
    };
    let quoted = name.replace('\\', r"\\").replace('"', r#"\""#);
    let response = format!(
        r#"charset=utf-8,username="{quoted}",realm="{REALM}",nonce="{nonce}",nc=00000001,cnonce="{own}",digest-uri="{URI}",response={},qop=auth"#,
        proof("AUTHENTICATE")
    );
    Some((response, format!("rspauth={}", proof(""))))
}

/// ISO 8859-1 if that has all the characters, else UTF-8.
fn hashed_form(text: &str) -> Vec<u8> {
    text.chars().map(u8::try_from).collect::<Result<_, _>>().unwrap_or_else(|_| text.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use security::sasl::{DigestMd5Server, RANDOM_BYTES, Step};

    #[test]
    fn both_sides_prove_that_they_know_the_password() {
        for (name, known, given) in [("bob", "a", "a"), ("j\"ürg", "密码", "密码"), ("bob", "a", "b")] {
            let passwords = [(name, known.into())].into_iter().collect();
            let mut server = DigestMd5Server::new(&[7; RANDOM_BYTES]);
            let Ok(Step::Continue(challenge)) = server.step(b"", &passwords) else { panic!("a challenge") };
            let (response, proof) = respond(&challenge, name, &given.into()).expect("a response");
            let step = server.step(response.as_bytes(), &passwords);
            let is_proven = matches!(step, Ok(Step::Done(login)) if login.response == proof.as_bytes());
            assert_eq!(is_proven, known == given, "{name}");
        }
        assert_eq!(respond(b"", "bob", &"a".into()), None);
    }
}
