//! Transactions of versions 1 and 2 (KIP-890), and their records in `__transaction_state`.
//!
//! `coordinator` receives the requests, and `transaction` is the state machine of one transactional ID.
//! `markers` sends a decision to the partitions. `admission` verifies a transaction's first batch in a
//! partition. `hanging` ends transactions on which a partition and the coordinator disagree. `outputs` finds those
//! that a cluster link has copied only in part, and `earlier_producers` fences a former source's own producers in a failover.
mod admission;
pub mod api;
mod coordinator;
mod earlier_producers;
mod hanging;
mod markers;
pub(crate) mod outputs;
mod record;
#[cfg(test)]
mod tests;
mod transaction;

pub use coordinator::{TRANSACTIONS_TOPIC, Transactions};
