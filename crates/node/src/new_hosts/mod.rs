//! `serve --follow`: moves an Apache ZooKeeper ensemble to new hosts. Before its znode log exists, a node follows the old ensemble
//! as an observer and relays clients to it. `zoolog migration promote` ends that.
//!
//! `probes` watches the old voters and the other nodes, and `stage` decides what the node does. `fence` and `announcer` run on the old hosts.
//!
//! Invariants: the node converts its copy only if a majority of the old voters is fenced and has logged nothing that the copy
//! lacks. A node without such a copy starts empty and does not vote until it has replicated the log. A node that has followed
//! never bootstraps an empty tree, with or without the flag.
mod announcer;
pub(crate) mod fence;
mod probes;
mod stage;

use crate::bind_retry::open_ports;
use crate::data_dirs::ZNODES_DIR;
use crate::migration::{directories_of, log_report};
use crate::ports::Ports;
use crate::settings::Settings;
use crate::start_error::{StartError, Step};
use base::World;
use client::zookeeper::fencing::OldVoters;
use client::zookeeper::promotion::{ANY_PORT, Prerequisites, RelayReport, RelayState};
use import::{Follower, QuorumSecurity, SourceStatus};
use log::LogDir;
use net::Address;
use probes::{Findings, Port, Probes};
use stage::Stage;
use std::sync::Arc;
use std::time::Duration;
use takeover::TakeoverError;
use takeover::zookeeper::Following;
use zookeeper::{Proxy, RelayTargets, ZooKeeperConfig};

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

/// Follows the old ensemble and relays clients until the new one is promoted. Without `given`, it continues with the addresses that the
/// directories have recorded. Returns at once if there are none, or if the node has a znode log.
pub fn follow_until_promoted<'a>(
    world: &'a World,
    settings: &'a mut Settings,
    given: Option<OldEnsemble>,
) -> Step<'a, Result<(), StartError>> {
    Box::pin(async move {
        let (disk, directories) = (&*world.disk, directories_of(settings));
        import::require_finished_import(disk, &directories)?;
        let recorded = directories.following(disk)?;
        let (old, advice) = match (given, &recorded) {
            (Some(old), _) => {
                (old, "--follow requires empty directories. To replace a server in place, omit it.")
            }
            (None, Some(recorded)) => {
                tracing::info!(
                    follow = recorded.quorum_ports.join(","),
                    "continuing the move to new hosts that --follow has begun; to cancel it, empty this node's directories"
                );
                (
                    OldEnsemble::of(recorded),
                    "The node was started with --follow. To use this data instead, delete .zoolog_following.",
                )
            }
            (None, None) => return Ok(()),
        };
        if disk.exists(&directories.znodes.join(ZNODES_DIR)) {
            directories.require_promoted_log(disk)?;
        } else {
            directories.require_new(disk, advice)?;
            let _lock = LogDir::open(world.clone(), &directories.znodes).map_err(TakeoverError::from)?;
            let instance = recorded.map_or_else(|| world.random.u64(), |recorded| recorded.instance);
            directories.begin_following(disk, &old.record(instance))?;
            follow(world, settings, &old, instance).await?;
        }
        if directories.can_enroll(disk) {
            directories.enroll(disk, settings.ensemble.node_id, voter_ids(settings).into_iter().collect())?;
        }
        directories.end_following(disk)?;
        settings.ensemble.begins_empty = false;
        tokio::spawn(probes::report_old_leader(old.quorum_ports));
        Ok(())
    })
}

