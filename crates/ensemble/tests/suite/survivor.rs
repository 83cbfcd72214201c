//! Forcing a new quorum from one node's data: a disk failure at any point leaves either the old quorum or the new one, with all
//! the data.
use base::test_disk::{Call, Faults, Operation, TestDisk};
use base::{OpenMode, World};
use ensemble::{
    Coordinator, EmbeddedClient, EnsembleConfig, ForcedQuorum, RunningEnsemble, TimelineCause, Write,
};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use tree::CreateMode;

/// A disk that fails after a given number of modifications. The last one is only half completed.
struct DyingDisk(AtomicI64);

impl DyingDisk {
    fn new() -> Arc<DyingDisk> {
        Arc::new(DyingDisk(AtomicI64::new(i64::MAX)))
    }

    fn dies_after(&self, changes: i64) {
        self.0.store(changes, Ordering::SeqCst);
    }
}

impl Faults for DyingDisk {
    fn intercept(&self, call: Call<'_>) -> io::Result<()> {
        use Operation::{CreateDir, Forget, Open, Read, SyncData, SyncDir};
        if matches!(call.operation, Open(OpenMode::Read) | Read | Forget(_) | CreateDir | SyncData | SyncDir)
        {
            return call.perform();
        }
        let dead = io::Error::other("planted: the disk is dead");
        match (self.0.fetch_sub(1, Ordering::SeqCst), call.operation) {
            (1.., _) => call.perform(),
            (0, Operation::Write { length, .. }) => call.tear(length / 2, dead),
            _ => Err(dead),
        }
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
        let world = World { disk: Arc::new(TestDisk(disk.clone())), ..World::system() };
        let survivor = ForcedQuorum::open(world, config(dir.path(), 2)).expect("the log is whole");
        disk.dies_after(changes);
        let is_done = survivor.force_quorum(TimelineCause::Recover, 0).is_ok();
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
