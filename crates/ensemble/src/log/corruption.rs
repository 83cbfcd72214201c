//! Decides whether a node may start after its znode log has lost fsynced data, and builds the error message
//! if not.
//!
//! Invariant: this changes no file. A node that holds the only replica refuses to start, so that the files
//! can still be repaired. An operator accepts the loss by creating a file that contains the offset.
//! Tested in `crates/ensemble/tests/suite/damage.rs`.
use crate::log::control;
use crate::log::snapshot::SnapshotFile;
use base::Disk;
use log::{Examined, LogError};
use quorum::VoterSet;
use std::io;
use std::path::{Path, PathBuf};

/// The name prefix of the file with which an operator accepts data loss. It is followed by the first lost offset.
const ACCEPTANCE: &str = "accept-loss-at-";

/// Decides whether this node is the only voter, given the newest voter set in a log (`None` if the log has none).
pub(crate) type IsOnlyVoter<'a> = &'a dyn Fn(Option<&VoterSet>) -> bool;

/// Evidence about a log that is stored outside its segments.
pub(crate) struct Known<'a> {
    pub(crate) disk: &'a dyn Disk,
    /// The log directory.
    pub(crate) dir: &'a Path,
    /// The newest intact snapshot.
    pub(crate) snapshot: Option<&'a SnapshotFile>,
    /// Everything below this offset is known to have been flushed.
    pub(crate) flushed: i64,
    /// Whether an earlier startup truncated entries that have not been fetched again.
    pub(crate) was_damaged: bool,
    /// Whether that snapshot came from another node and was about to replace the log, which therefore need not reach its end.
    pub(crate) was_installing: bool,
}

/// How a node recovers its log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RecoveryAction {
    /// Nothing is lost.
    Whole,
    /// The lost entries can be fetched from other nodes.
    Fetch,
    /// The entries are permanently lost, and the operator has accepted the loss by creating this file.
    Accepted(PathBuf),
}

/// Decides how to recover a log, before any file is modified. An error means that the node must not start.
pub(crate) fn assess(
    examined: &Examined,
    known: &Known<'_>,
    is_only_voter: IsOnlyVoter<'_>,
) -> io::Result<RecoveryAction> {
    let end = examined.end_offset();
    let covered = known.snapshot.map_or(0, |snapshot| snapshot.end.offset);
    let intact_end = if known.was_installing { end.max(covered) } else { end };
    if intact_end >= known.flushed && !known.was_damaged {
        return Ok(RecoveryAction::Whole);
    }
    let mut before = known.snapshot.and_then(|snapshot| snapshot.voters.clone());
    let read = |error: LogError| io::Error::other(error);
    examined.read_before(covered, |batch| newest(&mut before, batch)).map_err(read)?;
    let mut last = before.clone();
    let behind = examined.read_after_damage(|batch| newest(&mut last, batch)).map_err(read)?;
    let has_one_voter = |set: &Option<(i64, VoterSet)>| is_only_voter(set.as_ref().map(|(_, set)| set));
    // After truncation the quorum uses the voter set before the corruption, but the one after it is the actual membership.
    if !has_one_voter(&before) && !has_one_voter(&last) {
        return Ok(RecoveryAction::Fetch);
    }
    let is_lost = known.flushed > end.max(covered) || (end < covered && behind.next_offset > covered);
    if !is_lost && !known.was_damaged {
        return Ok(RecoveryAction::Whole);
    }
    let acceptance = known.dir.join(format!("{ACCEPTANCE}{end}"));
    if known.disk.exists(&acceptance) {
        return Ok(RecoveryAction::Accepted(acceptance));
    }
    let what = match examined.damage() {
        Some(damage) => damage.to_string(),
        None if is_lost => format!(
            "the log ends at offset {end}, but was flushed up to {} according to its snapshots and .zoolog_flushed",
            known.flushed
        ),
        None => format!("a previous start truncated the log to offset {end}"),
    };
    let rest = match behind.batches {
        0 => "no intact transaction follows".to_owned(),
        count => format!("{count} intact transactions follow, up to offset {}", behind.next_offset),
    };
    let message = format!(
        "__znodes lost entries that were flushed, and this node is the only voter, so no other node has \
         them: {what}; {rest}. Nothing was changed. Repair the file, or restore the directory from a \
         backup. To accept the loss of offset {end} and later, create the empty file {} and restart; \
         the truncated data is kept in files with the suffix .damaged",
        acceptance.display()
    );
    Err(io::Error::new(io::ErrorKind::InvalidData, message))
}

fn newest(found: &mut Option<(i64, VoterSet)>, batch: &log::Batch) {
    if batch.header().is_control()
        && let Some(voters) = control::voters(batch)
    {
        *found = Some(voters);
    }
}
