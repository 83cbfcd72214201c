//! Collects the facts of the health model that only a node can know, above all which members are running.
//!
//! Invariants: it works without a quorum and without a broker, runs only on request, and takes no lock of a partition.
use crate::frontend::Node;
use client::kafka::Quorum;
use controller::ClusterView;
use controller::view::PartitionView;
use ensemble::{Ensemble, ZNODES_TOPIC};
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use health::{Durability, LinkMode, Member, Metadata, NodeState, Partitions, Readiness, Replication, Survey};
use kafka_wire::messages::DescribeQuorumRequest;
use kafka_wire::{Request, Response};
use net::{Address, CallError, Lane, Peers, is_loopback, is_unspecified};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// How long a node may take to respond before it counts as unresponsive.
pub const TIMEOUT: Duration = Duration::from_secs(2);
/// The same for a node that has already stopped fetching from the quorum leader.
const SILENT_TIMEOUT: Duration = Duration::from_millis(500);
/// The age of the last fetch at which a node counts as disconnected from the leader.
const FETCH_AGE_MAX_MS: i64 = 5_000;
/// A lane that no coordinator uses, so that a probe never waits for other requests.
const LANE: Lane = Lane::Coordinator(u8::MAX - 1);
const DESCRIBE_QUORUM_VERSION: i16 = 2;

/// The quorum leader. A node that has lost its quorum still knows the leader of its last epoch, but stops serving.
pub fn leader(ensemble: &Ensemble) -> Option<i32> {
    ensemble.leader().filter(|_| ensemble.is_serving())
}

/// What this node knows about itself, without a request to another node.
pub fn local(ensemble: &Ensemble) -> Survey {
    let leader = leader(ensemble);
    let readiness = Readiness { lacks_leader: leader.is_none(), ..Readiness::default() };
    Survey { node: ensemble.config().node_id, readiness, leader, ..Survey::default() }
}

/// Probes the members. It sends one request to each voter, and one to each other broker that has stopped fetching.
pub async fn probe(ensemble: &Ensemble, peers: Option<&Peers>, node: Option<&Node>) -> Survey {
    let (config, voters) = (ensemble.config(), ensemble.voter_ids());
    let (mut states, quorum) = probe_voters(ensemble, peers, &voters).await;
    states.insert(config.node_id, Some(NodeState::Up));
    let view = node.map(|node| node.controller.view());
    let fenced: Vec<i32> = view.iter().flat_map(|view| view.fenced_brokers()).collect();
    let mut expected = configured_members(ensemble);
    expected.extend(states.keys().chain(&fenced).chain(view.iter().flat_map(|view| view.brokers.keys())));
    if let Some((quorum, (peers, node))) = quorum.as_ref().zip(peers.zip(node)) {
        let mut probes = Vec::new();
        for &id in expected.iter().filter(|id| !states.contains_key(id)) {
            if fenced.contains(&id) || !is_fetching(quorum, id) {
                probes.push(async move { (id, probe_broker(peers, node, id).await) });
            }
        }
        states.extend(join_all(probes).await);
    }
    let mut survey = local(ensemble);
    if let Some(quorum) = &quorum {
        let configured = config.cluster.voters.iter().filter(|_| config.cluster.follows_files);
        survey.members = quorum.survey(&configured.map(|voter| voter.id).collect::<Vec<_>>()).members;
        // A leader may have resigned while it waited for the other voters.
        survey.leader = survey.leader.or(Some(quorum.leader).filter(|id| *id != config.node_id));
    }
    for &id in &expected {
        if survey.member(id).is_none() {
            survey.members.push(Member { id, is_voter: voters.contains(&id), ..Member::default() });
        }
    }
    survey.members.sort_by_key(|member| member.id);
    for member in &mut survey.members {
        let (id, probed) = (member.id, states.get(&member.id).copied());
        member.is_fenced = fenced.contains(&id);
        member.state = match (probed.flatten(), quorum.as_ref().map(|quorum| is_fetching(quorum, id))) {
            (Some(NodeState::Up), Some(false)) => Some(NodeState::Disconnected),
            (Some(state), _) => Some(state),
            (None, Some(true)) => Some(NodeState::Up),
            // The leader also lists observers that were removed from the cluster.
            (None, Some(false)) => expected.contains(&id).then_some(NodeState::Unresponsive),
            (None, None) => probed.map(|_| NodeState::Unresponsive),
        };
    }
    // A converted majority of a ZooKeeper ensemble can elect a leader without the others.
    survey.needs_all_voters = survey.leader.is_none()
        && ensemble.election_status().needs_all_voters
        && !config.cluster.allows_majority_bootstrap
        && !ensemble.is_migrating();
    let hosts = voters.iter().filter_map(|id| ensemble.address_of(*id)).map(|address| address.host);
    let hosts: BTreeSet<String> = hosts.filter(|host| !is_loopback(host) && !is_unspecified(host)).collect();
    survey.has_several_hosts = hosts.len() > 1;
    if let Some(view) = &view {
        add_view(&mut survey, view);
    }
    survey
}

