//! Forcing a new quorum from one node's data: a disk failure at any point leaves either the old quorum or the new one, with all
//! the data.
use base::disk::Entry;
use base::{Disk, File, OpenMode, SystemDisk, World};
use ensemble::{
    Coordinator, EmbeddedClient, EnsembleConfig, ForcedQuorum, RunningEnsemble, TimelineCause, Write,
};
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use tree::CreateMode;

/// A disk that fails after a given number of modifications. The last one is only half completed.
#[derive(Clone)]
struct DyingDisk(Arc<AtomicI64>);

struct DyingFile(Arc<dyn File>, DyingDisk);

impl DyingDisk {
    fn new() -> DyingDisk {
        DyingDisk(Arc::new(AtomicI64::new(i64::MAX)))
    }

    fn dies_after(&self, changes: i64) {
        self.0.store(changes, Ordering::SeqCst);
    }

    /// Counts one modification, and fails if none are left.
    fn change(&self) -> io::Result<()> {
        match self.0.fetch_sub(1, Ordering::SeqCst) {
            left if left > 0 => Ok(()),
            _ => Err(io::Error::other("planted: the disk is dead")),
        }
    }
}

impl File for DyingFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }
    fn write_all_at(&self, buffer: &[u8], offset: u64) -> io::Result<()> {
        let is_last = self.1.0.load(Ordering::SeqCst) == 0;
        match self.1.change() {
            Err(error) if is_last => {
                self.0.write_all_at(&buffer[..buffer.len() / 2], offset)?;
                Err(error)
            }
            alive => alive.and_then(|()| self.0.write_all_at(buffer, offset)),
        }
    }
    fn write_all_vectored_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        let all: Vec<u8> = slices.iter().flat_map(|slice| slice.iter().copied()).collect();
        self.write_all_at(&all, offset)
    }
    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }
    fn set_len(&self, length: u64) -> io::Result<()> {
        self.1.change()?;
        self.0.set_len(length)
    }
    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }
}

impl Disk for DyingDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if mode != OpenMode::Read {
            self.change()?;
        }
        Ok(Arc::new(DyingFile(SystemDisk.open(path, mode)?, self.clone())))
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        SystemDisk.create_dir_all(path)
    }
    fn read_dir(&self, path: &Path) -> io::Result<Vec<Entry>> {
        SystemDisk.read_dir(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change()?;
        SystemDisk.rename(from, to)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.change()?;
        SystemDisk.remove_file(path)
    }
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.change()?;
        SystemDisk.remove_dir_all(path)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        SystemDisk.sync_dir(path)
    }
    fn exists(&self, path: &Path) -> bool {
        SystemDisk.exists(path)
    }
    fn modified_ms(&self, path: &Path) -> io::Result<i64> {
        SystemDisk.modified_ms(path)
    }
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        SystemDisk.lock(path)
    }
}

/// The configuration of a standalone node with this ID.
fn config(dir: &Path, id: i32) -> EnsembleConfig {
    EnsembleConfig::new(dir.to_owned(), id, uuid::Uuid::from_u128(100 + id as u128))
}

/// Starts the node with this ID, which must be the only voter, runs `work` with a client, and stops the node.
async fn serving(dir: &Path, id: i32, work: impl AsyncFnOnce(&EmbeddedClient)) {
    let node = RunningEnsemble::start(World::system(), config(dir, id), None).expect("the node starts");
    node.ensemble().serving().await.expect("the node is serving requests");
    let client = EmbeddedClient::connect(node.ensemble(), 10_000).await.expect("a session opens");
    work(&client).await;
    drop(client);
    node.stop().await.expect("a clean stop");
}

fn copy(from: &Path, to: &Path) {
    let target = to.join("__znodes-0");
    std::fs::create_dir(&target).expect("a directory");
    for entry in std::fs::read_dir(from.join("__znodes-0")).expect("a directory") {
        let entry = entry.expect("an entry");
        std::fs::copy(entry.path(), target.join(entry.file_name())).expect("a copy");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_leaves_the_old_quorum_or_the_new_one() {
    let original = tempfile::tempdir().expect("a directory");
    let create =
        Write::Create { path: "/kept".to_owned(), data: None, mode: CreateMode::Persistent, acl: None };
    serving(original.path(), 1, async |client| {
        client.multi(vec![create]).await.expect("it is created");
    })
    .await;
    let mut outcomes = Vec::new();
    for changes in 0.. {
        let dir = tempfile::tempdir().expect("a directory");
        copy(original.path(), dir.path());
        let disk = DyingDisk::new();
        let world = World { disk: Arc::new(disk.clone()), ..World::system() };
        let survivor = ForcedQuorum::open(world, config(dir.path(), 2)).expect("the log is whole");
        disk.dies_after(changes);
        let is_done = survivor.found_quorum(TimelineCause::Recover).is_ok();
        let left = ForcedQuorum::open(World::system(), config(dir.path(), 2)).expect("the log is whole");
        let voters: Vec<i32> =
            left.remains().expect("it can be read").voters.iter().map(|(id, _)| *id).collect();
        drop(left);
        assert!(voters.len() == 1 && (!is_done || voters == [2]), "{voters:?} after {changes} changes");
        serving(dir.path(), voters[0], async |client| {
            assert!(client.get("/kept").await.expect("it serves").is_some(), "after {changes} changes");
        })
        .await;
        outcomes.push(voters[0]);
        if is_done {
            break;
        }
    }
    assert!(outcomes.is_sorted() && outcomes.first() == Some(&1), "{outcomes:?}");
}
