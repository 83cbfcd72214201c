//! Broker keys of logs: retention, compaction, flushing, and the server defaults of topic keys.
//!
//! Names, types, defaults and ranges are those of Kafka 4.3; the sentences are our own.
use super::server_rows;

server_rows! { LOG, Kafka, Always, Acts;
    "alter.config.policy.class.name", Class, None, Any, ReadOnly,
        "The policy class that validates configuration changes.",
        Refused(NO_JAVA_RULES);
    "auto.create.topics.enable", Boolean, Some("true"), Any, ReadOnly,
        "Whether a topic is created automatically when a client first requests it.";
    "compression.gzip.level", Int, Some("-1"), BetweenOr(1, 9, -1), ClusterWide,
        "Server default of the topic setting of the same name: the gzip level, from 1 (fast) to 9 \
         (small), or -1 for the library's default.";
    "compression.lz4.level", Int, Some("9"), Between(1, 17), ClusterWide,
        "Server default of the topic setting of the same name: the lz4 level, from 1 (fast) to 17 (small).";
    "compression.type", String, Some("producer"),
        OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), ClusterWide,
        "Server default of the topic setting of the same name: `producer` stores batches as they \
         arrive, `uncompressed` or a codec name converts all batches to that form.";
    "compression.zstd.level", Int, Some("3"), Between(-131072, 22), ClusterWide,
        "Server default of the topic setting of the same name: the zstd level, up to 22 for the smallest \
         result.";
    "cordoned.log.dirs", List, Some(""), LIST, PerBroker,
        "Log directories that receive no new partitions, or `*` for all. Existing partitions are still served.",
        Refused("log directories cannot be cordoned; remove the key");
    "create.topic.policy.class.name", Class, None, Any, ReadOnly,
        "The policy class that validates topic creation.",
        Refused(NO_JAVA_RULES);
    "delete.topic.enable", Boolean, Some("true"), Any, ReadOnly,
        "Whether topics may be deleted. When false, DeleteTopics is rejected.";
    "log.cleaner.backoff.ms", Long, Some("15000"), AtLeast(0), ClusterWide,
        "How long the cleaner sleeps when no log needs it, in milliseconds.";
    "log.cleaner.dedupe.buffer.size", Long, Some("134217728"), Any, ClusterWide,
        "The total deduplication buffer size of all cleaner threads, in bytes.";
    "log.cleaner.delete.retention.ms", Long, Some("86400000"), AtLeast(0), ClusterWide,
        "Server default of delete.retention.ms: how long compacted topics retain tombstones, in \
         milliseconds.";
    "log.cleaner.enable", Boolean, Some("true"), Any, ReadOnly,
        "Whether compaction is enabled. Without it, compacted topics, including consumer offsets, grow without limit.";
    "log.cleaner.io.buffer.load.factor", Double, Some("0.9"), Any, ClusterWide,
        "The load factor of the cleaner's deduplication buffer. Higher values clean more per pass but \
         cause more hash collisions.",
        Nothing("the cleaner sizes its buffers itself; log.cleaner.dedupe.buffer.size limits its deduplication buffer");
    "log.cleaner.io.buffer.size", Int, Some("524288"), AtLeast(0), ClusterWide,
        "Memory for the read and write buffers of all cleaner threads, in bytes.",
        Nothing("the cleaner sizes its buffers itself; log.cleaner.dedupe.buffer.size limits its deduplication buffer");
    "log.cleaner.io.max.bytes.per.second", Double, Some("1.7976931348623157E308"), Any, ClusterWide,
        "The cleaner's maximum average I/O rate, in bytes per second.",
        Nothing("the cleaner is not throttled; log.cleaner.threads limits its CPU use");
    "log.cleaner.max.compaction.lag.ms", Long, Some("9223372036854775807"), AtLeast(1), ClusterWide,
        "Server default of max.compaction.lag.ms: the longest time that a record may wait for compaction, \
         in milliseconds.";
    "log.cleaner.min.cleanable.ratio", Double, Some("0.5"), BetweenReal(0.0, 1.0), ClusterWide,
        "Server default of min.cleanable.dirty.ratio: the uncompacted fraction at which a log is \
         eligible for compaction.";
    "log.cleaner.min.compaction.lag.ms", Long, Some("0"), AtLeast(0), ClusterWide,
        "Server default of min.compaction.lag.ms: the minimum time that a record remains uncompacted, in milliseconds.";
    "log.cleaner.threads", Int, Some("1"), AtLeast(0), ClusterWide,
        "How many threads compact logs.";
    "log.cleanup.policy", List, Some("delete"), list_of(&["compact", "delete"]), ClusterWide,
        "Server default of cleanup.policy: `delete`, `compact`, both, or nothing.";
    "log.dir", List, Some("./zoolog-data"), NON_EMPTY_LIST, ReadOnly,
        "The log directory, if log.dirs is not set.";
    "log.dir.failure.timeout.ms", Long, Some("30000"), AtLeast(1), ReadOnly,
        "How long a broker tries to report a failed log directory to the controller before it shuts \
         down, in milliseconds.",
        Nothing("a broker with a failed log directory continues to serve from its other directories");
    "log.dirs", List, None, NON_EMPTY_LIST, ReadOnly,
        "A comma-separated list of log directories. Defaults to log.dir.";
    "log.flush.interval.messages", Long, Some("9223372036854775807"), AtLeast(1), ClusterWide,
        "Server default of flush.messages. A value above 1 lets a power loss destroy acknowledged records.";
    "log.flush.interval.ms", Long, None, Any, ClusterWide,
        "Server default of flush.ms, in milliseconds. Setting it lets a power loss destroy acknowledged \
         records. Unset means log.flush.scheduler.interval.ms.";
    "log.flush.offset.checkpoint.interval.ms", Int, Some("60000"), AtLeast(0), ReadOnly,
        "How often the recovery points of all logs are written to disk and the journal is emptied, in \
         milliseconds.";
    "log.flush.scheduler.interval.ms", Long, Some("9223372036854775807"), Any, ReadOnly,
        "How often the broker looks for logs that are due for a flush, in milliseconds.";
    "log.flush.start.offset.checkpoint.interval.ms", Int, Some("60000"), AtLeast(0), ReadOnly,
        "How often the start offsets of all logs are written to disk, in milliseconds.";
    "log.index.interval.bytes", Int, Some("4096"), AtLeast(0), ClusterWide,
        "Server default of index.interval.bytes: the number of log bytes between two entries of the \
         offset index.";
    "log.index.size.max.bytes", Int, Some("10485760"), AtLeast(4), ClusterWide,
        "Server default of segment.index.bytes: the largest size of an index file, in bytes.";
    "log.local.retention.bytes", Long, Some("-2"), AtLeast(-2), ClusterWide,
        "Server default of local.retention.bytes for tiered topics, in bytes; -2 follows log.retention.bytes.";
    "log.local.retention.ms", Long, Some("-2"), AtLeast(-2), ClusterWide,
        "Server default of local.retention.ms for tiered topics, in milliseconds; -2 follows log.retention.ms.";
    "log.message.timestamp.after.max.ms", Long, Some("3600000"), AtLeast(0), ClusterWide,
        "Server default of message.timestamp.after.max.ms: how far timestamps may be ahead of the \
         clock, in milliseconds.";
    "log.message.timestamp.before.max.ms", Long, Some("9223372036854775807"), AtLeast(0), ClusterWide,
        "Server default of message.timestamp.before.max.ms: how far timestamps may be behind the clock, \
         in milliseconds.";
    "log.message.timestamp.type", String, Some("CreateTime"),
        OneOf(&["CreateTime", "LogAppendTime"]), ClusterWide,
        "Server default of message.timestamp.type: CreateTime keeps the producer's time, LogAppendTime \
         sets the broker's.";
    "log.preallocate", Boolean, Some("false"), Any, ClusterWide,
        "Server default of preallocate: whether new segment files are preallocated.";
    "log.retention.bytes", Long, Some("-1"), Any, ClusterWide,
        "Server default of retention.bytes: how large each partition's log may grow, in bytes; -1 sets no \
         limit.";
    "log.retention.check.interval.ms", Long, Some("300000"), AtLeast(1), ReadOnly,
        "How often logs are checked for segments past their retention, in milliseconds.";
    "log.retention.hours", Int, Some("168"), Any, ReadOnly,
        "How long records are kept, in hours, when neither log.retention.ms nor log.retention.minutes is set.";
    "log.retention.minutes", Int, None, Any, ReadOnly,
        "How long records are kept, in minutes, when log.retention.ms is not set.";
    "log.retention.ms", Long, None, Any, ClusterWide,
        "Server default of retention.ms: how long records are kept, in milliseconds; -1 keeps them \
         forever. It takes precedence over log.retention.minutes and log.retention.hours.";
    "log.roll.hours", Int, Some("168"), AtLeast(1), ReadOnly,
        "The age at which a segment is rolled, in hours, when log.roll.ms is not set.";
    "log.roll.jitter.hours", Int, Some("0"), AtLeast(0), ReadOnly,
        "The maximum jitter subtracted from the segment roll time, in hours, when log.roll.jitter.ms is not set.";
    "log.roll.jitter.ms", Long, None, Any, ClusterWide,
        "Server default of segment.jitter.ms: the maximum jitter subtracted from the segment roll time, in milliseconds.";
    "log.roll.ms", Long, None, Any, ClusterWide,
        "Server default of segment.ms: the age at which a segment is rolled, in milliseconds. It takes \
         precedence over log.roll.hours.";
    "log.segment.bytes", Int, Some("1073741824"), AtLeast(1048576), ClusterWide,
        "Server default of segment.bytes: the size at which a segment file is rolled, in bytes.";
    "log.segment.delete.delay.ms", Long, Some("60000"), AtLeast(0), ClusterWide,
        "Server default of file.delete.delay.ms: how long removed segment files stay on disk, in milliseconds.";
    "message.max.bytes", Int, Some("1048588"), AtLeast(0), ClusterWide,
        "The largest record batch, after compression, that a topic accepts unless it sets \
         max.message.bytes, in bytes.";
    "min.insync.replicas", Int, Some("1"), AtLeast(1), ClusterWide,
        "Server default of the topic setting of the same name: how many replicas must be in sync for a \
         write with acks=all. Unless the key is set, topics with three or more replicas use 2.";
    "num.partitions", Int, Some("1"), AtLeast(1), ReadOnly,
        "The default number of partitions for new topics, including automatically created ones.";
    "num.recovery.threads.per.data.dir", Int, Some("2"), AtLeast(1), ClusterWide,
        "The number of threads per log directory for recovery at startup and flushing at shutdown.";
}

server_rows! { LOG_INTERNAL, Kafka, WhenSet, Acts;
    "log.initial.task.delay.ms", Long, Some("30000"), AtLeast(0), ReadOnly,
        "The delay between startup and the first background log maintenance, in milliseconds.";
}
