//! The high watermark and ISR proposals of a leader.
use super::*;

const LAG: u64 = 1_000;

fn role(leader_epoch: i32, partition_epoch: i32, isr: &[i32]) -> Role {
    Role {
        leader: 1,
        leader_epoch,
        replicas: vec![1, 2, 3],
        isr: isr.to_vec(),
        partition_epoch,
        state_zxid: 50,
        recovering: false,
        elr: Vec::new(),
        excluded: Vec::new(),
        deletion: None,
    }
}

/// All brokers registered before the state was written.
fn before(_: i32) -> Option<i64> {
    Some(9)
}

fn leading(isr: &[i32], log_end: i64) -> Leadership {
    let mut leadership = Leadership::new(1);
    let turn = leadership.take_over(role(5, 7, isr), log_end, 0);
    assert!(turn.became_leader && turn.new_epoch);
    leadership
}

fn fetch(leadership: &mut Leadership, id: i32, offset: i64, leader_end: i64, now: u64) {
    let fetch = FollowerFetch { offset, log_start: 0, broker_epoch: 9, leader_end };
    assert!(leadership.note_fetch(id, fetch, now));
}

fn alive(_: i32, follower: &FollowerState) -> bool {
    follower.broker_epoch == Some(9)
}

#[test]
fn nothing_is_committed_until_the_leader_has_emptied_the_elr() {
    let mut leadership = Leadership::new(1);
    leadership.terms.min_insync = 2;
    leadership.take_over(Role { elr: vec![2], ..role(5, 7, &[1]) }, 10, 0);
    assert!(!leadership.propose_empty_elr(), "below min.insync.replicas the ELR stays");
    leadership.terms.min_insync = 1;
    assert_eq!(leadership.committed(10, 1, LAG, alive), None, "the ELR would miss these records");
    assert!(leadership.propose_empty_elr() && !leadership.proposes_below_min_isr());
    assert_eq!(leadership.committed(10, 1, LAG, alive), None);
    assert!(leadership.accept(5, &[1], 8));
    assert_eq!(leadership.committed(10, 1, LAG, alive), Some(10));
}

#[test]
fn positions_from_before_a_missed_epoch_do_not_count() {
    let mut leadership = leading(&[1, 2], 10);
    fetch(&mut leadership, 2, 10, 10, 5);
    let turn = leadership.take_over(role(7, 9, &[1, 2]), 10, 6);
    assert!(turn.new_epoch && !turn.became_leader);
    assert_eq!(leadership.committed(10, 7, LAG, alive), Some(-1), "2 must report its position again");
}

#[test]
fn a_replica_outside_the_isr_must_fetch_in_the_new_epoch_before_it_is_proposed() {
    let mut leadership = leading(&[1, 2, 3], 10);
    fetch(&mut leadership, 3, 10, 10, 5);
    // 3 was removed and assigned again, and the leader has skipped the view in between.
    leadership.take_over(role(6, 8, &[1, 2]), 10, 6);
    assert!(!leadership.propose_expansion(3, 10, alive, before), "3 may have deleted its log");
    fetch(&mut leadership, 3, 10, 10, 7);
    assert!(leadership.propose_expansion(3, 10, alive, before));
}

#[test]
fn a_replica_that_leaves_the_isr_does_not_rejoin_with_a_position_from_an_earlier_epoch() {
    let mut leadership = leading(&[1, 2], 10);
    fetch(&mut leadership, 2, 10, 10, 5);
    leadership.take_over(role(6, 8, &[1, 2]), 10, 6);
    // 2 was removed and assigned again, and the leader has skipped the view in between.
    leadership.take_over(role(6, 9, &[1]), 10, 7);
    assert!(!leadership.propose_expansion(2, 10, alive, before), "2 may have deleted its log");
    fetch(&mut leadership, 2, 10, 10, 8);
    assert!(leadership.propose_expansion(2, 10, alive, before));
}

