//! HTTP: metrics, health, the commands of ZooKeeper's AdminServer, and the console, on one port.
//!
//! [`bind`] takes the port and [`open`] answers there, from before the node serves until after it has stopped serving: `server` says who is let in,
//! `wire` carries his bytes, `pages` says what stands where. `metrics` is what Prometheus reads, `console` what a browser asks; the browser's own
//! files lie in `web/`. `visitor` says who somebody is to the two doors.
//!
//! Invariants: whatever the console shows or changes of topics, groups and znodes, it asks of the doors as their guest; whoever asks, and however
//! slowly, takes a bounded number of connections, bytes and seconds.
mod backup;
mod console;
mod health;
mod metrics;
mod offsets;
mod pages;
mod server;
mod visitor;
mod wire;

pub use console::sql::{SQL_IS_MISSING, sql_program};
pub use server::{AdminConfig, Https, Port, RunningAdmin, Sources, bind, open};
