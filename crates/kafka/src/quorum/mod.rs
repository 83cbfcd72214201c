//! The APIs that the ensemble handles instead of this crate: the quorum APIs (KIP-595, 630, 853) and requests forwarded by nodes.
//!
//! They are served before the node is ready, and are pipelined with responses in order. A forwarded write needs a log flush, and
//! the next request must not wait for that before it is processed.
pub(crate) mod bootstrap;
mod tools;

pub(crate) use tools::{describe_znode_log, dismiss, has_node_client_id};

use ensemble::Ensemble;
use kafka_wire::messages::FetchRequest;
use kafka_wire::{ApiKey, Request, RequestHeader, Response, Uuid};
use net::Peers;
use security::authorizer::AclOperation;

/// The APIs that the ensemble always handles. Only Fetch is shared with the broker.
pub(crate) const APIS: &[ApiKey] = &[
    ApiKey::Vote,
    ApiKey::BeginQuorumEpoch,
    ApiKey::EndQuorumEpoch,
    ApiKey::DescribeQuorum,
    ApiKey::Envelope,
    ApiKey::FetchSnapshot,
    ApiKey::AddRaftVoter,
    ApiKey::RemoveRaftVoter,
    ApiKey::UpdateRaftVoter,
];
/// The subset that is advertised to clients, as by Kafka 4.3 brokers (see `listeners` in Kafka's message definitions).
pub(crate) const CLIENT_APIS: &[ApiKey] =
    &[ApiKey::DescribeQuorum, ApiKey::AddRaftVoter, ApiKey::RemoveRaftVoter];
/// The id of the quorum's log, which Kafka reserves for its metadata topic.
const METADATA_TOPIC_ID: Uuid = Uuid::from_u128(1);
/// The first Fetch version that the quorum uses, because it has directory IDs (KIP-853).
const QUORUM_FETCH_SINCE: i16 = 17;

/// Whether the ensemble handles this request.
pub(crate) fn handles(request: &Request, version: i16) -> bool {
    match request {
        Request::Fetch(request) => version >= QUORUM_FETCH_SINCE && is_of_quorum(request),
        other => APIS.contains(&other.api()),
    }
}

/// Whether only nodes may send this API, given that [`handles`] holds.
pub(crate) fn is_for_nodes(api: ApiKey) -> bool {
    !CLIENT_APIS.contains(&api)
}

/// The cluster operation that this API requires; `None` if only nodes may send it.
pub(crate) fn required_operation(api: ApiKey) -> Option<AclOperation> {
    match api {
        ApiKey::DescribeQuorum => Some(AclOperation::Describe),
        ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter => Some(AclOperation::Alter),
        _ => None,
    }
}

/// Handles a request for which [`handles`] holds.
pub(crate) async fn respond(
    ensemble: &Ensemble,
    peers: Option<&Peers>,
    header: &RequestHeader,
    request: Request,
) -> Response {
    match is_for_nodes(header.api) {
        true => ensemble.serve_peer(request, header.version).await,
        false => tools::respond(ensemble, peers, header, request).await,
    }
}

/// Whether this is a replica fetch of only the quorum's log.
fn is_of_quorum(request: &FetchRequest) -> bool {
    let only = request.topics.first().filter(|_| request.topics.len() == 1);
    request.replica_state.replica_id >= 0 && only.is_some_and(|topic| topic.topic_id == METADATA_TOPIC_ID)
}

/// Whether other nodes send requests of the API.
pub(crate) fn is_between_nodes(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::Fetch | ApiKey::OffsetForLeaderEpoch | ApiKey::ListOffsets | ApiKey::ControlledShutdown
    ) || APIS.contains(&api)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_wire::messages::fetch::{FetchTopic, ReplicaState};

    fn fetch(replica_id: i32, topic_ids: &[u128]) -> Request {
        let topic = |id: &u128| FetchTopic { topic_id: Uuid::from_u128(*id), ..Default::default() };
        FetchRequest {
            replica_state: ReplicaState { replica_id, replica_epoch: 1 },
            topics: topic_ids.iter().map(topic).collect(),
            ..Default::default()
        }
        .into()
    }

    #[test]
    fn only_replica_fetches_of_just_the_quorum_log_go_to_the_ensemble() {
        assert!(handles(&fetch(2, &[1]), 17));
        assert!(!handles(&fetch(2, &[1]), 16));
        assert!(!handles(&fetch(-1, &[1]), 17));
        assert!(!handles(&fetch(2, &[1, 2]), 17));
        assert!(!handles(&fetch(2, &[2]), 17));
        assert!(!handles(&fetch(2, &[]), 17));
        assert!(handles(&Request::Vote(Default::default()), 0));
        assert!(!handles(&Request::Metadata(Default::default()), 0));
    }
}
