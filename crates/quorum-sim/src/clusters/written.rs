//! Every entry that was ever appended anywhere, also those that are gone since. Invariant: an offset and an epoch name one entry, and the
//! same one comes before it everywhere (log matching).

use std::collections::BTreeMap;

use crate::invariants::{Invariant, Violation};
use crate::log::{Entry, VirtualLog};

/// The entries, each with the epoch of the one before it.
#[derive(Debug, Default)]
pub(super) struct Written(BTreeMap<(i64, i32), (Entry, i32)>);

impl Written {
    /// Takes up what a log holds from an offset on. What a leader appends itself, `is_own`, was never seen before.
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
