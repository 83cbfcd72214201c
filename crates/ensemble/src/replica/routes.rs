//! The quorum's outgoing requests: resolves node addresses, selects the lane, and interprets responses.
//!
//! Invariant: every request from the core ends in exactly one response or failure.
use crate::config::ClusterConfig;
use crate::log::ZnodeLog;
use crate::replica::catch_up_throttle::FetchProgress;
use crate::replica::driver::{QuorumDriver, Received};
use crate::replica::pipelining::{ResponseOrder, Sample};
use crate::replica::wire::{self, QuorumResponse};
use crate::replica::{Consensus, Replica, comparison};
use kafka_wire::{ErrorCode, Records};
use log::Batch;
use net::{Address, CallError, Lane, PendingCall};
use quorum::message::{RecordRange, Request, Response};
use quorum::{Event, Failure, Peer};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;
use tokio::sync::watch;

/// The maximum number of addresses kept for nodes that are in no voter set.
const DISCOVERED_ADDRESSES_MAX: usize = 64;

/// Whether another voter is reachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reachability {
    /// It responds, or has not been contacted yet.
    Reachable,
    /// It did not respond to the last request, and has not fetched from this node since.
    Silent,
    /// Its data belongs to another cluster.
    OtherCluster,
}

/// Another voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherVoter {
    /// Its node ID.
    pub id: i32,
    /// Its address, if known.
    pub address: Option<Address>,
    /// Whether it is reachable.
    pub reachability: Reachability,
}

/// The outcome of a request to a peer.
#[derive(Clone, Copy, Default)]
struct Contact {
    correlation: u64,
    is_silent: bool,
}

/// The addresses and reachability of the other nodes.
#[derive(Default)]
pub(crate) struct Routes {
    /// Addresses of leaders that are in no voter set yet, learned from responses or from a leader's first request.
    discovered: HashMap<i32, Address>,
    /// Addresses at which a request failed, and whether the connection was refused. Another known address of the node is tried
    /// next.
    silent: HashMap<(i32, Address), bool>,
    /// For each peer, the most recently sent request that has ended.
    contacts: BTreeMap<Peer, Contact>,
    /// The peers that reported another cluster ID since this process started.
    other_cluster: BTreeSet<Peer>,
    /// Whether this process has ever had a leader, which proves that it is in the right cluster.
    settled: bool,
}

impl Routes {
    /// Records endpoints reported by a peer. The map is bounded, because a peer could report nonexistent nodes. An evicted node
    /// is reported again.
    pub(crate) fn learn(&mut self, endpoints: impl IntoIterator<Item = (i32, Address)>) {
        for (node, address) in endpoints {
            if self.discovered.len() >= DISCOVERED_ADDRESSES_MAX {
                self.discovered.clear();
            }
            self.discovered.insert(node, address);
        }
    }

    /// Records that a node did not respond at an address.
    fn missed(&mut self, node: i32, at: &Address, is_refused: bool) {
        if self.silent.len() >= DISCOVERED_ADDRESSES_MAX {
            self.silent.clear();
        }
        self.silent.insert((node, at.clone()), is_refused);
    }

    /// Makes all known addresses of a node eligible again.
    fn reset_addresses(&mut self, node: i32) {
        self.silent.retain(|(silent, _), _| *silent != node);
    }

    /// A leader was found, or lost.
    pub(crate) fn leader_known(&mut self, leader: Option<i32>) {
        if leader.is_some() {
            self.settled = true;
            self.other_cluster.clear();
        }
    }

    /// Records whether a request to a peer got a response, unless a later request has already ended. A fetch from a dead process
    /// can time out after its successor has responded.
    fn note(&mut self, peer: Peer, correlation: u64, has_responded: bool) {
        let contact = self.contacts.entry(peer).or_default();
        if contact.correlation <= correlation {
            *contact = Contact { correlation, is_silent: !has_responded };
        }
    }

