//! Transaction markers: the coordinator sends them, and partition leaders append them.
//!
//! Invariant: a transaction is complete only when every existing partition has committed its marker. The
//! coordinator retries across leader changes, and a new coordinator starts again. A partition accepts
//! duplicate markers. Tested in `crates/kafka/tests/it/transactions.rs`.
use super::api::{PartitionName, Producer};
use super::hanging::{Hanging, last_marker_before};
use super::transaction::{COMMIT_TIMEOUT, Decision, Transaction};
use crate::brokers::Brokers;
use crate::groups::{Groups, OFFSETS_TOPIC};
use crate::shard::Shard;
use base::{Backoff, Workers};
use broker::Partitions;
use broker::Source;
use broker::TopicKey;
use broker::{Appended, Marker, Partition};
use futures_util::future::join_all;
use kafka_wire::ErrorCode;
use kafka_wire::messages::WriteTxnMarkersRequest;
use kafka_wire::messages::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_wire::{Response, Str};
use net::Lane;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The pause before markers are sent again; it doubles up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The interval between warnings about a transaction that cannot complete, which blocks `read_committed` consumers.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Delivers markers to local and remote partitions.
pub(super) struct Markers {
    pub(super) partitions: Arc<Partitions>,
    pub(super) groups: Arc<Groups>,
    pub(super) brokers: Brokers,
    pub(super) workers: Workers,
    pub(super) hanging: Arc<Hanging>,
}

impl Markers {
    /// The background task of a decision: writes the marker to every partition, then completes the transaction.
    pub(super) async fn deliver(
        self: Arc<Self>,
        shard: Arc<Shard<Transaction>>,
        id: Arc<str>,
        decision: Decision,
    ) {
        let Decision { producer, commits, is_v2, time_ms, topics } = decision;
        let coordinator_epoch = shard.epoch();
        let marker = Marker {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            coordinator_epoch,
            commits,
            is_v2,
            decision_time_ms: (!is_v2).then_some(time_ms),
        };
        let named = topics.iter().flat_map(|(topic, all)| all.iter().map(|index| (topic.clone(), *index)));
        let mut left: Vec<PartitionName> = named.collect();
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        let mut warn_at = Instant::now() + WARNING_INTERVAL;
        loop {
            let mut failed = self.send(marker, left, shard.partition().index()).await;
            // A partition that knows a later epoch of the producer has seen the end of this transaction.
            failed.retain(|(_, error)| *error != ErrorCode::INVALID_PRODUCER_EPOCH);
            if failed.iter().any(|(_, error)| *error == ErrorCode::TRANSACTION_COORDINATOR_FENCED) {
                base::mark!("coordinators.marker_is_fenced");
                return tracing::info!(
                    transactional_id = &*id,
                    "a newer coordinator will complete this transaction"
                );
            }
            if failed.is_empty()
                && shard.step(&id, |it, context, effects| it.complete(context, effects)).is_ok()
            {
                return;
            }
            if let Some(((topic, partition), error)) = failed.first().filter(|_| Instant::now() >= warn_at) {
                tracing::warn!(
                    transactional_id = &*id, topic = &**topic, partition, %error,
                    "cannot write a transaction marker, so the transaction stays open; check the partition's leader and ISR"
                );
                warn_at = Instant::now() + WARNING_INTERVAL;
            }
            left = failed.into_iter().map(|(name, _)| name).collect();
            backoff.wait().await;
        }
    }

    /// One attempt at all leaders at once; the partitions that failed. Those of deleted topics need no marker.
    async fn send(
        &self,
        marker: Marker,
        names: Vec<PartitionName>,
        line: i32,
    ) -> Vec<(PartitionName, ErrorCode)> {
        let view = self.partitions.view();
        let mut by_leader: BTreeMap<i32, Vec<PartitionName>> = BTreeMap::new();
        for name in names {
            match view.partition(&name.0, name.1) {
                Some(partition) => by_leader.entry(partition.leader).or_default().push(name),
                None if view.unreadable.contains(&name.0) => by_leader.entry(-1).or_default().push(name),
                None => {}
            }
        }
        let attempts = by_leader.into_iter().map(|(leader, names)| async move {
            let errors = match leader {
                ..0 => vec![ErrorCode::LEADER_NOT_AVAILABLE; names.len()],
                _ if self.brokers.is_own(leader) => self.write(marker, &names).await,
                _ => self.send_marker(leader, marker, &names, line).await,
            };
            names.into_iter().zip(errors).filter(|(_, error)| error.is_error())
        });
        join_all(attempts).await.into_iter().flatten().collect()
    }

