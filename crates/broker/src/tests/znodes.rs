//! The topic `__znodes` through the broker's API, with a feed made of batches in memory.
use super::{Node, Setup, WALL_START_MS, batch, builder, fetch_partition, fetch_request};
use crate::ErrorCode;
use crate::requests::{
    Acks, FetchPartition, FetchRequest, Isolation, ListOffset, ProducePartition, ProduceRequest, Replica,
    TopicKey,
};
use crate::znodes::{ZNODES_TOPIC, ZnodeFeed, ZnodeFeedError, ZnodeProduced, ZnodeRecords};
use base::Mutex;
use bytes::Bytes;
use ensemble::{Identities, address_identity};
use log::{Batch, BatchBuilder};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// A tree that accepts everything except paths below `/closed`.
struct Feed {
    batches: Mutex<Vec<Batch>>,
    high_watermark: watch::Sender<i64>,
    /// The identities of the readers and writers.
    requesters: Mutex<Vec<Identities>>,
}

impl Feed {
    fn new() -> Arc<Feed> {
        let high_watermark = watch::channel(0).0;
        Arc::new(Feed { batches: Mutex::default(), high_watermark, requesters: Mutex::default() })
    }

    fn write(&self, records: &[(Arc<str>, Option<Bytes>)]) -> i64 {
        let mut batches = self.batches.lock();
        let base = batches.last().map_or(0, |last| last.header().next_offset());
        let mut builder = BatchBuilder::new(base).leader_epoch(1);
        for (path, value) in records {
            builder.append(WALL_START_MS, Some(path.as_bytes()), value.as_deref(), &[]).expect("small");
        }
        let batch = builder.build().expect("small");
        let end = batch.header().next_offset();
        batches.push(batch);
        drop(batches);
        self.high_watermark.send_replace(end);
        base
    }
}

impl ZnodeFeed for Feed {
    fn check_access(&self, _: &Identities) -> Result<(), ensemble::AccessDenied> {
        Ok(())
    }

    fn read(
        &self,
        identities: &Identities,
        offset: i64,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<Vec<Bytes>, ZnodeFeedError> {
        self.requesters.lock().push(identities.clone());
        if offset < 0 || offset > self.high_watermark() {
            return Err(ZnodeFeedError::OutOfRange);
        }
        let batches = self.batches.lock();
        let mut left = max_bytes;
        let mut chunks = Vec::new();
        for batch in batches.iter().filter(|batch| batch.header().next_offset() > offset) {
            if batch.size() > left && !(at_least_one && chunks.is_empty()) {
                break;
            }
            left = left.saturating_sub(batch.size());
            chunks.push(batch.to_bytes());
        }
        Ok(chunks)
    }

    fn high_watermark(&self) -> i64 {
        *self.high_watermark.borrow()
    }

    fn log_start(&self) -> i64 {
        0
    }

    fn leader_epoch(&self) -> i32 {
        1
    }

    fn end_offset_for_epoch(&self, epoch: i32) -> (i32, i64) {
        if epoch >= 1 { (1, self.high_watermark()) } else { (-1, -1) }
    }

    fn offset_for_timestamp(&self, timestamp: i64) -> Result<Option<(i64, i64)>, ZnodeFeedError> {
        Ok((timestamp <= WALL_START_MS && self.high_watermark() > 0).then_some((0, WALL_START_MS)))
    }

    fn size(&self) -> u64 {
        self.batches.lock().iter().map(|batch| batch.size() as u64).sum()
    }

    fn subscribe(&self) -> watch::Receiver<i64> {
        self.high_watermark.subscribe()
    }

    fn has_reached(&self, _: ensemble::ProducerSequence) -> bool {
        false
    }

    fn produce<'a>(
        &'a self,
        records: ZnodeRecords,
        identities: &'a Identities,
        _: Option<ensemble::ProducerSequence>,
    ) -> ZnodeProduced<'a> {
        Box::pin(async move {
            self.requesters.lock().push(identities.clone());
            if records.iter().any(|(path, _)| &**path == "/away") {
                return Err(ZnodeFeedError::NotServing);
            }
            match records.iter().position(|(path, _)| path.starts_with("/closed")) {
                Some(index) => Err(ZnodeFeedError::Refused { index, message: "no such parent".to_owned() }),
                None => Ok(self.write(&records)),
            }
        })
    }
}

async fn node() -> (Node, Arc<Feed>) {
    let feed = Feed::new();
    let mut setup = Setup::new(&[]);
    setup.znodes = Some(feed.clone());
    (setup.start().await, feed)
}

