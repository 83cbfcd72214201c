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

/// How many offsets at most are applied by whoever learnt that they are committed.
const APPLIED_HERE_MAX: i64 = 256;

/// The signals between the threads and tasks of a node.
pub(crate) struct Wakeups {
    has_shortcuts: bool,
    /// Whether anybody can do something with new entries before the next fetch of another node.
    is_awaited: AtomicBool,
    /// Whether a fetch of another node waits for new entries.
    fetch_waits: AtomicBool,
    /// Whether somebody is about to see to what is committed, so that the applier needn't be woken for it.
    is_seen_to: AtomicBool,
    /// The high watermark.
    committed: watch::Sender<i64>,
    /// There is something to write.
    write: Notify,
    /// The leader decided on something that the tree waits for, or there is another leader.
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
            is_seen_to: AtomicBool::new(false),
            committed: watch::Sender::new(committed),
            write: Notify::new(),
            decided: Notify::new(),
            forward: Notify::new(),
        }
    }

    /// A transaction was queued, and nobody holds a lock for it any more. True if the caller is to append it to the log, because a fetch waits.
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

    /// Whether the writer should flush what is appended, if a flush `helps` to commit something.
    pub(crate) fn is_flush_due(&self, helps: bool) -> bool {
        helps || !self.has_shortcuts
    }

    /// Notes after a step of the quorum who can do something with new entries: a fetch that waits, or a flush, because it helps to commit
    /// something. Wakes the writer for what there is to do.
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
        // Whoever queues something after this look sees the flag.
        let has_gathered = is_awaited && !was_awaited && has_queued();
        if has_gathered || flush_helps && has_unflushed() {
            self.write.notify_one();
        }
    }

    /// The writer has something to do in any case.
    pub(crate) fn write(&self) {
        self.write.notify_one();
    }

    /// Waits until there is something to write.
    pub(crate) async fn until_write(&self) {
        self.write.notified().await;
    }

    /// The high watermark has moved.
    pub(crate) fn committed(&self, offset: i64) {
        // The flag is read under the lock of the watermark, which whoever raised it takes after it has put the flag down.
        self.committed.send_if_modified(|committed| {
            *committed = offset;
            !self.is_seen_to.load(Ordering::Relaxed)
        });
    }

    /// Does something that may commit entries, without waking the applier for them: the caller applies them next, as
    /// [`Wakeups::to_apply`] says.
    pub(crate) fn seeing_to<T>(&self, work: impl FnOnce() -> T) -> T {
        self.is_seen_to.store(self.has_shortcuts, Ordering::Relaxed);
        let done = work();
        // Whoever moves the watermark from here on wakes the applier; what was moved before is seen by the caller.
        self.is_seen_to.store(false, Ordering::Relaxed);
        done
    }

    /// Up to where the caller is to apply what is committed: if that is little and few requests are on their way. Wakes the applier otherwise.
    pub(crate) fn to_apply(&self, applied: i64, is_calm: impl FnOnce() -> bool) -> Option<i64> {
        let target = *self.committed.borrow();
        // With other voters a flush alone commits nothing.
        if applied >= target || !self.has_shortcuts {
            return None;
        }
        if target - applied <= APPLIED_HERE_MAX && is_calm() {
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

    /// The tree may go on, although the watermark stands still.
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

    /// The node stops: the writer and the applier look up.
    pub(crate) fn stir(&self) {
        self.write.notify_one();
        self.committed.send_modify(|_| {});
    }
}
