//! Replication: follower positions, the high watermark, the ISR, truncation and deletion.
use super::cluster::{IsrOutcome, TestCluster, consumer_fetch, record};
use crate::ErrorCode;
use crate::requests::{Acks, DeleteRecords, Replica};
use net::Address;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

#[tokio::test(start_paused = true)]
async fn followers_replicate_byte_for_byte_and_acks_all_waits_for_them() {
    let cluster = TestCluster::start(3, &[]).await;
    cluster.create(&[1, 2, 3], &[]).await;
    for round in 0..5 {
        let reply = cluster.produce(1, Acks::All, record(&format!("value {round}"))).await;
        assert_eq!((reply.error, reply.base_offset), (ErrorCode::NONE, round));
        for id in 1..=3 {
            assert!(cluster.log_end(id) > round, "{id} has what was acknowledged");
        }
    }
    let big = "x".repeat(300_000);
    for _ in 0..8 {
        cluster.produce(1, Acks::Leader, record(&big)).await;
    }
    cluster.until_same(1, 2).await;
    cluster.until_same(1, 3).await;
    assert_eq!(cluster.high_watermark(3), 13);
    assert_eq!(cluster.isr(), [1, 2, 3]);
    assert!(cluster.shared.altered.lock().is_empty(), "the ISR did not change");
}