#[test]
fn an_unassigned_replica_is_not_proposed_again() {
    let mut leadership = leading(&[1, 2, 3], 10);
    fetch(&mut leadership, 2, 10, 10, 5);
    fetch(&mut leadership, 3, 10, 10, 5);
    let moved = Role { replicas: vec![1, 3], ..role(5, 7, &[1, 2, 3]) };
    leadership.take_over(moved, 10, 5);
    assert!(leadership.propose_shrinking((10, 10), 6, LAG, before));
    assert!(leadership.accept(5, &[1, 3], 8));
    assert!(!leadership.propose_expansion(2, 10, alive, before));
}

#[test]
fn a_proposed_replica_is_waited_for_although_it_is_no_longer_assigned() {
    for is_accepted in [true, false] {
        let mut leadership = leading(&[1], 10);
        fetch(&mut leadership, 2, 10, 10, 5);
        assert!(leadership.propose_expansion(2, 10, alive, before));
        leadership.take_over(Role { replicas: vec![1, 3], ..role(5, 7, &[1]) }, 10, 6);
        assert_eq!(leadership.committed(20, 7, LAG, alive), Some(10), "2 may be in the ISR");
        match is_accepted {
            true => assert!(leadership.accept(5, &[1, 2], 8)),
            false => assert!(!leadership.refuse(5, &[1, 2], 10, before)),
        }
        assert_eq!(leadership.committed(20, 7, LAG, alive), Some(if is_accepted { 10 } else { 20 }));
    }
}

#[test]
fn the_high_watermark_is_the_smallest_end_of_the_isr() {
    let mut leadership = leading(&[1, 2], 10);
    assert_eq!(leadership.committed(12, 0, LAG, alive), Some(-1), "nothing is known of the follower");
    fetch(&mut leadership, 2, 11, 12, 5);
    assert_eq!(leadership.committed(12, 5, LAG, alive), Some(11));
    fetch(&mut leadership, 3, 4, 12, 5);
    assert_eq!(leadership.committed(12, 5, LAG, alive), Some(11), "3 is far behind and not in sync");
}

#[test]
fn kip_903_a_proposal_carries_the_broker_epochs_that_it_was_based_on() {
    let mut leadership = leading(&[1, 2], 10);
    fetch(&mut leadership, 2, 10, 10, 5);
    fetch(&mut leadership, 3, 10, 10, 5);
    assert!(leadership.propose_expansion(3, 10, alive, before));
    // 2 comes back without its log while the proposal waits to be sent.
    let restarted = FollowerFetch { offset: 0, log_start: 0, broker_epoch: 60, leader_end: 10 };
    assert!(leadership.note_fetch(2, restarted, 6));
    assert_eq!(leadership.validated_epochs(), BTreeMap::from([(2, 9), (3, 9)]));
}

#[test]
fn a_replica_that_has_caught_up_is_waited_for_before_it_is_in_the_isr() {
    let mut leadership = leading(&[1], 10);
    fetch(&mut leadership, 2, 10, 10, 5);
    assert_eq!(leadership.committed(20, 6, LAG, alive), Some(10));
    assert_eq!(leadership.committed(20, 6, LAG, |_, _| false), Some(20), "unless it may not join");
    assert_eq!(leadership.committed(20, 5 + LAG + 1, LAG, alive), Some(20), "or it was long ago");
}

#[test]
fn expansion_needs_the_high_watermark_and_the_epochs_start() {
    let mut leadership = leading(&[1], 10);
    fetch(&mut leadership, 2, 9, 10, 5);
    assert!(!leadership.propose_expansion(2, 8, alive, before), "below the start of the epoch");
    fetch(&mut leadership, 2, 10, 14, 5);
    assert!(!leadership.propose_expansion(2, 11, alive, before), "below the high watermark");
    assert!(!leadership.propose_expansion(2, 10, |_, _| false, before), "not alive");
    assert!(leadership.propose_expansion(2, 10, alive, before));
    assert_eq!(leadership.proposed(), Some(&[1, 2][..]));
    assert!(!leadership.propose_expansion(3, 0, alive, before), "one at a time");
    assert_eq!(leadership.committed(14, 2 * LAG + 5, LAG, alive), Some(10), "the proposed one counts");
    assert!(leadership.accept(5, &[1, 2], 8));
    assert_eq!((leadership.role.isr.as_slice(), leadership.role.partition_epoch), (&[1, 2][..], 8));
}

