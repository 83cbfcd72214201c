//! `serve --follow`: moves an Apache ZooKeeper ensemble to new hosts. Before its znode log exists, a node follows the old ensemble
//! as an observer and relays clients to it. `zoolog migration promote` ends that.
//!
//! `probes` watches the old voters and the other nodes, and `stage` decides what the node does. `fence` runs on the old hosts.
//!
//! Invariants: the node converts its copy only if a majority of the old voters is fenced and has logged nothing that the copy
//! lacks. A node without such a copy starts empty and does not vote until it has replicated the log.
pub(crate) mod fence;
mod probes;
mod stage;

use crate::bind_retry::open_ports;
use crate::data_dirs::ZNODES_DIR;
use crate::migration::{directories_of, log_report};
use crate::node::{StartError, Step};
use crate::settings::Settings;
use base::World;
use client::zookeeper::promotion::{RelayReport, RelayState};
use import::{Follower, QuorumSecurity, SourceStatus};
use log::LogDir;
use net::Address;
use probes::Probes;
use stage::Stage;
use std::sync::Arc;
use std::time::Duration;
use takeover::TakeoverError;
use zookeeper::{Relay, RelayTargets, ZooKeeperConfig};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The minimum time between two log lines for the same state.
const LOG_INTERVAL_MS: u64 = 5_000;

/// The addresses of the old servers.
#[derive(Clone, Debug)]
pub struct OldEnsemble {
    /// The first port of each `server.N` entry.
    pub quorum_ports: Vec<Address>,
    /// If empty, the same hosts with this node's `clientPort`.
    pub client_ports: Vec<Address>,
    /// If empty, the same hosts with this node's `secureClientPort`.
    pub secure_client_ports: Vec<Address>,
}

/// Follows the old ensemble and relays clients until the new one is promoted. Returns at once if the node has a znode log.
///
/// # Errors
/// The configuration or the directories do not allow it, or the conversion fails.
pub fn follow_until_promoted<'a>(
    world: &'a World,
    settings: &'a mut Settings,
    old: OldEnsemble,
) -> Step<'a, Result<(), StartError>> {
    Box::pin(async move {
        let (disk, directories) = (&*world.disk, directories_of(settings));
        if !disk.exists(&directories.znodes.join(ZNODES_DIR)) {
            directories.require_new(
                disk,
                "--follow requires empty directories. To replace a server in place, omit it.",
            )?;
            follow(world, settings, &old).await?;
        }
        if directories.can_enroll(disk) {
            directories.enroll(disk, settings.ensemble.node_id, voter_ids(settings).into_iter().collect())?;
        }
        settings.ensemble.begins_empty = false;
        tokio::spawn(probes::report_old_leader(old.quorum_ports));
        Ok(())
    })
}

