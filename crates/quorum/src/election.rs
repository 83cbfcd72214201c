//! Elections: pre-votes, votes, and their responses.
//!
//! Invariants: a vote is durable before its response or any request that depends on it is sent. A vote goes only to a candidate
//! whose log is at least as up to date. A corrupt or stopping replica requests no votes.

use std::collections::BTreeSet;

use crate::action::{Action, Fatal};
use crate::message::{ErrorCode, Peer, Request, Response, VoteRequest, VoteResponse};
use crate::quorum::{Quorum, Step};
use crate::requests::Kind;
use crate::role::{Election, Role};
use crate::{Millis, VoteState};

/// The initial backoff after a lost election, which doubles with each further one.
const BACKOFF_BASE_MS: u64 = 50;

impl Quorum {
    pub(crate) fn on_vote(&mut self, correlation: u64, request: VoteRequest, step: &mut Step<'_>) {
        let is_known = !self.votes_as_newcomer(request.voter, request.last);
        let (error, vote_granted) = match self.evaluate_vote(&request, step) {
            Ok(granted) if is_known => (ErrorCode::None, granted),
            Ok(granted) => (ErrorCode::InvalidVoterKey, granted),
            Err(error) => (error, false),
        };
        let leader = self.current_leader();
        let allows_majority_bootstrap = self.allows_majority_bootstrap(step.log);
        let converted_ensemble = self.converted_ensemble(step.log);
        let response =
            VoteResponse { error, leader, vote_granted, allows_majority_bootstrap, converted_ensemble };
        step.reply(correlation, Response::Vote(response));
    }

    fn evaluate_vote(&mut self, request: &VoteRequest, step: &mut Step<'_>) -> Result<bool, ErrorCode> {
        if request.voter.id != self.config.local.id {
            return Err(ErrorCode::InvalidVoterKey);
        }
        let last_epoch_fits =
            request.last.epoch < request.epoch || (request.pre_vote && request.last.epoch == request.epoch);
        if request.epoch < 0
            || request.last.epoch < 0
            || request.last.offset < 0
            || request.candidate.id < 0
            || request.candidate.id == self.config.local.id
            || !last_epoch_fits
        {
            return Err(ErrorCode::InvalidRequest);
        }
        if request.epoch < self.vote.epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if request.epoch > self.vote.epoch {
            self.enter_epoch(request.epoch, step);
        }
        if request.pre_vote
            && self.vote.leader == Some(request.candidate.id)
            && self.has_live_leader(step.now)
        {
            return Err(ErrorCode::DuplicateVoter);
        }
        let may_lack_entries = self.damaged && !self.shared_end.is_some_and(|end| request.last.covers(end));
        // A new server that lists this one is about to join it, and must not bootstrap a cluster with its vote.
        if may_lack_entries
            || self.lacks_source_entries(request.last)
            || (request.last.offset == 0 && self.is_unconfirmed_only_voter())
        {
            return Ok(false);
        }
        if !request.last.covers(step.log.end()) {
            if !request.pre_vote && self.vote.voted_for.is_none() {
                self.schedule_early_election(step.now);
            } else if request.pre_vote && self.is_blocking_observer(request, step) {
                self.become_prospective(step);
            }
            return Ok(false);
        }
        Ok(if request.pre_vote { self.would_vote(step) } else { self.grant_vote(request, step) })
    }

    /// Schedules an election after a candidate with a shorter log has raised the epoch. There is no leader, and this replica may
    /// be the only eligible one, so it runs as soon as the candidate has had time to win with other votes.
    fn schedule_early_election(&mut self, now: Millis) {
        let pause = self.election_delay_ms();
        if let Role::Unattached(unattached) = &mut self.role {
            unattached.deadline = unattached.deadline.min(now.plus(pause));
        }
    }

    /// Whether this replica has no live leader to keep.
    fn would_vote(&self, step: &Step<'_>) -> bool {
        match &self.role {
            Role::Leader(_) => false,
            Role::Follower(_) => !self.has_live_leader(step.now),
            _ => true,
        }
    }

