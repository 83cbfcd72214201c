//! The server's side of SCRAM.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use subtle::ConstantTimeEq;

use super::credential::ScramCredential;
use super::messages::ClientFirst;
use super::{ScramMechanism, xor};
use crate::principal::Principal;
use crate::sasl::{Accounts, Login, RANDOM_BYTES, SaslError, Step, nonce, text};
use crate::subject::Proof;

/// The identity that a client claims.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScramUser {
    /// A user by name.
    Named(String),
    /// A delegation token by its id.
    Token(String),
}

/// What is known of a [`ScramUser`].
#[derive(Clone, Debug)]
pub struct ScramAccount {
    /// The credential that authenticates it.
    pub credential: ScramCredential,
    /// The owner, if it is a delegation token.
    pub token: Option<TokenOwner>,
}

/// The owner and expiry time of a delegation token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenOwner {
    pub owner: Principal,
    /// Until when, in milliseconds since 1970.
    pub expires_ms: i64,
}

/// One exchange. It ends when a step fails or completes it.
#[derive(Debug)]
pub(in crate::sasl) struct ScramServer {
    mechanism: ScramMechanism,
    state: State,
}

#[derive(Debug)]
enum State {
    First { nonce: String },
    Final(Box<Challenge>),
}

/// The challenge that was sent to the client.
#[derive(Debug)]
struct Challenge {
    credential: ScramCredential,
    /// The identity on success; `None` if the credential is fake.
    proof: Option<Proof>,
    expires_ms: Option<i64>,
    gs2_header: String,
    /// The combined client and server nonce.
    nonce: String,
    /// The length of the client's part of `nonce`.
    client_nonce_bytes: usize,
    /// The messages so far, which are signed, with a trailing comma.
    transcript: String,
}

impl ScramServer {
    pub(in crate::sasl) fn new(mechanism: ScramMechanism, random: &[u8; RANDOM_BYTES]) -> ScramServer {
        ScramServer { mechanism, state: State::First { nonce: nonce(random) } }
    }

    pub(in crate::sasl) fn step(
        &mut self,
        message: &[u8],
        accounts: &Accounts<'_>,
    ) -> Result<Step, SaslError> {
        let message = text(message, self.mechanism.name())?;
        match &self.state {
            State::First { nonce } => {
                let (challenge, server_message) = self.challenge(message, nonce, accounts)?;
                self.state = State::Final(Box::new(challenge));
                Ok(Step::Continue(server_message))
            }
            State::Final(challenge) => self.check(message, challenge).map(Step::Done),
        }
    }

    fn challenge(
        &self,
        message: &str,
        own_nonce: &str,
        accounts: &Accounts<'_>,
    ) -> Result<(Challenge, Vec<u8>), SaslError> {
        let client = ClientFirst::parse(self.mechanism, message)?;
        if !client.authorization_id.is_empty() && client.authorization_id != client.name {
            return Err(SaslError::OtherAuthorizationId);
        }
        // Computed for known users too, so that the timing reveals nothing.
        let mock_credential =
            ScramCredential::mock_credential(self.mechanism, &client.name, accounts.salt_secret);
        let user =
            if client.is_token { ScramUser::Token(client.name) } else { ScramUser::Named(client.name) };
        let account = (accounts.scram)(self.mechanism, &user);
        let (credential, proof, expires_ms) = match (account, user) {
            (Some(ScramAccount { credential, token: None }), ScramUser::Named(name)) => {
                (credential, Some(Proof::Sasl { name }), None)
            }
            (Some(ScramAccount { credential, token: Some(token) }), ScramUser::Token(_)) => {
                (credential, Some(Proof::Token { owner: token.owner }), Some(token.expires_ms))
            }
            _ => (mock_credential, None, None),
        };
        let nonce = [client.nonce, own_nonce].concat();
        let server_message =
            format!("r={nonce},s={},i={}", STANDARD.encode(&credential.salt), credential.iterations);
        let transcript = format!("{},{server_message},", client.bare);
        let gs2_header = client.gs2_header.to_owned();
        let challenge = Challenge {
            credential,
            proof,
            expires_ms,
            gs2_header,
            nonce,
            client_nonce_bytes: client.nonce.len(),
            transcript,
        };
        Ok((challenge, server_message.into_bytes()))
    }

