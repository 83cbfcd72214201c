//! Converts the small, mutable files of earlier releases, once the cluster has a level at which this node can serve.
//!
//! Records and objects are never rewritten, so their crates keep the readers of earlier formats.
//!
//! Invariants: each conversion recognizes its input and can be repeated. It makes the new file durable before it removes the old one.
//! The previous release can read the result. Conversions are only ever added, so that every release opens the data of all earlier ones.
//! Tested in `crates/node/src/upgrade/partitions_file.rs` and `compat/released/test_released.py`.
mod partitions_file;

use crate::start_error::StartError;
use base::World;
use std::io;
use std::path::Path;

type Conversion = fn(&World, &Path) -> io::Result<()>;

/// The conversions of a log directory, oldest first.
const CONVERSIONS: [Conversion; 1] = [partitions_file::convert];

/// Converts a log directory that no broker uses yet.
pub(crate) fn convert(world: &World, dir: &Path) -> Result<(), StartError> {
    CONVERSIONS.iter().try_for_each(|conversion| conversion(world, dir)).map_err(|error| {
        StartError::Failed(format!(
            "cannot convert the files of an earlier release in {}: {error}; repair the directory and start the node again",
            dir.display()
        ))
    })
}
