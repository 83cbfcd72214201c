//! The leader role: acknowledgements, the high watermark, serving and parking fetches, check-quorum, and resigning.
//!
//! Invariants: an acknowledgement is a flushed offset, including the leader's own. The high watermark advances only past an entry
//! of this epoch. A leader steps down if no majority fetches. At most one plain fetch per replica is parked.
//! Tested in `testing/quorum-sim`.

use std::collections::BTreeMap;

use uuid::Uuid;

use crate::action::Action;
use crate::configured_voters::ConfiguredVoters;
use crate::event::ControlRecord;
use crate::log_view::LogView;
use crate::membership::Change;
use crate::message::{
    BeginQuorumEpochRequest, DescribeQuorumResponse, EndQuorumEpochRequest, ErrorCode, FetchRequest,
    FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, Peer, RecordRange, ReplicaState, Request,
    Response,
};
use crate::pipeline::LeaderPipeline;
use crate::quorum::{Quorum, Step};
use crate::requests::Kind;
use crate::role::{Resigned, Role};
use crate::voters::{ReplicaId, Voter, VoterSet};
use crate::{LogOffset, Millis};

/// The maximum number of replicas that a leader tracks. Fetches from further ones are rejected.
pub const MAX_REPLICAS: usize = 4096;
/// An observer is forgotten when it has not fetched for this long.
const OBSERVER_SESSION_MS: u64 = 300_000;

/// Another replica's progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Progress {
    /// Its flushed log end; `None` until a fetch of this epoch matched the log.
    pub(crate) end_offset: Option<i64>,
    pub(crate) last_fetch: Option<Millis>,
    pub(crate) last_caught_up: Option<Millis>,
    /// The leader's log end offset at an earlier fetch of the replica, and the time of that fetch.
    pub(crate) leader_end: i64,
    pub(crate) leader_end_at: Option<Millis>,
}

/// A fetch that waits for new entries or a new high watermark.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Parked {
    pub(crate) correlation: u64,
    fetch_offset: i64,
    high_watermark: i64,
    pub(crate) deadline: Millis,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Leader {
    epoch: i32,
    /// The offset of the epoch's first entry.
    pub(crate) epoch_start: i64,
    pub(crate) since: Millis,
    pub(crate) replicas: BTreeMap<ReplicaId, Progress>,
    pub(crate) parked: BTreeMap<ReplicaId, Parked>,
    pub(crate) pipelines: BTreeMap<ReplicaId, LeaderPipeline>,
    /// When this epoch was last announced to each voter.
    pub(crate) announced: BTreeMap<i32, Millis>,
    pub(crate) change: Option<Change>,
    /// The configured voters of each replica, including this one.
    pub(crate) configured: BTreeMap<ReplicaId, ConfiguredVoters>,
    /// When they were last compared with the voter set.
    pub(crate) reviewed: Millis,
}

/// How a fetch position relates to the leader's log.
enum Position {
    Valid,
    Diverging(LogOffset),
    Snapshot(LogOffset),
}

impl Leader {
    pub(crate) fn new(
        epoch: i32,
        epoch_start: i64,
        since: Millis,
        own: Option<(ReplicaId, ConfiguredVoters)>,
    ) -> Self {
        Self {
            epoch,
            epoch_start,
            since,
            replicas: BTreeMap::new(),
            parked: BTreeMap::new(),
            pipelines: BTreeMap::new(),
            announced: BTreeMap::new(),
            change: None,
            configured: own.into_iter().collect(),
            reviewed: since,
        }
    }

    /// A voter's progress. If its directory is unknown and several incarnations match, that of the latest.
    pub(crate) fn progress(&self, voter: ReplicaId) -> Progress {
        if !voter.directory.is_nil() {
            return self.replicas.get(&voter).copied().unwrap_or_default();
        }
        let named = self.incarnations(voter.id);
        named.map(|(_, progress)| *progress).max_by_key(|progress| progress.last_fetch).unwrap_or_default()
    }

    /// Every replica with this node ID that has fetched.
    pub(crate) fn incarnations(&self, id: i32) -> impl Iterator<Item = (&ReplicaId, &Progress)> {
        self.replicas.range(ReplicaId::of_unknown_directory(id)..=ReplicaId::new(id, Uuid::max()))
    }

