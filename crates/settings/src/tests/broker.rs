//! The settings of brokers.
use super::super::*;
use super::{broker, broker_errors, configs};

fn names(listeners: &[Listener]) -> Vec<String> {
    listeners.iter().map(ToString::to_string).collect()
}

#[test]
fn broker_without_a_file() {
    let broker = BrokerConfig::default();
    assert_eq!(broker.node_id, 0);
    assert_eq!(names(&broker.listeners), ["PLAINTEXT://:9092"]);
    assert_eq!(broker.advertised_listeners, broker.listeners);
    assert_eq!(broker.inter_broker_listener_name, "PLAINTEXT");
    assert_eq!(broker.log_dirs, ["./zoolog-data"]);
    assert_eq!(
        (broker.topics.partitions, broker.topics.auto_create_enable, broker.topics.delete_enable),
        (1, true, true)
    );
    assert_eq!((broker.offsets.topic_partitions, broker.offsets.topic_replication_factor), (50, 3));
    assert_eq!(
        (broker.groups.initial_rebalance_delay_ms, broker.groups.min_session_timeout_ms),
        (3000, 6000)
    );
    assert_eq!(broker.network.fetch_session_slots_max, 1000);
    assert_eq!(broker.transactions.producer_id_expiration_ms, 86_400_000);
    assert_eq!(broker.zookeeper.session_timeout_ms, 9_000);
    assert_eq!(broker.replication.leader_throttled_bytes_per_second, i64::MAX);
    assert!(broker.quorum_voters.is_empty());
}

#[test]
fn broker_of_a_zookeeper_mode_file() {
    let (broker, warnings) = BrokerConfig::from_file([
        ("broker.id", "7"),
        ("zookeeper.connect", "zk1:2181,zk2:2181/kafka"),
        ("zookeeper.connection.timeout.ms", "18000"),
        ("inter.broker.protocol.version", "3.9"),
        ("log.dirs", "/var/lib/a, /var/lib/b"),
        ("my.plugin.setting", "x"),
        ("metric.reporters", "com.example.Reporter"),
    ])
    .expect("operators have such files");
    assert_eq!(broker.node_id, 7);
    assert_eq!(broker.zookeeper.connect.as_deref(), Some("zk1:2181,zk2:2181/kafka"));
    assert_eq!(broker.log_dirs, ["/var/lib/a", "/var/lib/b"]);
    assert_eq!(broker.file_value("my.plugin.setting"), Some("x"));
    let warnings: Vec<String> = warnings.iter().map(ToString::to_string).collect();
    assert_eq!(
        warnings,
        [
            "inter.broker.protocol.version has no effect: nodes negotiate request versions automatically",
            "metric.reporters=com.example.Reporter has no effect: Java classes cannot be loaded into this server; remove the key",
            "my.plugin.setting is not a ZooKeeper or Kafka configuration key; it is ignored",
            "zookeeper.connection.timeout.ms has no effect: the tree is inside this process, so there is no connection to it",
        ]
    );
}

#[test]
fn broker_id_and_node_id_are_synonyms() {
    assert_eq!(broker(&[("broker.id", "3")]).value("node.id"), Some(ConfigValue::Int(3)));
    assert_eq!(broker(&[("node.id", "3")]).value("broker.id"), Some(ConfigValue::Int(3)));
    assert_eq!(broker(&[("broker.id", "-1")]).node_id, 0);
    assert_eq!(broker(&[("broker.id", "3"), ("node.id", "3")]).node_id, 3);
    assert_eq!(
        broker_errors(&[("broker.id", "3"), ("node.id", "4")]),
        "node.id and broker.id must be equal if both are set"
    );
    assert!(broker_errors(&[("node.id", "-2")]).contains("node.id: Value must be at least 0"));
}

