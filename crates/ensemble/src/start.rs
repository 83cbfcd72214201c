//! Node startup and shutdown: opens the log, rebuilds the tree, joins the quorum, and starts serving.
use crate::config::EnsembleConfig;
use crate::core::Core;
use crate::ensemble::Ensemble;
use crate::log::{AclHorizon, DIR, Diverged, Preloaded, ZnodeLog, caught_up};
use crate::metrics::Metrics;
use crate::order::{Order, OrderContext};
use crate::replica::{LISTENER, Replica};
use crate::state::{Owner, Restored, Rules, State};
use crate::tasks;
use crate::timeline::{self, TimelineCause};
use crate::wakeups::Wakeups;
use base::{Mutex, World, worker::Worker};
use net::Peers;
use quorum::{Config, Endpoint, LogOffset, ReplicaId, Start, VoteState, Voter, VoterSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tree::{Tree, TreeBuilder};

/// How long a stopping leader waits for the other nodes to acknowledge its resignation.
const HAND_OVER_TIMEOUT: Duration = Duration::from_millis(100);
/// How long a stopping leader waits for its log to be committed, during a migration.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// With a shorter timeout, fetches would time out on a busy host.
const FETCH_TIMEOUT_MIN_MS: u64 = 100;

/// Why a node can't start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The log, a snapshot or the vote can't be read or written.
    #[error("opening __znodes in {dir}: {source}")]
    Log {
        /// The configured directory.
        dir: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The directory is empty, but the operator expects data.
    #[error(
        "{dir} contains no znodes, and db.autocreate is false; mount the volume or restore the data, or \
         create the file initialize in dataDir to start with an empty tree"
    )]
    NoData {
        /// The configured directory.
        dir: String,
    },
    /// The snapshot's records do not form a complete tree.
    #[error("the newest snapshot of __znodes is corrupt: {0}")]
    Snapshot(#[from] tree::RestoreError),
    /// The quorum's settings are invalid.
    #[error(transparent)]
    Quorum(#[from] quorum::ConfigError),
    /// The first steps of the quorum failed.
    #[error("{0}")]
    Failed(String),
}

/// A running node and its workers, which must be stopped gracefully.
pub struct RunningEnsemble {
    ensemble: Ensemble,
    workers: Mutex<Vec<Worker>>,
    tasks: Vec<tokio::task::JoinHandle<()>>,
}

impl RunningEnsemble {
    /// Opens the log and starts the node. It serves once [`Ensemble::serving`] returns.
    ///
    /// Without `peers` the node is standalone, even if its configuration lists other nodes.
    pub fn start(
        world: World,
        config: EnsembleConfig,
        peers: Option<Peers>,
    ) -> Result<RunningEnsemble, StartError> {
        RunningEnsemble::start_preloaded(world, config, peers, None)
    }

    /// Like [`RunningEnsemble::start`], with a snapshot that was read in advance.
    pub fn start_preloaded(
        world: World,
        mut config: EnsembleConfig,
        peers: Option<Peers>,
        preloaded: Option<Preloaded>,
    ) -> Result<RunningEnsemble, StartError> {
        let dir = config.dir.clone();
        let failed = |source: io::Error| StartError::Log { dir: dir.display().to_string(), source };
        let diverged = Diverged::read(&*world.disk, &dir.join(DIR)).map_err(failed)?;
        // Without its log, the node knows only the peers in its configuration, and there may be none.
        let leader = diverged.as_ref().and_then(|it| net::parse_address(it.leader.as_ref()?));
        config.cluster.bootstrap.extend(leader);
        // Read the vote before the log is modified: a node that cannot read it must not start.
        let vote = Replica::load_vote(&*world.disk, &config.dir.join(DIR)).map_err(failed)?;
        // A vote copied with the data stays valid, so that no node votes twice in its epoch. Its leader belongs to the original
        // cluster and is dropped.
        let vote =
            vote.map(|vote| VoteState { leader: vote.leader.filter(|_| !config.is_transplanted), ..vote });
        let (mut builder, begun_ms) = (TreeBuilder::new(), world.clock.monotonic_ms());
        let (segment_bytes, history) = (config.segment_bytes, config.snapshot_every);
        let (local, configured) = (ReplicaId::new(config.node_id, config.directory_id), configured(&config));
        let may_be_new =
            config.begins_empty || configured.len() > 1 || !configured.contains(local) || diverged.is_some();
        let no_data = || StartError::NoData { dir: config.dir.display().to_string() };
        if !may_be_new && !world.disk.exists(&config.dir.join(DIR)) {
            return Err(no_data());
        }
        let is_only_voter = |newest: Option<&VoterSet>| {
            let voters = newest.filter(|_| !config.is_transplanted).unwrap_or(&configured);
            voters.len() == 1 && voters.contains(local)
        };
        let znode_log = ZnodeLog::open_preloaded(
            world.clone(),
            &config.dir,
            segment_bytes,
            history,
            &is_only_voter,
            Some(&mut builder),
            preloaded,
        )
        .map_err(failed)?;
        if znode_log.needs_new_timeline() {
            drop((znode_log, builder));
            timeline::begin(&world, &config, TimelineCause::AcceptedLoss, 0)?;
            return RunningEnsemble::start(world, EnsembleConfig { is_transplanted: false, ..config }, peers);
        }
        if !may_be_new && znode_log.end() == 0 {
            return Err(no_data());
        }
        let restored = match znode_log.newest_snapshot_file() {
            Some(snapshot) => Restored {
                tree: builder.finish(snapshot.last_zxid)?,
                end: snapshot.end,
                voters: snapshot.voters.clone(),
                secrecy: snapshot.secrecy,
            },
            None => Restored {
                tree: Tree::new(),
                end: LogOffset::default(),
                voters: None,
                secrecy: AclHorizon::default(),
            },
        };
        let core = Arc::new(assemble(world, config, peers, vote, diverged, znode_log, restored)?);
        core.load_level().map_err(StartError::Failed)?;
        core.measures().load_ms.add(core.world.clock.monotonic_ms().saturating_sub(begun_ms));
        core.handle_updates(&mut core.replica.turn(&core.log)).map_err(StartError::Failed)?;
        let (workers, tasks) = tasks::start(&core).map_err(failed_to_spawn)?;
        // The leader's first control batch is already appended and must be flushed.
        core.wakes.write();
        Ok(RunningEnsemble { ensemble: Ensemble::over(core), workers: Mutex::new(workers), tasks })
    }

    /// The handle.
    pub fn ensemble(&self) -> &Ensemble {
        &self.ensemble
    }

    /// Stops only the workers, leaving the files as a crash would. For recovery tests.
    pub async fn abandon(&self) {
        self.ensemble.core.stop();
        for task in &self.tasks {
            task.abort();
        }
        let workers = std::mem::take(&mut *self.workers.lock());
        for worker in workers {
            // A worker's panic has already been reported, and there is nothing to save here.
            let _ = worker.join().await;
        }
        self.ensemble.core.log.end_notes();
    }

    /// Resigns leadership with the best follower as the successor, and waits briefly until the other nodes are notified.
    async fn hand_over(&self) {
        let core = &self.ensemble.core;
        if core.replica.is_standalone() {
            return;
        }
        if core.order.leading().is_some() && core.is_migrating() {
            // On a timeout the logs may differ, which is slower but safe.
            let _drained = tokio::time::timeout(DRAIN_TIMEOUT, drain(core)).await;
            // Resigning would elect a successor with this node's vote, whose first entry makes the logs differ.
            return;
        }
        match resign(core) {
            // A node that does not respond in time detects the change by itself.
            Ok(stopped) => drop(tokio::time::timeout(HAND_OVER_TIMEOUT, stopped).await),
            Err(error) => core.fail(error),
        }
    }

    /// Stops the node: rejects new requests, flushes the queue, and finalizes the files.
    pub async fn stop(&self) -> Result<(), String> {
        self.stop_and_inspect(|_| {}).await
    }

    /// Like [`RunningEnsemble::stop`]. Unless the node has failed, `inspect` runs when the log is final and can still be read.
    pub async fn stop_and_inspect(&self, inspect: impl FnOnce(&Ensemble)) -> Result<(), String> {
        let core = &self.ensemble.core;
        self.hand_over().await;
        core.state.disconnect_clients(|_| false);
        let healthy = core.failure().borrow().is_none();
        core.stop();
        for task in &self.tasks {
            task.abort();
        }
        let workers = std::mem::take(&mut *self.workers.lock());
        for worker in workers {
            worker.join().await.map_err(|error| error.to_string())?;
        }
        core.refuse_all();
        if healthy {
            inspect(&self.ensemble);
            core.log.close().map_err(|error| error.to_string())?;
            // Everything is flushed, so any later loss is corruption.
            core.log.note_flushed().map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}

/// Accepts no more writes, and waits until a majority has the whole log. If those nodes are reverted, their exports are equal, and Apache
/// ZooKeeper transfers no snapshot between them.
async fn drain(core: &Core) {
    let end = {
        let _turn = core.replica.turn(&core.log);
        core.stop_leading(None);
        core.log.end()
    };
    let _is_applied = core.state.subscribe().wait_for(|applied| *applied >= end).await.is_ok();
}

/// Resigns leadership. The receiver completes when the other nodes have been notified.
fn resign(core: &Arc<Core>) -> Result<oneshot::Receiver<()>, String> {
    let mut turn = core.replica.turn(&core.log);
    let stopped = turn.shut_down();
    core.handle_updates(&mut turn)?;
    Ok(stopped)
}

fn failed_to_spawn(error: io::Error) -> StartError {
    StartError::Failed(format!("starting a thread: {error}"))
}

/// Assembles a node from its components.
fn assemble(
    world: World,
    config: EnsembleConfig,
    peers: Option<Peers>,
    vote: Option<VoteState>,
    diverged: Option<Diverged>,
    log: ZnodeLog,
    restored: Restored,
) -> Result<Core, StartError> {
    let mut drawn = [0; 8];
    drawn.copy_from_slice(&world.random.bytes16()[..8]);
    let own = Owner { node: config.node_id, incarnation: i64::from_be_bytes(drawn) & i64::MAX };
    let rules = Rules {
        tick_ms: config.tick_ms,
        lease_ms: tasks::lease_ms(&config),
        options: config.tree.clone(),
        uses_local_sessions: config.local_sessions && peers.is_some(),
    };
    let failed = |source: io::Error| StartError::Log { dir: config.dir.display().to_string(), source };
    let in_log = log.voter_sets().map_err(failed)?;
    let local = ReplicaId::new(config.node_id, config.directory_id);
    let claims_vote = log.has_vote_claim(local).map_err(failed)?;
    let caught_up_at = caught_up::load(&*world.disk, log.dir(), local);
    let voters = restored.voters.clone().into_iter().chain(in_log).collect();
    // A node that may have lost all its data is treated like one that has lost part of it.
    let damaged = log.is_damaged() || diverged.is_some() || (log.end() == 0 && !config.begins_empty);
    let shared_end = diverged.filter(|_| !log.is_damaged()).map(|it| it.shared_end());
    let transplanted = config.is_transplanted;
    let remembered = Start { vote, voters, damaged, shared_end, transplanted, claims_vote, caught_up_at };
    let wakes = Arc::new(Wakeups::new(config.shortcuts, restored.end.offset));
    let measures = Arc::new(Metrics::new(peers.is_some(), world.clock.monotonic_ms()));
    measures.logs_set_aside.add(u64::from(log.was_set_aside));
    let quorum = quorum_config(&config, own.incarnation as u64);
    let place = OrderContext {
        own,
        is_standalone: peers.is_none(),
        options: config.tree.clone(),
        kept_ms: quorum.fetch_timeout_ms / 2,
    };
    let order = Order::new(world.clock.clone(), place, wakes.clone(), measures.clone());
    let state = State::new(world.clock.clone(), rules, restored);
    let replica = Replica::start(world.clone(), &config, quorum, peers, &log, remembered, measures)?;
    Ok(Core::new(world, config, log, state, order, replica, wakes))
}

/// The configured voters. Without any, this node is standalone.
fn configured(config: &EnsembleConfig) -> VoterSet {
    let cluster = &config.cluster;
    if cluster.voters.is_empty() && cluster.bootstrap.is_empty() {
        return VoterSet::new([Voter {
            replica: ReplicaId::new(config.node_id, config.directory_id),
            endpoints: cluster.advertised.as_ref().map(endpoints).unwrap_or_default(),
        }]);
    }
    VoterSet::new(cluster.voters.iter().map(|voter| Voter {
        replica: ReplicaId::of_unknown_directory(voter.id),
        endpoints: endpoints(&voter.address),
    }))
}

fn endpoints(address: &net::Address) -> Vec<Endpoint> {
    vec![Endpoint { listener: LISTENER.to_owned(), host: address.host.clone(), port: address.port }]
}

/// The quorum's settings. The fetch timeout is at most half the minimum session timeout, so that a partitioned leader steps down
/// before its successor can expire a session.
fn quorum_config(config: &EnsembleConfig, jitter: u64) -> Config {
    let cluster = &config.cluster;
    let local = ReplicaId::new(config.node_id, config.directory_id);
    let session_half = (config.session_timeout_min_ms / 2).max(1) as u64;
    let fetch_timeout_ms = cluster.fetch_timeout_ms.min(session_half).max(FETCH_TIMEOUT_MIN_MS);
    let defaults = Config::new(local, configured(config));
    Config {
        local_endpoints: cluster.advertised.as_ref().map(endpoints).unwrap_or_default(),
        bootstrap_servers: u32::try_from(cluster.bootstrap.len()).unwrap_or(u32::MAX),
        election_timeout_ms: cluster.election_timeout_ms,
        election_backoff_max_ms: cluster.election_backoff_max_ms,
        fetch_timeout_ms,
        request_timeout_ms: cluster.request_timeout_ms,
        retry_backoff_ms: cluster.retry_backoff_ms,
        fetch_max_bytes: cluster.fetch_max_bytes,
        fetch_snapshot_max_bytes: cluster.fetch_snapshot_max_bytes,
        fetch_max_wait_ms: defaults.fetch_max_wait_ms.min(fetch_timeout_ms / 4),
        auto_join: cluster.auto_join,
        follows_files: cluster.follows_files,
        by_request: cluster.by_request,
        reclaims_vote: cluster.reclaims_vote,
        allows_majority_bootstrap: cluster.allows_majority_bootstrap,
        conversion: config.conversion,
        jitter,
        ..defaults
    }
}