#[tokio::test(start_paused = true)]
async fn a_follower_tries_the_configured_address_of_a_leader_and_then_the_advertised_one() {
    let mut cluster = TestCluster::start(3, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    // Nothing listens on ports 98 and 99, and node 3 leads no partition.
    for (by_files, by_itself) in [(1, 99), (98, 1), (3, 1)] {
        cluster.stop_node(2).await;
        cluster.places = BTreeMap::from([(1, Address { host: "test".to_owned(), port: by_files })]);
        cluster.shared.change(|view| {
            let leader = Arc::make_mut(view.brokers.get_mut(&1).expect("it is registered"));
            leader.endpoints[0].port = by_itself;
        });
        cluster.produce(1, Acks::Leader, record("more")).await;
        cluster.start_node(2).await;
        cluster.until_same(1, 2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_configured_inter_broker_listener_comes_first() {
    let mut ports = Vec::new();
    for chosen in [&[][..], &[("inter.broker.listener.name", "PLAINTEXT")]] {
        let mut cluster = TestCluster::start(2, chosen).await;
        cluster.stop_node(2).await;
        cluster.places = BTreeMap::from([(1, Address { host: "test".to_owned(), port: 2888 })]);
        cluster.start_node(2).await;
        ports.push(cluster.broker(2).addresses_of(1).into_iter().map(|place| place.port).collect::<Vec<_>>());
    }
    assert_eq!(ports, [[2888, 1], [1, 2888]]);
}

#[tokio::test(start_paused = true)]
async fn an_idle_follower_fetches_rarely_and_gets_new_records_at_once() {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.shared.create_many(50, &[1, 2]);
    cluster.create(&[1, 2], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    let before = cluster.shared.fetches.lock()[&2];
    tokio::time::sleep(Duration::from_millis(1_000)).await;
    let fetches = cluster.shared.fetches.lock()[&2] - before;
    assert!((8..=12).contains(&fetches), "{fetches} fetches in ten waits");
    let begun = tokio::time::Instant::now();
    cluster.produce(1, Acks::All, record("b")).await;
    assert!(begun.elapsed() < Duration::from_millis(5), "it took {:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn few_partitions_are_requested_from_an_unresponsive_leader_until_it_responds() {
    let mut cluster = TestCluster::start(2, &[]).await;
    cluster.shared.create_many(150, &[1, 2]);
    cluster.create(&[1, 2], &[]).await;
    cluster.stop_node(1).await;
    cluster.until("2 has tried often", || cluster.shared.unchanged_partitions.lock().len() >= 4).await;
    assert_eq!(cluster.shared.unchanged_partitions.lock()[1..4], [100; 3]);
    cluster.start_node_as_registered(1).await;
    assert_eq!(cluster.produce(1, Acks::All, record("a")).await.error, ErrorCode::NONE);
    assert_eq!(cluster.log_end(2), 1, "the topic with the highest id is among the last to be named");
}

#[tokio::test(start_paused = true)]
async fn a_new_partition_does_not_wait_for_the_poll() {
    let cluster = TestCluster::start(2, &[("replica.fetch.wait.max.ms", "200")]).await;
    cluster.shared.create_many(1, &[1, 2]);
    cluster.settle().await;
    tokio::time::sleep(Duration::from_millis(450)).await;
    cluster.create(&[1, 2], &[]).await;
    let begun = tokio::time::Instant::now();
    assert_eq!(cluster.produce(1, Acks::All, record("a")).await.error, ErrorCode::NONE);
    assert!(begun.elapsed() < Duration::from_millis(100), "it took {:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_cannot_fetch_leaves_the_isr_and_joins_again_once_it_has_caught_up() {
    let cluster = TestCluster::start(3, &[]).await;
    cluster.create(&[1, 2, 3], &[("min.insync.replicas", "2")]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    cluster.shared.cut(1, 3, true);
    let slow = cluster.produce(1, Acks::All, record("b")).await;
    assert_eq!(slow.error, ErrorCode::NONE, "as soon as 3 has left");
    assert_eq!(cluster.isr(), [1, 2]);
    cluster.shared.cut(1, 2, true);
    assert_eq!(cluster.produce(1, Acks::Leader, record("c")).await.error, ErrorCode::NONE);
    cluster.until("2 leaves", || cluster.isr() == [1]).await;
    cluster.settle().await;
    assert_eq!(
        cluster.produce(1, Acks::All, record("d")).await.error,
        ErrorCode::NOT_ENOUGH_REPLICAS,
        "one is too few"
    );
    assert_eq!(cluster.high_watermark(1), 2, "the high watermark stays put (KIP-966)");
    cluster.shared.cut(1, 3, false);
    cluster.until("3 joins", || cluster.isr() == [1, 3]).await;
    assert_eq!(cluster.log_end(3), 3, "it has everything before it joins");
    cluster.until("c is committed", || cluster.high_watermark(1) == 3).await;
    cluster.shared.cut(1, 2, false);
    cluster.until("2 joins", || cluster.isr() == [1, 2, 3]).await;
    cluster.until_same(1, 2).await;
}

#[tokio::test(start_paused = true)]
async fn acks_all_times_out_while_the_isr_does_not_respond() {
    let cluster = TestCluster::start(2, &[("replica.lag.time.max.ms", "60000")]).await;
    cluster.create(&[1, 2], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    cluster.shared.cut(1, 2, true);
    assert_eq!(cluster.produce(1, Acks::All, record("b")).await.error, ErrorCode::REQUEST_TIMED_OUT);
    assert_eq!(cluster.high_watermark(1), 1);
    cluster.shared.cut(1, 2, false);
    cluster.until_same(1, 2).await;
    assert_eq!(cluster.high_watermark(1), 2);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_back_after_a_network_partition_commits_again_at_once() {
    let kafkas = [
        ("replica.lag.time.max.ms", "30000"),
        ("replica.fetch.wait.max.ms", "500"),
        ("replica.socket.timeout.ms", "30000"),
    ];
    let cluster = TestCluster::start(2, &kafkas).await;
    cluster.create(&[1, 2], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    cluster.shared.cut(1, 2, true);
    tokio::time::sleep(Duration::from_secs(7)).await;
    cluster.shared.cut(1, 2, false);
    let begun = tokio::time::Instant::now();
    cluster.produce(1, Acks::Leader, record("b")).await;
    cluster.until("b is committed", || cluster.high_watermark(1) == 2).await;
    assert!(begun.elapsed() < Duration::from_secs(3), "it took {:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_change_with_an_unknown_outcome_is_retried_until_it_is_known() {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    cluster.shared.blind(1, true);
    *cluster.shared.keeper.lock() = IsrOutcome::LostAfter;
    cluster.shared.cut(1, 2, true);
    let waiting = cluster.produce(1, Acks::All, record("a")).await;
    assert_eq!(waiting.error, ErrorCode::REQUEST_TIMED_OUT, "the removal of 2 is not confirmed");
    assert_eq!(cluster.isr(), [1], "though it is");
    assert_eq!(cluster.high_watermark(1), 0);
    *cluster.shared.keeper.lock() = IsrOutcome::Kept;
    cluster.shared.blind(1, false);
    cluster.until("the picture says it", || cluster.high_watermark(1) == 1).await;
}

#[tokio::test(start_paused = true)]
async fn an_isr_shrink_that_is_lost_commits_nothing() {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    *cluster.shared.keeper.lock() = IsrOutcome::LostBefore;
    cluster.shared.cut(1, 2, true);
    assert_eq!(cluster.produce(1, Acks::All, record("a")).await.error, ErrorCode::REQUEST_TIMED_OUT);
    assert_eq!((cluster.high_watermark(1), cluster.isr()), (0, vec![1, 2]));
    *cluster.shared.keeper.lock() = IsrOutcome::Kept;
    cluster.until("2 leaves", || cluster.isr() == [1] && cluster.high_watermark(1) == 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_of_an_earlier_registration_does_not_count() {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    cluster.shared.cut(1, 2, true);
    cluster.produce(1, Acks::Leader, record("alone")).await;
    cluster.until("2 leaves", || cluster.isr() == [1]).await;
    // Node 2 re-registers without seeing it, so its fetches carry the old epoch.
    cluster.shared.blind(2, true);
    cluster.shared.reregister(2);
    cluster.settle().await;
    cluster.shared.cut(1, 2, false);
    cluster.produce(1, Acks::All, record("a")).await;
    tokio::time::sleep(Duration::from_millis(2_500)).await;
    assert_eq!((cluster.isr(), cluster.log_end(2)), (vec![1], 0));
    cluster.shared.blind(2, false);
    cluster.until("2 joins", || cluster.isr() == [1, 2]).await;
    cluster.until_same(1, 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_dead_broker_is_not_taken_into_the_isr() {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    cluster.shared.cut(1, 2, true);
    cluster.produce(1, Acks::Leader, record("alone")).await;
    cluster.until("2 leaves", || cluster.isr() == [1]).await;
    cluster.deregister(2).await;
    cluster.shared.cut(1, 2, false);
    cluster.produce(1, Acks::Leader, record("a")).await;
    cluster.until("2 copies", || cluster.log_end(2) == 2).await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(cluster.isr(), [1]);
}

#[tokio::test(start_paused = true)]
async fn kafka_2_17_a_divergent_tail_is_truncated_by_epoch() {
    let cluster = TestCluster::start(3, &[("replica.lag.time.max.ms", "60000")]).await;
    cluster.create(&[1, 2, 3], &[]).await;
    cluster.produce(1, Acks::All, record("committed")).await;
    cluster.until("2 and 3 know", || cluster.high_watermark(2) == 1 && cluster.high_watermark(3) == 1).await;
    // Node 1 continues alone, and no other replica has its tail.
    cluster.shared.cut(1, 2, true);
    cluster.shared.cut(1, 3, true);
    for value in ["x", "y", "z"] {
        cluster.produce(1, Acks::Leader, record(value)).await;
    }
    // Node 2 leads without writing, then node 3 writes fewer, and then more.
    cluster.elect(2, &[2, 3]).await;
    cluster.elect(3, &[2, 3]).await;
    assert_eq!(cluster.produce(3, Acks::All, record("p")).await.error, ErrorCode::NONE);
    assert_eq!(cluster.log_end(1), 4);
    cluster.shared.cut(1, 2, false);
    cluster.shared.cut(1, 3, false);
    cluster.until_same(1, 3).await;
    cluster.until_same(2, 3).await;
    assert_eq!(cluster.log_end(1), 2);
    cluster.until("1 joins", || cluster.isr() == [1, 2, 3]).await;
    assert_eq!(cluster.produce(3, Acks::All, record("q")).await.error, ErrorCode::NONE);
    assert_eq!(cluster.log_end(1), 3);
}

#[tokio::test(start_paused = true)]
async fn several_divergent_epochs_are_truncated_one_by_one() {
    let cluster = TestCluster::start(2, &[("replica.lag.time.max.ms", "60000")]).await;
    cluster.create(&[1, 2], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    cluster.until("2 knows", || cluster.high_watermark(2) == 1).await;
    cluster.shared.cut(1, 2, true);
    // Each node writes in its own epochs, which the other does not see.
    for round in 0..3 {
        cluster.elect(1, &[1]).await;
        cluster.produce(1, Acks::Leader, record(&format!("one {round}"))).await;
        cluster.elect(2, &[2]).await;
        cluster.produce(2, Acks::Leader, record(&format!("two {round}"))).await;
    }
    cluster.shared.cut(1, 2, false);
    cluster.until("1 follows", || cluster.isr() == [1, 2]).await;
    cluster.until_same(1, 2).await;
    assert_eq!(cluster.log_end(1), 4);
}

#[tokio::test(start_paused = true)]
async fn after_an_unclean_election_the_new_leaders_log_wins_and_it_reports_recovery() {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    cluster.until("2 knows", || cluster.high_watermark(2) == 1).await;
    cluster.shared.cut(1, 2, true);
    for value in ["b", "c"] {
        assert_eq!(cluster.produce(1, Acks::All, record(value)).await.error, ErrorCode::NONE);
    }
    cluster.shared.change_partition("t", 0, |partition| {
        partition.leader = 2;
        partition.leader_epoch += 1;
        partition.partition_epoch += 1;
        partition.isr = vec![2];
        partition.recovering = true;
    });
    cluster.settle().await;
    cluster.until("it recovers", || !cluster.shared.partition("t").recovering).await;
    assert_eq!(cluster.isr(), [2]);
    assert_eq!(cluster.produce_after_cut(2, record("other")).await.error, ErrorCode::NONE);
    cluster.shared.cut(1, 2, false);
    cluster.until_same(1, 2).await;
    assert_eq!((cluster.log_end(1), cluster.high_watermark(1)), (2, 2), "what was committed is lost");
}

#[tokio::test(start_paused = true)]
async fn kafka_2_21_deleted_records_are_removed_from_every_replica() {
    let cluster = TestCluster::start(3, &[("replica.lag.time.max.ms", "60000")]).await;
    cluster.create(&[1, 2, 3], &[]).await;
    for value in ["a", "b", "c"] {
        cluster.produce(1, Acks::All, record(value)).await;
    }
    let delete = async |offset| {
        let wanted = DeleteRecords { topic: "t".into(), partition: 0, offset };
        let deleted = cluster.broker(1).delete_records(vec![wanted], 500).await[0];
        (deleted.error, deleted.low_watermark)
    };
    assert_eq!(delete(2).await, (ErrorCode::NONE, 2));
    for id in 1..=3 {
        assert_eq!(cluster.log_start(id), 2, "{id}");
    }
    cluster.shared.cut(1, 3, true);
    assert_eq!(delete(3).await, (ErrorCode::REQUEST_TIMED_OUT, -1));
    cluster.deregister(3).await;
    assert_eq!(delete(3).await, (ErrorCode::NONE, 3), "dead replicas are not waited for");
    assert_eq!((cluster.log_start(2), cluster.log_start(3)), (3, 2));
}

#[tokio::test(start_paused = true)]
async fn every_replica_stores_its_log_start_offset_before_a_deletion_is_acknowledged() {
    let cluster = TestCluster::start(3, &[]).await;
    cluster.create(&[1, 2, 3], &[]).await;
    cluster.produce(1, Acks::All, super::batch(&["a", "b", "c"])).await;
    let wanted = DeleteRecords { topic: "t".into(), partition: 0, offset: 2 };
    assert_eq!(cluster.broker(1).delete_records(vec![wanted], 5_000).await[0].error, ErrorCode::NONE);
    for id in 1..=3 {
        let stored = std::fs::read_to_string(cluster.path(id).join(log::Checkpoint::LogStart.file_name()));
        assert!(stored.is_ok_and(|text| text.lines().any(|line| line == "t 0 2")), "node {id}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_below_the_leaders_start_offset_starts_over() {
    let mut cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    cluster.stop_node(2).await;
    cluster.deregister(2).await;
    let three = super::batch(&["b", "c", "d"]);
    assert_eq!(cluster.produce(1, Acks::All, three).await.error, ErrorCode::NONE);
    assert_eq!(cluster.isr(), [1]);
    cluster.produce(1, Acks::All, record("e")).await;
    let wanted = DeleteRecords { topic: "t".into(), partition: 0, offset: 2 };
    assert_eq!(cluster.broker(1).delete_records(vec![wanted], 500).await[0].error, ErrorCode::NONE);
    cluster.start_node(2).await;
    cluster.until("2 joins", || cluster.isr() == [1, 2]).await;
    cluster.until_same(1, 2).await;
    assert_eq!((cluster.log_start(2), cluster.log_end(2)), (2, 5), "the start is in the middle of a batch");
}

#[tokio::test(start_paused = true)]
async fn a_follower_comes_back_after_a_restart() {
    let mut cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    cluster.stop_node(2).await;
    cluster.produce(1, Acks::All, record("b")).await;
    assert_eq!(cluster.isr(), [1]);
    cluster.start_node(2).await;
    cluster.until("2 joins", || cluster.isr() == [1, 2]).await;
    cluster.until_same(1, 2).await;
    assert_eq!(cluster.produce(1, Acks::All, record("c")).await.error, ErrorCode::NONE);
}

#[tokio::test(start_paused = true)]
async fn a_position_sent_before_the_leader_knew_the_followers_epoch_counts_afterwards() {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    cluster.stop_node(2).await;
    // The earlier position of 2 is not enough for it to join the ISR.
    cluster.produce(1, Acks::Leader, record("a")).await;
    cluster.elect(1, &[1]).await;
    let view = cluster.broker(1).applied().borrow().clone();
    let mut request = consumer_fetch(1, "", true);
    request.replica = Some(Replica { id: 2, epoch: view.brokers[&2].epoch });
    request.session_epoch = 0;
    request.partitions[0].current_leader_epoch =
        view.partition("t", 0).expect("it is there").leader_epoch + 1;
    let early = cluster.broker(1).fetch(request.clone()).await;
    assert_eq!(early.partitions[0].error, ErrorCode::UNKNOWN_LEADER_EPOCH);
    cluster.elect(1, &[1]).await;
    assert_eq!(cluster.isr(), [1]);
    (request.session_id, request.session_epoch, request.partitions) = (early.session_id, 1, Vec::new());
    assert_eq!(cluster.broker(1).fetch(request).await.partitions[0].error, ErrorCode::NONE);
    cluster.until("2 joins", || cluster.isr() == [1, 2]).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_gets_the_high_watermark_again_after_a_response_that_it_does_not_adopt() {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    cluster.stop_node(2).await;
    cluster.elect(1, &[1]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    let view = cluster.broker(1).applied().borrow().clone();
    let epoch = view.partition("t", 0).expect("it is there").leader_epoch;
    let mut request = consumer_fetch(5, "", true);
    request.replica = Some(Replica { id: 2, epoch: view.brokers[&2].epoch });
    request.session_epoch = 0;
    (request.partitions[0].current_leader_epoch, request.partitions[0].last_fetched_epoch) = (epoch, epoch);
    let diverged = cluster.broker(1).fetch(request.clone()).await;
    assert_eq!(diverged.partitions[0].diverging, Some((epoch, 1)));
    let high_watermarks = async |request| -> Vec<i64> {
        cluster.broker(1).fetch(request).await.partitions.iter().map(|it| it.high_watermark).collect()
    };
    (request.session_id, request.session_epoch) = (diverged.session_id, 1);
    request.partitions[0].fetch_offset = 1;
    assert_eq!(high_watermarks(request.clone()).await, [1], "after a truncation");
    cluster.elect(1, &[1]).await;
    (request.session_epoch, request.partitions[0].current_leader_epoch) = (2, epoch + 1);
    assert_eq!(high_watermarks(request).await, [1], "in a new leader epoch");
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_a_follower_requested_before_the_leader_had_it_is_found_afterwards() {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.stop_node(2).await;
    let mut request = consumer_fetch(0, "", true);
    request.replica = Some(Replica { id: 2, epoch: cluster.broker(1).applied().borrow().brokers[&2].epoch });
    request.session_epoch = 0;
    let early = cluster.broker(1).fetch(request.clone()).await;
    assert_eq!(early.partitions[0].error, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    cluster.create(&[1, 2], &[]).await;
    (request.session_id, request.session_epoch, request.partitions) = (early.session_id, 1, Vec::new());
    assert_eq!(cluster.broker(1).fetch(request).await.partitions[0].error, ErrorCode::NONE);
}

#[tokio::test(start_paused = true)]
async fn a_session_does_not_keep_a_replica_that_was_replaced() {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.stop_node(2).await;
    cluster.create(&[1, 2], &[]).await;
    let mut request = consumer_fetch(0, "", true);
    request.replica = Some(Replica { id: 2, epoch: cluster.broker(1).applied().borrow().brokers[&2].epoch });
    request.session_epoch = 0;
    let first = cluster.broker(1).fetch(request.clone()).await;
    cluster.shared.change(|view| view.topics.remove("t"));
    cluster.settle().await;
    cluster.create(&[1, 2], &[]).await;
    (request.session_id, request.session_epoch, request.partitions) = (first.session_id, 1, Vec::new());
    assert_ne!(cluster.broker(1).fetch(request.clone()).await.partitions[0].error, ErrorCode::NONE);
    request.session_epoch = 2;
    assert_eq!(cluster.broker(1).fetch(request).await.partitions[0].error, ErrorCode::NONE);
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_process_exited_is_presumed_dead_briefly_or_until_it_responds() {
    let mut cluster = TestCluster::start(3, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    let gone = |cluster: &TestCluster, of: i32| cluster.broker(of).has_recently_departed(1);
    assert!(!gone(&cluster, 2));
    cluster.stop_node(1).await;
    cluster.until("2 misses 1", || gone(&cluster, 2)).await;
    assert!(!gone(&cluster, 3), "it had nothing to do with it");
    // Without a new registration, only a response shows that the broker is alive.
    cluster.start_node_as_registered(1).await;
    cluster.until("1 is back", || !gone(&cluster, 2)).await;
    cluster.stop_node(1).await;
    cluster.until("2 misses 1", || gone(&cluster, 2)).await;
    cluster.until("the picture counts again", || !gone(&cluster, 2)).await;
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_registers_again_is_not_presumed_dead_by_its_former_followers() {
    let mut cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    cluster.stop_node(1).await;
    cluster.until("2 has lost its connection", || cluster.broker(2).has_recently_departed(1)).await;
    cluster.elect(2, &[2]).await;
    assert!(cluster.broker(2).has_recently_departed(1));
    cluster.start_node(1).await;
    cluster.settle().await;
    assert!(!cluster.broker(2).has_recently_departed(1));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_returns_with_missing_records_leaves_the_isr_until_it_has_caught_up() {
    let mut cluster = TestCluster::start(2, &[("replica.lag.time.max.ms", "60000")]).await;
    cluster.create(&[1, 2], &[]).await;
    for value in ["a", "b"] {
        cluster.produce(1, Acks::All, record(value)).await;
    }
    cluster.until("2 knows", || cluster.high_watermark(2) == 2).await;
    cluster.stop_node(2).await;
    cluster.forget_last_batch(2);
    assert_eq!(cluster.isr(), [1, 2], "its restart has not been noticed yet");
    cluster.start_node(2).await;
    cluster.until_same(1, 2).await;
    cluster.until("2 joins", || cluster.isr() == [1, 2] && cluster.shared.altered.lock().len() == 2).await;
    let altered: Vec<Vec<i32>> =
        cluster.shared.altered.lock().iter().map(|change| change.isr.clone()).collect();
    assert_eq!(altered, [vec![1], vec![1, 2]]);
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_is_reassigned_away_is_removed_and_a_new_one_copies_everything() {
    let cluster = TestCluster::start(3, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    for value in ["a", "b"] {
        cluster.produce(1, Acks::All, record(value)).await;
    }
    cluster.shared.change_partition("t", 0, |partition| {
        partition.replicas = vec![1, 2, 3];
        partition.adding = vec![3];
    });
    cluster.until("3 joins", || cluster.isr() == [1, 2, 3]).await;
    cluster.until_same(1, 3).await;
    cluster.shared.change_partition("t", 0, |partition| {
        partition.replicas = vec![1, 3];
        partition.adding = Vec::new();
        partition.isr = vec![1, 3];
        partition.partition_epoch += 1;
        partition.leader_epoch += 1;
    });
    cluster.settle().await;
    assert_eq!(cluster.broker(2).partition_counts(), (0, 0));
    assert_eq!(cluster.produce(1, Acks::All, record("c")).await.error, ErrorCode::NONE);
    assert_eq!(cluster.log_end(3), 3);
}

#[tokio::test(start_paused = true)]
async fn a_removed_replica_keeps_its_log_until_it_has_raised_the_leader_epoch() {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    // 2 catches up, and the leader's proposal to add it stays pending.
    *cluster.shared.keeper.lock() = IsrOutcome::LostBefore;
    let assign = |replicas: &[i32]| {
        cluster.shared.change_partition("t", 0, |partition| partition.replicas = replicas.to_vec());
    };
    assign(&[1, 2]);
    cluster.settle().await;
    cluster.until_same(1, 2).await;
    assign(&[1]);
    cluster.settle().await;
    assert_eq!(
        cluster.broker(2).partition_counts(),
        (1, 0),
        "the pending proposal can still add it to the ISR"
    );
    assert_eq!(cluster.log_end(2), 1);
    *cluster.shared.keeper.lock() = IsrOutcome::Kept;
    cluster.until("2 deletes its log", || cluster.broker(2).partition_counts() == (0, 0)).await;
    let state = cluster.shared.partition("t");
    assert_eq!((state.leader, state.leader_epoch, state.isr), (1, 1, vec![1]));
    assign(&[1, 2]);
    cluster.until("2 joins", || cluster.isr() == [1, 2]).await;
    assert_eq!(cluster.log_end(2), 1);
}

#[tokio::test(start_paused = true)]
async fn a_removed_replica_keeps_its_log_while_it_is_in_the_elr() {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    cluster.shared.change_partition("t", 0, |partition| {
        (partition.replicas, partition.isr, partition.evidence.elr) = (vec![1], vec![1], vec![2]);
        (partition.leader, partition.leader_epoch, partition.partition_epoch) = (-1, 1, 1);
    });
    cluster.settle().await;
    assert_eq!(cluster.broker(2).partition_counts(), (1, 0));
    cluster.elect(1, &[1]).await;
    cluster.until("2 deletes its log", || cluster.broker(2).partition_counts() == (0, 0)).await;
    assert!(cluster.shared.partition("t").evidence.elr.is_empty());
}

#[tokio::test(start_paused = true)]
async fn consumers_are_sent_to_a_replica_of_their_rack_which_serves_them() {
    let selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
    let cluster = TestCluster::start(3, &[("replica.selector.class", selector)]).await;
    cluster.create(&[1, 2, 3], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    cluster.until("2 knows", || cluster.high_watermark(2) == 1).await;
    let query = async |id, offset, rack: &str, allows_follower| {
        let request = consumer_fetch(offset, rack, allows_follower);
        cluster.broker(id).fetch(request).await.partitions.remove(0)
    };
    let sent = query(1, 0, "r2", true).await;
    assert_eq!((sent.preferred_read_replica, sent.records.len(), sent.high_watermark), (2, 0, 1));
    assert_eq!(query(1, 0, "r1", true).await.preferred_read_replica, -1, "the leader is as near");
    assert_eq!(query(1, 0, "elsewhere", true).await.preferred_read_replica, -1);
    let read = query(2, 0, "r2", true).await;
    assert_eq!((read.error, read.high_watermark, read.records.is_empty()), (ErrorCode::NONE, 1, false));
    assert_eq!(query(2, 0, "", false).await.error, ErrorCode::NOT_LEADER_OR_FOLLOWER, "kafka 2.34");
    assert_eq!(query(2, 9, "r2", true).await.error, ErrorCode::OFFSET_NOT_AVAILABLE);
    assert_eq!(query(1, 9, "r1", true).await.error, ErrorCode::OFFSET_OUT_OF_RANGE);
    cluster.shared.cut(1, 2, true);
    cluster.produce(1, Acks::Leader, record("alone")).await;
    cluster.until("2 leaves", || cluster.isr() == [1, 3]).await;
    cluster.settle().await;
    assert_eq!(query(1, 0, "r2", true).await.preferred_read_replica, -1, "only in-sync replicas are chosen");
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_ahead_of_its_leaders_view_retries_soon() {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    cluster.shared.blind(2, true);
    cluster.elect(2, &[1, 2]).await;
    tokio::time::sleep(Duration::from_millis(50)).await;
    cluster.shared.blind(2, false);
    cluster.settle().await;
    let begun = tokio::time::Instant::now();
    assert_eq!(cluster.produce(2, Acks::All, record("b")).await.error, ErrorCode::NONE);
    assert!(begun.elapsed() < Duration::from_millis(120), "it took {:?}", begun.elapsed());
    cluster.until_same(1, 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_throttled_replica_copies_slowly_until_it_is_in_sync() {
    for (rate, replicas) in [
        ("leader.replication.throttled.rate", "leader.replication.throttled.replicas"),
        ("follower.replication.throttled.rate", "follower.replication.throttled.replicas"),
    ] {
        let cluster = TestCluster::start(3, &[(rate, "100000"), ("replica.fetch.max.bytes", "20000")]).await;
        cluster.create(&[1, 2], &[(replicas, "*")]).await;
        let begun = tokio::time::Instant::now();
        for _ in 0..50 {
            cluster.produce(1, Acks::All, record(&"x".repeat(10_000))).await;
        }
        assert!(begun.elapsed() < Duration::from_millis(500), "in-sync replicas are not held back");
        cluster.shared.change_partition("t", 0, |partition| {
            partition.replicas = vec![1, 2, 3];
            partition.adding = vec![3];
        });
        let begun = tokio::time::Instant::now();
        cluster.until("3 joins", || cluster.isr() == [1, 2, 3]).await;
        let took = begun.elapsed();
        // 500 kB at 100 kB/s, the first 100 kB at once.
        assert!((3_000..6_500).contains(&took.as_millis()), "{rate}: {took:?}");
        cluster.until_same(1, 3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_of_an_idle_partition_stays_in_sync_when_it_wakes() {
    let cluster = TestCluster::start(3, &[]).await;
    cluster.create(&[1, 2, 3], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    tokio::time::sleep(Duration::from_millis(5_000)).await;
    assert_eq!(cluster.high_watermark(2), 1, "the high watermark comes with the poll");
    // A record that no follower has yet when lag is checked.
    cluster.produce(1, Acks::Leader, record("b")).await;
    cluster.broker(1).partition_for_test("t", 0).check_lag();
    cluster.until_same(1, 2).await;
    assert!(cluster.shared.altered.lock().is_empty(), "no replica was removed: {:?}", cluster.isr());
}

#[tokio::test(start_paused = true)]
async fn a_follower_of_an_idle_partition_joins_again_as_soon_as_it_is_registered() {
    let mut cluster = TestCluster::start(2, &[("replica.lag.time.max.ms", "60000")]).await;
    cluster.create(&[1, 2], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    cluster.stop_node(2).await;
    cluster.deregister(2).await;
    cluster.shared.change_partition("t", 0, |partition| {
        partition.isr = vec![1];
        partition.partition_epoch += 1;
        partition.leader_epoch += 1;
    });
    cluster.start_node(2).await;
    let begun = tokio::time::Instant::now();
    cluster.until("2 joins", || cluster.isr() == [1, 2]).await;
    assert!(begun.elapsed() < Duration::from_millis(1_000), "it took {:?}", begun.elapsed());
    // It re-registers without a restart, as after a lost session.
    cluster.shared.change(|view| {
        view.brokers.remove(&2);
    });
    cluster.shared.change_partition("t", 0, |partition| {
        partition.isr = vec![1];
        partition.partition_epoch += 1;
    });
    cluster.settle().await;
    cluster.shared.reregister(2);
    cluster.until("2 joins again", || cluster.isr() == [1, 2]).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_disk_fails_leaves_the_partition_to_the_others() {
    let cluster = TestCluster::start(3, &[]).await;
    cluster.create(&[1, 2, 3], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    *cluster.shared.broken.lock()[&1].lock() = Some("t-0/".to_owned());
    let refused = cluster.produce(1, Acks::All, record("b")).await;
    assert_eq!(refused.error, ErrorCode::KAFKA_STORAGE_ERROR);
    cluster.until("1 gives up", || cluster.isr() == [2, 3]).await;
}

#[tokio::test(start_paused = true)]
async fn the_only_in_sync_replica_is_kept_until_an_assigned_one_has_everything() {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    cluster.shared.change_partition("t", 0, |partition| partition.replicas = vec![2]);
    cluster.until("2 joins", || cluster.isr().contains(&2)).await;
    assert_eq!(cluster.log_end(2), 1);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_cannot_open_its_log_leaves_the_partition_to_the_others() {
    let cluster = TestCluster::start(3, &[]).await;
    *cluster.shared.broken.lock()[&1].lock() = Some("t-0".to_owned());
    cluster.create(&[1, 2, 3], &[]).await;
    cluster.until("1 gives up", || cluster.isr() == [2, 3]).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_can_still_be_elected_is_kept_though_it_is_not_assigned() {
    let cluster = TestCluster::start(2, &[("replica.lag.time.max.ms", "60000")]).await;
    cluster.create(&[1, 2], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    cluster.shared.change_partition("t", 0, |partition| partition.replicas = vec![1]);
    cluster.settle().await;
    // Node 1 fails before 2 has been removed from the ISR.
    cluster.elect(2, &[2]).await;
    assert_eq!(cluster.log_end(2), 1);
}

#[tokio::test(start_paused = true)]
async fn moves_of_the_balancer_are_copied_evenly_and_share_the_throttle() {
    // One batch per 20 ms.
    let cluster = TestCluster::start(2, &[("balancer.throttle.bytes.per.second", "1048576")]).await;
    cluster.shared.create("t", 2, &[1], &[]);
    cluster.settle().await;
    let batch = || log::Batch::parse_one(&record(&"x".repeat(20_900))).unwrap();
    for index in 0..2 {
        let partition = cluster.broker(1).partition_for_test("t", index);
        partition.append_produced(&mut vec![batch(); 40], Acks::All, None, |it| assert!(it.is_ok()));
        cluster.shared.change_partition("t", index as usize, |partition| {
            (partition.replicas, partition.adding) = (vec![1, 2], vec![2]);
            partition.move_reason = Some(controller::placement::MoveReason::Drain);
        });
    }
    cluster.settle().await;
    for step in 1..=25 {
        tokio::time::sleep(Duration::from_millis(40)).await;
        let copied =
            [0, 1].map(|index| cluster.broker(2).partition_for_test("t", index).log().log_end_offset());
        assert!(copied.iter().all(|batches| (step..=step + 2).contains(batches)), "step {step}: {copied:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_learns_of_an_election_first_retries_without_the_usual_backoff() {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    cluster.shared.blind(2, true);
    cluster.elect(2, &[1, 2]).await;
    tokio::time::sleep(Duration::from_millis(15)).await;
    let fetches = cluster.shared.fetches.lock()[&1];
    assert!((3..=6).contains(&fetches), "{fetches} fetches");
}

#[tokio::test(start_paused = true)]
async fn the_responses_of_a_move_do_not_delay_replicas_that_are_in_sync() {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.shared.create("t", 2, &[1], &[]);
    cluster.settle().await;
    let large = log::Batch::parse_one(&record(&"x".repeat(200_000))).unwrap();
    let source = cluster.broker(1).partition_for_test("t", 1);
    source.append_produced(&mut vec![large; 50], Acks::All, None, |it| assert!(it.is_ok()));
    *cluster.shared.bytes_per_ms.lock() = Some(10_000);
    for index in 0..2 {
        cluster.shared.change_partition("t", index, |partition| {
            (partition.replicas, partition.adding) = (vec![1, 2], vec![2]);
            partition.move_reason = Some(controller::placement::MoveReason::Drain);
        });
    }
    cluster.until("the empty replica joins", || cluster.isr() == [1, 2]).await;
    cluster.settle().await;
    // With this response it leaves the throttled fetch loop.
    cluster.produce(1, Acks::All, record("a")).await;
    let copied = || cluster.broker(2).partition_for_test("t", 1).log().log_end_offset();
    let before = copied();
    for _ in 0..10 {
        assert_eq!(cluster.produce(1, Acks::All, record("b")).await.error, ErrorCode::NONE);
    }
    assert!(before < 40 && copied() <= before + 1, "each write waited for a batch: {before} to {}", copied());
    cluster.until("the move ends", || copied() == 50).await;
    assert!(cluster.shared.altered.lock().len() <= 2, "no replica has left the ISR");
}

#[tokio::test(start_paused = true)]
async fn a_moving_replica_is_flushed_while_it_is_copied_even_if_its_topic_has_opted_out() {
    let cluster = TestCluster::start(3, &[]).await;
    cluster.create(&[1, 2], &[("flush.messages", "1000")]).await;
    for _ in 0..24 {
        cluster.produce(1, Acks::All, record(&"x".repeat(512 << 10))).await;
    }
    cluster.shared.change_partition("t", 0, |partition| {
        (partition.replicas, partition.adding) = (vec![1, 2, 3], vec![3]);
        partition.move_reason = Some(controller::placement::MoveReason::Drain);
    });
    cluster.until("3 joins", || cluster.isr() == [1, 2, 3]).await;
    let flushed = [2, 3].map(|id| cluster.broker(id).partition_for_test("t", 0).log().durable_offset());
    assert!(flushed[0] == 0 && flushed[1] >= 16, "{flushed:?}");
}
