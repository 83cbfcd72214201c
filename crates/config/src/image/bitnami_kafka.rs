//! The variables of bitnami/kafka that are not keys: its accounts, its certificates and its defaults.
//!
//! Invariant: the account of a node never gets a default password, because it has every permission.
use super::container::{Container, items};
use crate::accounts::{Account, login_module};
use crate::jaas::JAAS_KEY;
use crate::sources::{ConfigSources, Variable};
use settings::SecurityProtocol;

/// The configuration directories. The first is on the volume.
const CONFIG_DIRS: [&str; 2] = ["/bitnami/kafka/config", "/opt/bitnami/kafka/config"];
/// The names, after `KAFKA_`, of the variables that are read here or by the start script, or that concern only Bitnami's scripts.
const OWN: [&str; 26] = [
    "BROKER_ID_COMMAND",
    "BROKER_PASSWORD",
    "BROKER_USER",
    "CERTIFICATE_PASSWORD",
    "CFG_TLS_TYPE",
    "CLIENT_LISTENER",
    "CLIENT_LISTENER_NAME",
    "CLIENT_PASSWORDS",
    "CLIENT_SASL_MECHANISM",
    "CLIENT_SASL_MECHANISMS",
    "CLIENT_USERS",
    "CONTROLLER_PASSWORD",
    "CONTROLLER_QUORUM_VOTERS_COMMAND",
    "CONTROLLER_USER",
    "ENABLE_KRAFT",
    "INITIAL_CONTROLLERS",
    "INTER_BROKER_PASSWORD",
    "INTER_BROKER_USER",
    "KRAFT_CLUSTER_ID",
    "NODE_ID_COMMAND",
    "SKIP_KRAFT_STORAGE_INIT",
    "TLS_TRUSTSTORE",
    "TLS_TYPE",
    "ZOOKEEPER_PASSWORD",
    "ZOOKEEPER_PROTOCOL",
    "ZOOKEEPER_USER",
];
/// Older variables whose names differ from their keys.
pub(super) const RENAMED: [(&str, &str); 3] = [
    ("LOGS_DIRS", "log.dirs"),
    ("MAX_MESSAGE_BYTES", "message.max.bytes"),
    ("SEGMENT_BYTES", "log.segment.bytes"),
];
const VOTERS: &str = "controller.quorum.voters";
const CONTROLLER_NAMES: &str = "controller.listener.names";
const INTER_BROKER_KEYS: [&str; 2] = ["inter.broker.listener.name", "security.inter.broker.protocol"];
const MECHANISMS: &str = "sasl.enabled.mechanisms";

/// Whether the variable with this name after `KAFKA_` is one of Bitnami's that is not a key.
pub(super) fn is_own(name: &str) -> bool {
    OWN.contains(&name.strip_suffix("_FILE").unwrap_or(name))
        || name.starts_with("ZOOKEEPER_TLS_")
        || (name.starts_with("TLS_") && name.ends_with("_CLIENT_AUTH"))
}

/// Whether the container was written for Bitnami's image.
pub(super) fn is_indicated(container: &Container<'_>) -> bool {
    container.all("KAFKA_").any(|(_, name, _)| name.starts_with("CFG_") || is_own(name))
        || container.get("ALLOW_PLAINTEXT_LISTENER").is_some()
        || mounted(container, "server.properties").is_some()
}

/// The path of a file that is mounted in one of the configuration directories.
pub(super) fn mounted(container: &Container<'_>, name: &str) -> Option<String> {
    CONFIG_DIRS.iter().map(|dir| format!("{dir}/{name}")).find(|path| container.has(path))
}

/// Adds what Bitnami's start script derives from the variables. Returns the SCRAM users to create.
pub(super) fn complete(container: &Container<'_>, given: &mut ConfigSources) -> Result<Vec<Account>, String> {
    complete_quorum(container, given);
    resolve_files(container, given);
    let names = listener_names(given);
    if names.iter().any(|name| protocol(given, name).is_encrypted()) {
        add_certificates(container, given)?;
    }
    let with_sasl: Vec<String> =
        names.into_iter().filter(|name| protocol(given, name).has_logins()).collect();
    let clients = container.accounts("KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS")?;
    let clients = clients.or(container.accounts("KAFKA_BROKER_USER", "KAFKA_BROKER_PASSWORD")?);
    if with_sasl.is_empty() {
        if clients.is_some() {
            tracing::warn!("KAFKA_CLIENT_USERS has no effect, because no variable defines a SASL listener");
        }
        return Ok(Vec::new());
    }
    // Files for other images often have a stray variable of Bitnami's. They must not get its default user.
    let has_own_users = given.value(JAAS_KEY).is_some()
        || given.variables.iter().any(|it| it.key.ends_with("sasl.jaas.config"))
        || container.get("KAFKA_CFG_LISTENERS").is_none();
    let clients = match clients {
        Some(clients) => clients,
        None if has_own_users => return Ok(Vec::new()),
        None => {
            tracing::warn!(
                "clients can log in with Bitnami's default user and password; set KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS"
            );
            vec![Account::new("user", "bitnami")]
        }
    };
    add_accounts(container, given, &with_sasl, clients)
}

