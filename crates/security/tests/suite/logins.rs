//! Tests of SASL: each mechanism with right and wrong passwords, with RFC reference clients and our own, and with arbitrary
//! bytes.

use std::collections::BTreeMap;
use std::sync::Mutex;

use proptest::prelude::*;
use security::sasl::oauthbearer::{BearerToken, refusal};
use security::sasl::scram::{ScramAccount, ScramCredential, ScramUser, TokenOwner};
use security::sasl::{
    Accounts, DigestMd5Server, Login, MESSAGE_BYTES_MAX, Mechanism, SaslClient, SaslError, SaslServer,
    ScramMechanism, Step,
};
use security::{Passwords, Principal, Proof, Secret, SubjectRules};

use crate::rfc::{self, Hash};

const RANDOM: [u8; 24] = [7; 24];
const SCRAM: [Mechanism; 2] =
    [Mechanism::Scram(ScramMechanism::Sha256), Mechanism::Scram(ScramMechanism::Sha512)];

/// The credential of a password. It takes a while to compute, so it is kept.
fn credential(mechanism: ScramMechanism, password: &str) -> ScramCredential {
    static KNOWN: Mutex<BTreeMap<(ScramMechanism, String), ScramCredential>> = Mutex::new(BTreeMap::new());
    let key = (mechanism, password.to_owned());
    if let Some(known) = KNOWN.lock().expect("the lock is not poisoned").get(&key) {
        return known.clone();
    }
    let credential = ScramCredential::from_password(mechanism, password, b"salt", 4096);
    KNOWN.lock().expect("the lock is not poisoned").insert(key, credential.clone());
    credential
}

/// A server that knows some users, and the token `t-1` of `ann`.
struct Server {
    passwords: Passwords,
}

impl Server {
    fn server_with_users(users: &[(&str, &str)]) -> Server {
        Server { passwords: users.iter().map(|(name, password)| (*name, Secret::from(*password))).collect() }
    }

    fn account(&self, mechanism: ScramMechanism, user: &ScramUser) -> Option<ScramAccount> {
        match user {
            ScramUser::Named(name) => {
                let password = self.passwords.get(name)?;
                Some(ScramAccount { credential: credential(mechanism, password.expose()), token: None })
            }
            ScramUser::Token(id) if id == "t-1" => {
                let token = Some(TokenOwner { owner: Principal::user("ann"), expires_ms: 1234 });
                Some(ScramAccount { credential: credential(mechanism, "hmac"), token })
            }
            ScramUser::Token(_) => None,
        }
    }

    fn step(&self, exchange: &mut SaslServer, message: &[u8]) -> Result<Step, SaslError> {
        let scram = |mechanism: ScramMechanism, user: &ScramUser| self.account(mechanism, user);
        exchange
            .step(message, &Accounts { passwords: &self.passwords, scram: &scram, salt_secret: b"secret" })
    }

    /// One message at a fresh exchange.
    fn first(&self, mechanism: Mechanism, message: &[u8]) -> Result<Step, SaslError> {
        self.step(&mut SaslServer::new(mechanism, &RANDOM), message)
    }

    /// A complete exchange with the RFC reference client.
    fn scram(
        &self,
        mechanism: ScramMechanism,
        name: &str,
        password: &str,
        extensions: &str,
    ) -> Result<Login, SaslError> {
        let mut exchange = SaslServer::new(Mechanism::Scram(mechanism), &RANDOM);
        let (header, bare) = rfc::scram_first(name, "client-nonce", extensions);
        let challenge = continued(self.step(&mut exchange, [header.as_str(), &bare].concat().as_bytes())?);
        let sasl_exchange = rfc::scram_exchange(Hash::of(mechanism), password, &header, &bare, &challenge);
        let login = done(self.step(&mut exchange, sasl_exchange.proof.as_bytes())?);
        assert_eq!(String::from_utf8_lossy(&login.response), sasl_exchange.end, "the server proves itself");
        Ok(login)
    }
}

