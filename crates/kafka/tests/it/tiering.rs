//! Tiered storage on a directory, as clients see it.
use crate::cluster::Cluster;
use crate::configs::alter;
use crate::fetching::{base_offsets, fetch};
use crate::live_settings::set;
use crate::power_loss::{lose_power, state_end};
use crate::transactions::{Writer, aborted_below, committed};
use broker::{Cursor, CursorError, Partition, RemoteMetrics, RequiredRole, TakeOver, TakeOverReport};
use controller::evidence::RecordedDeletion;
use controller::layout;
use controller::tiering::{RemoteLog, znodes};
use ensemble::{Coordinator, Write};
use kafka_wire::messages::alter_partition_reassignments::{ReassignablePartition, ReassignableTopic};
use kafka_wire::messages::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_wire::messages::fetch::PartitionData;
use kafka_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire::messages::*;
use kafka_wire::{Bytes, ErrorCode};
use log::{BatchBuilder, ProducerSnapshot};
use std::fs;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use testkit::kafka::{Client, Node, batch, builder, call, keyed_batch};
use testkit::{until, wait_until, within};

pub(crate) const TIERED: &[(&str, &str)] = &[("remote.storage.enable", "true"), ("retention.ms", "-1")];
const EARLIEST: i64 = -2;
const CHECK_INTERVAL: &str = "transaction.abort.timed.out.transaction.cleanup.interval.ms";

pub(crate) struct Bucket {
    dir: tempfile::TempDir,
    url: String,
}

impl Bucket {
    pub(crate) fn new() -> Bucket {
        let dir = tempfile::tempdir().unwrap();
        Bucket { url: format!("file://{}/prefix", dir.path().display()), dir }
    }

    pub(crate) fn settings(&self) -> Vec<(&str, &str)> {
        vec![
            ("remote.log.storage.url", &self.url),
            ("remote.log.manager.task.interval.ms", "20"),
            ("remote.log.delete.delay.ms", "0"),
            ("remote.log.sweep.interval.ms", "100"),
            ("log.retention.check.interval.ms", "20"),
            ("log.initial.task.delay.ms", "0"),
            ("transaction.state.log.num.partitions", "1"),
        ]
    }

    /// A node with the tiered topic `t`.
    async fn node(&self) -> Node {
        let node = Node::with(&self.settings()).await;
        node.client().await.create_topic_with("t", 1, TIERED).await;
        node
    }

    pub(crate) fn path(&self, key: &str) -> PathBuf {
        self.dir.path().join("prefix").join(key)
    }

    fn objects(&self, log: &RemoteLog) -> usize {
        fs::read_dir(self.path(&log.partition.prefix())).map_or(0, Iterator::count)
    }

    /// Makes every request for a segment fail, or ends that.
    fn set_failing(&self, fails: bool) {
        let (topics, moved) = (self.path("topics"), self.dir.path().join("moved"));
        if fails {
            fs::rename(&topics, moved).unwrap();
            fs::write(topics, "").unwrap();
        } else {
            fs::remove_file(&topics).unwrap();
            fs::rename(moved, topics).unwrap();
        }
    }
}

pub(crate) fn partition(node: &Node) -> Arc<Partition> {
    node.broker.partitions().get("t", 0).unwrap()
}

pub(crate) fn remote(node: &Node) -> Option<Arc<RemoteLog>> {
    node.broker.partitions().view().remote.logs.values().next().cloned()
}

fn metrics(node: &Node) -> RemoteMetrics {
    node.broker.numbers().iter().find_map(|it| it.remote).unwrap()
}

async fn configure(node: &Node, pairs: &[(&str, &str)]) -> ErrorCode {
    let changes: Vec<_> = pairs.iter().map(|(key, value)| (*key, 0, Some(*value))).collect();
    alter(&mut node.client().await, 2, "t", &changes, false).await
}

fn record_at(timestamp: i64) -> Bytes {
    let mut builder = BatchBuilder::new(0);
    builder.append(timestamp, None, Some(b"value"), &[]).unwrap();
    builder.build().unwrap().to_bytes()
}

/// Produces one closed segment.
async fn segment(node: &Node, batches: impl IntoIterator<Item = Bytes>) {
    let mut client = node.client().await;
    for records in batches {
        assert_eq!(client.produce("t", 0, records).await.error_code, ErrorCode::NONE);
    }
    partition(node).log().roll().unwrap();
}

/// Produces closed segments of two records each.
pub(crate) async fn segments(node: &Node, count: usize) {
    for _ in 0..count {
        segment(node, [record_at(1), record_at(1)]).await;
    }
}

async fn until_uploaded(node: &Node) -> Arc<RemoteLog> {
    wait_until(|| remote(node).is_some_and(|it| it.end_offset() == partition(node).log().log_end_offset()))
        .await;
    remote(node).unwrap()
}

/// Moves all records off the disk.
pub(crate) async fn offload(node: &Node) -> Arc<RemoteLog> {
    set(node, "log.local.retention.bytes", "0").await;
    wait_until(|| partition(node).log().size() == 0).await;
    set(node, "log.local.retention.bytes", "-2").await;
    until_uploaded(node).await
}

async fn fetch_once(client: &mut Client, offset: i64) -> PartitionData {
    call!(client, Fetch 12, FetchRequest { isolation_level: 1, ..fetch("t", offset) })
        .responses
        .remove(0)
        .partitions
        .remove(0)
}

/// The first response that has records.
async fn fetch_records(client: &mut Client, offset: i64) -> PartitionData {
    within(async {
        loop {
            let data = fetch_once(client, offset).await;
            assert_eq!(data.error_code, ErrorCode::NONE);
            if !base_offsets(&data.records).is_empty() {
                return data;
            }
        }
    })
    .await
}

/// Checks that a consumer gets exactly these single-record batches.
async fn assert_reads(node: &Node, offsets: Range<i64>) {
    let (mut client, mut read) = (node.client().await, Vec::<i64>::new());
    while let next = read.last().map_or(offsets.start, |last| last + 1)
        && next < offsets.end
    {
        let data = fetch_records(&mut client, next).await;
        assert_eq!(data.log_start_offset, offsets.start);
        read.extend(base_offsets(&data.records));
    }
    assert_eq!(read, Vec::from_iter(offsets));
}