/// Bitnami's script copies the volume's configuration directory to the other one, and generates a JAAS file there.
fn resolve_files(container: &Container<'_>, given: &mut ConfigSources) {
    const JAAS_FILE: &str = "kafka_jaas.conf";
    given.variables.retain_mut(|variable| {
        let Some(name) = variable.value.strip_prefix(CONFIG_DIRS[1]).and_then(|it| it.strip_prefix('/'))
        else {
            return true;
        };
        let Some(file) = mounted(container, name) else { return name != JAAS_FILE };
        variable.value = container.path(&file);
        true
    });
    if let Some(file) = mounted(container, JAAS_FILE) {
        given.set_default(JAAS_KEY, &container.path(&file));
    }
}

fn complete_quorum(container: &Container<'_>, given: &mut ConfigSources) {
    let names = listener_names(given);
    if given.value("zookeeper.connect").is_none() && names.iter().any(|name| name == "CONTROLLER") {
        given.set_default(CONTROLLER_NAMES, "CONTROLLER");
    }
    let has_inter_broker = INTER_BROKER_KEYS.iter().any(|key| given.value(key).is_some());
    if !has_inter_broker && names.iter().any(|name| name == "INTERNAL") {
        given.set_default(INTER_BROKER_KEYS[0], "INTERNAL");
    }
    if let Some(controllers) = container.get("KAFKA_INITIAL_CONTROLLERS") {
        // Each is id@host:port:directory.
        let voters: Vec<&str> =
            items(controllers).map(|it| it.rsplit_once(':').map_or(it, |(voter, _)| voter)).collect();
        given.variables.insert(0, Variable::new("KAFKA_INITIAL_CONTROLLERS", VOTERS, &voters.join(",")));
    }
    for voters in given.variables.iter_mut().filter(|it| it.key == VOTERS) {
        voters.value = voters.value.replace("@:", "@localhost:");
    }
}

