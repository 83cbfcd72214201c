//! Broker keys of the node itself.
//!
//! Names, types, defaults and ranges are those of Kafka 4.3; the sentences are our own.
use super::server_rows;

server_rows! { SERVER, Kafka, Always, Acts;
    "background.threads", Int, Some("10"), AtLeast(1), ClusterWide,
        "How many threads do the broker's background work.",
        Nothing(ONE_POOL);
    "broker.heartbeat.interval.ms", Int, Some("2000"), Any, ReadOnly,
        "How often a broker tells the controller that it is alive, in milliseconds.",
        Nothing("a broker lives as long as its ZooKeeper session; broker.session.timeout.ms says how long it may be silent");
    "broker.id", Int, Some("0"), Any, ReadOnly,
        "The number of this broker, the older name of node.id. When only one of the two is set, the other \
         one follows.";
    "broker.rack", String, None, Any, ReadOnly,
        "Where this broker stands. Replica placement spreads over racks, and consumers may fetch from \
         their own.";
    "broker.session.timeout.ms", Int, Some("9000"), Any, ReadOnly,
        "How long a broker may stay silent before the controller takes it for gone, in milliseconds.";
    "config.providers", List, Some(""), LIST, ClusterWide,
        "Names of plug-ins that fill in values written as ${provider:path:key}.",
        Differs("Those of Kafka itself are known: FileConfigProvider, EnvVarConfigProvider and DirectoryConfigProvider.");
    "controlled.shutdown.enable", Boolean, Some("true"), Any, ReadOnly,
        "Whether a stopping broker first hands its leaderships over.";
    "controller.socket.timeout.ms", Int, Some("30000"), Any, ReadOnly,
        "How long the controller waits for a broker on its channel, in milliseconds.",
        Nothing("the controller calls no broker; every broker follows the tree");
    "delete.records.purgatory.purge.interval.requests", Int, Some("1"), Any, ReadOnly,
        "After how many finished requests the waiting list of DeleteRecords is tidied.",
        Nothing(NO_PURGATORY);
    "fetch.purgatory.purge.interval.requests", Int, Some("1000"), Any, ReadOnly,
        "After how many finished requests the waiting list of Fetch is tidied.",
        Nothing(NO_PURGATORY);
    "initial.broker.registration.timeout.ms", Int, Some("60000"), Any, ReadOnly,
        "How long a starting broker tries to register before it gives up, in milliseconds.",
        Nothing("a start has no time limit; set one where the service is managed (TimeoutStartSec=)");
    "node.id", Int, Some("0"), AtLeast(0), ReadOnly,
        "The number of this node, unique in the cluster.";
    "num.io.threads", Int, Some("8"), AtLeast(1), ClusterWide,
        "How many threads work on requests, disk access included.",
        Nothing(ONE_POOL);
    "num.network.threads", Int, Some("3"), AtLeast(1), ClusterWide,
        "How many threads read requests from the network and write answers to it, for each listener.",
        Nothing(ONE_POOL);
    "process.roles", List, Some("broker,controller"), non_empty_list_of(&["broker", "controller"]), ReadOnly,
        "What this process is: a broker, a controller, or both.",
        Differs("Every node is a broker and can become the controller; the role `controller` only says whether the node must be a voter.");
    "producer.purgatory.purge.interval.requests", Int, Some("1000"), Any, ReadOnly,
        "After how many finished requests the waiting list of Produce is tidied.",
        Nothing(NO_PURGATORY);
    "share.fetch.purgatory.purge.interval.requests", Int, Some("1000"), Any, ReadOnly,
        "After how many finished requests the waiting list of ShareFetch is tidied.",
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
        Nothing("a start has no time limit; set one where the service is managed (TimeoutStartSec=)");
    "unstable.api.versions.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether request versions that are still in development are offered.",
        Only(&["false"], FOR_DEVELOPERS);
    "unstable.feature.versions.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether feature levels that are still in development may be used.",
        Only(&["false"], FOR_DEVELOPERS);
}
