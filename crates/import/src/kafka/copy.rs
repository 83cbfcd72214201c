//! The copy of one partition: the log in a directory that `link::follower` compares with the source's and extends.
use super::progress::Progress;
use crate::error::{Result, refused};
use base::World;
use kafka_wire::ErrorCode;
use kafka_wire::messages::fetch::PartitionData;
use link::error_code::check;
use link::follower::{Action, CopyLog, Evidence, Release, Target, new_batches};
use log::checkpoint::Offsets;
use log::id::random_id;
use log::{BatchHeader, Log, LogDir, ReadLimits, TopicPartition};
use net::Address;
use takeover::kafka::open_log;
use uuid::Uuid;

const PARTITION_BYTES_MAX: usize = 8 << 20;
const RESTART_ADVICE: &str = "Delete this topic's local directories and run the import again.";

/// A partition's log here, with what is known of the source's.
pub(super) struct Copy {
    pub(super) log: Log,
    pub(super) topic_id: Uuid,
    /// The source's leader and its epoch.
    leader: Option<(Address, i32)>,
    /// The highest of those epochs.
    leader_epoch: i32,
    /// Whether the log is known to be a prefix of that leader's.
    pub(super) is_compared: bool,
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
            is_compared: false,
            ends: None,
        })
    }

    pub(super) fn follow(&mut self, leader: Option<Address>, leader_epoch: i32) {
        let leader = leader.map(|address| (address, leader_epoch));
        self.is_compared &= leader == self.leader;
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

    pub(super) fn leader(&self) -> Option<&Address> {
        self.leader.as_ref().map(|(address, _)| address)
    }

    fn target(&self) -> Target {
        let TopicPartition { topic, partition } = self.log.partition();
        let leader_epoch = self.leader.as_ref().map_or(-1, |(_, epoch)| *epoch);
        // The topic's configuration is read only at the end.
        Target { topic: topic.as_str().into(), index: *partition, leader_epoch, is_compacted: true }
    }

    /// The log's side of a comparison.
    pub(super) fn describe(&self) -> Result<CopyLog<'_>> {
        let (offsets, limits) = (
            self.log.log_start_offset()..self.log.log_end_offset(),
            ReadLimits { max_bytes: 1, at_least_one: true, until: i64::MAX },
        );
        let last = (!offsets.is_empty()).then(|| self.log.read(offsets.end - 1, limits)).transpose()?;
        Ok(CopyLog {
            target: self.target(),
            log: &self.log,
            last_epoch: self.log.latest_epoch().filter(|_| !offsets.is_empty()),
            last_batch: last.and_then(|it| BatchHeader::parse(it.chunks.first()?).ok()),
            is_written_back: false,
            offsets,
        })
    }

    /// Executes the result of a comparison. An import has no clients, so it follows the source without waiting for a release.
    pub(super) fn reconcile(&mut self, evidence: std::result::Result<Evidence, ErrorCode>) -> Result<()> {
        let evidence = match evidence {
            Ok(evidence) => evidence,
            Err(code) => return self.fail(code),
        };
        match evidence.decide(Release::Operator) {
            Action::Fetch { .. } => self.is_compared = true,
            Action::Stop { from } | Action::SetAside { from } => {
                self.log.set_aside_diverging(from, "the source of the import no longer has these records")?;
            }
            Action::AwaitDeletion | Action::Restart => {
                self.log.truncate_fully_and_start_at(evidence.source.start)?
            }
        }
        Ok(())
    }

    /// After a retriable error, the logs are compared again.
    fn fail(&mut self, code: ErrorCode) -> Result<()> {
        self.is_compared = false;
        match code {
            ErrorCode::OFFSET_OUT_OF_RANGE => Ok(()),
            code if code.is_retriable() && code != ErrorCode::CORRUPT_MESSAGE => Ok(()),
            code => Ok(check(code, format_args!("partition {}", self.log.partition()))?),
        }
    }

    /// The leader's address and the next fetch; none until the log is compared.
    pub(super) fn next_fetch(&mut self) -> Option<(Address, (Target, i64, usize))> {
        self.ends = None;
        let leader = self.leader().filter(|_| self.is_compared)?;
        Some((leader.clone(), (self.target(), self.log.log_end_offset(), PARTITION_BYTES_MAX)))
    }

    fn is_empty(&self) -> bool {
        self.log.log_start_offset() == self.log.log_end_offset()
    }

    /// Applies a fetch response.
    pub(super) fn take(&mut self, data: &PartitionData, copied: &mut Progress) -> Result<()> {
        let end = self.log.log_end_offset();
        if data.error_code.is_error() {
            return self.fail(data.error_code);
        }
        let (batches, _) = new_batches(data, end).map_err(|fault| {
            refused(
                self.log.dir(),
                format!("the source returned invalid data after offset {end}: {fault}"),
                "In the source cluster, delete these records or copy the topic to a new one.",
            )
        })?;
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
}
