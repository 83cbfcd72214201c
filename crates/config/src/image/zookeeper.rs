//! The variables `ZOO_*` of the images zookeeper and bitnami/zookeeper, and `ZOOKEEPER_*` of confluentinc/cp-zookeeper.
use super::container::{BITNAMI_VOLUME, Container, VOLUME};
use super::{bitnami_zookeeper as bitnami, kafka};
use crate::sources::{ConfigSources, Variable};
use crate::variables::is_unknown_security_setting;
use std::path::Path;

/// If one of these files exists, the `ZOO_*` variables that set keys are ignored.
const FILES: [&str; 2] = ["/conf/zoo.cfg", bitnami::FILE];
const IDS: [&str; 3] = ["ZOO_MY_ID", "ZOO_SERVER_ID", "ZOOKEEPER_SERVER_ID"];
const SERVER_LISTS: [&str; 2] = ["ZOO_SERVERS", "ZOOKEEPER_SERVERS"];
/// The data directories of the two images: the mount point, `dataDir` and `dataLogDir`.
const DIRS: [(&str, &str, &str); 2] = [
    ("/data", "/data", "/datalog"),
    ("/var/lib/zookeeper", "/var/lib/zookeeper/data", "/var/lib/zookeeper/log"),
];
/// Variables whose names differ from their keys.
const RENAMED: [(&str, &str); 2] = [("ADMINSERVER_ENABLED", "admin.enableServer"), ("PEER_TYPE", "peerType")];
/// The names and prefixes, after the variable prefix, of variables that are read elsewhere or configure Java or the image.
const NO_KEYS: [&str; 8] =
    ["MY_ID", "SERVER_ID", "SERVERS", "CFG_EXTRA", "CONF_DIR", "LOG_DIR", "LOG4J_", "TOOLS_LOG4J_"];

/// Whether the container was a ZooKeeper server.
pub(super) fn is_indicated(container: &Container<'_>) -> bool {
    if FILES.iter().any(|file| container.has(file))
        || SERVER_LISTS.iter().any(|it| container.get(it).is_some())
    {
        return true;
    }
    // A broker often has such variables for its ZooKeeper client, such as ZOOKEEPER_SASL_ENABLED.
    let has_variables = container.all("ZOO_").chain(container.all("ZOOKEEPER_")).next().is_some();
    // `/data` could also be a broker's directory.
    let is_bare = container.all("KAFKA_").all(|(name, ..)| name == "KAFKA_OPTS");
    (has_variables && !kafka::has_remote_zookeeper(container))
        || (is_bare && DIRS.iter().any(|(mount, ..)| container.has(mount)))
        || (bitnami::is_indicated(container) && !kafka::is_configured(container))
}

/// Adds the settings from these variables. Returns whether the server is standalone.
pub(super) fn read(container: &Container<'_>, given: &mut ConfigSources) -> Result<bool, String> {
    let file = FILES.into_iter().find(|file| container.has(file));
    let has_file = file.is_some();
    let is_key = |(name, rest, _): &(&str, &str, &str)| {
        !NO_KEYS.iter().any(|it| rest.starts_with(it)) && !bitnami::is_own(name)
    };
    for (name, rest, value) in container.all("ZOO_").chain(container.all("ZOOKEEPER_")).filter(is_key) {
        let usual = || Variable::new(name, &key_of(rest.strip_prefix("CFG_").unwrap_or(rest)), value);
        let variable = bitnami::renamed(name, value).unwrap_or_else(usual);
        // An unknown security variable stops the start also if the file replaces the variables.
        if !has_file || is_unknown_security_setting(&variable.key, value) {
            given.variables.push(variable);
        }
    }
    match file {
        Some(file) => given.files.push(container.path(file).into()),
        None => read_lines(container, given)?,
    }
    let data = container.path(match DIRS.iter().find(|(mount, ..)| container.has(mount)) {
        Some((_, data, _)) => data,
        None if container.has(BITNAMI_VOLUME) => bitnami::DATA_DIR,
        None => VOLUME,
    });
    let log = DIRS.iter().map(|(.., log)| *log).find(|log| container.has(log));
    let mut default = |key: &str, value: &str| given.defaults.push((key.to_owned(), value.to_owned()));
    default("dataDir", &data);
    if let Some(log) = log.filter(|_| !has_file) {
        default("dataLogDir", &container.path(log));
    }
    if !has_file {
        default("tickTime", if container.all("ZOOKEEPER_").next().is_some() { "3000" } else { "2000" });
    }
    // A standalone server takes no ID, so that the first broker can keep its own.
    let is_standalone =
        !has_file && !given.variables.iter().any(|variable| variable.key.starts_with("server."));
    let has_myid = Path::new(container.get("ZOO_DATA_DIR").unwrap_or(&data)).join("myid").exists();
    let number = IDS.into_iter().find_map(|name| Some((name, container.get(name)?)));
    if !is_standalone && !has_myid {
        let (name, number) = number.unwrap_or(("ZOO_MY_ID", "1"));
        given.variables.push(Variable::new(name, "node.id", number));
    }
    Ok(is_standalone)
}

/// Reads the variables that contain complete configuration lines.
fn read_lines(container: &Container<'_>, given: &mut ConfigSources) -> Result<(), String> {
    for name in ["ZOO_SERVERS", "ZOO_CFG_EXTRA"] {
        let lines = container.get(name).unwrap_or_default();
        if name == "ZOO_SERVERS" && !lines.contains('=') {
            given.variables.extend(bitnami::servers(container, lines));
            continue;
        }
        for line in lines.split_whitespace() {
            let (key, value) = line.split_once('=').ok_or_else(|| {
                format!("{name}: {line} should be key=value, such as server.1=host:2888:3888;2181")
            })?;
            given.variables.push(Variable::new(name, key, value));
        }
    }
    let servers = container.get("ZOOKEEPER_SERVERS").unwrap_or_default().split_terminator(';');
    for (number, server) in (1..).zip(servers) {
        given.variables.push(Variable::new("ZOOKEEPER_SERVERS", &format!("server.{number}"), server.trim()));
    }
    Ok(())
}

/// The key with the same letters and digits. An unknown key gets a warning later.
fn key_of(name: &str) -> String {
    let letters = |text: &str| text.replace(|c: char| !c.is_ascii_alphanumeric(), "").to_ascii_lowercase();
    let renamed = RENAMED.iter().find(|(variable, _)| *variable == name).map(|(_, key)| *key);
    let known =
        || settings::zookeeper_configs().iter().map(|row| row.name).find(|key| letters(key) == letters(name));
    match (renamed.or_else(known), name.strip_prefix("AUTH_PROVIDER_")) {
        (Some(key), _) => key.to_owned(),
        (None, Some(provider)) => format!("authProvider.{}", provider.to_ascii_lowercase()),
        (None, None) => name.to_ascii_lowercase().replace('_', "."),
    }
}
