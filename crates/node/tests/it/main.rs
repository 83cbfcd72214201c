//! Whole nodes in one process: which doors they have, and what goes through them.
mod access;
mod client_ports;
mod console;
mod copied_directories;
mod ensemble_level;
mod foreign_brokers;
mod history;
mod http;
mod kafka_chroot;
mod read_only;
mod schema_registry;
mod unregister;
