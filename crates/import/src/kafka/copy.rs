//! The copy of one partition: the log in a directory that `link::follower` compares with the source's and extends.
//!
//! Invariant: a copy that may have missed a tombstone or a marker starts again from the beginning.
//! Tested in `compat/moving/test_import_compacted.py`.
use crate::error::{Result, refused};
use base::{Mutex, World};
use client::kafka::Kafka;
use kafka_wire::ErrorCode;
use link::error_code::check;
use link::follower::{
    Action, Baseline, CopyEvent, CopyLog, CopyState, Evidence, Expiry, Fetched, PartitionCopy, Release,
    Target, compaction_settings,
};
use log::checkpoint::Offsets;
use log::id::random_id;
use log::{BatchHeader, Log, LogDir, ReadLimits, TopicPartition};
use net::Address;
use std::sync::Arc;
use takeover::failed;
use takeover::kafka::open_log;
use uuid::Uuid;

const RESTART_ADVICE: &str = "Delete this topic's local directories and run the import again.";
/// The previous release leaves this file in an unfinished copy that may have keys which the source has deleted.
const UNCHECKED_MARK: &str = ".zoolog_unchecked_gap";
/// Kafka's default of `delete.retention.ms`, for a topic whose configuration the import may not read.
const DELETE_RETENTION_DEFAULT_MS: i64 = 86_400_000;

/// A partition's log here, with what is known of the source's.
pub(super) struct Copy {
    pub(super) log: Arc<Log>,
    pub(super) topic_id: Uuid,
    /// The source's leader and its epoch.
    leader: Option<(Address, i32)>,
    /// The highest of those epochs.
    leader_epoch: i32,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Whether the log is known to be a prefix of the leader's.
    is_compared: bool,
    /// What the leader has last returned since that comparison.
    ends: Option<SourceEnds>,
    copy: CopyState,
}

#[derive(Clone, Copy)]
struct SourceEnds {
    high_watermark: i64,
    /// -1 if it is unknown.
    last_stable_offset: i64,
    /// When the request was sent.
    sent_ms: i64,
}

impl State {
    fn apply(&mut self, event: CopyEvent<'_>) -> Action {
        let action;
        (self.copy, action) = self.copy.next(event);
        action
    }
}

impl PartitionCopy for Copy {
    fn key(&self) -> (Uuid, i32) {
        (self.topic_id, self.log.partition().partition)
    }

    fn source_id(&self) -> Uuid {
        Uuid::nil()
    }

    fn target(&self) -> Target {
        let TopicPartition { topic, partition } = self.log.partition();
        // The topic's configuration is read only when there is a gap.
        Target {
            topic: topic.as_str().into(),
            index: *partition,
            leader_epoch: self.source_epoch(),
            is_compacted: true,
        }
    }

    fn was_compacted(&self) -> bool {
        false
    }

    fn compared_position(&self) -> Option<(i32, i64)> {
        self.state.lock().is_compared.then(|| (self.source_epoch(), self.log.log_end_offset()))
    }

    fn last_epoch(&self) -> Option<i32> {
        self.log.latest_epoch().filter(|_| !self.is_empty())
    }

    fn source_end(&self) -> Option<i64> {
        self.state.lock().ends.map(|ends| ends.high_watermark)
    }

