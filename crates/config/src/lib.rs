//! Interprets a node's configuration: `zoo.cfg`, `server.properties`, a container's variables and the command line's overrides.
//!
//! The crate `settings` defines the single keys. This crate resolves how they combine:
//! - `image` translates the variables of other container images.
//! - `load` reads the `sources` into a [`NodeConfig`]. Most other files add one step to it, as methods of `Loading`.
//! - `wiring` converts the result to the settings of a node.
//!
//! Invariant: no file is written and no listener is opened, so a configuration can be checked beside a running node.
mod access_check;
mod accounts;
mod advertised;
mod certificates;
mod client_ports;
mod cluster;
mod default_ports;
mod diagnostic;
mod directories;
mod dynamic;
mod host;
mod http;
pub mod image;
mod jaas;
#[cfg(feature = "gssapi")]
mod kerberos;
mod keys;
mod load;
mod loading;
mod logins;
mod member_files;
mod mounts;
mod node_config;
mod node_id;
mod providers;
mod quorum;
mod schema_registry;
mod sources;
mod tls;
mod variables;
pub mod wiring;
mod zoo;

pub use accounts::Account;
pub use client_ports::{ClientPorts, PortSetting};
pub use cluster::Cluster;
pub use diagnostic::Diagnostic;
pub use directories::absolute;
pub use dynamic::with_suffix;
pub use load::{load, load_given};
pub use member_files::{MemberFiles, PendingReconfig};
pub use node_config::NodeConfig;
pub use sources::ConfigSources;
