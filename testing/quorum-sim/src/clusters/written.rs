//! Every entry that was ever appended on any node, including truncated ones.
//!
//! Invariant: an offset and an epoch identify one entry, which has the same predecessor everywhere (log matching).

use std::collections::BTreeMap;

use crate::invariants::{Invariant, Violation};
use crate::log::{Entry, VirtualLog};

/// The entries, each with the epoch of the one before it.
#[derive(Debug, Default)]
pub(super) struct Written(BTreeMap<(i64, i32), (Entry, i32)>);

impl Written {
    /// Records a log's entries from an offset on. Entries that a leader appends itself (`is_own`) must be new.
    pub(super) fn appended(&mut self, log: &VirtualLog, from: i64, is_own: bool) -> Result<(), Violation> {
        for (offset, entry) in (from..).zip(log.read(from, log.end_offset())) {
            let here = (entry.clone(), log.epoch_before(offset));
            let known = self.0.get(&(offset, entry.epoch));
            if known.is_some_and(|known| is_own || *known != here) {
                let how = format!("two entries at offset {offset} in epoch {}", entry.epoch);
                return Err(Violation::new(Invariant::LogMatching, how));
            }
            self.0.insert((offset, entry.epoch), here);
        }
        Ok(())
    }
}
