//! The quorum's requests on their way to other nodes: where a node is, which lane a request takes, what its answer means.
//!
//! Invariant: every request of the core ends in one response or one failure.
use crate::config::ClusterConfig;
use crate::log::ZnodeLog;
use crate::replica::catch_up_throttle::Answered;
use crate::replica::driver::{QuorumDriver, Received};
use crate::replica::wire::{self, QuorumResponse};
use crate::replica::{Consensus, Replica, comparison};
use kafka_wire::{ErrorCode, Records};
use log::Batch;
use net::{Address, CallError, Lane, PendingCall};
use quorum::message::{RecordRange, Request, Response};
use quorum::{Event, Failure, Peer};
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;
use tokio::sync::watch;

/// The most addresses that are kept of nodes that no voter set names.
const DISCOVERED_ADDRESSES_MAX: usize = 64;

/// Whether another voter can be asked for its vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// It answers, or hasn't been called yet.
    Answers,
    /// It didn't answer when it was called last.
    Silent,
    /// Its data is another cluster's.
    OtherCluster,
}

/// Another voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherVoter {
    /// Its node id.
    pub id: i32,
    /// Where it should listen, if that is known.
    pub address: Option<Address>,
    /// Whether it is there.
    pub presence: Presence,
}

/// Where the other nodes are.
#[derive(Default)]
pub(crate) struct Links {
    /// Addresses that came with answers, or with a leader's first request, of leaders that no voter set names yet.
    learnt: HashMap<i32, Address>,
    /// Where nodes were called in vain, and whether the connection was refused there: another address that is known of them is tried next.
    silent: HashMap<(i32, Address), bool>,
    /// Who didn't answer when it was called last.
    mute: BTreeSet<Peer>,
    /// Who said that it belongs to another cluster, since the start of this run.
    strangers: BTreeSet<Peer>,
    /// Whether this run of the node has ever had a leader: then it is in the right cluster.
    settled: bool,
}

impl Links {
    /// Somebody says where nodes listen. Anybody could name nodes that don't exist; a node that is forgotten here is named again.
    pub(crate) fn learn(&mut self, endpoints: impl IntoIterator<Item = (i32, Address)>) {
        for (node, address) in endpoints {
            if self.learnt.len() >= DISCOVERED_ADDRESSES_MAX {
                self.learnt.clear();
            }
            self.learnt.insert(node, address);
        }
    }

    /// Nobody answered where a node should be.
    fn missed(&mut self, node: i32, at: &Address, is_refused: bool) {
        if self.silent.len() >= DISCOVERED_ADDRESSES_MAX {
            self.silent.clear();
        }
        self.silent.insert((node, at.clone()), is_refused);
    }

    /// All that is known of a node's places counts again.
    fn begin_again(&mut self, node: i32) {
        self.silent.retain(|(silent, _), _| *silent != node);
    }

    /// A leader was found, or lost.
    pub(crate) fn leader_known(&mut self, leader: Option<i32>) {
        if leader.is_some() {
            self.settled = true;
            self.strangers.clear();
        }
    }

    /// A call has ended, with an answer or without one.
    fn note(&mut self, peer: Peer, has_answered: bool) {
        match has_answered {
            true => self.mute.remove(&peer),
            false => self.mute.insert(peer),
        };
    }

    /// What is known of another node.
    fn presence(&self, id: i32) -> Presence {
        let peer = Peer::Node(id);
        if self.strangers.contains(&peer) {
            return Presence::OtherCluster;
        }
        if self.mute.contains(&peer) { Presence::Silent } else { Presence::Answers }
    }
}

impl Consensus {
    /// Where a peer is to be called.
    fn address(&mut self, cluster: &ClusterConfig, peer: Peer) -> Option<Address> {
        match peer {
            Peer::Bootstrap(index) => cluster.bootstrap.get(usize::try_from(index).ok()?).cloned(),
            Peer::Node(id) => self.address_to_try(cluster, id),
        }
    }

    /// Where to call a node next: each place in its turn, and from the first one again when all were in vain.
    fn address_to_try(&mut self, cluster: &ClusterConfig, id: i32) -> Option<Address> {
        if self.untried(cluster, id).is_none() {
            self.links.begin_again(id);
        }
        self.node_address(cluster, id)
    }

