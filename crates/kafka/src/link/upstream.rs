//! Finds the source's partition leaders and coordinators, and splits requests between them.
//!
//! Invariant: no write is retried here. An error removes the cached address, and the client retries.
use super::direct::Activity;
use super::versions::SourceVersions;
use crate::errors::Failure;
use base::Mutex;
use client::kafka::{
    Call, Kafka, PORT_DEFAULT, SourceCluster, SourceConnection, SourceConnector, SourceSpec,
};
use controller::link::LinkView;
use controller::view::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use futures_util::future::BoxFuture;
use kafka_wire::messages::metadata::MetadataRequestTopic;
use kafka_wire::messages::{FindCoordinatorRequest, MetadataRequest, MetadataResponse};
use kafka_wire::{ErrorCode, Response, Str, Uuid};
use net::Address;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The timeout of a request that the source responds to from memory.
pub(super) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of cached coordinators.
const COORDINATORS_MAX: usize = 10_000;
/// The maximum length of a group ID or transactional ID whose coordinator is cached.
const KEY_BYTES_MAX: usize = 512;
/// The maximum number of administrative requests in flight.
const ADMIN_REQUESTS_MAX: usize = 8;

/// A topic and a partition number.
pub(crate) type PartitionName = (Arc<str>, i32);

/// The key types of FindCoordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CoordinatorKind {
    Group = 0,
    Transaction = 1,
}

impl CoordinatorKind {
    pub(super) fn topic(self) -> &'static str {
        match self {
            CoordinatorKind::Group => OFFSETS_TOPIC,
            CoordinatorKind::Transaction => TRANSACTIONS_TOPIC,
        }
    }
}

/// What a node knows about the source of one link.
pub(super) struct Upstream {
    pub(super) link_id: i64,
    /// The link with whose addresses and credentials the source was opened.
    opened_for: LinkView,
    pub(super) source: SourceCluster,
    pub(super) versions: Mutex<SourceVersions>,
    pub(super) activity: Arc<Mutex<Activity>>,
    pub(super) admin_requests: Semaphore,
    pub(super) kafka: Kafka,
    /// Until when a standby reads its copy of the groups without asking the source.
    pub(super) silent_until_ms: AtomicU64,
    /// The IDs of some linked topics at the source, each with the time until which it is used. `None` for a missing topic.
    pub(super) topic_ids: Mutex<BTreeMap<Arc<str>, ExpiringId>>,
    leaders: Mutex<BTreeMap<PartitionName, Arc<Address>>>,
    coordinators: Mutex<BTreeMap<(CoordinatorKind, String), Address>>,
}

type ExpiringId = (Option<Uuid>, u64);

/// One connection per source broker. Requests that share them reach each broker in order.
#[derive(Default)]
pub(crate) struct Connections(BTreeMap<Arc<Address>, Result<SourceConnection, client::Error>>);

/// A request that was sent to the source.
pub(super) type Sent = BoxFuture<'static, Result<Response, client::Error>>;
/// Sends a request about the partitions at these positions.
type SendPartitions<'a> = dyn Fn(&SourceConnection, &[usize]) -> Result<Sent, client::Error> + Sync + 'a;

/// The requests to the leaders of some partitions, each with the positions of its partitions.
pub(super) struct LeaderRequests {
    partitions: Vec<PartitionName>,
    requests: Vec<(Vec<usize>, Result<Sent, client::Error>)>,
}

/// The result for one partition: topic, partition, error code and value.
pub(super) type PartitionResult<T> = (Str, i32, ErrorCode, T);

impl Upstream {
    /// `previous` is the same link's before an update. What it has forwarded must not count as the writes of direct clients.
    pub(super) fn new(connector: &SourceConnector, link: &LinkView, previous: Option<&Upstream>) -> Upstream {
        let source = connector.open(SourceSpec {
            // The addresses were validated when the link was created. Without any, every call fails.
            servers: client::parse_servers(&link.servers(), PORT_DEFAULT).unwrap_or_default(),
            command_config: link.command_config.as_ref().map(Into::into),
            cluster_id: Some(link.source_cluster_id.clone()).filter(|id| !id.is_empty()),
        });
        Upstream {
            link_id: link.id,
            opened_for: link.clone(),
            kafka: source.kafka().with_timeout(LOOKUP_TIMEOUT),
            source,
            versions: Mutex::default(),
            activity: previous.map(|it| it.activity.clone()).unwrap_or_default(),
            admin_requests: Semaphore::new(ADMIN_REQUESTS_MAX),
            silent_until_ms: AtomicU64::new(0),
            topic_ids: Mutex::default(),
            leaders: Mutex::default(),
            coordinators: Mutex::default(),
        }
    }

    /// Whether `zoolog link update` has changed the addresses or credentials since the source was opened.
    pub(super) fn is_outdated_by(&self, link: &LinkView) -> bool {
        link.generation > self.opened_for.generation && !link.has_same_connection(&self.opened_for)
    }

