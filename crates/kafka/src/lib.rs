//! The Kafka protocol front end: framing, API versions and one file per API.
//!
//! `ports` accepts a connection, `connection` reads a frame within the memory `budget`, and `api` decodes it.
//! `exchange` passes it to the ensemble (see `quorum` and `listeners`) or to the API's handler, which
//! authorizes it with `access` and calls `broker`, `coordinators` or `controller`. `connection` writes the
//! response without copying records, `clients` counts the traffic, and `quotas` throttles the client.
//!
//! `logins` has the SASL configuration, `login` the exchange, and `oauth` token validation. `internal_client`
//! serves in-process clients. `link` refuses or forwards writes while the cluster follows another one.
//!
//! A node starts in two phases: [`open`] serves other nodes, and [`RunningFrontend::serve`] admits clients.
//! It stops in reverse order.
//!
//! This crate knows nothing of znode paths or ZooKeeper sessions.
//!
//! `inter_node` holds the accounts of nodes. `dynamic_sasl` and `dynamic_tls` apply dynamic broker settings to the listeners.
mod acceptor;
mod access;
mod api;
mod budget;
mod clients;
mod connection;
mod dynamic_sasl;
mod dynamic_tls;
mod errors;
mod exchange;
mod frontend;
mod in_process;
mod inter_node;
mod internal_client;
mod limits;
mod link;
mod link_client;
mod listeners;
pub mod loggers;
mod login;
mod logins;
mod meters;
mod oauth;
mod outgoing;
mod ports;
mod quorum;
mod quotas;
mod rejections;
mod software;
pub mod stop_check;
pub mod survey;
pub mod telemetry;
mod tls;
mod tokens;
mod wrong_protocol;

pub use api::served_apis;
pub use clients::OtherClients;
pub use frontend::{FrontendMetrics, FrontendStats, Node, PeerServices, RunningFrontend, open};
pub use in_process::{InProcess, InProcessConnection};
pub use inter_node::{InterNode, NodeListener, node_login};
pub use internal_client::{Credentials, InternalClient, InternalClientError, InternalConnector};
pub use link::Forwarder;
pub use login::Fingerprint;
pub use logins::{Logins, LoginsError, Sources as LoginSources};
pub use meters::{QUANTILES, RequestMetrics, RequestTime};
pub use ports::{BindError, BoundListener, ExtraPorts, bind};
pub use tls::{demands_certificates, options as tls_options};
