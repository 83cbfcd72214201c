//! Tests of the check for deleted topics, at a broker whose view lags behind its tree.
use super::{Cluster, TIMEOUT_MS};
use controller::RequestKind;
use controller::layout::{self, PartitionState, TopicAssignment};
use ensemble::{Coordinator, Write};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread")]
async fn a_recreated_znode_hides_offsets_only_if_it_has_another_topic_id() {
    let cluster = Cluster::start().await;
    let (held, lagging) = cluster.held_controller().await;
    let _other = cluster.broker(1).await;
    lagging.until(|view| view.brokers.len() == 2).await;
    lagging.create("t", &[1]).await;
    let topic = lagging.controller.view().topic("t").expect("the topic").clone();
    let (path, state_path) = (layout::topic_path("t"), layout::state_path("t", 0));
    let same: TopicAssignment = cluster.json(&path).await;
    let other = TopicAssignment::new(uuid::Uuid::from_u128(99), same.partitions.clone());
    let state: PartitionState = cluster.json(&state_path).await;
    let set = |path: &str, data| Write::Set { path: path.to_owned(), data: Some(data), version: -1 };
    // Whether a read and a write treat the topic as deleted.
    let check = async || {
        let begin = |kind| lagging.controller.check_topics(kind, [(&topic.name, topic.id)]);
        let (read, write) = (begin(RequestKind::Read), begin(RequestKind::Write));
        (!read.deleted().await.is_empty(), !write.deleted().await.is_empty())
    };

    let (release, released) = std::sync::mpsc::channel();
    *held.slow_read.lock() = Some(released);
    cluster.client.multi(vec![set(&state_path, layout::encode(&state))]).await.unwrap();
    tokio::time::timeout(Duration::from_millis(TIMEOUT_MS), held.reached.notified()).await.unwrap();
    assert_eq!(check().await, (false, false));

    let paths = [state_path, format!("{path}/partitions/0"), format!("{path}/partitions"), path.clone()];
    cluster.client.multi(paths.map(|path| Write::Delete { path, version: -1 }).into()).await.unwrap();
    assert_eq!(check().await, (true, true));
    cluster.create(&path, "unparsable").await;
    assert_eq!(check().await, (false, false));
    for (assignment, expected) in [(same, (false, true)), (other, (true, true))] {
        cluster.client.multi(vec![set(&path, layout::encode(&assignment))]).await.unwrap();
        assert_eq!(check().await, expected);
    }
    drop(release);
    cluster.stop().await;
}
