//! The cluster level: new clusters, rolling upgrades from releases that report no level, members that are down, and rollback.
use super::*;
use controller::level::{LevelRecord, VERSION};
use controller::placement::NodeState;

/// A broker of a release that reports no level. It only holds its registration.
struct Released {
    id: i32,
    epoch: i64,
    session: EmbeddedClient,
}

impl Cluster {
    /// A tree that brokers 0 to 2 of a release have used.
    async fn of_a_release() -> Cluster {
        let cluster = Cluster::start().await;
        for path in ["/brokers", layout::BROKER_IDS, layout::TOPICS] {
            cluster.create(path, "").await;
        }
        cluster.create("/brokers/topics/__znodes", r#"{"version":3,"partitions":{"0":[0,1,2]}}"#).await;
        cluster
    }

    async fn released(&self, id: i32) -> Released {
        let session = EmbeddedClient::connect(self.running.ensemble(), 18_000).await.unwrap();
        let data = r#"{"version":5,"host":"h","port":1,"jmx_port":-1,"timestamp":"0","endpoints":["PLAINTEXT://h:1"]}"#;
        let (path, mode) = (layout::broker_path(id), CreateMode::Ephemeral);
        let register = Write::Create { path, data: Some(data.into()), mode, acl: None };
        let count = Write::Set { path: layout::BROKER_IDS.to_owned(), data: None, version: -1 };
        let (zxid, _) = session.multi(vec![register, count]).await.unwrap();
        Released { id, epoch: zxid.0, session }
    }
}

impl Broker {
    /// Reports a probe and waits until it is recorded.
    async fn probe(&self, other: &Released, level: ClusterLevel) -> Arc<ClusterView> {
        self.until(|view| view.unprobed_brokers().any(|it| it == (other.id, other.epoch))).await;
        self.controller.report_probed_level(other.id, other.epoch, level);
        self.until(|view| view.unprobed_brokers().next().is_none()).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_has_the_latest_level_as_soon_as_it_is_ready() {
    let cluster = Cluster::start().await;
    let brokers = [0, 1, 2].map(|id| cluster.candidate(id, &[]));
    for broker in &brokers {
        broker.controller.ready().await;
        assert_eq!(broker.controller.view().level, ClusterLevel::LATEST);
    }
    let view = brokers[0].until(|view| view.brokers.len() == 3).await;
    let versions: Vec<String> = view.member_levels().into_values().map(|it| it.version).collect();
    assert_eq!(versions, [VERSION; 3]);
    assert_eq!(cluster.json::<LevelRecord>(layout::CLUSTER_LEVEL).await.level, ClusterLevel::LATEST);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_level_rises_only_when_the_last_member_is_upgraded() {
    let cluster = Cluster::of_a_release().await;
    let old = cluster.released(2).await;
    let (first, _second) = (cluster.broker(0).await, cluster.broker(1).await);
    let view = first.probe(&old, ClusterLevel::BASE).await;
    assert_eq!((view.level, view.features.levels().map(|it| it.1).max()), (ClusterLevel::BASE, Some(0)));
    old.session.close().await;
    let view = first.until(|view| view.brokers.keys().eq(&[0, 1])).await;
    assert_eq!(view.member_levels()[&2].level, ClusterLevel::BASE, "a member that is down still counts");
    let _third = cluster.broker(2).await;
    let view = first.until(|view| view.level == ClusterLevel::LATEST).await;
    assert_eq!(view.features, controller::features::Features::default());
    assert_eq!(cluster.json::<LevelRecord>(layout::CLUSTER_LEVEL).await.level, ClusterLevel::LATEST);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_the_second_release_keeps_level_2_while_a_member_is_down() {
    let cluster = Cluster::of_a_release().await;
    let old = cluster.released(1).await;
    let first = cluster.broker(0).await;
    assert_eq!(first.probe(&old, ClusterLevel::TRANSACTIONS).await.level, ClusterLevel::TRANSACTIONS);
    old.session.close().await;
    let second = cluster.broker(1).await;
    assert_eq!(second.controller.view().level, ClusterLevel::TRANSACTIONS);
    second.controller.unregister_broker(2, TIMEOUT_MS, |_| false).await.unwrap();
    first.until(|view| view.level == ClusterLevel::LATEST).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drained_broker_that_is_down_holds_the_level_until_it_is_unregistered() {
    let cluster = Cluster::start().await;
    for path in ["/brokers", layout::TOPICS, "/admin", layout::NODE_STATES, "/cluster"] {
        cluster.create(path, "").await;
    }
    cluster.create("/brokers/topics/__znodes", r#"{"version":3,"partitions":{"0":[0]}}"#).await;
    cluster.create(&layout::node_state_path(7), "draining").await;
    cluster.create(layout::CLUSTER_LEVEL, r#"{"version":1,"level":4}"#).await;
    let first = cluster.broker(0).await;
    for state in [NodeState::Draining, NodeState::Maintenance, NodeState::Active] {
        first.controller.set_node_state(7, state, TIMEOUT_MS).await.unwrap();
        let view = first.controller.view();
        assert_eq!((view.level, view.member_levels()[&7].level), (ClusterLevel(4), ClusterLevel(4)));
    }
    first.controller.unregister_broker(7, TIMEOUT_MS, |_| false).await.unwrap();
    first.until(|view| view.level == ClusterLevel::LATEST).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_uses_transactions_keeps_them_without_any_probe() {
    let cluster = Cluster::of_a_release().await;
    cluster.create("/brokers/topics/__transaction_state", r#"{"version":3,"partitions":{"0":[0]}}"#).await;
    let view = cluster.broker(0).await.controller.view();
    assert_eq!((view.level, view.features.transaction_version), (ClusterLevel::TRANSACTIONS, 2));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_node_that_joins_lowers_the_level_in_the_view_that_shows_it() {
    let cluster = Cluster::start().await;
    let first = cluster.broker(0).await;
    let old = cluster.released(1).await;
    assert_eq!(first.until(|view| view.brokers.contains_key(&1)).await.level, ClusterLevel::TRANSACTIONS);
    assert_eq!(first.probe(&old, ClusterLevel::BASE).await.level, ClusterLevel::BASE);
    assert_eq!(cluster.json::<LevelRecord>(layout::CLUSTER_LEVEL).await.level, ClusterLevel::BASE);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_below_the_recorded_level_does_not_register() {
    let cluster = Cluster::of_a_release().await;
    cluster.create("/cluster", "").await;
    cluster.create(layout::CLUSTER_LEVEL, r#"{"version":1,"level":99}"#).await;
    let reason = cluster.candidate(0, &[]).controller.failed().await;
    assert!(reason.contains("the cluster is at level 99"), "{reason}");
    assert!(cluster.client.get(&layout::broker_path(0)).await.unwrap().is_none());
    cluster.stop().await;
}
