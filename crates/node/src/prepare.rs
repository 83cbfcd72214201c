//! `serve --prepare`: converts the tree of a running Apache ZooKeeper server, and replaces it as soon as that server stops.
//!
//! Invariant: no port is held and none of the server's files is changed while it runs, so the process can be stopped at any time.
use crate::migration;
use crate::ports::Network;
use crate::rolling::check::OwnServer;
use crate::settings::Settings;
use crate::start_error::{StartError, Step};
use base::World;
use ensemble::Preloaded;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::time::Duration;
use takeover::Directories;
use takeover::zookeeper::Prepared;

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long to wait before loading again, and between two log lines about that.
const RELOAD_DELAY_MS: u64 = 1_000;
/// The first load can fail because the server is changing its files.
const FIRST_LOAD_ATTEMPTS: u32 = 3;
/// A process closes its sockets one after another when it exits.
pub(crate) const EXIT_DELAY: Duration = Duration::from_millis(5);

/// Waits until the server on this node's directories and ports has stopped, and converts its data. Returns at once if no
/// server is running.
pub fn prepare_beside_server<'a>(
    world: &'a World,
    settings: &'a Settings,
) -> Step<'a, Result<Option<Preloaded>, StartError>> {
    Box::pin(async move {
        if settings.zookeeper.is_none() {
            return Err(StartError::Failed(
                "--prepare requires the server's clientPort or secureClientPort".to_owned(),
            ));
        }
        if !is_server_running(settings).await {
            return Ok(None);
        }
        // These errors must not appear only after the server has stopped.
        if let Some(error) = crate::check_authentication(&*world.disk, settings).into_iter().next() {
            return Err(error);
        }
        let server = OwnServer::find(settings).await;
        if server.is_some_and(|it| it.is_member()) && crate::rolling::members_of(settings).is_empty() {
            return Err(StartError::Failed(
                "the running server belongs to an ensemble, but the configuration lacks its server.N entries"
                    .to_owned(),
            ));
        }
        if let Some(server) = server {
            server.verify_digests(world, settings).await.map_err(StartError::Failed)?;
        }
        let prepared = follow_files(world, settings).await?;
        tracing::info!("the Apache ZooKeeper server has stopped; replacing it");
        tokio::time::sleep(EXIT_DELAY).await;
        let preloaded = migration::import_apache_data(world, &Network::Sockets, settings, prepared).await?;
        // A reverted node may have resumed its own log instead.
        Prepared::delete_files(&*world.disk, &crate::directories_of(settings))?;
        Ok(preloaded)
    })
}

/// Returns when the server has stopped.
async fn follow_files(world: &World, settings: &Settings) -> Result<Option<Prepared>, StartError> {
    tracing::info!(
        safe_to_continue = false,
        next_step = "keep the Apache server running",
        "migration stage preparing: loading the tree of the running server"
    );
    let (mut prepared, mut load_at_ms) = (None::<Prepared>, 0);
    let (mut has_loaded, mut failures, mut server) = (false, 0, None);
    let _lock =
        log::LogDir::open(world.clone(), &settings.ensemble.dir).map_err(takeover::TakeoverError::from)?;
    while is_server_running(settings).await {
        let is_loading = prepared.is_none();
        if !is_loading || world.clock.monotonic_ms() >= load_at_ms {
            if is_loading {
                server = OwnServer::find(settings).await;
            }
            let (shared, directories, previous) =
                (world.clone(), crate::directories_of(settings), prepared.take());
            let step = move || {
                let result = match previous {
                    Some(previous) => previous.update(&*shared.disk, &directories),
                    None => Prepared::load(&shared, &directories)
                        .and_then(|it| verified(it, server, &directories)),
                };
                // The server may need the disk space.
                result.or_else(|error| Prepared::delete_files(&*shared.disk, &directories).and(Err(error)))
            };
            match world.workers.blocking(step).await? {
                Ok(current) => prepared = Some(current),
                // Wrong directories or corrupt files would not improve by waiting.
                Err(error) if !has_loaded && failures + 1 >= FIRST_LOAD_ATTEMPTS => return Err(error.into()),
                Err(error) => {
                    failures += 1;
                    tracing::warn!(
                        %error,
                        safe_to_continue = false,
                        next_step = "keep the Apache server running",
                        "migration stage preparing: loading the tree again"
                    );
                    load_at_ms = world.clock.monotonic_ms() + RELOAD_DELAY_MS;
                }
            }
        }
        if let Some(prepared) = prepared.as_ref().filter(|_| is_loading) {
            has_loaded = true;
            let next_step = match server
                .filter(OwnServer::is_member)
                .and_then(|it| it.rolling_obstacle(settings))
            {
                Some(obstacle) => format!(
                    "prepare all other servers too, then stop all of them together. A rolling replacement is not possible: {obstacle}"
                ),
                None => {
                    "prepare all other servers too, then stop them one at a time, the leader last".to_owned()
                }
            };
            tracing::info!(
                znodes = prepared.node_count(),
                zxid = %prepared.last_zxid(),
                safe_to_continue = true,
                next_step,
                "migration stage prepared: following the transaction log of the running server"
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(prepared)
}

/// Rejects a copy that lacks what the running server had served before it was loaded.
fn verified(
    prepared: Prepared,
    server: Option<OwnServer>,
    directories: &Directories,
) -> takeover::Result<Prepared> {
    match server.map(|server| server.verify(prepared.end())) {
        Some(Err(reason)) => Err(takeover::refused(&directories.znodes, reason, "Keep the server running.")),
        _ => Ok(prepared),
    }
}

/// Whether a client port or the election port is in use. A follower does not listen on its quorum port, and `reconfig` can
/// move the client port.
pub(crate) async fn is_server_running(settings: &Settings) -> bool {
    let Some(config) = &settings.zookeeper else { return false };
    if zookeeper::bind(config).await.is_err_and(|failed| failed.error.kind() == ErrorKind::AddrInUse) {
        return true;
    }
    settings.own_server_entry.as_ref().zip(config.quorum.as_ref()).is_some_and(|(own, quorum)| {
        TcpListener::bind((&*own.host, quorum.election_port))
            .is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
    })
}
