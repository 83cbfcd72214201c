//! Elections after all ISR members have been away, and the record that they rest on (KIP-966).
use super::*;
use crate::evidence::{Evidence, LogExtent, RecordedDeletion};
use crate::level::ClusterLevel;
use crate::warnings::warnings;

const MIN_ISR_2: [(&str, &str); 1] = [("min.insync.replicas", "2")];
const ALL: [i32; 3] = [0, 1, 2];

/// The report of a replica whose broker has crashed, with the ends of its epochs, newest first.
fn crashed(epochs: &[(i32, i64)]) -> LogReport {
    let end_offset = epochs.first().map_or(0, |(_, end)| *end);
    let log = LogExtent { start_offset: 0, end_offset, epochs: epochs.to_vec() };
    LogReport { broker_epoch: AFTER, log, ..LogReport::default() }
}

fn complete(epochs: &[(i32, i64)]) -> LogReport {
    LogReport { is_complete: true, ..crashed(epochs) }
}

/// A partition of three replicas without a leader. Those outside `isr` left it earlier, and those in `elr` are eligible.
fn without_leader(isr: &[i32], elr: &[i32], reports: &[(i32, LogReport)]) -> PartitionView {
    let former_isr = ALL.into_iter().filter(|id| !isr.contains(id)).map(|id| (id, BEFORE)).collect();
    let evidence = Evidence { elr: elr.to_vec(), former_isr, ..Evidence::default() };
    let mut partition = awaiting(PartitionView { evidence, ..led(isr[0], isr, &ALL) });
    partition.evidence.log_reports = Some(reports.iter().cloned().collect());
    partition
}

fn restarted(brokers: &[i32], partition: PartitionView) -> ClusterView {
    let brokers: Vec<_> = brokers.iter().map(|id| (*id, AFTER)).collect();
    view_with(&brokers, &[("t", vec![partition])], &MIN_ISR_2)
}

fn next(view: &ClusterView) -> Option<PartitionState> {
    match actions_for(view).as_slice() {
        [] => None,
        [Action::Write(next)] => Some(next.state.clone()),
        actions => panic!("{actions:?}"),
    }
}

/// The leader and the ISR, if there is an election.
fn elected(brokers: &[i32], partition: PartitionView) -> Option<(i32, Vec<i32>)> {
    next(&restarted(brokers, partition)).map(|state| (state.leader, state.isr))
}

#[test]
fn the_first_broker_back_does_not_become_the_isr() {
    let state = next(&restarted(&[0], led(0, &ALL, &ALL))).expect("a state");
    assert_eq!((state.leader, state.isr.as_slice()), (-1, &ALL[..]));
    assert!(state.evidence.awaits_reports());
    assert_eq!(state.evidence.former_isr, ALL.map(|id| (id, WRITTEN)).into());
}

#[test]
fn a_replica_that_is_known_to_be_complete_is_elected_at_once() {
    let reports = [(0, crashed(&[(3, 50)])), (1, complete(&[(3, 100)]))];
    let state = next(&restarted(&[0, 1], without_leader(&[0], &[1, 2], &reports))).expect("an election");
    assert_eq!((state.leader, state.isr, state.leader_recovery_state), (1, vec![1], 0));
    assert_eq!(
        ALL.map(|id| state.evidence.is_eligible(id)),
        [false, false, true],
        "0 has crashed, and 2 has not been heard"
    );
    assert!(!state.evidence.awaits_reports());
}

#[test]
fn after_a_crash_of_all_the_longest_log_wins_once_all_have_reported() {
    let reports = [(0, crashed(&[])), (1, crashed(&[(3, 22)])), (2, crashed(&[(3, 22)]))];
    assert_eq!(elected(&[0], without_leader(&ALL, &[], &reports[..1])), None);
    assert_eq!(elected(&[0, 1], without_leader(&ALL, &[], &reports[..2])), None, "2 may have more");
    assert_eq!(elected(&ALL, without_leader(&ALL, &[], &reports[..2])), None, "2 is about to report");
    assert_eq!(elected(&ALL, without_leader(&ALL, &[], &reports)), Some((1, vec![1, 2])));
}

#[test]
fn the_other_candidates_take_over_if_the_elected_replica_loses_its_disk_before_they_rejoin() {
    let others = [(1, crashed(&[(3, 20)])), (2, crashed(&[(3, 21)]))];
    for winner in [crashed(&[(3, 22)]), complete(&[(3, 22)])] {
        let reports = [&[(0, winner)][..], &others].concat();
        let state = next(&restarted(&ALL, without_leader(&ALL, &[], &reports))).expect("an election");
        assert_eq!((state.isr, state.evidence.last_known_elr), (vec![0], vec![1, 2]));
        let lost = PartitionView { offline: vec![0], ..without_leader(&[0], &state.evidence.elr, &others) };
        assert_eq!(elected(&ALL, lost), Some((2, vec![2])));
    }
}

