//! The threads on which requests run, and the limits of their number.
//!
//! The threads have a low priority, so hashing, TLS and a hanging mount never occupy those of the broker.
//!
//! Invariant: a request holds its permit until it has really ended, even if its caller has timed out.
use crate::bucket::{BucketFuture, RemoteError};
use crate::progress::Progress;
use crate::store::cancelled;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::Semaphore;

const THREADS_MAX: usize = 8;
/// The concurrent requests of each [`Queue`].
const PERMITS: [usize; 3] = [32, 32, 8];
/// A request waits for its permit until no request has made progress for this many timeouts.
const QUEUE_TIMEOUTS: u32 = 4;
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Receives the progress messages of a restore.
pub type Reporter = Arc<dyn Fn(&str) + Send + Sync>;

/// Each queue has its own permits, so that long transfers on a slow link do not delay the short requests.
#[derive(Clone, Copy)]
pub(crate) enum Queue {
    Requests,
    Downloads,
    Uploads,
}

#[derive(Debug)]
pub(crate) struct Runner {
    /// `remote.log.storage.idle.timeout.ms`
    pub(crate) timeout: Duration,
    /// Of all requests.
    pub(crate) progress: Arc<Progress>,
    permits: [Arc<Semaphore>; 3],
    handle: Handle,
    runtime: Option<Runtime>,
}

impl Drop for Runner {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Runner {
    pub(crate) fn start(timeout: Duration) -> std::io::Result<Runner> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(
                std::thread::available_parallelism().map_or(1, |cpus| cpus.get().min(THREADS_MAX)),
            )
            .thread_name("bucket")
            .on_thread_start(lower_priority)
            .enable_all()
            .build()?;
        Ok(Runner {
            timeout,
            progress: Arc::default(),
            permits: PERMITS.map(|count| Arc::new(Semaphore::new(count))),
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }

    pub(crate) fn run<T: Send + 'static>(
        &self,
        queue: Queue,
        request: impl Future<Output = Result<T, RemoteError>> + Send + 'static,
    ) -> BucketFuture<T> {
        let (permits, handle) = (self.permits[queue as usize].clone(), self.handle.clone());
        let (progress, limit) = (self.progress.clone(), self.timeout * QUEUE_TIMEOUTS);
        Box::pin(async move {
            let permit = progress.watch(|| Some(limit), permits.acquire_owned()).await?;
            let task = handle.spawn(async move {
                let _permit = permit;
                request.await
            });
            task.await.map_err(|_| cancelled())?
        })
    }

    /// Reports the transferred bytes at intervals.
    pub(crate) fn report_to(&self, reporter: Reporter) {
        let progress = self.progress.clone();
        self.handle.spawn(async move {
            for round in 1.. {
                tokio::time::sleep(REPORT_INTERVAL).await;
                let (mib, seconds) =
                    (progress.bytes() as f64 / f64::from(1 << 20), REPORT_INTERVAL.as_secs() * round);
                reporter(&format!("read {mib:.1} MiB from the bucket in {seconds} s"));
            }
        });
    }
}

/// Only Linux has a priority for each thread. A failure leaves the default.
fn lower_priority() {
    #[cfg(target_os = "linux")]
    let _lowered = rustix::process::nice(10);
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn a_request_holds_its_permit_after_its_caller_has_given_up() {
        let runner = Runner::start(Duration::from_secs(60)).unwrap();
        let permits = runner.permits[Queue::Uploads as usize].clone();
        let all = permits.available_permits();
        let ((start, started), (finish, finished)) = (oneshot::channel(), oneshot::channel::<()>());
        let request = runner.run(Queue::Uploads, async move {
            start.send(()).unwrap();
            Ok(finished.await.is_ok())
        });
        tokio::select! {
            biased;
            _ = request => panic!("the request has ended"),
            _ = started => {}
        }
        assert_eq!(permits.available_permits(), all - 1);
        finish.send(()).unwrap();
        drop(permits.acquire_many(all as u32).await.unwrap());
    }
}
