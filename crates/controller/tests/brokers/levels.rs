//! The cluster level of a new cluster, and a broker that is too old for its cluster.
use super::*;
use controller::level::VERSION;

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_has_the_latest_level_as_soon_as_it_is_ready() {
    let cluster = Cluster::start().await;
    let brokers = [0, 1, 2].map(|id| cluster.candidate(id, &[]));
    for broker in &brokers {
        broker.controller.ready().await;
        assert_eq!(broker.controller.view().level, ClusterLevel::CURRENT);
    }
    let view = brokers[0].until(|view| view.brokers.len() == 3).await;
    let versions: Vec<String> = view.member_levels().into_values().map(|it| it.version).collect();
    assert_eq!(versions, [VERSION; 3]);
    let (data, _) = cluster.client.get(layout::CLUSTER_LEVEL).await.unwrap().unwrap();
    assert_eq!(ClusterLevel::decode_copy(&data.unwrap()), Some(ClusterLevel::CURRENT));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_below_the_recorded_level_does_not_register() {
    let cluster = Cluster::start().await;
    cluster.create("/cluster", "").await;
    cluster.create(layout::CLUSTER_LEVEL, r#"{"version":1,"level":99}"#).await;
    let reason = cluster.candidate(0, &[]).controller.failed().await;
    assert!(reason.contains("the cluster is at level 99"), "{reason}");
    assert!(cluster.client.get(&layout::broker_path(0)).await.unwrap().is_none());
    cluster.stop().await;
}
