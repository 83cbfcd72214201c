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
    let refused = "ZOO_AUTH_ENABLED=yes ZOO_USERS=ann ZOO_PASSWORDS=hidden ZOO_TLS_ENABLE=true \
        KAFKA_CFG_AUTHORIZER_CLASS=x KAFKA_CFG_CLIENT_LISTENERS=SASL_SSL://:1 KAFKA_SSL_CLIENTAUTH=required";
    for files in [&[][..], &[("conf/zoo.cfg", "clientPort=1")]] {
        let (_root, read) = reading(files, refused);
        let errors =
            load_given(&base::SystemDisk, &read.expect("it is read").given).expect_err("it is refused");
        assert_eq!(errors.len(), refused.split_whitespace().count(), "{errors:?}");
        assert!(!format!("{errors:?}").contains("hidden"));
    }
    let harmless = "ZOO_AUTH_ENABLED=no ZOOKEEPER_REQUIRE_CLIENT_AUTH_SCHEME=sasl KAFKA_CONFLUENT_METRICS_REPORTER_SASL_MECHANISM=PLAIN";
    assert_eq!(node(&[], harmless).1.warnings.len(), 3);
    assert!(
        node(&[], "KAFKA_MY_PASSWORD=a KAFKA_SSL_KEY_PASSWORD=${env:KAFKA_MY_PASSWORD}")
            .1
            .warnings
            .is_empty()
    );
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

const BITNAMI_SASL: &str = "KAFKA_CFG_LISTENERS=INTERNAL://:9092,SASL_PLAINTEXT://:9094 \
    KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=INTERNAL:SASL_PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT";

#[test]
fn bitnamis_kafka_variables_become_keys_and_its_volume_is_used() {
    let variables = "KAFKA_NUM_PARTITIONS=2 KAFKA_CFG_NUM_PARTITIONS=3 KAFKA_ENABLE_KRAFT=yes KAFKA_KRAFT_CLUSTER_ID=abc \
        KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://localhost:29092 ALLOW_ANONYMOUS_LOGIN=yes KAFKA_MAX_MESSAGE_BYTES=7";
    let (root, config) = node(&[("bitnami/x", "")], variables);
    assert_eq!((config.broker.topics.partitions, &*listeners(&config)), (3, "PLAINTEXT://:9092"));
    assert_eq!(config.broker.file_value("message.max.bytes"), Some("7"));
    assert_eq!(config.log_dirs, [root.path().join("bitnami/kafka/data")]);
    assert!(config.warnings.is_empty(), "{:?}", config.warnings);
    assert_eq!(reading(&[], variables).1.expect("it is read").cluster_id.as_deref(), Some("abc"));
    let file = ("bitnami/kafka/config/server.properties", "num.partitions=4");
    assert_eq!(node(&[file], "").1.broker.topics.partitions, 4);
    let quorum = "KAFKA_CFG_NODE_ID=1 KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093 \
        KAFKA_INITIAL_CONTROLLERS=1@a:9093:x,2@b:9093:y";
    assert_eq!(node(&[], quorum).1.cluster.voters.len(), 2);
}

#[test]
fn bitnamis_default_password_is_only_for_clients_of_a_file_without_other_users() {
    let users = |more: &str| {
        let read = reading(&[("pw", "b\n")], &format!("{BITNAMI_SASL} {more}")).1?;
        Ok::<Vec<_>, String>(
            read.scram_users
                .iter()
                .step_by(2)
                .map(|(_, it)| format!("{}:{}", it.name, it.password.expose()))
                .collect(),
        )
    };
    assert_eq!(users(""), Ok(vec!["user:bitnami".to_owned()]));
    assert_eq!(users("KAFKA_CLIENT_USERS=a KAFKA_CLIENT_PASSWORDS_FILE=/pw"), Ok(vec!["a:b".to_owned()]));
    for own in ["KAFKA_OPTS=-Djava.security.auth.login.config=/j", "KAFKA_CFG_SASL_JAAS_CONFIG=x"] {
        assert_eq!(users(own), Ok(Vec::new()));
    }
    for (more, named) in [
        ("KAFKA_CFG_ZOOKEEPER_CONNECT=zookeeper:2181", "KAFKA_INTER_BROKER_PASSWORD"),
        ("KAFKA_CLIENT_USERS=a,b KAFKA_CLIENT_PASSWORDS=c", "KAFKA_CLIENT_PASSWORDS"),
    ] {
        assert!(users(more).is_err_and(|error| error.contains(named)), "{more}");
    }
    let stray = "ALLOW_PLAINTEXT_LISTENER=yes KAFKA_LISTENERS=SASL_PLAINTEXT://:9092";
    assert!(reading(&[], stray).1.expect("it is read").scram_users.is_empty());
    let config =
        node(&[], &format!("{BITNAMI_SASL} KAFKA_CFG_LISTENER_NAME_SASL_PLAINTEXT_MAX_CONNECTIONS=5")).1;
    assert_eq!(config.broker.file_value("listener.name.sasl_plaintext.max.connections"), Some("5"));
    assert!(kafka_login(&config, "INTERNAL").is_err(), "the nodes have no account");
}

