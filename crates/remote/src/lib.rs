//! Object stores for tiered storage and backups, and the formats of their objects.
//!
//! [`Bucket`] is the interface that the simulator replaces; `cloud` and `directory` implement it on the threads of `runner`,
//! with the timeouts of `progress`, and `open` selects one. Everything else uses it through [`Store`]. `segment` names uploaded
//! segments, `metadata` is their index, `owner` ties a prefix to one cluster, and `mark` to one history of it.
//! `tombstone` records deleted topics. [`backup`] has the objects of backups.
//!
//! Invariants: every object consists of record batches. No error contains a credential.
//! Tested in `crates/remote/src/cloud/errors.rs`, `crates/remote/src/tests/encryption.rs` and
//! `compat/tiered/test_apache_tools.py`.
pub mod backup;
mod bucket;
mod cloud;
mod directory;
mod document;
mod mark;
mod metadata;
mod open;
mod owner;
mod progress;
mod runner;
mod segment;
mod store;
#[cfg(test)]
mod tests;
mod tombstone;

pub use bucket::{Bucket, BucketFuture, ObjectInfo, Part, RemoteError};
pub use document::{decode_document, encode_document};
pub use mark::Mark;
pub use metadata::{CHUNK_BYTES, Chunk, SegmentIndex, SegmentMetadata};
pub use open::{open, open_for_restore};
pub use owner::{Owner, RestorePosition};
pub use runner::Reporter;
pub use segment::{PartitionId, RemoteSegment, SegmentId, newest_run, topic_prefix};
pub use store::{ObjectWriter, Store};
