//! Records are acknowledged and served only after a flush, unless their topic opts out.
use super::cluster::{TestCluster, record};
use super::{Node, Setup, batch, fetch_partition, fetch_request};
use crate::ErrorCode;
use crate::requests::Acks;
use controller::view::{OFFSETS_TOPIC, SCHEMAS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use futures_util::FutureExt;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

fn durable_offset(node: &Node, topic: &str) -> i64 {
    node.broker.partition_for_test(topic, 0).log().durable_offset()
}

#[tokio::test]
async fn by_default_a_record_is_durable_before_it_is_acknowledged() {
    let node = Node::with_topic(&[]).await;
    let large = "x".repeat(200_000);
    for (count, (acks, value)) in
        (1..).zip([(Acks::All, "a"), (Acks::Leader, "b"), (Acks::All, "c"), (Acks::Leader, &large)])
    {
        assert_eq!(node.produce_to("t", 0, acks, batch(&[value])).await.error, ErrorCode::NONE);
        assert_eq!(durable_offset(&node, "t"), count);
        assert_eq!(node.broker.partition_for_test("t", 0).high_watermark(), count);
    }
}

#[tokio::test]
async fn a_waiting_flush_hides_its_records_and_delays_no_append_and_no_other_topic() {
    let setup = Setup::new(&[]);
    setup.cluster.put("t", 1, &[]);
    setup.cluster.put("u", 1, &[]);
    let node = setup.start().await;
    node.produce(batch(&["a"])).await;
    let release = node.counts.hold_next_fsync();
    let large = "x".repeat(200_000);
    let mut held = pin!(node.produce(batch(&[&large])));
    assert!(held.as_mut().now_or_never().is_none());
    while node.counts.held_fsync.lock().is_some() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }

    assert_eq!(node.produce_to("t", 0, Acks::None, batch(&["c"])).await.base_offset, 2);
    for value in ["first", "second"] {
        assert_eq!(node.produce_to("u", 0, Acks::All, batch(&[value])).await.error, ErrorCode::NONE);
    }
    let fetched = node.broker.fetch(fetch_request(vec![fetch_partition("t", 0, 1)])).await;
    assert_eq!((fetched.partitions[0].high_watermark, fetched.partitions[0].records.len()), (1, 0));
    assert!(held.as_mut().now_or_never().is_none());
    drop(release);
    assert_eq!(held.await.error, ErrorCode::NONE);
}

#[tokio::test]
async fn an_explicit_flush_setting_opts_only_user_topics_out() {
    const ALWAYS: [&str; 4] = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SHARE_STATE_TOPIC, SCHEMAS_TOPIC];
    let of_topics = [("flush.messages", "9223372036854775807"), ("flush.ms", "60000")];
    let of_brokers = [("log.flush.interval.messages", "1000"), ("log.flush.interval.ms", "60000")];
    let cases = of_topics.map(|it| (None, Some(it))).into_iter().chain(of_brokers.map(|it| (Some(it), None)));
    for (of_broker, of_topic) in cases {
        let setup = Setup::new(of_broker.as_slice());
        ALWAYS.iter().chain(&["t"]).for_each(|name| setup.cluster.put(name, 1, of_topic.as_slice()));
        let node = setup.start().await;
        assert_eq!(node.produce(batch(&["a"])).await.error, ErrorCode::NONE);
        assert_eq!(durable_offset(&node, "t"), 0, "{of_broker:?} {of_topic:?}");
        for name in ALWAYS {
            let partition = node.broker.partition_for_test(name, 0);
            let offset = partition.append_own(super::builder(0, &["a"])).expect("appended");
            partition.wait_for_commit(offset, 0, Duration::from_secs(60)).await.expect("committed");
            assert_eq!(durable_offset(&node, name), 1, "{name} {of_broker:?} {of_topic:?}");
        }
    }
}

#[tokio::test]
async fn the_append_that_reaches_flush_messages_waits_for_a_flush() {
    let node = Node::with_topic(&[("flush.messages", "3")]).await;
    for expected in [0, 0, 3, 3] {
        node.produce_to("t", 0, Acks::Leader, batch(&["a"])).await;
        assert_eq!(durable_offset(&node, "t"), expected);
    }
}

#[tokio::test]
async fn a_failed_flush_acknowledges_nothing() {
    for acks in [Acks::All, Acks::Leader] {
        let node = Node::with_topic(&[]).await;
        node.produce(batch(&["a"])).await;
        let mut reply = pin!(node.produce_to("t", 0, acks, batch(&["b"])));
        assert!(reply.as_mut().now_or_never().is_none());
        *node.broken.lock() = Some("data0".to_owned());
        assert_eq!(reply.await.error, ErrorCode::KAFKA_STORAGE_ERROR);
    }
}

#[tokio::test]
async fn the_partitions_of_a_group_share_an_fsync_and_a_clean_shutdown_leaves_no_journal() {
    let setup = Setup::new(&[]);
    setup.cluster.put("t", 50, &[]);
    let node = setup.start().await;
    let round = || {
        futures_util::future::join_all(
            (0..50).map(|index| node.produce_to("t", index, Acks::All, batch(&["a"]))),
        )
    };
    round().await;
    let before = node.counts.fsyncs.load(Ordering::SeqCst);
    assert!(round().await.iter().all(|reply| reply.base_offset == 1));
    assert!(node.counts.fsyncs.load(Ordering::SeqCst) - before < 10);
    assert_eq!(node.dir_names(".zoolog_journal").len(), 1);
    node.broker.shutdown().await;
    assert_eq!(node.dir_names(".zoolog_journal").len(), 0);
}

#[tokio::test(start_paused = true)]
async fn every_replica_has_flushed_what_acks_all_acknowledges() {
    for delay_ms in [0, 20] {
        let cluster = TestCluster::start(3, &[]).await;
        *cluster.shared.one_way_delay.lock() = Duration::from_millis(delay_ms);
        cluster.create(&[1, 2, 3], &[]).await;
        for count in 1..=40 {
            let value = "x".repeat(if count % 5 == 0 { 100_000 } else { 10 });
            assert_eq!(cluster.produce(1, Acks::All, record(&value)).await.error, ErrorCode::NONE);
            for id in 1..=3 {
                assert_eq!(cluster.broker(id).partition_for_test("t", 0).log().durable_offset(), count);
            }
        }
    }
}

#[tokio::test]
async fn a_leader_whose_flush_does_not_return_offers_its_partition_to_the_other_replica() {
    let setup = Setup::new(&[("replica.lag.time.max.ms", "1"), ("replica.fetch.wait.max.ms", "1")]);
    setup.cluster.put_led("t", vec![super::led_by_first(&[super::NODE, 1], 0)], &[]);
    setup.cluster.change(|view| _ = view.brokers.insert(1, super::cluster::registration(1, 1).into()));
    let node = setup.start().await;
    node.produce_to("t", 0, Acks::Leader, batch(&["a"])).await;
    let partition = node.broker.partition_for_test("t", 0);
    assert!(partition.proposal().is_none());
    let release = node.counts.hold_next_fsync();
    node.produce_to("t", 0, Acks::None, batch(&["b"])).await;
    tokio::time::sleep(Duration::from_millis(5)).await;
    assert_eq!(partition.proposal().map(|change| change.isr), Some(vec![1]));
    drop(release);
    partition.wait_for_flush(2).await.expect("flushed");
}
