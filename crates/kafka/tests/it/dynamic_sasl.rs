//! SASL settings changed with IncrementalAlterConfigs while the node runs.
use crate::configs::alter;
use crate::logins::{authenticate, handshake, log_in, start};
use kafka_wire::ErrorCode;
use kafka_wire::messages::{MetadataRequest, SaslAuthenticateRequest};
use security::sasl::Mechanism;
use security::sasl::gssapi::{Context, Service};
use std::sync::Arc;
use testkit::kafka::{Client, Node, call};
use testkit::node::Bound;

const BROKER: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;
const MECHANISMS: &str = "sasl.enabled.mechanisms";
const JAAS: &str = "listener.name.sasl_plaintext.plain.sasl.jaas.config";
const FILE: &[(&str, &str)] = &[
    ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
    ("security.inter.broker.protocol", "SASL_PLAINTEXT"),
    ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
    (MECHANISMS, "PLAIN"),
    (
        JAAS,
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=node password=node-pw \
         user_node=node-pw user_ann=ann-pw;",
    ),
    ("connection.failed.authentication.delay.ms", "0"),
];

fn module(options: &str) -> String {
    format!("org.apache.kafka.common.security.plain.PlainLoginModule required {options};")
}

async fn authenticated(node: &Node, account: (&str, &str)) -> Client {
    let mut client = node.client().await;
    assert_eq!(log_in(&mut client, Mechanism::Plain, account).await.error_code, ErrorCode::NONE);
    client
}

async fn accepts(node: &Node, account: (&str, &str)) -> bool {
    !log_in(&mut node.client().await, Mechanism::Plain, account).await.error_code.is_error()
}

async fn set(admin: &mut Client, node: &Node, key: &str, value: &str) -> ErrorCode {
    alter(admin, BROKER, &node.id.to_string(), &[(key, SET, Some(value))], false).await
}

fn metadata() -> MetadataRequest {
    MetadataRequest { topics: None, ..Default::default() }
}

#[tokio::test]
async fn mechanisms_and_passwords_apply_to_the_next_authentication() {
    let node = start(&[]).await;
    let mut admin = authenticated(&node, ("ann", "ann-pw")).await;
    assert_eq!(set(&mut admin, &node, MECHANISMS, "PLAIN,SCRAM-SHA-512").await, ErrorCode::NONE);
    let (error, offered) = handshake(&mut node.client().await, 1, "SCRAM-SHA-256").await;
    assert_eq!(error, ErrorCode::UNSUPPORTED_SASL_MECHANISM);
    assert_eq!(offered, ["PLAIN", "SCRAM-SHA-512"]);

    assert_eq!(set(&mut admin, &node, JAAS, &module("user_eve=eve-pw")).await, ErrorCode::NONE);
    assert!(accepts(&node, ("eve", "eve-pw")).await);
    assert!(!accepts(&node, ("ann", "ann-pw")).await);
    // The administrator's own connection stays, although its password is gone.
    let deleted = alter(&mut admin, BROKER, &node.id.to_string(), &[(JAAS, DELETE, None)], false).await;
    assert_eq!(deleted, ErrorCode::NONE);
    assert!(accepts(&node, ("ann", "ann-pw")).await);
    assert!(!accepts(&node, ("eve", "eve-pw")).await);
    node.stop().await;
}

#[tokio::test]
async fn an_unusable_configuration_is_refused() {
    let node = Node::with(FILE).await;
    let mut admin = authenticated(&node, ("ann", "ann-pw")).await;
    let other_account = module("username=other password=pw user_other=pw user_node=node-pw");
    for (key, value) in [
        (MECHANISMS, "PLAIN,NTLM"),
        (MECHANISMS, ""),
        (JAAS, "not a JAAS entry"),
        // These three would lock the other nodes out, or promise an account that nodes don't use.
        (MECHANISMS, "SCRAM-SHA-256"),
        (JAAS, &module("user_ann=ann-pw")),
        (JAAS, &other_account),
        ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-256"),
        ("config.providers", "file"),
    ] {
        assert_eq!(set(&mut admin, &node, key, value).await, ErrorCode::INVALID_REQUEST, "{key}={value}");
    }
    assert!(node.controller.view().broker_config.per_broker_values().is_empty());
    assert!(accepts(&node, ("node", "node-pw")).await);
    node.stop().await;
}

