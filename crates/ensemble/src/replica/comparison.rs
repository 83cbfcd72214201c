//! Compares a follower's log with the leader's, beyond the epochs and offsets that the quorum compares.
//!
//! A follower adds its [`LogIdentity`] to each fetch until the leader has accepted one, and again after a failed request. Other fetches
//! cost nothing.
//!
//! Invariants: a fetch of a diverging log never counts as an acknowledgement. A follower abandons its log only on a response that the
//! quorum has accepted as the current leader's. Tested in `crates/ensemble/tests/suite/timelines.rs`.
use crate::log::{Divergence, EpochStart, LogIdentity};
use crate::replica::driver::QuorumDriver;
use crate::replica::{Consensus, QuorumRequest, Replica};
use kafka_wire::messages::fetch::{EpochEndOffset, ZnodeEpoch};
use kafka_wire::{ErrorCode, Request, Response};
use quorum::{Event, LogOffset, LogView, Peer, message};
use std::sync::atomic::Ordering::Relaxed;

/// The problem of a node that runs an ensemble of its own while another one counts it as a voter.
const SECOND_ENSEMBLE: &str = "second_ensemble";
/// How long that problem lasts after the last request of the other ensemble.
const SECOND_ENSEMBLE_MS: u64 = 30_000;

/// Adds a follower's identity to its fetch.
pub(super) fn attach(request: &mut Request, identity: LogIdentity) {
    let Request::Fetch(fetch) = request else { return };
    let epoch = |it: EpochStart| ZnodeEpoch { epoch: it.epoch, start_offset: it.offset, id: it.id as i32 };
    fetch.znode_epochs = identity.epochs.iter().map(epoch).collect();
    fetch.last_znode_batch_crc = identity.last_crc.map_or(-1, i64::from);
}

/// The identity in a fetch, if it has one.
pub(super) fn attached(request: &Request) -> Option<Box<LogIdentity>> {
    let Request::Fetch(fetch) = request else { return None };
    let last_crc = u32::try_from(fetch.last_znode_batch_crc).ok();
    let start = |it: &ZnodeEpoch| EpochStart { epoch: it.epoch, offset: it.start_offset, id: it.id as u32 };
    (last_crc.is_some() || !fetch.znode_epochs.is_empty())
        .then(|| Box::new(LogIdentity { epochs: fetch.znode_epochs.iter().map(start).collect(), last_crc }))
}

/// What a leader returns to a follower whose log diverges.
pub(crate) struct Correction {
    divergence: Divergence,
    /// The last epoch of the follower's log.
    epoch: i32,
}

impl Correction {
    /// Replaces the quorum's instruction in a response, unless the quorum has rejected the fetch.
    pub(crate) fn apply(&self, response: &mut Response) {
        let Response::Fetch(fetch) = response else { return };
        for partition in fetch.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
            if partition.error_code == ErrorCode::NONE {
                partition.diverging_epoch =
                    EpochEndOffset { epoch: self.epoch, end_offset: self.divergence.offset };
                partition.snapshot_id = Default::default();
                fetch.has_znode_fork = self.divergence.is_fork;
            }
        }
    }
}

