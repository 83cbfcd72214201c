//! Continuous queries that the cluster runs: each is a znode, and writes a topic exactly once.
//!
//! [`job`] is the znode, [`resources`] its topics and its group. A [`worker`] starts a [`runner`] process for each job. That gets its share
//! of the partitions by [`membership`] in the group, and does the [`work`], whose rounds are [`transaction`]s. [`status`] is what it says
//! meanwhile, and [`overview`] what SHOW JOBS makes of that.
//!
//! Invariant: output, state and input offsets are committed together or not at all. After any doubt a runner forgets what it has in
//! memory, and goes on from what is committed.
pub(crate) mod job;
mod membership;
mod options;
pub(crate) mod overview;
pub(crate) mod resources;
pub(crate) mod runner;
mod status;
mod transaction;
mod work;
pub(crate) mod worker;

use std::time::Duration;

/// The first and the longest pause before what has failed is tried again.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Pauses that double from failure to failure, and begin anew after a while without one.
#[derive(Default)]
struct Pauses(Option<(Duration, tokio::time::Instant)>);

impl Pauses {
    fn next(&mut self) -> Duration {
        let recent = self.0.filter(|(pause, since)| since.elapsed() < *pause + PAUSE_MAX / 3);
        let pause = recent.map_or(PAUSE_MIN, |(pause, _)| PAUSE_MAX.min(pause * 2));
        self.0 = Some((pause, tokio::time::Instant::now()));
        pause
    }
}

/// Waits until the standard input ends, which it does when the process that has started this one is gone.
async fn end_of_input() {
    let (ended, end) = tokio::sync::oneshot::channel::<()>();
    std::thread::spawn(move || {
        let _whatever = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        drop(ended);
    });
    let _dropped = end.await;
}
