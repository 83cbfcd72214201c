//! Records which partitions have had a directory on this node, to distinguish a lost directory from one that
//! never existed.
//!
//! The file `.zoolog_partitions` in each log directory holds a zxid: every partition that was created up to
//! it and assigned to this node has had a directory. An older replica that is in the ISR but has no directory
//! has lost its records, for example because a volume is not mounted.
//!
//! Invariant: the zxid is written after the directory entries are durable, and never covers a partition whose
//! directory could not be created. The file is not fsynced: a power loss leaves an older zxid, which is safe.
//! Tested in `crates/broker/src/tests/lost.rs`.
use base::{Mutex, OpenMode, World};
use log::{Checkpoint, LogDir, TopicPartition};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const FILE: &str = ".zoolog_partitions";
/// The maximum size of a valid file: a number and a newline.
const BYTES_MAX: u64 = 32;

/// Tracks which partition directories have been created.
pub(super) struct CreatedDirectories {
    world: World,
    files: Vec<PathBuf>,
    /// The directories of partitions created up to this transaction have existed.
    up_to: Mutex<i64>,
    /// Partitions that had a directory under a version that did not write the file.
    listed: BTreeSet<TopicPartition>,
}

impl CreatedDirectories {
    /// Reads what an earlier process recorded. `listed` are the partitions in the checkpoints.
    pub(super) fn read(
        world: World,
        dirs: &[Arc<LogDir>],
        listed: BTreeSet<TopicPartition>,
    ) -> CreatedDirectories {
        let files: Vec<PathBuf> = dirs.iter().map(|dir| dir.path().join(FILE)).collect();
        let known = files.iter().filter_map(|file| number(&world, file)).max();
        // Every log directory that was ever used has this checkpoint. One without it is new, and the directory that it replaced
        // may have contained anything.
        let is_new =
            |dir: &Arc<LogDir>| !world.disk.exists(&dir.path().join(Checkpoint::RecoveryPoint.file_name()));
        let unknown = if dirs.iter().any(is_new) { i64::MAX } else { -1 };
        let listed = if known.is_some() { BTreeSet::new() } else { listed };
        CreatedDirectories { files, up_to: Mutex::new(known.unwrap_or(unknown)), listed, world }
    }

    /// Whether a partition that this transaction created, before this process started, had a directory.
    pub(super) fn had_log_dir(&self, partition: &TopicPartition, created_zxid: i64) -> bool {
        created_zxid >= 0 && (created_zxid <= *self.up_to.lock() || self.listed.contains(partition))
    }

    /// Records that the directories of all partitions up to this transaction have been created.
    pub(super) fn note(&self, up_to: i64) {
        let mut known = self.up_to.lock();
        if *known != i64::MAX && *known >= up_to {
            return;
        }
        *known = up_to;
        let text = format!("{up_to:020}\n");
        for path in &self.files {
            let file = self.world.disk.open(path, OpenMode::ReadWrite);
            if let Err(error) = file.and_then(|file| file.write_all_at(text.as_bytes(), 0)) {
                tracing::warn!(path = %path.display(), %error, "cannot record which partition directories exist");
            }
        }
    }
}

fn number(world: &World, path: &Path) -> Option<i64> {
    let content = world.disk.read_file(path, BYTES_MAX).ok()?;
    std::str::from_utf8(&content).ok()?.trim().parse().ok()
}
