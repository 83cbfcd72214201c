//! Aborts a hanging transaction at an operator's request, with the same evidence as the periodic check.
//!
//! Invariant: no marker is written for a transaction that its coordinator has committed or can still commit.
//! Tested in `crates/kafka/tests/it/manual_abort.rs`.
use super::Suspect;
use super::evidence::{OpenTransaction, Resolution};
use crate::transactions::api::{PartitionName, Producer};
use crate::transactions::coordinator::Transactions;
use crate::transactions::transaction::COMMIT_TIMEOUT;
use broker::{Source, TopicKey};
use controller::layout::DEFAULT_ENTITY;
use kafka_wire::ErrorCode;
use std::collections::BTreeSet;

/// A cluster link sets this key at its source while it writes back.
const WRITE_BACK_KEY: &str = "link.previous.transaction.hanging.check.enable";

impl Transactions {
    /// Aborts the transaction of a producer that starts at `first_offset` of a partition that this node leads, if it hangs.
    ///
    /// # Errors
    /// - `OFFSET_OUT_OF_RANGE`: no such transaction is open.
    /// - `CONCURRENT_TRANSACTIONS`: it does not hang.
    /// - `INVALID_TXN_STATE`: its coordinator has committed it, and only the marker is missing.
    /// - `POLICY_VIOLATION`: a cluster link writes back to this cluster, so the coordinators are in the other one.
    /// - Those of the partition, of its bucket, and of the coordinators that cannot be queried.
    pub async fn abort_if_hanging(
        &self,
        name: PartitionName,
        producer_id: i64,
        first_offset: i64,
    ) -> Result<(), ErrorCode> {
        let suspect = self.suspect_at(name, producer_id, first_offset)?;
        let view = self.partitions.view();
        if view.broker_overrides.get(DEFAULT_ENTITY).is_some_and(|it| it.contains_key(WRITE_BACK_KEY)) {
            base::mark!("coordinators.written_back_transaction_not_aborted");
            return Err(ErrorCode::POLICY_VIOLATION);
        }
        let mut resolution = self.resolution_of(&suspect).await?;
        if let Resolution::FenceFirst { id, timeout_ms } = &resolution
            && suspect.is_unchanged()
        {
            self.fence_producer(id, suspect.open.producer, *timeout_ms).await?;
            resolution = self.resolution_of(&suspect).await?;
        }
        let raises_epoch = match resolution {
            Resolution::Live { .. } | Resolution::FenceFirst { .. } => {
                return Err(ErrorCode::CONCURRENT_TRANSACTIONS);
            }
            Resolution::Decided { commits: true, .. } if suspect.is_unchanged() => {
                return Err(ErrorCode::INVALID_TXN_STATE);
            }
            Resolution::Decided { commits: true, .. } => return Err(ErrorCode::CONCURRENT_TRANSACTIONS),
            Resolution::Decided { commits: false, raises_epoch } => raises_epoch,
            Resolution::Forgotten => true,
        };
        if !self.partitions.lease().holds() {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        let appended =
            self.append_marker(&suspect, false, raises_epoch)?.ok_or(ErrorCode::CONCURRENT_TRANSACTIONS)?;
        tracing::warn!(
            partition = %suspect.partition, producer_id, first_offset, "a hanging transaction is aborted on request"
        );
        suspect.partition.wait_for_commit(appended.last_offset, appended.leader_epoch, COMMIT_TIMEOUT).await
    }

    fn suspect_at(&self, name: PartitionName, id: i64, first_offset: i64) -> Result<Suspect, ErrorCode> {
        let Source::Partition(partition) = self.partitions.source(&TopicKey::Name(name.0.clone()), name.1)?
        else {
            return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
        };
        partition.check_leader(-1)?;
        let entry =
            partition.log().producer(id).filter(|it| it.transaction_first_offset == Some(first_offset));
        let entry = entry.ok_or(ErrorCode::OFFSET_OUT_OF_RANGE)?;
        let open = OpenTransaction {
            partition: name,
            producer: Producer { id, epoch: entry.epoch },
            first_offset,
            last_timestamp: entry.last_timestamp,
        };
        Ok(Suspect { partition, open, entry })
    }

    async fn resolution_of(&self, suspect: &Suspect) -> Result<Resolution, ErrorCode> {
        if let Some(resolution) = suspect.uploaded_resolution().await? {
            return Ok(resolution);
        }
        let producer_id = suspect.open.producer.id;
        let listed = self.list_everywhere(BTreeSet::from([producer_id])).await;
        let shard = match listed.by_producer.get(&producer_id) {
            Some((_, status)) if suspect.open.is_live(status) => {
                return Ok(Resolution::Live { timeout_ms: status.timeout_ms });
            }
            Some((id, _)) => Some(self.shards.partition_of(id)),
            None => listed.failure.map_or(Ok(None), Err)?,
        };
        let mut resolutions = self.read_resolutions(std::slice::from_ref(suspect), shard).await?;
        resolutions.pop().ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)
    }
}
