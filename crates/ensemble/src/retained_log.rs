//! Sequential reads of everything that a node retains of `__znodes`, including the archive.
//!
//! Invariants: a read returns only applied transactions, verifies every batch, and fails if an offset is missing.
//! It blocks, holds one chunk of a file in memory, and prevents neither snapshots nor retention.
//! Tested in `crates/node/tests/it/history`.
use crate::core::Core;
use crate::ensemble::Ensemble;
use crate::log::{
    Base, Catalog, Chunks, DecodeMemory, SnapshotFile, decode_snapshot_record, decode_txn, segment_path,
};
use base::OpenMode;
use bytes::Bytes;
use log::{Batch, Scratch};
use std::io;
use std::ops::Range;
use tree::{Change, Image, NodeImage, SessionId, Txn, Zxid};

const CHUNK_BYTES: usize = 256 << 10;

/// How far back a node's history reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryStatus {
    /// The oldest zxid at which the tree can be read.
    pub oldest_zxid: Zxid,
    /// The oldest time at which the tree can be read, in milliseconds since 1970.
    pub oldest_time_ms: i64,
    /// The size of the files that are kept only as history.
    pub archived_bytes: u64,
}

/// When a transaction happened, and for which session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnInfo {
    /// The transaction.
    pub zxid: Zxid,
    /// Its time in milliseconds since 1970.
    pub time_ms: i64,
    /// The session that requested it, or that it opens or closes.
    pub session: Option<SessionId>,
}

impl From<&Txn> for TxnInfo {
    fn from(txn: &Txn) -> TxnInfo {
        let subject = |change: &Change| match change {
            Change::OpenSession { id, .. } | Change::CloseSession { id } => Some(*id),
            _ => None,
        };
        let session = txn.session.or_else(|| txn.changes.iter().find_map(subject));
        TxnInfo { zxid: txn.zxid, time_ms: txn.time_ms, session }
    }
}

/// The retained log, up to the last transaction that was applied when it was opened.
pub struct RetainedLog<'a> {
    core: &'a Core,
    /// Has at least one base.
    catalog: Catalog,
    end: i64,
    last_zxid: Zxid,
    /// Called for each chunk. An error ends the read.
    check: &'a dyn Fn() -> io::Result<()>,
}

/// The position of a sequential read.
pub(crate) struct RetainedReader {
    pub(crate) next: i64,
    /// The archived segment that is being read, with its end.
    segment: Option<(Chunks, i64)>,
    previous_end: Option<i64>,
}

impl RetainedReader {
    pub(crate) fn at(offset: i64) -> RetainedReader {
        RetainedReader { next: offset, segment: None, previous_end: None }
    }
}

impl Ensemble {
    /// Opens the retained log. Reads call `check` regularly, and fail with its error.
    pub fn retained_log<'a>(&'a self, check: &'a dyn Fn() -> io::Result<()>) -> io::Result<RetainedLog<'a>> {
        RetainedLog::open(&self.core, check)
    }

    /// The result of the last retention check; `None` before the first.
    pub fn history_status(&self) -> Option<HistoryStatus> {
        *self.core.history_status.lock()
    }
}

