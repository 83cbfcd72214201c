//! Changing TLS settings at run time with IncrementalAlterConfigs, including the keys that determine a client's principal.
use crate::authorization::AUTHORIZER;
use crate::cluster::Cluster;
use crate::configs::alter;
use crate::tls::{TestCa, call};
use controller::config::BrokerConfig;
use ensemble::{Coordinator, Write};
use kafka_wire::messages::{ControlledShutdownRequest, EnvelopeRequest, MetadataRequest};
use kafka_wire::{ErrorCode, Response};
use net::{Store, StoreSource, Tcp, TcpOptions, TlsClient, TlsOptions};
use std::sync::Arc;
use std::time::Duration;
use testkit::kafka::{Client, Node};
use testkit::{TIMEOUT, wait_until};
use tokio::runtime::Handle;

const BROKER: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;
const KEY_STORE: &str = "ssl.keystore.location";
const TRUST_STORE: &str = "ssl.truststore.location";
/// Puts the quorum on the TLS listener.
const BETWEEN_NODES: (&str, &str) = ("inter.broker.listener.name", "SSL");

/// The files of a CA and of the certificates for `node` and `ann`.
struct Stores {
    ca: String,
    node: String,
    ann: String,
    _ca: TestCa,
}

impl Stores {
    fn new() -> Stores {
        let ca = TestCa::new();
        Stores {
            ca: ca.path("ca").display().to_string(),
            node: ca.sign("node"),
            ann: ca.sign("ann"),
            _ca: ca,
        }
    }

    /// A listener with mTLS, and a plaintext one for the administrator.
    fn settings<'a>(&'a self, more: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        let own = [
            ("listeners", "SSL://127.0.0.1:0,PLAINTEXT://127.0.0.1:0"),
            (KEY_STORE, &self.node),
            (TRUST_STORE, &self.ca),
            ("ssl.client.auth", "required"),
        ];
        [&own, more].concat()
    }
}

/// A client with the certificate that `signer` issued for ann.
fn ann(signer: &Stores, trusted: &Stores) -> TlsOptions {
    let store = |path: &str| Store {
        setting: path.to_owned(),
        source: StoreSource::File(path.into()),
        password: None,
        key_password: None,
    };
    TlsOptions {
        key_store: Some(store(&signer.ann)),
        trust_store: Some(store(&trusted.ca)),
        ..TlsOptions::default()
    }
}

fn client(options: &TlsOptions) -> Tcp {
    let tls = Some(Arc::new(TlsClient::open(options).unwrap()));
    Tcp::new(TcpOptions { tls, ..TcpOptions::new(99, Handle::current()) })
}

async fn serves(node: &Node, options: &TlsOptions) -> bool {
    call(&client(options), node.address, 9, MetadataRequest::default()).await.is_ok()
}

/// Sets keys of the TLS listener, or deletes those without a value.
async fn change(node: &Node, pairs: &[(&str, Option<&str>)]) -> ErrorCode {
    let keys: Vec<_> = pairs.iter().map(|(key, _)| format!("listener.name.ssl.{key}")).collect();
    let changes: Vec<_> = keys
        .iter()
        .zip(pairs)
        .map(|(key, (_, value))| (key.as_str(), if value.is_some() { SET } else { DELETE }, *value))
        .collect();
    let mut admin = Client::connect(node.node.places().kafka[1]).await;
    alter(&mut admin, BROKER, &node.id.to_string(), &changes, false).await
}

async fn set(node: &Node, key: &str, value: &str) {
    assert_eq!(change(node, &[(key, Some(value))]).await, ErrorCode::NONE, "{key}");
}

fn read(path: &str) -> String {
    std::fs::read_to_string(path).unwrap()
}