#[test]
fn broker_reports_all_bad_values_at_once() {
    let errors = broker_errors(&[
        ("num.partitions", "0"),
        ("log.retention.ms", "soon"),
        ("listener.name.internal.max.connections", "-1"),
        ("offsets.topic.replication.factor", "70000"),
    ]);
    assert_eq!(
        errors,
        "Invalid value -1 for configuration listener.name.internal.max.connections: Value must be at least 0\n\
         Invalid value soon for configuration log.retention.ms: Not a number of type LONG\n\
         Invalid value 0 for configuration num.partitions: Value must be at least 1\n\
         Invalid value 70000 for configuration offsets.topic.replication.factor: Not a number of type SHORT"
    );
}

#[test]
fn broker_listeners() {
    let broker = broker(&[
        ("listeners", "internal://0.0.0.0:9092,EXTERNAL://[::1]:9094,CTRL://:9093"),
        ("listener.security.protocol.map", "INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT,CTRL:PLAINTEXT"),
        ("advertised.listeners", "INTERNAL://b1.example:9092,EXTERNAL://203.0.113.1:19094"),
        ("inter.broker.listener.name", "internal"),
        ("controller.listener.names", "CTRL"),
    ]);
    assert_eq!(
        names(&broker.listeners),
        ["INTERNAL://0.0.0.0:9092", "EXTERNAL://[::1]:9094", "CTRL://:9093"]
    );
    assert_eq!(
        names(&broker.advertised_listeners),
        ["INTERNAL://b1.example:9092", "EXTERNAL://203.0.113.1:19094"]
    );
    assert_eq!(broker.inter_broker_listener_name, "INTERNAL");
    assert_eq!(broker.controller_listener_names, ["CTRL"]);
    assert_eq!(broker.listener_protocol("external"), Some(SecurityProtocol::Plaintext));
}

#[test]
fn broker_advertises_its_listeners_but_no_meta_address() {
    let defaulted = broker(&[
        ("listeners", "PLAINTEXT://0.0.0.0:9092,CONTROLLER://:9093"),
        ("controller.listener.names", "CONTROLLER"),
    ]);
    assert_eq!(names(&defaulted.advertised_listeners), ["PLAINTEXT://:9092"]);
    for host in ["0.0.0.0", "[::]"] {
        let errors = broker_errors(&[("advertised.listeners", &format!("PLAINTEXT://{host}:9092"))]);
        assert!(errors.contains("cannot be advertised"), "{errors}");
    }
}

#[test]
fn broker_listeners_that_are_refused() {
    let refused = |pairs: &[(&str, &str)], part: &str| {
        let errors = broker_errors(pairs);
        assert!(errors.contains(part), "{errors}");
    };
    refused(&[("listeners", "PLAINTEXT:9092")], "NAME://host:port");
    refused(&[("listeners", "PLAINTEXT://h:99999")], "NAME://host:port");
    refused(&[("listeners", "PLAINTEXT://h o:1")], "NAME://host:port");
    refused(&[("listeners", "MINE://:9092")], "No security protocol defined for listener MINE");
    refused(&[("listeners", "PLAINTEXT://a:1,PLAINTEXT://b:2")], "same name");
    refused(
        &[
            ("listeners", "PLAINTEXT://:9092,OTHER://:9092"),
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT"),
        ],
        "share a port",
    );
    refused(&[("listener.security.protocol.map", "PLAINTEXT:WHAT")], "Invalid security protocol `WHAT`");
    refused(&[("listener.security.protocol.map", "PLAINTEXT")], "name:protocol");
    refused(
        &[
            ("advertised.listeners", "OTHER://h:1"),
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT"),
        ],
        "must be defined in listeners",
    );
    refused(&[("inter.broker.listener.name", "MINE")], "inter.broker.listener.name is MINE");
    refused(
        &[("inter.broker.listener.name", "PLAINTEXT"), ("security.inter.broker.protocol", "PLAINTEXT")],
        "only one of",
    );
    refused(
        &[("listeners", "CONTROLLER://:9093"), ("controller.listener.names", "CONTROLLER")],
        "Brokers need a listener for clients",
    );
}

