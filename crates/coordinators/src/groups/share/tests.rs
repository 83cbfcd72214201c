//! Tests of share group membership without a shard: individual rules, and that the compacted log restores the whole state.
use super::group::{PersistedGroup, ShareGroup};
use super::heartbeat::{ShareHeartbeat, ShareHeartbeatReply, heartbeat};
use super::history::ShareHistory;
use super::topics::StateTasks;
use crate::effects::Effects;
use crate::groups::entry::Entry;
use crate::groups::records::GroupRecord;
use crate::machine::{Context, Encoded, Event, Machine, Now, Record, RecordPosition};
use crate::share::{PartitionId, view_of};
use controller::ClusterView;
use controller::config::BrokerConfig;
use controller::link::{LinkView, LinkedTopic};
use kafka_wire::ErrorCode;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use uuid::Uuid;

static CONFIG: LazyLock<Arc<BrokerConfig>> =
    LazyLock::new(|| Arc::new(BrokerConfig::from_file([("group.share.max.size", "3")]).unwrap().0));

const T: Uuid = Uuid::from_u128(1);

/// A group with its log and the state tasks that it has requested.
struct Bench {
    entry: Entry,
    log: Vec<Encoded>,
    state_tasks: Vec<StateTasks>,
    view: ClusterView,
    now: Now,
}

impl Bench {
    fn new() -> Bench {
        let (view, now) =
            (view_of(&CONFIG, &[("t", 1, 2), ("u", 2, 1)]), Now { monotonic: 0, wall: 1 << 40 });
        Bench { entry: Entry::new("g".into(), now), log: Vec::new(), state_tasks: Vec::new(), view, now }
    }

