//! Broker keys that Kafka does not have.
use super::server_rows;

server_rows! { ZOOLOG, Zoolog, WhenSet, Acts;
    "log.dir.ballast.bytes", Long, Some("-1"), AtLeast(-1), ReadOnly,
        "The size of the file `.zoolog_ballast` in each data directory, in bytes. The node truncates it to keep \
         writing znodes when another program fills the disk. -1 means a sixteenth of the file system, at most 32 MiB.";
    "replica.fetch.pipelining.enable", Boolean, Some("true"), Any, ReadOnly,
        "Whether this node keeps several fetches in flight to a leader whose round-trip time is about 0.5 ms or more. \
         It applies to partitions and to the znode log, and lowers write latency at the cost of CPU time.";
    "log.dir.reserved.bytes", Long, Some("-1"), AtLeast(-1), ReadOnly,
        "The free space of a data directory below which produce requests are rejected, in bytes. The rest is for \
         znodes, offset commits and deletion. -1 means 128 MiB plus three znode snapshots, at most an eighth of the \
         file system, minus the ballast.";
    "log.scrub.bytes.per.second", Long, Some("8388608"), AtLeast(0), ClusterWide,
        "How fast the background scrub reads and verifies logs, in bytes per second; 0 turns it off.";
    "log.scrub.interval.ms", Long, Some("86400000"), AtLeast(1), ClusterWide,
        "The pause between two passes of the background scrub, in milliseconds.";
    "log.set.aside.retention.bytes", Long, Some("10737418240"), AtLeast(-1), ClusterWide,
        "How much truncated or corrupt data each log directory keeps, in bytes; -1 sets no limit. The newest is kept whatever \
         its size.";
    "log.set.aside.retention.ms", Long, Some("604800000"), AtLeast(-1), ClusterWide,
        "How long truncated or corrupt data is kept, in milliseconds; -1 sets no limit.";
    "sql.listener", String, None, Any, ReadOnly,
        "The `host:port` at which this node serves SQL to PostgreSQL clients. TLS uses the `ssl.*` keys, which \
         `listener.name.sql.ssl.*` overrides.";
    "transaction.hanging.check.enable", Boolean, Some("true"), Any, ClusterWide,
        "Whether partition leaders end hanging transactions. A cluster link disables this at its source while it \
         writes records back.";
    "link.previous.transaction.hanging.check.enable", String, None, OneOf(&["true", "unset"]), ClusterWide,
        "The cluster-wide value of `transaction.hanging.check.enable` before a cluster link disabled it. \
         The link sets and deletes this key, and a fail-back restores the value.";
    "link.previous.transaction.partition.verification.enable", String, None, OneOf(&["true", "unset"]), ClusterWide,
        "The cluster-wide value of `transaction.partition.verification.enable` before a cluster link disabled it. \
         The link sets and deletes this key, and a fail-back restores the value.";
}
