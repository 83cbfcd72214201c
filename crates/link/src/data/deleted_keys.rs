//! Removes the keys whose tombstones a compacted copy has missed.
//!
//! A copy that passes a compaction gap after being behind for longer than `delete.retention.ms` keeps serving and copying. When it has
//! caught up, its latest values are compared with the source's. Only if it has keys that the source has deleted is its log set
//! aside and written again without them, from the local files.
//!
//! Invariants: the tree lists a partition before its copy passes such a gap, and until it has been checked. A failover waits for a
//! rewrite, and none begins after that.
use super::DataLink;
use super::fetcher::{THROTTLE_BURST_MS, throttle_rate};
use super::replica::{Assigned, Problem, Replica};
use crate::verify::{DeletedKeys, Pace, RecordCheck};
use base::OpenMode;
use base::reserve::Priority;
use broker::{ImportError, MirrorPosition, Partition};
use bytes::Bytes;
use controller::link::LinkView;
use controller::view::OFFSETS_TOPIC;
use log::{Batch, BatchBuilder, BatchHeader, CheckedBatches, Codec, Compression, Scratch, SetAsideFile};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The name of the list in the tree.
const UNCHECKED: &str = "unchecked-gaps";
const INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a failed check, which has read the source's log.
const RETRY_BACKOFF: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The timeout of the requests that read the two logs.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// How much of a file is rewritten at once.
const CHUNK_BYTES: u64 = 1 << 20;

fn list_entry(partition: &Partition) -> String {
    format!("{}-{}", log::id::format_id(partition.topic_id()), partition.index())
}

fn transient(error: impl ToString) -> Problem {
    Problem::Transient(error.to_string())
}

/// The warning of a node that leads partitions with unchecked gaps.
pub(super) fn warning(link: &LinkView, replicas: &[Arc<Replica>]) -> Option<String> {
    let unchecked = replicas.iter().filter(|it| it.progress.lock().unchecked_gap_ms.is_some());
    let names: Vec<String> = unchecked.map(|it| it.partition.to_string()).collect();
    (link.state.is_mirror() && !names.is_empty()).then(|| {
        format!(
            "these copies were behind for longer than delete.retention.ms, and may have keys that the source has deleted until they \
             have caught up and are checked: {}",
            takeover::examples(&names)
        )
    })
}

/// A check shares the link's throttle.
impl Pace for DataLink {
    fn record(&self, _: i64, bytes: usize) {
        self.throttle.record(bytes);
    }

    fn wait_ms(&self) -> u64 {
        match self.link() {
            Some(link) if link.is_paused => THROTTLE_BURST_MS,
            Some(link) => {
                self.throttle.wait_ms(throttle_rate(&link), THROTTLE_BURST_MS, self.now_ms().cast_unsigned())
            }
            None => 0,
        }
    }
}

/// Lets the fetcher compare the partition again, however the rewrite ends.
struct Rewriting<'a>(&'a Replica);

impl Drop for Rewriting<'_> {
    fn drop(&mut self) {
        self.0.progress.lock().is_rewritten = false;
    }
}

impl DataLink {
    /// Must complete before the batches after the gap are appended.
    pub(super) async fn note_unchecked_gap(
        &self,
        assigned: &Assigned,
        link: &LinkView,
        at_ms: i64,
    ) -> Result<(), Problem> {
        base::mark!("link.unchecked_gap");
        let _changing = self.unchecked_list.lock().await;
        if assigned.progress.lock().unchecked_gap_ms.is_none() {
            let entry = BTreeSet::from([list_entry(&assigned.partition)]);
            self.controller.record_copied(link, UNCHECKED, &entry).await.map_err(transient)?;
        }
        assigned.progress.lock().unchecked_gap_ms = Some(at_ms);
        Ok(())
    }

    /// Takes over the checks that earlier leaders have not completed.
    pub(super) async fn load_unchecked_gaps(&self, link: &LinkView, all: &[Assigned]) -> Result<(), Problem> {
        if !all.iter().any(|it| it.partition.log().config().cleanup.compact) {
            return Ok(());
        }
        let _changing = self.unchecked_list.lock().await;
        let listed =
            self.controller.record_copied(link, UNCHECKED, &BTreeSet::new()).await.map_err(transient)?;
        for assigned in all.iter().filter(|it| listed.contains(&list_entry(&it.partition))) {
            assigned.progress.lock().unchecked_gap_ms.get_or_insert(self.now_ms());
        }
        Ok(())
    }

