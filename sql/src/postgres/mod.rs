//! The PostgreSQL protocol: `zoolog sql --listen`.
//!
//! The listener has one task for each [`connection`]. After [`startup`], a [`session`] handles the simple and the extended protocol.
//! It executes a [`command`] that concerns only the session itself, and a [`lookup`] by key from the [`tables`] in memory. Any other
//! statement runs in a [`process`] of its own, whose [`backend`] writes protocol [`messages`]. [`system`] emulates the catalog.
//!
//! Invariants: the listener has no credentials; each request to the cluster is made with the login of a client ([`upstream`]). It
//! never parses or plans a query, so a query cannot crash it.
pub(crate) mod backend;
mod command;
mod connection;
mod lexer;
mod lookup;
mod messages;
mod parameter;
mod process;
mod session;
mod settings;
mod startup;
mod system;
mod tables;
mod types;
mod upstream;
mod value;

use crate::Cli;
use crate::output::note;
use anyhow::{Context as _, Result, anyhow};
use base::properties::Properties;
use net::TlsServer;
use std::cell::RefCell;
use std::collections::HashMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Notify, Semaphore};
use upstream::Upstream;

/// The variable in which a node passes its configuration. The listener then exits when its standard input ends.
const OF_NODE: &str = "ZOOLOG_SQL_LISTENER";
/// The default of `--max-seconds`.
const SECONDS_DEFAULT: u64 = 300;
/// How many connections beyond the limit may be in their startup, so that they can get an error or cancel a query.
const STARTUPS_MAX: usize = 32;
/// How many logins are checked at a time.
const LOGINS_MAX: usize = 4;
/// The pause after `accept` has failed, as it does without file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The flags of a listener.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "PostgreSQL protocol")]
pub(crate) struct Flags {
    /// Serves PostgreSQL clients. With --mechanism, each logs in with its own user name and password
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["statement", "worker", "relayed", "follow"])]
    pub(crate) listen: Option<String>,

    /// The listener's key and certificate chain for TLS, with ZOOLOG_SQL_KEYSTORE_PASSWORD if it is encrypted
    #[arg(long, value_name = "FILE", requires = "listen")]
    keystore: Option<PathBuf>,

    /// Maximum client connections
    #[arg(long, value_name = "COUNT", default_value_t = 100, env = "ZOOLOG_SQL_MAX_CONNECTIONS", value_parser = clap::value_parser!(u16).range(1..))]
    max_connections: u16,

    /// Maximum concurrent queries, not counting lookups by key; others wait
    #[arg(long, value_name = "COUNT", default_value_t = 4, env = "ZOOLOG_SQL_MAX_QUERIES", value_parser = clap::value_parser!(u16).range(1..))]
    max_queries: u16,
}

/// What the sessions share.
struct Server {
    upstream: Rc<Upstream>,
    tls: Option<TlsServer>,
    demands_certificates: bool,
    connections_max: usize,
    time_limit: Option<Duration>,
    /// By process ID: the secret of each session, and the signal that cancels its statement.
    sessions: RefCell<HashMap<i32, (i32, Rc<Notify>)>>,
    logins: Semaphore,
    queries: Arc<Semaphore>,
    tables: Rc<tables::Tables>,
}

/// Serves until a signal comes. One thread does all of it, so that a lookup needs no synchronization.
pub(crate) fn serve(cli: Cli) -> Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let ended = tokio::task::LocalSet::new().block_on(&runtime, listen(cli));
    runtime.shutdown_background();
    ended.map(|()| ExitCode::SUCCESS)
}

fn configuration(cli: &Cli, of_node: Option<&str>) -> Result<Properties> {
    if let Some(text) = of_node {
        return Ok(Properties::parse(text.as_bytes())?);
    }
    let mut properties = cli.target.clone().anonymous_properties().map_err(|reason| anyhow!(reason))?;
    if let Some(path) = &cli.listener.keystore {
        properties.push("listener.keystore.location", path.display().to_string());
        if let Ok(password) = std::env::var("ZOOLOG_SQL_KEYSTORE_PASSWORD") {
            properties.push("listener.keystore.password", password);
        }
    }
    Ok(properties)
}

async fn listen(cli: Cli) -> Result<()> {
    let (flags, of_node) = (&cli.listener, std::env::var(OF_NODE).ok());
    let (properties, address) =
        (configuration(&cli, of_node.as_deref())?, flags.listen.as_deref().unwrap_or_default());
    let (upstream, options) = (Rc::new(Upstream::new(&properties)?), upstream::tls_options(&properties));
    let listener = TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address}"))?;
    let address = listener.local_addr()?;
    if !address.ip().to_canonical().is_loopback() {
        if !upstream.needs_password() {
            note(&format!(
                "warning: authentication is not required on {address}; restrict access with a firewall"
            ));
        } else if options.key_store.is_none() {
            note(&format!(
                "warning: without a key store for TLS, only clients on loopback can log in at {address}"
            ));
        }
    }
    let server = Rc::new(Server {
        tls: options.key_store.is_some().then(|| TlsServer::open(&options)).transpose()?,
        demands_certificates: options.client_auth == net::ClientAuth::Required,
        connections_max: flags.max_connections.into(),
        time_limit: Some(cli.limits.max_seconds.unwrap_or(SECONDS_DEFAULT))
            .filter(|it| *it > 0)
            .map(Duration::from_secs),
        sessions: RefCell::default(),
        logins: Semaphore::new(LOGINS_MAX),
        queries: Arc::new(Semaphore::new(flags.max_queries.into())),
        tables: tables::Tables::new(upstream.clone(), cli.limits.max_memory),
        upstream,
    });
    let (mut terminations, mut interrupts) =
        (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    println!("postgresql listening on {address}");
    tokio::select! {
        () = accept(listener, server) => {}
        () = crate::jobs::end_of_input(), if of_node.is_some() => {}
        _ = terminations.recv() => {}
        _ = interrupts.recv() => {}
    }
    Ok(())
}

async fn accept(listener: TcpListener, server: Rc<Server>) {
    let slots = Arc::new(Semaphore::new(server.connections_max + STARTUPS_MAX));
    while let Ok(slot) = slots.clone().acquire_owned().await {
        let Ok((socket, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let server = server.clone();
        tokio::task::spawn_local(async move {
            if let Some(session) = startup::run(socket, server).await {
                session.run().await;
            }
            drop(slot);
        });
    }
}
