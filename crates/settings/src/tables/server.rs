//! Broker keys of the node itself.
//!
//! Names, types, defaults and ranges are those of Kafka 4.3; the sentences are our own.
use super::server_rows;

server_rows! { SERVER, Kafka, Always, Acts;
    "background.threads", Int, Some("10"), AtLeast(1), ClusterWide,
        "How many threads do the broker's background work.",
        Nothing(ONE_POOL);
    "broker.heartbeat.interval.ms", Int, Some("2000"), Any, ReadOnly,
        "The interval between broker heartbeats to the controller, in milliseconds.",
        Nothing("a broker's liveness is its ZooKeeper session; set the timeout with broker.session.timeout.ms");
    "broker.id", Int, Some("0"), Any, ReadOnly,
        "The broker ID, the older name of node.id. Setting either one sets both.";
    "broker.rack", String, None, Any, ReadOnly,
        "The broker's rack, used for rack-aware replica placement and follower fetching.";
    "broker.session.timeout.ms", Int, Some("9000"), Any, ReadOnly,
        "How long a broker can be unresponsive before the controller considers it failed, in milliseconds.";
    "config.providers", List, Some(""), LIST, ClusterWide,
        "Names of plug-ins that fill in values written as ${provider:path:key}.",
        Differs("Kafka's built-in providers are supported: FileConfigProvider, EnvVarConfigProvider and DirectoryConfigProvider.");
    "controlled.shutdown.enable", Boolean, Some("true"), Any, ReadOnly,
        "Whether a broker transfers partition leadership before it shuts down.";
    "controller.socket.timeout.ms", Int, Some("30000"), Any, ReadOnly,
        "How long the controller waits for a broker on its channel, in milliseconds.",
        Nothing("the controller sends no requests to brokers; they read metadata from the tree");
    "delete.records.purgatory.purge.interval.requests", Int, Some("1"), Any, ReadOnly,
        "The purge interval of the DeleteRecords purgatory, in requests.",
        Nothing(NO_PURGATORY);
    "fetch.purgatory.purge.interval.requests", Int, Some("1000"), Any, ReadOnly,
        "The purge interval of the Fetch purgatory, in requests.",
        Nothing(NO_PURGATORY);
    "initial.broker.registration.timeout.ms", Int, Some("60000"), Any, ReadOnly,
        "How long a starting broker tries to register before it gives up, in milliseconds.",
        Nothing("startup has no timeout; set one in the service manager (TimeoutStartSec=)");
    "node.id", Int, Some("0"), AtLeast(0), ReadOnly,
        "The node ID, which must be unique in the cluster.";
    "num.io.threads", Int, Some("8"), AtLeast(1), ClusterWide,
        "The number of request handler threads, which also perform disk I/O.",
        Nothing(ONE_POOL);
    "num.network.threads", Int, Some("3"), AtLeast(1), ClusterWide,
        "The number of network threads per listener.",
        Nothing(ONE_POOL);
    "process.roles", List, Some("broker,controller"), non_empty_list_of(&["broker", "controller"]), ReadOnly,
        "The roles of this process: broker, controller, or both.",
        Differs("Every node is a broker and can become the controller; the role `controller` only determines whether the node must be a voter.");
    "producer.purgatory.purge.interval.requests", Int, Some("1000"), Any, ReadOnly,
        "The purge interval of the Produce purgatory, in requests.",
        Nothing(NO_PURGATORY);
    "share.fetch.purgatory.purge.interval.requests", Int, Some("1000"), Any, ReadOnly,
        "The purge interval of the ShareFetch purgatory, in requests.",
        Nothing(NO_PURGATORY);
}

server_rows! { SERVER_INTERNAL, Kafka, WhenSet, Acts;
    "controller.performance.always.log.threshold.ms", Long, Some("2000"), AtLeast(0), ReadOnly,
        "A controller event slower than this is always logged, in milliseconds.",
        Nothing(FOR_DEVELOPERS);
    "controller.performance.sample.period.ms", Long, Some("60000"), AtLeast(100), ReadOnly,
        "How often the controller logs a summary of its own performance, in milliseconds.",
        Nothing(FOR_DEVELOPERS);
    "server.max.startup.time.ms", Long, Some("9223372036854775807"), AtLeast(0), ReadOnly,
        "How long the node may take to start before it gives up, in milliseconds.",
        Nothing("startup has no timeout; set one in the service manager (TimeoutStartSec=)");
    "unstable.api.versions.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether request versions that are still in development are offered.",
        Only(&["false"], FOR_DEVELOPERS);
    "unstable.feature.versions.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether feature levels that are still in development may be used.",
        Only(&["false"], FOR_DEVELOPERS);
}
