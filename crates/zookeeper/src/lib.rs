//! The ZooKeeper protocol front end: framing, connections, response order and four-letter commands.
//!
//! [`bind`] reserves the port, [`listen`] starts the `startup_listener`, [`open`] attaches the server and
//! [`RunningFrontend::serve`] admits clients. Each `connection` has an output queue that the ensemble fills
//! with responses and watch events in zxid order, and a task (`serving`) unless it is `idle`.
//! `authentication` admits a request and `request` decodes it; `reads` and `writes` build the responses.
//! `frontend` holds the listener and its limits, `four_letter` the commands, `audit` the audit log and
//! `internal_client` in-process clients. `keeper` has ClickHouse Keeper's extensions.
//!
//! This crate knows nothing of topics, offsets or the log. Numbers such as 3.6 in comments and test names refer to the behaviours
//! in docs/compatibility/zookeeper.md.
mod audit;
mod auth;
mod authentication;
mod client_port;
mod commands;
mod config;
mod connection;
mod four_letter;
mod frames;
mod frontend;
mod handshake;
mod history_request;
mod idle;
mod internal_client;
mod keeper;
mod namespaces;
mod opcode;
mod ports;
mod proxy;
mod readonly;
mod reads;
mod reconfig;
mod reply;
mod request;
mod serving;
mod startup_listener;
mod stats;
mod throttle;
mod writes;

pub use client_port::ClientPort;
pub use commands::Commands;
pub use config::{DEFAULT_CLIENT_PORT, QuorumView, SecurePort, StoredUsers, ZooKeeperConfig};
pub use four_letter::{Whitelist, four_letter_commands, java_date, open_files};
pub use frontend::{InProcess, RunningFrontend, VERSION, open, open_without_ports};
pub use internal_client::{
    AuthorizedView, Client, Credentials, InternalClient, InternalConnector, WriteError, password_digest,
};
pub use ports::{BindError, BoundPort, bind};
pub use proxy::{Proxy, RelayTargets};
pub use request::served_requests;
pub use startup_listener::{StartupListener, listen};
pub use throttle::{ConnectionThrottle, Weights};