#[tokio::test]
async fn dynamic_passwords_hold_after_a_restart_also_for_clients_that_connect_early() {
    let node = Node::with(FILE).await;
    let mut admin = authenticated(&node, ("ann", "ann-pw")).await;
    let replaced = module("user_node=node-pw user_eve=eve-pw");
    assert_eq!(set(&mut admin, &node, JAAS, &replaced).await, ErrorCode::NONE);

    // The node has not read its dynamic configuration yet.
    let opened = node.reopen(FILE).await;
    let (mut removed, mut added, mut peer) =
        (opened.kafka_client().await, opened.kafka_client().await, opened.kafka_client().await);
    log_in(&mut removed, Mechanism::Plain, ("ann", "ann-pw")).await;
    removed.send(12, &metadata().into()).await;
    handshake(&mut added, 1, "PLAIN").await;
    let token = SaslAuthenticateRequest { auth_bytes: b"\0eve\0eve-pw".to_vec().into() };
    added.send(2, &token.into()).await;
    handshake(&mut peer, 1, "PLAIN").await;
    assert_eq!(authenticate(&mut peer, 2, b"\0node\0node-pw").await.error_code, ErrorCode::NONE);

    let node = opened.serve().await;
    removed.expect_close().await;
    // Without a SASL_AUTHENTICATION_FAILED, so that the client retries.
    added.expect_close().await;
    assert_eq!(call!(peer, Metadata 12, metadata()).brokers.len(), 1);
    assert!(accepts(&node, ("eve", "eve-pw")).await);
    assert!(!accepts(&node, ("ann", "ann-pw")).await);
    node.stop().await;
}

/// A Kerberos library whose tickets are the names of their principals.
#[derive(Debug)]
struct FakeKerberos;

impl Service for FakeKerberos {
    fn default_realm(&self) -> &str {
        "EXAMPLE"
    }

    fn context(&self) -> Box<dyn Context> {
        Box::new(FakeKerberos)
    }
}

impl Context for FakeKerberos {
    fn accept(&mut self, token: &[u8]) -> Result<(Vec<u8>, Option<String>), String> {
        Ok((Vec::new(), String::from_utf8(token.to_vec()).ok()))
    }

    fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, String> {
        Ok(message.to_vec())
    }

    fn open(&mut self, message: &[u8]) -> Result<Vec<u8>, String> {
        Ok(message.to_vec())
    }
}

#[tokio::test]
async fn kerberos_rules_apply_to_the_next_authentication() {
    let kerberos = [
        (MECHANISMS, "PLAIN,GSSAPI"),
        ("sasl.jaas.config", "com.sun.security.auth.module.Krb5LoginModule required;"),
    ];
    let mut bound = Bound::new(&[FILE, &kerberos].concat()).await;
    bound.settings.kerberos = Some(|_| Ok(Arc::new(FakeKerberos)));
    let node = bound.open().await.serve().await;
    let from_other_realm = async || {
        let mut client = node.client().await;
        handshake(&mut client, 1, "GSSAPI").await;
        let offer = authenticate(&mut client, 2, b"bob@OTHER").await.auth_bytes;
        authenticate(&mut client, 2, &offer).await.error_code
    };
    assert_eq!(from_other_realm().await, ErrorCode::SASL_AUTHENTICATION_FAILED);
    let mut admin = authenticated(&node, ("ann", "ann-pw")).await;
    let rules = "RULE:[1:$1](bob),DEFAULT";
    assert_eq!(
        set(&mut admin, &node, "sasl.kerberos.principal.to.local.rules", rules).await,
        ErrorCode::NONE
    );
    assert_eq!(from_other_realm().await, ErrorCode::NONE);
    node.stop().await;
}
