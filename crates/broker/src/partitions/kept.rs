//! Keeps the directory of a removed replica as a stray if it may hold acknowledged records that no other replica has.
//!
//! Invariant: only the deletion of its topic deletes a directory with a loss that the operator has not acknowledged.
//! Tested in `crates/broker/src/tests/lease.rs`.
use super::{Partitions, Replica};
use log::{FoundLog, Notice};

impl Partitions {
    /// Renames the directory of a closed replica instead of deleting it, if the operator must decide. Returns whether it did.
    pub(super) fn keep_for_operator(&self, replica: &Replica) -> bool {
        let (partition, view, world) = (&replica.partition, self.peer_brokers.view(), &self.world);
        let topic = view.topic_by_id(partition.topic_id());
        let Some(state) = topic.and_then(|topic| topic.partition(partition.index())) else { return false };
        let (dir, name) = (partition.log().dir(), partition.log().partition());
        partition.note_successor(state);
        if partition.has_served_without_lease() && !self.is_ours(state) {
            base::mark!("broker.removed_while_serving");
            let text = format!(
                "{name} was moved to other brokers while this one was cut off from the quorum and still served it, so they \
                 may lack acknowledged records. Its directory is kept with the suffix -stray"
            );
            tracing::error!("{text}");
            Notice::RecordsSetAside.record(world, dir, &text);
        } else if !Notice::ALL.iter().any(|notice| world.disk.exists(&notice.path(dir))) {
            return false;
        }
        let found = FoundLog { dir: dir.to_owned(), partition: name.clone(), topic_id: None };
        match self.dirs.rename_to_stray(&replica.dir, &found) {
            Ok(stray) => {
                tracing::warn!(%partition, stray = %stray.display(), "kept the directory of a removed replica that reports a loss");
                for notice in Notice::ALL {
                    world.problems.clear(notice.kind(), &dir.to_string_lossy());
                }
                Notice::restore_all(world, &stray);
            }
            Err(error) => {
                tracing::error!(%partition, %error, "cannot rename the directory of a removed replica");
                Notice::restore_all(world, dir);
            }
        }
        true
    }
}