#[tokio::test]
async fn stores_apply_to_new_connections() {
    let (old, new) = (Stores::new(), Stores::new());
    let node = Node::with(&old.settings(&[])).await;
    let established = client(&ann(&old, &old));
    call(&established, node.address, 9, MetadataRequest::default()).await.unwrap();
    let missing = format!("{}-missing", old.ca);
    for (key, value) in [
        (KEY_STORE, &*missing),
        (TRUST_STORE, &missing),
        (KEY_STORE, &new.ca),
        ("ssl.enabled.protocols", "SSLv3"),
    ] {
        assert_eq!(change(&node, &[(key, Some(value))]).await, ErrorCode::INVALID_REQUEST, "{key}={value}");
    }
    assert!(node.controller.view().broker_config.per_broker_values().is_empty());

    set(&node, KEY_STORE, &new.node).await;
    assert!(serves(&node, &ann(&old, &new)).await && !serves(&node, &ann(&old, &old)).await);
    set(&node, TRUST_STORE, &new.ca).await;
    assert!(serves(&node, &ann(&new, &new)).await && !serves(&node, &ann(&old, &new)).await);
    call(&established, node.address, 9, MetadataRequest::default()).await.expect("the connection stays");

    // The same location again reloads the file.
    std::fs::copy(&old.node, &new.node).unwrap();
    set(&node, KEY_STORE, &new.node).await;
    assert!(serves(&node, &ann(&new, &old)).await);
    assert_eq!(change(&node, &[(TRUST_STORE, None)]).await, ErrorCode::NONE);
    assert!(serves(&node, &ann(&old, &old)).await && !serves(&node, &ann(&new, &old)).await);
    node.stop().await;
}

#[tokio::test]
async fn inline_stores_and_handshake_options_apply_to_new_connections() {
    let (old, new) = (Stores::new(), Stores::new());
    let node = Node::with(&old.settings(&[])).await;
    let (pem, ca) = (read(&new.node), read(&new.ca));
    let (key, chain) = pem.split_at(pem.find("-----BEGIN CERTIFICATE").unwrap());
    let inline = [
        (KEY_STORE, ""),
        (TRUST_STORE, ""),
        ("ssl.keystore.key", key),
        ("ssl.keystore.certificate.chain", chain),
        ("ssl.truststore.certificates", &ca),
    ];
    assert_eq!(change(&node, &inline.map(|(key, value)| (key, Some(value)))).await, ErrorCode::NONE);
    let usual = || ann(&new, &new);
    for (key, value, options, is_served_after) in [
        (
            "ssl.enabled.protocols",
            "TLSv1.3",
            TlsOptions { protocols: vec!["TLSv1.2".into()], ..usual() },
            false,
        ),
        (
            "ssl.cipher.suites",
            "TLS_AES_256_GCM_SHA384",
            TlsOptions { cipher_suites: vec!["TLS_AES_128_GCM_SHA256".into()], ..usual() },
            false,
        ),
        ("ssl.client.auth", "none", TlsOptions { key_store: None, ..usual() }, true),
    ] {
        assert_ne!(serves(&node, &options).await, is_served_after, "{key}");
        set(&node, key, value).await;
        assert_eq!(serves(&node, &options).await, is_served_after, "{key}");
        assert!(serves(&node, &usual()).await, "{key}");
    }
    node.stop().await;
}

#[tokio::test]
async fn a_replaced_trust_store_holds_after_a_restart_also_for_clients_that_connect_early() {
    let (old, new) = (Stores::new(), Stores::new());
    for more in [&[][..], &[BETWEEN_NODES]] {
        let node = Node::with(&old.settings(more)).await;
        set(&node, TRUST_STORE, &new.ca).await;
        let opened = node.reopen(&old.settings(more)).await;
        let (address, removed, added) = (opened.kafka(), client(&ann(&old, &old)), client(&ann(&new, &old)));
        if !more.is_empty() {
            call(&removed, address, 0, EnvelopeRequest::default())
                .await
                .expect("the quorum's listener does not wait");
        }
        let request = |client| call(client, address, 9, MetadataRequest::default());
        let (removed, added, node) = tokio::join!(request(&removed), request(&added), async {
            wait_until(|| opened.node.kafka().stats().accepted == 2).await;
            opened.serve().await
        });
        assert!(removed.is_err());
        assert!(added.is_ok() || !more.is_empty(), "a client listener delays its handshakes");
        assert!(serves(&node, &ann(&new, &old)).await && !serves(&node, &ann(&old, &old)).await);
        node.stop().await;
    }
}

