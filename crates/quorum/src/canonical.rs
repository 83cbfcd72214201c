//! For model checkers (feature `model`): makes replicas with the same behaviour equal, so that an exhaustive search terminates.
//!
//! Invariant: the state that is discarded here can affect only *when* a replica's timers fire. Tested in `testing/quorum-sim`.

use crate::Millis;
use crate::message::Peer;
use crate::quorum::Quorum;
use crate::requests::{Kind, Slot};
use crate::role::Role;

/// New requests get correlation IDs above this one, so that they cannot collide with renamed ones.
const FIRST_NEW_REQUEST: u64 = 1 << 40;

/// The distance between the correlation IDs of consecutive pipelined fetches.
const PIPELINE_STEP: u64 = 1 << 20;

/// The correlation IDs that [`Quorum::canonicalize`] renamed, as (old, new).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Renamed {
    /// This replica's in-flight requests. A response with any other ID would be ignored.
    pub requests: Vec<(u64, u64)>,
    /// The requests to this replica that it has not responded to yet.
    pub in_flight: Vec<(u64, u64)>,
}

impl Quorum {
    /// Discards history: the numbers of requests and elections, when a replica was last caught up, and since when its ID has been
    /// reported as taken. No replica therefore stops for a taken ID in a model without time. Each request gets an ID that depends
    /// only on its peer and kind. Every timestamp is mapped by `time`, which must preserve order and must keep times at or before
    /// `now` there. Elapsed backoffs are dropped.
    ///
    /// Afterwards the shell must use the new IDs, and call `step` with a clock that is consistent with `time`.
    pub fn canonicalize(&mut self, now: Millis, time: impl Fn(Millis) -> Millis) -> Renamed {
        let mut renamed = Renamed::default();
        self.role_changes = 0;
        self.attempts = 0;
        self.contact = None;
        self.timer = time(self.timer);
        self.taken = None;
        self.requests.next = FIRST_NEW_REQUEST;
        self.requests
            .slots
            .retain(|_, slot| !matches!(slot, Slot::Idle { not_before } if *not_before <= now));
        for ((peer, kind), slot) in &mut self.requests.slots {
            match slot {
                Slot::Out { correlation, deadline } => {
                    let number = number_of_request(*peer, *kind);
                    renamed.requests.push((*correlation, number));
                    *correlation = number;
                    *deadline = time(*deadline);
                }
                Slot::Idle { not_before } => *not_before = time(*not_before),
            }
        }
        match &mut self.role {
            Role::Unattached(unattached) => unattached.deadline = time(unattached.deadline),
            Role::Prospective(election) | Role::Candidate(election) => {
                election.deadline = time(election.deadline)
            }
            Role::Follower(follower) => {
                follower.deadline = time(follower.deadline);
                let oldest = number_of_request(Peer::Node(self.vote.leader.unwrap_or(0)), Kind::Fetch);
                let in_flight = follower.pipeline.iter_mut().flat_map(|pipeline| &mut pipeline.in_flight);
                for (position, correlation) in (0..).zip(in_flight) {
                    let number = oldest + position * PIPELINE_STEP;
                    if position > 0 {
                        renamed.requests.push((*correlation, number));
                    }
                    *correlation = number;
                }
            }
            Role::Resigned(resigned) => resigned.deadline = time(resigned.deadline),
            Role::Leader(leader) => {
                leader.since = time(leader.since);
                leader.reviewed = leader.since;
                for progress in leader.replicas.values_mut() {
                    progress.last_fetch = progress.last_fetch.map(&time);
                    progress.last_caught_up = None;
                    (progress.leader_end, progress.leader_end_at) = (0, None);
                }
                for moment in leader.announced.values_mut() {
                    *moment = time(*moment);
                }
                for (number, parked) in (1..).zip(leader.parked.values_mut()) {
                    renamed.in_flight.push((parked.correlation, number));
                    parked.correlation = number;
                    parked.deadline = time(parked.deadline);
                }
                for pipeline in leader.pipelines.values_mut() {
                    for correlation in &mut pipeline.parked {
                        let number = renamed.in_flight.len() as u64 + 1;
                        renamed.in_flight.push((std::mem::replace(correlation, number), number));
                    }
                    pipeline.deadline = time(pipeline.deadline);
                    pipeline.paced_until = pipeline.paced_until.map(&time);
                }
                if let Some(change) = &mut leader.change {
                    if let Some((correlation, _)) = &mut change.request {
                        renamed.in_flight.push((*correlation, 0));
                        *correlation = 0;
                    }
                    change.deadline = time(change.deadline);
                }
            }
        }
        renamed
    }
}

/// A correlation ID that is unique among concurrent requests.
fn number_of_request(peer: Peer, kind: Kind) -> u64 {
    let peer = match peer {
        Peer::Node(id) => u64::from(id.unsigned_abs()) << 1,
        Peer::Bootstrap(at) => (u64::from(at) << 1) | 1,
    };
    (peer << 3) + kind as u64 + 1
}
