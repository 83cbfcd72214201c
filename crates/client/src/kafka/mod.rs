//! The Kafka client: connections to the brokers of one cluster, and patience with what fails in passing.
//!
//! `cluster` asks who leads what, `offsets` where partitions begin and end; [`Reader`] and [`Writer`] move records; `groups`, `topics`,
//! `configs` and `quorum` are what administrators do. Invariants: a connection carries one call at a time, and is kept only after a whole
//! answer; a cluster that has never answered is not waited for.
mod acls;
mod balancer;
mod broker_client;
mod bucket;
mod cluster;
mod configs;
mod connection;
mod consumer;
mod disks;
mod groups;
mod levels;
pub mod list_offsets;
mod offsets;
mod partitions;
mod quorum;
mod quotas;
mod reader;
mod sizes;
mod topics;
mod transport;
mod users;
mod writer;

pub use balancer::{BalancerAction, BalancerQuery};
pub use broker_client::BrokerClient;
pub use cluster::{Broker, Cluster, Partition, Topic};
pub use configs::{Resource, Setting, Source};
pub use connection::Call;
pub use consumer::GroupMember;
pub use groups::{Committed, Group, GroupOffsets, ListedGroup, Member};
pub use kafka_wire::messages::describe_log_dirs::NodeProblem;
pub use levels::{Levels, NodeLevel};
pub use offsets::{Isolation, OffsetSpec};
pub use quorum::{Quorum, Replica};
pub use quotas::QuotaEntity;
pub use reader::{Fetched, Reader, Span};
pub use sizes::{Size, Sizes};
pub use topics::NewTopic;
pub use transport::Transport;
pub use users::ScramUser;
pub use writer::{Record, Writer, partition_of};

use crate::link::CONNECT_TIMEOUT;
use crate::{Access, Error, KafkaLogin, failover};
use base::Mutex;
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
/// The name that a client gives itself unless it is told another.
const CLIENT_ID: &str = "zoolog";
/// The first and the longest pause before another try.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// A client of one cluster. Its clones share the connections.
#[derive(Clone, Debug)]
pub struct Kafka {
    pub(crate) access: Access<KafkaLogin>,
    client_id: &'static str,
    /// Who takes the requests in place of connections.
    carrier: Option<Arc<dyn Transport>>,
    known: Arc<Mutex<Known>>,
}

#[derive(Debug, Default)]
struct Known {
    /// Where any question can be asked: the one that answered last comes first.
    servers: Vec<Address>,
    idle: HashMap<Address, Connection>,
    /// Whether the cluster has ever described itself.
    has_answered: bool,
}

impl Kafka {
    /// The bootstrap servers and the brokers that are known so far.
    pub(crate) fn known_servers(&self) -> Vec<Address> {
        self.known.lock().servers.clone()
    }

    /// A client that has no connection yet.
    pub fn new(bootstrap: Vec<Address>, access: Access<KafkaLogin>) -> Kafka {
        let known = Arc::new(Mutex::new(Known { servers: bootstrap, ..Known::default() }));
        Kafka { access, client_id: CLIENT_ID, carrier: None, known }
    }

    /// A client that opens no connection: somebody else carries its requests, and decides as whom.
    pub fn carried(bootstrap: Address, carrier: Arc<dyn Transport>) -> Kafka {
        Kafka { carrier: Some(carrier), ..Kafka::new(vec![bootstrap], Access::default()) }
    }

