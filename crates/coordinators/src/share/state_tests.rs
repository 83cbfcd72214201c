//! Tests of the share state machine: fencing, and recovery from its log.
use super::progress::{NO_START, Progress};
use super::records::{ShareKey, StateRecord};
use super::spans::Span;
use super::state::{ANY_EPOCH, NO_EPOCH, ShareState, StateOperation, StateResult};
use crate::effects::Effects;
use crate::machine::{Context, Encoded, Machine, Now, Record, RecordPosition};
use controller::config::{BrokerConfig, ConfigMap, TopicConfig};
use controller::view::{ClusterView, PartitionView, TopicView};
use kafka_wire::ErrorCode;
use proptest::prelude::*;
use std::sync::{Arc, LazyLock};
use uuid::Uuid;

/// A cluster with these topics: name, id, and how many partitions.
pub(crate) fn view_of(config: &Arc<BrokerConfig>, topics: &[(&str, u128, usize)]) -> ClusterView {
    static EMPTY: LazyLock<ClusterView> = LazyLock::new(ClusterView::default);
    static TOPIC: LazyLock<Arc<TopicConfig>> =
        LazyLock::new(|| Arc::new(TopicConfig::defaults(&EMPTY.broker_config)));
    let mut view = ClusterView { broker_config: config.clone(), ..EMPTY.clone() };
    for &(name, id, partitions) in topics {
        let (id, partitions) = (Uuid::from_u128(id), vec![PartitionView::unelected(vec![0]); partitions]);
        let overrides = Arc::new(ConfigMap::new());
        let topic = TopicView {
            name: name.into(),
            id,
            partitions,
            overrides,
            config: TOPIC.clone(),
            failback_ms: None,
        };
        view.topic_names.insert(id, name.into());
        view.topics.insert(name.into(), Arc::new(topic));
    }
    view
}

static CONFIG: LazyLock<Arc<BrokerConfig>> = LazyLock::new(|| {
    let (config, _) =
        BrokerConfig::from_file([("share.coordinator.snapshot.update.records.per.snapshot", "4")]).unwrap();
    Arc::new(config)
});

/// A state with its log.
struct Bench {
    state: ShareState,
    log: Vec<Encoded>,
    view: ClusterView,
    now: Now,
}

impl Bench {
    fn new() -> Bench {
        let (view, now) = (view_of(&CONFIG, &[("t", 7, 1)]), Now { monotonic: 0, wall: 0 });
        Bench { state: ShareState::default(), log: Vec::new(), view, now }
    }

