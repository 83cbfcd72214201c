//! Decides what a following node does, and explains that to the operator.
//!
//! Invariant: the relay is open only while the node has seen no promotion znode and no majority of the new voters has started.
use super::probes::{Findings, OldVoters};
use client::zookeeper::promotion::{RelayState, Request};
use ensemble::MigrationStatus;
use import::{Attempt, SourceStatus};
use tree::Zxid;

/// What the node does/// What the node does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Copying,
    /// It relays, but does not receive transactions.
    WithoutLeader,
    /// It relays, but `--follow` lists too few old servers for a promotion.
    TooFewServers,
    Relaying,
    Paused,
    Ready,
    Blocked(&'static str),
    /// The old ensemble is fenced, and may have committed transactions that the copy lacks.
    Incomplete,
    /// The old ensemble is fenced, and has committed nothing after this zxid.
    Converting(Zxid),
    /// The others were promoted without this node.
    Joining,
    /// The others were promoted, but the old ensemble has a leader.
    TwoEnsembles,
}

impl Stage {
    pub(super) fn of(source: &SourceStatus, found: &Findings) -> Stage {
        let voters = OldVoters::of(&source.config);
        let in_promotion = match voters.commit_bound(&found.fences) {
            Some(bound) if bound <= source.last_zxid => return Stage::Converting(bound),
            Some(_) if source.leader.is_none() => Some(Stage::Incomplete),
            _ => source.attempt.map(|attempt| match attempt {
                Attempt { obstacle: Some(obstacle), .. } => Stage::Blocked(obstacle),
                Attempt { request: Request::Pause, .. } => Stage::Paused,
                Attempt { request: Request::Ready, .. } => Stage::Ready,
            }),
        };
        match (in_promotion, found.is_promoted) {
            (_, Some(true)) if source.leader.is_some() => Stage::TwoEnsembles,
            (_, Some(true)) if source.error.is_some() => Stage::Joining,
            (Some(stage), _) => stage,
            (None, None | Some(true)) => Stage::Copying,
            _ if !source.has_tree => Stage::Copying,
            _ if source.leader.is_none() => Stage::WithoutLeader,
            _ if found.fences.len() < voters.required => Stage::TooFewServers,
            _ => Stage::Relaying,
        }
    }

    pub(super) fn is_relaying(self) -> bool {
        matches!(self.relay_state(), RelayState::Relaying | RelayState::Degraded)
    }

    pub(super) fn relay_state(self) -> RelayState {
        match self {
            Stage::Copying => RelayState::Copying,
            Stage::WithoutLeader | Stage::TooFewServers => RelayState::Degraded,
            Stage::Relaying => RelayState::Relaying,
            Stage::Paused => RelayState::Paused,
            Stage::Ready => RelayState::Ready,
            Stage::Blocked(_) | Stage::Incomplete | Stage::TwoEnsembles => RelayState::Blocked,
            Stage::Converting(_) | Stage::Joining => RelayState::Converting,
        }
    }

