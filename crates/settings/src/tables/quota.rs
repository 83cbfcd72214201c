//! Broker keys of quotas and metrics.
//!
//! Names, types, defaults and ranges are those of Kafka 4.3; the sentences are our own.
use super::server_rows;

server_rows! { QUOTA, Kafka, Always, Acts;
    "alter.log.dirs.replication.quota.window.num", Int, Some("11"), AtLeast(1), ReadOnly,
        "How many samples the quota for moving replicas between folders looks back on.",
        Nothing(ONE_MOVE);
    "alter.log.dirs.replication.quota.window.size.seconds", Int, Some("1"), AtLeast(1), ReadOnly,
        "The length of each sample of that quota, in seconds.",
        Nothing(ONE_MOVE);
    "client.quota.callback.class", Class, None, Any, ReadOnly,
        "A class that computes client quotas in place of the built-in rules.",
        Refused(NO_JAVA_RULES);
    "controller.quota.window.num", Int, Some("11"), AtLeast(1), ReadOnly,
        "How many samples the quota on changes of topics and partitions looks back on.";
    "controller.quota.window.size.seconds", Int, Some("1"), AtLeast(1), ReadOnly,
        "The length of each sample of the quota on changes of topics and partitions, in seconds.";
    "kafka.metrics.polling.interval.secs", Int, Some("10"), AtLeast(1), ReadOnly,
        "How often the reporters of kafka.metrics.reporters are fed, in seconds.",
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
        "How many samples client quotas look back on.";
    "quota.window.size.seconds", Int, Some("1"), AtLeast(1), ReadOnly,
        "The length of each sample of a client quota, in seconds.";
    "replication.quota.window.num", Int, Some("11"), AtLeast(1), ReadOnly,
        "How many samples replication quotas look back on.",
        Nothing(FIXED_WINDOW);
    "replication.quota.window.size.seconds", Int, Some("1"), AtLeast(1), ReadOnly,
        "The length of each sample of a replication quota, in seconds.",
        Nothing(FIXED_WINDOW);
    "telemetry.max.bytes", Int, Some("1048576"), AtLeast(1), ReadOnly,
        "The largest compressed metrics payload accepted from a client, in bytes.";
}

server_rows! { QUOTA_DYNAMIC_ONLY, Kafka, WhenSet, Acts;
    "follower.replication.throttled.rate", Long, Some("9223372036854775807"), AtLeast(0), ClusterWide,
        "The most bytes a second that this broker fetches for the replicas named by \
         follower.replication.throttled.replicas. Only a dynamic setting.";
    "leader.replication.throttled.rate", Long, Some("9223372036854775807"), AtLeast(0), ClusterWide,
        "The most bytes a second that this broker sends for the replicas named by \
         leader.replication.throttled.replicas. Only a dynamic setting.";
    "replica.alter.log.dirs.io.max.bytes.per.second", Long, Some("9223372036854775807"),
        AtLeast(0), ClusterWide,
        "The most bytes a second that are moved between folders of this broker. Only a dynamic setting.";
}
