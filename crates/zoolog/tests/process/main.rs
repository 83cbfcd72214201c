//! The process as a service manager and its users see it: its output, startup, shutdown, failures and restarts.
//!
//! Every test has its own directory, uses free ports, and stops the process that it started. Timeouts only guard against hangs;
//! no test measures time.
mod advisories;
mod auditing;
mod cluster;
mod configuration;
mod recovery;
mod refusals;
mod starting;
mod stopping;