async fn list_offset(node: &Node, timestamp: i64) -> Result<i64, ErrorCode> {
    let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic { name: "t".into(), partitions }],
        ..Default::default()
    };
    let listed = call!(node.client().await, ListOffsets 11, request).topics.remove(0).partitions.remove(0);
    assert_eq!(listed.offset >= 0, listed.leader_epoch >= 0, "{timestamp}");
    if listed.error_code == ErrorCode::NONE { Ok(listed.offset) } else { Err(listed.error_code) }
}

#[tokio::test]
async fn records_and_offsets_span_both_tiers_after_a_restart() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    assert_eq!((list_offset(&node, -5).await, list_offset(&node, -6).await), (Ok(-1), Ok(0)));
    segment(&node, [10, 20].map(record_at)).await;
    segment(&node, [15, 90].map(record_at)).await;
    let file = fs::read(partition(&node).log().dir().join("00000000000000000000.log")).unwrap();
    let log = offload(&node).await;
    assert_eq!(fs::read(bucket.path(&log.partition.log_key(log.segments[0].id))).unwrap(), file);
    let node = node.restart(&bucket.settings()).await;
    until(async || list_offset(&node, EARLIEST).await.is_ok()).await;
    assert_eq!(node.client().await.produce("t", 0, record_at(50)).await.log_start_offset, 0);
    assert_reads(&node, 0..5).await;
    for (timestamp, offset) in
        [(-1, 5), (EARLIEST, 0), (-3, 3), (-4, 4), (-5, 3), (-6, 4), (0, 0), (15, 1), (21, 3), (91, -1)]
    {
        assert_eq!(list_offset(&node, timestamp).await, Ok(offset), "{timestamp}");
    }
    assert_eq!(partition(&node).epoch_end(0, -1).unwrap().end_offset, 4);
    set(&node, "log.local.retention.ms", "1").await;
    wait_until(|| partition(&node).log().log_start_offset() == 5).await;
    node.stop().await;
}

/// The base offsets of the batches that a cursor returns.
async fn read_with_cursor(node: &Node, offsets: Range<i64>) -> Result<Vec<i64>, CursorError> {
    let partition = partition(node);
    let fence = RequiredRole::Leader(partition.check_leader(-1).unwrap());
    let mut cursor = Cursor::new(&partition, offsets, fence, node.broker.world().workers);
    let mut found = Vec::new();
    while let Some(read) = cursor.read(1 << 20).await? {
        assert_eq!(read.bytes.len(), read.batches.iter().map(log::Batch::size).sum::<usize>());
        found.extend(read.batches.iter().map(|batch| batch.header().base_offset));
    }
    Ok(found)
}

#[tokio::test]
async fn a_cursor_reads_across_both_tiers_and_reports_a_missing_object() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    segments(&node, 3).await;
    let log = offload(&node).await;
    segments(&node, 1).await;
    fs::remove_file(bucket.path(&log.partition.log_key(log.segments[0].id))).unwrap();
    assert_eq!(read_with_cursor(&node, 3..8).await.unwrap(), [3, 4, 5, 6, 7]);
    assert_eq!(read_with_cursor(&node, 2..5).await.unwrap(), [2, 3, 4]);
    let missing = read_with_cursor(&node, 0..8).await;
    assert!(matches!(missing, Err(CursorError::Remote(ErrorCode::KAFKA_STORAGE_ERROR))), "{missing:?}");
}

#[tokio::test]
async fn a_multipart_segment_passes_the_quotas_and_a_cache_of_one_chunk() {
    let bucket = Bucket::new();
    let node = Node::with(&[bucket.settings(), vec![("remote.log.reader.cache.bytes", "1")]].concat()).await;
    let mut client = node.client().await;
    client.create_topic_with("t", 1, TIERED).await;
    set(&node, "remote.log.manager.copy.max.bytes.per.second", "1").await;
    segment(&node, vec![batch(&[&"x".repeat(900_000)]); 20]).await;
    wait_until(|| metrics(&node).stalled_ms > 500).await;
    assert_eq!((metrics(&node).lag_segments, remote(&node)), (1, None));
    set(&node, "remote.log.manager.copy.max.bytes.per.second", "10000000000").await;
    let log = offload(&node).await;
    set(&node, "remote.log.manager.fetch.max.bytes.per.second", "1").await;
    fetch_records(&mut client, 1).await;
    let throttled = fetch_once(&mut client, 2).await;
    assert_eq!((throttled.error_code, base_offsets(&throttled.records)), (ErrorCode::NONE, vec![]));
    set(&node, "remote.log.manager.fetch.max.bytes.per.second", "10000000000").await;
    assert_reads(&node, 0..20).await;
    assert!(metrics(&node).fetches.bytes < log.bytes() * 5 / 4, "chunks are downloaded once");
    assert!(node.broker.partitions().tiering.as_ref().unwrap().cache_bytes() < 2 << 20);

    let node = node.restart(&bucket.settings()).await;
    until(async || list_offset(&node, EARLIEST).await.is_ok()).await;
    let object =
        fs::File::options().write(true).open(bucket.path(&log.partition.log_key(log.segments[0].id)));
    object.unwrap().set_len(log.bytes() - 1).unwrap();
    assert_reads(&node, 0..2).await;
    // Read-ahead loads all chunks but the truncated one.
    wait_until(|| metrics(&node).fetches.bytes == log.bytes() / 10 * 9).await;
    assert_reads(&node, 0..18).await;
    until(async || {
        fetch_once(&mut node.client().await, 18).await.error_code == ErrorCode::KAFKA_STORAGE_ERROR
    })
    .await;
    node.stop().await;
}

#[tokio::test]
async fn an_upload_waits_for_a_transaction_and_records_its_abort() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    let (mut client, mut writer) =
        (node.client().await, Writer::new(node.client().await, "x", true, 60_000).await);
    writer.write(&mut client, "t").await;
    segment(&node, []).await;
    wait_until(|| metrics(&node).stalled_ms > 200).await;
    assert_eq!(remote(&node), None);
    assert_eq!(writer.end(false).await, ErrorCode::NONE);
    offload(&node).await;
    let data = fetch_records(&mut client, 0).await;
    assert_eq!(base_offsets(&data.records), [0], "the marker is in the next segment");
    assert_eq!(data.aborted_transactions.unwrap()[0].first_offset, 0);
    node.stop().await;
}

