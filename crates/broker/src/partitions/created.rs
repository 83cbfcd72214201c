//! Records which partitions have had a directory on this node, to distinguish a lost directory from one that
//! never existed.
//!
//! The file `.zoolog_partitions` in each log directory holds a zxid: every partition that was created up to
//! it and assigned to this node has had a directory. An older replica that is in the ISR but has no directory
//! has lost its records, for example because a volume is not mounted.
//!
//! Older versions accept only a number in that file, so a second file has the zxid with a checksum. They do not update the second
//! file, and they write the number without a plus sign, which shows that it is the newer one.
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

const FILE: &str = ".zoolog_partitions";
const CHECKED_FILE: &str = ".zoolog_partitions_checked";
/// The maximum size of a valid file: a number, a checksum and a newline.
const BYTES_MAX: u64 = 32;

/// Tracks which partition directories have been created.
pub(super) struct CreatedDirectories {
    world: World,
    dirs: Vec<PathBuf>,
    /// Whether the files are still those of an earlier process, which may be corrupt or lack the checksum.
    is_inherited: AtomicBool,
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
        let known = dirs.iter().filter_map(|dir| stored_zxid(&world, dir.path())).max();
        // Every log directory that was ever used has this checkpoint. One without it is new, and the directory that it replaced
        // may have contained anything.
        let is_new =
            |dir: &Arc<LogDir>| !world.disk.exists(&dir.path().join(Checkpoint::RecoveryPoint.file_name()));
        let unknown = if dirs.iter().any(is_new) { i64::MAX } else { -1 };
        let listed = if known.is_some() { BTreeSet::new() } else { listed };
        CreatedDirectories {
            dirs: dirs.iter().map(|dir| dir.path().to_owned()).collect(),
            is_inherited: AtomicBool::new(known.is_some()),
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
        let is_inherited = self.is_inherited.swap(false, Ordering::Relaxed);
        if *known == i64::MAX || *known < up_to {
            *known = up_to;
        } else if !is_inherited {
            return;
        }
        let contents = [(CHECKED_FILE, with_checksum(*known)), (FILE, format!("{:+020}\n", *known))];
        for dir in &self.dirs {
            for (name, text) in &contents {
                // The checked file takes precedence, unless an older version has written the other one.
                let needs_fsync = *name == CHECKED_FILE || is_inherited;
                let file = overwrite(&self.world, dir, name, text);
                if let Err(error) = file.and_then(|file| if needs_fsync { file.sync_data() } else { Ok(()) })
                {
                    let path = dir.join(name);
                    tracing::warn!(path = %path.display(), %error, "cannot record which partition directories exist");
                }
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

/// The zxid in a log directory: the one with a valid checksum, unless an older version has written one since.
fn stored_zxid(world: &World, dir: &Path) -> Option<i64> {
    let read = |name: &str| String::from_utf8(world.disk.read_file(&dir.join(name), BYTES_MAX).ok()?).ok();
    let checked = read(CHECKED_FILE).and_then(|text| {
        let zxid: i64 = text.split_once(' ')?.0.parse().ok()?;
        (text == with_checksum(zxid)).then_some(zxid)
    });
    let text = read(FILE).unwrap_or_default();
    let unchecked: Option<i64> = text.trim().parse().ok();
    if text.starts_with('0') { unchecked.or(checked) } else { checked.or(unchecked) }
}
