//! Decides what a following node does, and explains that to the operator.
//!
//! Invariants: the relay is open only while the node has seen no promotion znode and no majority of the new voters has started. A node
//! converts only after `ready`, without a leader, and on reports that were signed for that attempt.
use super::probes::{Findings, Port};
use client::zookeeper::fencing::{FenceReport, OldVoters, commit_bound};
use client::zookeeper::promotion::{RelayState, Request};
use ensemble::MigrationStatus;
use import::{Attempt, SourceStatus};
use tree::Zxid;

/// What the node does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage<'a> {
    Copying,
    /// It relays, but does not receive transactions.
    WithoutLeader,
    /// It relays, but `--follow` lists too few reachable old servers for a promotion.
    TooFewServers,
    /// It relays, but has not found the copy's zxid on the servers to which it relays.
    Unverified,
    Relaying,
    Paused,
    Ready,
    Blocked(&'a str),
    /// It is ready, and the old ensemble seems to be fenced, but too few reports are signed for this attempt.
    Unsigned,
    /// The old ensemble seems to be fenced, although no promotion has reached `ready`.
    FencedEarly,
    /// The old ensemble is fenced, and may have committed transactions that the copy lacks.
    Incomplete,
    /// The old ensemble is fenced, and has committed nothing after this zxid.
    Converting(Zxid),
    /// The others were promoted without this node.
    Joining,
    /// The others were promoted, but the old ensemble has a leader.
    TwoEnsembles,
}

