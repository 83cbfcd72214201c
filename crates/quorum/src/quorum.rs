//! The state machine: the entry point `step`, and the transitions between roles.
//!
//! Invariants, all asserted: the epoch never decreases. A replica votes at most once per epoch. The high watermark never
//! decreases and never passes the log end. A role change drops all in-flight requests.

use std::collections::BTreeSet;

use crate::action::{Action, Fatal};
use crate::config::{Config, ConfigError};
use crate::configured_voters::ConfiguredVoters;
use crate::event::{Event, Failure, Start};
use crate::follower::Follower;
use crate::leader::Leader;
use crate::log_view::LogView;
use crate::message::{CurrentLeader, ErrorCode, Peer, Request, Response};
use crate::requests::{Kind, Requests};
use crate::role::{Role, RoleName, Unattached};
use crate::voters::{ReplicaId, VoterHistory, VoterSet};
use crate::{FetchWindow, LogOffset, Millis, VoteState};

/// More role changes than one step can need. Exceeding it means that two roles alternate forever.
const MAX_ROLE_CHANGES_PER_STEP: u32 = 16;
/// For how many fetch timeouts a replica tolerates reports that its ID is taken. Its own former incarnation is forgotten after
/// one, and a response may be in flight for another.
const DUPLICATE_ID_TIMEOUTS: u64 = 3;

/// One replica's consensus state machine. See the crate's documentation.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Quorum {
    pub(crate) config: Config,
    /// The current epoch, vote and leader. The leader may be newer than the one on disk.
    pub(crate) vote: VoteState,
    /// The state on disk.
    durable: VoteState,
    pub(crate) role: Role,
    pub(crate) voters: VoterHistory,
    /// The voters in this replica's configuration files.
    pub(crate) configured: Option<ConfiguredVoters>,
    /// See [`Start::claims_vote`].
    pub(crate) claims_vote: bool,
    /// The log was empty at startup.
    pub(crate) started_empty: bool,
    /// The log is known to have everything that any disk with this node ID has acknowledged. See `unknown_directory.rs`.
    pub(crate) has_acknowledged_entries: bool,
    /// The disk has a [`Start::caught_up_at`] that the log covers.
    pub(crate) has_persisted_catch_up: bool,
    /// See [`Event::SourceCommitted`].
    pub(crate) source_committed: i64,
    pub(crate) high_watermark: i64,
    pub(crate) damaged: bool,
    /// See [`Start::shared_end`].
    pub(crate) shared_end: Option<LogOffset>,
    /// The snapshot that the shell is installing in place of the log.
    pub(crate) installing: Option<LogOffset>,
    pub(crate) stopping: bool,
    shutdown_complete: bool,
    halted: bool,
    /// The number of elections since a leader was last known, which increases the backoff.
    pub(crate) attempts: u32,
    /// The last leader, if it became unresponsive and has no successor yet. Two candidates that split the other votes would
    /// otherwise wait for its vote until the election times out.
    pub(crate) silent: Option<i32>,
    pub(crate) requests: Requests,
    /// The last contact with a leader or, on the leader, with a majority.
    pub(crate) contact: Option<Millis>,
    /// The epoch in which this node's ID was reported as taken, and the time of the first report.
    pub(crate) taken: Option<(i32, Millis)>,
    reported_leader: (Option<i32>, i32),
    pub(crate) timer: Millis,
    pub(crate) role_changes: u32,
}

/// Whether a response reports that another replica with the requester's ID is alive.
fn reports_duplicate_id(response: &Response) -> bool {
    let error = match response {
        Response::Vote(response) => response.error,
        Response::Fetch(response) => response.error,
        Response::FetchSnapshot(response) => response.error,
        _ => return false,
    };
    error == ErrorCode::DuplicateVoter
}

/// The context of one step.
pub(crate) struct Step<'a> {
    pub(crate) log: &'a dyn LogView,
    pub(crate) now: Millis,
    pub(crate) actions: Vec<Action>,
    /// An action of this step changes the log, so the view is out of date until the next step.
    pub(crate) log_changes: bool,
}

