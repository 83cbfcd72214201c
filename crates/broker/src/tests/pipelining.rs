//! Pipelined follower fetches, in simulated time.
use super::cluster::{TestCluster, record};
use crate::ErrorCode;
use crate::requests::Acks;
use futures_util::future::join_all;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const ROUND_TRIP: Duration = Duration::from_millis(40);

async fn distant(settings: &[(&str, &str)]) -> TestCluster {
    let cluster = TestCluster::start(3, settings).await;
    *cluster.shared.one_way_delay.lock() = ROUND_TRIP / 2;
    cluster.create(&[1, 2, 3], &[]).await;
    sleep(Duration::from_secs(2)).await;
    cluster
}

/// Produces two records per millisecond for a second. Returns the most round trips that one of them needed.
async fn round_trips_per_write(cluster: &TestCluster, leader: i32) -> f64 {
    let write = |index: u64| async move {
        sleep(Duration::from_millis(index / 2)).await;
        let begun = Instant::now();
        let reply = cluster.produce(leader, Acks::All, record(&index.to_string())).await;
        assert_eq!(reply.error, ErrorCode::NONE);
        assert!(cluster.isr().iter().all(|id| cluster.log_end(*id) > reply.base_offset));
        begun.elapsed()
    };
    join_all((0..2_000).map(write)).await.into_iter().max().unwrap().div_duration_f64(ROUND_TRIP)
}

async fn assert_same_logs(cluster: &TestCluster) {
    sleep(Duration::from_secs(1)).await;
    for id in [2, 3] {
        assert!(cluster.content(id) == cluster.content(1), "{id} differs");
        assert_eq!(cluster.high_watermark(id), cluster.log_end(1));
    }
}

#[tokio::test(start_paused = true)]
async fn every_write_commits_in_one_round_trip_and_followers_stay_in_the_isr() {
    let cluster = distant(&[]).await;
    assert!(round_trips_per_write(&cluster, 1).await < 1.15);
    assert_same_logs(&cluster).await;
    assert!(cluster.shared.altered.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn pipelining_needs_the_setting() {
    let disabled = distant(&[("replica.fetch.pipelining.enable", "false")]).await;
    assert!(round_trips_per_write(&disabled, 1).await > 1.9);
    let cluster = distant(&[]).await;
    assert!(cluster.broker(1).has_distant_followers());
    assert!(!disabled.broker(1).has_distant_followers());
}

#[tokio::test(start_paused = true)]
async fn an_idle_pipeline_completes_one_fetch_per_wait() {
    let cluster = distant(&[]).await;
    let before = cluster.shared.fetches.lock()[&2];
    sleep(Duration::from_secs(20)).await;
    assert!((190..=201).contains(&(cluster.shared.fetches.lock()[&2] - before)));
    assert!(round_trips_per_write(&cluster, 1).await < 1.15);
}

#[tokio::test(start_paused = true)]
async fn records_after_a_lost_response_are_not_appended_and_not_acknowledged() {
    let cluster = distant(&[]).await;
    let lose = async {
        for _ in 0..3 {
            sleep(Duration::from_millis(200)).await;
            cluster.shared.loses_next_records.store(true, Relaxed);
        }
    };
    let (round_trips, ()) = tokio::join!(round_trips_per_write(&cluster, 1), lose);
    assert!(round_trips > 1.9, "the records were sent again");
    assert_same_logs(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn new_partitions_and_leader_epochs_interrupt_a_pipeline_only_briefly() {
    let cluster = distant(&[]).await;
    let change = async {
        sleep(Duration::from_millis(200)).await;
        cluster.shared.create_many(3, &[1, 2, 3]);
        sleep(Duration::from_millis(300)).await;
        cluster.elect(1, &[1, 2, 3]).await;
    };
    assert!(tokio::join!(round_trips_per_write(&cluster, 1), change).0 < 5.0);
    assert!(round_trips_per_write(&cluster, 1).await < 1.15);
    assert_same_logs(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn records_in_flight_from_a_deposed_leader_are_discarded() {
    let cluster = distant(&[]).await;
    cluster.produce(1, Acks::All, record("committed")).await;
    cluster.produce(1, Acks::Leader, record("in flight")).await;
    sleep(ROUND_TRIP / 4).await;
    cluster.elect(2, &[1, 2, 3]).await;
    assert_eq!(cluster.produce(2, Acks::All, record("next")).await.base_offset, 1);
    assert_same_logs(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn a_backlog_is_sent_without_waiting_for_acknowledgements() {
    let cluster = distant(&[]).await;
    for _ in 0..12 {
        cluster.produce(1, Acks::Leader, record(&"x".repeat(700_000))).await;
    }
    sleep(ROUND_TRIP * 3 / 2).await;
    assert_eq!(cluster.high_watermark(1), 12);
}
