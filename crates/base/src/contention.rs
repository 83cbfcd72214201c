//! Keeps a runtime's worker threads available while a lock is held by a disk call that does not return.
//!
//! The standard locks have no timeout, so a worker that sleeps on such a lock is lost until the call returns. On threads that are
//! [enrolled](Sleepers::enroll), fewer than half of the workers may therefore sleep on locks. Any other worker retries for a moment, and
//! then passes its tasks to a new thread before it sleeps.
//!
//! Invariant: an uncontended lock never gets here, and threads that are not enrolled sleep at once.
use std::cell::OnceCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};

/// The attempts before the first pause. Most locks are held for less time than these take.
const SPINS: usize = 100;
/// The pauses between further attempts. Together they outlast an ordinary write, which is not worth a new thread.
const PAUSE: Duration = Duration::from_micros(20);
const PAUSES: usize = 25;

thread_local! {
    static SLEEPERS: OnceCell<BlockingBudget> = const { OnceCell::new() };
}

/// How many more threads of one runtime may sleep on a lock. Clones share the count.
#[derive(Clone, Debug)]
pub struct BlockingBudget(Arc<AtomicUsize>);

impl BlockingBudget {
    /// The allowance of a runtime with this many workers. One more worker may be in the disk call itself.
    pub fn among(workers: usize) -> BlockingBudget {
        BlockingBudget(Arc::new(AtomicUsize::new(workers.saturating_sub(1) / 2)))
    }

    /// Makes the calling thread count against the allowance.
    pub fn enroll(&self) {
        SLEEPERS.with(|sleepers| drop(sleepers.set(self.clone())));
    }
}

/// Waits for a contended lock. `acquire(may_sleep)` returns whether it has the lock, which it must if it may sleep.
#[cold]
pub(crate) fn wait(acquire: &mut dyn FnMut(bool) -> bool) {
    let Ok(Some(BlockingBudget(left))) = SLEEPERS.try_with(|sleepers| sleepers.get().cloned()) else {
        acquire(true);
        return;
    };
    let count = left.load(Relaxed);
    if count > 0 && left.compare_exchange(count, count - 1, Relaxed, Relaxed).is_ok() {
        acquire(true);
        left.fetch_add(1, Relaxed);
        return;
    }
    for attempt in 0..SPINS + PAUSES {
        if attempt < SPINS {
            std::hint::spin_loop();
        } else {
            std::thread::sleep(PAUSE);
        }
        if acquire(false) {
            return;
        }
    }
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(|| acquire(true)),
        _ => acquire(true),
    };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Mutex, RwLock};
    use std::sync::mpsc::channel;

    #[test]
    fn tasks_that_wait_for_held_locks_leave_a_worker_for_other_tasks() {
        for workers in [2, 5] {
            let sleepers = BlockingBudget::among(workers);
            let mut builder = tokio::runtime::Builder::new_multi_thread();
            let runtime =
                builder.worker_threads(workers).on_thread_start(move || sleepers.enroll()).build().unwrap();
            let locks = Arc::new((Mutex::new(0), RwLock::new(0)));
            let held = (locks.0.lock(), locks.1.write());
            let (started, starts) = channel();
            let start = |number: usize| {
                let (locks, started) = (locks.clone(), started.clone());
                let task = runtime.spawn(async move {
                    started.send(()).unwrap();
                    match number % 3 {
                        0 => *locks.0.lock() += 1,
                        1 => *locks.1.write() += 1,
                        _ => drop(locks.1.read()),
                    }
                });
                starts.recv_timeout(Duration::from_secs(60)).expect("a worker is left");
                task
            };
            let tasks: Vec<_> = (0..18).map(start).collect();
            drop(held);
            for task in tasks {
                runtime.block_on(task).unwrap();
            }
            assert_eq!((*locks.0.lock(), *locks.1.read()), (6, 6));
        }
    }
}
