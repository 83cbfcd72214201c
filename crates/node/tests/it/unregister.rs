//! Removing a node permanently, as `kafka-cluster.sh unregister` does.
use controller::layout::{self, CLUSTER_LEVEL};
use controller::level::LevelRecord;
use controller::placement::NodeState;
use ensemble::{ClusterLevel, Coordinator, EmbeddedClient, Mode, Write};
use kafka_wire::messages::UnregisterBrokerRequest;
use kafka_wire::{ErrorCode, Request, RequestHeader, Response};
use node::Settings;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use testkit::node::{Running, open_ensemble, open_ensemble_in, serve_all};
use testkit::{until, within};
use tree::CreateMode;

/// Sends UnregisterBroker to a node.
async fn unregister(server: &Running, broker_id: i32) -> ErrorCode {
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

/// The number of brokers in the assignment of the znode log.
fn assigned_brokers(server: &Running) -> usize {
    let view = server.node.controller().expect("a broker").view();
    view.partition("__znodes", 0).map_or(0, |partition| partition.replicas.len())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_voter_whose_node_state_was_deleted_holds_the_level_until_it_is_removed() {
    const OLD: ClusterLevel = ClusterLevel(4);
    let old_from = |first: i32| {
        move |settings: &mut Settings| {
            if settings.ensemble.node_id >= first {
                settings.supported_level = OLD;
            }
        }
    };
    let servers = serve_all(open_ensemble(3, old_from(1)).await).await;
    until(|| async { assigned_brokers(&servers[0]) == 3 }).await;
    let mut directories = Vec::new();
    for server in servers {
        directories.push(server.stop().await);
    }
    let mut servers = serve_all(open_ensemble_in(directories, old_from(3)).await).await;
    let _data = servers.remove(2).stop().await;
    let (server, path) = (&servers[0], layout::node_state_path(3));
    let controller = server.node.controller().expect("a broker");
    until(|| async { controller.set_node_state(3, NodeState::Draining, 1_000).await.is_ok() }).await;
    until(|| async { assigned_brokers(server) == 2 }).await;

    let client = EmbeddedClient::connect(server.node.ensemble(), 18_000).await.expect("a session");
    let record = || async {
        let (data, _) = client.get(CLUSTER_LEVEL).await.expect("a response").expect("the znode");
        layout::decode::<LevelRecord>("cluster level", CLUSTER_LEVEL, &data.expect("data")).expect("a record")
    };
    client.multi(vec![Write::Delete { path: path.clone(), version: -1 }]).await.expect("the deletion");
    until(|| async { !record().await.nodes.contains_key(&3) }).await;
    assert_eq!(record().await.level, OLD);

    // UnregisterBroker needs a known broker. It also removes the vote.
    let state = Write::Create { path, data: Some("active".into()), mode: CreateMode::Persistent, acl: None };
    client.multi(vec![state]).await.expect("the creation");
    until(|| async { unregister(server, 3).await == ErrorCode::NONE }).await;
    until(|| async { controller.view().level == ClusterLevel::LATEST }).await;
    for server in servers {
        server.stop().await;
    }
}
