//! The copy of one partition: a log that follows the source as a consumer that sees every batch.
use super::progress::Progress;
use crate::error::{ImportError, Result, refused};
use base::World;
use client::kafka::{Isolation, Kafka, OffsetSpec};
use kafka_wire::ErrorCode;
use kafka_wire::messages::fetch::{FetchPartition, PartitionData};
use link::error_code::check;
use log::checkpoint::Offsets;
use log::id::random_id;
use log::{Batch, CheckedBatches, Log, LogDir, TopicPartition};
use net::Address;
use takeover::kafka::open_log;
use uuid::Uuid;

const PARTITION_BYTES_MAX: i32 = 8 << 20;
const RESTART_ADVICE: &str = "Delete this topic's local directories and run the import again.";

/// A partition's log here, with what is known of the source's.
pub(super) struct Copy {
    pub(super) log: Log,
    pub(super) topic_id: Uuid,
    leader: Option<Address>,
    leader_epoch: i32,
    /// The source's high watermark and last stable offset, if the last fetch returned them.
    ends: Option<(i64, i64)>,
}

impl Copy {
    /// Opens the copy that an earlier run has left, or begins one. `id` is that of the source's topic, if it has one.
    pub(super) fn open(
        world: &World,
        dir: &LogDir,
        partition: &TopicPartition,
        id: Option<Uuid>,
        known: &(Offsets, Offsets),
    ) -> Result<Copy> {
        let directory = dir.partition_dir(partition);
        // The name comes from the source, and must not escape the directory.
        let named = log::partition_of(&*world.disk, &directory)?.filter(|(named, _)| named == partition);
        let (_, own) = named.ok_or_else(|| {
            refused(dir.path(), format!("invalid partition name {partition}"), "Delete that topic.")
        })?;
        if own.is_some() && id.is_some() && own != id {
            return Err(refused(
                &directory,
                "the topic was deleted and recreated in the source cluster",
                RESTART_ADVICE,
            ));
        }
        let topic_id = own.or(id).unwrap_or_else(|| random_id(&*world.random));
        Ok(Copy {
            log: open_log(world, dir, partition, topic_id, known)?,
            topic_id,
            leader: None,
            leader_epoch: 0,
            ends: None,
        })
    }

    pub(super) fn follow(&mut self, leader: Option<Address>, leader_epoch: i32) {
        (self.leader, self.leader_epoch) = (leader, leader_epoch.max(self.leader_epoch));
    }

    /// The highest epoch that a consumer of the source can have seen. It would wait forever on a leader with a lower one.
    pub(super) fn leader_epoch(&self) -> i32 {
        self.leader_epoch.max(self.log.latest_epoch().unwrap_or(0))
    }

    /// How many offsets are missing, if that is known.
    pub(super) fn behind(&self) -> Option<i64> {
        self.ends.map(|(end, _)| end - self.log.log_end_offset()).filter(|behind| *behind >= 0)
    }

    pub(super) fn has_open_transaction(&self) -> bool {
        self.ends.is_some_and(|(end, stable)| (0..end).contains(&stable))
    }

    /// The leader's address and the next fetch; none while there is no leader.
    pub(super) fn next_fetch(&mut self, with_epoch: bool) -> Option<(Address, FetchPartition)> {
        self.ends = None;
        let requested = FetchPartition {
            partition: self.log.partition().partition,
            fetch_offset: self.log.log_end_offset(),
            last_fetched_epoch: self
                .log
                .latest_epoch()
                .filter(|_| with_epoch && !self.is_empty())
                .unwrap_or(-1),
            partition_max_bytes: PARTITION_BYTES_MAX,
            ..FetchPartition::default()
        };
        Some((self.leader.clone()?, requested))
    }

    fn is_empty(&self) -> bool {
        self.log.log_start_offset() == self.log.log_end_offset()
    }

    /// Applies a fetch response.
    pub(super) async fn take(
        &mut self,
        kafka: &Kafka,
        data: PartitionData,
        copied: &mut Progress,
    ) -> Result<()> {
        let end = self.log.log_end_offset();
        match data.error_code {
            ErrorCode::OFFSET_OUT_OF_RANGE => return self.start_over(kafka).await,
            code if code.is_retriable() && code != ErrorCode::CORRUPT_MESSAGE => return Ok(()),
            code => check(code, format_args!("partition {}", self.log.partition()))?,
        }
        if data.diverging_epoch.end_offset >= 0 {
            // After an unclean election the source has dropped records that were copied.
            let (_, own) = self.log.end_offset_for_epoch(data.diverging_epoch.epoch);
            let common = data.diverging_epoch.end_offset.min(own.max(self.log.log_start_offset()));
            return if common < end {
                Ok(self.log.truncate_to(common).map(drop)?)
            } else {
                Err(self.diverged())
            };
        }
        let batches = self.whole_batches(&data)?;
        if let Some(first) = batches.first().map(|batch| batch.header().base_offset) {
            // The source may begin in the middle of a batch.
            if first < end && self.is_empty() {
                self.log.truncate_fully_and_start_at(first)?;
            }
            self.log.append_with_offsets(&batches)?;
        }
        copied.bytes += batches.iter().map(|batch| batch.size() as u64).sum::<u64>();
        copied.offsets += self.log.log_end_offset() - end;
        let own_end = self.log.advance_high_watermark(self.log.log_end_offset());
        if data.log_start_offset > self.log.log_start_offset() {
            self.log.delete_records_before(data.log_start_offset.min(own_end))?;
            self.log.remove_deleted_files()?;
        }
        self.ends = Some((data.high_watermark, data.last_stable_offset));
        Ok(())
    }

    /// The complete batches of a response, whose last batch may be truncated.
    fn whole_batches(&self, data: &PartitionData) -> Result<Vec<Batch>> {
        let mut batches = Vec::new();
        let bytes = data.records.as_ref().map(|records| records.to_bytes()).unwrap_or_default();
        for batch in CheckedBatches::without_crc(bytes) {
            match batch {
                Ok(batch) if batch.header().next_offset() <= self.log.log_end_offset() => {}
                Ok(batch) => batches.push(batch),
                Err(fault) => {
                    let what = format!(
                        "the source returned invalid data after offset {}: {fault}",
                        self.log.log_end_offset()
                    );
                    return Err(refused(
                        self.log.dir(),
                        what,
                        "In the source cluster, delete these records or copy the topic to a new one.",
                    ));
                }
            }
        }
        Ok(batches)
    }

    /// Restarts the copy, because the source has deleted the next records to copy.
    async fn start_over(&mut self, kafka: &Kafka) -> Result<()> {
        let TopicPartition { topic, partition } = self.log.partition();
        let starts = kafka.offsets(topic, &[*partition], OffsetSpec::Start, Isolation::Uncommitted).await?;
        match starts.get(partition).filter(|start| **start > self.log.log_end_offset()) {
            Some(start) => Ok(self.log.truncate_fully_and_start_at(*start)?),
            None => Err(self.diverged()),
        }
    }

    fn diverged(&self) -> ImportError {
        refused(
            self.log.dir(),
            format!(
                "the source no longer has the records that were copied up to offset {}",
                self.log.log_end_offset()
            ),
            RESTART_ADVICE,
        )
    }
}
