//! `zoolog fence`: runs on an old host, stops its Apache ZooKeeper server from starting again, and reports the end of its log.
//!
//! Invariants: the report is served only while the fence is durable and this process holds the server's ports. It is signed only with a
//! key from the server's own log, which proves that the log is the one that the server has written. A fence is removed only
//! while a majority of the new voters has no znode log.
use super::announcer::Announcer;
use crate::migration::directories_of;
use crate::prepare::{EXIT_DELAY, POLL_INTERVAL, is_server_running};
use crate::settings::Settings;
use crate::start_error::{StartError, Step};
use base::World;
use client::zookeeper::fencing::{
    Announcement, FenceReport, KEY_ZNODE, Key, OldVoters, ReportRequest, is_report_request,
};
use client::zookeeper::four_letter_command;
use client::zookeeper::promotion::{RelayReport, RelayState, ZNODE};
use client::zookeeper::srvr::ApacheServer;
use client::{Access, ZooKeeperLogin};
use log::LogDir;
use net::Address;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io::ErrorKind;
use std::time::Duration;
use takeover::TakeoverError;
use takeover::zookeeper::LogEnd;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

const SRVR_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a server may take to exit after it has closed its client port.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a connection may take to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
const CONNECTIONS_MAX: usize = 256;

/// Fences a stopped server, or a running one when it stops during a promotion. Then serves the report until it is cancelled.
/// `access` is for the server's client port.
pub fn fence_old_server<'a>(
    world: &'a World,
    settings: &'a Settings,
    access: &'a Access<ZooKeeperLogin>,
) -> Step<'a, Result<Infallible, StartError>> {
    Box::pin(async move {
        let (disk, directories) = (&*world.disk, directories_of(settings));
        let config = settings.zookeeper.as_ref();
        let (Some(own), Some(config), Some(quorum)) =
            (&settings.own_server_entry, config, config.and_then(|config| config.quorum.as_ref()))
        else {
            return Err(StartError::Failed(
                "the configuration has no server.N entry for this server".to_owned(),
            ));
        };
        directories.require_old_host(disk)?;
        let _lock = LogDir::open(world.clone(), &directories.znodes).map_err(TakeoverError::from)?;
        directories.require_writable_old_host(disk)?;
        let (server_id, ids) = (settings.ensemble.node_id, super::voter_ids(settings));
        let voters = OldVoters::new(ids.into_iter().collect(), settings.rolling_obstacle.is_none());
        let was_running = is_server_running(settings).await;
        if was_running {
            let announcement = Announcement { server_id, address: own.clone(), voters: voters.clone() };
            let announcer = Announcer::open(world, settings, config, access, &announcement).await?;
            tracing::info!(
                next_step = "keep this command running, and run `zoolog migration promote`",
                "waiting for the Apache ZooKeeper server to stop"
            );
            tokio::select! {
                never = announcer.run() => match never {},
                () = until_stopped(world, settings) => {}
            }
        } else if config.has_client_port {
            require_not_serving(&Address { host: own.host.clone(), port: config.client_port }).await?;
        }
        // A server that is already starting exits when it cannot bind this port.
        let _election_port = listen(&own.host, quorum.election_port).await?;
        let end = directories.log_end(disk, ZNODE, KEY_ZNODE)?;
        if was_running && !end.znode(ZNODE).is_some_and(|znode| znode.is_alive) {
            return Err(StartError::Failed(
                "the server has stopped outside a promotion, and was not fenced. Start it and run this command again. \
                 To fence it anyway, run this command while it is stopped".to_owned(),
            ));
        }
        directories.fence_old_host(disk)?;
        let listener = listen(&own.host, own.port).await?;
        let key = key_in(&end);
        if key.is_none() {
            tracing::warn!(
                "the newest logs contain no promotion, so the new nodes do not count this server; \
                 if it ran during one, check dataLogDir"
            );
        }
        tracing::info!(
            last_zxid = %end.zxid,
            next_step = "keep this command running until the new nodes serve clients",
            "the server is fenced and cannot start again"
        );
        let report = FenceReport { server_id, last_zxid: end.zxid.0, voters: Some(voters) };
        let mut connections = JoinSet::new();
        loop {
            let accepted = listener.accept().await;
            while connections.try_join_next().is_some() {}
            match accepted {
                Ok((stream, _)) if connections.len() < CONNECTIONS_MAX => {
                    connections.spawn(respond(stream, report.clone(), key));
                }
                _ => sleep(POLL_INTERVAL).await,
            }
        }
    })
}

