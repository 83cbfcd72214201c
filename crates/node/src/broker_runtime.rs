//! The threads of the broker, separate from those of the quorum and the ZooKeeper port.
//!
//! Partition I/O blocks the thread that calls it, and so do the locks that are held during it. Everything that can reach a partition (Kafka
//! requests, replication, coordinators, the controller, HTTP) therefore runs on a second runtime. The runtime that opened the node keeps the
//! quorum, its connections and the ZooKeeper port.
//!
//! Invariant: on a single-threaded runtime, such as the simulator's, no thread is started and both sides share that runtime.
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime, RuntimeFlavor};

/// How long a stop waits for the threads to end. A thread that hangs in a system call is left behind.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// The runtime of the broker. Dropping it cancels the broker's tasks without waiting for them.
pub(crate) struct BrokerRuntime {
    handle: Handle,
    /// None if the broker shares the runtime of coordination.
    own: Option<Runtime>,
}

impl BrokerRuntime {
    /// Starts the threads, unless the node has no broker or runs on a single thread.
    pub(crate) fn start(is_broker: bool) -> io::Result<BrokerRuntime> {
        let current = Handle::current();
        if !is_broker || current.runtime_flavor() != RuntimeFlavor::MultiThread {
            return Ok(BrokerRuntime { handle: current, own: None });
        }
        let own = Builder::new_multi_thread()
            .worker_threads(current.metrics().num_workers())
            .thread_name("broker")
            .enable_all()
            .build()?;
        Ok(BrokerRuntime { handle: own.handle().clone(), own: Some(own) })
    }

    /// Where the broker's tasks run.
    pub(crate) fn handle(&self) -> &Handle {
        &self.handle
    }

    /// The same if that is not the runtime of coordination.
    pub(crate) fn separate(&self) -> Option<Handle> {
        self.own.as_ref().map(|own| own.handle().clone())
    }

    /// Cancels the remaining tasks and waits until they have released their files.
    pub(crate) async fn stop(mut self) {
        if let Some(own) = self.own.take() {
            // Only a panic of a task's destructor is an error, and the panic hook has reported it.
            let _ended = tokio::task::spawn_blocking(move || own.shutdown_timeout(SHUTDOWN_TIMEOUT)).await;
        }
    }
}

impl Drop for BrokerRuntime {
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
