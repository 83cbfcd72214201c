//! Counts the leader's followers and observers, for `srvr`, `mntr` and metrics.
use crate::ensemble::Ensemble;

/// The leader's counts of the ensemble's members. The leader counts as a voter but not as a follower.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FollowerCounts {
    /// The number of voters.
    pub voters: usize,
    /// The number of voters that have fetched recently.
    pub followers: usize,
    /// How many of them were caught up within a fetch timeout.
    pub synced_followers: usize,
    /// The number of observers.
    pub observers: usize,
    /// How many of them were caught up within a fetch timeout.
    pub synced_observers: usize,
}

impl Ensemble {
    /// Counts followers and observers. Returns `None` if this node is not the leader.
    pub async fn follower_counts(&self) -> Option<FollowerCounts> {
        let (replicas, own) = (self.replica_progress().await?, self.config().node_id);
        let others =
            |is_voter: bool| replicas.iter().filter(move |it| it.id != own && it.is_voter == is_voter);
        Some(FollowerCounts {
            voters: replicas.iter().filter(|it| it.is_voter).count(),
            followers: others(true).filter(|it| it.is_fetching).count(),
            synced_followers: others(true).filter(|it| it.is_in_sync).count(),
            observers: others(false).filter(|it| it.is_fetching).count(),
            synced_observers: others(false).filter(|it| it.is_in_sync).count(),
        })
    }

    /// Whether the node serves clients at the moment.
    pub fn is_serving(&self) -> bool {
        self.core.order.service().is_on()
    }
}
