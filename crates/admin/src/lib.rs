//! The admin port: metrics, health checks, ZooKeeper's AdminServer commands and the web console.
//!
//! Each layer imports only those before it:
//!
//! 1. `http`, the server core, which knows no route.
//! 2. `config`, `oidc`, `state` and `caller`: the settings, the identity provider, the shared state and the client's identity.
//! 3. `facts`, `rejoin`, `metrics`, `console` (with its browser assets in `web/`) and `backup`: the handlers.
//! 4. `routes`, which maps paths to handlers, `registry`, which does so for the schema registry's listeners,
//!    and `service`, which starts and stops the port.
//!
//! Invariant: the console accesses topics, groups and znodes only as an in-process client of the two protocol
//! front ends, so their access control applies.
mod backup;
mod caller;
mod config;
mod console;
mod facts;
mod http;
mod metrics;
mod oidc;
mod registry;
mod rejoin;
mod routes;
mod safe_to_stop;
mod service;
mod state;

pub use config::{AdminConfig, OidcConfig};
pub use console::sql::{SQL_IS_MISSING, sql_program};
pub use facts::STARTUP_FILE_PENDING;
pub use http::Https;
pub use routes::routes;
pub use service::{Port, RunningAdmin, bind, open};
pub use state::Sources;