    pub(crate) fn last_contact_of(&self, voter: ReplicaId) -> Millis {
        self.progress(voter).last_fetch.unwrap_or(self.since).max(self.since)
    }
}

impl Quorum {
    /// The records that open an epoch: the leader change, and the voter set if the log's differs. Voters with new disks are
    /// `renewed`: their entries match any replica with their ID.
    pub(crate) fn start_of_epoch(&self, granting_voters: Vec<i32>, renewed: &[i32]) -> Vec<ControlRecord> {
        let voters = VoterSet::new(self.voters().iter().cloned().map(|voter| {
            let is_renewed = renewed.contains(&voter.replica.id);
            let replica = ReplicaId::of_unknown_directory(voter.replica.id);
            if is_renewed { Voter { replica, ..voter } } else { voter }
        }));
        let mut records = vec![ControlRecord::LeaderChange {
            leader_id: self.config.local.id,
            voters: voters.iter().map(|voter| voter.replica.id).collect(),
            granting_voters,
        }];
        let own = self.own_voter();
        let as_it_is =
            !self.voters.is_configured() && renewed.is_empty() && voters.get(own.replica.id) == Some(&own);
        if self.is_voter() && !as_it_is {
            records.push(ControlRecord::Voters(voters.with(own)));
        }
        records
    }

    /// This replica's desired entry in the voter set.
    pub(crate) fn own_voter(&self) -> Voter {
        let known = self.voters().get(self.config.local.id).map(|voter| voter.endpoints.clone());
        let endpoints = match self.config.local_endpoints.as_slice() {
            [] => known.unwrap_or_default(),
            endpoints => endpoints.to_vec(),
        };
        Voter { replica: self.config.local, endpoints }
    }

    pub(crate) fn poll_leader(&mut self, step: &mut Step<'_>) {
        if let Role::Leader(leader) = &self.role
            && self.quorum_deadline(leader) <= step.now
        {
            return self.resign(step);
        }
        self.expire_parked(step);
        self.poll_pipelines(step);
        self.follow_files(step);
        self.poll_change(step);
        self.announce_epoch(step);
    }

    pub(crate) fn leader_deadline(&self, leader: &Leader) -> Millis {
        let parked = leader.parked.values().map(|parked| parked.deadline);
        let parked = parked.chain(leader.pipelines.values().map(LeaderPipeline::next_tick));
        let announce = self.voters().iter().filter(|voter| voter.replica.id != self.config.local.id);
        let announce = announce.map(|voter| self.next_announcement(leader, voter.replica));
        let change = leader.change.as_ref().map(|change| change.deadline);
        let all = parked.chain(announce).chain(change).chain([self.quorum_deadline(leader)]);
        all.min().unwrap_or(Millis::NEVER)
    }

    /// When the leader loses its quorum, unless more fetches arrive.
    fn quorum_deadline(&self, leader: &Leader) -> Millis {
        let limit = self.config.fetch_timeout_ms + self.config.fetch_timeout_ms / 2;
        self.majority_contact(leader).plus(limit)
    }

    /// The latest time since which a majority has fetched; `Millis::NEVER` for a single voter.
    pub(crate) fn majority_contact(&self, leader: &Leader) -> Millis {
        let voters = self.voters();
        let mut contacts: Vec<Millis> = voters
            .iter()
            .map(|voter| match voter.replica.names(self.config.local) {
                true => Millis::NEVER,
                false => leader.last_contact_of(voter.replica),
            })
            .collect();
        contacts.sort_unstable_by(|a, b| b.cmp(a));
        contacts.get(voters.majority() - 1).copied().unwrap_or(Millis::NEVER)
    }

    /// When the leadership should next be announced to a voter: immediately, and again after it has been unresponsive for a
    /// while.
    fn next_announcement(&self, leader: &Leader, voter: ReplicaId) -> Millis {
        let pause = (self.config.fetch_timeout_ms / 2).max(1);
        let announced = leader.announced.get(&voter.id).copied();
        let contacts = leader.progress(voter).last_fetch;
        let next = announced.max(contacts).map_or(Millis(0), |moment| moment.plus(pause));
        match self.requests.not_before(Peer::Node(voter.id), Kind::BeginEpoch) {
            Some(not_before) => next.max(not_before),
            None => Millis::NEVER,
        }
    }

