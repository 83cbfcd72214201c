//! This node's replica in the quorum: takes events and produces updates.
//!
//! [`Replica`] owns the consensus core (crate `quorum`) and its resources: the vote file, the connections to other nodes, and the
//! snapshot that is being fetched. A [`QuorumDriver`] locks it while it handles an event. The driver executes the core's actions
//! in order, and pauses at each [`QuorumUpdate`], which the caller handles before it continues. So this module does not depend on
//! the sequencer, the live tree, or any thread.
//!
//! `driver` runs a step. `routes` tracks addresses and outgoing requests. `serving` responds to other nodes, and `wire` translates
//! to and from Kafka messages. `comparison` detects forked logs, and `install` installs another node's snapshot.
//! `catch_up_throttle` limits how fast this node catches up, and `learners` counts how other nodes do. `pipelining` sizes the
//! fetch window.
//!
//! The quorum lock is taken before all other locks of the ensemble, and is held for a step and all its actions.
mod catch_up_throttle;
mod comparison;
mod confirmed;
mod driver;
mod install;
mod latencies;
mod learners;
mod pipelining;
mod routes;
mod serving;
mod vote_file;
mod wire;

pub(crate) use comparison::Correction;
pub(crate) use driver::{QuorumDriver, QuorumUpdate};
pub(crate) use install::verify_snapshot;
pub(crate) use routes::Call;
pub use routes::{OtherVoter, Reachability};
pub(crate) use serving::QuorumRequest;
pub(crate) use wire::{ErrorResponder, LISTENER, request_level, response_level};

use crate::config::{ClusterConfig, EnsembleConfig};
use crate::log::{SnapshotReceiver, ZnodeLog};
use crate::metrics::Metrics;
use base::{Disk, Mutex, RwLock, World};
use catch_up_throttle::CatchUpThrottle;
use confirmed::Confirmed;
use latencies::Latencies;
use learners::Learners;
use net::Peers;
use quorum::message::Response;
use quorum::{Action, Config, ConfigError, Millis, Peer, Quorum, ReplicaId, RoleName, Start, VoteState};
use routes::Routes;
use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tokio::sync::{oneshot, watch};

/// One node's replica in the quorum.
pub(crate) struct Replica {
    world: World,
    cluster: ClusterConfig,
    /// The lag, in entries, from which this node throttles its catch-up.
    far_behind: u64,
    /// Whether the node has replaced a server in a rolling migration.
    is_converted: bool,
    local: ReplicaId,
    /// The client for other nodes; `None` on a standalone node.
    peers: Option<Peers>,
    /// The cluster ID, once it is known.
    cluster_id: RwLock<Option<String>>,
    /// The catch-up throttle. This is a leaf lock: it may be taken under any other, and no other under it.
    pace: Mutex<CatchUpThrottle>,
    measures: Arc<Metrics>,
    /// The earliest deadline that the quorum has set since its last tick, in monotonic milliseconds.
    timer: watch::Sender<u64>,
    /// Until when the problem of a second ensemble lasts, in monotonic milliseconds.
    second_ensemble_until_ms: AtomicU64,
    /// The level that this node reports in its requests.
    supported_level: crate::ClusterLevel,
    consensus: Mutex<Consensus>,
}

/// The consensus core, and the state that its actions keep between steps.
struct Consensus {
    quorum: Quorum,
    vote_path: PathBuf,
    /// The core's startup actions, until the first driver executes them.
    begun: Vec<Action>,
    /// The epoch that this node leads, if it does.
    leading: Option<i32>,
    /// The addresses of the other nodes.
    routes: Routes,
    /// The pending requests from other nodes, by the core's request number.
    replies: HashMap<u64, Waiting>,
    /// The responses that the voters have confirmed to this leader.
    confirmed: Confirmed,
    /// The nodes that have caught up with this leader.
    learners: Learners,
    latencies: Latencies,
    /// The leader, with its epoch, that has accepted this node's log as a prefix of its own.
    compared_with: Option<(Peer, i32)>,
    pipelining: pipelining::Pipelining,
    next_correlation: u64,
    /// The snapshot that is being fetched.
    receiver: Option<SnapshotReceiver>,
    /// Completed when the core has finished handling `Event::Shutdown`.
    shutdown: Option<oneshot::Sender<()>>,
}

/// A request that awaits the core's response.
struct Waiting {
    reply: oneshot::Sender<Response>,
    /// The fetching replica, if the request is a plain fetch.
    fetcher: Option<ReplicaId>,
}

/// This node's status in the quorum.
pub(crate) struct QuorumStatus {
    pub(crate) epoch: i32,
    pub(crate) role: RoleName,
    pub(crate) leader: Option<i32>,
    pub(crate) voters: usize,
}

