//! Authentication on a SASL listener: success, failure, and requests sent before authentication.
use crate::fetching::fetch;
use ensemble::{Coordinator, Write};
use kafka_wire::messages::create_topics::CreatableTopic;
use kafka_wire::messages::{
    ApiVersionsRequest, CreateTopicsRequest, MetadataRequest, SaslAuthenticateRequest,
    SaslAuthenticateResponse, SaslHandshakeRequest,
};
use kafka_wire::{ApiKey, Bytes, ErrorCode, Records, Request, Response};
use security::sasl::scram::ScramCredential;
use security::sasl::{Mechanism, RANDOM_BYTES, SaslClient, ScramMechanism};
use std::time::Duration;
use testkit::kafka::{Client, Node, batch, call};
use testkit::{TIMEOUT, wait_until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tree::{Acl, AclList, CreateMode, Perms, digest_id};

const JAAS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required user_ann=\"ann-pw\" user_bob=\"bob-pw\";";
/// The first listener uses SASL.
const LOGINS: &[(&str, &str)] = &[
    ("listeners", "SASL_PLAINTEXT://127.0.0.1:0,PLAINTEXT://127.0.0.1:0"),
    ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"),
    ("listener.name.sasl_plaintext.plain.sasl.jaas.config", JAAS),
    ("connection.failed.authentication.delay.ms", "0"),
];
const SCRAM: [ScramMechanism; 2] = ScramMechanism::ALL;

pub(crate) async fn start(more: &[(&str, &str)]) -> Node {
    Node::with(&[LOGINS, more].concat()).await
}

/// Writes a user's znode as Kafka 3.9's tools do, and waits until the node has applied it.
async fn give_credentials(node: &Node, name: &str, password: &str) {
    let credentials = SCRAM.map(|mechanism| {
        let credential = ScramCredential::from_password(mechanism, password, b"salt", 4096);
        format!("\"{}\":\"{}\"", mechanism.name(), credential.to_text())
    });
    let data = format!("{{\"version\":1,\"config\":{{{}}}}}", credentials.join(","));
    let path = format!("/config/users/{name}");
    let mode = CreateMode::Persistent;
    let write = Write::Create { path, data: Some(Bytes::from(data)), mode, acl: None };
    node.tree.multi(vec![write]).await.expect("it is written");
    wait_until(|| node.controller.view().access.credential(ScramMechanism::Sha512, name).is_some()).await;
}

pub(crate) async fn handshake(
    client: &mut Client,
    version: i16,
    mechanism: &str,
) -> (ErrorCode, Vec<String>) {
    let request = SaslHandshakeRequest { mechanism: mechanism.into() };
    let response = call!(client, SaslHandshake version, request);
    (response.error_code, response.mechanisms.iter().map(|name| name.to_string()).collect())
}

pub(crate) async fn authenticate(
    client: &mut Client,
    version: i16,
    token: &[u8],
) -> SaslAuthenticateResponse {
    let request = SaslAuthenticateRequest { auth_bytes: Bytes::copy_from_slice(token) };
    call!(client, SaslAuthenticate version, request)
}

/// Authenticates with a password and returns the last response.
async fn prove(
    client: &mut Client,
    version: i16,
    mechanism: Mechanism,
    (name, password): (&str, &str),
) -> SaslAuthenticateResponse {
    let (mut machine, mut token) = SaslClient::new(mechanism, name, &password.into(), &[7; RANDOM_BYTES]);
    loop {
        let response = authenticate(client, version, &token).await;
        if response.error_code.is_error() {
            return response;
        }
        match machine.step(&response.auth_bytes).expect("the server knows the password, too") {
            Some(next) => token = next,
            None => return response,
        }
    }
}

pub(crate) async fn log_in(
    client: &mut Client,
    mechanism: Mechanism,
    account: (&str, &str),
) -> SaslAuthenticateResponse {
    let (error, _) = handshake(client, 1, mechanism.name()).await;
    assert_eq!(error, ErrorCode::NONE);
    prove(client, 2, mechanism, account).await
}

fn versions() -> ApiVersionsRequest {
    ApiVersionsRequest { client_software_name: "t".into(), client_software_version: "1".into() }
}

async fn is_served(client: &mut Client) {
    let metadata = call!(client, Metadata 12, MetadataRequest { topics: None, ..Default::default() });
    assert_eq!(metadata.brokers.len(), 1);
}

#[tokio::test]
async fn clients_authenticate_with_every_mechanism_and_version() {
    let node = start(&[]).await;
    give_credentials(&node, "ann", "scram-pw").await;
    for mechanism in Mechanism::ALL {
        let password = if mechanism == Mechanism::Plain { "ann-pw" } else { "scram-pw" };
        for version in 0..=2 {
            let mut client = node.client().await;
            assert_eq!(call!(client, ApiVersions 4, versions()).error_code, ErrorCode::NONE);
            let (error, mechanisms) = handshake(&mut client, 1, mechanism.name()).await;
            assert_eq!(error, ErrorCode::NONE);
            assert_eq!(mechanisms, ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]);
            let response = prove(&mut client, version, mechanism, ("ann", password)).await;
            assert_eq!((response.error_code, response.session_lifetime_ms), (ErrorCode::NONE, 0));
            is_served(&mut client).await;
        }
        for account in [("ann", "wrong"), ("nobody", password)] {
            let mut client = node.client().await;
            let response = log_in(&mut client, mechanism, account).await;
            assert_eq!(response.error_code, ErrorCode::SASL_AUTHENTICATION_FAILED);
            let message = response.error_message.expect("a reason").to_string();
            assert!(message.contains("invalid credentials") && !message.contains(account.0), "{message}");
            client.expect_close().await;
        }
    }
    node.stop().await;
}

