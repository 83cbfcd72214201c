//! ZooKeeper's keys: those of zoo.cfg, and the system properties that can also be set there.
//!
//! Names are without the prefix `zookeeper.` of system properties. `N` at the end of a name stands for a number or a name of the user's own.
mod ensemble;
mod monitoring;
mod security;
mod server;
mod storage;
mod tuning;

use super::Section;

/// Defines a table of ZooKeeper's keys. The header gives the default effect of its rows. A row has a name, origin, type, default,
/// allowed values, documentation and an optional effect.
macro_rules! zookeeper_rows {
    ($table:ident, $all:expr;
     $($name:expr, $origin:ident, $kind:ident, $default:expr, $valid:expr, $doc:literal $(, $effect:expr)?;)*) => {
        pub(in crate::tables) const $table: &[$crate::def::ConfigDef] = {
            use $crate::tables::vocabulary::*;
            &[$(ConfigDef {
                name: $name,
                origin: Origin::$origin,
                config_type: ConfigType::$kind,
                default: $default,
                validator: $valid,
                update_mode: UpdateMode::ReadOnly,
                listing: Listing::WhenSet,
                synonyms: &[],
                documentation: $doc,
                effect: $crate::tables::effect_of!($all, $($effect)?),
            }),*]
        };
    };
}

use zookeeper_rows;

/// All tables, with their section headings.
pub(super) const SECTIONS: &[Section] = &[
    Section::new("Ports, directories, sessions and limits", &[server::SERVER]),
    Section::new("Ensemble membership", &[ensemble::ENSEMBLE]),
    Section::new("Log and snapshots", &[storage::STORAGE]),
    Section::new("Authentication and auditing", &[security::SECURITY]),
    Section::new("TLS", &[security::TLS, security::CLIENT_TLS, security::QUORUM_TLS]),
    Section::new("AdminServer", &[monitoring::ADMIN]),
    Section::new("Metrics", &[monitoring::METRICS]),
    Section::new("Throttles", &[server::THROTTLES]),
    Section::new("Traffic between servers", &[ensemble::TRAFFIC]),
    Section::new("Threads, buffers and caches", &[tuning::TUNING]),
    Section::new("Client settings", &[tuning::CLIENTS]),
];
