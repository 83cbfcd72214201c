//! A fail-back of a cluster that has lost a segment in the middle of a log.
use crate::forwarding::{alter, end_offset, zoolog_options};
use crate::groups::{commit, coordinate};
use crate::linked_offsets::fail_over;
use crate::tiering::{Bucket, TIERED, offload, partition, remote, segments, take_over};
use broker::{Cursor, RequiredRole};
use controller::layout;
use controller::link::{LinkRequest, LinkStatus, StartOptions};
use kafka_wire::messages::OffsetFetchRequest;
use kafka_wire::messages::offset_fetch::OffsetFetchRequestTopic;
use kafka_wire::{ErrorCode, Uuid};
use std::fs;
use testkit::kafka::{Node, call};
use testkit::{until, wait_until};

const SETTINGS: &[(&str, &str)] =
    &[("offsets.topic.num.partitions", "1"), ("transaction.state.log.num.partitions", "1")];
const NOT_TIERED: &[(&str, &str)] = &[("retention.ms", "-1")];
/// The end offset of the topic `t`, which has four segments of two records each.
const END: i64 = 8;

/// A node with both coordinators and the empty topic `t`.
async fn new_source(settings: &[(&str, &str)], topic_settings: &[(&str, &str)]) -> Node {
    let node = Node::with(settings).await;
    node.client().await.create_topic_with("t", 1, topic_settings).await;
    node.coordinators.groups().find("").await.expect("a coordinator");
    node.coordinators.transactions().find("").await.expect("a coordinator");
    node
}

/// Waits until the node's link reports no lag for `t`.
async fn wait_for_no_lag(node: &Node) {
    until(|| async {
        let json = alter(node, LinkRequest::Status).await.unwrap();
        let status: LinkStatus = layout::decode("status", "", json.as_bytes()).unwrap();
        status.partitions.iter().any(|it| it.topic == "t" && it.lag_records == Some(0))
    })
    .await;
}

async fn new_standby(settings: &[(&str, &str)], source: &Node) -> Node {
    let node = Node::with(settings).await;
    alter(&node, LinkRequest::Start(zoolog_options(source))).await.unwrap();
    wait_for_no_lag(&node).await;
    node
}

/// A former source and the standby that has taken over. Both have the same segments.
async fn failed_over(settings: [&[(&str, &str)]; 2], topic_settings: &[(&str, &str)]) -> (Node, Node) {
    let old = new_source(settings[0], topic_settings).await;
    let new = new_standby(settings[1], &old).await;
    while end_offset(&old, "t") < END {
        segments(&old, 1).await;
        wait_until(|| end_offset(&new, "t") == end_offset(&old, "t")).await;
        partition(&new).log().roll().unwrap();
    }
    fail_over(&new).await;
    (old, new)
}

/// Restarts the node without the segment that has offsets 2 and 3.
async fn lose_segment(node: Node, settings: &[(&str, &str)], is_given_up: bool) -> Node {
    let directory = partition(&node).log().dir().to_owned();
    let running = node.reopen_after(settings, |_| {
        for entry in fs::read_dir(&directory).unwrap().map(Result::unwrap) {
            let name = entry.file_name().into_string().unwrap();
            if name.starts_with("00000000000000000002.")
                || (is_given_up && name.starts_with(".zoolog_extent_"))
            {
                fs::remove_file(entry.path()).unwrap();
            }
        }
    });
    let node = running.await.serve().await;
    wait_until(|| node.broker.partitions().get("t", 0).is_some_and(|it| it.check_leader(-1).is_ok())).await;
    assert_eq!(partition(&node).log().corrupt_offset(), (!is_given_up).then_some(2));
    node
}

/// Moves all records to the bucket, deletes the `.log` of one segment, and gives it up.
async fn lose_object(node: &Node, bucket: &Bucket, index: usize) {
    let log = offload(node).await;
    let id = log.segments[index].id;
    fs::remove_file(bucket.path(&log.partition.log_key(id))).unwrap();
    assert!(take_over(node, false, true).await.applied);
    wait_until(|| remote(node).is_some_and(|it| !it.contains(id) && it.gaps().next().is_none())).await;
}

