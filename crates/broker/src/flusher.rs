//! Group commit for the partitions of one log directory.
//!
//! An append only queues its partition. The next group is whatever was appended during the previous fsync, so there is no timer. Small
//! appends share one fsync of the directory's journal. The others are fsynced in their segments, concurrently and on other threads, so
//! that they do not delay the small ones.
//!
//! Invariants: no lock of a partition's role or of its appends is held during an fsync. A partition is queued at most once, and a
//! directory uses a bounded number of threads. Tested in `crates/broker/src/tests/durability.rs`.
use crate::partition::Partition;
use crate::partitions::run_in_parallel;
use base::{Mutex, Workers};
use log::{Journal, Log, LogError};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use tokio::runtime::Handle;

/// The concurrent fsyncs of segments. The disk combines their cache flushes.
const SEGMENT_THREADS: usize = 32;
/// The concurrent fsyncs of a checkpoint, for which no client waits.
const CHECKPOINT_THREADS: usize = 4;
/// The maximum number of partitions in one write to the journal.
const GROUP_MAX: usize = 512;

/// Makes the appends to the partitions of one log directory durable.
pub(crate) struct Flusher {
    pub(crate) journal: Arc<Journal>,
    workers: Workers,
    runtime: Handle,
    journal_queue: Mutex<Queue>,
    segment_queue: Mutex<Queue>,
}

/// The file whose fsync makes an append durable.
#[derive(Clone, Copy)]
enum Target {
    Journal,
    Segment,
}

#[derive(Default)]
struct Queue {
    partitions: VecDeque<Weak<Partition>>,
    /// The threads that serve the queue, and those of them that are flushing.
    threads: usize,
    busy: usize,
}

impl Flusher {
    /// Flushes on the current runtime's blocking threads.
    pub(crate) fn new(journal: Journal, workers: Workers) -> Arc<Flusher> {
        Arc::new(Flusher {
            journal: Arc::new(journal),
            workers,
            runtime: Handle::current(),
            journal_queue: Mutex::default(),
            segment_queue: Mutex::default(),
        })
    }

    /// Flushes a partition's log soon, and then calls [`Partition::finish_flush`].
    pub(crate) fn enqueue(self: &Arc<Self>, partition: Weak<Partition>, log: &Log) {
        let (target, threads_max) =
            if log.fits_journal() { (Target::Journal, 1) } else { (Target::Segment, SEGMENT_THREADS) };
        let mut queue = self.queue(target).lock();
        queue.partitions.push_back(partition);
        if queue.threads < threads_max && queue.partitions.len() > queue.threads - queue.busy {
            queue.threads += 1;
            drop(queue);
            self.in_background(move |flusher| flusher.drain(target));
        }
    }

    fn queue(&self, target: Target) -> &Mutex<Queue> {
        match target {
            Target::Journal => &self.journal_queue,
            Target::Segment => &self.segment_queue,
        }
    }

    /// The work starts from a task, which usually runs after the current one. All partitions of a request thus join one group.
    fn in_background(self: &Arc<Self>, work: impl FnOnce(&Arc<Flusher>) + Send + 'static) {
        let flusher = self.clone();
        self.runtime
            .spawn(base::boxed(async move { drop(flusher.workers.blocking(move || work(&flusher))) }));
    }

    fn drain(self: &Arc<Self>, target: Target) {
        while let Some(group) = self.next_group(target) {
            match target {
                Target::Journal => {
                    if self.journal.commit(group.iter().map(|partition| partition.log())) {
                        self.in_background(|flusher| _ = flusher.checkpoint());
                    }
                }
                Target::Segment => group.iter().for_each(|partition| partition.sync_segments()),
            }
            self.queue(target).lock().busy -= 1;
            group.iter().for_each(|partition| partition.finish_flush());
        }
    }

    /// Takes the partitions for one fsync. `None` ends the thread.
    fn next_group(&self, target: Target) -> Option<Vec<Arc<Partition>>> {
        let mut queue = self.queue(target).lock();
        let count = queue.partitions.len().min(if matches!(target, Target::Journal) { GROUP_MAX } else { 1 });
        if count == 0 {
            queue.threads -= 1;
            return None;
        }
        queue.busy += 1;
        Some(queue.partitions.drain(..count).filter_map(|partition| partition.upgrade()).collect())
    }

    /// Fsyncs the segments of all entries in the journal, and removes its files. Returns whether that has succeeded.
    pub(crate) fn empty_journal(&self) -> bool {
        self.journal.close_file();
        self.checkpoint()
    }

    fn checkpoint(&self) -> bool {
        let is_synced = AtomicBool::new(true);
        let sync = |log: Arc<Log>| match log.sync_records() {
            Ok(()) | Err(LogError::Closed { .. }) => {}
            Err(error) => {
                tracing::warn!(partition = %log.partition(), %error, "keeping the journal until the next start");
                is_synced.store(false, Ordering::Relaxed);
            }
        };
        let removed = self.journal.checkpoint(|logs| {
            run_in_parallel(if self.workers == Workers::Tasks { 1 } else { CHECKPOINT_THREADS }, logs, sync);
            is_synced.load(Ordering::Relaxed)
        });
        removed.inspect_err(|error| tracing::warn!(%error, "cannot remove a journal file")).is_ok()
            && is_synced.into_inner()
    }
}