    /// Records that a voter has fetched from this leader, which sends it no requests as long as it does.
    pub(super) fn on_fetch(&mut self, voter: i32) {
        if let Some(contact) = self.contacts.get_mut(&Peer::Node(voter)) {
            contact.is_silent = false;
        }
    }

    /// The reachability of another node.
    fn reachability(&self, id: i32) -> Reachability {
        let peer = Peer::Node(id);
        if self.other_cluster.contains(&peer) {
            return Reachability::OtherCluster;
        }
        let is_silent = self.contacts.get(&peer).is_some_and(|contact| contact.is_silent);
        if is_silent { Reachability::Silent } else { Reachability::Reachable }
    }
}

impl Consensus {
    /// The address for a request to a peer.
    fn address(&mut self, cluster: &ClusterConfig, peer: Peer) -> Option<Address> {
        match peer {
            Peer::Bootstrap(index) => cluster.bootstrap.get(usize::try_from(index).ok()?).cloned(),
            Peer::Node(id) => self.address_to_try(cluster, id),
        }
    }

    /// The next address to try for a node. Tries each in turn, and starts over when all have failed.
    fn address_to_try(&mut self, cluster: &ClusterConfig, id: i32) -> Option<Address> {
        if self.untried(cluster, id).is_none() {
            self.routes.reset_addresses(id);
        }
        self.node_address(cluster, id)
    }

    /// Records a refused connection. Returns whether the node may be at another address, including one that only timed out, where
    /// its process may still be alive.
    fn may_have_other_address(&mut self, cluster: &ClusterConfig, id: i32, at: &Address) -> bool {
        self.routes.missed(id, at, true);
        self.known(cluster, id).any(|address| self.routes.silent.get(&(id, address)) != Some(&true))
    }

    /// The first known address of a node that has not failed.
    fn untried(&self, cluster: &ClusterConfig, id: i32) -> Option<Address> {
        self.known(cluster, id).find(|address| !self.routes.silent.contains_key(&(id, address.clone())))
    }

    /// The known addresses of a node, starting with the one in the local configuration.
    fn known(&self, cluster: &ClusterConfig, id: i32) -> impl Iterator<Item = Address> {
        let configured = cluster.places().find(|(node, _)| *node == id);
        let advertised = self.quorum.voters().get(id).and_then(|voter| voter.endpoints.first());
        let advertised =
            advertised.map(|endpoint| Address { host: endpoint.host.clone(), port: endpoint.port });
        let known = [
            configured.map(|(_, address)| address.clone()),
            advertised,
            self.routes.discovered.get(&id).cloned(),
        ];
        known.into_iter().flatten()
    }

    /// A node's address, preferring the first one that has not failed.
    pub(super) fn node_address(&self, cluster: &ClusterConfig, id: i32) -> Option<Address> {
        self.untried(cluster, id).or_else(|| self.known(cluster, id).next())
    }
}

/// A response and the log entries that it contains.
struct Taken {
    response: QuorumResponse,
    /// `None` if a batch is corrupt.
    batches: Option<Vec<Batch>>,
}

impl Taken {
    /// Verifies the entries of a response. A snapshot is verified once it is complete.
    fn of(mut response: QuorumResponse) -> Taken {
        let batches = match response.response {
            Response::Fetch(_) => whole_batches(&std::mem::replace(&mut response.records, Records::EMPTY)),
            _ => Some(Vec::new()),
        };
        Taken { response, batches }
    }
}

/// An in-flight quorum request.
pub(crate) struct Call {
    to: Peer,
    at: Address,
    correlation: u64,
    calling: PendingCall,
    sent_us: u64,
    order: Option<ResponseOrder>,
}

/// The result of a request.
pub(crate) struct Ended {
    to: Peer,
    at: Address,
    correlation: u64,
    response: Result<Result<Taken, ErrorCode>, CallError>,
    sample: Option<Sample>,
    /// The level that the peer has reported, if this kind of response has one.
    level: Option<i16>,
    _order: Option<ResponseOrder>,
}

