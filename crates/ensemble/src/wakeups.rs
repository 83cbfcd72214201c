//! The rules for waking the threads and tasks in `tasks`.
//!
//! These rules are sufficient for correctness:
//!
//! - Queuing a transaction wakes the writer, which appends, fsyncs and notifies the quorum.
//! - Advancing the high watermark wakes the applier, which applies and responds.
//! - Queuing a request for the leader wakes the forwarder. The leader's decision wakes the applier if the
//!   tree waits for it.
//!
//! These optimizations save wake-ups and can be disabled by `EnsembleConfig::shortcuts`:
//!
//! - Writes are deferred while they cannot advance the commit: while the leader has fsynced more than the
//!   followers that a majority needs, or while the followers are busy. The next fetch or fsync takes
//!   everything that has accumulated.
//! - If a fetch is waiting, the thread that queues a transaction appends it at once, which completes the
//!   fetch without the writer.
//! - Under low load, the thread that learns of a commit applies it instead of waking the applier.
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::{Notify, watch};

/// The maximum number of offsets that the thread which observes a commit applies inline.
const APPLIED_INLINE_MAX: i64 = 256;

/// The signals between the threads and tasks of a node.
pub(crate) struct Wakeups {
    has_shortcuts: bool,
    /// Whether new entries are useful before the next fetch from another node.
    is_awaited: AtomicBool,
    /// Whether a fetch of another node waits for new entries.
    fetch_waits: AtomicBool,
    /// Whether a thread is about to apply the committed entries inline, so that the applier need not be woken.
    has_inline_applier: AtomicBool,
    /// The high watermark.
    committed: watch::Sender<i64>,
    /// There is something to write.
    write: Notify,
    /// The leader made a decision that the tree is waiting for, or the leader changed.
    decided: Notify,
    /// There is something to forward.
    forward: Notify,
}

impl Wakeups {
    pub(crate) fn new(has_shortcuts: bool, committed: i64) -> Wakeups {
        Wakeups {
            has_shortcuts,
            is_awaited: AtomicBool::new(true),
            fetch_waits: AtomicBool::new(false),
            has_inline_applier: AtomicBool::new(false),
            committed: watch::Sender::new(committed),
            write: Notify::new(),
            decided: Notify::new(),
            forward: Notify::new(),
        }
    }

    /// Signals a queued transaction, after its locks are released. Returns true if a fetch is waiting, in which case the caller
    /// must append it to the log.
    pub(crate) fn queued(&self) -> bool {
        if self.fetch_waits.load(Ordering::Relaxed) {
            return true;
        }
        if self.is_awaited.load(Ordering::SeqCst) {
            self.write.notify_one();
        }
        false
    }

    /// Whether the writer should append what is queued now.
    pub(crate) fn is_awaited(&self) -> bool {
        self.is_awaited.load(Ordering::SeqCst)
    }

    /// Whether the writer should flush the appended entries. `helps` is whether a flush can advance the commit.
    pub(crate) fn is_flush_due(&self, helps: bool) -> bool {
        helps || !self.has_shortcuts
    }

    /// Records, after a quorum step, whether new entries are useful: to a waiting fetch, or to a flush that can advance the
    /// commit. Wakes the writer if it has work.
    pub(crate) fn stepped(
        &self,
        fetch_waits: bool,
        flush_helps: bool,
        has_queued: impl FnOnce() -> bool,
        has_unflushed: impl FnOnce() -> bool,
    ) {
        let flush_helps = self.is_flush_due(flush_helps);
        self.fetch_waits.store(fetch_waits && self.has_shortcuts, Ordering::Relaxed);
        let is_awaited = fetch_waits || flush_helps;
        let was_awaited = self.is_awaited.swap(is_awaited, Ordering::SeqCst);
        // A thread that queues something after this check sees the flag.
        let has_gathered = is_awaited && !was_awaited && has_queued();
        if has_gathered || flush_helps && has_unflushed() {
            self.write.notify_one();
        }
    }

    /// Wakes the writer unconditionally.
    pub(crate) fn write(&self) {
        self.write.notify_one();
    }

    /// Waits until there is something to write.
    pub(crate) async fn until_write(&self) {
        self.write.notified().await;
    }

    /// Publishes a new high watermark.
    pub(crate) fn committed(&self, offset: i64) {
        // The flag is read under the watermark's lock, which the thread that set the flag takes after clearing it.
        self.committed.send_if_modified(|committed| {
            *committed = offset;
            !self.has_inline_applier.load(Ordering::Relaxed)
        });
    }

    /// Runs work that may commit entries, without waking the applier. The caller applies them next, as determined by
    /// [`Wakeups::to_apply`].
    pub(crate) fn with_inline_apply<T>(&self, work: impl FnOnce() -> T) -> T {
        self.has_inline_applier.store(self.has_shortcuts, Ordering::Relaxed);
        let done = work();
        // From here on, advancing the watermark wakes the applier. The caller sees any earlier advance.
        self.has_inline_applier.store(false, Ordering::Relaxed);
        done
    }

    /// Returns the offset up to which the caller should apply inline, if the backlog is small and few requests are in flight.
    /// Otherwise wakes the applier.
    pub(crate) fn to_apply(&self, applied: i64, is_lightly_loaded: impl FnOnce() -> bool) -> Option<i64> {
        let target = *self.committed.borrow();
        // With other voters a flush alone commits nothing.
        if applied >= target || !self.has_shortcuts {
            return None;
        }
        if target - applied <= APPLIED_INLINE_MAX && is_lightly_loaded() {
            return Some(target);
        }
        self.committed.send_modify(|_| {});
        None
    }

    /// Whether something is committed and not applied.
    pub(crate) fn is_behind(&self, applied: i64) -> bool {
        applied < *self.committed.borrow()
    }

    /// The high watermark, for the applier to follow.
    pub(crate) fn subscribe(&self) -> watch::Receiver<i64> {
        self.committed.subscribe()
    }

    /// Signals that applying may continue, although the watermark has not moved.
    pub(crate) fn decided(&self) {
        self.decided.notify_one();
    }

    /// Waits for [`Wakeups::decided`].
    pub(crate) async fn until_decided(&self) {
        self.decided.notified().await;
    }

    /// There is something to forward.
    pub(crate) fn forward(&self) {
        self.forward.notify_one();
    }

    /// Waits until there is something to forward.
    pub(crate) async fn until_forward(&self) {
        self.forward.notified().await;
    }

    /// Wakes the writer and the applier because the node is stopping.
    pub(crate) fn wake_all(&self) {
        self.write.notify_one();
        self.committed.send_modify(|_| {});
    }
}