    /// A client of the same cluster under this name, with connections of its own. Calls that are under way at the same time need one each.
    pub fn apart(&self, client_id: &'static str) -> Kafka {
        let Known { servers, has_answered, .. } = &*self.known.lock();
        let known = Known { servers: servers.clone(), idle: HashMap::new(), has_answered: *has_answered };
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

    /// Whether it uses a login or TLS, and so may have rights that not everybody has.
    pub fn is_secured(&self) -> bool {
        self.access.login.is_some() || self.access.tls.is_some()
    }

    /// Asks one broker, once.
    ///
    /// # Errors
    /// There is no answer. What an answer refuses is for the caller to see.
    pub async fn call<C: Call>(&self, to: &Address, request: &C) -> Result<C::Answer, Error> {
        if let Some(carrier) = &self.carrier {
            return transport::call(&**carrier, to, request, C::VERSION_MAX).await;
        }
        let mut connection = self.connection(to).await?;
        let answer = connection.call(request).await?;
        self.known.lock().idle.insert(to.clone(), connection);
        Ok(answer)
    }

    /// Like [`Kafka::call`], for a request that needs one particular version.
    async fn call_version<C: Call>(
        &self,
        to: &Address,
        request: &C,
        version: i16,
    ) -> Result<C::Answer, Error> {
        if let Some(carrier) = &self.carrier {
            return transport::call(&**carrier, to, request, version).await;
        }
        let mut connection = self.connection(to).await?;
        let response = connection.exchange(request, version).await?;
        self.known.lock().idle.insert(to.clone(), connection);
        Ok(response)
    }

    /// Asks the first broker that answers, each once.
    ///
    /// # Errors
    /// None does: why the first one didn't.
    pub async fn call_any<C: Call>(&self, request: &C) -> Result<C::Answer, Error> {
        let mut servers = self.known.lock().servers.clone();
        loop {
            // Only connection attempts overlap, so a request is never in progress on two brokers.
            let server = servers.remove(failover::connect(&servers, |server| self.prepare(server)).await?.0);
            match self.call(&server, request).await {
                Ok(response) => {
                    self.known.lock().servers.sort_by_key(|other| *other != server);
                    return Ok(response);
                }
                Err(error) if error.may_pass() && !servers.is_empty() => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Makes sure that there is an idle connection to a broker.
    async fn prepare(&self, to: &Address) -> Result<(), Error> {
        if self.carrier.is_none() && !self.known.lock().idle.contains_key(to) {
            let connection = Connection::open(to, &self.access, self.client_id).await?;
            self.known.lock().idle.insert(to.clone(), connection);
        }
        Ok(())
    }

    /// Sends a request to the controller, with retries.
    ///
    /// # Errors
    /// That of the last attempt.
    pub async fn on_controller<T>(
        &self,
        request: impl AsyncFn(BrokerClient<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.persist(|| async { request(self.at(self.controller().await?)).await }).await
    }

    /// Whether a broker knows a request.
    ///
    /// # Errors
    /// It can't be reached.
    pub async fn offers<C: Call>(&self, to: &Address) -> Result<bool, Error> {
        let connection = self.connection(to).await?;
        let is_offered = connection.offers::<C>();
        self.known.lock().idle.insert(to.clone(), connection);
        Ok(is_offered)
    }

    /// Tries until it succeeds, fails for good, or the time is over.
    ///
    /// # Errors
    /// That of the last try.
    pub async fn persist<T, F>(&self, mut attempt: impl FnMut() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let deadline = Instant::now() + self.access.timeout;
        let mut pause = PAUSE_MIN;
        loop {
            match attempt().await {
                Err(error) if self.is_worth_waiting_for(&error) && Instant::now() < deadline => {}
                ended => return ended,
            }
            tokio::time::sleep(pause).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    /// Waits until a change that was made is shown, or can't be asked for, or the time is over.
    async fn await_change<F: Future<Output = Result<bool, Error>>>(&self, mut is_shown: impl FnMut() -> F) {
        let waiting = async {
            while is_shown().await == Ok(false) {
                tokio::time::sleep(PAUSE_MIN).await;
            }
        };
        let _shown_or_not = tokio::time::timeout(self.access.timeout, waiting).await;
    }

    fn is_worth_waiting_for(&self, error: &Error) -> bool {
        error.may_pass() && (matches!(error, Error::Kafka { .. }) || self.known.lock().has_answered)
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

    /// How long a broker may work on a request: less than it may be silent.
    fn timeout_ms(&self) -> i32 {
        i32::try_from(self.access.timeout.as_millis() * 4 / 5).unwrap_or(i32::MAX)
    }
}

/// A code of an answer as a result.
///
/// # Errors
/// The code is one.
pub fn check(code: ErrorCode, message: Option<&Str>, subject: impl Display) -> Result<(), Error> {
    if !code.is_error() {
        return Ok(());
    }
    let message = message.filter(|text| !text.is_empty()).map(ToString::to_string);
    Err(Error::Kafka { subject: subject.to_string(), code, message })
}

/// The one part of an answer to a request about one thing.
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