async fn follow(world: &World, settings: &Settings, old: &OldEnsemble) -> Result<(), StartError> {
    let config = validate(world, settings)?;
    let directories = directories_of(settings);
    let _lock = LogDir::open(world.clone(), &directories.znodes).map_err(TakeoverError::from)?;
    // The other ports are closed again: an open quorum port shows the other nodes that this one has converted.
    let port =
        open_ports(world, settings).await?.zookeeper.ok_or_else(|| unsupported("a free clientPort"))?;
    let targets = old.targets(config);
    let mut report = RelayReport {
        node_id: settings.ensemble.node_id,
        voters: voter_ids(settings),
        state: RelayState::Copying,
        attempt: 0,
        connections: 0,
        shortest_session_ms: 0,
        servers: targets.plaintext.clone(),
        secure_servers: targets.secure.clone(),
    };
    let relay = Relay::start(port, config, world, targets)?;
    let inter_node = settings.inter_node(&*world.random)?;
    let listener =
        inter_node.listener(crate::peer_transports::quorum_listener(settings)).cloned().unwrap_or_default();
    let security = QuorumSecurity {
        tls: listener.tls,
        login: listener.login,
        runtime: tokio::runtime::Handle::current(),
    };
    let follower = Arc::new(Follower::start(world.clone(), old.quorum_ports.clone(), security)?);
    let probes = Probes::start(&follower, settings, &old.quorum_ports);
    let (mut logged, mut has_warned) = (None, false);
    let commit_bound = loop {
        let (source, found) = (follower.status(), probes.findings());
        let now_ms = world.clock.monotonic_ms();
        let stage = Stage::of(&source, &found);
        relay.set_open(stage.is_relaying());
        report.connections = relay.connections();
        // The command must not see the attempt before the last client is gone.
        if stage.is_relaying() || report.connections == 0 {
            (report.state, report.attempt) =
                (stage.relay_state(), source.attempt.map_or(0, |attempt| attempt.id));
        }
        report.shortest_session_ms = source.shortest_session_ms.unwrap_or(0);
        let status = stage.guidance(&source);
        relay.set_srvr_response(srvr_response(&source, &report, stage.is_relaying()) + &status.lines());
        let is_due = |(state, last, at_ms): &(RelayState, String, u64)| {
            *state != stage.relay_state() || (*last != status.stage && now_ms - at_ms >= LOG_INTERVAL_MS)
        };
        if logged.as_ref().is_none_or(is_due) {
            tracing::info!(
                safe_to_continue = status.is_safe,
                next_step = status.next_step,
                "migration stage {}",
                status.stage
            );
            logged = Some((stage.relay_state(), status.stage, now_ms));
        }
        if source.has_tree && !std::mem::replace(&mut has_warned, true) {
            warn_about_source(&source);
        }
        match stage {
            Stage::Converting(bound) => break Some(bound),
            Stage::Joining => break None,
            _ => tokio::time::sleep(POLL_INTERVAL).await,
        }
    };
    probes.stop().await;
    if let Some((bound, follower)) = commit_bound.zip(Arc::into_inner(follower)) {
        let disk = world.disk.clone();
        let convert = move || {
            let (znodes, last) = follower.finish(bound).map_err(|reason| {
                StartError::Failed(format!(
                    "the copy was not converted, because {reason}; start this node again"
                ))
            })?;
            Ok::<_, StartError>(directories.take_over_copy(&*disk, znodes, last)?)
        };
        log_report(world.workers.blocking(convert).await??);
        world.workers.trim_memory();
    }
    relay.close().await;
    Ok(())
}

/// Finds the errors that would otherwise stop the node after the old servers have stopped.
fn validate<'a>(world: &World, settings: &'a Settings) -> Result<&'a ZooKeeperConfig, StartError> {
    if let Some(error) = crate::check_authentication(&*world.disk, settings).into_iter().next() {
        return Err(error);
    }
    crate::check_directories(&*world.disk, settings)?;
    if settings.ensemble.cluster.voters.is_empty() && !settings.is_standalone() {
        return Err(unsupported("the new voters in server.N entries"));
    }
    let config =
        settings.zookeeper.as_ref().filter(|config| config.has_client_port && config.client_port != 0);
    config.ok_or_else(|| unsupported("a fixed plaintext clientPort, on which the node reports its state"))
}

fn unsupported(requirement: &str) -> StartError {
    StartError::Failed(format!("--follow requires {requirement}"))
}

fn voter_ids(settings: &Settings) -> Vec<i32> {
    let mut ids: Vec<i32> = settings.ensemble.cluster.voters.iter().map(|voter| voter.id).collect();
    if ids.is_empty() {
        ids.push(settings.ensemble.node_id);
    }
    ids.sort_unstable();
    ids
}

impl OldEnsemble {
    fn targets(&self, config: &ZooKeeperConfig) -> RelayTargets {
        let or_default = |given: &[Address], port: Option<u16>| match port.filter(|_| given.is_empty()) {
            Some(port) => {
                self.quorum_ports.iter().map(|it| Address { host: it.host.clone(), port }).collect()
            }
            None => given.to_vec(),
        };
        RelayTargets {
            plaintext: or_default(&self.client_ports, Some(config.client_port)),
            secure: or_default(&self.secure_client_ports, config.secure_port.as_ref().map(|it| it.port)),
        }
    }
}

fn srvr_response(source: &SourceStatus, report: &RelayReport, is_relaying: bool) -> String {
    if !is_relaying {
        return format!("This ZooKeeper instance is not currently serving requests\n{report}\n");
    }
    format!(
        "Zookeeper version: {}\nConnections: {}\nZxid: {}\nMode: relay\nNode count: {}\n{report}\n",
        zookeeper::VERSION,
        report.connections,
        source.last_zxid,
        source.znodes
    )
}

fn warn_about_source(source: &SourceStatus) {
    if source.has_ip_acls {
        tracing::warn!(
            "the tree has ACLs with the ip scheme; until the promotion, they apply to this node's address instead of the client's"
        );
    }
    if source.config.contains(&b';') {
        tracing::warn!(
            "/zookeeper/config lists the old client addresses, to which Curator clients return; build them with ensembleTracker(false)"
        );
    }
}
