//! Door 9092: frames, versions and one file per Kafka API.
//!
//! The way of a request: `ports` lets the connection in, `connection` reads a frame (within `budget`), `api` decodes it; `exchange` has it
//! answered by the ensemble (`quorum` says which those are, `listeners` where they may come in) or by the handler of its API, which translates it for `broker` or
//! `controller` and their answer back, as far as `access` says that the client may; `connection` writes the response as it was encoded, records in place.
//! `quotas` says for how long it then doesn't listen.
//!
//! `logins` says where clients log in first and by what they are recognized, `login` is the conversation about that. `oauth` judges tokens.
//! `inter_node` holds the accounts of nodes. `dynamic_sasl` and `dynamic_tls` apply dynamic broker settings to the listeners.
//! `internal_client` are clients whom the node itself speaks for.
//!
//! A node is opened in two phases: [`open`] answers the other nodes and holds clients, [`RunningFrontend::serve`] lets clients in. It is closed in
//! the reverse order.
//!
//! This crate knows nothing of znode paths or ZooKeeper sessions, and keeps no state of the domain.
//!
//! A comment that says `(reference 2.15)` means that number in docs/compatibility/kafka.md.
mod acceptor;
mod access;
mod api;
mod budget;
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
pub mod telemetry;
mod tls;
mod tokens;
mod wrong_protocol;

pub use api::served_apis;
pub use frontend::{FrontendMetrics, FrontendStats, Node, PeerGate, RunningFrontend, open};
pub use in_process::{InProcess, InProcessConnection};
pub use inter_node::{InterNode, NodeListener, node_login};
pub use internal_client::{Credentials, InternalClient, InternalClientError, InternalConnector};
pub use logins::{Logins, LoginsError, Sources as LoginSources};
pub use meters::{QUANTILES, RequestMetrics};
pub use ports::{BindError, BoundListener, bind};
pub use tls::options as tls_options;
