//! How long a cluster is without a leader. The limits hold for hops of up to 10 ms and flushes of up to 8 ms.

use quorum_sim::clusters::{End, Outages};

const ROUNDS: u64 = 200;

fn are_short(voters: i32, end: End, typical: u64, longest: u64) {
    let outages = Outages::measure(voters, ROUNDS, end);
    let (median, all) = (outages.within(50), outages.within(100));
    assert!(median <= typical && all <= longest, "{voters} voters, {}: {outages}", end.name());
}

#[test]
fn a_dead_leader_is_replaced_at_once() {
    are_short(3, End::Dies, 120, 300);
    are_short(5, End::Dies, 120, 300);
    are_short(5, End::DiesAfterAnother, 120, 300);
}

#[test]
fn an_unresponsive_leader_is_replaced_soon_after_the_fetch_timeout() {
    are_short(3, End::BecomesUnresponsive, 2_300, 2_800);
    are_short(5, End::BecomesUnresponsive, 2_300, 2_800);
}

#[test]
fn a_leader_that_stops_while_clients_write_is_replaced_at_once() {
    are_short(3, End::Stops, 120, 400);
    are_short(5, End::Stops, 120, 400);
}

#[test]
fn voters_that_start_together_have_a_leader_at_once() {
    are_short(3, End::NeverBegan, 240, 1_000);
}
