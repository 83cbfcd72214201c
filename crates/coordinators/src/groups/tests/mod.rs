//! A test fixture for consumer and streams groups: one group with a simulated log, clock and cluster.
mod consumer;
mod conversion;

mod lost_records;
mod random;
mod source_ids;
mod streams;
mod topic_identity;

use super::api::{CommitRequest, OffsetToCommit};
use super::entry::Entry;
use super::kind::Kind;
use super::modern::Client;
use super::records::GroupRecord;
use crate::effects::Effects;
use crate::machine::{Context, Encoded, Event, Machine, Now, Record, RecordPosition};
use controller::ClusterView;
use controller::config::{BrokerConfig, ConfigMap, TopicConfig};
use controller::view::{PartitionView, TopicView};
use kafka_wire::ErrorCode;
use std::collections::HashSet;
use std::sync::Arc;
use uuid::Uuid;

const GROUP: &str = "g";
const CLIENT: Client<'static> = Client { id: "client", host: "/127.0.0.1" };
const SESSION_MS: u64 = 45_000;
const REBALANCE_MS: i32 = 20_000;

/// Targets are computed at once unless a test overrides these settings.
const AT_ONCE: [(&str, &str); 4] = [
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.streams.assignment.interval.ms", "0"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.initial.rebalance.delay.ms", "0"),
];

struct Bench {
    entry: Entry,
    view: ClusterView,
    now: Now,
    log: Vec<Encoded>,
    /// Whether appends fail.
    is_broken: bool,
    ids_made: u128,
}

impl Bench {
    fn new(settings: &[(&str, &str)]) -> Bench {
        let (config, _) = BrokerConfig::from_file(AT_ONCE.iter().chain(settings).copied()).unwrap();
        let view = ClusterView { broker_config: Arc::new(config), ..ClusterView::default() };
        let now = Now { monotonic: 1, wall: 1_000_000 };
        Bench {
            entry: Entry::new(GROUP.into(), now),
            view,
            now,
            log: Vec::new(),
            is_broken: false,
            ids_made: 0,
        }
    }

    /// Makes a topic, or gives it another size; returns its id.
    fn topic(&mut self, name: &str, partitions: usize) -> Uuid {
        self.ids_made += 1;
        let id = self.view.topic(name).map_or(Uuid::from_u128(self.ids_made), |topic| topic.id);
        let config = Arc::new(TopicConfig::effective(&self.view.broker_config, &ConfigMap::new()).0);
        let partitions = vec![PartitionView::unelected(vec![0]); partitions];
        let topic = TopicView {
            name: name.into(),
            id,
            partitions,
            overrides: Arc::default(),
            config,
            failback_ms: None,
        };
        self.view.topics.insert(name.into(), Arc::new(topic));
        self.view.topic_names.insert(id, name.into());
        id
    }

    fn delete_topic(&mut self, name: &str) {
        if let Some(topic) = self.view.topics.remove(name) {
            self.view.topic_names.remove(&topic.id);
        }
    }

    /// Does what a shard does with a decision; none if its records could not be appended.
    fn step<T>(
        &mut self,
        decide: impl FnOnce(&mut Entry, &Context<'_>, &mut Effects<Entry>) -> T,
    ) -> Option<T> {
        let mut effects = Effects::default();
        let decided = decide(&mut self.entry, &Context { now: self.now, view: &self.view }, &mut effects);
        let is_refused = self.is_broken && !(effects.records.is_empty() && effects.notes.is_empty());
        if !is_refused {
            self.log
                .extend(effects.records.iter().chain(&effects.notes).map(|record| record.encode().unwrap()));
            effects.records.into_iter().for_each(|record| self.entry.apply(record, self.origin()));
        }
        let outcome = if is_refused { Err(ErrorCode::COORDINATOR_NOT_AVAILABLE) } else { Ok(()) };
        effects.on_commit.into_iter().for_each(|then| self.apply_event(Event::Written(then, outcome)));
        if self.entry.deadline().is_some_and(|at| at <= self.now.monotonic) {
            self.apply_event(Event::Due);
        }
        (!is_refused).then_some(decided)
    }

    fn origin(&self) -> RecordPosition {
        RecordPosition { offset: self.log.len() as i64, producer_id: None, now: self.now }
    }

    fn apply_event(&mut self, event: Event<<Entry as Machine>::OnCommit>) {
        self.step(|entry, context, effects| entry.handle(event, context, effects));
    }

    fn pass(&mut self, ms: u64) {
        self.now = Now { monotonic: self.now.monotonic + ms, wall: self.now.wall + ms as i64 };
        self.step(|_, _, _| ());
    }

    /// Loads the entry from the log with its first `compacted` records compacted, with or without their tombstones.
    fn load(&self, compacted: usize, keeps_tombstones: bool) -> Entry {
        let (head, tail) = self.log.split_at(compacted);
        let mut seen = HashSet::new();
        let mut kept: Vec<&Encoded> = head.iter().rev().filter(|record| seen.insert(&record.key)).collect();
        kept.retain(|record| keeps_tombstones || record.value.is_some());
        let mut entry = Entry::new(GROUP.into(), self.now);
        for record in kept.into_iter().rev().chain(tail) {
            entry.apply(
                GroupRecord::decode(&record.key, record.value.as_deref()).unwrap().unwrap(),
                self.origin(),
            );
        }
        entry
    }

    /// Another node takes over.
    fn fail_over(&mut self) {
        self.entry = self.load(self.log.len(), false);
        self.apply_event(Event::Loaded);
    }

    /// Of a classic group only the kind is compared: its members are ahead of its record.
    fn assert_loads_alike(&self) {
        for (compacted, keeps_tombstones) in
            [(0, true), (self.log.len() / 2, false), (self.log.len(), true), (self.log.len(), false)]
        {
            match (&self.entry.kind, &self.load(compacted, keeps_tombstones).kind) {
                (Kind::Consumer(live), Kind::Consumer(loaded)) => assert_eq!(live, loaded),
                (Kind::Streams(live), Kind::Streams(loaded)) => assert_eq!(live, loaded),
                (Kind::Classic(_), Kind::Classic(_)) => {}
                (live, loaded) => panic!("{live:?} is loaded as {loaded:?}"),
            }
        }
    }

    /// Its type and state, as ListGroups reports them.
    fn state(&self) -> (&'static str, &'static str) {
        let listed = self.entry.kind.list(&self.entry.id);
        (listed.group_type, listed.state)
    }

    fn commit(&mut self, member: &str, epoch: i32, topic: &str, partition: i32) -> Result<(), ErrorCode> {
        self.commit_as(true, member, epoch, topic, partition)
    }

    fn commit_as(
        &mut self,
        is_v9: bool,
        member: &str,
        epoch: i32,
        topic: &str,
        partition: i32,
    ) -> Result<(), ErrorCode> {
        let request = CommitRequest {
            group_id: GROUP.into(),
            generation: epoch,
            member_id: member.into(),
            instance_id: None,
            retention_ms: None,
            knows_group_id_not_found: is_v9,
            offsets: vec![OffsetToCommit {
                topic: topic.into(),
                topic_id: Uuid::nil(),
                partition,
                offset: 7,
                leader_epoch: -1,
                metadata: None,
            }],
        };
        self.step(|entry, context, effects| entry.commit(request, context, effects)).unwrap().map(drop)
    }

    /// Whether compaction leaves nothing of the group.
    fn is_gone(&self) -> bool {
        self.entry.is_vacant() && self.load(self.log.len(), false).is_vacant()
    }
}
