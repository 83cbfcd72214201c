//! Scripted scenarios of one transactional ID with a simulated clock, log and markers.
use super::api::{Joining, Producer, Status, TransactionState};
use super::record::TransactionRecord;
use super::transaction::{Decision, EPOCH_MAX, RequestBlocked, Transaction};
use crate::effects::Effects;
use crate::machine::{Context, Encoded, Event, Machine, Now, Record, RecordPosition};
use controller::view::ClusterView;
use kafka_wire::ErrorCode;
use proptest::prelude::*;

const TIMEOUT_MS: i32 = 60_000;
const FENCED: ErrorCode = ErrorCode::PRODUCER_FENCED;
const INVALID: ErrorCode = ErrorCode::INVALID_TXN_STATE;
const ENDING: ErrorCode = ErrorCode::CONCURRENT_TRANSACTIONS;

struct Fixture {
    transaction: Transaction,
    view: ClusterView,
    now: Now,
    log: Vec<Encoded>,
    decisions: Vec<Decision>,
    ids: i64,
}

impl Fixture {
    fn new() -> Fixture {
        let now = Now { monotonic: 0, wall: 1_000_000 };
        let transaction = Transaction::new("tx".into(), now);
        Fixture {
            transaction,
            view: ClusterView::default(),
            now,
            log: Vec::new(),
            decisions: Vec::new(),
            ids: 100,
        }
    }

    /// A fixture whose producer has this epoch.
    fn at_epoch(epoch: i16) -> (Fixture, Producer) {
        let mut fixture = Fixture::new();
        let producer = Producer { epoch, ..fixture.init(None).expect("a new id") };
        fixture.transaction.status.as_mut().expect("it is known").producer = producer;
        (fixture, producer)
    }

