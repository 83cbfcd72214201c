//! Voter set changes (KIP-853), one voter at a time.
//!
//! Invariants: a change starts only when both an entry of the leader's epoch and the last voter set are committed (the flaw found
//! in 2015 in Raft's single-server changes). A set takes effect when it is appended. A leader that is not in the committed set
//! resigns.

use crate::Millis;
use crate::action::Action;
use crate::configured_voters::{ConfiguredVoters, MAX_NAMED};
use crate::event::ControlRecord;
use crate::message::{
    AddVoterRequest, ErrorCode, MembershipResponse, NameVoterRequest, Peer, RemoveVoterRequest, Request,
    Response, UpdateVoterRequest,
};
use crate::quorum::{Quorum, Step};
use crate::requests::Kind;
use crate::role::Role;
use crate::voters::{ReplicaId, Voter, VoterSet};

/// The maximum time for which a change may keep its request waiting.
const MAX_CHANGE_MS: u64 = 300_000;

/// The API of the request, which determines the response type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Api {
    Add,
    Remove,
    Update,
}

/// The phase of a change.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Phase {
    /// The new voter hasn't fetched what is committed yet.
    CatchingUp(Voter),
    /// Its record is the first voter set at or above this offset.
    Committing(i64),
}

/// The change in progress.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Change {
    /// The correlation ID and API of its request; `None` if the configuration files triggered it.
    pub(crate) request: Option<(u64, Api)>,
    phase: Phase,
    pub(crate) deadline: Millis,
}

impl Quorum {
    pub(crate) fn on_add_voter(&mut self, correlation: u64, request: AddVoterRequest, step: &mut Step<'_>) {
        let voter = Voter { replica: request.voter, endpoints: request.endpoints };
        let refusal = self.refuse_change().or_else(|| {
            if voter.replica.id < 0 || voter.replica.directory.is_nil() {
                return Some((ErrorCode::InvalidRequest, "the voter has no id or no directory id"));
            }
            if self.voters().get(voter.replica.id).is_some() {
                return Some((
                    ErrorCode::DuplicateVoter,
                    "a voter with this id is part of the quorum already",
                ));
            }
            self.is_left_out(voter.replica).then_some((
                ErrorCode::InvalidRequest,
                "the node is not listed as a voter in its own configuration; update the configuration and restart it",
            ))
        });
        if let Some((error, message)) = refusal {
            return self.reply_membership(correlation, Api::Add, error, message, step);
        }
        let deadline = step.now.plus(request.timeout_ms.clamp(1, MAX_CHANGE_MS));
        self.begin_change(Change {
            request: Some((correlation, Api::Add)),
            phase: Phase::CatchingUp(voter),
            deadline,
        });
    }

    pub(crate) fn on_name_voter(&mut self, correlation: u64, request: NameVoterRequest, step: &mut Step<'_>) {
        let replica = ReplicaId::of_unknown_directory(request.id);
        let voters = self.voters().with(Voter { replica, endpoints: request.endpoints });
        let refusal = self.refuse_change().or_else(|| {
            if request.id < 0 || self.voters().get(request.id).is_some() {
                return Some((ErrorCode::DuplicateVoter, "the ID is invalid or already belongs to a voter"));
            }
            (!self.has_live_majority_of(&voters, step.now)).then_some((
                ErrorCode::InvalidRequest,
                "too few voters are reachable to add a voter that may be offline",
            ))
        });
        match refusal {
            Some((error, message)) => self.reply_membership(correlation, Api::Add, error, message, step),
            None => self.append_voters(Some((correlation, Api::Add)), voters, step),
        }
    }

    pub(crate) fn on_remove_voter(
        &mut self,
        correlation: u64,
        request: RemoveVoterRequest,
        step: &mut Step<'_>,
    ) {
        let refusal = self.refuse_change().or_else(|| {
            if !self.voters().contains(request.voter) {
                return Some((ErrorCode::VoterNotFound, "no voter has this id and directory id"));
            }
            if self.voters().len() == 1 {
                let message = "the only voter can't be removed; add another one first";
                return Some((ErrorCode::InvalidRequest, message));
            }
            self.is_contested(request.voter, step.now).then_some((
                ErrorCode::DuplicateVoter,
                "two live replicas use this node ID; stop one of them",
            ))
        });
        if let Some((error, message)) = refusal {
            return self.reply_membership(correlation, Api::Remove, error, message, step);
        }
        let voters = self.voters().without(request.voter.id);
        self.append_voters(Some((correlation, Api::Remove)), voters, step);
    }

