//! Planted bugs. Each is a small change to the real core's inputs or outputs: its startup state, its events, its log view, or its
//! actions.
//!
//! Invariant: the core itself is the production code.

use quorum::message::{
    ErrorCode, FetchRequest, FetchSnapshotRequest, MembershipResponse, Request, Response, VoteRequest,
};
use quorum::{Action, ControlRecord, Conversion, Event, LogOffset, LogView, Millis, RoleName, Start, Voter};

use crate::log::VirtualLog;
use crate::node::Node;

/// The correlation ID of injected requests, whose responses are dropped.
pub(crate) const PLANTED: u64 = 1 << 60;
/// The delay after which a leader gets fake contact from an unresponsive majority. It is long before the leader would step down.
const FALSE_LIVENESS_AFTER_MS: u64 = 1_000;

/// A bug that the invariants must catch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mutant {
    /// A leader commits entries of earlier epochs by counting replicas (figure 8 of the Raft paper).
    CommitOlderEpoch,
    /// A follower keeps fetching, and so acknowledges entries that it has not flushed.
    AcknowledgeBeforeFlush,
    /// The vote file is never written.
    VoteNotDurable,
    /// The vote file is written after the response is sent.
    VoteAfterResponse,
    /// A leader counts what it has appended itself, flushed or not.
    CommitAppended,
    /// A follower truncates to its high watermark when there is a new leader (Kafka before KIP-101).
    TruncateToHighWatermark,
    /// A change of the voters begins while the one before isn't committed (Raft's single-server changes of 2014).
    TwoChanges,
    /// A change of the voters begins before an entry of the leader's epoch is committed (the flaw in them that was found in 2015).
    ChangeBeforeOwnEpoch,
    /// A replica with a live leader grants pre-votes.
    PreVoteIgnored,
    /// A second candidate of an epoch gets a vote too.
    TwoVotes,
    /// A candidate gets the vote of a replica whose log is ahead of its own.
    VoteForShorterLog,
    /// A replica that lost flushed entries votes like any other.
    DamagedVotes,
    /// A leader does not compare a fetch's last epoch with its log.
    NoDivergenceCheck,
    /// A leader does not step down when no majority fetches.
    NoCheckQuorum,
    /// A parked fetch is completed half a second after the high watermark moves, instead of immediately.
    CommitReportedLate,
    /// A leader keeps appending in its epoch after it has lost leadership.
    StaleLeaderAppends,
    /// A vote counts toward a converted majority although the voter converted no directory.
    UnconvertedVoteCounts,
    /// A converted replica ignores the epoch that its old server had accepted.
    AcceptedEpochIgnored,
    /// A leader takes a pipelined fetch as the acknowledgement of everything that it has to send.
    SentCountsAsAcknowledged,
    /// A pipelined fetch names the follower's log end instead of its flushed offset.
    PipelineAcknowledgesUnflushed,
    /// A follower appends the entries of a response although earlier ones are missing.
    GapUnnoticed,
    /// A replica that may have a new disk votes like any other for a candidate that does not know its directory ID.
    NewDiskVoteCounts,
}

impl Mutant {
    /// Every planted bug.
    pub const ALL: [Mutant; 22] = [
        Mutant::CommitOlderEpoch,
        Mutant::AcknowledgeBeforeFlush,
        Mutant::VoteNotDurable,
        Mutant::VoteAfterResponse,
        Mutant::CommitAppended,
        Mutant::TruncateToHighWatermark,
        Mutant::TwoChanges,
        Mutant::ChangeBeforeOwnEpoch,
        Mutant::PreVoteIgnored,
        Mutant::TwoVotes,
        Mutant::VoteForShorterLog,
        Mutant::DamagedVotes,
        Mutant::NoDivergenceCheck,
        Mutant::NoCheckQuorum,
        Mutant::CommitReportedLate,
        Mutant::StaleLeaderAppends,
        Mutant::UnconvertedVoteCounts,
        Mutant::AcceptedEpochIgnored,
        Mutant::SentCountsAsAcknowledged,
        Mutant::PipelineAcknowledgesUnflushed,
        Mutant::GapUnnoticed,
        Mutant::NewDiskVoteCounts,
    ];

