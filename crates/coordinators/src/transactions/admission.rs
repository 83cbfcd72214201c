//! Transaction verification (KIP-890): the coordinator must know a partition before the transaction's first
//! batch is appended to it.
//!
//! Invariant: the verification guard is taken before the coordinator is queried, and a marker invalidates it.
//! A late batch therefore cannot open a hanging transaction. Tested in `crates/kafka/tests/it/transactions.rs`.
use super::api::{InTransaction, Joining, PartitionName, Producer};
use super::coordinator::Transactions;
use broker::ProducePartition;
use broker::Source;
use broker::{Guard, Partition};
use controller::view::is_coordinator_topic;
use kafka_wire::ErrorCode;
use kafka_wire::messages::AddPartitionsToTxnRequest;
use kafka_wire::messages::add_partitions_to_txn::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use kafka_wire::{Response, Str};
use log::BatchHeader;
use net::Lane;
use std::collections::HashMap;
use std::sync::Arc;

/// A transactional batch that awaits verification.
pub(super) struct Candidate {
    pub(super) partition: Arc<Partition>,
    pub(super) producer: Producer,
    pub(super) first_sequence: i32,
}

/// The guard for a batch's append, `None` if it needs none, or why it is rejected.
type Admission = Result<Option<Guard>, ErrorCode>;

impl Transactions {
    /// Verifies each batch of a produce request, in order. Anything other than a transactional batch for an open partition is
    /// left to the append to validate.
    pub async fn admit_batches(
        &self,
        within: &InTransaction,
        batches: &[ProducePartition],
    ) -> Vec<Admission> {
        let found =
            batches.iter().enumerate().filter_map(|(index, batch)| Some((index, self.candidate(batch)?)));
        let (places, candidates): (Vec<usize>, Vec<Candidate>) = found.unzip();
        let mut admissions = vec![Ok(None); batches.len()];
        for (place, admission) in places.into_iter().zip(self.admit(within, &candidates).await) {
            admissions[place] = match admission {
                // Only clients of transaction version 2 retry this error.
                Err(ErrorCode::CONCURRENT_TRANSACTIONS) if !within.is_v2 => {
                    Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)
                }
                admission => admission,
            };
        }
        admissions
    }

    /// Whether [`Transactions::admit_batches`] would accept all batches unchanged, because they continue one producer's open
    /// transaction.
    pub fn are_within_open(&self, batches: &[ProducePartition]) -> bool {
        let mut first = None;
        batches.iter().filter_map(|batch| self.candidate(batch)).all(
            |Candidate { partition, producer, .. }| {
                *first.get_or_insert(producer) == producer
                    && partition.log().is_in_transaction(producer.id, producer.epoch)
                    && !self.hanging.awaits_uploaded_outcome(&partition, producer.id)
            },
        )
    }

    fn candidate(&self, batch: &ProducePartition) -> Option<Candidate> {
        let header = BatchHeader::parse(&batch.records).ok().filter(BatchHeader::is_transactional)?;
        match self.partitions.source(&batch.topic, batch.partition).ok()? {
            Source::Partition(partition) if !is_coordinator_topic(partition.topic()) => Some(Candidate {
                partition,
                producer: Producer { id: header.producer_id, epoch: header.producer_epoch },
                first_sequence: header.base_sequence,
            }),
            _ => None,
        }
    }

    /// Verifies each candidate, in order. One whose transaction is already open in its partition needs no request to the
    /// coordinator. The errors are `INVALID_PRODUCER_EPOCH`, `INVALID_PRODUCER_ID_MAPPING`, `TRANSACTION_ABORTABLE`, those of the
    /// partition, and the retriable `COORDINATOR_NOT_AVAILABLE` and `CONCURRENT_TRANSACTIONS`.
    pub(super) async fn admit(&self, within: &InTransaction, candidates: &[Candidate]) -> Vec<Admission> {
        let Some(producer) = candidates.first().map(|first| first.producer) else { return Vec::new() };
        let guard = |one: &Candidate| match one.producer == producer {
            true => one.partition.verification(producer.id, producer.epoch, one.first_sequence, within.is_v2),
            false => Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING),
        };
        let mut guards: Vec<_> = candidates.iter().map(guard).collect();
        let joining = if within.is_v2 { Joining::Add } else { Joining::Verify };
        let requests =
            within.is_v2 || self.partitions.view().broker_config.transactions.partition_verification_enable;
        let (names, guarded): (Vec<PartitionName>, Vec<_>) = (candidates.iter().zip(&mut guards))
            .filter(|(_, guard)| matches!(guard, Ok(Some(_))))
            .map(|(one, guard)| ((one.partition.topic().clone(), one.partition.index()), guard))
            .unzip();
        if requests && !names.is_empty() {
            let responses = self.call_coordinator(&within.id, producer, &names, joining).await;
            for (guard, error) in guarded.into_iter().zip(responses).filter(|(_, error)| error.is_error()) {
                *guard = Err(for_partition(error));
            }
        }
        for (one, guard) in candidates.iter().zip(&mut guards) {
            if (guard.is_ok() && self.hanging.awaits_uploaded_outcome(&one.partition, producer.id))
                || (matches!(guard, Ok(Some(_))) && self.hanging.has_predecessor(&one.partition, producer))
            {
                *guard = Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
            }
        }
        guards
    }

    /// A result for each partition, in order.
    async fn call_coordinator(
        &self,
        id: &Arc<str>,
        producer: Producer,
        names: &[PartitionName],
        joining: Joining,
    ) -> Vec<ErrorCode> {
        // A producer from another cluster may arrive before `__transaction_state` exists. It would retry without FindCoordinator.
        let coordinator = match self.shards.coordinator_of(id).await {
            Ok(broker) if self.markers.brokers.is_own(broker) => {
                return self.join(id, producer, names, joining).await;
            }
            Ok(broker) => broker,
            Err(error) => return vec![error; names.len()],
        };
        let topics = names.chunk_by(|left, right| left.0 == right.0).map(|names| AddPartitionsToTxnTopic {
            name: Str::from(&*names[0].0),
            partitions: names.iter().map(|(_, index)| *index).collect(),
        });
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: Str::from(&**id),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            verify_only: joining == Joining::Verify,
            topics: topics.collect(),
        };
        let request = AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() };
        let line = self.shards.partition_of(id);
        let reply = self.markers.brokers.call(coordinator, Lane::Coordinator, line, request.into()).await;
        let Ok(Response::AddPartitionsToTxn(response)) = reply else {
            return vec![ErrorCode::NETWORK_EXCEPTION; names.len()];
        };
        if response.error_code.is_error() {
            // The transport has logged the rejection and its fix.
            return vec![ErrorCode::INVALID_TXN_STATE; names.len()];
        }
        let mut reported = HashMap::new();
        for topic in response.results_by_transaction.iter().flat_map(|result| &result.topic_results) {
            let results = topic.results_by_partition.iter();
            reported.extend(
                results.map(|one| ((topic.name.as_str(), one.partition_index), one.partition_error_code)),
            );
        }
        let reported = |(topic, index): &PartitionName| reported.get(&(&**topic, *index)).copied();
        names.iter().map(|name| reported(name).unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR)).collect()
    }
}

/// Maps a coordinator error to the error for a partition's clients.
fn for_partition(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::PRODUCER_FENCED => ErrorCode::INVALID_PRODUCER_EPOCH,
        ErrorCode::NETWORK_EXCEPTION
        | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        | ErrorCode::NOT_COORDINATOR
        // The coordinator does not know a new topic yet.
        | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        | ErrorCode::OPERATION_NOT_ATTEMPTED => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        other => other,
    }
}