fn keyed(records: &[(&[u8], Option<&[u8]>)]) -> Bytes {
    let mut builder = BatchBuilder::new(0);
    for (key, value) in records {
        builder.append(WALL_START_MS, Some(key), *value, &[]).expect("small");
    }
    builder.build().expect("small").to_bytes()
}

fn fetch(topic: TopicKey, offset: i64, max_wait_ms: i32) -> FetchRequest {
    let by_id = matches!(topic, TopicKey::Id(_));
    let request = fetch_request(vec![FetchPartition { topic, ..fetch_partition("", 0, offset) }]);
    FetchRequest { max_wait_ms, max_bytes: 1 << 20, by_id, ..request }
}

#[tokio::test]
async fn a_batch_is_one_transaction_and_its_offset_the_zxid() {
    let (node, feed) = node().await;
    feed.write(&[("/before".into(), None)]);
    let records = keyed(&[(b"/a", Some(b"1")), (b"/b", None)]);
    let reply = node.produce_to(ZNODES_TOPIC, 0, Acks::All, records).await;
    assert_eq!((reply.error, reply.base_offset), (ErrorCode::NONE, 1));
    let batches = feed.batches.lock();
    assert_eq!((batches.len(), batches[1].header().record_count), (2, 2));
}

#[tokio::test]
async fn the_tree_receives_the_identities_of_readers_and_writers() {
    let (node, feed) = node().await;
    let ann = address_identity([10, 0, 0, 7].into());
    let topic = TopicKey::Name(ZNODES_TOPIC.into());
    let records = keyed(&[(b"/a", Some(b"1"))]);
    let request = ProduceRequest {
        acks: Acks::All,
        timeout_ms: 1_000,
        allows_zstd: true,
        identities: ann.clone(),
        partitions: vec![ProducePartition { topic: topic.clone(), partition: 0, records }],
    };
    assert_eq!(node.broker.produce(request).await[0].error, ErrorCode::NONE);
    // A client that claims to be a broker still reads with its own identities.
    for replica in [None, Some(Replica { id: 1, epoch: -1 })] {
        let request = FetchRequest { identities: ann.clone(), replica, ..fetch(topic.clone(), 0, 0) };
        assert!(!node.broker.fetch(request).await.partitions[0].records.is_empty());
    }
    assert_eq!(*feed.requesters.lock(), [ann.clone(), ann.clone(), ann]);
}