#[test]
fn a_report_of_an_earlier_registration_does_not_count() {
    let outdated = LogReport { broker_epoch: AFTER - 1, ..complete(&[(3, 22)]) };
    assert_eq!(elected(&ALL, without_leader(&ALL, &[], &[(0, outdated)])), None);
}

#[test]
fn a_corrupt_log_wins_only_if_no_candidate_is_intact() {
    let corrupt = LogReport { is_corrupt: true, ..crashed(&[(7, 22)]) };
    let reports = [(0, corrupt), (1, crashed(&[(3, 22)])), (2, crashed(&[(3, 20)]))];
    assert_eq!(elected(&ALL, without_leader(&ALL, &[], &reports)), Some((1, vec![1])));
    assert_eq!(elected(&ALL, without_leader(&[0], &[], &reports)), Some((0, vec![0])));
}

#[test]
fn a_higher_leader_epoch_beats_a_longer_log() {
    let reports = [(0, crashed(&[(2, 90)])), (1, crashed(&[(3, 60), (2, 50)])), (2, crashed(&[]))];
    assert_eq!(elected(&ALL, without_leader(&ALL, &[], &reports)), Some((1, vec![1])));
}

#[test]
fn a_replica_outside_the_isr_wins_only_if_it_continues_the_log_of_the_isr() {
    let with = |outsider: LogReport| {
        let reports = [(0, crashed(&[(1, 20)])), (1, crashed(&[(1, 15)])), (2, outsider)];
        elected(&ALL, without_leader(&[0, 1], &[], &reports)).map(|(leader, _)| leader)
    };
    assert_eq!(with(crashed(&[(2, 30), (1, 20)])), Some(2), "both members lost the end of their logs");
    assert_eq!(with(crashed(&[(2, 30), (1, 10)])), Some(0), "its records of epoch 2 were never committed");
    let all_deleted = LogExtent { start_offset: 25, end_offset: 25, epochs: Vec::new() };
    assert_eq!(with(LogReport { log: all_deleted, ..crashed(&[]) }), Some(2), "offsets are never used twice");
}

#[test]
fn a_former_member_is_awaited_unless_the_leader_ran_fsync_after_it_left() {
    let with = |is_flushed: bool, elr: &[i32]| {
        let report = LogReport { is_flushed, ..crashed(&[(3, 40)]) };
        elected(&[0], without_leader(&[0], elr, &[(0, report)]))
    };
    assert_eq!(with(false, &[]), None);
    assert_eq!(with(true, &[]), Some((0, vec![0])));
    assert_eq!(with(true, &[1]), None, "an eligible replica is always awaited");
}

#[test]
fn an_fsync_counts_until_another_replica_leaves_the_isr() {
    // The last states that list the replicas are 10, 20 and 40. The last one is the leader's.
    let evidence = Evidence { former_isr: [(2, 10), (1, 20), (0, 40)].into(), ..Evidence::default() };
    for (flushed_zxid, expected) in
        [(-1, false), (15, false), (20, false), (21, true), (40, true), (41, false)]
    {
        assert_eq!(evidence.is_covered_by_fsync(flushed_zxid, 40), expected, "{flushed_zxid}");
    }
}

#[test]
fn a_missing_log_does_not_block_the_others_but_is_not_replaced_by_an_incomplete_one() {
    let reports = [(1, crashed(&[(3, 22)])), (2, crashed(&[(3, 20)]))];
    let lost = |partition: PartitionView| PartitionView { offline: vec![0], ..partition };
    assert_eq!(elected(&ALL, lost(without_leader(&ALL, &[], &reports))), Some((1, vec![1])));
    assert_eq!(elected(&ALL, lost(without_leader(&[0], &[], &reports))), None);
    let damaged = reports.map(|(id, report)| (id, LogReport { is_damaged: true, ..report }));
    let view = restarted(&ALL, lost(without_leader(&ALL, &[], &damaged)));
    assert_eq!(next(&view), None);
    assert!(warnings(&view)[0].contains("brokers [0] had all acknowledged records"));
}

#[test]
fn an_unclean_election_takes_the_longest_reported_log_and_the_warning_names_it() {
    let partition = without_leader(&ALL, &[], &[(0, crashed(&[(3, 5)])), (1, crashed(&[(3, 9)]))]);
    let view = restarted(&[0, 1], partition.clone());
    let [warning] = &warnings(&view)[..] else { panic!("one warning is expected") };
    for part in [
        "t-0",
        "brokers [2] are down",
        "stop them before",
        "`zoolog node remove 2`",
        "`zoolog partition elect --unclean`",
    ] {
        assert!(warning.contains(part), "{warning}");
    }
    let electorate = ElectionContext { view: &view, leaving: &BTreeSet::new() };
    let state = electorate.unclean(view.topic("t").expect("the topic"), &partition).expect("an election");
    assert_eq!((state.leader, state.isr, state.leader_recovery_state), (1, vec![1], 1));
    assert_eq!(state.evidence.elr, [0; 0]);
}