/// Adds the advertised addresses, and the states that operators have set.
fn add_view(survey: &mut Survey, view: &ClusterView) {
    let brokers = view.broker_ids();
    for member in survey.members.iter_mut().filter(|member| brokers.contains(&member.id)) {
        let state = if view.is_drained(member.id) { "drained" } else { view.node_state(member.id).name() };
        member.desired_state = Some(state.to_owned());
        let endpoints = view.brokers.get(&member.id).map_or(&[][..], |broker| &broker.endpoints);
        member.is_loopback_only = !endpoints.is_empty() && endpoints.iter().all(|it| is_loopback(&it.host));
        for endpoint in endpoints {
            let address = Address { host: endpoint.host.clone(), port: endpoint.port };
            member.advertised.insert(endpoint.listener.clone(), address.to_string());
        }
    }
    if let Some(link) = &view.link {
        let is_copy = link.state.is_mirror();
        survey.link = LinkMode { is_read_only: is_copy && !link.state.forwards(), is_paused: link.is_paused };
    }
}

/// Any response shows that a voter runs, and the leader's response describes the quorum.
async fn probe_voters(
    ensemble: &Ensemble,
    peers: Option<&Peers>,
    voters: &[i32],
) -> (BTreeMap<i32, Option<NodeState>>, Option<Quorum>) {
    let (mut probes, mut states) = (FuturesUnordered::new(), BTreeMap::new());
    for &id in voters {
        states.insert(id, Some(NodeState::Unresponsive));
        probes.push(async move {
            let result = match peers.zip(ensemble.address_of(id)) {
                _ if id == ensemble.config().node_id => {
                    Ok(ensemble.serve_peer(request(), DESCRIBE_QUORUM_VERSION).await)
                }
                Some((peers, address)) => call(peers, &address).await,
                None => Err(None),
            };
            (id, result)
        });
    }
    let (mut deadline, mut quorum) = (Instant::now() + TIMEOUT, None::<Quorum>);
    while let Ok(Some((id, result))) = timeout_at(deadline, probes.next()).await {
        states.insert(id, state_of(&result));
        if let Ok(Response::DescribeQuorum(response)) = result {
            quorum = quorum.into_iter().chain(Quorum::try_from(response)).max_by_key(|it| it.epoch);
        }
        let mut pending = states.iter().filter(|(_, state)| **state == Some(NodeState::Unresponsive));
        if quorum.as_ref().is_some_and(|quorum| pending.all(|(id, _)| !is_fetching(quorum, *id))) {
            deadline = deadline.min(Instant::now() + SILENT_TIMEOUT);
        }
    }
    (states, quorum)
}

/// Probes a broker that is not a voter at its current or last address.
async fn probe_broker(peers: &Peers, node: &Node, id: i32) -> Option<NodeState> {
    let probing = async {
        let mut address = node.broker.addresses_of(id).into_iter().next();
        if address.is_none() {
            let mut last = node.controller.last_registration(id).await.unwrap_or_default();
            let listener =
                last.listeners.remove(&*node.controller.view().broker_config.inter_broker_listener_name);
            address = listener.map(|(host, port)| Address { host, port });
        }
        state_of(&call(peers, &address?).await)
    };
    timeout(SILENT_TIMEOUT, probing).await.ok().flatten()
}

