//! Why keys do nothing here, and what to use instead. Each text follows "KEY has no effect: ".

/// Keys of compiled plug-ins.
pub(super) const NO_JAVA: &str = "Java classes cannot be loaded into this server; remove the key";
/// Keys that forbid things by a plug-in.
pub(super) const NO_JAVA_RULES: &str =
    "Java classes cannot be loaded into this server, so their rules would not be enforced; remove the key";
/// Thread pools.
pub(super) const ONE_POOL: &str =
    "thread pools are sized by the number of available CPUs; limit those externally (taskset, CPUQuota=)";
/// Memory and pace of loading and writing coordinators' state.
pub(super) const COORDINATORS_PACE: &str = "coordinators write without delay and read in fixed-size chunks";
/// Thread pools, quota windows and plug-ins of tiered storage.
pub(super) const BUILT_IN_TIERING: &str =
    "tiered storage is built in and has fixed concurrency; see remote.log.storage.url";
/// Throttles of replication.
pub(super) const FIXED_WINDOW: &str = "replication throttling uses a fixed window";
/// Moves between log directories.
pub(super) const ONE_MOVE: &str = "replicas move between log directories one at a time";
pub(super) const NO_METRICS: &str =
    "this metrics system is not supported; use /metrics on admin.serverPort or the four-letter command mntr";
/// Renewed certificates.
pub(super) const ANY_RENEWAL: &str =
    "a renewed certificate may always change its subject and alternative names";
/// Parts of Java's TLS.
pub(super) const TLS_INSIDE: &str = "the TLS implementation is built in";
/// Netty's options for limiting TLS handshakes.
pub(super) const HANDSHAKES: &str =
    "maxCnxns and maxClientCnxns also limit handshakes, which time out after ten seconds";
/// Keys with which a server obtains its own Kerberos tickets or OAuth tokens.
pub(super) const OWN_LOGIN: &str = "a node validates tickets and tokens but never obtains them; nodes authenticate with a password or certificates";
/// Certificate revocation.
pub(super) const NO_REVOCATION: &str = "certificate revocation is not supported; deny revoked certificates with ACLs or replace the CA, and remove this key";
/// Purgatories.
pub(super) const NO_PURGATORY: &str = "a delayed request is removed as soon as it completes";
/// Snapshots of the metadata.
pub(super) const SNAPSHOTS: &str = "snapshots of __znodes are triggered by snapCount and snapSizeLimitInKb";
/// Timeouts of requests between nodes.
pub(super) const CALLS: &str =
    "inter-node requests use replica.socket.timeout.ms and controller.quorum.request.timeout.ms";
/// Settings for Kafka's developers.
pub(super) const FOR_DEVELOPERS: &str = "it is internal to Apache Kafka";
/// ZooKeeper-mode Kafka's way to store passwords.
pub(super) const NO_STORED_PASSWORDS: &str = "passwords in znodes are not encrypted with an encoder secret";
/// The connection to a ZooKeeper elsewhere.
pub(super) const TREE_INSIDE: &str = "the tree is inside this process, so there is no connection to it";
/// ZooKeeper's throttling of stale requests.
pub(super) const REQUEST_THROTTLE: &str = "only the requests of closed connections are dropped";
/// ZooKeeper's own protocol between servers.
pub(super) const ELECTIONS: &str = "servers communicate over the Kafka protocol; use controller.quorum.election.timeout.ms and \
     controller.quorum.fetch.timeout.ms";
/// ZooKeeper's hierarchical quorums.
pub(super) const ONE_VOTE_EACH: &str = "every voter has one vote; use an observer for a non-voting server";
/// ZooKeeper's transaction log.
pub(super) const OWN_LOG: &str =
    "the transaction log is the topic __znodes, which manages this automatically";
/// Buffers and caches of a Java server.
pub(super) const NO_CACHES: &str = "the server has no such buffers, caches or queues";
/// Topic keys that Kafka 4 dropped.
pub(super) const UNKNOWN_TO_TOPICS: &str = "Kafka 4.0 removed the key; as in Kafka, new topics cannot use it";