impl<'a> Step<'a> {
    fn new(log: &'a dyn LogView, now: Millis) -> Self {
        Self { log, now, actions: Vec::new(), log_changes: false }
    }

    pub(crate) fn push(&mut self, action: Action) {
        self.actions.push(action);
    }

    pub(crate) fn reply(&mut self, correlation: u64, response: Response) {
        self.push(Action::Reply { correlation, response });
    }
}

/// A replica that starts without a known leader begins an election after one to two times this fraction of the election timeout.
const START_SHARE: u64 = 16;

impl Quorum {
    /// Starts a replica. Of several voters it comes up as a follower or unattached; a single voter leads at once.
    ///
    /// `log` must have been recovered: a torn tail cut off, the rest flushed.
    pub fn start(
        config: Config,
        start: Start,
        log: &dyn LogView,
        now: Millis,
    ) -> Result<(Self, Vec<Action>), ConfigError> {
        config.validate()?;
        let durable = start.vote.unwrap_or_default();
        let log_epoch = log.end().epoch.max(config.conversion.map_or(0, |conversion| conversion.epoch));
        let mut vote = if durable.epoch < log_epoch { VoteState::unknown(log_epoch) } else { durable };
        if vote.leader == Some(config.local.id) {
            // Entries of that epoch may have been lost with the page cache, so this replica must not continue to lead it.
            vote.leader = None;
        }
        let committed = log.snapshot().map_or(0, |snapshot| snapshot.offset).max(log.start().offset);
        let mut quorum = Self {
            voters: VoterHistory::new(config.voters.clone(), start.voters, start.transplanted),
            configured: ConfiguredVoters::at_start(&config, now),
            claims_vote: start.claims_vote,
            started_empty: log.end().offset == 0,
            has_acknowledged_entries: false,
            has_persisted_catch_up: start.caught_up_at.is_some_and(|position| log.end().covers(position)),
            source_committed: 0,
            vote,
            durable,
            role: Role::Unattached(Unattached { deadline: Millis::NEVER, probe: 0 }),
            high_watermark: committed,
            damaged: start.damaged,
            shared_end: start.shared_end,
            installing: None,
            stopping: false,
            shutdown_complete: false,
            halted: false,
            attempts: 0,
            silent: None,
            requests: Requests::default(),
            contact: None,
            taken: None,
            reported_leader: (None, 0),
            timer: Millis::NEVER,
            role_changes: 0,
            config,
        };
        quorum.has_acknowledged_entries =
            !start.transplanted && quorum.starts_with_acknowledged_entries(durable, log.end());
        let mut step = Step::new(log, now);
        quorum.role = match vote.leader {
            Some(_) => Role::Follower(Follower::new(now.plus(quorum.config.fetch_timeout_ms))),
            None if quorum.is_unconfirmed_only_voter() => {
                Role::Unattached(Unattached { deadline: now.plus(quorum.discovery_timeout_ms()), probe: 0 })
            }
            // At startup there is no need to wait a full timeout for a leader, because pre-vote protects one that the others
            // follow.
            None => quorum.unattached(now, quorum.config.election_timeout_ms / START_SHARE),
        };
        if quorum.damaged && quorum.shared_end.is_none() && quorum.is_only_voter() {
            quorum.halt(Fatal::OnlyCopyDamaged, &mut step);
        }
        quorum.finish(&mut step);
        Ok((quorum, step.actions))
    }

    /// Handles one event and returns the resulting actions, in order.
    ///
    /// `now` must not decrease between calls. The order of the actions is the order of durability; see [`Action`].
    pub fn step(&mut self, event: Event, log: &dyn LogView, now: Millis) -> Vec<Action> {
        let mut step = Step::new(log, now);
        if self.halted {
            return step.actions;
        }
        self.role_changes = 0;
        if event == Event::Tick {
            // The timer has fired, so it must be set again even for the same time.
            self.timer = Millis::NEVER;
        }
        // Expire requests first, so that a process that was paused does not mistake stale responses for fresh ones.
        for (peer, kind) in self.requests.expire(now) {
            self.on_failure(peer, kind, Failure::Lost, &mut step);
        }
        self.handle(event, &mut step);
        self.finish(&mut step);
        step.actions
    }