fn continued(step: Step) -> String {
    let Step::Continue(response) = step else { panic!("{step:?} ends the exchange") };
    String::from_utf8(response).expect("it is text")
}

fn done(step: Step) -> Login {
    let Step::Done(login) = step else { panic!("{step:?} does not end the exchange") };
    login
}

fn sasl(name: &str) -> Proof {
    Proof::Sasl { name: name.to_owned() }
}

#[test]
fn plain_takes_a_name_and_its_password() {
    let server = Server::server_with_users(&[("ann", "pw"), ("jürg", "schlüssel")]);
    for message in ["\0ann\0pw", "ann\0ann\0pw"] {
        let login = done(server.first(Mechanism::Plain, message.as_bytes()).expect("the login is good"));
        assert_eq!((login.response, login.expires_ms), (vec![], None));
        let subject = SubjectRules::default().subject(&login.proof).expect("nothing to map");
        // printf 'ann:pw' | openssl dgst -sha1 -binary | base64
        let digest = subject.ids().iter().find(|id| id.scheme == "digest").expect("the password proves it");
        assert_eq!(
            (subject.principal(), &*digest.id),
            (&Principal::user("ann"), "ann:RYbu6l5aZwqon8VWmkcGvezdzfc=")
        );
    }
    assert!(server.first(Mechanism::Plain, "\0jürg\0schlüssel".as_bytes()).is_ok());
    let wrong = SaslError::InvalidCredentials("PLAIN");
    for (message, error) in
        [("\0ann\0wp", &wrong), ("\0bob\0pw", &wrong), ("bob\0ann\0pw", &SaslError::OtherAuthorizationId)]
    {
        assert_eq!(server.first(Mechanism::Plain, message.as_bytes()).as_ref(), Err(error), "{message:?}");
    }
    for message in ["", "ann", "ann\0pw", "\0\0pw", "\0ann\0", "\0ann\0pw\0", "\0ann\0pw\0x"] {
        let response = server.first(Mechanism::Plain, message.as_bytes());
        assert!(matches!(response, Err(SaslError::Malformed { .. })), "{message:?}: {response:?}");
    }
}

#[test]
fn scram_takes_clients_of_the_rfc() {
    let server = Server::server_with_users(&[("ann", "pw"), ("a=b,c", "x,y=z"), ("jürg", "schlüssel")]);
    for mechanism in ScramMechanism::ALL {
        for (name, password) in [("ann", "pw"), ("a=b,c", "x,y=z"), ("jürg", "schlüssel")] {
            let login = server.scram(mechanism, name, password, ",x=y").expect("the login is good");
            assert_eq!((login.proof, login.expires_ms), (sasl(name), None));
        }
        for (name, password) in [("ann", "PW"), ("ann", ""), ("Ann", "pw"), ("bob", "pw")] {
            let wrong = Err(SaslError::InvalidCredentials(mechanism.name()));
            assert_eq!(server.scram(mechanism, name, password, ""), wrong, "{name}:{password}");
        }
    }
}

#[test]
fn a_delegation_token_acts_for_its_owner() {
    let server = Server::server_with_users(&[("ann", "pw"), ("t-1", "hmac")]);
    for mechanism in ScramMechanism::ALL {
        let login = server.scram(mechanism, "t-1", "hmac", ",tokenauth=true").expect("the login is good");
        assert_eq!(
            (login.proof, login.expires_ms),
            (Proof::Token { owner: Principal::user("ann") }, Some(1234))
        );
        let user =
            server.scram(mechanism, "t-1", "hmac", ",tokenauth=false").expect("there is a user of that name");
        assert_eq!(user.proof, sasl("t-1"));
        for (name, password) in [("t-1", "pw"), ("t-2", "hmac"), ("ann", "pw")] {
            assert!(server.scram(mechanism, name, password, ",tokenauth=true").is_err(), "{name}:{password}");
        }
    }
}

