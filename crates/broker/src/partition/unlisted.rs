//! Detects uploads that the tree does not list, because it was restored to an earlier state. It does not use the bucket.
//!
//! Before uploaded records leave the disk, the replica stores how far the tree lists them. A tree that later lists less
//! has lost uploads, which `tiering/backfill.rs` recovers.
//!
//! Invariant: until the leader has searched for such uploads, their offsets are not out of range.
//! Tested in `crates/kafka/tests/it/tiering.rs`.
use super::Partition;
use controller::tiering::RemoteLog;
use log::{LogError, UploadedEnd};
use std::ops::Range;

fn listed_end(remote: &RemoteLog) -> UploadedEnd {
    UploadedEnd { generation: remote.state.generation, offset: remote.end_offset() }
}

/// The value that a replica is to store instead of `stored`, if its log starts at `local_start`.
fn end_to_store(stored: Option<UploadedEnd>, remote: &RemoteLog, local_start: i64) -> Option<UploadedEnd> {
    let listed = listed_end(remote);
    let Some(readable) = remote.state.offsets.filter(|offsets| offsets.start < offsets.end) else {
        return stored.filter(|stored| *stored > listed && local_start > listed.offset);
    };
    let stored = stored.filter(|it| it.generation == listed.generation && it.offset > readable.start);
    let is_sufficient = stored.is_some_and(|it| it.offset >= local_start.min(listed.offset));
    if readable.start < local_start && !is_sufficient { Some(listed) } else { stored }
}

impl Partition {
    /// The offsets from the tree's uploaded end to the local log, if an earlier tree had a later end.
    pub(crate) fn unlisted_offsets(&self) -> Option<Range<i64>> {
        let stored = self.log.uploaded_end()?;
        let listed = listed_end(&self.tier()?.log.load());
        let offsets = listed.offset..self.log.log_start_offset();
        (stored > listed && !offsets.is_empty()).then_some(offsets)
    }

    /// Whether there are such offsets and the tree lists no readable ones before them, so that the log start offset is unknown.
    pub(crate) fn is_start_unknown(&self) -> bool {
        self.unlisted_offsets().is_some()
            && self.tier().is_some_and(|it| it.log.load().state.offsets.is_none_or(|it| it.start == it.end))
    }

    /// Whether the stored value is missing, as in a directory of an earlier version, or is no longer needed.
    pub(crate) fn is_uploaded_end_outdated(&self, remote: &RemoteLog) -> bool {
        let stored = self.log.uploaded_end();
        end_to_store(stored, remote, self.log.log_start_offset()) != stored
    }

    /// Updates the stored value for a log that starts at `local_start`, or is about to. Blocks on the disk.
    pub(crate) fn store_uploaded_end(&self, local_start: i64) -> Result<(), LogError> {
        let Some(tier) = self.tier() else { return Ok(()) };
        let local_start = local_start.max(self.log.log_start_offset());
        let end = end_to_store(self.log.uploaded_end(), &tier.log.load(), local_start);
        self.log.set_uploaded_end(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use controller::tiering::znodes::RemoteOffsets;
    use remote::PartitionId;

    #[test]
    fn the_end_is_stored_only_while_records_are_missing_from_the_disk() {
        let at = |generation, offset| Some(UploadedEnd { generation, offset });
        for (stored, generation, listed, local_start, expected) in [
            // The disk has all records.
            (None, 0, Some((0, 20)), 0, None),
            (None, 0, None, 10, None),
            // Uploaded records leave the disk.
            (None, 0, Some((0, 20)), 10, at(0, 20)),
            (at(0, 20), 0, Some((0, 40)), 20, at(0, 20)),
            (at(0, 20), 0, Some((0, 40)), 30, at(0, 40)),
            // They are deleted, or tiering is disabled.
            (at(0, 20), 0, Some((30, 40)), 30, None),
            (at(0, 20), 0, Some((20, 20)), 20, None),
            (at(0, 20), 1, None, 20, None),
            // The tree was restored.
            (at(0, 20), 0, None, 20, at(0, 20)),
            (at(0, 20), 0, Some((5, 5)), 20, at(0, 20)),
            (at(0, 20), 0, Some((0, 10)), 20, at(0, 20)),
            (at(1, 20), 0, None, 20, at(1, 20)),
            (at(1, 20), 0, Some((0, 20)), 20, at(0, 20)),
        ] {
            let mut remote = RemoteLog::empty(PartitionId { topic_id: uuid::Uuid::nil(), index: 0 });
            remote.state.generation = generation;
            remote.state.offsets = listed.map(|(start, end)| RemoteOffsets { first: 0, start, end });
            assert_eq!(end_to_store(stored, &remote, local_start), expected, "{stored:?} {remote:?}");
        }
    }
}
