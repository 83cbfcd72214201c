//! A disk that was lost or damaged a moment ago.
//!
//! Two voters can't lose one. A storm takes a disk only from three or more, but a leader learns of that a while later. If it makes two voters of three
//! meanwhile, it does just what it would have done had the disk lasted a moment longer. No protocol can do better, so no progress is demanded then.

use quorum::{Config, VoterSet};

/// For how many fetch timeouts after a sign of life a leader may count on a replica; its clock may be slow.
const TRUSTED_TIMEOUTS: u64 = 2;

/// The last loss, as long as a leader can't know of it.
pub(super) struct Loss {
    id: i32,
    /// Of the process that ended with it.
    generation: u64,
    trusted_ms: u64,
    /// When the last fetch of that process arrived, or when it ended.
    last_sign: u64,
}

impl Loss {
    pub(super) const fn new(config: &Config, generation: u64, now: u64) -> Loss {
        let trusted_ms = TRUSTED_TIMEOUTS * config.fetch_timeout_ms;
        Loss { id: config.local.id, generation, trusted_ms, last_sign: now }
    }

    /// What is left of it once a leader gets a fetch: an old one is a sign of life, and one of the damaged log shows what it lacks.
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
            Some(Loss { last_sign: now, ..self })
        } else if is_damaged {
            None
        } else {
            Some(self)
        }
    }

    /// When every leader has missed the replica.
    pub(super) const fn known_at(&self) -> u64 {
        self.last_sign + self.trusted_ms
    }

    /// Whether these voters have no majority without the replica, and a leader can't know that yet.
    pub(super) fn overtakes(&self, voters: &VoterSet, now: u64) -> bool {
        now < self.known_at() && voters.get(self.id).is_some() && voters.len() == voters.majority()
    }
}