#[test]
fn unknown_users_look_like_known_ones() {
    let server = Server::server_with_users(&[("ann", "pw")]);
    for mechanism in SCRAM {
        let challenge = |name: &str| {
            continued(server.first(mechanism, format!("n,,n={name},r=x").as_bytes()).expect("a challenge"))
        };
        let bob = challenge("bob");
        assert!(bob.starts_with("r=x") && bob.ends_with(",i=4096"), "{bob}");
        assert_eq!(challenge("bob"), bob, "a repeated attempt reveals nothing");
        assert_ne!(challenge("carl"), bob);
    }
}

#[test]
fn scram_checks_what_the_client_repeats() {
    let server = Server::server_with_users(&[("ann", "pw")]);
    let mechanism = ScramMechanism::Sha256;
    for (header, from, to, is_good) in [
        ("n,,", "", "", true),
        ("y,,", "", "", true),
        ("n,a=ann,", "", "", true),
        ("n,,", "c=biws", "c=eSws", false),
        ("n,,", "r=client", "r=tneilc", false),
        ("n,,", ",p=", ",p=AAAA", false),
        ("n,,", ",p=", ",x=", false),
    ] {
        let mut exchange = SaslServer::new(Mechanism::Scram(mechanism), &RANDOM);
        let (_, bare) = rfc::scram_first("ann", "client", "");
        let challenge = server.step(&mut exchange, [header, &bare].concat().as_bytes());
        let challenge = continued(challenge.expect("a first message"));
        let proof = rfc::scram_exchange(Hash::of(mechanism), "pw", header, &bare, &challenge).proof;
        let response = server.step(&mut exchange, proof.replacen(from, to, 1).as_bytes());
        assert_eq!(response.is_ok(), is_good, "{header} {from}: {response:?}");
        assert_eq!(
            server.step(&mut exchange, proof.as_bytes()),
            Err(SaslError::Over),
            "there is no second try"
        );
    }
    for first in [
        "",
        "n",
        "n,",
        "n,,",
        "p=tls-unique,,n=ann,r=x",
        "n,b=ann,n=ann,r=x",
        "n,,n=,r=x",
        "n,,n=ann",
        "n,,n=ann,r=",
        "n,,r=x,n=ann",
        "n,,m=x,n=ann,r=x",
        "n,,n=a=b,r=x",
        "n,,n=ann,r=x,tokenauth",
        "n,,n=ann,r=x y",
    ] {
        let response = server.first(Mechanism::Scram(mechanism), first.as_bytes());
        assert!(matches!(response, Err(SaslError::Malformed { .. })), "{first:?}: {response:?}");
    }
    let other = server.first(Mechanism::Scram(mechanism), b"n,a=bob,n=ann,r=x");
    assert_eq!(other, Err(SaslError::OtherAuthorizationId));
}

#[test]
fn credentials_are_read_and_refused_without_showing_them() {
    let mechanism = ScramMechanism::Sha256;
    let good = ScramCredential::from_password(mechanism, "pw", b"salt", 4096).to_text();
    assert_eq!(
        ScramCredential::parse(mechanism, &good).map(|credential| credential.to_text()),
        Ok(good.clone())
    );
    let key = good.split("stored_key=").nth(1).and_then(|rest| rest.split(',').next()).expect("a key");
    for (from, to, reason) in [
        ("iterations=4096", "iterations=4095", "4096"),
        ("iterations=4096", "iterations=-1", "not a number"),
        (",iterations=4096", "", "missing"),
        ("salt=c2FsdA==", "salt=", "empty salt"),
        ("salt=c2FsdA==", "salt=c2FsdA", "not base64"),
        ("server_key", "stored_key", "duplicated"),
        ("salt=", "pepper=", "unknown field"),
        ("salt=c2FsdA==", "salt", "no ="),
    ] {
        let error = ScramCredential::parse(mechanism, &good.replace(from, to)).expect_err(from).to_string();
        assert!(error.contains(reason) && !error.contains(key), "{from}: {error}");
    }
    assert!(ScramCredential::parse(ScramMechanism::Sha512, &good).is_err(), "its keys are too short");
    let shown = format!("{:?}", ScramCredential::parse(mechanism, &good));
    assert!(!shown.contains(key) && shown.contains("4096"), "{shown}");
}

