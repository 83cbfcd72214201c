//! The registry of one node: decides when a request needs the leader, and on which thread it runs.
use crate::catalog::Catalog;
use crate::follower::Follower;
use crate::memory::{BodyMemory, Memory, Reservation, is_large};
use crate::request::Operation;
use crate::state::State;
use crate::{Access, Code, Error, Request, Result, queries};
use base::RwLock;
use broker::Broker;
use controller::Controller;
use controller::link::LinkFuture;
use kafka_wire::ErrorCode;
use net::Peers;
use serde_json::json;
use std::any::Any;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, Semaphore, oneshot};
use tokio::time::{Instant, sleep};

/// How long a request waits for a leader. It covers a failover.
const LEADER_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a query waits for the leader before it uses what this node already has.
const STALE_READ_TIMEOUT: Duration = Duration::from_secs(3);
pub(crate) const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// The number of blocking threads for queries. Changes use one more, and so do large requests.
const QUERY_THREADS: usize = 2;
/// The size of a request body after which freed memory is returned to the operating system.
const TRIM_AFTER_BODY_BYTES: usize = 512 << 10;

type GroupSize = dyn Fn(&str) -> Result<usize, ErrorCode> + Send + Sync;
type ForwardToSource = dyn Fn(Request) -> LinkFuture<'static, Result<Option<String>>> + Send + Sync;

/// The parts of a node that the registry uses.
pub struct Cluster {
    /// The partitions.
    pub broker: Arc<Broker>,
    /// The cluster metadata.
    pub controller: Controller,
    /// The connections to other nodes, if there are any.
    pub peers: Option<Peers>,
    /// The quorum address of a node.
    pub address_of: Box<dyn Fn(i32) -> Option<net::Address> + Send + Sync>,
    /// The number of members of a group that this node coordinates.
    pub group_size: Box<GroupSize>,
    /// Executes an authorized change at the source of the cluster link, or returns `None` if this cluster executes it.
    pub forward_to_source: Box<ForwardToSource>,
}

/// The registry of a node. It loads nothing and runs no task until it is first used.
pub struct Registry {
    pub(crate) cluster: Cluster,
    pub(crate) runtime: Handle,
    pub(crate) state: RwLock<State>,
    pub(crate) follower: Follower,
    /// Held by the leader from planning a change to its commit.
    pub(crate) writer: Mutex<()>,
    /// Held while a change is forwarded, so that changes wait where their clients can cancel them.
    forwarder: Mutex<()>,
    query_threads: Arc<Semaphore>,
    pub(crate) memory: Memory,
}

impl Registry {
    /// Creates a registry whose tasks run on the current runtime.
    pub fn new(cluster: Cluster) -> Arc<Registry> {
        let bytes = cluster.controller.view().broker_config.schema_registry.parser_max_bytes;
        Arc::new(Registry {
            memory: Memory::new(bytes.try_into().unwrap_or(usize::MAX)),
            cluster,
            runtime: Handle::current(),
            state: RwLock::new(State::default()),
            follower: Follower::default(),
            writer: Mutex::default(),
            forwarder: Mutex::default(),
            query_threads: Arc::new(Semaphore::new(QUERY_THREADS)),
        })
    }

    /// Executes a request and returns the response body.
    pub async fn handle(self: &Arc<Self>, request: Request, access: &Access) -> Result<String> {
        let is_by_id = matches!(request.operation, Operation::Schema | Operation::SchemaText);
        if is_by_id && let Some(response) = queries::cached(&self.state.read(), &request, access) {
            return Ok(response);
        }
        if request.operation == Operation::ClusterId {
            return Ok(self.cluster_id());
        }
        let is_immutable = (is_by_id && queries::is_settled(&self.state.read(), &request))
            || matches!(request.operation, Operation::Root | Operation::Types);
        let (query, client) = (request.clone(), access.clone());
        let failure = match Box::pin(
            self.read(is_immutable, request.body.len(), move |catalog| catalog.query(&query, &client)),
        )
        .await
        {
            Ok(Some(response)) => return Ok(response),
            outcome => outcome.err().inspect(|error| access.log_denial(error)),
        };
        let mut event = access.audit(&request);
        let outcome = match failure {
            Some(error) => Err(error),
            None => Box::pin(self.write(&request)).await,
        };
        event.iter_mut().for_each(|it| it.end(&request, &outcome));
        outcome
    }

    /// Reserves memory for a schema that another part of the node parses, until the result is dropped. It does not wait.
    pub fn reserve_memory(&self, bytes: usize) -> Option<Box<dyn Any + Send + Sync>> {
        Some(Box::new(self.memory.take(bytes)?))
    }

    /// Reserves the memory for a request body that is longer than [`crate::UNCOUNTED_BODY_BYTES`].
    pub async fn reserve_body(&self, length: usize) -> Result<BodyMemory> {
        self.memory.reserve_body(length, Instant::now() + LEADER_TIMEOUT).await
    }