impl Replica {
    /// Reads this node's last vote from the log directory. Returns `None` on the first start.
    pub(crate) fn load_vote(disk: &dyn Disk, dir: &Path) -> io::Result<Option<VoteState>> {
        vote_file::load(disk, &dir.join(vote_file::NAME))
    }

    /// Makes a vote durable without a running core.
    pub(crate) fn note_vote(disk: &dyn Disk, dir: &Path, vote: &VoteState) -> io::Result<()> {
        vote_file::store(disk, &dir.join(vote_file::NAME), vote)
    }

    /// Starts the core. The first driver executes its startup actions.
    pub(crate) fn start(
        world: World,
        config: &EnsembleConfig,
        quorum: Config,
        peers: Option<Peers>,
        log: &ZnodeLog,
        start: Start,
        measures: Arc<Metrics>,
    ) -> Result<Replica, ConfigError> {
        let now = Millis(world.clock.monotonic_ms());
        let local = quorum.local;
        let (quorum, begun) = Quorum::start(quorum, start, log, now)?;
        let consensus = Consensus {
            quorum,
            vote_path: log.dir().join(vote_file::NAME),
            begun,
            leading: None,
            routes: Routes::default(),
            replies: HashMap::new(),
            confirmed: Confirmed::default(),
            learners: Learners::default(),
            latencies: Latencies::new(world.clock.clone(), measures.clone()),
            compared_with: None,
            pipelining: Default::default(),
            next_correlation: 0,
            receiver: None,
            shutdown: None,
        };
        Ok(Replica {
            world,
            cluster_id: RwLock::new(config.cluster.cluster_id.clone()),
            cluster: config.cluster.clone(),
            far_behind: config.far_behind,
            is_converted: config.conversion.is_some(),
            local,
            peers,
            pace: Mutex::new(CatchUpThrottle::default()),
            measures,
            timer: watch::Sender::new(Millis::NEVER.0),
            second_ensemble_until_ms: AtomicU64::new(0),
            supported_level: config.supported_level,
            consensus: Mutex::new(consensus),
        })
    }

    /// Locks the quorum for one or more steps.
    pub(crate) fn turn<'a>(&'a self, log: &'a ZnodeLog) -> QuorumDriver<'a> {
        QuorumDriver::new(self, self.consensus.lock(), log)
    }

    /// This node's replica ID.
    pub(crate) fn own(&self) -> ReplicaId {
        self.local
    }

    /// Whether the node is standalone.
    pub(crate) fn is_standalone(&self) -> bool {
        self.peers.is_none()
    }

    pub(crate) fn standing(&self) -> QuorumStatus {
        let consensus = self.consensus.lock();
        let quorum = &consensus.quorum;
        QuorumStatus {
            epoch: quorum.epoch(),
            role: quorum.role(),
            leader: quorum.leader(),
            voters: quorum.voters().len(),
        }
    }

    pub(crate) fn voter_ids(&self) -> Vec<i32> {
        self.consensus.lock().quorum.voters().iter().map(|voter| voter.replica.id).collect()
    }

    /// Whether all voters must agree on a leader.
    pub(crate) fn needs_all_voters(&self) -> bool {
        self.consensus.lock().quorum.needs_all_voters()
    }

    /// When this node was last in contact with an active leader, including itself, in monotonic milliseconds; `None` if it never
    /// was.
    pub(crate) fn last_contact(&self, now_ms: u64) -> Option<u64> {
        self.consensus.lock().quorum.last_contact(Millis(now_ms)).map(|moment| moment.0)
    }

    /// Whether this node is the leader of that epoch.
    pub(crate) fn leads(&self, epoch: i32) -> bool {
        self.consensus.lock().leading == Some(epoch)
    }

    /// When the quorum's timer is due.
    pub(crate) fn timer(&self) -> watch::Receiver<u64> {
        self.timer.subscribe()
    }

    /// Wakes the timer task because the node is stopping.
    pub(crate) fn wake_all(&self) {
        self.timer.send_modify(|_| {});
    }

    /// Clears the timer after it has fired. The quorum sets it again.
    pub(crate) fn reset_timer(&self) {
        self.timer.send_if_modified(|at| std::mem::replace(at, Millis::NEVER.0) != Millis::NEVER.0);
    }

    /// Sets the cluster ID, once it is known.
    pub(crate) fn belongs_to(&self, cluster_id: &str) {
        *self.cluster_id.write() = Some(cluster_id.to_owned());
    }

    /// The cluster ID, once it is known.
    pub(crate) fn cluster_id(&self) -> Option<String> {
        self.cluster_id.read().clone()
    }

    /// Whether a request's sender may belong to this cluster.
    pub(crate) fn is_of_this_cluster(&self, named: Option<&str>) -> bool {
        match (named, self.cluster_id.read().as_deref()) {
            (Some(named), Some(own)) => named == own,
            _ => true,
        }
    }
}
