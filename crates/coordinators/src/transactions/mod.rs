//! Producers' transactions, in version 1 and in version 2 (KIP-890), and their records in `__transaction_state`.
//!
//! `coordinator` takes the requests, and `transaction` is the machine of one transactional id. `markers` carries a decision to the partitions.
//! `admission` is the partitions' side: it asks the coordinator before a transaction's first batch is appended. `hanging` ends transactions
//! on which a partition and the coordinator disagree.
mod admission;
pub mod api;
mod coordinator;
mod hanging;
mod markers;
mod record;
#[cfg(test)]
mod tests;
mod transaction;

pub use coordinator::{TRANSACTIONS_TOPIC, Transactions};
