//! Disk failures and corrupt files: the node stops with an error and never serves less than it acknowledged.
use base::disk::Entry;
use base::{Disk, File, OpenMode, World};
use ensemble::{Coordinator, CoordinatorError, EmbeddedClient, EnsembleConfig, RunningEnsemble, Write};
use std::io::{self, IoSlice};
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

struct FailingFile {
    file: Arc<dyn File>,
    disk: FailingDisk,
    is_snapshot: bool,
}

impl File for FailingFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }
    fn write_all_at(&self, buffer: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(buffer, offset)
    }
    fn write_all_vectored_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        if self.disk.no_snapshots && self.is_snapshot && offset > 0 {
            self.disk.refused.fetch_add(1, Ordering::SeqCst);
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.file.write_all_vectored_at(slices, offset)
    }
    fn sync_data(&self) -> io::Result<()> {
        if self.disk.fail_sync.load(Ordering::SeqCst) {
            return Err(io::Error::other("planted: the flush failed"));
        }
        self.file.sync_data()
    }
    fn set_len(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }
    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }
}

impl Disk for FailingDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if mode != OpenMode::Read && self.no_files.load(Ordering::SeqCst) {
            self.refused.fetch_add(1, Ordering::SeqCst);
            return Err(io::Error::other("planted: too many open files"));
        }
        let file = base::SystemDisk.open(path, mode)?;
        let is_snapshot = path.extension().is_some_and(|ending| ending == "part");
        Ok(Arc::new(FailingFile { file, disk: self.clone(), is_snapshot }))
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        base::SystemDisk.create_dir_all(path)
    }
    fn read_dir(&self, path: &Path) -> io::Result<Vec<Entry>> {
        base::SystemDisk.read_dir(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        base::SystemDisk.rename(from, to)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        base::SystemDisk.remove_file(path)
    }
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        base::SystemDisk.remove_dir_all(path)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        base::SystemDisk.sync_dir(path)
    }
    fn exists(&self, path: &Path) -> bool {
        base::SystemDisk.exists(path)
    }
    fn modified_ms(&self, path: &Path) -> io::Result<i64> {
        base::SystemDisk.modified_ms(path)
    }
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        base::SystemDisk.lock(path)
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
    let world = World { disk, ..World::system() };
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
    let world = World { disk: Arc::new(disk.clone()), ..World::system() };
    let node = RunningEnsemble::start(world, config(dir.path()), None).unwrap();
    node.ensemble().serving().await.unwrap();
    let client = EmbeddedClient::connect(node.ensemble(), 10_000).await.unwrap();
    let unfinished = || {
        let folder = std::fs::read_dir(dir.path().join("__znodes-0")).unwrap();
        folder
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
    let folder = std::fs::read_dir(dir.join("__znodes-0")).unwrap().map(|entry| entry.unwrap().path());
    let mut found: Vec<_> =
        folder.filter(|path| path.extension().is_some_and(|ending| ending == "checkpoint")).collect();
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
    let world = World { disk: Arc::new(disk.clone()), ..World::system() };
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
