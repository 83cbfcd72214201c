//! Every broker key that the manual calls "dynamic" is changed on a running node, and its effect is checked.
use crate::cluster::Cluster;
use crate::configs::{alter, set_broker};
use crate::groups::coordinate;
use crate::modern_groups::{application, consumer};
use crate::transactions::Writer;
use controller::config::{broker_configs, is_live};
use kafka_wire::ErrorCode;
use kafka_wire::messages::alter_partition_reassignments::{ReassignablePartition, ReassignableTopic};
use kafka_wire::messages::*;
use log::{Codec, Compression, Log, LogConfig};
use std::sync::Arc;
use testkit::kafka::{Client, Node, batch, call, keyed_batch};
use testkit::node::Bound;
use testkit::{until, wait_until};

const TOPIC: i8 = 2;
const SET: i8 = 0;
const DELETE: i8 = 1;
const HOUR_MS: &str = "3600000";
/// Sources that change the keys: this file, and the tests of TLS, SASL, tiering, the balancer, links and the schema registry.
const TESTS: [&str; 9] = [
    include_str!("live_settings.rs"),
    include_str!("dynamic_sasl.rs"),
    include_str!("dynamic_tls.rs"),
    include_str!("tiering.rs"),
    include_str!("../../../../compat/cluster/test_scaling.py"),
    include_str!("../../../../compat/links/test_way_back.py"),
    include_str!("../../../../compat/schemas/test_failures.py"),
    include_str!("../../../../compat/security/test_inter_node.py"),
    include_str!("../../../../compat/tiered/test_encryption.py"),
];

#[test]
fn every_live_key_has_a_test() {
    let is_tested = |key: &str| TESTS.iter().any(|source| source.contains(&format!("\"{key}\"")));
    let untested: Vec<_> = broker_configs()
        .iter()
        .filter(|def| is_live(def) && !is_tested(def.name))
        .map(|def| def.name)
        .collect();
    assert!(
        untested.is_empty(),
        "test a change of {untested:?} here, or remove the label in settings::is_live"
    );
}

/// Changes the default of all brokers and waits until this node has applied it.
async fn set_with(admin: &mut Client, node: &Node, key: &str, value: &str) {
    set_broker(admin, "", key, value).await;
    wait_until(|| {
        node.broker
            .applied()
            .borrow()
            .broker_config
            .cluster_default_values()
            .get(key)
            .is_some_and(|it| it == value)
    })
    .await;
    // The connection limits follow in a task of this thread.
    call!(admin, ApiVersions 0, ApiVersionsRequest::default());
}

pub(crate) async fn set(node: &Node, key: &str, value: &str) {
    set_with(&mut node.client().await, node, key, value).await;
}

fn log(node: &Node) -> Option<Arc<Log>> {
    Some(node.broker.partitions().get("t", 0)?.log().clone())
}

/// What a log does with each field of its configuration is tested in the crate `log`.
#[tokio::test]
async fn log_settings_reach_an_open_log() {
    type Holds = fn(&LogConfig) -> bool;
    fn compresses(config: &LogConfig, codec: Codec, level: Option<i32>) -> bool {
        config.compression == Some(Compression { codec, level })
    }
    let cases: &[(&str, &str, Holds)] = &[
        ("compression.type", "gzip", |it| compresses(it, Codec::Gzip, None)),
        ("compression.gzip.level", "2", |it| compresses(it, Codec::Gzip, Some(2))),
        ("compression.type", "lz4", |it| compresses(it, Codec::Lz4, Some(9))),
        ("compression.lz4.level", "2", |it| compresses(it, Codec::Lz4, Some(2))),
        ("compression.type", "zstd", |it| compresses(it, Codec::Zstd, Some(3))),
        ("compression.zstd.level", "2", |it| compresses(it, Codec::Zstd, Some(2))),
        ("log.roll.ms", "70000", |it| it.segment_ms == 70_000),
        ("log.roll.jitter.ms", "7", |it| it.segment_jitter_ms == 7),
        ("log.cleaner.delete.retention.ms", "7", |it| it.delete_retention_ms == 7),
        ("log.cleaner.max.compaction.lag.ms", "80000", |it| it.max_compaction_lag_ms == 80_000),
        ("log.cleaner.min.compaction.lag.ms", "7", |it| it.min_compaction_lag_ms == 7),
        ("log.cleaner.min.cleanable.ratio", "0.1", |it| it.min_cleanable_dirty_ratio < 0.2),
        ("log.cleanup.policy", "compact", |it| it.cleanup.compact && !it.cleanup.delete),
        ("log.flush.interval.messages", "7", |it| it.flush_messages == 7),
        ("log.flush.interval.ms", "7000", |it| it.flush_ms == 7000),
        ("log.index.interval.bytes", "7", |it| it.index_interval_bytes == 7),
        ("log.index.size.max.bytes", "7000", |it| it.segment_index_bytes == 7000),
        ("log.message.timestamp.after.max.ms", "7", |it| it.timestamp_after_max_ms == 7),
        ("log.message.timestamp.before.max.ms", "7", |it| it.timestamp_before_max_ms == 7),
        ("log.message.timestamp.type", "LogAppendTime", |it| {
            it.timestamp_type == log::TimestampType::LogAppendTime
        }),
        ("log.segment.bytes", "2000000", |it| it.segment_bytes == 2_000_000),
        ("log.preallocate", "true", |it| it.preallocate),
        ("log.retention.bytes", "7", |it| it.retention_bytes == 7),
        ("log.retention.ms", "7", |it| it.retention_ms == 7),
        ("log.segment.delete.delay.ms", "7", |it| it.file_delete_delay_ms == 7),
        ("message.max.bytes", "7", |it| it.max_message_bytes == 7),
        ("producer.id.expiration.ms", "7", |it| it.producer_id_expiration_ms == 7),
    ];
    let node = Node::start().await;
    let mut client = node.client().await;
    client.create_topic("t", 1).await;
    let log = log(&node).unwrap();
    for (key, value, holds) in cases {
        assert!(!holds(&log.config()), "{key}");
        set(&node, key, value).await;
        assert!(holds(&log.config()), "{key}");
    }
    let produced = client.produce("t", 0, keyed_batch(&[(Some("k"), Some("v"))])).await;
    assert_eq!(produced.error_code, ErrorCode::MESSAGE_TOO_LARGE);
    node.stop().await;
}

