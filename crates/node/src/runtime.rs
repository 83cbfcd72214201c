//! The runtimes of the broker and of the admin port, separate from that of the quorum and the ZooKeeper port.
//!
//! Partition I/O blocks the thread that calls it, and so do the locks that are held during it. Everything that can reach a partition (Kafka
//! requests, replication, coordinators, the controller, the console) therefore runs on the broker's runtime. Health checks and metrics have a
//! thread of their own: a failed liveness probe would get a working voter killed. The runtime that opened the node keeps coordination.
//!
//! Invariant: on a single-threaded runtime, such as the simulator's, no thread is started.
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime, RuntimeFlavor};

/// How long a stop waits for the threads to end. A thread that hangs in a system call is left behind.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// A runtime beside that of coordination. Dropping it cancels its tasks without waiting for them.
pub(crate) struct DedicatedRuntime {
    handle: Handle,
    /// False if it shares the runtime of coordination.
    is_separate: bool,
    /// The runtime, if this node has started it.
    own: Option<Runtime>,
}

impl DedicatedRuntime {
    /// Starts the threads, unless there are to be none or the node runs on a single thread.
    pub(crate) fn start(name: &str, threads: usize) -> io::Result<DedicatedRuntime> {
        let current = Handle::current();
        if threads == 0 || current.runtime_flavor() != RuntimeFlavor::MultiThread {
            return Ok(DedicatedRuntime { handle: current, is_separate: false, own: None });
        }
        let sleepers = base::BlockingBudget::among(threads);
        let own = Builder::new_multi_thread()
            .worker_threads(threads)
            .thread_name(name)
            .on_thread_start(move || {
                crate::scheduling::use_default_time_slice();
                sleepers.enroll();
            })
            .enable_all()
            .build()?;
        Ok(DedicatedRuntime { handle: own.handle().clone(), is_separate: true, own: Some(own) })
    }

    /// A runtime that the simulator drives.
    pub(crate) fn external(handle: Handle) -> DedicatedRuntime {
        DedicatedRuntime { handle, is_separate: true, own: None }
    }

    /// Where its tasks run.
    pub(crate) fn handle(&self) -> &Handle {
        &self.handle
    }

    /// The same if that is not the runtime of coordination.
    pub(crate) fn separate(&self) -> Option<Handle> {
        self.is_separate.then(|| self.handle.clone())
    }

    /// Cancels the remaining tasks and waits until they have released their files.
    pub(crate) async fn stop(mut self) {
        if let Some(own) = self.own.take() {
            // Only a panic of a task's destructor is an error, and the panic hook has reported it.
            let _ended = tokio::task::spawn_blocking(move || own.shutdown_timeout(SHUTDOWN_TIMEOUT)).await;
        }
    }
}

impl Drop for DedicatedRuntime {
    fn drop(&mut self) {
        if let Some(own) = self.own.take() {
            own.shutdown_background();
        }
    }
}

/// Awaits `future` in the context of `runtime`: the tasks, timers and blocking work that it starts belong to that runtime.
pub(crate) async fn within<F: Future>(runtime: Handle, future: F) -> F::Output {
    let mut future = pin!(future);
    poll_fn(|context| {
        let _entered = runtime.enter();
        future.as_mut().poll(context)
    })
    .await
}