impl<'a> RetainedLog<'a> {
    pub(crate) fn open(core: &'a Core, check: &'a dyn Fn() -> io::Result<()>) -> io::Result<RetainedLog<'a>> {
        core.log.require_no_patches()?;
        let catalog = core.log.catalog()?;
        if catalog.bases.is_empty() {
            return Err(io::Error::other("the node is installing a snapshot"));
        }
        let state = core.state.read();
        Ok(RetainedLog { core, catalog, end: state.applied_end, last_zxid: state.last_zxid(), check })
    }

    /// The newest transaction.
    pub fn last_zxid(&self) -> Zxid {
        self.last_zxid
    }

    /// The oldest zxid at which the tree can be read. It is 0 if the history is complete.
    pub fn oldest_zxid(&self) -> Zxid {
        self.catalog.bases[0].last_zxid
    }

    /// The oldest time at which the tree can be read.
    pub fn oldest_time_ms(&self) -> io::Result<i64> {
        match &self.catalog.bases[0] {
            Base { path: None, .. } => self.time_of(0),
            base => Ok(base.time_ms),
        }
    }

    fn time_of(&self, offset: i64) -> io::Result<i64> {
        let mut time_ms = 0;
        self.read_batches::<io::Error>(offset..offset + 1, |batch| {
            time_ms = batch.header().max_timestamp;
            Ok(())
        })?;
        Ok(time_ms)
    }

    /// The last transaction at or before a time; `None` if the history starts later.
    ///
    /// A new leader's clock may be behind, so timestamps are not sorted. The result is the last match in the
    /// newest segment that starts at or before the time.
    pub fn zxid_at(&self, time_ms: i64) -> io::Result<Option<Zxid>> {
        let archived = self.catalog.archived_segments.iter().map(|offsets| offsets.start);
        let starts = archived.chain(self.catalog.live_segments.iter().copied());
        let (mut end, mut found) = (self.end, Zxid::NONE);
        for start in starts.rev().filter(|start| *start < self.end) {
            if self.time_of(start)? <= time_ms {
                self.read_batches::<io::Error>(start..end, |batch| {
                    if batch.header().max_timestamp <= time_ms {
                        found = Zxid(batch.header().base_offset);
                    }
                    Ok(())
                })?;
                break;
            }
            end = start;
        }
        if found >= self.oldest_zxid() {
            return Ok(Some(found.min(self.last_zxid)));
        }
        Ok((time_ms >= self.oldest_time_ms()?).then(|| self.oldest_zxid()))
    }

    /// The last transaction at or before a zxid. Its session is unknown if only a snapshot has it.
    pub fn transaction_at(&self, zxid: Zxid) -> io::Result<TxnInfo> {
        let (base, mut found) = (self.base(zxid), None);
        // The zxid is usually that of a transaction, which needs no scan.
        for start in [zxid.0.max(base.end), base.end] {
            self.read_batches::<io::Error>(start..self.end.min(zxid.0.saturating_add(1)), |batch| {
                if !batch.header().is_control() {
                    found = Some(batch.clone());
                }
                Ok(())
            })?;
            if let Some(batch) = &found
                && let Some(entry) = decode_txn(batch, &mut DecodeMemory::default()).map_err(invalid)?
            {
                return Ok(TxnInfo::from(&entry.txn));
            }
        }
        let time_ms = if base.path.is_some() { base.time_ms } else { self.time_of(0)? };
        Ok(TxnInfo { zxid: base.last_zxid, time_ms, session: None })
    }

    /// Whether all clients may read every change after a zxid, including its ACL.
    pub fn is_public_after(&self, zxid: Zxid) -> bool {
        self.core.state.read().is_public_from(zxid.0 + 1)
    }

    /// Whether a session was already open at the start of the history.
    pub fn predates_history(&self, session: SessionId) -> io::Result<bool> {
        let mut is_open = false;
        self.read_images::<io::Error>(
            self.oldest_zxid(),
            |key| path_of(key).is_none(),
            |image| {
                is_open |= matches!(image, Image::Session(open) if open.id == session);
                Ok(())
            },
        )?;
        Ok(is_open)
    }

    fn base(&self, zxid: Zxid) -> &Base {
        let bases = &self.catalog.bases;
        &bases[bases.partition_point(|base| base.last_zxid <= zxid).saturating_sub(1)]
    }

    /// The zxid of the newest snapshot that includes no transaction after `zxid`.
    pub fn snapshot_zxid(&self, zxid: Zxid) -> Zxid {
        self.base(zxid).last_zxid
    }

    /// Visits the selected znodes of the snapshot that [`RetainedLog::snapshot_zxid`] names, in any order.
    pub fn read_snapshot<E: From<io::Error>>(
        &self,
        zxid: Zxid,
        selects: impl Fn(&str) -> bool,
        mut visit: impl FnMut(NodeImage) -> Result<(), E>,
    ) -> Result<(), E> {
        self.read_images(
            zxid,
            |key| path_of(key).is_some_and(&selects),
            |image| if let Image::Node(node) = image { visit(node) } else { Ok(()) },
        )
    }

    fn read_images<E: From<io::Error>>(
        &self,
        zxid: Zxid,
        selects_key: impl Fn(Option<&[u8]>) -> bool,
        mut visit: impl FnMut(Image) -> Result<(), E>,
    ) -> Result<(), E> {
        let (base, disk) = (self.base(zxid), &self.core.world.disk);
        let Some(path) = &base.path else { return Ok(()) };
        let file = disk
            .open(path, OpenMode::Read)
            .or_else(|_| disk.open(&base.archived_path(self.core.log.dir()), OpenMode::Read))?;
        let corrupt = |cause: &dyn std::fmt::Display| {
            invalid(format!("the snapshot at offset {} is corrupt: {cause}", base.end))
        };
        let (mut chunks, mut scratch) = (Chunks::new(file)?, Scratch::new());
        let (mut declared, mut found) = (None, 0);
        while let Some(chunk) = chunks.next().map_err(|error| corrupt(&error))? {
            self.check()?;
            for batch in log::CheckedBatches::without_crc(chunk) {
                let batch = batch.map_err(|error| corrupt(&error))?;
                if !batch.crc_is_valid() {
                    return Err(corrupt(&"wrong CRC").into());
                }
                if batch.header().is_control() {
                    declared = SnapshotFile::summary(&batch).map(|summary| summary.records);
                    continue;
                }
                for record in batch.records(&mut scratch).map_err(|fault| corrupt(&fault))? {
                    let record = record.map_err(|fault| corrupt(&fault))?;
                    found += 1;
                    if selects_key(record.key) {
                        visit(decode_snapshot_record(&record, None).map_err(|fault| corrupt(&fault))?)?;
                    }
                }
            }
        }
        if declared == Some(found) { Ok(()) } else { Err(corrupt(&"records are missing").into()) }
    }

    /// Visits in order the transactions after `after`, up to and including `to`, that change a selected path.
    /// Their data refers to the read buffer, so copy what you keep.
    pub fn read_transactions<E: From<io::Error>>(
        &self,
        after: Zxid,
        to: Zxid,
        selects: impl Fn(&str) -> bool,
        mut visit: impl FnMut(&Txn) -> Result<(), E>,
    ) -> Result<(), E> {
        let (mut scratch, mut memory) = (Scratch::new(), DecodeMemory::default());
        let offsets = self.base(after).end.max(after.0 + 1)..self.end.min(to.0.saturating_add(1));
        self.read_batches(offsets, |batch| {
            if batch.header().is_control() {
                return Ok(());
            }
            // A malformed record is selected, so that decoding reports it.
            let is_selected = batch
                .records(&mut scratch)
                .map_err(invalid)?
                .any(|record| record.map_or(true, |record| path_of(record.key).is_some_and(&selects)));
            if is_selected && let Some(entry) = decode_txn(batch, &mut memory).map_err(invalid)? {
                visit(&entry.txn)?;
            }
            Ok(())
        })
    }

    /// Visits the batches whose base offset is in `offsets`.
    fn read_batches<E: From<io::Error>>(
        &self,
        offsets: Range<i64>,
        visit: impl FnMut(&Batch) -> Result<(), E>,
    ) -> Result<(), E> {
        self.read_from_cursor(&mut RetainedReader::at(offsets.start), offsets.end, usize::MAX, visit)
    }

    /// Visits the batches from the cursor up to `until`, and returns early after it has read about `max_bytes`.
    pub(crate) fn read_from_cursor<E: From<io::Error>>(
        &self,
        cursor: &mut RetainedReader,
        until: i64,
        mut max_bytes: usize,
        mut visit: impl FnMut(&Batch) -> Result<(), E>,
    ) -> Result<(), E> {
        let corrupt = |offset| invalid(format!("the log is corrupt at offset {offset}"));
        let (mut next, mut segment, mut previous_end) =
            (cursor.next, cursor.segment.take(), cursor.previous_end);
        while next < until && max_bytes > 0 {
            self.check()?;
            let mut batches = log::CheckedBatches::new(self.read_chunk(next, &mut segment)?).peekable();
            batches.peek().ok_or_else(|| corrupt(next))?;
            for batch in batches {
                let batch = batch.map_err(|_| corrupt(next))?;
                // The CRC does not cover the base offset.
                let start = batch.start_offset();
                if !(0..=next).contains(&start) || previous_end.is_some_and(|end| end != start) {
                    return Err(corrupt(next).into());
                }
                if batch.header().base_offset >= next {
                    visit(&batch)?;
                }
                // A newly opened archived segment is read from its start, which may be before `next`.
                previous_end = Some(batch.header().next_offset());
                next = next.max(batch.header().next_offset());
                max_bytes = max_bytes.saturating_sub(batch.size());
                if next >= until {
                    break;
                }
            }
            previous_end = previous_end.filter(|_| segment.is_some());
        }
        *cursor = RetainedReader { next, segment, previous_end };
        Ok(())
    }

    /// Batches from `offset` or earlier. `segment` is the archived segment that is being read, with its end.
    fn read_chunk(&self, offset: i64, segment: &mut Option<(Chunks, i64)>) -> io::Result<Bytes> {
        let log = &self.core.log;
        let (mut chunks, end) = match segment.take().filter(|(_, end)| offset < *end) {
            Some(open) => open,
            None => {
                if let Some(chunk) = log.read_unless_archived(offset, self.end, CHUNK_BYTES)? {
                    return Ok(chunk);
                }
                let find = |catalog: &Catalog| {
                    catalog.archived_segments.iter().find(|it| it.contains(&offset)).cloned()
                };
                let offsets = match find(&self.catalog) {
                    Some(offsets) => offsets,
                    None => find(&log.catalog()?).ok_or(io::ErrorKind::NotFound)?,
                };
                let file = self.core.world.disk.open(&segment_path(log.dir(), &offsets), OpenMode::Read)?;
                (Chunks::new(file)?, offsets.end)
            }
        };
        let chunk = chunks
            .next()
            .map_err(|error| invalid(format!("the log is corrupt at offset {offset}: {error}")))?;
        // A segment before a jump ends early. The caller verifies that the next one begins with the jump.
        let Some(chunk) = chunk else { return self.read_chunk(end, segment) };
        *segment = Some((chunks, end));
        Ok(chunk)
    }

    /// Fails if the read should end.
    pub fn check(&self) -> io::Result<()> {
        if self.core.stopped() { Err(io::Error::other("the node is stopping")) } else { (self.check)() }
    }
}

fn path_of(key: Option<&[u8]>) -> Option<&str> {
    std::str::from_utf8(key?).ok().filter(|key| key.starts_with('/'))
}

pub(crate) fn invalid(cause: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause.to_string())
}