#[test]
fn every_election_keeps_the_recorded_deletion() {
    let deletion =
        Some(RecordedDeletion { offset: 4, leader_epoch: 3, writer_id: Some(7), is_requested: false });
    let with_deletion = |mut partition: PartitionView| {
        partition.evidence.deletion = deletion;
        partition
    };
    let failover = view(&[(1, BEFORE), (2, BEFORE)], &[("t", vec![with_deletion(led(0, &ALL, &ALL))])]);
    let only_replica_down = view(&[(1, BEFORE)], &[("t", vec![with_deletion(led(0, &[0], &[0]))])]);
    let reports = ALL.map(|id| (id, crashed(&[(3, 9)])));
    let comparison = restarted(&ALL, with_deletion(without_leader(&ALL, &[], &reports)));
    for view in [failover, only_replica_down, comparison] {
        assert_eq!(next(&view).expect("a state").evidence.deletion, deletion);
    }

    let partition = with_deletion(without_leader(&ALL, &[], &reports[..1]));
    let view = restarted(&[0], partition.clone());
    let electorate = ElectionContext { view: &view, leaving: &BTreeSet::new() };
    let state = electorate.unclean(view.topic("t").expect("the topic"), &partition).expect("an election");
    assert_eq!((state.leader_recovery_state, state.evidence.deletion), (1, deletion));
}

#[test]
fn replicas_that_leave_a_small_isr_become_eligible() {
    let elr = |brokers: &[(i32, i64)]| {
        let view = view(brokers, &[("t", vec![led(0, &ALL, &ALL)])]);
        let evidence = next(&view).expect("a state").evidence;
        assert_eq!(evidence.former_isr.get(&2), Some(&WRITTEN));
        evidence.elr
    };
    assert_eq!(elr(&THREE[..2]), [0; 0]);
    assert_eq!(elr(&THREE[..1]), [1, 2], "0 may have died with them; it has to confirm the change");
    assert_eq!(elr(&[(0, BEFORE), (1, BEFORE), (2, AFTER)]), [2], "all may have restarted");
}

#[test]
fn an_internal_topic_with_too_few_replicas_gets_a_warning_with_the_fix() {
    let topics = |brokers: &[i32]| {
        [("__znodes", vec![led(0, &[0], brokers)]), ("__consumer_offsets", vec![led(0, &[0], &[0])])]
    };
    assert_eq!(warnings(&view(&THREE[..1], &topics(&[0]))), [""; 0], "the default fits a single broker");
    let [warning] = &warnings(&view(&THREE, &topics(&ALL)))[..] else { panic!("one warning is expected") };
    assert!(
        warning.contains("offsets.topic.replication.factor is 3")
            && warning.contains("kafka-reassign-partitions.sh")
    );
}

#[test]
fn an_election_records_a_cut_unless_the_leader_is_known_to_have_every_committed_record() {
    let damaged = |epochs: &[(i32, i64)]| LogReport { is_damaged: true, ..crashed(epochs) };
    let cut = |setting, elr: &[i32], reports: [LogReport; 3]| {
        let partition = without_leader(&[0], elr, &Vec::from_iter(ALL.into_iter().zip(reports)));
        let view = view_with(&ALL.map(|id| (id, AFTER)), &[("t", vec![partition])], &[setting]);
        let state = next(&ClusterView { level: ClusterLevel::CURRENT, ..view }).expect("an election");
        assert_eq!(state.evidence.cuts.limit(state.leader_epoch), None);
        state.evidence.cuts.limit(state.leader_epoch - 1)
    };
    let (fsyncs, defers, log) = (("flush.messages", "1"), ("flush.ms", "1000"), [(3, 22)]);
    assert_eq!(cut(defers, &[1, 2], [crashed(&[]), crashed(&log), crashed(&log)]), Some(22));
    assert_eq!(cut(defers, &[1, 2], [crashed(&[]), complete(&log), crashed(&log)]), None);
    assert_eq!(cut(fsyncs, &[1, 2], [damaged(&[]), crashed(&log), crashed(&log)]), None);
    assert_eq!(cut(fsyncs, &[], [damaged(&[]), crashed(&log), crashed(&log)]), Some(22), "1 was out of sync");
    assert_eq!(cut(fsyncs, &[1, 2], [damaged(&[]), damaged(&[]), damaged(&[])]), Some(0));
}
