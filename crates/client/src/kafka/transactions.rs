//! Transaction administration: the coordinators' state, the partitions' state, and aborts (KIP-664).
use super::{Kafka, check, only};
use crate::Error;
use futures_util::future::try_join_all;
use kafka_wire::messages::describe_producers::{ProducerState, TopicRequest};
use kafka_wire::messages::write_txn_markers::{
    HangingTransaction, WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_wire::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, InitProducerIdRequest, ListTransactionsRequest,
    WriteTxnMarkersRequest,
};
use kafka_wire::{ErrorCode, Str};
use net::Address;
use security::authorizer::{PatternType, ResourceType};
use std::collections::{BTreeMap, BTreeSet};

pub use kafka_wire::messages::describe_transactions::TransactionState as Transaction;

/// The states in which a transaction can block consumers.
const OPEN_STATES: [&str; 4] = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"];
/// The most transactional IDs in one DescribeTransactions request.
const DESCRIBED_MAX: usize = 1_000;
/// A transactional ID, or the end of one, that no ACL names.
const UNUSED_ID: &str = "~zoolog-permission-check~";

/// A transaction that has records but no marker in a partition.
#[derive(Clone, Debug, PartialEq)]
pub struct OpenTransaction {
    pub topic: String,
    pub partition: i32,
    /// Its producer and its first offset.
    pub producer: ProducerState,
}

impl Kafka {
    /// The transactional IDs that this client may describe, in order; with `only_open`, those with an incomplete transaction.
    ///
    /// # Errors
    /// A coordinator is unavailable, so the list would be incomplete.
    pub async fn transactions(&self, only_open: bool) -> Result<Vec<Transaction>, Error> {
        let state_filters = OPEN_STATES.into_iter().filter(|_| only_open).map(Str::from_static).collect();
        let request = ListTransactionsRequest { state_filters, ..Default::default() };
        self.with_retries(|| async {
            let cluster = self.fetch_metadata(None, false).await?;
            if let Ok(log) = cluster.topic("__transaction_state") {
                log.partitions.iter().try_for_each(|it| cluster.leader(&log.name, it.index).map(drop))?;
            }
            let lists = cluster.brokers.iter().map(async |broker| {
                let (listed, mut all) = (self.call(&broker.address, &request).await?, Vec::new());
                check(listed.error_code, None, format_args!("the transactions of node {}", broker.id))?;
                for chunk in listed.transaction_states.chunks(DESCRIBED_MAX) {
                    let ids = chunk.iter().map(|it| it.transactional_id.clone()).collect();
                    all.extend(self.describe_transactions(&broker.address, ids).await?);
                }
                Ok::<_, Error>(all)
            });
            let mut all = try_join_all(lists).await?.concat();
            all.sort_by(|one, other| one.transactional_id.cmp(&other.transactional_id));
            Ok(all)
        })
        .await
    }

    /// The coordinator's state of a transactional ID.
    pub async fn transaction(&self, id: &str) -> Result<Transaction, Error> {
        self.with_retries(|| async {
            let mut found =
                self.describe_transactions(&self.transaction_coordinator(id).await?, vec![id.into()]).await?;
            found.pop().ok_or_else(|| Error::Missing(format!("transactional ID {id}")))
        })
        .await
    }

    async fn describe_transactions(
        &self,
        coordinator: &Address,
        ids: Vec<Str>,
    ) -> Result<Vec<Transaction>, Error> {
        let mut found = self
            .call(coordinator, &DescribeTransactionsRequest { transactional_ids: ids })
            .await?
            .transaction_states;
        found.retain(|it| it.error_code != ErrorCode::TRANSACTIONAL_ID_NOT_FOUND);
        found.iter().try_for_each(|it| {
            check(it.error_code, None, format_args!("transactional ID {}", it.transactional_id))
        })?;
        Ok(found)
    }

    /// Fences the producer of a transactional ID as a new producer would, which aborts its open transaction.
    pub async fn fence_producer(&self, transaction: &Transaction) -> Result<(), Error> {
        let id = &transaction.transactional_id;
        let request = InitProducerIdRequest {
            transactional_id: Some(id.clone()),
            transaction_timeout_ms: transaction.transaction_timeout_ms,
            ..Default::default()
        };
        self.with_retries(|| async {
            let response = self.call(&self.transaction_coordinator(id).await?, &request).await?;
            check(response.error_code, None, format_args!("transactional ID {id}"))
        })
        .await
    }

