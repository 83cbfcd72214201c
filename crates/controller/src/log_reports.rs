//! A broker's reports of its logs, written into the states of partitions that wait for them, and the cuts of leaders that were
//! elected without a report or that belong to a cluster link.
//!
//! Invariant: a report is added by compare-and-set, and only to a state of the topic and leader epoch in which the replica measured its log.
//! Tested in `crates/controller/tests/brokers/recovery.rs`.
use crate::controller::Controller;
use crate::evidence::{LogExtent, LogReport};
use crate::fenced_writes::topic_exists;
use crate::incarnation::Incarnation;
use crate::isr::read_state;
use crate::layout;
use ensemble::{Coordinator, CoordinatorError, Write};
use std::sync::Arc;
use uuid::Uuid;

/// The most reports in one transaction.
const REPORTS_PER_WRITE: usize = 200;

/// What a replica knows of its own log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaLog {
    pub topic: Arc<str>,
    pub topic_id: Uuid,
    pub partition: i32,
    /// The epoch of the state without a leader that the replica has applied, so that its log no longer changes.
    pub leader_epoch: i32,
    /// Where the log begins and ends.
    pub log: LogExtent,
    /// Whether the replica is known to have lost records since it was last in the ISR.
    pub is_damaged: bool,
    /// Whether the log is known to be corrupt.
    pub is_corrupt: bool,
    /// The zxid of the last state under which the replica ran fsync as leader, or -1.
    pub flushed_zxid: i64,
    /// Whether the replica leads in `leader_epoch`, and this log is to be recorded as a cut. A link's copy begins the next epoch with it.
    pub is_cut: bool,
}

impl Controller {
    /// Reports logs to the partitions that still wait for them. Returns those that must be reported again.
    pub async fn report_logs(&self, logs: Vec<ReplicaLog>) -> Vec<ReplicaLog> {
        let Ok(coordinator) = self.coordinator() else { return logs };
        let mut unreported = Vec::new();
        for chunk in logs.chunks(REPORTS_PER_WRITE) {
            match self.write_reports(&*coordinator, chunk).await {
                Ok(deferred) => unreported.extend(deferred),
                // Usually another replica has reported to one of these partitions meanwhile.
                Err(error) => {
                    tracing::debug!(%error, partitions = chunk.len(), "log reports will be written again");
                    unreported.extend_from_slice(chunk);
                }
            }
        }
        unreported
    }

    /// Returns the cuts that cannot be written yet.
    async fn write_reports(
        &self,
        coordinator: &dyn Coordinator,
        logs: &[ReplicaLog],
    ) -> Result<Vec<ReplicaLog>, CoordinatorError> {
        let incarnation = self.shared.incarnation().ok_or(CoordinatorError::SessionExpired)?;
        let Incarnation { broker_epoch, intact_since } = incarnation;
        let (own, view, mut writes) = (self.node_id(), self.view(), Vec::new());
        let mut deferred = Vec::new();
        for replica in logs {
            let Some(topic_check) = topic_exists(&view, &replica.topic, replica.topic_id) else { continue };
            let path = layout::state_path(&replica.topic, replica.partition);
            // A state that is missing or unreadable is written again in a new epoch, to which the replica reports again.
            let Ok(Some((mut state, stat))) = read_state(coordinator, &path).await else { continue };
            if let Some(topic) = view.topic(&replica.topic).filter(|_| replica.is_cut) {
                // Writing the state would confirm the new incarnation of an ISR member, which the controller is about to remove.
                let has_restarted = |id: &i32| view.brokers.get(id).is_some_and(|it| it.epoch > stat.mzxid.0);
                if !state.evidence.awaits_reports() && state.isr.iter().any(has_restarted) {
                    deferred.push(replica.clone());
                    continue;
                }
                let place = (&**topic, replica.partition);
                if !view.link.as_ref().is_some_and(|link| link.mirrors(&replica.topic)) {
                    view.record_cut(place, &mut state.evidence, replica.leader_epoch, &replica.log);
                } else if (state.leader, state.leader_epoch) == (own, replica.leader_epoch) {
                    // The epoch separates the positions in the replaced records from later ones.
                    state.leader_epoch = state.leader_epoch.saturating_add(1);
                    view.record_cut(place, &mut state.evidence, state.leader_epoch, &replica.log);
                    state.evidence.cuts.precede_copy();
                } else {
                    continue;
                }
                writes.extend([
                    topic_check,
                    Write::Check { path: layout::BROKER_IDS.to_owned(), version: view.registrations },
                    Write::Set { path, data: Some(layout::encode(&state)), version: stat.version },
                ]);
                continue;
            }
            let left_at = state
                .evidence
                .former_isr
                .get(&own)
                .copied()
                .filter(|_| !replica.is_damaged && !replica.is_corrupt);
            let report = LogReport {
                broker_epoch,
                log: replica.log.clone(),
                is_complete: state.evidence.elr.contains(&own)
                    && left_at.is_some_and(|zxid| intact_since < zxid),
                is_flushed: left_at
                    .is_some_and(|zxid| state.evidence.is_covered_by_fsync(replica.flushed_zxid, zxid)),
                is_damaged: replica.is_damaged,
                is_corrupt: replica.is_corrupt,
            };
            let reports =
                state.evidence.log_reports.as_mut().filter(|_| state.leader_epoch == replica.leader_epoch);
            if reports.is_some_and(|reports| reports.insert(own, report.clone()) != Some(report)) {
                writes.push(topic_check);
                writes.push(Write::Set { path, data: Some(layout::encode(&state)), version: stat.version });
            }
        }
        if !writes.is_empty() {
            coordinator.multi(writes).await?;
        }
        Ok(deferred)
    }
}