    /// Nobody is at this address. Whether the node may be at another one: also where it was merely silent, as its process may live there.
    fn may_be_elsewhere(&mut self, cluster: &ClusterConfig, id: i32, at: &Address) -> bool {
        self.links.missed(id, at, true);
        self.known(cluster, id).any(|address| self.links.silent.get(&(id, address)) != Some(&true))
    }

    /// The first place that is known of a node where it was not called in vain.
    fn untried(&self, cluster: &ClusterConfig, id: i32) -> Option<Address> {
        self.known(cluster, id).find(|address| !self.links.silent.contains_key(&(id, address.clone())))
    }

    /// The places that are known of a node, what this node's own files say first.
    fn known(&self, cluster: &ClusterConfig, id: i32) -> impl Iterator<Item = Address> {
        let configured = cluster.places().find(|(node, _)| *node == id);
        let told = self.quorum.voters().get(id).and_then(|voter| voter.endpoints.first());
        let told = told.map(|endpoint| Address { host: endpoint.host.clone(), port: endpoint.port });
        let known =
            [configured.map(|(_, address)| address.clone()), told, self.links.learnt.get(&id).cloned()];
        known.into_iter().flatten()
    }

    /// Where a node listens: the first place where it was not called in vain.
    pub(super) fn node_address(&self, cluster: &ClusterConfig, id: i32) -> Option<Address> {
        self.untried(cluster, id).or_else(|| self.known(cluster, id).next())
    }
}

/// An answer, and the entries of the log that it brought.
struct Taken {
    answer: QuorumResponse,
    /// `None` if one of them is not what its sender wrote.
    batches: Option<Vec<Batch>>,
}

impl Taken {
    /// Judges the entries of an answer; those of a snapshot are judged when it is whole.
    fn of(mut answer: QuorumResponse) -> Taken {
        let batches = match answer.response {
            Response::Fetch(_) => whole_batches(&std::mem::replace(&mut answer.records, Records::EMPTY)),
            _ => Some(Vec::new()),
        };
        Taken { answer, batches }
    }
}

/// A request of the quorum on its way.
pub(crate) struct Call {
    to: Peer,
    at: Address,
    correlation: u64,
    calling: PendingCall,
}

/// What came of a call.
pub(crate) struct Ended {
    to: Peer,
    at: Address,
    correlation: u64,
    answer: Result<Result<Taken, ErrorCode>, CallError>,
}

impl Call {
    /// Waits for the answer, and until it is time to take in what it brings. `applied` tells how far the tree has come.
    pub(crate) async fn end(
        self,
        replica: &Replica,
        log: &ZnodeLog,
        applied: impl FnOnce() -> watch::Receiver<i64>,
    ) -> Ended {
        let Call { to, at, correlation, calling } = self;
        let answer = calling.await.map(wire::parse_response).map(|parsed| parsed.map(Taken::of));
        if let Ok(Ok(Taken { answer, batches: Some(batches) })) = &answer
            && let Response::Fetch(fetch) = &answer.response
        {
            let (end, entries) = match range_of(batches) {
                Some(range) => (range.base_offset, range.end_offset - range.base_offset),
                None => (log.end(), 0),
            };
            let entries = u64::try_from(entries).unwrap_or(0);
            let answered = Answered { end, entries, high_watermark: fetch.high_watermark };
            replica.make_way(answered, applied).await;
        }
        Ended { to, at, correlation, answer }
    }
}

