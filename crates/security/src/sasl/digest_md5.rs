//! SASL DIGEST-MD5 (RFC 2831) as ZooKeeper uses it: a fixed realm, `md5-sess`, and no integrity or confidentiality layer.
//!
//! MD5 is broken for many other purposes. Here, security depends on the password resisting an offline attack by an eavesdropper.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use md5::{Digest, Md5};
use sha2::Sha256;
use subtle::ConstantTimeEq;

use super::{Login, RANDOM_BYTES, SaslError, Step, nonce};
use crate::secret::{Passwords, Secret};
use crate::subject::Proof;

const NAME: &str = "DIGEST-MD5";
/// The realm and the service are fixed, regardless of the server's name.
const REALM: &str = "zk-sasl-md5";
const DIGEST_URI: &str = "zookeeper/zk-sasl-md5";
/// The same for connections between ZooKeeper servers.
const QUORUM_REALM: &str = "zk-quorum-sasl-md5";
const QUORUM_DIGEST_URI: &str = "zookeeper-quorum/zk-quorum-sasl-md5";
/// A nonce is used once, so this is always the count.
const NONCE_COUNT: &str = "00000001";

/// What a server needs to verify a user: the MD5 hash of the name, the realm and the password.
///
/// It is weaker than a SCRAM credential: it has no salt and no iterations, and it is sufficient to authenticate.
#[derive(Clone, Copy)]
pub struct DigestSecret([u8; 16]);

impl DigestSecret {
    /// Its key in a user's configuration, beside those of the SCRAM credentials.
    pub const KEY: &str = NAME;

    /// The secret of a ZooKeeper client.
    pub fn new(name: &str, password: &str) -> DigestSecret {
        DigestSecret::in_realm(name, REALM, password)
    }

    fn in_realm(name: &str, realm: &str, password: &str) -> DigestSecret {
        DigestSecret(
            Md5::digest([&hashed_form(name), realm.as_bytes(), &hashed_form(password)].join(&b':')).into(),
        )
    }

    /// `None` if the length is wrong.
    pub fn from_bytes(bytes: &[u8]) -> Option<DigestSecret> {
        bytes.try_into().ok().map(DigestSecret)
    }

    /// The hash.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }

    /// The stored form. It is valid only beside the same SCRAM credentials, so a password change by a tool or an older node that
    /// does not know this secret revokes it too.
    pub fn to_text(&self, scram_credentials: &str) -> String {
        format!("secret={}{}", BASE64_STANDARD.encode(self.0), binding(scram_credentials))
    }

    /// Parses the stored form; `None` if it is invalid or belongs to other SCRAM credentials.
    pub fn parse(text: &str, scram_credentials: &str) -> Option<DigestSecret> {
        let secret = text.strip_prefix("secret=")?.strip_suffix(&binding(scram_credentials))?;
        DigestSecret::from_bytes(&BASE64_STANDARD.decode(secret).ok()?)
    }
}

fn binding(scram_credentials: &str) -> String {
    format!(",scram_sha256={}", BASE64_STANDARD.encode(Sha256::digest(scram_credentials)))
}

/// One authentication exchange with a ZooKeeper client.
#[derive(Debug)]
pub struct DigestMd5Server(State);

#[derive(Debug)]
enum State {
    First { nonce: String },
    Final { nonce: String },
    Over,
}

impl DigestMd5Server {
    /// Starts an exchange.
    pub fn new(random: &[u8; RANDOM_BYTES]) -> DigestMd5Server {
        DigestMd5Server(State::First { nonce: nonce(random) })
    }

    /// Takes the client's next message; the first one is empty. `passwords` are those of the section `Server`.
    ///
    /// # Errors
    /// Any of [`SaslError`] but [`SaslError::ServerNotProven`]. The exchange is over then.
    pub fn step(&mut self, message: &[u8], passwords: &Passwords) -> Result<Step, SaslError> {
        self.step_with(message, passwords, &|_| None)
    }

