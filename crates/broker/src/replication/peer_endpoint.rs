//! The connections of a replica fetcher to its leader.
use super::peer_brokers::PeerBrokers;
use controller::view::ClusterView;
use kafka_wire::messages::FetchRequest;
use kafka_wire::messages::fetch::ReplicaState;
use kafka_wire::{Request, Str};
use net::{Address, CallError, Lane, Peers, PendingCall};
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

/// The version of Fetch between brokers.
const FETCH_VERSION: i16 = 17;
/// How long the request that closes a session may occupy its connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// How a fetch is sent.
#[derive(Clone, Copy)]
pub(super) struct FetchOptions {
    pub(super) timeout: Duration,
    /// Whether the previous fetch is still in flight. This one must not queue behind it.
    pub(super) interrupts: bool,
    /// Whether the request continues a fetch session.
    pub(super) has_session: bool,
}

/// Two connections to a leader, so that a fetch can interrupt a long poll.
pub(super) struct PeerEndpoint {
    leader: i32,
    first_lane: u16,
    peer_brokers: Arc<PeerBrokers>,
    peers: Peers,
    /// Whether the last request used the second lane.
    in_second_lane: bool,
    /// How many addresses have failed. It selects the next one.
    failed_addresses: usize,
    /// Where the current session was opened. The view has no address for a leader whose registration has ended.
    last_address: Option<Address>,
}

impl PeerEndpoint {
    /// Uses the lanes `first_lane` and `first_lane + 1`.
    pub(super) fn new(
        leader: i32,
        first_lane: u16,
        peer_brokers: Arc<PeerBrokers>,
        peers: Peers,
    ) -> PeerEndpoint {
        PeerEndpoint {
            leader,
            first_lane,
            peer_brokers,
            peers,
            in_second_lane: false,
            failed_addresses: 0,
            last_address: None,
        }
    }

    #[inline]
    fn as_replica(&self, mut request: FetchRequest, view: &ClusterView) -> Request {
        let replica_id = self.peer_brokers.node_id();
        let replica_epoch = view.brokers.get(&replica_id).map_or(-1, |broker| broker.epoch);
        request.cluster_id = Some(Str::from(&*view.cluster_id));
        request.replica_state = ReplicaState { replica_id, replica_epoch };
        Request::Fetch(request)
    }

    /// Adds this node's identity to a request and sends it.
    pub(super) fn fetch(
        &mut self,
        request: FetchRequest,
        options: FetchOptions,
        view: &ClusterView,
    ) -> PendingCall {
        let addresses = self.peer_brokers.addresses_of(self.leader);
        let Some(address) = addresses.get(self.failed_addresses % addresses.len().max(1)) else {
            if options.has_session {
                self.close_session(request.session_id, view);
            }
            let unknown = Address { host: format!("broker {}", self.leader), port: 0 };
            return Box::pin(ready(Err(CallError::Refused(unknown))));
        };
        if !options.has_session {
            self.last_address = Some(address.clone());
        }
        self.in_second_lane = options.interrupts && !self.in_second_lane;
        let lane = Lane::ReplicaFetch(self.first_lane + u16::from(self.in_second_lane));
        self.peers.call(address, lane, FETCH_VERSION, self.as_replica(request, view), options.timeout)
    }

    /// Closing the session stops it from confirming a leader that this broker no longer follows. If both attempts fail,
    /// the session stops counting when its last request is too old.
    pub(super) fn close_session(&self, session_id: i32, view: &ClusterView) {
        let Some(address) = self.last_address.clone() else { return };
        // This replaces the session with an empty one, which the leader does not keep.
        let request =
            FetchRequest { max_wait_ms: 0, session_id, session_epoch: 0, ..FetchRequest::default() };
        let (lane, request) = (Lane::ReplicaFetch(self.first_lane + 1), self.as_replica(request, view));
        let first = self.peers.call(&address, lane, FETCH_VERSION, request.clone(), CLOSE_TIMEOUT);
        let peers = self.peers.clone();
        drop(base::spawn(async move {
            // This lane is usually idle, so its connection may have broken unnoticed. The second attempt opens a new one.
            if matches!(first.await, Err(CallError::Closed(_) | CallError::Lost { .. })) {
                let _outcome = peers.call(&address, lane, FETCH_VERSION, request, CLOSE_TIMEOUT).await;
            }
        }));
    }

    /// Whether the leader may be at another address than the current one.
    pub(super) fn has_other_address(&self) -> bool {
        self.peer_brokers.addresses_of(self.leader).len() > 1
    }

    /// Sends the following requests to the leader's next possible address.
    pub(super) fn try_next_address(&mut self) {
        self.failed_addresses += 1;
    }
}
