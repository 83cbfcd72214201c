//! Tests of Kerberos principal mapping, and of the exchange with a mock Kerberos library.

use security::Proof;
use security::kerberos::{LocalRules, Naming};
use security::sasl::gssapi::{Context, GssapiServer, Kerberos, Service};
use security::sasl::{SaslError, Step};
use std::sync::Arc;

const REALM: &str = "OURS.ORG";

fn rules(text: &str) -> LocalRules {
    text.parse().unwrap_or_else(|error| panic!("{error}"))
}

#[test]
fn the_first_rule_that_fits_names_a_principal() {
    let naming = Naming::Kafka(rules(
        r"RULE:[1:$1@$0](.*@THEIRS\.ORG)s/@.*///L, RULE:[2:$1.$2](app\..*)s/\./-/g,RULE:[2:$1.$2](job\..*)s/\./-//U
          RULE:[1:$1@$0](.*@WHOLE) DEFAULT",
    ));
    for (principal, name) in [
        ("ann@OURS.ORG", Some("ann")),
        ("kafka/host@OURS.ORG", Some("kafka")),
        ("Bob@THEIRS.ORG", Some("bob")),
        ("app/a.b@ANY", Some("app-a-b")),
        ("job/a.b@ANY", Some("JOB-A.B")),
        ("ann@THEIRSxORG", None),
        ("ann@ours.org", None),
        // A name has neither @ nor /.
        ("ann@WHOLE", None),
        (r"ann\@OURS.ORG@ELSE", None),
        ("a/b/c@OURS.ORG", None),
        ("@OURS.ORG", None),
        ("ann", None),
    ] {
        assert_eq!(naming.name(principal, REALM).as_deref(), name, "{principal}");
    }
}

#[test]
fn zookeeper_keeps_host_and_realm_by_default() {
    for (keeps_host, keeps_realm, name) in [
        (true, true, "app/h@OURS.ORG"),
        (false, true, "app@OURS.ORG"),
        (true, false, "app/h"),
        (false, false, "app"),
    ] {
        let naming = Naming::ZooKeeper { rules: rules("DEFAULT"), keeps_host, keeps_realm };
        assert_eq!(naming.name("app/h@OURS.ORG", REALM).as_deref(), Some(name));
        assert_eq!(
            naming.name("app/h@ELSE", REALM).as_deref(),
            Some("app/h@ELSE"),
            "a principal of another realm is not our app"
        );
        assert_eq!(naming.name("WELLKNOWN/ANONYMOUS@WELLKNOWN:ANONYMOUS", REALM), None);
    }
}

#[test]
fn invalid_rules_are_rejected() {
    for bad in [
        "default",
        "DEFAULTS",
        "RULE:[1:$1",
        "RULE:[x:$1]",
        "RULE:[1:$2]",
        "RULE:[1:$]",
        "RULE:[1:$1](",
        "RULE:[1:$1]([)",
        "RULE:[1:$1]s/a/b",
        "RULE:[1:$1]/X",
    ] {
        let error = format!("DEFAULT,{bad}").parse::<LocalRules>().expect_err(bad);
        assert_eq!(error.rule, bad);
    }
}

/// A mock library. A ticket is `ticket:PRINCIPAL`, or `mutual:PRINCIPAL` if it expects a response. Signed data starts with `!`.
#[derive(Debug)]
struct Library;

impl Service for Library {
    fn default_realm(&self) -> &str {
        REALM
    }

    fn context(&self) -> Box<dyn Context> {
        Box::new(Library)
    }
}

impl Context for Library {
    fn accept(&mut self, token: &[u8]) -> Result<(Vec<u8>, Option<String>), String> {
        match String::from_utf8_lossy(token).split_once(':') {
            Some(("ticket", principal)) => Ok((Vec::new(), Some(principal.to_owned()))),
            Some(("mutual", principal)) => Ok((b"me".to_vec(), Some(principal.to_owned()))),
            _ => Err("no ticket".to_owned()),
        }
    }

    fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, String> {
        Ok([b"!", message].concat())
    }

    fn open(&mut self, message: &[u8]) -> Result<Vec<u8>, String> {
        message.strip_prefix(b"!").map(<[u8]>::to_vec).ok_or_else(|| "not signed".to_owned())
    }
}

/// The server's response to each message.
fn exchange(messages: &[&[u8]]) -> Vec<Result<Step, SaslError>> {
    let at = Kerberos { service: Arc::new(Library), naming: Arc::new(Naming::Kafka(rules("DEFAULT"))) };
    let mut server = GssapiServer::new(&at);
    messages.iter().map(|message| server.step(message)).collect()
}

#[test]
fn a_client_gets_its_tickets_identity_once_it_selects_no_security_layer() {
    let offer = Ok(Step::Continue(b"!\x01\0\0\0".to_vec()));
    let short = exchange(&[b"ticket:ann@OURS.ORG", b"!\x01\0\0\0admin", b""]);
    let long = exchange(&[b"mutual:ann@OURS.ORG", b"", b"!\x01\0\0\0", b""]);
    assert_eq!(long[0], Ok(Step::Continue(b"me".to_vec())));
    assert_eq!(long[1..], short);
    let [first, Ok(Step::Done(login)), Err(SaslError::Over)] = &short[..] else { panic!("{short:?}") };
    assert_eq!(*first, offer);
    assert_eq!(login.proof, Proof::Kerberos { name: "ann".to_owned(), principal: "ann@OURS.ORG".to_owned() });
}

/// CVE-2026-100252 of Apache ZooKeeper.
#[test]
fn a_principal_that_no_rule_maps_cannot_choose_its_identity() {
    let naming = Naming::ZooKeeper { rules: rules("DEFAULT"), keeps_host: false, keeps_realm: false };
    let mut server = GssapiServer::new(&Kerberos { service: Arc::new(Library), naming: Arc::new(naming) });
    server.step(b"ticket:eve@ELSE").expect("a valid ticket");
    let Ok(Step::Done(login)) = server.step(b"!\x01\0\0\0super") else { panic!("the exchange ends") };
    assert_eq!(
        login.proof,
        Proof::Kerberos { name: "eve@ELSE".to_owned(), principal: "eve@ELSE".to_owned() }
    );
}

#[test]
fn a_kerberos_exchange_can_fail_at_any_step_and_stays_failed() {
    let (ticket, long) = (b"ticket:ann@OURS.ORG", [b"ticket:".as_slice(), &[b'a'; 200_000]].concat());
    let failing: [&[&[u8]]; 7] = [
        &[b"none"],
        &[&long],
        &[b"mutual:ann@OURS.ORG", b"more"],
        &[ticket, b"\x01\0\0\0"],
        &[ticket, b"!\x04\0\x10\0"],
        &[ticket, b"!"],
        &[b"ticket:ann@ELSE", b"!\x01\0\0\0"],
    ];
    for (case, messages) in failing.into_iter().enumerate() {
        let output = exchange(&[messages, &[ticket]].concat());
        assert!(matches!(output[..], [.., Err(_), Err(SaslError::Over)]), "case {case}: {output:?}");
    }
}