    pub(crate) fn on_update_voter(
        &mut self,
        correlation: u64,
        request: UpdateVoterRequest,
        step: &mut Step<'_>,
    ) {
        let wrong_epoch = self.refuse_unless_leader_of(request.current_leader_epoch).err();
        if wrong_epoch.is_none() && request.named.len() <= MAX_NAMED {
            self.record_configured_voters(&request, step.now);
        }
        let refusal = wrong_epoch.map(|error| (error, "the request has a different leader epoch"));
        let refusal = refusal.or_else(|| self.refuse_change()).or_else(|| {
            if request.voter.directory.is_nil() {
                return Some((ErrorCode::InvalidRequest, "the voter has no directory id"));
            }
            let known = self.voters().contains(request.voter);
            (!known).then_some((ErrorCode::VoterNotFound, "no voter has this id and directory id"))
        });
        if let Some((error, message)) = refusal {
            return self.reply_membership(correlation, Api::Update, error, message, step);
        }
        let voters = self.voters().with(Voter { replica: request.voter, endpoints: request.endpoints });
        if voters == *self.voters() {
            return self.reply_membership(correlation, Api::Update, ErrorCode::None, "", step);
        }
        self.append_voters(Some((correlation, Api::Update)), voters, step);
    }

    /// Whether a voter and another replica with its ID are both alive. The other one may be requesting the removal in order to
    /// replace it.
    fn is_contested(&self, voter: ReplicaId, now: Millis) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let since = now.0.saturating_sub(self.config.fetch_timeout_ms);
        let lives = leader.last_contact_of(voter).0 > since;
        let mut others = leader.incarnations(voter.id).filter(|(other, _)| !voter.names(**other));
        lives && others.any(|(_, progress)| progress.last_fetch.is_some_and(|moment| moment.0 > since))
    }

    /// The reason why no voter change may start now, if any.
    pub(crate) fn refuse_change(&self) -> Option<(ErrorCode, &'static str)> {
        let Role::Leader(leader) = &self.role else {
            return Some((ErrorCode::NotLeaderOrFollower, "this node doesn't lead the quorum"));
        };
        if self.reported_high_watermark() < 0 {
            return Some((
                ErrorCode::RequestTimedOut,
                "the leader has not committed an entry in its epoch yet; try again",
            ));
        }
        let uncommitted = self.voters.last_offset().is_none_or(|offset| offset >= self.high_watermark);
        if leader.change.is_some() || uncommitted {
            return Some((ErrorCode::RequestTimedOut, "another voter change is in progress; try again"));
        }
        None
    }

    fn begin_change(&mut self, change: Change) {
        debug_assert_eq!(self.refuse_change(), None, "a voter change starts too early");
        if let Role::Leader(leader) = &mut self.role {
            leader.change = Some(change);
        }
    }

    /// Starts adding a replica as a voter, provided that it has caught up.
    pub(crate) fn promote(&mut self, voter: Voter, step: &mut Step<'_>) {
        let deadline = step.now.plus(self.config.request_timeout_ms);
        self.begin_change(Change { request: None, phase: Phase::CatchingUp(voter), deadline });
    }

    pub(crate) fn append_voters(
        &mut self,
        request: Option<(u64, Api)>,
        voters: VoterSet,
        step: &mut Step<'_>,
    ) {
        let deadline = step.now.plus(self.config.request_timeout_ms);
        let phase = Phase::Committing(step.log.end().offset);
        self.begin_change(Change { request, phase, deadline });
        self.push_voters(voters, step);
    }

    fn push_voters(&mut self, voters: VoterSet, step: &mut Step<'_>) {
        debug_assert!(voters.len().abs_diff(self.voters().len()) <= 1, "several voters change at once");
        let records = vec![ControlRecord::Voters(voters)];
        step.push(Action::AppendControl { epoch: self.vote.epoch, records });
        step.log_changes = true;
    }

    /// Promotes the waiting observer once it has caught up, and aborts a change that has timed out.
    pub(crate) fn poll_change(&mut self, step: &mut Step<'_>) {
        let high_watermark = self.high_watermark;
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(change) = &mut leader.change else { return };
        if change.deadline <= step.now {
            let change = leader.change.take();
            if let Some(change) = change {
                self.reply_change(change, ErrorCode::RequestTimedOut, "the voter change timed out", step);
            }
            return;
        }
        let Phase::CatchingUp(voter) = &change.phase else { return };
        let progress = leader.replicas.get(&voter.replica).copied().unwrap_or_default();
        let recent =
            progress.last_fetch.is_some_and(|last| last.plus(self.config.fetch_timeout_ms) > step.now);
        if recent && progress.end_offset.is_some_and(|end| end >= high_watermark) && !step.log_changes {
            let voter = voter.clone();
            change.phase = Phase::Committing(step.log.end().offset);
            let voters = self.voters().with(voter);
            self.push_voters(voters, step);
        }
    }

    /// Handles a new high watermark, which may complete a change that removes this leader.
    pub(crate) fn on_committed(&mut self, step: &mut Step<'_>) {
        let Some(offset) = self.voters.last_offset().filter(|offset| *offset < self.high_watermark) else {
            return;
        };
        if let Role::Leader(leader) = &mut self.role
            && let Some(change) = leader
                .change
                .take_if(|change| matches!(change.phase, Phase::Committing(from) if from <= offset))
        {
            self.reply_change(change, ErrorCode::None, "", step);
        }
        if !self.is_voter() {
            self.complete_parked(step);
            self.resign(step);
        }
    }

    pub(crate) fn reply_change(&self, change: Change, error: ErrorCode, message: &str, step: &mut Step<'_>) {
        if let Some((correlation, api)) = change.request {
            self.reply_membership(correlation, api, error, message, step);
        }
    }

    fn reply_membership(
        &self,
        correlation: u64,
        api: Api,
        error: ErrorCode,
        message: &str,
        step: &mut Step<'_>,
    ) {
        let response =
            MembershipResponse { error, message: message.to_owned(), leader: self.current_leader() };
        step.reply(
            correlation,
            match api {
                Api::Add => Response::AddVoter(response),
                Api::Remove => Response::RemoveVoter(response),
                Api::Update => Response::UpdateVoter(response),
            },
        );
    }

    /// Requests changes to this follower's own membership. A voter updates its endpoints or its unknown directory ID. An
    /// auto-joining observer (`controller.quorum.auto.join.enable`) requests a vote, after the voter with its lost disk has been
    /// removed. If files define the voters, the follower reports them and the leader does the rest.
    /// If only requests do, it reclaims the vote of its lost disk but requests no new one.
    pub(crate) fn request_membership(&mut self, leader: Peer, step: &mut Step<'_>) {
        let Role::Follower(follower) = &self.role else { return };
        let caught_up = follower.leader_high_watermark.is_some_and(|offset| step.log.flushed() >= offset);
        if !caught_up || self.stopping || !self.requests.ready(leader, Kind::Membership, step.now) {
            return;
        }
        let own = self.own_voter();
        let must_report = self.configured.is_some() && !follower.has_reported;
        let voter = self.voters().get(own.replica.id);
        let is_known = voter.is_some_and(|voter| voter.replica.names(own.replica));
        let joins = self.config.auto_join;
        let request = match voter {
            Some(voter) if *voter == own && !must_report => return,
            _ if is_known || must_report => Request::UpdateVoter(UpdateVoterRequest {
                current_leader_epoch: self.vote.epoch,
                voter: own.replica,
                endpoints: own.endpoints,
                named: self.configured.as_ref().map(ConfiguredVoters::named).unwrap_or_default(),
                uptime_ms: self.configured.as_ref().map_or(0, |configured| configured.uptime_ms(step.now)),
            }),
            _ if self.configured.is_some() => return,
            Some(voter) if joins || self.config.by_request || self.config.reclaims_vote => {
                Request::RemoveVoter(RemoveVoterRequest { voter: voter.replica })
            }
            None if joins || self.claims_vote => Request::AddVoter(AddVoterRequest {
                voter: own.replica,
                endpoints: own.endpoints,
                timeout_ms: self.config.request_timeout_ms,
            }),
            _ => return,
        };
        // The removal can succeed although its response is lost, or this process ends.
        if matches!(request, Request::RemoveVoter(_)) && !joins && !self.claims_vote {
            self.set_vote_claim(true, step);
        }
        let deadline = step.now.plus(self.config.request_timeout_ms.saturating_mul(2));
        let correlation = self.requests.open(leader, Kind::Membership, deadline);
        step.push(Action::Send { to: leader, correlation, request });
    }

    pub(crate) fn set_vote_claim(&mut self, claims_vote: bool, step: &mut Step<'_>) {
        self.claims_vote = claims_vote;
        step.push(Action::PersistVoteClaim(claims_vote));
    }

    /// Handles the response. Any change arrives through the log, and the request is not repeated until then.
    pub(crate) fn on_membership_response(
        &mut self,
        from: Peer,
        response: MembershipResponse,
        step: &mut Step<'_>,
    ) {
        let of_another_epoch = matches!(
            response.error,
            ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownLeaderEpoch
        );
        if let (Role::Follower(follower), false) = (&mut self.role, of_another_epoch) {
            follower.has_reported = true;
        }
        let until = step.now.plus(self.config.fetch_max_wait_ms.max(self.config.retry_backoff_ms));
        self.requests.back_off(from, Kind::Membership, until);
    }
}
