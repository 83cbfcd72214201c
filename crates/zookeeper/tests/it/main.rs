//! The door over real sockets: a node in a temporary folder, raw frames, and one outside client.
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