#[tokio::test]
async fn a_batch_that_the_tree_rejects_fails_as_a_whole_with_a_message() {
    let (node, feed) = node().await;
    let reply =
        node.produce_to(ZNODES_TOPIC, 0, Acks::All, keyed(&[(b"/a", None), (b"/closed/x", None)])).await;
    assert_eq!(reply.error, ErrorCode::INVALID_RECORD);
    assert_eq!(reply.record_errors, [(1, "no such parent".to_owned())]);
    let bad = keyed(&[(b"/a", None), (b"session:0x1", None), (b"\xff", None)]);
    let reply = node.produce_to(ZNODES_TOPIC, 0, Acks::All, bad).await;
    assert_eq!(reply.error, ErrorCode::INVALID_RECORD);
    assert_eq!(reply.record_errors.iter().map(|(index, _)| *index).collect::<Vec<_>>(), [1, 2]);
    let mut keyless = builder(WALL_START_MS, &[]);
    keyless.append(WALL_START_MS, None, Some(b"x"), &[]).expect("small");
    let reply = node.produce_to(ZNODES_TOPIC, 0, Acks::All, keyless.build().expect("small").to_bytes()).await;
    assert_eq!(reply.error, ErrorCode::INVALID_RECORD);
    assert_eq!(feed.batches.lock().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn consumers_read_it_and_wait_for_it_like_any_topic() {
    let (node, feed) = node().await;
    feed.write(&[("/a".into(), Some(Bytes::from_static(b"1")))]);
    node.cluster.put(ZNODES_TOPIC, 1, &[]);
    node.settle().await;
    assert_eq!(node.dir_names("__znodes").len(), 0, "the broker does not create its directory");
    let id = node.cluster.views.borrow().topic(ZNODES_TOPIC).expect("it was created").id;
    for topic in [TopicKey::Name(ZNODES_TOPIC.into()), TopicKey::Id(id)] {
        assert_eq!(node.broker.current_leader(&topic, 0), Some((0, 1)));
        let fetched = node.broker.fetch(fetch(topic, 0, 0)).await.partitions.remove(0);
        assert_eq!(
            (fetched.error, fetched.high_watermark, fetched.records.is_empty()),
            (ErrorCode::NONE, 1, false)
        );
    }
    let broker = node.broker.clone();
    let waiting = tokio::spawn(async move {
        broker.fetch(fetch(TopicKey::Name(ZNODES_TOPIC.into()), 1, 60_000)).await.partitions.remove(0)
    });
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert!(!waiting.is_finished());
    feed.write(&[("/b".into(), None)]);
    let fetched = waiting.await.expect("it ends");
    assert_eq!((fetched.high_watermark, fetched.records.is_empty()), (2, false));
    let beyond =
        node.broker.fetch(fetch(TopicKey::Name(ZNODES_TOPIC.into()), 9, 0)).await.partitions.remove(0);
    assert_eq!(beyond.error, ErrorCode::OFFSET_OUT_OF_RANGE);
}

#[tokio::test]
async fn its_offsets_can_be_listed_and_its_size_described() {
    let (node, feed) = node().await;
    feed.write(&[("/a".into(), None), ("/b".into(), None)]);
    let list = |timestamp| {
        let wanted =
            ListOffset { topic: ZNODES_TOPIC.into(), partition: 0, current_leader_epoch: -1, timestamp };
        let listed = node.broker.list_offsets(Isolation::ReadUncommitted, &[wanted])[0];
        assert_eq!(listed.error, ErrorCode::NONE);
        listed.offset
    };
    assert_eq!([-1, -2, -3, WALL_START_MS, WALL_START_MS + 1].map(list), [2, 0, 1, 0, -1]);
    let described = node.broker.describe_log_dirs(&|_, _| true);
    assert_eq!(&*described[0].replicas[0].topic, ZNODES_TOPIC);
    let delete = crate::DeleteRecords { topic: ZNODES_TOPIC.into(), partition: 0, offset: 1 };
    assert_eq!(node.broker.delete_records(vec![delete], 1_000).await[0].error, ErrorCode::POLICY_VIOLATION);
    let other = node.produce_to(ZNODES_TOPIC, 1, Acks::All, batch(&["a"])).await;
    assert_eq!(other.error, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
}

#[tokio::test]
async fn the_uncompressed_size_of_a_batch_is_bounded() {
    let (node, feed) = node().await;
    let mut builder = BatchBuilder::new(0).compression(log::Compression::new(log::Codec::Gzip));
    builder.append(WALL_START_MS, Some(b"/a"), Some(&vec![0; 2 << 20]), &[]).expect("small");
    let records = builder.build().expect("small").to_bytes();
    let reply = node.produce_to(ZNODES_TOPIC, 0, Acks::All, records).await;
    assert_eq!(reply.error, ErrorCode::MESSAGE_TOO_LARGE);
    assert_eq!(feed.batches.lock().len(), 0);
}

fn sequenced(sequence: i32, path: &[u8]) -> Bytes {
    let mut builder = BatchBuilder::new(0).producer(7, 0, sequence);
    builder.append(WALL_START_MS, Some(path), None, &[]).expect("small");
    builder.build().expect("small").to_bytes()
}

#[tokio::test]
async fn idempotent_batches_are_written_once_and_in_order() {
    let (node, feed) = node().await;
    let produce = |sequence, path| node.produce_to(ZNODES_TOPIC, 0, Acks::All, sequenced(sequence, path));
    let first = produce(0, b"/a").await;
    let again = produce(0, b"/a").await;
    assert_eq!((again.error, again.base_offset), (ErrorCode::NONE, first.base_offset));
    assert_eq!(feed.batches.lock().len(), 1);
    assert_eq!(produce(1, b"/away").await.error, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    assert_eq!(produce(2, b"/b").await.error, ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_eq!(produce(1, b"/back").await.error, ErrorCode::NONE);
    assert_eq!(produce(2, b"/b").await.error, ErrorCode::NONE);
}

#[tokio::test]
async fn a_rejection_carries_the_quorums_epoch() {
    let (node, _feed) = node().await;
    let reply = node.produce_to(ZNODES_TOPIC, 0, Acks::All, keyed(&[(b"/away", None)])).await;
    assert_eq!((reply.error, reply.current_leader), (ErrorCode::NOT_LEADER_OR_FOLLOWER, Some((0, 1))));
}

#[tokio::test(start_paused = true)]
async fn read_ahead_is_suspended_only_while_znodes_are_written() {
    let (node, feed) = node().await;
    let reads = &node.broker.partitions().cold_reads;
    assert!(!reads.has_recent_znode_writes());
    feed.write(&[("/a".into(), None)]);
    assert!(reads.has_recent_znode_writes());
    tokio::time::sleep(Duration::from_millis(10)).await;
    assert!(reads.has_recent_znode_writes());
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert!(!reads.has_recent_znode_writes());
}
