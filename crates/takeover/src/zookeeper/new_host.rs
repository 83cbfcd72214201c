//! Creates the directories of a node on a new host from a tree that it has copied from a running ensemble.
//!
//! Invariant: the result equals the conversion of a server whose last transaction is the copy's, except that `version-2` holds
//! only the epochs. The node can therefore enroll in a rolling migration.
use super::data_dir::{CURRENT_EPOCH, EPOCH_MAX};
use super::fence::{ACCEPTED_EPOCH, ServerFiles};
use super::txn::count_of;
use crate::error::{Result, absolute, failed, refused};
use crate::files;
use crate::marker_file::MigrationMarker;
use crate::report::{Report, counted};
use crate::source::{Directories, ZNODES_DIR};
use crate::znodes::{settle, write_log};
use base::Disk;
use history::Znodes;
use tree::Zxid;

const START_AGAIN: &str = "Start this node again. If no node converts its copy, run `zoolog fence --remove` and start the old servers.";

impl Directories {
    /// Writes the znode log. The caller holds the directory's lock, and no client has seen a zxid above `last`.
    ///
    /// # Errors
    /// The tree is invalid, or the disk fails. Then there is no znode log.
    pub fn take_over_copy(&self, disk: &dyn Disk, mut znodes: Znodes, last: Zxid) -> Result<Report> {
        let (own, server, epoch) = (self.znodes.join(ZNODES_DIR), ServerFiles::of(disk, self), last.0 >> 32);
        if epoch > EPOCH_MAX {
            return Err(refused(&own, format!("the source's epoch is beyond {EPOCH_MAX}"), START_AGAIN));
        }
        let left = settle(&mut znodes).map_err(|incomplete| refused(&own, incomplete, START_AGAIN))?;
        let created =
            disk.create_dir_all(&server.snapshots).and_then(|()| disk.sync_ancestors(&server.snapshots));
        created.map_err(failed("creating", &server.snapshots))?;
        server.raise_epoch(ACCEPTED_EPOCH, epoch as i32)?;
        server.raise_epoch(CURRENT_EPOCH, epoch as i32)?;
        let rank = 2 * epoch + 2;
        files::create_directory(disk, &own, |part| {
            write_log(&znodes, disk, part, (rank << 32) | count_of(last), rank as i32)
                .map_err(failed("writing", part))?;
            MigrationMarker { last: last.0, changed_ms: 0 }.write(disk, part)
        })?;
        let what = format!(
            "the old ensemble's tree to {}: {} and {}, up to zxid {last}",
            absolute(&own).display(),
            counted(znodes.node_count(), "znode"),
            counted(znodes.sessions.len(), "session"),
        );
        Ok(Report { taken: vec![what], left })
    }
}
