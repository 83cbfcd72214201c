//! The purgatory for delayed operations: long polls, and produce requests that wait for their replicas.
//!
//! One [`Waiter`] registers with any number of sources. A change to a source deregisters its waiters and passes each the source's
//! index and the number of new bytes. So a waiter rechecks only the sources that changed, and registers with them again before it
//! does. Nothing polls.
//!
//! Invariant: a change after a [`Mark`] was taken is never missed, because registering with an old mark wakes the waiter
//! immediately.
use base::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Notify;

/// A source's change counters at one point in time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    version: u64,
    bytes: u64,
}

/// The waiters of one source.
#[derive(Debug, Default)]
pub struct Waiters {
    inner: Mutex<Inner>,
    /// Notified when the first waiter registers.
    arrival: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    /// Counts the changes.
    version: u64,
    /// Counts the bytes that have become visible.
    bytes: u64,
    /// Keyed by waiter ID, so that older waiters are woken first.
    waiting: BTreeMap<u64, Waiting>,
}

#[derive(Debug)]
struct Waiting {
    waiter: Arc<Waiter>,
    index: usize,
    bytes: u64,
    /// Whether it has already received a hint.
    hinted: bool,
}

/// What woke a waiter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Woken {
    /// Which of the waiter's sources.
    pub index: usize,
    /// How many bytes became visible since the mark.
    pub(crate) bytes: u64,
    /// Whether it must be rechecked regardless of the bytes: after an error, a deletion, or a new start offset.
    pub(crate) urgent: bool,
    /// The source's mark at that time, for the next registration.
    pub(crate) mark: Mark,
}

/// A delayed operation.
#[derive(Debug)]
pub struct Waiter {
    id: u64,
    notify: Notify,
    woken: Mutex<Vec<Woken>>,
}

impl Waiter {
    /// A waiter without registrations.
    pub fn new() -> Arc<Waiter> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        Arc::new(Waiter { id, notify: Notify::new(), woken: Mutex::new(Vec::new()) })
    }

    /// Waits until a source changes. Each source is reported once per registration.
    pub async fn woken(&self) -> Vec<Woken> {
        loop {
            let woken = std::mem::take(&mut *self.woken.lock());
            if !woken.is_empty() {
                return woken;
            }
            self.notify.notified().await;
        }
    }

    /// The sources that changed or left a hint since the last call, without waiting.
    pub(crate) fn take_woken(&self) -> Vec<Woken> {
        std::mem::take(&mut *self.woken.lock())
    }

    /// Makes the waiter read a source again whose news it has seen up to `mark`.
    pub(crate) fn retry(&self, index: usize, mark: Mark) {
        self.wake(Woken { index, bytes: 0, urgent: true, mark });
    }

    fn wake(&self, woken: Woken) {
        self.woken.lock().push(woken);
        self.notify.notify_one();
    }
}

impl Waiters {
    /// The current mark. Take it before reading the source.
    pub fn mark(&self) -> Mark {
        let inner = self.inner.lock();
        Mark { version: inner.version, bytes: inner.bytes }
    }

    /// Registers a waiter for the next change after `since`. If one has already happened, the waiter is woken immediately.
    pub fn register(&self, waiter: &Arc<Waiter>, index: usize, since: Mark) {
        let mut inner = self.inner.lock();
        if inner.version != since.version {
            let bytes = inner.bytes - since.bytes;
            let mark = Mark { version: inner.version, bytes: inner.bytes };
            drop(inner);
            // It is unknown whether that change was urgent, so treat it as urgent if it added no bytes.
            waiter.wake(Woken { index, bytes, urgent: bytes == 0, mark });
            return;
        }
        let is_first = inner.waiting.is_empty();
        inner
            .waiting
            .insert(waiter.id, Waiting { waiter: waiter.clone(), index, bytes: since.bytes, hinted: false });
        drop(inner);
        if is_first {
            self.arrival.notify_one();
        }
    }

    /// Returns once there is a waiter.
    pub(crate) async fn awaited(&self) {
        while self.inner.lock().waiting.is_empty() {
            self.arrival.notified().await;
        }
    }

    /// Removes a waiter.
    pub fn deregister(&self, waiter: &Waiter) {
        self.inner.lock().waiting.remove(&waiter.id);
    }

    /// The number of waiters.
    #[cfg(test)]
    pub(crate) fn count(&self) -> usize {
        self.inner.lock().waiting.len()
    }

