//! Everything under one group id: its members, of whatever kind, and its offsets.
//!
//! Invariant: offsets are independent of the members' records. They outlive the tombstone that a change of the kind writes.
//! Tested in `crates/coordinators/src/groups/tests/conversion.rs`.
use super::api::{CommitRequest, FetchedOffset, OffsetFetchRequest};
use super::classic::{AfterCommit, Classic, Group};
use super::coordinator::OFFSETS_TOPIC;
use super::kind::Kind;
use super::offsets::{Offsets, tombstone};
use super::records::{GroupRecord, OffsetValue};
use super::share;
use super::topic_identity::{TopicIdentity, fit_batch};
use crate::effects::Effects;
use crate::internal_topics::NewTopic;
use crate::machine::{Context, Event, Machine, Now, RecordPosition, StateTopic};
use controller::config::BrokerConfig;
use controller::view::ClusterView;
use kafka_wire::ErrorCode;
use log::{Codec, Compression};
use std::sync::Arc;
use std::time::Duration;

/// A group with its offsets.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(super) id: Arc<str>,
    pub(super) kind: Kind,
    pub(super) offsets: Offsets,
    /// Whether a member has joined or an offset was committed since the group was last deleted. The group then exists until it
    /// expires, even without offsets.
    pub(super) is_created: bool,
}

impl Machine for Entry {
    const TOPIC: &'static str = OFFSETS_TOPIC;

    type Record = GroupRecord;
    type OnCommit = AfterCommit;
    type Task = share::StateTasks;

    fn topic(config: &BrokerConfig) -> StateTopic {
        let settings = &config.offsets;
        let codec = i16::try_from(settings.topic_compression_codec).ok().and_then(Codec::from_number);
        StateTopic {
            new: NewTopic {
                name: OFFSETS_TOPIC,
                partitions: settings.topic_partitions,
                replication_factor: settings.topic_replication_factor,
                configs: vec![
                    ("cleanup.policy", "compact".to_owned()),
                    ("compression.type", "producer".to_owned()),
                    ("segment.bytes", settings.topic_segment_bytes.to_string()),
                ],
            },
            compression: codec.map_or(Compression::NONE, Compression::new),
            commit_timeout: Duration::from_millis(settings.commit_timeout_ms.unsigned_abs().into()),
            load_bytes: settings.load_buffer_bytes.unsigned_abs() as usize,
        }
    }

    fn new(id: Arc<str>, now: Now) -> Entry {
        Entry { kind: Kind::new(id.clone(), now), id, offsets: Offsets::default(), is_created: false }
    }

    fn handle(&mut self, event: Event<AfterCommit>, context: &Context<'_>, effects: &mut Effects<Entry>) {
        self.kind.handle(&self.id, event, context, effects);
    }

    fn apply(&mut self, record: GroupRecord, origin: RecordPosition) {
        match record {
            GroupRecord::Group { group_id, value: Some(value) } => {
                let mut group = Group::from_value(group_id, value, origin.now);
                group.renew_all(origin.now);
                self.kind = Kind::Classic(Classic::new(group));
                self.is_created = true;
            }
            GroupRecord::Group { value: None, .. } => {
                if matches!(self.kind, Kind::Classic(_)) {
                    self.end(origin.now);
                }
            }
            GroupRecord::Consumer(_, record) => {
                self.is_created |= !record.is_tombstone();
                self.kind.apply_consumer(record);
                if matches!(&self.kind, Kind::Consumer(group) if group.is_vacant()) {
                    self.end(origin.now);
                }
            }
            GroupRecord::Streams(_, record) => {
                self.is_created |= !record.is_tombstone();
                self.kind.apply_streams(record);
                if matches!(&self.kind, Kind::Streams(group) if group.is_vacant()) {
                    self.end(origin.now);
                }
            }
            GroupRecord::Share(_, record) => share::apply(self, record, origin.now),
            GroupRecord::Offset { topic, partition, value, .. } => {
                self.is_created |= value.is_some();
                self.offsets.apply(topic, partition, value, origin);
            }
        }
    }

    fn decided(&mut self, producer_id: i64, commits: bool) {
        self.offsets.decide(producer_id, commits);
    }

    fn deadline(&self) -> Option<u64> {
        self.kind.deadline()
    }

    fn is_vacant(&self) -> bool {
        !self.is_created && self.offsets.is_empty()
    }
}

impl Entry {
    /// Handles the removal of the last membership record.
    fn end(&mut self, now: Now) {
        self.kind = Kind::new(self.id.clone(), now);
        self.is_created = false;
    }

    /// Rejects a request for a group that does not exist.
    pub(super) fn check_exists(&self, error: ErrorCode) -> Result<(), ErrorCode> {
        if self.is_vacant() { Err(error) } else { Ok(()) }
    }

    /// OffsetCommit: a result for each offset, in order.
    pub(super) fn commit(
        &mut self,
        request: CommitRequest,
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        // Older versions cannot report a stale epoch.
        if !request.knows_group_id_not_found && self.kind.has_modern_member(&request.member_id) {
            return Err(ErrorCode::UNSUPPORTED_VERSION);
        }
        match self.is_vacant() {
            false => self.kind.admit_commit(&request, context)?,
            true if request.generation < 0 => {}
            true if request.knows_group_id_not_found => return Err(ErrorCode::GROUP_ID_NOT_FOUND),
            true => return Err(ErrorCode::ILLEGAL_GENERATION),
        }
        Ok(self.record_offsets(request, context, effects))
    }

