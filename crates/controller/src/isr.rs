//! ISR changes by partition leaders: a compare-and-set of the state znode from any node, as in ZooKeeper-mode Kafka
//! (`ReplicationUtils.updateLeaderAndIsr`).
//!
//! Invariants: a change applies only to the exact state that it was based on, because the partition epoch is the znode's version, and
//! the transaction fails if the topic has been deleted. A later topic with that name has the same epochs.
//! The leader stays, unless it removes itself after a disk failure; the controller then elects another in-sync replica. A
//! follower can only remove itself, or raise the leader epoch if it is outside the ISR. Changes are independent, so a failed one does
//! not affect the others. Tested in `crates/controller/tests/brokers`.
use crate::controller::Controller;
use crate::evidence::{Evidence, IsrTransition, RecordedDeletion};
use crate::fenced_writes::topic_exists;
use crate::layout::{self, PartitionState};
use crate::view::ClusterView;
use ensemble::{Coordinator, CoordinatorError, Write, Written};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::task::JoinSet;
use tree::Stat;
use uuid::Uuid;

/// How many changes go into one transaction at most.
const CHANGES_PER_WRITE: usize = 100;
/// How many transactions are under way at once at most.
const WRITES_IN_FLIGHT: usize = 8;

/// An ISR change that a partition's leader requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrChange {
    pub topic: Arc<str>,
    pub topic_id: Uuid,
    pub partition: i32,
    /// The epoch in which this broker leads.
    pub leader_epoch: i32,
    /// The partition epoch of the state that the change is based on.
    pub partition_epoch: i32,
    /// The new ISR. It includes the leader, unless that can no longer lead. A follower may only remove itself. If it
    /// is already outside the ISR, the change raises the leader epoch, which fences its earlier fetches.
    pub isr: Vec<i32>,
    /// The broker epochs in the followers' fetches, where present. They identify the incarnations that the leader evaluated
    /// (KIP-903).
    pub broker_epochs: BTreeMap<i32, i64>,
    /// Whether to write the state even if it is unchanged, which fences earlier attempts on the previous state.
    pub settles: bool,
    /// Whether the leader has recovered from its unclean election (KIP-704). False leaves the mark as it is.
    pub recovered: bool,
    /// Whether the leader commits nothing with this ISR because it is below `min.insync.replicas`. Then replicas that leave it enter the ELR;
    /// otherwise the ELR is emptied. A broker that leaves itself out does not decide this.
    pub is_below_min_isr: bool,
    /// The deletion that the state is to record. A broker that leaves itself out does not decide this either.
    pub deletion: Option<RecordedDeletion>,
}

/// Why a change of in-sync replicas was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IsrError {
    /// The broker leads the partition no more, or in a later epoch only, or the topic has been deleted.
    #[error("the broker does not lead the partition in this epoch any more")]
    Fenced,
    /// The partition's state has changed, or a replica in the change is dead or a new incarnation. Retry with the next view.
    #[error("the partition state has changed, or a proposed ISR member is offline or has a new broker epoch")]
    Conflict,
    /// Coordination can't be reached at the moment; whether the change was made is unknown.
    #[error("coordination is not available; whether the change was made is unknown")]
    Unavailable,
}

/// A change that passed the checks, with the payload to write.
struct Checked {
    /// Its index in the request.
    place: usize,
    /// The check that the topic has not been deleted.
    topic_check: Write,
    path: String,
    data: bytes::Bytes,
    version: i32,
}

type Results = Vec<(usize, Result<i32, IsrError>)>;