#[test]
fn nodes_authenticate_with_each_other() {
    let server = Server::server_with_users(&[("broker", "a=b, c")]);
    for mechanism in Mechanism::ALL {
        let sasl_exchange = |name: &str, password: &str| {
            let (mut client, mut message) = SaslClient::new(mechanism, name, &password.into(), &[9; 24]);
            let mut exchange = SaslServer::new(mechanism, &RANDOM);
            loop {
                match server.step(&mut exchange, &message)? {
                    Step::Continue(response) => message = client.step(&response)?.expect("a further message"),
                    Step::Done(login) => {
                        assert_eq!(client.step(&login.response), Ok(None));
                        assert_eq!(client.step(&login.response), Err(SaslError::Over));
                        return Ok(login.proof);
                    }
                }
            }
        };
        let proof = sasl_exchange("broker", "a=b, c").expect("the login is good");
        let subject = SubjectRules::default().subject(&proof).expect("nothing to map");
        assert_eq!(subject.principal(), &Principal::user("broker"));
        assert_eq!(sasl_exchange("broker", "a=b"), Err(SaslError::InvalidCredentials(mechanism.name())));
        assert_eq!(mechanism.name().parse(), Ok(mechanism));
    }
    assert!("GSSAPI".parse::<Mechanism>().is_err_and(|error| error.to_string().contains("\"GSSAPI\"")));
}

#[test]
fn a_client_rejects_a_server_that_does_not_know_its_password() {
    let begin = || SaslClient::new(SCRAM[0], "ann", &"pw".into(), &RANDOM);
    let (_, first) = begin();
    let nonce = String::from_utf8(first).expect("text").rsplit("r=").next().expect("a nonce").to_owned();
    for challenge in [
        format!("r={nonce},s=c2FsdA==,i=4096"),
        format!("r=x{nonce},s=c2FsdA==,i=4096"),
        format!("r={nonce}x,s=,i=4096"),
        format!("r={nonce}x,s=c2FsdA==,i=4095"),
        format!("r={nonce}x,s=c2FsdA==,i=2000000000"),
        format!("m=x,r={nonce}x,s=c2FsdA==,i=4096"),
        "e=other-error".to_owned(),
        String::new(),
    ] {
        let response = begin().0.step(challenge.as_bytes());
        assert!(matches!(response, Err(SaslError::Malformed { .. })), "{challenge}: {response:?}");
    }
    for end in ["v=AAAA", "v=", "e=invalid-proof", ""] {
        let mut client = begin().0;
        client.step(format!("r={nonce}x,s=c2FsdA==,i=4096").as_bytes()).expect("a challenge");
        assert_eq!(client.step(end.as_bytes()), Err(SaslError::ServerNotProven), "{end}");
    }
}