#[tokio::test]
async fn a_failing_bucket_delays_only_remote_reads() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    let mut client = node.client().await;
    segments(&node, 1).await;
    offload(&node).await;
    bucket.set_failing(true);
    let data = fetch_once(&mut client, 0).await;
    assert_eq!((data.error_code, base_offsets(&data.records)), (ErrorCode::NONE, vec![]));
    set(&node, "remote.list.offsets.request.timeout.ms", "50").await;
    assert_eq!(list_offset(&node, 0).await, Err(ErrorCode::REQUEST_TIMED_OUT));
    set(&node, "remote.fetch.max.wait.ms", "3600000").await;
    client.create_topic("local", 1).await;
    client.produce("local", 0, batch(&["a"])).await;
    let both =
        FetchRequest { topics: [fetch("t", 0).topics, fetch("local", 0).topics].concat(), ..fetch("t", 0) };
    assert_eq!(base_offsets(&call!(client, Fetch 12, both).responses[1].partitions[0].records), [0]);
    let (data, ()) = tokio::join!(fetch_once(&mut client, 0), async {
        let errors = metrics(&node).fetches.errors;
        wait_until(|| metrics(&node).fetches.errors > errors + 1).await;
        bucket.set_failing(false);
    });
    assert_eq!(base_offsets(&data.records), [0, 1]);

    bucket.set_failing(true);
    segments(&node, 2).await;
    set(&node, "log.local.retention.bytes", "0").await;
    wait_until(|| metrics(&node).copies.errors > 10).await;
    assert_eq!(partition(&node).log().log_start_offset(), 2, "records stay until they are uploaded");
    assert_eq!(configure(&node, &[("retention.bytes", "1")]).await, ErrorCode::NONE);
    wait_until(|| partition(&node).log().log_start_offset() == 4).await;
    assert_reads(&node, 4..6).await;
    node.stop().await;
}

#[tokio::test]
async fn corrupt_and_missing_objects_are_storage_errors() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    let mut client = node.client().await;
    segments(&node, 3).await;
    let log = offload(&node).await;
    let flip = |key: String, position: usize| {
        let mut bytes = fs::read(bucket.path(&key)).unwrap();
        bytes[position] ^= 1;
        fs::write(bucket.path(&key), bytes).unwrap();
    };
    // The base offset, which the CRC of the batch does not cover.
    flip(log.partition.log_key(log.segments[0].id), 7);
    flip(log.partition.metadata_key(log.segments[1].id), 150);
    fs::remove_file(bucket.path(&log.partition.log_key(log.segments[2].id))).unwrap();
    set(&node, "remote.fetch.max.wait.ms", "3600000").await;
    for offset in [0, 2, 4] {
        assert_eq!(fetch_once(&mut client, offset).await.error_code, ErrorCode::KAFKA_STORAGE_ERROR);
    }
    flip(log.partition.log_key(log.segments[0].id), 7);
    until(async || base_offsets(&fetch_once(&mut client, 0).await.records) == [0, 1]).await;
    node.stop().await;
}

/// Returns after a sweep has deleted a failed upload of these offsets.
async fn until_swept(bucket: &Bucket, log: &RemoteLog, Range { start, end }: Range<i64>) {
    let path = bucket.path(&format!("{}/{start:020}.{end}-0-{:016x}.log", log.partition.prefix(), 1));
    fs::write(&path, "x").unwrap();
    wait_until(|| !path.exists()).await;
}

pub(crate) async fn take_over(node: &Node, is_dry_run: bool, allows_missing: bool) -> TakeOverReport {
    let (tiering, options) = (node.broker.tiering().unwrap(), TakeOver { is_dry_run, allows_missing });
    Box::pin(tiering.take_over(node.broker.partitions(), options)).await.unwrap()
}

/// The chunks, as text, and the producers in the `.meta` of each segment.
async fn stored_metadata(node: &Node, log: &RemoteLog) -> Vec<(String, ProducerSnapshot)> {
    let (store, mut found) = (node.broker.tiering().unwrap().store(), Vec::new());
    for segment in &log.segments {
        let metadata = store.metadata(log.partition, segment.id).await.unwrap();
        found.push((format!("{:?}", metadata.index.chunks), metadata.producers));
    }
    found
}

#[tokio::test]
async fn a_take_over_rebuilds_missing_metadata_with_the_outcomes_of_transactions() {
    for (commits, missing) in [(true, 0..3_usize), (false, 0..3), (true, 0..1), (false, 0..1), (false, 1..2)]
    {
        let bucket = Bucket::new();
        let node = bucket.node().await;
        let mut client = node.client().await;
        // The transaction has a record in each of the first two segments, and its marker in the third.
        let mut writer = Writer::new(node.client().await, "tx", false, 600_000).await;
        for _ in 0..2 {
            writer.write(&mut client, "t").await;
            segment(&node, [record_at(1)]).await;
        }
        assert_eq!(writer.end(commits).await, ErrorCode::NONE);
        wait_until(|| partition(&node).log().log_end_offset() == 5).await;
        segment(&node, [record_at(1)]).await;
        let log = offload(&node).await;
        let original = stored_metadata(&node, &log).await;
        for segment in &log.segments[missing.clone()] {
            fs::remove_file(bucket.path(&log.partition.metadata_key(segment.id))).unwrap();
        }
        assert_eq!(take_over(&node, true, false).await.rebuilt.len(), 1);
        assert!(!bucket.path(&log.partition.metadata_key(log.segments[missing.start].id)).exists());
        let report = take_over(&node, false, false).await;
        assert!(report.applied && report.missing.is_empty() && report.rebuilt.len() == 1, "{report:?}");
        assert_eq!(stored_metadata(&node, &log).await, original);
        assert_reads(&node, 0..6).await;
        for offset in [0, 2] {
            let aborted = fetch_records(&mut client, offset).await.aborted_transactions;
            let first_offsets: Vec<i64> = aborted.into_iter().flatten().map(|it| it.first_offset).collect();
            assert_eq!(first_offsets, Vec::from_iter((!commits).then_some(0_i64)), "{missing:?}");
        }
        node.stop().await;
    }
}

