//! Detects the clients that write to the source directly.
//!
//! A partition's leader records the offsets of the batches that it forwards. Once per interval it reads the source's end offset,
//! and then the start of each new range that it did not forward. A batch there that is no transaction marker is a direct write.
//! Copying costs nothing extra, and records that were written before the link started are not mistaken for new ones.
//!
//! Invariant: a new leader does not know what its predecessor forwarded, so it reports for how long it has watched.
use super::Forwarder;
use super::upstream::{PartitionName, Upstream};
use broker::{Cursor, CursorError, RequiredRole};
use controller::link::{DirectClient, LinkState, NodeStatus};
use controller::view::{OFFSETS_TOPIC, is_internal_topic};
use kafka_wire::{Bytes, OffsetsTopicKey, Request, abs_java_hash};
use log::{Batch, BatchHeader, LogEntry, Scratch};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
/// How long clients are remembered after their last request. A rebalance can block a group member for five minutes.
const RETENTION_MS: u64 = 600_000;
/// A group's commits count as forwarded for this long after one was forwarded.
const COMMIT_MATCH_MS: u64 = 30_000;
/// How much of a range is read.
const SAMPLE_BYTES: usize = 32 << 10;
/// How far before the end the first scan of a standby starts: one record, and the marker after it.
const LOOKBACK_OFFSETS: i64 = 2;
/// The limits on what is remembered per partition and per node.
const RANGES_MAX: usize = 4096;
const UNACKNOWLEDGED_MAX: usize = 32;
const WRITERS_MAX: usize = 1000;
const MEMBERS_MAX: usize = 100_000;

/// What this node has forwarded, and which other writes it has found.
#[derive(Default)]
pub(super) struct Activity {
    partitions: BTreeMap<PartitionName, PartitionActivity>,
    /// The time of the last forwarded request, by the hash of the member ID.
    members: BTreeMap<i32, u64>,
    /// The time of the last forwarded commit, by the hash of the group ID.
    commits: BTreeMap<i32, u64>,
    /// The time of the last direct write. It can precede the start of the monotonic clock.
    writers: BTreeMap<Writer, i64>,
    /// When the last complete scan began. Clients are known to be idle only until then.
    scanned_ms: u64,
    /// Held during a scan, which takes its ranges before it examines them.
    scanning: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Writer {
    Producer { topic: Arc<str>, id: Option<i64> },
    Group(String),
}

#[derive(Default)]
struct PartitionActivity {
    /// The source's end offset when this leader first saw it, and the offset below which everything is examined.
    progress: Option<(i64, i64)>,
    /// When this leader first saw the source's end offset.
    since_ms: u64,
    /// The start and end of forwarded ranges.
    forwarded: BTreeMap<i64, i64>,
    /// The CRCs of forwarded batches whose offset is unknown.
    unacknowledged: VecDeque<u32>,
}

impl PartitionActivity {
    fn add(&mut self, range: Range<i64>) {
        if self.forwarded.len() >= RANGES_MAX {
            // The copy is far behind, which prevents a promotion by itself.
            *self = PartitionActivity::default();
        }
        match self.forwarded.range_mut(..=range.start).next_back() {
            Some((_, end)) if *end >= range.start => *end = range.end.max(*end),
            _ => _ = self.forwarded.insert(range.start, range.end),
        }
    }

    /// Returns the unexamined ranges below `end` that were not forwarded, and marks them as examined.
    fn take_gaps(&mut self, end: i64) -> Vec<Range<i64>> {
        let (Some((_, position)), mut gaps) = (&mut self.progress, Vec::new()) else { return Vec::new() };
        while let Some(entry) = self.forwarded.first_entry().filter(|it| *it.key() < end) {
            gaps.push(*position..*entry.key());
            *position = entry.remove().max(*position);
        }
        gaps.push(*position..end);
        *position = end.max(*position);
        gaps.retain(|gap| !gap.is_empty());
        gaps
    }
}

impl Activity {
    /// Records a forwarded batch. Without a base offset, the source may or may not have appended it.
    pub(super) fn on_batch(&mut self, name: PartitionName, header: &BatchHeader, base_offset: Option<i64>) {
        let partition = self.partitions.entry(name).or_default();
        match base_offset.filter(|offset| *offset >= 0) {
            Some(base) => partition.add(base..base.saturating_add(i64::from(header.last_offset_delta) + 1)),
            None if partition.unacknowledged.contains(&header.crc) => {}
            None => {
                partition.unacknowledged.push_front(header.crc);
                partition.unacknowledged.truncate(UNACKNOWLEDGED_MAX);
            }
        }
    }

