//! The Kafka client: connections to the brokers of one cluster, with retries for transient failures.
//!
//! `cluster` fetches metadata, and `offsets` lists offsets. [`Reader`] and [`Writer`] consume and produce. `groups`, `topics`,
//! `configs` and `quorum` are the administrative operations.
//!
//! Invariants: a connection carries one request at a time, and is reused only after a complete response. There are no retries
//! against a cluster that has never responded.
mod acls;
mod balancer;
mod broker_client;
mod bucket;
mod clients;
mod cluster;
mod cluster_link;
mod configs;
mod connection;
mod consumer;
mod coordinators;
mod deletion;
mod groups;
mod health_facts;
mod levels;
pub mod list_offsets;
mod losses;
mod many_topics;
mod offsets;
mod partitions;
mod quorum;
mod quotas;
mod reader;
mod share_groups;
mod sizes;
mod source;
mod streams_groups;
mod tokens;
mod topics;
mod transactions;
mod transport;
mod uncommitted;
mod users;
mod writer;

pub use balancer::{BalancerAction, BalancerQuery};
pub use broker_client::BrokerClient;
pub use clients::ClientList;
pub use cluster::{Broker, Cluster, Partition, Topic};
pub use configs::{Resource, Setting, Source};
pub use connection::Call;
pub use consumer::GroupMember;
pub use coordinators::Leaders;
pub use groups::{Committed, Group, GroupOffsets, ListedGroup, Member};
pub use health_facts::SURVEY_CLIENT_ID;
pub use levels::{Levels, NodeLevel};
pub use offsets::{Isolation, OffsetSpec};
pub use quorum::{Quorum, Replica};
pub use quotas::QuotaEntity;
pub use reader::{Fetched, Reader, Span};
pub use share_groups::ShareOffset;
pub use sizes::{Size, Sizes};
pub use source::{SourceCluster, SourceConnection, SourceConnector, SourceSpec};
pub use streams_groups::Tasks;
pub use tokens::Token;
pub use topics::NewTopic;
pub use transactions::{OpenTransaction, Transaction};
pub use transport::Transport;
pub use uncommitted::Uncommitted;
pub use users::ScramUser;
pub use writer::{Record, Writer, partition_of};

use crate::framed::CONNECT_TIMEOUT;
use crate::{Access, Error, KafkaLogin, failover};
use base::{Backoff, Mutex};
use connection::Connection;
use kafka_wire::{ErrorCode, Str};
use net::Address;
use std::collections::HashMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The port of a broker whose address names none.
pub const PORT_DEFAULT: u16 = 9092;
/// The default client id.
const CLIENT_ID: &str = "zoolog";
/// The initial and maximum retry backoff.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// A client of one cluster. Its clones share the connections.
#[derive(Clone, Debug)]
pub struct Kafka {
    pub(crate) access: Access<KafkaLogin>,
    client_id: &'static str,
    /// A transport that replaces network connections.
    carrier: Option<Arc<dyn Transport>>,
    /// The connection pool of a cluster link, which replaces this client's own connections.
    source: Option<SourceCluster>,
    known: Arc<Mutex<Known>>,
}

#[derive(Debug, Default)]
struct Known {
    /// The servers for requests that any broker can handle. The one that responded last comes first.
    servers: Vec<Address>,
    idle: HashMap<Address, Connection>,
    /// Whether the cluster has ever described itself.
    has_responded: bool,
}

impl Kafka {
    /// The bootstrap servers and the brokers that are known so far.
    pub(crate) fn known_servers(&self) -> Vec<Address> {
        self.known.lock().servers.clone()
    }

    /// Adds bootstrap servers.
    pub fn add_servers(&self, servers: Vec<Address>) {
        let known = &mut self.known.lock().servers;
        for server in servers {
            if !known.contains(&server) {
                known.push(server);
            }
        }
    }

    /// A client that has no connection yet.
    pub fn new(bootstrap: Vec<Address>, access: Access<KafkaLogin>) -> Kafka {
        let known = Arc::new(Mutex::new(Known { servers: bootstrap, ..Known::default() }));
        Kafka { access, client_id: CLIENT_ID, carrier: None, source: None, known }
    }

    /// A client that opens no connections. The transport carries its requests and determines its identity.
    pub fn carried(bootstrap: Address, carrier: Arc<dyn Transport>) -> Kafka {
        Kafka { carrier: Some(carrier), ..Kafka::new(vec![bootstrap], Access::default()) }
    }

    /// A client of the same cluster with this client id and its own connections. Concurrent calls need one client each.
    pub fn with_own_connections(&self, client_id: &'static str) -> Kafka {
        let Known { servers, has_responded, .. } = &*self.known.lock();
        let known = Known { servers: servers.clone(), idle: HashMap::new(), has_responded: *has_responded };
        Kafka { client_id, known: Arc::new(Mutex::new(known)), ..self.clone() }
    }

    /// The same client with another request timeout.
    pub fn with_timeout(mut self, timeout: Duration) -> Kafka {
        self.access.timeout = timeout;
        self
    }