#[tokio::test]
async fn a_shorter_backoff_wakes_the_cleaner() {
    let node = Node::with(&[("log.cleaner.backoff.ms", HOUR_MS)]).await;
    let mut client = node.client().await;
    client.create_topic_with("t", 1, &[("cleanup.policy", "compact"), ("segment.bytes", "1048576")]).await;
    for value in ["outdated".to_owned(), "x".repeat(600_000), "y".repeat(600_000)] {
        client.produce("t", 0, keyed_batch(&[(Some("k"), Some(&value))])).await;
    }
    let mut is_compacted = async || {
        let fetched = call!(client, Fetch 11, crate::fetching::fetch("t", 0));
        let records = fetched.responses[0].partitions[0].records.as_ref().unwrap().to_bytes();
        records.starts_with(&1_i64.to_be_bytes())
    };
    assert!(!is_compacted().await);
    set(&node, "log.cleaner.backoff.ms", "10").await;
    until(is_compacted).await;
    node.stop().await;
}

#[tokio::test]
async fn connection_limits_apply_to_the_next_connection() {
    let node = Node::with(&[("max.connections", "1")]).await;
    let mut admin = node.client().await;
    set_with(&mut admin, &node, "max.connections", "1000").await;
    call!(node.client().await, ApiVersions 0, ApiVersionsRequest::default());
    set_with(&mut admin, &node, "max.connections.per.ip", "1").await;
    node.client().await.expect_close().await;
    set_with(&mut admin, &node, "max.connections.per.ip.overrides", "127.0.0.1:1000").await;
    call!(node.client().await, ApiVersions 0, ApiVersionsRequest::default());

    set_with(&mut admin, &node, "max.connection.creation.rate", "1").await;
    let mut waiting = Vec::new();
    for _ in 0..40 {
        waiting.push(node.client().await);
    }
    call!(waiting[0], ApiVersions 0, ApiVersionsRequest::default());
    assert!(node.stats().accepted < 40, "most connections still wait");
    node.stop().await;
}

#[tokio::test]
async fn verification_of_transactions_can_be_disabled() {
    let node = Node::with(&[("transaction.state.log.num.partitions", "1")]).await;
    let mut client = node.client().await;
    client.create_topic("t", 1).await;
    let mut writer = Writer::new(node.client().await, "x", false, 60_000).await;
    assert!(writer.send(&mut client, "t").await.0.is_error());
    set(&node, "transaction.partition.verification.enable", "false").await;
    assert_eq!(writer.send(&mut client, "t").await.0, ErrorCode::NONE);
    node.stop().await;
}

/// Joins a group of this kind: the member's epoch, which is that of the target assignment, and whether it was assigned anything.
async fn join(client: &mut Client, kind: &str, member: &str) -> (i32, bool) {
    let member_id = member.into();
    match kind {
        "consumer" => {
            let request = ConsumerGroupHeartbeatRequest { member_id, ..consumer(kind, &["t"]) };
            let joined = call!(client, ConsumerGroupHeartbeat 1, request);
            (joined.member_epoch, joined.assignment.is_some_and(|it| !it.topic_partitions.is_empty()))
        }
        "streams" => {
            let request = StreamsGroupHeartbeatRequest { member_id, ..application(kind, "t", &[]) };
            let joined = call!(client, StreamsGroupHeartbeat 0, request);
            (joined.member_epoch, joined.active_tasks.is_some_and(|it| !it.is_empty()))
        }
        _ => {
            let subscribed_topic_names = Some(vec!["t".into()]);
            let request = ShareGroupHeartbeatRequest {
                group_id: kind.into(),
                member_id,
                subscribed_topic_names,
                ..Default::default()
            };
            let joined = call!(client, ShareGroupHeartbeat 1, request);
            (joined.member_epoch, joined.assignment.is_some_and(|it| !it.topic_partitions.is_empty()))
        }
    }
}