impl Ended {
    /// Replaces the response with an error unless `admits` accepts the peer's node ID and level.
    pub(crate) fn refuse_unless(&mut self, admits: impl FnOnce(Option<i32>, i16) -> bool) {
        let node = if let Peer::Node(id) = self.to { Some(id) } else { None };
        if matches!(self.response, Ok(Ok(_))) && self.level.is_some_and(|level| !admits(node, level)) {
            self.response = Ok(Err(ErrorCode::UNSUPPORTED_VERSION));
        }
    }
}

impl Call {
    /// Waits for the response, and then for the catch-up throttle. `applied` reports the tree's applied offset.
    pub(crate) async fn end(
        self,
        replica: &Replica,
        log: &ZnodeLog,
        applied: impl FnOnce() -> watch::Receiver<i64>,
    ) -> Ended {
        let Call { to, at, correlation, calling, sent_us, mut order } = self;
        let mut response = calling.await;
        let level = response.as_mut().ok().and_then(wire::response_level).copied();
        let sample = match &response {
            Ok(kafka_wire::Response::Fetch(fetch)) => Some(Sample {
                sent_us,
                received_us: replica.world.clock.monotonic_us(),
                at_leader: fetch.timing.clone(),
            }),
            _ => None,
        };
        let response = response.map(wire::parse_response).map(|parsed| parsed.map(Taken::of));
        if let Some(order) = &mut order {
            order.wait().await;
        }
        if let Ok(Ok(Taken { response, batches: Some(batches) })) = &response
            && let Response::Fetch(fetch) = &response.response
        {
            let (end, entries) = match range_of(batches) {
                Some(range) => (range.base_offset, range.end_offset - range.base_offset),
                None => (log.end(), 0),
            };
            let entries = u64::try_from(entries).unwrap_or(0);
            let progress = FetchProgress { end, entries, high_watermark: fetch.high_watermark };
            replica.throttle(progress, applied).await;
        }
        Ended { to, at, correlation, response, sample, level, _order: order }
    }
}

impl Replica {
    /// Sends a quorum request. An immediate failure becomes an event for the quorum.
    pub(super) fn call(
        &self,
        consensus: &mut Consensus,
        log: &ZnodeLog,
        to: Peer,
        correlation: u64,
        request: Request,
    ) -> Result<Call, Event> {
        let config = &self.cluster;
        let address = consensus.address(config, to);
        let (Some(peers), Some(address)) = (&self.peers, address) else {
            consensus.routes.note(to, correlation, false);
            return Err(Event::RequestFailed { to, correlation, failure: Failure::Lost });
        };
        let (lane, time_limit) = match &request {
            Request::Fetch(fetch) => (Lane::ZnodeFetch, config.request_timeout_ms + fetch.max_wait_ms),
            Request::FetchSnapshot(_) => (Lane::ZnodeFetch, config.request_timeout_ms),
            _ => (Lane::Quorum, config.request_timeout_ms),
        };
        let needs_comparison = matches!(&request, Request::Fetch(fetch) if consensus.compared_with != Some((to, fetch.current_leader_epoch)));
        let pipelined = if let Request::Fetch(fetch) = &request { fetch.pipelined } else { None };
        let (version, mut request) =
            wire::request(self.cluster_id.read().as_deref(), config.advertised.as_ref(), request);
        if let Some(level) = wire::request_level(&mut request) {
            *level = self.supported_level.0;
        }
        let order = pipelined.map(|pipelined| consensus.pipelining.attach(&mut request, pipelined));
        // The identity describes the log end, which may be beyond the offset of a pipelined fetch.
        if needs_comparison && order.is_none() {
            comparison::attach(&mut request, log.identity());
        }
        let (peers, at) = (peers.clone(), address.clone());
        let call = move || peers.call(&address, lane, version, request, Duration::from_millis(time_limit));
        let sent_us = self.world.clock.monotonic_us();
        let calling = match lane {
            // No fetch follows a plain one before its response. Sending it from the task wakes one thread instead of two.
            Lane::ZnodeFetch if order.is_none() => Box::pin(async move { call().await }),
            _ => call(),
        };
        Ok(Call { to, at, correlation, calling, sent_us, order })
    }