    /// Records a request that is forwarded to a coordinator.
    pub(super) fn on_group_request(&mut self, request: &Request, now_ms: u64) {
        let (times, id) = match request {
            Request::JoinGroup(it) => (&mut self.members, &it.member_id),
            Request::SyncGroup(it) => (&mut self.members, &it.member_id),
            Request::Heartbeat(it) => (&mut self.members, &it.member_id),
            Request::ConsumerGroupHeartbeat(it) => (&mut self.members, &it.member_id),
            Request::StreamsGroupHeartbeat(it) => (&mut self.members, &it.member_id),
            Request::OffsetCommit(it) => (&mut self.commits, &it.group_id),
            Request::TxnOffsetCommit(it) => (&mut self.commits, &it.group_id),
            _ => return,
        };
        if times.len() >= MEMBERS_MAX {
            times.pop_first();
        }
        times.insert(abs_java_hash(id), now_ms);
    }

    pub(super) fn report(&self, status: &mut NodeStatus, now_ms: u64) {
        let watched =
            status.partitions.iter().filter(|it| is_scanned(&it.topic)).filter_map(|led| {
                match self.partitions.get(&(led.topic.as_str().into(), led.partition)) {
                    Some(PartitionActivity { progress: Some((0, _)), .. }) => None,
                    Some(PartitionActivity { progress: Some(_), since_ms, .. }) => {
                        Some(now_ms.saturating_sub(*since_ms))
                    }
                    _ => Some(0),
                }
            });
        status.watched_ms = watched.min();
        status.scan_age_ms = now_ms.saturating_sub(self.scanned_ms);
        status.forwarded_members.extend(self.members.keys());
        status.direct_clients.extend(self.writers.iter().map(|(writer, at_ms)| {
            let client = DirectClient {
                idle_ms: self.scanned_ms.saturating_add_signed(-*at_ms),
                ..Default::default()
            };
            match writer {
                Writer::Producer { topic, id } => {
                    DirectClient { topic: Some(topic.to_string()), producer_id: *id, ..client }
                }
                Writer::Group(group) => DirectClient { group: Some(group.clone()), ..client },
            }
        }));
    }

    /// Ends a scan that began at `now_ms`, and forgets old clients.
    fn complete_scan(&mut self, now_ms: u64) {
        self.scanned_ms = now_ms;
        self.members.retain(|_, at_ms| *at_ms + RETENTION_MS > now_ms);
        self.commits.retain(|_, at_ms| *at_ms + COMMIT_MATCH_MS > now_ms);
        self.writers.retain(|_, at_ms| *at_ms + RETENTION_MS as i64 > now_ms as i64);
    }

    /// Examines a batch at an offset that was not forwarded.
    fn examine(&mut self, name: &PartitionName, batch: &Batch, now_ms: u64, wall_ms: i64) {
        let (header, Some(partition)) = (batch.header(), self.partitions.get(name)) else { return };
        let is_old = partition.progress.is_some_and(|(first_end, _)| header.base_offset < first_end);
        let age_ms = if is_old { wall_ms.saturating_sub(header.max_timestamp).max(0) } else { 0 };
        if header.is_control()
            || partition.unacknowledged.contains(&header.crc)
            || age_ms >= RETENTION_MS as i64
        {
            return;
        }
        let at_ms = now_ms as i64 - age_ms;
        if &*name.0 != OFFSETS_TOPIC {
            let id = header.has_producer_id().then_some(header.producer_id);
            return self.add_writer(Writer::Producer { topic: name.0.clone(), id }, at_ms);
        }
        // Consumers with manually assigned partitions are no group members, so only their commits show them.
        let _unreadable = batch.walk(0, &mut Scratch::new(), |entry| {
            if let LogEntry::Record { record, .. } = entry
                && let (Some(key), Some(_)) = (record.key, record.value)
                && let Ok(Some(OffsetsTopicKey::Offset(key))) =
                    OffsetsTopicKey::decode(Bytes::copy_from_slice(key))
                && !self.commits.contains_key(&abs_java_hash(&key.group))
            {
                self.add_writer(Writer::Group(key.group.into()), at_ms);
            }
        });
    }

