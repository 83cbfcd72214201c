//! The voters and the progress of the other nodes, for tools and metrics.
use crate::ensemble::Ensemble;
use kafka_wire::messages::DescribeQuorumRequest;
use kafka_wire::{ErrorCode, Request, Response};

/// How far a node has replicated the znode log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaProgress {
    /// The node ID.
    pub id: i32,
    /// Whether it votes.
    pub is_voter: bool,
    /// The committed records that it has not fetched. All of them if it has never fetched from this leader.
    pub lag: i64,
    /// Whether it has fetched within the fetch timeout.
    pub is_fetching: bool,
    /// Whether it has also caught up within that time.
    pub is_in_sync: bool,
}

impl Ensemble {
    /// The IDs of the voters, according to this node's log.
    pub fn voter_ids(&self) -> Vec<i32> {
        self.core.replica.voter_ids()
    }

    /// The cluster ID, once this node has recorded it.
    pub fn recorded_cluster_id(&self) -> Option<String> {
        self.core.replica.cluster_id()
    }

    /// The progress of all voters and observers; `None` unless this node is the leader.
    pub async fn replica_progress(&self) -> Option<Vec<ReplicaProgress>> {
        let request = Request::DescribeQuorum(DescribeQuorumRequest::default());
        let Response::DescribeQuorum(response) = self.serve_peer(request, 0).await else { return None };
        let partition = response.topics.into_iter().next()?.partitions.into_iter().next()?;
        let own = self.config().node_id;
        if partition.error_code != ErrorCode::NONE || partition.leader_id != own {
            return None;
        }
        let now = self.world().clock.wall_ms();
        let timeout = i64::try_from(self.config().cluster.fetch_timeout_ms).unwrap_or(i64::MAX);
        let voters = partition.current_voters.iter().map(|state| (state, true));
        let replicas = voters.chain(partition.observers.iter().map(|state| (state, false)));
        let progress = replicas.map(|(state, is_voter)| {
            let is_recent =
                |at: i64| state.replica_id == own || (at >= 0 && now.saturating_sub(at) <= timeout);
            let is_fetching = is_recent(state.last_fetch_timestamp);
            ReplicaProgress {
                id: state.replica_id,
                is_voter,
                lag: (partition.high_watermark - state.log_end_offset.max(0)).max(0),
                is_fetching,
                is_in_sync: is_fetching && is_recent(state.last_caught_up_timestamp),
            }
        });
        Some(progress.collect())
    }
}