impl<'a> Stage<'a> {
    pub(super) fn of(source: &'a SourceStatus, found: &Findings) -> Stage<'a> {
        let voters = OldVoters::of_config(&source.config);
        let bound = |signed_for: Option<i64>| {
            let reports =
                found.reports().filter(|(_, attempt)| signed_for.is_none() || *attempt == signed_for);
            let reports: Vec<&FenceReport> = reports.map(|(report, _)| report).collect();
            commit_bound(voters.as_ref(), &reports).map(Zxid).filter(|_| source.leader.is_none())
        };
        let ready = source.attempt.as_ref().filter(|attempt| attempt.request == Request::Ready);
        if let Some(bound) =
            ready.and_then(|attempt| bound(Some(attempt.id))).filter(|it| *it <= source.last_zxid)
        {
            return Stage::Converting(bound);
        }
        // Reports without a signature only select the advice. They name no voters, and neither does the tree of 3.4.
        let is_majority = voters.is_none() && found.reports().count() > found.old_ports.len() / 2;
        let claimed = bound(None).or((is_majority && source.leader.is_none()).then_some(Zxid(0)));
        let in_promotion = match (claimed, &source.attempt) {
            (Some(bound), _) if bound > source.last_zxid => Some(Stage::Incomplete),
            (_, Some(Attempt { obstacle: Some(obstacle), .. })) => Some(Stage::Blocked(obstacle)),
            (Some(_), _) => Some(if ready.is_some() { Stage::Unsigned } else { Stage::FencedEarly }),
            (None, Some(_)) => Some(if ready.is_some() { Stage::Ready } else { Stage::Paused }),
            (None, None) => None,
        };
        let reachable = found.old_ports.values().filter(|port| **port != Some(Port::Unreachable)).count();
        match (in_promotion, found.is_promoted) {
            (_, Some(true)) if source.leader.is_some() => Stage::TwoEnsembles,
            (_, Some(true)) if source.error.is_some() => Stage::Joining,
            (Some(stage), _) => stage,
            (None, None | Some(true)) => Stage::Copying,
            _ if !source.has_tree => Stage::Copying,
            _ if source.leader.is_none() => Stage::WithoutLeader,
            _ if voters.is_some_and(|voters| reachable < voters.required) => Stage::TooFewServers,
            _ if !found.is_relay_verified || found.old_ports.values().any(Option::is_none) => {
                Stage::Unverified
            }
            _ => Stage::Relaying,
        }
    }

    pub(super) fn is_relaying(self) -> bool {
        matches!(self.relay_state(), RelayState::Relaying | RelayState::Degraded)
    }

    pub(super) fn relay_state(self) -> RelayState {
        match self {
            Stage::Copying => RelayState::Copying,
            Stage::WithoutLeader | Stage::TooFewServers | Stage::Unverified => RelayState::Degraded,
            Stage::Relaying => RelayState::Relaying,
            Stage::Paused => RelayState::Paused,
            Stage::Ready | Stage::Unsigned => RelayState::Ready,
            Stage::Blocked(_) | Stage::FencedEarly | Stage::Incomplete | Stage::TwoEnsembles => {
                RelayState::Blocked
            }
            Stage::Converting(_) | Stage::Joining => RelayState::Converting,
        }
    }

    /// Only a node that relays knows that the old ensemble still has every write.
    fn way_back(self) -> &'static str {
        match self {
            Stage::Relaying | Stage::TooFewServers | Stage::Unverified => {
                "open; point clients to the old servers, and stop the new nodes"
            }
            Stage::Paused | Stage::Ready => "keep the old servers running, and the promotion is aborted",
            Stage::Copying
            | Stage::WithoutLeader
            | Stage::Blocked(_)
            | Stage::Unsigned
            | Stage::FencedEarly
            | Stage::Incomplete => {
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
                "relaying: --follow lists too few of the old voters, or their hosts are unreachable"
                    .to_owned(),
                "restart this node with the quorum ports of all old voters in --follow, and check that it can reach them",
            ),
            (Stage::Unverified, _) => (
                "relaying: the servers to which clients are relayed have not reported the zxid of the copy"
                    .to_owned(),
                "wait; if this stage remains, restart this node with the client ports of the followed ensemble in --relay-to",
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
            (Stage::Unsigned, _) => (
                "ready: too few fence reports prove that their server has logged this promotion".to_owned(),
                "run `zoolog fence` of this version on every stopped old voter, with the server's dataDir and dataLogDir",
            ),
            (Stage::FencedEarly, _) => (
                "blocked: the old servers were fenced before a promotion was ready".to_owned(),
                "run `zoolog fence --remove` on each old host, start the old servers and promote again",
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
    use net::Address;

    const READY: Attempt =
        Attempt { id: 7, request: Request::Ready, key: None, log_bytes: 0, obstacle: None };

    fn old() -> Address {
        Address { host: "old".to_owned(), port: 2888 }
    }

    fn following(attempt: Option<Attempt>) -> SourceStatus {
        let config = b"server.1=old:2888:3888"[..].into();
        SourceStatus {
            leader: Some(old()),
            has_tree: true,
            last_zxid: Zxid(8),
            config,
            attempt,
            ..SourceStatus::default()
        }
    }

    fn without_leader(attempt: Option<Attempt>) -> SourceStatus {
        SourceStatus { leader: None, ..following(attempt) }
    }

    fn finding(port: Port) -> Findings {
        let old_ports = [(old(), Some(port))].into();
        Findings { old_ports, is_promoted: Some(false), is_relay_verified: true, ..Findings::default() }
    }

    fn fenced(last_zxid: i64, signed_for: Option<i64>) -> Findings {
        finding(Port::Fenced { report: FenceReport { server_id: 1, last_zxid, voters: None }, signed_for })
    }

    #[test]
    fn a_node_converts_only_a_copy_that_has_everything_in_the_fenced_logs() {
        let source = without_leader(Some(READY));
        assert_eq!(
            [finding(Port::Closed), fenced(8, Some(7)), fenced(9, Some(7))]
                .map(|found| Stage::of(&source, &found)),
            [Stage::Ready, Stage::Converting(Zxid(8)), Stage::Incomplete]
        );
    }

    #[test]
    fn a_node_converts_only_after_ready_without_a_leader_and_on_signed_reports() {
        let paused = Attempt { request: Request::Pause, ..READY };
        for (source, signed_for, expected) in [
            (following(None), Some(7), Stage::Relaying),
            (following(Some(READY)), Some(7), Stage::Ready),
            (without_leader(None), Some(7), Stage::FencedEarly),
            (SourceStatus { config: Default::default(), ..without_leader(None) }, None, Stage::FencedEarly),
            (without_leader(Some(paused)), Some(7), Stage::FencedEarly),
            (without_leader(Some(READY)), None, Stage::Unsigned),
            (without_leader(Some(READY)), Some(6), Stage::Unsigned),
        ] {
            assert_eq!(Stage::of(&source, &fenced(0, signed_for)), expected);
        }
    }

    #[test]
    fn relaying_is_safe_only_with_reachable_voters_and_a_verified_relay() {
        let source = following(None);
        assert_eq!(Stage::of(&source, &finding(Port::Unreachable)), Stage::TooFewServers);
        let unverified = Findings { is_relay_verified: false, ..finding(Port::Open) };
        let stage = Stage::of(&source, &unverified);
        assert!(stage.is_relaying() && !stage.guidance(&source).is_safe, "{stage:?}");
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
        let (source, found) =
            (following(None), |is_promoted| Findings { is_promoted, ..finding(Port::Open) });
        assert_eq!(Stage::of(&source, &found(Some(false))), Stage::Relaying);
        assert_eq!(Stage::of(&source, &found(None)), Stage::Copying);
        assert_eq!(Stage::of(&source, &found(Some(true))), Stage::TwoEnsembles);
        let alone = SourceStatus { error: Some("refused".to_owned()), ..SourceStatus::default() };
        assert_eq!(
            [true, false].map(|it| Stage::of(&alone, &found(Some(it)))),
            [Stage::Joining, Stage::Copying]
        );
    }
}
