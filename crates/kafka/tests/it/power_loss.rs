//! Partitions and the coordinators' topics that have kept different parts of their logs, as after a power loss.
use crate::cluster::Cluster;
use crate::share::GROUP;
use crate::transactions::{Writer, aborted_below, committed, find, stable_offset, with_retries};
use broker::{DeleteRecords, TopicKey};
use kafka_wire::ErrorCode;
use kafka_wire::messages::create_acls::AclCreation;
use kafka_wire::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_wire::messages::{
    CreateAclsRequest, ListTransactionsRequest, OffsetCommitRequest, OffsetFetchRequest,
};
use std::fs;
use std::path::Path;
use testkit::kafka::{Client, Node, batch, call};
use testkit::wait_until;

const INTERVAL: &str = "transaction.abort.timed.out.transaction.cleanup.interval.ms";
const SETTINGS: &[(&str, &str)] =
    &[("transaction.state.log.num.partitions", "1"), ("offsets.topic.num.partitions", "1"), (INTERVAL, "20")];
const STATE: &str = "__transaction_state-0";
/// Longer than any test, so that no coordinator aborts anything by itself.
const TIMEOUT_MS: i32 = 600_000;

/// Restarts a node whose partitions (directory name, offset) have lost their records from that offset on.
pub(crate) async fn lose_power(node: Node, settings: &[(&str, &str)], losses: &[(&str, i64)]) -> Node {
    lose_power_after(node, settings, losses, |_| {}).await
}

/// The same, with another change of the data directory.
async fn lose_power_after(
    node: Node,
    settings: &[(&str, &str)],
    losses: &[(&str, i64)],
    change: fn(&Path),
) -> Node {
    let damage = |data: &Path| {
        change(data);
        // These files record that the clean shutdown flushed everything.
        for name in [".kafka_cleanshutdown", "recovery-point-offset-checkpoint"] {
            fs::remove_file(data.join(name)).expect("a clean stop writes it");
        }
        for (partition, from) in losses {
            let segment = data.join(partition).join("00000000000000000000.log");
            let bytes = fs::read(&segment).expect("the partition has one segment");
            let batches = log::Batch::iter(bytes.clone().into()).map_while(Result::ok);
            let kept: usize = batches.filter(|it| it.header().base_offset < *from).map(|it| it.size()).sum();
            assert!(kept < bytes.len(), "{partition} has nothing to lose");
            fs::write(segment, &bytes[..kept]).expect("it is written");
        }
    };
    node.reopen_after(settings, damage).await.serve().await
}

pub(crate) fn state_end(node: &Node) -> i64 {
    node.broker.offsets(&TopicKey::Name("__transaction_state".into()), 0).expect("it is here").0
}

/// A node with the topic `t`, in which the producer `tx` has committed one record. `__transaction_state` has four records.
async fn after_one_commit(settings: &[(&str, &str)], is_v2: bool) -> (Node, Client, Writer) {
    let node = Node::with(settings).await;
    let mut client = node.client().await;
    client.create_topic("t", 1).await;
    find(&mut client, 0, GROUP).await;
    let mut writer = Writer::new(node.client().await, "tx", is_v2, TIMEOUT_MS).await;
    writer.write(&mut client, "t").await;
    assert_eq!(writer.end(true).await, ErrorCode::NONE);
    wait_until(|| state_end(&node) == 4).await;
    (node, client, writer)
}

#[tokio::test]
async fn a_forgotten_transaction_is_aborted_with_its_offsets_and_its_producer_cannot_commit() {
    // The coordinator keeps everything before the transaction, only the producer id, or nothing.
    for (is_v2, kept) in [(false, 4), (true, 4), (true, 1), (false, 0)] {
        let (node, mut client, mut writer) = after_one_commit(SETTINGS, is_v2).await;
        writer.write(&mut client, "t").await;
        assert_eq!(writer.stage_offset(&mut client, 7).await, ErrorCode::NONE);
        let node = lose_power(node, SETTINGS, &[(STATE, kept)]).await;
        let mut client = node.client().await;
        assert_eq!(aborted_below(&mut client, 4).await, [2], "{is_v2} {kept}");
        assert_eq!(stable_offset(&mut client).await, -1);
        wait_until(|| node.coordinators.transactions().hanging_ended() == (2, 0)).await;

        let mut writer = writer.reconnected(node.client().await);
        assert_eq!(writer.send(&mut client, "t").await.0, ErrorCode::INVALID_PRODUCER_EPOCH);
        let refusal =
            if kept == 0 { ErrorCode::INVALID_PRODUCER_ID_MAPPING } else { ErrorCode::PRODUCER_FENCED };
        assert_eq!(writer.end(true).await, refusal);
        if kept != 1 {
            let mut next = Writer::new(node.client().await, "tx", is_v2, TIMEOUT_MS).await;
            next.write(&mut client, "t").await;
            assert_eq!(next.end(true).await, ErrorCode::NONE);
            assert_eq!(aborted_below(&mut client, 6).await, [2]);
        }
        node.stop().await;
    }
}