#[test]
fn zookeeper_clients_authenticate_with_digest_md5() {
    let passwords = Server::server_with_users(&[("bob", "pw"), ("super", "x y")]).passwords;
    let sasl_exchange = |name: &str, password: &str, from: &str, to: &str| {
        let mut exchange = DigestMd5Server::new(&RANDOM);
        let challenge = continued(exchange.step(b"", &passwords).expect("a challenge"));
        let (response, end) = rfc::digest_exchange(name, password, &challenge);
        let step = exchange.step(response.replace(from, to).as_bytes(), &passwords)?;
        assert_eq!(
            exchange.step(response.as_bytes(), &passwords),
            Err(SaslError::Over),
            "there is no second try"
        );
        let login = done(step);
        assert_eq!(String::from_utf8_lossy(&login.response), end, "the server proves itself");
        Ok(login.proof)
    };
    for (name, password) in [("bob", "pw"), ("super", "x y")] {
        assert_eq!(sasl_exchange(name, password, "", ""), Ok(sasl(name)));
    }
    assert_eq!(sasl_exchange("bob", "pw", ",", " , "), Ok(sasl("bob")), "blanks are allowed");
    for (name, password) in [("bob", "x y"), ("carl", ""), ("carl", "pw")] {
        assert_eq!(
            sasl_exchange(name, password, "", ""),
            Err(SaslError::InvalidCredentials("DIGEST-MD5")),
            "{name}"
        );
    }
    for (from, to) in [
        ("zk-sasl-md5\",nonce", "other\",nonce"),
        ("zookeeper/", "imap/"),
        ("nonce=\"B", "nonce=\"C"),
        ("00000001", "00000002"),
        ("qop=auth", "qop=auth-int"),
        ("cnonce", "other"),
        ("qop=auth", "charset=latin-9"),
        ("qop=auth", "nc=00000001"),
        ("response=", "response=\""),
        ("username=", "username"),
    ] {
        let response = sasl_exchange("bob", "pw", from, to);
        assert!(matches!(response, Err(SaslError::Malformed { .. })), "{from}: {response:?}");
    }
    assert_eq!(
        sasl_exchange("bob", "pw", "qop=auth", "authzid=\"super\""),
        Err(SaslError::OtherAuthorizationId)
    );
    assert!(
        DigestMd5Server::new(&RANDOM).step(b"username=\"bob\"", &passwords).is_err(),
        "the first message is empty"
    );
}

