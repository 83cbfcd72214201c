//! ZooKeeper's keys of the transaction log and of snapshots.
//!
//! Names, types, defaults and ranges are those of ZooKeeper 3.9; the sentences are our own.
use super::zookeeper_rows;

zookeeper_rows! { STORAGE, Nothing(OWN_LOG);
    "autopurge.purgeInterval", ZooCfg, Int, Some("0"), Any,
        "How often old snapshots are removed, in hours; 0 never removes any.",
        Nothing("old snapshots are removed whenever a new one is finished; autopurge.snapRetainCount says how many stay");
    "autopurge.snapRetainCount", ZooCfg, Int, Some("3"), RaisedTo(3),
        "How many snapshots are kept, and with them the log behind the oldest of them.",
        Acts;
    "commitLogCount", ZooKeeperProperty, Int, Some("500"), Any,
        "How many transactions stay in memory for servers that lag behind.";
    "datadir.autocreate", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether a server without data begins with an empty tree. `false` refuses that, as a guard against a volume that is not mounted.",
        Acts;
    "db.autocreate", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether a server without data votes before it has a copy of the others' tree, and begins with an empty one if it is alone. With `false` \
         it does so only if the file `initialize` is in dataDir at its start, as zkServer-initialize.sh makes it.",
        Acts;
    "digest.enabled", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether servers compare digests of their trees.",
        Nothing("every batch of the log carries a checksum");
    "flushDelay", ZooKeeperProperty, Long, Some("0"), Any,
        "How long transactions are gathered before they are flushed, in milliseconds.",
        Only(&["0"], "writes are grouped without a delay");
    "forceSync", ZooKeeperProperty, String, Some("yes"), Any,
        "Whether a transaction is on the disk before it is acknowledged; `no` leaves that to the operating system.",
        Only(&["yes"], "every write is flushed before it is acknowledged");
    "fsync.warningthresholdms", ZooKeeperProperty, Long, Some("1000"), Any,
        "A flush that takes longer than this is logged, in milliseconds.";
    "maxBatchSize", ZooKeeperProperty, Int, Some("1000"), Any,
        "How many transactions are flushed together at most.",
        Nothing("a flush takes whatever has been queued");
    "maxWriteQueuePollTime", ZooKeeperProperty, Long, None, Any,
        "How long the writer waits for more while it gathers, in milliseconds.",
        Nothing("writes are grouped without a delay");
    "preAllocSize", ZooKeeperProperty, Long, Some("65536"), Any,
        "In which steps the log file is made longer, in kilobytes.";
    "serializeLastProcessedZxid.enabled", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether a snapshot names the last transaction in it.",
        Only(&["true"], "a snapshot names the last transaction in it");
    "snapCount", ZooKeeperProperty, Int, Some("100000"), RaisedTo(2),
        "After how many transactions a snapshot is due.",
        Differs("The log must have grown by as many bytes as the last snapshot has, too.");
    "snapSizeLimitInKb", ZooKeeperProperty, Long, Some("4194304"), Any,
        "After how many kilobytes of log a snapshot is due; 0 or less sets no limit.",
        Differs("The log must also have grown by the size of the last snapshot.");
    "snapshot.compression.method", ZooKeeperProperty, String, Some(""), Any,
        "How snapshots are compressed: `gz` or `snappy`.",
        Nothing("snapshots are batches of records, without compression");
    "snapshot.trust.empty", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether a log without a snapshot is believed.",
        Nothing("the log tells whether it is whole");
    "snapshotSizeFactor", ZooKeeperProperty, Double, Some("0.33"), Any,
        "Up to which share of a snapshot's size a server that lags behind gets the log instead.",
        Nothing("a node gets a snapshot when the log no longer reaches back to it");
    "txnLogSizeLimitInKb", ZooKeeperProperty, Long, Some("-1"), Any,
        "The size at which the log file is closed, in kilobytes; -1 sets no limit.",
        Nothing("metadata.log.segment.bytes is the size of a segment");
}