    /// Like [`DigestMd5Server::step`], with the secrets of users that `passwords` does not list.
    ///
    /// # Errors
    /// As there.
    pub fn step_with(
        &mut self,
        message: &[u8],
        passwords: &Passwords,
        stored: &dyn Fn(&str) -> Option<DigestSecret>,
    ) -> Result<Step, SaslError> {
        let secret_of = |name: &str| match passwords.get(name) {
            Some(password) => Some(DigestSecret::new(name, password.expose())),
            None => stored(name),
        };
        match std::mem::replace(&mut self.0, State::Over) {
            State::First { nonce } if message.is_empty() => {
                let challenge =
                    format!(r#"realm="{REALM}",nonce="{nonce}",charset=utf-8,algorithm=md5-sess"#);
                self.0 = State::Final { nonce };
                Ok(Step::Continue(challenge.into_bytes()))
            }
            State::First { .. } => Err(malformed("the initial response must be empty")),
            State::Final { nonce } => Response::parse(message)?.check(&nonce, &secret_of).map(Step::Done),
            State::Over => Err(SaslError::Over),
        }
    }
}

/// A learner's response to the challenge of an Apache ZooKeeper leader.
pub struct QuorumDigestResponse {
    /// The message to send.
    pub message: Vec<u8>,
    rspauth: String,
}

impl QuorumDigestResponse {
    /// Computes the response.
    pub fn new(
        challenge: &[u8],
        name: &str,
        password: &Secret,
        random: &[u8; RANDOM_BYTES],
    ) -> Result<QuorumDigestResponse, SaslError> {
        let cnonce = nonce(random);
        let nonce = Response::parse(challenge)?.nonce.and_then(|nonce| String::from_utf8(nonce).ok());
        let nonce = nonce.ok_or_else(|| malformed("the server's nonce is missing"))?;
        let (proof, rspauth) = proofs(
            DigestSecret::in_realm(name, QUORUM_REALM, password.expose()),
            &nonce,
            cnonce.as_bytes(),
            QUORUM_DIGEST_URI.as_bytes(),
            None,
        );
        let [name, nonce] = [name, &nonce].map(|text| text.replace('\\', r"\\").replace('"', "\\\""));
        let message = format!(
            "charset=utf-8,username=\"{name}\",realm=\"{QUORUM_REALM}\",nonce=\"{nonce}\",nc={NONCE_COUNT},\
             cnonce=\"{cnonce}\",digest-uri=\"{QUORUM_DIGEST_URI}\",response={proof},qop=auth"
        );
        Ok(QuorumDigestResponse { message: message.into_bytes(), rspauth })
    }

    /// Checks the server's final message.
    pub fn verify(&self, message: &[u8]) -> Result<(), SaslError> {
        bool::from(self.rspauth.as_bytes().ct_eq(message)).then_some(()).ok_or(SaslError::ServerNotProven)
    }
}

/// The client's proof, and the server's final message.
fn proofs(
    secret: DigestSecret,
    nonce: &str,
    cnonce: &[u8],
    uri: &[u8],
    authzid: Option<Vec<u8>>,
) -> (String, String) {
    let mut session = [secret.expose(), nonce.as_bytes(), cnonce].join(&b':');
    if let Some(id) = authzid {
        session.push(b':');
        session.extend(id);
    }
    let key = hex::encode(Md5::digest(session));
    let response = |verb: &str| {
        let action = hex::encode(Md5::digest([verb.as_bytes(), uri].concat()));
        let parts =
            [key.as_bytes(), nonce.as_bytes(), NONCE_COUNT.as_bytes(), cnonce, b"auth", action.as_bytes()];
        hex::encode(Md5::digest(parts.join(&b':')))
    };
    (response("AUTHENTICATE:"), format!("rspauth={}", response(":")))
}

fn malformed(reason: &'static str) -> SaslError {
    SaslError::Malformed { mechanism: NAME, reason }
}

/// A client's response: comma-separated `name=value` or `name="value"`.
#[derive(Default)]
struct Response {
    username: Option<Vec<u8>>,
    realm: Option<Vec<u8>>,
    nonce: Option<Vec<u8>>,
    cnonce: Option<Vec<u8>>,
    nc: Option<Vec<u8>>,
    qop: Option<Vec<u8>>,
    digest_uri: Option<Vec<u8>>,
    response: Option<Vec<u8>>,
    charset: Option<Vec<u8>>,
    authzid: Option<Vec<u8>>,
}

impl Response {
    fn parse(message: &[u8]) -> Result<Response, SaslError> {
        if message.len() > super::MESSAGE_BYTES_MAX {
            return Err(malformed("it is too long"));
        }
        let mut response = Response::default();
        let mut rest = message.trim_ascii();
        while !rest.is_empty() {
            let equals = rest
                .iter()
                .position(|byte| *byte == b'=')
                .ok_or_else(|| malformed("a directive has no ="))?;
            let name = rest[..equals].trim_ascii().to_ascii_lowercase();
            let (value, behind) = value(rest[equals + 1..].trim_ascii_start())?;
            let place = match name.as_slice() {
                b"username" => Some(&mut response.username),
                b"realm" => Some(&mut response.realm),
                b"nonce" => Some(&mut response.nonce),
                b"cnonce" => Some(&mut response.cnonce),
                b"nc" => Some(&mut response.nc),
                b"qop" => Some(&mut response.qop),
                b"digest-uri" => Some(&mut response.digest_uri),
                b"response" => Some(&mut response.response),
                b"charset" => Some(&mut response.charset),
                b"authzid" => Some(&mut response.authzid),
                _ => None,
            };
            if place.is_some_and(|place| place.replace(value).is_some()) {
                return Err(malformed("a directive is duplicated"));
            }
            let behind = behind.trim_ascii_start();
            rest = match behind.split_first() {
                Some((b',', next)) => next.trim_ascii_start(),
                None => behind,
                Some(_) => return Err(malformed("a comma is missing")),
            };
        }
        Ok(response)
    }

