//! A disk that was lost or corrupted a moment ago.
//!
//! A leader learns of a loss only later. If it removes a voter meanwhile, it does exactly what it would have done had the disk
//! lasted a moment longer. The remaining voters may then be unable to elect a leader. No protocol can do better, so progress is
//! not required in that case.

use quorum::{Config, VoterSet};

use super::tolerance::has_majority_without;

/// For how many fetch timeouts after its last contact a leader may count on a replica. The leader's clock may be slow.
const TRUSTED_TIMEOUTS: u64 = 2;

/// The last loss, while a leader cannot know of it yet.
pub(super) struct Loss {
    id: i32,
    /// Whether the log is corrupt. Otherwise the disk is new.
    is_damaged: bool,
    /// The generation of the process that ended with the loss.
    generation: u64,
    trusted_ms: u64,
    /// When the last fetch of that process arrived, or when it ended.
    last_contact: u64,
}

impl Loss {
    pub(super) const fn new(config: &Config, is_damaged: bool, generation: u64, now: u64) -> Loss {
        let trusted_ms = TRUSTED_TIMEOUTS * config.fetch_timeout_ms;
        Loss { id: config.local.id, is_damaged, generation, trusted_ms, last_contact: now }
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

    /// Whether these voters cannot elect a leader after the loss, and a leader cannot know that yet. A corrupt replica does not
    /// vote, but one with a new disk takes part in a unanimous election.
    pub(super) fn overtakes(&self, voters: &VoterSet, now: u64) -> bool {
        let can_elect =
            if self.is_damaged { has_majority_without(voters, self.id) } else { voters.len() > 1 };
        now < self.known_at() && voters.get(self.id).is_some() && !can_elect
    }
}