    /// Takes `c=header,r=nonce[,extensions],p=proof`.
    fn check(&self, message: &str, challenge: &Challenge) -> Result<Login, SaslError> {
        let malformed = |reason| SaslError::Malformed { mechanism: self.mechanism.name(), reason };
        let (signed, client_proof) =
            message.rsplit_once(",p=").ok_or_else(|| malformed("the proof is missing"))?;
        let mut attributes = signed.split(',');
        let mut next = |name: &str| attributes.next().and_then(|attribute| attribute.strip_prefix(name));
        let header = next("c=").and_then(|header| STANDARD.decode(header).ok());
        if header.as_deref() != Some(challenge.gs2_header.as_bytes()) {
            return Err(malformed("its header does not match the first message"));
        }
        // librdkafka before 2.6.1 repeats its own nonce in front, which Kafka 3.9.1 accepts. The proof still covers the server's nonce.
        let prefix = next("r=").and_then(|nonce| nonce.strip_suffix(&challenge.nonce));
        if prefix != Some("") && prefix != Some(&challenge.nonce[..challenge.client_nonce_bytes]) {
            return Err(malformed("the nonce does not match"));
        }
        let client_proof = STANDARD.decode(client_proof).map_err(|_| malformed("the proof is not base64"))?;
        let transcript = [&challenge.transcript, signed].concat();
        let stored_key = &challenge.credential.stored_key;
        let signature = self.mechanism.hmac(stored_key, transcript.as_bytes());
        // A proof of another length makes another key.
        let client_key = xor(&signature, &client_proof);
        let fits: bool = self.mechanism.hash(&client_key).ct_eq(stored_key).into();
        let proof = challenge.proof.clone().filter(|_| fits && client_proof.len() == signature.len());
        let proof = proof.ok_or(SaslError::InvalidCredentials(self.mechanism.name()))?;
        let signature = self.mechanism.hmac(&challenge.credential.server_key, transcript.as_bytes());
        let response = format!("v={}", STANDARD.encode(signature)).into_bytes();
        Ok(Login { response, proof, expires_ms: challenge.expires_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sasl::scram::ScramClient;
    use crate::secret::Passwords;

    /// An exchange recorded from other implementations: the server's nonce, the credential, and the four messages.
    struct Transcript {
        mechanism: ScramMechanism,
        nonce: &'static str,
        credential: &'static str,
        messages: [&'static str; 4],
        name: &'static str,
    }

    const TRANSCRIPTS: [Transcript; 2] = [
        // Client and server of Kafka 3.9.1, with the password "päss, =word".
        Transcript {
            mechanism: ScramMechanism::Sha256,
            nonce: "kjscsy9g7ag87887k1hizppav",
            credential: "salt=MW53cjZ5aWVka2FjNW53Y2JheTN4cmZ2eGs=,stored_key=dY8eCBew2q4e6hXIJ5627r1XrGeYhaNiR+vbUW8R7Q8=,\
                         server_key=1gs9JKNx2iiNV2IGRpCL/1JUJsW7FrwPz90JGwvG55Q=,iterations=4096",
            messages: [
                "n,,n=a=3Db=2Cc,r=14o1xiufbyj8bh71rioohyiocb",
                "r=14o1xiufbyj8bh71rioohyiocbkjscsy9g7ag87887k1hizppav,s=MW53cjZ5aWVka2FjNW53Y2JheTN4cmZ2eGs=,i=4096",
                "c=biws,r=14o1xiufbyj8bh71rioohyiocbkjscsy9g7ag87887k1hizppav,p=b3a3sW3R3rux7EpAlyCGHWBllhAZZGG2Zf5vHkGpiHg=",
                "v=nt3el2stnvIxYfJClbfFLXaLakj09ul+aSEuqI+/co0=",
            ],
            name: "a=b,c",
        },
        Transcript {
            mechanism: ScramMechanism::Sha512,
            nonce: "12yumh0z271iovv1hytn60l9to",
            credential: "salt=MTh4NjYyOWMzMDhyNnJsdnlqenhyN2Nmd2Q=,\
                         stored_key=0omZ+A8swK54Kf60IWSmvG9cufHfjJBkt5DcE7pPGBEBBx7qdvn8inyt84mvNmZ8j1fnL9BQCnoKT/3wQAu4Qg==,\
                         server_key=ccp7/Jh2eO5Xgw604kwkVspYYhfzMrxhDqX3lXIb6Y3k7qssQZwBIAbAYAgYGjbjtTsolxEygJN1gl0tQPKpZw==,\
                         iterations=4096",
            messages: [
                "n,,n=a=3Db=2Cc,r=1nfr780g7mwy63piyowl2smsac,tokenauth=false",
                "r=1nfr780g7mwy63piyowl2smsac12yumh0z271iovv1hytn60l9to,s=MTh4NjYyOWMzMDhyNnJsdnlqenhyN2Nmd2Q=,i=4096",
                "c=biws,r=1nfr780g7mwy63piyowl2smsac12yumh0z271iovv1hytn60l9to,\
                 p=5AnJtbWXSr8kw753vZDYMlT0/fAeaCoEQdA7zYDDI6lm0XcLmD/1FKwmxsD6mQAJQFcUCzRrngbix6U8B1F9KA==",
                "v=3vPacsaCcEX0ImiNluhOrCEAGyB0U7rooLY2X7qA0XE56h6G+k3YLWUkGSobAsFUOSLBxrzobGHGCUZoCDJSdA==",
            ],
            name: "a=b,c",
        },
    ];

    fn replay(transcript: &Transcript) {
        let credential =
            ScramCredential::parse(transcript.mechanism, transcript.credential).expect("it is good");
        assert_eq!(credential.to_text(), transcript.credential);
        let account = |_: ScramMechanism, _: &ScramUser| {
            Some(ScramAccount { credential: credential.clone(), token: None })
        };
        let accounts = Accounts { passwords: &Passwords::default(), scram: &account, salt_secret: b"" };
        let state = State::First { nonce: transcript.nonce.to_owned() };
        let mut server = ScramServer { mechanism: transcript.mechanism, state };
        let [first, challenge, proof, end] = transcript.messages;
        let step = server.step(first.as_bytes(), &accounts).expect("a first message");
        assert_eq!(step, Step::Continue(challenge.as_bytes().to_vec()));
        let login = Login {
            response: end.as_bytes().to_vec(),
            proof: Proof::Sasl { name: transcript.name.to_owned() },
            expires_ms: None,
        };
        assert_eq!(server.step(proof.as_bytes(), &accounts), Ok(Step::Done(login)));
    }

    #[test]
    fn exchanges_recorded_from_kafka_succeed() {
        TRANSCRIPTS.iter().for_each(replay);
    }

    #[test]
    fn the_example_of_rfc_7677() {
        let mechanism = ScramMechanism::Sha256;
        let salt = STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").expect("base64");
        let credential = ScramCredential::from_password(mechanism, "pencil", &salt, 4096).to_text();
        replay(&Transcript {
            mechanism,
            nonce: "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0",
            credential: credential.leak(),
            messages: [
                "n,,n=user,r=rOprNGfwEbeRWgbNEkqO",
                "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096",
                "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
                "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
            ],
            name: "user",
        });
    }

    #[test]
    fn the_client_sends_the_messages_of_rfc_7677() {
        let mut client =
            ScramClient::with_nonce(ScramMechanism::Sha256, "user", &"pencil".into(), "rOprNGfwEbeRWgbNEkqO");
        assert_eq!(client.1, b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let challenge =
            b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        let proof = client.0.step(challenge).expect("a challenge").expect("a further message");
        let wanted = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        assert_eq!(String::from_utf8_lossy(&proof), wanted);
        assert_eq!(client.0.step(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="), Ok(None));
    }
}
