//! Broker keys of ZooKeeper-mode Kafka 3.9 that Kafka 4 dropped and that operators still have in their files.
//!
//! Names, types, defaults and ranges are those of Kafka 3.9; the sentences are our own.
use super::server_rows;

server_rows! { LEGACY, OlderKafka, WhenSet, Acts;
    "auto.include.jmx.reporter", Boolean, Some("true"), Any, ReadOnly,
        "Whether JMX metrics were on without being listed in metric.reporters.",
        Nothing(NO_METRICS);
    "broker.id.generation.enable", Boolean, Some("true"), Any, ReadOnly,
        "Whether broker IDs were generated through ZooKeeper.",
        Nothing("a node without an ID uses the one in its data directories, or 0 if they are new; set node.id");
    "control.plane.listener.name", String, None, Any, ReadOnly,
        "The listener that was kept for the controller's requests.",
        Nothing("the controller sends no requests to brokers; they read metadata from the tree");
    "controlled.shutdown.max.retries", Int, Some("3"), Any, ReadOnly,
        "The number of retries of a controlled shutdown.",
        Nothing("controlled shutdown retries until it succeeds or times out");
    "controlled.shutdown.retry.backoff.ms", Long, Some("5000"), Any, ReadOnly,
        "The backoff between controlled shutdown retries, in milliseconds.",
        Nothing("controlled shutdown retries until it succeeds or times out");
    "delegation.token.master.key", Password, None, Any, ReadOnly,
        "The older name of delegation.token.secret.key.",
        Acts;
    "eligible.leader.replicas.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether eligible leader replicas (ELR) were enabled.",
        Nothing("eligible leader replicas are managed automatically");
    "group.coordinator.new.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether the newer group coordinator was used.",
        Nothing("there is only one group coordinator implementation");
    "group.share.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether share groups were offered.",
        Nothing("the feature share.version enables share groups; change it with kafka-features.sh");
    "group.share.max.groups", Short, Some("10"), Between(1, 100), ReadOnly,
        "How many share groups a broker accepted.",
        Nothing("the number of share groups has no limit");
    "inter.broker.protocol.version", String, Some("3.9-IV0"), Any, ReadOnly,
        "The inter-broker protocol version in ZooKeeper mode.",
        Nothing("nodes negotiate request versions automatically");
    "leader.imbalance.per.broker.percentage", Int, Some("10"), Any, ReadOnly,
        "The leader imbalance per broker, in percent, above which the controller elects preferred leaders.",
        Differs("If unset, any imbalance is corrected, as in Kafka 4.");
    "log.message.downconversion.enable", Boolean, Some("true"), Any, ReadOnly,
        "Whether records were down-converted for old consumers.",
        Only(&["false"], "records are served as they are stored; clients older than Kafka 0.11 cannot read");
    "log.message.format.version", String, Some("3.0-IV1"), Any, ReadOnly,
        "The format of records on disk.",
        Nothing("records are stored in the current format only");
    "log.message.timestamp.difference.max.ms", Long, Some("9223372036854775807"), AtLeast(0), ReadOnly,
        "The older setting for how far timestamps may differ from the clock, in milliseconds. Use \
         log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms.",
        Differs("The older name of log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms, which take precedence if they are set.");
    "metadata.log.segment.min.bytes", Int, Some("8388608"), AtLeast(12), ReadOnly,
        "Overrode the smallest segment of the metadata log, in bytes, for tests.",
        Nothing(FOR_DEVELOPERS);
    "offsets.commit.required.acks", Short, Some("-1"), Any, ReadOnly,
        "The acks of an offset commit.",
        Only(&["-1"], "an offset commit always waits for the ISR");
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
        "The previous value of password.encoder.secret.",
        Nothing(NO_STORED_PASSWORDS);
    "password.encoder.secret", Password, None, Any, ReadOnly,
        "The secret that protected passwords in ZooKeeper.",
        Nothing(NO_STORED_PASSWORDS);
    "reserved.broker.max.id", Int, Some("1000"), AtLeast(0), ReadOnly,
        "The highest broker ID that could be set manually.",
        Nothing("node.id has no reserved range");
    "zookeeper.clientCnxnSocket", String, None, Any, ReadOnly,
        "The class of the connection to ZooKeeper.",
        Nothing(TREE_INSIDE);
    "zookeeper.connect", String, None, Any, ReadOnly,
        "The ZooKeeper servers that hold the cluster's metadata, as host:port pairs with an optional \
         chroot. Unset means the ensemble inside this process.",
        Differs("It must refer to this cluster's own ZooKeeper port. The chroot applies only at \
                 bootstrap; Kafka's znodes are not moved later.");
    "zookeeper.connection.timeout.ms", Int, None, Any, ReadOnly,
        "How long connecting to ZooKeeper may take, in milliseconds. Unset means the session timeout.",
        Nothing(TREE_INSIDE);
    "zookeeper.max.in.flight.requests", Int, Some("10"), AtLeast(1), ReadOnly,
        "The maximum number of in-flight requests to ZooKeeper.",
        Nothing(TREE_INSIDE);
    "zookeeper.metadata.migration.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether ZooKeeper-to-KRaft migration is enabled.",
        Nothing("metadata is always stored in znodes");
    "zookeeper.metadata.migration.min.batch.size", Int, Some("200"), AtLeast(1), ReadOnly,
        "The batch size of ZooKeeper-to-KRaft migration.",
        Nothing("metadata is always stored in znodes");
    "zookeeper.session.timeout.ms", Int, Some("18000"), Any, ReadOnly,
        "The session timeout of the broker's own ZooKeeper session, in milliseconds.",
        Differs("The older name of broker.session.timeout.ms, which takes precedence if both are set.");
    "zookeeper.set.acl", Boolean, Some("false"), Any, ReadOnly,
        "Whether Kafka's znodes are world-readable but writable only by nodes. Znodes with passwords are then readable only by nodes.",
        Differs("It is always on with an authorizer, or with a client listener that requires SASL or a certificate.");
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
        "The key store password for TLS to ZooKeeper.",
        Nothing(TREE_INSIDE);
    "zookeeper.ssl.keystore.type", String, None, Any, ReadOnly,
        "The key store format for TLS to ZooKeeper.",
        Nothing(TREE_INSIDE);
    "zookeeper.ssl.ocsp.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether OCSP is enabled for TLS to ZooKeeper.",
        Nothing(TREE_INSIDE);
    "zookeeper.ssl.protocol", String, Some("TLSv1.2"), Any, ReadOnly,
        "The TLS context protocol for connections to ZooKeeper.",
        Nothing(TREE_INSIDE);
    "zookeeper.ssl.truststore.location", String, None, Any, ReadOnly,
        "The trust store for TLS to ZooKeeper.",
        Nothing(TREE_INSIDE);
    "zookeeper.ssl.truststore.password", Password, None, Any, ReadOnly,
        "The trust store password for TLS to ZooKeeper.",
        Nothing(TREE_INSIDE);
    "zookeeper.ssl.truststore.type", String, None, Any, ReadOnly,
        "The trust store format for TLS to ZooKeeper.",
        Nothing(TREE_INSIDE);
}
