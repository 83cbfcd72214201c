//! The decoded entries that are applied to the tree next. They come from the last fetch if it is still in
//! memory, otherwise from the log.
//!
//! Invariants: entries are committed, consecutive, and kept until they are applied or superseded by a
//! snapshot. An entry with a wrong checksum or offset is never returned.
use crate::log::ZnodeLog;
use crate::log::records::{DecodeMemory, Entry, decode_txn};
use crate::log::{control, patches};
use log::{Batch, CheckedBatches};
use quorum::VoterSet;

/// How many bytes of the log are read at once; they and their entries should fit in the CPU cache.
const READ_BYTES: usize = 512 << 10;
/// How many fetched batches are decoded at once: few enough to still be in the CPU cache when they are applied.
const TAKEN_MAX: usize = 256;

/// One decoded batch of the log.
pub(crate) struct Logged {
    pub(crate) start: i64,
    pub(crate) end: i64,
    pub(crate) epoch: i32,
    pub(crate) content: Content,
}

/// A transaction, a patch, or control records that may include a voter set.
pub(crate) enum Content {
    Entry(Entry),
    Patch(Vec<tree::Edit>),
    Control(Option<(i64, VoterSet)>),
}

/// Batches that are decoded but not yet applied.
#[derive(Default)]
pub(crate) struct ApplyQueue {
    memory: DecodeMemory,
    decoded: Vec<Logged>,
    /// How many of them are applied. They are dropped later, by the thread that decodes.
    applied: usize,
}

impl ApplyQueue {
    /// The batch that begins at `from`, if it is decoded.
    pub(crate) fn at(&self, from: i64) -> Option<&Logged> {
        self.decoded.get(self.applied).filter(|logged| logged.start == from)
    }

    /// Removes the first batch after it has been applied.
    pub(crate) fn advance(&mut self) {
        self.applied += 1;
        debug_assert!(self.applied <= self.decoded.len(), "an entry is applied that was not decoded");
    }

    /// Whether all entries are applied.
    pub(crate) fn is_applied(&self) -> bool {
        self.applied == self.decoded.len()
    }

    /// Drops all entries.
    pub(crate) fn clear(&mut self) {
        self.decoded.clear();
        self.applied = 0;
    }

    /// Decodes batches from `from` up to `to` (exclusive), unless the batch at `from` is already decoded.
    pub(crate) fn fill(&mut self, log: &ZnodeLog, from: i64, to: i64) -> Result<(), String> {
        if self.at(from).is_some() {
            return Ok(());
        }
        self.clear();
        let (fetched, gap_end) = log.take_fetched(from, to, TAKEN_MAX);
        if fetched.is_empty() {
            let until = gap_end.filter(|end| *end > from).map_or(to, |end| end.min(to));
            return self.read(log, from, until).map(drop);
        }
        fetched.iter().try_for_each(|batch| self.decode(batch))
    }

    /// Reads what the log holds between two offsets, as much as one read gives. Returns the offset after it.
    pub(crate) fn read(&mut self, log: &ZnodeLog, from: i64, to: i64) -> Result<i64, String> {
        self.clear();
        let content = log.read_whole(from, to, READ_BYTES).map_err(|error| error.to_string())?;
        let (mut end, mut batches) = (from, CheckedBatches::without_crc(content));
        for batch in &mut batches {
            let batch = match batch {
                Ok(batch) => batch,
                // The entries before a corrupt batch are applied. The next read starts with it and fails.
                Err(_) if end > from => break,
                Err(error) => return Err(format!("__znodes at offset {end}: {error}")),
            };
            if batch.header().base_offset >= to {
                break;
            }
            // Data can also be corrupted on disk while the node runs. The next startup truncates the log here and fetches it
            // again.
            if !batch.crc_is_valid() || batch.start_offset() != end {
                return Err(format!(
                    "__znodes is corrupt at offset {end}: the batch has a wrong checksum or offset"
                ));
            }
            end = batch.header().next_offset();
            self.decode(&batch)?;
        }
        match end > from {
            true => Ok(end),
            false if batches.remaining_bytes() > 0 => {
                Err(format!("__znodes is corrupt at offset {from}: the batch is cut off"))
            }
            false => Err(format!("__znodes ends at offset {from}, although it is committed up to {to}")),
        }
    }

    fn decode(&mut self, batch: &Batch) -> Result<(), String> {
        let content = match decode_txn(batch, &mut self.memory).map_err(|fault| fault.to_string())? {
            Some(entry) => Content::Entry(entry),
            None if patches::is_patch(batch) => Content::Patch(patches::decode(batch).ok_or_else(|| {
                format!("__znodes has an invalid patch at offset {}", batch.header().base_offset)
            })?),
            None => Content::Control(control::voters(batch)),
        };
        let header = batch.header();
        debug_assert!(
            self.decoded.last().is_none_or(|last| last.end == batch.start_offset()),
            "the decoded entries are not consecutive"
        );
        self.decoded.push(Logged {
            start: batch.start_offset(),
            end: header.next_offset(),
            epoch: header.partition_leader_epoch,
            content,
        });
        Ok(())
    }
}
