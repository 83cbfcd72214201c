//! The web console: its static files and its API calls, each a `POST /console/api/NAME` with a JSON request and response.
//!
//! `calls` lists the calls, `guard` rejects cross-site requests, and `logins` handles logins. Each other file handles
//! one kind of resource.
//!
//! Invariants: a call accesses data only through the internal clients of its [`RequestContext`], or after checking their
//! permissions. A change requires a local or authenticated user. Every list is paginated. User data is returned only as JSON
//! strings.
mod access;
mod balancer;
mod blob;
mod brokers;
mod calls;
mod carrier;
mod clients;
mod confirmation;
mod external_registry;
mod field_search;
mod files;
mod groups;
mod guard;
mod history;
mod link;
mod locks;
mod login_store;
mod login_token;
mod logins;
mod nodes;
mod paging;
mod partitions;
mod problem;
mod record_encoding;
mod record_export;
mod records;
mod relay;
mod remote_reads;
mod sampler;
mod scan;
mod schema_changes;
mod schemas;
mod sessions;
mod settings;
mod single_sign_on;
pub(crate) mod sql;
mod text_search;
mod timeline;
mod topics;
mod transfer;
mod tree_search;
mod znodes;

pub(crate) use calls::CALLS;
pub(crate) use files::file;
pub(crate) use sampler::sample;

use crate::caller::{self, Caller, InternalClients, Login};
use crate::http::{self, Page};
use crate::state::AdminState;
use brokers::Brokers;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::StatusCode;
use hyper::body::{Bytes, Incoming};
use hyper::http::request::Parts;
use problem::{CallResult, Problem};
use serde_json::json;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// How long the body of a call may be: the largest znode or record, written as JSON.
const BODY_BYTES_MAX: usize = 4 << 20;
/// How many calls are worked on at a time; further ones wait.
const CALLS_AT_A_TIME: usize = 4;

/// The console's state between calls.
pub(crate) struct Console {
    logins: login_store::LoginStore,
    /// Separate from the metrics workers, which must not queue behind a call that waits for another node.
    workers: Semaphore,
    /// The permits for SQL queries.
    queries: Arc<Semaphore>,
    timeline: timeline::Timeline,
    disks: crate::metrics::Collector,
}

impl Default for Console {
    fn default() -> Console {
        Console {
            logins: login_store::LoginStore::default(),
            workers: Semaphore::new(CALLS_AT_A_TIME),
            queries: Arc::new(Semaphore::new(sql::QUERIES_MAX)),
            timeline: timeline::Timeline::default(),
            disks: crate::metrics::Collector::default(),
        }
    }
}

/// The context of one call.
struct RequestContext<'a> {
    state: &'a AdminState,
    console: &'a Console,
    caller: Caller,
    token: Option<&'a str>,
    login: Option<Login>,
    internal_clients: InternalClients,
    kafka: Option<client::kafka::Kafka>,
}

/// Handles a call.
pub(crate) async fn handle(
    state: &AdminState,
    console: &Console,
    caller: Caller,
    name: &str,
    head: &Parts,
    body: Incoming,
) -> Page {
    let (status, response) = match execute(state, console, caller, name, head, body).await {
        Ok(response) => (StatusCode::OK, response),
        Err(Problem { status, text }) => (status, json!({ "error": text })),
    };
    http::page(status, http::JSON, response.to_string())
}

async fn execute(
    state: &AdminState,
    console: &Console,
    caller: Caller,
    name: &str,
    head: &Parts,
    body: Incoming,
) -> CallResult {
    guard::check(head, caller)?;
    let body = read(state, body).await?;
    let token = caller::credentials(&head.headers, "bearer");
    let login = match token {
        Some(token) => Some(logins::resume(state, console, caller, token).await?),
        None => None,
    };
    calls::execute(&RequestContext::new(state, console, caller, token, login), name, &body).await
}

