//! Assigns followed partitions to fetchers. Each leader has up to `num.replica.fetchers` fetchers.
//!
//! Invariant: a partition belongs to at most one fetcher, that of its current leader. It is removed from one before it is added
//! to another.
use super::fetcher::Fetcher;
use super::peer_brokers::PeerBrokers;
use super::peer_endpoint::PeerEndpoint;
use super::session::Key;
use crate::partition::Partition;
use base::Mutex;
use net::Peers;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A leader and the number of one of its fetchers.
type Place = (i32, u16);

/// The most fetchers per leader; each has four lanes to it.
const FETCHERS_MAX: u16 = 1_000;

/// All fetchers of this node.
pub(crate) struct Fetchers {
    peer_brokers: Arc<PeerBrokers>,
    peers: Peers,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    fetchers: BTreeMap<Place, Fetcher>,
    places: BTreeMap<Key, Place>,
    stopped: bool,
}

impl Fetchers {
    pub(crate) fn new(peer_brokers: Arc<PeerBrokers>, peers: Peers) -> Fetchers {
        Fetchers { peer_brokers, peers, inner: Mutex::new(Inner::default()) }
    }

    /// Assigns a partition whose role has changed to its leader's fetcher, or to none.
    pub(crate) fn place(&self, partition: &Arc<Partition>) {
        let key = (partition.topic_id(), partition.index());
        let mut inner = self.inner.lock();
        let upstream = partition.upstream().filter(|_| !inner.stopped);
        let place = upstream.map(|upstream| (upstream.leader, self.number(key)));
        let before = inner.places.get(&key).copied();
        if before != place
            && let Some(before) = before
        {
            debug_assert!(
                inner.fetchers.contains_key(&before),
                "{partition} belongs to a fetcher that has stopped"
            );
            inner.places.remove(&key);
            if let Some(fetcher) = inner.fetchers.get(&before) {
                fetcher.remove(key);
            }
        }
        if let (Some(upstream), Some(place)) = (upstream, place) {
            inner.places.insert(key, place);
            let fetcher = inner.fetchers.entry(place).or_insert_with(|| self.start(place));
            fetcher.put(key, partition.clone(), upstream.leader_epoch);
        }
    }

    /// Sends a follower's position to its leader, without waiting for a response to the last fetch.
    pub(crate) fn report_position(&self, partition: &Partition) {
        let (key, inner) = ((partition.topic_id(), partition.index()), self.inner.lock());
        if let Some(fetcher) = inner.places.get(&key).and_then(|place| inner.fetchers.get(place)) {
            fetcher.touch(key);
        }
    }

    /// Stops fetching a replica whose I/O hangs. Its fetcher may be in that call, so the other partitions of it get a new fetcher.
    pub(crate) fn abandon(&self, partition: &Partition) {
        let mut inner = self.inner.lock();
        let Some(place) = inner.places.remove(&(partition.topic_id(), partition.index())) else { return };
        let Some(blocked) = inner.fetchers.remove(&place) else { return };
        let fetcher = self.start(place);
        for (key, other, leader_epoch) in blocked.into_partitions() {
            debug_assert!(inner.places.get(&key).is_none_or(|it| *it == place), "{other} is in two fetchers");
            if inner.places.contains_key(&key) {
                fetcher.put(key, other, leader_epoch);
            }
        }
        inner.fetchers.insert(place, fetcher);
    }

    fn start(&self, (leader, number): Place) -> Fetcher {
        Fetcher::start(leader, &self.peer_brokers, &|is_throttled| {
            let first_lane = 4 * number + 2 * u16::from(is_throttled);
            PeerEndpoint::new(leader, first_lane, self.peer_brokers.clone(), self.peers.clone())
        })
    }

    /// Spreads partitions over a leader's fetchers.
    fn number(&self, (topic_id, index): Key) -> u16 {
        let configured = self.peer_brokers.view().broker_config.replication.fetchers.max(1).unsigned_abs();
        let count = configured.min(u32::from(FETCHERS_MAX));
        let (high, low) = topic_id.as_u64_pair();
        let spread = (high ^ low).wrapping_add(u64::from(index.unsigned_abs()));
        // The remainder is less than `count`, so it fits.
        (spread % u64::from(count)) as u16
    }

    /// Stops all fetching permanently, because this node is shutting down and must not rejoin an ISR.
    pub(crate) fn stop(&self) {
        let mut inner = self.inner.lock();
        inner.stopped = true;
        inner.fetchers.clear();
        inner.places.clear();
    }
}
