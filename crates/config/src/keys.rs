//! Whether a key belongs to ZooKeeper or to Kafka.
use super::zoo;
use base::properties::Properties;
use settings::broker_config_or_listener_override;

pub(crate) fn is_known(key: &str) -> bool {
    knows_kafka(key) || zoo::knows(key)
}

pub(crate) fn knows_kafka(key: &str) -> bool {
    broker_config_or_listener_override(key).is_some()
}

/// Whether a file has more ZooKeeper-only keys than Kafka-only keys.
pub(crate) fn is_zoo_cfg(properties: &Properties) -> bool {
    let only = |this: &dyn Fn(&str) -> bool, other: &dyn Fn(&str) -> bool| {
        properties.effective().filter(|entry| this(&entry.key) && !other(&entry.key)).count()
    };
    only(&zoo::knows, &knows_kafka) > only(&knows_kafka, &zoo::knows)
}
