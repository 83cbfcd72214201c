//! Slow and hanging partition files: what waits for them, and what must not.
//!
//! The tests of cold reads run a node on one thread, so a read on a serving thread would stop them.
use crate::cluster::Cluster;
use crate::fetching::fetch;
use crate::stalling_disk::{Stall, Stalls};
use base::{Disk, OpenMode, SystemDisk, page_cache};
use bytes::Bytes;
use ensemble::{ConfiguredVoter, Coordinator, EmbeddedClient};
use futures_util::FutureExt;
use futures_util::future::join_all;
use kafka_wire::messages::create_partitions::CreatePartitionsTopic;
use kafka_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_wire::messages::{CreatePartitionsRequest, FetchRequest, ListOffsetsRequest, OffsetCommitRequest};
use kafka_wire::{ErrorCode, Records};
use net::Address;
use std::time::Duration;
use testkit::kafka::{Client, Node, batch, call, produce_request};
use testkit::node::Bound;
use testkit::{TIMEOUT, wait_until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A batch that is too large for the tail cache.
fn large() -> Bytes {
    batch(&["x".repeat(5_000).as_str()])
}

/// A node with one batch in each of the topics `t` and `hot`, and the id of `t`.
pub(crate) async fn node_on(disk: &Stalls, settings: &[(&str, &str)]) -> (Node, kafka_wire::Uuid) {
    let node = Bound::new(settings).await.open_in(disk.world()).await.serve().await;
    let mut client = node.client().await;
    let id = client.create_topic("t", 1).await;
    client.create_topic("hot", 1).await;
    for topic in ["t", "hot"] {
        assert_eq!(client.produce(topic, 0, large()).await.error_code, ErrorCode::NONE);
    }
    (node, id)
}

/// Three nodes with admin ports.
async fn cluster_on(disks: &[Stalls; 3], settings: &[(&str, &str)]) -> Cluster {
    let (mut bound, mut voters) = (Vec::new(), Vec::new());
    for id in 1..=3 {
        let mut node = Bound::new(&[settings, &[("node.id", id.to_string().as_str())]].concat()).await;
        node.settings.admin = vec![Default::default()];
        (node.settings.admin[0].host, node.settings.admin[0].port) = (Some("127.0.0.1".to_owned()), 0);
        node.ports = ::node::Ports::open(&node.settings).await.unwrap();
        voters.push(ConfiguredVoter {
            id,
            address: Address { host: "127.0.0.1".to_owned(), port: node.address(0).port() },
        });
        bound.push(node);
    }
    let starts = bound.into_iter().zip(disks).map(|(node, disk)| {
        let opening = node.among(voters.clone()).open_in(disk.world());
        async move { opening.await.serve().await }
    });
    let cluster = Cluster { nodes: tokio::time::timeout(TIMEOUT, join_all(starts)).await.unwrap() };
    cluster.all_see(|node| node.broker.applied().borrow().brokers.len() == 3).await;
    cluster
}

/// The number of batches that one fetch returns for each topic.
async fn batches(node: &Node, topics: &[&str], max_wait_ms: i32) -> Vec<usize> {
    let topics = topics.iter().flat_map(|topic| fetch(topic, 0).topics).collect();
    let response = call!(node.client().await, Fetch 12, FetchRequest { topics, max_wait_ms, ..fetch("", 0) });
    let partitions = response.responses.iter().map(|topic| &topic.partitions[0]);
    let partitions = partitions.inspect(|partition| assert_eq!(partition.error_code, ErrorCode::NONE));
    partitions.map(|it| it.records.as_ref().map_or(0, Records::len) / large().len()).collect()
}

async fn http_get(node: &Node, path: &str) -> String {
    let mut stream = TcpStream::connect(node.node.places().admin[0]).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    tokio::time::timeout(TIMEOUT, stream.read_to_string(&mut response)).await.expect(path).unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    response
}

#[tokio::test]
async fn cold_fetches_wait_off_the_serving_thread_and_do_not_hold_up_other_partitions() {
    let disk = Stalls::default();
    let (node, _) = node_on(&disk, &[]).await;
    disk.stall(Stall::Reads, "t-0");
    let meanwhile = async {
        wait_until(|| disk.stalled() >= 4).await;
        assert_eq!(batches(&node, &["t", "hot"], 0).await, [0, 1]);
        assert_eq!(disk.stalled(), 4, "one partition takes a bounded number of threads");
        disk.release();
    };
    let (cold, ()) =
        tokio::join!(join_all((0..8).map(|_| batches(&node, &["t", "hot"], 600_000))), meanwhile);
    assert_eq!(cold, [[1, 1]; 8]);
    node.stop().await;
}

#[tokio::test]
async fn a_fetch_without_a_wait_returns_records_that_never_stay_in_the_page_cache() {
    let disk = Stalls::default();
    let (node, _) = node_on(&disk, &[]).await;
    // Without the tail cache, the read searches the files and verifies what it finds.
    let Ok(broker::Source::Partition(partition)) =
        node.broker.partitions().source(&broker::TopicKey::Name("t".into()), 0)
    else {
        panic!("the node has the partition");
    };
    tokio::time::sleep(Duration::from_millis(2)).await;
    partition.log().expire_memory(0);
    disk.stall(Stall::Uncached, "t-0");
    assert_eq!(batches(&node, &["t"], 0).await, [1]);
    assert!(node.broker.numbers().iter().all(|it| it.integrity.corruptions == 0), "a miss is not corruption");
    node.stop().await;
}

#[tokio::test]
async fn a_cold_search_by_timestamp_waits_off_the_serving_thread() {
    let disk = Stalls::default();
    let (node, _) = node_on(&disk, &[]).await;
    disk.stall(Stall::Reads, "t-0");
    let list = async |timestamp| {
        let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: "t".into(), partitions }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        call!(node.client().await, ListOffsets 7, request).topics[0].partitions[0].offset
    };
    let meanwhile = async {
        wait_until(|| disk.stalled() > 0).await;
        assert_eq!(node.client().await.produce("t", 0, large()).await.error_code, ErrorCode::NONE);
        assert_eq!(list(-1).await, 2);
        disk.release();
    };
    assert_eq!(tokio::join!(list(0), meanwhile).0, 0);
    node.stop().await;
}

