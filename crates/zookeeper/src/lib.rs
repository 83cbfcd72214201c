//! Door 2181: frames, sessions' connections, reply order and four-letter words.
//!
//! [`bind`] takes the port and [`listen`] opens it, before there is a server (`porch`); [`open`] puts one behind it, which lets clients in once it
//! is told to ([`RunningDoor::serve`]). Each client has one outbox (`connection`), into which the ensemble puts
//! answers and watch events in the order of the tree, and while it is not idle (`resting`) one task (`serving`). What a frame asks for is
//! judged in `request`, and whether it may ask at all in `gate`; `reads` answers from the tree at one moment, `writes` from what became of a transaction. `words` are
//! the four-letter words, `door` holds the listener and its limits. `audit` tells who changed what. `guests` are clients whom the node itself speaks for.
//!
//! Invariant: this crate knows the client protocol and nothing of topics, offsets or the log.
//!
//! A comment that says `(reference 3.6)` means that number in docs/compatibility/zookeeper.md.
mod audit;
mod auth;
mod client_port;
mod commands;
mod config;
mod connection;
mod door;
mod frames;
mod gate;
mod guests;
mod opcode;
mod opening;
mod porch;
mod ports;
mod readonly;
mod reads;
mod reconfig;
mod reply;
mod request;
mod resting;
mod serving;
mod stats;
mod throttle;
mod words;
mod writes;

pub use client_port::ClientPort;
pub use commands::Commands;
pub use config::{DEFAULT_CLIENT_PORT, QuorumView, SecurePort, ZooKeeperConfig};
pub use door::{InProcess, RunningDoor, VERSION, open, open_without_ports};
pub use guests::{Client, Guest, Pass, Reception, Sight, WriteError};
pub use porch::{Porch, listen};
pub use ports::{BindError, BoundPort, bind};
pub use request::served_requests;
pub use throttle::{ConnectionThrottle, Weights};
pub use words::{Whitelist, four_letter_words, java_date, open_files};
