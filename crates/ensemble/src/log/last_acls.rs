//! An index of the ACLs that deleted znodes had last, for filtering `__znodes`.
//!
//! The index is derived from the log when a filtered read first needs it, so it is the same on every node and
//! after a restart, and costs nothing without such reads.
//!
//! Invariant: it covers each deletion from `start` up to `end`. It has at most the log's deletions, or as many as the memory
//! budget allows.
//! Tested in `crates/ensemble/tests/suite/view.rs`.
use crate::log::ZnodeLog;
use crate::log::records::Fields;
use crate::retained_log::invalid;
use log::{Batch, Scratch};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::Arc;

/// How much of the log one call reads at most, and how much at a time.
const STEP_BYTES: usize = 64 << 20;
const CHUNK_BYTES: usize = 1 << 20;
/// The index may have one entry for this many bytes of the memory budget. An entry takes about a quarter of them.
const BUDGET_BYTES_PER_ENTRY: usize = 256;

/// Paths are stored as keyed hashes. A collision can only hide a record.
#[derive(Default)]
pub(crate) struct LastAcls {
    start: i64,
    end: i64,
    hasher: RandomState,
    /// For each path and ACL other than the open one, the offset of the last deletion.
    deletions: BTreeMap<(u64, Arc<str>), i64>,
    /// The ACL and offset of the last `setacl` record of each existing znode. A `delete` record omits an ACL that is
    /// world-readable, and those of version 0.1.0 omit every ACL.
    changed: HashMap<u64, (Arc<str>, i64)>,
    texts: HashSet<Arc<str>>,
}

impl LastAcls {
    /// The offset below which the index knows nothing, so that no earlier change may be shown.
    pub(crate) fn start(&self) -> i64 {
        self.start
    }

    /// Extends the index towards `end`, which must be committed. Returns whether it has reached that offset.
    pub(crate) fn extend(&mut self, log: &ZnodeLog, end: i64) -> io::Result<bool> {
        let (mut scratch, mut bytes) = (Scratch::new(), 0);
        self.forget_before(log.changes_start());
        while self.end < end && bytes < STEP_BYTES {
            let chunk = match log.read_unless_archived(self.end, end, CHUNK_BYTES)? {
                Some(chunk) => chunk,
                None if self.end < log.changes_start() => break,
                None => log.read_recent(self.end, CHUNK_BYTES)?.concat().into(),
            };
            let before = self.end;
            bytes += chunk.len();
            for batch in log::CheckedBatches::new(chunk) {
                let batch =
                    batch.map_err(|_| invalid(format!("the log is corrupt at offset {}", self.end)))?;
                self.add(&batch, &mut scratch)?;
                self.end = batch.header().next_offset();
            }
            if self.end <= before {
                return Err(invalid(format!("the log is corrupt at offset {before}")));
            }
            self.limit_size(log);
        }
        Ok(self.end >= end)
    }

    /// Gives up the oldest archived segment if the index is too large.
    fn limit_size(&mut self, log: &ZnodeLog) {
        let limit = log.world.memory.limit() / BUDGET_BYTES_PER_ENTRY;
        if self.deletions.len() + self.changed.len() > limit
            && let Some(start) = log.recent_segment_end(self.start)
        {
            tracing::warn!(
                limit,
                start,
                "more znodes with ACLs were deleted in the last day than the memory budget can index; consumers of __znodes that \
                 are not super users and lag behind the offset `start` can miss deletions"
            );
            self.forget_before(start);
        }
    }

    fn forget_before(&mut self, start: i64) {
        if start > self.start {
            (self.start, self.end) = (start, self.end.max(start));
            self.deletions.retain(|_, offset| *offset >= start);
            self.changed.retain(|_, (_, offset)| *offset >= start);
            self.texts.retain(|text| Arc::strong_count(text) > 1);
        }
    }

    fn add(&mut self, batch: &Batch, scratch: &mut Scratch) -> io::Result<()> {
        if batch.header().is_control() {
            return Ok(());
        }
        for record in batch.records(scratch).map_err(invalid)? {
            let record = record.map_err(invalid)?;
            let Fields { key, op, acl, offset, .. } = Fields::of(&record).map_err(invalid)?;
            if !matches!(op, "setacl" | "delete") {
                continue;
            }
            let path = self.hasher.hash_one(key);
            let changed = self.changed.remove(&path).map(|(acl, _)| acl);
            match (op, acl.map(|text| self.intern(text))) {
                ("setacl", acl) => self.changed.extend(acl.map(|acl| (path, (acl, offset)))),
                (_, acl) => self.deletions.extend(acl.or(changed).map(|acl| ((path, acl), offset))),
            }
        }
        Ok(())
    }

    fn intern(&mut self, text: &str) -> Arc<str> {
        self.texts.get(text).cloned().unwrap_or_else(|| {
            let text = Arc::<str>::from(text);
            self.texts.insert(text.clone());
            text
        })
    }

    /// The ACLs that znodes at `path` had when they were deleted after `offset`, as header text.
    pub(crate) fn deleted_after(&self, path: &str, offset: i64) -> impl Iterator<Item = &str> {
        let path = self.hasher.hash_one(path);
        let from_path = self.deletions.range((path, Arc::<str>::default())..);
        from_path
            .take_while(move |((hash, _), _)| *hash == path)
            .filter(move |(_, deleted)| **deleted > offset)
            .map(|((_, acl), _)| &**acl)
    }
}