#[tokio::test]
async fn a_missing_dynamic_trust_store_does_not_bring_back_the_old_one() {
    let (old, new) = (Stores::new(), Stores::new());
    let node = Node::with(&old.settings(&[])).await;
    set(&node, TRUST_STORE, &new.ca).await;
    let ca = read(&new.ca);
    std::fs::remove_file(&new.ca).unwrap();
    let node = node.restart(&old.settings(&[])).await;
    assert!(!serves(&node, &ann(&old, &old)).await);
    std::fs::write(&new.ca, ca).unwrap();
    let recovered = async {
        while !serves(&node, &ann(&new, &old)).await {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, recovered).await.expect("the node tries again");
    node.stop().await;
}

#[tokio::test]
async fn a_change_that_would_lock_out_a_node_is_refused() {
    let (old, new) = (Stores::new(), Stores::new());
    let cluster = Cluster::with(&old.settings(&[BETWEEN_NODES, ("super.users", "User:CN=node")])).await;
    let node = cluster.node(1);
    let is_refused =
        async |key, value| change(node, &[(key, Some(value))]).await == ErrorCode::INVALID_REQUEST;
    assert!(is_refused(KEY_STORE, &new.node).await && is_refused(TRUST_STORE, &new.ca).await);
    assert!(is_refused(KEY_STORE, &old.ann).await, "ann is not in super.users");
    let both = read(&old.ca) + &read(&new.ca);
    std::fs::write(&new.ca, &both).unwrap();
    set(node, TRUST_STORE, &new.ca).await;
    assert!(is_refused(KEY_STORE, &new.node).await, "a restarted node would not trust it");
    std::fs::write(&old.ca, &both).unwrap();
    set(node, KEY_STORE, &new.node).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_listener_has_its_own_mapping_rules() {
    let stores = Stores::new();
    let rules = ("listener.name.ssl.ssl.principal.mapping.rules", "RULE:^CN=ann$/admin/,DEFAULT");
    let node =
        Node::with(&stores.settings(&[AUTHORIZER[0], ("super.users", "User:admin;User:ANONYMOUS"), rules]))
            .await;
    let is_admin = async || {
        let request = ControlledShutdownRequest { broker_id: 77, broker_epoch: 1 };
        let response = call(&client(&ann(&stores, &stores)), node.address, 3, request).await;
        let Ok(Response::ControlledShutdown(response)) = response else { panic!("{response:?}") };
        response.error_code != ErrorCode::CLUSTER_AUTHORIZATION_FAILED
    };
    assert!(is_admin().await);
    set(&node, "ssl.principal.mapping.rules", "DEFAULT").await;
    assert!(!is_admin().await);
    node.stop().await;
}

#[test]
fn an_access_key_without_effect_stops_the_start() {
    let listener = [
        ("listeners", "OUT://:9093"),
        ("listener.security.protocol.map", "OUT:SSL"),
        ("inter.broker.listener.name", "OUT"),
    ];
    for (key, value) in [
        ("principal.builder.class", "org.example.Builder"),
        ("listener.name.out.principal.builder.class", "org.example.Builder"),
        ("ssl.engine.factory.class", "org.example.Factory"),
        ("ssl.trustmanager.algorithm", "Spiffe"),
        ("listener.name.out.ssl.principal.mapping.rules", "RULE:("),
        ("listener.name.OUT.ssl.client.auth", "required"),
    ] {
        let errors = BrokerConfig::from_file([(key, value)].into_iter().chain(listener)).expect_err(key);
        assert!(errors[0].to_string().contains(key), "{errors:?}");
    }
}

#[tokio::test]
async fn settings_that_a_takeover_stored_apply_or_stop_the_start() {
    let (old, new) = (Stores::new(), Stores::new());
    let node = Node::with(&old.settings(&[])).await;
    let data = format!(
        r#"{{"version":1,"config":{{"listener.name.ssl.{TRUST_STORE}":"{}","principal.builder.class":"org.example.Builder"}}}}"#,
        new.ca
    );
    let (path, mode) = (format!("/config/brokers/{}", node.id), tree::CreateMode::Persistent);
    node.tree.multi(vec![Write::Create { path, data: Some(data.into()), mode, acl: None }]).await.unwrap();
    let node = node.restart(&old.settings(&[("principal.builder.class", "")])).await;
    assert!(serves(&node, &ann(&new, &old)).await && !serves(&node, &ann(&old, &old)).await);
    let mut opened = node.reopen(&old.settings(&[])).await;
    assert!(opened.node.serve().await.unwrap_err().to_string().contains("org.example.Builder"));
    opened.stop().await;
}
