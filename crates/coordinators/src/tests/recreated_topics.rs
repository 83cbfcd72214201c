//! Tests that a committed offset applies only to the topic in which it was committed.
use super::groups::{commit_request, offset_fetch};
use super::{Node, Setup, loaded};
use controller::link::{LinkView, MovedOffset};
use controller::view::PartitionView;
use kafka_wire::ErrorCode;
use std::collections::BTreeMap;
use uuid::Uuid;

async fn start(setup: &Setup) -> Node {
    let node = Node::start(setup).await;
    node.groups().find("g").await.expect("it is created");
    loaded(&node).await;
    node
}

fn setup(topics: &[&str]) -> Setup {
    let setup = Setup::new(&[("offsets.topic.num.partitions", "1")]);
    for topic in topics {
        // The replica is on another broker, so only the offsets show that the topic was recreated.
        setup.cluster.put_led(topic, vec![PartitionView::unelected(vec![9])], &[]);
    }
    setup
}

fn id_of(node: &Node, topic: &str) -> Uuid {
    node.broker.applied().borrow().topic(topic).expect("it was created").id
}

async fn commit(node: &Node, topic: &str, topic_id: Uuid) {
    let mut request = commit_request("", -1, &[(topic, 0, 7)]);
    request.offsets[0].topic_id = topic_id;
    assert_eq!(node.groups().commit(request).await, [ErrorCode::NONE]);
}

async fn topics_with_offsets(node: &Node) -> Vec<String> {
    let fetched = node.groups().fetch_offsets(offset_fetch(None)).await.expect("loaded");
    fetched.iter().map(|it| it.topic.to_string()).collect()
}

#[tokio::test(start_paused = true)]
async fn offsets_of_a_topic_recreated_without_a_coordinator_are_removed_on_load() {
    let setup = setup(&["kept", "recreated", "unidentified"]);
    let node = start(&setup).await;
    commit(&node, "kept", id_of(&node, "kept")).await;
    commit(&node, "recreated", id_of(&node, "recreated")).await;
    commit(&node, "unidentified", Uuid::nil()).await;
    node.broker.shutdown().await;
    drop(node);
    setup.cluster.recreate("recreated", 1);
    setup.cluster.recreate("unidentified", 1);
    let node = start(&setup).await;
    assert_eq!(topics_with_offsets(&node).await, ["kept", "unidentified"]);
    let offsets = node.broker.partition_for_test(super::OFFSETS_TOPIC, 0);
    assert_eq!(offsets.log().log_end_offset(), 4, "three commits and a tombstone");
}

#[tokio::test(start_paused = true)]
async fn an_offset_of_a_replaced_topic_is_not_returned_before_its_tombstone() {
    let setup = setup(&["t"]);
    let node = start(&setup).await;
    commit(&node, "t", Uuid::from_u128(1)).await;
    let fetched = node.groups().fetch_offsets(offset_fetch(Some(&[("t", 0)]))).await;
    assert_eq!(fetched.expect("loaded")[0].offset, -1);
    assert!(node.groups().list_with_offsets().expect("loaded")[0].1.is_empty());
    commit(&node, "t", id_of(&node, "t")).await;
    node.groups().expire_now();
    assert_eq!(topics_with_offsets(&node).await, ["t"]);
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_precedes_the_removal_of_its_predecessors_offsets_is_kept() {
    let setup = setup(&["early", "old"]);
    let node = start(&setup).await;
    commit(&node, "early", id_of(&node, "early")).await;
    commit(&node, "old", Uuid::nil()).await;
    node.groups().topics_gone(&["early".into(), "old".into()]);
    assert_eq!(topics_with_offsets(&node).await, ["early"]);
}

#[tokio::test(start_paused = true)]
async fn a_move_of_local_groups_omits_the_offsets_of_deleted_and_recreated_topics() {
    let setup = setup(&["kept", "recreated", "unidentified"]);
    let node = start(&setup).await;
    let moved = |topic: &str, topic_id: Option<Uuid>| MovedOffset {
        topic: topic.to_owned(),
        topic_id: topic_id.map(log::id::format_id),
        partition: 0,
        offset: 7,
        leader_epoch: -1,
        metadata: String::new(),
    };
    let offsets = vec![
        moved("deleted", None),
        moved("kept", Some(id_of(&node, "kept"))),
        moved("recreated", Some(Uuid::from_u128(1))),
        moved("unidentified", None),
    ];
    let groups = BTreeMap::from([("g".to_owned(), offsets)]);
    assert_eq!(node.groups().import_local(groups).await.expect("loaded"), ["g"]);
    assert_eq!(topics_with_offsets(&node).await, ["kept", "unidentified"]);
}

#[tokio::test(start_paused = true)]
async fn a_move_includes_local_groups_without_offsets_until_they_are_deleted() {
    let setup = setup(&["t"]);
    let node = start(&setup).await;
    let mut link = LinkView::default();
    link.record.local_groups = Some("g".to_owned());
    link.local_group_pattern = controller::link::group_pattern(&link.record).expect("it is valid");
    commit(&node, "t", id_of(&node, "t")).await;
    let empty = BTreeMap::from([("g".to_owned(), Vec::new())]);
    assert_eq!(node.groups().import_local(empty.clone()).await.expect("loaded"), ["g"]);
    assert!(topics_with_offsets(&node).await.is_empty());
    assert_eq!(node.groups().export_local(&link).await.expect("readable").groups, empty);
    assert_eq!(node.groups().delete(&["g".into()]).await, [ErrorCode::NONE]);
    assert!(node.groups().export_local(&link).await.expect("readable").groups.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_commit_is_accepted_if_it_fits_a_batch_only_without_identities() {
    let setup = setup(&["t"]);
    let node = start(&setup).await;
    let limited = [("cleanup.policy", "compact"), ("max.message.bytes", "1000")];
    setup.cluster.put(super::OFFSETS_TOPIC, 1, &limited);
    node.settle().await;
    loaded(&node).await;
    let offsets: Vec<_> = (0..16).map(|partition| ("t", partition, 7)).collect();
    let mut request = commit_request("", -1, &offsets);
    request.offsets.iter_mut().for_each(|it| it.topic_id = id_of(&node, "t"));
    assert_eq!(node.groups().commit(request).await, [ErrorCode::NONE; 16]);
}
