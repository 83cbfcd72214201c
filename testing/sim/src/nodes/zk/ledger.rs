//! The committed history of `__znodes`, as the nodes report it, and the state of every znode at every zxid.
//!
//! Invariant: an entry that any node has reported as committed never changes. Every node that later reports that offset must have
//! the same bytes.
use bytes::Bytes;
use controller::layout::{self, PartitionState, TopicAssignment};
use kafka_wire::messages::control_records::VotersRecord;
use kafka_wire::{Decoder, Message};
use log::{Batch, BatchHeader, CheckedBatches, RecordView, Scratch};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// The size of a batch's header.
const HEADER_SIZE: usize = 61;

/// The type of the control record that lists the voters.
const VOTERS: i16 = 6;
/// The parent of the partition state znodes.
const TOPICS: &str = "/brokers/topics/";
/// The topic that consensus replicates.
const ZNODES: &str = "/brokers/topics/__znodes/";

/// A znode at some zxid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::nodes) struct Node {
    pub(super) data: Bytes,
    pub(super) version: i32,
    pub(super) czxid: i64,
    pub(super) mzxid: i64,
    /// The session that an ephemeral belongs to.
    pub(super) owner: i64,
}

/// A session's lifetime in the history.
#[derive(Clone, Debug)]
pub(super) struct Span {
    pub(super) opened: i64,
    /// The transaction that closed it, when that was first seen, and the session that requested it.
    pub(super) closed: Option<(i64, u64, Option<i64>)>,
}

#[derive(Clone, Debug)]
pub(super) struct Transaction {
    pub(super) session: Option<i64>,
    /// What changed: path and data (none: deleted).
    pub(super) changes: Vec<(String, Option<Bytes>)>,
}

/// The latest state of a partition that brokers replicate.
#[derive(Debug)]
pub(in crate::nodes) struct PartitionEntry {
    pub(in crate::nodes) topic: String,
    pub(in crate::nodes) replicas: Vec<i32>,
    pub(in crate::nodes) state: PartitionState,
    pub(in crate::nodes) zxid: i64,
}

/// The history.
#[derive(Default)]
pub(in crate::nodes) struct Ledger {
    batches: BTreeMap<i64, Bytes>,
    end: i64,
    pub(super) transactions: BTreeMap<i64, Transaction>,
    paths: BTreeMap<String, Vec<(i64, Option<Node>)>>,
    pub(super) sessions: BTreeMap<i64, Span>,
    /// Live ephemeral znodes by owner.
    ephemerals: BTreeMap<i64, BTreeSet<String>>,
    /// The voters with their directory IDs, for each committed voters record, oldest first.
    voter_sets: Vec<BTreeMap<i32, Uuid>>,
    /// The end of the last of these records.
    voters_end: i64,
    /// By the path of the state.
    partitions: BTreeMap<String, PartitionEntry>,
    /// For each node: the segment and the offset that it was followed to, and the position there.
    cursors: BTreeMap<usize, ((i64, i64), usize)>,
}

impl Ledger {
    /// What changed in Kafka's part of the tree from an offset on: path and data.
    pub(in crate::nodes) fn kafka_changes(&self, from: i64) -> impl Iterator<Item = (i64, &str, &[u8])> {
        let transactions = self.transactions.range(from..);
        let changes = transactions.flat_map(|(zxid, transaction)| {
            transaction
                .changes
                .iter()
                .map(|(path, data)| (*zxid, path.as_str(), data.as_deref().unwrap_or(b"-")))
        });
        changes.filter(|(_, path, _)| path.starts_with("/brokers") || path.starts_with("/controller"))
    }

    /// The voters with their directory IDs, which are nil while unknown.
    pub(in crate::nodes) fn voters(&self) -> BTreeMap<i32, Uuid> {
        self.voter_sets.last().cloned().unwrap_or_default()
    }

    /// The minimum log end offset that includes all voters records.
    pub(in crate::nodes) fn voters_end(&self) -> i64 {
        self.voters_end
    }

    /// The voters as of each committed record, oldest first.
    pub(in crate::nodes) fn voter_sets(&self) -> &[BTreeMap<i32, Uuid>] {
        &self.voter_sets
    }