    /// The current epoch.
    pub fn epoch(&self) -> i32 {
        self.vote.epoch
    }

    /// The leader of the current epoch, when known.
    pub fn leader(&self) -> Option<i32> {
        self.vote.leader
    }

    /// Whether this replica's fetches are rejected, because another directory has its node ID in the current epoch.
    pub fn is_id_taken(&self) -> bool {
        self.taken.is_some_and(|(epoch, _)| epoch == self.vote.epoch)
    }

    /// This replica's role.
    pub fn role(&self) -> RoleName {
        match &self.role {
            Role::Leader(_) => RoleName::Leader,
            Role::Resigned(_) => RoleName::Resigned,
            Role::Prospective(_) => RoleName::Prospective,
            Role::Candidate(_) => RoleName::Candidate,
            Role::Unattached(_) | Role::Follower(_) if !self.is_voter() => RoleName::Observer,
            Role::Unattached(_) => RoleName::Unattached,
            Role::Follower(_) => RoleName::Follower,
        }
    }

    /// Everything below this offset is committed, as far as this replica knows.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// The voters in effect: the newest set of the log, committed or not.
    pub fn voters(&self) -> &VoterSet {
        self.voters.last()
    }

    /// Whether the voters come only from the configuration, so that an election must be unanimous.
    pub fn needs_all_voters(&self) -> bool {
        self.voters.is_configured()
    }

    /// Whether this replica is one of the voters in effect.
    pub fn is_voter(&self) -> bool {
        self.voters().contains(self.config.local)
    }

    /// This replica's last contact with an active leader. For a follower, that is its last successful fetch. For a leader, it is
    /// the last time by which a majority, including itself, had fetched; a single voter is always in contact. The value is kept
    /// when the leader is lost, and is `None` until there has been one. Nothing that a client sees is newer.
    pub fn last_contact(&self, now: Millis) -> Option<Millis> {
        match &self.role {
            Role::Leader(leader) => Some(self.majority_contact(leader).min(now)),
            _ => self.contact,
        }
    }

    /// The fetches that this replica keeps in flight as a follower.
    pub fn fetch_window(&self) -> FetchWindow {
        self.config.fetch_window
    }

    /// When the next `Event::Tick` is due.
    pub fn next_tick(&self) -> Millis {
        self.timer
    }

    pub(crate) fn is_only_voter(&self) -> bool {
        self.is_voter() && self.voters().len() == 1
    }

    /// Whether this replica may request votes.
    pub(crate) fn may_campaign(&self, log: &dyn LogView) -> bool {
        (self.is_voter() || self.is_leaving() || self.campaigns_as_observer())
            && self.can_lead()
            && !self.may_be_outdated_only_voter(log)
    }

    /// Whether this replica's state allows it to lead, regardless of its membership.
    pub(crate) fn can_lead(&self) -> bool {
        !self.damaged && !self.stopping && self.installing.is_none() && !self.knows_existing_cluster()
    }

    /// Whether this replica was removed by a voter set that may be uncommitted. It may have the longest log, so it must be able
    /// to lead until that set is committed, without counting its own vote.
    pub(crate) fn is_leaving(&self) -> bool {
        self.has_uncommitted_voters()
            && !self.is_voter()
            && self.voters.previous().contains(self.config.local)
    }

    /// Whether the record of the voters in effect may be uncommitted.
    pub(crate) fn has_uncommitted_voters(&self) -> bool {
        self.voters.last_offset().is_some_and(|offset| offset >= self.high_watermark)
    }

    pub(crate) fn current_leader(&self) -> CurrentLeader {
        CurrentLeader { id: self.vote.leader, epoch: self.vote.epoch }
    }

