//! What a cluster link does with each API in each of its states. No I/O.
//!
//! Invariant: the table has no default, so a new API does not compile until it is listed.
use controller::ClusterView;
use controller::link::{LinkState, LinkView};
use kafka_wire::{ApiKey, Request};

/// How the requests of an API depend on the link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Handling {
    /// This cluster executes them in every state.
    Local,
    /// The cluster that orders the writes executes them.
    Forwarded(RequestKind),
    /// They fail while the source orders the writes.
    Refused,
    /// They change the start offsets of a share group. They are refused too, and wait during a demotion, which writes those back.
    ShareOffsetChange,
}

/// What a forwarded request does, which determines how it is treated on a standby and during a switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    /// It changes records or topics.
    Write,
    /// It is a write that a standby executes locally: a change of ACLs or quotas, or a new idempotent producer.
    StandbyWrite,
    /// It changes a group or a transaction.
    CoordinatorWrite,
    /// It waits for the other members of a group, so a switch cannot wait for it.
    Rebalance,
    /// It keeps a classic group member alive, and writes nothing.
    Heartbeat,
    /// It reads the state of a coordinator.
    CoordinatorRead,
    /// It reads the copy, but its response must agree with the source.
    Read,
}

/// What a relay does with a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// It sends the request to the source.
    Forward,
    /// It returns an error that clients do not retry.
    ReadOnly,
    /// It returns a retriable error.
    Paused,
}

impl Handling {
    fn of_api(api: ApiKey) -> Handling {
        use ApiKey::*;
        use Handling::{Forwarded, Local, Refused, ShareOffsetChange};
        match api {
            Produce
            | DeleteRecords
            | CreateTopics
            | DeleteTopics
            | CreatePartitions
            | AlterConfigs
            | IncrementalAlterConfigs => Forwarded(RequestKind::Write),
            CreateAcls | DeleteAcls | AlterClientQuotas => Forwarded(RequestKind::StandbyWrite),
            InitProducerId
            | AddPartitionsToTxn
            | AddOffsetsToTxn
            | EndTxn
            | TxnOffsetCommit
            | OffsetCommit
            | OffsetDelete
            | DeleteGroups
            | LeaveGroup
            | ConsumerGroupHeartbeat
            | StreamsGroupHeartbeat => Forwarded(RequestKind::CoordinatorWrite),
            JoinGroup | SyncGroup => Forwarded(RequestKind::Rebalance),
            Heartbeat => Forwarded(RequestKind::Heartbeat),
            FindCoordinator
            | OffsetFetch
            | DescribeGroups
            | ConsumerGroupDescribe
            | StreamsGroupDescribe
            | ListGroups
            | DescribeTransactions
            | ListTransactions => Forwarded(RequestKind::CoordinatorRead),
            Fetch | ListOffsets => Forwarded(RequestKind::Read),
            // The partition's leader delivers a share group's records, so its requests cannot be split between the clusters.
            ShareGroupHeartbeat | ShareFetch | ShareAcknowledge => Refused,
            AlterShareGroupOffsets | DeleteShareGroupOffsets => ShareOffsetChange,
            // These read what the link has copied.
            Metadata
            | DescribeTopicPartitions
            | OffsetForLeaderEpoch
            | DescribeProducers
            | DescribeConfigs
            | ListConfigResources
            | DescribeAcls
            | DescribeClientQuotas
            | ShareGroupDescribe
            | DescribeShareGroupOffsets => Local,
            // Each cluster has its own connections, credentials and client metrics.
            ApiVersions
            | SaslHandshake
            | SaslAuthenticate
            | DescribeUserScramCredentials
            | AlterUserScramCredentials
            | CreateDelegationToken
            | RenewDelegationToken
            | ExpireDelegationToken
            | DescribeDelegationToken
            | GetTelemetrySubscriptions
            | PushTelemetry => Local,
            // Each cluster has its own nodes and replicas.
            DescribeCluster
            | DescribeLogDirs
            | AlterReplicaLogDirs
            | ElectLeaders
            | AlterPartitionReassignments
            | ListPartitionReassignments
            | UpdateFeatures
            | UnregisterBroker
            | DescribeQuorum
            | AddRaftVoter
            | RemoveRaftVoter => Local,
            // Nodes send these to each other. A mirror rejects markers.
            ControlledShutdown
            | WriteTxnMarkers
            | AlterPartition
            | Envelope
            | Vote
            | BeginQuorumEpoch
            | EndQuorumEpoch
            | FetchSnapshot
            | UpdateRaftVoter
            | InitializeShareGroupState
            | ReadShareGroupState
            | WriteShareGroupState
            | DeleteShareGroupState
            | ReadShareGroupStateSummary => Local,
        }
    }