    /// The transactions that are open in partitions of a topic, by partition.
    pub async fn open_transactions(
        &self,
        topic: &str,
        partitions: &[i32],
    ) -> Result<Vec<OpenTransaction>, Error> {
        self.with_retries(|| async {
            let cluster = self.fetch_metadata(Some(&[topic]), false).await?;
            let mut by_leader: BTreeMap<&Address, Vec<i32>> = BTreeMap::new();
            for &index in partitions {
                by_leader.entry(cluster.leader(topic, index)?).or_default().push(index);
            }
            let calls = by_leader.into_iter().map(async |(leader, partition_indexes)| {
                let topics = vec![TopicRequest { name: topic.into(), partition_indexes }];
                only(self.call(leader, &DescribeProducersRequest { topics }).await?.topics, topic)
            });
            let mut open = Vec::new();
            for found in try_join_all(calls).await?.into_iter().flat_map(|it| it.partitions) {
                let partition = found.partition_index;
                check(
                    found.error_code,
                    found.error_message.as_ref(),
                    format_args!("partition {topic}-{partition}"),
                )?;
                let producers =
                    found.active_producers.into_iter().filter(|it| it.current_txn_start_offset >= 0);
                open.extend(producers.map(|producer| OpenTransaction {
                    topic: topic.to_owned(),
                    partition,
                    producer,
                }));
            }
            open.sort_by_key(|it| (it.partition, it.producer.current_txn_start_offset));
            Ok(open)
        })
        .await
    }

    /// Whether this client may describe every transactional ID, so that [`Kafka::transactions`] omits none. It is false if the client may
    /// not list the ACLs.
    pub async fn may_describe_all_transactions(&self) -> Result<bool, Error> {
        for broker in self.cluster_with(&[]).await?.brokers {
            let acls = match self.at(broker.address.clone()).acls().await {
                Err(error) if error.is_security_disabled() => continue,
                Err(error) if error.is_cluster_authorization_error() => return Ok(false),
                acls => acls?,
            };
            // Every transactional ID matches the same ACLs as one of these.
            let patterns = acls.iter().map(|it| &it.pattern);
            let ids = patterns.filter(|it| it.resource_type == ResourceType::TransactionalId).map(|it| {
                match it.pattern_type {
                    PatternType::Prefixed => format!("{}{UNUSED_ID}", it.name),
                    _ => it.name.clone(),
                }
            });
            let ids: BTreeSet<String> = ids.chain([UNUSED_ID.to_owned()]).collect();
            let ids: Vec<Str> = ids.into_iter().map(Str::from).collect();
            for chunk in ids.chunks(DESCRIBED_MAX) {
                let request = DescribeTransactionsRequest { transactional_ids: chunk.to_vec() };
                let states = self.call(&broker.address, &request).await?.transaction_states;
                if states.iter().any(|it| it.error_code == ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Asks the partition's leader to abort a transaction if it hangs. Returns false if the leader has done nothing, because it cannot
    /// make that check: it runs Apache Kafka.
    pub async fn abort_if_hanging(&self, open: &OpenTransaction) -> Result<bool, Error> {
        let OpenTransaction { topic, partition, producer } = open;
        let cluster = self.cluster_with(&[topic]).await?;
        let abort_if_hanging = vec![HangingTransaction {
            topic: topic.into(),
            partition: *partition,
            producer_id: producer.producer_id,
            first_offset: producer.current_txn_start_offset,
        }];
        let request = WriteTxnMarkersRequest { markers: Vec::new(), abort_if_hanging };
        let mut response = self.call(cluster.leader(topic, *partition)?, &request).await?;
        let Some(result) = response.markers.pop() else { return Ok(false) };
        let code = only(only(result.topics, topic)?.partitions, topic)?.error_code;
        let message = match code {
            ErrorCode::CONCURRENT_TRANSACTIONS => {
                "that transaction is not hanging; a user with access to its transactional ID can abort it in all its partitions with \
                 `zoolog transaction abort ID`"
            }
            ErrorCode::INVALID_TXN_STATE => {
                "that transaction is committed, and only its marker is missing; the leader writes it if \
                 transaction.hanging.check.enable is true"
            }
            ErrorCode::POLICY_VIOLATION => {
                "a cluster link writes to this partition, so abort the transaction in the cluster that orders the writes. If a link \
                 that wrote back to this cluster has ended, delete the cluster-wide setting link.previous.transaction.hanging.check.enable"
            }
            ErrorCode::OFFSET_OUT_OF_RANGE => "that transaction has already ended",
            _ => "",
        };
        check(code, Some(&Str::from_static(message)), format_args!("partition {topic}-{partition}"))?;
        Ok(true)
    }

    /// Writes an abort marker without the coordinator. It is not retried, because a second marker could end a later transaction.
    pub async fn write_abort_marker(&self, open: &OpenTransaction) -> Result<(), Error> {
        let OpenTransaction { topic, partition, producer } = open;
        let cluster = self.cluster_with(&[topic]).await?;
        let leader = cluster.leader(topic, *partition)?;
        let marker = WritableTxnMarker {
            producer_id: producer.producer_id,
            producer_epoch: i16::try_from(producer.producer_epoch)
                .map_err(|_| Error::incompatible(leader, "invalid producer epoch"))?,
            topics: vec![WritableTxnMarkerTopic { name: topic.into(), partition_indexes: vec![*partition] }],
            // A producer that has no marker in the partition yet has the epoch -1.
            coordinator_epoch: producer.coordinator_epoch.max(0),
            ..Default::default()
        };
        let response = self
            .call(leader, &WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() })
            .await?;
        let result = only(only(only(response.markers, topic)?.topics, topic)?.partitions, topic)?;
        check(result.error_code, None, format_args!("partition {topic}-{partition}"))
    }
}
