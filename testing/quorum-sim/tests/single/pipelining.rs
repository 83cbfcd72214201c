//! Pipelined fetches, in simulated time.

use quorum::{Config, Event, FetchWindow};
use quorum_sim::clusters::{Cluster, FaultRates};
use quorum_sim::config;

const ROUND_TRIP_MS: u64 = 100;
const WINDOW: FetchWindow = FetchWindow { size: 64, interval_ms: 3 };

fn distant(fetch_window: FetchWindow) -> (Cluster, i32) {
    let mut cluster = Cluster::new(42);
    let hop_ms = (ROUND_TRIP_MS / 2, ROUND_TRIP_MS / 2);
    cluster.set_fault_rates(FaultRates { hop_ms, flush_ms: (1, 1), split: 0, ..FaultRates::default() });
    (1..=3).for_each(|id| cluster.add(Config { jitter: 7, fetch_window, ..config(id, 3) }));
    let leader = cluster.settle();
    cluster.run_for(1_000);
    (cluster, leader)
}

/// Writes one entry per millisecond. Returns the largest number of uncommitted entries, in round trips.
fn round_trips_per_write(cluster: &mut Cluster, leader: i32) -> f64 {
    let uncommitted = (0..2_000).map(|_| {
        cluster.write(leader, 1);
        cluster.run_for(1);
        cluster.log(leader).end_offset() - cluster.quorum(leader).high_watermark()
    });
    uncommitted.max().unwrap() as f64 / ROUND_TRIP_MS as f64
}

#[test]
fn every_write_commits_in_one_round_trip_even_at_more_writes_than_the_window_has_fetches() {
    let (mut cluster, leader) = distant(FetchWindow::SINGLE);
    assert!(round_trips_per_write(&mut cluster, leader) > 1.9);
    let (mut cluster, leader) = distant(WINDOW);
    assert!(round_trips_per_write(&mut cluster, leader) < 1.1);
    let (mut cluster, leader) = distant(FetchWindow { interval_ms: 0, ..WINDOW });
    assert!(round_trips_per_write(&mut cluster, leader) > 1.3, "the interval spreads the window");
}

#[test]
fn an_idle_pipeline_stays_open() {
    let (mut cluster, leader) = distant(WINDOW);
    cluster.run_for(60_000);
    assert_eq!(cluster.saw(quorum_sim::CoveragePoint::PipelineEnded), 0);
    assert!(round_trips_per_write(&mut cluster, leader) < 1.1);
}

#[test]
fn followers_count_as_caught_up_under_constant_load() {
    let (mut cluster, leader) = distant(WINDOW);
    round_trips_per_write(&mut cluster, leader);
    let now = cluster.clock(leader);
    for voter in cluster.quorum(leader).describe(cluster.log(leader), now).voters {
        assert!(voter.last_caught_up.unwrap().plus(3 * ROUND_TRIP_MS) >= now, "{voter:?}");
    }
}

#[test]
fn the_window_can_change_while_entries_are_in_flight() {
    let (mut cluster, leader) = distant(WINDOW);
    for size in [63, 2, 1, 16, 64, 1] {
        cluster.write(leader, 3);
        cluster.run_for(ROUND_TRIP_MS / 2);
        (1..=3).for_each(|id| cluster.step(id, Event::FetchWindow(FetchWindow { size, ..WINDOW })));
        cluster.run_for(3 * ROUND_TRIP_MS);
        let end = cluster.log(leader).end_offset();
        assert!(
            cluster.quorums().all(|quorum| quorum.high_watermark() == end),
            "{size}: {}",
            cluster.describe()
        );
    }
}
