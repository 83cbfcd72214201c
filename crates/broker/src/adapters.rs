//! Implements the broker's traits for the lower crates: the controller stores the ISR, and the ensemble provides `__znodes`.
use crate::replication::{AlteredIsr, InSyncReplicas, UnreportedLogs};
use crate::znodes::{ZnodeFeed, ZnodeFeedError, ZnodeProduced, ZnodeRecords};
use bytes::Bytes;
use controller::layout::OfflineReplicas;
use controller::{Controller, IsrChange, ReplicaLog};
use ensemble::{Identities, ProducerSequence, ZnodeProduceError, ZnodeReadError, ZnodeTopic};
use std::sync::Arc;
use tokio::sync::watch;

impl InSyncReplicas for Controller {
    fn alter(&self, changes: Vec<IsrChange>) -> AlteredIsr<'_> {
        Box::pin(self.alter_isr(changes))
    }

    fn report_offline(&self, replicas: OfflineReplicas) {
        Controller::report_offline(self, replicas);
    }

    fn report_full(&self, replicas: OfflineReplicas) {
        Controller::report_full(self, replicas);
    }

    fn report_logs(&self, logs: Vec<ReplicaLog>) -> UnreportedLogs<'_> {
        Box::pin(Controller::report_logs(self, logs))
    }
}

impl ZnodeFeed for ZnodeTopic {
    fn ensemble(&self) -> Option<&ensemble::Ensemble> {
        Some(ZnodeTopic::ensemble(self))
    }

    fn check_access(&self, identities: &Identities) -> Result<(), ensemble::AccessDenied> {
        ZnodeTopic::check_access(self, identities)
    }

    fn read(
        &self,
        identities: &Identities,
        offset: i64,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<Vec<Bytes>, ZnodeFeedError> {
        let read = self.read_as(identities, offset, max_bytes, at_least_one);
        read.map(|read| read.chunks).map_err(read_error)
    }

    fn high_watermark(&self) -> i64 {
        ZnodeTopic::high_watermark(self)
    }

    fn log_start(&self) -> i64 {
        ZnodeTopic::log_start(self)
    }

    fn leader_epoch(&self) -> i32 {
        ZnodeTopic::leader_epoch(self)
    }

    fn end_offset_for_epoch(&self, epoch: i32) -> (i32, i64) {
        ZnodeTopic::end_offset_for_epoch(self, epoch)
    }

    fn offset_for_timestamp(&self, timestamp: i64) -> Result<Option<(i64, i64)>, ZnodeFeedError> {
        ZnodeTopic::offset_for_timestamp(self, timestamp).map_err(read_error)
    }

    fn size(&self) -> u64 {
        ZnodeTopic::size(self)
    }

    fn subscribe(&self) -> watch::Receiver<i64> {
        ZnodeTopic::subscribe(self)
    }

    fn has_reached(&self, batch: ProducerSequence) -> bool {
        ZnodeTopic::has_reached(self, batch)
    }

    fn produce<'a>(
        &'a self,
        records: ZnodeRecords,
        identities: &'a Identities,
        producer: Option<ProducerSequence>,
    ) -> ZnodeProduced<'a> {
        Box::pin(async move {
            let paths: Vec<Arc<str>> = records.iter().map(|(path, _)| path.clone()).collect();
            match self.produce_once(records, identities, producer).await {
                Ok(produced) => Ok(produced.base_offset),
                Err(ZnodeProduceError::Refused { index, error }) => {
                    let path = paths.get(index).map_or("", |path| path);
                    Err(ZnodeFeedError::Refused { index, message: format!("{path}: {error}") })
                }
                Err(ZnodeProduceError::NotServing) => Err(ZnodeFeedError::NotServing),
                Err(ZnodeProduceError::OutOfSequence) => Err(ZnodeFeedError::OutOfSequence),
            }
        })
    }
}

fn read_error(error: ZnodeReadError) -> ZnodeFeedError {
    match error {
        ZnodeReadError::OutOfRange { .. } => ZnodeFeedError::OutOfRange,
        ZnodeReadError::Failed(reason) => ZnodeFeedError::Storage(reason),
    }
}
