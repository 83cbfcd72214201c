//! `serve --env`: configures a node like the images apache/kafka, confluentinc/cp-kafka, zookeeper and confluentinc/cp-zookeeper.
//!
//! The variables and the mounts determine which image it replaces.
//!
//! Invariants: variables take precedence over files, and `--override` over both. Data is stored in the replaced image's directory
//! if that is mounted, and otherwise in this image's volume. A container that was a ZooKeeper or a controller gets no partitions.
mod joining;
mod kafka;
mod owner;
mod zookeeper;

pub(crate) use owner::run_as;

use crate::cli::Serve;
use crate::config::{ConfigSources, Variable};
use base::properties::{Properties, PropertiesError};
use std::collections::BTreeMap;
use std::path::Path;

/// The volume of the image.
const VOLUME: &str = "/var/lib/kafka/data";

/// The variables of a container, and its files.
struct Container<'a> {
    variables: BTreeMap<String, String>,
    /// The root of its file system.
    root: &'a Path,
}

/// The configuration read from a container.
#[derive(Debug, Default)]
pub(crate) struct Reading {
    pub(crate) given: ConfigSources,
    /// The cluster ID to use if the cluster is new.
    pub(crate) cluster_id: Option<String>,
    /// `KAFKA_ZOOKEEPER_CONNECT`.
    outside: Option<String>,
}

/// Reads this process's environment, and discovers the cluster that it refers to.
pub(crate) async fn read(serve: &Serve) -> Result<Reading, String> {
    let variables =
        std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let mut reading = Container::new(variables, Path::new("/")).read()?;
    if let Some(connect) = reading.outside.take() {
        joining::join(&connect, &mut reading.given).await?;
    }
    reading.given.files.extend(serve.files.iter().cloned());
    reading.given.overrides.clone_from(&serve.overrides);
    reading.given.join.extend(serve.join.iter().cloned());
    Ok(reading)
}

impl<'a> Container<'a> {
    fn new(variables: impl Iterator<Item = (String, String)>, root: &'a Path) -> Container<'a> {
        Container { variables: variables.filter(|(name, value)| !is_link(name, value)).collect(), root }
    }

    fn read(&self) -> Result<Reading, String> {
        let mut reading =
            Reading { cluster_id: self.get("CLUSTER_ID").map(str::to_owned), ..Reading::default() };
        let given = &mut reading.given;
        let is_zookeeper = zookeeper::read(self, given)?;
        let is_kafka = kafka::read(self, given)?;
        for Variable { name, value, .. } in &mut given.variables {
            *value = unescape(value).map_err(|error| format!("{name} {error}"))?;
        }
        self.read_java_options(given);
        if !is_zookeeper || is_kafka {
            given.defaults.push(("log.dir".to_owned(), self.path(VOLUME)));
        }
        match (is_zookeeper, is_kafka) {
            (true, false) => given.is_no_broker = true,
            (false, true) => {
                reading.outside = joining::take_connect(given);
                if kafka::may_be_secured(self) {
                    // An operator who secured a broker does not expect a ZooKeeper port, which would also expose the broker's
                    // ACLs.
                    given.defaults.push(("clientPortAddress".to_owned(), net::LOCAL_HOST.to_owned()));
                }
            }
            // Like apache/kafka without variables, serve clients on the host that published the port.
            (false, false) => given
                .defaults
                .push(("advertised.listeners".to_owned(), "PLAINTEXT://localhost:9092".to_owned())),
            (true, true) => {}
        }
        Ok(reading)
    }

    /// The system properties among the options for Java that are keys here, and all of them for the JAAS file.
    fn read_java_options(&self, given: &mut ConfigSources) {
        for name in ["KAFKA_OPTS", "JVMFLAGS", "SERVER_JVMFLAGS"] {
            let options = self.get(name).unwrap_or_default().split_whitespace();
            let properties = options
                .filter_map(|option| option.trim_matches(['"', '\'']).strip_prefix("-D")?.split_once('='));
            for (key, value) in properties {
                given.java_properties.insert(key.to_owned(), value.into());
                if settings::zookeeper_config(key).is_some() {
                    given.variables.push(Variable::new(name, key, value));
                }
            }
        }
    }

    /// A variable that isn't empty.
    fn get(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    /// The variables that start with `prefix`: the name, the name without the prefix, and the value.
    fn all(&self, prefix: &str) -> impl Iterator<Item = (&str, &str, &str)> {
        self.variables
            .iter()
            .filter_map(move |(name, value)| Some((&**name, name.strip_prefix(prefix)?, value.trim())))
    }

    fn path(&self, path: &str) -> String {
        self.root.join(path.trim_start_matches('/')).display().to_string()
    }

    fn has(&self, path: &str) -> bool {
        Path::new(&self.path(path)).exists()
    }
}

/// Applies the escapes and line continuations of a properties file, into which the other images write their variables. A line break without
/// a backslash is kept, so that PEM text works.
fn unescape(value: &str) -> Result<String, PropertiesError> {
    if !value.contains('\\') {
        return Ok(value.to_owned());
    }
    let mut text = "value=".to_owned();
    for (index, line) in value.lines().enumerate() {
        if index > 0 {
            let continues = text.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1;
            text.push_str(if continues { "\n" } else { r"\n" });
        }
        text.push_str(line);
    }
    Ok(Properties::parse(text.as_bytes())?.get("value").unwrap_or_default().to_owned())
}

/// Whether this is a service link, which Kubernetes sets in every pod if there is a service called kafka or zookeeper.
fn is_link(name: &str, value: &str) -> bool {
    let is_of_port = |(_, rest): (&str, &str)| rest.starts_with(|c: char| c.is_ascii_digit());
    value.starts_with("tcp://")
        || value.starts_with("udp://")
        || name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.rsplit_once("_PORT_").is_some_and(is_of_port)
}

#[cfg(test)]
mod tests;