    /// The partitions that brokers replicate.
    pub(in crate::nodes) fn partitions(&self) -> impl Iterator<Item = &PartitionEntry> {
        self.partitions.values()
    }

    /// The partition whose state was written to this path.
    fn partition_at(&self, path: &str, zxid: i64) -> Option<PartitionEntry> {
        let (topic, index) = path.strip_prefix(TOPICS)?.strip_suffix("/state")?.split_once("/partitions/")?;
        let assignment = &self.at(&layout::topic_path(topic), zxid)?.data;
        let mut assignment: TopicAssignment = layout::decode("assignment", path, assignment).ok()?;
        let replicas = assignment.partitions.remove(&index.parse().ok()?)?;
        let state = layout::decode("partition state", path, &self.at(path, zxid)?.data).ok()?;
        (!path.starts_with(ZNODES)).then(|| PartitionEntry { topic: topic.to_owned(), replicas, state, zxid })
    }

    /// The zxid that created a znode, if it exists.
    pub(in crate::nodes) fn created_at(&self, path: &str) -> Option<i64> {
        self.at(path, i64::MAX).map(|node| node.czxid)
    }

    /// The end of what is known to be committed.
    pub(in crate::nodes) fn end(&self) -> i64 {
        self.end
    }

    /// Reads a node's committed entries from its disk, from `from` up to `end`, and returns the offset reached. `segments` are
    /// its log files by base offset; `archived` are those that a snapshot has replaced, oldest first, which may have unread entries.
    pub(in crate::nodes) fn follow(
        &mut self,
        node: usize,
        segments: &BTreeMap<i64, &[u8]>,
        archived: &[&[u8]],
        mut from: i64,
        end: i64,
        now_ms: u64,
    ) -> Result<i64, String> {
        let begins = segments.keys().next().copied().unwrap_or(0);
        if begins > self.end && self.end >= from {
            self.catch_up(node, archived, begins, now_ms)?;
        }
        while from < end {
            let segment = segments.range(..=from).next_back().or_else(|| segments.range(from..).next());
            let Some((base, content)) = segment else { return Ok(from) };
            // A log that begins later was made from a snapshot.
            from = from.max(*base);
            if from >= end {
                return Ok(from);
            }
            let before = from;
            let cursor = self.cursors.get(&node).filter(|(place, _)| *place == (*base, from));
            let mut at = cursor.map_or(0, |(_, at)| *at);
            while let Some(header) = content.get(at..at + HEADER_SIZE) {
                // Zeros were written ahead of what will be appended.
                if header.iter().all(|byte| *byte == 0) {
                    break;
                }
                let header = BatchHeader::parse(header)
                    .map_err(|error| format!("node {node} has a bad batch in its segment {base}: {error}"))?;
                let size = header.size();
                if header.next_offset() > from && from < end {
                    let bytes = content.get(at..at + size).map(Bytes::copy_from_slice);
                    let bytes = bytes.ok_or_else(|| format!("node {node} has half of a committed batch"))?;
                    from = header.next_offset();
                    self.compare(node, bytes, now_ms)?;
                    self.cursors.insert(node, ((*base, from), at + size));
                }
                at += size;
            }
            if from == before {
                // The rest is in the next segment, if it was rolled just now.
                match segments.range(base + 1..).next() {
                    Some((next, _)) if *next > from => from = *next,
                    _ => return Err(format!("node {node} calls {end} committed, but has nothing at {from}")),
                }
            }
        }
        Ok(from)
    }

    /// Reads new entries up to `to` from archived segments.
    fn catch_up(&mut self, node: usize, archived: &[&[u8]], to: i64, now_ms: u64) -> Result<(), String> {
        for content in archived {
            for batch in CheckedBatches::without_crc(Bytes::copy_from_slice(content)).map_while(Result::ok) {
                if batch.header().base_offset == self.end && batch.header().next_offset() <= to {
                    self.compare(node, batch.to_bytes(), now_ms)?;
                }
            }
        }
        Ok(())
    }

