//! Tests of the share partition state machine: individual rules, and its invariants under any order of events.
use super::partition::{AcknowledgeType, AcquiredRecords, Acquisition, SharePartition};
use crate::share::progress::Progress;
use crate::share::spans::Span;
use controller::config::{BrokerConfig, GroupConfig};
use kafka_wire::ErrorCode;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

/// The number of records per batch in the test log.
const BATCH: i64 = 8;
const LOCK_MS: u64 = 30_000;

static DEFAULTS: LazyLock<GroupConfig> = LazyLock::new(|| BrokerConfig::default().group_defaults);

/// A share partition and its persisted state.
struct Bench {
    partition: SharePartition,
    stored: Progress,
    config: GroupConfig,
    log_end: i64,
    now_ms: u64,
}

impl Bench {
    fn new(log_end: i64) -> Bench {
        let stored = Progress::at(0);
        Bench {
            partition: SharePartition::new(&stored),
            stored,
            config: DEFAULTS.clone(),
            log_end,
            now_ms: 0,
        }
    }

    /// Returns the acquired ranges as first offset, last offset and delivery count.
    fn fetch(&mut self, member: &str, room: i64, is_exact: bool) -> Vec<(i64, i64, i16)> {
        let mut acquisition =
            Acquisition { member: member.into(), room, is_exact, batch_size: i64::MAX, acquired: Vec::new() };
        while let Some(next) = self.partition.next_offset(&self.config).filter(|next| *next < self.log_end) {
            let first = next - next % BATCH;
            if !self.partition.acquire(
                (first, first + BATCH - 1),
                &mut acquisition,
                &self.config,
                self.now_ms,
            ) {
                break;
            }
        }
        let shown = |AcquiredRecords { first, last, delivery_count }| (first, last, delivery_count);
        acquisition.acquired.into_iter().map(shown).collect()
    }

    fn acknowledge(
        &mut self,
        member: &str,
        first: i64,
        last: i64,
        value: AcknowledgeType,
    ) -> Result<bool, ErrorCode> {
        self.partition.acknowledge(member, &[Span { first, last, value }], &self.config, self.now_ms)
    }

    fn write(&mut self) {
        if let Some(write) = self.partition.next_write() {
            self.stored.merge(&write);
            self.partition.written(&write, true);
        }
    }

    fn wait(&mut self, ms: u64) {
        self.now_ms += ms;
        self.partition.expire(self.now_ms, &self.config);
    }
}

#[test]
fn members_acquire_whole_batches_unless_the_record_limit_is_strict() {
    let mut bench = Bench::new(32);
    assert_eq!(bench.fetch("a", 9, false), [(0, 15, 1)]);
    assert_eq!(bench.fetch("b", 3, true), [(16, 18, 1)]);
    assert_eq!(bench.fetch("c", 1, false), [(19, 23, 1)]);
}

#[test]
fn each_acknowledge_type_takes_effect_once_persisted() {
    let mut bench = Bench::new(8);
    bench.fetch("a", 8, false);
    for (first, verdict) in [
        (0, AcknowledgeType::Accept),
        (2, AcknowledgeType::Release),
        (4, AcknowledgeType::Reject),
        (6, AcknowledgeType::Gap),
    ] {
        assert_eq!(bench.acknowledge("a", first, first + 1, verdict), Ok(true));
    }
    bench.wait(LOCK_MS);
    assert_eq!(bench.fetch("b", 8, false), [], "no lock runs out while its record settles");
    bench.write();
    assert_eq!((bench.stored.start, bench.stored.done_count()), (2, 4));
    assert_eq!(bench.fetch("b", 8, false), [(2, 3, 2)]);
}

#[test]
fn a_member_acknowledges_only_its_own_records_and_atomically() {
    let mut bench = Bench::new(16);
    bench.fetch("a", 8, false);
    bench.fetch("b", 8, false);
    assert_eq!(
        bench.acknowledge("a", 16, i64::MAX - 1, AcknowledgeType::Accept),
        Err(ErrorCode::INVALID_REQUEST)
    );
    for (first, last) in [(8, 8), (0, 8)] {
        assert_eq!(
            bench.acknowledge("a", first, last, AcknowledgeType::Accept),
            Err(ErrorCode::INVALID_RECORD_STATE)
        );
    }
    assert_eq!(bench.partition.next_write(), None);
}

