//! Client listeners when nodes have a dedicated listener.
use crate::phases::{describe, quorum_fetch};
use kafka_wire::messages::{
    BeginQuorumEpochRequest, ControlledShutdownRequest, EndQuorumEpochRequest, EnvelopeRequest,
    FetchSnapshotRequest, UpdateRaftVoterRequest, VoteRequest,
};
use kafka_wire::{ErrorCode, Response};
use net::Address;
use testkit::TIMEOUT;
use testkit::kafka::{Client, call};
use testkit::node::{Bound, Running};

const APART: &[(&str, &str)] = &[
    ("listeners", "OUT://127.0.0.1:0,IN://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
    ("listener.security.protocol.map", "OUT:PLAINTEXT,IN:PLAINTEXT,CONTROLLER:PLAINTEXT"),
    ("inter.broker.listener.name", "IN"),
    ("controller.listener.names", "CONTROLLER"),
];
const REFUSED: ErrorCode = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;

/// A node that advertises its last listener to other nodes.
async fn apart(id: &str) -> Bound {
    let mut bound = Bound::new(&[APART, &[("node.id", id)]].concat()).await;
    bound.settings.for_peers = bound.settings.broker.listeners.last().cloned();
    bound
}

#[tokio::test]
async fn inter_node_requests_are_rejected_on_client_listeners() {
    let bound = apart("1").await;
    let at: Vec<_> = (0..3).map(|listener| bound.address(listener)).collect();
    let node = bound.open().await.serve().await;
    let controller = i32::from(at[2].port());
    for listener in [at[0], at[1]] {
        let mut client = Client::connect(listener).await;
        let described = call!(client, DescribeQuorum 2, describe());
        assert_eq!(described.topics[0].partitions[0].leader_id, 1, "tools come here");
        assert_eq!(call!(client, Envelope 0, EnvelopeRequest::default()).error_code, REFUSED);
        assert_eq!(call!(client, BeginQuorumEpoch 1, BeginQuorumEpochRequest::default()).error_code, REFUSED);
        assert_eq!(call!(client, EndQuorumEpoch 1, EndQuorumEpochRequest::default()).error_code, REFUSED);
        assert_eq!(call!(client, FetchSnapshot 1, FetchSnapshotRequest::default()).error_code, REFUSED);
        assert_eq!(call!(client, UpdateRaftVoter 0, UpdateRaftVoterRequest::default()).error_code, REFUSED);
        assert!(call!(client, Vote 2, VoteRequest::default()).error_code.is_error());
        // A node that bootstraps through this listener gets the leader's address and nothing else.
        let mut fetch = quorum_fetch(&mut client, 0).await;
        fetch.topics[0].partitions[0].fetch_offset = 0;
        let Response::Fetch(fetched) = client.call(18, fetch.into()).await else { panic!("a fetch") };
        let partition = &fetched.responses[0].partitions[0];
        assert_eq!(partition.error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
        assert!(partition.records.as_ref().is_none_or(|records| records.is_empty()));
        let leader = &fetched.node_endpoints[0];
        assert_eq!((partition.current_leader.leader_id, leader.node_id, leader.port), (1, 1, controller));
        let shutdown = ControlledShutdownRequest { broker_id: 77, broker_epoch: 1 };
        let error = call!(client, ControlledShutdown 3, shutdown).error_code;
        assert_ne!(error, REFUSED, "any listener may be another broker's inter-broker listener");
    }
    let mut other = Client::connect(at[2]).await;
    assert_eq!(call!(other, Envelope 0, EnvelopeRequest::default()).error_code, ErrorCode::INVALID_REQUEST);
    let mut fetch = quorum_fetch(&mut other, 0).await;
    fetch.topics[0].partitions[0].fetch_offset = 0;
    fetch.topics[0].partitions[0].last_fetched_epoch = 0;
    let Response::Fetch(fetched) = other.call(18, fetch.into()).await else { panic!("a fetch") };
    assert_eq!(fetched.responses[0].partitions[0].error_code, ErrorCode::NONE);
    node.stop().await;
}

#[tokio::test]
async fn a_node_joins_through_a_listener_for_clients() {
    let first = apart("1").await;
    let address = Address { host: "127.0.0.1".to_owned(), port: first.address(0).port() };
    let first = first.open().await.serve().await;
    let mut second = apart("2").await;
    second.settings.ensemble.cluster.bootstrap = vec![address];
    let joining: Running = second.open().await;
    let second = tokio::time::timeout(TIMEOUT, joining.serve()).await.expect("it joins in time");
    assert_eq!(second.node.ensemble().leader(), Some(1));
    second.stop().await;
    first.stop().await;
}