    fn step<T>(
        &mut self,
        decide: impl FnOnce(&mut Transaction, &Context<'_>, &mut Effects<Transaction>) -> T,
    ) -> T {
        let mut effects = Effects::default();
        let result =
            decide(&mut self.transaction, &Context { now: self.now, view: &self.view }, &mut effects);
        for record in effects.records {
            self.log.push(record.encode().expect("short strings"));
            self.transaction.apply(record, RecordPosition { offset: 0, producer_id: None, now: self.now });
        }
        self.decisions.extend(effects.tasks);
        result
    }

    /// Runs an operation as the coordinator does, but without waiting for markers.
    fn execute<T>(
        &mut self,
        decide: impl Fn(
            &mut Transaction,
            Option<i64>,
            &Context<'_>,
            &mut Effects<Transaction>,
        ) -> Result<T, RequestBlocked>,
    ) -> Result<T, ErrorCode> {
        let mut fresh_id = None;
        loop {
            match self.step(|it, context, effects| decide(it, fresh_id, context, effects)) {
                Ok(result) => return Ok(result),
                Err(RequestBlocked::Refused(error)) => return Err(error),
                Err(RequestBlocked::Ending(_)) => return Err(ENDING),
                Err(RequestBlocked::NeedsId) => {
                    self.ids += 1;
                    fresh_id = Some(self.ids);
                }
            }
        }
    }

    fn init(&mut self, known: Option<Producer>) -> Result<Producer, ErrorCode> {
        self.execute(|it, fresh_id, context, effects| it.init(known, TIMEOUT_MS, fresh_id, context, effects))
    }

    fn join(&mut self, producer: Producer, index: i32, joining: Joining) -> ErrorCode {
        let names = [("t".into(), index)];
        let joined =
            self.execute(|it, _, context, effects| it.join(producer, &names, joining, context, effects));
        joined.map_or_else(|error| error, |errors| errors[0])
    }

    fn end(&mut self, producer: Producer, commits: bool, is_v2: bool) -> Result<Producer, ErrorCode> {
        self.execute(|it, fresh_id, context, effects| match is_v2 {
            true => it.end_v2(producer, commits, fresh_id, context, effects),
            false => it.end_v1(producer, commits, context, effects),
        })
    }

    /// The markers arrive; their epoch and whether they commit.
    fn deliver(&mut self) -> Option<(i16, bool)> {
        let decision = self.decisions.pop()?;
        self.step(|it, context, effects| it.complete(context, effects));
        Some((decision.producer.epoch, decision.commits))
    }

    fn pass(&mut self, ms: i64) {
        self.now.wall += ms;
        self.step(Transaction::abort_if_late);
        self.step(|it, context, effects| it.expire(context, effects));
    }

    fn state(&self) -> Option<TransactionState> {
        self.transaction.status.as_ref().map(|status| status.state)
    }

    /// Another coordinator takes over, from a log that is compacted to its last record.
    fn fail_over(&mut self) {
        self.transaction = Transaction::new("tx".into(), self.now);
        self.decisions.clear();
        if let Some(Encoded { key, value }) = self.log.last() {
            let record =
                TransactionRecord::decode(key, value.as_deref()).expect("own bytes").expect("a known kind");
            self.transaction.apply(record, RecordPosition { offset: 0, producer_id: None, now: self.now });
        }
        self.step(|it, context, effects| it.handle(Event::Loaded, context, effects));
    }
}

fn after(producer: Producer) -> Producer {
    Producer { epoch: producer.epoch + 1, ..producer }
}

#[test]
fn version_1_keeps_its_epoch_and_accepts_a_retried_end() {
    let (mut fixture, producer) = Fixture::at_epoch(0);
    assert_eq!(fixture.end(producer, false, false), Err(INVALID), "nothing has begun");
    assert_eq!(fixture.join(producer, 0, Joining::Verify), ErrorCode::TRANSACTION_ABORTABLE);
    assert_eq!(fixture.join(producer, 0, Joining::Announce), ErrorCode::NONE);
    let written = fixture.log.len();
    assert_eq!(fixture.join(producer, 0, Joining::Announce), ErrorCode::NONE);
    assert_eq!(fixture.join(producer, 0, Joining::Verify), ErrorCode::NONE);
    assert_eq!(fixture.log.len(), written, "a known partition costs no record");
    assert_eq!(fixture.end(producer, true, false), Ok(producer));
    assert_eq!(fixture.join(producer, 0, Joining::Verify), ENDING);
    assert_eq!(fixture.deliver(), Some((0, true)));
    assert_eq!(fixture.join(producer, 0, Joining::Verify), ErrorCode::TRANSACTION_ABORTABLE, "a late batch");
    assert_eq!(
        (fixture.end(producer, true, false), fixture.end(producer, false, false)),
        (Ok(producer), Err(INVALID))
    );
    assert_eq!(
        fixture.join(Producer { id: 7, epoch: 0 }, 0, Joining::Announce),
        ErrorCode::INVALID_PRODUCER_ID_MAPPING
    );
}

#[test]
fn version_2_bumps_the_epoch_and_distinguishes_a_retry_from_the_next_transaction() {
    let (mut fixture, first) = Fixture::at_epoch(0);
    assert_eq!(fixture.join(first, 0, Joining::Add), ErrorCode::NONE);
    assert_eq!(fixture.end(first, true, true), Ok(after(first)));
    assert_eq!(fixture.deliver(), Some((1, true)));
    fixture.fail_over();
    assert_eq!(
        (fixture.end(first, true, true), fixture.end(first, false, true)),
        (Ok(after(first)), Err(INVALID))
    );
    assert_eq!(fixture.join(first, 0, Joining::Add), FENCED, "a late batch");
    assert_eq!(fixture.end(after(first), true, true), Err(INVALID), "nothing to commit");
    assert_eq!(fixture.end(after(first), false, true), Ok(after(after(first))), "nothing to abort is fine");
    assert_eq!(fixture.deliver(), Some((2, false)));
    assert_eq!(fixture.end(first, false, true), Err(FENCED));
}

#[test]
fn a_new_producer_aborts_what_is_open_and_the_old_one_can_do_nothing() {
    let (mut fixture, old) = Fixture::at_epoch(0);
    fixture.join(old, 0, Joining::Announce);
    assert_eq!(fixture.init(None), Err(ENDING));
    assert_eq!(fixture.deliver(), Some((1, false)));
    assert_eq!(fixture.init(Some(old)), Err(FENCED), "not even before the new one is back");
    let new = fixture.init(None).expect("the abort is through");
    assert_eq!(new, Producer { epoch: 2, ..old });
    fixture.join(new, 0, Joining::Announce);
    assert_eq!((fixture.init(Some(old)), fixture.end(old, true, false)), (Err(FENCED), Err(FENCED)));
    assert_eq!(fixture.state(), Some(TransactionState::Ongoing), "the old one has harmed nothing");
}

#[test]
fn no_epoch_is_valid_after_all_are_fenced() {
    use TransactionState::{Empty, Ongoing, PrepareAbort, PrepareCommit};
    for (state, marker) in [
        (Empty, None),
        (Ongoing, Some((4, false))),
        (PrepareAbort, Some((4, false))),
        (PrepareCommit, Some((3, true))),
    ] {
        for is_reloaded in [false, true] {
            let (mut fixture, old) = Fixture::at_epoch(3);
            if state != Empty {
                fixture.join(old, 0, Joining::Announce);
            }
            match state {
                PrepareAbort => fixture.pass(i64::from(TIMEOUT_MS) + 1),
                PrepareCommit => assert_eq!(fixture.end(old, true, false), Ok(old)),
                _ => {}
            }
            assert_eq!(fixture.state(), Some(state));
            assert_eq!(fixture.execute(Transaction::fence_all_epochs), Ok(()));
            if is_reloaded {
                fixture.fail_over();
            }
            assert_eq!((fixture.deliver(), fixture.deliver()), (marker, None), "{state:?}");
            for epoch in 0..10 {
                let producer = Producer { epoch, ..old };
                assert_ne!(fixture.join(producer, 0, Joining::Add), ErrorCode::NONE, "{state:?}, {epoch}");
                assert_eq!(fixture.init(Some(producer)), Err(FENCED), "{state:?}, {epoch}");
            }
            assert_ne!(fixture.init(None).expect("no transaction is ending").id, old.id, "{state:?}");
        }
    }
}

#[test]
fn a_retried_epoch_bump_gets_the_same_response() {
    let (mut fixture, producer) = Fixture::at_epoch(0);
    fixture.join(producer, 0, Joining::Announce);
    assert_eq!(fixture.init(Some(producer)), Err(ENDING));
    fixture.deliver();
    assert_eq!([fixture.init(Some(producer)), fixture.init(Some(producer))], [Ok(after(producer)); 2]);
}

#[test]
fn a_late_transaction_is_aborted_under_a_new_epoch() {
    let (mut fixture, producer) = Fixture::at_epoch(0);
    fixture.join(producer, 0, Joining::Announce);
    fixture.pass(TIMEOUT_MS.into());
    fixture.join(producer, 1, Joining::Announce);
    assert_eq!(fixture.deliver(), None, "its time counts from its first partition");
    fixture.pass(1);
    assert_eq!(fixture.deliver(), Some((1, false)));
    assert_eq!(fixture.end(producer, true, false), Err(FENCED));
    assert_eq!(fixture.init(Some(producer)), Ok(after(producer)), "no other producer has replaced it");
}

#[test]
fn an_idle_id_is_forgotten_after_a_week() {
    let (mut fixture, producer) = Fixture::at_epoch(0);
    fixture.pass(7 * 24 * 3_600_000 - 1);
    assert_eq!(fixture.state(), Some(TransactionState::Empty));
    fixture.pass(1);
    assert_eq!(fixture.log.last().map(|record| record.value.clone()), Some(None));
    assert_eq!(fixture.join(producer, 0, Joining::Add), ErrorCode::INVALID_PRODUCER_ID_MAPPING);
}

#[test]
fn used_up_epochs_lead_to_a_new_id() {
    let (mut fixture, last) = Fixture::at_epoch(EPOCH_MAX);
    let next = Producer { id: last.id + 1, epoch: 0 };
    assert_eq!([fixture.init(Some(last)), fixture.init(Some(last))], [Ok(next); 2]);

    let (mut fixture, last) = Fixture::at_epoch(EPOCH_MAX);
    fixture.join(last, 0, Joining::Add);
    assert_eq!(fixture.end(last, true, true), Ok(next));
    fixture.fail_over();
    assert_eq!(fixture.deliver(), Some((i16::MAX, true)));
    assert_eq!(fixture.end(last, true, true), Ok(next), "a repetition");
    assert_eq!(fixture.join(next, 0, Joining::Add), ErrorCode::NONE);

    let (mut fixture, last) = Fixture::at_epoch(EPOCH_MAX);
    fixture.join(last, 0, Joining::Add);
    fixture.pass(i64::from(TIMEOUT_MS) + 1);
    assert_eq!(fixture.deliver(), Some((i16::MAX, false)));
    assert_eq!(
        (fixture.end(last, false, true), fixture.join(after(last), 0, Joining::Add)),
        (Err(FENCED), FENCED)
    );
    assert_eq!(fixture.init(Some(last)), Ok(next));
}

#[test]
fn records_have_kafkas_own_schemas() {
    let (mut fixture, producer) = Fixture::at_epoch(3);
    fixture.view.features.transaction_version = 0;
    fixture.join(producer, 7, Joining::Announce);
    let Encoded { key, value } = fixture.log.pop().expect("a record");
    assert_eq!(&key[..], b"\0\0\0\x02tx");
    let time = &1_000_000i64.to_be_bytes()[..];
    let head = &b"\0\0\0\0\0\0\0\0\0\x65\0\x03\0\0\xea\x60\x01\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\x07"[..];
    assert_eq!(value.expect("no tombstone"), [head, time, time].concat());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    /// For any requests of current and former producers, the loaded state equals the live one, and only the latest producer
    /// commits.
    #[test]
    fn a_loaded_id_equals_the_live_one(
        first_epoch in prop_oneof![Just(0), Just(EPOCH_MAX - 2)],
        level in 0..=2i16,
        steps in prop::collection::vec((0..9u8, 0..3usize, any::<bool>()), 1..60),
    ) {
        let (mut fixture, first) = Fixture::at_epoch(first_epoch);
        fixture.view.features.transaction_version = level;
        fixture.join(first, 0, Joining::Announce);
        let mut lives = vec![first];
        for (step, age, flag) in steps {
            let producer = lives[lives.len().saturating_sub(1 + age)];
            let given = match step {
                0 => fixture.init(flag.then_some(producer)).ok(),
                1 | 2 => {
                    fixture.join(producer, age as i32, if flag { Joining::Add } else { Joining::Announce });
                    None
                }
                3 | 4 => {
                    let decided = fixture.decisions.len();
                    let next = fixture.end(producer, flag, step == 4).ok();
                    prop_assert!(fixture.decisions.len() == decided || lives.last() == Some(&producer));
                    next
                }
                5 | 6 => fixture.deliver().and(None),
                7 => {
                    fixture.pass(40_000);
                    None
                }
                _ => {
                    let live: (Option<Status>, _) = (fixture.transaction.status.clone(), std::mem::take(&mut fixture.decisions));
                    fixture.fail_over();
                    prop_assert_eq!((&fixture.transaction.status, &fixture.decisions), (&live.0, &live.1));
                    None
                }
            };
            prop_assert!(fixture.decisions.len() <= 1 && given.is_none_or(|given| given.epoch <= EPOCH_MAX));
            lives.extend(given.filter(|given| !lives.contains(given)));
        }
    }
}

#[test]
fn a_transaction_times_out_at_a_coordinator_whose_wall_clock_is_behind() {
    let (mut fixture, producer) = Fixture::at_epoch(0);
    fixture.join(producer, 0, Joining::Add);
    fixture.now.wall -= 900_000;
    fixture.fail_over();
    fixture.now.monotonic += u64::from(TIMEOUT_MS.unsigned_abs());
    fixture.pass(0);
    assert_eq!(fixture.state(), Some(TransactionState::Ongoing));
    fixture.now.monotonic += 1;
    fixture.pass(0);
    assert_eq!(fixture.deliver(), Some((1, false)));
}
