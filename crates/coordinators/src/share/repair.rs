//! Repairs of share state that disagrees with another log after a power loss or an unclean election, or because a cluster link replaces records.
//!
//! A partition may have lost records that a group had already received, so that new records get offsets which the state lists as done. The
//! leader from which the group next fetches then rewinds the state. And the state itself may be gone while the group lists it as initialized.
//!
//! Invariant: a repair can cause records to be delivered again, and never marks a record as done.
//! Tested in `crates/kafka/tests/it/share.rs`.
use super::PartitionId;
use super::calls::Outcome;
use super::persister::Persister;
use super::progress::{NO_START, Progress};
use super::records::ShareKey;
use super::state::{ANY_EPOCH, NO_EPOCH, STATE_TOPIC, StateOperation, StateResult, cut_after};
use crate::epoch_ends::epoch_ends;
use broker::{EpochEndRequest, Partition};
use kafka_wire::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

impl Persister {
    /// Reads a state for the node that has led since `epoch`, and fences earlier leaders. Rewinds the state if it is beyond a cut,
    /// or beyond the end of the leader epoch in which its offsets were valid, which a consumer checks for itself (KIP-320).
    pub(crate) async fn read_as_leader(
        self: &Arc<Self>,
        key: &ShareKey,
        partition: &Partition,
        epoch: i32,
    ) -> Outcome {
        let mut found = self.execute_one(key, StateOperation::Read { leader_epoch: epoch }).await?;
        if found.offsets_epoch < partition.check_leader(-1)? {
            // The epoch's end covers a cut that is not recorded yet, or no longer.
            let epoch_end = match found.offsets_epoch {
                NO_EPOCH => None,
                known => Some(partition.epoch_end(known, -1)?.end_offset).filter(|end| *end >= 0),
            };
            let cut = cut_after(&self.partitions.view(), key.partition, found.offsets_epoch);
            if let Some(end) =
                cut.into_iter().chain(epoch_end).min().filter(|end| found.progress.is_beyond(*end))
            {
                found.progress = self.rewind(key, partition, &found, end).await?;
            }
        }
        Ok(found)
    }

    /// The start offsets that [`Persister::read_as_leader`] would lower in these partitions, with their new values. It changes nothing.
    pub(crate) async fn pending_rewinds(
        self: &Arc<Self>,
        group: &Arc<str>,
        partitions: Vec<PartitionId>,
    ) -> Result<BTreeMap<PartitionId, i64>, ErrorCode> {
        let orders =
            partitions.into_iter().map(|id| (id, StateOperation::Read { leader_epoch: ANY_EPOCH })).collect();
        let states = self.carry(group, orders).await;
        let (view, mut rewinds) = (self.partitions.view(), BTreeMap::new());
        let mut by_leader: BTreeMap<i32, Vec<_>> = BTreeMap::new();
        for (id, found) in states {
            let found = found?;
            let topic = view.topic_by_id(id.0).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
            let current = topic.partition(id.1).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
            if (0..current.leader_epoch).contains(&found.offsets_epoch) {
                let request = EpochEndRequest {
                    topic: topic.name.clone(),
                    partition: id.1,
                    current_leader_epoch: current.leader_epoch,
                    leader_epoch: found.offsets_epoch,
                };
                by_leader
                    .entry(current.leader)
                    .or_default()
                    .push(((id, found.progress.start, found.offsets_epoch), request));
            }
        }
        for (leader, queries) in by_leader {
            let (starts, requests): (Vec<_>, Vec<_>) = queries.into_iter().unzip();
            let ends = epoch_ends(&self.partitions, &self.brokers, leader, &requests).await;
            for ((id, start, epoch), end) in starts.into_iter().zip(ends) {
                let ends = cut_after(&view, id, epoch).into_iter().chain([end?]);
                rewinds.extend(ends.filter(|end| (0..start).contains(end)).min().map(|end| (id, end)));
            }
        }
        Ok(rewinds)
    }

