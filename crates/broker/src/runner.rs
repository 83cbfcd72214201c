//! Runs background work per partition, such as uploads and backups, with a concurrency limit and a shared throttle.
//!
//! A task works in steps. After a step that made progress it goes to the back of the queue, so that partitions alternate.
//! After any other step it backs off until the next interval. Invariant: a partition has at most one task at a time.
use crate::throttle::Throttle;
use base::{Clock, Mutex};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// How often a throttled task checks the limit, which can change.
const THROTTLE_PAUSE: Duration = Duration::from_millis(50);

/// The outcome of one step of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Some work was done, and there may be more.
    Progressed,
    /// Nothing more can be done now.
    Idle,
    /// The step failed, and the task has reported why.
    Failed,
}

/// The work that a partition has yet to do. The task's owner measures its size, and the runner records the outcomes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lag {
    pub(crate) segments: u64,
    pub(crate) bytes: u64,
    /// Since when work has waited without any progress.
    pub(crate) since_ms: Option<u64>,
    /// Whether the latest step failed.
    pub(crate) has_failed: bool,
}

/// The work for one partition.
pub trait PartitionTask: Send {
    /// Does a bounded part of the work.
    fn step(&mut self) -> BoxFuture<'_, Step>;

    /// The partition's lag metric, if it has its own.
    fn lag(&self) -> Option<&Mutex<Lag>> {
        None
    }
}

/// The limits that the tasks of one kind share.
pub struct TaskRunner {
    concurrency: usize,
    throttle: Throttle,
}

impl TaskRunner {
    /// At most `concurrency` steps run at a time.
    pub fn new(concurrency: usize) -> TaskRunner {
        TaskRunner { concurrency, throttle: Throttle::default() }
    }

    /// Runs each task until it is idle or fails. Returns the tasks in their order, and whether none has failed.
    pub async fn run_round<T: PartitionTask>(&self, tasks: Vec<T>) -> (Vec<T>, bool) {
        let mut queue = Queue::new(self.concurrency);
        queue.waiting.extend(tasks.into_iter().enumerate());
        let (mut ended, mut is_complete) = (Vec::new(), true);
        while let Some((index, task, step)) = queue.next_ended().await {
            is_complete &= step != Step::Failed;
            ended.push((index, task));
        }
        ended.sort_by_key(|(index, _)| *index);
        (ended.into_iter().map(|(_, task)| task).collect(), is_complete)
    }

    /// After each `interval`, starts those of the `due` tasks whose partition has none. Unlike in a round, a slow
    /// partition does not delay the others. Never returns.
    pub(crate) async fn run<K: Ord + Copy + Send, T: PartitionTask>(
        &self,
        interval: impl Fn() -> Duration,
        due: impl Fn() -> Vec<(K, T)>,
    ) {
        let (mut queue, mut busy) = (Queue::new(self.concurrency), BTreeSet::new());
        let mut timer = Box::pin(tokio::time::sleep(interval()));
        loop {
            tokio::select! {
                            biased;
                            () = &mut timer => {
                                timer.set(tokio::time::sleep(interval()));
                                queue.waiting.extend(due().into_iter().filter(|(key, _)| busy.insert(*key)));
                            }
                            Some((key, _, _)) = queue.next_ended() => {
                                let was_busy = busy.remove(&key);
            debug_assert!(was_busy, "a partition had two tasks");
                            }
                        }
        }
    }

    /// Waits while the tasks have transferred more than `bytes_per_second` allows.
    pub(crate) async fn throttle(&self, clock: &dyn Clock, bytes_per_second: impl Fn() -> i64) {
        while self.throttle.is_exhausted(bytes_per_second(), clock.monotonic_ms()) {
            tokio::time::sleep(THROTTLE_PAUSE).await;
        }
    }

    /// Counts transferred bytes against the throttle.
    pub(crate) fn record_transfer(&self, bytes: usize) {
        self.throttle.record(bytes);
    }
}

