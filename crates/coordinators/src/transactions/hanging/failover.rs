//! Ends the transactions that are open in the copies of a cluster link, and fences their producers.
//!
//! Invariant: a transaction is committed only if the bucket, or else the copy of `__transaction_state`, has the decision to commit it.
//! Tested in `compat/links/test_records.py`.
use super::evidence::{Evidence, OpenTransaction, UNKNOWN_MARKER_MS};
use super::{READ_BYTES, Suspect};
use crate::failover::{FailoverOptions, append_record, check_failing_over};
use crate::scan::scan_from;
use crate::shard::read_entities;
use crate::transactions::api::{Producer, TransactionState};
use crate::transactions::coordinator::Transactions;
use crate::transactions::outputs::Outputs;
use crate::transactions::record::TransactionRecord;
use crate::transactions::transaction::{Transaction, fenced};
use broker::{Marker, Partition};
use controller::link::{FailoverReport, LastMarker, LinkView, ResolvedTransaction};
use controller::view::is_internal_topic;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Transactions {
    /// The last copied marker of each producer that has one since `since_ms`, or an open transaction. The markers of an earlier
    /// attempt of the failover do not change the result.
    pub(crate) async fn last_markers(
        &self,
        partition: &Arc<Partition>,
        link: &LinkView,
        since_ms: i64,
    ) -> Result<Vec<LastMarker>, String> {
        let log = partition.log().clone();
        let producers = log.producers();
        let own_epoch = log.leader_epochs().into_iter().find(|it| it.epoch >= link.leader_epoch_floor);
        let copy_end =
            own_epoch.map_or(log.log_end_offset(), |it| it.start_offset.max(log.log_start_offset()));
        let mut ended = BTreeSet::new();
        if copy_end < log.log_end_offset() {
            let read = move || {
                let mut ended = BTreeSet::new();
                scan_from(&log, copy_end, READ_BYTES, |header, _| _ = ended.insert(header.producer_id))
                    .map(|()| ended)
            };
            ended = self.world.workers.blocking(read).await.map_err(|error| error.to_string())??;
        }
        let mut markers = Vec::new();
        for (producer_id, entry) in producers {
            // A marker of the failover has the next epoch.
            let was_open = entry.transaction_first_offset.is_none() && ended.contains(&producer_id);
            let epoch = entry.epoch.saturating_sub(was_open.into());
            let time_ms = match entry.transaction_first_offset.or(was_open.then_some(copy_end)) {
                None if entry.coordinator_epoch < 0 || entry.last_timestamp < since_ms => continue,
                None => Some(entry.last_timestamp),
                Some(first_offset) => {
                    let open = OpenTransaction {
                        partition: (partition.topic().clone(), partition.index()),
                        producer: Producer { id: producer_id, epoch },
                        first_offset,
                        last_timestamp: entry.last_timestamp,
                    };
                    let found =
                        self.previous_marker(&Suspect { partition: partition.clone(), open, entry }).await;
                    let found = found.map_err(|error| error.to_string())?;
                    found.and_then(|it| it.time_in_epoch(epoch)).filter(|ms| *ms != UNKNOWN_MARKER_MS)
                }
            };
            let (topic, partition) = (partition.topic().to_string(), partition.index());
            markers.push(LastMarker { producer_id, topic, partition, epoch, time_ms });
        }
        Ok(markers)
    }

    /// Compares every recent transaction in the copy of `__transaction_state` with the markers of its partitions.
    pub(crate) async fn read_outputs(
        &self,
        link: &LinkView,
        mut outputs: Outputs,
    ) -> Result<Outputs, String> {
        let view = self.partitions.view();
        // The source may have created a topic that this cluster has not seen.
        let is_copied = |topic: &str| {
            !is_internal_topic(topic)
                && (link.links(topic) || (link.matches(topic) && view.topic(topic).is_none()))
        };
        let read = self.read_records(None, |record, position| {
            if let Some(status) = &record.status {
                outputs.note(&record.id, status, position.gap_end, is_copied);
            }
        });
        read.await.map_err(|error| format!("cannot read __transaction_state: {error}"))?;
        Ok(outputs)
    }

    /// Writes a marker for each open transaction in the partitions. It also reports the producers whose last marker is so
    /// recent that another partition may lack the whole transaction.
    pub(crate) async fn end_copied(
        &self,
        partitions: &[Arc<Partition>],
        options: FailoverOptions,
        report: &mut FailoverReport,
    ) -> Result<(), String> {
        let mut by_producer: BTreeMap<i64, Vec<(Suspect, Evidence)>> = BTreeMap::new();
        for partition in partitions {
            for (id, entry) in partition.log().producers() {
                let Some(first_offset) = entry.transaction_first_offset else {
                    if entry.coordinator_epoch >= 0 && entry.last_timestamp >= options.complete_until_ms {
                        report.transactions.push(ResolvedTransaction {
                            producer_id: id,
                            may_be_torn: true,
                            ..Default::default()
                        });
                    }
                    continue;
                };
                let open = OpenTransaction {
                    partition: (partition.topic().clone(), partition.index()),
                    producer: Producer { id, epoch: entry.epoch },
                    first_offset,
                    last_timestamp: entry.last_timestamp,
                };
                let suspect = Suspect { partition: partition.clone(), open: open.clone(), entry };
                let previous =
                    self.previous_marker(&suspect).await.map_err(|error| format!("{partition}: {error}"))?;
                by_producer.entry(id).or_default().push((suspect, Evidence::new(open, previous)));
            }
        }
        if by_producer.is_empty() {
            return Ok(());
        }
        let read = self.read_records(None, |record, position| {
            let open = record.status.as_ref().and_then(|status| by_producer.get_mut(&status.producer.id));
            open.into_iter().flatten().for_each(|(_, evidence)| evidence.note(record, position.leader_epoch));
        });
        read.await.map_err(|error| format!("cannot read __transaction_state: {error}"))?;
        for (Suspect { partition, open, entry }, evidence) in by_producer.into_values().flatten() {
            let producer_id = open.producer.id;
            let uploaded =
                partition.uploaded_outcome(producer_id, open.first_offset).await.map_err(|error| {
                    format!("{partition}: cannot read the outcome of a transaction from the bucket: {error}")
                })?;
            let commits = uploaded.unwrap_or_else(|| evidence.has_commit_decision());
            if !options.is_dry_run {
                let marker = Marker {
                    producer_id,
                    producer_epoch: open.producer.epoch.saturating_add(1),
                    coordinator_epoch: entry.coordinator_epoch.max(0),
                    commits,
                    is_v2: true,
                    decision_time_ms: None,
                };
                check_failing_over(&partition)?;
                partition
                    .append_marker_if(marker, &entry)
                    .map_err(|error| format!("{partition}: {error}"))?;
                tracing::warn!(%partition, producer_id, first_offset = open.first_offset, commits, "the failover ended an open transaction");
            }
            report.transactions.push(ResolvedTransaction {
                transactional_id: evidence.transactional_id().map(str::to_owned),
                producer_id,
                is_committed: commits,
                // The source may have committed an aborted transaction, with a marker that another copy has.
                may_be_torn: true,
                partitions: vec![partition.to_string()],
            });
        }
        Ok(())
    }

    /// Fences every transactional ID in a partition of `__transaction_state`, and reports those that were recently active.
    pub(crate) async fn fence_copied(
        &self,
        partition: &Arc<Partition>,
        options: FailoverOptions,
        report: &mut FailoverReport,
    ) -> Result<(), String> {
        let entities = read_entities::<Transaction>(&self.world, partition).await?;
        let mut statuses: Vec<_> =
            entities.iter().filter_map(|it| Some((it.id.clone(), it.status.clone()?))).collect();
        statuses.sort_by(|left, right| left.0.cmp(&right.0));
        for (id, status) in statuses {
            report.fenced_producers += 1;
            if status.started_at >= 0
                && (status.updated_at >= options.complete_until_ms || !status.topics.is_empty())
            {
                report.transactions.push(ResolvedTransaction {
                    transactional_id: Some(id.to_string()),
                    producer_id: status.producer.id,
                    is_committed: matches!(
                        status.state,
                        TransactionState::PrepareCommit | TransactionState::CompleteCommit
                    ),
                    may_be_torn: true,
                    partitions: Vec::new(),
                });
            }
            let fenced = fenced(&status);
            if !options.is_dry_run && fenced != status {
                let record = TransactionRecord { id, status: Some(fenced), is_flexible: false };
                append_record(partition, &record, self.world.clock.wall_ms())?;
            }
        }
        Ok(())
    }
}
