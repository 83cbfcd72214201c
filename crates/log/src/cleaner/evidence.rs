//! Whether a log has been compacted. `cleanup.policy` does not show that, because it can change.
//!
//! Invariant: the evidence is stored before a record is removed. The cleaner raises the extent before it replaces a segment, and a
//! replica creates the gaps file before it appends what another log's cleaner has left.
//! Tested in `crates/log/tests/suite/compaction.rs`.
use crate::partition_log::Log;
use std::sync::atomic::Ordering;

impl Log {
    /// Whether compaction may have removed records, in this log or in the one from which they were copied.
    pub(crate) fn may_be_compacted(&self) -> bool {
        let config = self.config();
        let has_evidence = self.integrity.has_gaps_file.load(Ordering::Acquire)
            || self.integrity.gaps_end.load(Ordering::Acquire) > self.log_start_offset();
        // The gaps of a tiered log are lost objects.
        config.cleanup.compact || (has_evidence && config.local_retention.is_none())
    }
}