    fn step<T>(&mut self, decide: impl FnOnce(&mut Entry, &Context<'_>, &mut Effects<Entry>) -> T) -> T {
        let mut effects = Effects::default();
        let decided = decide(&mut self.entry, &Context { now: self.now, view: &self.view }, &mut effects);
        for record in effects.records {
            self.log.push(record.encode().unwrap());
            self.entry.apply(record, RecordPosition { offset: 0, producer_id: None, now: self.now });
        }
        self.state_tasks.extend(effects.tasks);
        if self.entry.is_vacant() {
            self.entry = Entry::new("g".into(), self.now);
        }
        decided
    }

    fn beat(&mut self, member: &str, epoch: i32, topics: &[&str]) -> Result<ShareHeartbeatReply, ErrorCode> {
        let request = ShareHeartbeat {
            group_id: "g".into(),
            member_id: member.into(),
            epoch,
            rack: (member == "1").then(|| "r".into()),
            topics: (!topics.is_empty()).then(|| topics.iter().map(|name| Arc::from(*name)).collect()),
            client_id: "c".into(),
            client_host: "/h".into(),
        };
        self.step(|entry, context, effects| heartbeat(entry, request, context, effects))
    }

    /// The epoch and the partitions of `t` that a member has after a heartbeat.
    fn reads(&mut self, member: &str, epoch: i32) -> (i32, Vec<i32>) {
        let reply = self.beat(member, epoch, &["t"]).unwrap();
        (reply.epoch, reply.assignment.unwrap().remove(&T).into_iter().flatten().collect())
    }

    fn finish_state_tasks(&mut self) {
        for state_tasks in std::mem::take(&mut self.state_tasks) {
            let _gone = self.step(|entry, _, effects| {
                ShareGroup::of(entry, false).map(|it| it.finish_state_tasks(&state_tasks, effects))
            });
        }
    }

    fn administer(
        &mut self,
        decide: impl FnOnce(&mut ShareGroup, &Context<'_>, &mut Effects<Entry>) -> Result<StateTasks, ErrorCode>,
    ) -> Result<(), ErrorCode> {
        let state_tasks =
            self.step(|entry, context, effects| decide(ShareGroup::of(entry, true)?, context, effects))?;
        self.state_tasks.push(state_tasks);
        Ok(())
    }

    fn wait(&mut self, ms: u64) {
        self.now = Now { monotonic: self.now.monotonic + ms, wall: self.now.wall + ms as i64 };
        if self.entry.deadline().is_some_and(|due| due <= self.now.monotonic) {
            self.step(|entry, context, effects| entry.handle(Event::Due, context, effects));
        }
    }

    fn persisted(&mut self) -> Option<PersistedGroup> {
        ShareGroup::of(&mut self.entry, false).ok().map(|group| group.persisted.clone())
    }

    /// The group as another coordinator would load it, with the first `cleaned` records compacted.
    fn loaded(&self, cleaned: usize, keeps_tombstones: bool) -> Bench {
        let last: BTreeMap<_, _> =
            self.log[..cleaned].iter().enumerate().map(|(at, one)| (&one.key, at)).collect();
        let mut loaded = Bench { now: self.now, ..Bench::new() };
        for (at, Encoded { key, value }) in self.log.iter().enumerate() {
            if at >= cleaned || (last[key] == at && (value.is_some() || keeps_tombstones)) {
                let record = GroupRecord::decode(key, value.as_deref()).unwrap().unwrap();
                loaded.entry.apply(record, RecordPosition { offset: 0, producer_id: None, now: self.now });
            }
        }
        loaded.step(|entry, context, effects| entry.handle(Event::Loaded, context, effects));
        loaded
    }

    /// The group's partitions after the failover of a standby that has copied its log. The standby's copy of `t` has `local_id`.
    fn partitions_after_failover(&self, local_id: u128) -> Vec<PartitionId> {
        let (mut view, mut link) = (view_of(&CONFIG, &[("t", local_id, 2)]), LinkView::default());
        let linked = LinkedTopic { source_id: Some(log::id::format_id(T)), ..LinkedTopic::default() };
        link.topics.insert("t".into(), Arc::new(linked));
        view.link = Some(Arc::new(link));
        let (mut history, mut entry) = (ShareHistory::new(&view), self.loaded(0, true).entry);
        for Encoded { key, value } in &self.log {
            history.record(&GroupRecord::decode(key, value.as_deref()).unwrap().unwrap());
        }
        if let Some(record) = history.correction(&entry, &view) {
            entry.apply(record, RecordPosition { offset: 0, producer_id: None, now: self.now });
        }
        assert!(history.correction(&entry, &view).is_none(), "a repeated attempt writes nothing");
        ShareGroup::of(&mut entry, false).unwrap().existing_partitions(&view)
    }
}

#[test]
fn a_partition_is_assigned_once_the_group_has_a_state_in_it() {
    let mut bench = Bench::new();
    let joined = bench.beat("a", 0, &["t", "missing"]).unwrap();
    assert_eq!((joined.assignment, joined.interval_ms), (Some(BTreeMap::new()), 250));
    assert_eq!(bench.state_tasks[0].initialize, BTreeMap::from([((T, 0), -1), ((T, 1), -1)]));
    bench.finish_state_tasks();
    let assigned = bench.beat("a", joined.epoch, &[]).unwrap();
    assert_eq!((assigned.assignment.unwrap()[&T].len(), assigned.interval_ms), (2, 5000));
    let written = bench.log.len();
    assert_eq!(bench.beat("a", assigned.epoch, &[]).unwrap().assignment, None);
    assert!(bench.beat("a", joined.epoch, &[]).unwrap().assignment.is_some(), "it missed a response");
    assert_eq!(bench.log.len(), written, "a heartbeat that changes nothing writes nothing");
    bench.view = view_of(&CONFIG, &[("t", 1, 3)]);
    bench.wait(1000);
    assert_eq!(bench.reads("a", assigned.epoch).1, [0, 1]);
    bench.finish_state_tasks();
    bench.wait(1000);
    assert_eq!(bench.reads("a", 0).1, [0, 1, 2]);
}

#[test]
fn a_group_whose_epoch_record_is_lost_assigns_a_new_subscription() {
    let mut bench = Bench::new();
    bench.reads("a", 0);
    bench.finish_state_tasks();
    let (epoch, _) = bench.reads("a", 0);
    let copied = bench.log.len();
    bench.beat("a", -1, &[]).unwrap();
    let lost = bench.log.split_off(copied);
    bench.log.retain(|record| lost.iter().all(|it| it.key != record.key));
    let mut bench = bench.loaded(0, true);
    bench.beat("b", 0, &["u"]).unwrap();
    bench.finish_state_tasks();
    bench.wait(1000);
    let reply = bench.beat("b", 0, &["u"]).unwrap();
    assert!(reply.epoch > epoch);
    assert_eq!(reply.assignment.unwrap().into_keys().collect::<Vec<_>>(), [Uuid::from_u128(2)]);
}

#[test]
fn a_copied_group_forgets_the_partitions_that_this_cluster_lacks() {
    let mut bench = Bench::new();
    bench.reads("a", 0);
    bench.finish_state_tasks();
    bench.view = view_of(&CONFIG, &[("t", 1, 1)]);
    let group = ShareGroup::of(&mut bench.entry, false).unwrap();
    assert_eq!(group.existing_partitions(&bench.view), [(T, 0)]);
    bench.wait(1000);
    assert_eq!(bench.reads("a", 0).1, [0]);
    bench.view = view_of(&CONFIG, &[("t", 1, 2)]);
    bench.wait(1000);
    bench.reads("a", 0);
    assert_eq!(bench.state_tasks[0].initialize, BTreeMap::from([((T, 1), -1)]));
    bench.finish_state_tasks();
    bench.wait(1000);
    assert_eq!(bench.reads("a", 0).1, [0, 1]);
}

#[test]
fn a_failover_restores_the_partitions_of_a_topic_that_the_source_has_recreated() {
    let mut bench = Bench::new();
    bench.reads("a", 0);
    bench.finish_state_tasks();
    bench.view = view_of(&CONFIG, &[("t", 3, 1)]);
    bench.reads("a", 0);
    bench.finish_state_tasks();
    assert_eq!(bench.partitions_after_failover(1), [(T, 0), (T, 1)]);
}

#[test]
fn a_failover_translates_topic_ids_and_restores_no_deleted_offsets() {
    let (mut bench, local_id) = (Bench::new(), Uuid::from_u128(9));
    bench.reads("a", 0);
    bench.finish_state_tasks();
    assert_eq!(bench.partitions_after_failover(9), [(local_id, 0), (local_id, 1)]);
    bench.beat("a", -1, &[]).unwrap();
    bench.administer(|group, context, effects| group.begin_deleting(|_| true, context, effects)).unwrap();
    bench.finish_state_tasks();
    assert!(bench.partitions_after_failover(1).is_empty());
    assert!(bench.partitions_after_failover(9).is_empty());
}

#[test]
fn unreported_state_tasks_are_retried_also_by_the_next_coordinator() {
    let mut bench = Bench::new();
    let (epoch, _) = bench.reads("a", 0);
    bench.wait(29_999);
    bench.reads("a", epoch);
    assert_eq!(bench.state_tasks.len(), 1);
    let mut next = bench.loaded(0, true);
    next.reads("a", epoch);
    bench.wait(1);
    bench.reads("a", epoch);
    assert_eq!((&bench.state_tasks[1], &next.state_tasks[0]), (&bench.state_tasks[0], &bench.state_tasks[0]));
}

#[test]
fn members_are_rejected_as_in_kafka() {
    let mut bench = Bench::new();
    assert_eq!(bench.beat("a", 1, &[]), Err(ErrorCode::GROUP_ID_NOT_FOUND));
    let (epoch, _) = bench.reads("a", 0);
    assert_eq!(bench.beat("a", epoch + 1, &[]), Err(ErrorCode::FENCED_MEMBER_EPOCH));
    assert_eq!(bench.beat("b", epoch, &[]), Err(ErrorCode::UNKNOWN_MEMBER_ID));
    bench.reads("b", 0);
    bench.reads("c", 0);
    assert_eq!(bench.beat("d", 0, &["t"]), Err(ErrorCode::GROUP_MAX_SIZE_REACHED));
    let deleting =
        bench.administer(|group, context, effects| group.begin_deleting(|_| true, context, effects));
    assert_eq!(deleting, Err(ErrorCode::NON_EMPTY_GROUP));
    bench.beat("c", -1, &[]).unwrap();
    bench.reads("d", 0);
}

#[test]
fn the_partitions_of_an_expired_member_are_reassigned() {
    let mut bench = Bench::new();
    bench.reads("a", 0);
    bench.reads("b", 0);
    bench.finish_state_tasks();
    bench.wait(44_999);
    let (epoch, partitions) = bench.reads("a", 0);
    assert_eq!(partitions.len(), 1);
    bench.wait(1000);
    assert_eq!(bench.reads("a", epoch).1, [0, 1]);
    assert_eq!(bench.beat("b", epoch, &[]), Err(ErrorCode::UNKNOWN_MEMBER_ID));
    let mut next = bench.loaded(0, true);
    next.wait(45_000);
    assert!(next.persisted().unwrap().profiles.is_empty(), "sessions begin with a load");
}

#[test]
fn a_topic_is_not_reinitialized_before_its_state_is_deleted() {
    let mut bench = Bench::new();
    bench.reads("a", 0);
    bench.finish_state_tasks();
    bench.beat("a", -1, &[]).unwrap();
    assert!(bench.step(|entry, _, effects| entry.delete(effects)).is_err(), "its states would be forgotten");
    bench.administer(|group, context, effects| group.begin_deleting(|_| true, context, effects)).unwrap();
    assert!(bench.reads("a", 0).1.is_empty());
    assert_eq!(bench.state_tasks, [StateTasks { delete: BTreeMap::from([(T, 2)]), ..StateTasks::default() }]);
    bench.finish_state_tasks();
    bench.reads("a", 0);
    assert_eq!(bench.state_tasks[0].initialize.len(), 2);
}

#[test]
fn a_reset_has_a_higher_epoch_than_the_group_and_its_states() {
    let (mut bench, starts) = (Bench::new(), BTreeMap::from([((T, 0), 5)]));
    for (stored_epoch, expected) in [(0, 1), (2, 3), (9, 10), (4, 11)] {
        bench
            .administer(|group, context, effects| {
                group.begin_altering(&starts, stored_epoch, context, effects)
            })
            .unwrap();
        assert_eq!(bench.state_tasks.pop().unwrap().state_epoch, expected);
        assert_eq!(bench.loaded(0, true).persisted().unwrap().epoch, expected);
    }
}

#[test]
fn a_partition_is_listed_but_not_assigned_until_its_reset_completes() {
    let (mut bench, starts) = (Bench::new(), BTreeMap::from([((T, 0), 5)]));
    bench.reads("a", 0);
    bench.finish_state_tasks();
    bench.beat("a", -1, &[]).unwrap();
    bench.administer(|group, context, effects| group.begin_altering(&starts, 1, context, effects)).unwrap();
    let mut loaded = bench.loaded(0, true);
    let group = ShareGroup::of(&mut loaded.entry, false).unwrap();
    assert_eq!(group.existing_partitions(&bench.view), [(T, 0), (T, 1)]);
    bench.wait(1000);
    assert_eq!(bench.reads("a", 0).1, [1]);
    bench.finish_state_tasks();
    bench.wait(1000);
    assert_eq!(bench.reads("a", 0).1, [0, 1]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_group_that_is_loaded_from_its_compacted_log_equals_the_live_one(
        steps in prop::collection::vec((0..12u8, 0..3usize, any::<prop::sample::Index>(), any::<bool>()), 0..50),
    ) {
        let mut bench = Bench::new();
        for (what, which, cleaned, keeps_tombstones) in steps {
            let member = which.to_string();
            match what {
                0..=2 => drop(bench.beat(&member, 0, [&["t"][..], &["u"], &["t", "u"]][usize::from(what)])),
                3 | 4 => drop(bench.beat(&member, -1, &[])),
                5 => bench.finish_state_tasks(),
                6 | 7 => bench.wait([1000, 20_000, 45_000][which]),
                8 => bench.view = view_of(&CONFIG, &[("t", 1, 2), ("u", 2 + which as u128, 1 + which)]),
                9 => {
                    let starts = BTreeMap::from([((T, which as i32), 5)]);
                    let _refused = bench.administer(|group, context, effects| group.begin_altering(&starts, 10 * which as i32, context, effects));
                }
                _ => {
                    let _refused = bench.administer(|group, context, effects| group.begin_deleting(|_| true, context, effects));
                    if what == 11 {
                        bench.finish_state_tasks();
                        let _refused = bench.step(|entry, _, effects| entry.delete(effects));
                    }
                }
            }
            let mut loaded = bench.loaded(cleaned.index(bench.log.len() + 1), keeps_tombstones);
            prop_assert_eq!(loaded.persisted(), bench.persisted());
        }
    }
}
