//! The sources of a node's configuration, in ascending order of precedence.
use crate::quorum::Secured;
use net::Address;
use security::Secret;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The peer port of a standalone node without a broker that others may join. It is ZooKeeper's usual quorum port.
pub(crate) const STANDALONE_PEER_PORT: u16 = 2888;

/// The sources of a node's configuration.
#[derive(Clone, Debug, Default)]
pub struct ConfigSources {
    /// The container image's replacements for the usual defaults.
    pub(crate) defaults: Vec<(String, String)>,
    pub(crate) files: Vec<PathBuf>,
    pub(crate) variables: Vec<Variable>,
    /// The `-D` options of a container, which the JAAS file can refer to.
    pub(crate) java_properties: BTreeMap<String, Secret>,
    /// The JAAS sections that a container's variables define. They replace the JAAS file.
    pub(crate) jaas: Option<Secret>,
    pub(crate) overrides: Vec<(String, String)>,
    pub(crate) join: Vec<Address>,
    /// What the ZooKeeper containers in `join` require on their quorum ports.
    pub(crate) join_security: Option<Secured>,
    /// Whether the node serves no Kafka clients, whatever listeners it has for other nodes.
    pub(crate) is_no_broker: bool,
    /// Whether the node runs in the image, which exposes the default ports.
    pub(crate) is_container: bool,
}

impl ConfigSources {
    /// The value that the variables, or else the defaults, give a key, unless it is empty. Files are not read.
    pub(crate) fn value(&self, key: &str) -> Option<&str> {
        let variable = self.variables.iter().rfind(|it| it.key == key).map(|it| &it.value);
        let default = || self.defaults.iter().rfind(|(it, _)| it == key).map(|(_, value)| value);
        variable.or_else(default).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    pub(crate) fn set_default(&mut self, key: &str, value: &str) {
        self.defaults.push((key.to_owned(), value.to_owned()));
    }
}

/// A setting from an environment variable.
#[derive(Clone, Debug)]
pub(crate) struct Variable {
    pub(crate) name: String,
    pub(crate) key: String,
    pub(crate) value: String,
}

impl Variable {
    pub(crate) fn new(name: &str, key: &str, value: &str) -> Variable {
        Variable { name: name.to_owned(), key: key.to_owned(), value: value.to_owned() }
    }
}
