//! A share partition at the partition leader, with the task that loads it, persists its state and expires
//! acquisition locks.
//!
//! Invariants: no record is delivered before the start offset is persisted, so a group that starts at the log
//! end misses nothing after a leader change. One write is in flight at a time; it includes all pending
//! changes and continues even if no request waits for it. A share partition is unloaded when leadership is
//! lost, when it is fenced and when it is idle. Tested in `crates/kafka/tests/it/share.rs`.
use super::partition::{AcknowledgeType, SharePartition};
use crate::share::persister::{Persister, is_retriable};
use crate::share::progress::{NO_START, Progress};
use crate::share::records::ShareKey;
use crate::share::spans::Span;
use crate::share::state::{StateOperation, UNREAD};
use base::Mutex;
use broker::Isolation;
use broker::Partition;
use broker::{Prefetch, Waiters};
use controller::config::ShareOffsetReset;
use kafka_wire::ErrorCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot, watch};

/// How long a share partition without locks or fetches stays loaded.
const IDLE_MS: u64 = 60_000;
/// The backoff after a failure, so that neither the task nor a retrying client spins.
const PAUSE: Duration = Duration::from_millis(200);
/// ListOffsets' timestamps for the ends of a log.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// The result of an acknowledgement, available once it is persisted.
pub(super) type Settled = oneshot::Receiver<Result<(), ErrorCode>>;

/// A share partition of this node.
pub(super) struct LoadedPartition {
    pub(super) key: ShareKey,
    pub(super) partition: Arc<Partition>,
    /// The leader epoch in which this node began to lead the partition.
    epoch: i32,
    pub(super) store: Arc<Persister>,
    /// Locked after `inner`.
    pub(super) prefetch: Mutex<Prefetch>,
    pub(super) inner: Mutex<Inner>,
    /// Fetches that wait for records to be released, or for room in the in-flight window.
    pub(super) waiters: Waiters,
    /// Wakes the task.
    pub(super) wakeup: Notify,
    /// Once closed, the error for remaining holders; no error if it was closed for being idle. Changed under the lock of `inner`.
    over: watch::Sender<Option<ErrorCode>>,
}

/// What the lock guards.
#[derive(Default)]
pub(super) struct Inner {
    /// With its state epoch; none until it is loaded.
    loaded: Option<(SharePartition, i32)>,
    /// The number of reload requests, and the value of that counter when the state was last read.
    reload_requests: u64,
    cleared: u64,
    /// Acknowledgements that wait for the next write.
    waiting: Vec<oneshot::Sender<Result<(), ErrorCode>>>,
    used_ms: u64,
    /// The recent record size.
    pub(super) record_bytes: usize,
}

impl Inner {
    /// The in-flight records, unless they must be loaded first.
    pub(super) fn ready(&mut self) -> Option<&mut SharePartition> {
        self.loaded.as_mut().filter(|_| self.cleared == self.reload_requests).map(|(share, _)| share)
    }
}

/// What the task does next.
enum Turn {
    Load { reload_requests: u64 },
    Write { change: Progress, state_epoch: i32, waiting: Vec<oneshot::Sender<Result<(), ErrorCode>>> },
    Sleep(Duration),
}

impl LoadedPartition {
    /// One that is still to be loaded by [`LoadedPartition::run`].
    pub(super) fn new(
        key: ShareKey,
        partition: Arc<Partition>,
        store: Arc<Persister>,
    ) -> Arc<LoadedPartition> {
        let used_ms = store.world.clock.monotonic_ms();
        Arc::new(LoadedPartition {
            key,
            epoch: partition.leading_since(),
            partition,
            store,
            prefetch: Mutex::default(),
            inner: Mutex::new(Inner { reload_requests: 1, used_ms, ..Inner::default() }),
            waiters: Waiters::default(),
            wakeup: Notify::new(),
            over: watch::channel(None).0,
        })
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.store.world.clock.monotonic_ms()
    }

    /// Whether it still serves this replica. If so, resets the idle timer.
    pub(super) fn serves(&self, partition: &Arc<Partition>) -> bool {
        self.inner.lock().used_ms = self.now_ms();
        Arc::ptr_eq(&self.partition, partition) && self.check().is_ok()
    }

    /// Fails once it is closed or another node has been leader. The code is `NONE` if it was closed for being idle.
    pub(super) fn check(&self) -> Result<(), ErrorCode> {
        if let Some(error) = *self.over.borrow() {
            return Err(error);
        }
        self.current_epoch().map(drop)
    }

