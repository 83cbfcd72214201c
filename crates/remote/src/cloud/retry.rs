//! Repeats requests that fail for a temporary reason, after the library's own immediate retries.
//!
//! Each attempt is signed again. A node mostly makes one attempt, because its callers retry and report each failure. A
//! restore would have to start again, so it retries for a long time.
use super::bandwidth::Bandwidth;
use super::errors::{describe, is_transient};
use crate::runner::Reporter;
use backon::{BackoffBuilder as _, ExponentialBuilder};
use object_store::Error;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// Jitter adds up to as much again, so that requests that were throttled together are not repeated together.
const BACKOFF_FIRST: Duration = Duration::from_millis(125);
const BACKOFF_MAX: Duration = Duration::from_millis(7_500);
/// For how long a restore repeats one request.
const RESTORE_RETRY_TIME: Duration = Duration::from_secs(15 * 60);

pub(super) struct Retry {
    pub(super) bandwidth: Arc<Bandwidth>,
    /// Removed from error messages.
    pub(super) secrets: Vec<String>,
    /// Set for a restore.
    pub(super) reporter: Option<Reporter>,
}

impl Retry {
    /// `attempts` is the limit on a node.
    pub(super) async fn run<T, F: Future<Output = Result<T, Error>>>(
        &self,
        mut attempts: u32,
        request: impl Fn() -> F,
    ) -> Result<T, Error> {
        let backoff = ExponentialBuilder::new().with_min_delay(BACKOFF_FIRST).with_max_delay(BACKOFF_MAX);
        let (mut pauses, mut first_failure) = (backoff.with_jitter().without_max_times().build(), None);
        loop {
            let error = match request().await {
                Err(error) if is_transient(&error, self.bandwidth.has_responded.load(Ordering::Relaxed)) => {
                    error
                }
                result => return result,
            };
            attempts = attempts.saturating_sub(1);
            let failing = first_failure.get_or_insert_with(Instant::now).elapsed();
            match (&self.reporter, RESTORE_RETRY_TIME.checked_sub(failing)) {
                (Some(reporter), Some(left)) => reporter(&format!(
                    "{}; retrying for another {} s",
                    describe(&error, &self.secrets),
                    left.as_secs()
                )),
                (None, _) if attempts > 0 => {}
                _ => return Err(error),
            }
            // Requests that wait for a permit wait as long as this one is retried.
            self.bandwidth.progress.add(0);
            tokio::time::sleep(pauses.next().unwrap_or(BACKOFF_MAX)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a request succeeds although the server responds with `status` for the first minutes.
    async fn survives(reporter: Option<Reporter>, status: u16, minutes: u64) -> bool {
        let bandwidth = Arc::new(Bandwidth::new(Duration::from_secs(30), Arc::default()));
        let end = Instant::now() + Duration::from_secs(minutes * 60);
        let request = || async {
            let source = format!("Server returned non-2xx status code: {status} Text").into();
            if Instant::now() < end { Err(Error::Generic { store: "test", source }) } else { Ok(()) }
        };
        Retry { bandwidth, secrets: Vec::new(), reporter }.run(1, request).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_restore_retries_for_minutes_and_only_temporary_errors() {
        let restore = || Some(Arc::new(|_: &str| ()) as Reporter);
        assert!(survives(restore(), 503, 14).await && survives(restore(), 429, 14).await);
        assert!(!survives(restore(), 503, 17).await);
        assert!(!survives(restore(), 403, 1).await && !survives(None, 503, 1).await);
    }
}
