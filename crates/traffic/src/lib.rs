//! The traffic of each client, for `zoolog client list`, the console and the metrics.
//!
//! Each front end counts per connection, and samples topics or paths with a [`NameSample`]. On request, it adds up its open and closed
//! connections as [`Totals`]. `rates` compares two such [`Reading`]s of each node.
//!
//! Invariants: nothing here runs periodically. Clients choose names, so their number and length are limited.
mod names;
mod rates;
#[cfg(test)]
mod tests;
mod totals;

pub use names::{NameSample, shortened};
pub use rates::{ClientRates, Reading, rates};
pub use totals::{ClientKey, ClosedConnections, Counters, Protocol, Totals, Usage};
