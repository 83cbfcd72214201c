//! Authentication between nodes, and ordinary clients on the same listener.
use crate::cluster::Cluster;
use crate::logins::log_in;
use crate::phases::{describe, quorum_fetch};
use kafka_wire::messages::create_topics::CreatableTopic;
use kafka_wire::messages::{
    BeginQuorumEpochRequest, ControlledShutdownRequest, CreateTopicsRequest, EnvelopeRequest,
    FetchSnapshotRequest, VoteRequest,
};
use kafka_wire::{ErrorCode, Response};
use security::sasl::Mechanism;
use testkit::kafka::{Client, batch, call};
use testkit::node::Bound;

const JAAS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required username=node password=node-pw \
    user_node=node-pw user_ann=ann-pw user_root=root-pw;";
const LOGINS: &[(&str, &str)] = &[
    ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
    ("security.inter.broker.protocol", "SASL_PLAINTEXT"),
    ("sasl.enabled.mechanisms", "PLAIN"),
    ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
    ("sasl.jaas.config", JAAS),
    ("connection.failed.authentication.delay.ms", "0"),
    ("connections.max.reauth.ms", "3600000"),
    ("super.users", "User:root"),
];

#[tokio::test]
async fn nodes_authenticate_and_clients_are_not_treated_as_nodes() {
    let cluster = Cluster::with(LOGINS).await;
    let mut ann = cluster.nodes[0].client().await;
    assert_eq!(log_in(&mut ann, Mechanism::Plain, ("ann", "ann-pw")).await.session_lifetime_ms, 3_600_000);
    let topic =
        CreatableTopic { name: "t".into(), num_partitions: 1, replication_factor: 3, ..Default::default() };
    let create = CreateTopicsRequest { topics: vec![topic], timeout_ms: 20_000, ..Default::default() };
    assert_eq!(call!(ann, CreateTopics 7, create).topics[0].error_code, ErrorCode::NONE);
    // An acknowledged record is on all replicas, which shows that nodes can fetch from each other.
    let leader =
        |node: &testkit::kafka::Node| node.broker.applied().borrow().partition("t", 0).map(|it| it.leader);
    testkit::wait_until(|| cluster.nodes.iter().all(|node| leader(node).is_some_and(|it| it > 0))).await;
    let leader = leader(&cluster.nodes[0]);
    let node = cluster.nodes.iter().find(|node| Some(node.id) == leader).expect("it leads");
    let mut producer = node.client().await;
    log_in(&mut producer, Mechanism::Plain, ("ann", "ann-pw")).await;
    assert_eq!(producer.produce("t", 0, batch(&["value"])).await.error_code, ErrorCode::NONE);

    let refused = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
    let shutdown = || ControlledShutdownRequest { broker_id: 77, broker_epoch: 1 };
    let described = call!(ann, DescribeQuorum 2, describe());
    assert!(described.topics[0].partitions[0].leader_id > 0, "tools come here");
    assert_eq!(call!(ann, Envelope 0, EnvelopeRequest::default()).error_code, refused);
    assert_eq!(call!(ann, BeginQuorumEpoch 1, BeginQuorumEpochRequest::default()).error_code, refused);
    assert_eq!(call!(ann, FetchSnapshot 1, FetchSnapshotRequest::default()).error_code, refused);
    assert!(call!(ann, Vote 2, VoteRequest::default()).error_code.is_error());
    // Without an authorizer every principal has ClusterAction, which does not extend to the quorum.
    assert_ne!(call!(ann, ControlledShutdown 3, shutdown()).error_code, refused);
    let mut fetch = quorum_fetch(&mut ann, 0).await;
    fetch.topics[0].partitions[0].fetch_offset = 0;
    let Response::Fetch(fetched) = ann.call(18, fetch.into()).await else { panic!("a fetch") };
    let partition = &fetched.responses[0].partitions[0];
    assert!(partition.error_code.is_error());
    assert!(partition.records.as_ref().is_none_or(|records| records.is_empty()));

    for account in [("node", "node-pw"), ("root", "root-pw")] {
        let mut node = cluster.nodes[0].client().await;
        let lifetime_ms = log_in(&mut node, Mechanism::Plain, account).await.session_lifetime_ms;
        assert_eq!(lifetime_ms == 0, account.0 == "node", "nodes authenticate once");
        assert_eq!(
            call!(node, Envelope 0, EnvelopeRequest::default()).error_code,
            ErrorCode::INVALID_REQUEST
        );
        assert_ne!(call!(node, ControlledShutdown 3, shutdown()).error_code, refused);
    }
    cluster.stop().await;
}

#[tokio::test]
async fn only_a_controller_listeners_own_users_are_nodes() {
    let own_entry = (
        "listener.name.controller.plain.sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=voter password=pw user_voter=pw user_ann=ann-pw;",
    );
    let listeners = [
        ("listeners", "CONTROLLER://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"),
        ("listener.security.protocol.map", "CONTROLLER:SASL_PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT"),
        ("controller.listener.names", "CONTROLLER"),
        ("sasl.mechanism.controller.protocol", "PLAIN"),
    ];
    let authorizer = crate::authorization::AUTHORIZER[0];
    for (more, account, is_node) in [
        (&[][..], ("ann", "ann-pw"), false),
        (&[own_entry], ("ann", "ann-pw"), true),
        (&[own_entry, authorizer], ("ann", "ann-pw"), false),
        (&[own_entry, authorizer], ("voter", "pw"), true),
    ] {
        let bound = Bound::new(&[LOGINS, &listeners, more].concat()).await;
        let (controller_listener, node) = (bound.address(0), bound.open().await);
        let mut client = Client::connect(controller_listener).await;
        assert_eq!(log_in(&mut client, Mechanism::Plain, account).await.error_code, ErrorCode::NONE);
        let error = call!(client, Envelope 0, EnvelopeRequest::default()).error_code;
        assert_eq!(error != ErrorCode::CLUSTER_AUTHORIZATION_FAILED, is_node, "{account:?} with {more:?}");
        node.stop().await;
    }
}

#[test]
fn a_missing_node_account_names_the_keys_to_set() {
    for mechanism in ["GSSAPI", "SCRAM-SHA-256"] {
        let pairs = LOGINS.iter().copied().chain([("sasl.mechanism.inter.broker.protocol", mechanism)]);
        let (config, _) = controller::config::BrokerConfig::from_file(pairs).unwrap();
        let error = kafka::node_login(&config, None, "SASL_PLAINTEXT").unwrap_err().to_string();
        assert!(
            error.contains("sasl.mechanism.inter.broker.protocol")
                && error.contains("listener.name.sasl_plaintext."),
            "{error}"
        );
    }
}
