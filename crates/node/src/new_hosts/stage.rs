//! Decides what a following node does, and explains that to the operator.
//!
//! Invariant: the relay is open only while the node has seen no promotion znode and no majority of the new voters has started.
use super::probes::Findings;
use client::zookeeper::promotion::{RelayState, Request};
use ensemble::MigrationStatus;
use mirror::{Attempt, SourceStatus};

/// Everything that the decision depends on.
pub(super) struct Observations<'a> {
    pub(super) source: &'a SourceStatus,
    pub(super) found: Findings,
    /// Read after the other fields.
    pub(super) now_ms: u64,
}

/// What the node does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Copying,
    /// It relays, but does not receive transactions.
    WithoutLeader,
    /// It relays, but could not see the old voters stop.
    WithoutElectionPorts,
    Relaying,
    Paused,
    Ready,
    Blocked(&'static str),
    Converting {
        attempt_id: i64,
    },
    /// The others were promoted without this node.
    Joining,
    /// The others were promoted, but the old ensemble has a leader.
    TwoEnsembles,
}

impl Stage {
    pub(super) fn of(&Observations { source, found, now_ms }: &Observations<'_>) -> Stage {
        let in_attempt = source.attempt.map(|attempt| match attempt {
            Attempt { obstacle: Some(obstacle), .. } => Stage::Blocked(obstacle),
            Attempt { request: Request::Pause, .. } => Stage::Paused,
            Attempt { request: Request::Abort, .. } => Stage::Blocked("the promotion was aborted"),
            Attempt { request: Request::Ready { lease_ms }, seen_ms, id, .. } => {
                if now_ms >= seen_ms.saturating_add(lease_ms) {
                    Stage::Blocked("the old servers did not stop in time")
                } else if found.stopped_in_attempt == Some(id) {
                    Stage::Converting { attempt_id: id }
                } else {
                    Stage::Ready
                }
            }
        });
        match (in_attempt, found.is_promoted) {
            (Some(stage @ (Stage::Converting { .. } | Stage::Ready)), _) => stage,
            (_, Some(true)) if source.leader.is_some() => Stage::TwoEnsembles,
            (_, Some(true)) if source.error.is_some() => Stage::Joining,
            (Some(stage), _) => stage,
            (None, None | Some(true)) => Stage::Copying,
            _ if !source.has_tree => Stage::Copying,
            _ if source.leader.is_none() => Stage::WithoutLeader,
            _ if !found.reaches_old_voters => Stage::WithoutElectionPorts,
            _ => Stage::Relaying,
        }
    }

    pub(super) fn is_relaying(self) -> bool {
        matches!(self.relay_state(), RelayState::Relaying | RelayState::Degraded)
    }

    pub(super) fn relay_state(self) -> RelayState {
        match self {
            Stage::Copying => RelayState::Copying,
            Stage::WithoutLeader | Stage::WithoutElectionPorts => RelayState::Degraded,
            Stage::Relaying => RelayState::Relaying,
            Stage::Paused => RelayState::Paused,
            Stage::Ready => RelayState::Ready,
            Stage::Blocked(_) | Stage::TwoEnsembles => RelayState::Blocked,
            Stage::Converting { .. } | Stage::Joining => RelayState::Converting,
        }
    }