    /// The other voters, with their reachability as of the last request.
    pub(crate) fn other_voters(&self) -> Vec<OtherVoter> {
        let consensus = self.consensus.lock();
        let others = consensus.quorum.voters().iter().map(|voter| voter.replica.id);
        let others = others.filter(|id| *id != self.local.id);
        let known = |id| OtherVoter {
            id,
            address: consensus.node_address(&self.cluster, id),
            reachability: consensus.routes.reachability(id),
        };
        others.map(known).collect()
    }

    /// A node's address, if known.
    pub(crate) fn address_of(&self, node: i32) -> Option<Address> {
        self.consensus.lock().node_address(&self.cluster, node)
    }

    /// See [`quorum::Quorum::is_id_taken`].
    pub(crate) fn is_id_taken(&self) -> bool {
        self.consensus.lock().quorum.is_id_taken()
    }

    /// Whether other nodes may connect to this one on one of these ports, because it advertises the port or their logs contain
    /// it.
    pub(crate) fn is_advertised_at(&self, ports: &[u16]) -> bool {
        if self.cluster.advertised.as_ref().is_some_and(|advertised| ports.contains(&advertised.port)) {
            return true;
        }
        let consensus = self.consensus.lock();
        let own = consensus.quorum.voters().get(self.local.id);
        own.is_some_and(|own| own.endpoints.iter().any(|endpoint| ports.contains(&endpoint.port)))
    }

    /// Sends an envelope of forwarded requests. Returns `None` on a standalone node.
    pub(crate) fn forward(
        &self,
        to: &Address,
        version: i16,
        envelope: kafka_wire::Request,
    ) -> Option<PendingCall> {
        let time_limit = Duration::from_millis(self.cluster.request_timeout_ms);
        Some(self.peers.as_ref()?.call(to, Lane::Forward, version, envelope, time_limit))
    }

    /// Sends a potentially slow envelope separately, so that it delays no forwarded request. Returns `None` on a standalone node.
    pub(crate) fn forward_on_own_lane(
        &self,
        to: &Address,
        version: i16,
        envelope: kafka_wire::Request,
        time_limit: Duration,
    ) -> Option<PendingCall> {
        Some(self.peers.as_ref()?.call(to, Lane::Broker, version, envelope, time_limit))
    }

    /// Sends a request that any live node responds to. Returns `None` if the node's address is unknown.
    pub(crate) fn probe(&self, node: i32) -> Option<PendingCall> {
        let address = self.consensus.lock().address_to_try(&self.cluster, node)?;
        let time_limit = Duration::from_millis(self.cluster.request_timeout_ms);
        let (version, request) = wire::request(None, None, Request::DescribeQuorum);
        Some(self.peers.as_ref()?.call(&address, Lane::Quorum, version, request, time_limit))
    }

    /// Records a refused connection. Returns whether the node may be at another address.
    pub(crate) fn may_have_other_address(&self, node: i32, at: &Address) -> bool {
        self.consensus.lock().may_have_other_address(&self.cluster, node, at)
    }

    /// Handles a top-level error from another node. Returns an error if this node is in the wrong cluster.
    fn on_peer_rejection(
        &self,
        consensus: &mut Consensus,
        peer: Peer,
        error: ErrorCode,
    ) -> Result<(), String> {
        if error != ErrorCode::INCONSISTENT_CLUSTER_ID {
            tracing::debug!(?peer, ?error, "a quorum request was rejected");
            return Ok(());
        }
        let own = self.cluster_id().unwrap_or_default();
        let routes = &mut consensus.routes;
        if routes.other_cluster.insert(peer) {
            tracing::warn!(?peer, cluster = own, "a peer has a different cluster ID");
        }
        let voters = consensus.quorum.voters();
        let needed = if voters.is_empty() { 1 } else { voters.majority() };
        if routes.settled || routes.other_cluster.len() < needed {
            return Ok(());
        }
        Err(format!(
            "this node's data belongs to cluster {own}, but its peers have a different cluster ID; \
             correct the voter list or mount this node's own volume. An empty data directory also works, but loses its data"
        ))
    }
}