    /// Emits the records of a validated commit. Returns a result for each offset, in order.
    pub(super) fn record_offsets(
        &self,
        request: CommitRequest,
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
    ) -> Vec<ErrorCode> {
        let metadata_max =
            usize::try_from(context.view.broker_config.offsets.metadata_max_bytes).unwrap_or(0);
        let committed_at = context.now.wall;
        let retention_ms = request.retention_ms.filter(|retention| *retention != -1);
        let expires_at = retention_ms.map(|retention| committed_at.saturating_add(retention));
        let results = request.offsets.into_iter().map(|one| {
            let metadata = one.metadata.unwrap_or_default();
            // Java counts UTF-16 units, and so does the limit.
            if metadata.encode_utf16().count() > metadata_max {
                return ErrorCode::OFFSET_METADATA_TOO_LARGE;
            }
            let (offset, leader_epoch) = (one.offset, one.leader_epoch);
            let identity = TopicIdentity::new(context.view, one.topic_id, one.partition);
            effects.records.push(GroupRecord::Offset {
                group_id: self.id.clone(),
                topic: one.topic,
                partition: one.partition,
                value: Some(OffsetValue {
                    offset,
                    leader_epoch,
                    metadata,
                    committed_at,
                    expires_at,
                    identity,
                }),
            });
            ErrorCode::NONE
        });
        let results: Vec<ErrorCode> = results.collect();
        fit_batch(&mut effects.records, context.view);
        results
    }

    /// OffsetFetch: the requested offsets in request order, or all offsets.
    pub(super) fn fetch_offsets(
        &self,
        request: OffsetFetchRequest,
        view: &ClusterView,
    ) -> Vec<FetchedOffset> {
        let all =
            || self.valid_offsets(view).map(|(topic, partition, _)| (topic.clone(), partition)).collect();
        let fetched = request.partitions.unwrap_or_else(all).into_iter().map(|(topic, partition)| {
            let is_unstable = request.require_stable && self.offsets.is_undecided(&topic, partition);
            let value = self
                .offsets
                .get(&topic, partition)
                .filter(|value| !is_unstable && !self.is_replaced(view, &topic, value))
                .map(|value| value.after_cuts(view, &topic, partition));
            let value = value.as_deref();
            FetchedOffset {
                unchanged_since_ms: value.and_then(|_| self.offsets.unchanged_since(&topic, partition)),
                topic,
                partition,
                offset: value.map_or(-1, |value| value.offset),
                leader_epoch: value.map_or(-1, |value| value.leader_epoch),
                metadata: value.map(|value| value.metadata.clone()).unwrap_or_default(),
                error: if is_unstable { ErrorCode::UNSTABLE_OFFSET_COMMIT } else { ErrorCode::NONE },
            }
        });
        fetched.collect()
    }

    /// OffsetDelete: a result for each partition, in order. After a failover, a group can have an offset in a partition that does
    /// not exist, and that offset can be deleted too.
    pub(super) fn delete_offsets(
        &self,
        partitions: &[(Arc<str>, i32)],
        view: &ClusterView,
        effects: &mut Effects<Entry>,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        self.check_exists(ErrorCode::GROUP_ID_NOT_FOUND)?;
        self.kind.validate_offset_delete()?;
        let results = partitions.iter().map(|(topic, partition)| {
            let has_offset =
                self.offsets.get(topic, *partition).is_some() || self.offsets.is_undecided(topic, *partition);
            if !has_offset && view.partition(topic, *partition).is_none() {
                return ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
            }
            if self.kind.is_subscribed_to(topic) {
                return ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC;
            }
            if has_offset {
                effects.records.push(tombstone(&self.id, topic, *partition));
            }
            ErrorCode::NONE
        });
        Ok(results.collect())
    }

    /// DeleteGroups.
    pub(super) fn delete(&self, effects: &mut Effects<Entry>) -> Result<(), ErrorCode> {
        self.check_exists(ErrorCode::GROUP_ID_NOT_FOUND)?;
        self.kind.validate_delete()?;
        self.forget_topics(|_| true, effects);
        self.record_end(effects);
        Ok(())
    }

    /// Removes the offsets of some topics, also those of open transactions.
    pub(super) fn forget_topics(&self, is_gone: impl Fn(&Arc<str>) -> bool, effects: &mut Effects<Entry>) {
        let gone = self.offsets.partitions(is_gone).into_iter();
        effects.records.extend(gone.map(|(topic, partition)| tombstone(&self.id, topic, partition)));
    }

    /// Removes the offsets that have expired, and the group if nothing is left of it.
    pub(super) fn expire(&self, context: &Context<'_>, effects: &mut Effects<Entry>) {
        let retention_ms = i64::from(context.view.broker_config.offsets.retention_minutes) * 60_000;
        let (records, all) = self.offsets.expired(&self.id, &self.kind, context.now.wall, retention_ms);
        effects.records.extend(records);
        if all && self.kind.is_vacant() {
            self.record_end(effects);
        }
    }

    /// Emits the tombstones of the membership records.
    pub(super) fn record_end(&self, effects: &mut Effects<Entry>) {
        effects.records.extend(self.kind.tombstones(&self.id));
    }
}