struct Queue<'a, K, T> {
    concurrency: usize,
    waiting: VecDeque<(K, T)>,
    running: FuturesUnordered<BoxFuture<'a, (K, T, Step)>>,
}

impl<'a, K: Send + 'a, T: PartitionTask + 'a> Queue<'a, K, T> {
    fn new(concurrency: usize) -> Self {
        Queue { concurrency, waiting: VecDeque::new(), running: FuturesUnordered::new() }
    }

    /// Runs steps until a task is idle or fails; none if there are no tasks. Cancelling this loses no task.
    async fn next_ended(&mut self) -> Option<(K, T, Step)> {
        loop {
            while self.running.len() < self.concurrency
                && let Some((key, mut task)) = self.waiting.pop_front()
            {
                self.running.push(Box::pin(async move {
                    let step = task.step().await;
                    (key, task, step)
                }));
            }
            let (key, task, step) = self.running.next().await?;
            if let Some(lag) = task.lag() {
                let mut lag = lag.lock();
                lag.has_failed = step == Step::Failed;
                lag.since_ms = lag.since_ms.filter(|_| step != Step::Progressed);
            }
            match step {
                Step::Progressed => self.waiting.push_back((key, task)),
                Step::Idle | Step::Failed => return Some((key, task, step)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::Instant;

    /// Records its name and the virtual time at the start of each step.
    struct Scripted<'a> {
        name: char,
        step_ms: u64,
        steps: VecDeque<Step>,
        starts: &'a Mutex<Vec<(char, u128)>>,
        origin: Instant,
        lag: Mutex<Lag>,
    }

    fn task<'a>(
        name: char,
        step_ms: u64,
        steps: &[Step],
        (starts, origin): (&'a Mutex<Vec<(char, u128)>>, Instant),
    ) -> Scripted<'a> {
        let lag = Mutex::new(Lag { since_ms: Some(1), ..Lag::default() });
        Scripted { name, step_ms, steps: steps.iter().copied().collect(), starts, origin, lag }
    }

    impl PartitionTask for Scripted<'_> {
        fn step(&mut self) -> BoxFuture<'_, Step> {
            Box::pin(async move {
                self.starts.lock().push((self.name, self.origin.elapsed().as_millis()));
                tokio::time::sleep(Duration::from_millis(self.step_ms)).await;
                self.steps.pop_front().unwrap_or(Step::Idle)
            })
        }

        fn lag(&self) -> Option<&Mutex<Lag>> {
            Some(&self.lag)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_round_limits_concurrency_alternates_and_records_the_lag() {
        let starts = Mutex::new(Vec::new());
        let record = (&starts, Instant::now());
        let tasks = vec![
            task('a', 100, &[], record),
            task('b', 10, &[Step::Progressed], record),
            task('c', 10, &[Step::Failed], record),
        ];
        let (tasks, is_complete) = TaskRunner::new(2).run_round(tasks).await;
        assert_eq!(*starts.lock(), [('a', 0), ('b', 0), ('c', 10), ('b', 20)]);
        let lags = tasks.iter().map(|it| (it.name, *it.lag.lock()));
        let lags: Vec<_> = lags.map(|(name, lag)| (name, lag.since_ms, lag.has_failed)).collect();
        assert_eq!(lags, [('a', Some(1), false), ('b', None, false), ('c', Some(1), true)]);
        assert!(!is_complete);
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_task_backs_off_and_a_slow_one_is_not_started_twice() {
        let (starts, runner) = (Mutex::new(Vec::new()), TaskRunner::new(4));
        let record = (&starts, Instant::now());
        let due = || vec![(0, task('s', 150, &[], record)), (1, task('f', 1, &[Step::Failed], record))];
        let run = runner.run(|| Duration::from_millis(100), due);
        tokio::time::timeout(Duration::from_millis(350), run).await.unwrap_err();
        assert_eq!(*starts.lock(), [('s', 100), ('f', 100), ('f', 200), ('s', 300), ('f', 300)]);
    }
}