#[test]
fn broker_two_address_families_may_share_a_port() {
    let map = ("listener.security.protocol.map", "FOUR:PLAINTEXT,SIX:PLAINTEXT");
    let broker = broker(&[
        ("listeners", "FOUR://127.0.0.1:9092,SIX://[::1]:9092"),
        map,
        ("inter.broker.listener.name", "FOUR"),
    ]);
    assert_eq!(broker.listeners.len(), 2);
    assert_eq!(
        super::broker(&[("listeners", "FOUR://:0,SIX://:0"), map, ("inter.broker.listener.name", "SIX")])
            .listeners
            .len(),
        2
    );
}

#[test]
fn broker_settings_that_contradict() {
    for (pairs, part) in [
        (&[("log.retention.ms", "0")][..], "log.retention.ms must be -1"),
        (&[("log.roll.ms", "0")], "log.roll.ms must be"),
        (&[("log.roll.jitter.ms", "-1")], "log.roll.jitter.ms must not"),
        (&[("log.cleaner.threads", "200")], "1 MiB for each"),
        (
            &[("log.cleaner.min.compaction.lag.ms", "9"), ("log.cleaner.max.compaction.lag.ms", "8")],
            "log.cleaner.min.compaction.lag.ms must not",
        ),
        (
            &[("replica.fetch.wait.max.ms", "40000")],
            "replica.fetch.wait.max.ms must not be longer than replica.socket.timeout.ms",
        ),
        (&[("queued.max.request.bytes", "5")], "queued.max.request.bytes must"),
        (&[("max.connections.per.ip", "0")], "max.connections.per.ip can be 0 only"),
        (&[("max.connections.per.ip.overrides", "h:x")], "host:limit"),
        (&[("super.users", "User:ann;bob")], "invalid principal \"bob\""),
        (&[("connections.max.idle.ms", "50")], "connection.failed.authentication.delay.ms must"),
        (&[("group.coordinator.rebalance.protocols", "consumer")], "must contain classic"),
        (&[("group.consumer.assignors", "uniform,com.example.Mine")], "supports only uniform and range"),
        (
            &[("group.consumer.session.timeout.ms", "1000")],
            "group.consumer.session.timeout.ms must be greater than or equal to group.consumer.min.session.timeout.ms",
        ),
        (
            &[
                ("group.consumer.max.heartbeat.interval.ms", "50000"),
                ("group.consumer.heartbeat.interval.ms", "45000"),
            ],
            "group.consumer.heartbeat.interval.ms must be less than",
        ),
        (&[("group.share.max.share.sessions", "100")], "group.share.max.share.sessions must be"),
    ] {
        let errors = broker_errors(pairs);
        assert!(errors.contains(part), "{errors}");
    }
    let limits = broker(&[
        ("max.connections.per.ip", "0"),
        ("max.connections.per.ip.overrides", "127.0.0.1:200, ::1:5"),
    ]);
    assert_eq!(
        limits.max_connections_per_ip_overrides,
        [("127.0.0.1".to_owned(), 200), ("::1".to_owned(), 5)]
    );
    let access = broker(&[("super.users", "User:CN=node-1,O=x;User:ann")]).access;
    let supers = ["User:CN=node-1,O=x", "User:ann"].map(|name| name.parse().expect("a principal"));
    assert_eq!((access.super_users, access.allow_everyone_if_no_acl_found), (supers.into(), false));
    assert_eq!(broker(&[("log.cleaner.threads", "0")]).log.cleaner_threads, 0);
}