impl Controller {
    /// Changes the ISR of partitions that this broker leads, or removes this broker from it. Returns the new partition epoch of
    /// each, in order. A change that matches the current state succeeds with the current epoch.
    pub async fn alter_isr(&self, changes: Vec<IsrChange>) -> Vec<Result<i32, IsrError>> {
        let mut results = vec![Err(IsrError::Unavailable); changes.len()];
        let Ok(coordinator) = self.coordinator() else { return results };
        let view = self.view();
        let changes: Arc<[IsrChange]> = changes.into();
        let mut checked = Vec::new();
        for (place, change) in changes.iter().enumerate() {
            match prepare(&*coordinator, &view, self.node_id(), place, change).await {
                Ok(Prepared::Write(write)) => checked.push(write),
                Ok(Prepared::AlreadyApplied(epoch)) => results[place] = Ok(epoch),
                Err(error) => results[place] = Err(error),
            }
        }
        let mut waiting = checked.into_iter().peekable();
        let mut under_way: JoinSet<Results> = JoinSet::new();
        loop {
            while under_way.len() < WRITES_IN_FLIGHT && waiting.peek().is_some() {
                let chunk: Vec<Checked> = waiting.by_ref().take(CHANGES_PER_WRITE).collect();
                let writer = Writer {
                    coordinator: coordinator.clone(),
                    node_id: self.node_id(),
                    registrations: view.registrations,
                    changes: changes.clone(),
                };
                under_way.spawn(base::boxed(async move { writer.write_together(chunk).await }));
            }
            match under_way.join_next().await {
                Some(Ok(done)) => done.into_iter().for_each(|(place, result)| results[place] = result),
                // The changes of a task that panicked or was aborted stay unknown.
                Some(Err(_)) => {}
                None => return results,
            }
        }
    }
}

enum Prepared {
    Write(Checked),
    /// The state already matches. Contains its partition epoch.
    AlreadyApplied(i32),
}

/// Validates a change against the local tree.
async fn prepare(
    coordinator: &dyn Coordinator,
    view: &ClusterView,
    node_id: i32,
    place: usize,
    change: &IsrChange,
) -> Result<Prepared, IsrError> {
    let topic_check = topic_exists(view, &change.topic, change.topic_id).ok_or(IsrError::Fenced)?;
    let path = layout::state_path(&change.topic, change.partition);
    let (state, stat) = read_state(coordinator, &path).await?.ok_or(IsrError::Fenced)?;
    let others_stay = state.isr.iter().filter(|id| **id != node_id).eq(&change.isr);
    let steps_out = state.leader != node_id && others_stay;
    let is_removed_replica = steps_out && !state.isr.contains(&node_id);
    if (state.leader != node_id && !steps_out) || state.leader_epoch > change.leader_epoch {
        return Err(IsrError::Fenced);
    }
    if stat.version != change.partition_epoch || state.leader_epoch != change.leader_epoch {
        return Err(IsrError::Conflict);
    }
    // Writing the state declares the current incarnations in sync, so they must be the ones that the leader evaluated.
    let is_eligible = |id: &i32| match (view.brokers.get(id), change.broker_epochs.get(id)) {
        (None, _) => state.isr.contains(id),
        (Some(broker), Some(validated)) => broker.epoch == *validated,
        (Some(broker), None) => !state.isr.contains(id) || broker.epoch < stat.mzxid.0,
    };
    let resigns = !change.isr.contains(&node_id);
    let brings_others = !change.isr.iter().all(|id| state.isr.contains(id));
    let mut others = change.isr.iter().filter(|id| **id != node_id);
    if change.isr.is_empty() || (resigns && brings_others) || !others.all(is_eligible) {
        return Err(IsrError::Conflict);
    }
    let recovery = if change.recovered { 0 } else { state.leader_recovery_state };
    let transition = IsrTransition { from: &state.isr, zxid: stat.mzxid.0, to: &change.isr };
    let evidence = match resigns {
        true => after_resignation(&state.evidence, transition, node_id),
        false => {
            let keeps_elr = change.is_below_min_isr;
            Evidence { deletion: change.deletion, ..state.evidence.after(transition, |_| keeps_elr) }
        }
    };
    let mut next = PartitionState {
        isr: change.isr.clone(),
        leader_recovery_state: recovery,
        evidence,
        ..state.clone()
    };
    if !resigns && !change.settles && next == state {
        return Ok(Prepared::AlreadyApplied(stat.version));
    }
    if resigns && !steps_out {
        base::mark!("controller.leader_resigns");
        next.leader = -1;
        next.leader_epoch = next.leader_epoch.saturating_add(1);
    }
    if is_removed_replica {
        next.leader_epoch = next.leader_epoch.saturating_add(1);
    }
    debug_assert!(
        next.leader < 0 || next.isr.contains(&next.leader) || !state.isr.contains(&state.leader),
        "an ISR change removes the leader: {next:?}"
    );
    Ok(Prepared::Write(Checked {
        place,
        topic_check,
        path,
        data: layout::encode(&next),
        version: stat.version,
    }))
}

