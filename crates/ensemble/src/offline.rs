//! Offline access to the znode log: creating one from an imported tree, and reading the tree from one.
//!
//! Invariants: a log created here equals that of a node that has installed a snapshot, without voters. A tree
//! read here includes every complete entry, because the last entries of a stopped node may have been
//! acknowledged without its knowledge.
//! Tested in `crates/takeover/tests/suite/zookeeper.rs`.
use crate::config::EnsembleConfig;
use crate::log::{AclHorizon, ApplyQueue, Content, EpochStart, SnapshotWriter, Summary, ZnodeLog};
use crate::start::StartError;
use crate::timeline::Timeline;
use base::{Disk, World};
use quorum::{LogOffset, VoterSet};
use std::io;
use std::path::Path;
use tree::{Applied, Tree, TreeBuilder, View, Zxid};

/// The start of a log whose tree was built offline. Nodes treat two logs with the same head as identical, and elect the highest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// The first offset that the log assigns.
    pub end: i64,
    /// The epoch of the entries before `end`; at least 1.
    pub epoch: i32,
    /// When the tree was last changed, in milliseconds since 1970.
    pub time_ms: i64,
    /// The timeline that begins with this log, if one does.
    pub timeline: Option<Timeline>,
}

impl Head {
    /// Durably writes a log with this head into an empty directory. The offsets of `records` must increase from 1 and stay below
    /// `end`.
    pub fn write<'a>(
        self,
        disk: &dyn Disk,
        dir: &Path,
        records: impl ExactSizeIterator<Item = View<'a>>,
    ) -> io::Result<()> {
        let end = LogOffset::new(self.end, self.epoch);
        let summary = Summary {
            records: records.len() as u64,
            last_zxid: Zxid(self.end - 1),
            time_ms: self.time_ms,
            voters: None,
            secrecy: AclHorizon::unknown(end),
            epochs: self.timeline.iter().map(EpochStart::from).collect(),
        };
        let mut writer = SnapshotWriter::create(disk, dir, end, &summary)?;
        for record in records {
            while !writer.add(record).map_err(io::Error::other)? {
                writer.write_batch()?;
            }
        }
        writer.finish()?;
        // Without a segment that starts at its end, a snapshot would indicate lost entries.
        disk.write_file_atomic(&dir.join(format!("{:020}.log", self.end)), b"")
    }
}

/// Encodes a patch, which continues a [`Head`] of the same epoch by one offset.
pub fn encode_patch(offset: i64, epoch: i32, time_ms: i64, edits: &[tree::Edit]) -> io::Result<log::Batch> {
    crate::log::patches::encode(LogOffset::new(offset, epoch), time_ms, edits).map_err(io::Error::other)
}

/// Loads the tree of a stopped node. The log is opened as at startup: a torn tail is truncated, and corruption is an error.
pub fn stored_tree(world: World, config: &EnsembleConfig) -> Result<Tree, StartError> {
    let (log, tree) = open_with_tree(world, config)?;
    let failed =
        |error| StartError::Log { dir: config.dir.display().to_string(), source: io::Error::other(error) };
    log.close().map_err(failed)?;
    Ok(tree)
}

/// Opens the log of a stopped node and replays all of it.
pub(crate) fn open_with_tree(world: World, config: &EnsembleConfig) -> Result<(ZnodeLog, Tree), StartError> {
    let failed = |source| StartError::Log { dir: config.dir.display().to_string(), source };
    let mut builder = TreeBuilder::new();
    let is_only_voter = |_: Option<&VoterSet>| true;
    let (segment_bytes, history) = (config.segment_bytes, config.snapshot_every);
    let log = ZnodeLog::open(world, &config.dir, segment_bytes, history, &is_only_voter, Some(&mut builder))
        .map_err(failed)?;
    let (mut tree, mut next) = match log.newest_snapshot_file() {
        Some(snapshot) => (builder.finish(snapshot.last_zxid)?, snapshot.end.offset),
        None => (Tree::new(), 0),
    };
    if let Some(end) = log.patches_end().filter(|end| *end > next) {
        replay(&log, &mut tree, next..end).map_err(StartError::Failed)?;
        tree.assign_converted_offsets();
        next = end;
    }
    replay(&log, &mut tree, next..log.end()).map_err(StartError::Failed)?;
    Ok((log, tree))
}

/// Applies a range of the log to a tree that no client uses.
pub(crate) fn replay(log: &ZnodeLog, tree: &mut Tree, range: std::ops::Range<i64>) -> Result<(), String> {
    let (mut upcoming, mut applied, mut next) = (ApplyQueue::default(), Applied::default(), range.start);
    while next < range.end {
        if upcoming.is_applied() {
            upcoming.read(log, next, range.end)?;
        }
        let logged = upcoming.at(next).ok_or_else(|| format!("__znodes has no entry at offset {next}"))?;
        applied.clear();
        let result = match &logged.content {
            Content::Entry(entry) => tree.replay(&entry.txn, &mut applied),
            Content::Patch(edits) => tree.patch(Zxid(next), edits),
            Content::Control(_) => Ok(()),
        };
        result.map_err(|mismatch| mismatch.to_string())?;
        next = logged.end;
        upcoming.advance();
    }
    Ok(())
}
