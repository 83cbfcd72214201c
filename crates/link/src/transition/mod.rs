//! The link's state machine, as a pure function: a record, an event and an observation in; the next record and actions out.
//!
//! The driver writes the record by compare-and-set, performs the actions in order, and calls [`transition`] again with the next
//! event. `types` has those types. `tests` has the table of all commands in all states, and `model` checks two drivers.
//!
//! Invariants: one write decides a promotion or a demotion, after all nodes have paused writes and the cut is stored. The record
//! names a change of the source before that is made, and until it is undone. The record alone determines what a new driver does.
//! Tested in `crates/link/src/transition/model.rs`.
#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
mod types;

pub(crate) use types::{Action, Event, Observation, Refusal, Transition};

use crate::verify::Step;
use controller::link::LinkState::*;
use controller::link::{LinkKind, LinkRecord, LinkState, SourceFence};

/// What to do after `event`. A refusal changes nothing.
pub(crate) fn transition(
    record: &LinkRecord,
    event: Event,
    observed: &Observation,
) -> Result<Transition, Refusal> {
    let mut next = decide(record, event, observed)?;
    if !record.follows_tree {
        // A Zoolog source also records the promotion of a standby that does not copy its znodes.
        let is_claim = |action| {
            record.kind() == LinkKind::Zoolog && matches!(action, Action::CutTree | Action::CancelTreeCut)
        };
        next.actions.retain(|action| !action.is_for_tree() || is_claim(*action));
    }
    if let Some(written) = next.record.as_mut().filter(|it| it.state != record.state) {
        written.state_since_ms = observed.now_ms;
    }
    Ok(next)
}

/// Whether transactions can stay open across the cut. The source aborts them later, at offsets that a write-back would need.
pub(crate) fn can_keep_transactions(record: &LinkRecord) -> bool {
    record.copies_coordinators && !record.writes_back
}

