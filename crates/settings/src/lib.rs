//! Every configuration key of ZooKeeper and Kafka: its valid values, effect, current value and source.
//!
//! `tables/` has one row per key. `registry` finds rows, `value` validates values and `effect` states what a
//! key does here. `broker`, `topic` and `zookeeper` provide typed `fields`. `describe` and `alter` implement
//! the configuration APIs, and `support` reports ignored and rejected keys. `access_check` finds mistakes that
//! would allow more access. docs/operating/settings.md is generated from the tables.
//!
//! Invariants: this crate reads no file, clock or znode. An accepted setting takes effect or produces a
//! warning.
mod access;
mod access_check;
mod alter;
mod bounds;
mod broker;
mod client_metrics;
mod def;
mod describe;
mod effect;
mod error;
mod fields;
mod layers;
mod listener;
mod quantity;
mod registry;
mod support;
mod tables;
mod tiering;
mod topic;
pub mod units;
mod value;
mod zookeeper;

pub use access::AccessSettings;
pub use access_check::{AccessMistake, access_mistake, canonical_key};
pub use alter::{
    AlterOperation, Alteration, AlteredResource, CONFIG_VALUE_BYTES_MAX, alter_incrementally,
    effective_group_config, ineffective_overrides, replace_all, validate_group_config,
};
pub use broker::BrokerConfig;
pub use client_metrics::{CLIENT_PROPERTIES, MetricsSubscription};
pub use def::{
    CONFIG_TYPE_CODE_UNKNOWN, ConfigDef, ConfigType, Conversion, ListRule, Listing, Origin, ServerSynonym,
    UpdateMode, Validator,
};
pub use describe::{ConfigEntry, ConfigSource, ConfigSynonym, DescribedResource, describe, describe_topic};
pub use effect::Effect;
pub use error::ConfigError;
pub use fields::{
    BalancerSettings, GroupConfig, GroupSettings, LogSettings, NetworkSettings, OffsetsSettings,
    QuorumSettings, RemoteSettings, ReplicationSettings, SchemaRegistrySettings, ServerSettings,
    ShareSettings, TopicSettings, TransactionSettings, ZooKeeperSettings,
};
pub use layers::ConfigMap;
pub use listener::{Listener, QuorumVoter, SecurityProtocol};
pub use quantity::Quantity;
pub use registry::{
    broker_config, broker_config_or_listener_override, broker_configs, closest_key, group_config,
    group_configs, topic_config, topic_configs, zookeeper_config, zookeeper_configs,
};
pub use support::{ConfigWarning, DEFERRED, STATIC_HERE, is_live};
pub use tables::{
    BROKER_SECTIONS, DEFAULTS_OF_OUR_OWN, GROUP_SECTIONS, OwnDefault, Section, TOPIC_SECTIONS,
    ZOOKEEPER_SECTIONS,
};
pub use topic::{
    CleanupPolicy, SubjectNameStrategy, ThrottledReplicas, TimestampType, TopicCompression, TopicConfig,
    validate_topic_config,
};
pub use value::{ConfigValue, ShareOffsetReset, parse_value};
pub use zookeeper::ZooCfg;

#[cfg(test)]
mod tests;
