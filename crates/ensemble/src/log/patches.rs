//! Patches: control batches that continue a converted snapshot, one for each later transaction of Apache ZooKeeper.
//!
//! `serve --prepare` writes them, so that the pause of a migration includes no snapshot. The quorum replicates and truncates them like
//! other entries. After the first election, each node compacts them into the snapshot that a conversion of the stopped server gives.
//!
//! Invariants: patches precede all other entries, in segments of their own. All nodes encode a transaction to the same bytes. Only the
//! quorum reads a log that has patches: consumers would skip them, and no ACL filter applies to them. Tested in `compat/moving`.
use crate::log::records::{HeaderText, append_node, append_session, decode_snapshot_record};
use crate::log::{SnapshotFile, ZnodeLog};
use bytes::Bytes;
use log::builder::BuildError;
use log::{Batch, BatchBuilder, LogError, Scratch};
use quorum::LogOffset;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tree::{Edit, Image, NodeView, SessionId, SessionImage, Zxid};

/// The key of the control record: version 0 and type 10001, because [`Batch::jump`] has 10000.
/// Its value is a batch with one record per edit.
const KEY: [u8; 4] = 10_001_i32.to_be_bytes();
/// Why a log with patches cannot be read.
pub(crate) const NOT_COMPACTED: &str =
    "the node is still completing its migration from Apache ZooKeeper; retry later";

/// Encodes the patch at an offset.
pub(crate) fn encode(at: LogOffset, time_ms: i64, edits: &[Edit]) -> Result<Batch, BuildError> {
    let (mut inner, mut headers) = (BatchBuilder::new(0), HeaderText::default());
    for (last_offset, edit) in (0..).zip(edits) {
        match edit {
            Edit::Put(Image::Node(node)) => {
                append_node(&mut inner, &mut headers, &NodeView { last_offset, ..node.view() })
            }
            Edit::Put(Image::Session(session)) => {
                append_session(&mut inner, &mut headers, &SessionImage { last_offset, ..*session }, time_ms)
            }
            Edit::Children { path, cversion, pzxid } => {
                let value = [&cversion.to_be_bytes()[..], &pzxid.0.to_be_bytes()].concat();
                inner.append(time_ms, Some(path.as_bytes()), Some(&value), &[])
            }
            Edit::Delete(path) => inner.append(time_ms, Some(path.as_bytes()), None, &[]),
            Edit::CloseSession(id) => inner.append(time_ms, None, Some(&id.0.to_be_bytes()), &[]),
        }?;
    }
    let inner = (!edits.is_empty()).then(|| inner.build()).transpose()?;
    let value = inner.map(|batch| [&batch.head()[..], &batch.body()[..]].concat()).unwrap_or_default();
    let mut outer = BatchBuilder::new(at.offset).leader_epoch(at.epoch).control();
    outer.append(time_ms, Some(&KEY), Some(&value), &[])?;
    outer.build()
}

pub(super) fn is_patch(batch: &Batch) -> bool {
    let has_key = || Some(batch.records(&mut Scratch::new()).ok()?.next()?.ok()?.key? == KEY);
    batch.header().is_control() && has_key() == Some(true)
}

/// The edits of a patch; `None` if it is corrupt.
pub(super) fn decode(batch: &Batch) -> Option<Vec<Edit>> {
    let (mut scratch, mut edits) = (Scratch::new(), Vec::new());
    let value = Bytes::copy_from_slice(batch.records(&mut scratch).ok()?.next()?.ok()?.value?);
    if value.is_empty() {
        return Some(edits);
    }
    let inner = Batch::parse_one(&value).ok()?;
    for record in inner.records(&mut scratch).ok()? {
        let record = record.ok()?;
        edits.push(match (record.key.map(str::from_utf8).transpose().ok()?, record.value) {
            _ if record.header(b"op").is_some() => Edit::Put(decode_snapshot_record(&record, None).ok()?),
            (Some(path), Some(value)) => {
                let (cversion, pzxid) = value.split_first_chunk()?;
                let pzxid = Zxid(i64::from_be_bytes(pzxid.try_into().ok()?));
                Edit::Children { path: path.into(), cversion: i32::from_be_bytes(*cversion), pzxid }
            }
            (Some(path), None) => Edit::Delete(path.into()),
            (None, value) => Edit::CloseSession(SessionId(i64::from_be_bytes(value?.try_into().ok()?))),
        });
    }
    Some(edits)
}