fn decide(record: &LinkRecord, event: Event, observed: &Observation) -> Result<Transition, Refusal> {
    use Action::*;
    let enter = |state| Transition::write(record, |it| it.state = state);
    let writes_back = observed.wants_write_back && record.kind() == LinkKind::Foreign;
    // Apache Kafka applies the size limit to markers too, so a transaction that is open at that fence would hang.
    let keeps_transactions = can_keep_transactions(record)
        && !(record.kind() == LinkKind::Foreign && observed.fence == Some(SourceFence::MessageSize));
    Ok(match event {
        Event::Found => recover(record),

        // A node that confirms a new generation has also applied the topics that were linked before it.
        Event::TopicsLinked => enter(Starting).and([Confirm, MoveLocalGroups]).then(Event::TopicsConfirmed),
        Event::TopicsConfirmed => enter(Following).and([Confirm]),

        Event::Pause => {
            require(record, "pause", &[Following])?;
            Transition::write(record, |it| it.is_paused = true).and([Confirm])
        }
        Event::Resume => {
            require(record, "resume", &[Following, Forwarding, Promoted])?;
            Transition::write(record, |it| (it.is_paused, it.is_restored) = (false, false)).and([Confirm])
        }
        Event::Forward => {
            require_ready(record, "forward", &[Following, Forwarding])?;
            Transition::keep().and([RequireForwardable, CopyMetadata]).then(Event::ReadyToForward)
        }
        Event::ReadyToForward => enter(Forwarding).and([Confirm]),
        Event::Follow => {
            require(record, "follow", &[Following, Forwarding])?;
            enter(Following).and([Confirm])
        }

        Event::Promote if record.state == Promoted => recover(record),
        Event::Promote => {
            require_ready(record, "promote", &[Following, Forwarding])?;
            let checks = [CopyMetadata, RequireLowLag, AwaitQuietSource, Verify(Step::Promote)];
            Transition::keep().and(checks).and([ChooseFence { writes_back }]).then(Event::ReadyToPromote)
        }
        Event::ReadyToPromote => Transition::write(record, |it| {
            (it.fallback_state, it.writes_back) = (Some(it.state), writes_back)
        })
        .and([DisableTransactionChecks])
        .then(Event::SourcePrepared),
        Event::SourcePrepared if keeps_transactions => {
            enter(Switching).and([Confirm]).then(Event::WritesPaused)
        }
        Event::SourcePrepared => end_transactions(record),
        Event::TransactionsEnded => {
            enter(Switching).and([Confirm, ListTransactions]).then(Event::WritesPaused)
        }
        Event::WritesPaused if observed.has_open_transactions => end_transactions(record),
        // Metadata is not copied from a fenced source, because the fence would be copied too.
        Event::WritesPaused => Transition::keep().and([CopyMetadata]).then(Event::MetadataCopied),
        Event::MetadataCopied => {
            let fenced = match observed.fence {
                None => Transition::keep(),
                fence => Transition::write(record, |it| it.fence = fence).and([SetFence]),
            };
            // A delayed request can have begun a transaction that has no records yet. And only the complete copy shows the last
            // writes of direct clients, which a node looks for before it confirms.
            fenced
                .and([FindCut, RepeatOffsetPoll])
                .and((!keeps_transactions).then_some(RequireNoTransactions))
                .and([Confirm, RequireQuietSource, FenceEarlierProducers, StoreCut, CutTree])
                .then(Event::PromotionCut)
        }
        Event::PromotionCut => enter(Promoted).and([ClearCaches]).then(Event::Found),
        Event::TreeReleased => {
            Transition::write(record, |it| it.fallback_state = None).and([Confirm, MoveLocalGroups])
        }
        Event::SourceRestored => Transition::write(record, |it| {
            it.state = state_after_rollback(record);
            (it.replaced_settings, it.write_back_warning) = Default::default();
            (it.fence, it.fallback_state, it.writes_back) = (None, None, false);
        }),

        Event::Demote if record.state == Forwarding && record.demotions > 0 => recover(record),
        Event::Demote => {
            require(record, "demote", &[Promoted])?;
            if !record.writes_back {
                return Err(Refusal::NoWriteBack);
            }
            require_ready(record, "demote", &[Promoted])?;
            Transition::keep()
                .and([RequireForwardable, WriteBackMetadata, RequireLowLag, Verify(Step::Demote)])
                .and([ChooseEpochFloor, RemoveGroupMembers])
                .then(Event::ReadyToDemote)
        }
        Event::ReadyToDemote => enter(Demoting)
            .and([Confirm, MoveLocalGroups, AbortTransactions, WriteBackMetadata, CommitOffsets])
            .and([FindCut, WriteBackShareOffsets, StoreCut, ReleaseCoordinatorTopics])
            .then(Event::DemotionCut),
        // With a fallback state, the source is then restored as after a cancelled promotion.
        Event::DemotionCut => Transition::write(record, |it| {
            (it.state, it.fallback_state) = (Forwarding, Some(Forwarding));
            (it.demotions, it.leader_epoch_floor) = (it.demotions.saturating_add(1), observed.epoch_floor);
            (it.complete_ms, it.topic_check) = (it.complete_ms.and(Some(observed.now_ms)), None);
            (it.complete_copy, it.demoted_ms) = (None, Some(observed.now_ms));
        })
        .and([ClearCaches, Confirm])
        .then(Event::Found),

        Event::Failover => match record.state {
            Detaching | FailingOver => recover(record),
            FailedOver => Transition::keep().and([Confirm, MoveLocalGroups]),
            state if state.copies() => Transition::keep().and([ReportMissingData]).then(Event::LossReported),
            _ => return Err(Refusal::state(record, "failover", &[Following, Forwarding])),
        },
        Event::LossReported => fail_over(record, Detaching, observed).and([ClearCaches]).then(Event::Found),
        Event::FailoverPlanned => fail_over(record, FailingOver, observed).then(Event::Found),
        Event::FailoverResolved => fail_over(record, FailedOver, observed).and([Confirm, MoveLocalGroups]),

        Event::Finalize => match record.state {
            Promoted => Transition::keep().and([Verify(Step::Finalize)]).then(Event::ReadyToFinalize),
            Starting | FailedOver | Finalizing => Transition::keep().then(Event::ReadyToFinalize),
            _ => return Err(Refusal::NotSwitched(record.state)),
        },
        Event::ReadyToFinalize => enter(Finalizing).then(Event::Found),
    })
}