#[test]
fn a_renewed_lock_lasts_longer() {
    let mut bench = Bench::new(8);
    bench.fetch("a", 8, false);
    bench.wait(LOCK_MS - 1);
    assert_eq!(bench.acknowledge("a", 0, 3, AcknowledgeType::Renew), Ok(false));
    bench.wait(1);
    assert_eq!(bench.partition.deadline(), Some(2 * LOCK_MS - 1));
    assert_eq!(bench.fetch("b", 8, false), [(4, 7, 2)]);
}

#[test]
fn a_write_that_fails_leaves_the_records_with_their_member() {
    let mut bench = Bench::new(8);
    bench.fetch("a", 8, false);
    bench.acknowledge("a", 0, 7, AcknowledgeType::Accept).unwrap();
    let write = bench.partition.next_write().unwrap();
    bench.partition.written(&write, false);
    assert_eq!(bench.fetch("b", 8, false), []);
    assert_eq!(bench.acknowledge("a", 0, 7, AcknowledgeType::Release), Ok(true));
}

#[test]
fn a_poison_record_is_archived_without_its_neighbours() {
    let mut bench = Bench::new(8);
    let (mut accepted, mut tries) = (Vec::new(), 0);
    while let [(first, last, count)] = bench.fetch("a", 500, false)[..] {
        if (first..=last).contains(&5) {
            tries += 1;
            assert_eq!(count, tries);
            bench.wait(LOCK_MS);
        } else {
            bench.acknowledge("a", first, last, AcknowledgeType::Accept).unwrap();
            accepted.extend(first..=last);
        }
        bench.write();
    }
    assert_eq!((accepted, tries, bench.stored.start), (vec![0, 1, 2, 3, 4, 6, 7], 5, 8));
}

#[test]
fn no_more_records_are_in_flight_than_the_group_allows() {
    let mut bench = Bench::new(64);
    bench.config.share_partition_max_record_locks = 20;
    assert_eq!(bench.fetch("a", 500, true), [(0, 19, 1)]);
    bench.acknowledge("a", 1, 19, AcknowledgeType::Accept).unwrap();
    bench.write();
    assert_eq!(bench.fetch("b", 500, false), [], "the oldest record holds the others up");
    bench.partition.release("a", &bench.config);
    assert_eq!(bench.fetch("b", 500, false), [(0, 0, 2)]);
}

#[test]
fn offsets_missing_from_the_log_are_skipped() {
    let mut bench = Bench::new(1 << 50);
    bench.fetch("a", 8, false);
    bench.partition.skip_range(4, (1 << 40) - 1);
    bench.partition.follow_log_start(6);
    assert_eq!(bench.acknowledge("a", 0, 7, AcknowledgeType::Accept), Ok(true));
    bench.write();
    assert_eq!(bench.stored, Progress::at(1 << 40));
}

#[derive(Clone, Debug)]
enum Event {
    Fetch {
        member: usize,
        room: i64,
        is_exact: bool,
    },
    /// A member acknowledges some of the records that it has ever acquired.
    Acknowledge {
        member: usize,
        which: usize,
        count: i64,
        verdict: AcknowledgeType,
    },
    BeginWrite,
    /// A write completes. If it is not confirmed, it may still be applied at any later time.
    EndWrite {
        is_confirmed: bool,
    },
    LateWrite,
    Wait(u64),
    Leave(usize),
    Crash,
}

fn event() -> impl Strategy<Value = Event> {
    let verdict = prop_oneof![
        3 => Just(AcknowledgeType::Accept), 2 => Just(AcknowledgeType::Release), 1 => Just(AcknowledgeType::Reject), 1 => Just(AcknowledgeType::Renew)
    ];
    prop_oneof![
        5 => (0..3usize, 1..12i64, any::<bool>()).prop_map(|(member, room, is_exact)| Event::Fetch { member, room, is_exact }),
        8 => (0..3usize, 0..12usize, 1..5i64, verdict)
            .prop_map(|(member, which, count, verdict)| Event::Acknowledge { member, which, count, verdict }),
        4 => Just(Event::BeginWrite),
        4 => prop::bool::weighted(0.7).prop_map(|is_confirmed| Event::EndWrite { is_confirmed }),
        1 => Just(Event::LateWrite),
        2 => (0..LOCK_MS).prop_map(Event::Wait),
        1 => (0..3usize).prop_map(Event::Leave),
        1 => Just(Event::Crash),
    ]
}