/// The listeners of this node, and the controllers' listeners to which it connects.
fn listener_names(given: &ConfigSources) -> Vec<String> {
    let lists = ["listeners", CONTROLLER_NAMES].into_iter().filter_map(|key| given.value(key));
    let name = |listener: &str| listener.split(':').next().unwrap_or_default().to_ascii_uppercase();
    let mut names: Vec<String> = lists.flat_map(items).map(name).collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// A listener without a valid protocol is reported when the configuration is loaded.
fn protocol(given: &ConfigSources, listener: &str) -> SecurityProtocol {
    let map = items(given.value("listener.security.protocol.map").unwrap_or_default());
    let mapped =
        map.filter_map(|it| it.split_once(':')).find(|(name, _)| name.eq_ignore_ascii_case(listener));
    SecurityProtocol::from_name(mapped.map_or(listener, |(_, protocol)| protocol))
        .unwrap_or(SecurityProtocol::Plaintext)
}

/// The format of a store is detected from its content, so `KAFKA_TLS_TYPE` only chooses between files that are both mounted.
fn add_certificates(container: &Container<'_>, given: &mut ConfigSources) -> Result<(), String> {
    let file = |name: &str| mounted(container, &format!("certs/kafka.{name}"));
    let prefers_pem = container.get("KAFKA_TLS_TYPE").is_some_and(|it| it.eq_ignore_ascii_case("PEM"));
    let (jks, pem) = (file("keystore.jks"), file("keystore.pem").zip(file("keystore.key")));
    let password = container.secret("KAFKA_CERTIFICATE_PASSWORD")?;
    let (extension, password_keys): (_, &[&str]) = match (jks, pem) {
        (jks, Some((chain, key))) if prefers_pem || jks.is_none() => {
            given.set_default("ssl.keystore.certificate.chain", &container.text(&chain)?);
            given.set_default("ssl.keystore.key", &container.text(&key)?);
            given.set_default("ssl.keystore.type", "PEM");
            ("pem", &["ssl.key.password"])
        }
        (Some(store), _) => {
            given.set_default("ssl.keystore.location", &container.path(&store));
            ("jks", &["ssl.key.password", "ssl.keystore.password", "ssl.truststore.password"])
        }
        _ if given.variables.iter().any(|it| it.key.contains("ssl.keystore.")) || !given.files.is_empty() => {
            ("jks", &[])
        }
        _ => {
            return Err(format!(
                "a listener uses TLS, but {}/certs has no kafka.keystore.jks, nor kafka.keystore.pem and kafka.keystore.key",
                CONFIG_DIRS[1]
            ));
        }
    };
    let named = container.get("KAFKA_TLS_TRUSTSTORE_FILE").map(str::to_owned);
    if let Some(store) = named.or_else(|| file(&format!("truststore.{extension}"))) {
        given.set_default("ssl.truststore.location", &container.path(&store));
    }
    if let Some(password) = password {
        password_keys.iter().for_each(|key| given.set_default(key, &password));
    }
    if !password_keys.is_empty() || container.get("KAFKA_CFG_LISTENERS").is_some() {
        given.set_default("ssl.client.auth", "required");
    }
    for (name, rest, value) in container.all("KAFKA_TLS_").filter(|(.., value)| !value.is_empty()) {
        let key = match rest.strip_suffix("_CLIENT_AUTH") {
            Some(listener) => format!("listener.name.{}.ssl.client.auth", listener.to_ascii_lowercase()),
            None if rest == "CLIENT_AUTH" => "ssl.client.auth".to_owned(),
            None => continue,
        };
        given.variables.push(Variable::new(name, &key, value));
    }
    Ok(())
}

/// Adds the JAAS entries of the SASL listeners. Returns the users that need SCRAM credentials.
fn add_accounts(
    container: &Container<'_>,
    given: &mut ConfigSources,
    listeners: &[String],
    clients: Vec<Account>,
) -> Result<Vec<Account>, String> {
    given.set_default(MECHANISMS, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512");
    let list = |text: Option<&str>| items(text.unwrap_or_default()).map(str::to_ascii_uppercase).collect();
    let mechanisms: Vec<String> = list(given.value(MECHANISMS));
    let controllers: Vec<String> = list(given.value(CONTROLLER_NAMES));
    let inter_broker: Vec<String> = list(INTER_BROKER_KEYS.iter().find_map(|key| given.value(key)));
    let mut stored = clients.clone();
    for listener in listeners {
        let prefix = format!("listener.name.{}", listener.to_ascii_lowercase());
        let (node, users, mechanisms) = if controllers.contains(listener) {
            const KEY: &str = "sasl.mechanism.controller.protocol";
            given.set_default(KEY, "PLAIN");
            let mechanism: Vec<String> = list(given.value(KEY));
            given.set_default(&format!("{prefix}.{MECHANISMS}"), &mechanism.join(","));
            (node_account(container, given, "CONTROLLER", "controller_user")?, &[][..], mechanism)
        } else if inter_broker.contains(listener) {
            let first = mechanisms.first().map_or("PLAIN", String::as_str);
            given.set_default("sasl.mechanism.inter.broker.protocol", first);
            let node = node_account(container, given, "INTER_BROKER", "user")?;
            stored.extend(node.clone().filter(|node| clients.iter().all(|it| it.name != node.name)));
            (node, &clients[..], mechanisms.clone())
        } else {
            (None, &clients[..], mechanisms.clone())
        };
        for mechanism in mechanisms {
            let entry = match mechanism.as_str() {
                "PLAIN" => login_module("plain.PlainLoginModule", node.as_ref(), users),
                scram if scram.starts_with("SCRAM-") => {
                    login_module("scram.ScramLoginModule", node.as_ref(), &[])
                }
                _ => continue,
            };
            given.set_default(
                &format!("{prefix}.{}.sasl.jaas.config", mechanism.to_ascii_lowercase()),
                &entry,
            );
        }
    }
    let has_scram = mechanisms.iter().any(|it| it.starts_with("SCRAM-"));
    let serves_clients = listeners.iter().any(|it| !controllers.contains(it));
    Ok(if has_scram && serves_clients { stored } else { Vec::new() })
}

/// The account in `KAFKA_{role}_USER` and `KAFKA_{role}_PASSWORD`. A node without peers needs none.
fn node_account(
    container: &Container<'_>,
    given: &ConfigSources,
    role: &str,
    default_name: &str,
) -> Result<Option<Account>, String> {
    let name = container.secret(&format!("KAFKA_{role}_USER"))?;
    let has_peers = given.value("zookeeper.connect").is_some()
        || given.value("process.roles").is_some_and(|roles| !roles.contains("controller"))
        || given.value(VOTERS).is_some_and(|voters| voters.contains(','));
    match container.secret(&format!("KAFKA_{role}_PASSWORD"))? {
        Some(password) => Ok(Some(Account::new(name.as_deref().unwrap_or(default_name), &password))),
        None if has_peers => Err(format!(
            "the nodes authenticate with SASL, but KAFKA_{role}_PASSWORD is not set; set it on all of them, because \
             Bitnami's default password is not used for an account with every permission"
        )),
        None => Ok(None),
    }
}
