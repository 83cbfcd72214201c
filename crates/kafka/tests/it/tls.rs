//! TLS listeners: clients and other nodes use them like plaintext ones, and are identified by their certificates.
use ensemble::ConfiguredVoter;
use kafka_wire::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use kafka_wire::messages::fetch::{FetchPartition, FetchTopic};
use kafka_wire::messages::{CreateTopicsRequest, EnvelopeRequest, FetchRequest, MetadataRequest};
use kafka_wire::{Bytes, ErrorCode, Request, Response, Str};
use net::{Address, CallError, Lane, Store, StoreSource, Tcp, TcpOptions, TlsClient, TlsOptions, Transport};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use testkit::TIMEOUT;
use testkit::kafka::{Node, batch, produce_request};
use testkit::node::Bound;
use tokio::runtime::Handle;

/// The polling interval while waiting for a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A CA, and a directory with the certificates that it has signed.
pub(crate) struct TestCa {
    dir: TempDir,
    authority: CertifiedIssuer<'static, KeyPair>,
}

impl TestCa {
    pub(crate) fn new() -> TestCa {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        let authority = CertifiedIssuer::self_signed(params, key).expect("a certificate");
        let ca = TestCa { dir: tempfile::tempdir().expect("a directory"), authority };
        std::fs::write(ca.path("ca"), ca.authority.pem()).expect("the disk works");
        ca
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Creates a key and a certificate for `name` at 127.0.0.1, and returns their path.
    pub(crate) fn sign(&self, name: &str) -> String {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).expect("an address");
        params.distinguished_name.push(DnType::CommonName, name);
        let certificate = params.signed_by(&key, &self.authority).expect("a certificate");
        std::fs::write(self.path(name), key.serialize_pem() + &certificate.pem()).expect("the disk works");
        self.path(name).display().to_string()
    }

    /// A client with the certificate of `name`, or without one.
    fn client(&self, name: Option<&str>) -> Tcp {
        let store = |name: &str| Store {
            setting: name.to_owned(),
            source: StoreSource::File(self.path(name)),
            password: None,
            key_password: None,
        };
        let options = TlsOptions {
            key_store: name.map(store),
            trust_store: Some(store("ca")),
            checks_names: true,
            ..TlsOptions::default()
        };
        let tls = Some(Arc::new(TlsClient::open(&options).expect("good options")));
        Tcp::new(TcpOptions { tls, ..TcpOptions::new(99, Handle::current()) })
    }
}

pub(crate) async fn call(
    client: &Tcp,
    to: SocketAddr,
    version: i16,
    request: impl Into<Request>,
) -> Result<Response, CallError> {
    let to = Address { host: to.ip().to_string(), port: to.port() };
    client.call(&to, Lane::Broker, version, request.into(), TIMEOUT).await
}

async fn create_topic(client: &Tcp, to: SocketAddr, copies: i16) {
    let config = CreatableTopicConfig {
        name: Str::from_static("min.insync.replicas"),
        value: Some(Str::from(copies.to_string())),
    };
    let topic = CreatableTopic {
        name: Str::from_static("t"),
        num_partitions: 1,
        replication_factor: copies,
        configs: vec![config],
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 20_000, ..Default::default() };
    let response = call(client, to, 7, request).await.expect("a response");
    let Response::CreateTopics(created) = response else { panic!("{response:?}") };
    assert_eq!(created.topics[0].error_code, ErrorCode::NONE, "{created:?}");
}

/// Produces to a node, which may not know yet that it leads the partition.
async fn produce(client: &Tcp, to: SocketAddr, records: Bytes) {
    let produced = async {
        loop {
            let request = produce_request("t", 0, -1, records.clone());
            let response = call(client, to, 9, request).await.expect("a response");
            let Response::Produce(produced) = response else { panic!("{response:?}") };
            match produced.responses[0].partition_responses[0].error_code {
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::NOT_LEADER_OR_FOLLOWER => {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                error => return error,
            }
        }
    };
    assert_eq!(tokio::time::timeout(TIMEOUT, produced).await, Ok(ErrorCode::NONE));
}

/// Consumes the topic's records, which total `bytes`.
async fn consume(client: &Tcp, to: SocketAddr, bytes: usize) -> Bytes {
    let partition = FetchPartition { partition_max_bytes: 50 << 20, ..Default::default() };
    let topic =
        FetchTopic { topic: Str::from_static("t"), partitions: vec![partition], ..Default::default() };
    let request = FetchRequest {
        min_bytes: i32::try_from(bytes).expect("few"),
        max_wait_ms: 20_000,
        max_bytes: 50 << 20,
        topics: vec![topic],
        ..Default::default()
    };
    let response = call(client, to, 11, request).await.expect("a response");
    let Response::Fetch(fetched) = response else { panic!("{response:?}") };
    fetched.responses[0].partitions[0].records.as_ref().expect("records").to_bytes()
}

#[tokio::test]
async fn clients_produce_and_consume_over_tls() {
    let ca = TestCa::new();
    let key = ca.sign("server");
    let bound = Bound::new(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,OUT://127.0.0.1:0"),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OUT:SSL"),
        ("listener.name.out.ssl.keystore.location", &key),
        ("listener.name.out.ssl.keystore.type", "PEM"),
    ])
    .await;
    let (plain, secured) = (bound.address(0), bound.address(1));
    let node = bound.open().await.serve().await;
    let client = ca.client(None);
    create_topic(&client, secured, 1).await;
    // One that is sent from memory, and one that is read from the file in several pieces.
    let records = [batch(&["small"]), batch(&[&"large".repeat(180_000)])];
    for records in &records {
        produce(&client, secured, records.clone()).await;
    }
    let bytes = records.iter().map(Bytes::len).sum();
    let got = consume(&client, secured, bytes).await;
    assert_eq!(got.len(), bytes);
    let openly = Tcp::new(TcpOptions::new(98, Handle::current()));
    assert!(consume(&openly, plain, bytes).await == got, "both ways bring the same");
    call(&openly, secured, 9, MetadataRequest::default()).await.expect_err("it speaks no TLS");
    drop((client, openly));
    node.stop().await;
}

