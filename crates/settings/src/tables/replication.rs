//! Broker keys of replication and of leaders.
//!
//! Names, types, defaults and ranges are those of Kafka 4.3; the sentences are our own.
use super::server_rows;

server_rows! { REPLICATION, Kafka, Always, Acts;
    "auto.leader.rebalance.enable", Boolean, Some("true"), Any, ReadOnly,
        "Whether leadership returns to each partition's preferred replica automatically.";
    "default.replication.factor", Int, Some("3"), Any, ReadOnly,
        "The default replication factor for new topics, including automatically created ones. Unless the \
         key is set, a smaller cluster uses its number of brokers, and adds replicas as it grows.";
    "follower.fetch.last.tiered.offset.enable", Boolean, Some("false"), Any, ClusterWide,
        "Whether a new follower of a tiered topic starts after the last uploaded offset instead of the \
         leader's first local one.";
    "leader.imbalance.check.interval.seconds", Long, Some("300"), AtLeast(1), ReadOnly,
        "How often preferred leadership is checked, in seconds.";
    "num.replica.alter.log.dirs.threads", Int, None, Any, ReadOnly,
        "The number of threads that move replicas between log directories. Defaults to one per directory.",
        Nothing(ONE_MOVE);
    "num.replica.fetchers", Int, Some("1"), AtLeast(1), ClusterWide,
        "How many connections a broker uses to fetch from each other broker. More of them replicate \
         faster and cost more memory and CPU.";
    "replica.fetch.backoff.ms", Int, Some("1000"), AtLeast(0), ReadOnly,
        "How long a follower waits after a failed fetch, in milliseconds.";
    "replica.fetch.max.bytes", Int, Some("1048576"), AtLeast(0), ReadOnly,
        "How many bytes of each partition a follower tries to fetch at once; a first batch that is larger \
         is still sent.";
    "replica.fetch.min.bytes", Int, Some("1"), Any, ReadOnly,
        "The minimum size of a response to a follower's fetch, in bytes.";
    "replica.fetch.response.max.bytes", Int, Some("10485760"), AtLeast(0), ReadOnly,
        "The maximum size of a response to a follower's fetch, in bytes. A first batch that exceeds it \
         is still returned.";
    "replica.fetch.wait.max.ms", Int, Some("500"), Any, ReadOnly,
        "How long a follower's fetch waits for replica.fetch.min.bytes, in milliseconds. Keep it below \
         replica.lag.time.max.ms.";
    "replica.high.watermark.checkpoint.interval.ms", Long, Some("5000"), Any, ReadOnly,
        "How often high watermarks are written to disk, in milliseconds.";
    "replica.lag.time.max.ms", Long, Some("30000"), Any, ReadOnly,
        "How long a follower may lag behind the leader's log end offset before it is removed from the \
         ISR, in milliseconds.";
    "replica.selector.class", String, None, Any, ReadOnly,
        "The class that picks the replica that a consumer reads from. Unset means the leader.",
        Only(
            &[
                "org.apache.kafka.common.replica.LeaderSelector",
                "org.apache.kafka.common.replica.RackAwareReplicaSelector",
            ],
            NO_JAVA
        );
    "replica.socket.receive.buffer.bytes", Int, Some("65536"), Any, ReadOnly,
        "The receive buffer of replication connections, in bytes.",
        Nothing("the operating system sizes these buffers (net.ipv4.tcp_rmem)");
    "replica.socket.timeout.ms", Int, Some("30000"), Any, ReadOnly,
        "The socket timeout for replication, in milliseconds. It must be at least \
         replica.fetch.wait.max.ms.";
    "unclean.leader.election.enable", Boolean, Some("false"), Any, ClusterWide,
        "Server default of the topic setting of the same name: whether a replica outside the ISR can be \
         elected leader as a last resort.";
}

server_rows! { REPLICATION_INTERNAL, Kafka, WhenSet, Acts;
    "unclean.leader.election.interval.ms", Long, Some("300000"), AtLeast(1), ReadOnly,
        "How often the controller checks for partitions that need an unclean election, in milliseconds.",
        Nothing("an unclean election runs immediately when it is allowed and needed");
}
