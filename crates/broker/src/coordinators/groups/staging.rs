//! Offsets within a producer's transaction (KIP-447): they are staged in the group's partition, and count when its marker commits them.
use super::api::CommitRequest;
use super::coordinator::Groups;
use super::entry::Entry;
use crate::ErrorCode;
use crate::coordinators::effects::{Effects, Within};
use crate::coordinators::machine::{Context, Machine};
use crate::partition::{Appended, Marker, Partition};
use std::sync::Arc;

impl Groups {
    /// The partition that holds a group, if this node leads it.
    pub(crate) fn partition(&self, group_id: &str) -> Result<Arc<Partition>, ErrorCode> {
        Ok(self.shards.shard(self.partition_of(group_id))?.partition().clone())
    }

    /// Stages offsets; a result for each, in order.
    pub(crate) async fn stage(
        &self,
        request: CommitRequest,
        within: Within,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let group_id = request.group_id.clone();
        let staged = self.shards.ask(&group_id, |entry, context, effects| {
            effects.within = Some(within);
            entry.stage(request, context, effects)
        });
        staged.await
    }

    /// Ends a producer's transaction in a partition of `__consumer_offsets`, and with it in every group there.
    ///
    /// # Errors
    /// Those of the partition; 6 as long as its groups aren't loaded, which the transaction's coordinator tries again.
    pub(crate) fn append_marker(&self, index: i32, marker: Marker) -> Result<Appended, ErrorCode> {
        let appended = self.shards.shard(index).and_then(|shard| shard.append_marker(marker));
        appended.map_err(|error| match error {
            ErrorCode::COORDINATOR_LOAD_IN_PROGRESS | ErrorCode::NOT_COORDINATOR => {
                ErrorCode::NOT_LEADER_OR_FOLLOWER
            }
            other => other,
        })
    }
}

impl Entry {
    fn stage(
        &mut self,
        request: CommitRequest,
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        // A producer need not know its consumer: then its own epoch is all that fences it.
        let names_member =
            request.generation >= 0 || !request.member_id.is_empty() || request.instance_id.is_some();
        let admitted = match self.is_vacant() {
            true if request.generation >= 0 => Err(ErrorCode::ILLEGAL_GENERATION),
            false if names_member => self.kind.admit_commit(&request, context.now),
            _ => Ok(()),
        };
        match admitted {
            // The member is of the newest generation. Whoever gets its partitions waits until these offsets are decided.
            Ok(()) | Err(ErrorCode::REBALANCE_IN_PROGRESS) => {
                Ok(self.record_offsets(request, context, effects))
            }
            // Producers know no other word for it.
            Err(ErrorCode::STALE_MEMBER_EPOCH) => Err(ErrorCode::ILLEGAL_GENERATION),
            Err(error) => Err(error),
        }
    }
}