    /// The source's metadata for these topics, and the addresses of its brokers by ID.
    pub(super) async fn metadata(
        &self,
        topics: &[&str],
        creates: bool,
    ) -> Result<(MetadataResponse, BTreeMap<i32, Arc<Address>>), client::Error> {
        let named = |name: &&str| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() };
        let request = MetadataRequest {
            topics: Some(topics.iter().map(named).collect()),
            allow_auto_topic_creation: creates,
            ..Default::default()
        };
        let response = self.kafka.call_any(&request).await?;
        let mut brokers = BTreeMap::new();
        brokers.extend(response.brokers.iter().map(|it| (it.node_id, Arc::new(address(&it.host, it.port)))));
        Ok((response, brokers))
    }

    /// The source's coordinator of a group or transactional ID.
    pub(super) async fn coordinator(&self, kind: CoordinatorKind, key: &str) -> Result<Address, Failure> {
        let entry = (kind, key.to_owned());
        if let Some(known) = self.coordinators.lock().get(&entry) {
            return Ok(known.clone());
        }
        let request = FindCoordinatorRequest { key: key.into(), key_type: kind as i8, ..Default::default() };
        let found = self.kafka.call_any(&request).await;
        let found = found.map_err(|error| unavailable(ErrorCode::COORDINATOR_NOT_AVAILABLE, &error))?;
        if found.error_code.is_error() {
            return Err(found.error_code.into());
        }
        let (address, mut coordinators) = (address(&found.host, found.port), self.coordinators.lock());
        if coordinators.len() >= COORDINATORS_MAX {
            coordinators.clear();
        }
        if key.len() <= KEY_BYTES_MAX {
            coordinators.insert(entry, address.clone());
        }
        Ok(address)
    }

    pub(super) fn forget_coordinator(&self, kind: CoordinatorKind, key: &str) {
        self.coordinators.lock().remove(&(kind, key.to_owned()));
    }

    /// Looks up the leaders that are not cached.
    async fn find_leaders(&self, partitions: &[PartitionName]) -> Result<(), client::Error> {
        let mut topics: BTreeSet<Arc<str>> = BTreeSet::new();
        {
            let leaders = self.leaders.lock();
            topics.extend(partitions.iter().filter(|it| !leaders.contains_key(*it)).map(|it| it.0.clone()));
        }
        if topics.is_empty() {
            return Ok(());
        }
        let names: Vec<&str> = topics.iter().map(|name| &**name).collect();
        let (response, brokers) = self.metadata(&names, false).await?;
        let mut leaders = self.leaders.lock();
        for topic in response.topics {
            let Some(name) = topic.name.and_then(|name| topics.get(&*name)) else { continue };
            for partition in topic.partitions {
                if let Some(leader) = brokers.get(&partition.leader_id) {
                    leaders.insert((name.clone(), partition.partition_index), leader.clone());
                }
            }
        }
        Ok(())
    }

    /// Calls `send` once per leader, with the positions of its partitions. It does not wait for the responses.
    /// It omits a leader if `may_send` returns false once the connection is open. Those partitions get a retriable error.
    pub(super) async fn send_to_leaders(
        &self,
        partitions: Vec<PartitionName>,
        connections: &mut Connections,
        may_send: &(dyn Fn() -> bool + Sync),
        send: &SendPartitions<'_>,
    ) -> LeaderRequests {
        let found = self.find_leaders(&partitions).await;
        let mut by_leader: BTreeMap<Option<Arc<Address>>, Vec<usize>> = BTreeMap::new();
        {
            let leaders = self.leaders.lock();
            for (position, partition) in partitions.iter().enumerate() {
                by_leader.entry(leaders.get(partition).cloned()).or_default().push(position);
            }
        }
        let mut requests = Vec::with_capacity(by_leader.len());
        for (leader, positions) in by_leader {
            let Some(leader) = leader else {
                requests.extend(found.clone().err().map(|error| (positions, Err(error))));
                continue;
            };
            if !connections.0.contains_key(&leader) {
                let connection = self.source.connect(&leader).await;
                connections.0.insert(leader.clone(), connection);
            }
            let sent = match &connections.0[&leader] {
                Ok(_) if !may_send() => continue,
                Ok(connection) => send(connection, &positions),
                Err(error) => Err(error.clone()),
            };
            requests.push((positions, sent));
        }
        LeaderRequests { partitions, requests }
    }

    /// Waits for the leaders' responses, and returns one result per partition, in order.
    pub(super) async fn collect<C: Call, T>(
        &self,
        LeaderRequests { partitions, requests }: LeaderRequests,
        split: fn(C::Reply) -> Vec<PartitionResult<T>>,
    ) -> Vec<Result<T, Failure>> {
        let no_leader = Failure::from(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        let mut results: Vec<_> = partitions.iter().map(|_| Err(no_leader.clone())).collect();
        for (positions, sent) in requests {
            let response = async { sent?.await }.await;
            let mut parts = BTreeMap::new();
            let failure = match response {
                Ok(response) => {
                    for (topic, partition, code, value) in
                        C::from_response(response).map(split).unwrap_or_default()
                    {
                        parts.entry(topic).or_insert_with(BTreeMap::new).insert(partition, (code, value));
                    }
                    ErrorCode::REQUEST_TIMED_OUT.into()
                }
                // Clients take this code to mean that the write may have succeeded.
                Err(error @ client::Error::Lost { .. }) => unavailable(ErrorCode::REQUEST_TIMED_OUT, &error),
                Err(error) => unavailable(ErrorCode::NOT_LEADER_OR_FOLLOWER, &error),
            };
            for position in positions {
                let name = &partitions[position];
                let part = parts.get_mut(&*name.0).and_then(|topic| topic.remove(&name.1));
                if part.as_ref().is_none_or(|(code, _)| code.is_retriable()) {
                    self.leaders.lock().remove(name);
                }
                results[position] = part.map(|(_, value)| value).ok_or_else(|| failure.clone());
            }
        }
        results
    }
}

/// The error for a client whose request did not reach the source. Only the log has the cause, which can name files and users.
pub(super) fn unavailable(code: ErrorCode, error: &client::Error) -> Failure {
    tracing::debug!(%error, "a request to the source of the cluster link failed");
    Failure::new(code, "The source of the cluster link is unavailable; see `zoolog link status`.")
}

fn address(host: &str, port: i32) -> Address {
    Address { host: host.to_owned(), port: u16::try_from(port).unwrap_or(0) }
}
