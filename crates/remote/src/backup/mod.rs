//! The objects of continuous backups.
//!
//! | Key | Content |
//! |---|---|
//! | `backup/TOPIC-PARTITION/SEQUENCE.EPOCH.TOPIC_ID/END.TIME.full` | a log up to the offset `END` |
//! | `backup/TOPIC-PARTITION/SEQUENCE.EPOCH.TOPIC_ID/END.TIME.BASE` | an increment: the offsets `BASE..END` |
//! | `backup/encrypted` | exists once a node has had a key; see `encryption` |
//! | `backup/keys/SEQUENCE` | the ID of each key, in the order of their first use; see `key_records` |
//! | `backup/offsets/NODE_ID` | the offsets of a broker's replicas, from which a restore computes what was lost |
//!
//! A full backup and its increments form a `chain`, which one leader writes. The tree is the log `__znodes-0`, and its
//! full backup begins with a snapshot. `stream` has the format of these objects, and `offsets` that of the last row.
//!
//! Invariants: objects of a chain are never replaced by other content. A later leader's chain has a higher ID.
//! Tested in `crates/remote/src/backup/chain.rs`.
mod chain;
mod encryption;
mod key_records;
mod offsets;
mod stream;

pub use chain::{BackupObject, Chain, ChainId, expired_chains};
pub(crate) use encryption::BackupKeys;
pub use key_records::KeyUse;
pub use offsets::{BrokerOffsets, ReplicaOffsets};
pub use stream::{BackupReader, BackupWriter};
