//! The committed znode log as a stream of batches for a backup, and the tree that such a stream contains.
//!
//! A full stream is the newest snapshot, if there is one, followed by the log. Reading it takes no new snapshot.
//!
//! Invariant: every batch is verified before it is returned, and no offset is skipped.
//! Tested in `crates/ensemble/tests/suite/link.rs`.
use crate::ensemble::Ensemble;
use crate::log::{DecodeMemory, SnapshotFile, Summary, decode_snapshot_record, decode_txn};
use crate::retained_log::{RetainedReader, invalid};
use bytes::{Bytes, BytesMut};
use log::{Batch, Scratch};
use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use tree::{AclList, Applied, Change, Image, Tree, TreeBuilder};

/// Reads the log up to what was applied when it was created.
pub struct TreeStream {
    ensemble: Ensemble,
    /// The snapshot, and the next offset in it.
    snapshot: Option<(Arc<SnapshotFile>, i64)>,
    cursor: RetainedReader,
    end: i64,
    /// Whether the log had patches, which a backup cannot contain.
    has_patches: bool,
}

impl TreeStream {
    /// The log from an offset, or a full stream.
    pub fn new(ensemble: &Ensemble, from: Option<i64>) -> TreeStream {
        let has_patches = ensemble.core.log.patches_end().is_some();
        let snapshot = ensemble.core.log.newest_snapshot_file().filter(|_| from.is_none());
        let start = snapshot.as_ref().map(|it| it.end.offset).or(from).unwrap_or(0);
        let end = ensemble.core.state.read().applied_end.max(start);
        TreeStream {
            ensemble: ensemble.clone(),
            snapshot: snapshot.map(|it| (it, 0)),
            cursor: RetainedReader::at(start),
            end,
            has_patches,
        }
    }

    /// The offset after the last batch.
    pub fn end_offset(&self) -> i64 {
        self.end
    }

    /// Up to about `max_bytes` of whole batches, which may be empty; none at the end. It blocks on the disk.
    pub fn read(&mut self, max_bytes: usize) -> io::Result<Option<Bytes>> {
        if self.has_patches {
            return Err(io::Error::other(crate::log::patches::NOT_COMPACTED));
        }
        if let Some((snapshot, offset)) = &mut self.snapshot
            && let Some(bytes) =
                self.ensemble.core.log.read_snapshot_batches(snapshot, *offset, max_bytes, true)?
        {
            for batch in Batch::iter(bytes.clone()) {
                let batch = batch.ok().filter(Batch::crc_is_valid);
                let next =
                    batch.map(|it| it.header().next_offset()).filter(|it| (*offset..=self.end).contains(it));
                *offset = next.ok_or_else(|| invalid(format!("{} is corrupt", snapshot.path.display())))?;
            }
            return Ok(Some(bytes));
        }
        self.snapshot = None;
        if self.cursor.next >= self.end {
            return Ok(None);
        }
        let mut bytes = BytesMut::new();
        self.ensemble.retained_log(&|| Ok(()))?.read_from_cursor::<io::Error>(
            &mut self.cursor,
            self.end,
            max_bytes,
            |batch| {
                bytes.extend_from_slice(batch.head());
                bytes.extend_from_slice(batch.body());
                Ok(())
            },
        )?;
        Ok(Some(bytes.freeze()))
    }

    /// The path of the first znode for which `matches` holds, among the batches that the last [`TreeStream::read`] has returned.
    /// `matches` gets the path, the data and, unless only the data changes, the ACL.
    pub fn find_znode(
        &self,
        batches: &Bytes,
        matches: impl Fn(&str, Option<&[u8]>, Option<&AclList>) -> bool,
    ) -> io::Result<Option<String>> {
        let (mut memory, mut scratch) = (DecodeMemory::default(), Scratch::new());
        for batch in Batch::iter(batches.clone()) {
            let batch = batch.map_err(invalid)?;
            if batch.header().is_control() || batch.header().record_count == 0 {
                continue;
            }
            if self.snapshot.is_some() {
                for record in batch.records(&mut scratch).map_err(invalid)? {
                    let image = decode_snapshot_record(&record.map_err(invalid)?, None).map_err(invalid)?;
                    if let Image::Node(node) = image
                        && matches(&node.path, node.data.as_deref(), Some(&node.acl))
                    {
                        return Ok(Some(node.path.to_string()));
                    }
                }
            } else if let Some(entry) = decode_txn(&batch, &mut memory).map_err(invalid)? {
                for change in entry.txn.changes.iter() {
                    let (path, data, acl) = match change {
                        Change::Create { path, data, acl, .. } | Change::SetAcl { path, data, acl, .. } => {
                            (path, data, Some(acl))
                        }
                        Change::SetData { path, data, .. } => (path, data, None),
                        _ => continue,
                    };
                    if matches(path, data.as_deref(), acl) {
                        return Ok(Some(path.to_string()));
                    }
                }
            }
        }
        Ok(None)
    }
}

/// Builds a tree from a full [`TreeStream`] and those that continue it.
#[derive(Default)]
pub struct TreeReplay {
    until_ms: Option<i64>,
    /// While the snapshot is read. The summary counts the records that are still to come.
    snapshot: Option<(TreeBuilder, Summary)>,
    /// How many of those will not come.
    omitted: u64,
    tree: Option<Tree>,
    epoch: i32,
    memory: DecodeMemory,
    applied: Applied,
}

impl TreeReplay {
    /// With `until_ms`, it stops at the first snapshot or transaction after that time.
    pub fn new(until_ms: Option<i64>) -> TreeReplay {
        TreeReplay { until_ms, ..TreeReplay::default() }
    }

    /// Announces that records were removed from the next batches.
    pub fn omit(&mut self, records: u64) {
        self.omitted = self.omitted.saturating_add(records);
    }

    /// Applies the next batch, unless it is after the time limit.
    ///
    /// # Errors
    /// The batch is invalid. The tree must then be discarded.
    pub fn apply(&mut self, batch: &Batch) -> io::Result<ControlFlow<()>> {
        self.epoch = self.epoch.max(batch.header().partition_leader_epoch);
        if let Some((mut builder, mut summary)) = self.snapshot.take() {
            for record in batch.records(&mut Scratch::new()).map_err(invalid)? {
                let image = decode_snapshot_record(&record.map_err(invalid)?, None).map_err(invalid)?;
                builder.add(&image).map_err(invalid)?;
                summary.records = summary.records.saturating_sub(1);
            }
            match summary.records.saturating_sub(self.omitted) {
                0 => self.tree = Some(builder.finish(summary.last_zxid).map_err(invalid)?),
                _ => self.snapshot = Some((builder, summary)),
            }
        } else if batch.header().record_count == 0 {
            return Ok(ControlFlow::Continue(()));
        } else if self.until_ms.is_some_and(|until_ms| batch.header().base_timestamp > until_ms) {
            return Ok(ControlFlow::Break(()));
        } else if let Some(entry) = decode_txn(batch, &mut self.memory).map_err(invalid)? {
            self.applied.clear();
            self.tree.get_or_insert_with(Tree::new).apply(&entry.txn, &mut self.applied).map_err(invalid)?;
        } else if self.tree.is_none() {
            self.snapshot = SnapshotFile::summary(batch).map(|summary| (TreeBuilder::new(), summary));
        }
        Ok(ControlFlow::Continue(()))
    }

    /// The tree; none before the snapshot or the first transaction is complete.
    pub fn tree(&self) -> Option<&Tree> {
        self.tree.as_ref()
    }

    /// The highest quorum epoch so far.
    pub fn epoch(&self) -> i32 {
        self.epoch
    }
}