#[tokio::test]
async fn rebuilt_metadata_takes_an_outcome_from_the_local_log() {
    for commits in [true, false] {
        let bucket = Bucket::new();
        let (node, _writer, _) = after_uploaded_transaction(&bucket, commits).await;
        let log = remote(&node).unwrap();
        fs::remove_file(bucket.path(&log.partition.metadata_key(log.segments[0].id))).unwrap();
        assert!(take_over(&node, false, false).await.missing.is_empty());
        let store = node.broker.tiering().unwrap().store();
        let index = store.metadata(log.partition, log.segments[0].id).await.unwrap().index;
        assert_eq!(index.aborted_between(0, 1).len(), usize::from(!commits));
        node.stop().await;
    }
}

#[tokio::test]
async fn a_log_object_with_an_unknown_outcome_is_named_and_kept_until_its_records_are_deleted() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    // The first segment ends in a transaction, and the second has its marker.
    let mut writer = Writer::new(node.client().await, "tx", false, 600_000).await;
    writer.write(&mut node.client().await, "t").await;
    segment(&node, [record_at(1)]).await;
    assert_eq!(writer.end(true).await, ErrorCode::NONE);
    wait_until(|| partition(&node).log().log_end_offset() == 3).await;
    segment(&node, [record_at(1)]).await;
    segments(&node, 1).await;
    let log = offload(&node).await;
    let (first, second) = (log.segments[0].id, log.segments[1].id);
    let kept = log.partition.log_key(first);
    fs::remove_file(bucket.path(&log.partition.metadata_key(first))).unwrap();
    fs::remove_file(bucket.path(&log.partition.log_key(second))).unwrap();
    let prefix = log.partition.prefix();
    let lost = format!("t-0: 1 segment(s) between offsets 2 and 3, in {prefix}");
    let without_metadata = format!("t-0: 1 segment(s) between offsets 0 and 1, in {prefix}");
    for (is_dry_run, allows_missing) in [(true, true), (false, false)] {
        let report = take_over(&node, is_dry_run, allows_missing).await;
        assert!(!report.applied);
        assert_eq!((report.missing, report.rebuilt), (vec![lost.clone()], vec![without_metadata.clone()]));
    }
    let report = take_over(&node, false, true).await;
    assert!(report.applied && report.rebuilt.is_empty());
    assert_eq!(report.missing[0], lost);
    for part in [without_metadata.as_str(), kept.as_str(), "the outcome of the transaction"] {
        assert!(report.missing[1].contains(part), "{report:?}");
    }
    wait_until(|| remote(&node).is_some_and(|it| !it.contains(first) && it.gaps().next().is_none())).await;
    assert_eq!(base_offsets(&fetch_records(&mut node.client().await, 0).await.records), [4, 5]);
    until_swept(&bucket, &log, 4..6).await;
    assert!(bucket.path(&kept).exists());
    delete_records(&node, 2).await;
    wait_until(|| !bucket.path(&kept).exists()).await;
    node.stop().await;
}

#[tokio::test]
async fn the_metadata_of_a_corrupt_log_object_is_not_rebuilt() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    segments(&node, 1).await;
    let log = offload(&node).await;
    let id = log.segments[0].id;
    let (object, metadata) =
        (bucket.path(&log.partition.log_key(id)), bucket.path(&log.partition.metadata_key(id)));
    let intact = fs::read(&object).unwrap();
    fs::remove_file(&metadata).unwrap();
    // The base offset, the length, the leader epoch and a record.
    for position in [7, 8, 15, intact.len() - 2] {
        let mut bytes = intact.clone();
        bytes[position] ^= 1;
        fs::write(&object, bytes).unwrap();
        let report = take_over(&node, false, false).await;
        assert!(report.missing[0].contains("is corrupt") && report.rebuilt.is_empty(), "{report:?}");
        assert!(!metadata.exists());
    }
    fs::write(&object, intact).unwrap();
    assert!(take_over(&node, false, false).await.missing.is_empty());
    assert_reads(&node, 0..2).await;
    node.stop().await;
}

#[tokio::test]
async fn a_log_object_without_metadata_is_kept_if_recovered_uploads_begin_after_it() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    segments(&node, 2).await;
    let log = offload(&node).await;
    let (first, second) = (log.segments[0].id, log.segments[1].id);
    fs::remove_file(bucket.path(&log.partition.metadata_key(first))).unwrap();
    let offsets = Some(znodes::RemoteOffsets { first: 0, start: 0, end: 0 });
    let rewind = Write::Set {
        path: znodes::partition_path(log.partition),
        data: Some(layout::encode(&znodes::PartitionZnode { offsets, ..log.state })),
        version: -1,
    };
    let lost = [first, second]
        .map(|id| Write::Delete { path: znodes::segment_path(log.partition, id), version: -1 });
    node.tree.multi(lost.into_iter().chain([rewind]).collect()).await.unwrap();
    wait_until(|| remote(&node).is_some_and(|it| !it.contains(first) && it.contains(second))).await;
    until_swept(&bucket, &log, 2..4).await;
    assert!(bucket.path(&log.partition.log_key(first)).exists());
    node.stop().await;
}

#[tokio::test]
async fn delete_records_retention_and_topic_deletion_remove_objects() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    let mut client = node.client().await;
    segments(&node, 3).await;
    segment(&node, [batch(&["recent"])]).await;
    let log = offload(&node).await;
    let topics = vec![DeleteRecordsTopic {
        name: "t".into(),
        partitions: vec![DeleteRecordsPartition { partition_index: 0, offset: 3 }],
    }];
    let deleted = call!(client, DeleteRecords 2, DeleteRecordsRequest { topics, timeout_ms: 30_000 });
    assert_eq!(deleted.topics[0].partitions[0].low_watermark, 3);
    assert_eq!(fetch_once(&mut client, 2).await.error_code, ErrorCode::OFFSET_OUT_OF_RANGE);
    assert_eq!(list_offset(&node, 0).await, Ok(3));
    wait_until(|| bucket.objects(&log) == 6).await;
    assert_reads(&node, 3..7).await;
    assert_eq!(configure(&node, &[("retention.ms", "3600000")]).await, ErrorCode::NONE);
    wait_until(|| bucket.objects(&log) == 2 && partition(&node).log_start_offset() == 6).await;
    assert_reads(&node, 6..7).await;
    node.controller.delete_topic("t", None, 30_000).await.unwrap();
    until(async || node.tree.children(znodes::ROOT).await.unwrap().unwrap().is_empty()).await;
    assert_eq!(bucket.objects(&log), 0);
    node.stop().await;
}

