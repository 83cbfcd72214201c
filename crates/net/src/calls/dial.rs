//! Connects to a host that may be unreachable, or may just have become reachable again.
//!
//! The kernel retransmits a lost SYN with exponential backoff: after 1, 3, 7 and 15 s. To reach a returning host sooner, a new
//! attempt starts every second, while earlier attempts continue for the sake of high-latency hosts. Invariants: only a few
//! attempts run at a time; connecting fails as soon as every address of the host has refused.
use crate::Address;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;

/// The delay before another attempt starts in parallel.
const CONNECT_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of one attempt. A host whose handshake takes longer is unreachable.
const ATTEMPT_MAX: Duration = Duration::from_secs(5);

/// Opens a connection. There is no overall timeout: the caller cancels it.
pub async fn connect(to: &Address) -> io::Result<TcpStream> {
    let addresses: Vec<SocketAddr> = tokio::net::lookup_host((to.host.as_str(), to.port)).await?.collect();
    let stream = dial(&addresses, TcpStream::connect).await?;
    // TCP self-connection: nothing listens on the port, and the kernel chose it as this socket's source port.
    if stream.local_addr()? == stream.peer_addr()? {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Tries the addresses in rotation until one accepts or all have failed.
async fn dial<T, A: Future<Output = io::Result<T>>>(
    addresses: &[SocketAddr],
    attempt: impl Fn(SocketAddr) -> A,
) -> io::Result<T> {
    let mut left: Vec<SocketAddr> = addresses.to_vec();
    let mut turn = 0;
    let mut attempts = FuturesUnordered::new();
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the host name does not resolve");
    while !left.is_empty() {
        let to = left[turn % left.len()];
        turn += 1;
        let attempt = attempt(to);
        attempts.push(async move { (to, tokio::time::timeout(ATTEMPT_MAX, attempt).await) });
        let next = tokio::time::sleep(CONNECT_RETRY_INTERVAL);
        tokio::pin!(next);
        loop {
            tokio::select! {
                Some((to, ended)) = attempts.next() => match ended {
                    Ok(Ok(connected)) => return Ok(connected),
                    Ok(Err(error)) => {
                        left.retain(|address| *address != to);
                        failure = error;
                        break;
                    }
                    // A newer attempt has started in the meantime.
                    Err(_) => {}
                },
                () = &mut next => break,
            }
        }
    }
    Err(failure)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;
    use tokio::time::Instant;

    fn addresses(count: u16) -> Vec<SocketAddr> {
        (1..=count).map(|port| SocketAddr::from(([127, 0, 0, 1], port))).collect()
    }

    /// Simulates a handshake with retransmissions after 1, 3 and 7 s, to a host that is unreachable until `back`.
    async fn handshake(back: Instant, round_trip: Duration) -> io::Result<()> {
        for pause in [0, 1, 2, 4] {
            tokio::time::sleep(Duration::from_secs(pause)).await;
            if Instant::now() >= back {
                tokio::time::sleep(round_trip).await;
                return Ok(());
            }
        }
        std::future::pending().await
    }

    #[tokio::test(start_paused = true)]
    async fn a_host_that_is_back_is_reached_within_a_second() {
        for cut_ms in [0, 500, 3_100, 7_100, 60_100] {
            let back = Instant::now() + Duration::from_millis(cut_ms);
            let done = dial(&addresses(1), |_| handshake(back, Duration::from_millis(1))).await;
            done.expect("it is connected");
            assert!(back.elapsed() <= Duration::from_millis(1_001), "{:?} after {cut_ms} ms", back.elapsed());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_high_latency_host_is_reached() {
        let begun = Instant::now();
        let done = dial(&addresses(1), |_| handshake(begun, Duration::from_millis(3_500))).await;
        done.expect("it is connected");
        assert_eq!(begun.elapsed(), Duration::from_millis(3_500));
    }

    #[tokio::test(start_paused = true)]
    async fn connecting_fails_once_every_address_has_refused() {
        let begun = Instant::now();
        let tried = RefCell::new(Vec::new());
        let refuse = |to: SocketAddr| {
            tried.borrow_mut().push(to.port());
            std::future::ready(Err::<(), _>(io::ErrorKind::ConnectionRefused.into()))
        };
        let refused = dial(&addresses(3), refuse).await.expect_err("nobody listens");
        assert_eq!((refused.kind(), begun.elapsed()), (io::ErrorKind::ConnectionRefused, Duration::ZERO));
        tried.borrow_mut().sort_unstable();
        assert_eq!(*tried.borrow(), [1, 2, 3]);
        // An unresponsive address doesn't hide one that accepts.
        let response = |to: SocketAddr| async move {
            if to.port() == 1 { std::future::pending().await } else { Ok(to.port()) }
        };
        assert_eq!(dial(&addresses(2), response).await.expect("one accepts"), 2);
        assert!(dial(&[], response).await.is_err());
    }
}
