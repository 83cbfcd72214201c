//! Concurrent appends to partitions that fsync (`flush.messages`), so that the disk can combine the fsyncs of one request.
//!
//! Each append still runs as a whole, with its fsync under the partition's role lock.
//! Invariants: a process uses a bounded number of blocking threads for this, and never waits for one to become free; a
//! single-threaded runtime uses none.
use base::Mutex;
use std::sync::{Arc, mpsc};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;

/// The additional threads of one call.
const THREADS_PER_CALL: usize = 15;
/// The additional threads of all calls.
static THREADS: Semaphore = Semaphore::const_new(64);

/// Calls `work` for every item and returns the results, in any order. The caller's thread does what no other thread takes.
pub(crate) fn map<T: Send + 'static, R: Send + 'static>(items: Vec<T>, work: fn(T) -> R) -> Vec<R> {
    let runtime = Handle::try_current().ok().filter(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread);
    let Some(runtime) = runtime.filter(|_| items.len() > 1) else {
        return items.into_iter().map(work).collect();
    };
    let (count, (sender, results)) = (items.len(), mpsc::channel());
    // The channel closes with the last item, even if a thread has not started by then.
    let queue = Arc::new(Mutex::new(items.into_iter().zip(std::iter::repeat_n(sender, count))));
    let drain = move || {
        for (item, sender) in std::iter::from_fn(|| queue.lock().next()) {
            let _received = sender.send(work(item));
        }
    };
    tokio::task::block_in_place(|| {
        for permit in (0..THREADS_PER_CALL.min(count - 1)).map_while(|_| THREADS.try_acquire().ok()) {
            let drain = drain.clone();
            runtime.spawn_blocking(move || {
                let _permit = permit;
                drain();
            });
        }
        drain();
        results.iter().collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn an_item_that_blocks_does_not_delay_the_next() {
        let (sender, receiver) = std::sync::mpsc::channel();
        map(vec![Ok(receiver), Err(sender)], |item| match item {
            Ok(receiver) => receiver.recv_timeout(std::time::Duration::from_secs(30)).unwrap(),
            Err(sender) => sender.send(()).unwrap(),
        });
    }

    #[tokio::test]
    async fn a_single_threaded_runtime_works_in_order_on_its_own_thread() {
        let on_thread = |item| (item, std::thread::current().id());
        assert_eq!(map(vec![1, 2, 3], on_thread), [1, 2, 3].map(on_thread));
    }

    #[test]
    fn the_caller_does_everything_if_no_blocking_thread_is_free() {
        let runtime = tokio::runtime::Builder::new_multi_thread().max_blocking_threads(1).build().unwrap();
        let (_release, held) = mpsc::channel::<()>();
        runtime.spawn_blocking(move || held.recv());
        assert_eq!(runtime.block_on(async { map(vec![1, 2, 3], |item| 2 * item) }), [2, 4, 6]);
    }
}