#[tokio::test]
async fn tiering_is_disabled_only_with_confirmation_and_can_be_enabled_again() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    segments(&node, 1).await;
    let log = offload(&node).await;
    segments(&node, 1).await;
    until_uploaded(&node).await;
    for invalid in [
        &[("remote.storage.enable", "false")][..],
        &[("cleanup.policy", "compact,delete")],
        &[("retention.ms", "5"), ("local.retention.ms", "6")],
        &[("retention.bytes", "5"), ("local.retention.bytes", "-1")],
        &[("remote.log.copy.disable", "true"), ("local.retention.ms", "5")],
    ] {
        assert_eq!(configure(&node, invalid).await, ErrorCode::INVALID_CONFIG, "{invalid:?}");
    }
    assert_eq!(configure(&node, &[("remote.log.copy.disable", "true")]).await, ErrorCode::NONE);
    wait_until(|| partition(&node).view().topic("t").unwrap().config.remote_log_copy_disable).await;
    segments(&node, 1).await;
    assert_reads(&node, 0..6).await;
    tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    assert_eq!(list_offset(&node, -5).await, Ok(3));
    configure(&node, &[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")]).await;
    wait_until(|| bucket.objects(&log) == 0 && partition(&node).log_start_offset() == 2).await;
    assert_eq!(list_offset(&node, -6).await, Ok(-1));
    configure(&node, &[("remote.storage.enable", "true"), ("remote.log.copy.disable", "false")]).await;
    offload(&node).await;
    assert_reads(&node, 2..6).await;
    node.stop().await;
}

#[tokio::test]
async fn a_cluster_writes_only_to_its_own_prefix() {
    let (bucket, empty) = (Bucket::new(), Bucket::new());
    let owner = bucket.node().await;
    segments(&owner, 1).await;
    let log = offload(&owner).await;
    let stranger = bucket.node().await;
    segments(&stranger, 1).await;
    wait_until(|| metrics(&stranger).copies.errors > 1).await;
    assert_eq!(fs::read_dir(bucket.path("topics")).unwrap().count(), 1);
    stranger.stop().await;
    let mut owner = owner;
    for settings in [&empty.settings()[..], &empty.settings()[1..]] {
        owner = owner.restart(settings).await;
        until(async || list_offset(&owner, EARLIEST).await == Ok(0)).await;
        segments(&owner, 1).await;
        wait_until(|| metrics(&owner).copies.errors > 1).await;
        assert_ne!(fetch_once(&mut owner.client().await, 0).await.error_code, ErrorCode::OFFSET_OUT_OF_RANGE);
    }
    assert!(!empty.path("").exists() && remote(&owner) == Some(log));
    owner.stop().await;
}

#[tokio::test]
async fn objects_that_the_tree_has_lost_are_recovered_and_only_superseded_ones_are_swept() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    segments(&node, 1).await;
    let old = until_uploaded(&node).await;
    segments(&node, 2).await;
    let log = offload(&node).await;
    revert_later_uploads(&node, &log, &old).await;
    let path = znodes::segment_path(log.partition, log.segments[2].id);
    until(async || node.tree.get(&path).await.unwrap().is_some()).await;
    assert_reads(&node, 0..6).await;
    let upload = |base_offset, end_offset| format!("{base_offset:020}.{end_offset}-0-{:016x}.log", 1);
    let [pending, foreign, superseded] = [upload(6, 8), "notes.txt".to_owned(), upload(2, 5)].map(|name| {
        let path = bucket.path(&format!("{}/{name}", log.partition.prefix()));
        fs::write(&path, "x").unwrap();
        path
    });
    wait_until(|| !superseded.exists()).await;
    assert!(pending.exists() && foreign.exists() && bucket.objects(&log) == 8);
    node.stop().await;
}

#[tokio::test]
async fn uploads_that_the_tree_has_lost_are_recovered_on_both_sides_of_a_lost_object() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    segments(&node, 1).await;
    let old = until_uploaded(&node).await;
    segments(&node, 3).await;
    let log = offload(&node).await;
    let ids: Vec<_> = log.segments.iter().map(|it| it.id).collect();
    for key in [log.partition.log_key(ids[2]), log.partition.metadata_key(ids[2])] {
        fs::remove_file(bucket.path(&key)).unwrap();
    }
    revert_later_uploads(&node, &log, &old).await;
    let path = znodes::segment_path(log.partition, ids[3]);
    until(async || node.tree.get(&path).await.unwrap().is_some()).await;
    assert_reads(&node, 0..4).await;
    assert_eq!(base_offsets(&fetch_records(&mut node.client().await, 4).await.records), [6, 7]);
    node.stop().await;
}

/// Returns a partition's znodes from `log` to the earlier state `old`.
async fn revert_later_uploads(node: &Node, log: &RemoteLog, old: &RemoteLog) {
    let lost = log.segments[old.segments.len()..]
        .iter()
        .map(|it| Write::Delete { path: znodes::segment_path(log.partition, it.id), version: -1 });
    let rewind = Write::Set {
        path: znodes::partition_path(log.partition),
        data: Some(layout::encode(&old.state)),
        version: -1,
    };
    node.tree.multi(lost.chain([rewind]).collect()).await.unwrap();
}

