//! The observations from which a diagnosis is made. A part that could not be collected is absent.
use crate::{Durability, Partitions};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Everything that an observer of a cluster has collected.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// One node's view of the members.
    pub survey: Option<Survey>,
    /// The brokers and partitions according to that node.
    pub metadata: Option<Metadata>,
    /// What nodes report about themselves, by node ID.
    pub reports: BTreeMap<i32, NodeReport>,
    /// The ZooKeeper servers that were queried.
    pub servers: Vec<Server>,
    /// Why other facts could not be collected.
    pub errors: Vec<String>,
}

/// One node's view of the members. Nodes send it to clients as JSON, so new fields need defaults.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Survey {
    /// The node that made it.
    pub node: i32,
    /// Whether that node serves clients.
    pub readiness: Readiness,
    /// The quorum leader, if the node has found one.
    pub leader: Option<i32>,
    /// The members, ordered by ID. It is empty if they were not probed.
    pub members: Vec<Member>,
    /// The partitions under their minimum ISR, which a client cannot derive from Metadata.
    pub under_min_isr: usize,
    /// The problems of that node, if its broker has not started and cannot report them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<NodeProblem>,
    /// Whether no leader has been elected yet, and the first election must be unanimous.
    pub needs_all_voters: bool,
    /// Whether the voters have addresses on more than one host.
    pub has_several_hosts: bool,
    /// The topics that one failure can destroy, as far as the client may see them.
    pub durability: Durability,
    /// How a cluster link restricts this cluster.
    pub link: LinkMode,
}

/// What an operator has set for a cluster link. Without a link, all fields are false.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LinkMode {
    /// Writes to linked topics are rejected.
    pub is_read_only: bool,
    pub is_paused: bool,
}

impl Survey {
    /// Whether there is a leader that can commit. A leader needs a moment to notice that its followers have stopped.
    pub fn has_quorum(&self) -> bool {
        let voters = self.voters().count();
        let failed = self.voters().filter(|it| match it.state {
            Some(NodeState::Down) => true,
            // The leader may reach a voter that this node does not.
            Some(NodeState::Unresponsive) => self.leader == Some(self.node),
            _ => false,
        });
        self.leader.is_some() && (voters == 0 || failed.count() * 2 < voters)
    }

    /// Whether the node that made the survey has current metadata.
    pub fn is_current(&self) -> bool {
        self.has_quorum() && self.readiness.reasons().is_empty()
    }

    /// The member with this ID.
    pub fn member(&self, id: i32) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// The members that vote.
    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.is_voter)
    }
}

/// What a node lacks to serve clients.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Readiness {
    /// It is not in contact with a quorum leader.
    pub lacks_leader: bool,
    /// It has a ZooKeeper listener that does not serve.
    pub lacks_zookeeper: bool,
    /// It has a broker that has not started.
    pub lacks_broker: bool,
}

impl Readiness {
    /// Why the node is not ready, the cause first. It is empty if the node is ready.
    pub fn reasons(self) -> Vec<&'static str> {
        let all = [
            (
                self.lacks_leader,
                "no leader: this node has no quorum; `zoolog status` names the missing voters",
            ),
            (self.lacks_zookeeper, "ZooKeeper clients are not served yet"),
            (self.lacks_broker, "Kafka clients are not served yet"),
        ];
        all.into_iter().filter_map(|(applies, reason)| applies.then_some(reason)).collect()
    }
}

/// A node of the cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Member {
    /// Its node ID.
    pub id: i32,
    /// Whether its running process has a vote.
    pub is_voter: bool,
    /// Whether it is configured as a voter, or its previous disk still has a vote.
    pub should_vote: bool,
    /// Whether it recently had the leader's whole log; `None` if the leader did not respond.
    pub is_caught_up: Option<bool>,
    /// Whether it is a broker that is not registered.
    pub is_fenced: bool,
    /// The result of probing it, if there is one.
    pub state: Option<NodeState>,
    /// `active`, `maintenance`, `draining` or `drained`; `None` if it is not a broker, or the state is unknown.
    pub desired_state: Option<String>,
    /// The `host:port` that its broker advertises, by listener name.
    pub advertised: BTreeMap<String, String>,
    /// Whether it advertises addresses, and all of them are loopback addresses.
    pub is_loopback_only: bool,
}

/// Whether a node works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    /// It responds.
    Up,
    /// It follows the quorum leader, but its broker is not registered.
    Fenced,
    /// It responds, but does not fetch from the quorum leader.
    Disconnected,
    /// Requests to it time out.
    Unresponsive,
    /// Its host refuses connections.
    Down,
}

/// The Kafka side of a cluster.
#[derive(Clone, Debug, Default)]
pub struct Metadata {
    /// The brokers that are listed to clients.
    pub brokers: Vec<i32>,
    /// Their `host:port` for this client. It is empty if the observer does not connect to advertised addresses.
    pub addresses: BTreeMap<i32, String>,
    /// Whether one of them is the controller.
    pub has_controller: bool,
    /// The unhealthy partitions.
    pub partitions: Partitions,
}

/// What a node reports about itself.
#[derive(Clone, Debug, Default)]
pub struct NodeReport {
    /// Why there was no response.
    pub error: Option<String>,
    /// The server that responded in its place at its advertised address. The report is then otherwise empty.
    pub responder: Option<Responder>,
    /// Its data directories.
    pub disks: Vec<Disk>,
    /// Its problems, grouped by kind.
    pub problems: Vec<NodeProblem>,
    /// The topic of each partition whose uploads are stalled, grouped by topic.
    pub stalled_uploads: Vec<String>,
    /// Whether it writes backups.
    pub has_backups: bool,
    /// The age of its last backup, if it has had one since its start.
    pub backup_age_ms: Option<u64>,
}

/// A server that was reached at the address of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Responder {
    /// A node of the same cluster.
    Node(i32),
    OtherCluster,
}

/// The file system of a data directory.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    /// The directory.
    pub path: String,
    /// Its capacity.
    pub size_bytes: u64,
    /// Its usable space.
    pub free_bytes: u64,
    /// The part of that space that producers cannot use.
    pub reserved_bytes: u64,
    /// Whether producers are rejected.
    pub is_full: bool,
}

impl Disk {
    /// Whether less than a tenth is left for producers.
    pub fn is_low(&self) -> bool {
        self.free_bytes.saturating_sub(self.reserved_bytes) < self.size_bytes / 10
    }

    /// The share in use, rounded down.
    pub fn used_percent(&self) -> u64 {
        self.size_bytes.saturating_sub(self.free_bytes).saturating_mul(100) / self.size_bytes.max(1)
    }
}

/// A condition that a node has detected itself.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct NodeProblem {
    /// Its stable name.
    pub kind: String,
    /// What is affected; `None` if the client may see only the kind.
    pub subject: Option<String>,
    /// The cause and the next step; `None` if the client may see only the kind.
    pub message: Option<String>,
}

/// A ZooKeeper server.
#[derive(Clone, Debug)]
pub struct Server {
    /// Its client address.
    pub address: String,
    /// What its four-letter commands show.
    pub state: ServerState,
}

/// What a ZooKeeper server's four-letter commands show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerState {
    /// It serves clients.
    Serving,
    /// It is the leader, and reports its followers.
    Leading {
        /// The size of the ensemble.
        voters: u64,
        /// The voters that are in sync, including the leader.
        in_sync: u64,
    },
    /// It runs, but has no leader.
    NoLeader,
    /// It has no leader, and serves reads.
    ReadOnly,
    /// It did not send a valid response, for this reason.
    Failed(String),
}