#[tokio::test]
async fn assignment_intervals_apply_to_existing_groups() {
    for (kind, key) in [
        ("consumer", "group.consumer.assignment.interval.ms"),
        ("streams", "group.streams.assignment.interval.ms"),
        ("share", "group.share.assignment.interval.ms"),
    ] {
        let node = Node::with(&[
            (key, "0"),
            (&format!("group.{kind}.max.assignment.interval.ms"), HOUR_MS),
            ("group.streams.initial.rebalance.delay.ms", "0"),
            ("share.coordinator.state.topic.num.partitions", "1"),
        ])
        .await;
        let mut client = node.client().await;
        client.create_topic("t", 1).await;
        coordinate(&mut client, kind).await;
        until(async || join(&mut client, kind, "a").await.1).await;
        let (epoch, _) = join(&mut client, kind, "b").await;
        set(&node, key, HOUR_MS).await;
        assert_eq!(join(&mut client, kind, "c").await.0, epoch, "{key}");
        set(&node, key, "0").await;
        assert!(join(&mut client, kind, "d").await.0 > epoch, "{key}");
        node.stop().await;
    }
}

#[tokio::test]
async fn a_higher_rate_completes_a_throttled_move_between_directories() {
    let (key, other) = ("replica.alter.log.dirs.io.max.bytes.per.second", tempfile::tempdir().unwrap());
    let mut bound = Bound::new(&[(key, "1")]).await;
    bound.settings.log_dirs.push(other.path().into());
    let directories = bound.settings.log_dirs.clone();
    let node = bound.open().await.serve().await;
    let mut client = node.client().await;
    client.create_topic("t", 1).await;
    client.produce("t", 0, batch(&[&"x".repeat(10_000)])).await;
    let target = directories.iter().find(|directory| !directory.join("t-0").exists()).unwrap();
    node.broker.move_replica("t", 0, target.to_str().unwrap()).unwrap();
    let is_future = |entry: std::io::Result<std::fs::DirEntry>| {
        entry.unwrap().file_name().to_string_lossy().ends_with("-future")
    };
    wait_until(|| target.read_dir().unwrap().any(is_future)).await;
    set(&node, key, "100000000").await;
    wait_until(|| target.join("t-0").exists()).await;
    node.stop().await;
}

#[tokio::test]
async fn a_higher_rate_completes_a_throttled_reassignment() {
    let keys = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
    let cluster = Cluster::with(&[(keys[0], "1"), (keys[1], "1"), ("replica.fetch.max.bytes", "1000")]).await;
    cluster.create("t", &[1]).await;
    let mut client = cluster.client(1).await;
    for _ in 0..5 {
        assert_eq!(client.produce("t", 0, batch(&[&"x".repeat(10_000)])).await.error_code, ErrorCode::NONE);
    }
    for (key, added) in keys.into_iter().zip(2..) {
        let throttled = key.replace(".rate", ".replicas");
        assert_eq!(
            alter(&mut client, TOPIC, "t", &[(&throttled, SET, Some("*"))], false).await,
            ErrorCode::NONE
        );
        let partitions =
            vec![ReassignablePartition { partition_index: 0, replicas: Some((1..=added).collect()) }];
        let topics = vec![ReassignableTopic { name: "t".into(), partitions }];
        let request = AlterPartitionReassignmentsRequest { timeout_ms: 10_000, topics, ..Default::default() };
        assert_eq!(call!(client, AlterPartitionReassignments 1, request).error_code, ErrorCode::NONE);
        let copied = || log(cluster.node(added)).map_or(0, |log| log.log_end_offset());
        wait_until(|| copied() > 0).await;
        assert!(copied() < 5, "{key}");
        set(cluster.node(1), key, "100000000").await;
        wait_until(|| copied() == 5).await;
    }
    cluster.stop().await;
}

#[tokio::test]
async fn durability_settings_apply_to_existing_partitions() {
    let mut cluster = Cluster::with(&[("replica.lag.time.max.ms", "1000")]).await;
    cluster.create("t", &[1, 2]).await;
    let mut client = cluster.client(1).await;
    alter(&mut client, TOPIC, "t", &[("min.insync.replicas", DELETE, None)], false).await;
    let state = |node: &Node| {
        node.broker.applied().borrow().partition("t", 0).map(|it| (it.leader, it.isr.len())).unwrap()
    };
    cluster.node(2).broker.stop_replicating();
    assert_eq!(client.produce("t", 0, batch(&["a"])).await.error_code, ErrorCode::NONE);
    cluster.all_see(|node| state(node) == (1, 1)).await;
    set(cluster.node(1), "min.insync.replicas", "2").await;
    assert_eq!(client.produce("t", 0, batch(&["b"])).await.error_code, ErrorCode::NOT_ENOUGH_REPLICAS);

    cluster.nodes.remove(0).stop().await;
    cluster.all_see(|node| state(node).0 == -1).await;
    set(cluster.node(2), "unclean.leader.election.enable", "true").await;
    cluster.all_see(|node| state(node).0 == 2).await;
    cluster.stop().await;
}