#[test]
fn a_bearer_token_is_taken_out_of_its_message() {
    let token = BearerToken::parse(b"n,a=ann=2Cb,\x01auth=Bearer a.b-c_d=\x01traceId=12 3\x01\x01")
        .expect("it is good");
    assert_eq!((token.token.expose(), token.authorization_id.as_str()), ("a.b-c_d=", "ann,b"));
    assert_eq!(token.extensions.get("traceId").map(String::as_str), Some("12 3"));
    assert!(!format!("{token:?}").contains("a.b-c"), "{token:?}");
    assert!(BearerToken::parse(b"n,,\x01auth=bearer   x\x01\x01").is_ok());
    for bad in [
        "",
        "\x01",
        "n,,",
        "n,,\x01\x01",
        "n,,\x01auth=Bearer x\x01",
        "n,\x01auth=Bearer x\x01\x01",
        "n,a=,\x01auth=Bearer x\x01\x01",
        "n,,\x01auth=Basic x\x01\x01",
        "n,,\x01auth=Bearer\x01\x01",
        "n,,\x01auth=Bearer \x01\x01",
        "n,,\x01auth=Bearer x y\x01\x01",
        "n,,\x01a=b\x01\x01",
        "n,,\x01auth=Bearer x\x01auth=Bearer y\x01\x01",
        "n,,\x01auth=Bearer x\x01a1=b\x01\x01",
    ] {
        assert!(matches!(BearerToken::parse(bad.as_bytes()), Err(SaslError::Malformed { .. })), "{bad:?}");
    }
    assert_eq!(refusal("invalid_token", None), br#"{"status":"invalid_token"}"#);
    assert_eq!(
        refusal("insufficient_scope", Some("a \"b\"")),
        br#"{"status":"insufficient_scope","scope":"a \"b\""}"#
    );
}

#[test]
fn long_messages_are_refused_unread() {
    let server = Server::server_with_users(&[]);
    let long = [b"\0ann\0".to_vec(), vec![b'x'; MESSAGE_BYTES_MAX]].concat();
    let refused = |response: Result<Step, SaslError>| {
        response.is_err_and(|error| error.to_string().contains("too long"))
    };
    for mechanism in Mechanism::ALL {
        assert!(refused(server.first(mechanism, &long)), "{mechanism}");
    }
    let mut exchange = DigestMd5Server::new(&RANDOM);
    exchange.step(b"", &server.passwords).expect("a challenge");
    assert!(refused(exchange.step(&long, &server.passwords)));
}

/// Fragments of valid messages, so that some inputs get past the first checks.
fn any_message() -> impl Strategy<Value = Vec<u8>> {
    let piece = prop::sample::select(vec![
        "n,",
        "y,",
        ",",
        "a=ann",
        "n=ann",
        "r=x",
        "c=biws",
        "p=",
        "AAAA",
        "=",
        "\0",
        "ann",
        "\"",
        "\\",
        "username=",
        "nonce=",
        "\x01",
        "auth=Bearer ",
        "ä",
        " ",
    ]);
    let bytes = prop_oneof![8 => piece.prop_map(|text| text.as_bytes().to_vec()), 1 => any::<[u8; 2]>().prop_map(Vec::from)];
    prop::collection::vec(bytes, 0..12).prop_map(|pieces| pieces.concat())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 600, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn arbitrary_bytes_neither_authenticate_nor_panic(messages in prop::collection::vec(any_message(), 1..3)) {
        let server = Server::server_with_users(&[("ann", "a password that is no piece")]);
        for mechanism in Mechanism::ALL {
            let mut exchange = SaslServer::new(mechanism, &RANDOM);
            let mut client = SaslClient::new(mechanism, "ann", &"pw".into(), &RANDOM).0;
            for message in &messages {
                prop_assert!(!matches!(server.step(&mut exchange, message), Ok(Step::Done(_))));
                prop_assert!(mechanism == Mechanism::Plain || !matches!(client.step(message), Ok(None)));
            }
        }
        let mut exchange = DigestMd5Server::new(&RANDOM);
        for message in std::iter::once(&Vec::new()).chain(&messages) {
            prop_assert!(!matches!(exchange.step(message, &server.passwords), Ok(Step::Done(_))));
            let _ = BearerToken::parse(message);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_name_and_password_can_authenticate(name in "[^\0]{1,8}", password in "[^\0]{1,40}", guess in "[^\0]{1,40}") {
        let server = Server::server_with_users(&[(&name, &password)]);
        let plain = |password: &str| server.first(Mechanism::Plain, format!("\0{name}\0{password}").as_bytes());
        prop_assert!(plain(&password).is_ok());
        prop_assert_eq!(plain(&guess).is_ok(), guess == password);
        for mechanism in ScramMechanism::ALL {
            prop_assert_eq!(server.scram(mechanism, &name, &password, "").map(|login| login.proof), Ok(sasl(&name)));
            prop_assert_eq!(server.scram(mechanism, &name, &guess, "").is_ok(), guess == password);
        }
    }
}

#[test]
fn scram_accepts_the_repeated_nonce_of_old_librdkafka_and_no_other() {
    let (server, mechanism) = (Server::server_with_users(&[("ann", "pw")]), ScramMechanism::Sha256);
    for (prefix, password, is_accepted) in
        [("abc", "pw", true), ("abc", "wrong", false), ("ab", "pw", false), ("abcabc", "pw", false)]
    {
        let mut exchange = SaslServer::new(Mechanism::Scram(mechanism), &RANDOM);
        let (header, bare) = rfc::scram_first("ann", "abc", "");
        let challenge =
            continued(server.step(&mut exchange, format!("{header}{bare}").as_bytes()).expect("a challenge"));
        let sasl_exchange = rfc::scram_exchange_with_nonce_prefix(
            Hash::of(mechanism),
            password,
            &header,
            &bare,
            &challenge,
            prefix,
        );
        assert_eq!(
            server.step(&mut exchange, sasl_exchange.proof.as_bytes()).is_ok(),
            is_accepted,
            "{prefix}"
        );
    }
}