impl QuorumDriver<'_> {
    /// Converts the result of a request into an event for the quorum.
    pub(crate) fn on_call_ended(&mut self, ended: Ended) -> Result<Event, String> {
        // The next response may proceed from here on, because it needs the lock that the caller holds.
        let Ended { to, at, correlation, response, sample, .. } = ended;
        let consensus = &mut *self.consensus;
        consensus.routes.note(to, correlation, response.is_ok());
        match (to, &response) {
            (Peer::Node(id), Err(CallError::Refused(at))) => consensus.routes.missed(id, at, true),
            (Peer::Node(id), Err(CallError::Lost { to: at, .. })) => consensus.routes.missed(id, at, false),
            // Its process may have exited, which the next request will show, or another process has taken the address.
            (Peer::Node(id), Err(CallError::Closed(_)) | Ok(Err(_))) => consensus.routes.reset_addresses(id),
            _ => {}
        }
        if !matches!(response, Ok(Ok(_))) {
            // The peer may return as an older copy of itself.
            consensus.compared_with = None;
        }
        let failed = |failure| Event::RequestFailed { to, correlation, failure };
        let (mut response, batches) = match response {
            Ok(Ok(Taken { response, batches: Some(batches) })) => (response, batches),
            Ok(Ok(Taken { batches: None, .. })) => {
                tracing::warn!(?to, "fetched corrupt batches of __znodes; retrying");
                return Ok(failed(Failure::Lost));
            }
            Ok(Err(error)) => {
                self.replica.on_peer_rejection(consensus, to, error)?;
                return Ok(failed(Failure::Lost));
            }
            Err(CallError::Refused(_)) => return Ok(failed(Failure::Refused)),
            Err(error) => {
                tracing::debug!(?to, %error, "no response to a quorum request");
                return Ok(failed(Failure::Lost));
            }
        };
        consensus.routes.learn(response.endpoints);
        if let (Peer::Node(id), Response::Fetch(fetch)) = (to, &response.response)
            && fetch.error == quorum::message::ErrorCode::NotLeaderOrFollower
            && fetch.leader.id == Some(id)
        {
            // The leader itself returned NOT_LEADER_OR_FOLLOWER: this address has become its client listener, and the response
            // contains its peer address.
            consensus.routes.missed(id, &at, false);
        }
        if let Response::Fetch(fetch) = &mut response.response {
            fetch.records = range_of(&batches);
            self.examine_response(to, fetch);
            if let Some(sample) = sample
                && fetch.error == quorum::message::ErrorCode::None
                && fetch.leader.epoch == self.quorum().epoch()
            {
                self.record_fetch(sample, &batches, fetch.high_watermark);
            }
        }
        self.received = Received { batches, piece: response.records, has_fork: response.has_fork };
        Ok(Event::Response { from: to, correlation, response: response.response })
    }
}

/// The complete, CRC-checked batches of a response. A partial batch at the end is dropped. Returns `None` if any batch is
/// corrupt.
fn whole_batches(records: &Records) -> Option<Vec<Batch>> {
    let mut batches = Vec::new();
    for batch in log::CheckedBatches::new(records.to_bytes()) {
        let batch = batch.ok()?;
        if batch.header().last_offset_delta < 0 {
            return None;
        }
        batches.push(batch);
    }
    Some(batches)
}