    /// Whether it only affects converted replicas, which only the model checker has.
    pub fn needs_conversion(self) -> bool {
        matches!(self, Mutant::UnconvertedVoteCounts | Mutant::AcceptedEpochIgnored)
    }

    /// Its name on command lines and in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Mutant::CommitOlderEpoch => "commit-older-epoch",
            Mutant::AcknowledgeBeforeFlush => "acknowledge-before-flush",
            Mutant::VoteNotDurable => "vote-not-durable",
            Mutant::VoteAfterResponse => "vote-after-answer",
            Mutant::CommitAppended => "commit-appended",
            Mutant::TruncateToHighWatermark => "truncate-to-high-watermark",
            Mutant::TwoChanges => "two-changes-at-once",
            Mutant::ChangeBeforeOwnEpoch => "change-before-own-epoch",
            Mutant::PreVoteIgnored => "pre-vote-ignored",
            Mutant::TwoVotes => "two-votes",
            Mutant::VoteForShorterLog => "vote-for-shorter-log",
            Mutant::DamagedVotes => "damaged-votes",
            Mutant::NoDivergenceCheck => "no-divergence-check",
            Mutant::NoCheckQuorum => "no-check-quorum",
            Mutant::CommitReportedLate => "commit-told-late",
            Mutant::StaleLeaderAppends => "stale-leader-appends",
            Mutant::UnconvertedVoteCounts => "unconverted-vote-counts",
            Mutant::AcceptedEpochIgnored => "accepted-epoch-ignored",
            Mutant::SentCountsAsAcknowledged => "sent-counts-as-acknowledged",
            Mutant::PipelineAcknowledgesUnflushed => "pipeline-acknowledges-unflushed",
            Mutant::GapUnnoticed => "gap-unnoticed",
            Mutant::NewDiskVoteCounts => "new-disk-vote-counts",
        }
    }

    /// The bug with this name.
    pub fn of_name(name: &str) -> Option<Mutant> {
        Mutant::ALL.into_iter().find(|mutant| mutant.name() == name)
    }

    /// The startup state that the core is given.
    pub(crate) fn start(self, found: Start) -> Start {
        Start { damaged: found.damaged && self != Mutant::DamagedVotes, ..found }
    }

    /// Fake events that the core receives before the next real one.
    pub(crate) fn events_before(self, node: &Node, now: Millis) -> Vec<Event> {
        let heard = node.quorum.last_contact(now).map_or(now, |moment| moment.plus(FALSE_LIVENESS_AFTER_MS));
        if self != Mutant::NoCheckQuorum || node.quorum.role() != RoleName::Leader || heard >= now {
            return Vec::new();
        }
        // A request for a nonexistent snapshot only shows that its sender is alive.
        let voters = node.quorum.voters().iter().map(|voter| voter.replica);
        let others = voters.filter(|voter| voter.id != node.id() && !voter.directory.is_nil());
        let requests = others.map(|replica| {
            Request::FetchSnapshot(FetchSnapshotRequest {
                replica,
                current_leader_epoch: node.quorum.epoch(),
                snapshot_id: LogOffset::new(i64::MAX, 0),
                position: 0,
                max_bytes: 0,
            })
        });
        requests.map(|request| Event::Request { correlation: PLANTED, request }).collect()
    }

    /// The event that the core receives instead of `event`.
    pub(crate) fn event(self, node: &Node, event: Event) -> Event {
        match (self, event) {
            (Mutant::VoteForShorterLog, Event::Request { correlation, request: Request::Vote(vote) }) => {
                let epoch = if vote.pre_vote { vote.epoch } else { vote.epoch - 1 };
                let last = if epoch < 0 { vote.last } else { LogOffset::new(i64::MAX, epoch) };
                Event::Request { correlation, request: Request::Vote(VoteRequest { last, ..vote }) }
            }
            (Mutant::NewDiskVoteCounts, Event::Request { correlation, request: Request::Vote(vote) }) => {
                let voter = if vote.voter.names(node.replica()) { node.replica() } else { vote.voter };
                Event::Request { correlation, request: Request::Vote(VoteRequest { voter, ..vote }) }
            }
            (Mutant::NoDivergenceCheck, Event::Request { correlation, request: Request::Fetch(fetch) }) => {
                let log = &node.disk.log;
                let known = fetch.fetch_offset <= log.end_offset();
                let epoch = log.epoch_before(fetch.fetch_offset);
                let last_fetched_epoch = if known { epoch } else { fetch.last_fetched_epoch };
                let fetch = FetchRequest { last_fetched_epoch, ..fetch };
                Event::Request { correlation, request: Request::Fetch(fetch) }
            }
            (
                Mutant::UnconvertedVoteCounts,
                Event::Response { from, correlation, response: Response::Vote(mut vote) },
            ) => {
                let voters = node.quorum.voters().iter().map(|voter| voter.replica.id);
                vote.converted_ensemble = Some(Conversion::new(voters, 0).ensemble);
                Event::Response { from, correlation, response: Response::Vote(vote) }
            }
            (
                Mutant::SentCountsAsAcknowledged,
                Event::Request { correlation, request: Request::Fetch(mut fetch) },
            ) => {
                if fetch.pipelined.is_some_and(|pipelined| pipelined.sequence > 1) {
                    fetch.fetch_offset = node.disk.log.end_offset();
                }
                Event::Request { correlation, request: Request::Fetch(fetch) }
            }
            (
                Mutant::GapUnnoticed,
                Event::Response { from, correlation, response: Response::Fetch(mut fetch) },
            ) => {
                if let Some(range) = &mut fetch.records {
                    range.base_offset = range.base_offset.min(node.disk.log.end_offset());
                }
                Event::Response { from, correlation, response: Response::Fetch(fetch) }
            }
            (_, event) => event,
        }
    }

    /// The flushed offset that the core sees.
    pub(crate) fn flushed(self, log: &VirtualLog, role: RoleName) -> i64 {
        let lies = match self {
            Mutant::AcknowledgeBeforeFlush => role != RoleName::Leader,
            Mutant::CommitAppended => role == RoleName::Leader,
            _ => false,
        };
        if lies { log.end_offset() } else { log.flushed }
    }

    /// The actions that replace `actions`, the core's reaction to `event`. `committed` is the highest offset that any leader has
    /// committed.
    pub(crate) fn actions(
        self,
        node: &Node,
        event: &Event,
        committed: i64,
        now: Millis,
        actions: Vec<Action>,
    ) -> Vec<Action> {
        match self {
            Mutant::VoteNotDurable => {
                actions.into_iter().filter(|action| !matches!(action, Action::PersistVote(_))).collect()
            }
            Mutant::VoteAfterResponse => {
                let (votes, mut others): (Vec<_>, Vec<_>) =
                    actions.into_iter().partition(|action| matches!(action, Action::PersistVote(_)));
                others.extend(votes);
                others
            }
            Mutant::StaleLeaderAppends => {
                let lost = |action: &Action| matches!(action, Action::LostLeadership { .. });
                actions.into_iter().filter(|action| !lost(action)).collect()
            }
            Mutant::TwoVotes | Mutant::PreVoteIgnored => self.grant(node, event, actions),
            Mutant::PipelineAcknowledgesUnflushed => acknowledge_log_end(node, actions),
            Mutant::CommitOlderEpoch => commit_older(node, committed, now, actions),
            Mutant::TruncateToHighWatermark => truncate_to_high_watermark(node, actions),
            Mutant::TwoChanges | Mutant::ChangeBeforeOwnEpoch => {
                self.change_voters(node, event, now, actions)
            }
            _ => actions,
        }
    }

    /// The extra delay of a response, in milliseconds.
    pub(crate) fn lateness(self, response: &Response) -> u64 {
        let is_epoch_only = matches!(
            response,
            Response::Fetch(fetch) if fetch.error == ErrorCode::None && fetch.records.is_none()
        );
        if self == Mutant::CommitReportedLate && is_epoch_only { 500 } else { 0 }
    }

    /// Turns a rejection into a grant for a candidate whose log is long enough.
    fn grant(self, node: &Node, event: &Event, mut actions: Vec<Action>) -> Vec<Action> {
        let Event::Request { request: Request::Vote(vote), .. } = event else { return actions };
        let durable = node.disk.vote.unwrap_or_default();
        let has_voted = durable.epoch == vote.epoch && durable.voted_for.is_some();
        let is_meant = match self {
            Mutant::PreVoteIgnored => vote.pre_vote,
            _ => !vote.pre_vote && has_voted,
        };
        let covers = vote.last.covers(node.disk.log.end());
        for action in &mut actions {
            if let Action::Reply { response: Response::Vote(response), .. } = action {
                let fits = response.error == ErrorCode::None && response.leader.epoch == vote.epoch;
                response.vote_granted |= is_meant && fits && covers;
            }
        }
        actions
    }

    /// Appends the requested voter set although the leader temporarily rejected the change.
    fn change_voters(self, node: &Node, event: &Event, now: Millis, mut actions: Vec<Action>) -> Vec<Action> {
        let voters = node.quorum.voters();
        let wanted = match event {
            Event::Request { request: Request::AddVoter(add), .. } => {
                voters.with(Voter { replica: add.voter, endpoints: add.endpoints.clone() })
            }
            Event::Request { request: Request::RemoveVoter(remove), .. } => voters.without(remove.voter.id),
            _ => return actions,
        };
        let is_refused = actions.iter().any(|action| {
            let Action::Reply {
                response: Response::AddVoter(response) | Response::RemoveVoter(response),
                ..
            } = action
            else {
                return false;
            };
            matches!(response, MembershipResponse { error: ErrorCode::RequestTimedOut, .. })
        });
        let log = &node.disk.log;
        let is_own_epoch_committed = node.quorum.describe(log, now).high_watermark >= 0;
        let last = log.voters(0).last().map_or(-1, |(offset, _)| *offset);
        let is_meant = match self {
            Mutant::TwoChanges => is_own_epoch_committed,
            _ => !is_own_epoch_committed && last < node.quorum.high_watermark(),
        };
        if is_refused && is_meant && !wanted.is_empty() && wanted != *voters {
            let records = vec![ControlRecord::Voters(wanted)];
            actions.insert(0, Action::AppendControl { epoch: node.quorum.epoch(), records });
        }
        actions
    }
}