async fn until_stopped(world: &World, settings: &Settings) {
    while is_server_running(settings).await {
        sleep(POLL_INTERVAL).await;
    }
    sleep(EXIT_DELAY).await;
    let (directories, deadline) = (directories_of(settings), Instant::now() + EXIT_TIMEOUT);
    while directories.require_stopped_old_host(&*world.disk).is_err() && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
}

/// The ports of a server in another network namespace seem to be free.
async fn require_not_serving(client_port: &Address) -> Result<(), StartError> {
    let access = Access { tls: None, login: None, timeout: super::probes::PROBE_TIMEOUT };
    match four_letter_command(client_port, &access, "srvr")
        .await
        .ok()
        .as_deref()
        .and_then(ApacheServer::parse)
    {
        Some(_) => Err(StartError::Failed(format!(
            "the server at {client_port} is running, but not on this host's ports; run this command on its host, or in its container"
        ))),
        None => Ok(()),
    }
}

/// The key of the latest promotion in the log.
fn key_in(end: &LogEnd) -> Option<Key> {
    let promotion = end.znode(ZNODE)?;
    end.znode(KEY_ZNODE).filter(|key| key.owner == promotion.owner).map(|key| Key::of_data(&key.data))
}

async fn respond(mut stream: TcpStream, report: FenceReport, key: Option<Key>) {
    let mut request = ReportRequest::default();
    let is_complete = matches!(timeout(REQUEST_TIMEOUT, stream.read_exact(&mut request)).await, Ok(Ok(_)));
    let line = match key.filter(|_| is_complete && is_report_request(&request)) {
        Some(key) => report.signed(&key, &request),
        None => report.unsigned(),
    };
    // The line fits into the socket's buffer, and the nodes retry.
    let _may_be_closed = stream.write_all(line.as_bytes()).await;
}

/// Lets the server start again, if the nodes at these client ports were not promoted.
///
/// # Errors
/// They may have been promoted, or `zoolog fence` still runs.
pub fn unfence_old_server<'a>(
    world: &'a World,
    settings: &'a Settings,
    new_nodes: &'a [Address],
) -> Step<'a, Result<(), StartError>> {
    Box::pin(async move {
        let (disk, directories) = (&*world.disk, directories_of(settings));
        directories.require_old_host(disk)?;
        let _lock = LogDir::open(world.clone(), &directories.znodes).map_err(|error| {
            StartError::Failed(format!("{error}. If `zoolog fence` still runs on this host, stop it first"))
        })?;
        // A node must have time to act on the last report that it has received.
        sleep(2 * super::probes::PROBE_TIMEOUT).await;
        let access = Access { tls: None, login: None, timeout: SRVR_TIMEOUT };
        let (mut following, mut voters) = (BTreeSet::new(), 0);
        for node in new_nodes {
            let response = four_letter_command(node, &access, "srvr").await.unwrap_or_default();
            if response.contains("Mode: ") && RelayReport::find(&response).is_none() {
                return Err(StartError::Failed(format!(
                    "{node} serves clients itself, so this server's data is outdated; the fence stays"
                )));
            }
            if let Some(report) = RelayReport::find(&response).filter(|it| it.state != RelayState::Converting)
            {
                voters = voters.max(report.voters.len());
                following.extend(report.voters.into_iter().filter(|id| *id == report.node_id));
            }
        }
        if following.len() <= voters / 2 {
            return Err(StartError::Failed(
                "the new nodes may have been promoted, so the fence stays. Start all of them, and list them in --zk".to_owned(),
            ));
        }
        Ok(directories.unfence_old_host(disk)?)
    })
}

async fn listen(host: &str, port: u16) -> Result<TcpListener, StartError> {
    let bound = match TcpListener::bind((host, port)).await {
        // With `quorumListenOnAllIPs`, the address in the entry need not be local.
        Err(error) if error.kind() == ErrorKind::AddrNotAvailable => {
            TcpListener::bind(("0.0.0.0", port)).await
        }
        bound => bound,
    };
    bound.map_err(|error| {
        StartError::Failed(format!(
            "cannot listen on {host}:{port}: {error}; stop the Apache ZooKeeper server"
        ))
    })
}
