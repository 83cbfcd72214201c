//! Snapshot files that become unusable while their node runs.
use crate::network::{Cluster, eventually};
use base::World;
use ensemble::{Coordinator, EmbeddedClient, Ensemble, EnsembleConfig, RunningEnsemble, TreeStream, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use tree::CreateMode;

fn snapshots(log_dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(log_dir).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|it| it == "checkpoint")).collect()
}

fn flip_last_bit(path: &Path) {
    let content = std::fs::read(path).unwrap();
    let (file, at) = (std::fs::File::options().write(true).open(path).unwrap(), content.len() - 1);
    file.write_all_at(&[content[at] ^ 1], at as u64).unwrap();
}

fn truncate(path: &Path) {
    std::fs::write(path, b"").unwrap();
}

fn remove(path: &Path) {
    std::fs::remove_file(path).unwrap();
}

async fn create(client: &EmbeddedClient, n: usize) {
    let (path, data) = (format!("/n{n}"), Some(vec![b'x'; 1_000].into()));
    client.multi(vec![Write::Create { path, data, mode: CreateMode::Persistent, acl: None }]).await.unwrap();
}

fn can_be_backed_up(node: &Ensemble) -> bool {
    let mut stream = TreeStream::new(node, None);
    std::iter::from_fn(|| stream.read(1 << 20).transpose()).all(|batches| batches.is_ok())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_node_joins_although_the_only_snapshot_of_the_leader_is_corrupt() {
    let mut cluster = Cluster::start_with(3, |config| {
        config.segment_bytes = 16 << 10;
        config.snapshots_kept = 1;
    })
    .await;
    let (leader, log_dir) = (cluster.leader_node(), cluster.log_dir(cluster.leader()));
    let client = EmbeddedClient::connect(&leader, 60_000).await.unwrap();
    for n in 0..50 {
        create(&client, n).await;
    }
    leader.write_snapshot().unwrap();
    assert!(!log_dir.join("00000000000000000000.log").exists(), "an empty node needs no snapshot");
    create(&client, 50).await;
    let corrupt = snapshots(&log_dir).pop().unwrap();
    flip_last_bit(&corrupt);
    let follower = cluster.follower_index();
    cluster.kill(follower).await;
    cluster.wipe(follower);
    cluster.restart(follower).await;
    let digest = |node: &Ensemble| node.read(|view| view.tree().digest());
    eventually(|| digest(cluster.node(follower)) == digest(&leader)).await;
    eventually(|| corrupt.with_extension("checkpoint.damaged").exists()).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_node_rewrites_a_corrupt_truncated_or_missing_snapshot() {
    let faults: [fn(&Path); 3] = [flip_last_bit, truncate, remove];
    for fault in faults {
        let dir = tempfile::tempdir().unwrap();
        let config = EnsembleConfig::new(dir.path().to_owned(), 1, uuid::Uuid::from_u128(7));
        let running = RunningEnsemble::start(World::system(), config, None).unwrap();
        let (node, log_dir) = (running.ensemble(), dir.path().join("__znodes-0"));
        node.serving().await.unwrap();
        let client = EmbeddedClient::connect(node, 60_000).await.unwrap();
        create(&client, 0).await;
        node.write_snapshot().unwrap();
        fault(&snapshots(&log_dir).pop().unwrap());
        eventually(|| can_be_backed_up(node) && snapshots(&log_dir).len() == 1).await;
        running.stop().await.unwrap();
    }
}
