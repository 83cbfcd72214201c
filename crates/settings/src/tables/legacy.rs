//! Broker keys of ZooKeeper-mode Kafka 3.9 that Kafka 4 dropped and that operators still have in their files.
//!
//! Names, types, defaults and ranges are those of Kafka 3.9; the sentences are our own.
use super::server_rows;

server_rows! { LEGACY, OlderKafka, WhenSet, Acts;
    "auto.include.jmx.reporter", Boolean, Some("true"), Any, ReadOnly,
        "Whether JMX metrics were on without being listed in metric.reporters.",
        Nothing(NO_METRICS);
    "broker.id.generation.enable", Boolean, Some("true"), Any, ReadOnly,
        "Whether a broker without a number got one from ZooKeeper.",
        Nothing("a node without a number keeps that of its folders, and is node 0 in new ones; set node.id");
    "control.plane.listener.name", String, None, Any, ReadOnly,
        "The listener that was kept for the controller's requests.",
        Nothing("the controller calls no broker; every broker follows the tree");
    "controlled.shutdown.max.retries", Int, Some("3"), Any, ReadOnly,
        "How often a stopping broker tried to hand its leaderships over.",
        Nothing("a stopping node tries until its leaderships have moved or its time is up");
    "controlled.shutdown.retry.backoff.ms", Long, Some("5000"), Any, ReadOnly,
        "How long a stopping broker waited between those tries, in milliseconds.",
        Nothing("a stopping node tries until its leaderships have moved or its time is up");
    "delegation.token.master.key", Password, None, Any, ReadOnly,
        "The older name of delegation.token.secret.key.",
        Acts;
    "eligible.leader.replicas.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether replicas that left the in-sync set safely may lead again.",
        Nothing("a replica that left the in-sync set leads again only by an unclean election");
    "group.coordinator.new.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether the newer group coordinator was used.",
        Nothing("there is one coordinator for groups");
    "group.share.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether share groups were offered.",
        Nothing("the feature share.version says whether share groups are offered; kafka-features.sh changes it");
    "group.share.max.groups", Short, Some("10"), Between(1, 100), ReadOnly,
        "How many share groups a broker accepted.",
        Nothing("the number of share groups has no limit");
    "inter.broker.protocol.version", String, Some("3.9-IV0"), Any, ReadOnly,
        "The version in which ZooKeeper-mode brokers talked to each other.",
        Nothing("nodes agree on the versions of requests by themselves");
    "leader.imbalance.per.broker.percentage", Int, Some("10"), Any, ReadOnly,
        "The share of a broker's preferred leaderships, in percent, that may be with other brokers before \
         the controller moves them back.",
        Differs("Unless it is set, all of them go back, as in Kafka 4.");
    "log.message.downconversion.enable", Boolean, Some("true"), Any, ReadOnly,
        "Whether records were rewritten into old formats for old consumers.",
        Only(&["false"], "records are served as they are stored; clients older than Kafka 0.11 cannot read");
    "log.message.format.version", String, Some("3.0-IV1"), Any, ReadOnly,
        "The format of records on disk.",
        Nothing("records are stored in the current format only");
    "log.message.timestamp.difference.max.ms", Long, Some("9223372036854775807"), AtLeast(0), ReadOnly,
        "The older setting for how far timestamps may lie from the clock, in milliseconds. Use \
         log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms.",
        Differs("The older name of log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms, which win if they are set.");
    "metadata.log.segment.min.bytes", Int, Some("8388608"), AtLeast(12), ReadOnly,
        "Overrode the smallest segment of the metadata log, in bytes, for tests.",
        Nothing(FOR_DEVELOPERS);
    "offsets.commit.required.acks", Short, Some("-1"), Any, ReadOnly,
        "The acks of an offset commit.",
        Only(&["-1"], "a commit always waits for the replicas in sync");
    "password.encoder.cipher.algorithm", String, Some("AES/CBC/PKCS5Padding"), Any, ReadOnly,
        "The cipher that protected passwords in ZooKeeper.",
        Nothing(NO_STORED_PASSWORDS);
    "password.encoder.iterations", Int, Some("4096"), AtLeast(1024), ReadOnly,
        "The key derivation rounds for passwords in ZooKeeper.",
        Nothing(NO_STORED_PASSWORDS);
    "password.encoder.key.length", Int, Some("128"), AtLeast(8), ReadOnly,
        "The key length for passwords in ZooKeeper.",
        Nothing(NO_STORED_PASSWORDS);
    "password.encoder.keyfactory.algorithm", String, None, Any, ReadOnly,
        "The key derivation for passwords in ZooKeeper.",
        Nothing(NO_STORED_PASSWORDS);
    "password.encoder.old.secret", Password, None, Any, ReadOnly,
        "The secret before password.encoder.secret.",
        Nothing(NO_STORED_PASSWORDS);
    "password.encoder.secret", Password, None, Any, ReadOnly,
        "The secret that protected passwords in ZooKeeper.",
        Nothing(NO_STORED_PASSWORDS);
    "reserved.broker.max.id", Int, Some("1000"), AtLeast(0), ReadOnly,
        "The largest number that could be given to a broker by hand.",
        Nothing("every number may be given by hand, node.id");
    "zookeeper.clientCnxnSocket", String, None, Any, ReadOnly,
        "The class of the connection to ZooKeeper.",
        Nothing(TREE_INSIDE);
    "zookeeper.connect", String, None, Any, ReadOnly,
        "The ZooKeeper servers that hold the cluster's metadata, as host:port pairs with an optional \
         chroot. Unset means the ensemble inside this process.",
        Differs("It may only name this cluster's own ZooKeeper port. The path at its end counts when the cluster begins; \
                 later Kafka's znodes stay where they are.");
    "zookeeper.connection.timeout.ms", Int, None, Any, ReadOnly,
        "How long connecting to ZooKeeper may take, in milliseconds. Unset means the session timeout.",
        Nothing(TREE_INSIDE);
    "zookeeper.max.in.flight.requests", Int, Some("10"), AtLeast(1), ReadOnly,
        "How many requests to ZooKeeper may be unanswered at a time.",
        Nothing(TREE_INSIDE);
    "zookeeper.metadata.migration.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether metadata moves from ZooKeeper to KRaft.",
        Nothing("the metadata already is in znodes and stays there");
    "zookeeper.metadata.migration.min.batch.size", Int, Some("200"), AtLeast(1), ReadOnly,
        "The batch size of that move.",
        Nothing("the metadata already is in znodes and stays there");
    "zookeeper.session.timeout.ms", Int, Some("18000"), Any, ReadOnly,
        "The session timeout of the broker's own ZooKeeper session, in milliseconds.",
        Differs("The older name of broker.session.timeout.ms, which wins if both are set.");
    "zookeeper.set.acl", Boolean, Some("false"), Any, ReadOnly,
        "Whether the znodes of Kafka are readable by all and writable by nodes alone, and those with passwords readable by nodes alone.",
        Differs("An authorizer does the same.");
    "zookeeper.ssl.cipher.suites", List, None, Any, ReadOnly,
        "The cipher suites for TLS to ZooKeeper.",
        Nothing(TREE_INSIDE);
    "zookeeper.ssl.client.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether the connection to ZooKeeper uses TLS.",
        Nothing(TREE_INSIDE);
    "zookeeper.ssl.crl.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether revocation lists are checked for TLS to ZooKeeper.",
        Nothing(TREE_INSIDE);
    "zookeeper.ssl.enabled.protocols", List, None, Any, ReadOnly,
        "The versions of TLS to ZooKeeper.",
        Nothing(TREE_INSIDE);
    "zookeeper.ssl.endpoint.identification.algorithm", String, Some("HTTPS"), Any, ReadOnly,
        "How ZooKeeper's certificate is matched to its host name.",
        Nothing(TREE_INSIDE);
    "zookeeper.ssl.keystore.location", String, None, Any, ReadOnly,
        "The key store for TLS to ZooKeeper.",
        Nothing(TREE_INSIDE);
    "zookeeper.ssl.keystore.password", Password, None, Any, ReadOnly,
        "The password of that key store.",
        Nothing(TREE_INSIDE);
    "zookeeper.ssl.keystore.type", String, None, Any, ReadOnly,
        "The format of that key store.",
        Nothing(TREE_INSIDE);
    "zookeeper.ssl.ocsp.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether certificates are checked online for TLS to ZooKeeper.",
        Nothing(TREE_INSIDE);
    "zookeeper.ssl.protocol", String, Some("TLSv1.2"), Any, ReadOnly,
        "The protocol with which a TLS context to ZooKeeper is made.",
        Nothing(TREE_INSIDE);
    "zookeeper.ssl.truststore.location", String, None, Any, ReadOnly,
        "The trust store for TLS to ZooKeeper.",
        Nothing(TREE_INSIDE);
    "zookeeper.ssl.truststore.password", Password, None, Any, ReadOnly,
        "The password of that trust store.",
        Nothing(TREE_INSIDE);
    "zookeeper.ssl.truststore.type", String, None, Any, ReadOnly,
        "The format of that trust store.",
        Nothing(TREE_INSIDE);
}