/// The record after a broker has left the ISR because its replica is missing, corrupt or about to be deleted. Such a replica is
/// not eligible.
fn after_resignation(evidence: &Evidence, transition: IsrTransition<'_>, node_id: i32) -> Evidence {
    if !evidence.awaits_reports() {
        return evidence.after(transition, |id| id != node_id && evidence.elr.contains(&id));
    }
    let mut next = evidence.clone();
    next.elr.retain(|id| *id != node_id);
    next
}

/// The state of a partition in the local tree.
pub(crate) async fn read_state(
    coordinator: &dyn Coordinator,
    path: &str,
) -> Result<Option<(PartitionState, Stat)>, IsrError> {
    let found = coordinator.get(path).await.map_err(|_| IsrError::Unavailable)?;
    let Some((data, stat)) = found else { return Ok(None) };
    // Only the controller overwrites an unparsable state.
    let state = layout::decode("partition state", path, &data.unwrap_or_default());
    state.map(|state| Some((state, stat))).map_err(|_| IsrError::Conflict)
}

/// What a writing task needs of the request, independent of it.
struct Writer {
    coordinator: Arc<dyn Coordinator>,
    node_id: i32,
    /// The version of `/brokers/ids` that the changes were validated against.
    registrations: i32,
    changes: Arc<[IsrChange]>,
}

impl Writer {
    /// Writes changes in one transaction; if one of them is rejected, each in its own.
    async fn write_together(&self, chunk: Vec<Checked>) -> Results {
        match self.coordinator.multi(self.guarded(&chunk)).await {
            Ok((_, written)) => {
                let written = written.iter().skip(written.len().saturating_sub(chunk.len())).map(epoch_of);
                chunk.iter().map(|checked| checked.place).zip(written).collect()
            }
            Err(CoordinatorError::Refused { .. }) => {
                let mut results = Vec::with_capacity(chunk.len());
                for checked in &chunk {
                    let result = match chunk.len() {
                        1 => Err(self.reason(checked).await),
                        _ => self.write_one(checked).await,
                    };
                    results.push((checked.place, result));
                }
                results
            }
            Err(_) => chunk.iter().map(|checked| (checked.place, Err(IsrError::Unavailable))).collect(),
        }
    }

    /// The writes of the changes, after the checks that no broker has registered since they were validated and that their topics exist.
    fn guarded(&self, changes: &[Checked]) -> Vec<Write> {
        let check = Write::Check { path: layout::BROKER_IDS.to_owned(), version: self.registrations };
        let mut checks = vec![check];
        checks.extend(changes.iter().map(|it| it.topic_check.clone()));
        checks.dedup();
        checks.into_iter().chain(changes.iter().map(write_of)).collect()
    }

    async fn write_one(&self, checked: &Checked) -> Result<i32, IsrError> {
        match self.coordinator.multi(self.guarded(std::slice::from_ref(checked))).await {
            Ok((_, written)) => written.last().map_or(Err(IsrError::Unavailable), epoch_of),
            Err(CoordinatorError::Refused { .. }) => Err(self.reason(checked).await),
            Err(_) => Err(IsrError::Unavailable),
        }
    }

    /// Why the tree rejected a change, according to the local state. If the cause has not been replicated here yet, this reports
    /// a conflict, and the next view shows the details.
    async fn reason(&self, checked: &Checked) -> IsrError {
        match read_state(&*self.coordinator, &checked.path).await {
            Ok(None) => IsrError::Fenced,
            Ok(Some((state, _))) => {
                let epoch = self.changes.get(checked.place).map_or(-1, |change| change.leader_epoch);
                let leads = state.leader == self.node_id && state.leader_epoch <= epoch;
                if leads { IsrError::Conflict } else { IsrError::Fenced }
            }
            Err(error) => error,
        }
    }
}

fn write_of(checked: &Checked) -> Write {
    Write::Set { path: checked.path.clone(), data: Some(checked.data.clone()), version: checked.version }
}

fn epoch_of(written: &Written) -> Result<i32, IsrError> {
    match written {
        Written::Set(stat) => Ok(stat.version),
        _ => Err(IsrError::Unavailable),
    }
}