fn range_of(batches: &[Batch]) -> Option<RecordRange> {
    let (first, last) = (batches.first()?, batches.last()?);
    let range = RecordRange { base_offset: first.start_offset(), end_offset: last.header().next_offset() };
    (range.base_offset < range.end_offset).then_some(range)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ConfiguredVoter, EnsembleConfig};
    use base::World;
    use quorum::{Config, ReplicaId, Start, Voter, VoterSet};
    use std::sync::Arc;

    fn at(port: u16) -> Address {
        Address { host: "node".to_owned(), port }
    }

    /// Node 1, configured with node 2 at port 1.
    fn replica(dir: &std::path::Path, votes: bool) -> (Replica, ZnodeLog) {
        let directory = uuid::Uuid::from_u128(7);
        let mut config = EnsembleConfig::new(dir.to_owned(), 1, directory);
        let named = vec![ConfiguredVoter { id: 2, address: at(1) }];
        if votes {
            config.cluster.voters = named
        } else {
            config.cluster.others = named
        }
        let log = ZnodeLog::open(World::system(), dir, 1 << 20, 100, &|_| true, None).unwrap();
        let own = ReplicaId::new(1, directory);
        let voters = VoterSet::new([Voter { replica: own, endpoints: Vec::new() }]);
        let quorum = Config::new(own, voters);
        let replica =
            Replica::start(World::system(), &config, quorum, None, &log, Start::default(), Arc::default())
                .unwrap();
        (replica, log)
    }

    #[test]
    fn an_unresponsive_node_is_not_dead_because_its_old_address_refuses_connections() {
        let dir = tempfile::tempdir().unwrap();
        let (replica, log) = replica(dir.path(), true);
        let mut turn = replica.turn(&log);
        turn.consensus.routes.learn([(2, at(2))]);
        let silence = CallError::Lost { to: at(1), reason: "the request timed out".to_owned() };
        let ended = Ended {
            to: Peer::Node(2),
            at: at(1),
            correlation: u64::MAX,
            response: Err(silence),
            sample: None,
            level: None,
            _order: None,
        };
        turn.on_call_ended(ended).unwrap();
        drop(turn);
        assert!(replica.may_have_other_address(2, &at(2)), "its process may live where it is silent");
        assert!(!replica.may_have_other_address(2, &at(1)), "it is refused everywhere");
    }

    #[test]
    fn the_configured_address_takes_precedence_even_for_a_non_voter() {
        for votes in [true, false] {
            let dir = tempfile::tempdir().unwrap();
            let (replica, log) = replica(dir.path(), votes);
            replica.turn(&log).consensus.routes.learn([(2, at(2))]);
            assert_eq!(replica.address_of(2), Some(at(1)), "learned addresses come second");
        }
    }

    #[test]
    fn the_most_recently_sent_request_determines_the_reachability() {
        for (has_responded, expected) in [(true, Reachability::Reachable), (false, Reachability::Silent)] {
            for order in [[7, 8], [8, 7]] {
                let mut routes = Routes::default();
                for correlation in order {
                    routes.note(Peer::Node(2), correlation, has_responded == (correlation == 8));
                }
                assert_eq!(routes.reachability(2), expected, "{order:?}");
            }
        }
    }

    #[test]
    fn a_voter_that_fetches_is_reachable_until_a_request_fails_again() {
        let mut routes = Routes::default();
        routes.note(Peer::Node(2), 1, false);
        routes.on_fetch(2);
        assert_eq!(routes.reachability(2), Reachability::Reachable);
        routes.note(Peer::Node(2), 2, false);
        assert_eq!(routes.reachability(2), Reachability::Silent);
    }

    #[test]
    fn learned_addresses_are_bounded() {
        let mut routes = Routes::default();
        for node in 0..10_000 {
            routes.learn([(node, Address { host: "nowhere".to_owned(), port: 1 })]);
            assert!(routes.discovered.len() <= DISCOVERED_ADDRESSES_MAX);
            assert!(routes.discovered.contains_key(&node), "the newest is known");
        }
    }
}