    /// The handling of a request's API, unless the request's content shows that it does not concern the source.
    pub(crate) fn of(request: &Request, view: &ClusterView) -> Handling {
        let Some(link) = &view.link else { return Handling::Local };
        let concerns_source = match request {
            Request::Produce(request) => {
                let is_linked = request.topic_data.iter().any(|topic| match topic.topic_id.is_nil() {
                    true => link.links(&topic.name),
                    false => view.topic_by_id(topic.topic_id).is_some_and(|it| link.links(&it.name)),
                });
                is_linked || (request.transactional_id.is_some() && link.state.forwards())
            }
            Request::Fetch(request) => request.replica_id < 0 && request.replica_state.replica_id < 0,
            // With a list of transactions, the request is a partition leader's, on behalf of a write that is already admitted.
            Request::AddPartitionsToTxn(request) => request.transactions.is_empty(),
            Request::InitProducerId(request) if request.transactional_id.is_none() => {
                return Handling::Forwarded(RequestKind::StandbyWrite);
            }
            _ => true,
        };
        if concerns_source { Handling::of_api(request.api()) } else { Handling::Local }
    }

    /// Whether a switch must wait for the request.
    pub(super) fn is_write(self) -> bool {
        use RequestKind::*;
        matches!(
            self,
            Handling::Forwarded(Write | StandbyWrite | CoordinatorWrite) | Handling::ShareOffsetChange
        )
    }

    /// `None` if the request is executed locally.
    pub(super) fn mode(self, link: &LinkView) -> Option<Mode> {
        match self {
            Handling::Local => None,
            Handling::Forwarded(kind) => kind.mode(link),
            Handling::Refused if link.state.is_mirror() => Some(Mode::ReadOnly),
            Handling::Refused => (link.state == LinkState::FailingOver).then_some(Mode::Paused),
            Handling::ShareOffsetChange if link.state == LinkState::Demoting => Some(Mode::Paused),
            Handling::ShareOffsetChange => Handling::Refused.mode(link),
        }
    }
}

impl RequestKind {
    fn mode(self, link: &LinkView) -> Option<Mode> {
        use RequestKind::*;
        let has_forwarded =
            link.state == LinkState::Switching && link.fallback_state != Some(LinkState::Following);
        match self {
            _ if link.state.accepts_writes() => None,
            _ if link.state.forwards() => Some(Mode::Forward),
            Heartbeat | CoordinatorRead | Read if has_forwarded => Some(Mode::Forward),
            Heartbeat | CoordinatorRead if link.state == LinkState::Demoting => None,
            Read => None,
            // This includes reads: a failover has yet to lower the offsets of groups.
            _ if link.state.holds_writes() => Some(Mode::Paused),
            Write => Some(Mode::ReadOnly),
            StandbyWrite => None,
            _ if !link.copies_coordinators => None,
            CoordinatorRead => Some(Mode::Forward),
            CoordinatorWrite | Rebalance | Heartbeat => Some(Mode::ReadOnly),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_client_writes_to_the_copies_while_the_source_orders_the_writes() {
        use LinkState::*;
        let (forward, read_only, paused) = (Some(Mode::Forward), Some(Mode::ReadOnly), Some(Mode::Paused));
        let apis =
            [ApiKey::Produce, ApiKey::OffsetCommit, ApiKey::OffsetFetch, ApiKey::Fetch, ApiKey::ShareFetch];
        for (state, expected) in [
            (Starting, [read_only, read_only, forward, None, read_only]),
            (Following, [read_only, read_only, forward, None, read_only]),
            (Forwarding, [forward, forward, forward, forward, read_only]),
            (Draining, [forward, forward, forward, forward, read_only]),
            (Switching, [paused, paused, forward, forward, read_only]),
            (Promoted, [None; 5]),
            (Demoting, [paused, paused, None, None, None]),
            (Detaching, [paused, paused, paused, None, read_only]),
            (FailingOver, [paused, paused, paused, None, paused]),
            (FailedOver, [None; 5]),
            (Finalizing, [None; 5]),
        ] {
            let mut link = LinkView::default();
            (link.record.state, link.record.copies_coordinators) = (state, true);
            assert_eq!(apis.map(|api| Handling::of_api(api).mode(&link)), expected, "{state:?}");
        }
    }

    #[test]
    fn a_demotion_pauses_the_resets_of_share_groups() {
        let handling = Handling::of_api(ApiKey::AlterShareGroupOffsets);
        assert!(handling.is_write());
        for (state, expected) in [
            (LinkState::Promoted, None),
            (LinkState::Demoting, Some(Mode::Paused)),
            (LinkState::Forwarding, Some(Mode::ReadOnly)),
        ] {
            let mut link = LinkView::default();
            link.record.state = state;
            assert_eq!(handling.mode(&link), expected, "{state:?}");
        }
    }
}
