//! Starts and stops the admin port: an HTTP server with the routes of this crate.
use crate::config::AdminConfig;
use crate::http::{Limits, Listener};
use crate::oidc::Provider;
use crate::registry::RegistryRouter;
use crate::routes::Router;
use crate::state::{AdminState, Sources};
use base::Mutex;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

const ADMIN_LIMITS: Limits = Limits { total: 128, per_address: 32 };
/// Every producer and consumer connects to the registry.
const REGISTRY_LIMITS: Limits = Limits { total: 2_048, per_address: 1_024 };

/// A port that is bound but not served yet.
#[derive(Debug)]
pub struct Port {
    config: AdminConfig,
    listener: Listener,
    oidc: Option<Provider>,
}

/// A port that is being served. Dropping it does not close it; [`RunningAdmin::stop`] does.
pub struct RunningAdmin {
    address: SocketAddr,
    state: Arc<AdminState>,
    accepting: JoinHandle<()>,
    sampling: Option<JoinHandle<()>>,
}

/// Binds the port.
pub async fn bind(config: &AdminConfig) -> io::Result<Port> {
    let limits = if config.is_schema_registry { REGISTRY_LIMITS } else { ADMIN_LIMITS };
    let listener = Listener::bind(config.host.as_deref(), config.port, config.https.as_ref(), limits).await?;
    let oidc = config.oidc.clone().map(Provider::new).transpose()?;
    Ok(Port { config: config.clone(), listener, oidc })
}

/// Starts to serve a port.
pub fn open(Port { mut config, listener, oidc }: Port, sources: Sources) -> io::Result<RunningAdmin> {
    let address = listener.local_addr()?;
    config.commands_path = format!("/{}", config.commands_path.trim_matches('/'));
    let state = Arc::new(AdminState {
        begun_ms: sources.world.clock.monotonic_ms(),
        sources,
        config,
        oidc: oidc.map(Arc::new),
        kafka: Mutex::default(),
        passwords: Semaphore::new(1),
    });
    if state.config.is_schema_registry {
        let router = Arc::new(RegistryRouter::new(state.clone()));
        let accepting = state.sources.broker_runtime.spawn(base::boxed(listener.serve(
            state.config.time_limit,
            state.sources.world.memory.clone(),
            Arc::new(move |connection, request| Box::pin(router.clone().dispatch(connection, request))),
        )));
        return Ok(RunningAdmin { address, state, accepting, sampling: None });
    }
    let router = Arc::new(Router::new(state.clone()));
    let sampling = state
        .config
        .has_console
        .then(|| state.sources.broker_runtime.spawn(base::boxed(router.clone().sample())));
    let accepting = base::spawn(listener.serve(
        state.config.time_limit,
        state.sources.world.memory.clone(),
        Arc::new(move |connection, request| Box::pin(router.clone().dispatch(connection, request))),
    ));
    Ok(RunningAdmin { address, state, accepting, sampling })
}

impl RunningAdmin {
    /// Where it listens.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// The URL, if this is a listener of the schema registry.
    pub fn schema_registry_url(&self) -> Option<String> {
        let scheme = if self.state.config.https.is_some() { "https" } else { "http" };
        self.state.config.is_schema_registry.then(|| format!("{scheme}://{}", self.address))
    }

    /// Adds the broker as a data source.
    pub fn show_broker(&self, node: kafka::Node) {
        *self.state.kafka.lock() = Some(node);
    }

    /// Closes the port and its connections, and releases the data sources.
    pub fn stop(&self) {
        self.accepting.abort();
        self.sampling.iter().for_each(JoinHandle::abort);
        *self.state.kafka.lock() = None;
    }
}