/// Computes the high watermark as the core does, but without requiring an entry of the current epoch.
fn commit_older(node: &Node, committed: i64, now: Millis, mut actions: Vec<Action>) -> Vec<Action> {
    let changes_log = actions.iter().any(|action| matches!(action, Action::AppendControl { .. }));
    if node.quorum.role() != RoleName::Leader || changes_log {
        return actions;
    }
    let seen = node.quorum.describe(&node.disk.log, now);
    let mut flushed: Vec<i64> = seen.voters.iter().map(|voter| voter.log_end_offset).collect();
    flushed.sort_unstable_by(|a, b| b.cmp(a));
    let majority = flushed.get(node.quorum.voters().majority() - 1).copied().unwrap_or(-1);
    if majority > committed {
        actions.push(Action::HighWatermark(majority));
    }
    actions
}

fn acknowledge_log_end(node: &Node, mut actions: Vec<Action>) -> Vec<Action> {
    for action in &mut actions {
        if let Action::Send { request: Request::Fetch(fetch), .. } = action {
            fetch.fetch_offset = node.disk.log.end_offset();
        }
    }
    actions
}

fn truncate_to_high_watermark(node: &Node, mut actions: Vec<Action>) -> Vec<Action> {
    let followed = actions.iter().position(
        |action| matches!(action, Action::LeaderChanged { leader: Some(leader), .. } if *leader != node.id()),
    );
    let offset = node.quorum.high_watermark();
    let changes_log = actions
        .iter()
        .any(|action| matches!(action, Action::AppendFetched { .. } | Action::TruncateTo { .. }));
    if let (Some(at), true, false) = (followed, offset < node.disk.log.end_offset(), changes_log) {
        actions.insert(at, Action::TruncateTo { offset });
    }
    actions
}