fn kafka_login(config: &NodeConfig, listener: &str) -> Result<Option<String>, ::kafka::LoginsError> {
    Ok(::kafka::node_login(&config.broker, None, listener)?.map(|login| login.name))
}

#[test]
fn bitnamis_certificates_are_found_and_clients_need_one_by_default() {
    let tls = "KAFKA_CFG_LISTENERS=SSL://:9092 KAFKA_CFG_INTER_BROKER_LISTENER_NAME=SSL KAFKA_CERTIFICATE_PASSWORD=p";
    let given = |names: &[&str], more: &str| {
        let paths: Vec<_> =
            names.iter().map(|name| format!("opt/bitnami/kafka/config/certs/kafka.{name}")).collect();
        let files: Vec<_> = paths.iter().map(|path| (path.as_str(), "text")).collect();
        reading(&files, &format!("{tls} {more}")).1.map(|read| read.given)
    };
    let jks = given(&["keystore.jks", "truststore.jks"], "").expect("it is read");
    assert!(jks.value("ssl.truststore.location").is_some_and(|it| it.ends_with("kafka.truststore.jks")));
    assert_eq!(
        (jks.value("ssl.keystore.password"), jks.value("ssl.client.auth")),
        (Some("p"), Some("required"))
    );
    let pem = given(&["keystore.pem", "keystore.key"], "KAFKA_TLS_CLIENT_AUTH=none").expect("it is read");
    assert_eq!((pem.value("ssl.keystore.key"), pem.value("ssl.client.auth")), (Some("text"), Some("none")));
    assert!(given(&[], "").is_err_and(|error| error.contains("kafka.keystore.jks")));
}

#[test]
fn bitnamis_zookeeper_variables_become_keys() {
    let (root, config) = node(&[("bitnami/x", "")], "ALLOW_ANONYMOUS_LOGIN=yes");
    assert_eq!(
        (config.frontends.kafka, &config.znodes_dir),
        (PortSetting::Closed, &root.path().join("bitnami/zookeeper/data"))
    );
    for (servers, id) in [("a:2888:3888,b:2888:3888", 2), ("a:2888:3888::5~b:2888:3888::7", 7)] {
        let more = "ZOO_PORT_NUMBER=2182 ZOO_ENABLE_ADMIN_SERVER=no ZOO_AUTOPURGE_RETAIN_COUNT=5 ZOO_HEAP_SIZE=1 \
            ZOO_RECONFIG_ENABLED=no ZOO_CFG_maxCnxns=9 ZOO_ENABLE_AUTH=no";
        let config = node(&[], &format!("ZOO_SERVERS={servers} ZOO_SERVER_ID={id} {more}")).1;
        assert_eq!(
            (config.node_id, config.cluster.host(), config.zookeeper.client_port),
            (id, Some("b"), 2182)
        );
        assert!(config.admin.is_empty() && config.warnings.is_empty(), "{:?}", config.warnings);
    }
    for refused in ["ALLOW_ANONYMOUS_LOGIN=no", "ZOO_ENABLE_AUTH=yes", "ZOO_ENABLE_QUORUM_AUTH=yes"] {
        assert!(reading(&[], refused).1.is_err(), "{refused}");
    }
}

#[test]
fn bitnamis_zookeeper_security_applies_also_with_a_zoo_cfg() {
    let variables = "ZOO_ENABLE_AUTH=yes ZOO_SERVER_USERS=a,b ZOO_SERVER_PASSWORDS=c,d\"";
    for files in [&[][..], &[("opt/bitnami/zookeeper/conf/zoo.cfg", "clientPort=1")]] {
        let config = node(files, variables).1;
        assert_eq!(config.zookeeper.required_schemes, ["sasl"]);
        assert!(listeners(&config).ends_with("CONTROLLER://localhost:2888"), "{}", listeners(&config));
        assert!(config.zookeeper.logins.expect("users").fit("b", "d\""));
        let tls = "ZOO_TLS_CLIENT_ENABLE=true ZOO_TLS_CLIENT_KEYSTORE_FILE=/k ZOO_TLS_CLIENT_AUTH=none";
        let given = reading(files, tls).1.expect("it is read").given;
        let values =
            ["secureClientPort", "ssl.keyStore.location", "ssl.clientAuth"].map(|key| given.value(key));
        assert_eq!(values, ["3181", "/k", "none"].map(Some));
    }
}