#[tokio::test]
async fn a_cold_fetch_of_a_follower_does_not_hold_up_its_other_partitions() {
    let disks = <[Stalls; 3]>::default();
    let cluster = cluster_on(&disks, &[]).await;
    cluster.create("t", &[1, 2]).await;
    cluster.create("hot", &[1, 2]).await;
    disks[0].stall(Stall::Reads, "t-0");
    let produce = async |topic: &str| cluster.client(1).await.produce(topic, 0, large()).await.error_code;
    let meanwhile = async {
        wait_until(|| disks[0].stalled() > 0).await;
        assert_eq!(produce("hot").await, ErrorCode::NONE);
        disks[0].release();
    };
    assert_eq!(tokio::join!(produce("t"), meanwhile).0, ErrorCode::NONE);
    cluster.stop().await;
}

/// Eight producers wait for a hanging write. A follower's hanging read blocks no producer, so only the watchdog can end the leadership.
async fn hang_a_file_of_the_quorum_leader(stall: Stall) {
    let disks = <[Stalls; 3]>::default();
    let cluster = cluster_on(&disks, &[("broker.session.timeout.ms", "4000")]).await;
    let node = cluster.nodes.iter().find(|node| node.leads_quorum()).unwrap();
    let (disk, other) = (&disks[node.id as usize - 1], cluster.node(node.id % 3 + 1));
    cluster.create("t", &[node.id, other.id]).await;
    cluster.create("alone", &[node.id]).await;
    assert_eq!(node.client().await.produce("t", 0, large()).await.error_code, ErrorCode::NONE);
    let session = EmbeddedClient::connect(node.node.ensemble(), 4_000).await.unwrap();
    let epoch = node.node.ensemble().status().epoch;
    disk.stall(stall, "t-0");
    let mut clients: Vec<Client> = join_all((0..8).map(|_| node.client())).await;
    for client in &mut clients {
        client.send(9, &produce_request("t", 0, -1, large()).into()).await;
    }
    let state = || other.broker.applied().borrow().partition("t", 0).map(|it| (it.leader, it.isr.len()));
    wait_until(|| state() == Some((other.id, 1))).await;
    assert_eq!(other.client().await.produce("t", 0, large()).await.base_offset, 1);
    assert_eq!(node.client().await.produce("alone", 0, large()).await.error_code, ErrorCode::NONE);
    http_get(node, "/livez").await;
    assert!(http_get(node, "/metrics").await.contains("\nkafka_server_kafkaserver_brokerstate "));
    session.sync().await.unwrap();
    assert!(session.closed().now_or_never().is_none());
    assert!(node.leads_quorum() && node.node.ensemble().status().epoch == epoch);
    disk.release();
    wait_until(|| state().is_some_and(|(_, isr)| isr == 2)).await;
    drop((clients, session));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hanging_read_costs_the_leadership_but_no_session_or_election() {
    hang_a_file_of_the_quorum_leader(Stall::Reads).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hanging_write_costs_the_leadership_but_no_session_or_election() {
    hang_a_file_of_the_quorum_leader(Stall::Writes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_with_a_hanging_write_serves_its_other_partitions_and_applies_metadata() {
    let disk = Stalls::default();
    let (node, _) = node_on(&disk, &[("broker.session.timeout.ms", "4000")]).await;
    let mut clients: Vec<Client> = join_all((0..8).map(|_| node.client())).await;
    disk.stall(Stall::Writes, "t-0");
    for client in &mut clients {
        client.send(9, &produce_request("t", 0, -1, large()).into()).await;
    }
    wait_until(|| disk.stalled() > 0).await;
    // The new partition makes the broker visit the hanging one, usually before the watchdog has found it.
    let topics = vec![CreatePartitionsTopic { name: "t".into(), count: 2, assignments: None }];
    let mut client = node.client().await;
    call!(client, CreatePartitions 3, CreatePartitionsRequest { topics, timeout_ms: 0, validate_only: false });
    assert_eq!(client.produce("hot", 0, large()).await.error_code, ErrorCode::NONE);
    let leaders = || -> Vec<i32> {
        node.broker.applied().borrow().topic("t").unwrap().partitions.iter().map(|it| it.leader).collect()
    };
    wait_until(|| leaders() == [-1, node.id]).await;
    assert_eq!(client.produce("t", 0, large()).await.error_code, ErrorCode::KAFKA_STORAGE_ERROR);
    assert_eq!(client.produce("t", 1, large()).await.error_code, ErrorCode::NONE);
    assert_eq!(node.broker.world().problems.list()[0].kind, "io_hangs");

    disk.release();
    wait_until(|| leaders() == [node.id; 2] && node.broker.world().problems.list().is_empty()).await;
    let appended = client.produce("t", 0, large()).await;
    assert!(appended.error_code == ErrorCode::NONE && appended.base_offset >= 2, "{appended:?}");
    drop((clients, client));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hanging_write_of_a_follower_does_not_stop_the_other_partitions_of_its_fetcher() {
    let disks = <[Stalls; 3]>::default();
    let settings = [("broker.session.timeout.ms", "4000"), ("replica.lag.time.max.ms", "600000")];
    let cluster = cluster_on(&disks, &settings).await;
    cluster.create("t", &[1, 2]).await;
    cluster.create("hot", &[1, 2]).await;
    let produce = async |topic: &str| cluster.client(1).await.produce(topic, 0, large()).await.error_code;
    let isr = |topic| cluster.node(1).broker.applied().borrow().partition(topic, 0).unwrap().isr.clone();
    disks[1].stall(Stall::Writes, "t-0");
    assert_eq!((produce("t").await, produce("hot").await), (ErrorCode::NONE, ErrorCode::NONE));
    assert_eq!((isr("t"), isr("hot")), (vec![1], vec![1, 2]));
    disks[1].release();
    wait_until(|| isr("t") == [1, 2]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_wait_neither_for_a_commit_nor_for_a_hanging_coordinator() {
    const OFFSETS: &str = "__consumer_offsets-0";
    let disks = <[Stalls; 3]>::default();
    let settings = [
        ("offsets.topic.num.partitions", "1"),
        ("offsets.topic.replication.factor", "3"),
        ("offsets.commit.timeout.ms", "600000"),
        ("replica.lag.time.max.ms", "600000"),
        ("broker.session.timeout.ms", "600000"),
    ];
    let cluster = cluster_on(&disks, &settings).await;
    cluster.create("t", &[1, 2, 3]).await;
    let node = cluster.node(cluster.node(1).coordinators.groups().find("g").await.unwrap());
    let (own, follower) = (&disks[node.id as usize - 1], &disks[node.id as usize % 3]);
    let commit = async |committed_offset| {
        let partitions = vec![OffsetCommitRequestPartition { committed_offset, ..Default::default() }];
        let topics = vec![OffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() }];
        let request = OffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() };
        call!(node.client().await, OffsetCommit 8, request).topics[0].partitions[0].error_code
    };
    let loaded = async {
        while commit(1).await != ErrorCode::NONE {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, loaded).await.unwrap();
    let offset = "kafka_consumergroup_current_offset{consumergroup=\"g\",topic=\"t\",partition=\"0\"} 7\n";
    for (disk, expected) in [
        (follower, [offset, "zoolog_metrics_incomplete 0"]),
        (own, ["kafka_log_log_size{", "zoolog_metrics_incomplete 1"]),
    ] {
        disk.stall(Stall::Writes, OFFSETS);
        let scrape = async {
            wait_until(|| disk.stalled() > 0).await;
            let metrics = http_get(node, "/metrics").await;
            assert!(expected.iter().all(|part| metrics.contains(part)), "{expected:?} in {metrics}");
            disk.release();
        };
        assert_eq!(tokio::join!(commit(7), scrape).0, ErrorCode::NONE);
    }
    cluster.stop().await;
}

#[cfg(target_os = "linux")]
#[test]
fn real_files_report_a_miss_whenever_the_kernel_can() {
    use rustix::io::{Errno, ReadWriteFlags, preadv2};
    const SIZE: usize = 1 << 20;
    let directory = tempfile::tempdir().unwrap();
    let file = SystemDisk.open(&directory.path().join("file"), OpenMode::ReadWrite).unwrap();
    file.write_all_at(&vec![7; SIZE], 0).unwrap();
    file.sync_data().unwrap();
    let whole = || page_cache::only(|| file.append_to(&mut Vec::new(), SIZE, 0).ok());
    let header = || page_cache::only(|| file.read_at(&mut [0; 61], 0).ok());
    assert_eq!((whole(), header()), (Some(Some(SIZE)), Some(Some(61))));
    // A fast disk sometimes completes the read-ahead that the attempt itself has started.
    let after_eviction =
        |misses: &dyn Fn() -> bool| (0..200).inspect(|_| file.forget(0, SIZE as u64)).any(|_| misses());
    let descriptor = file.system_file().unwrap();
    let kernel =
        || preadv2(&descriptor, &mut [std::io::IoSliceMut::new(&mut [0])], 0, ReadWriteFlags::NOWAIT);
    let is_supported = after_eviction(&|| kernel() == Err(Errno::AGAIN));
    assert_eq!(after_eviction(&|| whole().is_none()), is_supported);
    assert_eq!(after_eviction(&|| header().is_none()), is_supported);
    assert!(!after_eviction(&|| file.read_at(&mut [0; 61], 0).is_err()), "other reads wait");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_partitions_of_a_request_are_flushed_concurrently_and_are_durable_when_acknowledged() {
    const TOPICS: [&str; 3] = ["t", "u", "v"];
    let disks = <[Stalls; 3]>::default();
    let settings = [("broker.session.timeout.ms", "600000")];
    let cluster = cluster_on(&disks, &settings).await;
    let mut request = produce_request("t", 0, -1, large());
    request.topic_data.clear();
    for topic in TOPICS {
        cluster.create(topic, &[1, 2, 3]).await;
        request.topic_data.extend(produce_request(topic, 0, -1, large()).topic_data);
    }
    let flushed = |node, topic: &str| match cluster
        .node(node)
        .broker
        .partitions()
        .source(&broker::TopicKey::Name(topic.into()), 0)
    {
        Ok(broker::Source::Partition(partition)) => partition.log().durable_offset(),
        _ => -1,
    };
    disks[0].stall(Stall::Fsyncs, "t-0");
    let produce = async {
        for offset in 0..5 {
            let response = call!(cluster.client(1).await, Produce 9, request.clone());
            let results = response.responses.iter().map(|topic| &topic.partition_responses[0]);
            assert!(
                results.map(|it| (it.error_code, it.base_offset)).eq([(ErrorCode::NONE, offset); 3]),
                "{response:?}"
            );
            (1..=3).for_each(|node| assert_eq!(TOPICS.map(|topic| flushed(node, topic)), [offset + 1; 3]));
        }
    };
    let meanwhile = async {
        wait_until(|| TOPICS.map(|topic| flushed(1, topic)) == [0, 1, 1]).await;
        disks[0].release();
    };
    tokio::join!(produce, meanwhile);
    cluster.stop().await;
}

#[tokio::test]
async fn a_preload_covers_the_range_of_a_read() {
    let (node, _) = node_on(&Stalls::default(), &[]).await;
    for _ in 0..40 {
        assert_eq!(node.client().await.produce("t", 0, large()).await.error_code, ErrorCode::NONE);
    }
    let Ok(broker::Source::Partition(partition)) =
        node.broker.partitions().source(&broker::TopicKey::Name("t".into()), 0)
    else {
        panic!("the node has the partition");
    };
    for (offset, max_bytes, batches) in [(0, 1, 1), (3, 20 * large().len() + 1, 20), (30, usize::MAX, 11)] {
        let loaded = partition.log().preload(offset, max_bytes).unwrap();
        assert_eq!(loaded, Some((offset + batches as i64, batches * large().len())));
    }
    assert_eq!(partition.log().preload(41, 1).unwrap(), None);
    node.stop().await;
}