    /// Sends a marker to another broker. Returns a result for each partition, in order.
    async fn send_marker(
        &self,
        leader: i32,
        marker: Marker,
        names: &[PartitionName],
        line: i32,
    ) -> Vec<ErrorCode> {
        let topics = names.chunk_by(|left, right| left.0 == right.0).map(|names| WritableTxnMarkerTopic {
            name: Str::from(&*names[0].0),
            partition_indexes: names.iter().map(|(_, index)| *index).collect(),
        });
        let marker = WritableTxnMarker {
            producer_id: marker.producer_id,
            producer_epoch: marker.producer_epoch,
            transaction_result: marker.commits,
            topics: topics.collect(),
            coordinator_epoch: marker.coordinator_epoch,
            transaction_version: if marker.is_v2 { 2 } else { 0 },
            decision_time_ms: marker.decision_time_ms.unwrap_or(0),
        };
        let request = WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() };
        let Ok(Response::WriteTxnMarkers(response)) =
            self.brokers.call(leader, Lane::Markers, line, request.into()).await
        else {
            return vec![ErrorCode::NETWORK_EXCEPTION; names.len()];
        };
        let mut results = HashMap::new();
        for topic in response.markers.iter().flat_map(|marker| &marker.topics) {
            results.extend(
                topic
                    .partitions
                    .iter()
                    .map(|one| ((topic.name.as_str(), one.partition_index), one.error_code)),
            );
        }
        let results = |(topic, index): &PartitionName| results.get(&(&**topic, *index)).copied();
        names.iter().map(|name| results(name).unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR)).collect()
    }

    /// Writes a marker into partitions that this node leads and waits for their replicas; a result for each, in order.
    pub(super) async fn write(&self, marker: Marker, names: &[PartitionName]) -> Vec<ErrorCode> {
        let mut appended = Vec::with_capacity(names.len());
        for name in names {
            appended.push(
                self.is_outdated(marker, name)
                    .await
                    .and_then(|is_outdated| (!is_outdated).then(|| self.append(marker, name)).transpose()),
            );
        }
        let deadline = Instant::now() + COMMIT_TIMEOUT;
        let mut errors = Vec::with_capacity(names.len());
        for appended in appended {
            let committed = async {
                let Some((partition, Appended { last_offset, leader_epoch, .. })) = appended? else {
                    return Ok(());
                };
                if !marker.commits && !marker.is_v2 && partition.log().config().flush_messages > 1 {
                    // The topic has opted out of flushes. Without this marker, the next commit of the same epoch would include the aborted records.
                    let flushed = partition.clone();
                    let flush =
                        move || flushed.log().flush().inspect_err(|error| flushed.note_failure(error)).ok();
                    self.workers
                        .blocking(flush)
                        .await
                        .ok()
                        .flatten()
                        .ok_or(ErrorCode::KAFKA_STORAGE_ERROR)?;
                }
                let time_limit = deadline.saturating_duration_since(Instant::now());
                partition.wait_for_commit(last_offset, leader_epoch, time_limit).await
            };
            errors.push(committed.await.err().unwrap_or(ErrorCode::NONE));
        }
        errors
    }

    /// Whether the partition has this marker of version 1 already, and it would now end a later transaction. A coordinator repeats such a
    /// marker if it has lost the end of its log, so the search is needed only after both the coordinator and the leader epoch have changed.
    async fn is_outdated(&self, marker: Marker, (topic, index): &PartitionName) -> Result<bool, ErrorCode> {
        let search = marker.decision_time_ms.and_then(|time_ms| {
            let log = self.partitions.get(topic, *index)?.log().clone();
            let entry = log.producer(marker.producer_id)?;
            let first_offset = entry.transaction_first_offset?;
            let is_due = (0..marker.coordinator_epoch).contains(&entry.coordinator_epoch)
                && log.epoch_at(first_offset) != log.latest_epoch();
            is_due.then_some(move || last_marker_before(&log, marker.producer_id, first_offset, time_ms).ok())
        });
        let Some(search) = search else { return Ok(false) };
        let found =
            self.workers.blocking(search).await.ok().flatten().ok_or(ErrorCode::KAFKA_STORAGE_ERROR)?;
        Ok(found.and_then(|it| it.time_in_epoch(marker.producer_epoch)) == marker.decision_time_ms)
    }

    fn append(
        &self,
        marker: Marker,
        (topic, index): &PartitionName,
    ) -> Result<(Arc<Partition>, Appended), ErrorCode> {
        let Source::Partition(partition) = self.partitions.source(&TopicKey::Name(topic.clone()), *index)?
        else {
            return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
        };
        // A marker has its transaction's epoch or the next one. It must not decide an older transaction whose own marker is lost.
        let earliest = Producer { id: marker.producer_id, epoch: marker.producer_epoch.saturating_sub(1) };
        if self.hanging.awaits_uploaded_outcome(&partition, marker.producer_id)
            || (self.hanging.has_predecessor(&partition, earliest)
                && self.partitions.view().broker_config.transactions.hanging_check_enable)
        {
            partition.check_leader(-1)?;
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        let appended = match &**topic {
            OFFSETS_TOPIC => self.groups.append_marker(*index, marker)?,
            _ => partition.append_marker(marker)?,
        };
        Ok((partition, appended))
    }
}
