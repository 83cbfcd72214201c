//! Tests of brokers that start on the data of another broker ID that is gone.
use super::Cluster;
use controller::admin::HeldLogs;
use controller::layout::{self, PartitionState, TopicAssignment};
use std::collections::BTreeMap;

/// The logs of the partitions 0 of these topics.
fn held(topics: &[&str]) -> HeldLogs {
    topics.iter().map(|topic| ((*topic).to_owned(), BTreeMap::from([(0, None)]))).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_several_successors_gets_the_partitions() {
    let cluster = Cluster::start().await;
    let first = cluster.broker(0).await;
    first.create("t", &[0]).await;
    first.create("u", &[0]).await;
    let before = first.until_partition("t", |partition| partition.leader == 0).await;
    first.die().await;
    let (successor, late) = (cluster.broker(5).await, cluster.broker(6).await);
    assert_eq!(successor.controller.inherit(0, &held(&["t", "gone"])).await, Ok(1));
    let view = successor.controller.view();
    let t = view.partition("t", 0).expect("it is there");
    assert_eq!((t.replicas.as_slice(), t.leader, t.isr.as_slice()), (&[5][..], 5, &[5][..]));
    assert!(
        t.leader_epoch > before.leader_epoch,
        "who followed the former leader must not take its epoch for this one's"
    );
    assert_eq!(
        view.partition("u", 0).map(|partition| partition.replicas.clone()),
        Some(vec![0]),
        "no log is here"
    );
    late.until_partition("t", |partition| partition.leader == 5).await;
    assert_eq!(late.controller.inherit(0, &held(&["t"])).await, Ok(0));
    let state: PartitionState = cluster.json(&layout::state_path("t", 0)).await;
    assert_eq!((state.leader, state.isr), (5, vec![5]));
    let znodes = successor.until_partition("__znodes", |partition| !partition.replicas.contains(&0)).await;
    assert_eq!(znodes.replicas, [5, 6]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_successor_catches_up_first_if_others_stayed_in_sync() {
    let cluster = Cluster::start().await;
    let [first, second] = cluster.brokers().await;
    first.create("t", &[0, 1]).await;
    second.until_partition("t", |partition| partition.isr == [0, 1]).await;
    first.die().await;
    let successor = cluster.broker(5).await;
    assert_eq!(successor.controller.inherit(0, &held(&["t"])).await, Ok(1));
    let t = second.until_partition("t", |partition| partition.replicas == [5, 1]).await;
    assert_eq!((t.leader, t.isr), (1, vec![1]));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recreated_topic_and_a_live_broker_keep_their_partitions() {
    let cluster = Cluster::start().await;
    let first = cluster.broker(0).await;
    first.create("t", &[0]).await;
    let successor = cluster.candidate(5, &[("broker.session.timeout.ms", "1000")]);
    successor.controller.ready().await;
    assert_eq!(successor.controller.inherit(0, &held(&["t"])).await, Ok(0), "it lives");
    first.die().await;
    let other = BTreeMap::from([(0, Some(uuid::Uuid::from_u128(77)))]);
    assert_eq!(successor.controller.inherit(0, &HeldLogs::from([("t".to_owned(), other)])).await, Ok(0));
    let assignment: TopicAssignment = cluster.json(&layout::topic_path("t")).await;
    assert_eq!(assignment.partitions[&0], [0]);
    let known = successor.controller.view().topic("t").map(|topic| topic.id);
    let same = BTreeMap::from([(0, known)]);
    assert_eq!(successor.controller.inherit(0, &HeldLogs::from([("t".to_owned(), same)])).await, Ok(1));
    successor.until_partition("t", |partition| partition.leader == 5).await;
    cluster.stop().await;
}