/// Disables tiering as a restore of earlier znodes does: without discarding the uploads.
async fn revert_config(node: &Node) {
    let data = Some(r#"{"version":1,"config":{"retention.ms":"-1"}}"#.into());
    node.tree
        .multi(vec![Write::Set { path: "/config/topics/t".to_owned(), data, version: -1 }])
        .await
        .unwrap();
    wait_until(|| partition(node).log().config().local_retention.is_none()).await;
}

/// Returns a partition's znodes to the state before its first upload.
async fn revert_uploads(node: &Node, log: &RemoteLog) {
    let segments = log.segments.iter().map(|it| znodes::segment_path(log.partition, it.id));
    let paths = segments.chain([znodes::partition_path(log.partition)]);
    node.tree.multi(paths.map(|path| Write::Delete { path, version: -1 }).collect()).await.unwrap();
}

async fn delete_records(node: &Node, offset: i64) {
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    let request = DeleteRecordsRequest { topics, timeout_ms: 30_000 };
    assert_eq!(
        call!(node.client().await, DeleteRecords 2, request).topics[0].partitions[0].low_watermark,
        offset
    );
}

#[tokio::test]
async fn clients_wait_until_the_leader_has_found_the_uploads_that_the_tree_has_lost() {
    for (is_enabled, start) in [(true, 0), (true, 1), (false, 0)] {
        let bucket = Bucket::new();
        let node = bucket.node().await;
        segments(&node, 3).await;
        let log = offload(&node).await;
        // The recovery cannot begin while this object is corrupt.
        let object = bucket.path(&log.partition.metadata_key(log.segments[0].id));
        let intact = bucket.dir.path().join("intact");
        fs::copy(&object, &intact).unwrap();
        fs::write(&object, "corrupt").unwrap();
        if !is_enabled {
            revert_config(&node).await;
        }
        revert_uploads(&node, &log).await;
        let node = node.restart(&bucket.settings()).await;
        until(async || list_offset(&node, -1).await == Ok(6)).await;
        if start > 0 {
            delete_records(&node, start).await;
        }
        for timestamp in [EARLIEST, 0] {
            assert_eq!(list_offset(&node, timestamp).await, Err(ErrorCode::OFFSET_NOT_AVAILABLE));
        }
        let data = fetch_once(&mut node.client().await, start).await;
        assert_eq!((data.error_code, data.log_start_offset), (ErrorCode::NONE, start));
        fs::rename(intact, object).unwrap();
        assert_reads(&node, start..6).await;
        assert_eq!(list_offset(&node, EARLIEST).await, Ok(start));
        node.stop().await;
    }
}

#[tokio::test]
async fn recovered_uploads_lack_only_the_records_that_a_client_has_deleted() {
    for (offset, leader_epoch, is_requested, start) in [
        (3, 0, true, 3),
        (6, 0, true, 6),
        // The records are of epoch 0, so this deletion was of other records.
        (3, -1, true, 0),
        // An ISR expansion or an election has recorded a replica's local log start offset.
        (3, 0, false, 0),
    ] {
        let bucket = Bucket::new();
        let node = bucket.node().await;
        segments(&node, 3).await;
        let log = offload(&node).await;
        // What a previous leader writes if it has all records on its disk, and the znodes are from before tiering.
        let path = layout::state_path("t", 0);
        let (data, _) = node.tree.get(&path).await.unwrap().unwrap();
        let mut state: layout::PartitionState = layout::decode("state", &path, &data.unwrap()).unwrap();
        state.evidence.deletion =
            Some(RecordedDeletion { offset, leader_epoch, writer_id: None, is_requested });
        let data = Some(layout::encode(&state));
        node.tree.multi(vec![Write::Set { path, data, version: -1 }]).await.unwrap();
        revert_config(&node).await;
        revert_uploads(&node, &log).await;
        let node = node.restart(&bucket.settings()).await;
        until(async || list_offset(&node, -1).await == Ok(6)).await;
        until(async || list_offset(&node, EARLIEST).await.is_ok()).await;
        assert_eq!(list_offset(&node, EARLIEST).await, Ok(start));
        assert_reads(&node, start..6).await;
        node.stop().await;
    }
}

#[tokio::test]
async fn clients_stop_waiting_if_the_bucket_has_lost_the_uploads_too() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    segments(&node, 1).await;
    let log = offload(&node).await;
    fs::remove_dir_all(bucket.path(&log.partition.prefix())).unwrap();
    revert_uploads(&node, &log).await;
    wait_until(|| partition(&node).log_start_offset() == 2).await;
    assert_eq!(list_offset(&node, EARLIEST).await, Ok(2));
    assert_eq!(fetch_once(&mut node.client().await, 0).await.error_code, ErrorCode::OFFSET_OUT_OF_RANGE);
    node.stop().await;
}

#[tokio::test]
async fn uploads_of_an_abandoned_history_do_not_bring_deleted_records_back() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    segments(&node, 2).await;
    let log = until_uploaded(&node).await;
    revert_config(&node).await;
    revert_uploads(&node, &log).await;
    until(async || list_offset(&node, -6).await == Ok(-1)).await;
    delete_records(&node, 2).await;
    assert_eq!(configure(&node, TIERED).await, ErrorCode::NONE);
    until(async || list_offset(&node, -5).await == Ok(3)).await;
    assert_eq!(list_offset(&node, EARLIEST).await, Ok(2));
    node.stop().await;
}

#[tokio::test]
async fn a_formerly_compacted_topic_is_read_across_its_gaps() {
    let bucket = Bucket::new();
    let node = Node::with(&[bucket.settings(), vec![("log.cleaner.backoff.ms", "10")]].concat()).await;
    let mut client = node.client().await;
    client.create_topic_with("t", 1, &[("segment.bytes", "1048576")]).await;
    let value = "x".repeat(400_000);
    for keys in [["a", "b"], ["b", "c"]] {
        segment(&node, keys.map(|key| keyed_batch(&[(Some(key), Some(&value))]))).await;
    }
    configure(&node, &[("cleanup.policy", "compact")]).await;
    until(async || base_offsets(&fetch_once(&mut client, 1).await.records) == [2, 3]).await;
    configure(&node, &[("cleanup.policy", "delete"), ("remote.storage.enable", "true")]).await;
    for (kept_bytes, local_start) in [("500000", 2), ("0", 4)] {
        set(&node, "log.local.retention.bytes", kept_bytes).await;
        wait_until(|| partition(&node).log().log_start_offset() == local_start).await;
        assert_eq!(base_offsets(&fetch_records(&mut client, 1).await.records), [2, 3]);
    }
    node.stop().await;
}

#[tokio::test]
async fn a_leader_that_lost_uploaded_records_continues_after_them() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    segments(&node, 2).await;
    until_uploaded(&node).await;
    let wipe = |data: &std::path::Path| {
        fs::remove_dir_all(data.join("t-0")).unwrap();
        fs::create_dir(data.join("t-0")).unwrap();
    };
    let node = node.reopen_after(&bucket.settings(), wipe).await.serve().await;
    until(async || list_offset(&node, -1).await.is_ok()).await;
    assert_eq!(node.client().await.produce("t", 0, batch(&["next"])).await.base_offset, 4);
    assert_reads(&node, 0..5).await;
    base::marks::assert_reached("broker.leader_restarts_from_bucket");
    node.stop().await;
}