    /// Only a node that relays knows that the old ensemble still has every write.
    fn way_back(self) -> &'static str {
        match self {
            Stage::Relaying | Stage::WithoutElectionPorts => {
                "open; point clients to the old servers, and stop the new nodes"
            }
            Stage::Paused | Stage::Ready => "keep the old servers running, and the promotion is aborted",
            Stage::Copying | Stage::WithoutLeader | Stage::Blocked(_) => {
                "use the old servers only if fewer than a majority of the new voters have a __znodes-0 directory"
            }
            Stage::Converting { .. } | Stage::Joining => {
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
                "check that the old servers run, and that --follow lists their quorum ports; standalone servers, sslQuorum and quorum SASL are not supported",
            ),
            (Stage::Copying, None) => (format!("copying: {} znodes so far", source.znodes), "wait"),
            (Stage::WithoutLeader, _) => (
                "relaying: the connection to the old leader is lost".to_owned(),
                "wait for the election, or start the old servers",
            ),
            (Stage::WithoutElectionPorts, _) => (
                "relaying: this node has not reached the election ports of a majority of the old voters"
                    .to_owned(),
                "allow connections from this host to the second port of each old server.N entry",
            ),
            (Stage::Relaying, _) => (
                "relaying: the old ensemble serves this node's clients".to_owned(),
                "point every client to the new nodes only, then run `zoolog migration promote`",
            ),
            (Stage::Paused, _) => (
                "paused: clients are disconnected for the promotion".to_owned(),
                "wait; keep the old servers running",
            ),
            (Stage::Ready, _) => {
                ("ready: this node has every acknowledged write".to_owned(), "stop the old servers now")
            }
            (Stage::Blocked(reason), _) => (
                format!("blocked: {reason}"),
                "keep the old servers running, and the relay opens again; if they are stopped, start them again only if fewer than a majority of the new voters have a __znodes-0 directory",
            ),
            (Stage::Converting { .. }, _) => {
                ("converting: a majority of the old voters has stopped".to_owned(), "wait")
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
    use net::Address;

    const FOUND: Findings =
        Findings { reaches_old_voters: true, stopped_in_attempt: None, is_promoted: Some(false) };
    const READY: Attempt =
        Attempt { id: 7, request: Request::Ready { lease_ms: 5_000 }, seen_ms: 1_000, obstacle: None };

    fn following(attempt: Option<Attempt>) -> SourceStatus {
        let leader = Some(Address { host: "old".to_owned(), port: 2888 });
        SourceStatus { leader, has_tree: true, attempt, ..SourceStatus::default() }
    }

    #[test]
    fn a_node_converts_only_a_ready_copy_within_its_lease_after_the_old_voters_have_stopped() {
        let converts = |attempt, stopped_in_attempt, now_ms| {
            let found = Findings { stopped_in_attempt, ..FOUND };
            let stage = Stage::of(&Observations { source: &following(Some(attempt)), found, now_ms });
            assert!(!stage.is_relaying());
            stage == Stage::Converting { attempt_id: 7 }
        };
        assert!(converts(READY, Some(7), 5_999));
        assert!(!converts(READY, Some(7), 6_000));
        assert!(!converts(READY, None, 2_000) && !converts(READY, Some(6), 2_000));
        assert!(!converts(Attempt { obstacle: Some("a direct write"), ..READY }, Some(7), 2_000));
        for request in [Request::Pause, Request::Abort] {
            assert!(!converts(Attempt { request, ..READY }, Some(7), 2_000));
        }
    }

    #[test]
    fn the_way_back_does_not_lead_to_the_old_servers_after_a_promotion() {
        let way_back = |stage: Stage| stage.guidance(&following(None)).way_back;
        assert!(way_back(Stage::Relaying).starts_with("open"));
        for stage in [Stage::Converting { attempt_id: 7 }, Stage::Joining, Stage::TwoEnsembles] {
            assert!(way_back(stage).contains("only with `zoolog revert`"), "{stage:?}");
        }
    }

    #[test]
    fn a_node_never_relays_after_a_majority_was_promoted() {
        let stage = |source: &SourceStatus, is_promoted| {
            Stage::of(&Observations { source, found: Findings { is_promoted, ..FOUND }, now_ms: 0 })
        };
        assert_eq!(stage(&following(None), Some(false)), Stage::Relaying);
        assert_eq!(stage(&following(None), None), Stage::Copying);
        assert_eq!(stage(&following(None), Some(true)), Stage::TwoEnsembles);
        let alone = SourceStatus { error: Some("refused".to_owned()), ..SourceStatus::default() };
        assert_eq!((stage(&alone, Some(true)), stage(&alone, Some(false))), (Stage::Joining, Stage::Copying));
    }
}
