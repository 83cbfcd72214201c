//! A disk that was lost or corrupted a moment ago.
//!
//! Two voters cannot tolerate a loss. The simulation removes a disk only from three or more, but a leader learns of it later. If
//! it shrinks three voters to two meanwhile, it does exactly what it would have done had the disk lasted a moment longer. No
//! protocol can do better, so progress is not required in that case.

use quorum::{Config, VoterSet};

/// For how many fetch timeouts after its last contact a leader may count on a replica. The leader's clock may be slow.
const TRUSTED_TIMEOUTS: u64 = 2;

/// The last loss, while a leader cannot know of it yet.
pub(super) struct Loss {
    id: i32,
    /// The generation of the process that ended with the loss.
    generation: u64,
    trusted_ms: u64,
    /// When the last fetch of that process arrived, or when it ended.
    last_contact: u64,
}

impl Loss {
    pub(super) const fn new(config: &Config, generation: u64, now: u64) -> Loss {
        let trusted_ms = TRUSTED_TIMEOUTS * config.fetch_timeout_ms;
        Loss { id: config.local.id, generation, trusted_ms, last_contact: now }
    }

    /// Updates the loss when a leader gets a fetch. An old fetch counts as contact, and one from the corrupt log reveals what is
    /// missing.
    pub(super) const fn after_fetch(
        self,
        from: i32,
        generation: u64,
        is_damaged: bool,
        now: u64,
    ) -> Option<Loss> {
        if from != self.id {
            Some(self)
        } else if generation <= self.generation {
            Some(Loss { last_contact: now, ..self })
        } else if is_damaged {
            None
        } else {
            Some(self)
        }
    }

    /// When every leader has noticed the replica's absence.
    pub(super) const fn known_at(&self) -> u64 {
        self.last_contact + self.trusted_ms
    }

    /// Whether these voters have no majority without the replica, and a leader cannot know that yet.
    pub(super) fn overtakes(&self, voters: &VoterSet, now: u64) -> bool {
        now < self.known_at() && voters.get(self.id).is_some() && voters.len() == voters.majority()
    }
}
