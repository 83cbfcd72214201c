//! Disk failures and corrupt files: the node stops with an error and never serves less than it acknowledged.
use base::test_disk::{Call, Faults, Operation, TestDisk};
use base::{OpenMode, World};
use ensemble::{Coordinator, CoordinatorError, EmbeddedClient, EnsembleConfig, RunningEnsemble, Write};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use tree::CreateMode;

/// The real disk, with switches that fail every flush or simulate a full disk for snapshots.
#[derive(Clone, Default)]
struct FailingDisk {
    fail_sync: Arc<AtomicBool>,
    no_snapshots: bool,
    /// Whether the process has no file descriptors left.
    no_files: Arc<AtomicBool>,
    /// The number of snapshot writes and file opens that were failed.
    refused: Arc<AtomicUsize>,
}

impl Faults for FailingDisk {
    fn intercept(&self, call: Call<'_>) -> io::Result<()> {
        let is_snapshot = call.path.extension().is_some_and(|ending| ending == "part");
        match call.operation {
            Operation::Write { offset: 1.., is_vectored: true, .. } if self.no_snapshots && is_snapshot => {
                self.refused.fetch_add(1, Ordering::SeqCst);
                Err(io::ErrorKind::StorageFull.into())
            }
            Operation::SyncData if self.fail_sync.load(Ordering::SeqCst) => {
                Err(io::Error::other("planted: the flush failed"))
            }
            Operation::Open(mode) if mode != OpenMode::Read && self.no_files.load(Ordering::SeqCst) => {
                self.refused.fetch_add(1, Ordering::SeqCst);
                Err(io::Error::other("planted: too many open files"))
            }
            _ => call.perform(),
        }
    }
}

fn config(dir: &Path) -> EnsembleConfig {
    let mut config = EnsembleConfig::new(dir.to_owned(), 1, uuid::Uuid::from_u128(7));
    config.snapshot_every = 40;
    config
}

fn create(path: &str) -> Write {
    Write::Create { path: path.to_owned(), data: None, mode: CreateMode::Persistent, acl: None }
}

/// A serving node and a client.
async fn serving(config: &EnsembleConfig) -> (RunningEnsemble, EmbeddedClient) {
    let node = RunningEnsemble::start(World::system(), config.clone(), None).unwrap();
    node.ensemble().serving().await.unwrap();
    let client = EmbeddedClient::connect(node.ensemble(), 10_000).await.unwrap();
    (node, client)
}

