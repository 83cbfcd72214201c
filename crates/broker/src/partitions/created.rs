//! Records which partitions have had a directory on this node, to distinguish a lost directory from one that
//! never existed.
//!
//! The file `.zoolog_partitions_checked` in each log directory holds a zxid and its checksum: every partition that was created up to
//! it and assigned to this node has had a directory. An older replica that is in the ISR but has no directory
//! has lost its records, for example because a volume is not mounted.
//!
//! Invariant: the zxid is written after the directory entries are durable, and never covers a partition whose
//! directory could not be created. It is fsynced before a new partition accepts records, because with an older zxid a lost directory
//! would be replaced by an empty one.
//! Tested in `crates/broker/src/tests/lost.rs` and `testing/sim/regressions/power-loss-before-reverted-znodes-list-a-deleted-topic.steps`.
use base::{File, Mutex, OpenMode, World};
use log::{Checkpoint, LogDir, TopicPartition};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const FILE: &str = ".zoolog_partitions_checked";
/// The maximum size of a valid file: a number, a checksum and a newline.
const BYTES_MAX: u64 = 32;

/// Tracks which partition directories have been created.
pub(super) struct CreatedDirectories {
    world: World,
    dirs: Vec<PathBuf>,
    /// Until this is set, the files are those of an earlier process, and one of them may be corrupt.
    is_written: AtomicBool,
    /// The directories of partitions created up to this transaction have existed.
    up_to: Mutex<i64>,
    /// The partitions in the checkpoints, if no directory has a valid file, as after a migration from Apache Kafka.
    listed: BTreeSet<TopicPartition>,
}

impl CreatedDirectories {
    /// Reads what an earlier process recorded. `listed` are the partitions in the checkpoints.
    pub(super) fn read(
        world: World,
        dirs: &[Arc<LogDir>],
        listed: BTreeSet<TopicPartition>,
    ) -> CreatedDirectories {
        let known =
            dirs.iter().filter_map(|dir| PartitionsFile { world: &world, dir: dir.path() }.read()).max();
        // Every log directory that was ever used has this checkpoint. One without it is new, and the directory that it replaced
        // may have contained anything.
        let is_new =
            |dir: &Arc<LogDir>| !world.disk.exists(&dir.path().join(Checkpoint::RecoveryPoint.file_name()));
        let unknown = if dirs.iter().any(is_new) { i64::MAX } else { -1 };
        let listed = if known.is_some() { BTreeSet::new() } else { listed };
        CreatedDirectories {
            dirs: dirs.iter().map(|dir| dir.path().to_owned()).collect(),
            is_written: AtomicBool::new(false),
            up_to: Mutex::new(known.unwrap_or(unknown)),
            listed,
            world,
        }
    }

    /// Whether a partition that this transaction created, before this process started, had a directory.
    pub(super) fn had_log_dir(&self, partition: &TopicPartition, created_zxid: i64) -> bool {
        created_zxid >= 0 && (created_zxid <= *self.up_to.lock() || self.listed.contains(partition))
    }

    /// Records that the directories of all partitions up to this transaction have been created.
    pub(super) fn note(&self, up_to: i64) {
        let mut known = self.up_to.lock();
        let is_first = !self.is_written.swap(true, Ordering::Relaxed);
        if *known == i64::MAX || *known < up_to {
            *known = up_to;
        } else if !is_first || *known < 0 {
            return;
        }
        for dir in &self.dirs {
            if let Err(error) = (PartitionsFile { world: &self.world, dir }).write(*known) {
                let path = dir.join(FILE);
                tracing::warn!(path = %path.display(), %error, "cannot record which partition directories exist");
            }
        }
    }
}

/// Overwrites a file of fixed length in a log directory. Its name is durable afterwards, but its content is not.
pub(super) fn overwrite(world: &World, dir: &Path, name: &str, text: &str) -> io::Result<Arc<dyn File>> {
    let file = world.disk.open(&dir.join(name), OpenMode::ReadWrite)?;
    if file.length()? == 0 {
        world.disk.sync_dir(dir)?;
    }
    file.write_all_at(text.as_bytes(), 0)?;
    Ok(file)
}

fn with_checksum(zxid: i64) -> String {
    format!("{zxid:020} {:08x}\n", crc_fast::crc32_iscsi(&zxid.to_be_bytes()))
}

/// The file of one log directory.
pub struct PartitionsFile<'a> {
    /// The disk.
    pub world: &'a World,
    /// The log directory.
    pub dir: &'a Path,
}

impl PartitionsFile<'_> {
    /// The zxid, if the file exists and its checksum matches.
    pub fn read(&self) -> Option<i64> {
        let text =
            String::from_utf8(self.world.disk.read_file(&self.dir.join(FILE), BYTES_MAX).ok()?).ok()?;
        let zxid: i64 = text.split_once(' ')?.0.parse().ok()?;
        (text == with_checksum(zxid)).then_some(zxid)
    }

    /// Stores a zxid durably.
    pub fn write(&self, zxid: i64) -> io::Result<()> {
        overwrite(self.world, self.dir, FILE, &with_checksum(zxid))?.sync_data()
    }
}