    fn grant_vote(&mut self, request: &VoteRequest, step: &mut Step<'_>) -> bool {
        debug_assert!(
            request.epoch == self.vote.epoch && request.last.covers(step.log.end()),
            "a vote for another epoch or a shorter log"
        );
        if self.is_converted_epoch(request.epoch) {
            return false;
        }
        if let Some(voted_for) = self.vote.voted_for {
            return voted_for == request.candidate;
        }
        match &self.role {
            Role::Unattached(_) | Role::Prospective(_) if self.vote.leader.is_none() => {
                self.set_vote(VoteState { voted_for: Some(request.candidate), ..self.vote }, step);
                self.on_vote_cast(request.last);
                let role = self.unattached(step.now, self.config.election_timeout_ms);
                self.change_role(role, step);
                true
            }
            _ => false,
        }
    }

    pub(crate) fn on_vote_response(&mut self, from: Peer, response: VoteResponse, step: &mut Step<'_>) {
        let Peer::Node(id) = from else { return };
        self.silent = self.silent.filter(|silent| *silent != id);
        let (Role::Prospective(election) | Role::Candidate(election)) = &mut self.role else { return };
        election.allows_majority_bootstrap &= response.allows_majority_bootstrap;
        let is_newcomer = response.error == ErrorCode::InvalidVoterKey;
        if response.leader.epoch != self.vote.epoch && (response.vote_granted || !is_newcomer) {
            self.requests.back_off(from, Kind::Vote, step.now.plus(self.config.retry_backoff_ms));
            return;
        }
        if response.vote_granted && (is_newcomer || response.error == ErrorCode::None) {
            election.rejected.remove(&id);
            let is_converted =
                election.converted_ensemble.is_some_and(|it| response.converted_ensemble == Some(it));
            election.converted.extend((is_converted && !is_newcomer).then_some(id));
            if is_newcomer { &mut election.newcomers } else { &mut election.granted }.insert(id);
            return;
        }
        election.rejected.insert(id);
        if matches!(self.role, Role::Prospective(_)) {
            self.requests.back_off(from, Kind::Vote, step.now.plus(self.election_slot_ms()));
        }
    }

    /// Counts a dead voter as a rejection. If the remaining voters are too few, the next election follows after a backoff instead
    /// of a timeout.
    pub(crate) fn on_voter_refused(&mut self, to: Peer) {
        if let (Role::Prospective(election) | Role::Candidate(election), Peer::Node(id)) =
            (&mut self.role, to)
        {
            election.rejected.insert(id);
        }
    }

    pub(crate) fn poll_unattached(&mut self, step: &mut Step<'_>) {
        let Role::Unattached(unattached) = &self.role else { return };
        if self.may_campaign(step.log) && !self.lacks_source_entries(step.log.end()) {
            if unattached.deadline <= step.now || (self.is_only_voter() && !self.is_unconfirmed_only_voter())
            {
                self.become_prospective(step);
            }
        } else if !self.stopping && self.installing.is_none() {
            self.probe_for_leader(step);
        }
    }

    pub(crate) fn become_prospective(&mut self, step: &mut Step<'_>) {
        if self.is_only_voter() {
            return self.become_candidate(step);
        }
        self.attempts = self.attempts.saturating_add(1);
        self.silent = self.vote.leader.or(self.silent);
        let election = self.new_election(step);
        self.change_role(Role::Prospective(election), step);
    }

    pub(crate) fn become_candidate(&mut self, step: &mut Step<'_>) {
        debug_assert!(self.may_campaign(step.log), "a corrupt or stopping replica requests votes");
        let Some(epoch) = self.vote.epoch.checked_add(1) else {
            return self.halt(Fatal::EpochsExhausted(self.vote.epoch), step);
        };
        self.attempts = self.attempts.saturating_add(1);
        self.set_vote(VoteState { epoch, voted_for: Some(self.config.local), leader: None }, step);
        self.on_vote_cast(step.log.end());
        let election = self.new_election(step);
        self.change_role(Role::Candidate(election), step);
    }