    /// Runs `work` on a blocking thread of the broker's runtime, or as a task where a simulator owns all threads.
    pub(crate) fn spawn_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> tokio::task::JoinHandle<T> {
        match self.cluster.broker.world().workers {
            base::Workers::Threads => self.runtime.spawn_blocking(work),
            base::Workers::Tasks => self.runtime.spawn(async move { work() }),
        }
    }

    fn cluster_id(&self) -> String {
        let view = self.cluster.controller.view();
        let clusters = json!({ "kafka-cluster": &*view.cluster_id, "schema-registry-cluster": view.broker_config.schema_registry.group_id });
        json!({ "scope": { "path": [], "clusters": clusters }, "id": &*view.cluster_id }).to_string()
    }

    /// Runs a query on the current state. A successful result may come from an older state if it `is_immutable` or the leader
    /// is unavailable. An error never does.
    pub(crate) async fn read<T: Send + 'static>(
        self: &Arc<Self>,
        is_immutable: bool,
        body_bytes: usize,
        query: impl Fn(&Catalog) -> Result<T> + Clone + Send + 'static,
    ) -> Result<T> {
        if is_immutable || self.catch_up(STALE_READ_TIMEOUT).await.is_err() {
            if (is_immutable || self.follower.has_loaded())
                && let Ok(result) = self.with_catalog(false, body_bytes, LEADER_TIMEOUT, query.clone()).await
            {
                return Ok(result);
            }
            self.catch_up(LEADER_TIMEOUT).await?;
        }
        self.with_catalog(false, body_bytes, LEADER_TIMEOUT, query).await
    }

    /// Runs `work` on a blocking thread, and again whenever it lacked memory. `timeout` limits the waiting for both.
    pub(crate) async fn with_catalog<T: Send + 'static>(
        self: &Arc<Self>,
        is_change: bool,
        body_bytes: usize,
        timeout: Duration,
        work: impl Fn(&Catalog) -> Result<T> + Clone + Send + 'static,
    ) -> Result<T> {
        let (deadline, mut permit) = (Instant::now() + timeout, None);
        loop {
            let is_large = permit.as_ref().is_some_and(is_large);
            let turn = tokio::time::timeout_at(deadline, self.query_threads.clone().acquire_owned());
            let turn = if is_change || is_large { None } else { Some(turn.await.map_err(|_| overloaded())?) };
            let (this, work, (sender, result)) = (self.clone(), work.clone(), oneshot::channel());
            let attempt = move || {
                let (_turn, world) = (turn, this.cluster.broker.world());
                let catalog = Catalog::new(
                    &this.state,
                    &*world.clock,
                    Reservation::new(&this.memory, permit).with_body(body_bytes),
                );
                let outcome = work(&catalog);
                if is_large || body_bytes >= TRIM_AFTER_BODY_BYTES {
                    world.workers.trim_memory();
                }
                let shortage = catalog.reservation.shortage();
                drop(catalog);
                let _is_cancelled = sender.send(shortage.map_or(Ok(outcome), Err));
            };
            if is_large {
                self.memory.run_large(Box::new(attempt))?;
            } else {
                self.spawn_blocking(attempt);
            }
            let bytes = match result.await.map_err(Error::unavailable)? {
                Ok(outcome) => return outcome,
                Err(bytes) => bytes,
            };
            permit = Some(self.memory.wait(bytes, is_change, deadline).await?);
        }
    }

    async fn write(self: &Arc<Self>, request: &Request) -> Result<String> {
        let deadline = Instant::now() + LEADER_TIMEOUT;
        let turn =
            tokio::time::timeout_at(deadline, self.forwarder.lock()).await.map_err(|_| overloaded())?;
        let mut is_in_doubt = false;
        let response = loop {
            let error = match self.forward(request).await {
                Ok(response) => break response,
                Err(error) => error,
            };
            is_in_doubt |= error.error_code == Code::OUTCOME_UNKNOWN;
            // A repeated deletion could remove another version.
            if !matches!(error.error_code, Code::UNAVAILABLE | Code::OUTCOME_UNKNOWN)
                || (is_in_doubt && request.method == "DELETE")
            {
                return Err(error);
            }
            if Instant::now() >= deadline {
                return Err(if is_in_doubt { Code::OUTCOME_UNKNOWN.with(error.message) } else { error });
            }
            sleep(RETRY_BACKOFF).await;
        };
        drop(turn);
        // The change is committed either way. This only updates lookups by ID sooner.
        let _caught_up = self.catch_up(STALE_READ_TIMEOUT).await;
        Ok(response)
    }
}

pub(crate) fn overloaded() -> Error {
    Code::UNAVAILABLE.with("The schema registry is overloaded; retry later.")
}
