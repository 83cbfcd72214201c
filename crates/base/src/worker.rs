//! Dedicated threads for loops that block on the disk (a log's writer, its cleaner).
//!
//! The loop is written as a future, so that a simulator can run the very same code as a task of its one thread.
#![allow(unsafe_code, reason = "malloc_trim is a function of the C library")]
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::task::JoinHandle;

/// How dedicated loops are run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workers {
    /// An operating-system thread each; the loop may block it.
    Threads,
    /// A task each on the current runtime, for simulation in one thread.
    Tasks,
}

/// A running worker; dropping it detaches the worker.
#[derive(Debug)]
pub enum Worker {
    /// An operating-system thread.
    Thread(std::thread::JoinHandle<()>),
    Task(JoinHandle<()>),
}

impl Workers {
    /// Runs `work` to completion on its own worker. `name` is what operators see in thread listings.
    ///
    /// Must be called inside a tokio runtime: the loop may use that runtime's timers.
    pub fn spawn<F>(self, name: &str, work: F) -> io::Result<Worker>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        match self {
            Workers::Tasks => Ok(Worker::Task(crate::spawn(work))),
            Workers::Threads => {
                let runtime = tokio::runtime::Handle::current();
                std::thread::Builder::new()
                    .name(name.to_owned())
                    .spawn(move || runtime.block_on(work))
                    .map(Worker::Thread)
            }
        }
    }
}

/// Blocking work that is running or finished. Dropping this does not cancel it.
#[derive(Debug)]
pub enum Blocking<R> {
    /// On a thread of the runtime's pool.
    Thread(JoinHandle<R>),
    /// Done on the caller's thread; empty once it was taken.
    Done(Option<R>),
}

impl Workers {
    /// Runs `work`, which may block, on the blocking pool, or inline in a simulation. The work has started when this returns.
    ///
    /// Must be called inside a tokio runtime. A panic of the work is an error of the future.
    pub fn blocking<F, R>(self, work: F) -> Blocking<R>
    where
        F: FnOnce() -> R + Send + 'static,
        R: Send + 'static,
    {
        match self {
            Workers::Threads => {
                // Boxed for the same reason as in `crate::spawn`.
                let work: Box<dyn FnOnce() -> R + Send> = Box::new(work);
                Blocking::Thread(tokio::task::spawn_blocking(work))
            }
            Workers::Tasks => Blocking::Done(Some(work())),
        }
    }

    /// Returns freed memory to the operating system. After a load peak, the allocator would otherwise keep the free pages between
    /// live allocations indefinitely. This takes locks that every allocation needs and may block, so call it when the node is
    /// idle. It does nothing in a simulation, where a node has no process of its own.
    pub fn trim_memory(self) {
        #[cfg(all(target_os = "linux", target_env = "gnu"))]
        if self == Workers::Threads {
            // SAFETY: the call takes no pointer and touches only pages that the allocator owns exclusively.
            unsafe { libc::malloc_trim(0) };
        }
    }
}

impl<R: Unpin> Future for Blocking<R> {
    type Output = io::Result<R>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<R>> {
        match self.get_mut() {
            Blocking::Thread(thread) => Pin::new(thread).poll(context).map_err(io::Error::other),
            Blocking::Done(result) => {
                Poll::Ready(Ok(result.take().expect("a future is not polled after it was ready")))
            }
        }
    }
}

impl Worker {
    /// Waits until the worker has ended. A panic of the worker is returned as an error with its name.
    pub async fn join(self) -> io::Result<()> {
        match self {
            Worker::Task(task) => task.await.map_err(io::Error::other),
            Worker::Thread(thread) => {
                let name = thread.thread().name().unwrap_or("worker").to_owned();
                tokio::task::spawn_blocking(move || thread.join())
                    .await
                    .map_err(io::Error::other)?
                    .map_err(|_| io::Error::other(format!("thread {name} panicked")))
            }
        }
    }
}
