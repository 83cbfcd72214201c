//! Requests under `/admin` that change while a node acts on an outdated view.
use super::{Broker, Cluster, Held, TIMEOUT_MS};
use controller::admin::{AdminError, NewTopic};
use controller::layout::{self, PREFERRED_ELECTION, REASSIGN_PARTITIONS};
use ensemble::{Coordinator, Write};
use std::time::Duration;
use tokio::sync::oneshot;

/// A reassignment request for partition 0. It is also valid as an election request.
fn request(topic: &str, replica: i32) -> String {
    format!(r#"{{"version":1,"partitions":[{{"topic":"{topic}","partition":0,"replicas":[{replica}]}}]}}"#)
}

/// Delays the next write to a path with this prefix until the result is dropped.
pub(super) fn delay_write(held: &Held, prefix: &'static str) -> oneshot::Sender<()> {
    let (release, released) = oneshot::channel();
    *held.slow_write.lock() = Some((prefix, released));
    release
}

pub(super) async fn until_delayed(held: &Held) {
    let reached = tokio::time::timeout(Duration::from_millis(TIMEOUT_MS), held.reached.notified());
    reached.await.expect("the broker makes the delayed call");
}

async fn delete(cluster: &Cluster, path: &str) {
    cluster.client.multi(vec![Write::Delete { path: path.to_owned(), version: -1 }]).await.unwrap();
}

/// The controller, and broker 0, whose view has the topic `t` and does not advance until the sender is dropped.
async fn controller_and_lagging_broker(cluster: &Cluster) -> (Broker, Broker, std::sync::mpsc::Sender<()>) {
    let controller = cluster.broker(1).await;
    let (held, lagging) = cluster.held_controller().await;
    controller.until(|view| view.brokers.len() == 2).await;
    lagging.create("t", &[1]).await;
    let (release, released) = std::sync::mpsc::channel();
    *held.slow_read.lock() = Some(released);
    controller.create("u", &[1]).await;
    until_delayed(&held).await;
    (controller, lagging, release)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reassignment_is_not_started_after_its_request_was_replaced() {
    let cluster = Cluster::start().await;
    let (held, controller) = cluster.held_controller().await;
    let _second = cluster.broker(1).await;
    controller.until(|view| view.brokers.len() == 2).await;
    controller.create("t", &[0]).await;
    let release = delay_write(&held, "/brokers/topics/t");
    cluster.create(REASSIGN_PARTITIONS, &request("t", 1)).await;
    until_delayed(&held).await;
    // The new znode has the same version as the deleted one.
    delete(&cluster, REASSIGN_PARTITIONS).await;
    cluster.create(REASSIGN_PARTITIONS, &request("unknown", 1)).await;
    drop(release);
    let view = controller.until(|view| view.reassignment_request.is_none()).await;
    assert_eq!(view.partition("t", 0).unwrap().replicas, [0]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_removal_of_a_finished_request_does_not_delete_its_successor() {
    for path in [REASSIGN_PARTITIONS, PREFERRED_ELECTION] {
        let cluster = Cluster::start().await;
        let (held, _controller) = cluster.held_controller().await;
        let first_removal = delay_write(&held, path);
        cluster.create(path, &request("unknown", 0)).await;
        until_delayed(&held).await;
        delete(&cluster, path).await;
        cluster.create(path, &request("other", 0)).await;
        let second_removal = delay_write(&held, path);
        drop(first_removal);
        until_delayed(&held).await;
        assert!(cluster.client.get(path).await.unwrap().is_some(), "{path}");
        drop(second_removal);
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_part_of_a_topic_is_deleted_after_the_request_was_withdrawn() {
    let cluster = Cluster::start().await;
    let (held, broker) = cluster.held_controller().await;
    // Its deletion needs two transactions.
    let topic = NewTopic { name: "t".into(), partitions: 300, replication_factor: 1, ..NewTopic::default() };
    broker.controller.create_topic(&topic, false, TIMEOUT_MS).await.unwrap();
    let release = delay_write(&held, "/brokers/topics/t");
    cluster.create(&layout::delete_topic_path("t"), "").await;
    until_delayed(&held).await;
    delete(&cluster, &layout::delete_topic_path("t")).await;
    drop(release);
    // The controller elects this topic's leader after it has attempted the deletion.
    broker.create("u", &[0]).await;
    let view = broker.controller.view();
    let partitions = &view.topic("t").unwrap().partitions;
    assert!(
        partitions.iter().all(|it| (it.leader_epoch, it.partition_epoch) == (0, 0)),
        "a state was deleted"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancellation_removes_a_request_that_the_view_does_not_show_yet() {
    let cluster = Cluster::start().await;
    let (controller, lagging, release) = controller_and_lagging_broker(&cluster).await;
    cluster.create(REASSIGN_PARTITIONS, &request("t", 0)).await;
    controller.until_partition("t", |partition| partition.is_reassigning()).await;
    assert_eq!(lagging.reassign("t", None).await, Ok(()));
    assert!(cluster.client.get(REASSIGN_PARTITIONS).await.unwrap().is_none());
    drop(release);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_by_id_does_not_delete_a_successor_that_the_view_does_not_show_yet() {
    let cluster = Cluster::start().await;
    let (controller, lagging, release) = controller_and_lagging_broker(&cluster).await;
    let id = lagging.controller.view().topic("t").unwrap().id;
    controller.controller.delete_topic("t", None, TIMEOUT_MS).await.unwrap();
    controller.create("t", &[1]).await;
    let deleted = lagging.controller.delete_topic("t", Some(id), TIMEOUT_MS).await;
    assert_eq!(deleted, Err(AdminError::UnknownTopicId(id)));
    drop(release);
    cluster.stop().await;
}
