//! `zoolog fence`: runs on an old host, stops its Apache ZooKeeper server from starting again, and reports the end of its log.
//!
//! Invariants: the report is served only while the fence is durable and this process holds the server's ports. A fence is removed only
//! while a majority of the new voters has no znode log.
use crate::migration::directories_of;
use crate::node::{StartError, Step};
use crate::prepare::{EXIT_DELAY, POLL_INTERVAL, is_server_running};
use crate::settings::Settings;
use base::World;
use client::Access;
use client::zookeeper::four_letter_command;
use client::zookeeper::promotion::{FenceReport, RelayReport, RelayState, ZNODE};
use log::LogDir;
use net::Address;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io::ErrorKind;
use std::time::Duration;
use takeover::TakeoverError;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio::time::sleep;

const SRVR_TIMEOUT: Duration = Duration::from_secs(5);

/// Fences a stopped server, or a running one when it stops during a promotion. Then serves the report until it is cancelled.
///
/// # Errors
/// The directories are not those of an old server, or the server stops outside a promotion.
pub fn fence_old_server<'a>(
    world: &'a World,
    settings: &'a Settings,
) -> Step<'a, Result<Infallible, StartError>> {
    Box::pin(async move {
        let (disk, directories) = (&*world.disk, directories_of(settings));
        let quorum = settings.zookeeper.as_ref().and_then(|config| config.quorum.as_ref());
        let (own, quorum) = settings.own_server_entry.as_ref().zip(quorum).ok_or_else(|| {
            StartError::Failed("the configuration has no server.N entry for this server".to_owned())
        })?;
        directories.require_old_host(disk)?;
        let _lock = LogDir::open(world.clone(), &directories.znodes).map_err(TakeoverError::from)?;
        let was_running = is_server_running(settings).await;
        if was_running {
            tracing::info!(
                next_step = "keep this command running, and run `zoolog migration promote`",
                "waiting for the Apache ZooKeeper server to stop"
            );
            while is_server_running(settings).await {
                sleep(POLL_INTERVAL).await;
            }
            sleep(EXIT_DELAY).await;
        }
        // A server that is already starting exits when it cannot bind this port.
        let _election_port = listen(&own.host, quorum.election_port).await?;
        let end = directories.log_end(disk, ZNODE)?;
        if was_running && !end.has_znode {
            return Err(StartError::Failed(
                "the server has stopped outside a promotion, and was not fenced. Start it and run this command again. \
                 To fence it anyway, run this command while it is stopped".to_owned(),
            ));
        }
        directories.fence_old_host(disk)?;
        let listener = listen(&own.host, own.port).await?;
        tracing::info!(
            last_zxid = %end.zxid,
            next_step = "keep this command running until the new nodes serve clients",
            "the server is fenced and cannot start again"
        );
        let report = FenceReport { server_id: settings.ensemble.node_id, last_zxid: end.zxid.0 }.to_string();
        loop {
            match listener.accept().await {
                // The line fits into the socket's buffer, and the nodes retry.
                Ok((mut stream, _)) => drop(stream.write_all(report.as_bytes()).await),
                Err(_) => sleep(POLL_INTERVAL).await,
            }
        }
    })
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
                "the new nodes may have been promoted, so the fence stays. Start all of them with --follow, and list them in --zk".to_owned(),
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