    fn step<T>(
        &mut self,
        decide: impl FnOnce(&ShareState, &Context<'_>, &mut Effects<ShareState>) -> T,
    ) -> T {
        let mut effects = Effects::default();
        let decided = decide(&self.state, &Context { now: self.now, view: &self.view }, &mut effects);
        for record in effects.records {
            self.log.push(record.encode().unwrap());
            self.state.apply(
                record,
                RecordPosition { offset: self.log.len() as i64 - 1, producer_id: None, now: self.now },
            );
        }
        decided
    }

    fn apply_operation(&mut self, order: &StateOperation) -> Result<StateResult, ErrorCode> {
        let key = ShareKey { group: "a:b".into(), partition: (Uuid::from_u128(7), 0) };
        self.step(|state, context, effects| state.apply_operation(&key, order, context, effects))
    }

    fn read(&mut self) -> Result<StateResult, ErrorCode> {
        self.apply_operation(&StateOperation::Read { leader_epoch: ANY_EPOCH })
    }

    fn tidy(&mut self, is_long: bool) {
        self.step(|state, context, effects| state.tidy(is_long, context, effects));
    }

    /// The state as another coordinator would load it from the log, starting at `start`.
    fn loaded_from(&self, start: usize) -> Bench {
        let mut loaded = Bench::new();
        for (offset, Encoded { key, value }) in (0..).zip(&self.log).skip(start) {
            let record = StateRecord::decode(key, value.as_deref()).unwrap().unwrap();
            loaded.state.apply(record, RecordPosition { offset, producer_id: None, now: self.now });
        }
        loaded
    }
}

fn initialize(state_epoch: i32, start: i64) -> StateOperation {
    StateOperation::Initialize { state_epoch, start, offsets_epoch: NO_EPOCH }
}

fn write(state_epoch: i32, leader_epoch: i32, start: i64) -> StateOperation {
    StateOperation::Write {
        state_epoch,
        leader_epoch,
        offsets_epoch: leader_epoch,
        change: Progress::at(start),
    }
}

#[test]
fn only_the_newest_leader_writes_and_only_what_it_has_read() {
    let mut bench = Bench::new();
    assert_eq!(bench.apply_operation(&write(0, 0, 1)), Err(ErrorCode::INVALID_REQUEST));
    bench.apply_operation(&initialize(3, NO_START)).unwrap();
    bench.apply_operation(&StateOperation::Read { leader_epoch: 5 }).unwrap();
    assert_eq!(bench.apply_operation(&write(3, 4, 9)), Err(ErrorCode::FENCED_LEADER_EPOCH));
    assert_eq!(
        bench.apply_operation(&StateOperation::Read { leader_epoch: 4 }),
        Err(ErrorCode::FENCED_LEADER_EPOCH)
    );
    bench.apply_operation(&write(3, 5, 7)).unwrap();
    bench.apply_operation(&initialize(4, NO_START)).unwrap();
    assert_eq!(bench.read().unwrap().progress.start, 7, "a repeated initialization changes nothing");
    assert_eq!(bench.apply_operation(&initialize(2, 0)), Err(ErrorCode::FENCED_STATE_EPOCH));
    bench.apply_operation(&initialize(4, 2)).unwrap();
    assert_eq!(bench.apply_operation(&write(3, 5, 9)), Err(ErrorCode::FENCED_STATE_EPOCH));
    assert_eq!(bench.apply_operation(&write(4, 4, 9)), Err(ErrorCode::FENCED_LEADER_EPOCH));
    assert_eq!(bench.read().unwrap().progress.start, 2);
}

#[test]
fn the_offsets_epoch_follows_writes_and_resets_but_not_reads() {
    let write_in = |offsets_epoch| StateOperation::Write {
        state_epoch: 1,
        leader_epoch: 4,
        offsets_epoch,
        change: Progress::at(9),
    };
    let mut bench = Bench::new();
    let reset = StateOperation::Initialize { state_epoch: 1, start: 7, offsets_epoch: 2 };
    for (operation, expected) in [
        (reset, 2),
        (StateOperation::Read { leader_epoch: 4 }, 2),
        (write_in(6), 6),
        // A late write, and one without an epoch.
        (write_in(5), 6),
        (write_in(NO_EPOCH), NO_EPOCH),
        (write_in(7), 7),
        (initialize(2, 3), NO_EPOCH),
    ] {
        bench.apply_operation(&operation).unwrap();
        assert_eq!(bench.read().unwrap().offsets_epoch, expected, "{operation:?}");
        assert_eq!(bench.loaded_from(0).read().unwrap().offsets_epoch, expected, "{operation:?}");
    }
}

#[test]
fn a_leader_does_not_write_the_progress_of_a_deleted_group_into_a_new_one() {
    let mut bench = Bench::new();
    let begin = initialize(1, NO_START);
    for order in
        [&begin, &StateOperation::Read { leader_epoch: 0 }, &write(1, 0, 7), &StateOperation::Delete, &begin]
    {
        bench.apply_operation(order).unwrap();
    }
    assert_eq!(bench.apply_operation(&write(1, 0, 8)), Err(ErrorCode::FENCED_STATE_EPOCH));
    assert_eq!(bench.read().unwrap().progress.start, NO_START);
}

#[test]
fn a_cold_state_is_rewritten_if_that_helps_and_removed_with_its_topic() {
    let mut bench = Bench::new();
    bench.apply_operation(&initialize(1, 0)).unwrap();
    bench.tidy(true);
    bench.now.monotonic += 300_000;
    bench.tidy(false);
    assert_eq!(bench.state.snapshot_offset(), Some(0));
    bench.tidy(true);
    assert_eq!(bench.state.snapshot_offset(), Some(1));
    bench.view = view_of(&CONFIG, &[]);
    bench.now.monotonic += 300_000;
    bench.tidy(false);
    assert!(bench.state.is_vacant() && bench.loaded_from(0).state.is_vacant());
}

fn change() -> impl Strategy<Value = Progress> {
    let batch = (0..40i64, 0..8i64, 0..5i8, 1..5i16);
    let batch =
        batch.prop_map(|(first, more, state, count)| Span::from_wire(first, first + more, state, count));
    (-1..12i64, prop::collection::vec(batch, 0..4))
        .prop_map(|(start, batches)| Progress::of(start, batches).unwrap())
}

fn order() -> impl Strategy<Value = StateOperation> {
    prop_oneof![
        2 => (0..4, -1..9i64, -1..6).prop_map(|(state_epoch, start, offsets_epoch)| {
            StateOperation::Initialize { state_epoch, start, offsets_epoch }
        }),
        2 => (0..6).prop_map(|leader_epoch| StateOperation::Read { leader_epoch }),
        20 => (-1..6, change()).prop_map(|(offsets_epoch, change)| {
            StateOperation::Write { state_epoch: ANY_EPOCH, leader_epoch: ANY_EPOCH, offsets_epoch, change }
        }),
        1 => Just(StateOperation::Delete),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_state_that_is_loaded_from_a_shortened_log_equals_the_live_one(
        orders in prop::collection::vec((order(), any::<prop::sample::Index>()), 0..60),
    ) {
        let mut bench = Bench::new();
        for (order, start) in orders {
            let _refused = bench.apply_operation(&order);
            let needed = bench.state.snapshot_offset().map_or(bench.log.len(), |offset| offset as usize);
            prop_assert!(bench.log.len() - needed <= 5, "updates are not bounded");
            let mut loaded = bench.loaded_from(start.index(needed + 1));
            prop_assert_eq!(loaded.read(), bench.read());
            prop_assert_eq!(loaded.state.snapshot_offset(), bench.state.snapshot_offset());
        }
    }

    #[test]
    fn writes_commute(changes in prop::collection::vec(change(), 0..8)) {
        let (mut forwards, mut backwards) = (Progress::at(0), Progress::at(0));
        changes.iter().for_each(|change| forwards.merge(change));
        changes.iter().rev().chain(&changes).for_each(|change| backwards.merge(change));
        prop_assert_eq!(forwards, backwards);
    }
}