    fn add_writer(&mut self, writer: Writer, at_ms: i64) {
        let latest = self.writers.entry(writer).or_insert(at_ms);
        *latest = at_ms.max(*latest);
        if self.writers.len() > WRITERS_MAX
            && let Some(oldest) = self.writers.iter().min_by_key(|(_, at_ms)| **at_ms).map(|it| it.0.clone())
        {
            self.writers.remove(&oldest);
        }
    }
}

fn is_scanned(topic: &str) -> bool {
    !is_internal_topic(topic) || topic == OFFSETS_TOPIC
}

/// Looks for direct writes while the source orders the writes.
pub(super) async fn monitor(forwarder: &Forwarder, upstream: &Upstream) {
    loop {
        forwarder.while_link(|link| !link.state.copies()).await;
        let scanning = async {
            loop {
                scan(forwarder, upstream).await;
                tokio::time::sleep(INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = forwarder.while_link(|link| link.state.copies()) => {}
            _ = scanning => {}
        }
        // Records that are written back after a promotion are no direct writes.
        *upstream.activity.lock() = Activity::default();
        tokio::task::yield_now().await;
    }
}

/// Examines everything that has been copied so far.
pub(super) async fn scan(forwarder: &Forwarder, upstream: &Upstream) {
    let scanning = upstream.activity.lock().scanning.clone();
    let _scanning = scanning.lock().await;
    let (view, begun_ms) = (forwarder.view(), forwarder.now_ms());
    let Some(link) = &view.link else { return };
    let mut led: Vec<PartitionName> = Vec::new();
    for topic in view.topics.values() {
        if link.copies(&topic.name) && is_scanned(&topic.name) {
            let own = (0..).zip(&topic.partitions).filter(|(_, it)| it.leader == forwarder.node_id);
            led.extend(own.map(|(index, _)| (topic.name.clone(), index)));
        }
    }
    upstream.activity.lock().partitions.retain(|name, _| led.binary_search(name).is_ok());
    let partitions = forwarder.broker.partitions();
    let ends = source_ends(forwarder, upstream, &led).await;
    let copied: Vec<_> =
        led.iter().map(|it| partitions.get(&it.0, it.1).map_or(0, |it| it.high_watermark())).collect();
    // Afterwards, every forwarded batch below those offsets is recorded.
    forwarder.drain().await;
    // In other states, a previous leader may have forwarded the last batch.
    let lookback = if link.state == LinkState::Following { LOOKBACK_OFFSETS } else { 0 };
    for ((name, source_end), copied_end) in led.iter().zip(ends).zip(copied) {
        if let Some(end) = source_end {
            let mut activity = upstream.activity.lock();
            let partition = activity.partitions.entry(name.clone()).or_default();
            if partition.progress.is_none() {
                (partition.progress, partition.since_ms) = (Some((end, end - lookback)), forwarder.now_ms());
            }
        }
        if let Err(error) = scan_partition(forwarder, upstream, name, source_end.unwrap_or(copied_end)).await
        {
            // Some ranges were not examined, so the watched time starts again.
            upstream.activity.lock().partitions.entry(name.clone()).or_default().progress = None;
            tracing::debug!(topic = &*name.0, partition = name.1, %error, "cannot look for direct writes");
        }
    }
    upstream.activity.lock().complete_scan(begun_ms);
}

/// The source's end offsets. They also end the wait of consumers that fetch beyond them.
async fn source_ends(
    forwarder: &Forwarder,
    upstream: &Upstream,
    names: &[PartitionName],
) -> Vec<Option<i64>> {
    let local = names.iter().map(|(topic, index)| forwarder.broker.partitions().get(topic, *index));
    let awaited: Vec<_> = local.map(|it| it.map(|it| (it.take_awaited_offset(), it))).collect();
    let ends = upstream
        .list_offsets(names.to_vec(), &vec![client::kafka::list_offsets::LATEST; names.len()], 0)
        .await;
    let check = |(end, awaited): (Result<broker::ListedOffset, _>, Option<(i64, Arc<broker::Partition>)>)| {
        let end = end.ok().filter(|it| !it.error.is_error() && it.offset >= 0).map(|it| it.offset);
        if let Some((offset, partition)) = awaited {
            partition.check_awaited_offset(offset, end.unwrap_or(i64::MAX));
        }
        end
    };
    ends.into_iter().zip(awaited).map(check).collect()
}

async fn scan_partition(
    forwarder: &Forwarder,
    upstream: &Upstream,
    name: &PartitionName,
    end: i64,
) -> Result<(), CursorError> {
    let Some(partition) = forwarder.broker.partitions().get(&name.0, name.1) else { return Ok(()) };
    let fence = RequiredRole::Leader(partition.check_leader(-1).map_err(CursorError::Fenced)?);
    let end = end.min(partition.high_watermark());
    let gaps = upstream.activity.lock().partitions.entry(name.clone()).or_default().take_gaps(end);
    let world = forwarder.broker.world();
    for gap in gaps {
        let offsets = gap.start.max(partition.log_start_offset())..gap.end;
        let mut cursor = Cursor::new(&partition, offsets, fence, world.workers);
        while let Some(read) = cursor.read(SAMPLE_BYTES).await? {
            let mut activity = upstream.activity.lock();
            for batch in &read.batches {
                activity.examine(name, batch, forwarder.now_ms(), world.clock.wall_ms());
            }
            if read.batches.iter().any(|batch| !batch.header().is_control()) {
                break;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_range_that_was_not_forwarded_is_returned_once() {
        let mut partition = PartitionActivity { progress: Some((10, 10)), ..Default::default() };
        for range in [5..8, 15..20, 12..15, 15..20, 21..30, 40..41] {
            partition.add(range);
        }
        assert_eq!(partition.take_gaps(25), [10..12, 20..21]);
        assert_eq!(partition.take_gaps(25), []);
        assert_eq!(partition.take_gaps(50), [30..40, 41..50]);
        assert!(partition.forwarded.is_empty());
    }
}
