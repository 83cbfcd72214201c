//! Why keys do nothing here, and what to use instead. Each text follows "KEY has no effect: ".

/// Keys of compiled plug-ins.
pub(super) const NO_JAVA: &str = "Java classes cannot be loaded into this server; remove the key";
/// Keys that forbid things by a plug-in.
pub(super) const NO_JAVA_RULES: &str =
    "Java classes cannot be loaded into this server, so the rules in them would not be kept; remove the key";
/// Thread pools.
pub(super) const ONE_POOL: &str = "one pool of threads does all work, as many as the process may use processors; limit those from outside (taskset, CPUQuota=)";
/// Memory and pace of loading and writing coordinators' state.
pub(super) const COORDINATORS_PACE: &str =
    "coordinators write as soon as they can and read in pieces of a fixed size";
/// Tiered storage.
pub(super) const NO_TIERS: &str =
    "there is no tiered storage; retention.ms and retention.bytes limit what lies on the disks";
/// Throttles of replication.
pub(super) const FIXED_WINDOW: &str = "the throttle of replication looks back on a fixed time";
/// Moves between folders.
pub(super) const ONE_MOVE: &str = "replicas move between the folders of a node one after another";
/// Metrics.
pub(super) const NO_METRICS: &str = "there are no metrics in this form; /metrics on admin.serverPort and the four-letter word mntr show numbers";
/// Renewed certificates.
pub(super) const ANY_RENEWAL: &str = "a renewed certificate may have any names";
/// Parts of Java's TLS.
pub(super) const TLS_INSIDE: &str = "TLS is part of this server";
/// Netty's ways to survive many handshakes.
pub(super) const HANDSHAKES: &str =
    "maxCnxns and maxClientCnxns limit handshakes, too, and each has ten seconds";
/// What a server needs to log in somewhere by Kerberos or OAuth.
pub(super) const OWN_LOGIN: &str = "a node checks tickets and tokens and gets none itself; nodes know each other by a password or by certificates";
/// Certificates that are no longer good.
pub(super) const NO_REVOCATION: &str =
    "nobody is asked whether a certificate was revoked; ACLs and logins say what its holder may do";
/// Waiting lists.
pub(super) const NO_PURGATORY: &str = "a request leaves its waiting list as soon as it is answered";
/// Snapshots of the metadata.
pub(super) const SNAPSHOTS: &str = "snapshots of __znodes are taken by snapCount and snapSizeLimitInKb";
/// What is kept of the metadata.
pub(super) const SNAPSHOTS_KEPT: &str =
    "__znodes goes back to the oldest snapshot kept, and autopurge.snapRetainCount says how many are";
/// Times of calls between nodes.
pub(super) const CALLS: &str = "calls between nodes have limits of their own: replica.socket.timeout.ms, controller.quorum.request.timeout.ms";
/// Settings for Kafka's developers.
pub(super) const FOR_DEVELOPERS: &str = "it is for Kafka's own developers";
/// ZooKeeper-mode Kafka's way to store passwords.
pub(super) const NO_STORED_PASSWORDS: &str = "no passwords are stored in znodes";
/// The connection to a ZooKeeper elsewhere.
pub(super) const TREE_INSIDE: &str = "the tree is inside this process, so there is no connection to it";
/// What ZooKeeper's throttle does with requests that nobody waits for.
pub(super) const REQUEST_THROTTLE: &str =
    "requests of a connection that has gone are dropped, others are not";
/// ZooKeeper's own protocol between servers.
pub(super) const ELECTIONS: &str = "servers talk to each other in the Kafka protocol; its times are controller.quorum.election.timeout.ms and \
     controller.quorum.fetch.timeout.ms";
/// ZooKeeper's hierarchical quorums.
pub(super) const ONE_VOTE_EACH: &str =
    "every voter has one vote; make a server an observer to take its vote away";
/// ZooKeeper's transaction log.
pub(super) const OWN_LOG: &str =
    "the log of the tree is the topic __znodes, which takes care of this by itself";
/// Buffers and caches of a Java server.
pub(super) const NO_CACHES: &str = "the server has no such buffers, caches or queues";
/// Topic keys that Kafka 4 dropped.
pub(super) const UNKNOWN_TO_TOPICS: &str = "Kafka 4.0 dropped the key; as there, no topic is created with it";