/// Returns the offsets that the old cluster has when its status first shows no lag.
async fn fail_back(old: &Node, new: &Node) -> Vec<i64> {
    let start = StartOptions {
        failback: true,
        accept_data_loss: true,
        local_groups: Some("local".to_owned()),
        ..zoolog_options(new)
    };
    alter(old, LinkRequest::Start(start)).await.unwrap();
    wait_for_no_lag(old).await;
    wait_until(|| end_offset(old, "t") == END).await;
    let (copy, mut offsets) = (partition(old), Vec::new());
    let mut cursor = Cursor::new(&copy, 0..END, RequiredRole::Leader(-1), old.broker.world().workers);
    while let Some(read) = cursor.read(1 << 20).await.unwrap() {
        offsets.extend(read.batches.iter().map(|it| it.header().base_offset));
    }
    offsets
}

/// The first offset of each batch that was set aside.
fn set_aside_offsets(node: &Node) -> Vec<i64> {
    let files = partition(node).log().set_aside_files().unwrap();
    let batches = files.iter().flat_map(|it| log::CheckedBatches::new(fs::read(&it.path).unwrap().into()));
    batches.map(|it| it.unwrap().header().base_offset).collect()
}

async fn commit_end(node: &Node) {
    let mut client = node.client().await;
    coordinate(&mut client, "local").await;
    let response = call!(client, OffsetCommit 8, commit("local", "t", Uuid::nil(), &[(0, END)], ""));
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::NONE);
}

async fn wait_for_local_offset(node: &Node, offset: i64) {
    until(|| async {
        let topics = vec![OffsetFetchRequestTopic { name: "t".into(), partition_indexes: vec![0] }];
        let request =
            OffsetFetchRequest { group_id: "local".into(), topics: Some(topics), ..Default::default() };
        let response = call!(node.client().await, OffsetFetch 7, request);
        response.topics.iter().flat_map(|it| &it.partitions).any(|it| it.committed_offset == offset)
    })
    .await;
}

#[tokio::test]
async fn a_log_without_a_segment_is_copied_again_and_its_local_groups_are_rewound() {
    for is_given_up in [false, true] {
        let (old, new) = failed_over([SETTINGS; 2], NOT_TIERED).await;
        let old = lose_segment(old, SETTINGS, is_given_up).await;
        commit_end(&old).await;
        assert_eq!(fail_back(&old, &new).await, Vec::from_iter(0..END));
        assert!(set_aside_offsets(&old).contains(&4));
        wait_for_local_offset(&old, 0).await;
        tokio::join!(old.stop(), new.stop());
    }
}

#[tokio::test]
async fn a_log_is_copied_again_only_once_if_the_source_has_the_same_gap() {
    let old = new_source(SETTINGS, NOT_TIERED).await;
    segments(&old, 4).await;
    let old = lose_segment(old, SETTINGS, true).await;
    let new = new_standby(SETTINGS, &old).await;
    fail_over(&new).await;
    commit_end(&old).await;
    assert_eq!(fail_back(&old, &new).await, [0, 1, 4, 5, 6, 7]);
    wait_for_local_offset(&old, 0).await;
    tokio::join!(old.stop(), new.stop());
}

#[tokio::test]
async fn a_tiered_log_is_copied_again_after_its_uploaded_records_are_set_aside() {
    let buckets = [Bucket::new(), Bucket::new()];
    let settings =
        buckets.each_ref().map(|it| [it.settings(), vec![("offsets.topic.num.partitions", "1")]].concat());
    let (old, new) = failed_over([settings[0].as_slice(), settings[1].as_slice()], TIERED).await;
    lose_object(&old, &buckets[0], 1).await;
    lose_object(&new, &buckets[1], 2).await;
    assert_eq!(fail_back(&old, &new).await, [0, 1, 2, 3, 6, 7]);
    assert!(set_aside_offsets(&old).contains(&4));
    tokio::join!(old.stop(), new.stop());
}
