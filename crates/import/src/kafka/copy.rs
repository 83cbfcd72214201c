//! The copy of one partition: the log in a directory that `link::follower` compares with the source's and extends.
//!
//! Invariant: a file marks the copy before it passes a gap that may have had a tombstone, and until it has no deleted key.
//! Tested in `compat/moving/test_import_compacted.py`.
use crate::error::{Result, refused};
use base::{Mutex, World};
use client::kafka::Kafka;
use kafka_wire::ErrorCode;
use link::error_code::check;
use link::follower::{
    Action, Connection, CopyLog, Evidence, Fetched, OpenTransactions, PartitionCopy, Release, Target,
    compaction_settings, may_miss_tombstones,
};
use link::{LocalLog, Pace, RecordCheck};
use log::checkpoint::Offsets;
use log::id::random_id;
use log::{BatchHeader, Log, LogDir, ReadLimits, TopicPartition};
use net::Address;
use std::sync::Arc;
use takeover::failed;
use takeover::kafka::open_log;
use uuid::Uuid;

const RESTART_ADVICE: &str = "Delete this topic's local directories and run the import again.";
/// The file in the directory of a copy that may have keys which the source has deleted.
const UNCHECKED_MARK: &str = ".zoolog_unchecked_gap";

/// A partition's log here, with what is known of the source's.
pub(super) struct Copy {
    pub(super) log: Arc<Log>,
    pub(super) topic_id: Uuid,
    /// The source's leader and its epoch.
    leader: Option<(Address, i32)>,
    /// The highest of those epochs.
    leader_epoch: i32,
    state: Mutex<State>,
    open_transactions: OpenTransactions,
}

#[derive(Default)]
struct State {
    /// Whether the log is known to be a prefix of the leader's.
    is_compared: bool,
    /// What the leader has last returned since that comparison.
    ends: Option<SourceEnds>,
    /// When the copy was last known to be complete or empty. This is unknown for the records of an earlier run.
    current_ms: Option<i64>,
    /// Whether the directory has the [`UNCHECKED_MARK`].
    is_unchecked: bool,
}

#[derive(Clone, Copy)]
struct SourceEnds {
    high_watermark: i64,
    /// -1 if it is unknown.
    last_stable_offset: i64,
    /// When the request was sent.
    sent_ms: i64,
}

struct Unthrottled;

impl Pace for Unthrottled {
    fn record(&self, _: i64, _: usize) {}