/// Leaves a stopped node with only these batches of the partition.
fn replace_log(data: &std::path::Path, records: &[u8]) {
    let metadata = fs::read(data.join("t-0/partition.metadata")).unwrap();
    fs::remove_dir_all(data.join("t-0")).unwrap();
    fs::create_dir(data.join("t-0")).unwrap();
    fs::write(data.join("t-0/partition.metadata"), metadata).unwrap();
    fs::write(data.join("t-0/00000000000000000000.log"), records).unwrap();
}

/// A node that has uploaded the record of a version 1 transaction, but not its marker. Also returns the uploaded batch.
async fn after_uploaded_transaction(bucket: &Bucket, commits: bool) -> (Node, Writer, Vec<u8>) {
    let node = bucket.node().await;
    let mut writer = Writer::new(node.client().await, "tx", false, 600_000).await;
    writer.write(&mut node.client().await, "t").await;
    segment(&node, []).await;
    assert_eq!(writer.end(commits).await, ErrorCode::NONE);
    wait_until(|| state_end(&node) == 4 && remote(&node).is_some_and(|it| it.end_offset() == 1)).await;
    let log = remote(&node).unwrap();
    let records = fs::read(bucket.path(&log.partition.log_key(log.segments[0].id))).unwrap();
    (node, writer, records)
}

#[tokio::test]
async fn the_next_transaction_does_not_change_the_outcome_of_an_uploaded_record() {
    for (commits, loses_next_record) in [(true, true), (false, true), (true, false), (false, false)] {
        let bucket = Bucket::new();
        let (node, mut writer, records) = after_uploaded_transaction(&bucket, commits).await;
        if loses_next_record {
            writer.write(&mut node.client().await, "t").await;
        }
        // Only the waiting batch or marker can cause a check.
        let settings = [bucket.settings(), vec![(CHECK_INTERVAL, "600000")]].concat();
        let lose = |data: &std::path::Path| replace_log(data, &records);
        let node = node.reopen_after(&settings, lose).await.serve().await;
        let (mut client, mut writer) = (node.client().await, writer.reconnected(node.client().await));
        if !loses_next_record {
            writer.write(&mut client, "t").await;
        }
        assert_eq!(writer.end(!commits).await, ErrorCode::NONE);
        let aborted = aborted_below(&mut client, 2).await;
        assert_eq!(aborted.contains(&0), !commits, "{commits} {loses_next_record}");
        // The waiting marker is written too, and ends only the second transaction.
        let aborted = aborted_below(&mut client, if loses_next_record { 3 } else { 4 }).await;
        assert_eq!(aborted.contains(&2), commits && !loses_next_record, "{commits} {loses_next_record}");
        node.stop().await;
    }
}

#[tokio::test]
async fn an_uploaded_record_stays_committed_after_its_marker_and_its_decision_are_lost() {
    let bucket = Bucket::new();
    let (node, _, records) = after_uploaded_transaction(&bucket, true).await;
    let settings = [bucket.settings(), vec![(CHECK_INTERVAL, "20")]].concat();
    bucket.set_failing(true);
    let lose = |data: &std::path::Path| replace_log(data, &records);
    let node = node.reopen_after(&settings, lose).await.serve().await;
    until(async || list_offset(&node, -1).await.is_ok()).await;
    let node = lose_power(node, &settings, &[("__transaction_state-0", 0)]).await;
    until(async || list_offset(&node, -1).await.is_ok()).await;

    // Without the bucket, the transaction stays open and other producers can write.
    let mut client = node.client().await;
    wait_until(|| metrics(&node).fetches.errors > 1).await;
    assert_eq!(client.produce("t", 0, batch(&["other"])).await.base_offset, 1);
    assert_eq!(committed(&mut client).await.0, 0);

    bucket.set_failing(false);
    assert!(aborted_below(&mut client, 3).await.is_empty());
    wait_until(|| node.coordinators.transactions().hanging_ended() == (0, 1)).await;
    node.stop().await;
}

#[tokio::test]
async fn the_coordinator_decides_a_lost_marker_if_the_uploaded_metadata_is_missing() {
    let bucket = Bucket::new();
    let (node, writer, records) = after_uploaded_transaction(&bucket, true).await;
    let log = remote(&node).unwrap();
    let lose = |data: &std::path::Path| {
        replace_log(data, &records);
        fs::remove_file(bucket.path(&log.partition.metadata_key(log.segments[0].id))).unwrap();
    };
    let settings = [bucket.settings(), vec![(CHECK_INTERVAL, "20")]].concat();
    let node = node.reopen_after(&settings, lose).await.serve().await;
    let mut client = node.client().await;
    assert!(aborted_below(&mut client, 2).await.is_empty());
    writer.reconnected(node.client().await).write(&mut client, "t").await;
    node.stop().await;
}

fn assert_set_aside_and_reported(node: &Node, records: &[u8]) {
    let files = partition(node).log().set_aside_files().unwrap();
    assert!(files.iter().any(|file| fs::read(&file.path).unwrap() == records));
    assert!(node.broker.world().problems.list().iter().any(|it| it.kind == "records_set_aside"));
}

#[tokio::test]
async fn a_leader_that_lost_uploaded_records_sets_aside_those_whose_object_is_missing() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    segments(&node, 2).await;
    let log = until_uploaded(&node).await;
    let object = bucket.path(&log.partition.log_key(log.segments[0].id));
    let records = fs::read(&object).unwrap();
    // The restart cannot complete without this object.
    let producers = bucket.path(&log.partition.metadata_key(log.segments[1].id));
    let moved = bucket.dir.path().join("moved");
    // Only the disk keeps the first segment, and only the bucket the second.
    let lose = |data: &std::path::Path| {
        replace_log(data, &records);
        fs::remove_file(&object).unwrap();
        fs::rename(&producers, &moved).unwrap();
    };
    let node = node.reopen_after(&bucket.settings(), lose).await.serve().await;
    until(async || node.broker.partitions().tiering.as_ref().unwrap().permit().await.is_ok()).await;
    let errors =
        || node.broker.numbers().iter().find_map(|it| it.remote).map_or(0, |it| it.bootstraps.errors);
    let before = errors();
    wait_until(|| errors() > before + 1).await;
    assert!(remote(&node).unwrap().contains(log.segments[0].id), "the segment can still be restored");
    fs::rename(moved, producers).unwrap();
    until(async || list_offset(&node, -1).await == Ok(4)).await;
    assert_set_aside_and_reported(&node, &records);
    base::marks::assert_reached("broker.restart_keeps_records_of_missing_objects");
    node.stop().await;
}