    fn handle(&mut self, event: Event, step: &mut Step<'_>) {
        match event {
            Event::Tick => {}
            Event::Appended { voters } => {
                self.voters.append(voters);
                self.on_log_moved(step);
            }
            Event::Flushed | Event::Truncated => self.on_log_moved(step),
            Event::SnapshotInstalled { voters } => self.on_snapshot_installed(voters, step),
            Event::SnapshotRejected => self.on_snapshot_rejected(step.now),
            Event::Recalled { committed } => self.recall(committed, step),
            Event::EpochSeen(epoch) => drop(self.learn(CurrentLeader { id: None, epoch }, step)),
            Event::SourceCommitted(end) => self.source_committed = self.source_committed.max(end),
            Event::FetchWindow(window) => self.config.fetch_window = window,
            Event::Request { correlation, request } => self.on_request(correlation, request, step),
            Event::Response { from, correlation, response } => {
                if let Some(kind) = self.requests.close(from, correlation) {
                    self.on_response(from, kind, response, step);
                } else if self.is_pipelined(from, correlation) {
                    // An earlier fetch or its response is lost or late.
                    self.abandon_pipeline(from);
                }
            }
            Event::RequestFailed { to, correlation, failure } => {
                if let Some(kind) = self.requests.close(to, correlation) {
                    self.on_failure(to, kind, failure, step);
                } else if self.is_pipelined(to, correlation) {
                    self.on_failure(to, Kind::Fetch, failure, step);
                }
            }
            Event::Resign => self.resign(step),
            Event::TransferLeadership(preferred) => self.resign_for(&preferred, step),
            Event::Shutdown => {
                self.stopping = true;
                self.resign(step);
            }
        }
    }

    fn on_request(&mut self, correlation: u64, request: Request, step: &mut Step<'_>) {
        match request {
            Request::Vote(request) => self.on_vote(correlation, request, step),
            Request::BeginQuorumEpoch(request) => self.on_begin_epoch(correlation, request, step),
            Request::EndQuorumEpoch(request) => self.on_end_epoch(correlation, request, step),
            Request::Fetch(request) => self.on_fetch(correlation, request, step),
            Request::FetchSnapshot(request) => self.on_fetch_snapshot(correlation, request, step),
            Request::DescribeQuorum => self.on_describe(correlation, step),
            Request::AddVoter(request) => self.on_add_voter(correlation, request, step),
            Request::NameVoter(request) => self.on_name_voter(correlation, request, step),
            Request::RemoveVoter(request) => self.on_remove_voter(correlation, request, step),
            Request::UpdateVoter(request) => self.on_update_voter(correlation, request, step),
        }
    }

    fn on_response(&mut self, from: Peer, kind: Kind, response: Response, step: &mut Step<'_>) {
        let leader = match &response {
            Response::Vote(response) => response.leader,
            Response::BeginQuorumEpoch(response) | Response::EndQuorumEpoch(response) => response.leader,
            Response::Fetch(response) => response.leader,
            Response::FetchSnapshot(response) => response.leader,
            Response::DescribeQuorum(response) => response.leader,
            Response::AddVoter(response)
            | Response::RemoveVoter(response)
            | Response::UpdateVoter(response) => response.leader,
        };
        if reports_duplicate_id(&response) && self.is_replaced(leader.epoch, step) {
            return;
        }
        if self.learn(leader, step) {
            return;
        }
        match (kind, response) {
            (Kind::Vote, Response::Vote(response)) => self.on_vote_response(from, response, step),
            // A voter confirms the epoch by fetching, so this response adds nothing.
            (Kind::BeginEpoch, Response::BeginQuorumEpoch(_)) => {}
            (Kind::EndEpoch, Response::EndQuorumEpoch(_)) => self.on_end_epoch_response(from),
            (Kind::Fetch, Response::Fetch(response)) => self.on_fetch_response(from, response, step),
            (Kind::Fetch, Response::FetchSnapshot(response)) => {
                self.abandon_pipeline(from);
                self.on_fetch_snapshot_response(from, response, step);
            }
            (
                Kind::Membership,
                Response::AddVoter(response)
                | Response::RemoveVoter(response)
                | Response::UpdateVoter(response),
            ) => {
                self.on_membership_response(from, response, step);
            }
            (kind, _) => self.on_failure(from, kind, Failure::Lost, step),
        }
    }

