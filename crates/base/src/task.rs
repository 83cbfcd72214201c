//! Spawns tasks through one boxed future type.
//!
//! Tokio's task code is generic over the future, so the compiler generates about a hundred functions for each call of `tokio::spawn`.
//! With a boxed future it generates them once for each output type.
use std::future::Future;
use std::pin::Pin;
use tokio::task::JoinHandle;

/// Boxes a future for `JoinSet::spawn` or `Handle::spawn`.
pub fn boxed<T>(task: impl Future<Output = T> + Send + 'static) -> Pin<Box<dyn Future<Output = T> + Send>> {
    Box::pin(task)
}

/// Like `tokio::spawn`.
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(boxed(task))
}
