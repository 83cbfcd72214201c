//! ZooKeeper's keys of the AdminServer, metrics and what is measured.
//!
//! Names, types, defaults and ranges are those of ZooKeeper 3.9; the sentences are our own.
use super::zookeeper_rows;

zookeeper_rows! { ADMIN, Acts;
    "admin.commandURL", ZooKeeperProperty, String, Some("/commands"), Any,
        "The path below which the AdminServer answers.",
        Acts;
    "admin.console.enabled", ZooCfg, Boolean, Some("true"), Any,
        "Whether the AdminServer's port shows the console.",
        Differs("Apache ZooKeeper has no such key.");
    "admin.console.hosts", ZooCfg, List, None, LIST,
        "Names by which browsers may ask for the console, besides addresses, localhost and the hosts of this node's listeners.",
        Differs("Apache ZooKeeper has no such key.");
    "admin.enableServer", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether the AdminServer runs.",
        Differs("The same port answers /metrics, /livez and /readyz, and shows the console.");
    "admin.forceHttps", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether the AdminServer answers over TLS only, with the keys of ssl.quorum.keyStore.location.";
    "admin.httpVersion", ZooKeeperProperty, Int, Some("11"), Any,
        "The version of HTTP that the AdminServer speaks.",
        Only(&["11"], "HTTP/1.1 is spoken");
    "admin.idleTimeout", ZooKeeperProperty, Int, Some("30000"), Any,
        "How long a connection to the AdminServer may be silent, in milliseconds.";
    "admin.needClientAuth", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether clients of the AdminServer must show a certificate.";
    "admin.portUnification", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether the AdminServer's port takes HTTP and HTTPS.";
    "admin.rateLimiterIntervalInMS", ZooKeeperProperty, Long, Some("300000"), Any,
        "The shortest time between two snapshots, or two restores, over the AdminServer, in milliseconds.";
    "admin.restore.enabled", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether the AdminServer restores snapshots.";
    "admin.serverAddress", ZooKeeperProperty, String, Some("0.0.0.0"), Any,
        "The address on which the AdminServer listens.",
        Acts;
    "admin.serverPort", ZooKeeperProperty, Int, Some("8080"), Any,
        "The port on which the AdminServer listens.",
        Differs("0 takes a free port. If the default is taken, the node does without it.");
    "admin.snapshot.enabled", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether the AdminServer takes and hands out snapshots.";
}

zookeeper_rows! { METRICS, Nothing(NO_METRICS);
    "jmx.log4j.disable", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether log4j stays out of JMX.",
        Nothing("there is no JVM");
    "jmx.log4j.mbean", ZooKeeperProperty, String, Some("log4j:hierarchy=default"), Any,
        "The name of log4j in JMX.",
        Nothing("there is no JVM");
    "jvm.pause.info-threshold.ms", ZooCfg, Long, Some("1000"), Any,
        "Pauses of the JVM longer than this are logged, in milliseconds.",
        Nothing("there is no JVM");
    "jvm.pause.monitor", ZooCfg, Boolean, Some("false"), Any,
        "Whether pauses of the JVM are watched for.",
        Nothing("there is no JVM");
    "jvm.pause.sleep.time.ms", ZooCfg, Long, Some("500"), Any,
        "How often pauses of the JVM are looked for, in milliseconds.",
        Nothing("there is no JVM");
    "jvm.pause.warn-threshold.ms", ZooCfg, Long, Some("10000"), Any,
        "Pauses of the JVM longer than this are warned about, in milliseconds.",
        Nothing("there is no JVM");
    "messageTracker.BufferSize", ZooKeeperProperty, Int, Some("10"), Any,
        "How many messages between leader and follower are kept for the log.";
    "messageTracker.Enabled", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether messages between leader and follower are kept for the log.",
        Only(&["false"], NO_METRICS);
    "metricsProvider.N", ZooCfg, String, None, Any,
        "A setting of the class that metricsProvider.className names.";
    "metricsProvider.className", ZooCfg, String, Some("org.apache.zookeeper.metrics.impl.DefaultMetricsProvider"), Any,
        "The class that exports metrics.",
        Differs("With org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider metricsProvider.httpPort is opened, too. /metrics is at admin.serverPort in any case.");
    "metricsProvider.exportJvmInfo", ZooCfg, Boolean, Some("true"), Any,
        "Whether the Prometheus provider exports numbers of the JVM.";
    "metricsProvider.httpHost", ZooCfg, String, Some("0.0.0.0"), Any,
        "The address on which the Prometheus provider listens.",
        Acts;
    "metricsProvider.httpPort", ZooCfg, Int, Some("7000"), Any,
        "The port on which the Prometheus provider listens.",
        Acts;
    "metricsProvider.maxQueueSize", ZooCfg, Int, Some("1000000"), Any,
        "How many measurements may wait in the Prometheus provider.";
    "metricsProvider.numWorkerThreads", ZooCfg, Int, Some("1"), Any,
        "How many threads work off these measurements.";
    "metricsProvider.workerShutdownTimeoutMs", ZooCfg, Long, Some("1000"), Any,
        "How long a stopping server waits for these threads, in milliseconds.";
    "pathStats.delay", ZooKeeperProperty, Long, Some("5"), Any,
        "How often the busiest paths are computed, in seconds.";
    "pathStats.enabled", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether the busiest paths are computed.",
        Only(&["false"], NO_METRICS);
    "pathStats.initialDelay", ZooKeeperProperty, Long, Some("5"), Any,
        "How long after the start the busiest paths are first computed, in seconds.";
    "pathStats.maxDepth", ZooKeeperProperty, Int, Some("6"), Any,
        "Down to which depth the busiest paths are told apart.";
    "pathStats.sampleRate", ZooKeeperProperty, Double, Some("0.1"), Any,
        "The share of requests that the busiest paths are computed from.";
    "pathStats.slotCapacity", ZooKeeperProperty, Int, Some("60"), Any,
        "How many spans of time the busiest paths are computed from.";
    "pathStats.slotDuration", ZooKeeperProperty, Int, Some("15"), Any,
        "The length of such a span, in seconds.";
    "pathStats.topPathMax", ZooKeeperProperty, Int, Some("20"), Any,
        "How many of the busiest paths are shown.";
}