    /// Notifies all waiters that `bytes` more can be read.
    pub(crate) fn grown(&self, bytes: u64) {
        self.notify_data(bytes, false);
    }

    /// Makes all waiters recheck immediately.
    pub fn changed(&self) {
        self.notify_data(0, true);
    }

    /// Leaves a hint without waking the waiters. They recheck this source when they next wake or register.
    pub(crate) fn hinted(&self) {
        let mut inner = self.inner.lock();
        inner.version += 1;
        let mark = Mark { version: inner.version, bytes: inner.bytes };
        for Waiting { waiter, index, bytes, hinted } in inner.waiting.values_mut() {
            if !std::mem::replace(hinted, true) {
                let woken = Woken { index: *index, bytes: mark.bytes - *bytes, urgent: false, mark };
                waiter.woken.lock().push(woken);
            }
        }
    }

    fn notify_data(&self, bytes: u64, urgent: bool) {
        let mut inner = self.inner.lock();
        inner.version += 1;
        inner.bytes += bytes;
        let mark = Mark { version: inner.version, bytes: inner.bytes };
        if inner.waiting.is_empty() {
            return;
        }
        let waiting = std::mem::take(&mut inner.waiting);
        drop(inner);
        for (_, Waiting { waiter, index, bytes, .. }) in waiting {
            waiter.wake(Woken { index, bytes: mark.bytes - bytes, urgent, mark });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_changed_sources_are_reported() {
        let sources: Vec<Waiters> = (0..2_000).map(|_| Waiters::default()).collect();
        let waiter = Waiter::new();
        for (index, source) in sources.iter().enumerate() {
            source.register(&waiter, index, source.mark());
        }
        sources[7].grown(10);
        sources[1_999].changed();
        let woken = waiter.woken().await;
        assert_eq!(woken.len(), 2);
        assert_eq!((woken[0].index, woken[0].bytes, woken[0].urgent), (7, 10, false));
        assert_eq!((woken[1].index, woken[1].bytes, woken[1].urgent), (1_999, 0, true));
    }

    #[tokio::test]
    async fn a_change_between_the_read_and_the_registration_is_not_lost() {
        let source = Waiters::default();
        let mark = source.mark();
        source.grown(5);
        source.grown(6);
        let waiter = Waiter::new();
        source.register(&waiter, 3, mark);
        let woken = waiter.woken().await;
        assert_eq!(woken, [Woken { index: 3, bytes: 11, urgent: false, mark: source.mark() }]);
    }

    #[tokio::test]
    async fn a_hint_wakes_no_waiter_and_is_found_later() {
        let source = Waiters::default();
        let waiter = Waiter::new();
        source.register(&waiter, 4, source.mark());
        let waiting = tokio::time::timeout(std::time::Duration::from_millis(1), waiter.woken());
        let hint = async {
            source.hinted();
            source.hinted();
        };
        let (waited, ()) = tokio::join!(waiting, hint);
        assert!(waited.is_err(), "no waiter is woken");
        assert_eq!(waiter.take_woken().len(), 1, "hints don't pile up");
        source.grown(3);
        let woken = waiter.woken().await;
        assert_eq!((woken.len(), woken[0].bytes), (1, 3), "the registration still holds");
    }

    #[tokio::test]
    async fn a_source_is_notified_of_its_first_waiter() {
        let source = Waiters::default();
        let waiter = Waiter::new();
        let waits = async || {
            tokio::time::timeout(std::time::Duration::from_millis(1), source.awaited()).await.is_ok()
        };
        assert!(!waits().await);
        let ((), ()) = tokio::join!(source.awaited(), async {
            tokio::task::yield_now().await;
            source.register(&waiter, 0, source.mark());
        });
        assert!(waits().await, "as long as there is a waiter");
        source.grown(1);
        assert!(!waits().await, "a notified waiter is deregistered");
    }

    #[tokio::test]
    async fn a_registration_covers_one_change_and_can_be_cancelled() {
        let source = Waiters::default();
        let waiter = Waiter::new();
        source.register(&waiter, 0, source.mark());
        source.grown(1);
        source.grown(1);
        assert_eq!(waiter.woken().await.len(), 1);
        source.register(&waiter, 0, source.mark());
        source.deregister(&waiter);
        source.grown(1);
        assert!(source.inner.lock().waiting.is_empty());
        assert!(waiter.woken.lock().is_empty());
    }
}
