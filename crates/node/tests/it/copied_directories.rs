//! Data directories that belonged to another node: restored backups, and a standalone server that becomes one of three.
use broker::{Acks, ErrorCode, ProducePartition, ProduceRequest, TopicKey};
use controller::admin::NewTopic;
use log::BatchBuilder;
use std::path::Path;
use tempfile::TempDir;
use testkit::node::{Running, new_temp_dir, open_ensemble, open_ensemble_in, serve_all, start, start_in};
use testkit::zookeeper::send_raw;
use testkit::{until, within};
use zookeeper_client::{Acls, CreateMode};

/// The topic of these tests, which has one partition and one replica.
const TOPIC: &str = "orders";

/// Creates a persistent znode through a server.
async fn create(server: &Running, path: &str) {
    let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
    within(server.client().await.create(path, b"value", &options)).await.expect("created");
}

/// Waits until every server has a znode.
async fn all_show(servers: &[Running], path: &str) {
    for server in servers {
        let client = server.client().await;
        until(|| async { client.get_data(path).await.is_ok() }).await;
    }
}

/// Creates the topic on the only broker.
async fn create_topic(server: &Running) {
    let topic = NewTopic {
        name: TOPIC.to_owned(),
        partitions: 1,
        replication_factor: 1,
        assignments: Vec::new(),
        configs: Vec::new(),
    };
    let controller = server.node.controller().expect("a broker");
    within(controller.create_topic(&topic, false, 20_000)).await.expect("the topic is created");
}

/// Writes a record and returns its offset; `None` if this server is not the partition's leader.
async fn produce(server: &Running) -> Option<i64> {
    produce_with(server, BatchBuilder::new(0)).await
}

/// The same for a batch with other header fields.
async fn produce_with(server: &Running, mut batch: BatchBuilder) -> Option<i64> {
    batch.append(1_700_000_000_000, None, Some(b"value"), &[]).expect("a small record");
    let partition = ProducePartition {
        topic: TopicKey::Name(TOPIC.into()),
        partition: 0,
        records: batch.build().expect("a batch").to_bytes(),
    };
    let request = ProduceRequest {
        acks: Acks::All,
        timeout_ms: 20_000,
        allows_zstd: true,
        identities: Default::default(),
        partitions: vec![partition],
    };
    let reply = within(server.node.broker().expect("a broker").produce(request)).await.remove(0);
    (reply.error == ErrorCode::NONE).then_some(reply.base_offset)
}

/// The value of a key in `meta.properties`.
fn meta(dir: &Path, key: &str) -> String {
    let text = std::fs::read_to_string(dir.join("meta.properties")).expect("the file");
    let value = text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
    value.unwrap_or_else(|| panic!("{key} is missing in {text}")).to_owned()
}

/// A recursive copy of a directory, like `cp -r`.
fn copy(dir: &Path) -> TempDir {
    fn copy_into(from: &Path, to: &Path) {
        for entry in std::fs::read_dir(from).expect("a directory") {
            let entry = entry.expect("an entry");
            let (source, target) = (entry.path(), to.join(entry.file_name()));
            if source.is_dir() {
                std::fs::create_dir(&target).expect("a directory");
                copy_into(&source, &target);
            } else {
                std::fs::copy(&source, &target).expect("a copy");
            }
        }
    }
    let copied = new_temp_dir();
    copy_into(dir, copied.path());
    copied
}

