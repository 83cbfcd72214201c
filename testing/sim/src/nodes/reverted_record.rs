//! What the `rollback` scenario requires of an acknowledged record that was on a disk after a revert, or was written since.
//!
//! Invariant: the record is in its partition's log, or a copy remains and a loss is reported. The report is not required for a record
//! that no disk shows as committed, if an earlier revert had lost it or if all disks predate its acknowledgement: a node cannot
//! distinguish it from an uncommitted record of a former leader epoch. Tested in `testing/sim/tests/nodes.rs`.

/// What is known about one record.
#[derive(Clone, Copy, Debug, Default)]
pub struct RevertedRecord {
    /// The partition already lacked it before this revert.
    pub was_lost_earlier: bool,
    /// All disks returned to a time before its acknowledgement, and no timeline announced that.
    pub was_acknowledged_after_backups: bool,
    /// After the revert, a disk had it below the checkpointed high watermark.
    pub was_committed_on_disk: bool,
    /// The partition has it now that the nodes have converged.
    pub is_in_log: bool,
    /// Any file has it now, such as one that was set aside.
    pub is_on_disk: bool,
}

impl RevertedRecord {
    /// The requirement that is violated, if any. `is_reported` is whether a node reports a loss.
    pub fn violation(self, is_reported: bool) -> Option<&'static str> {
        let may_lack_evidence = self.was_lost_earlier || self.was_acknowledged_after_backups;
        let needs_report = !may_lack_evidence || self.was_committed_on_disk;
        if self.is_in_log {
            None
        } else if !self.is_on_disk {
            Some("was discarded without being set aside")
        } else if needs_report && !is_reported {
            Some("was set aside, and no node reports it")
        } else {
            None
        }
    }
}