#[test]
fn variables_for_a_brokers_zookeeper_client_do_not_make_it_a_server() {
    let read = reading(&[], "KAFKA_ZOOKEEPER_CONNECT=192.0.2.1:2181 ZOOKEEPER_SASL_ENABLED=false").1;
    assert_eq!(read.expect("it is read").outside.as_deref(), Some("192.0.2.1:2181"));
    for tls in ["KAFKA_ZOOKEEPER_PROTOCOL=SASL_SSL", "KAFKA_ZOOKEEPER_SSL_CLIENT_ENABLE=true"] {
        let read = reading(&[], &format!("KAFKA_ZOOKEEPER_CONNECT=192.0.2.1:2181 {tls}")).1;
        assert!(read.is_err_and(|error| error.contains("TLS")), "{tls}");
    }
}

#[test]
fn a_broker_with_tls_between_brokers_joins_a_plaintext_quorum_port() {
    let variables =
        "KAFKA_NODE_ID=1 KAFKA_ADVERTISED_LISTENERS=SSL://k:9093 KAFKA_SECURITY_INTER_BROKER_PROTOCOL=SSL";
    let mut given = reading(&[], variables).1.expect("it is read").given;
    given.join = vec![net::parse_address("192.0.2.1:2888").expect("an address")];
    given.join_security = Some(crate::quorum::Secured::for_joining(None));
    let broker = load_given(&base::SystemDisk, &given).expect("a configuration").broker;
    let protocol = broker.listener_protocol(&broker.controller_listener_names[0]);
    assert_eq!((protocol, broker.listeners.len()), (Some(settings::SecurityProtocol::Plaintext), 1));
}

#[test]
fn the_scram_users_of_a_start_script_are_read() {
    let users = |text| reading(&[("etc/kafka/scram-users", text)], "").1.map(|read| read.scram_users);
    let [(mechanism, user)] = &users("SCRAM-SHA-512\tann\ta b\n").expect("it is read")[..] else {
        panic!("one user")
    };
    assert_eq!((mechanism.name(), &*user.name, user.password.expose()), ("SCRAM-SHA-512", "ann", "a b"));
    assert!(users("PLAIN\tann\thidden").is_err_and(|error| !error.contains("hidden")));
}

#[test]
fn a_clients_protocol_is_accepted_only_if_a_listener_has_it() {
    let loads = |protocol: &str| {
        let variables = format!(
            "KAFKA_SECURITY_PROTOCOL={protocol} KAFKA_LISTENERS=PLAINTEXT://:1,OUT://:2 \
             KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT,OUT:SASL_PLAINTEXT,SSL:SSL"
        );
        load_given(&base::SystemDisk, &reading(&[], &variables).1.expect("it is read").given).is_ok()
    };
    assert!(loads("SASL_PLAINTEXT") && !loads("SSL"));
    assert!(
        node(&[], "KAFKA_AUTHORIZER_CLASS_NAME=kafka.security.auth.SimpleAclAuthorizer")
            .1
            .broker
            .access
            .has_authorizer
    );
}

#[test]
fn files_that_bitnamis_script_copies_or_generates_need_not_exist() {
    let options =
        "KAFKA_CFG_NODE_ID=1 KAFKA_OPTS=-Djava.security.auth.login.config=/opt/bitnami/kafka/config";
    let jaas = |name: &str| {
        let (root, read) = reading(&[("bitnami/kafka/config/own.conf", "")], &format!("{options}/{name}"));
        let given = read.expect("it is read").given;
        given.value(crate::jaas::JAAS_KEY).map(|it| it.replace(&root.path().display().to_string(), ""))
    };
    assert_eq!(jaas("own.conf").as_deref(), Some("/bitnami/kafka/config/own.conf"));
    assert_eq!(jaas("other.conf").as_deref(), Some("/opt/bitnami/kafka/config/other.conf"));
    assert_eq!(jaas("kafka_jaas.conf"), None);
}
