//! The tables: one row per key, in files by subject. Within a file the rows are in alphabetical order.
//!
//! Invariants, held by tests: names, types, defaults, ranges and flags are those of a running Kafka 4.3.1, except for
//! [`DEFAULTS_OF_OUR_OWN`]; every default passes its own validator; no key is in two tables of one kind.
pub(super) mod access_keys;
mod balancer;
mod client_metrics;
mod coordinator;
mod group;
mod legacy;
mod log;
mod network;
mod quorum;
mod quota;
mod reasons;
mod remote;
mod replication;
mod sasl;
mod schemas;
mod server;
mod share;
mod ssl;
mod topic;
mod transaction;
mod zookeeper;
mod zoolog;

use super::def::ConfigDef;

/// The effect of a row: its own, or that of its table.
macro_rules! effect_of {
    ($all:expr,) => {
        $all
    };
    ($all:expr, $own:expr) => {
        $own
    };
}

/// Defines a table of server keys. The header gives the default origin, listing and effect of its rows. A row has a name, type,
/// default, allowed values, update mode, documentation and an optional effect.
macro_rules! server_rows {
    ($table:ident, $origin:ident, $listing:ident, $all:expr;
     $($name:literal, $kind:ident, $default:expr, $valid:expr, $mode:ident, $doc:literal $(, $effect:expr)?;)*) => {
        pub(super) const $table: &[$crate::def::ConfigDef] = {
            use $crate::tables::vocabulary::*;
            &[$(ConfigDef {
                name: $name,
                origin: Origin::$origin,
                config_type: ConfigType::$kind,
                default: $default,
                validator: $valid,
                update_mode: UpdateMode::$mode,
                listing: Listing::$listing,
                synonyms: &[],
                documentation: $doc,
                effect: $crate::tables::effect_of!($all, $($effect)?),
            }),*]
        };
    };
}

/// Defines a table of topic or group keys, with the same header as for server keys. A row has a name, type, default, allowed
/// values, the server keys that give the default, documentation and an optional effect.
macro_rules! derived_rows {
    ($table:ident, $origin:ident, $listing:ident, $all:expr;
     $($name:literal, $kind:ident, $default:expr, $valid:expr, [$(($server:literal, $conversion:ident)),*],
       $doc:literal $(, $effect:expr)?;)*) => {
        pub(super) const $table: &[$crate::def::ConfigDef] = {
            use $crate::tables::vocabulary::*;
            &[$(ConfigDef {
                name: $name,
                origin: Origin::$origin,
                config_type: ConfigType::$kind,
                default: $default,
                validator: $valid,
                update_mode: UpdateMode::ClusterWide,
                listing: Listing::$listing,
                synonyms: &[$(ServerSynonym { name: $server, conversion: Conversion::$conversion }),*],
                documentation: $doc,
                effect: $crate::tables::effect_of!($all, $($effect)?),
            }),*]
        };
    };
}

use {derived_rows, effect_of, server_rows};

/// The names used in table rows.
mod vocabulary {
    pub(super) use super::super::def::Validator::*;
    pub(super) use super::super::def::{
        ConfigDef, ConfigType, Conversion, ListRule, Listing, Origin, ServerSynonym, UpdateMode, Validator,
    };
    pub(super) use super::super::effect::Effect::*;
    pub(super) use super::reasons::*;

    /// Any list.
    pub(super) const LIST: Validator = list_of(&[]);
    /// Any list with at least one element.
    pub(super) const NON_EMPTY_LIST: Validator = non_empty_list_of(&[]);

    /// A list of some of these elements, or of any if there are none.
    pub(super) const fn list_of(elements: &'static [&'static str]) -> Validator {
        Validator::ListOf(ListRule { may_be_empty: true, elements })
    }

    /// A list of at least one of these elements, or of any if there are none.
    pub(super) const fn non_empty_list_of(elements: &'static [&'static str]) -> Validator {
        Validator::ListOf(ListRule { may_be_empty: false, elements })
    }
}

/// A default in which Zoolog differs from Kafka on purpose.
#[derive(Clone, Copy, Debug)]
pub struct OwnDefault {
    /// The key.
    pub name: &'static str,
    /// Kafka's default; `None` is null or no default at all.
    pub kafka: Option<&'static str>,
    /// Why ours differs.
    pub reason: &'static str,
}