/// A serving node with this many znodes, `/n0`, `/n1` and so on.
async fn filled(config: &EnsembleConfig, znodes: usize) -> RunningEnsemble {
    let (node, client) = serving(config).await;
    for i in 0..znodes {
        client.multi(vec![create(&format!("/n{i}"))]).await.unwrap();
    }
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_flush_stops_the_node_and_acknowledges_nothing_more() {
    let dir = tempfile::tempdir().unwrap();
    let fail_sync = Arc::new(AtomicBool::new(false));
    let disk = Arc::new(FailingDisk { fail_sync: fail_sync.clone(), ..FailingDisk::default() });
    let world = World { disk: Arc::new(TestDisk(disk)), ..World::system() };
    let node = RunningEnsemble::start(world, config(dir.path()), None).unwrap();
    node.ensemble().serving().await.unwrap();
    let client = EmbeddedClient::connect(node.ensemble(), 10_000).await.unwrap();
    client.multi(vec![create("/kept")]).await.unwrap();
    fail_sync.store(true, Ordering::SeqCst);
    let lost = client.multi(vec![create("/lost")]).await;
    assert_eq!(lost, Err(CoordinatorError::ConnectionLost));
    let reason = node.ensemble().failure().borrow().clone().expect("the node reports why it stops");
    assert!(reason.contains("planted"), "{reason}");
    fail_sync.store(false, Ordering::SeqCst);
    let still = client.multi(vec![create("/after")]).await;
    assert_eq!(still, Err(CoordinatorError::ConnectionLost), "a flush is never tried again");
    node.stop().await.unwrap();
    let (node, client) = serving(&config(dir.path())).await;
    assert!(client.get("/kept").await.unwrap().is_some());
    assert!(client.get("/after").await.unwrap().is_none());
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_runs_out_of_space_frees_what_it_wrote() {
    let dir = tempfile::tempdir().unwrap();
    let disk = FailingDisk { no_snapshots: true, ..FailingDisk::default() };
    let world = World { disk: Arc::new(TestDisk(Arc::new(disk.clone()))), ..World::system() };
    let node = RunningEnsemble::start(world, config(dir.path()), None).unwrap();
    node.ensemble().serving().await.unwrap();
    let client = EmbeddedClient::connect(node.ensemble(), 10_000).await.unwrap();
    let unfinished = || {
        let directory = std::fs::read_dir(dir.path().join("__znodes-0")).unwrap();
        directory
            .filter(|entry| entry.as_ref().unwrap().path().extension().is_some_and(|it| it == "part"))
            .count()
    };
    let mut created = 0;
    while disk.refused.load(Ordering::SeqCst) == 0 || unfinished() > 0 {
        client.multi(vec![create(&format!("/n{created}"))]).await.expect("writes continue");
        created += 1;
        assert!(created < 100_000, "the unfinished snapshot stays");
    }
    node.stop().await.unwrap();
}

/// The snapshots of a node that is down, oldest first.
fn snapshots(dir: &Path) -> Vec<PathBuf> {
    let directory = std::fs::read_dir(dir.join("__znodes-0")).unwrap().map(|entry| entry.unwrap().path());
    let mut found: Vec<_> =
        directory.filter(|path| path.extension().is_some_and(|ending| ending == "checkpoint")).collect();
    found.sort();
    found
}

/// Flips a bit in the middle of a file.
fn flip(path: &Path) {
    let mut content = std::fs::read(path).unwrap();
    let middle = content.len() / 2;
    content[middle] ^= 1;
    std::fs::write(path, content).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_snapshot_is_set_aside_and_its_state_is_rebuilt_from_the_log() {
    let dir = tempfile::tempdir().unwrap();
    for damaged in [1, usize::MAX] {
        let node = filled(&config(dir.path()), 150).await;
        node.abandon().await;
        let found = snapshots(dir.path());
        assert!(found.len() > 1, "{found:?}");
        let damaged: Vec<_> = found.iter().rev().take(damaged).collect();
        damaged.iter().for_each(|path| flip(path));
        let (node, client) = serving(&config(dir.path())).await;
        for i in 0..150 {
            assert!(client.get(&format!("/n{i}")).await.unwrap().is_some(), "/n{i}");
        }
        for path in damaged {
            assert!(!path.exists() && path.with_extension("checkpoint.damaged").exists(), "{path:?}");
        }
        for i in 0..150 {
            client.multi(vec![Write::Delete { path: format!("/n{i}"), version: -1 }]).await.unwrap();
        }
        node.stop().await.unwrap();
    }
}

/// The state would be wrong without the log prefix that only the snapshots contain.
#[tokio::test(flavor = "multi_thread")]
async fn a_log_without_its_prefix_is_rejected_if_no_snapshot_is_intact() {
    let dir = tempfile::tempdir().unwrap();
    let config = EnsembleConfig { segment_bytes: 4 << 10, ..config(dir.path()) };
    let node = filled(&config, 300).await;
    node.stop().await.unwrap();
    snapshots(dir.path()).iter().for_each(|path| flip(path));
    for _ in 0..2 {
        let refused = RunningEnsemble::start(World::system(), config.clone(), None).err();
        let text = refused.expect("it does not start").to_string();
        assert!(text.contains("__znodes starts at offset") && text.contains("are missing"), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_torn_tail_is_truncated_and_the_rest_is_kept() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = config(dir.path());
    config.snapshot_every = u64::MAX >> 1;
    let node = filled(&config, 50).await;
    node.abandon().await;
    let segment = dir.path().join("__znodes-0").join("00000000000000000000.log");
    let mut content = std::fs::read(&segment).unwrap();
    content.extend_from_slice(&[0, 0, 0, 0, 0, 0, 0, 99, 0, 0, 1, 0, 7, 7]);
    std::fs::write(&segment, content).unwrap();
    let (node, client) = serving(&config).await;
    for i in 0..50 {
        assert!(client.get(&format!("/n{i}")).await.unwrap().is_some(), "/n{i}");
    }
    client.multi(vec![create("/more")]).await.unwrap();
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_survives_temporarily_running_out_of_file_descriptors() {
    let dir = tempfile::tempdir().unwrap();
    let disk = FailingDisk::default();
    let world = World { disk: Arc::new(TestDisk(Arc::new(disk.clone()))), ..World::system() };
    let node = RunningEnsemble::start(world, config(dir.path()), None).unwrap();
    node.ensemble().serving().await.unwrap();
    let client = EmbeddedClient::connect(node.ensemble(), 60_000).await.unwrap();
    disk.no_files.store(true, Ordering::SeqCst);
    client.multi(vec![create("/n")]).await.unwrap();
    while disk.refused.load(Ordering::SeqCst) == 0 {
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    client.multi(vec![create("/still")]).await.expect("the node keeps serving");
    disk.no_files.store(false, Ordering::SeqCst);
    node.stop().await.unwrap();
}