/// Completes a start, a failover or a finalization, and rolls back a promotion or a demotion that is not decided.
fn recover(record: &LinkRecord) -> Transition {
    use Action::*;
    let keep = Transition::keep();
    match record.state {
        Starting => keep.and([BeginTree, Confirm, CopyMetadata]).then(Event::TopicsLinked),
        Following | Forwarding | Draining | Switching => return_to_source(record),
        Promoted if record.fallback_state.is_some() => keep.and([ReleaseTree]).then(Event::TreeReleased),
        Promoted | FailedOver => keep.and([MoveLocalGroups]),
        Demoting => Transition::write(record, |it| it.state = Promoted),
        // The tree comes first, so that ZooKeeper clients do not wait for an unavailable partition.
        Detaching => {
            keep.and([FailOverTree, Confirm, PlanFailover, ChooseEpochFloor]).then(Event::FailoverPlanned)
        }
        FailingOver => keep.and([Confirm, ResolveFailover]).then(Event::FailoverResolved),
        Finalizing => keep
            .and([ReleaseTree, MoveLocalGroups])
            .and((!record.is_restored).then_some(TryRestoreTransactionChecks))
            .and([DeleteLink, ClearCaches]),
    }
}

/// Waits for the source's open transactions. A link that forwards also delays new ones.
fn end_transactions(record: &LinkRecord) -> Transition {
    let draining = match record.fallback_state {
        Some(Forwarding) => Transition::write(record, |it| it.state = Draining).and([Action::Confirm]),
        _ => Transition::keep(),
    };
    draining.and([Action::AwaitTransactions]).then(Event::TransactionsEnded)
}

/// Ends the pause of an unfinished promotion, and undoes what a promotion has changed at the source.
fn return_to_source(record: &LinkRecord) -> Transition {
    if record.fallback_state.is_none() || record.is_restored {
        return Transition::keep();
    }
    let state = state_after_rollback(record);
    // This fence would reject forwarded records with an error that producers do not retry.
    let must_wait = record.fence == Some(SourceFence::MessageSize) && state.forwards();
    // Even without a new state, this write keeps an earlier driver from completing its promotion.
    Transition::write(record, |it| it.state = if must_wait { it.state } else { state })
        .and([Action::CancelTreeCut, Action::RemoveFence, Action::RestoreTransactionChecks])
        .then(Event::SourceRestored)
}

fn state_after_rollback(record: &LinkRecord) -> LinkState {
    record.fallback_state.filter(|_| matches!(record.state, Draining | Switching)).unwrap_or(record.state)
}

/// Enters a state of the failover. The report is stored before each step, so that a driver that repeats it reports everything.
fn fail_over(record: &LinkRecord, state: LinkState, observed: &Observation) -> Transition {
    Transition::write(record, |it| {
        (it.state, it.failover) = (state, Some(observed.report.clone()));
        (it.is_paused, it.is_restored, it.writes_back) = (false, false, false);
        // A new epoch makes consumers validate their positions, which can be beyond the end of the copy.
        if state == FailingOver {
            it.leader_epoch_floor = observed.epoch_floor;
        }
    })
}

/// Refuses a command in all other states.
pub(crate) fn require(
    record: &LinkRecord,
    command: &'static str,
    states: &'static [LinkState],
) -> Result<(), Refusal> {
    if states.contains(&record.state) { Ok(()) } else { Err(Refusal::state(record, command, states)) }
}

/// Also refuses it while the link is paused or has an unfinished switch.
pub(crate) fn require_ready(
    record: &LinkRecord,
    command: &'static str,
    states: &'static [LinkState],
) -> Result<(), Refusal> {
    require(record, command, states)?;
    match (record.is_paused, record.fallback_state) {
        (true, _) => Err(Refusal::Paused),
        (false, Some(_)) => Err(Refusal::UnfinishedSwitch),
        (false, None) => Ok(()),
    }
}