#[test]
fn a_follower_that_goes_back_counts_until_its_proposal_is_refused() {
    let mut leadership = leading(&[1], 10);
    fetch(&mut leadership, 2, 10, 10, 5);
    assert!(leadership.propose_expansion(2, 10, alive, before));
    assert!(!leadership.counts_on_withdrawn_records(2, 10));
    fetch(&mut leadership, 2, 0, 10, 6);
    assert!(leadership.counts_on_withdrawn_records(2, 10));
    leadership.refuse(5, &[1, 2], 10, before);
    assert!(!leadership.counts_on_withdrawn_records(2, 10));
}

#[test]
fn shrinking_counts_only_once_it_is_confirmed() {
    let mut leadership = leading(&[1, 2, 3], 10);
    fetch(&mut leadership, 2, 12, 12, 900);
    fetch(&mut leadership, 3, 10, 10, 900);
    assert!(!leadership.propose_shrinking((12, 0), 1_500, LAG, before));
    assert!(leadership.propose_shrinking((12, 0), 1_901, LAG, before));
    assert_eq!(leadership.proposed(), Some(&[1, 2][..]), "2 has everything, however long ago it fetched");
    assert_eq!(leadership.committed(12, 1_901, LAG, alive), Some(10));
    assert!(!leadership.refuse(5, &[1, 2], 0, before));
    assert_eq!(leadership.proposed(), None);
    assert!(leadership.propose_shrinking((12, 0), 1_901, LAG, before));
    assert!(leadership.mark_uncertain(5, &[1, 2]));
    assert!(leadership.refuse(5, &[1, 2], 0, before));
    assert!(leadership.proposed().is_some(), "an earlier attempt may have taken effect");
    leadership.take_over(role(5, 8, &[1, 2]), 12, 1_902);
    assert_eq!(leadership.proposed(), None);
    assert_eq!(leadership.committed(12, 1_902, LAG, alive), Some(12));
}

#[test]
fn a_permanently_rejected_proposal_is_settled_when_an_earlier_attempt_is_uncertain() {
    let mut leadership = leading(&[1, 2], 10);
    fetch(&mut leadership, 2, 10, 10, 5);
    fetch(&mut leadership, 3, 10, 10, 5);
    assert!(leadership.propose_expansion(3, 10, alive, before));
    assert!(leadership.mark_uncertain(5, &[1, 2, 3]));
    // 2 re-registers and has not fetched since, so the attempt refers to a dead incarnation.
    let restarted = |id| if id == 2 { Some(60) } else { before(id) };
    assert!(leadership.refuse(5, &[1, 2, 3], 10, restarted));
    assert!(leadership.forces_write());
    assert_eq!(leadership.proposed(), Some(&[1][..]), "2 is not known to be in sync");
    assert_eq!(leadership.committed(12, 6, LAG, alive), Some(10), "all of them may be in sync");
    // The settling write is rejected too, because 2 has fetched meanwhile. It is computed again.
    leadership.note_fetch(2, FollowerFetch { offset: 10, log_start: 0, broker_epoch: 60, leader_end: 10 }, 6);
    assert!(!leadership.refuse(5, &[1], 10, restarted), "this comes again by itself");
    assert_eq!(leadership.proposed(), Some(&[1, 2][..]));
    assert_eq!(leadership.validated_epochs(), BTreeMap::from([(2, 60)]));
    assert!(leadership.accept(5, &[1, 2], 8));
    assert!(!leadership.forces_write() && leadership.proposed().is_none());
    assert!(leadership.propose_expansion(3, 10, alive, restarted), "and 3 may be proposed again");
}

