//! Routes share group requests to their group, and the resulting state operations to the share coordinator.
//!
//! Invariant: an operation starts after the group's record of it is committed, and its completion is reported
//! to the group. An unreported one is retried by the first heartbeat after
//! `group.share.initialize.retry.interval.ms`, or by the next administrative request.
//! Tested in `crates/coordinators/src/groups/share/tests.rs`.
use super::group::{DescribedShareGroup, ShareGroup};
use super::heartbeat::{ShareHeartbeat, ShareHeartbeatReply, heartbeat};
use super::topics::StateTasks;
use crate::effects::Effects;
use crate::groups::Groups;
use crate::groups::entry::Entry;
use crate::machine::Context;
use crate::shard::Shard;
use crate::share::{NO_START, PartitionId, Persister, ShareOffset, StateOperation};
use kafka_wire::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

/// The errors of state tasks, by partition.
type Failures = BTreeMap<PartitionId, ErrorCode>;

/// Executes state tasks and reports the completed ones to the group.
async fn execute(
    shard: &Arc<Shard<Entry>>,
    store: &Arc<Persister>,
    group_id: &Arc<str>,
    mut state_tasks: StateTasks,
) -> Result<Failures, ErrorCode> {
    let (state_epoch, mut failures) = (state_tasks.state_epoch, Failures::new());
    if !state_tasks.added.is_empty() {
        // An earlier attempt or a cluster link can have stored a start offset.
        let orders = state_tasks.added.iter().map(|id| (*id, StateOperation::Summarize)).collect();
        for (id, found) in store.carry(group_id, orders).await {
            match found {
                Ok(found) if found.progress.start == NO_START => _ = state_tasks.initialize.insert(id, 0),
                Ok(_) => {}
                Err(error) => {
                    state_tasks.initialize.remove(&id);
                    failures.insert(id, error);
                }
            }
        }
    }
    let initialize = state_tasks
        .initialize
        .iter()
        .map(|(id, start)| (*id, store.initialization(*id, state_epoch, *start)));
    let delete = state_tasks
        .delete
        .iter()
        .flat_map(|(topic, count)| (0..*count).map(|index| ((*topic, index), StateOperation::Delete)));
    for orders in [initialize.collect::<Vec<_>>(), delete.collect()] {
        let outcomes = store.carry(group_id, orders).await;
        failures.extend(outcomes.into_iter().filter_map(|(id, outcome)| Some((id, outcome.err()?))));
    }
    for id in failures.keys() {
        state_tasks.initialize.remove(id);
        state_tasks.delete.remove(&id.0);
    }
    let report = shard.step(group_id, |entry, _, effects| {
        ShareGroup::of(entry, false).map(|group| group.finish_state_tasks(&state_tasks, effects))
    });
    // A group that is gone needs no report.
    let _reported = report?.committed().await?;
    Ok(failures)
}

/// Executes the state tasks that a heartbeat has produced.
pub(crate) async fn run_state_tasks(
    shard: Arc<Shard<Entry>>,
    store: Arc<Persister>,
    group_id: Arc<str>,
    state_tasks: StateTasks,
) {
    let failures = execute(&shard, &store, &group_id, state_tasks).await.unwrap_or_default();
    if let Some(error) = failures.values().next() {
        tracing::warn!(group = &*group_id, partitions = failures.len(), %error, "cannot initialize share group state; retrying after group.share.initialize.retry.interval.ms");
    }
}

impl Groups {
    /// ShareGroupHeartbeat.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`, `UNKNOWN_MEMBER_ID`, `FENCED_MEMBER_EPOCH` and `GROUP_MAX_SIZE_REACHED` of the
    /// group, and the coordinator's own.
    pub async fn share_heartbeat(&self, request: ShareHeartbeat) -> Result<ShareHeartbeatReply, ErrorCode> {
        let group_id = request.group_id.clone();
        self.shards
            .execute(&group_id, |entry, context, effects| heartbeat(entry, request, context, effects))
            .await
    }

    /// One group of ShareGroupDescribe.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND` if there is no such share group, and the coordinator's own.
    pub fn describe_share_group(&self, group_id: &Arc<str>) -> Result<DescribedShareGroup, ErrorCode> {
        self.shards
            .step(group_id, |entry, _, _| ShareGroup::of(entry, false).map(|group| group.describe()))?
            .at_once()
    }

    /// DescribeShareGroupOffsets for one group: its offsets in these partitions, or in all for which it has state.
    ///
    /// # Errors
    /// Without partitions `GROUP_ID_NOT_FOUND` if there is no such share group; the coordinator's own.
    pub async fn share_offsets(
        &self,
        group_id: &Arc<str>,
        partitions: Option<Vec<PartitionId>>,
    ) -> Result<BTreeMap<PartitionId, Result<ShareOffset, ErrorCode>>, ErrorCode> {
        let own = self.shards.execute(group_id, |entry, context, _| {
            Ok(ShareGroup::of(entry, false).map(|group| group.existing_partitions(context.view)))
        });
        let partitions = partitions.map_or(own.await?, Ok)?;
        Ok(self.share_store.offsets(group_id, partitions).await)
    }