    fn announce_epoch(&mut self, step: &mut Step<'_>) {
        let Role::Leader(leader) = &self.role else { return };
        let others = self.voters().iter().map(|voter| voter.replica);
        let due: Vec<ReplicaId> = others
            .filter(|voter| voter.id != self.config.local.id)
            .filter(|voter| self.next_announcement(leader, *voter) <= step.now)
            .collect();
        for voter in due {
            let to = Peer::Node(voter.id);
            let deadline = step.now.plus(self.config.request_timeout_ms);
            let correlation = self.requests.open(to, Kind::BeginEpoch, deadline);
            let request = Request::BeginQuorumEpoch(BeginQuorumEpochRequest {
                voter,
                leader_id: self.config.local.id,
                leader_epoch: self.vote.epoch,
            });
            step.push(Action::Send { to, correlation, request });
            if let Role::Leader(leader) = &mut self.role {
                leader.announced.insert(voter.id, step.now);
            }
        }
    }

    /// Schedules a prompt resend of an announcement that may not have arrived.
    pub(crate) fn on_begin_epoch_lost(&mut self, to: Peer) {
        if let (Role::Leader(leader), Peer::Node(id)) = (&mut self.role, to) {
            leader.announced.remove(&id);
        }
    }

    /// Rejects a request that only the leader of `epoch` can serve.
    pub(crate) fn refuse_unless_leader_of(&self, epoch: i32) -> Result<(), ErrorCode> {
        if epoch < self.vote.epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if epoch > self.vote.epoch {
            return Err(ErrorCode::UnknownLeaderEpoch);
        }
        match self.role {
            Role::Leader(_) => Ok(()),
            _ => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    pub(crate) fn on_fetch(&mut self, correlation: u64, request: FetchRequest, step: &mut Step<'_>) {
        if let Err(error) = self.validate_fetch(&request, step.now) {
            self.end_pipeline(request.replica, step);
            return self.reply_fetch_error(correlation, error, step);
        }
        let position = position(step.log, request.fetch_offset, request.last_fetched_epoch);
        if let (Position::Valid, Some(pipelined)) = (&position, request.pipelined) {
            return self.on_pipelined_fetch(correlation, &request, pipelined, step);
        }
        self.end_pipeline(request.replica, step);
        match position {
            Position::Diverging(diverging_epoch) => {
                let diverging_epoch = Some(diverging_epoch);
                let response = FetchResponse { diverging_epoch, ..self.empty_fetch(step.log) };
                step.reply(correlation, Response::Fetch(response));
            }
            Position::Snapshot(snapshot_id) => {
                let snapshot_id = Some(snapshot_id);
                let response = FetchResponse { snapshot_id, ..self.empty_fetch(step.log) };
                step.reply(correlation, Response::Fetch(response));
            }
            Position::Valid => {
                self.acknowledge(&request, step);
                self.serve_or_park(correlation, &request, step);
            }
        }
    }

    fn validate_fetch(&mut self, request: &FetchRequest, now: Millis) -> Result<(), ErrorCode> {
        self.refuse_unless_leader_of(request.current_leader_epoch)
            .map_err(|error| self.or_duplicate_id(error, request.replica.id, now))?;
        if request.fetch_offset < 0
            || request.last_fetched_epoch < 0
            || request.last_fetched_epoch > request.current_leader_epoch
            || request.replica.id < 0
            || request.replica == self.config.local
        {
            return Err(ErrorCode::InvalidRequest);
        }
        self.record_contact(request.replica, now)
    }

    /// Makes a follower report a duplicate ID too, if its live leader has the requester's ID.
    fn or_duplicate_id(&self, error: ErrorCode, replica: i32, now: Millis) -> ErrorCode {
        let of_leader = self.vote.leader == Some(replica) && self.has_live_leader(now);
        if of_leader && error == ErrorCode::NotLeaderOrFollower { ErrorCode::DuplicateVoter } else { error }
    }

    /// Whether a replica with the ID of `replica` and another directory is or may be alive. The incarnation of a voter that is in
    /// the voter set is never rejected.
    fn has_duplicate_id(&self, replica: ReplicaId, now: Millis) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        if replica.id == self.config.local.id {
            return replica != self.config.local;
        }
        let lives = |moment: Millis| moment.plus(self.config.fetch_timeout_ms) > now;
        if let Some(voter) = self.voters().get(replica.id).map(|voter| voter.replica)
            && !voter.directory.is_nil()
        {
            if voter == replica {
                return false;
            }
            if lives(leader.last_contact_of(voter)) {
                return true;
            }
        }
        let mut incarnations = leader.incarnations(replica.id);
        incarnations.any(|(other, progress)| *other != replica && progress.last_fetch.is_some_and(lives))
    }

    /// Records that a replica is alive. Fails if another one has its ID, or if too many are tracked.
    fn record_contact(&mut self, replica: ReplicaId, now: Millis) -> Result<(), ErrorCode> {
        if self.has_duplicate_id(replica, now) {
            return Err(ErrorCode::DuplicateVoter);
        }
        let voters = self.voters.last();
        let Role::Leader(leader) = &mut self.role else { return Err(ErrorCode::NotLeaderOrFollower) };
        if leader.replicas.len() >= MAX_REPLICAS && !leader.replicas.contains_key(&replica) {
            leader.replicas.retain(|known, progress| {
                let fresh = progress.last_fetch.is_some_and(|last| last.plus(OBSERVER_SESSION_MS) > now);
                voters.contains(*known) || fresh
            });
            leader
                .configured
                .retain(|known, _| *known == self.config.local || leader.replicas.contains_key(known));
            if leader.replicas.len() >= MAX_REPLICAS && !voters.contains(replica) {
                return Err(ErrorCode::RequestTimedOut);
            }
        }
        leader.replicas.entry(replica).or_default().last_fetch = Some(now);
        Ok(())
    }

    /// Treats a fetch that matches the log as the acknowledgement of everything below its offset.
    pub(crate) fn acknowledge(&mut self, request: &FetchRequest, step: &mut Step<'_>) {
        let end = step.log.end().offset;
        let high_watermark = self.high_watermark;
        let Role::Leader(leader) = &mut self.role else { return };
        let progress = leader.replicas.entry(request.replica).or_default();
        if request.fetch_offset >= high_watermark.max(progress.leader_end.min(end)) {
            progress.last_caught_up = Some(step.now);
        } else if request.pipelined.is_some() && request.fetch_offset >= progress.leader_end {
            progress.last_caught_up = progress.last_caught_up.max(progress.leader_end_at);
        }
        // Under constant load, a pipelined fetch never reaches the log end that its predecessor saw.
        if request.pipelined.is_none() || request.fetch_offset >= progress.leader_end {
            (progress.leader_end, progress.leader_end_at) = (end, Some(step.now));
        }
        progress.end_offset = Some(request.fetch_offset);
        self.advance_high_watermark(step);
    }

    fn serve_or_park(&mut self, correlation: u64, request: &FetchRequest, step: &mut Step<'_>) {
        let response = self.served_fetch(request.replica, request.fetch_offset, step.log);
        let Role::Leader(leader) = &mut self.role else {
            // The acknowledgement committed this leader's own removal, and it resigned.
            return self.reply_fetch_error(correlation, ErrorCode::NotLeaderOrFollower, step);
        };
        let news = response.records.is_some() || response.high_watermark > request.high_watermark;
        if news || request.max_wait_ms == 0 {
            return step.reply(correlation, Response::Fetch(response));
        }
        let wait = request.max_wait_ms.min(self.config.fetch_timeout_ms / 2);
        let parked = Parked {
            correlation,
            fetch_offset: request.fetch_offset,
            high_watermark: request.high_watermark,
            deadline: step.now.plus(wait.max(1)),
        };
        if let Some(replaced) = leader.parked.insert(request.replica, parked) {
            step.reply(replaced.correlation, Response::Fetch(response));
        }
    }

    pub(crate) fn reply_fetch_error(&self, correlation: u64, error: ErrorCode, step: &mut Step<'_>) {
        let response = FetchResponse { error, ..self.empty_fetch(step.log) };
        step.reply(correlation, Response::Fetch(response));
    }

    pub(crate) fn empty_fetch(&self, log: &dyn LogView) -> FetchResponse {
        FetchResponse {
            error: ErrorCode::None,
            leader: self.current_leader(),
            high_watermark: self.reported_high_watermark(),
            log_start_offset: log.start().offset,
            diverging_epoch: None,
            snapshot_id: None,
            records: None,
        }
    }

    /// The end of the entries that a replica may fetch.
    ///
    /// A new disk of a voter cannot be a candidate, and rejects every shorter log. If an election may need its vote, it therefore
    /// gets only committed entries. It could otherwise keep entries that every candidate has lost, and no leader would be elected
    /// again. The previous voter set counts while a crash can undo the last one.
    pub(crate) fn fetch_limit(&self, replica: ReplicaId, log: &dyn LogView) -> i64 {
        let may_be_needed = !self.voters().contains(replica)
            && (self.voters().may_need_new_disk(replica)
                || (self.has_uncommitted_voters() && self.voters.previous().may_need_new_disk(replica)));
        if may_be_needed { self.high_watermark } else { log.end().offset }
    }

    fn served_fetch(&self, replica: ReplicaId, offset: i64, log: &dyn LogView) -> FetchResponse {
        let end_offset = self.fetch_limit(replica, log);
        let records = (end_offset > offset).then_some(RecordRange { base_offset: offset, end_offset });
        FetchResponse { records, ..self.empty_fetch(log) }
    }

    /// The high watermark to report, which is valid only once an entry of this epoch is below it.
    pub(crate) fn reported_high_watermark(&self) -> i64 {
        match &self.role {
            Role::Leader(leader) if self.high_watermark > leader.epoch_start => self.high_watermark,
            _ => -1,
        }
    }

    /// Completes the parked fetches for which there are new entries or a higher high watermark (KIP-1166).
    pub(crate) fn complete_parked(&mut self, step: &mut Step<'_>) {
        let announced = self.reported_high_watermark();
        let has_news =
            |parked: &Parked, limit: i64| limit > parked.fetch_offset || announced > parked.high_watermark;
        self.respond_to_parked(has_news, step);
    }

    fn expire_parked(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        self.respond_to_parked(|parked, _| parked.deadline <= now, step);
    }

    /// Responds to the parked fetches that are `due`, given the fetch limit of their replica.
    fn respond_to_parked(&mut self, due: impl Fn(&Parked, i64) -> bool, step: &mut Step<'_>) {
        let Role::Leader(leader) = &self.role else { return };
        let mut served = Vec::new();
        for (replica, parked) in &leader.parked {
            if due(parked, self.fetch_limit(*replica, step.log)) {
                let response = self.served_fetch(*replica, parked.fetch_offset, step.log);
                step.reply(parked.correlation, Response::Fetch(response));
                served.push(*replica);
            }
        }
        let Role::Leader(leader) = &mut self.role else { return };
        for replica in served {
            leader.parked.remove(&replica);
        }
    }

    pub(crate) fn on_fetch_snapshot(
        &mut self,
        correlation: u64,
        request: FetchSnapshotRequest,
        step: &mut Step<'_>,
    ) {
        let (error, size) = match self.validate_fetch_snapshot(&request, step) {
            Ok(size) => (ErrorCode::None, size),
            Err(error) => (error, 0),
        };
        let left = size.saturating_sub(request.position).min(u64::from(request.max_bytes));
        let response = FetchSnapshotResponse {
            error,
            leader: self.current_leader(),
            snapshot_id: request.snapshot_id,
            size,
            position: request.position,
            bytes: u32::try_from(left).unwrap_or(u32::MAX),
        };
        step.reply(correlation, Response::FetchSnapshot(response));
    }

    fn validate_fetch_snapshot(
        &mut self,
        request: &FetchSnapshotRequest,
        step: &Step<'_>,
    ) -> Result<u64, ErrorCode> {
        self.refuse_unless_leader_of(request.current_leader_epoch)?;
        if request.replica.id < 0 || request.replica == self.config.local {
            return Err(ErrorCode::InvalidRequest);
        }
        self.record_contact(request.replica, step.now)?;
        let size = step.log.snapshot_size(request.snapshot_id).ok_or(ErrorCode::SnapshotNotFound)?;
        if request.position >= size {
            return Err(ErrorCode::PositionOutOfRange);
        }
        Ok(size)
    }

    /// Moves the high watermark to what a majority has flushed, if an entry of this epoch is part of it: entries of
    /// earlier epochs are committed only along with one of the current (Raft, 5.4.2).
    pub(crate) fn advance_high_watermark(&mut self, step: &mut Step<'_>) {
        let Role::Leader(leader) = &self.role else { return };
        let end = step.log.end().offset;
        let mut flushed: Vec<i64> = self
            .voters()
            .iter()
            .map(|voter| match voter.replica.names(self.config.local) {
                true => step.log.flushed(),
                false => leader.progress(voter.replica).end_offset.unwrap_or(-1),
            })
            .collect();
        flushed.sort_unstable_by(|a, b| b.cmp(a));
        let Some(by_majority) = flushed.get(self.voters().majority() - 1) else { return };
        let committed = (*by_majority).min(end);
        if committed > leader.epoch_start && committed > self.high_watermark {
            self.set_high_watermark(committed, step);
            self.on_committed(step);
            self.complete_parked(step);
        }
    }

    /// Whether a fetch is parked here.
    pub fn has_parked_fetch(&self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        !leader.parked.is_empty() || leader.pipelines.values().any(|pipeline| !pipeline.parked.is_empty())
    }

    /// Whether a flush can advance the commit now. It cannot while the leader has flushed more than the followers that a majority
    /// needs. Their next acknowledgements come first, and a flush that starts then finishes before the following ones.
    pub fn awaits_flush(&self, log: &dyn LogView) -> bool {
        let Role::Leader(leader) = &self.role else { return true };
        let flushed = Some(log.flushed());
        let others = self.voters().iter().filter(|voter| !voter.replica.names(self.config.local));
        let level = others.filter(|voter| leader.progress(voter.replica).end_offset >= flushed).count();
        level + 1 >= self.voters().majority()
    }

    pub(crate) fn on_describe(&mut self, correlation: u64, step: &mut Step<'_>) {
        let response = self.describe(step.log, step.now);
        step.reply(correlation, Response::DescribeQuorum(response));
    }

    /// The response to [`Request::DescribeQuorum`]. A leader reports every replica's progress, and any other replica reports only
    /// the leader.
    pub fn describe(&self, log: &dyn LogView, now: Millis) -> DescribeQuorumResponse {
        let leader = self.current_leader();
        match &self.role {
            Role::Leader(state) => {
                let (voters, observers) = self.describe_replicas(state, log, now);
                let high_watermark = self.reported_high_watermark();
                DescribeQuorumResponse { error: ErrorCode::None, leader, high_watermark, voters, observers }
            }
            _ => DescribeQuorumResponse {
                error: ErrorCode::NotLeaderOrFollower,
                leader,
                high_watermark: -1,
                voters: Vec::new(),
                observers: Vec::new(),
            },
        }
    }

    fn describe_replicas(
        &self,
        leader: &Leader,
        log: &dyn LogView,
        now: Millis,
    ) -> (Vec<ReplicaState>, Vec<ReplicaState>) {
        let state = |replica: ReplicaId, progress: Progress| ReplicaState {
            replica,
            log_end_offset: progress.end_offset.unwrap_or(-1),
            last_fetch: progress.last_fetch,
            last_caught_up: progress.last_caught_up,
        };
        let own = ReplicaState {
            replica: self.config.local,
            log_end_offset: log.flushed(),
            last_fetch: None,
            last_caught_up: Some(now),
        };
        let voters = self.voters().iter().map(|voter| match voter.replica.names(self.config.local) {
            true => own,
            false => state(voter.replica, leader.progress(voter.replica)),
        });
        let observers = leader.replicas.iter().filter(|(replica, progress)| {
            let fresh = progress.last_fetch.is_some_and(|last| last.plus(OBSERVER_SESSION_MS) > now);
            fresh && !self.voters().contains(**replica)
        });
        (voters.collect(), observers.map(|(replica, progress)| state(*replica, *progress)).collect())
    }

    /// Gives up leadership of this epoch. Does nothing on a replica that is not the leader.
    pub(crate) fn resign(&mut self, step: &mut Step<'_>) {
        self.resign_for(&[], step);
    }

    /// Resigns, and names the `preferred` voters as the first successors.
    pub(crate) fn resign_for(&mut self, preferred: &[i32], step: &mut Step<'_>) {
        let Role::Leader(leader) = &self.role else { return };
        let others = self.voters().iter().map(|voter| voter.replica);
        let mut successors: Vec<ReplicaId> =
            others.filter(|voter| voter.id != self.config.local.id).collect();
        successors.sort_by_key(|voter| {
            std::cmp::Reverse((preferred.contains(&voter.id), leader.progress(*voter).end_offset))
        });
        let timeout = self.config.election_timeout_ms;
        let deadline = step.now.plus(timeout + self.jitter(timeout));
        let unacknowledged = successors.iter().map(|voter| voter.id).collect();
        self.detach(Role::Resigned(Resigned { deadline, successors, unacknowledged }), step);
    }

    /// Fails everything that was waiting on this leader.
    pub(crate) fn end_leadership(&mut self, leader: Leader, step: &mut Step<'_>) {
        self.contact = Some(self.majority_contact(&leader).min(step.now));
        for parked in leader.parked.values() {
            self.reply_fetch_error(parked.correlation, ErrorCode::NotLeaderOrFollower, step);
        }
        for pipeline in leader.pipelines.values() {
            self.reject_parked(pipeline, ErrorCode::NotLeaderOrFollower, step);
        }
        if let Some(change) = leader.change {
            self.reply_change(
                change,
                ErrorCode::NotLeaderOrFollower,
                "this node no longer leads the quorum",
                step,
            );
        }
        step.push(Action::LostLeadership { epoch: leader.epoch });
    }

    pub(crate) fn poll_resigned(&mut self, step: &mut Step<'_>) {
        let Role::Resigned(resigned) = &mut self.role else { return };
        if resigned.deadline <= step.now {
            if self.stopping {
                resigned.unacknowledged.clear();
                resigned.deadline = Millis::NEVER;
                return;
            }
            let role = self.unattached(step.now, self.config.election_timeout_ms);
            self.change_role(role, step);
            if self.may_campaign(step.log) {
                self.become_prospective(step);
            }
            return;
        }
        let (successors, unacknowledged) = (resigned.successors.clone(), resigned.unacknowledged.clone());
        for id in unacknowledged {
            let to = Peer::Node(id);
            if !self.requests.ready(to, Kind::EndEpoch, step.now) {
                continue;
            }
            let deadline = step.now.plus(self.config.request_timeout_ms);
            let correlation = self.requests.open(to, Kind::EndEpoch, deadline);
            let request = Request::EndQuorumEpoch(EndQuorumEpochRequest {
                leader_id: self.config.local.id,
                leader_epoch: self.vote.epoch,
                preferred_successors: successors.clone(),
            });
            step.push(Action::Send { to, correlation, request });
        }
    }

    pub(crate) fn on_end_epoch_response(&mut self, from: Peer) {
        if let (Role::Resigned(resigned), Peer::Node(id)) = (&mut self.role, from) {
            resigned.unacknowledged.remove(&id);
        }
    }
}

/// Compares a fetch position with the leader's log, as `ReplicatedLog.validateOffsetAndEpoch` does.
fn position(log: &dyn LogView, offset: i64, epoch: i32) -> Position {
    let start = log.start();
    let below_start =
        offset < start.offset || epoch < start.epoch || (offset == start.offset && epoch != start.epoch);
    if let Some(snapshot) = log.replica_snapshot().filter(|snapshot| snapshot.offset > 0)
        && (offset == 0 || below_start)
    {
        return Position::Snapshot(snapshot);
    }
    if offset == 0 && start.offset == 0 {
        return Position::Valid;
    }
    let known = log.end_offset_for_epoch(epoch);
    if known.epoch == epoch && known.offset >= offset { Position::Valid } else { Position::Diverging(known) }
}
