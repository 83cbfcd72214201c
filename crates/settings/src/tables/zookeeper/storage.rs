//! ZooKeeper's keys of the transaction log and of snapshots.
//!
//! Names, types, defaults and ranges are those of ZooKeeper 3.9; the sentences are our own.
use super::zookeeper_rows;

zookeeper_rows! { STORAGE, Nothing(OWN_LOG);
    "autopurge.purgeInterval", ZooCfg, Int, Some("0"), Any,
        "How often old snapshots are removed, in hours; 0 never removes any.",
        Nothing("old snapshots are removed whenever a new one is finished; autopurge.snapRetainCount sets how many are kept");
    "autopurge.snapRetainCount", ZooCfg, Int, Some("3"), RaisedTo(3),
        "The number of snapshots to retain. The log is retained from the oldest of them.",
        Acts;
    "commitLogCount", ZooKeeperProperty, Int, Some("500"), Any,
        "How many transactions stay in memory for servers that lag behind.";
    "datadir.autocreate", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether a server without data starts with an empty tree. `false` prevents this, which protects against an unmounted volume.",
        Acts;
    "db.autocreate", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether a server without data can vote before it has caught up, or start with an empty tree \
         when standalone. If `false`, this requires the file `initialize` in dataDir, which \
         zkServer-initialize.sh creates.",
        Acts;
    "digest.enabled", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether servers compare digests of their trees.",
        Nothing("every batch of the log carries a checksum");
    "flushDelay", ZooKeeperProperty, Long, Some("0"), Any,
        "How long transactions are batched before they are flushed, in milliseconds.",
        Only(&["0"], "writes are grouped without a delay");
    "forceSync", ZooKeeperProperty, String, Some("yes"), Any,
        "Whether a transaction is flushed with fsync before it is acknowledged; `no` leaves that to the operating system.",
        Only(&["yes"], "every write is flushed before it is acknowledged");
    "fsync.warningthresholdms", ZooKeeperProperty, Long, Some("1000"), Any,
        "An fsync that takes longer than this is logged, in milliseconds.",
        Acts;
    "maxBatchSize", ZooKeeperProperty, Int, Some("1000"), Any,
        "How many transactions are flushed together at most.",
        Nothing("each flush includes all queued transactions");
    "maxWriteQueuePollTime", ZooKeeperProperty, Long, None, Any,
        "How long the log writer waits to fill a batch, in milliseconds.",
        Nothing("writes are grouped without a delay");
    "preAllocSize", ZooKeeperProperty, Long, Some("65536"), Any,
        "The preallocation size of the transaction log, in kilobytes.";
    "serializeLastProcessedZxid.enabled", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether a snapshot records its last zxid.",
        Only(&["true"], "a snapshot always records its last zxid");
    "snapCount", ZooKeeperProperty, Int, Some("100000"), RaisedTo(2),
        "The number of transactions that triggers a snapshot.",
        Differs("The log must also have grown by the size of the last snapshot.");
    "snapSizeLimitInKb", ZooKeeperProperty, Long, Some("4194304"), Any,
        "The log growth that triggers a snapshot, in kilobytes; 0 or less sets no limit.",
        Differs("The log must also have grown by the size of the last snapshot.");
    "snapshot.compression.method", ZooKeeperProperty, String, Some(""), Any,
        "How snapshots are compressed: `gz` or `snappy`.",
        Nothing("snapshots are batches of records, without compression");
    "snapshot.trust.empty", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether a log without a snapshot is trusted.",
        Nothing("an incomplete log is detected automatically");
    "snapshotSizeFactor", ZooKeeperProperty, Double, Some("0.33"), Any,
        "The maximum amount of log, as a fraction of the snapshot size, that a lagging server receives instead of a snapshot.",
        Nothing("a node receives a snapshot only when it is behind the log start offset");
    "txnLogSizeLimitInKb", ZooKeeperProperty, Long, Some("-1"), Any,
        "The size at which the log file is closed, in kilobytes; -1 sets no limit.",
        Nothing("metadata.log.segment.bytes is the size of a segment");
}
