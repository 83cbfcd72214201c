//! Object stores for tiered storage and backups, and the formats of their objects.
//!
//! [`Bucket`] is the interface that the simulator replaces; `open` and `backend` implement it for S3 and directories.
//! Everything else uses it through [`Store`], which adds timeouts. `segment` names uploaded segments, `metadata` is
//! their index, and `owner` ties a prefix to one cluster. [`backup`] has the objects of backups.
//!
//! Invariants: every object consists of record batches. No error contains a credential.
mod backend;
pub mod backup;
mod bucket;
mod document;
mod metadata;
mod open;
mod owner;
mod segment;
mod store;

pub use bucket::{Bucket, BucketFuture, ObjectInfo, Part, RemoteError};
pub use document::{decode_document, encode_document};
pub use metadata::{CHUNK_BYTES, Chunk, SegmentIndex, SegmentMetadata};
pub use open::open;
pub use owner::{Owner, RestorePosition};
pub use segment::{PartitionId, RemoteSegment, SegmentId, newest_run, topic_prefix};
pub use store::{ObjectWriter, Store};