    fn compare(&mut self, node: usize, bytes: Bytes, now_ms: u64) -> Result<(), String> {
        let batch =
            Batch::parse_one(&bytes).map_err(|error| format!("node {node} has a bad batch: {error}"))?;
        if !batch.crc_is_valid() {
            return Err(format!("node {node} has a damaged batch at {}", batch.header().base_offset));
        }
        let base = batch.header().base_offset;
        if base >= self.end {
            if base != self.end {
                return Err(format!("node {node} goes from {} to {base} in __znodes", self.end));
            }
            self.end = batch.header().next_offset();
            self.batches.insert(base, bytes);
            return match batch.header().is_control() {
                true => self.control(&batch),
                false => self.add(&batch, now_ms),
            };
        }
        match self.batches.get(&base) {
            Some(known) if *known == bytes => Ok(()),
            Some(_) => {
                Err(format!("node {node} shows another batch at offset {base} than was committed there"))
            }
            None => Err(format!("node {node} shows a batch at offset {base}, where another one covers that")),
        }
    }

    fn control(&mut self, batch: &Batch) -> Result<(), String> {
        let at = batch.header().base_offset;
        let mut scratch = Scratch::new();
        for record in batch.records(&mut scratch).map_err(|error| format!("at {at}: {error}"))? {
            let record = record.map_err(|error| format!("at {at}: {error}"))?;
            let is_voters = record.key.and_then(|key| key.get(2..4)) == Some(&VOTERS.to_be_bytes()[..]);
            let Some(value) = record.value.filter(|_| is_voters) else { continue };
            let decoded = VotersRecord::decode(&mut Decoder::new(Bytes::copy_from_slice(value)), 0);
            let voters = decoded.map_err(|error| format!("the voters at {at}: {error}"))?.voters;
            let voters = voters.iter().map(|voter| (voter.voter_id, voter.voter_directory_id)).collect();
            self.voters_change(at, voters)?;
        }
        Ok(())
    }

    /// Any two majorities must share a voter, so consecutive voter sets may differ by at most one.
    fn voters_change(&mut self, at: i64, voters: BTreeMap<i32, Uuid>) -> Result<(), String> {
        if let Some(before) = self.voter_sets.last() {
            let gone = before.keys().filter(|id| !voters.contains_key(id)).count();
            let differs = |(id, directory): &(&i32, &Uuid)| before.get(id) != Some(directory);
            let changed = voters.iter().filter(differs).count();
            if gone + changed > 1 {
                return Err(format!("the voters {before:?} become {voters:?} at once, at {at}"));
            }
        }
        self.voter_sets.push(voters);
        self.voters_end = at + 1;
        Ok(())
    }

    fn add(&mut self, batch: &Batch, now_ms: u64) -> Result<(), String> {
        let zxid = batch.header().base_offset;
        let mut scratch = Scratch::new();
        let records = batch.records(&mut scratch).map_err(|error| format!("at {zxid}: {error}"))?;
        let mut transaction = Transaction { session: None, changes: Vec::new() };
        for record in records {
            let record = record.map_err(|error| format!("at {zxid}: {error}"))?;
            transaction.session = transaction.session.or(header(&record, "session").and_then(id_of));
            self.change(zxid, &record, &mut transaction, now_ms)?;
        }
        for (path, _) in &transaction.changes {
            if self.at(path, zxid).is_none() {
                self.partitions.remove(path);
            }
            self.partitions.extend(self.partition_at(path, zxid).map(|entry| (path.clone(), entry)));
        }
        self.transactions.insert(zxid, transaction);
        Ok(())
    }