    fn on_failure(&mut self, to: Peer, kind: Kind, failure: Failure, step: &mut Step<'_>) {
        if kind == Kind::Fetch {
            self.abandon_pipeline(to);
        }
        self.requests.back_off(to, kind, step.now.plus(self.config.retry_backoff_ms));
        match (kind, failure) {
            (Kind::Fetch, Failure::Refused) => self.on_leader_refused(to, step),
            (Kind::Fetch, Failure::Lost) => self.on_fetch_lost(to),
            (Kind::Vote, Failure::Refused) => self.on_voter_refused(to),
            (Kind::BeginEpoch, Failure::Lost) => self.on_begin_epoch_lost(to),
            (Kind::EndEpoch, Failure::Refused) => self.on_end_epoch_response(to),
            _ => {}
        }
    }

    /// Handles a report that another replica has this node's ID. That is temporary if it is this node's former incarnation, which
    /// a leader still remembers as a fetcher or a follower as its leader. If the reports persist, the other replica is alive.
    /// Returns whether this replica has stopped as a result.
    fn is_replaced(&mut self, epoch: i32, step: &mut Step<'_>) -> bool {
        let time_limit = self.config.fetch_timeout_ms.saturating_mul(DUPLICATE_ID_TIMEOUTS);
        match self.taken {
            Some((known, since)) if known == epoch => {
                if since.plus(time_limit) <= step.now {
                    let ReplicaId { id, directory } = self.config.local;
                    self.halt(Fatal::NodeIdTaken { id, directory }, step);
                }
            }
            _ => self.taken = Some((epoch, step.now)),
        }
        self.halted
    }

    /// Adopts the epoch and leader in a response. Returns whether that changed this replica's role, in which case the rest of the
    /// response is obsolete.
    pub(crate) fn learn(&mut self, leader: CurrentLeader, step: &mut Step<'_>) -> bool {
        let other = leader.id.filter(|id| *id != self.config.local.id);
        if leader.epoch > self.vote.epoch {
            match other {
                Some(id) => self.become_follower(leader.epoch, id, step),
                None => self.enter_epoch(leader.epoch, step),
            }
            return true;
        }
        let leaderless =
            !matches!(self.role, Role::Leader(_) | Role::Resigned(_)) && self.vote.leader.is_none();
        match other {
            Some(id) if leader.epoch == self.vote.epoch && leaderless => {
                self.become_follower(leader.epoch, id, step);
                true
            }
            _ => false,
        }
    }

    fn on_log_moved(&mut self, step: &mut Step<'_>) {
        match &self.role {
            Role::Leader(_) => {
                self.advance_high_watermark(step);
                self.complete_parked(step);
            }
            Role::Follower(_) => self.follow_high_watermark(step),
            _ => {}
        }
    }

    /// Runs the timers and the follow-up work of the last event, then reports what changed.
    fn finish(&mut self, step: &mut Step<'_>) {
        // This precedes the poll, which would otherwise request a vote that an operator has removed since.
        if self.claims_vote
            && !self.halted
            && self.voters.has_committed_vote(self.config.local, self.high_watermark)
        {
            self.set_vote_claim(false, step);
        }
        while !self.halted {
            let before = self.role_changes;
            self.poll(step);
            if before == self.role_changes {
                break;
            }
            assert!(
                self.role_changes < MAX_ROLE_CHANGES_PER_STEP,
                "role transitions do not terminate: {:?}",
                self.role
            );
        }
        self.voters.trim_below(step.log.start().offset);
        if self.halted {
            return;
        }
        debug_assert!(
            matches!(self.role, Role::Leader(_)) == (self.vote.leader == Some(self.config.local.id)),
            "the role contradicts the known leader: {:?}",
            self.role
        );
        let leader = (self.vote.leader, self.vote.epoch);
        if leader != self.reported_leader {
            self.reported_leader = leader;
            step.push(Action::LeaderChanged { leader: leader.0, epoch: leader.1 });
        }
        if self.stopping && !self.shutdown_complete && self.has_no_waiters() {
            self.shutdown_complete = true;
            step.push(Action::ShutdownComplete);
        }
        let deadline = self.role_deadline(step.log).min(self.requests.next_deadline(step.now));
        debug_assert!(deadline > step.now, "a deadline that has passed was not handled: {:?}", self.role);
        if deadline != self.timer {
            self.timer = deadline;
            step.push(Action::SetTimer(deadline));
        }
    }

