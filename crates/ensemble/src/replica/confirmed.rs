//! Confirms leadership: tracks the latest time at which no other leader can have been elected.
//!
//! A voter that fetches again has received the previous response, and was following this leader at that time. A majority of such
//! responses proves that no other leader was elected before they were sent, regardless of clocks.
//! A pipelined fetch does not imply that, so it states the time of the last response that its sender has received.
use quorum::{ReplicaId, VoterSet};

/// The responses that voters are known to have received from this leader.
#[derive(Default)]
pub(super) struct Confirmed {
    voters: Vec<Contact>,
}

/// The state of one voter.
struct Contact {
    replica: ReplicaId,
    /// When the last response was sent, in monotonic milliseconds.
    responded_ms: u64,
    /// When the last response that the voter is known to have received was sent; 0 if there is none.
    known_ms: u64,
}

impl Confirmed {
    /// Records a fetch, which proves that the voter received the last response.
    pub(super) fn fetches(&mut self, replica: ReplicaId) {
        if let Some(contact) = self.voters.iter_mut().find(|contact| contact.replica == replica) {
            contact.known_ms = contact.responded_ms;
        }
    }

    /// Records a pipelined fetch, whose sender has received the response that was sent at `sent_ms`.
    pub(super) fn has_received(&mut self, replica: ReplicaId, sent_ms: u64) {
        self.on_response_sent(replica, sent_ms);
        self.fetches(replica);
    }

    /// Records that the response to a plain fetch is sent to a voter.
    pub(super) fn on_response_sent(&mut self, replica: ReplicaId, now_ms: u64) {
        match self.voters.iter_mut().find(|contact| contact.replica.id == replica.id) {
            Some(contact) if contact.replica == replica => contact.responded_ms = now_ms,
            // The node restarted with another disk, so what it received earlier does not count.
            Some(contact) => *contact = Contact { replica, responded_ms: now_ms, known_ms: 0 },
            None => self.voters.push(Contact { replica, responded_ms: now_ms, known_ms: 0 }),
        }
    }

    /// The latest send time that a majority has confirmed, in monotonic milliseconds. Returns 0 if there is none, and `u64::MAX`
    /// for a single voter.
    pub(super) fn at(&self, voters: &VoterSet, local: ReplicaId) -> u64 {
        let others = voters.majority() - usize::from(voters.contains(local));
        if others == 0 {
            return u64::MAX;
        }
        let counts = |contact: &&Contact| voters.contains(contact.replica) && contact.replica != local;
        let known = |contact: &Contact| contact.known_ms;
        let times = self.voters.iter().filter(counts).map(known);
        // Find the latest time that enough voters have confirmed.
        let is_shared = |time: &u64| {
            self.voters.iter().filter(counts).filter(|contact| contact.known_ms >= *time).count() >= others
        };
        times.filter(is_shared).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum::Voter;
    use uuid::Uuid;

    fn replica(id: i32) -> ReplicaId {
        ReplicaId::new(id, Uuid::from_u128(id as u128))
    }

    fn voters(ids: impl IntoIterator<Item = i32>) -> VoterSet {
        VoterSet::new(ids.into_iter().map(|id| Voter { replica: replica(id), endpoints: Vec::new() }))
    }

    #[test]
    fn a_single_voter_needs_no_confirmation() {
        assert_eq!(Confirmed::default().at(&voters([1]), replica(1)), u64::MAX);
    }

    #[test]
    fn a_response_counts_once_the_next_fetch_shows_that_it_arrived() {
        let (voters, mut confirmed) = (voters(1..=3), Confirmed::default());
        confirmed.fetches(replica(2));
        confirmed.on_response_sent(replica(2), 100);
        assert_eq!(confirmed.at(&voters, replica(1)), 0, "it may be lost");
        confirmed.fetches(replica(2));
        confirmed.on_response_sent(replica(2), 150);
        assert_eq!(confirmed.at(&voters, replica(1)), 100);
    }

    #[test]
    fn five_voters_need_confirmation_from_two_others() {
        let (voters, mut confirmed) = (voters(1..=5), Confirmed::default());
        for (id, at) in [(2, 300), (9, 900), (3, 100), (4, 200)] {
            confirmed.on_response_sent(replica(id), at);
            confirmed.fetches(replica(id));
        }
        assert_eq!(confirmed.at(&voters, replica(1)), 200, "9 has no vote");
        let emptied = ReplicaId::new(2, Uuid::from_u128(77));
        confirmed.on_response_sent(emptied, 400);
        assert_eq!(confirmed.at(&voters, replica(1)), 100, "2 has lost its disk");
    }
}
