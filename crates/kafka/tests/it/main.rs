//! The Kafka door over real sockets, in front of a whole node in a temporary folder. Tests are named after the items of the list of
//! semantics that toy brokers get wrong (`kafka_2_<n>_...`).
mod admin;
mod cluster;
mod configs;
mod connections;
mod credentials;
mod features;
mod fetching;
mod from_files;
mod groups;
mod hostile;
mod listeners;
mod logins;
mod metadata;
mod node;
mod node_logins;
mod offsets;
mod phases;
mod producing;
mod quotas;
mod requests;
mod rights;
mod throttling;
mod tls;
mod tokens;
mod transactions;
mod wire;