impl Replica {
    /// Sends a request of the quorum; its failure at once is an event for the quorum.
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
            consensus.links.note(to, false);
            return Err(Event::RequestFailed { to, correlation, failure: Failure::Lost });
        };
        let (lane, time_limit) = match &request {
            Request::Fetch(fetch) => (Lane::ZnodeFetch, config.request_timeout_ms + fetch.max_wait_ms),
            Request::FetchSnapshot(_) => (Lane::ZnodeFetch, config.request_timeout_ms),
            _ => (Lane::Quorum, config.request_timeout_ms),
        };
        let needs_comparison = matches!(&request, Request::Fetch(fetch) if consensus.compared_with != Some((to, fetch.current_leader_epoch)));
        let (version, mut request) =
            wire::request(self.cluster_id.read().as_deref(), config.advertised.as_ref(), request);
        if needs_comparison {
            comparison::attach(&mut request, log.identity());
        }
        let (peers, at) = (peers.clone(), address.clone());
        let call = move || peers.call(&address, lane, version, request, Duration::from_millis(time_limit));
        let calling = match lane {
            // There is one fetch at a time, so that nothing can overtake it. Calling from the task wakes one thread, not two.
            Lane::ZnodeFetch => Box::pin(async move { call().await }),
            _ => call(),
        };
        Ok(Call { to, at, correlation, calling })
    }

    /// The other voters, as they were when they were called last.
    pub(crate) fn other_voters(&self) -> Vec<OtherVoter> {
        let consensus = self.consensus.lock();
        let others = consensus.quorum.voters().iter().map(|voter| voter.replica.id);
        let others = others.filter(|id| *id != self.local.id);
        let known = |id| OtherVoter {
            id,
            address: consensus.node_address(&self.cluster, id),
            presence: consensus.links.presence(id),
        };
        others.map(known).collect()
    }

    /// Where a node listens, as far as is known.
    pub(crate) fn address_of(&self, node: i32) -> Option<Address> {
        self.consensus.lock().node_address(&self.cluster, node)
    }

    /// See [`quorum::Quorum::is_id_taken`].
    pub(crate) fn is_id_taken(&self) -> bool {
        self.consensus.lock().quorum.is_id_taken()
    }

    /// Whether other nodes may look for this one at one of these ports: it tells them so, or their logs do.
    pub(crate) fn is_looked_for_at(&self, ports: &[u16]) -> bool {
        if self.cluster.advertised.as_ref().is_some_and(|told| ports.contains(&told.port)) {
            return true;
        }
        let consensus = self.consensus.lock();
        let own = consensus.quorum.voters().get(self.local.id);
        own.is_some_and(|own| own.endpoints.iter().any(|endpoint| ports.contains(&endpoint.port)))
    }

    /// Sends an envelope of forwarded asks; `None` on a node that is alone.
    pub(crate) fn forward(
        &self,
        to: &Address,
        version: i16,
        envelope: kafka_wire::Request,
    ) -> Option<PendingCall> {
        let time_limit = Duration::from_millis(self.cluster.request_timeout_ms);
        Some(self.peers.as_ref()?.call(to, Lane::Forward, version, envelope, time_limit))
    }

    /// Sends an envelope that may take long, so that no ask waits behind it; `None` on a node that is alone.
    pub(crate) fn forward_alone(
        &self,
        to: &Address,
        version: i16,
        envelope: kafka_wire::Request,
        time_limit: Duration,
    ) -> Option<PendingCall> {
        Some(self.peers.as_ref()?.call(to, Lane::Broker, version, envelope, time_limit))
    }

    /// Asks a node something that any process answers; `None` if it isn't known where that is.
    pub(crate) fn probe(&self, node: i32) -> Option<PendingCall> {
        let address = self.consensus.lock().address_to_try(&self.cluster, node)?;
        let time_limit = Duration::from_millis(self.cluster.request_timeout_ms);
        let (version, request) = wire::request(None, None, Request::DescribeQuorum);
        Some(self.peers.as_ref()?.call(&address, Lane::Quorum, version, request, time_limit))
    }

    /// Nobody is at this address. Whether the node may be at another one.
    pub(crate) fn may_be_elsewhere(&self, node: i32, at: &Address) -> bool {
        self.consensus.lock().may_be_elsewhere(&self.cluster, node, at)
    }

    /// Another node doesn't talk to this one at all. An error if this one is in the wrong cluster.
    fn refused_as_a_whole(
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
        let links = &mut consensus.links;
        if links.strangers.insert(peer) {
            tracing::warn!(?peer, cluster = own, "a peer has a different cluster ID");
        }
        let voters = consensus.quorum.voters();
        let needed = if voters.is_empty() { 1 } else { voters.majority() };
        if links.settled || links.strangers.len() < needed {
            return Ok(());
        }
        Err(format!(
            "this node's data belongs to cluster {own}, but its peers have a different cluster ID; \
             correct the voter list or mount this node's own volume. An empty data directory also works, but loses its data"
        ))
    }
}