#[tokio::test]
async fn a_repeated_commit_marker_does_not_commit_the_next_transaction() {
    let (node, mut client, mut writer) = after_one_commit(SETTINGS, false).await;
    writer.write(&mut client, "t").await;
    // The last record that the coordinator keeps is the first transaction's PrepareCommit.
    let node = lose_power(node, SETTINGS, &[(STATE, 3)]).await;
    assert_eq!(aborted_below(&mut node.client().await, 4).await, [2]);
    node.stop().await;
}

#[tokio::test]
async fn a_lost_marker_is_written_again_as_the_coordinator_had_decided() {
    for (is_v2, commits) in [(false, true), (false, false), (true, true), (true, false)] {
        let (node, mut client, mut writer) = after_one_commit(SETTINGS, is_v2).await;
        writer.write(&mut client, "t").await;
        assert_eq!(writer.stage_offset(&mut client, 2).await, ErrorCode::NONE);
        assert_eq!(writer.end(commits).await, ErrorCode::NONE);
        wait_until(|| state_end(&node) == 8).await;
        let node = lose_power(node, SETTINGS, &[("t-0", 3), ("__consumer_offsets-0", 1)]).await;
        let mut client = node.client().await;
        let (aborted, offset, counts) = if commits { (vec![], 2, (0, 2)) } else { (vec![2], -1, (2, 0)) };
        assert_eq!(aborted_below(&mut client, 4).await, aborted, "{is_v2} {commits}");
        assert_eq!(stable_offset(&mut client).await, offset);
        wait_until(|| node.coordinators.transactions().hanging_ended() == counts).await;
        node.stop().await;
    }
}

#[tokio::test]
async fn an_earlier_decision_does_not_commit_a_transaction_whose_previous_marker_is_deleted() {
    // A new producer epoch has no earlier decision, so its commit applies.
    for (has_new_epoch, counts) in [(false, (1, 0)), (true, (0, 1))] {
        let (node, mut client, mut writer) = after_one_commit(SETTINGS, false).await;
        if has_new_epoch {
            writer = Writer::new(node.client().await, "tx", false, TIMEOUT_MS).await;
        }
        writer.write(&mut client, "t").await;
        assert_eq!(writer.end(has_new_epoch).await, ErrorCode::NONE);
        wait_until(|| state_end(&node) == 7 + i64::from(has_new_epoch)).await;
        let first_transaction = vec![DeleteRecords { topic: "t".into(), partition: 0, offset: 2 }];
        assert_eq!(node.broker.delete_records(first_transaction, 10_000).await[0].error, ErrorCode::NONE);
        let node = lose_power(node, SETTINGS, &[("t-0", 3)]).await;
        wait_until(|| node.coordinators.transactions().hanging_ended() != (0, 0)).await;
        assert_eq!(node.coordinators.transactions().hanging_ended(), counts);
        node.stop().await;
    }
}

#[tokio::test]
async fn the_next_transaction_does_not_merge_with_one_that_lost_its_marker() {
    // Only the waiting producer can cause a check.
    let settings = [SETTINGS, &[(INTERVAL, "600000")]].concat();
    let (node, _, writer) = after_one_commit(&settings, true).await;
    let node = lose_power(node, &settings, &[("t-0", 1)]).await;
    let (mut client, mut writer) = (node.client().await, writer.reconnected(node.client().await));
    writer.write(&mut client, "t").await;
    assert_eq!(writer.end(false).await, ErrorCode::NONE);
    assert_eq!(aborted_below(&mut client, 4).await, [2]);
    node.stop().await;
}