    fn new_election(&self, step: &Step<'_>) -> Election {
        let timeout = self.config.election_timeout_ms;
        let own = self.is_voter().then_some(self.config.local.id);
        let is_newcomer = |id: &i32| {
            self.voters().get(*id).is_some_and(|voter| self.votes_as_newcomer(voter.replica, step.log.end()))
        };
        let (newcomers, granted): (BTreeSet<i32>, BTreeSet<i32>) = own.into_iter().partition(is_newcomer);
        let converted_ensemble = self.converted_ensemble(step.log).filter(|_| self.voters.is_configured());
        Election {
            deadline: step.now.plus(timeout + self.jitter(timeout)),
            last: step.log.end(),
            granted,
            newcomers,
            rejected: BTreeSet::new(),
            by_observer: own.is_none() && !self.is_leaving(),
            needs_all: self.voters.is_configured(),
            allows_majority_bootstrap: self.allows_majority_bootstrap(step.log),
            converted_ensemble,
            converted: own.filter(|_| converted_ensemble.is_some()).into_iter().collect(),
        }
    }

    pub(crate) fn poll_election(&mut self, step: &mut Step<'_>) {
        let (election, pre_vote) = match &self.role {
            Role::Prospective(election) => (election, true),
            Role::Candidate(election) => (election, false),
            _ => return,
        };
        if !self.may_campaign(step.log) || self.lacks_source_entries(step.log.end()) {
            let role = self.unattached(step.now, self.config.election_timeout_ms);
            return self.detach(role, step);
        }
        if election.won(self.voters(), step.now) {
            if pre_vote {
                return self.become_candidate(step);
            }
            let (granting, newcomers) = (election.granted.clone(), election.newcomers.clone());
            return self.become_leader(&granting, &newcomers, step);
        }
        // In a pre-vote, the old leader may still respond.
        let silent = self.silent.filter(|_| !pre_vote);
        if election.lost(self.voters(), silent) || election.deadline <= step.now {
            return self.lose_election(pre_vote, step);
        }
        self.request_votes(pre_vote, step);
    }

    /// Handles a lost election: returns to a leader that was abandoned too early, or backs off before the next attempt.
    fn lose_election(&mut self, pre_vote: bool, step: &mut Step<'_>) {
        match self.vote.leader {
            Some(leader) if pre_vote => {
                let attempts = self.attempts;
                self.become_follower(self.vote.epoch, leader, step);
                self.attempts = attempts;
                // A live leader responds to a fetch within this time.
                let time_limit = self.config.fetch_max_wait_ms + self.election_delay_ms();
                if let Role::Follower(follower) = &mut self.role {
                    follower.deadline = follower.deadline.min(step.now.plus(time_limit));
                }
            }
            _ => {
                let ceiling = BACKOFF_BASE_MS << self.attempts.min(20);
                let pause = 1 + self.jitter(ceiling.min(self.config.election_backoff_max_ms));
                let deadline = step.now.plus(pause);
                let role = Role::Unattached(crate::role::Unattached { deadline, probe: 0 });
                self.detach(role, step);
            }
        }
    }

    fn request_votes(&mut self, pre_vote: bool, step: &mut Step<'_>) {
        let (Role::Prospective(election) | Role::Candidate(election)) = &self.role else { return };
        let deadline = step.now.plus(self.config.request_timeout_ms);
        for voter in self.voters.last().iter().map(|voter| voter.replica) {
            let to = Peer::Node(voter.id);
            // A rejected vote is final. But a voter that rejects a pre-vote because it still follows the leader may grant one
            // shortly.
            let refused = !pre_vote && election.rejected.contains(&voter.id);
            if refused
                || election.granted.contains(&voter.id)
                || election.newcomers.contains(&voter.id)
                || !self.requests.ready(to, Kind::Vote, step.now)
            {
                continue;
            }
            let request = Request::Vote(VoteRequest {
                voter,
                epoch: self.vote.epoch,
                candidate: self.config.local,
                last: election.last,
                pre_vote,
            });
            let correlation = self.requests.open(to, Kind::Vote, deadline);
            step.push(Action::Send { to, correlation, request });
        }
    }
}
