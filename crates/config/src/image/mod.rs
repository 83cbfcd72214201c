//! `serve --env`: configures a node like the Kafka and ZooKeeper images of Apache, Confluent and Bitnami.
//!
//! The variables and the mounts determine which image it replaces.
//!
//! Invariants: variables take precedence over files, and `--override` over both. Data is stored in the replaced image's directory
//! if that is mounted, and otherwise in this image's volume. A container that was a ZooKeeper or a controller gets no partitions.
mod bitnami_kafka;
mod bitnami_zookeeper;
mod container;
mod joining;
mod kafka;
mod log_dir;
mod scram_users;
mod zookeeper;

use crate::accounts::Account;
use crate::keys::is_known;
use crate::sources::{ConfigSources, Variable};
use container::{Container, unescape};
use net::Address;
use security::sasl::ScramMechanism;
use std::path::{Path, PathBuf};

/// The configuration read from a container.
#[derive(Debug, Default)]
pub struct Reading {
    /// The sources of the configuration.
    pub given: ConfigSources,
    /// The cluster ID to use if the cluster is new.
    pub cluster_id: Option<String>,
    /// The SCRAM users that the variables and the start script define.
    pub scram_users: Vec<(ScramMechanism, Account)>,
    /// `KAFKA_ZOOKEEPER_CONNECT`.
    outside: Option<String>,
    /// The account for those servers.
    outside_login: Option<Account>,
    /// The default log directories that contain data.
    used_log_dirs: Vec<String>,
}

/// Reads the variables of this process, and finds the cluster that they name. The arguments are those of the command line.
pub async fn read(
    files: &[PathBuf],
    overrides: &[(String, String)],
    join: &[Address],
) -> Result<Reading, String> {
    let variables =
        std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let mut reading = Container::new(variables, Path::new("/")).read()?;
    if let Some(connect) = reading.outside.take() {
        joining::join(&connect, reading.outside_login.as_ref(), &mut reading.given).await?;
    }
    reading.given.files.extend_from_slice(files);
    reading.given.overrides = overrides.to_vec();
    reading.given.join.extend_from_slice(join);
    log_dir::check(&reading.used_log_dirs, &reading.given)?;
    Ok(reading)
}

impl Container<'_> {
    fn read(&self) -> Result<Reading, String> {
        let cluster_id = self.secret("KAFKA_KRAFT_CLUSTER_ID")?.or(self.get("CLUSTER_ID").map(str::to_owned));
        let mut reading = Reading { cluster_id, ..Reading::default() };
        let given = &mut reading.given;
        given.is_container = true;
        let (is_zookeeper, is_bitnami_kafka) =
            (zookeeper::is_indicated(self), bitnami_kafka::is_indicated(self));
        let is_kafka = kafka::is_configured(self) || (is_bitnami_kafka && !is_zookeeper);
        let is_standalone = is_zookeeper && zookeeper::read(self, given)?;
        kafka::read(self, given)?;
        for Variable { name, value, .. } in &mut given.variables {
            *value = unescape(value).map_err(|error| format!("{name} {error}"))?;
        }
        self.read_java_options(given);
        if is_zookeeper {
            bitnami_zookeeper::complete(self, given, is_standalone && !is_kafka)?;
        }
        if is_kafka && is_bitnami_kafka {
            for user in bitnami_kafka::complete(self, given)? {
                reading.scram_users.extend(ScramMechanism::ALL.map(|mechanism| (mechanism, user.clone())));
            }
        }
        reading.scram_users.extend(scram_users::read(self)?);
        if !is_zookeeper || is_kafka {
            reading.used_log_dirs = log_dir::used(self);
            let dir = reading.used_log_dirs.first().cloned().unwrap_or_else(|| log_dir::for_new_node(self));
            given.defaults.push(("log.dir".to_owned(), dir));
        }
        match (is_zookeeper, is_kafka) {
            (true, false) => given.is_no_broker = true,
            (false, true) => {
                reading.outside = joining::take_connect(given);
                if reading.outside.is_some() {
                    reading.outside_login = joining::login(self, given)?;
                }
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
                // Other unknown properties belong to Java or to libraries.
                let is_misspelt = !is_known(key)
                    && key.starts_with("zookeeper.")
                    && settings::access_mistake(key, value, &settings::ConfigMap::new()).is_some();
                if settings::zookeeper_config(key).is_some() || is_misspelt {
                    given.variables.push(Variable::new(name, key, value));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