#[test]
fn a_client_listener_that_authenticates_protects_kafkas_znodes() {
    let protects = |clients: &str, quorum: &str, more: (&str, &str)| {
        let map = format!("CLIENTS:{clients},CONTROLLER:{quorum}");
        let config = broker(&[
            ("listeners", "CLIENTS://:9092,CONTROLLER://:9093"),
            ("listener.security.protocol.map", &map),
            ("controller.listener.names", "CONTROLLER"),
            ("inter.broker.listener.name", "CLIENTS"),
            more,
        ]);
        config.access.protects_znodes
    };
    assert!(protects("SASL_PLAINTEXT", "PLAINTEXT", ("zookeeper.set.acl", "false")));
    assert!(protects("SSL", "PLAINTEXT", ("listener.name.clients.ssl.client.auth", "required")));
    assert!(!protects("SSL", "PLAINTEXT", ("ssl.client.auth", "requested")));
    assert!(!protects("PLAINTEXT", "SASL_SSL", ("ssl.client.auth", "required")));
}

#[test]
fn an_authorizer_without_super_users_is_warned_about() {
    let class = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let warnings = |pairs: &[(&str, &str)]| {
        let (config, warnings) = BrokerConfig::from_file(pairs.iter().copied()).expect("good settings");
        assert!(config.access.has_authorizer && config.access.protects_znodes);
        warnings.len()
    };
    assert_eq!(warnings(&[class]), 1);
    assert_eq!(warnings(&[class, ("super.users", "User:ann")]), 0);
    assert_eq!(warnings(&[class, ("allow.everyone.if.no.acl.found", "true")]), 0);
    let unknown = BrokerConfig::from_file([("authorizer.class.name", "org.example.Mine")]);
    let error = unknown.expect_err("nobody knows it")[0].to_string();
    assert!(error.contains("StandardAuthorizer"), "{error}");
}

#[test]
fn unsupported_broker_settings_are_rejected() {
    let refused = broker_configs().iter().filter_map(|row| match row.effect {
        Effect::Refused(reason) => Some((row, reason)),
        _ => None,
    });
    for (row, reason) in refused {
        let value = if row.config_type == ConfigType::Boolean { "true" } else { "something" };
        let errors = broker_errors(&[(row.name, value)]);
        assert!(errors.contains(reason), "{errors}");
    }
    assert!(STATIC_HERE.iter().all(|key| broker_config(key).is_some_and(|row| !row.is_read_only())));
}

/// The warnings about a file with these settings.
fn warnings(pairs: &[(&str, &str)]) -> Vec<String> {
    let (_, warnings) =
        BrokerConfig::from_file(pairs.iter().copied()).unwrap_or_else(|errors| panic!("{errors:?}"));
    warnings.iter().map(ToString::to_string).collect()
}

#[test]
fn a_key_without_effect_causes_a_warning() {
    for row in broker_configs().iter().filter(|row| matches!(row.effect, Effect::Nothing(_))) {
        let value = match (row.default, row.config_type) {
            (Some(default), _) if !default.is_empty() => default,
            (_, ConfigType::Boolean) => "true",
            (_, ConfigType::Int | ConfigType::Long | ConfigType::Short | ConfigType::Double) => "1",
            _ => "something",
        };
        let reported = warnings(&[(row.name, value)]);
        assert!(
            reported.len() == 1 && reported[0].starts_with(&format!("{} has no effect: ", row.name)),
            "{reported:?}"
        );
    }
    let quiet = [
        ("log.message.downconversion.enable", "false"),
        ("replica.selector.class", ""),
        ("num.partitions", "3"),
    ];
    assert_eq!(warnings(&quiet), [""; 0]);
    let one = warnings(&[("listener.name.internal.num.network.threads", "5")]);
    assert!(one[0].contains("has no effect"), "{one:?}");
    let one = warnings(&[("listener.name.internal.socket.send.buffer.bytes", "5000")]);
    assert!(one[0].contains("applies to all listeners together"), "{one:?}");
    for limit in ["max.connections", "max.connection.creation.rate"] {
        assert_eq!(warnings(&[(&format!("listener.name.internal.{limit}"), "5")]), [""; 0]);
    }
}