#[tokio::test]
async fn a_leader_that_lost_uploaded_records_sets_aside_those_in_a_gap() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    segments(&node, 2).await;
    let log = until_uploaded(&node).await;
    let first = log.segments[0].id;
    let records = fs::read(bucket.path(&log.partition.log_key(first))).unwrap();
    // A read-only leader does not close the gap.
    let settings = [bucket.settings(), vec![("remote.log.storage.read.only", "true")]].concat();
    let node = node.restart(&settings).await;
    until(async || list_offset(&node, -1).await == Ok(4)).await;
    fs::remove_file(bucket.path(&log.partition.log_key(first))).unwrap();
    node.controller.drop_remote_segments(log.partition, &[first]).await.unwrap();
    let lose = |data: &std::path::Path| replace_log(data, &records);
    let node = node.reopen_after(&settings, lose).await.serve().await;
    until(async || list_offset(&node, -1).await == Ok(4)).await;
    assert_set_aside_and_reported(&node, &records);
    node.stop().await;
}

#[tokio::test]
async fn a_leader_knows_where_an_epoch_ends_within_a_gap() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    segments(&node, 1).await;
    let node = node.restart(&bucket.settings()).await;
    until(async || list_offset(&node, -1).await == Ok(2)).await;
    segments(&node, 1).await;
    let log = offload(&node).await;
    // A read-only leader does not close the gap.
    let settings = [bucket.settings(), vec![("remote.log.storage.read.only", "true")]].concat();
    let node = node.restart(&settings).await;
    until(async || list_offset(&node, -1).await == Ok(4)).await;
    fs::remove_file(bucket.path(&log.partition.log_key(log.segments[1].id))).unwrap();
    node.controller.drop_remote_segments(log.partition, &[log.segments[1].id]).await.unwrap();
    let node = node.restart(&settings).await;
    until(async || list_offset(&node, -1).await == Ok(4)).await;
    assert!(remote(&node).unwrap().gaps().eq(std::iter::once(2..4)));
    // A follower that has later records of the first epoch must truncate them, and not upload them.
    assert_eq!(partition(&node).epoch_end(0, -1).unwrap().end_offset, 2);
    node.stop().await;
}

#[tokio::test]
async fn a_deleted_gap_does_not_hide_the_epochs_after_it() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    segments(&node, 1).await;
    let node = node.restart(&bucket.settings()).await;
    until(async || list_offset(&node, -1).await == Ok(2)).await;
    segments(&node, 1).await;
    let log = offload(&node).await;
    let last_epoch = log.epoch_at(3).unwrap();
    // A read-only leader does not close the gap.
    let settings = [bucket.settings(), vec![("remote.log.storage.read.only", "true")]].concat();
    let node = node.restart(&settings).await;
    until(async || list_offset(&node, -1).await == Ok(4)).await;
    fs::remove_file(bucket.path(&log.partition.log_key(log.segments[0].id))).unwrap();
    node.controller.drop_remote_segments(log.partition, &[log.segments[0].id]).await.unwrap();
    delete_records(&node, 4).await;
    until(async || list_offset(&node, -2).await == Ok(4)).await;
    // With an earlier epoch, a follower would set its last committed records aside and report a loss.
    let end = partition(&node).epoch_end(last_epoch, -1).unwrap();
    assert_eq!((end.leader_epoch, end.end_offset), (last_epoch, 4));
    node.stop().await;
}

#[tokio::test]
async fn the_only_replica_replaces_a_corrupt_segment_with_the_uploaded_one() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    segments(&node, 3).await;
    until_uploaded(&node).await;
    let path = partition(&node).log().dir().join("00000000000000000002.log");
    let mut bytes = fs::read(&path).unwrap();
    // This byte is in the first record.
    bytes[65] ^= 1;
    fs::write(&path, bytes).unwrap();
    assert!(partition(&node).log().scrub(2, 1 << 20).is_err());
    wait_until(|| partition(&node).log().log_start_offset() == 4).await;
    assert_eq!(partition(&node).log().corrupt_offset(), None);
    assert_reads(&node, 0..6).await;
    base::marks::assert_reached("broker.corrupt_segment_replaced_by_bucket");
    node.stop().await;
}

#[tokio::test]
async fn new_replicas_copy_only_the_tail_and_know_the_producers() {
    let bucket = Bucket::new();
    let cluster = Cluster::with(&bucket.settings()).await;
    cluster.create("t", &[1]).await;
    let first = cluster.node(1);
    configure(first, TIERED).await;
    let idempotent = builder(&[(None, Some("once"))]).producer(7, 0, 0).build().unwrap().to_bytes();
    segment(first, [idempotent.clone()]).await;
    offload(first).await;
    segments(first, 1).await;
    until_uploaded(first).await;
    for (target, local_start) in [(2, 1), (3, 3)] {
        let partitions = vec![ReassignablePartition { partition_index: 0, replicas: Some(vec![target]) }];
        let topics = vec![ReassignableTopic { name: "t".into(), partitions }];
        let request = AlterPartitionReassignmentsRequest { timeout_ms: 10_000, topics, ..Default::default() };
        assert_eq!(
            call!(first.client().await, AlterPartitionReassignments 1, request).error_code,
            ErrorCode::NONE
        );
        let node = cluster.node(target);
        until(async || list_offset(node, -1).await == Ok(3)).await;
        assert_eq!(partition(node).log().log_start_offset(), local_start);
        assert_eq!(node.client().await.produce("t", 0, idempotent.clone()).await.base_offset, 0);
        assert_reads(node, 0..3).await;
        set(node, "follower.fetch.last.tiered.offset.enable", "true").await;
    }
    cluster.stop().await;
}

#[tokio::test]
async fn a_corrupt_producer_snapshot_is_replaced_from_the_bucket() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    let idempotent = builder(&[(None, Some("once"))]).producer(7, 0, 0).build().unwrap().to_bytes();
    segment(&node, [idempotent.clone()]).await;
    offload(&node).await;
    let corrupt =
        |data: &std::path::Path| fs::write(data.join("t-0/00000000000000000001.snapshot"), "x").unwrap();
    let node = node.reopen_after(&bucket.settings(), corrupt).await.serve().await;
    until(async || list_offset(&node, -1).await.is_ok()).await;
    assert_eq!(node.client().await.produce("t", 0, idempotent).await.base_offset, 0);
    node.stop().await;
}
