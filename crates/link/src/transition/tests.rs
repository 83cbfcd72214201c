//! The result of every command in every state, and the order of the steps of each switch.
use super::*;
use crate::advice;

const COMMANDS: [Event; 9] = [
    Event::Found,
    Event::Pause,
    Event::Resume,
    Event::Forward,
    Event::Follow,
    Event::Promote,
    Event::Demote,
    Event::Failover,
    Event::Finalize,
];

/// The record as a driver can find it in that state.
fn record(state: LinkState) -> LinkRecord {
    LinkRecord {
        state,
        fallback_state: matches!(state, Draining | Switching).then_some(Forwarding),
        writes_back: matches!(state, Draining | Switching | Promoted | Demoting),
        copies_coordinators: true,
        ..LinkRecord::default()
    }
}

fn observed(fence: Option<SourceFence>) -> Observation {
    Observation { now_ms: 7, wants_write_back: true, fence, epoch_floor: 9, ..Observation::default() }
}

/// Follows the transitions as if every action succeeded. Returns the last record, and each action with the record at that time.
fn follow(
    mut record: LinkRecord,
    first: Event,
    observed: &Observation,
) -> Result<(LinkRecord, Vec<(Action, LinkRecord)>), Refusal> {
    let (mut next, mut performed) = (Some(first), Vec::new());
    while let Some(event) = next {
        let step = transition(&record, event, observed)?;
        (record, next) = (step.record.unwrap_or(record), step.next);
        performed.extend(step.actions.into_iter().map(|action| (action, record.clone())));
    }
    Ok((record, performed))
}

/// The record at the first occurrence of an action.
fn record_at(performed: &[(Action, LinkRecord)], action: Action) -> &LinkRecord {
    &performed.iter().find(|it| it.0 == action).unwrap_or_else(|| panic!("no {action:?}")).1
}

#[test]
fn every_command_in_every_state() {
    // The columns are `COMMANDS`. A dash is a refusal.
    let table = [
        (Starting, "following - - - - - - - deleted"),
        (Following, "following following following forwarding following promoted - failed-over -"),
        (Forwarding, "forwarding - forwarding forwarding following promoted - failed-over -"),
        (Draining, "forwarding - - - - - - failed-over -"),
        (Switching, "forwarding - - - - - - failed-over -"),
        (Promoted, "promoted - promoted - - promoted forwarding - deleted"),
        (Demoting, "promoted - - - - - - - -"),
        (Detaching, "failed-over - - - - - - failed-over -"),
        (FailingOver, "failed-over - - - - - - failed-over -"),
        (FailedOver, "failed-over - - - - - - failed-over deleted"),
        (Finalizing, "deleted - - - - - - - deleted"),
    ];
    for (state, expected) in table {
        let result = |command| match follow(record(state), command, &observed(None)) {
            Ok((_, performed)) if performed.iter().any(|it| it.0 == Action::DeleteLink) => "deleted",
            Ok((end, _)) => {
                assert_eq!(
                    (end.fallback_state.is_none() || end.state == FailedOver, end.fence),
                    (true, None)
                );
                assert_eq!(end.state_since_ms == 7, end.state != state, "{state:?} {command:?}");
                end.state.as_str()
            }
            Err(refusal) => {
                let message = refusal.to_string();
                let (_, way_out) = message.split_once(';').expect("a refusal has advice");
                assert!(way_out.contains("`zoolog link "), "{message}");
                "-"
            }
        };
        assert_eq!(COMMANDS.map(result).join(" "), expected, "{state:?}");
        assert!(advice::for_state(&record(state)).contains("`zoolog link "));
    }
}

#[test]
fn a_switch_needs_a_running_link_whose_last_switch_is_finished() {
    for (state, command) in
        [(Following, Event::Forward), (Forwarding, Event::Promote), (Promoted, Event::Demote)]
    {
        let refusal = |record| transition(&record, command, &observed(None)).unwrap_err();
        assert_eq!(refusal(LinkRecord { is_paused: true, ..record(state) }), Refusal::Paused);
        let unfinished = LinkRecord { fallback_state: Some(Following), ..record(state) };
        assert_eq!(refusal(unfinished), Refusal::UnfinishedSwitch);
    }
    let one_way = LinkRecord { writes_back: false, ..record(Promoted) };
    assert_eq!(transition(&one_way, Event::Demote, &observed(None)), Err(Refusal::NoWriteBack));
}

#[test]
fn the_clusters_are_compared_before_writes_pause_and_the_cut_is_found_in_the_pause() {
    for (state, command, step, pause) in [
        (Following, Event::Promote, Step::Promote, Some(Switching)),
        (Forwarding, Event::Promote, Step::Promote, Some(Switching)),
        (Promoted, Event::Demote, Step::Demote, Some(Demoting)),
        (Promoted, Event::Finalize, Step::Finalize, None),
    ] {
        let (_, performed) = follow(record(state), command, &observed(None)).unwrap();
        assert_eq!(record_at(&performed, Action::Verify(step)), &record(state), "nothing is changed yet");
        assert_eq!(performed.iter().find(|it| it.0 == Action::FindCut).map(|it| it.1.state), pause);
    }
}

#[test]
fn metadata_is_not_copied_from_a_fenced_source() {
    let (end, performed) =
        follow(record(Forwarding), Event::Promote, &observed(Some(SourceFence::Acls))).unwrap();
    assert_eq!(record_at(&performed, Action::SetFence).fence, Some(SourceFence::Acls));
    assert!(
        performed.iter().all(|(action, record)| *action != Action::CopyMetadata || record.fence.is_none())
    );
    let (end, performed) = follow(end, Event::Demote, &observed(None)).unwrap();
    assert_eq!(record_at(&performed, Action::RemoveFence).fence, Some(SourceFence::Acls));
    assert_eq!((end.fence, end.demotions, end.leader_epoch_floor, end.writes_back), (None, 1, 9, false));
    assert_eq!(end.demoted_ms, Some(observed(None).now_ms));
    assert_eq!(
        follow(end.clone(), Event::Demote, &observed(None)).unwrap(),
        (end, Vec::new()),
        "it is idempotent"
    );
}

#[test]
fn a_transaction_that_began_before_the_pause_ends_it_again() {
    let open = Observation { has_open_transactions: true, ..observed(None) };
    let step = transition(&record(Switching), Event::WritesPaused, &open).unwrap();
    assert_eq!(step.record.map(|it| it.state), Some(Draining));
    assert_eq!(step.actions, [Action::Confirm, Action::AwaitTransactions]);
}

#[test]
fn a_restored_link_changes_nothing_at_the_source() {
    let restored = LinkRecord { fence: Some(SourceFence::Acls), ..record(Switching) }.restored();
    assert_eq!(transition(&restored, Event::Found, &observed(None)), Ok(Transition::keep()));
    let (_, performed) = follow(record(Promoted).restored(), Event::Finalize, &observed(None)).unwrap();
    assert!(performed.iter().all(|it| !it.0.needs_current_record()));
}

#[test]
fn a_failover_stores_its_report_before_it_changes_anything() {
    let mut found = observed(None);
    found.report.lag_ms = 5;
    let paused = LinkRecord { is_paused: true, follows_tree: true, ..record(Following) };
    let (_, performed) = follow(paused, Event::Failover, &found).unwrap();
    assert_eq!(record_at(&performed, Action::FailOverTree).failover, Some(found.report));
    let resolving = record_at(&performed, Action::ResolveFailover);
    assert_eq!((resolving.state, resolving.leader_epoch_floor, resolving.is_paused), (FailingOver, 9, false));
}
