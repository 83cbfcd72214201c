//! ZooKeeper's keys of threads, buffers and caches of its Java server.
//!
//! Names, types, defaults and ranges are those of ZooKeeper 3.9; the sentences are our own.
use super::zookeeper_rows;

zookeeper_rows! { TUNING, Nothing(NO_CACHES);
    "bitHashCacheSize", ZooKeeperProperty, Int, Some("10"), Any,
        "The cache of the optimized watch manager.";
    "clientTcpKeepAlive", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether the operating system looks after silent connections of clients.",
        Nothing("a session that is silent for its timeout ends, and its connection with it");
    "closeSessionTxn.enabled", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether the end of a session lists its ephemeral znodes in the log.",
        Only(&["true"], "the end of a session lists its ephemeral znodes in the log");
    "commitProcessor.maxCommitBatchSize", ZooKeeperProperty, Int, Some("1"), Any,
        "How many commits are applied before reads get their turn.";
    "commitProcessor.maxReadBatchSize", ZooKeeperProperty, Int, Some("-1"), Any,
        "How many reads are served before commits get their turn.";
    "commitProcessor.numWorkerThreads", ZooKeeperProperty, Int, None, Any,
        "How many threads serve requests.",
        Nothing(ONE_POOL);
    "commitProcessor.shutdownTimeout", ZooKeeperProperty, Long, Some("5000"), Any,
        "How long a stopping server waits for these threads, in milliseconds.";
    "enableEagerACLCheck", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether a follower checks ACLs before it passes a write on.",
        Only(&["false"], "the leader checks the ACLs of writes");
    "intBufferStartingSizeBytes", ZooKeeperProperty, Int, Some("1024"), Any,
        "The first size of a buffer for an answer, in bytes.";
    "maxGetChildrenResponseCacheSize", ZooKeeperProperty, Int, Some("400"), Any,
        "How many answers to getChildren are cached.";
    "maxInProcessingDeadWatchers", ZooKeeperProperty, Int, Some("-1"), Any,
        "How many watches of gone clients may wait to be cleaned up.";
    "maxResponseCacheSize", ZooKeeperProperty, Int, Some("400"), Any,
        "How many answers to getData are cached.";
    "netty.advancedFlowControl.enabled", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether the Netty server limits what it reads ahead of a client.";
    "netty.server.earlyDropSecureConnectionHandshakes", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether the Netty server turns TLS connections away while it starts.",
        Nothing(HANDSHAKES);
    "netty.server.outstandingHandshake.limit", ZooKeeperProperty, Int, Some("-1"), Any,
        "How many TLS handshakes the Netty server does at a time.",
        Nothing(HANDSHAKES);
    "nio.directBufferBytes", ZooKeeperProperty, Int, Some("65536"), Any,
        "The size of buffers outside of the JVM's heap, in bytes.";
    "nio.numSelectorThreads", ZooKeeperProperty, Int, None, Any,
        "How many threads wait for requests.",
        Nothing(ONE_POOL);
    "nio.numWorkerThreads", ZooKeeperProperty, Int, None, Any,
        "How many threads read requests and write answers.",
        Nothing(ONE_POOL);
    "nio.shutdownTimeout", ZooKeeperProperty, Long, Some("5000"), Any,
        "How long a stopping server waits for these threads, in milliseconds.";
    "serverCnxnFactory", ZooKeeperProperty, String, Some("org.apache.zookeeper.server.NIOServerCnxnFactory"), Any,
        "The class that serves connections.",
        Nothing("there is one server for connections, and it needs no class");
    "tcpKeepAlive", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether the operating system looks after silent connections between servers.",
        Nothing("nodes notice a silent connection by themselves");
    "watchManagerName", ZooKeeperProperty, String, Some("org.apache.zookeeper.server.watch.WatchManager"), Any,
        "The class that keeps watches.",
        Nothing("there is one way to keep watches, and it needs no class");
    "watcherCleanIntervalInSeconds", ZooKeeperProperty, Int, Some("600"), Any,
        "How often watches of gone clients are cleaned up, in seconds.";
    "watcherCleanThreadsNum", ZooKeeperProperty, Int, Some("2"), Any,
        "How many threads clean up watches of gone clients.";
    "watcherCleanThreshold", ZooKeeperProperty, Int, Some("1000"), Any,
        "How many watches of gone clients lead to a clean-up.";
}

zookeeper_rows! { CLIENTS, Nothing("it is for clients");
    "client.secure", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether a Java client connects over TLS.";
    "clientCnxnSocket", ZooKeeperProperty, String, None, Any,
        "The class of a Java client's connection.";
    "disableAutoWatchReset", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether a Java client leaves its watches behind when it connects again.";
    "request.timeout", ZooKeeperProperty, Int, Some("0"), Any,
        "How long a Java client waits for an answer, in milliseconds.";
    "sasl.client", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether a Java client logs in by SASL.";
    "sasl.client.canonicalize.hostname", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether a Java client looks up the server's full name for Kerberos.";
    "sasl.client.username", ZooKeeperProperty, String, Some("zookeeper"), Any,
        "The service part of the server's principal that a Java client expects.";
    "sasl.clientconfig", ZooKeeperProperty, String, Some("Client"), Any,
        "The section of the JAAS file for a Java client.";
}