/// Returns when the directories have a znode log. The caller holds their lock.
async fn follow(
    world: &World,
    settings: &Settings,
    old: &OldEnsemble,
    instance: u64,
) -> Result<(), StartError> {
    let config = validate(world, settings)?;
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
        prerequisites: Prerequisites::default(),
    };
    let proxy = Proxy::start(port, config, world, targets.clone())?;
    let inter_node = settings.inter_node(&*world.random)?;
    let listener =
        inter_node.listener(crate::settings::quorum_listener(settings)).cloned().unwrap_or_default();
    let security = QuorumSecurity {
        tls: listener.tls,
        login: listener.login,
        runtime: tokio::runtime::Handle::current(),
    };
    let follower = Follower::start(
        world.clone(),
        old.quorum_ports.clone(),
        targets.plaintext.clone(),
        instance,
        security,
    )?;
    let follower = Arc::new(follower);
    let probes = Probes::start(world, &follower, settings, &old.quorum_ports, targets);
    let (mut logged, mut has_warned, mut host_check) = (None, false, HostCheck::default());
    let commit_bound = loop {
        let (mut source, found) = (follower.status(), probes.findings());
        host_check.apply(world, settings, &mut source).await;
        let now_ms = world.clock.monotonic_ms();
        let stage = Stage::of(&source, &found);
        proxy.set_open(stage.is_relaying());
        report.connections = proxy.connections();
        // The command must not see the attempt before the last client is gone.
        if stage.is_relaying() || report.connections == 0 {
            (report.state, report.attempt) =
                (stage.relay_state(), source.attempt.as_ref().map_or(0, |attempt| attempt.id));
        }
        report.shortest_session_ms = source.shortest_session_ms.unwrap_or(0);
        report.prerequisites = prerequisites(settings, instance, &source, &found);
        let status = stage.guidance(&source);
        proxy.set_srvr_response(srvr_response(&source, &report, stage.is_relaying()) + &status.lines());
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
            warn_about_source(&source, config);
        }
        match stage {
            Stage::Converting(bound) => break Some(bound),
            Stage::Joining => break None,
            _ => tokio::time::sleep(POLL_INTERVAL).await,
        }
    };
    probes.stop().await;
    let (disk, directories) = (world.disk.clone(), directories_of(settings));
    if let Some((bound, follower)) = commit_bound.zip(Arc::into_inner(follower)) {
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
    } else {
        directories.join_promoted(&*disk)?;
    }
    proxy.close().await;
    Ok(())
}

fn prerequisites(
    settings: &Settings,
    instance: u64,
    source: &SourceStatus,
    found: &Findings,
) -> Prerequisites {
    let mut voter_ports = found.voter_ports.clone();
    // An entry with a wildcard address is typical of a container, whose port the others may reach under another number.
    if settings.own_server_entry.as_ref().is_some_and(|own| net::is_unspecified(&own.host)) {
        voter_ports.insert(settings.ensemble.node_id, ANY_PORT);
    }
    Prerequisites {
        instance,
        old_voters: OldVoters::of_config(&source.config),
        open_ports: found.addresses(|port| matches!(port, Port::Open | Port::Fenced { .. })),
        closed_ports: found.addresses(|port| *port == Port::Closed),
        voter_ports,
    }
}

/// Checks once in each attempt that this node could write its log and open its ports, before it reports `ready`.
#[derive(Default)]
struct HostCheck {
    attempt: i64,
    obstacle: Option<String>,
}

impl HostCheck {
    async fn apply(&mut self, world: &World, settings: &Settings, source: &mut SourceStatus) {
        let Some(attempt) = source.attempt.as_mut().filter(|attempt| attempt.log_bytes > 0) else { return };
        if self.attempt != attempt.id {
            let checked = HostCheck::run(world, settings, attempt.log_bytes).await;
            *self = HostCheck { attempt: attempt.id, obstacle: checked.err().map(|error| error.to_string()) };
        }
        attempt.obstacle = attempt.obstacle.take().or(self.obstacle.clone());
    }

    async fn run(world: &World, settings: &Settings, log_bytes: u64) -> Result<(), StartError> {
        directories_of(settings).require_space_for_copy(&*world.disk, log_bytes)?;
        validate(world, settings)?;
        // The relay holds the client ports.
        Ports::open(&Settings { zookeeper: None, ..settings.clone() }).await.map(drop)
    }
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
    fn of(recorded: &Following) -> OldEnsemble {
        let parse = |texts: &[String]| texts.iter().filter_map(|text| net::parse_address(text)).collect();
        OldEnsemble {
            quorum_ports: parse(&recorded.quorum_ports),
            client_ports: parse(&recorded.client_ports),
            secure_client_ports: parse(&recorded.secure_client_ports),
        }
    }

    fn record(&self, instance: u64) -> Following {
        let texts = |addresses: &[Address]| addresses.iter().map(ToString::to_string).collect();
        Following {
            instance,
            quorum_ports: texts(&self.quorum_ports),
            client_ports: texts(&self.client_ports),
            secure_client_ports: texts(&self.secure_client_ports),
        }
    }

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

fn warn_about_source(source: &SourceStatus, config: &ZooKeeperConfig) {
    if source.largest_znode_bytes > config.jute_max_buffer as usize {
        tracing::warn!(
            "a znode has {} bytes, more than clients could write after the promotion; set jute.maxbuffer as on the old servers",
            source.largest_znode_bytes
        );
    }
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