    fn wait_ms(&self) -> u64 {
        0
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
        let state =
            State { is_unchecked: world.disk.exists(&directory.join(UNCHECKED_MARK)), ..State::default() };
        Ok(Copy {
            log,
            topic_id,
            leader: None,
            leader_epoch: 0,
            state: Mutex::new(state),
            open_transactions: OpenTransactions::default(),
        })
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
            source_epoch: None,
            matched_epoch: None,
            offsets,
        })
    }

    /// Executes the result of a comparison. An import has no clients, so it follows the source without waiting for a release.
    pub(super) fn reconcile(&self, evidence: std::result::Result<Evidence, ErrorCode>) -> Result<()> {
        let evidence = match evidence {
            Ok(evidence) => evidence,
            Err(code) => return self.fail(code),
        };
        match evidence.decide(Release::Operator) {
            Action::Fetch { .. } => self.state.lock().is_compared = true,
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

    /// Appends fetched batches, and follows the source's log start offset. If an open transaction may have missed its marker, the log
    /// is truncated instead, and continues where that transaction began.
    pub(super) async fn append(&self, world: &World, source: &Kafka, fetched: &Fetched) -> Result<()> {
        let Fetched { offset, high_watermark, log_start_offset, sent_ms, .. } = *fetched;
        if self.is_empty() {
            self.state.lock().current_ms = Some(sent_ms);
        } else if fetched.has_gap {
            if let Some(first_offset) = Box::pin(self.unresolved_offset(world, source, fetched)).await? {
                let reason = "the source of the import may have compacted the marker of a transaction, so these offsets are copied again";
                self.log.set_aside_diverging(first_offset.max(self.log.log_start_offset()), reason)?;
                // The truncation can remove tombstones and markers that the source no longer has.
                self.state.lock().current_ms = None;
                self.forget_comparison();
                return Ok(());
            }
            self.note_gap(world, source).await?;
        }
        self.open_transactions.note(fetched);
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
            state.current_ms = Some(sent_ms);
        }
        Ok(())
    }

    /// How long the source keeps tombstones and markers; `None` if it tiers the topic.
    async fn delete_retention_ms(&self, source: &Kafka) -> Result<Option<i64>> {
        // The current policy does not matter, because the source may have turned compaction off again.
        match compaction_settings(source, &self.log.partition().topic).await {
            // This user may not read the configuration.
            Err(error) if !error.is_retriable() => Ok(Some(0)),
            settings => Ok(settings?.map(|it| it.tombstone_retention_ms)),
        }
    }

    /// The first offset of an open transaction whose marker may be in a gap of the response.
    async fn unresolved_offset(
        &self,
        world: &World,
        source: &Kafka,
        fetched: &Fetched,
    ) -> Result<Option<i64>> {
        let Some(leader) = self.leader().filter(|_| self.log.first_unstable_offset().is_some()) else {
            return Ok(None);
        };
        let Some(retention_ms) = self.delete_retention_ms(source).await? else { return Ok(None) };
        let (current_ms, now_ms) = (self.state.lock().current_ms, world.clock.monotonic_ms().cast_signed());
        if !may_miss_tombstones(current_ms, now_ms, retention_ms) {
            return Ok(None);
        }
        let (connection, target) = (Connection::of(source, leader.clone()), self.target());
        let retained_since_ms = now_ms.saturating_sub(retention_ms);
        let found = self
            .open_transactions
            .find_unresolved(&connection, &target, &self.log, fetched, retained_since_ms)
            .await?;
        Ok(found.map(|it| it.first_offset))
    }

    /// Marks the copy if the gap that it is about to pass can have had a tombstone.
    async fn note_gap(&self, world: &World, source: &Kafka) -> Result<()> {
        if self.state.lock().is_unchecked {
            return Ok(());
        }
        let retention_ms = self.delete_retention_ms(source).await?;
        let (mut state, now_ms) = (self.state.lock(), world.clock.monotonic_ms().cast_signed());
        if retention_ms
            .is_some_and(|retention_ms| may_miss_tombstones(state.current_ms, now_ms, retention_ms))
        {
            let mark = self.log.dir().join(UNCHECKED_MARK);
            world.disk.write_file_atomic(&mark, &[]).map_err(failed("writing", &mark))?;
            state.is_unchecked = true;
        }
        Ok(())
    }

    /// Removes the keys that the source has deleted from a marked copy that has caught up.
    pub(super) async fn remove_deleted_keys(&self, world: &World, source: &Kafka) -> Result<()> {
        let (is_unchecked, ends) = {
            let state = self.state.lock();
            (state.is_unchecked, state.ends)
        };
        let Some(ends) = ends.filter(|_| is_unchecked && self.behind() == Some(0)) else { return Ok(()) };
        if self.log.last_stable_offset() < ends.last_stable_offset {
            let what = "the source no longer has the end of a transaction that is open in the copy";
            return Err(refused(self.log.dir(), what, RESTART_ADVICE));
        }
        let is_known_compacted = match compaction_settings(source, &self.log.partition().topic).await {
            // This user may not read the configuration.
            Err(error) if !error.is_retriable() => true,
            settings => settings?.is_some_and(|it| it.is_enabled),
        };
        let check = RecordCheck {
            local: LocalLog::Directory(&self.log),
            source,
            workers: world.workers,
            target: &self.target(),
            was_written_back: false,
            pace: &Unthrottled,
        };
        // There may be more keys than one check returns.
        loop {
            let offsets = self.log.log_start_offset()..self.log.log_end_offset();
            let keys = Box::pin(check.missing_keys(offsets, is_known_compacted)).await?.ok_or_else(|| {
                refused(self.log.dir(), "the source has other records at the same offsets", RESTART_ADVICE)
            })?;
            if keys.deleted.is_empty() && keys.has_unexplained {
                let what = "the copy has keys that the source has either deleted while it compacted the topic, or lost";
                return Err(refused(self.log.dir(), what, RESTART_ADVICE));
            }
            if keys.deleted.is_empty() {
                break;
            }
            self.log.remove_keys(&keys.deleted)?;
        }
        let mark = self.log.dir().join(UNCHECKED_MARK);
        world.disk.remove_file(&mark).map_err(failed("removing", &mark))?;
        self.state.lock().is_unchecked = false;
        Ok(())
    }
}
