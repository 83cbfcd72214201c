//! The offsets of consumers in a cluster with a link: while it forwards, and after a failover.
use crate::forwarding::{SMALL, alter, end_offset, errors, forwarding, options};
use crate::requests::{self, TOPIC};
use crate::share::GROUP;
use crate::transactions::{Writer, aborted_below, find, stable_offset};
use broker::DeleteRecords;
use controller::layout;
use controller::link::{FailoverReport, GroupOffset, LinkRequest, OffsetReason, StartOptions};
use controller::view::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use kafka_wire::{ApiKey, ErrorCode, Request};
use testkit::kafka::{Client, Node, batch, builder, call};
use testkit::{until, wait_until};

pub(crate) async fn fail_over(node: &Node) -> FailoverReport {
    let json = alter(node, LinkRequest::Failover { dry_run: false }).await.unwrap();
    layout::decode("report", "", json.as_bytes()).unwrap()
}

/// Lets the copy fall far behind the source, and returns the source's end offset.
async fn fall_behind(target: &Node, client: &mut Client) -> i64 {
    alter(target, LinkRequest::Throttle { bytes_per_second: Some(1024) }).await.unwrap();
    let (large, mut end) = ("x".repeat(900_000), 0);
    for _ in 0..6 {
        end = client.produce(TOPIC, 0, batch(&[&large])).await.base_offset + 1;
    }
    end
}

async fn fetch_error(client: &mut Client, offset: i64) -> ErrorCode {
    let Request::Fetch(mut request) = requests::about(ApiKey::Fetch, TOPIC) else { panic!() };
    request.topics[0].partitions[0].fetch_offset = offset;
    call!(client, Fetch 12, request).responses[0].partitions[0].error_code
}

#[tokio::test]
async fn a_fetch_waits_only_for_offsets_that_the_source_has() {
    let (source, target) = forwarding(&[]).await;
    let mut client = target.client().await;
    let end = fall_behind(&target, &mut client).await;
    until(|| async {
        let mut client = target.client().await;
        assert_eq!(fetch_error(&mut client, end).await, ErrorCode::NONE);
        fetch_error(&mut client, end + 1).await == ErrorCode::OFFSET_OUT_OF_RANGE
    })
    .await;
    assert!(end_offset(&target, TOPIC) < end, "the copy is behind");
    tokio::join!(target.stop(), source.stop());
}

#[tokio::test]
async fn a_search_by_time_finds_acknowledged_records_that_are_not_copied_yet() {
    let (source, target) = forwarding(&[]).await;
    let mut client = target.client().await;
    let end = fall_behind(&target, &mut client).await;
    let (time_ms, mut last) = (base::World::system().clock.wall_ms() + 60_000, builder(&[]));
    last.append(time_ms, None, None, &[]).unwrap();
    client.produce(TOPIC, 0, last.build().unwrap().to_bytes()).await;
    for (timestamp, expected) in [(time_ms, (end, time_ms)), (-3, (end, time_ms)), (time_ms + 1, (-1, -1))] {
        let Request::ListOffsets(mut request) = requests::about(ApiKey::ListOffsets, TOPIC) else { panic!() };
        request.topics[0].partitions[0].timestamp = timestamp;
        let listed = call!(client, ListOffsets 7, request).topics.remove(0).partitions.remove(0);
        assert_eq!((listed.error_code, (listed.offset, listed.timestamp)), (ErrorCode::NONE, expected));
    }
    assert!(end_offset(&target, TOPIC) < end, "the copy is behind");
    tokio::join!(target.stop(), source.stop());
}