#[test]
fn a_restarted_member_counts_only_after_it_has_reported_its_position() {
    let back = |id| if id == 2 { Some(60) } else { Some(9) };
    let any = |_: i32, _: &FollowerState| true;
    let mut leadership = leading(&[1, 2], 10);
    fetch(&mut leadership, 2, 10, 10, 5);
    fetch(&mut leadership, 3, 10, 10, 5);
    assert!(leadership.propose_expansion(3, 10, any, back));
    assert_eq!(leadership.proposed(), Some(&[1, 3][..]));
    leadership.refuse(5, &[1, 3], 10, back);
    let short = FollowerFetch { offset: 8, log_start: 0, broker_epoch: 60, leader_end: 10 };
    leadership.note_fetch(2, short, 6);
    assert!(leadership.propose_shrinking((10, 10), 7, LAG, back), "it lost what it had");
    leadership.refuse(5, &[1], 10, back);
    leadership.note_fetch(2, FollowerFetch { offset: 10, ..short }, 8);
    assert!(!leadership.propose_shrinking((10, 10), 8, LAG, back));
    assert!(leadership.propose_expansion(3, 10, any, back));
    assert_eq!(leadership.proposed(), Some(&[1, 2, 3][..]));
}

#[test]
fn an_idle_follower_is_caught_up_as_long_as_its_broker_fetches() {
    let mut leadership = leading(&[1, 2], 10);
    fetch(&mut leadership, 2, 10, 10, 5);
    assert!(!leadership.has_idle(10, 100, LAG));
    assert!(leadership.has_idle(10, 50_000, LAG));
    leadership.note_idle(10, |_| Some(49_900));
    assert!(!leadership.propose_shrinking((11, 0), 50_000, LAG, before), "it had everything a moment ago");
    assert!(leadership.propose_shrinking((11, 0), 51_000, LAG, before));
}

#[test]
fn states_that_are_known_to_be_old_are_ignored() {
    let mut leadership = leading(&[1, 2], 0);
    fetch(&mut leadership, 3, 0, 0, 1);
    assert!(leadership.propose_expansion(3, 0, alive, before));
    assert!(leadership.accept(5, &[1, 2, 3], 8));
    assert_eq!(leadership.take_over(role(5, 7, &[1, 2]), 0, 1), RoleChange::default());
    assert_eq!(leadership.role.isr, [1, 2, 3]);
    let mut moved = role(5, 7, &[1, 2]);
    moved.replicas = vec![1, 3];
    assert!(leadership.take_over(moved, 0, 1).changed, "the assignment has no epoch");
    assert_eq!((leadership.role.isr.len(), leadership.followers.len()), (3, 2));
    assert_eq!(leadership.committed(0, 2, LAG, alive), Some(-1), "2 can still be elected");
    assert!(leadership.propose_shrinking((0, 0), 2, LAG, before));
    assert_eq!(leadership.proposed(), Some(&[1, 3][..]));
}

#[test]
fn a_new_epoch_of_the_same_leader_keeps_positions_and_resets_the_lag_timer() {
    let mut leadership = leading(&[1, 2], 10);
    fetch(&mut leadership, 2, 10, 10, 5);
    fetch(&mut leadership, 3, 10, 10, 5);
    let turn = leadership.take_over(role(6, 8, &[1, 2]), 11, 5_000);
    assert!(turn.new_epoch && !turn.became_leader && !turn.resigned);
    assert_eq!((leadership.since_epoch, leadership.epoch_start), (5, 11));
    assert_eq!(leadership.committed(11, 5_001, LAG, alive), Some(10));
    assert_eq!(leadership.followers[&3].caught_up_ms, None);
    let gone = leadership.take_over(Role { leader: 2, ..role(7, 9, &[2]) }, 11, 5_002);
    assert!(gone.resigned);
    assert!(leadership.followers.is_empty());
}
