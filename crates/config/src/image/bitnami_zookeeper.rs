//! The variables of bitnami/zookeeper that differ from those of the image zookeeper.
//!
//! Invariant: the variables for authentication and TLS apply also if a zoo.cfg is mounted.
use super::container::{Container, is_yes, items};
use crate::accounts::{Account, options};
use crate::quorum::Secured;
use crate::sources::{ConfigSources, Variable};

/// Where a zoo.cfg is mounted.
pub(super) const FILE: &str = "/opt/bitnami/zookeeper/conf/zoo.cfg";
/// `dataDir`, if a volume is mounted at it or above it.
pub(super) const DATA_DIR: &str = "/bitnami/zookeeper/data";
const ANONYMOUS: &str = "ALLOW_ANONYMOUS_LOGIN";
/// The names, after `ZOO_`, of variables that differ from their keys.
const RENAMED: [(&str, &str); 5] = [
    ("ADMIN_SERVER_PORT_NUMBER", "admin.serverPort"),
    ("AUTOPURGE_INTERVAL", "autopurge.purgeInterval"),
    ("AUTOPURGE_RETAIN_COUNT", "autopurge.snapRetainCount"),
    ("PORT_NUMBER", "clientPort"),
    ("PROMETHEUS_METRICS_PORT_NUMBER", "metricsProvider.httpPort"),
];
/// The same for variables whose values are `yes` or `no`.
const SWITCHES: [(&str, &str); 3] = [
    ("ENABLE_ADMIN_SERVER", "admin.enableServer"),
    ("LISTEN_ALLIPS_ENABLED", "quorumListenOnAllIPs"),
    ("RECONFIG_ENABLED", "reconfigEnabled"),
];
/// The variables that [`complete`] reads, and those that concern only Java or Bitnami's scripts.
const OWN: [&str; 19] = [
    "CLIENT_PASSWORD",
    "CLIENT_USER",
    "ENABLE_AUTH",
    "ENABLE_PROMETHEUS_METRICS",
    "ENABLE_QUORUM_AUTH",
    "HC_TIMEOUT",
    "HEAP_SIZE",
    "LOG_LEVEL",
    "QUORUM_LEARNER_PASSWORD",
    "QUORUM_LEARNER_USER",
    "QUORUM_SERVER_PASSWORDS",
    "QUORUM_SERVER_USERS",
    "SERVER_PASSWORDS",
    "SERVER_USERS",
    "TLS_CLIENT_AUTH",
    "TLS_CLIENT_ENABLE",
    "TLS_PORT_NUMBER",
    "TLS_QUORUM_CLIENT_AUTH",
    "TLS_QUORUM_ENABLE",
];
/// The ends of the variables for the stores of a port, and of their keys.
const STORES: [(&str, &str); 4] = [
    ("KEYSTORE_FILE", "keyStore.location"),
    ("KEYSTORE_PASSWORD", "keyStore.password"),
    ("TRUSTSTORE_FILE", "trustStore.location"),
    ("TRUSTSTORE_PASSWORD", "trustStore.password"),
];
/// For each port with TLS: the start of its variables, that of its keys, and the variable for `clientAuth`.
const TLS_PORTS: [(&str, &str, &str); 2] = [
    ("ZOO_TLS_CLIENT_", "ssl.", "ZOO_TLS_CLIENT_AUTH"),
    ("ZOO_TLS_QUORUM_", "ssl.quorum.", "ZOO_TLS_QUORUM_CLIENT_AUTH"),
];

/// Whether the container has the variable without which Bitnami's image does not start unauthenticated.
pub(super) fn is_indicated(container: &Container<'_>) -> bool {
    container.get(ANONYMOUS).is_some()
}

/// Whether the variable with this name, including its prefix, is not a key.
pub(super) fn is_own(name: &str) -> bool {
    let is_of_store = |rest: &str| STORES.iter().any(|(end, _)| rest.starts_with(end));
    name.strip_prefix("ZOO_").is_some_and(|rest| OWN.contains(&rest.strip_suffix("_FILE").unwrap_or(rest)))
        || TLS_PORTS.iter().any(|(prefix, ..)| name.strip_prefix(prefix).is_some_and(is_of_store))
}

