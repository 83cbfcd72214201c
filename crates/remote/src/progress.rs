//! Timeouts that measure the time without progress instead of the duration of a request.
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The longest time between two checks of the counter.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// The bytes that a request, or all requests of a node, have transferred.
#[derive(Debug, Default)]
pub(crate) struct Progress(AtomicU64);

impl Progress {
    /// A step without data counts as one byte.
    pub(crate) fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes.max(1) as u64, Ordering::SeqCst);
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }

    /// Awaits `future` until the counter has not changed for `limit()`. While that is none, no time is counted.
    pub(crate) async fn watch<T>(
        &self,
        limit: impl Fn() -> Option<Duration>,
        future: impl Future<Output = T>,
    ) -> Result<T, Stalled> {
        let (mut future, mut seen, mut idle) = (std::pin::pin!(future), self.bytes(), Duration::ZERO);
        loop {
            let interval = limit().map_or(CHECK_INTERVAL_MAX, |limit| CHECK_INTERVAL_MAX.min(limit / 4));
            if let Ok(value) = tokio::time::timeout(interval, &mut future).await {
                return Ok(value);
            }
            // In this order, so that a request that has just resumed is seen with its progress.
            let (limit, bytes) = (limit(), self.bytes());
            idle = if limit.is_some() && bytes == seen { idle + interval } else { Duration::ZERO };
            seen = bytes;
            if limit.is_some_and(|limit| idle >= limit) {
                return Err(Stalled(idle));
            }
        }
    }
}

/// A request made no progress for this long.
#[derive(Debug, thiserror::Error)]
#[error("no progress for {:.0?}", .0)]
pub(crate) struct Stalled(pub(crate) Duration);

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::sleep;

    const LIMIT: Duration = Duration::from_secs(30);

    #[tokio::test(start_paused = true)]
    async fn only_time_without_progress_counts() {
        let progress = Progress::default();
        let slow = async {
            for _ in 0..100 {
                sleep(LIMIT - Duration::from_secs(2)).await;
                progress.add(1);
            }
        };
        assert!(progress.watch(|| Some(LIMIT), slow).await.is_ok());
        assert!(progress.watch(|| None, sleep(LIMIT * 10)).await.is_ok());
        let stalled = progress.watch(|| Some(LIMIT), sleep(LIMIT * 2)).await;
        assert_eq!(stalled.unwrap_err().to_string(), "no progress for 30s");
    }
}
