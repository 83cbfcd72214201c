//! Checks every interleaving of a copy that pauses and crashes with two replicas of its source that compact independently.

use super::{Action, Release, evidence};
use crate::follower::{Baseline, CopyEvent, CopyState, Expiry};
use controller::link::Doubt;
use stateright::{Checker, Model, Property};

/// The source's records: a value, its tombstone and another key.
const END: i64 = 3;
const TOMBSTONE: i64 = 1;
const RETENTION_MS: i64 = 1;
const TIME_MAX_MS: i64 = 3;
const EPOCH_MAX: i32 = 2;

/// How far a replica has compacted the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Replica {
    Whole,
    ValueRemovedAt(i64),
    TombstoneRemoved,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    time_ms: i64,
    source_end: i64,
    replicas: [Replica; 2],
    /// It also selects the leader.
    epoch: i32,
    end: i64,
    has_value: bool,
    is_compared: bool,
    state: CopyState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Move {
    Tick,
    Append,
    Compact(usize),
    Elect,
    Crash,
    Compare(Release),
    Fetch,
}

#[derive(Clone, Copy)]
struct Link {
    reports_expired_end: bool,
    checks_gaps: bool,
}

impl World {
    fn leader(&self) -> Replica {
        self.replicas[self.epoch as usize % 2]
    }

    fn now(&self) -> Baseline {
        let expired_end = if self.leader() == Replica::TombstoneRemoved { TOMBSTONE + 1 } else { 0 };
        Baseline { time_ms: self.time_ms, leader_epoch: self.epoch, expired_end }
    }

    fn apply(&mut self, event: CopyEvent<'_>) -> Action {
        let action;
        (self.state, action) = self.state.next(event);
        action
    }

    fn fetch(&mut self, link: Link) {
        let first = match self.leader() {
            Replica::Whole => 0,
            Replica::ValueRemovedAt(_) => TOMBSTONE,
            Replica::TombstoneRemoved => TOMBSTONE + 1,
        };
        if self.end < first && link.checks_gaps {
            let (now, end) = (self.now(), self.end);
            let expiry = if link.reports_expired_end {
                Expiry::End(now.expired_end)
            } else {
                Expiry::After(RETENTION_MS)
            };
            let event = CopyEvent::Gap { end, is_empty: end == 0, expiry, now };
            if self.apply(event) == Action::StopAtGap {
                self.is_compared = false;
                return;
            }
        }
        let offset = self.end.max(first);
        self.has_value = offset == 0 || (self.has_value && offset != TOMBSTONE);
        self.end = offset + 1;
        if self.end == self.source_end {
            self.apply(CopyEvent::Complete(self.time_ms));
        }
    }
}

impl Model for Link {
    type State = World;
    type Action = Move;

    fn init_states(&self) -> Vec<World> {
        let (replicas, state) = ([Replica::Whole; 2], CopyState::default());
        vec![World {
            time_ms: 0,
            source_end: 1,
            replicas,
            epoch: 0,
            end: 0,
            has_value: false,
            is_compared: false,
            state,
        }]
    }

    fn actions(&self, world: &World, moves: &mut Vec<Move>) {
        moves.extend([Move::Crash, Move::Compare(Release::None), Move::Compare(Release::Operator)]);
        moves.extend((world.time_ms < TIME_MAX_MS).then_some(Move::Tick));
        moves.extend((world.epoch < EPOCH_MAX).then_some(Move::Elect));
        moves.extend((world.is_compared && world.end < world.source_end).then_some(Move::Fetch));
        match world.source_end {
            END => moves.extend([0, 1].map(Move::Compact)),
            _ => moves.push(Move::Append),
        }
    }

    fn next_state(&self, world: &World, next: Move) -> Option<World> {
        let mut world = world.clone();
        match next {
            Move::Tick => world.time_ms += 1,
            Move::Append => world.source_end += 1,
            Move::Compact(index) => {
                world.replicas[index] = match world.replicas[index] {
                    Replica::Whole => Replica::ValueRemovedAt(world.time_ms),
                    Replica::ValueRemovedAt(ms) if world.time_ms - ms > RETENTION_MS => {
                        Replica::TombstoneRemoved
                    }
                    _ => return None,
                }
            }
            Move::Elect => (world.epoch, world.is_compared) = (world.epoch + 1, false),
            Move::Crash => (world.state, world.is_compared) = (CopyState::default(), false),
            Move::Compare(release) => {
                let (evidence, now) = (&evidence(0..world.end, 0..world.source_end), world.now());
                match world.apply(CopyEvent::Compared {
                    evidence,
                    prefix: evidence,
                    release,
                    now,
                    stored_complete_ms: None,
                }) {
                    Action::Fetch { .. } => world.is_compared = true,
                    Action::SetAside { from: 0 } => (world.end, world.has_value) = (0, false),
                    action => assert_eq!(action, Action::StopAtGap),
                }
            }
            Move::Fetch => world.fetch(*self),
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Link>> {
        vec![
            Property::always("a complete copy has no deleted key", |_, it: &World| {
                it.end < END || !it.has_value
            }),
            Property::sometimes("a copy stops", |_, it: &World| {
                it.state == CopyState::Stopped(Doubt::MissedDeletions)
            }),
            Property::sometimes("a copy completes after the tombstone has expired", |_, it: &World| {
                it.end == END && it.replicas == [Replica::TombstoneRemoved; 2]
            }),
        ]
    }
}

#[test]
fn a_copy_never_keeps_a_deleted_key() {
    for reports_expired_end in [false, true] {
        Link { reports_expired_end, checks_gaps: true }.checker().spawn_bfs().join().assert_properties();
    }
}

#[test]
fn the_model_finds_a_deleted_key_in_a_copy_that_passes_every_gap() {
    let checker = Link { reports_expired_end: true, checks_gaps: false }.checker().spawn_bfs().join();
    checker.assert_any_discovery("a complete copy has no deleted key");
}
