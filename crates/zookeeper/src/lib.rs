//! Door 2181: frames, sessions' connections, reply order and four-letter words.
//!
//! [`bind`] takes the port and [`listen`] opens it, before there is a server (`startup_listener`); [`open`] puts one behind it, which lets clients in once it
//! is told to ([`RunningFrontend::serve`]). Each client has one outbox (`connection`), into which the ensemble puts
//! answers and watch events in the order of the tree, and while it is not idle (`idle`) one task (`serving`). What a frame asks for is
//! judged in `request`, and whether it may ask at all in `authentication`; `reads` answers from the tree at one moment, `writes` from what became of a transaction. `four_letter` are
//! the four-letter words, `frontend` holds the listener and its limits. `audit` tells who changed what. `internal_client` are clients whom the node itself speaks for.
//!
//! Invariant: this crate knows the client protocol and nothing of topics, offsets or the log.
//!
//! A comment that says `(reference 3.6)` means that number in docs/compatibility/zookeeper.md.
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
mod idle;
mod internal_client;
mod opcode;
mod ports;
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
pub use config::{DEFAULT_CLIENT_PORT, QuorumView, SecurePort, ZooKeeperConfig};
pub use four_letter::{Whitelist, four_letter_words, java_date, open_files};
pub use frontend::{InProcess, RunningFrontend, VERSION, open, open_without_ports};
pub use internal_client::{
    AuthorizedView, Client, Credentials, InternalClient, InternalConnector, WriteError,
};
pub use ports::{BindError, BoundPort, bind};
pub use request::served_requests;
pub use startup_listener::{StartupListener, listen};
pub use throttle::{ConnectionThrottle, Weights};