    fn poll(&mut self, step: &mut Step<'_>) {
        match &self.role {
            Role::Unattached(_) => self.poll_unattached(step),
            Role::Prospective(_) | Role::Candidate(_) => self.poll_election(step),
            Role::Leader(_) => self.poll_leader(step),
            Role::Follower(_) => self.poll_follower(step),
            Role::Resigned(_) => self.poll_resigned(step),
        }
    }

    fn role_deadline(&self, log: &dyn LogView) -> Millis {
        match &self.role {
            Role::Unattached(unattached)
                if self.may_campaign(log) && !self.lacks_source_entries(log.end()) =>
            {
                unattached.deadline
            }
            Role::Unattached(_) => Millis::NEVER,
            Role::Prospective(election) | Role::Candidate(election) => election.deadline,
            Role::Leader(leader) => self.leader_deadline(leader),
            Role::Follower(_) if self.installing.is_some() => Millis::NEVER,
            Role::Follower(follower) => follower.deadline,
            Role::Resigned(resigned) => resigned.deadline,
        }
    }

    fn has_no_waiters(&self) -> bool {
        match &self.role {
            Role::Resigned(resigned) => resigned.unacknowledged.is_empty(),
            Role::Leader(_) => false,
            _ => true,
        }
    }

    /// The leaderless role, which starts an election after one to two times `wait`.
    pub(crate) fn unattached(&self, now: Millis, wait: u64) -> Role {
        Role::Unattached(Unattached { deadline: now.plus(wait + self.jitter(wait)), probe: 0 })
    }

    /// Updates the vote state, and persists it if the epoch or the vote changed. A new leader alone needs no flush, because a
    /// replica that forgets it still cannot vote twice.
    pub(crate) fn set_vote(&mut self, vote: VoteState, step: &mut Step<'_>) {
        assert!(vote.epoch >= self.vote.epoch, "the epoch went back: {:?} -> {vote:?}", self.vote);
        assert!(
            vote.epoch > self.vote.epoch
                || self.vote.voted_for.is_none()
                || vote.voted_for == self.vote.voted_for,
            "a second vote in one epoch: {:?} -> {vote:?}",
            self.vote
        );
        if (vote.epoch, vote.voted_for) != (self.durable.epoch, self.durable.voted_for) {
            self.durable = vote;
            step.push(Action::PersistVote(vote));
        }
        self.vote = vote;
    }

    /// Switches to `role`. The vote state must be up to date, because the responses sent here carry it.
    pub(crate) fn change_role(&mut self, role: Role, step: &mut Step<'_>) {
        self.role_changes += 1;
        self.requests.clear();
        let old = std::mem::replace(&mut self.role, role);
        if let Role::Leader(leader) = old {
            self.end_leadership(leader, step);
        }
    }

    /// Enters a later epoch whose leader isn't known.
    pub(crate) fn enter_epoch(&mut self, epoch: i32, step: &mut Step<'_>) {
        self.set_vote(VoteState::unknown(epoch), step);
        let role = self.unattached(step.now, self.config.election_timeout_ms);
        self.change_role(role, step);
    }

    /// Forgets the leader but stays in the epoch. `role` starts an election at its deadline, if this replica may.
    pub(crate) fn detach(&mut self, role: Role, step: &mut Step<'_>) {
        self.vote.leader = None;
        self.change_role(role, step);
    }