#[tokio::test]
async fn a_topic_that_the_source_has_recreated_is_neither_read_nor_committed_while_forwarding() {
    let (source, target) = forwarding(&[]).await;
    source.controller.delete_topic(TOPIC, None, 10_000).await.unwrap();
    until(|| async { errors(&source, ApiKey::CreateTopics, 7).await == [ErrorCode::NONE] }).await;
    let retriable = [ErrorCode::UNKNOWN_TOPIC_OR_PARTITION];
    // The link's driver may not have noticed yet.
    assert_eq!(errors(&target, ApiKey::OffsetCommit, 8).await, retriable);
    wait_until(|| target.broker.partitions().view().link.as_ref().unwrap().holds(TOPIC)).await;
    for api in [ApiKey::Fetch, ApiKey::ListOffsets, ApiKey::OffsetCommit, ApiKey::TxnOffsetCommit] {
        assert_eq!(errors(&target, api, api.versions().max).await, retriable, "{api}");
    }
    alter(&target, LinkRequest::Follow).await.unwrap();
    assert_eq!(errors(&target, ApiKey::Fetch, 12).await, [ErrorCode::NONE], "a standby serves its copy");
    tokio::join!(target.stop(), source.stop());
}

/// Commits six transactions that read `t` and write `out`, of which the standby gets the output of two. Returns the offset at
/// which the group resumes after a failover, and the report's entries.
async fn fail_over_pipeline(is_v2: bool, poll_offsets: bool) -> (i64, Vec<GroupOffset>) {
    let (source, target) = (Node::with(SMALL).await, Node::with(SMALL).await);
    let mut client = source.client().await;
    client.create_topic("out", 1).await;
    client.create_topic("t", 1).await;
    client.produce("t", 0, batch(&["x"; 6])).await;
    aborted_below(&mut client, 6).await;
    find(&mut client, 0, GROUP).await;
    let mut writer = Writer::new(source.client().await, "copier", is_v2, 60_000).await;
    alter(&target, LinkRequest::Start(StartOptions { poll_offsets, ..options(&source) })).await.unwrap();
    for offset in 1..=6 {
        writer.write(&mut client, "out").await;
        assert_eq!(writer.stage_offset(&mut client, offset).await, ErrorCode::NONE);
        assert_eq!(writer.end(true).await, ErrorCode::NONE);
        wait_until(|| end_offset(&source, "out") == 2 * offset).await;
        if offset == 2 {
            wait_until(|| end_offset(&target, "out") == 4).await;
            alter(&target, LinkRequest::Pause).await.unwrap();
        }
    }
    assert_eq!(stable_offset(&mut client).await, 6);
    // A partition stops if the source deletes records that it lacks.
    source
        .broker
        .delete_records(vec![DeleteRecords { topic: "out".into(), partition: 0, offset: 12 }], 10_000)
        .await;
    alter(&target, LinkRequest::Resume).await.unwrap();
    let copied: &[&str] = if poll_offsets { &["t"] } else { &["t", OFFSETS_TOPIC, TRANSACTIONS_TOPIC] };
    wait_until(|| copied.iter().all(|topic| end_offset(&target, topic) == end_offset(&source, topic))).await;
    until(|| async {
        let mut client = target.client().await;
        find(&mut client, 0, GROUP).await;
        stable_offset(&mut client).await == 6
    })
    .await;
    source.stop().await;
    let mut report = fail_over(&target).await;
    // The source may have stopped before the link's next check of its topics.
    report.group_offsets.retain(|it| it.is_applied || it.reason != OffsetReason::UnconfirmedTopic);
    let resumed = stable_offset(&mut target.client().await).await;
    target.stop().await;
    (resumed, report.group_offsets)
}

fn entry(to: i64, reason: OffsetReason, missing_output: Vec<String>) -> GroupOffset {
    let (group, topic, is_applied) = (GROUP.into(), "t".into(), reason == OffsetReason::MissingOutput);
    GroupOffset { group, topic, partition: 0, from: Some(6), to, reason, is_applied, missing_output }
}

#[tokio::test]
async fn a_failover_returns_a_pipeline_to_its_last_copied_output() {
    let expected = (2, vec![entry(2, OffsetReason::MissingOutput, vec!["out-0".into()])]);
    let (in_version_1, in_version_2) =
        tokio::join!(fail_over_pipeline(false, false), fail_over_pipeline(true, false));
    assert_eq!((&in_version_1, &in_version_2), (&expected, &expected));
}

#[tokio::test]
async fn with_polled_offsets_the_report_names_the_offset_from_which_no_output_is_lost() {
    assert_eq!(
        fail_over_pipeline(false, true).await,
        (6, vec![entry(0, OffsetReason::UnknownOutput, vec![])])
    );
}