impl QuorumDriver<'_> {
    /// Takes what came of a call: the event that it is for the quorum.
    pub(crate) fn heard(&mut self, ended: Ended) -> Result<Event, String> {
        let Ended { to, at, correlation, answer } = ended;
        let consensus = &mut *self.consensus;
        consensus.links.note(to, answer.is_ok());
        match (to, &answer) {
            (Peer::Node(id), Err(CallError::Refused(at))) => consensus.links.missed(id, at, true),
            (Peer::Node(id), Err(CallError::Lost { to: at, .. })) => consensus.links.missed(id, at, false),
            // Its process may have ended, which the next call tells; or somebody else is there by now.
            (Peer::Node(id), Err(CallError::Closed(_)) | Ok(Err(_))) => consensus.links.begin_again(id),
            _ => {}
        }
        if !matches!(answer, Ok(Ok(_))) {
            // The peer may return as an older copy of itself.
            consensus.compared_with = None;
        }
        let failed = |failure| Event::RequestFailed { to, correlation, failure };
        let (mut answer, batches) = match answer {
            Ok(Ok(Taken { answer, batches: Some(batches) })) => (answer, batches),
            Ok(Ok(Taken { batches: None, .. })) => {
                tracing::warn!(?to, "fetched corrupt batches of __znodes; retrying");
                return Ok(failed(Failure::Lost));
            }
            Ok(Err(error)) => {
                self.replica.refused_as_a_whole(consensus, to, error)?;
                return Ok(failed(Failure::Lost));
            }
            Err(CallError::Refused(_)) => return Ok(failed(Failure::Refused)),
            Err(error) => {
                tracing::debug!(?to, %error, "no response to a quorum request");
                return Ok(failed(Failure::Lost));
            }
        };
        consensus.links.learn(answer.endpoints);
        if let (Peer::Node(id), Response::Fetch(fetch)) = (to, &answer.response)
            && fetch.error == quorum::message::ErrorCode::NotLeaderOrFollower
            && fetch.leader.id == Some(id)
        {
            // It leads and says that it doesn't: that is the place for its clients by now, and it has named the one for nodes.
            consensus.links.missed(id, &at, false);
        }
        if let Response::Fetch(fetch) = &mut answer.response {
            fetch.records = range_of(&batches);
            self.examine_response(to, fetch);
        }
        self.received = Received { batches, piece: answer.records, has_fork: answer.has_fork };
        Ok(Event::Response { from: to, correlation, response: answer.response })
    }
}

/// The whole batches of a response, each with a right CRC; a part of one at the end is left out. `None` if anything is damaged.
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
    let range =
        RecordRange { base_offset: first.header().base_offset, end_offset: last.header().next_offset() };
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

    /// Node 1, whose files say that node 2 is at port 1.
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
    fn a_silent_node_is_not_gone_because_its_earlier_place_refuses() {
        let dir = tempfile::tempdir().unwrap();
        let (replica, log) = replica(dir.path(), true);
        let mut turn = replica.turn(&log);
        turn.consensus.links.learn([(2, at(2))]);
        let silence = CallError::Lost { to: at(1), reason: "the request timed out".to_owned() };
        let ended = Ended { to: Peer::Node(2), at: at(1), correlation: u64::MAX, answer: Err(silence) };
        turn.heard(ended).unwrap();
        drop(turn);
        assert!(replica.may_be_elsewhere(2, &at(2)), "its process may live where it is silent");
        assert!(!replica.may_be_elsewhere(2, &at(1)), "it is refused everywhere");
    }

    #[test]
    fn a_node_is_where_this_ones_files_say_also_if_they_give_it_no_vote() {
        for votes in [true, false] {
            let dir = tempfile::tempdir().unwrap();
            let (replica, log) = replica(dir.path(), votes);
            replica.turn(&log).consensus.links.learn([(2, at(2))]);
            assert_eq!(replica.address_of(2), Some(at(1)), "what others say comes second");
        }
    }

    #[test]
    fn nodes_that_anybody_names_do_not_pile_up() {
        let mut links = Links::default();
        for node in 0..10_000 {
            links.learn([(node, Address { host: "nowhere".to_owned(), port: 1 })]);
            assert!(links.learnt.len() <= DISCOVERED_ADDRESSES_MAX);
            assert!(links.learnt.contains_key(&node), "the newest is known");
        }
    }
}