    fn forget_comparison(&self) {
        let mut state = self.state.lock();
        (state.is_compared, state.ends) = (false, None);
    }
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
        let log = Arc::new(open_log(world, dir, partition, topic_id, known)?);
        let mark = directory.join(UNCHECKED_MARK);
        if world.disk.exists(&mark) {
            log.truncate_fully_and_start_at(log.log_start_offset())?;
            world.disk.remove_file(&mark).map_err(failed("removing", &mark))?;
        }
        Ok(Copy { log, topic_id, leader: None, leader_epoch: 0, state: Mutex::default() })
    }

    pub(super) fn follow(&mut self, leader: Option<Address>, leader_epoch: i32) {
        let leader = leader.map(|address| (address, leader_epoch));
        if leader != self.leader {
            self.forget_comparison();
        }
        (self.leader, self.leader_epoch) = (leader, leader_epoch.max(self.leader_epoch));
    }

    /// The highest epoch that a consumer of the source can have seen. It would wait forever on a leader with a lower one.
    pub(super) fn leader_epoch(&self) -> i32 {
        self.leader_epoch.max(self.log.latest_epoch().unwrap_or(0))
    }

    /// How many offsets are missing, if that is known.
    pub(super) fn behind(&self) -> Option<i64> {
        self.source_end().map(|end| end - self.log.log_end_offset()).filter(|behind| *behind >= 0)
    }

    pub(super) fn has_open_transaction(&self) -> bool {
        self.state.lock().ends.is_some_and(|it| (0..it.high_watermark).contains(&it.last_stable_offset))
    }

    pub(super) fn leader(&self) -> Option<&Address> {
        self.leader.as_ref().map(|(address, _)| address)
    }

    fn source_epoch(&self) -> i32 {
        self.leader.as_ref().map_or(-1, |(_, epoch)| *epoch)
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
            epochs: self.log.leader_epochs().into_iter().collect(),
            last_epoch: self.last_epoch(),
            last_batch: last.and_then(|it| BatchHeader::parse(it.chunks.first()?).ok()),
            is_written_back: false,
            matched_epoch: None,
            offsets,
        })
    }

    /// Executes the result of a comparison. An import has no clients, so it follows the source without waiting for a release.
    pub(super) fn reconcile(
        &self,
        world: &World,
        evidence: std::result::Result<Evidence, ErrorCode>,
    ) -> Result<()> {
        let evidence = match evidence {
            Ok(evidence) => evidence,
            Err(code) => return self.fail(code),
        };
        let (evidence, now) = (&evidence, self.baseline(world));
        let release = Release::Operator;
        let event =
            CopyEvent::Compared { evidence, prefix: evidence, release, now, stored_complete_ms: None };
        let action = self.state.lock().apply(event);
        match action {
            Action::Fetch { .. } => self.state.lock().is_compared = true,
            Action::Stop { from } | Action::SetAside { from } => {
                self.log.set_aside_diverging(from, "the source of the import no longer has these records")?;
            }
            Action::StopAtGap | Action::AwaitDeletion | Action::Delete | Action::Restart => {
                self.log.truncate_fully_and_start_at(evidence.source.start)?
            }
        }
        Ok(())
    }

    fn baseline(&self, world: &World) -> Baseline {
        let time_ms = world.clock.monotonic_ms().cast_signed();
        Baseline { time_ms, leader_epoch: self.source_epoch(), expired_end: 0 }
    }

    /// After a retriable error, the logs are compared again.
    pub(super) fn fail(&self, code: ErrorCode) -> Result<()> {
        self.forget_comparison();
        match code {
            ErrorCode::OFFSET_OUT_OF_RANGE => Ok(()),
            code if code.is_retriable() && code != ErrorCode::CORRUPT_MESSAGE => Ok(()),
            code => Ok(check(code, format_args!("partition {}", self.log.partition()))?),
        }
    }

    fn is_empty(&self) -> bool {
        self.log.log_start_offset() == self.log.log_end_offset()
    }

    /// Forgets the source's offsets unless they were requested at this time.
    pub(super) fn forget_ends_before(&self, sent_ms: i64) {
        self.state.lock().ends.take_if(|ends| ends.sent_ms < sent_ms);
    }

    /// Appends fetched batches, and follows the source's log start offset. A copy that may not pass a gap is emptied instead.
    pub(super) async fn append(&self, world: &World, source: &Kafka, fetched: &Fetched) -> Result<()> {
        let Fetched { offset, high_watermark, log_start_offset, sent_ms, .. } = *fetched;
        if fetched.has_gap && !Box::pin(self.may_pass_gap(world, source, offset)).await? {
            self.log.truncate_fully_and_start_at(self.log.log_start_offset())?;
            self.forget_comparison();
            return Ok(());
        }
        if let Some(first) = fetched.batches.first().map(|batch| batch.header().base_offset) {
            // The source may begin in the middle of a batch.
            if first < offset && self.is_empty() {
                self.log.truncate_fully_and_start_at(first)?;
            }
            self.log.append_with_offsets(&fetched.batches)?;
        }
        let end = self.log.advance_high_watermark(self.log.log_end_offset());
        if log_start_offset > self.log.log_start_offset() {
            self.log.delete_records_before(log_start_offset.min(end))?;
            self.log.remove_deleted_files()?;
        }
        let mut state = self.state.lock();
        let known = state.ends.map_or(-1, |ends| ends.last_stable_offset);
        let last_stable_offset = fetched.last_stable_offset.max(known);
        state.ends = Some(SourceEnds { high_watermark, last_stable_offset, sent_ms });
        if end >= high_watermark {
            state.apply(CopyEvent::Complete(sent_ms));
        }
        Ok(())
    }

    /// How long the source keeps tombstones and markers; `None` if it tiers the topic.
    async fn delete_retention_ms(&self, source: &Kafka) -> Result<Option<i64>> {
        // The current policy does not matter, because the source may have turned compaction off again.
        match compaction_settings(source, &self.log.partition().topic).await {
            // This user may not read the configuration.
            Err(error) if !error.is_retriable() => Ok(Some(DELETE_RETENTION_DEFAULT_MS)),
            settings => Ok(settings?.map(|it| it.tombstone_retention_ms)),
        }
    }

    /// Fails if starting again would not help, because one attempt takes longer than the source keeps tombstones.
    async fn may_pass_gap(&self, world: &World, source: &Kafka, end: i64) -> Result<bool> {
        let Some(retention_ms) = self.delete_retention_ms(source).await? else { return Ok(true) };
        let (now, mut state) = (self.baseline(world), self.state.lock());
        let is_one_attempt =
            matches!(state.copy, CopyState::Filling(began) if began.leader_epoch == now.leader_epoch);
        let event =
            CopyEvent::Gap { end, is_empty: self.is_empty(), expiry: Expiry::After(retention_ms), now };
        match state.apply(event) {
            Action::StopAtGap if is_one_attempt => Err(refused(
                self.log.dir(),
                format!(
                    "the copy takes longer than the topic's delete.retention.ms of {retention_ms}, so it could keep deleted keys"
                ),
                "Raise that setting at the source, and run the import again.",
            )),
            action => Ok(action != Action::StopAtGap),
        }
    }
}