/// What the members have received and acknowledged.
#[derive(Default)]
struct ObservedHistory {
    got: [Vec<i64>; 3],
    /// The holder of each record, and when its lock expires.
    holders: BTreeMap<i64, (usize, u64)>,
    deliveries: BTreeMap<i64, i32>,
    /// Records that a member accepted or rejected, whether or not it received a response.
    acknowledged: BTreeSet<i64>,
    /// Acknowledgements that wait for the next write, that are in the write in flight, and that were confirmed.
    waiting: Vec<i64>,
    sent: Vec<i64>,
    confirmed: BTreeSet<i64>,
}

impl ObservedHistory {
    fn fetch(&mut self, bench: &mut Bench, member: usize, room: i64, is_exact: bool) -> Vec<i64> {
        let acquisition = bench.fetch(&member.to_string(), room, is_exact);
        let offsets: Vec<i64> = acquisition.iter().flat_map(|(first, last, _)| *first..=*last).collect();
        assert!(!is_exact || offsets.len() as i64 <= room);
        for offset in &offsets {
            assert!(!self.confirmed.contains(offset), "{offset} is delivered after it was done with");
            let before = self.holders.insert(*offset, (member, bench.now_ms + LOCK_MS));
            assert!(before.is_none_or(|(_, until)| until <= bench.now_ms), "{offset} is with two members");
            *self.deliveries.entry(*offset).or_default() += 1;
        }
        self.got[member].extend(&offsets);
        offsets
    }

    fn acknowledge(
        &mut self,
        bench: &mut Bench,
        member: usize,
        first: i64,
        last: i64,
        verdict: AcknowledgeType,
    ) {
        let Ok(needs_write) = bench.acknowledge(&member.to_string(), first, last, verdict) else { return };
        let offsets = first..=last;
        match verdict {
            AcknowledgeType::Release => self.holders.retain(|offset, _| !offsets.contains(offset)),
            AcknowledgeType::Renew => {
                self.holders.extend(offsets.map(|offset| (offset, (member, bench.now_ms + LOCK_MS))))
            }
            _ if needs_write => {
                self.acknowledged.extend(offsets.clone());
                self.waiting.extend(offsets);
            }
            _ => self.confirmed.extend(offsets),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_record_is_lost_or_delivered_after_it_was_accepted(events in prop::collection::vec(event(), 0..150)) {
        let (mut bench, mut witness) = (Bench::new(6 * BATCH), ObservedHistory::default());
        bench.config.share_partition_max_record_locks = 20;
        let (mut under_way, mut late) = (None, Vec::new());
        for event in events {
            match event {
                Event::Fetch { member, room, is_exact } => drop(witness.fetch(&mut bench, member, room, is_exact)),
                Event::Acknowledge { member, which, count, verdict } => {
                    if let Some(first) = witness.got[member].iter().rev().nth(which).copied() {
                        witness.acknowledge(&mut bench, member, first, first + count - 1, verdict);
                    }
                }
                Event::BeginWrite if under_way.is_none() => {
                    under_way = bench.partition.next_write();
                    witness.sent = std::mem::take(&mut witness.waiting);
                    if under_way.is_none() {
                        witness.confirmed.extend(witness.sent.drain(..));
                    }
                }
                Event::BeginWrite => {}
                Event::EndWrite { is_confirmed } => {
                    let Some(write) = under_way.take() else { continue };
                    bench.partition.written(&write, is_confirmed);
                    if is_confirmed {
                        bench.stored.merge(&write);
                        witness.confirmed.extend(&witness.sent);
                    }
                    late.push(write);
                }
                Event::LateWrite => late.pop().iter().for_each(|write| bench.stored.merge(write)),
                Event::Wait(ms) => bench.wait(ms),
                Event::Leave(member) => {
                    bench.partition.release(&member.to_string(), &bench.config);
                    witness.holders.retain(|_, (holder, _)| *holder != member);
                }
                Event::Crash => {
                    late.extend(under_way.take());
                    bench.partition = SharePartition::new(&bench.stored);
                    witness.holders.clear();
                    witness.waiting.clear();
                }
            }
        }
        bench.partition = SharePartition::new(&bench.stored);
        witness.holders.clear();
        while let offsets @ [_, ..] = &witness.fetch(&mut bench, 0, 500, false)[..] {
            offsets.iter().for_each(|offset| witness.acknowledge(&mut bench, 0, *offset, *offset, AcknowledgeType::Accept));
            bench.write();
        }
        bench.write();
        prop_assert_eq!(&bench.stored, &Progress::at(bench.log_end));
        for offset in 0..bench.log_end {
            let is_given_up = witness.deliveries.get(&offset) >= Some(&bench.config.share_delivery_count_limit);
            prop_assert!(witness.acknowledged.contains(&offset) || is_given_up, "{} is lost", offset);
        }
    }
}
