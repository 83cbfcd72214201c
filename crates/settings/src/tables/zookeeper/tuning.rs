//! ZooKeeper's keys of threads, buffers and caches of its Java server.
//!
//! Names, types, defaults and ranges are those of ZooKeeper 3.9; the sentences are our own.
use super::zookeeper_rows;

zookeeper_rows! { TUNING, Nothing(NO_CACHES);
    "bitHashCacheSize", ZooKeeperProperty, Int, Some("10"), Any,
        "The cache of the optimized watch manager.";
    "clientTcpKeepAlive", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether client connections use TCP keepalive.",
        Nothing("the session timeout closes unresponsive connections");
    "closeSessionTxn.enabled", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether a closeSession transaction lists the session's ephemeral znodes.",
        Only(&["true"], "a closeSession transaction always lists the session's ephemeral znodes");
    "commitProcessor.maxCommitBatchSize", ZooKeeperProperty, Int, Some("1"), Any,
        "The maximum number of commits processed before switching to reads.";
    "commitProcessor.maxReadBatchSize", ZooKeeperProperty, Int, Some("-1"), Any,
        "The maximum number of reads processed before switching to commits.";
    "commitProcessor.numWorkerThreads", ZooKeeperProperty, Int, None, Any,
        "How many threads serve requests.",
        Nothing(ONE_POOL);
    "commitProcessor.shutdownTimeout", ZooKeeperProperty, Long, Some("5000"), Any,
        "The shutdown timeout for the Prometheus provider's workers, in milliseconds.";
    "enableEagerACLCheck", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether a follower checks ACLs before it forwards a write.",
        Only(&["false"], "the leader checks the ACLs of writes");
    "intBufferStartingSizeBytes", ZooKeeperProperty, Int, Some("1024"), Any,
        "The initial size of a response buffer, in bytes.";
    "maxGetChildrenResponseCacheSize", ZooKeeperProperty, Int, Some("400"), Any,
        "The number of cached getChildren responses.";
    "maxInProcessingDeadWatchers", ZooKeeperProperty, Int, Some("-1"), Any,
        "The maximum number of dead watchers queued for cleanup.";
    "maxResponseCacheSize", ZooKeeperProperty, Int, Some("400"), Any,
        "The number of cached getData responses.";
    "netty.advancedFlowControl.enabled", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether the Netty server limits what it reads ahead of a client.";
    "netty.server.earlyDropSecureConnectionHandshakes", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether the Netty server rejects TLS connections while it starts.",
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
        "How many threads read requests and write responses.",
        Nothing(ONE_POOL);
    "nio.shutdownTimeout", ZooKeeperProperty, Long, Some("5000"), Any,
        "The shutdown timeout for the Prometheus provider's workers, in milliseconds.";
    "serverCnxnFactory", ZooKeeperProperty, String, Some("org.apache.zookeeper.server.NIOServerCnxnFactory"), Any,
        "The class that serves connections.",
        Nothing("the connection handler is built in");
    "tcpKeepAlive", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether quorum connections use TCP keepalive.",
        Nothing("nodes detect unresponsive connections with request timeouts");
    "watchManagerName", ZooKeeperProperty, String, Some("org.apache.zookeeper.server.watch.WatchManager"), Any,
        "The watch manager class.",
        Nothing("the watch manager is built in");
    "watcherCleanIntervalInSeconds", ZooKeeperProperty, Int, Some("600"), Any,
        "How often dead watchers are cleaned up, in seconds.";
    "watcherCleanThreadsNum", ZooKeeperProperty, Int, Some("2"), Any,
        "The number of threads that clean up dead watchers.";
    "watcherCleanThreshold", ZooKeeperProperty, Int, Some("1000"), Any,
        "The number of dead watchers that triggers a cleanup.";
}

zookeeper_rows! { CLIENTS, Nothing("it is for clients");
    "client.secure", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether a Java client connects over TLS.";
    "clientCnxnSocket", ZooKeeperProperty, String, None, Any,
        "The class of a Java client's connection.";
    "disableAutoWatchReset", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether a Java client skips restoring its watches after reconnecting.";
    "request.timeout", ZooKeeperProperty, Int, Some("0"), Any,
        "A Java client's request timeout, in milliseconds.";
    "sasl.client", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether a Java client authenticates with SASL.";
    "sasl.client.canonicalize.hostname", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether a Java client looks up the server's full name for Kerberos.";
    "sasl.client.username", ZooKeeperProperty, String, Some("zookeeper"), Any,
        "The service part of the server's principal that a Java client expects.";
    "sasl.clientconfig", ZooKeeperProperty, String, Some("Client"), Any,
        "The section of the JAAS file for a Java client.";
}
