//! What a node has learned about its link to the bucket: how many parts it can send at a time, and how long the last
//! bytes of an upload take to arrive.
//!
//! The client sees an upload's progress only until the socket has accepted its last byte. The buffers of the kernel and
//! of proxies can then hold megabytes, which a slow link takes minutes to send. So the timeout of an upload includes an
//! allowance for them, which grows after each timeout and follows the measured rate after each success.
use super::errors::is_transient;
use crate::progress::Progress;
use crate::store::PART_BYTES;
use object_store::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::Instant;

/// The highest and the first number of concurrent parts. Both are powers of two.
const CONCURRENCY_MAX: u32 = 16;
const CONCURRENCY_FIRST: u32 = 4;
/// Smaller uploads, such as indexes and most backups, neither wait for parts nor measure the link.
const LARGE_BYTES: usize = 1 << 20;
/// The largest allowance for a whole part, in timeouts: 16 minutes or 9 KB/s by default.
const ALLOWANCE_TIMEOUTS_MAX: u32 = 32;
/// The allowance is this multiple of the last measured duration, or of the allowance that was too short.
const ALLOWANCE_FACTOR: u32 = 4;

#[derive(Debug)]
pub(super) struct Bandwidth {
    /// `remote.log.storage.idle.timeout.ms`
    pub(super) timeout: Duration,
    pub(super) progress: Arc<Progress>,
    pub(super) has_responded: AtomicBool,
    /// A part takes `CONCURRENCY_MAX / concurrency` permits.
    permits: Semaphore,
    concurrency: AtomicU32,
    /// Held by the first waiting part, so that the others read the concurrency only when it is their turn.
    first_in_line: Mutex<()>,
    part_allowance_ms: AtomicU64,
}

impl Bandwidth {
    pub(super) fn new(timeout: Duration, progress: Arc<Progress>) -> Bandwidth {
        Bandwidth {
            timeout,
            progress,
            has_responded: AtomicBool::new(false),
            permits: Semaphore::new(CONCURRENCY_MAX as usize),
            concurrency: AtomicU32::new(CONCURRENCY_FIRST),
            first_in_line: Mutex::new(()),
            part_allowance_ms: AtomicU64::new(timeout.as_millis() as u64),
        }
    }

    /// Runs an upload when the link has capacity for it. The request must not be signed before it is polled.
    pub(super) async fn upload<T>(
        &self,
        bytes: usize,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        if bytes < LARGE_BYTES {
            return request.await;
        }
        let turn = self.first_in_line.lock().await;
        let concurrency = self.concurrency.load(Relaxed);
        let _permits = self.permits.acquire_many(CONCURRENCY_MAX / concurrency).await;
        drop(turn);
        let started = Instant::now();
        let result = request.await;
        let per_part = started.elapsed().mul_f64(PART_BYTES as f64 / bytes as f64);
        if result.is_ok() {
            self.set_part_allowance(per_part * ALLOWANCE_FACTOR);
        }
        // Relative to the concurrency at the start, so that parts that end together count as one measurement.
        match &result {
            Ok(_) if per_part < self.timeout => {
                self.concurrency.store((concurrency * 2).min(CONCURRENCY_MAX), Relaxed)
            }
            Ok(_) if per_part < self.timeout * 2 => {}
            Err(error) if !is_transient(error, true) => {}
            _ => drop(self.concurrency.fetch_min((concurrency / 2).max(1), Relaxed)),
        }
        result
    }

    /// How long a buffered part may take to arrive.
    pub(super) fn part_allowance(&self) -> Duration {
        Duration::from_millis(self.part_allowance_ms.load(Relaxed))
    }

    /// Records that an upload timed out with this allowance.
    pub(super) fn extend_part_allowance(&self, used: Duration) {
        self.set_part_allowance(self.part_allowance().max(used * ALLOWANCE_FACTOR));
    }

    fn set_part_allowance(&self, allowance: Duration) {
        let allowance = allowance.clamp(self.timeout, self.timeout * ALLOWANCE_TIMEOUTS_MAX);
        self.part_allowance_ms.store(allowance.as_millis() as u64, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::future::join_all;
    use object_store::client::{HttpError, HttpErrorKind};

    /// Sends 60 parts over a shared link. Returns the number of concurrent parts when the last one starts.
    async fn send_parts(bandwidth: &Bandwidth, bytes_per_second: u64) -> u32 {
        let (active, last) = (AtomicU32::new(0), AtomicU32::new(0));
        let part = || async {
            last.store(active.fetch_add(1, Relaxed) + 1, Relaxed);
            let mut left = PART_BYTES as u64;
            while left > 0 {
                tokio::time::sleep(Duration::from_secs(1)).await;
                left = left.saturating_sub(bytes_per_second / u64::from(active.load(Relaxed)));
            }
            active.fetch_sub(1, Relaxed);
            Ok(())
        };
        join_all((0..60).map(|_| bandwidth.upload(PART_BYTES, part()))).await;
        last.into_inner()
    }

    #[tokio::test(start_paused = true)]
    async fn the_concurrency_follows_the_bandwidth() {
        let bandwidth = Bandwidth::new(Duration::from_secs(30), Arc::default());
        assert_eq!(send_parts(&bandwidth, 50_000).await, 1);
        assert!(bandwidth.part_allowance() > Duration::from_secs(600));
        assert!((4..=8).contains(&send_parts(&bandwidth, 2_000_000).await));
        send_parts(&bandwidth, 1_000_000_000).await;
        assert_eq!(
            (bandwidth.concurrency.load(Relaxed), bandwidth.part_allowance()),
            (CONCURRENCY_MAX, bandwidth.timeout)
        );
    }

    #[tokio::test(start_paused = true)]
    async fn parts_that_time_out_together_halve_the_concurrency_once() {
        let bandwidth = Bandwidth::new(Duration::from_secs(30), Arc::default());
        let part = || async {
            tokio::time::sleep(bandwidth.timeout).await;
            let source =
                HttpError::new(HttpErrorKind::Timeout, crate::progress::Stalled(bandwidth.timeout)).into();
            Err::<(), _>(Error::Generic { store: "test", source })
        };
        join_all((0..CONCURRENCY_FIRST).map(|_| bandwidth.upload(PART_BYTES, part()))).await;
        assert_eq!(bandwidth.concurrency.load(Relaxed), CONCURRENCY_FIRST / 2);
    }
}