#[tokio::test]
async fn certificates_determine_which_clients_are_accepted() {
    let ca = TestCa::new();
    let key = ca.sign("server");
    for name in ["ann", "bob"] {
        ca.sign(name);
    }
    let trusted = ca.path("ca").display().to_string();
    let node = Node::with(&[
        ("listeners", "SSL://127.0.0.1:0"),
        ("security.inter.broker.protocol", "SSL"),
        ("ssl.keystore.location", &key),
        ("ssl.truststore.location", &trusted),
        ("ssl.client.auth", "required"),
        ("ssl.principal.mapping.rules", "RULE:^CN=(ann|server)$/$1/"),
        ("super.users", "User:server"),
    ])
    .await;
    for (name, comes_in) in [(Some("ann"), true), (Some("bob"), false), (None, false)] {
        let requested = call(&ca.client(name), node.address, 9, MetadataRequest::default()).await;
        assert_eq!(requested.is_ok(), comes_in, "{name:?}: {requested:?}");
    }
    // Only nodes may forward requests for other principals.
    for (name, error) in
        [("ann", ErrorCode::CLUSTER_AUTHORIZATION_FAILED), ("server", ErrorCode::INVALID_REQUEST)]
    {
        let requested = call(&ca.client(Some(name)), node.address, 0, EnvelopeRequest::default()).await;
        let Ok(Response::Envelope(refused)) = requested else { panic!("{requested:?}") };
        assert_eq!(refused.error_code, error, "{name}");
    }
    node.stop().await;
}

#[tokio::test]
async fn three_nodes_communicate_only_over_tls() {
    let ca = TestCa::new();
    let trusted = ca.path("ca").display().to_string();
    let mut bound = Vec::new();
    for id in ["1", "2", "3"] {
        let key = ca.sign(&format!("node{id}"));
        let settings = [
            ("node.id", id),
            ("listeners", "SSL://127.0.0.1:0"),
            ("security.inter.broker.protocol", "SSL"),
            ("ssl.keystore.location", &key),
            ("ssl.truststore.location", &trusted),
            ("ssl.client.auth", "required"),
            ("super.users", "User:CN=node1;User:CN=node2;User:CN=node3"),
        ];
        bound.push(Bound::new(&settings).await);
    }
    let voters = (1..).zip(&bound).map(|(id, bound)| {
        let address = Address { host: "127.0.0.1".to_owned(), port: bound.address(0).port() };
        ConfiguredVoter { id, address }
    });
    let voters: Vec<_> = voters.collect();
    let mut opened = Vec::new();
    for bound in bound {
        opened.push(bound.among(voters.clone()).open().await);
    }
    let [first, second, third] = opened.try_into().unwrap_or_else(|_| panic!("there are three"));
    let serving = async { tokio::join!(first.serve(), second.serve(), third.serve()) };
    let (first, second, third) = tokio::time::timeout(TIMEOUT, serving).await.expect("they find each other");
    let nodes = [first, second, third];
    let know_each_other = async {
        while nodes.iter().any(|node| node.controller.view().brokers.len() < nodes.len()) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(TIMEOUT, know_each_other).await.expect("all are registered");
    ca.sign("ann");
    let client = ca.client(Some("ann"));
    // A node that is not the controller forwards the request.
    create_topic(&client, nodes[1].address, 3).await;
    let leader = nodes[1].controller.view().partition("t", 0).expect("it was created").leader;
    let leader = nodes.iter().find(|node| node.id == leader).expect("one of them").address;
    // The batch is acknowledged once all three have it.
    let records = batch(&["one", "two"]);
    produce(&client, leader, records.clone()).await;
    assert_eq!(consume(&client, leader, records.len()).await.len(), records.len());
    drop(client);
    for node in nodes {
        node.stop().await;
    }
}
