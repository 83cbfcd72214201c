//! Waits that fail the test instead of hanging.
use std::future::ready;
use std::time::Duration;

/// Long enough for a loaded machine. Only a failing test waits this long.
pub const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Waits for a future.
pub async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.expect("the wait ends before the timeout")
}

/// Polls an asynchronous condition until it holds.
pub async fn until<F: Future<Output = bool>>(mut holds: impl FnMut() -> F) {
    within(async {
        while !holds().await {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    })
    .await;
}

/// Polls a condition until it holds.
pub async fn wait_until(mut holds: impl FnMut() -> bool) {
    until(|| ready(holds())).await;
}
