//! Tests of the front end over real sockets, with a node in a temporary directory, raw frames, and one third-party client.
mod advisories;
mod auditing;
mod four_letter;
mod hostile;
mod local_sessions;
mod logins;
mod multi;
mod outside;
mod reconfig;
mod requests;
mod sessions;
mod throttling;
mod tls;
mod watches;