async fn read(state: &AdminState, body: Incoming) -> Result<Bytes, Problem> {
    let reading = tokio::time::timeout(state.config.time_limit, Limited::new(body, BODY_BYTES_MAX).collect());
    match reading.await {
        Ok(Ok(whole)) => Ok(whole.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(Problem::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("The request body exceeds {BODY_BYTES_MAX} bytes."),
        )),
        Ok(Err(error)) => Err(Problem::bad(format!("Cannot read the request: {error}."))),
        Err(_) => Err(Problem::new(StatusCode::REQUEST_TIMEOUT, "Timed out reading the request.")),
    }
}

impl<'a> RequestContext<'a> {
    fn new(
        state: &'a AdminState,
        console: &'a Console,
        caller: Caller,
        token: Option<&'a str>,
        login: Option<Login>,
    ) -> RequestContext<'a> {
        let caller = caller.with_login(login.as_ref());
        // Single sign-on restricts the console even if the client ports are open.
        let is_admitted =
            state.oidc.is_none() || caller.is_local || login.as_ref().is_some_and(Login::is_known);
        let internal_clients = match is_admitted {
            true => caller.admit(&state.sources, login.as_ref()),
            false => InternalClients { kafka: None, zookeeper: None },
        };
        let kafka = internal_clients
            .kafka
            .clone()
            .map(|internal_client| carrier::client(internal_client, state.sources.ensemble.config().node_id));
        RequestContext { state, console, caller, token, login, internal_clients, kafka }
    }

    /// The broker's metadata, which no ACL has filtered.
    fn view(&self) -> Option<Arc<controller::ClusterView>> {
        self.state.kafka.lock().as_ref().map(|node| node.controller.view())
    }

    /// Whether this node has no quorum leader, so that its metadata may be out of date.
    fn is_stale(&self) -> bool {
        kafka::survey::leader(&self.state.sources.ensemble).is_none()
    }

    fn requires_login(&self) -> bool {
        caller::requires_login(self.state)
    }

    fn may_write(&self) -> bool {
        self.caller.is_local || self.login.as_ref().is_some_and(Login::is_known)
    }

    /// The message for a change that [`RequestContext::may_write`] denies.
    fn write_denial(&self) -> &'static str {
        match self.requires_login() {
            true => "Changes require a login.",
            false => "Changes require a login or a connection from localhost.",
        }
    }

    /// The brokers, if the Kafka front end has admitted the caller.
    fn brokers(&self) -> Result<Brokers<'_>, Problem> {
        let sources = &self.state.sources;
        let admitted = self.internal_clients.kafka.as_ref().zip(self.kafka.as_ref());
        let (internal_client, kafka) =
            admitted.ok_or_else(|| self.access_denied("Kafka", sources.internal_connector.is_some()))?;
        Ok(Brokers { internal_client, kafka, state: self.state, own: sources.ensemble.config().node_id })
    }

    /// The tree, if the ZooKeeper front end has admitted the caller.
    fn tree(&self) -> Result<&zookeeper::InternalClient, Problem> {
        let has_frontend = self.state.sources.zookeeper.is_some();
        let internal_client = self
            .internal_clients
            .zookeeper
            .as_ref()
            .ok_or_else(|| self.access_denied("ZooKeeper", has_frontend))?;
        match internal_client.is_served() {
            true => Ok(internal_client),
            false => Err(Problem::unavailable("This node is not currently serving ZooKeeper clients.")),
        }
    }

    fn access_denied(&self, frontend: &str, has_frontend: bool) -> Problem {
        if !has_frontend {
            Problem::new(StatusCode::NOT_FOUND, format!("This node has no listener for {frontend} clients."))
        } else if self.login.is_none() && self.requires_login() {
            Problem::new(StatusCode::UNAUTHORIZED, "This node requires authentication. Log in to continue.")
        } else {
            Problem::forbidden(format!("No {frontend} listener accepts your identity from your address."))
        }
    }
}
