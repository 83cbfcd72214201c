//! Continuous queries that the cluster runs: each is a znode, and writes a topic exactly once.
//!
//! [`job`] is the znode, and [`resources`] its topics and its group. A [`worker`] starts a [`runner`] process for each job. The
//! runner gets its partitions through [`membership`] in the group, and does the [`work`], in rounds that are [`transaction`]s. It
//! reports its [`status`] and its [`lag`], which [`overview`] summarizes for SHOW JOBS.
//!
//! Invariant: output, state and input offsets are committed atomically. After any uncertain outcome, a runner discards its
//! in-memory state and resumes from the last commit.
pub(crate) mod job;
mod lag;
mod membership;
mod options;
pub(crate) mod overview;
pub(crate) mod resources;
pub(crate) mod runner;
mod status;
mod transaction;
mod work;
pub(crate) mod worker;

use base::Backoff;
use std::time::Duration;
use tokio::time::Instant;

/// The initial and maximum backoff before a retry.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// A backoff that resets after a period without failures.
struct RestartBackoff {
    backoff: Backoff,
    failed_at: Instant,
}

impl Default for RestartBackoff {
    fn default() -> RestartBackoff {
        RestartBackoff { backoff: Backoff::new(PAUSE_MIN, PAUSE_MAX), failed_at: Instant::now() }
    }
}

impl RestartBackoff {
    fn next(&mut self) -> Duration {
        if self.backoff.last_pause().is_some_and(|pause| self.failed_at.elapsed() >= pause + PAUSE_MAX / 3) {
            self.backoff.reset();
        }
        self.failed_at = Instant::now();
        self.backoff.next_pause()
    }
}

/// Waits until standard input is closed, which happens when the parent process exits.
pub(crate) async fn end_of_input() {
    let (ended, end) = tokio::sync::oneshot::channel::<()>();
    std::thread::spawn(move || {
        let _whatever = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        drop(ended);
    });
    let _dropped = end.await;
}