impl QuorumDriver<'_> {
    /// Checks a request before the quorum handles it. An error is returned as the response. `has_timeline` reports whether an
    /// operator has chosen this node's history.
    pub(crate) fn examine(
        &mut self,
        request: &mut QuorumRequest,
        has_timeline: impl Fn() -> bool,
    ) -> Result<Option<Correction>, ErrorCode> {
        if let Some(epoch) = self.consensus.leading
            && let Some(sender) =
                self.replica.sender_of_former_ensemble(&self.consensus, &request.request, epoch)
            && !has_timeline()
        {
            // An only voter would win the next epoch at once, and the other ensemble would follow it. That is intended only
            // after a recovery, which may have used a backup of an earlier disk.
            self.replica.report_second_ensemble(sender);
            return Err(ErrorCode::INCONSISTENT_CLUSTER_ID);
        }
        if let message::Request::BeginQuorumEpoch(begin) = &request.request
            && begin.leader_epoch == self.quorum().epoch()
            && let Some(leader) = self.quorum().leader()
            && begin.leader_id != leader
            && begin.leader_id != self.replica.local.id
            && begin.voter.id == self.replica.local.id
        {
            // After a revert, two voter sets can elect the same epoch. Only a later epoch makes one leader follow the other.
            // Their common voter may be a follower, and no other node hears from both leaders.
            base::mark!("ensemble.epoch_has_two_leaders");
            let epoch = begin.leader_epoch;
            tracing::warn!(epoch, leader, other = begin.leader_id, "this epoch has two leaders; ending it");
            self.take(Event::EpochSeen(epoch.saturating_add(1)));
            return Ok(None);
        }
        let Some(epoch) = self.consensus.leading else { return Ok(None) };
        let message::Request::Fetch(fetch) = &mut request.request else { return Ok(None) };
        // Nodes without a broker have no cluster ID. A node that elected itself must not replace the data of another ensemble.
        if let Some(identity) = &request.identity
            && self.quorum().voters().len() == 1
            && self.log.epoch_history().is_unrelated_to(&identity.epochs)
            && !has_timeline()
        {
            return Err(ErrorCode::INCONSISTENT_CLUSTER_ID);
        }
        if fetch.current_leader_epoch > epoch {
            // An observer starts no election, so it could never follow voters that were all reverted.
            self.take(Event::EpochSeen(fetch.current_leader_epoch));
        }
        let Some(identity) = &request.identity else { return Ok(None) };
        let end = LogOffset::new(fetch.fetch_offset, fetch.last_fetched_epoch);
        let Some(divergence) = self.log.divergence(identity, end) else { return Ok(None) };
        // The quorum rejects this position, and still applies its other rules to the fetcher.
        fetch.fetch_offset = i64::MAX;
        Ok(Some(Correction { divergence, epoch: end.epoch }))
    }

    /// Examines a fetch response before the quorum takes it.
    pub(super) fn examine_response(&mut self, from: Peer, fetch: &mut message::FetchResponse) {
        let is_accepted = fetch.error == message::ErrorCode::None
            && fetch.diverging_epoch.is_none()
            && fetch.snapshot_id.is_none();
        self.consensus.compared_with = is_accepted.then_some((from, fetch.leader.epoch));
        // A leader only offers a snapshot below the committed offset if those entries are not its own.
        if let Some(snapshot) = fetch.snapshot_id.take_if(|snapshot| snapshot.offset < self.log.committed()) {
            let offset = snapshot.offset.min(fetch.log_start_offset).max(0);
            fetch.diverging_epoch = Some(LogOffset::new(offset, LogView::end(self.log).epoch));
        }
    }

    /// Abandons a log whose entries from `offset` on lose against the leader's. Returns why the node must restart: its tree, its sessions
    /// and its broker all depend on those entries.
    pub(crate) fn abandon_log(&mut self, offset: i64) -> String {
        let leader = self.quorum().leader();
        let address = leader.and_then(|id| self.consensus.node_address(&self.replica.cluster, id));
        // Apache's files do not say which transactions were committed, so a converted log can end with some that were not.
        let is_conversion = self.replica.is_converted && self.log.has_only_committed_a_conversion();
        let what = match is_conversion {
            true => {
                "the converted data ends with transactions that Apache ZooKeeper never committed".to_owned()
            }
            false => {
                format!("the committed entries of __znodes differ from the leader's from offset {offset} on")
            }
        };
        match self.log.abandon(offset, address.map(|address| address.to_string()), is_conversion) {
            Ok(()) => format!("{what}; the node restarts, sets its log aside and fetches the leader's"),
            Err(error) => format!("{what}, and the log cannot be set aside: {error}"),
        }
    }
}

impl Replica {
    /// The sender of a request of `epoch` or later that treats this node as a voter with another disk, if this node is an only voter.
    /// That happens after a node that lists only itself has lost its disk.
    pub(super) fn sender_of_former_ensemble(
        &self,
        consensus: &Consensus,
        request: &message::Request,
        epoch: i32,
    ) -> Option<i32> {
        let (voter, sender, their_epoch) = match request {
            message::Request::Vote(vote) => (vote.voter, vote.candidate.id, vote.epoch),
            message::Request::BeginQuorumEpoch(begin) => (begin.voter, begin.leader_id, begin.leader_epoch),
            _ => return None,
        };
        let is_only_voter = consensus.leading.is_some() && consensus.quorum.voters().len() == 1;
        let has_other_disk = voter.id == self.local.id && !voter.names(self.local);
        (is_only_voter && their_epoch >= epoch && has_other_disk).then_some(sender)
    }

    /// Raises the problem of a second ensemble, or extends it.
    pub(super) fn report_second_ensemble(&self, sender: i32) {
        let message = format!(
            "node {sender} counts this node as a voter of its ensemble, but this node has lost that data and leads a second \
             ensemble; stop it, empty its data directories and add the other nodes to its configuration"
        );
        self.second_ensemble_until_ms.store(self.world.clock.monotonic_ms() + SECOND_ENSEMBLE_MS, Relaxed);
        if self.world.problems.raise(SECOND_ENSEMBLE, "", message.clone()) {
            tracing::error!("{message}");
        }
    }

    /// Ends the problem of a second ensemble once the other one has been silent for a while.
    pub(crate) fn expire_problems(&self) {
        if self.second_ensemble_until_ms.load(Relaxed) <= self.world.clock.monotonic_ms() {
            self.world.problems.clear(SECOND_ENSEMBLE, "");
        }
    }
}