impl ZnodeLog {
    /// The offset after the last patch, until the patches are compacted.
    pub(crate) fn patches_end(&self) -> Option<i64> {
        Some(self.patches_end.load(Ordering::Acquire)).filter(|end| *end > 0)
    }

    /// Fails while the log has patches.
    pub(crate) fn require_no_patches(&self) -> io::Result<()> {
        self.patches_end().map_or(Ok(()), |_| Err(io::Error::other(NOT_COMPACTED)))
    }

    /// Finds the patches among the control batches of a log that was just opened, and returns the other offsets.
    pub(super) fn find_patches<'a>(&self, control_offsets: &'a [i64]) -> &'a [i64] {
        let count =
            control_offsets.partition_point(|offset| self.batch_at(*offset).as_ref().is_some_and(is_patch));
        let (patches, others) = control_offsets.split_at(count);
        self.patches_end.store(patches.last().map_or(0, |last| last + 1), Ordering::Release);
        others
    }

    /// Appends batches that may be patches, or the first entries after them.
    pub(super) fn append_with_patches(&self, batches: &[Batch]) -> Result<(), LogError> {
        let (patches, others) = batches.split_at(batches.iter().take_while(|it| is_patch(it)).count());
        if let Some(last) = patches.last() {
            self.patches_end.store(last.header().next_offset(), Ordering::Release);
            self.append(patches)?;
        }
        if others.is_empty() {
            return Ok(());
        }
        if self.patches_end().is_some_and(|end| end == self.end()) {
            self.roll()?;
        }
        self.append(others)
    }

    /// Deletes the patches and the snapshot before them. `compacted` replaces them, unless the log already has such a snapshot.
    pub(crate) fn delete_patches(&self, end: i64, compacted: Option<SnapshotFile>) -> io::Result<()> {
        self.snapshots.write().extend(compacted.map(Arc::new));
        self.log.delete_records_before(end).map_err(io::Error::other)?;
        let replaced: Vec<_> = self.snapshots.write().extract_if(.., |it| it.end.offset < end).collect();
        self.patches_end.store(0, Ordering::Release);
        self.remove_deleted_files().map_err(io::Error::other)?;
        replaced.iter().try_for_each(|snapshot| self.world.disk.remove_file(&snapshot.path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{SystemDisk, World};
    use quorum::ControlRecord;

    #[test]
    fn patches_stay_hidden_after_a_truncation_and_a_restart() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join(crate::log::DIR);
        std::fs::create_dir(&dir).unwrap();
        let head = crate::Head { end: 10, epoch: 2, time_ms: 0, timeline: None };
        head.write(&SystemDisk, &dir, std::iter::empty()).unwrap();
        let open = || ZnodeLog::open(World::system(), parent.path(), 1 << 20, 100, &|_| false, None).unwrap();
        let patch =
            |offset| encode(LogOffset::new(offset, 2), 0, &[Edit::Delete("/private".into())]).unwrap();
        let log = open();
        log.append_fetched((10..14).map(patch).collect()).unwrap();
        log.truncate_to(12).unwrap();
        let elected = ControlRecord::LeaderChange { leader_id: 1, voters: vec![1], granting_voters: vec![1] };
        log.append_control(3, vec![elected]).unwrap();
        assert_eq!((log.patches_end(), log.log.segment_offsets()), (Some(12), vec![10, 12]));
        log.close().unwrap();
        drop(log);
        let log = open();
        let is_readable = |offset| !log.read(offset, 13, 1 << 20, true).unwrap().is_empty();
        assert_eq!([0, 11, 12].map(is_readable), [false, false, true]);
    }
}
