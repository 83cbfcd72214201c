//! Detects that the tree is older than a log directory, by the file `.zoolog_tree_position`.
//!
//! The file names two entries of `__znodes`: the newest one that the broker has seen, and the one that created the newest partition. If
//! the log has lost the first, znode changes are lost, which can include the reassignment of a partition to this node. If it has lost the
//! second, a directory without a partition may belong to a topic that the tree never knew. Otherwise that topic was deleted.
//!
//! Invariants: the file is replaced only after what it proves has been reported durably. It is fsynced before a new partition accepts
//! records, because a power loss can be the reason for a restore. An older, corrupt or missing file only proves less.
//! Tested in `compat/restores/test_losses.py` and `testing/sim/regressions/power-loss-before-a-revert-of-the-znodes.steps`.
use super::Partitions;
use super::created::overwrite;
use super::unknown::has_partition;
use crate::znodes::ZNODES_DIR;
use base::World;
use controller::view::{ClusterView, TopicView};
use ensemble::{Ensemble, EntryId, EntryStatus};
use log::Notice;
use std::path::Path;

const FILE: &str = ".zoolog_tree_position";
const BYTES_MAX: u64 = 256;
/// The position before the first entry.
const NO_ENTRY: EntryId = EntryId { offset: -1, epoch: None };

/// The content of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TreePosition {
    applied: EntryId,
    created: EntryId,
}

impl TreePosition {
    /// The text has a fixed length, so that a full disk can overwrite it. It is written twice, so that corruption is detected.
    fn encode(self) -> String {
        let entry = |EntryId { offset, epoch }| {
            let (epoch, id) = epoch.unwrap_or((-1, 0));
            format!("{offset:020} {epoch:011} {id:010}")
        };
        format!("{} {}\n", entry(self.applied), entry(self.created)).repeat(2)
    }

    fn decode(content: &[u8]) -> Option<TreePosition> {
        let (first, second) = content.split_at(content.len() / 2);
        let mut numbers = std::str::from_utf8(first).ok().filter(|_| first == second)?.split_whitespace();
        let mut entry = || {
            let offset = numbers.next()?.parse().ok()?;
            let (epoch, id) = (numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?);
            Some(EntryId { offset, epoch: (epoch >= 0).then_some((epoch, id)) })
        };
        Some(TreePosition { applied: entry()?, created: entry()? })
    }

    fn read(world: &World, dir: &Path) -> Option<TreePosition> {
        TreePosition::decode(&world.disk.read_file(&dir.join(FILE), BYTES_MAX).ok()?)
    }
}

impl Partitions {
    /// Reports what the tree has lost since the log directories were last used. It precedes the opening of any log.
    pub(super) fn compare_tree_position(&self, view: &ClusterView) {
        let Some(ensemble) = self.znodes.as_ref().and_then(|znodes| znodes.ensemble()) else { return };
        let (mut created, mut is_reported) = (NO_ENTRY, true);
        for directory in self.dirs.all() {
            // Apache Kafka leaves the file in place, and its metadata is converted to an unrelated log.
            let is_own = directory.had_extents() && !directory.found.lock().is_empty();
            let path = directory.dir.path();
            let Some(recorded) = TreePosition::read(&self.world, path).filter(|_| is_own) else { continue };
            let applied = ensemble.entry_status(recorded.applied);
            if applied == EntryStatus::Reverted {
                is_reported &= self.report_revert(ensemble, path, recorded.applied);
            }
            if ensemble.entry_status(recorded.created) != EntryStatus::Kept {
                is_reported &= self.set_unknown_aside(directory, view, |_| true);
                continue;
            }
            if applied != EntryStatus::Kept {
                is_reported &= self.set_unknown_aside(directory, view, |found| has_partition(view, found));
            }
            if recorded.created.offset > created.offset {
                created = recorded.created;
            }
        }
        // Without a position the files stay as they are, so the next start finds the same losses.
        *self.tree_position.lock() = is_reported.then_some(TreePosition { applied: NO_ENTRY, created });
    }

    /// Returns whether a notice exists.
    fn report_revert(&self, ensemble: &Ensemble, log_dir: &Path, seen: EntryId) -> bool {
        // A node that has set its own log aside has reported that.
        if self.peer_brokers.has_lost_znodes() {
            return true;
        }
        base::mark!("broker.tree_reverted");
        let text = format!(
            "the znodes were reverted to a state that is older than the partitions, and later znode changes are lost: {} was \
             last used at offset {} of __znodes, which the log no longer has",
            log_dir.display(),
            seen.offset
        );
        tracing::error!("{text}");
        let dir = ensemble.config().dir.join(ZNODES_DIR);
        Notice::RecordsLost.report(&self.world, &dir, &text);
        self.world.disk.exists(&Notice::RecordsLost.path(&dir))
    }

    /// Records the position if these topics have a new partition.
    pub(super) fn note_created_partitions(&self, topics: &[&TopicView]) {
        let created = topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.created_zxid).max();
        let recorded = self.tree_position.lock().map(|it| it.created.offset);
        if let Some(created) = created.filter(|created| Some(*created) > recorded) {
            self.record_tree_position(created);
        }
    }

    /// Writes the file if the tree has changed. `created_zxid` is the transaction that created a partition, or -1.
    pub(super) fn record_tree_position(&self, created_zxid: i64) {
        let mut known = self.tree_position.lock();
        let Some((znodes, before)) = self.znodes.as_ref().zip(*known) else { return };
        let Some(ensemble) = znodes.ensemble() else { return };
        let (applied, is_newer) = (znodes.high_watermark() - 1, created_zxid > before.created.offset);
        if applied == before.applied.offset && !is_newer {
            return;
        }
        let created = if is_newer { ensemble.entry_id(created_zxid) } else { before.created };
        let text = known.insert(TreePosition { applied: ensemble.entry_id(applied), created }).encode();
        let dirs = self.dirs.all().iter().map(|directory| directory.dir.path());
        let written: Vec<_> = dirs.map(|dir| (dir, overwrite(&self.world, dir, FILE, &text))).collect();
        // Applying a view takes this lock, and must not wait for the fsync of a periodic checkpoint.
        drop(known);
        for (dir, file) in written {
            if let Err(error) = file.and_then(|file| file.sync_data()) {
                // The checkpoints in the same directory report a failing disk.
                tracing::debug!(dir = %dir.display(), %error, "cannot record the position of the znodes");
                // The next checkpoint writes the file again, even if the tree has not changed.
                if let Some(position) = self.tree_position.lock().as_mut() {
                    position.applied = NO_ENTRY;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_has_a_fixed_length_and_corruption_is_detected() {
        let applied = EntryId { offset: i64::MAX, epoch: Some((i32::MAX, u32::MAX)) };
        let position = TreePosition { applied, created: NO_ENTRY };
        let text = position.encode().into_bytes();
        assert_eq!(TreePosition::decode(&text), Some(position));
        assert_eq!(text.len(), TreePosition { applied: NO_ENTRY, created: NO_ENTRY }.encode().len());
        for at in 0..text.len() {
            let mut flipped = text.clone();
            flipped[at] ^= 1;
            assert_eq!((TreePosition::decode(&flipped), TreePosition::decode(&text[..at])), (None, None));
        }
    }
}
