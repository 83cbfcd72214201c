//! Determines which client ports a configuration opens, and whether it sets their addresses.
//!
//! An empty value disables a protocol: `listeners=` leaves only ZooKeeper, and `clientPort=` only Kafka.
use super::diagnostic::Entry;
use super::sources::LONE_PEER_PORT;
use settings::SecurityProtocol;

/// What a configuration says of one door.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PortSetting {
    /// It stays closed.
    Closed,
    /// Nothing: it is where everybody looks for it, if that port can be had.
    #[default]
    Default,
    /// Where it is.
    Configured,
}

/// Both doors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientPorts {
    /// That for ZooKeeper clients.
    pub zookeeper: PortSetting,
    /// That for Kafka clients.
    pub kafka: PortSetting,
}

impl ClientPorts {
    /// Reads them off the settings. An empty `listeners` is taken out, because Kafka knows no broker without one.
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
                // A broker whose metadata is to be at this port must not take another server's place for its own.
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

    /// Closes the Kafka door of a container that was a controller, or a ZooKeeper and has no word of Kafka. A lone ZooKeeper gets a listener at
    /// which brokers join it; the servers of an ensemble have one by their lines.
    pub(super) fn keep_kafka_for_nodes(&mut self, is_lone: bool, pairs: &mut Vec<(String, String)>) {
        let has_roles = pairs.iter().any(|(key, _)| key == "process.roles");
        if self.kafka == PortSetting::Default && is_lone && !has_roles {
            // Kafka knows no broker without a listener for clients; it stays closed.
            pairs.push(("listeners".to_owned(), format!("PLAINTEXT://:9092,CONTROLLER://:{LONE_PEER_PORT}")));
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

/// Gives a controller the listener for brokers that the settings demand of every node. It is never opened.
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
