//! Broker keys of quotas and metrics.
//!
//! Names, types, defaults and ranges are those of Kafka 4.3; the sentences are our own.
use super::server_rows;

server_rows! { QUOTA, Kafka, Always, Acts;
    "alter.log.dirs.replication.quota.window.num", Int, Some("11"), AtLeast(1), ReadOnly,
        "The number of samples retained for the quota on replica moves between log directories.",
        Nothing(ONE_MOVE);
    "alter.log.dirs.replication.quota.window.size.seconds", Int, Some("1"), AtLeast(1), ReadOnly,
        "The length of each sample of the quota on replica moves between log directories, in seconds.",
        Nothing(ONE_MOVE);
    "client.quota.callback.class", Class, None, Any, ReadOnly,
        "A class that computes client quotas in place of the built-in rules.",
        Refused(NO_JAVA_RULES);
    "controller.quota.window.num", Int, Some("11"), AtLeast(1), ReadOnly,
        "The number of samples retained for the controller mutation quota.";
    "controller.quota.window.size.seconds", Int, Some("1"), AtLeast(1), ReadOnly,
        "The length of each sample of the controller mutation quota, in seconds.";
    "kafka.metrics.polling.interval.secs", Int, Some("10"), AtLeast(1), ReadOnly,
        "The polling interval for kafka.metrics.reporters, in seconds.",
        Nothing(NO_METRICS);
    "kafka.metrics.reporters", List, Some(""), LIST, ReadOnly,
        "Classes that report the broker's older metrics.",
        Nothing(NO_METRICS);
    "metric.reporters", List, Some("org.apache.kafka.common.metrics.JmxReporter"), LIST, ClusterWide,
        "Classes that report the broker's metrics.",
        Only(&["org.apache.kafka.common.metrics.JmxReporter"], NO_JAVA);
    "metrics.num.samples", Int, Some("2"), AtLeast(1), ReadOnly,
        "How many samples a rate or an average is computed from.",
        Nothing(NO_METRICS);
    "metrics.recording.level", String, Some("INFO"), Any, ReadOnly,
        "How detailed the recorded metrics are: INFO, DEBUG or TRACE.",
        Nothing(NO_METRICS);
    "metrics.sample.window.ms", Long, Some("30000"), AtLeast(1), ReadOnly,
        "The length of each sample of a metric, in milliseconds.",
        Nothing(NO_METRICS);
    "quota.window.num", Int, Some("11"), AtLeast(1), ReadOnly,
        "The number of samples retained for client quotas.";
    "quota.window.size.seconds", Int, Some("1"), AtLeast(1), ReadOnly,
        "The length of each sample of a client quota, in seconds.";
    "replication.quota.window.num", Int, Some("11"), AtLeast(1), ReadOnly,
        "The number of samples retained for replication quotas.",
        Nothing(FIXED_WINDOW);
    "replication.quota.window.size.seconds", Int, Some("1"), AtLeast(1), ReadOnly,
        "The length of each sample of a replication quota, in seconds.",
        Nothing(FIXED_WINDOW);
    "telemetry.max.bytes", Int, Some("1048576"), AtLeast(1), ReadOnly,
        "The largest compressed metrics payload accepted from a client, in bytes.";
}

server_rows! { QUOTA_DYNAMIC_ONLY, Kafka, WhenSet, Acts;
    "follower.replication.throttled.rate", Long, Some("9223372036854775807"), AtLeast(0), ClusterWide,
        "The maximum fetch rate for the replicas in follower.replication.throttled.replicas, in bytes \
         per second. It can only be set dynamically.";
    "leader.replication.throttled.rate", Long, Some("9223372036854775807"), AtLeast(0), ClusterWide,
        "The maximum send rate for the replicas in leader.replication.throttled.replicas, in bytes per \
         second. It can only be set dynamically.";
    "replica.alter.log.dirs.io.max.bytes.per.second", Long, Some("9223372036854775807"),
        AtLeast(0), ClusterWide,
        "The maximum rate of replica moves between log directories, in bytes per second. It can only be set dynamically.";
}
