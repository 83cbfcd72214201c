//! Checks every interleaving of a follower that crashes at any step with a source that appends, deletes and loses records.
//!
//! A decision is executed after the source may have changed. The model assumes that the follower notices an election or a restore
//! before its next fetch, by the leader epoch in the request or by the lost connection.
use super::{Action, Model, Record, Release, examine};
use crate::follower::{Baseline, CopyEvent, CopyState};
use stateright::{Checker as _, Model as _, Property};
use std::collections::BTreeSet;

const RECORDS_MAX: usize = 3;
/// Who writes the source's records: a new process after each election or restore.
const WRITERS: [char; 2] = ['s', 't'];
/// Who wrote the records that only the copy has.
const LOCAL: char = 'l';

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Phase {
    NotCompared,
    /// The action, and the source's log start offset in its evidence.
    Decided(Action, usize),
    Compared,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    source: Model,
    epoch: i32,
    writer: usize,
    copy: Model,
    aside: BTreeSet<(usize, Record)>,
    /// The records of [`LOCAL`] that the copy had at the start.
    local: Vec<(usize, Record)>,
    phase: Phase,
    state: CopyState,
    release: Release,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Move {
    Append,
    DeleteFirst,
    /// An election, or a restore that repeats the epoch. The new leader lacks some of the last records.
    NewLeader {
        lost: usize,
        raises_epoch: bool,
    },
    /// The follower's next step: a comparison, its action, or the fetch of one record.
    Continue,
    /// The copy applies the source's deletions.
    FollowStart,
    Crash,
    OperatorReleases,
}

#[derive(Clone, Copy)]
struct Follower {
    has_epochs: bool,
    compares_last_batch: bool,
}

impl World {
    fn set_aside(&mut self, offsets: std::ops::Range<i64>) {
        self.aside
            .extend(self.copy.kept().into_iter().filter(|(offset, _)| offsets.contains(&(*offset as i64))));
    }

    fn execute(&mut self, action: Action, source_start: usize) -> Phase {
        match action {
            Action::Fetch { save } => {
                self.set_aside(save);
                return Phase::Compared;
            }
            Action::Stop { .. } | Action::StopAtGap => {}
            Action::SetAside { from } => {
                self.set_aside(from..i64::MAX);
                self.copy.truncate(from as usize);
            }
            Action::AwaitDeletion | Action::Delete => self.copy.start = self.copy.records.len(),
            Action::Restart => {
                self.set_aside(0..i64::MAX);
                self.copy = Model { start: source_start, records: vec![(0, '-'); source_start] };
            }
        }
        Phase::NotCompared
    }
}

impl stateright::Model for Follower {
    type State = World;
    type Action = Move;

    fn init_states(&self) -> Vec<World> {
        let log = |records: &[Record]| Model { start: 0, records: records.to_vec() };
        let world = |tail: &[Record], epoch, release| World {
            source: log(&[(0, 'c')]),
            epoch,
            writer: 0,
            copy: log(&[&[(0, 'c')][..], tail].concat()),
            aside: BTreeSet::new(),
            local: (1..).zip(tail.iter().copied()).collect(),
            phase: Phase::NotCompared,
            state: CopyState::default(),
            release,
        };
        vec![
            world(&[], 0, Release::None),
            world(&[(0, LOCAL)], 0, Release::FailBack),
            world(&[(0, LOCAL), (1, LOCAL)], 1, Release::FailBack),
        ]
    }

    fn actions(&self, world: &World, moves: &mut Vec<Move>) {
        let kept = world.source.kept().len();
        moves.extend([Move::Continue, Move::Crash]);
        moves.extend((world.source.records.len() < RECORDS_MAX).then_some(Move::Append));
        moves.extend((kept > 0).then_some(Move::DeleteFirst));
        moves.extend((world.phase == Phase::Compared).then_some(Move::FollowStart));
        moves.extend((world.release == Release::None).then_some(Move::OperatorReleases));
        for lost in (0..=kept).filter(|_| world.writer + 1 < WRITERS.len()) {
            moves.extend([false, true].map(|raises_epoch| Move::NewLeader { lost, raises_epoch }));
        }
    }

    fn next_state(&self, world: &World, next: Move) -> Option<World> {
        let mut world = world.clone();
        let end = world.copy.records.len();
        match (next, world.phase.clone()) {
            (Move::Append, _) => world.source.records.push((world.epoch, WRITERS[world.writer])),
            (Move::DeleteFirst, _) => world.source.start += 1,
            (Move::NewLeader { lost, raises_epoch }, phase) => {
                world.source.records.truncate(world.source.records.len() - lost);
                (world.epoch, world.writer) = (world.epoch + i32::from(raises_epoch), world.writer + 1);
                if matches!(phase, Phase::Compared | Phase::Decided(Action::Fetch { .. }, _)) {
                    world.phase = Phase::NotCompared;
                }
            }
            (Move::Continue, Phase::NotCompared) => {
                let mut evidence = examine(&world.copy, &world.source, self.has_epochs);
                evidence.differing_writer.take_if(|_| !self.compares_last_batch);
                let (evidence, release) = (&evidence, world.release);
                let action;
                let now = Baseline { time_ms: 0, leader_epoch: 0, expired_end: 0 };
                let event = CopyEvent::Compared {
                    evidence,
                    prefix: evidence,
                    release,
                    now,
                    stored_complete_ms: None,
                };
                (world.state, action) = world.state.next(event);
                world.phase = Phase::Decided(action, world.source.start);
            }
            (Move::Continue, Phase::Decided(action, start)) => world.phase = world.execute(action, start),
            (Move::Continue, Phase::Compared) if end < world.source.start => world.phase = Phase::NotCompared,
            (Move::Continue, Phase::Compared) => world.copy.records.push(*world.source.records.get(end)?),
            (Move::FollowStart, _) => world.copy.start = world.copy.start.max(world.source.start.min(end)),
            (Move::Crash, _) => (world.phase, world.state) = (Phase::NotCompared, CopyState::default()),
            (Move::OperatorReleases, _) => {
                (world.release, world.phase) = (Release::Operator, Phase::NotCompared)
            }
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Follower>> {
        vec![
            Property::always("only a release replaces records", |_, it: &World| {
                it.release != Release::None || it.aside.is_empty()
            }),
            Property::always("a compared copy has one history with its source", |_, it: &World| {
                let agrees = |(offset, record): (usize, Record)| {
                    offset < it.source.start || it.source.records.get(offset) == Some(&record)
                };
                it.phase != Phase::Compared || it.copy.kept().into_iter().all(agrees)
            }),
            Property::always("a fail-back keeps the records that only the copy had", |_, it: &World| {
                it.local.iter().all(|record| it.aside.contains(record) || it.copy.kept().contains(record))
            }),
            Property::always("a released copy is never stopped", |_, it: &World| {
                it.release == Release::None || !matches!(it.phase, Phase::Decided(Action::Stop { .. }, _))
            }),
            Property::sometimes("a copy that has diverged becomes equal", |_, it: &World| {
                !it.aside.is_empty() && it.copy == it.source && it.copy.kept().len() == RECORDS_MAX
            }),
        ]
    }
}

#[test]
fn a_follower_that_crashes_keeps_the_invariants_while_its_source_changes() {
    for has_epochs in [false, true] {
        Follower { has_epochs, compares_last_batch: true }.checker().spawn_bfs().join().assert_properties();
    }
}

#[test]
fn the_model_finds_that_leader_epochs_alone_mix_histories() {
    let checker = Follower { has_epochs: true, compares_last_batch: false }.checker().spawn_bfs().join();
    checker.assert_any_discovery("a compared copy has one history with its source");
}