    /// The start offsets to which a group's next fetch will rewind it, in those of the partitions that have lost records below its
    /// start offset. Any node can call it.
    ///
    /// # Errors
    /// A state does not exist, or its coordinator or its partition's leader does not respond.
    pub async fn pending_share_rewinds(
        &self,
        group_id: &Arc<str>,
        partitions: Vec<PartitionId>,
    ) -> Result<BTreeMap<PartitionId, i64>, ErrorCode> {
        self.share_store.pending_rewinds(group_id, partitions).await
    }

    /// AlterShareGroupOffsets: resets a group's start offsets, creating the group if needed. Returns an outcome per partition.
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP` while it has members, `GROUP_ID_NOT_FOUND` for a group of another kind, and the
    /// coordinator's own.
    pub async fn alter_share_offsets(
        &self,
        group_id: &Arc<str>,
        starts: &BTreeMap<PartitionId, i64>,
    ) -> Result<BTreeMap<PartitionId, ErrorCode>, ErrorCode> {
        // Finish any earlier deletion first, or it would delete the new state too.
        self.with_state_tasks(group_id, true, |group, context, effects| {
            group.begin_deleting(|_| false, context, effects)
        })
        .await?;
        let orders = starts.keys().map(|id| (*id, StateOperation::Summarize)).collect();
        let stored = self.share_store.carry(group_id, orders).await;
        let stored_epoch = stored.values().flatten().map(|it| it.state_epoch).max().unwrap_or(0);
        // A reset with the epoch that a state already has would not fence its leader, so an unreadable state is not reset.
        let mut readable = starts.clone();
        readable.retain(|id, _| stored.get(id).is_some_and(Result::is_ok));
        let altering = self.with_state_tasks(group_id, true, |group, context, effects| {
            group.begin_altering(&readable, stored_epoch, context, effects)
        });
        let (state_tasks, failures) = altering.await?;
        let outcome = |id: &PartitionId| match (stored.get(id), state_tasks.initialize.contains_key(id)) {
            (Some(Err(error)), _) => *error,
            (_, true) => failures.get(id).copied().unwrap_or(ErrorCode::NONE),
            (_, false) => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        };
        Ok(starts.keys().map(|id| (*id, outcome(id))).collect())
    }

    /// DeleteShareGroupOffsets: an outcome for each of the topics in which the group has states.
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP` while it has members, `GROUP_ID_NOT_FOUND` if there is no such share group, and the
    /// coordinator's own.
    pub async fn delete_share_offsets(
        &self,
        group_id: &Arc<str>,
        topics: &BTreeSet<Uuid>,
    ) -> Result<BTreeMap<Uuid, ErrorCode>, ErrorCode> {
        let is_meant = |topic| topics.contains(&topic);
        let deleting = self.with_state_tasks(group_id, false, |group, context, effects| {
            group.begin_deleting(is_meant, context, effects)
        });
        let (state_tasks, failures) = deleting.await?;
        let mut outcomes: BTreeMap<_, _> =
            state_tasks.delete.keys().map(|topic| (*topic, ErrorCode::NONE)).collect();
        outcomes.extend(failures.into_iter().map(|((topic, _), error)| (topic, error)));
        Ok(outcomes)
    }

    /// Deletes all states of a group that is about to be deleted, if it is a share group.
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP` while it has members, and why a state is still there.
    pub(crate) async fn delete_share_states(&self, group_id: &Arc<str>) -> Result<(), ErrorCode> {
        match self
            .with_state_tasks(group_id, false, |group, context, effects| {
                group.begin_deleting(|_| true, context, effects)
            })
            .await
        {
            Ok((_, failures)) => failures.into_values().next().map_or(Ok(()), Err),
            Err(ErrorCode::GROUP_ID_NOT_FOUND) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Lets a share group choose state tasks, and executes them.
    async fn with_state_tasks(
        &self,
        group_id: &Arc<str>,
        may_begin: bool,
        decide: impl FnOnce(&mut ShareGroup, &Context<'_>, &mut Effects<Entry>) -> Result<StateTasks, ErrorCode>,
    ) -> Result<(StateTasks, Failures), ErrorCode> {
        let shard = self.shards.shard(self.shards.partition_of(group_id))?;
        let decided = shard.step(group_id, |entry, context, effects| {
            decide(ShareGroup::of(entry, may_begin)?, context, effects)
        });
        let state_tasks = decided?.committed().await??;
        let failures = execute(&shard, &self.share_store, group_id, state_tasks.clone()).await?;
        Ok((state_tasks, failures))
    }
}
