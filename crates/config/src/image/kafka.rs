//! The variables `KAFKA_*` of apache/kafka and confluentinc/cp-kafka, and `KAFKA_CFG_*` of bitnami/kafka.
use super::bitnami_kafka;
use super::container::{Container, items, unescape};
use crate::host;
use crate::sources::{ConfigSources, Variable};
use client::zookeeper::Ensemble;
use net::is_loopback;

/// Where apache/kafka looks for a configuration file.
const FILE: &str = "/mnt/shared/config/server.properties";
/// Where stores and their passwords are mounted.
const SECRETS: &str = "/etc/kafka/secrets";
/// The names and prefixes, after `KAFKA_`, of variables that configure Java or the image.
const NO_KEYS: [&str; 5] = ["VERSION", "OPTS", "HOME", "DEBUG", "PORT"];
const NO_KEYS_BEGIN: [&str; 7] =
    ["HEAP_OPTS", "REST_", "LOG4J_", "JMX_", "JVM_PERFORMANCE_OPTS", "GC_LOG_OPTS", "TOOLS_LOG4J_"];
/// Variables that specify a key or trust store in the secrets directory.
const STORES: [(&str, &str); 2] = [
    ("SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
];
/// Variables that specify a password file in the secrets directory.
const PASSWORDS: [(&str, &str); 3] = [
    ("SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];

/// The variables that set keys, each also with its name after the prefix. Bitnami's `KAFKA_CFG_*` come last.
fn variables<'a>(container: &'a Container<'_>) -> impl Iterator<Item = (&'a str, &'a str, &'a str)> {
    let is_key = |(name, rest, _): &(&str, &str, &str)| {
        !NO_KEYS.contains(rest)
            && !NO_KEYS_BEGIN.iter().any(|it| rest.starts_with(it))
            && !name.strip_prefix("KAFKA_").is_some_and(bitnami_kafka::is_own)
    };
    let usual = container.all("KAFKA_").filter(|(_, rest, _)| !rest.starts_with("CFG_"));
    usual.chain(container.all("KAFKA_CFG_")).filter(is_key)
}

/// The mounted configuration file.
fn file(container: &Container<'_>) -> Option<String> {
    let of_apache = container.has(FILE).then(|| FILE.to_owned());
    of_apache.or_else(|| bitnami_kafka::mounted(container, "server.properties"))
}

/// Whether the container has settings for Kafka.
pub(super) fn is_configured(container: &Container<'_>) -> bool {
    file(container).is_some() || variables(container).next().is_some()
}

/// Whether the container's ZooKeeper is on another host.
pub(super) fn has_remote_zookeeper(container: &Container<'_>) -> bool {
    let connect = variables(container).filter(|(_, rest, _)| *rest == "ZOOKEEPER_CONNECT").last();
    let servers = connect.and_then(|(.., value)| Ensemble::parse(value).ok()).map(|it| it.servers);
    let is_local = |host: &str| is_loopback(host) || host::is_own_name(host) || host::has_address(host);
    servers.is_some_and(|servers| servers.iter().all(|server| !is_local(&server.host)))
}

/// Adds the settings from these variables.
pub(super) fn read(container: &Container<'_>, given: &mut ConfigSources) -> Result<(), String> {
    let renamed: &[_] = if bitnami_kafka::is_indicated(container) { &bitnami_kafka::RENAMED } else { &[] };
    for (name, rest, value) in variables(container) {
        let among =
            |table: &[(&str, &'static str)]| table.iter().find(|(it, _)| *it == rest).map(|(_, key)| *key);
        let secret = format!("{SECRETS}/{value}");
        let variable = match (among(&STORES), among(&PASSWORDS), among(renamed)) {
            (Some(key), ..) => Variable::new(name, key, &container.path(&secret)),
            (_, Some(key), _) => Variable::new(
                name,
                key,
                &container.text(&secret).map_err(|error| format!("{name}: {error}"))?,
            ),
            (.., Some(key)) => Variable::new(name, key, value),
            // Bitnami's image keeps the underscore in the names of these listeners.
            _ if name.starts_with("KAFKA_CFG_LISTENER_NAME_") => {
                let rest = rest.replace("NAME_SASL_SSL", "NAME_SASL__SSL");
                Variable::new(
                    name,
                    &key_of(&rest.replace("NAME_SASL_PLAINTEXT", "NAME_SASL__PLAINTEXT")),
                    value,
                )
            }
            _ => Variable::new(name, &key_of(rest), value),
        };
        given.variables.retain(|earlier| earlier.key != variable.key);
        given.variables.push(variable);
    }
    given.files.extend(file(container).map(|file| container.path(&file).into()));
    if let Some(advertised) = given.value("advertised.listeners") {
        // An invalid escape is reported for the variable itself.
        let advertised = unescape(advertised).unwrap_or_default();
        // Bitnami's image keeps the default listener, whichever port is published for it.
        let is_default = container.get("KAFKA_CFG_ADVERTISED_LISTENERS").is_some()
            && advertised.starts_with("PLAINTEXT:")
            && !advertised.contains(',');
        let listeners =
            if is_default { "PLAINTEXT://:9092".to_owned() } else { on_every_address(&advertised) };
        given.set_default("listeners", &listeners);
    }
    adapt_common_values(given);
    given.is_no_broker = given.value("process.roles").is_some_and(|roles| !roles.contains("broker"));
    Ok(())
}

/// Handles two settings that are common in Compose files, and that a configuration file may not have.
fn adapt_common_values(given: &mut ConfigSources) {
    // A client's key, which Kafka ignores. It is still rejected if no listener has that protocol.
    let lists =
        ["listeners", "listener.security.protocol.map"].map(|key| given.value(key).unwrap_or_default());
    let pairs = |list| items(list).filter_map(|item| item.split_once(':'));
    let protocols: Vec<String> = pairs(lists[0])
        .map(|(name, _)| {
            pairs(lists[1]).find(|(it, _)| *it == name).map_or(name, |(_, protocol)| protocol).to_owned()
        })
        .collect();
    given.variables.retain(|it| it.key != "security.protocol" || !protocols.contains(&it.value));
    for variable in &mut given.variables {
        // Its name in the images of Kafka 2.
        if variable.value == "kafka.security.auth.SimpleAclAuthorizer" {
            "kafka.security.authorizer.AclAuthorizer".clone_into(&mut variable.value);
        }
    }
}

/// Whether any variable concerns authentication, TLS or ACLs. A mounted configuration file is assumed to, without being read.
pub(super) fn may_be_secured(container: &Container<'_>) -> bool {
    let mentions_security = |text: &str| ["SASL", "SSL", "AUTHORIZER"].iter().any(|word| text.contains(word));
    file(container).is_some()
        || container.all("KAFKA_").any(|(name, _, value)| mentions_security(name) || mentions_security(value))
}

/// One underscore is a dot, two are an underscore, three a dash.
fn key_of(name: &str) -> String {
    name.to_ascii_lowercase().replace('_', ".").replace("...", "-").replace("..", "_")
}

fn on_every_address(advertised: &str) -> String {
    let listener = |reported: &str| match (reported.split_once("://"), reported.rsplit_once(':')) {
        (Some((name, _)), Some((_, port))) => format!("{}://0.0.0.0:{}", name.trim(), port.trim()),
        _ => reported.to_owned(),
    };
    advertised.split(',').map(listener).collect::<Vec<_>>().join(",")
}