/// The setting of a variable whose name or values differ from those of its key.
pub(super) fn renamed(name: &str, value: &str) -> Option<Variable> {
    let among = |table: &[(&str, &'static str)]| {
        table.iter().find(|(it, _)| name.strip_prefix("ZOO_") == Some(it)).map(|(_, key)| *key)
    };
    let switch =
        || Some(Variable::new(name, among(&SWITCHES)?, if is_yes(value) { "true" } else { "false" }));
    among(&RENAMED).map(|key| Variable::new(name, key, value)).or_else(switch)
}

/// The entries of a `ZOO_SERVERS` such as `a:2888:3888,b:2888:3888` or `a:2888:3888::1 b:2888:3888::2`. One server is standalone.
pub(super) fn servers(container: &Container<'_>, list: &str) -> Vec<Variable> {
    let port = container.get("ZOO_PORT_NUMBER").unwrap_or("2181");
    let entry = |(position, server): (u32, &str)| {
        let numbered = server.rsplit_once("::").and_then(|(it, id)| Some((it, id.parse().ok()?)));
        let (address, id) = numbered.unwrap_or((server, position));
        Variable::new("ZOO_SERVERS", &format!("server.{id}"), &format!("{address};{port}"))
    };
    if items(list).count() > 1 { (1..).zip(items(list)).map(entry).collect() } else { Vec::new() }
}

/// Adds what Bitnami's start script derives from the variables. `is_joinable` says that the node is standalone and no broker.
pub(super) fn complete(
    container: &Container<'_>,
    given: &mut ConfigSources,
    is_joinable: bool,
) -> Result<(), String> {
    if container.is_on("ZOO_ENABLE_PROMETHEUS_METRICS") {
        let class = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
        given.variables.push(Variable::new(
            "ZOO_ENABLE_PROMETHEUS_METRICS",
            "metricsProvider.className",
            class,
        ));
    }
    if is_indicated(container) || container.is_on("ZOO_ENABLE_AUTH") {
        given.set_default("4lw.commands.whitelist", "srvr,mntr");
    }
    add_tls(container, given)?;
    let jaas = [client_logins(container, given, is_joinable)?, quorum_logins(container, given)?].concat();
    given.jaas = (!jaas.is_empty()).then(|| jaas.as_str().into());
    Ok(())
}

fn add_tls(container: &Container<'_>, given: &mut ConfigSources) -> Result<(), String> {
    let port = container.get("ZOO_TLS_PORT_NUMBER").unwrap_or("3181");
    let switches = [("secureClientPort", port), ("sslQuorum", "true")];
    for ((prefix, keys, client_auth), (key, value)) in TLS_PORTS.into_iter().zip(switches) {
        let switch = format!("{prefix}ENABLE");
        if !container.is_on(&switch) {
            continue;
        }
        given.variables.push(Variable::new(&switch, key, value));
        let stores = STORES.map(|(name, key)| (format!("{prefix}{name}"), key));
        for (name, key) in stores.into_iter().chain([(client_auth.to_owned(), "clientAuth")]) {
            let value = container.secret(&name)?;
            given.variables.extend(value.map(|value| Variable::new(&name, &format!("{keys}{key}"), &value)));
        }
    }
    Ok(())
}

/// Returns the JAAS section for clients. Bitnami keeps anonymous clients out with an ACL on `/`; here they cannot send requests.
fn client_logins(
    container: &Container<'_>,
    given: &mut ConfigSources,
    is_joinable: bool,
) -> Result<String, String> {
    const SWITCH: &str = "ZOO_ENABLE_AUTH";
    if !container.is_on(SWITCH) {
        if is_indicated(container) && !container.is_on(ANONYMOUS) {
            return Err(format!("{ANONYMOUS} is off, but so is {SWITCH}; set one of them to yes"));
        }
        if container.get("ZOO_SERVER_USERS").is_some() {
            tracing::warn!("ZOO_SERVER_USERS has no effect without {SWITCH}=yes");
        }
        return Ok(String::new());
    }
    let users = required(container, SWITCH, "ZOO_SERVER_USERS", "ZOO_SERVER_PASSWORDS")?;
    given.variables.push(Variable::new(SWITCH, "sessionRequireClientSASLAuth", "true"));
    // A node can read every znode. Only a sole user gains nothing by that.
    if let ([user], true) = (&users[..], is_joinable) {
        given.defaults.extend(Secured::for_joining(Some(user)).settings("CONTROLLER"));
        given.set_default("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT");
    }
    Ok(section("Server", None, &users))
}

/// Returns the JAAS sections for the servers.
fn quorum_logins(container: &Container<'_>, given: &mut ConfigSources) -> Result<String, String> {
    const SWITCH: &str = "ZOO_ENABLE_QUORUM_AUTH";
    if !container.is_on(SWITCH) {
        return Ok(String::new());
    }
    let users = required(container, SWITCH, "ZOO_QUORUM_SERVER_USERS", "ZOO_QUORUM_SERVER_PASSWORDS")?;
    let learner = container.account("ZOO_QUORUM_LEARNER_USER", "ZOO_QUORUM_LEARNER_PASSWORD")?;
    let learner = learner.ok_or(format!("{SWITCH} requires ZOO_QUORUM_LEARNER_USER"))?;
    for key in ["enableSasl", "learnerRequireSasl", "serverRequireSasl"] {
        given.variables.push(Variable::new(SWITCH, &format!("quorum.auth.{key}"), "true"));
    }
    Ok(section("QuorumServer", None, &users) + &section("QuorumLearner", Some(&learner), &[]))
}

fn required(
    container: &Container<'_>,
    switch: &str,
    users: &str,
    passwords: &str,
) -> Result<Vec<Account>, String> {
    container.accounts(users, passwords)?.ok_or_else(|| format!("{switch} requires {users} and {passwords}"))
}

fn section(name: &str, own: Option<&Account>, users: &[Account]) -> String {
    format!(
        "{name} {{ org.apache.zookeeper.server.auth.DigestLoginModule required{}; }};\n",
        options(own, users)
    )
}