async fn stop_all(servers: Vec<Running>) -> Vec<TempDir> {
    let mut dirs = Vec::new();
    for server in servers {
        dirs.push(server.stop().await);
    }
    dirs
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_server_becomes_one_of_three_with_its_znodes() {
    let alone = start(|_| {}).await;
    create(&alone, "/kept").await;
    create_topic(&alone).await;
    until(|| async { produce(&alone).await == Some(1) }).await;
    let dir = alone.stop().await;
    let cluster = meta(dir.path(), "cluster.id");
    let dirs = vec![dir, new_temp_dir(), new_temp_dir()];
    let servers = serve_all(open_ensemble_in(dirs, |_| {}).await).await;
    all_show(&servers, "/kept").await;
    for (id, server) in (1..).zip(&servers) {
        let dir = server.dir.path();
        assert_eq!((meta(dir, "node.id"), meta(dir, "cluster.id")), (id.to_string(), cluster.clone()));
    }
    assert_eq!(produce(&servers[0]).await, Some(2), "its partitions continue under the new node ID");
    assert!(
        !std::fs::read_to_string(servers[0].dir.path().join("meta.properties"))
            .expect("the file")
            .contains("former")
    );
    // From now on a majority is enough.
    let mut dirs = stop_all(servers).await;
    dirs.truncate(2);
    let mut opened = open_ensemble_in(vec![dirs.remove(0), dirs.remove(0), new_temp_dir()], |_| {}).await;
    drop(opened.pop());
    let servers = serve_all(opened).await;
    all_show(&servers, "/kept").await;
    stop_all(servers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_of_one_server_is_restored_on_all() {
    let servers = serve_all(open_ensemble(3, |_| {}).await).await;
    create(&servers[0], "/kept").await;
    all_show(&servers, "/kept").await;
    let backup = stop_all(servers).await.remove(1);
    let cluster = meta(backup.path(), "cluster.id");
    let copies = (0..3).map(|_| copy(backup.path())).collect();
    let opened = open_ensemble_in(copies, |_| {}).await;
    assert_eq!(meta(opened[0].dir.path(), "node.id"), "2", "nothing changes before the cluster is found");
    let servers = serve_all(opened).await;
    all_show(&servers, "/kept").await;
    let mut leaders = 0;
    for (id, server) in (1..).zip(&servers) {
        let dir = server.dir.path();
        assert_eq!((meta(dir, "node.id"), meta(dir, "cluster.id")), (id.to_string(), cluster.clone()));
        leaders += usize::from(send_raw(server.zookeeper(), "srvr").await.contains("Mode: leader"));
        create(server, &format!("/from-{id}")).await;
    }
    assert_eq!(leaders, 1, "three copies make one ensemble");
    for id in 1..=3 {
        all_show(&servers, &format!("/from-{id}")).await;
    }
    stop_all(servers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_starts_on_a_separate_host() {
    for is_broker in [false, true] {
        let servers = serve_all(open_ensemble(3, |settings| settings.is_broker = is_broker).await).await;
        create(&servers[0], "/kept").await;
        all_show(&servers, "/kept").await;
        let backup = stop_all(servers).await.remove(2);
        let alone = start_in(backup, 9, |settings| settings.is_broker = is_broker).await;
        all_show(std::slice::from_ref(&alone), "/kept").await;
        assert_eq!(meta(alone.dir.path(), "node.id"), "9");
        alone.stop().await;
    }
}

/// Its registration under the former ID outlives it for a while.
#[tokio::test(flavor = "multi_thread")]
async fn a_killed_broker_restarts_under_another_id_with_its_partitions() {
    let quickly = |settings: &mut node::Settings| {
        settings.ensemble.tick_ms = 200;
        settings.ensemble.session_timeout_min_ms = 400;
        settings.broker.zookeeper.session_timeout_ms = 1_000;
    };
    let Running { node, dir } = {
        let server = start(quickly).await;
        create_topic(&server).await;
        until(|| async { produce(&server).await == Some(1) }).await;
        server
    };
    drop(node.close_abruptly());
    let dir = copy(dir.path());
    let server = start_in(dir, 5, quickly).await;
    until(|| async { produce(&server).await == Some(2) }).await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_id_and_a_leader_epoch_from_another_cluster_are_no_evidence_of_a_revert() {
    let server = start(|_| {}).await;
    create_topic(&server).await;
    let id = server.node.ensemble().world().clock.wall_ms() * 1_000;
    let foreign = || BatchBuilder::new(0).producer(id, 0, 0).leader_epoch(1_000);
    until(|| async { produce_with(&server, foreign()).await.is_some() }).await;
    let server = start_in(server.stop().await, 0, |_| {}).await;
    until(|| async { produce(&server).await.is_some() }).await;
    assert_eq!(server.node.ensemble().world().problems.list(), []);
    assert!(server.node.controller().expect("a broker").producer_id_block().await.expect("IDs").start > id);
}
