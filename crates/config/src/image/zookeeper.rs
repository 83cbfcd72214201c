//! The variables `ZOO_*` of the image zookeeper, and `ZOOKEEPER_*` of confluentinc/cp-zookeeper.
use super::container::{Container, VOLUME};
use crate::sources::{ConfigSources, Variable};
use crate::variables::is_unknown_security_setting;
use std::path::Path;

/// If this file exists, all `ZOO_*` variables except the ID are ignored.
const FILE: &str = "/conf/zoo.cfg";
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

/// Adds the settings from these variables. Returns false if nothing indicates a ZooKeeper container.
pub(super) fn read(container: &Container<'_>, given: &mut ConfigSources) -> Result<bool, String> {
    let prefixed = || container.all("ZOO_").chain(container.all("ZOOKEEPER_"));
    let mounted = DIRS.iter().find(|(mount, ..)| container.has(mount));
    let has_file = container.has(FILE);
    // `/data` could also be a broker's directory.
    let is_bare = container.all("KAFKA_").all(|(name, ..)| name == "KAFKA_OPTS");
    if !(has_file || prefixed().next().is_some() || (is_bare && mounted.is_some())) {
        return Ok(false);
    }
    for (name, rest, value) in
        prefixed().filter(|(_, rest, _)| !NO_KEYS.iter().any(|it| rest.starts_with(it)))
    {
        let key = key_of(rest);
        // An unknown security variable stops the start also if the file replaces the variables.
        if !has_file || is_unknown_security_setting(&key, value) {
            given.variables.push(Variable::new(name, &key, value));
        }
    }
    if has_file {
        given.files.push(container.path(FILE).into());
    } else {
        read_lines(container, given)?;
    }
    let data = container.path(mounted.map_or(VOLUME, |(_, data, _)| data));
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
    let number =
        ["ZOO_MY_ID", "ZOOKEEPER_SERVER_ID"].into_iter().find_map(|name| Some((name, container.get(name)?)));
    if !is_standalone && !has_myid {
        let (name, number) = number.unwrap_or(("ZOO_MY_ID", "1"));
        given.variables.push(Variable::new(name, "node.id", number));
    }
    Ok(true)
}

/// Reads the variables that contain complete configuration lines.
fn read_lines(container: &Container<'_>, given: &mut ConfigSources) -> Result<(), String> {
    for name in ["ZOO_SERVERS", "ZOO_CFG_EXTRA"] {
        for line in container.get(name).unwrap_or_default().split_whitespace() {
            let (key, value) =
                line.split_once('=').ok_or_else(|| format!("{name}: {line} should be key=value, such as server.1=host:2888:3888;2181. The format of Bitnami's image is not supported"))?;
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
