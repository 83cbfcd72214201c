//! Checks every interleaving of two drivers, which receive any command at any time, and fail or crash at any step.
//!
//! The model has the record, one node that applies it late, clients that always write, and the fences of both clusters. A driver
//! whose record is outdated continues, as a former controller does. The model assumes that the record does not change between the
//! check of [`Action::needs_current_record`] and the request to the source.
use super::*;
use stateright::{Checker as _, Model, Property};

const COMMANDS: [Event; 7] = [
    Event::Found,
    Event::Forward,
    Event::Follow,
    Event::Promote,
    Event::Demote,
    Event::Failover,
    Event::Finalize,
];

/// The fields of the record that transitions change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Stored {
    state: LinkState,
    fallback_state: Option<LinkState>,
    fence: Option<SourceFence>,
    writes_back: bool,
    has_replaced_settings: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Driver {
    #[default]
    Idle,
    /// It has read `record`, and is about to write the next one (`step` 0) or to perform an action.
    Busy { record: Stored, event: Event, step: usize, is_current: bool, has_open_transactions: bool },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct World {
    record: Stored,
    is_deleted: bool,
    /// The state on which the node acts.
    applied: LinkState,
    /// Whether this cluster lacks a write that it has forwarded and acknowledged.
    copy_is_behind: bool,
    /// Whether the source lacks a write that this cluster has ordered.
    source_is_behind: bool,
    source_fence: Option<SourceFence>,
    are_checks_disabled: bool,
    is_source_tree_fenced: bool,
    is_tree_released: bool,
    drivers: [Driver; 2],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Move {
    Apply,
    Command(usize, Event),
    /// The flag is the result of [`Action::ListTransactions`].
    Continue(usize, bool),
    /// Also a failed action: the rollback begins with a new read of the record, like a new driver.
    Crash(usize),
}

/// The options of the link and its promotions.
#[derive(Clone, Copy)]
struct LinkOptions {
    follows_tree: bool,
    wants_write_back: bool,
    fence: SourceFence,
    /// Injects a bug.
    mutate: fn(Event, &mut Transition),
}

impl LinkOptions {
    fn transition(&self, stored: Stored, event: Event, has_open_transactions: bool) -> Option<Transition> {
        let record = LinkRecord {
            state: stored.state,
            fallback_state: stored.fallback_state,
            fence: stored.fence,
            writes_back: stored.writes_back,
            replaced_settings: stored.has_replaced_settings.then(Default::default).into_iter().collect(),
            follows_tree: self.follows_tree,
            copies_coordinators: true,
            ..LinkRecord::default()
        };
        let (wants_write_back, fence) = (self.wants_write_back, Some(self.fence));
        let observed =
            Observation { wants_write_back, fence, has_open_transactions, ..Observation::default() };
        let mut next = transition(&record, event, &observed).ok()?;
        (self.mutate)(event, &mut next);
        // The other actions have no effect here, and their failure is like a crash before the next step.
        next.actions.retain(|action| is_modelled(*action));
        Some(next)
    }

    /// Performs a driver's next write or action.
    fn step(&self, world: &mut World, index: usize, finds_transaction: bool) {
        let Driver::Busy { mut record, event, step, is_current, mut has_open_transactions } =
            world.drivers[index]
        else {
            return;
        };
        world.drivers[index] = Driver::Idle;
        let Some(next) = self.transition(record, event, has_open_transactions) else { return };
        let read = record;
        if let Some(written) = &next.record {
            record = Stored {
                state: written.state,
                fallback_state: written.fallback_state,
                fence: written.fence,
                writes_back: written.writes_back,
                has_replaced_settings: !written.replaced_settings.is_empty(),
            };
        }
        let succeeds = match step.checked_sub(1).map(|position| next.actions[position]) {
            None => next.record.is_none() || world.write(record, is_current),
            Some(action) => world.perform(action, record, is_current),
        };
        if !succeeds {
            return;
        }
        if step < next.actions.len() {
            world.drivers[index] =
                Driver::Busy { record: read, event, step: step + 1, is_current, has_open_transactions };
        } else if let Some(event) = next.next {
            has_open_transactions = finds_transaction && event == Event::WritesPaused;
            let record = if is_current { world.record } else { record };
            world.drivers[index] = Driver::Busy { record, event, step: 0, is_current, has_open_transactions };
        }
    }

    /// Whether the time of a driver's next step can matter. The other steps are taken at once, which keeps the model small: they
    /// change nothing, fail in any case, or do what [`Move::Apply`] does.
    fn is_at_relevant_step(&self, driver: Driver) -> bool {
        let Driver::Busy { record, event, step, is_current, has_open_transactions } = driver else {
            return true;
        };
        let next = self.transition(record, event, has_open_transactions).unwrap_or_default();
        match step.checked_sub(1).map(|position| next.actions[position]) {
            None => is_current && next.record.is_some(),
            Some(action) => {
                is_current || matches!(action, Action::FindCut | Action::ReleaseTree | Action::FailOverTree)
            }
        }
    }

    /// Whether a new driver that executes only this command makes the link's state one of these.
    fn settles(&self, world: &World, command: Event, states: &[LinkState]) -> bool {
        let Some(mut world) = self.next_state(world, Move::Command(0, command)) else { return false };
        while world.drivers[0] != Driver::Idle {
            self.step(&mut world, 0, false);
        }
        world.is_deleted || states.contains(&world.record.state)
    }
}

fn is_modelled(action: Action) -> bool {
    use Action::*;
    action.needs_current_record()
        || matches!(action, Confirm | FindCut | DisableTransactionChecks | DeleteLink)
        || matches!(action, CutTree | CancelTreeCut | ReleaseTree | FailOverTree)
}

impl World {
    /// A compare-and-set, which makes the other driver's record outdated.
    fn write(&mut self, record: Stored, is_current: bool) -> bool {
        if is_current {
            self.record = record;
            for driver in &mut self.drivers {
                if let Driver::Busy { is_current, .. } = driver {
                    *is_current = false;
                }
            }
        }
        is_current
    }

    /// Returns false if the action fails. `record` is the driver's.
    fn perform(&mut self, action: Action, record: Stored, is_current: bool) -> bool {
        match action {
            _ if action.needs_current_record() && !is_current => return false,
            Action::Confirm => self.applied = self.record.state,
            // It waits until the copy or the write-back has caught up.
            Action::FindCut if self.record.state != record.state => return false,
            Action::FindCut if record.state == Demoting => self.source_is_behind = false,
            Action::FindCut => self.copy_is_behind = false,
            Action::SetFence => self.source_fence = record.fence,
            Action::RemoveFence => _ = self.source_fence.take_if(|_| record.fence.is_some()),
            Action::DisableTransactionChecks if record.writes_back => {
                self.are_checks_disabled |= is_current;
                return self.write(Stored { has_replaced_settings: true, ..record }, is_current);
            }
            Action::RestoreTransactionChecks | Action::TryRestoreTransactionChecks => {
                self.are_checks_disabled &= !record.has_replaced_settings;
            }
            // The source orders these two by the record's generation, and a former driver's request has no lasting effect.
            Action::CutTree | Action::CancelTreeCut if !is_current => return false,
            Action::CutTree | Action::CancelTreeCut => self.is_source_tree_fenced = action == Action::CutTree,
            // The write to the tree checks the current state.
            Action::ReleaseTree | Action::FailOverTree if self.record.state.copies() => return false,
            Action::ReleaseTree | Action::FailOverTree => self.is_tree_released = true,
            Action::DeleteLink => {
                self.is_deleted |= is_current;
                return self.write(record, is_current);
            }
            _ => {}
        }
        true
    }

    fn is_switched(&self) -> bool {
        matches!(self.record.state, Promoted | Demoting)
    }
}

impl Model for LinkOptions {
    type State = World;
    type Action = Move;

    fn init_states(&self) -> Vec<World> {
        vec![World::default()]
    }

    fn actions(&self, world: &World, moves: &mut Vec<Move>) {
        if world.is_deleted {
            return;
        }
        moves.push(Move::Apply);
        for (index, driver) in world.drivers.iter().enumerate() {
            match driver {
                Driver::Idle => moves.extend(COMMANDS.map(|command| Move::Command(index, command))),
                Driver::Busy { event, .. } => {
                    moves.extend([Move::Continue(index, false), Move::Crash(index)]);
                    moves.extend((*event == Event::TransactionsEnded).then_some(Move::Continue(index, true)));
                }
            }
        }
    }

    fn next_state(&self, world: &World, next: Move) -> Option<World> {
        let mut world = *world;
        match next {
            Move::Apply => world.applied = world.record.state,
            Move::Command(index, event) => {
                let record = world.record;
                self.transition(record, event, false)?;
                world.drivers[index] =
                    Driver::Busy { record, event, step: 0, is_current: true, has_open_transactions: false };
            }
            Move::Continue(index, finds_transaction) => self.step(&mut world, index, finds_transaction),
            Move::Crash(index) => world.drivers[index] = Driver::Idle,
        }
        let applied = world.applied;
        for index in 0..world.drivers.len() {
            while !self.is_at_relevant_step(world.drivers[index]) {
                self.step(&mut world, index, false);
            }
        }
        world.applied = applied;
        world.copy_is_behind |= world.applied.forwards();
        world.source_is_behind |= world.applied == Promoted;
        // The drivers are interchangeable, so the one with an outdated record or without work comes second.
        world.drivers.sort_by_key(|driver| match driver {
            Driver::Busy { is_current, .. } => u8::from(!is_current),
            Driver::Idle => 2,
        });
        Some(world)
    }

    fn properties(&self) -> Vec<Property<LinkOptions>> {
        vec![
            Property::always("a promotion loses no write", |_, it: &World| {
                !(it.is_switched() && it.copy_is_behind)
            }),
            Property::always("a demotion loses no write", |_, it: &World| {
                !(it.record.state.copies() && it.source_is_behind)
            }),
            Property::always("the record names every change of the source", |_, it: &World| {
                it.source_fence.is_none_or(|fence| it.record.fence == Some(fence))
                    && (!it.are_checks_disabled || it.record.has_replaced_settings)
                    && (!it.is_source_tree_fenced
                        || !it.record.state.copies()
                        || it.record.fallback_state.is_some())
            }),
            Property::always("the source of a promoted link is fenced", |link: &LinkOptions, it: &World| {
                !it.is_switched()
                    || (it.source_fence.is_some() && it.is_source_tree_fenced == link.follows_tree)
            }),
            Property::always("no forwarded record meets a size fence", |_, it: &World| {
                !(it.applied.forwards() && it.source_fence == Some(SourceFence::MessageSize))
            }),
            Property::always("a copied tree is read-only", |_, it: &World| {
                !(it.is_tree_released && it.record.state.copies())
            }),
            Property::always("no state is a dead end", |link: &LinkOptions, it: &World| {
                it.drivers != [Driver::Idle; 2]
                    || (link.settles(it, Event::Found, &[Following, Forwarding, Promoted, FailedOver])
                        && (!it.record.state.copies() || link.settles(it, Event::Failover, &[FailedOver])))
            }),
            Property::sometimes("a promotion completes", |_, it: &World| it.applied == Promoted),
            Property::sometimes("a demotion completes", |link: &LinkOptions, it: &World| {
                !link.wants_write_back
                    || (it.record.state == Forwarding && it.record.fence.is_some() && it.applied == Demoting)
            }),
        ]
    }
}

const MIGRATION: LinkOptions =
    LinkOptions { follows_tree: false, wants_write_back: true, fence: SourceFence::Acls, mutate: |_, _| {} };
const STANDBY: LinkOptions =
    LinkOptions { follows_tree: true, wants_write_back: false, fence: SourceFence::MessageSize, ..MIGRATION };

#[test]
fn two_drivers_that_crash_keep_the_invariants() {
    for link in [MIGRATION, STANDBY] {
        let checker = link.checker().spawn_bfs().join();
        println!("{} states", checker.unique_state_count());
        checker.assert_properties();
    }
}

#[test]
fn the_model_finds_injected_bugs() {
    let unconfirmed_pause = |event, next: &mut Transition| {
        next.actions.retain(|action| event != Event::ReadyToDemote || *action != Action::Confirm);
    };
    let rollback_without_write = |event, next: &mut Transition| {
        if event == Event::Found && next.actions.contains(&Action::RemoveFence) {
            next.record = None;
        }
    };
    for (link, property) in [
        (LinkOptions { mutate: unconfirmed_pause, ..MIGRATION }, "a demotion loses no write"),
        (
            LinkOptions { mutate: rollback_without_write, ..STANDBY },
            "the source of a promoted link is fenced",
        ),
    ] {
        let finish = stateright::HasDiscoveries::AnyOf([property].into());
        link.checker().finish_when(finish).spawn_bfs().join().assert_any_discovery(property);
    }
}
