//! Waits that fail the test instead of hanging.
use bytes::Bytes;
use std::future::ready;
use std::time::Duration;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;

/// Long enough for a loaded machine. Only a failing test waits this long.
pub const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Waits for a future.
pub async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.expect("the wait ends before the timeout")
}

/// Polls an asynchronous condition until it holds.
pub async fn until(mut holds: impl AsyncFnMut() -> bool) {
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

/// Waits for a frame of either protocol; `None` at the end of the stream.
pub(crate) async fn read_frame_within(stream: &mut TcpStream, timeout: Duration) -> Option<Bytes> {
    let read = async {
        let mut frame = vec![0; usize::try_from(stream.read_i32().await.ok()?).expect("a length")];
        stream.read_exact(&mut frame).await.expect("a whole frame");
        Some(frame.into())
    };
    tokio::time::timeout(timeout, read).await.expect("a frame arrives before the timeout")
}
