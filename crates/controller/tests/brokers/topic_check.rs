//! Tests of the check for deleted topics, and of the delay before a name is reused.
use super::{Cluster, TIMEOUT_MS};
use controller::RequestKind;
use controller::layout::{self, PartitionState, TopicAssignment};
use ensemble::{Coordinator, Write};
use std::pin::pin;
use std::task::{Context, Poll, Waker};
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

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_a_check_reads_the_local_tree() {
    let cluster = Cluster::start().await;
    let (held, isolated) = cluster.held_controller().await;
    let _other = cluster.broker(1).await;
    isolated.until(|view| view.brokers.len() == 2).await;
    isolated.create("t", &[1]).await;
    let topic = isolated.controller.view().topic("t").expect("the topic").clone();
    let check = || isolated.controller.check_topics(RequestKind::Write, [(&topic.name, topic.id)]).deleted();

    *held.hangs_syncs.lock() = true;
    assert!(check().await.is_empty());
    base::marks::assert_reached("controller.topic_check_without_quorum");
    isolated.controller.delete_topic("t", None, TIMEOUT_MS).await.unwrap();
    // A later check does not wait for the sync.
    assert_eq!(poll_once(check()), Poll::Ready(vec![0]));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_is_reused_only_after_the_syncs_from_before_its_deletion_have_expired() {
    let cluster = Cluster::start().await;
    let (held, broker) = cluster.held_controller().await;
    let _other = cluster.broker(1).await;
    broker.until(|view| view.brokers.len() == 2).await;
    broker.create("t", &[1]).await;
    let topic = broker.controller.view().topic("t").expect("the topic").clone();
    let check = |kind| broker.controller.check_topics(kind, [(&topic.name, topic.id)]).deleted();
    assert!(check(RequestKind::Read).await.is_empty());

    // The last successful sync is that of the first check.
    *held.hangs_syncs.lock() = true;
    broker.controller.delete_topic("t", None, TIMEOUT_MS).await.unwrap();
    broker.until(|view| !view.deleting.contains("t")).await;
    broker.create("t", &[1]).await;
    // The view has the successor, so a check can only be waiting for a new sync.
    assert_eq!(poll_once(check(RequestKind::Write)), Poll::Pending);
    cluster.stop().await;
}

fn poll_once<T>(future: impl Future<Output = T>) -> Poll<T> {
    pin!(future).poll(&mut Context::from_waker(Waker::noop()))
}
