//! Tests of live brokers with offline replicas, after a disk failure or a missing directory, and of permanently removed brokers.
use super::{BTreeMap, Cluster, IsrChange, IsrError, TIMEOUT_MS};
use controller::admin::AdminError;
use controller::layout::{BrokerRegistration, OfflineReplicas};
use controller::view::BrokerView;
use std::collections::BTreeSet;
use std::sync::Arc;

fn replica_of_t() -> OfflineReplicas {
    BTreeMap::from([("t".to_owned(), BTreeSet::from([0]))])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_cant_be_served_is_shown_and_not_elected() {
    let cluster = Cluster::start().await;
    let [first, second] = cluster.brokers().await;
    first.create("t", &[0, 1]).await;
    first.create("u", &[0]).await;
    first.controller.report_offline(replica_of_t());
    let state = second.until_partition("t", |partition| partition.leader == 1).await;
    assert_eq!((state.isr, state.offline), (vec![1], vec![0]));
    assert_eq!(second.controller.view().partition("u", 0).map(|partition| partition.leader), Some(0));
    let registration: BrokerRegistration = cluster.json("/brokers/ids/0").await;
    assert_eq!(registration.offline_replicas, replica_of_t());
    // The last ISR member stays in the ISR.
    second.controller.report_offline(replica_of_t());
    let state = first.until_partition("t", |partition| partition.leader == -1).await;
    assert_eq!(state.isr, [1]);
    second.controller.report_offline(OfflineReplicas::new());
    second.report(0).await;
    let state = first.until_partition("t", |partition| partition.leader == 1).await;
    assert_eq!((state.isr, state.offline), (vec![1], vec![0]));
    // A new session reports the offline replicas again.
    let before = second.controller.view().brokers[&0].epoch;
    let session = first.session.lock().take().expect("a session");
    session.close().await;
    let is_updated = |broker: &Arc<BrokerView>| broker.epoch > before && broker.is_offline("t", 0);
    second.until(|view| view.brokers.get(&0).is_some_and(is_updated)).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_may_only_remove_itself_from_the_isr_or_fence_its_fetches() {
    let cluster = Cluster::start().await;
    let [first, second, _third] = cluster.brokers().await;
    first.create("t", &[0, 1, 2]).await;
    let before = second.until_partition("t", |partition| partition.isr == [0, 1, 2]).await;
    let change = |isr: &[i32]| IsrChange {
        topic: "t".into(),
        topic_id: second.topic_id("t"),
        partition: 0,
        leader_epoch: before.leader_epoch,
        partition_epoch: before.partition_epoch,
        isr: isr.to_vec(),
        broker_epochs: BTreeMap::new(),
        settles: false,
        recovered: false,
        is_below_min_isr: false,
        deletion: None,
    };
    for isr in [&[0, 1][..], &[1], &[0], &[1, 2], &[]] {
        assert_eq!(second.controller.alter_isr(vec![change(isr)]).await, [Err(IsrError::Fenced)], "{isr:?}");
    }
    let left = second.controller.alter_isr(vec![change(&[0, 2])]).await;
    assert_eq!(left, [Ok(before.partition_epoch + 1)]);
    let state = first.until_partition("t", |partition| partition.isr == [0, 2]).await;
    assert_eq!((state.leader, state.leader_epoch), (0, before.leader_epoch), "the leader stays");
    // Outside the ISR, the same change fences the follower's fetches and any proposal that is based on them.
    let fence = IsrChange { partition_epoch: state.partition_epoch, ..change(&[0, 2]) };
    assert_eq!(second.controller.alter_isr(vec![fence.clone()]).await, [Ok(state.partition_epoch + 1)]);
    let fenced =
        first.until_partition("t", |partition| partition.partition_epoch > state.partition_epoch).await;
    assert_eq!((fenced.leader, fenced.leader_epoch, fenced.isr), (0, before.leader_epoch + 1, vec![0, 2]));
    assert_eq!(second.controller.alter_isr(vec![fence]).await, [Err(IsrError::Fenced)]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_a_broker_that_will_not_return_can_be_unregistered() {
    let cluster = Cluster::start().await;
    let [first, second, third] = cluster.brokers().await;
    first.until_partition("__znodes", |partition| partition.isr.len() == 3).await;
    for (topic, replicas) in [("shared", &[0, 2][..]), ("full", &[0, 1, 2]), ("alone", &[2])] {
        first.create(topic, replicas).await;
    }
    let code = |done: Result<(), AdminError>| done.map_err(|error| error.code());
    assert_eq!(code(first.controller.unregister_broker(7, TIMEOUT_MS, |_| false).await.map(drop)), Err(102));
    assert_eq!(
        code(first.controller.unregister_broker(2, TIMEOUT_MS, |_| false).await.map(drop)),
        Err(42),
        "it is alive"
    );
    third.die().await;
    second.until(|view| view.brokers.len() == 2).await;
    assert_eq!(second.controller.unregister_broker(2, TIMEOUT_MS, |_| false).await, Ok(vec![]));
    let znodes = first.until_partition("__znodes", |partition| partition.replicas.len() == 2).await;
    assert_eq!(znodes.isr, [0, 1], "nothing is under-replicated for its sake");
    let shared = first.until_partition("shared", |partition| partition.adding == [1]).await;
    assert_eq!((shared.target_replicas(), shared.removing), (vec![0, 1], vec![2]));
    for (topic, replicas) in [("full", &[0, 1, 2][..]), ("alone", &[2])] {
        let left = first.until_partition(topic, |_| true).await;
        assert_eq!(left.replicas, replicas, "{topic}: there is no other broker, or no other copy");
    }
    let _third = cluster.broker(2).await;
    first.until_partition("__znodes", |partition| partition.isr.len() == 3).await;
    cluster.stop().await;
}