    /// Makes a state forget the records from `end` on. Returns its new progress.
    async fn rewind(
        self: &Arc<Self>,
        key: &ShareKey,
        partition: &Partition,
        found: &StateResult,
        end: i64,
    ) -> Result<Progress, ErrorCode> {
        let StateResult { state_epoch, offsets_epoch, .. } = *found;
        let (group, start) = (&*key.group, found.progress.start);
        let new_start = start.min(end);
        self.execute_one(key, StateOperation::Initialize { state_epoch, start: new_start, offsets_epoch })
            .await?;
        self.inconsistent.add(1);
        tracing::warn!(
            group, %partition, start, new_start,
            "the partition lost records that a share group had received; rewinding the group so that it does not skip new records"
        );
        Ok(Progress::at(new_start))
    }

    /// Deletes the states that this node coordinates in these deleted topics, without waiting for the periodic pruning. Returns the
    /// partitions of the state topic that this node serves.
    ///
    /// # Errors
    /// `TOPIC_ALREADY_EXISTS` if the topic of a state exists, so that a delayed request deletes no current state.
    pub(crate) async fn delete_states(&self, topics: &BTreeSet<Uuid>) -> Result<Vec<i32>, ErrorCode> {
        let (served, mut keys) = (self.served_partitions(), Vec::<ShareKey>::new());
        self.shards
            .visit(|state| keys.extend(state.key().filter(|it| topics.contains(&it.partition.0)).cloned()))?;
        for key in keys {
            if self.partitions.view().topic_by_id(key.partition.0).is_some() {
                return Err(ErrorCode::TOPIC_ALREADY_EXISTS);
            }
            base::mark!("coordinators.share_state_of_deleted_topic");
            let orders = [(key.partition, StateOperation::Delete)];
            for outcome in self.serve(&key.group, &orders).await {
                outcome?;
            }
        }
        Ok(served)
    }

    /// The partitions of the state topic that this node serves.
    pub(crate) fn served_partitions(&self) -> Vec<i32> {
        let count = self.partitions.view().topic(STATE_TOPIC).map_or(0, |it| it.partitions.len());
        (0..).take(count).filter(|index| self.shards.shard(*index).is_ok()).collect()
    }

    /// Those of the partitions that exist, and in which a group has no state.
    pub(crate) async fn missing(
        self: &Arc<Self>,
        group: &Arc<str>,
        mut partitions: Vec<PartitionId>,
    ) -> Result<Vec<PartitionId>, ErrorCode> {
        let view = self.partitions.view();
        partitions
            .retain(|(id, index)| view.topic_by_id(*id).is_some_and(|it| it.partition(*index).is_some()));
        let orders = partitions.into_iter().map(|partition| (partition, StateOperation::Summarize)).collect();
        let mut missing = Vec::new();
        for (partition, found) in self.carry(group, orders).await {
            // A state that exists has a start, or the leader epoch of one that was never read, or the epoch of its group.
            if found? == StateResult::default() {
                missing.push(partition);
            }
        }
        Ok(missing)
    }

    /// Creates the lost states of a group again. A state that exists by now stays as it is.
    pub(crate) async fn initialize_missing(
        self: &Arc<Self>,
        group: &Arc<str>,
        partitions: Vec<PartitionId>,
    ) -> Result<(), ErrorCode> {
        let order =
            StateOperation::Initialize { state_epoch: ANY_EPOCH, start: NO_START, offsets_epoch: NO_EPOCH };
        let orders = partitions.into_iter().map(|partition| (partition, order.clone())).collect();
        for ((topic, partition), outcome) in self.carry(group, orders).await {
            outcome?;
            self.inconsistent.add(1);
            let topic = self.partitions.view().topic_by_id(topic).map(|topic| topic.name.clone());
            tracing::warn!(
                group = &**group,
                topic = topic.as_deref(),
                partition,
                "share group state was lost; resetting the group according to share.auto.offset.reset"
            );
        }
        Ok(())
    }
}