    pub(crate) fn become_follower(&mut self, epoch: i32, leader: i32, step: &mut Step<'_>) {
        let voted_for = self.vote.voted_for.filter(|_| epoch == self.vote.epoch);
        self.set_vote(VoteState { epoch, voted_for, leader: Some(leader) }, step);
        self.attempts = 0;
        self.silent = None;
        self.change_role(Role::Follower(Follower::new(step.now.plus(self.config.fetch_timeout_ms))), step);
    }

    /// Becomes the leader of the epoch with these votes. `newcomers` count only in a unanimous election.
    pub(crate) fn become_leader(
        &mut self,
        granting: &BTreeSet<i32>,
        newcomers: &BTreeSet<i32>,
        step: &mut Step<'_>,
    ) {
        debug_assert!(
            self.durable.epoch == self.vote.epoch && self.durable.voted_for == Some(self.config.local),
            "a replica leads without its own durable vote"
        );
        // If the log's voters form a majority, the newcomers must join like any other replica.
        let is_majority = !self.voters.is_configured() && self.voters().has_majority(granting);
        let counted = newcomers.iter().copied().filter(|_| !is_majority);
        let granting: Vec<i32> = granting.iter().copied().chain(counted.clone()).collect();
        // An entry without a directory ID already matches the newcomer.
        let is_recorded =
            |id: &i32| self.voters().get(*id).is_some_and(|voter| !voter.replica.directory.is_nil());
        let renewed: Vec<i32> = counted.filter(is_recorded).collect();
        self.has_acknowledged_entries = true;
        let start_offset = step.log.end().offset;
        self.vote.leader = Some(self.config.local.id);
        self.attempts = 0;
        self.silent = None;
        let own = self.configured.clone().map(|configured| (self.config.local, configured));
        let leader = Leader::new(self.vote.epoch, start_offset, step.now, own);
        self.change_role(Role::Leader(leader), step);
        if !renewed.is_empty() {
            step.push(Action::Renewed { voters: renewed.clone() });
        }
        let records = self.start_of_epoch(granting, &renewed);
        step.push(Action::AppendControl { epoch: self.vote.epoch, records });
        step.push(Action::BecameLeader { epoch: self.vote.epoch, start_offset });
        step.log_changes = true;
    }

    pub(crate) fn set_high_watermark(&mut self, offset: i64, step: &mut Step<'_>) {
        assert!(offset > self.high_watermark, "the high watermark went back to {offset}");
        assert!(
            offset <= step.log.end().offset || self.installing.is_some(),
            "the high watermark {offset} passed the log's end"
        );
        self.high_watermark = offset;
        step.push(Action::HighWatermark(offset));
    }

    /// Restores the high watermark from before the start. A leader advances its high watermark only through entries of its own
    /// epoch.
    fn recall(&mut self, committed: i64, step: &mut Step<'_>) {
        let reached = committed.min(step.log.end().offset);
        let is_free = self.installing.is_none() && !matches!(self.role, Role::Leader(_));
        if is_free && reached > self.high_watermark {
            self.set_high_watermark(reached, step);
        }
    }

    pub(crate) fn halt(&mut self, fatal: Fatal, step: &mut Step<'_>) {
        self.halted = true;
        step.push(Action::Fatal(fatal));
    }

    /// A number below `bound` that differs between replicas, epochs and attempts, and is the same in every replay.
    pub(crate) fn jitter(&self, bound: u64) -> u64 {
        let mut x = self.config.jitter ^ (u64::from(self.config.local.id.unsigned_abs()) << 40);
        for part in [u64::from(self.vote.epoch.unsigned_abs()), u64::from(self.attempts)] {
            x = x.wrapping_add(part).wrapping_add(0x9E37_79B9_7F4A_7C15);
            x = (x ^ (x >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
            x = (x ^ (x >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
            x ^= x >> 31;
        }
        x % bound.max(1)
    }
}