    fn change(
        &mut self,
        zxid: i64,
        record: &RecordView<'_>,
        transaction: &mut Transaction,
        now_ms: u64,
    ) -> Result<(), String> {
        let key = text(record.key.unwrap_or_default());
        let op = header(record, "op").unwrap_or_default();
        let value = record.value.map(Bytes::copy_from_slice);
        if let Some(id) = key.strip_prefix("session:").and_then(|id| id_of(id.to_owned())) {
            return self.session(zxid, id, &op, transaction.session, now_ms);
        }
        transaction.changes.push((key.clone(), value.clone()));
        let before = self.at(&key, zxid).cloned();
        let owner = header(record, "owner").and_then(id_of).unwrap_or(0);
        let after = match op.as_str() {
            "create" => {
                if owner != 0 && self.sessions.get(&owner).is_none_or(|span| span.closed.is_some()) {
                    return Err(format!("{key} at {zxid} belongs to 0x{owner:x}, which is no open session"));
                }
                let data = value.unwrap_or_default();
                Some(Node { data, version: 0, czxid: zxid, mzxid: zxid, owner })
            }
            "set" => {
                let node =
                    before.clone().ok_or_else(|| format!("{key} is set at {zxid} but does not exist"))?;
                Some(Node { data: value.unwrap_or_default(), version: node.version + 1, mzxid: zxid, ..node })
            }
            "delete" => None,
            _ => before.clone(),
        };
        if before.is_none() && after.is_none() {
            return Err(format!("{key} is deleted at {zxid} but does not exist"));
        }
        for (node, is_there) in [(&before, false), (&after, true)] {
            if let Some(node) = node.as_ref().filter(|node| node.owner != 0) {
                let owned = self.ephemerals.entry(node.owner).or_default();
                match is_there {
                    true => owned.insert(key.clone()),
                    false => owned.remove(&key),
                };
            }
        }
        let history = self.paths.entry(key).or_default();
        history.retain(|(at, _)| *at != zxid);
        history.push((zxid, after));
        Ok(())
    }

    fn session(&mut self, zxid: i64, id: i64, op: &str, by: Option<i64>, now_ms: u64) -> Result<(), String> {
        if op == "open" {
            self.sessions.insert(id, Span { opened: zxid, closed: None });
            return Ok(());
        }
        let span = self.sessions.get_mut(&id).filter(|span| span.closed.is_none());
        let span = span.ok_or_else(|| format!("0x{id:x} is closed at {zxid} but not open"))?;
        span.closed = Some((zxid, now_ms, by));
        match self.ephemerals.get(&id).and_then(|owned| owned.first()) {
            Some(path) => Err(format!("{path} outlives its session 0x{id:x}, which ended at {zxid}")),
            None => Ok(()),
        }
    }

    /// A znode as of a zxid.
    pub(in crate::nodes) fn at(&self, path: &str, zxid: i64) -> Option<&Node> {
        let history = self.paths.get(path)?;
        let next = history.partition_point(|(at, _)| *at <= zxid);
        history.get(next.checked_sub(1)?)?.1.as_ref()
    }

    /// A znode's data as of a zxid.
    pub(in crate::nodes) fn data_at(&self, path: &str, zxid: i64) -> Option<&Bytes> {
        self.at(path, zxid).map(|node| &node.data)
    }

    /// The zxids of a znode's changes in a range: after `after`, up to `to`.
    pub(in crate::nodes) fn changes(
        &self,
        path: &str,
        after: i64,
        to: i64,
    ) -> impl Iterator<Item = i64> + '_ {
        let history = self.paths.get(path).map_or(&[][..], Vec::as_slice);
        history.iter().map(|(at, _)| *at).filter(move |at| *at > after && *at <= to)
    }

    /// The names of a znode's children as of a zxid, sorted.
    pub(super) fn children(&self, path: &str, zxid: i64) -> Vec<String> {
        let prefix = format!("{path}/");
        let below = self.paths.range(prefix.clone()..).take_while(|(name, _)| name.starts_with(&prefix));
        below
            .filter_map(|(name, _)| {
                let rest = &name[prefix.len()..];
                let is_child = !rest.contains('/') && self.at(name, zxid).is_some();
                is_child.then(|| rest.to_owned())
            })
            .collect()
    }

    /// The zxids above `after` at which children of a znode were created or deleted, unordered.
    pub(super) fn child_changes(&self, path: &str, after: i64) -> Vec<i64> {
        let prefix = format!("{path}/");
        let below = self.paths.range(prefix.clone()..).take_while(|(name, _)| name.starts_with(&prefix));
        below
            .filter(|(name, _)| !name[prefix.len()..].contains('/'))
            .flat_map(|(_, history)| {
                let mut before = false;
                history.iter().filter_map(move |(at, node)| {
                    let changed = std::mem::replace(&mut before, node.is_some()) != node.is_some();
                    (changed && *at > after).then_some(*at)
                })
            })
            .collect()
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn header(record: &RecordView<'_>, name: &str) -> Option<String> {
    record.header(name.as_bytes()).flatten().map(text)
}

fn id_of(text: String) -> Option<i64> {
    u64::from_str_radix(text.strip_prefix("0x")?, 16).ok().map(|id| id as i64)
}