#[tokio::test]
async fn raw_tokens_are_accepted() {
    let node = start(&[]).await;
    give_credentials(&node, "ann", "scram-pw").await;
    for mechanism in Mechanism::ALL {
        for password in ["ann-pw", "scram-pw"] {
            let fits = (password == "ann-pw") == (mechanism == Mechanism::Plain);
            let mut client = node.client().await;
            assert_eq!(handshake(&mut client, 0, mechanism.name()).await.0, ErrorCode::NONE);
            let (mut machine, first) =
                SaslClient::new(mechanism, "ann", &password.into(), &[7; RANDOM_BYTES]);
            let mut next = Some(first);
            while let Some(token) = next {
                client.write(&i32::try_from(token.len()).expect("short").to_be_bytes()).await;
                client.write(&token).await;
                let is_last = !fits && !token.starts_with(b"n,,");
                next = match is_last {
                    true => None,
                    false => machine.step(&client.receive_frame().await).expect("a response"),
                };
            }
            match fits {
                true => is_served(&mut client).await,
                false => client.expect_close().await,
            }
        }
    }
    node.stop().await;
}

#[tokio::test]
async fn no_request_reaches_a_handler_before_authentication() {
    let node = start(&[]).await;
    let before = node.stats().requests;
    let topic = CreatableTopic {
        name: "early".into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let create = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
    for &api in kafka::served_apis().collect::<Vec<_>>().iter() {
        if matches!(api, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) {
            continue;
        }
        for after_handshake in [false, true] {
            let mut client = node.client().await;
            if after_handshake {
                assert_eq!(handshake(&mut client, 1, "PLAIN").await.0, ErrorCode::NONE);
            }
            // The header alone causes a disconnect, whatever follows it.
            let mut frame = client.frame(7, &create.clone().into());
            frame[4..6].copy_from_slice(&api.key().to_be_bytes());
            client.write(&frame).await;
            client.expect_close().await;
        }
    }
    // So do oversized frames and invalid sizes.
    for size in [524_289, i32::MAX, -1] {
        let mut client = node.client().await;
        client.write(&i32::to_be_bytes(size)).await;
        client.expect_close().await;
    }
    assert_eq!(node.stats().requests, before);
    assert!(node.controller.view().topic("early").is_none());
    node.stop().await;
}

#[tokio::test]
async fn out_of_order_or_invalid_sasl_requests_close_the_connection() {
    let node = start(&[]).await;
    let illegal = ErrorCode::ILLEGAL_SASL_STATE;
    let mut client = node.client().await;
    assert_eq!(authenticate(&mut client, 2, b"\0ann\0ann-pw").await.error_code, illegal);
    client.expect_close().await;
    let mut client = node.client().await;
    assert_eq!(handshake(&mut client, 1, "PLAIN").await.0, ErrorCode::NONE);
    assert_eq!(handshake(&mut client, 1, "PLAIN").await.0, illegal);
    client.expect_close().await;
    let mut client = node.client().await;
    let (error, mechanisms) = handshake(&mut client, 1, "GSSAPI").await;
    assert_eq!((error, mechanisms.len()), (ErrorCode::UNSUPPORTED_SASL_MECHANISM, 3));
    client.expect_close().await;
    let long = [&b"\0ann\0"[..], &[b'x'; 100_000]].concat();
    for mechanism in Mechanism::ALL {
        for token in [&b""[..], b"\0", b"ann-pw", b"\xff\xfe", b"n,,n=ann", b"n,,n=,r=", &long] {
            let mut client = node.client().await;
            assert_eq!(handshake(&mut client, 1, mechanism.name()).await.0, ErrorCode::NONE);
            let response = authenticate(&mut client, 2, token).await;
            assert_eq!(response.error_code, ErrorCode::SASL_AUTHENTICATION_FAILED, "{mechanism} {token:?}");
            client.expect_close().await;
        }
    }
    // Authentication is illegal in a session without expiry, and on a listener without SASL.
    let mut known = node.client().await;
    log_in(&mut known, Mechanism::Plain, ("ann", "ann-pw")).await;
    let open = node.node.places().kafka[1];
    for mut client in [known, Client::connect(open).await] {
        assert_eq!(handshake(&mut client, 1, "PLAIN").await.0, illegal);
        assert_eq!(authenticate(&mut client, 2, b"\0ann\0ann-pw").await.error_code, illegal);
        is_served(&mut client).await;
    }
    node.stop().await;
}

#[tokio::test]
async fn stalled_authentication_times_out() {
    let node = start(&[("connections.max.idle.ms", "200")]).await;
    let mut silent = node.client().await;
    silent.expect_close().await;
    let mut slow = node.client().await;
    slow.write(&500_000_i32.to_be_bytes()).await;
    // Sending an occasional byte does not extend the timeout.
    let trickle = async {
        while slow.stream.write_all(&[0]).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, trickle).await.expect("it is ended in time");
    node.stop().await;
}

#[tokio::test]
async fn handlers_see_the_authenticated_principal() {
    let node = start(&[]).await;
    let anns = AclList::from(vec![Acl { perms: Perms::ALL, id: digest_id(b"ann:ann-pw") }]);
    let create = Write::Create {
        path: "/of-ann".to_owned(),
        data: Some(Bytes::from_static(b"hers")),
        mode: CreateMode::Persistent,
        acl: Some(anns),
    };
    node.tree.multi(vec![create]).await.expect("it is written");
    for (account, sees) in [(("ann", "ann-pw"), true), (("bob", "bob-pw"), false)] {
        let mut client = node.client().await;
        log_in(&mut client, Mechanism::Plain, account).await;
        let response = call!(client, Fetch 12, fetch("__znodes", 0));
        let records = response.responses[0].partitions[0].records.as_ref().map(Records::to_bytes);
        let records = records.expect("there are znodes that all may read");
        assert_eq!(records.windows(7).any(|bytes| bytes == b"/of-ann"), sees, "{account:?}");
        // Neither user can read the server's secret.
        assert!(!records.windows(11).any(|bytes| bytes == b"salt_secret"));
    }
    node.stop().await;
}

#[tokio::test]
async fn an_unknown_user_gets_a_stable_salt() {
    let node = start(&[]).await;
    let mut seen = Vec::new();
    for _ in 0..2 {
        let mut client = node.client().await;
        handshake(&mut client, 1, "SCRAM-SHA-256").await;
        let response = authenticate(&mut client, 2, b"n,,n=nobody,r=abc").await;
        assert_eq!(response.error_code, ErrorCode::NONE);
        let text = String::from_utf8(response.auth_bytes.to_vec()).expect("text");
        let salt = text.split(",s=").nth(1).expect("a salt").to_owned();
        assert!(salt.ends_with(",i=4096"), "{text}");
        seen.push(salt);
    }
    assert_eq!(seen[0], seen[1]);
    let secret = node.controller.view().access.salt_secret().to_vec();
    assert_eq!(secret.len(), 64);
    node.stop().await;
}

#[tokio::test]
async fn a_thousand_failed_authentications_do_not_affect_other_clients() {
    let node = start(&[]).await;
    let mut client = node.client().await;
    log_in(&mut client, Mechanism::Plain, ("ann", "ann-pw")).await;
    client.create_topic("t", 1).await;
    let address = node.address;
    let guessing: Vec<_> = (0..10)
        .map(|guesser| {
            tokio::spawn(async move {
                for guess in 0..100 {
                    let mut client = Client::connect(address).await;
                    let password = format!("{guesser}-{guess}");
                    let response = log_in(&mut client, Mechanism::Plain, ("ann", &password)).await;
                    assert_eq!(response.error_code, ErrorCode::SASL_AUTHENTICATION_FAILED);
                }
            })
        })
        .collect();
    let mut produced = 0;
    while produced == 0 || !guessing.iter().all(tokio::task::JoinHandle::is_finished) {
        let result = client.produce("t", 0, batch(&["value"])).await;
        assert_eq!((result.error_code, result.base_offset), (ErrorCode::NONE, produced));
        produced += 1;
    }
    for guesser in guessing {
        guesser.await.expect("every guess got a response");
    }
    assert!(node.stats().faults >= 1000);
    node.stop().await;
}

#[tokio::test]
async fn delayed_authentication_failures_do_not_block_other_clients() {
    // These responses are never sent during the test, so a client queued after them would never be served.
    let node = start(&[("connection.failed.authentication.delay.ms", "500000")]).await;
    let wrong = SaslAuthenticateRequest { auth_bytes: Bytes::from_static(b"\0ann\0wrong") }.into();
    let mut refused = Vec::new();
    for _ in 0..100 {
        let mut client = node.client().await;
        handshake(&mut client, 1, "PLAIN").await;
        client.send(2, &wrong).await;
        refused.push(client);
    }
    let mut client = node.client().await;
    assert_eq!(log_in(&mut client, Mechanism::Plain, ("ann", "ann-pw")).await.error_code, ErrorCode::NONE);
    is_served(&mut client).await;
    assert!(
        refused.iter().all(|client| client.stream.try_read(&mut [0]).is_err()),
        "no response has been sent yet"
    );
    node.stop().await;
}

#[tokio::test]
async fn an_expiring_session_is_renewed_on_the_same_connection_by_the_same_user() {
    let node = start(&[("connections.max.reauth.ms", "3600000")]).await;
    let ann = ("ann", "ann-pw");
    for (again, is_renewed) in [(ann, true), (("bob", "bob-pw"), false), (("ann", "wrong"), false)] {
        let mut client = node.client().await;
        let response = log_in(&mut client, Mechanism::Plain, ann).await;
        assert_eq!((response.error_code, response.session_lifetime_ms), (ErrorCode::NONE, 3_600_000));
        // Re-authentication is illegal until one second after the first authentication.
        while handshake(&mut client, 1, "PLAIN").await.0 == ErrorCode::ILLEGAL_SASL_STATE {
            is_served(&mut client).await;
        }
        let response = prove(&mut client, 2, Mechanism::Plain, again).await;
        assert_eq!(!response.error_code.is_error(), is_renewed, "{again:?}");
        match is_renewed {
            true => is_served(&mut client).await,
            false => client.expect_close().await,
        }
    }
    node.stop().await;
}

#[tokio::test]
async fn an_expired_session_closes_its_connection() {
    let node = start(&[("listener.name.sasl_plaintext.plain.connections.max.reauth.ms", "1")]).await;
    let mut client = node.client().await;
    let reply = log_in(&mut client, Mechanism::Plain, ("ann", "ann-pw")).await;
    assert_eq!(reply.session_lifetime_ms, 1);
    let request: Request = versions().into();
    let frame = client.frame(4, &request);
    loop {
        // Requests are served until then.
        if client.stream.write_all(&frame).await.is_err() {
            break;
        }
        let Ok(size) = client.stream.read_i32().await else { break };
        let mut response = vec![0; usize::try_from(size).expect("a size")];
        client.stream.read_exact(&mut response).await.expect("a response");
        let decoded = kafka_wire::decode_response(ApiKey::ApiVersions, 4, Bytes::from(response));
        assert!(matches!(decoded, Ok((_, Response::ApiVersions(_)))));
    }
    node.stop().await;
}