    /// The partition's leader epoch, which can rise without a leader change. Fails once another node has been leader.
    fn current_epoch(&self) -> Result<i32, ErrorCode> {
        let current = self.partition.check_leader(-1)?;
        if self.partition.leading_since() == self.epoch {
            Ok(current)
        } else {
            Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)
        }
    }

    /// Forces a reload of the state before more records are delivered. The start offset can be reset, or the group deleted and
    /// recreated, only while the group is empty, so any later fetch uses a new session.
    pub(super) fn request_reload(&self) {
        self.inner.lock().reload_requests += 1;
        self.wakeup.notify_one();
    }

    /// Applies a member's acknowledgements. Returns `None` if there is no write to wait for.
    ///
    /// # Errors
    /// `INVALID_RECORD_STATE` for a record that the member has not acquired.
    pub(super) fn acknowledge(
        &self,
        member: &str,
        verdicts: &[Span<AcknowledgeType>],
    ) -> Result<Option<Settled>, ErrorCode> {
        let view = self.partition.view();
        let mut inner = self.inner.lock();
        let (share, _) = inner.loaded.as_mut().ok_or(ErrorCode::INVALID_RECORD_STATE)?;
        if !share.acknowledge(member, verdicts, view.group_config(&self.key.group), self.now_ms())? {
            return Ok(None);
        }
        let (sender, settled) = oneshot::channel();
        inner.waiting.retain(|sender| !sender.is_closed());
        inner.waiting.push(sender);
        self.wakeup.notify_one();
        Ok(Some(settled))
    }

    /// Releases the records of a member whose session has ended.
    pub(super) fn release(&self, member: &str) {
        let view = self.partition.view();
        let config = view.group_config(&self.key.group);
        if self.inner.lock().loaded.as_mut().is_some_and(|(share, _)| share.release(member, config)) {
            self.wakeup.notify_one();
            self.waiters.changed();
        }
    }

    /// Closes the share partition and fails all waiters with `error`.
    pub(super) fn end(&self, error: ErrorCode) {
        self.end_locked(&mut self.inner.lock(), error);
    }

    fn end_locked(&self, inner: &mut Inner, error: ErrorCode) {
        self.over.send_modify(|over| *over = over.or(Some(error)));
        *inner = Inner::default();
        self.waiters.changed();
    }

    /// Runs until the share partition is closed.
    pub(super) async fn run(&self) {
        let mut over = self.over.subscribe();
        tokio::select! {
            biased;
            () = async { drop(over.wait_for(Option::is_some).await) } => {}
            error = self.work() => self.end(error),
        }
    }

    async fn work(&self) -> ErrorCode {
        loop {
            match self.next_turn() {
                Err(error) => return error,
                Ok(Turn::Load { reload_requests }) => {
                    // For a session that was opened in the meantime, the state may exist by now.
                    if let Err(error) = self.load(reload_requests).await
                        && self.recover(error).await
                        && self.inner.lock().reload_requests == reload_requests + 1
                    {
                        return for_member(error);
                    }
                }
                Ok(Turn::Write { change, state_epoch, waiting }) => {
                    let written = self.write(state_epoch, change.clone()).await;
                    if let Some((share, _)) = &mut self.inner.lock().loaded {
                        share.written(&change, written.is_ok());
                    }
                    self.waiters.changed();
                    waiting.into_iter().for_each(|sender| _ = sender.send(written.map_err(for_member)));
                    if let Err(error) = written {
                        self.recover(error).await;
                    }
                }
                Ok(Turn::Sleep(time)) => {
                    let _kicked = tokio::time::timeout(time, self.wakeup.notified()).await;
                }
            }
        }
    }

    /// Backs off after a failure. Returns whether the failure is persistent, in which case the loaded state is dropped and must
    /// be reloaded.
    async fn recover(&self, error: ErrorCode) -> bool {
        // The high watermark of a new leader is about to catch up.
        let is_early = error == ErrorCode::OFFSET_NOT_AVAILABLE;
        let lasts = !is_retriable(error) && !is_early;
        if lasts {
            let mut inner = self.inner.lock();
            inner.loaded = None;
            inner.reload_requests += 1;
        }
        if !is_early && for_member(error) != ErrorCode::NOT_LEADER_OR_FOLLOWER {
            let (group, partition) = (&*self.key.group, &self.partition);
            tracing::warn!(group, %partition, %error, "the state of a share group cannot be read or written in {}", crate::share::STATE_TOPIC);
        }
        tokio::time::sleep(PAUSE).await;
        lasts
    }

    fn next_turn(&self) -> Result<Turn, ErrorCode> {
        self.check()?;
        let (view, now_ms) = (self.partition.view(), self.now_ms());
        let config = view.group_config(&self.key.group);
        let mut inner = self.inner.lock();
        let (reload_requests, idle_at) = (inner.reload_requests, inner.used_ms + IDLE_MS);
        let mut deadline = None;
        let is_reload_requested = inner.cleared != reload_requests;
        if let Some((share, state_epoch)) = &mut inner.loaded {
            if share.expire(now_ms, config) {
                self.waiters.changed();
            }
            if !is_reload_requested && let Some(change) = share.next_write() {
                let state_epoch = *state_epoch;
                return Ok(Turn::Write { change, state_epoch, waiting: std::mem::take(&mut inner.waiting) });
            }
            deadline = share.deadline();
        }
        if deadline.is_none() && now_ms >= idle_at {
            self.end_locked(&mut inner, ErrorCode::NONE);
            return Err(ErrorCode::NONE);
        }
        if is_reload_requested {
            return Ok(Turn::Load { reload_requests });
        }
        // They waited for the write that has just ended.
        inner.waiting.drain(..).for_each(|sender| _ = sender.send(Ok(())));
        Ok(Turn::Sleep(Duration::from_millis(deadline.unwrap_or(idle_at).saturating_sub(now_ms).max(1))))
    }

    /// Reads the persisted state and resumes from it, unless it is the state that is already loaded.
    async fn load(&self, reload_requests: u64) -> Result<(), ErrorCode> {
        let was_loaded = self.inner.lock().loaded.is_some();
        // A state that was deleted and created again can have the epoch of the loaded one, but no leader has read it.
        if was_loaded
            && self.store.execute_one(&self.key, StateOperation::Summarize).await?.leader_epoch == UNREAD
        {
            self.inner.lock().loaded = None;
        }
        let mut found = self.store.read_as_leader(&self.key, &self.partition, self.epoch).await?;
        let is_same = |(share, state_epoch): &(SharePartition, i32)| {
            *state_epoch == found.state_epoch && share.written_start() <= found.progress.start
        };
        let is_loaded = self.inner.lock().loaded.as_ref().is_some_and(is_same);
        if found.progress.start == NO_START {
            found.progress = Progress::at(self.first_start().await?);
            self.write(found.state_epoch, found.progress.clone()).await?;
        }
        let (start, end) = (found.progress.start, self.partition.log().log_end_offset());
        if start > end && !is_loaded {
            let (group, partition) = (&*self.key.group, &self.partition);
            tracing::warn!(group, %partition, start, end, "a share group's start offset is beyond the log end offset, so the group skips new records; reset it with kafka-share-groups.sh --reset-offsets");
        }
        let mut inner = self.inner.lock();
        inner.cleared = reload_requests;
        if !is_loaded {
            inner.loaded = Some((SharePartition::new(&found.progress), found.state_epoch));
            inner.waiting.drain(..).for_each(|sender| _ = sender.send(Err(ErrorCode::INVALID_RECORD_STATE)));
        }
        self.waiters.changed();
        Ok(())
    }

    /// The group's initial start offset, according to `share.auto.offset.reset`.
    async fn first_start(&self) -> Result<i64, ErrorCode> {
        let at = |timestamp| {
            self.partition.list_offset(timestamp, -1, Isolation::ReadUncommitted).map(|listed| listed.offset)
        };
        match self.partition.view().group_config(&self.key.group).share_auto_offset_reset {
            ShareOffsetReset::Earliest => at(EARLIEST),
            ShareOffsetReset::Latest => at(LATEST),
            ShareOffsetReset::ByDuration(ms) => {
                // Read the end offset first, so that no record appended between the two lookups is skipped.
                let end = at(LATEST)?;
                let (partition, since) =
                    (self.partition.clone(), self.store.world.clock.wall_ms().saturating_sub(ms).max(0));
                let search = move || partition.list_offset(since, -1, Isolation::ReadUncommitted);
                let listed = self.store.partitions.cold_reads.search(search).await;
                let local = listed.map_err(|_| ErrorCode::NOT_LEADER_OR_FOLLOWER)??;
                let found = self.partition.search_remote(since, local, 0).await?.offset;
                Ok(if found < 0 { end } else { found })
            }
        }
    }

    async fn write(&self, state_epoch: i32, change: Progress) -> Result<(), ErrorCode> {
        // Read after the change was made, so that the change has no offset of a later epoch.
        let offsets_epoch = self.current_epoch()?;
        let order = StateOperation::Write { state_epoch, leader_epoch: self.epoch, offsets_epoch, change };
        self.store.execute_one(&self.key, order).await.map(drop)
    }
}

/// Maps an error of the share state to the error that members receive.
fn for_member(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::FENCED_LEADER_EPOCH | ErrorCode::FENCED_STATE_EPOCH => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        // The group has no state for the partition: it was never assigned, or the group was deleted.
        ErrorCode::INVALID_REQUEST | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        }
        ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::KAFKA_STORAGE_ERROR => error,
        error if is_retriable(error) => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        _ => ErrorCode::UNKNOWN_SERVER_ERROR,
    }
}
