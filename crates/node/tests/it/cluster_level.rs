//! The cluster level: upgrades, rollbacks, and nodes that are too old for their cluster. An old node here is today's code with a lower
//! level; `compat/released` runs the released binaries.
use crate::unregister::unregister;
use controller::layout::CLUSTER_LEVEL;
use kafka_wire::messages::VoteRequest;
use kafka_wire::messages::vote::{VoteRequestPartitionData, VoteRequestTopicData};
use kafka_wire::{ErrorCode, Response};
use node::{ClusterLevel, Settings};
use tempfile::TempDir;
use testkit::node::{Running, bind_ensemble, new_temp_dir, open_ensemble_in, serve_all, start, start_in};
use testkit::{until, wait_until};

const NEW: ClusterLevel = ClusterLevel::CURRENT;
const OLD: ClusterLevel = ClusterLevel::PREVIOUS;
const OLDER: ClusterLevel = ClusterLevel(OLD.0 - 1);

fn supporting(levels: [ClusterLevel; 3]) -> impl Fn(&mut Settings) {
    move |settings| settings.supported_level = levels[settings.ensemble.node_id as usize - 1]
}

fn empty() -> Vec<TempDir> {
    (0..3).map(|_| new_temp_dir()).collect()
}

async fn stop_all(servers: Vec<Running>) -> Vec<TempDir> {
    let mut directories = Vec::new();
    for server in servers {
        directories.push(server.stop().await);
    }
    directories
}

/// The level of the ensemble, of the broker's view, and in `/cluster/level`.
fn levels(server: &Running) -> [Option<ClusterLevel>; 3] {
    let ensemble = server.node.ensemble();
    let copy = ensemble.read(|view| ClusterLevel::decode_copy(view.tree().get(CLUSTER_LEVEL)?.data()?));
    [Some(ensemble.cluster_level()), server.node.controller().map(|it| it.view().level), copy]
}

async fn until_level(servers: &[Running], level: ClusterLevel) {
    wait_until(|| servers.iter().all(|server| levels(server) == [Some(level); 3])).await;
}

/// Waits until the leader has recorded these members.
async fn until_recorded(server: &Running, nodes: serde_json::Value) {
    let read = |tree: &tree::Tree| {
        serde_json::from_slice::<serde_json::Value>(tree.get(ensemble::LEVELS_ZNODE)?.data()?).ok()
    };
    wait_until(|| {
        server.node.ensemble().read(|view| read(view.tree())).is_some_and(|it| it["nodes"] == nodes)
    })
    .await;
}

async fn until_refused(server: &Running, expected: &str) {
    wait_until(|| server.node.ensemble().refusal_of_peer().is_some_and(|it| it.contains(expected))).await;
}

/// The top-level error for a pre-vote without a level, as the previous release sends it.
async fn untagged_vote(server: &Running) -> ErrorCode {
    let partition = VoteRequestPartitionData { replica_id: 3, pre_vote: true, ..Default::default() };
    let topics = vec![VoteRequestTopicData { topic_name: "__znodes".into(), partitions: vec![partition] }];
    let request = VoteRequest { voter_id: 1, topics, ..Default::default() };
    let Response::Vote(response) = server.node.ensemble().serve_peer(request.into(), 2).await else {
        panic!("a vote")
    };
    response.error_code
}

#[tokio::test(flavor = "multi_thread")]
async fn the_level_rises_with_the_last_node_and_ends_the_rollback() {
    let mut directories = empty();
    for supported in [[OLD; 3], [NEW, NEW, OLD], [OLD, NEW, OLD]] {
        let servers = serve_all(open_ensemble_in(directories, supporting(supported)).await).await;
        until_recorded(
            &servers[0],
            serde_json::json!({ "1": supported[0], "2": supported[1], "3": supported[2] }),
        )
        .await;
        until_level(&servers, OLD).await;
        assert_eq!(untagged_vote(&servers[0]).await, ErrorCode::NONE);
        directories = stop_all(servers).await;
    }
    let servers = serve_all(open_ensemble_in(directories, |_| {}).await).await;
    until_level(&servers, NEW).await;
    assert_eq!(untagged_vote(&servers[0]).await, ErrorCode::UNSUPPORTED_VERSION);

    // Without a quorum, only the log shows the level.
    let mut bound = bind_ensemble(stop_all(servers).await, supporting([NEW, NEW, OLD])).await;
    let alone = bound.remove(0).open().await;
    assert_eq!(untagged_vote(&alone).await, ErrorCode::UNSUPPORTED_VERSION);
    let old = bound.remove(1).open().await;
    until_refused(&alone, "node 3 ").await;
    assert!(!old.node.ensemble().is_serving() && !alone.node.ensemble().is_serving());
    old.stop().await;
    alone.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_broker_that_is_down_holds_the_level_until_it_is_removed() {
    let servers = serve_all(open_ensemble_in(empty(), supporting([OLD; 3])).await).await;
    let directories = stop_all(servers).await;
    let mut servers = serve_all(open_ensemble_in(directories, supporting([NEW, NEW, OLD])).await).await;
    until_recorded(&servers[0], serde_json::json!({ "1": NEW, "2": NEW, "3": OLD })).await;
    let _data = servers.remove(2).stop().await;
    wait_until(|| !servers[0].node.controller().expect("a broker").view().brokers.contains_key(&3)).await;
    until_level(&servers, OLD).await;
    until(|| async { unregister(&servers[0], 3).await == ErrorCode::NONE }).await;
    until_level(&servers, NEW).await;
    stop_all(servers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn at_an_older_level_one_new_node_waits_and_two_continue_without_the_third() {
    let servers = open_ensemble_in(empty(), supporting([OLDER; 3])).await;
    wait_until(|| servers.iter().all(|it| it.node.ensemble().cluster_level() == OLDER)).await;

    let servers = open_ensemble_in(stop_all(servers).await, supporting([NEW, OLDER, OLDER])).await;
    wait_until(|| servers[1..].iter().all(|it| it.node.ensemble().is_serving())).await;
    until_refused(&servers[0], &format!("at cluster level {OLDER}. Either stop all nodes")).await;
    assert!(!servers[0].node.ensemble().is_serving());
    assert_eq!(servers[1].node.ensemble().cluster_level(), OLDER);

    let mut servers = open_ensemble_in(stop_all(servers).await, supporting([NEW, NEW, OLDER])).await;
    let old = servers.remove(2);
    let servers = serve_all(servers).await;
    until_level(&servers, NEW).await;
    wait_until(|| {
        servers.iter().any(|it| it.node.ensemble().refusal_of_peer().is_some_and(|it| it.contains("node 3 ")))
    })
    .await;
    assert!(!old.node.ensemble().is_serving());
    old.stop().await;
    stop_all(servers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_node_raises_the_level_at_its_first_start() {
    let server = start(|settings| settings.supported_level = OLD).await;
    assert_eq!(levels(&server), [Some(OLD); 3]);
    let id = server.node.ensemble().config().node_id;
    let servers = vec![start_in(server.stop().await, id, |_| {}).await];
    until_level(&servers, NEW).await;
    stop_all(servers).await;
}