#[test]
fn a_listener_has_values_of_its_own_and_passwords_are_not_printed() {
    let broker = broker(&[
        ("connections.max.reauth.ms", "1000"),
        ("listener.name.internal.connections.max.reauth.ms", "2000"),
        ("ssl.keystore.password", "secret-1"),
    ]);
    for (listener, ms) in [("INTERNAL", 2000), ("internal", 2000), ("OUTSIDE", 1000)] {
        let value = broker.of_listener(listener, "connections.max.reauth.ms");
        assert_eq!(value, Some(ConfigValue::Long(ms)), "{listener}");
    }
    assert_eq!(broker.of_listener("INTERNAL", "sasl.jaas.config"), None);
    let printed = format!("{broker:?}");
    assert!(printed.contains("ssl.keystore.password") && !printed.contains("secret-1"), "{printed}");
}

#[test]
fn no_value_of_a_key_that_kafka_4_dropped_stops_the_start() {
    for (key, value) in [
        ("zookeeper.connection.timeout.ms", ""),
        ("reserved.broker.max.id", ""),
        ("zookeeper.session.timeout.ms", "6s"),
        ("log.message.downconversion.enable", "yes"),
        ("leader.imbalance.per.broker.percentage", "a tenth"),
    ] {
        let (broker, _) =
            BrokerConfig::from_file([(key, value)]).unwrap_or_else(|errors| panic!("{errors:?}"));
        assert_eq!(broker.zookeeper.session_timeout_ms, 9_000, "with {key}={value}");
    }
    let reported = warnings(&[("zookeeper.session.timeout.ms", "6s")]);
    assert!(reported.len() == 1 && reported[0].contains("Invalid value 6s"), "{reported:?}");
}

#[test]
fn of_two_names_for_one_thing_both_work_and_the_newer_wins() {
    let timeout = |pairs: &[(&str, &str)]| broker(pairs).zookeeper.session_timeout_ms;
    let (older, newer) = (("zookeeper.session.timeout.ms", "7000"), ("broker.session.timeout.ms", "8000"));
    assert_eq!((timeout(&[older]), timeout(&[newer]), timeout(&[older, newer])), (7_000, 8_000, 8_000));
    assert!(warnings(&[older]).is_empty() && warnings(&[older, newer])[0].contains("older name"));
    let topic = TopicConfig::defaults(&broker(&[("log.message.timestamp.difference.max.ms", "5")]));
    assert_eq!((topic.message_timestamp_before_max_ms, topic.message_timestamp_after_max_ms), (5, 5));
}

#[test]
fn broker_dynamic_settings_written_by_hand_never_break_it() {
    let original = broker(&[("node.id", "1")]);
    let (changed, errors) = original.with_dynamic(
        &configs(&[
            ("message.max.bytes", "lots"),
            ("node.id", "5"),
            ("listeners", "PLAINTEXT://:1"),
            ("max.connections", "9"),
        ]),
        &configs(&[("ssl.keystore.location", "/x"), ("num.io.threads", "3"), ("someone.elses", "x")]),
    );
    let keys: Vec<_> = errors.iter().filter_map(ConfigError::key).collect();
    assert_eq!(keys, ["listeners", "message.max.bytes", "node.id", "ssl.keystore.location"]);
    assert_eq!((changed.node_id, changed.network.max_connections, changed.network.io_threads), (1, 9, 3));
    let (unchanged, errors) =
        changed.with_dynamic(&configs(&[("log.roll.ms", "0"), ("max.connections", "10")]), &ConfigMap::new());
    assert_eq!(unchanged, changed);
    assert_eq!(errors.len(), 1);
}

#[test]
fn broker_quorum_voters() {
    let broker = broker(&[("controller.quorum.voters", "1@a:9092,2@[::1]:9093")]);
    assert_eq!(
        broker.quorum_voters,
        [
            QuorumVoter { id: 1, host: "a".to_owned(), port: 9092 },
            QuorumVoter { id: 2, host: "::1".to_owned(), port: 9093 }
        ]
    );
}
