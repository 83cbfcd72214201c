//! Backups of the tree, groups and schemas in a cluster's bucket. `remote::backup` defines the objects.
//!
//! - `writer/` runs on each broker and uploads the backups.
//! - `restore/` builds the data directories of a new node from the bucket alone.
mod error;
mod restore;
mod writer;

pub use error::RestoreError;
pub use restore::{BucketRestore, RestoreReport};
pub use writer::start;
