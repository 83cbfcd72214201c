//! Keeps the source's transaction coordinators usable for a demotion.
//!
//! Batches that are written back raise a producer's epoch in the source's partitions, but not at its coordinator, which would
//! then grant an epoch that the partitions reject. Each InitProducerId raises it by one. That is done continuously, so that
//! little remains for the pause of a demotion.
use super::DataLink;
use crate::follower::Connection;
use client::Error;
use client::kafka::{Kafka, check};
use controller::link::LinkState;
use coordinators::transactions::api::{Producer, Status};
use futures_util::future::{join_all, try_join_all};
use kafka_wire::ErrorCode;
use kafka_wire::messages::{DescribeTransactionsRequest, InitProducerIdRequest};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The interval between two rounds.
const INTERVAL: Duration = Duration::from_secs(1);
/// The number of transactional IDs that are handled concurrently, each on its own connection.
const CONCURRENT_IDS: usize = 16;
/// The maximum number of pipelined requests for one ID.
const PIPELINE_MAX: i32 = 64;
/// The highest epoch that a coordinator grants. The next request gets a new producer ID.
const EPOCH_MAX: i32 = i16::MAX as i32 - 1;

/// For each transactional ID, the local producer for which the source needs no further change.
pub(super) type RaisedEpochs = BTreeMap<Arc<str>, Producer>;

impl DataLink {
    pub(super) async fn run_producer_epochs(&self) {
        let kafka = self.source.kafka();
        loop {
            tokio::time::sleep(INTERVAL).await;
            let is_due = self
                .link()
                .is_some_and(|it| it.state == LinkState::Promoted && it.writes_back && !it.is_paused);
            let error = match is_due.then(|| self.coordinators.transactions().list(|_| true)) {
                Some(Ok(all)) => self.raise_epochs(&kafka, all).await.err(),
                _ => None,
            };
            self.set_error("raising producer epochs at the source", error);
        }
    }

    /// Aborts the open transactions that this node coordinates, and raises their producers' epochs at the source.
    ///
    /// # Errors
    /// That is not complete yet. The call can be repeated.
    pub async fn prepare_demotion(&self) -> Result<(), String> {
        let transactions = self.coordinators.transactions().clone();
        let abort = self.broker.world().workers.blocking(move || {
            transactions.abort_all();
            transactions.list(|_| true)
        });
        let all = abort.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
        if let Some((id, _)) = all.iter().find(|(_, status)| !status.topics.is_empty()) {
            return Err(format!("the transaction of {id} has not ended"));
        }
        self.raise_epochs(&self.source.kafka(), all).await
    }

    /// `all` is sorted by ID.
    async fn raise_epochs(&self, kafka: &Kafka, mut all: Vec<(Arc<str>, Status)>) -> Result<(), String> {
        // With polled offsets, all local producers have IDs that the source's coordinators do not know.
        if self.link().is_none_or(|link| !link.copies_coordinators) {
            return Ok(());
        }
        let mut raised = self.producer_epochs.lock().await;
        raised.retain(|id, _| all.binary_search_by(|(other, _)| other.cmp(id)).is_ok());
        all.retain(|(id, status)| raised.get(id) != Some(&status.producer));
        let mut outcome = Ok(());
        for chunk in all.chunks(CONCURRENT_IDS) {
            let calls: Vec<_> =
                chunk.iter().map(|(id, status)| self.raise_epoch(kafka, id, status.producer)).collect();
            for ((id, status), result) in chunk.iter().zip(join_all(calls).await) {
                match result {
                    Ok(()) => drop(raised.insert(id.clone(), status.producer)),
                    Err(error) => outcome = Err(error.to_string()),
                }
            }
        }
        outcome
    }

    async fn raise_epoch(&self, kafka: &Kafka, id: &str, local: Producer) -> Result<(), Error> {
        let connection = Connection::open(&self.source, &kafka.transaction_coordinator(id).await?).await?;
        let subject = format!("transactional ID {id}");
        let response =
            connection.send(DescribeTransactionsRequest { transactional_ids: vec![id.into()] }).await?;
        let source = response.transaction_states.first().ok_or_else(|| Error::Missing(subject.clone()))?;
        if source.error_code == ErrorCode::TRANSACTIONAL_ID_NOT_FOUND {
            return Ok(());
        }
        check(source.error_code, None, &subject)?;
        let mut missing = match i32::from(source.producer_epoch) {
            epoch if source.producer_id == local.id => i32::from(local.epoch) - epoch,
            0 => 0,
            // The local producer has used all epochs of that ID, so the source needs a new one too.
            epoch => EPOCH_MAX + 1 - epoch,
        };
        let request = InitProducerIdRequest {
            transactional_id: Some(id.into()),
            transaction_timeout_ms: source.transaction_timeout_ms,
            producer_id: -1,
            producer_epoch: -1,
        };
        while missing > 0 {
            // After a demotion, these requests would fence a running producer.
            let is_promoted =
                self.link().is_some_and(|it| matches!(it.state, LinkState::Promoted | LinkState::Demoting));
            if !is_promoted || !self.broker.has_lease() {
                return check(ErrorCode::NOT_COORDINATOR, None, &subject);
            }
            let pending: Vec<_> =
                (0..missing.min(PIPELINE_MAX)).map(|_| connection.send(request.clone())).collect();
            for response in try_join_all(pending).await? {
                check(response.error_code, None, &subject)?;
                missing -= 1;
            }
        }
        Ok(())
    }
}