/// Every default in which Zoolog differs from Kafka.
pub const DEFAULTS_OF_OUR_OWN: &[OwnDefault] = &[
    OwnDefault {
        name: "broker.id",
        kafka: Some("-1"),
        reason: "follows node.id, whose default is 0; IDs are not generated automatically",
    },
    OwnDefault {
        name: "controller.listener.names",
        kafka: None,
        reason: "nodes communicate over the broker listeners unless a dedicated listener is configured",
    },
    OwnDefault {
        name: "default.replication.factor",
        kafka: Some("1"),
        reason: "acknowledged records must survive the loss of a disk",
    },
    OwnDefault {
        name: "log.dir",
        kafka: Some("/tmp/kafka-logs"),
        reason: "a temporary directory is cleared on reboot",
    },
    OwnDefault { name: "node.id", kafka: None, reason: "a single node needs no explicit ID" },
    OwnDefault {
        name: "process.roles",
        kafka: None,
        reason: "every node is both, as in ZooKeeper-mode Kafka",
    },
    OwnDefault {
        name: "socket.listen.backlog.size",
        kafka: Some("50"),
        reason: "a backlog of 50 overflows when thousands of clients reconnect, and each dropped attempt adds a one-second delay",
    },
    OwnDefault {
        name: "socket.receive.buffer.bytes",
        kafka: Some("102400"),
        reason: "a buffer that is smaller than a produce request needs several wake-ups per request",
    },
    OwnDefault {
        name: "socket.send.buffer.bytes",
        kafka: Some("102400"),
        reason: "a larger buffer needs fewer wake-ups per fetch response",
    },
];

/// A group of related keys.
#[derive(Clone, Copy, Debug)]
pub struct Section {
    /// What they are about.
    pub title: &'static str,
    /// The keys.
    pub tables: &'static [&'static [ConfigDef]],
}

impl Section {
    const fn new(title: &'static str, tables: &'static [&'static [ConfigDef]]) -> Section {
        Section { title, tables }
    }
}

/// The topic keys.
pub const TOPIC_SECTIONS: &[Section] = &[
    Section::new(
        "Topics",
        &[topic::TOPIC, topic::TOPIC_INTERNAL, balancer::BALANCER_TOPIC, schemas::VALIDATION],
    ),
    Section::new("Topic keys of Kafka before 4.0", &[topic::TOPIC_OLDER]),
];

/// The group keys.
pub const GROUP_SECTIONS: &[Section] = &[Section::new("Groups", &[group::GROUP])];

/// The keys of a subscription to clients' metrics.
pub(super) const CLIENT_METRICS_KEYS: &[ConfigDef] = client_metrics::CLIENT_METRICS;

/// The broker keys.
pub const BROKER_SECTIONS: &[Section] = &[
    Section::new("The node", &[server::SERVER, server::SERVER_INTERNAL]),
    Section::new("Listeners, connections and requests", &[network::NETWORK]),
    Section::new("Topics and logs", &[log::LOG, log::LOG_INTERNAL]),
    Section::new("Replicas and leaders", &[replication::REPLICATION, replication::REPLICATION_INTERNAL]),
    Section::new("Balancing", &[balancer::BALANCER]),
    Section::new("The quorum and its metadata", &[quorum::QUORUM, quorum::QUORUM_INTERNAL]),
    Section::new(
        "Groups and committed offsets",
        &[coordinator::COORDINATOR, coordinator::COORDINATOR_INTERNAL],
    ),
    Section::new(
        "Producer ids and transactions",
        &[transaction::TRANSACTION, transaction::TRANSACTION_INTERNAL],
    ),
    Section::new("Quotas and metrics", &[quota::QUOTA, quota::QUOTA_DYNAMIC_ONLY]),
    Section::new("Authorization, SASL and delegation tokens", &[sasl::SASL, sasl::AUTHORIZER]),
    Section::new("TLS", &[ssl::SSL]),
    Section::new("Share groups", &[share::SHARE, share::SHARE_INTERNAL]),
    Section::new("Tiered storage", &[remote::BUCKET, remote::REMOTE, remote::REMOTE_INTERNAL]),
    Section::new("Schema registry", &[schemas::REGISTRY]),
    Section::new("Keys that only Zoolog has", &[zoolog::ZOOLOG]),
    Section::new("Keys of Kafka before 4.0", &[legacy::LEGACY]),
];

/// ZooKeeper's keys.
pub const ZOOKEEPER_SECTIONS: &[Section] = zookeeper::SECTIONS;

/// The rows of some sections, in any order.
pub(super) fn rows(sections: &'static [Section]) -> impl Iterator<Item = &'static ConfigDef> {
    sections.iter().flat_map(|section| section.tables.iter().copied().flatten())
}

/// Whether Kafka 4.3's own set of broker keys lacks the key: it is dynamic-only, of ZooKeeper mode, its authorizer's, or this server's own.
pub(super) fn is_outside_kafka_config(name: &str) -> bool {
    let outside = [
        legacy::LEGACY,
        quota::QUOTA_DYNAMIC_ONLY,
        sasl::AUTHORIZER,
        schemas::REGISTRY,
        zoolog::ZOOLOG,
        balancer::BALANCER,
        remote::BUCKET,
    ];
    outside.into_iter().flatten().any(|def| def.name == name)
}