fn request() -> Request {
    DescribeQuorumRequest::default().into()
}

/// The error is the node's state, or `None` for a failure that proves nothing, such as rejected credentials.
async fn call(peers: &Peers, address: &Address) -> Result<Response, Option<NodeState>> {
    // The caller's shorter timeout decides whether the node is unresponsive.
    let send = || peers.call(address, LANE, DESCRIBE_QUORUM_VERSION, request(), 3 * TIMEOUT);
    let result = match send().await {
        // The connection may have belonged to a process that has exited.
        Err(CallError::Closed(_)) => send().await,
        result => result,
    };
    result.map_err(|error| matches!(error, CallError::Refused(_)).then_some(NodeState::Down))
}

fn state_of(result: &Result<Response, Option<NodeState>>) -> Option<NodeState> {
    result.as_ref().map_or_else(|state| *state, |_| Some(NodeState::Up))
}

fn is_fetching(quorum: &Quorum, id: i32) -> bool {
    let mut ages = quorum.replicas.iter().filter(|it| it.id == id).filter_map(|it| it.fetched_ms_ago);
    id == quorum.leader || ages.any(|ms| ms <= FETCH_AGE_MAX_MS)
}

/// The IDs in the ensemble's server entries, which include observers without a broker.
pub(crate) fn configured_members(ensemble: &Ensemble) -> BTreeSet<i32> {
    let entries = ensemble.read(|view| view.tree().get("/zookeeper/config")?.data().map(<[u8]>::to_vec));
    let id = |line: &str| line.strip_prefix("server.")?.split_once('=')?.0.parse::<i32>().ok();
    let mut ids = BTreeSet::new();
    ids.extend(String::from_utf8_lossy(&entries.unwrap_or_default()).lines().filter_map(id));
    ids
}

/// A topic's `min.insync.replicas`. It is 0 for the znode log, which the quorum commits.
pub fn min_isr(view: &ClusterView, topic: &str) -> usize {
    let topic = view.topic(topic).filter(|_| topic != ZNODES_TOPIC);
    topic.map_or(0, |topic| usize::try_from(topic.config.min_insync_replicas).unwrap_or(0))
}

/// The topics that one failure can destroy, among those that `is_visible` selects.
pub fn durability(view: &ClusterView, is_visible: impl Fn(&str) -> bool) -> Durability {
    let mut found = Durability { brokers: view.usable_brokers(), ..Durability::default() };
    let mut topics: Vec<_> = view.topics.values().filter(|it| &*it.name != ZNODES_TOPIC).collect();
    topics.sort_by_key(|topic| &topic.name);
    for topic in topics {
        // A topic that is gaining replicas needs no command.
        let has_one = topic.partitions.iter().any(|it| it.replicas.len() <= it.removing.len() + 1);
        let kinds = [
            (has_one && found.brokers > 1, &mut found.single_replica),
            (topic.config.min_insync_replicas < 2 && topic.replication_factor() >= 3, &mut found.single_ack),
            (topic.defers_fsync(), &mut found.unflushed),
        ];
        for (applies, sample) in kinds {
            if applies && is_visible(&topic.name) {
                sample.add(&topic.name);
            }
        }
    }
    found
}

/// The replication state of a partition in a view.
pub fn replication(partition: &PartitionView, min_isr: usize) -> Replication<'_> {
    let PartitionView { leader, replicas, isr, adding, .. } = partition;
    Replication { leader: *leader, replicas, isr, adding, min_isr }
}

/// The brokers and the unhealthy partitions of a view.
pub fn metadata(view: &ClusterView, voters: &[i32]) -> Metadata {
    let mut partitions = Partitions::default();
    let znodes = view.listed_znodes_partition(voters);
    for topic in view.topics.values() {
        let listed = if &*topic.name == ZNODES_TOPIC { znodes.as_slice() } else { &topic.partitions[..] };
        let min_isr = min_isr(view, &topic.name);
        for (index, it) in (0..).zip(listed) {
            partitions.add(&topic.name, index, replication(it, min_isr));
        }
    }
    Metadata {
        brokers: view.brokers.keys().copied().collect(),
        addresses: BTreeMap::new(),
        has_controller: view.controller.is_some(),
        partitions,
    }
}
