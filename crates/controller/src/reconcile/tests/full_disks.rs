//! Leadership and the ISR while replicas have no space.
use super::*;

/// The leader and the ISR that the controller wants for a partition that broker 0 leads, if it wants a change.
fn next(isr: &[i32], full: &[i32], min_isr: &str) -> Option<(i32, Vec<i32>)> {
    let partition = PartitionView { full: full.to_vec(), ..led(0, isr, &[0, 1, 2]) };
    let brokers = [(0, BEFORE), (1, BEFORE), (2, BEFORE)];
    let view = view_with(&brokers, &[("t", vec![partition.clone()])], &[("min.insync.replicas", min_isr)]);
    let context = ElectionContext { view: &view, leaving: &BTreeSet::new() };
    let state = context.next_state(view.topic("t").unwrap(), &partition)?;
    let after = PartitionView {
        leader: state.leader,
        leader_epoch: state.leader_epoch,
        isr: state.isr.clone(),
        ..partition
    };
    assert_eq!(context.next_state(view.topic("t").unwrap(), &after), None, "one change is enough");
    let excluded = after.excluded_from(&after.isr, min_isr.parse().unwrap());
    assert!(isr.iter().all(|id| after.isr.contains(id) != excluded.contains(id)), "the leader agrees");
    Some((state.leader, state.isr))
}

#[test]
fn a_full_replica_leaves_the_isr_if_enough_members_have_space() {
    assert_eq!(next(&[0, 1, 2], &[0], "2"), Some((1, vec![1, 2])));
    assert_eq!(next(&[0, 1, 2], &[2], "2"), Some((0, vec![0, 1])));
    assert_eq!(next(&[0, 1, 2], &[0, 1], "1"), Some((2, vec![2])));
}

#[test]
fn a_full_replica_that_the_isr_needs_only_gives_up_its_leadership() {
    assert_eq!(next(&[0, 1, 2], &[0, 1], "2"), Some((2, vec![0, 1, 2])));
    assert_eq!(next(&[0, 1], &[0], "2"), Some((1, vec![0, 1])));
    assert_eq!(next(&[0, 1], &[1], "2"), None);
}

#[test]
fn nothing_changes_if_no_member_has_space() {
    assert_eq!(next(&[0, 1, 2], &[0, 1, 2], "1"), None);
    assert_eq!(next(&[0], &[0], "1"), None);
}

#[test]
fn a_full_replica_is_not_elected_as_preferred_leader() {
    let partition = PartitionView { full: vec![0], ..led(1, &[0, 1], &[0, 1]) };
    let view = view(&[(0, BEFORE), (1, BEFORE)], &[("t", vec![partition.clone()])]);
    let context = ElectionContext { view: &view, leaving: &BTreeSet::new() };
    assert_eq!(context.preferred(view.topic("t").unwrap(), &partition), Err(NoElection::NoCandidate));
}