#[tokio::test]
async fn a_marker_does_not_decide_an_earlier_transaction_that_lost_its_own() {
    // Only the waiting marker can cause a check.
    let settings = [SETTINGS, &[(INTERVAL, "600000")]].concat();
    for commits in [false, true] {
        let (node, mut client, mut writer) = after_one_commit(&settings, true).await;
        writer.write(&mut client, "t").await;
        assert_eq!(writer.end(commits).await, ErrorCode::NONE);
        wait_until(|| state_end(&node) == 7).await;
        writer.write(&mut client, "t").await;
        // The partition loses the marker and the record of the next transaction.
        let node = lose_power(node, &settings, &[("t-0", 3)]).await;
        let mut writer = writer.reconnected(node.client().await);
        assert_eq!(writer.end(!commits).await, ErrorCode::NONE);
        let (mut client, aborted) = (node.client().await, if commits { vec![] } else { vec![2] });
        assert_eq!(aborted_below(&mut client, 4).await, aborted, "{commits}");
        // The waiting marker is written too.
        assert_eq!(aborted_below(&mut client, 5).await, aborted, "{commits}");
        node.stop().await;
    }
}

/// A leader that restarts its log after the records in the bucket is in the same state.
#[tokio::test]
async fn the_next_transaction_does_not_merge_with_one_that_is_open_in_an_empty_log() {
    let settings = [SETTINGS, &[(INTERVAL, "600000")]].concat();
    let (node, _, writer) = after_one_commit(&settings, true).await;
    let node = lose_power(node, &settings, &[("t-0", 1)]).await;
    let deleted = with_retries(async || {
        let all = vec![DeleteRecords { topic: "t".into(), partition: 0, offset: 1 }];
        (node.broker.delete_records(all, 10_000).await[0].error, ())
    });
    assert_eq!(deleted.await.0, ErrorCode::NONE);
    let (mut client, mut writer) = (node.client().await, writer.reconnected(node.client().await));
    writer.write(&mut client, "t").await;
    let partition = node.broker.partitions().get("t", 0).expect("it is here");
    assert_eq!(partition.log().log_end_offset(), 3, "the commit marker precedes the new record");
    wait_until(|| node.coordinators.transactions().hanging_ended() == (0, 1)).await;
    drop(partition);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_live_transaction_survives_checks_from_another_broker_that_may_not_describe_it() {
    let more = [
        ("transaction.partition.verification.enable", "false"),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    let cluster = Cluster::with(&[SETTINGS, &more].concat()).await;
    let coordinator = find(&mut cluster.client(1).await, 1, "visible").await;
    let leader_id = coordinator % 3 + 1;
    cluster.create("t", &[leader_id, coordinator]).await;
    let (mut leader, mut admin) = (cluster.client(leader_id).await, cluster.client(coordinator).await);
    let mut writers = Vec::new();
    for (name, is_v2) in [("visible", true), ("hidden", true), ("late", false)] {
        writers.push(Writer::new(cluster.client(coordinator).await, name, is_v2, TIMEOUT_MS).await);
    }
    // Transactional id, literal: allow Write, deny Describe.
    let acl = |operation, permission_type| AclCreation {
        resource_type: 5,
        resource_name: "hidden".into(),
        resource_pattern_type: 3,
        principal: "User:ANONYMOUS".into(),
        host: "*".into(),
        operation,
        permission_type,
    };
    let created = call!(admin, CreateAcls 3, CreateAclsRequest { creations: vec![acl(4, 3), acl(8, 2)] });
    assert!(created.results.iter().all(|it| it.error_code == ErrorCode::NONE), "{created:?}");
    with_retries(async || {
        let listed = call!(admin, ListTransactions 0, ListTransactionsRequest::default()).transaction_states;
        (if listed.len() == 2 { ErrorCode::NONE } else { ErrorCode::REQUEST_TIMED_OUT }, ())
    })
    .await;
    writers[0].write(&mut leader, "t").await;
    writers[1].write(&mut leader, "t").await;
    // Without verification a batch that the coordinator never heard of opens a transaction that hangs.
    assert_eq!(writers[2].send(&mut leader, "t").await.0, ErrorCode::NONE);

    let ended = || cluster.node(leader_id).coordinators.transactions().hanging_ended();
    wait_until(|| ended() != (0, 0)).await;
    assert_eq!(committed(&mut leader).await.0, 0);
    assert_eq!(writers[0].end(true).await, ErrorCode::NONE);
    assert_eq!(writers[1].end(true).await, ErrorCode::NONE);
    assert_eq!(aborted_below(&mut leader, 6).await, [2]);
    assert_eq!(ended(), (1, 0));
    assert_eq!(writers[2].end(true).await, ErrorCode::PRODUCER_FENCED);
    cluster.stop().await;
}

async fn commit(node: &Node, group: &'static str, committed_offset: i64, committed_leader_epoch: i32) {
    let mut client = node.client().await;
    find(&mut client, 0, group).await;
    let partitions =
        vec![OffsetCommitRequestPartition { committed_offset, committed_leader_epoch, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() }];
    let request = OffsetCommitRequest { group_id: group.into(), topics, ..Default::default() };
    let commit = with_retries(async || {
        (call!(client, OffsetCommit 8, request.clone()).topics[0].partitions[0].error_code, ())
    });
    assert_eq!(commit.await.0, ErrorCode::NONE);
}

async fn fetched(node: &Node, group: &'static str) -> i64 {
    let mut client = node.client().await;
    let request = OffsetFetchRequest { group_id: group.into(), topics: None, ..Default::default() };
    let fetch = with_retries(async || {
        let response = call!(client, OffsetFetch 7, request.clone());
        (response.error_code, response.topics.first().map_or(-1, |it| it.partitions[0].committed_offset))
    });
    fetch.await.1
}

#[tokio::test]
async fn committed_offsets_are_lowered_to_what_the_partition_kept() {
    let settings = &[SETTINGS, &[("log.flush.interval.ms", "60000")]].concat();
    let node = Node::with(settings).await;
    node.client().await.create_topic("t", 1).await;
    for _ in 0..2 {
        assert_eq!(node.client().await.produce("t", 0, batch(&["x"; 5])).await.error_code, ErrorCode::NONE);
    }
    for (group, offset, epoch) in [("behind", 3, 0), ("kept", 5, 0), ("overtaken", 7, 0), ("far", 10, -1)] {
        commit(&node, group, offset, epoch).await;
    }
    // Only the crash shows that records may be missing.
    let forget =
        |data: &Path| fs::remove_file(data.join("replication-offset-checkpoint")).expect("it exists");
    let node = lose_power_after(node, settings, &[("t-0", 5)], forget).await;
    assert_eq!(node.client().await.produce("t", 0, batch(&["new"; 8])).await.base_offset, 5);
    for (group, expected) in [("behind", 3), ("kept", 5), ("overtaken", 5), ("far", 5)] {
        assert_eq!(fetched(&node, group).await, expected, "{group}");
    }
    wait_until(|| node.coordinators.groups().offsets_beyond_log_end() >= 2).await;
    assert_eq!(node.coordinators.groups().offsets_beyond_log_end(), 2);

    // Neither a stale epoch of the client nor an ordinary restart lowers a later commit.
    commit(&node, "overtaken", 12, 0).await;
    commit(&node, "kept", 100, -1).await;
    let node = node.reopen_after(settings, |_| {}).await.serve().await;
    for (group, expected) in [("overtaken", 12), ("kept", 100), ("far", 5)] {
        assert_eq!(fetched(&node, group).await, expected, "{group}");
    }
    node.stop().await;
}

#[tokio::test]
async fn an_offset_of_a_transaction_that_was_open_at_a_cut_is_lowered() {
    let (node, mut client, mut writer) = after_one_commit(SETTINGS, false).await;
    assert_eq!(writer.stage_offset(&mut client, 2).await, ErrorCode::NONE);
    let node = lose_power(node, SETTINGS, &[("t-0", 0)]).await;
    let mut writer = writer.reconnected(node.client().await);
    assert_eq!(writer.end(true).await, ErrorCode::NONE);
    assert_eq!(stable_offset(&mut node.client().await).await, 0);
    node.stop().await;
}
