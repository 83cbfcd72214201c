//! Concurrent appends to partitions that fsync (`flush.messages`), so that the disk can combine the fsyncs of one request.
//!
//! Each append still runs as a whole, with its fsync under the partition's role lock.
//! Invariants: the threads of a process are bounded and exist only during a call; a single-threaded runtime starts none.
use base::Mutex;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;

/// The additional threads of one call.
const THREADS_PER_CALL: usize = 15;
/// The additional threads of all calls.
static THREADS: Semaphore = Semaphore::const_new(64);

/// Calls `work` for every item, in any order, and returns when all are done. The caller's thread does what no other thread takes.
pub(crate) fn for_each<T: Send>(items: Vec<T>, work: impl Fn(T) + Sync) {
    let runtime = Handle::try_current().ok().filter(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread);
    let Some(runtime) = runtime.filter(|_| items.len() > 1) else { return items.into_iter().for_each(work) };
    let (threads, queue) = (THREADS_PER_CALL.min(items.len() - 1), Mutex::new(items.into_iter()));
    let drain = || std::iter::from_fn(|| queue.lock().next()).for_each(&work);
    tokio::task::block_in_place(|| {
        std::thread::scope(|scope| {
            for permit in (0..threads).map_while(|_| THREADS.try_acquire().ok()) {
                let thread = std::thread::Builder::new().name("fsync".to_owned()).spawn_scoped(scope, || {
                    let _held = (permit, runtime.enter());
                    drain();
                });
                if thread.is_err() || queue.lock().len() == 0 {
                    break;
                }
            }
            drain();
        });
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn an_item_that_blocks_does_not_delay_the_next() {
        let (sender, receiver) = std::sync::mpsc::channel();
        for_each(vec![Ok(receiver), Err(sender)], |item| match item {
            Ok(receiver) => receiver.recv_timeout(std::time::Duration::from_secs(30)).unwrap(),
            Err(sender) => sender.send(()).unwrap(),
        });
    }

    #[tokio::test]
    async fn a_single_threaded_runtime_works_in_order_on_its_own_thread() {
        let (seen, thread) = (Mutex::new(Vec::new()), || std::thread::current().id());
        for_each(vec![1, 2, 3], |item| seen.lock().push((item, thread())));
        assert_eq!(*seen.lock(), [1, 2, 3].map(|item| (item, thread())));
    }
}
