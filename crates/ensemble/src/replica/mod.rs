//! This node's part in the quorum: events go in, news come out.
//!
//! [`Replica`] owns the consensus core (crate `quorum`) and what it needs: the vote file, the ways to other nodes, the snapshot that is being
//! fetched. A [`QuorumDriver`] holds it while it takes an event. It carries out what the core asks for, in that order, and stops at each piece of
//! [`QuorumUpdate`] that concerns the rest of the node; the caller sees to that and goes on. So this module knows no sequencer, no tree that runs, and
//! no thread.
//!
//! Find your room: `driver` is the step, `links` where nodes are and what came of a call, `serving` the answers to other nodes, `wire` their
//! translation to Kafka's messages, `comparison` whether two logs have forked, `install` a snapshot of another node, `catch_up_throttle` how fast this node catches up, `learners` how others do.
//!
//! The lock of the quorum comes before all others of the ensemble, and spans a step and all its actions.
mod catch_up_throttle;
mod comparison;
mod confirmed;
mod driver;
mod install;
mod learners;
mod links;
mod serving;
mod vote_file;
mod wire;

pub(crate) use comparison::Correction;
pub(crate) use driver::{QuorumDriver, QuorumUpdate};
pub(crate) use install::judge;
pub(crate) use links::Call;
pub use links::{OtherVoter, Presence};
pub(crate) use serving::QuorumRequest;
pub(crate) use wire::{LISTENER, Refuser};

use crate::config::{ClusterConfig, EnsembleConfig};
use crate::log::{SnapshotReceiver, ZnodeLog};
use crate::metrics::Metrics;
use base::{Disk, Mutex, RwLock, World};
use catch_up_throttle::CatchUpThrottle;
use confirmed::Confirmed;
use learners::Learners;
use links::Links;
use net::Peers;
use quorum::message::Response;
use quorum::{Action, Config, ConfigError, Millis, Peer, Quorum, ReplicaId, RoleName, Start, VoteState};
use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tokio::sync::{oneshot, watch};

/// One node's part in the quorum.
pub(crate) struct Replica {
    world: World,
    cluster: ClusterConfig,
    /// How many entries the others must be ahead for this node to make way for them.
    far_behind: u64,
    /// Whether the node has replaced a server in a rolling migration.
    is_converted: bool,
    local: ReplicaId,
    /// The way to other nodes; `None` on a node that is alone.
    peers: Option<Peers>,
    /// The id of the cluster, once it is known.
    cluster_id: RwLock<Option<String>>,
    /// How fast this node catches up. Its lock may be taken under any other, and no other under it.
    pace: Mutex<CatchUpThrottle>,
    measures: Arc<Metrics>,
    /// The earliest deadline that the quorum has set since its last tick, in monotonic milliseconds.
    timer: watch::Sender<u64>,
    /// Until when the problem of a second ensemble lasts, in monotonic milliseconds.
    second_ensemble_until_ms: AtomicU64,
    consensus: Mutex<Consensus>,
}

/// The core, and what its actions need from one step to the next.
struct Consensus {
    quorum: Quorum,
    vote_path: PathBuf,
    /// What the start of the core asked for, until the first turn.
    begun: Vec<Action>,
    /// The epoch that this node leads, if it does.
    leading: Option<i32>,
    /// The other nodes: where they are.
    links: Links,
    /// Who waits for the answers to requests of other nodes, by the core's number.
    replies: HashMap<u64, Waiting>,
    /// What the voters have heard of this leader.
    confirmed: Confirmed,
    /// Who has caught up with this leader.
    learners: Learners,
    /// The leader, with its epoch, that has accepted this node's log as a prefix of its own.
    compared_with: Option<(Peer, i32)>,
    next_correlation: u64,
    /// The snapshot that is being fetched.
    receiver: Option<SnapshotReceiver>,
    /// Told when the core needs this node no more after `Event::Shutdown`.
    shutdown: Option<oneshot::Sender<()>>,
}

/// Somebody who waits for an answer of the core.
struct Waiting {
    answer: oneshot::Sender<Response>,
    /// The replica that fetches, if that is what was asked for.
    fetcher: Option<ReplicaId>,
}

/// What this node is in the quorum.
pub(crate) struct QuorumStatus {
    pub(crate) epoch: i32,
    pub(crate) role: RoleName,
    pub(crate) leader: Option<i32>,
    pub(crate) voters: usize,
}

impl Replica {
    /// The vote that this node gave last, from the folder of the log; `None` at its very first start.
    pub(crate) fn recall_vote(disk: &dyn Disk, dir: &Path) -> io::Result<Option<VoteState>> {
        vote_file::load(disk, &dir.join(vote_file::NAME))
    }

    /// Makes a vote durable without a running core.
    pub(crate) fn note_vote(disk: &dyn Disk, dir: &Path, vote: &VoteState) -> io::Result<()> {
        vote_file::store(disk, &dir.join(vote_file::NAME), vote)
    }

    /// Starts the core. What it asks for at once is carried out by the first turn.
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
            links: Links::default(),
            replies: HashMap::new(),
            confirmed: Confirmed::default(),
            learners: Learners::default(),
            compared_with: None,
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
            consensus: Mutex::new(consensus),
        })
    }

    /// Takes the quorum for a step, or several.
    pub(crate) fn turn<'a>(&'a self, log: &'a ZnodeLog) -> QuorumDriver<'a> {
        QuorumDriver::new(self, self.consensus.lock(), log)
    }

    /// This node as the quorum knows it.
    pub(crate) fn own(&self) -> ReplicaId {
        self.local
    }

    /// Whether there are no other nodes.
    pub(crate) fn is_alone(&self) -> bool {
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
    pub(crate) fn needs_everybody(&self) -> bool {
        self.consensus.lock().quorum.needs_everybody()
    }

    /// When this node was last in touch with a leader that leads, itself included, in monotonic milliseconds; `None` if it never was.
    pub(crate) fn last_contact(&self, now_ms: u64) -> Option<u64> {
        self.consensus.lock().quorum.last_contact(Millis(now_ms)).map(|moment| moment.0)
    }

    /// Whether this node leads that epoch.
    pub(crate) fn leads(&self, epoch: i32) -> bool {
        self.consensus.lock().leading == Some(epoch)
    }

    /// When the quorum's timer is due.
    pub(crate) fn timer(&self) -> watch::Receiver<u64> {
        self.timer.subscribe()
    }

    /// Has whoever waits for the timer look up, because the node stops.
    pub(crate) fn stir(&self) {
        self.timer.send_modify(|_| {});
    }

    /// The timer has gone off; the quorum sets it anew.
    pub(crate) fn reset_timer(&self) {
        self.timer.send_if_modified(|at| std::mem::replace(at, Millis::NEVER.0) != Millis::NEVER.0);
    }

    /// Says which cluster this is, once that is known.
    pub(crate) fn belongs_to(&self, cluster_id: &str) {
        *self.cluster_id.write() = Some(cluster_id.to_owned());
    }

    /// The id of the cluster, once it is known.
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
