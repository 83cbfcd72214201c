//! Copies bytes between a connection, with or without TLS, and the HTTP implementation.
//!
//! Invariant: a client that does not read its response is disconnected, and holds at most one response until then.
use net::Stream;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf};

/// The buffer size between the socket and HTTP in each direction. A client must read this much within the timeout.
pub(crate) const PIECE_BYTES: usize = 32 << 10;

/// Copies data until the HTTP side is dropped and all its output is sent. Calls `on_sent` whenever the socket has accepted a piece.
pub(crate) async fn carry(
    stream: Stream,
    http: DuplexStream,
    time_limit: Duration,
    on_sent: impl Fn(),
) -> io::Result<()> {
    let (responses, requests) = tokio::io::split(http);
    let receiving = async {
        // Pending response data is still sent, however this ends.
        let _ended = receive(&stream, requests).await;
        std::future::pending().await
    };
    tokio::select! {
        sent = send(&stream, responses, time_limit, on_sent) => sent,
        never = receiving => never,
    }
}

async fn receive(stream: &Stream, mut requests: WriteHalf<DuplexStream>) -> io::Result<()> {
    let mut piece = Vec::with_capacity(PIECE_BYTES);
    while stream.readable().await.is_ok() {
        piece.clear();
        match stream.try_read_buf(&mut piece) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Ok(0) | Err(_) => break,
            Ok(_) => requests.write_all(&piece).await?,
        }
    }
    requests.shutdown().await
}

async fn send(
    stream: &Stream,
    mut responses: ReadHalf<DuplexStream>,
    time_limit: Duration,
    on_sent: impl Fn(),
) -> io::Result<()> {
    let mut piece = Vec::with_capacity(PIECE_BYTES);
    while responses.read_buf(&mut piece).await? > 0 {
        tokio::time::timeout(time_limit, write_all(stream, &piece)).await??;
        on_sent();
        piece.clear();
    }
    tokio::time::timeout(time_limit, stream.finish()).await?
}

async fn write_all(stream: &Stream, mut rest: &[u8]) -> io::Result<()> {
    loop {
        // With TLS this also waits until the last bytes have left.
        stream.writable().await?;
        if rest.is_empty() {
            return Ok(());
        }
        match stream.try_write(rest) {
            Ok(written) => rest = rest.get(written..).unwrap_or_default(),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::{TcpListener, TcpStream};

    #[tokio::test]
    async fn a_client_that_does_not_read_its_response_is_disconnected() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let _client =
            TcpStream::connect(listener.local_addr().expect("an address")).await.expect("connected");
        let (socket, _) = listener.accept().await.expect("accepted");
        let (mut http, ours) = tokio::io::duplex(PIECE_BYTES);
        let serving = async { while http.write_all(&[0; PIECE_BYTES]).await.is_ok() {} };
        let (carried, ()) =
            tokio::join!(carry(socket.into(), ours, Duration::from_millis(50), || {}), serving);
        assert_eq!(carried.expect_err("it is given up").kind(), io::ErrorKind::TimedOut);
    }
}
