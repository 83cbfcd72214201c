//! Determines which client ports a configuration opens, and whether it sets their addresses.
//!
//! An empty value disables a protocol: `listeners=` leaves only ZooKeeper, and `clientPort=` only Kafka.
use super::diagnostic::Entry;
use super::sources::STANDALONE_PEER_PORT;
use settings::SecurityProtocol;

/// How one client port is configured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PortSetting {
    /// It stays closed.
    Closed,
    /// It is not configured, and uses the default port if that is available.
    #[default]
    Default,
    /// It is configured explicitly.
    Configured,
}

/// The settings of both client ports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientPorts {
    /// The port for ZooKeeper clients.
    pub zookeeper: PortSetting,
    pub kafka: PortSetting,
}

impl ClientPorts {
    /// Derives them from the settings. An empty `listeners` is removed, because Kafka's settings require a listener.
    pub(super) fn take(entries: &mut Vec<Entry>) -> ClientPorts {
        let of = |keys: &[&str]| {
            let is_given = |entry: &&Entry| keys.contains(&entry.key.as_str());
            match entries.iter().filter(is_given).map(|entry| entry.value.trim().is_empty()).min() {
                None => PortSetting::Default,
                Some(true) => PortSetting::Closed,
                Some(false) => PortSetting::Configured,
            }
        };
        let frontends = ClientPorts {
            zookeeper: match of(&["clientPort", "zookeeper.clientPort"]) {
                // A broker that expects its metadata at this port must not silently use its own tree if another server has the
                // port.
                PortSetting::Default if of(&["zookeeper.connect"]) == PortSetting::Configured => {
                    PortSetting::Configured
                }
                frontend => frontend,
            },
            kafka: match of(&["listeners"]) {
                PortSetting::Default if of(&["advertised.listeners"]) == PortSetting::Configured => {
                    PortSetting::Configured
                }
                frontend => frontend,
            },
        };
        if frontends.kafka == PortSetting::Closed {
            entries.retain(|entry| entry.key != "listeners");
        }
        frontends
    }

    /// Disables the Kafka client port of a container that was a controller, or a ZooKeeper without Kafka settings. A standalone
    /// ZooKeeper gets a listener through which brokers can join it. Ensemble members already have one from their server entries.
    pub(super) fn keep_kafka_for_nodes(&mut self, is_lone: bool, pairs: &mut Vec<(String, String)>) {
        let has_roles = pairs.iter().any(|(key, _)| key == "process.roles");
        if self.kafka == PortSetting::Default && is_lone && !has_roles {
            // Kafka's settings require a client listener. It is never opened.
            pairs.push((
                "listeners".to_owned(),
                format!("PLAINTEXT://:9092,CONTROLLER://:{STANDALONE_PEER_PORT}"),
            ));
            pairs.push(("controller.listener.names".to_owned(), "CONTROLLER".to_owned()));
        }
        if has_roles {
            add_unused_listener(pairs);
        }
        if self.kafka == PortSetting::Default || has_roles {
            self.kafka = PortSetting::Closed;
        }
    }
}

/// Adds the inter-broker listener that the settings require of every node to a controller. It is never opened.
fn add_unused_listener(pairs: &mut Vec<(String, String)>) {
    const MAP: &str = "listener.security.protocol.map";
    let value = |key: &str| pairs.iter().rfind(|(it, _)| it == key).map(|(_, value)| value.trim().to_owned());
    let name = value("inter.broker.listener.name").or_else(|| value("security.inter.broker.protocol"));
    let name = name.unwrap_or_else(|| "PLAINTEXT".to_owned());
    let has_name = |list: &str| list.split(',').any(|item| item.trim().split(':').next() == Some(&name));
    let usual_map = SecurityProtocol::from_name(&name)
        .is_none()
        .then(|| format!("{}:PLAINTEXT", value("controller.listener.names").unwrap_or_default()));
    let lists = [
        ("listeners", value("listeners"), format!("{name}://localhost:0")),
        ("advertised.listeners", value("advertised.listeners"), format!("{name}://localhost:0")),
        (MAP, value(MAP).or(usual_map), format!("{name}:PLAINTEXT")),
    ];
    for (key, list, item) in lists {
        if let Some(list) = list.filter(|list| !has_name(list)) {
            pairs.push((key.to_owned(), format!("{list},{item}")));
        }
    }
}
