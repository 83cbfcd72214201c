//! Removing a node permanently, as `kafka-cluster.sh unregister` does.
use ensemble::Mode;
use kafka_wire::messages::UnregisterBrokerRequest;
use kafka_wire::{ErrorCode, Request, RequestHeader, Response};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use testkit::node::{Running, open_ensemble, serve_all};
use testkit::{until, within};

/// Sends UnregisterBroker to a node.
pub(crate) async fn unregister(server: &Running, broker_id: i32) -> ErrorCode {
    let request = Request::from(UnregisterBrokerRequest { broker_id, ..Default::default() });
    let header = RequestHeader { api: request.api(), version: 0, correlation_id: 1, client_id: None };
    let frame = request.to_frame(&header).expect("a frame").concat();
    let client = server.node.kafka().in_process().connect(SocketAddr::from(([127, 0, 0, 1], 1)), "PLAINTEXT");
    let response = within(client.call(frame[4..].to_vec().into())).await.expect("a response").concat();
    let (_, response) =
        kafka_wire::decode_response(header.api, 0, response[4..].to_vec().into()).expect("a response");
    let Response::UnregisterBroker(response) = response else { panic!("{response:?}") };
    response.error_code
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unregistered_node_has_no_vote_and_no_replicas() {
    let mut servers = serve_all(open_ensemble(3, |_| {}).await).await;
    assert_eq!(unregister(&servers[0], 3).await, ErrorCode::INVALID_REQUEST, "it is alive");
    let _data = servers.remove(2).stop().await;
    let follower = servers.iter().find(|server| server.node.ensemble().status().mode == Mode::Follower);
    let follower = follower.unwrap_or(&servers[0]);
    let controller = follower.node.controller().expect("a broker");
    // Until its registration is gone, the broker counts as alive.
    until(|| async { unregister(follower, 3).await == ErrorCode::NONE }).await;
    let znodes = controller.view().partition("__znodes", 0).cloned().expect("the topic");
    // The order depends on the leader, whose replica comes first.
    let copies: BTreeSet<i32> = znodes.replicas.iter().copied().collect();
    assert_eq!(copies, BTreeSet::from([1, 2]));
    for server in &servers {
        until(|| async { server.node.ensemble().status().voters == 2 }).await;
    }
    for server in servers {
        server.stop().await;
    }
}