    /// Sends requests to the broker at `address`, without retries.
    pub fn at(&self, address: Address) -> BrokerClient<'_> {
        BrokerClient { kafka: self, address }
    }

    /// Whether it uses SASL or TLS, and so may have more permissions than an anonymous client.
    pub fn is_secured(&self) -> bool {
        self.access.login.is_some() || self.access.tls.is_some()
    }

    /// Sends a request to one broker, without retries.
    ///
    /// # Errors
    /// There is no response. The caller checks the error codes in a response.
    pub async fn call<C: Call>(&self, to: &Address, request: &C) -> Result<C::Reply, Error> {
        if let Some(carrier) = &self.carrier {
            return transport::call(&**carrier, to, request, C::VERSION_MAX).await;
        }
        if let Some(source) = &self.source {
            return source.call(to, request, C::VERSION_MAX, self.access.timeout).await;
        }
        let mut connection = self.connection(to).await?;
        let response = connection.call(request).await?;
        self.known.lock().idle.insert(to.clone(), connection);
        Ok(response)
    }

    /// Like [`Kafka::call`], for a request that needs one particular version.
    async fn call_version<C: Call>(
        &self,
        to: &Address,
        request: &C,
        version: i16,
    ) -> Result<C::Reply, Error> {
        if let Some(carrier) = &self.carrier {
            return transport::call(&**carrier, to, request, version).await;
        }
        if let Some(source) = &self.source {
            return source.call(to, request, version, self.access.timeout).await;
        }
        let mut connection = self.connection(to).await?;
        let response = connection.exchange(request, version).await?;
        self.known.lock().idle.insert(to.clone(), connection);
        Ok(response)
    }

    /// Tries each broker once, until one responds.
    ///
    /// # Errors
    /// None responds. The error is that of the first broker.
    pub async fn call_any<C: Call>(&self, request: &C) -> Result<C::Reply, Error> {
        let mut servers = self.known.lock().servers.clone();
        loop {
            // Only connection attempts overlap, so a request is never in progress on two brokers.
            let server = servers.remove(failover::connect(&servers, |server| self.prepare(server)).await?.0);
            match self.call(&server, request).await {
                Ok(response) => {
                    self.known.lock().servers.sort_by_key(|other| *other != server);
                    return Ok(response);
                }
                Err(error) if error.is_retriable() && !servers.is_empty() => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Makes sure that there is an idle connection to a broker.
    async fn prepare(&self, to: &Address) -> Result<(), Error> {
        if let Some(source) = &self.source {
            return source.connect(to).await.map(drop);
        }
        if self.carrier.is_none() && !self.known.lock().idle.contains_key(to) {
            let connection = Connection::open(to, &self.access, self.client_id).await?;
            self.known.lock().idle.insert(to.clone(), connection);
        }
        Ok(())
    }

    /// Sends a request to the controller, with retries.
    pub async fn on_controller<T>(
        &self,
        request: impl AsyncFn(BrokerClient<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.with_retries(|| async { request(self.at(self.controller().await?)).await }).await
    }

    /// Whether a broker supports a request.
    pub async fn offers<C: Call>(&self, to: &Address) -> Result<bool, Error> {
        if let Some(source) = &self.source {
            return Ok(source.connect(to).await?.version(C::API, C::VERSION_MAX).is_ok());
        }
        let connection = self.connection(to).await?;
        let is_offered = connection.offers::<C>();
        self.known.lock().idle.insert(to.clone(), connection);
        Ok(is_offered)
    }

    /// Retries until success, a permanent error or the timeout.
    pub async fn with_retries<T, F>(&self, mut attempt: impl FnMut() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let deadline = Instant::now() + self.access.timeout;
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        loop {
            match attempt().await {
                Err(error) if self.should_retry(&error) && Instant::now() < deadline => {}
                ended => return ended,
            }
            backoff.wait().await;
        }
    }

    /// Waits until a change is visible, the check fails, or the timeout expires.
    async fn await_change<F: Future<Output = Result<bool, Error>>>(&self, mut is_shown: impl FnMut() -> F) {
        let waiting = async {
            while is_shown().await == Ok(false) {
                tokio::time::sleep(PAUSE_MIN).await;
            }
        };
        let _shown_or_not = tokio::time::timeout(self.access.timeout, waiting).await;
    }

    fn should_retry(&self, error: &Error) -> bool {
        error.is_retriable() && (matches!(error, Error::Kafka { .. }) || self.known.lock().has_responded)
    }

    async fn connection(&self, to: &Address) -> Result<Connection, Error> {
        let idle = self.known.lock().idle.remove(to);
        if let Some(connection) = idle {
            return Ok(connection);
        }
        // The kernel accepts connections for a frozen broker. Giving up early lets the caller retry with new metadata.
        let opened =
            tokio::time::timeout(CONNECT_TIMEOUT, Connection::open(to, &self.access, self.client_id));
        opened.await.map_err(|_| Error::Unreachable {
            to: to.clone(),
            reason: format!("no response within {CONNECT_TIMEOUT:?}"),
        })?
    }

    /// The timeout sent in requests, which is shorter than the client's own.
    fn timeout_ms(&self) -> i32 {
        i32::try_from(self.access.timeout.as_millis() * 4 / 5).unwrap_or(i32::MAX)
    }
}

/// Converts a response's error code to a result.
pub fn check(code: ErrorCode, message: Option<&Str>, subject: impl Display) -> Result<(), Error> {
    if !code.is_error() {
        return Ok(());
    }
    let message = message.filter(|text| !text.is_empty()).map(ToString::to_string);
    Err(Error::Kafka { subject: subject.to_string(), code, message })
}

/// The single result in the response to a request for one resource.
fn only<T>(parts: Vec<T>, subject: impl Display) -> Result<T, Error> {
    parts.into_iter().next().ok_or_else(|| Error::Kafka {
        subject: subject.to_string(),
        code: ErrorCode::UNKNOWN_SERVER_ERROR,
        message: Some("missing from the response".to_owned()),
    })
}

fn address(host: &str, port: i32) -> Address {
    Address { host: host.to_owned(), port: u16::try_from(port).unwrap_or(0) }
}