    fn check(
        self,
        nonce: &str,
        secret_of: &dyn Fn(&str) -> Option<DigestSecret>,
    ) -> Result<Login, SaslError> {
        let needed = |part: Option<Vec<u8>>, reason| {
            part.filter(|part| !part.is_empty()).ok_or_else(|| malformed(reason))
        };
        let cnonce = needed(self.cnonce, "the client's nonce is missing")?;
        let proof = needed(self.response, "the response is missing")?;
        if self.nonce.as_deref() != Some(nonce.as_bytes())
            || self.nc.as_deref() != Some(NONCE_COUNT.as_bytes())
        {
            return Err(malformed("the nonce does not match"));
        }
        if self.realm.as_deref() != Some(REALM.as_bytes()) {
            return Err(malformed("the realm does not match"));
        }
        let uri = needed(self.digest_uri, "the digest-uri is missing")?;
        if !uri.eq_ignore_ascii_case(DIGEST_URI.as_bytes()) {
            return Err(malformed("the digest-uri is for another service"));
        }
        if self.qop.is_some_and(|qop| qop != b"auth") {
            return Err(malformed("only qop=auth is supported"));
        }
        let is_utf8 = match self.charset.as_deref() {
            None => false,
            Some(b"utf-8") => true,
            Some(_) => return Err(malformed("its character set is unknown")),
        };
        let username = needed(self.username, "the user name is missing")?;
        if self.authzid.as_ref().is_some_and(|id| !id.is_empty() && *id != username) {
            return Err(SaslError::OtherAuthorizationId);
        }
        let name = if is_utf8 {
            String::from_utf8(username).map_err(|_| malformed("the user name is not valid UTF-8"))?
        } else {
            username.iter().map(|byte| char::from(*byte)).collect()
        };

        let known = secret_of(&name);
        let secret = known.unwrap_or_else(|| DigestSecret::new(&name, ""));
        let (expected, rspauth) = proofs(secret, nonce, &cnonce, &uri, self.authzid);
        let fits: bool = expected.as_bytes().ct_eq(&proof).into();
        if !fits || known.is_none() {
            return Err(SaslError::InvalidCredentials(NAME));
        }
        Ok(Login { response: rspauth.into_bytes(), proof: Proof::Sasl { name }, expires_ms: None })
    }
}

/// Parses the leading value. Returns it with the rest of the text.
fn value(text: &[u8]) -> Result<(Vec<u8>, &[u8]), SaslError> {
    let Some(quoted) = text.strip_prefix(b"\"") else {
        let end = text.iter().position(|byte| *byte == b',').unwrap_or(text.len());
        return Ok((text[..end].trim_ascii_end().to_vec(), &text[end..]));
    };
    let mut value = Vec::new();
    let mut bytes = quoted.iter().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'"' => return Ok((value, &quoted[at + 1..])),
            b'\\' => value.extend(bytes.next().map(|(_, escaped)| *escaped)),
            _ => value.push(*byte),
        }
    }
    Err(malformed("unterminated quote"))
}