    /// Checks one partition at a time, which bounds the memory.
    pub(super) async fn run_key_checks(&self) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let mut failure = None;
            for replica in self.led_replicas().1.iter() {
                let due = {
                    let progress = replica.progress.lock();
                    let gap_ms =
                        progress.unchecked_gap_ms.filter(|at_ms| progress.complete_ms >= Some(*at_ms));
                    progress.compared.zip(gap_ms)
                };
                let Some((conditions, gap_ms)) = due else { continue };
                let assigned = Assigned { replica: replica.clone(), conditions };
                if let Err(Problem::Transient(reason) | Problem::Stopped(reason)) =
                    Box::pin(self.check_keys(&assigned, gap_ms)).await
                {
                    failure = Some(format!("{}: {reason}", replica.partition));
                }
            }
            let has_failed = failure.is_some();
            self.set_error("removing deleted keys", failure);
            if has_failed {
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
        }
    }

    /// Waits until no log is being rewritten.
    pub async fn finish_rewrite(&self) {
        drop(self.rewrite.lock().await);
    }

    async fn check_keys(&self, assigned: &Assigned, gap_ms: i64) -> Result<(), Problem> {
        let (partition, end) = (&assigned.partition, assigned.position().end_offset);
        // A failover needs the offsets of a held topic, which the source has deleted.
        let keeps_offsets = &**partition.topic() == OFFSETS_TOPIC
            && self.link().is_some_and(|link| link.topics.values().any(|it| it.hold.is_some()));
        if keeps_offsets || !self.is_copied(assigned) {
            return Ok(());
        }
        self.wait_for(assigned, || partition.high_watermark() >= end).await?;
        let check = RecordCheck {
            local: &self.local.clone().with_timeout(READ_TIMEOUT),
            source: &self.source.kafka().with_timeout(READ_TIMEOUT),
            workers: self.broker.world().workers,
            target: &assigned.target(),
            was_written_back: self.link().is_some_and(|link| link.demotions > 0),
            pace: self,
        };
        let keys = check.run(partition.log_start_offset()..end).await.map_err(transient)?.deleted_keys();
        let keys = keys.ok_or_else(|| {
            transient("the two logs have different records; run `zoolog link verify --full`")
        })?;
        if !keys.is_empty() {
            // There may be more keys than one check returns, so the partition is checked again.
            return self.rewrite(assigned, Arc::new(keys)).await;
        }
        let _changing = self.unchecked_list.lock().await;
        if let Some(link) = self.link()
            && self.is_copied(assigned)
            && assigned.progress.lock().unchecked_gap_ms == Some(gap_ms)
        {
            // Removing an entry fails if it does not exist, as after an attempt with an unknown outcome.
            let mut listed =
                self.controller.record_copied(&link, UNCHECKED, &BTreeSet::new()).await.map_err(transient)?;
            listed.retain(|entry| *entry == list_entry(partition));
            self.controller.forget_copied(&link, UNCHECKED, &listed).await.map_err(transient)?;
            assigned.progress.lock().unchecked_gap_ms = None;
        }
        Ok(())
    }

    /// Whether the partition still follows the source under the conditions in which its check began.
    fn is_copied(&self, assigned: &Assigned) -> bool {
        assigned.is_compared()
            && assigned.partition.check_leader(assigned.conditions.leader_epoch).is_ok()
            && self.link().is_some_and(|link| link.copies(assigned.partition.topic()))
    }

    async fn wait_for(&self, assigned: &Assigned, is_done: impl Fn() -> bool) -> Result<(), Problem> {
        while !is_done() {
            assigned.partition.check_leader(assigned.conditions.leader_epoch).map_err(transient)?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn rewrite(&self, assigned: &Assigned, keys: Arc<DeletedKeys>) -> Result<(), Problem> {
        let (partition, log) = (&assigned.partition, assigned.partition.log());
        // A replica that misses the rewrite would keep the keys, under the same offsets and epochs.
        if self
            .view()
            .partition(partition.topic(), partition.index())
            .is_none_or(|it| it.isr.len() < it.replicas.len())
        {
            return Err(transient(
                "the copy has deleted keys, which are removed when all its replicas are in sync",
            ));
        }
        log.admit(Priority::Low, log.size()).map_err(ImportError::from)?;
        let _exclusive = self.rewrite.lock().await;
        if !self.is_copied(assigned) {
            return Ok(());
        }
        {
            let mut progress = assigned.progress.lock();
            if progress.compared.take_if(|it| *it == assigned.conditions).is_none() {
                return Ok(());
            }
            progress.is_rewritten = true;
        }
        let _rewriting = Rewriting(assigned);
        base::mark!("link.deleted_keys_removed");
        let earlier = self.set_aside_files(assigned).await?;
        let reason = "the copy had missed tombstones, and was written again without the keys that the source has deleted";
        let at = assigned.position();
        self.restart(assigned, at, log.log_start_offset(), reason).await?;
        self.wait_for(assigned, || partition.is_fully_replicated()).await?;
        for file in self.set_aside_files(assigned).await?.into_iter().filter(|it| !earlier.contains(it)) {
            let mut position = Some(0);
            // The last file can end in preallocated space.
            while let Some(from) = position.filter(|_| log.log_end_offset() < at.end_offset) {
                let (broker, partition, file, keys) =
                    (self.broker.clone(), partition.clone(), file.clone(), keys.clone());
                let append = self.broker.world().workers.blocking(move || {
                    let batches = read_chunk(&*broker.world().disk, &file, from).map_err(transient)?;
                    let bytes: u64 = batches.iter().map(|it| it.size() as u64).sum();
                    append_without(&partition, at.leader_epoch, batches, &keys)?;
                    Ok::<_, Problem>((bytes > 0).then_some(from + bytes))
                });
                position = append.await.map_err(transient)??;
            }
        }
        self.wait_for(assigned, || partition.high_watermark() >= log.log_end_offset()).await
    }

    /// In the order of their offsets.
    async fn set_aside_files(&self, assigned: &Assigned) -> Result<Vec<SetAsideFile>, Problem> {
        let log = assigned.partition.log().clone();
        let files =
            self.broker.world().workers.blocking(move || log.set_aside_files()).await.map_err(transient)?;
        let mut files = files.map_err(transient)?;
        files.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(files)
    }
}

/// The next whole batches of a file; none at its end.
fn read_chunk(disk: &dyn base::Disk, file: &SetAsideFile, position: u64) -> std::io::Result<Vec<Batch>> {
    let (handle, rest) = (disk.open(&file.path, OpenMode::Read)?, file.bytes - position);
    let read = |bytes: u64| {
        let mut buffer = vec![0; bytes.min(rest) as usize];
        handle.read_exact_at(&mut buffer, position).map(|()| Bytes::from(buffer))
    };
    let mut chunk = read(CHUNK_BYTES)?;
    if chunk.is_empty() {
        return Ok(Vec::new());
    }
    let first_bytes = BatchHeader::parse(&chunk).map_err(std::io::Error::other)?.size();
    if first_bytes > chunk.len() {
        chunk = read(first_bytes as u64)?;
    }
    let batches: Vec<Batch> = CheckedBatches::new(chunk).map_while(Result::ok).collect();
    match batches.is_empty() {
        true => Err(std::io::Error::other(format!("{} is corrupt at byte {position}", file.path.display()))),
        false => Ok(batches),
    }
}

fn append_without(
    partition: &Partition,
    leader_epoch: i32,
    batches: Vec<Batch>,
    keys: &DeletedKeys,
) -> Result<(), Problem> {
    let at = MirrorPosition { leader_epoch, end_offset: partition.log().log_end_offset() };
    let (mut scratch, mut kept) = (Scratch::new(), Vec::new());
    for batch in batches.into_iter().filter(|it| it.header().next_offset() > at.end_offset) {
        kept.push(without(&batch, keys, &mut scratch).map_err(Problem::Transient)?.unwrap_or(batch));
    }
    Ok(partition.append_mirrored(at, &mut kept)?)
}

/// The batch as compaction would leave it; `None` if it keeps all its records.
fn without(batch: &Batch, keys: &DeletedKeys, scratch: &mut Scratch) -> Result<Option<Batch>, String> {
    let header = batch.header();
    if header.is_control() {
        return Ok(None);
    }
    let records = batch.records(scratch).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let mut records = records.map_err(|fault| fault.to_string())?;
    if records.extract_if(.., |record| keys.contains(record)).count() == 0 {
        return Ok(None);
    }
    let compression = Compression::new(header.codec().unwrap_or(Codec::None));
    let mut builder = BatchBuilder::in_place_of(header).compression(compression);
    let rebuilt =
        records.iter().try_for_each(|record| builder.append_view(record)).and_then(|()| builder.build());
    rebuilt.map(Some).map_err(|error| error.to_string())
}
