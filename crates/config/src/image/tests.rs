//! How nodes interpret Compose files written for the other images.
use super::*;
use crate::client_ports::PortSetting;
use crate::load::load_given;
use crate::node_config::NodeConfig;
use tempfile::TempDir;

/// A container with these files and with space-separated `NAME=value` variables, in which `~` stands for a space.
fn reading(files: &[(&str, &str)], variables: &str) -> (TempDir, Result<Reading, String>) {
    let root = tempfile::tempdir().expect("a directory");
    for (name, content) in files {
        let path = root.path().join(name);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        std::fs::write(path, content).expect("a file");
    }
    let pairs = variables.split_whitespace().filter_map(|word| word.split_once('='));
    let read =
        Container::new(pairs.map(|(name, value)| (name.to_owned(), value.replace('~', " "))), root.path())
            .read();
    (root, read)
}

fn node(files: &[(&str, &str)], variables: &str) -> (TempDir, NodeConfig) {
    let (root, read) = reading(files, variables);
    let config = load_given(&base::SystemDisk, &read.expect("it is read").given);
    (root, config.unwrap_or_else(|errors| panic!("{errors:?}")))
}

fn listeners(config: &NodeConfig) -> String {
    config.broker.listeners.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

#[test]
fn variables_become_keys_except_those_for_java_or_kubernetes() {
    let variables = "KAFKA_A_B__C___D=1 KAFKA_HEAP_OPTS=-Xmx1g KAFKA_JMX_PORT=1 KAFKA_PORT=tcp://10.0.0.1:9092 \
        KAFKA_SERVICE_HOST=h KAFKA_SERVICE_PORT_CLIENTS=1 KAFKA_PORT_9092_TCP_ADDR=h ZOOKEEPER_PORT_2181_TCP_PORT=1 \
        KAFKA_OPTS=-Xss1m~-Dcom.example=1~-Djava.security.auth.login.config=/j KAFKA_SSL_KEY_CREDENTIALS=pw";
    let read = reading(&[("etc/kafka/secrets/pw", "secret\n")], variables).1.expect("it is read");
    let pairs: Vec<_> = read.given.variables.iter().map(|it| (&*it.key, &*it.value)).collect();
    assert_eq!(
        pairs,
        [("a.b_c-d", "1"), ("ssl.key.password", "secret"), ("java.security.auth.login.config", "/j")]
    );
    assert!(reading(&[], "KAFKA_SSL_KEY_CREDENTIALS=pw").1.expect_err("no file").contains("secrets/pw"));
}

#[test]
fn a_variable_overrides_the_file_and_the_file_overrides_a_default() {
    let file = (
        "mnt/shared/config/server.properties",
        "num.partitions=2\nlog.dirs=/elsewhere\nlisteners=PLAINTEXT://:1",
    );
    let (_root, config) = node(&[file], "KAFKA_NUM_PARTITIONS=3 KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://k:2");
    assert_eq!((config.broker.topics.partitions, &*listeners(&config)), (3, "PLAINTEXT://:1"));
    assert_eq!(config.log_dirs, [Path::new("/elsewhere")]);
}

#[test]
fn a_broker_listens_on_its_advertised_listeners() {
    let (root, config) = node(&[("data/x", "")], "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:29092");
    assert_eq!(config.broker.listeners.iter().map(|it| it.port).collect::<Vec<_>>(), [29092]);
    assert_eq!(
        (&config.znodes_dir, config.frontends.kafka),
        (&root.path().join("var/lib/kafka/data"), PortSetting::Configured)
    );
}

#[test]
fn an_error_names_its_variable() {
    let given = reading(&[], "KAFKA_NUM_PARTITIONS=many").1.expect("it is read").given;
    let errors = load_given(&base::SystemDisk, &given).expect_err("no number");
    assert!(errors[0].to_string().starts_with("KAFKA_NUM_PARTITIONS: "), "{errors:?}");
}

#[test]
fn a_zookeeper_is_no_broker_and_keeps_its_data_in_its_volumes() {
    let variables = "ZOO_MY_ID=2 ZOO_MAX_CLIENT_CNXNS=7 ZOO_ADMINSERVER_ENABLED=false ZOO_4LW_COMMANDS_WHITELIST=ruok \
        ZOO_AUTOPURGE_SNAPRETAINCOUNT=5 ZOO_SERVERS=server.1=a:2888:3888;2181~server.2=b:2888:3888;2182";
    let (root, config) = node(&[("data/x", ""), ("datalog/x", "")], variables);
    assert_eq!(
        (config.node_id, config.frontends.kafka, config.zookeeper.client_port),
        (2, PortSetting::Closed, 2182)
    );
    assert_eq!((config.cluster.voters.len(), &config.znodes_dir), (2, &root.path().join("datalog")));
    assert!(config.admin.is_empty() && config.warnings.is_empty(), "{:?}", config.warnings);
    assert_eq!(node(&[("data/myid", "1")], variables).1.node_id, 1, "the file counts more");
}

#[test]
fn with_a_zoo_cfg_only_the_id_variable_is_used() {
    let file = ("conf/zoo.cfg", "clientPort=1\nserver.1=a:2888:3888\nserver.2=b:2888:3888");
    let (_root, config) = node(&[file], "ZOO_MY_ID=2 ZOO_CFG_EXTRA=clientPort=2");
    assert_eq!((config.node_id, config.zookeeper.client_port), (2, 1));
}

#[test]
fn confluents_zookeeper_can_be_joined() {
    let (_root, config) = node(
        &[],
        "ZOOKEEPER_CLIENT_PORT=32181 ZOOKEEPER_TICK_TIME=2000 ZOOKEEPER_SERVER_ID=1 KAFKA_JMX_PORT=1",
    );
    assert_eq!(
        (config.node_id, config.frontends.kafka, config.zookeeper.client_port),
        (0, PortSetting::Closed, 32181)
    );
    assert!(listeners(&config).ends_with("CONTROLLER://:2888"), "{}", listeners(&config));
    let (_root, config) = node(&[], "ZOOKEEPER_SERVER_ID=2 ZOOKEEPER_SERVERS=a:2888:3888;b:2888:3888");
    assert_eq!((config.node_id, config.cluster.host()), (2, Some("b")));
}

#[test]
fn a_controller_is_no_broker() {
    let variables = "KAFKA_NODE_ID=1 KAFKA_PROCESS_ROLES=controller KAFKA_LISTENERS=CONTROLLER://:9093 \
        KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093";
    for more in [
        "",
        "KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT",
        "KAFKA_INTER_BROKER_LISTENER_NAME=INSIDE",
        "KAFKA_ADVERTISED_LISTENERS=CONTROLLER://a:9093 KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT",
    ] {
        let (_root, config) = node(&[], &format!("{variables} {more}"));
        assert!(config.warnings.is_empty(), "{more}: {:?}", config.warnings);
        let settings = crate::wiring::settings(config);
        assert!(!settings.is_broker && settings.broker.listeners.len() == 1, "{more}");
    }
}

#[test]
fn a_remote_zookeeper_is_joined_and_its_chroot_is_kept() {
    let read = reading(&[], "KAFKA_ZOOKEEPER_CONNECT=a:2181,b/kafka").1.expect("it is read");
    assert_eq!(read.outside.as_deref(), Some("a:2181,b/kafka"));
    assert_eq!(read.given.variables[0].value, "localhost:2181/kafka");
    let config = load_given(&base::SystemDisk, &read.given).expect("a configuration");
    assert_eq!((config.frontends.zookeeper, &*config.chroot.full("/a")), (PortSetting::Closed, "/kafka/a"));
}

#[test]
fn a_secured_broker_does_not_expose_its_tree() {
    let address = |variables| node(&[], variables).1.zookeeper.client_port_address;
    assert_eq!(address("KAFKA_NODE_ID=1"), None);
    assert_eq!(
        address("KAFKA_NODE_ID=1 KAFKA_SASL_ENABLED_MECHANISMS=SCRAM-SHA-256").as_deref(),
        Some("localhost")
    );
}

#[test]
fn the_image_opens_its_ports_unless_one_is_secured() {
    let config = node(&[], "KAFKA_NUM_PARTITIONS=3").1;
    let hosts =
        [&config.zookeeper.client_port_address, &config.broker.listeners[0].host, &config.admin[0].host];
    assert_eq!((hosts, config.port_notes.len()), ([&None; 3], 0));
    let config = node(&[], "ZOO_CFG_EXTRA=enforce.auth.enabled=true~enforce.auth.schemes=digest").1;
    assert!(listeners(&config).ends_with("CONTROLLER://localhost:2888"), "{}", listeners(&config));
    assert_eq!(
        (config.zookeeper.client_port_address, config.admin[0].host.as_deref()),
        (None, Some("localhost"))
    );
}

#[test]
fn values_have_the_escapes_of_a_properties_file() {
    for (value, expected) in [
        ("a \\\n  b \\\r\n c;", "a b c;"),
        (r#"a=\"b\" \ c"#, r#"a="b"  c"#),
        (r"\\d\n\u00e4ö", "\\d\näö"),
        ("a\\\\\n#b", "a\\\n#b"),
    ] {
        assert_eq!(unescape(value).expect("it is valid"), expected);
    }
    assert_eq!(node(&[], r"KAFKA_BROKER_RACK=a\:b").1.broker.rack.as_deref(), Some("a:b"));
    assert!(
        reading(&[], r"KAFKA_BROKER_RACK=\u1").1.expect_err("it is invalid").contains("KAFKA_BROKER_RACK")
    );
}

#[test]
fn an_unknown_security_variable_stops_the_start() {
    let refused = "ZOO_ENABLE_AUTH=yes ZOO_SERVER_USERS=ann ZOO_SERVER_PASSWORDS=hidden ZOO_TLS_CLIENT_ENABLE=true \
        KAFKA_CFG_AUTHORIZER_CLASS_NAME=x KAFKA_CFG_LISTENERS=SASL_SSL://:1 KAFKA_SSL_CLIENTAUTH=required";
    for files in [&[][..], &[("conf/zoo.cfg", "clientPort=1")]] {
        let (_root, read) = reading(files, refused);
        let errors =
            load_given(&base::SystemDisk, &read.expect("it is read").given).expect_err("it is refused");
        assert_eq!(errors.len(), refused.split_whitespace().count(), "{errors:?}");
        assert!(!format!("{errors:?}").contains("hidden"));
    }
    let harmless = "ZOO_ENABLE_AUTH=no ZOOKEEPER_REQUIRE_CLIENT_AUTH_SCHEME=sasl KAFKA_CONFLUENT_METRICS_REPORTER_SASL_MECHANISM=PLAIN";
    assert_eq!(node(&[], harmless).1.warnings.len(), 3);
    assert!(
        node(&[], "KAFKA_MY_PASSWORD=a KAFKA_SSL_KEY_PASSWORD=${env:KAFKA_MY_PASSWORD}")
            .1
            .warnings
            .is_empty()
    );
    assert!(reading(&[], "ZOO_SERVERS=a:2888:3888::1").1.expect_err("it is refused").contains("Bitnami"));
}

#[test]
fn the_jaas_file_can_refer_to_java_options() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, r#"Server { m.X required user_ann="${pw}"; };"#).expect("it is written");
    let options = format!("JVMFLAGS=-Dpw=a~-Djava.security.auth.login.config={}", file.path().display());
    assert!(node(&[], &options).1.zookeeper.logins.expect("users").fit("ann", "a"));
}

#[test]
fn a_mistake_in_a_variable_that_restricts_access_stops_the_start() {
    let sso = "ZOO_ADMIN_CONSOLE_OIDC_ISSUER=https://login.example.com ZOO_ADMIN_CONSOLE_OIDC_CLIENT_ID=id";
    for (name, value) in [
        ("ZOO_ADMIN_CONSOLE_OIDC_ALLOWED_GROUPS", ""),
        ("ZOO_ADMIN_CONSOLE_OIDC_ALLOWED_GROUP", "ops"),
        ("JVMFLAGS", "-Dzookeeper.sessionRequireClientSaslAuth=true"),
    ] {
        let (_root, read) = reading(&[], &format!("{sso} {name}={value}"));
        let errors = load_given(&base::SystemDisk, &read.expect("it is read").given).expect_err(name);
        assert!(errors[0].to_string().starts_with(name), "{errors:?}");
    }
}

#[test]
fn a_password_file_has_a_size_limit() {
    let large = "x".repeat(2 << 20);
    let error = reading(&[("etc/kafka/secrets/pw", &large)], "KAFKA_SSL_KEY_CREDENTIALS=pw").1.err();
    assert!(
        error.is_some_and(|it| it.contains("KAFKA_SSL_KEY_CREDENTIALS") && it.contains("exceeds the limit"))
    );
}

#[test]
fn the_default_directories_of_apache_kafka_are_used_if_they_are_mounted() {
    const VOLUME: &str = "var/lib/kafka/data";
    for dir in ["tmp/kafka-logs", "tmp/kraft-combined-logs"] {
        let (data, empty) = (format!("{dir}/meta.properties"), format!("{dir}/lost+found/x"));
        let own = format!("{VOLUME}/meta.properties");
        for (files, expected) in [(vec![&data], dir), (vec![&empty], dir), (vec![&empty, &own], VOLUME)] {
            for variables in ["", "KAFKA_NUM_PARTITIONS=3"] {
                let files: Vec<_> =
                    files.iter().map(|name| (name.as_str(), "version=1\nnode.id=1\n")).collect();
                let (root, config) = node(&files, variables);
                assert_eq!(config.log_dirs, [root.path().join(expected)], "{files:?}");
            }
        }
    }
}

#[test]
fn data_in_two_default_directories_stops_the_start_unless_one_is_configured() {
    let check = |file: &str, variables: &str| {
        let data = ["tmp/kafka-logs/meta.properties", "var/lib/kafka/data/meta.properties"];
        let (_root, read) = reading(
            &[(data[0], ""), (data[1], ""), ("mnt/shared/config/server.properties", file)],
            variables,
        );
        let read = read.expect("it is read");
        log_dir::check(&read.used_log_dirs, &read.given)
    };
    let error = check("", "").expect_err("either would hide the other's data");
    assert!(
        ["tmp/kafka-logs", "kafka/data", "KAFKA_LOG_DIRS"].iter().all(|it| error.contains(it)),
        "{error}"
    );
    assert_eq!((check("log.dirs=/d", ""), check("", "KAFKA_LOG_DIRS=/d")), (Ok(()), Ok(())));
}
