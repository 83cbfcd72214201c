//! Runs jobs in parallel, with limited concurrency.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

/// Runs `work` for every job, starting them in order, and returns the results in that order.
pub(crate) fn map<J: Sync, R: Send>(jobs: &[J], at_a_time: usize, work: impl Fn(&J) -> R + Sync) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let take = || {
        let at = next.fetch_add(1, Ordering::Relaxed);
        jobs.get(at).map(|job| (at, work(job)))
    };
    let mut done: Vec<(usize, R)> = thread::scope(|scope| {
        let workers: Vec<_> =
            (0..at_a_time).map(|_| scope.spawn(|| std::iter::from_fn(take).collect::<Vec<_>>())).collect();
        let ended = workers.into_iter().map(|worker| worker.join());
        ended.flat_map(|done| done.unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
    });
    done.sort_by_key(|(at, _)| *at);
    done.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn jobs_run_in_parallel_and_their_results_keep_the_order() {
        let three = Barrier::new(3);
        let doubled = map(&[1, 2, 3, 4, 5, 6], 3, |job| {
            three.wait();
            job * 2
        });
        assert_eq!(doubled, [2, 4, 6, 8, 10, 12]);
    }
}
