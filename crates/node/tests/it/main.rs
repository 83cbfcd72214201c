//! Tests of complete nodes in one process, through their front ends.
mod access;
mod client_ports;
mod cluster_level;
mod cluster_time;
mod console;
mod console_logins;
mod copied_directories;
mod foreign_brokers;
mod history;
mod http;
mod kafka_chroot;
mod read_only;
mod schema_registry;
mod unregister;