/// The bytes of a text that are hashed: ISO 8859-1 if that has all its characters, else UTF-8 (RFC 2831, 2.1.2.1).
fn hashed_form(text: &str) -> Vec<u8> {
    let latin: Result<Vec<u8>, _> = text.chars().map(|c| u8::try_from(u32::from(c))).collect();
    latin.unwrap_or_else(|_| text.as_bytes().to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn java_clients_authenticate_and_get_the_expected_rspauth() {
        // Client and server of OpenJDK 17 with each other, as ZooKeeper's classes start them.
        for (name, password, nonce, cnonce, response, end) in [
            (
                "bob",
                "secret",
                "s/Pl8+vPT+uJ+101XSb4YIF8FACzgmzNwteQYW25",
                "JeKrEXU1Dfzwgy42o0vg0ZLoJwwkFzA/ORn5TTuN",
                "4961a2201b694ac1b43f9810a794ce56",
                "3db2299bb151a45a579899cd06a5db4d",
            ),
            (
                "jürg",
                "pässword",
                "IpOJGXOYH3JAyxgUZUzb4DQQv0LHVRF8Km9LlmB0",
                "8V5oq23oT0n0jsWTVgVXmeIt/TTry6dW3lCPkCdu",
                "88d7195d1bedd4759ce8a68b676ade61",
                "0d22ccba354ed30b7d753bef087338f3",
            ),
            (
                "李\"x\\y",
                "密码",
                "M6e8QEb+PhsWXBg4LRcY7tZxoh9TRvXUCreWOxUp",
                "ysD5+qTcFmMa9q1sKipeYn2gKdAKilSjDhRDcqTs",
                "eb16a187457af80503ede7343d9f8677",
                "c0a0adad2db9734bc4aa3695a59315b5",
            ),
            (
                "mixü李",
                "pä",
                "ySh+Aj4iipYIvAuVjyCYEojkgi4hw5rb33vDxUVn",
                "AfqbcLAO6t9cpc5p+T5+s63/OVx+oNxqnswxP0WK",
                "0d22a37e8db243c90fe513025ccd4ba1",
                "a6dc3fad24609bbad1233d46e8c71459",
            ),
        ] {
            let quoted = name.replace('\\', r"\\").replace('"', r#"\""#);
            let message = format!(
                r#"charset=utf-8,username="{quoted}",realm="zk-sasl-md5",nonce="{nonce}",nc=00000001,cnonce="{cnonce}",digest-uri="zookeeper/zk-sasl-md5",maxbuf=65536,response={response},qop=auth,authzid="{quoted}""#
            );
            let mut server = DigestMd5Server(State::First { nonce: nonce.to_owned() });
            let passwords = [(name, password.into())].into_iter().collect();
            let challenge =
                format!(r#"realm="zk-sasl-md5",nonce="{nonce}",charset=utf-8,algorithm=md5-sess"#);
            assert_eq!(server.step(b"", &passwords), Ok(Step::Continue(challenge.into_bytes())));
            let login = Login {
                response: format!("rspauth={end}").into_bytes(),
                proof: Proof::Sasl { name: name.to_owned() },
                expires_ms: None,
            };
            assert_eq!(server.step(message.as_bytes(), &passwords), Ok(Step::Done(login)), "{name}");
        }
    }

    #[test]
    fn kazoos_client_authenticates() {
        // pure-sasl 0.6.2, which kazoo uses: it names no character set and no authorization id.
        let mut server = DigestMd5Server(State::Final { nonce: "bm9uY2Utb2YtdGhlLXNlcnZlcg".to_owned() });
        let message = br#"qop=auth,realm="zk-sasl-md5",username="bob",nonce="bm9uY2Utb2YtdGhlLXNlcnZlcg",cnonce="03347899374955343",nc=00000001,digest-uri="zookeeper/zk-sasl-md5",response=8203ede122196acdd15e00f7d58ddf95"#;
        let Ok(Step::Done(login)) = server.step(message, &[("bob", "secret".into())].into_iter().collect())
        else {
            panic!("the login succeeds");
        };
        assert_eq!(login.response, b"rspauth=f4a0c0b99fa6c9e271ed768ad28aad53");
    }

    #[test]
    fn a_learner_accepts_only_a_leader_that_knows_the_password() {
        let respond = |password: &str| {
            QuorumDigestResponse::new(b"nonce=\"abc\"", "learner", &password.into(), &[7; RANDOM_BYTES])
                .unwrap()
        };
        let (response, guessed) = (respond("secret"), respond("guess"));
        assert!(response.verify(respond("secret").rspauth.as_bytes()).is_ok());
        for message in [guessed.rspauth.as_bytes(), &[], &response.message] {
            assert!(matches!(response.verify(message), Err(SaslError::ServerNotProven)));
        }
    }
}