    /// Only a node that relays knows that the old ensemble still has every write.
    fn way_back(self) -> &'static str {
        match self {
            Stage::Relaying | Stage::TooFewServers => {
                "open; point clients to the old servers, and stop the new nodes"
            }
            Stage::Paused | Stage::Ready => "keep the old servers running, and the promotion is aborted",
            Stage::Copying | Stage::WithoutLeader | Stage::Blocked(_) | Stage::Incomplete => {
                "open unless the other nodes were promoted; `zoolog fence --remove` checks that, and lets a fenced old server start again"
            }
            Stage::Converting(_) | Stage::Joining => {
                "only with `zoolog revert` on the new hosts; the old servers lack the writes after the promotion"
            }
            Stage::TwoEnsembles => {
                "if the new nodes were promoted, only with `zoolog revert` on the new hosts; the old servers lack their writes"
            }
        }
    }

    pub(super) fn guidance(self, source: &SourceStatus) -> MigrationStatus {
        let (stage, next_step) = match (self, &source.error) {
            (Stage::Copying, Some(error)) => (
                format!("copying: no leader accepts an observer ({error})"),
                "check that the old servers run, and that --follow lists their quorum ports; sslQuorum and quorum.auth.* must match theirs, and a standalone server cannot be followed",
            ),
            (Stage::Copying, None) => (format!("copying: {} znodes so far", source.znodes), "wait"),
            (Stage::WithoutLeader, _) => (
                "relaying: the connection to the old leader is lost".to_owned(),
                "wait for the election, or start the old servers",
            ),
            (Stage::TooFewServers, _) => (
                "relaying: --follow lists too few of the old voters".to_owned(),
                "restart this node with the quorum ports of all old voters in --follow",
            ),
            (Stage::Relaying, _) => (
                "relaying: the old ensemble serves this node's clients".to_owned(),
                "point every client to the new nodes only, start `zoolog fence` on each old host, then run `zoolog migration promote`",
            ),
            (Stage::Paused, _) => (
                "paused: clients are disconnected for the promotion".to_owned(),
                "wait; keep the old servers running",
            ),
            (Stage::Ready, _) => (
                "ready: this node has every acknowledged write".to_owned(),
                "stop the old servers now; `zoolog fence` must run on their hosts",
            ),
            (Stage::Blocked(reason), _) => (
                format!("blocked: {reason}"),
                "keep the old servers running, and the relay opens again; if they are stopped, run `zoolog fence` on their hosts",
            ),
            (Stage::Incomplete, _) => (
                "blocked: the fenced old servers have transactions that this node has not received"
                    .to_owned(),
                "stop and fence the remaining old voters; if this stage remains, run `zoolog fence --remove` on each old host, start the old servers and promote again",
            ),
            (Stage::Converting(_), _) => {
                ("converting: a majority of the old voters is fenced".to_owned(), "wait")
            }
            (Stage::Joining, _) => ("joining: the other nodes were promoted".to_owned(), "wait"),
            (Stage::TwoEnsembles, _) => (
                "blocked: a majority of the new nodes has started, but the old ensemble has a leader"
                    .to_owned(),
                "if the new nodes were promoted, stop the old servers; otherwise empty those nodes and start them with --follow",
            ),
        };
        let is_safe = matches!(self, Stage::Relaying | Stage::Ready);
        MigrationStatus {
            stage,
            is_safe,
            next_step: next_step.to_owned(),
            way_back: self.way_back().to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::zookeeper::promotion::FenceReport;
    use net::Address;

    const READY: Attempt = Attempt { id: 7, request: Request::Ready, obstacle: None };

    fn following(attempt: Option<Attempt>) -> SourceStatus {
        let leader = Some(Address { host: "old".to_owned(), port: 2888 });
        SourceStatus { leader, has_tree: true, attempt, ..SourceStatus::default() }
    }

    #[test]
    fn a_node_converts_only_a_copy_that_has_everything_in_the_fenced_logs() {
        let config = b"server.1=old:2888:3888"[..].into();
        let source = SourceStatus { leader: None, last_zxid: Zxid(8), config, ..following(Some(READY)) };
        let stage = |end: Option<i64>| {
            let fences = vec![end.map(|last_zxid| FenceReport { server_id: 1, last_zxid })];
            Stage::of(&source, &Findings { fences, is_promoted: Some(false) })
        };
        assert_eq!(
            [None, Some(8), Some(9)].map(stage),
            [Stage::Ready, Stage::Converting(Zxid(8)), Stage::Incomplete]
        );
    }

    #[test]
    fn the_way_back_does_not_lead_to_the_old_servers_after_a_promotion() {
        let way_back = |stage: Stage| stage.guidance(&following(None)).way_back;
        assert!(way_back(Stage::Relaying).starts_with("open"));
        for stage in [Stage::Converting(Zxid(7)), Stage::Joining, Stage::TwoEnsembles] {
            assert!(way_back(stage).contains("only with `zoolog revert`"), "{stage:?}");
        }
    }

    #[test]
    fn a_node_never_relays_after_a_majority_was_promoted() {
        let stage = |source: &SourceStatus, is_promoted| {
            Stage::of(source, &Findings { is_promoted, fences: vec![None] })
        };
        assert_eq!(stage(&following(None), Some(false)), Stage::Relaying);
        assert_eq!(stage(&following(None), None), Stage::Copying);
        assert_eq!(stage(&following(None), Some(true)), Stage::TwoEnsembles);
        let alone = SourceStatus { error: Some("refused".to_owned()), ..SourceStatus::default() };
        assert_eq!((stage(&alone, Some(true)), stage(&alone, Some(false))), (Stage::Joining, Stage::Copying));
    }
}
