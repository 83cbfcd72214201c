//! The sources of a node's configuration, in ascending order of precedence.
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
    pub(crate) overrides: Vec<(String, String)>,
    pub(crate) join: Vec<Address>,
    /// Whether the node serves no Kafka clients, whatever listeners it has for other nodes.
    pub(crate) is_no_broker: bool,
    /// Whether the node runs in the image, which exposes the default ports.
    pub(crate) is_container: bool,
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
