//! Adapts a [`Stream`] to hyper's I/O traits, and limits the received bytes and the time without progress.
use super::BODY_BYTES_MAX;
use bytes::BufMut;
use futures_util::future::BoxFuture;
use hyper::rt::{Read, ReadBufCursor, Write};
use net::Stream;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{Interest, Ready};
use tokio::time::{Sleep, sleep};

/// The most that one read takes.
const READ_BYTES: usize = 64 << 10;

/// The connection of one request.
pub(super) struct Transport {
    reader: Direction,
    writer: Direction,
    buffer: Vec<u8>,
    received: usize,
    idle_timeout: Duration,
    /// Runs since the last byte was sent or received.
    idle: Option<Pin<Box<Sleep>>>,
}

/// The reading or the writing side of a stream.
struct Direction {
    stream: Arc<Stream>,
    interest: Interest,
    /// The wait for readiness after an operation that would have blocked.
    readiness: Option<BoxFuture<'static, io::Result<Ready>>>,
}

impl Direction {
    fn poll(
        &mut self,
        context: &mut Context<'_>,
        mut operation: impl FnMut(&Stream) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        loop {
            if let Some(readiness) = &mut self.readiness {
                let outcome = ready!(readiness.as_mut().poll(context));
                self.readiness = None;
                outcome?;
            }
            match operation(&self.stream) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                outcome => return Poll::Ready(outcome),
            }
            let (stream, interest) = (self.stream.clone(), self.interest);
            self.readiness = Some(Box::pin(async move { stream.ready(interest).await }));
        }
    }
}

impl Transport {
    pub(super) fn new(stream: Stream, idle_timeout: Duration) -> Transport {
        let stream = Arc::new(stream);
        let direction = |interest| Direction { stream: stream.clone(), interest, readiness: None };
        let (reader, writer) = (direction(Interest::READABLE), direction(Interest::WRITABLE));
        let buffer = Vec::with_capacity(READ_BYTES);
        Transport { reader, writer, buffer, received: 0, idle_timeout, idle: None }
    }

    /// Fails an operation that is pending while neither direction has made progress within the timeout.
    fn timed(
        &mut self,
        context: &mut Context<'_>,
        outcome: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        let timeout = self.idle_timeout;
        if outcome.is_ready() {
            self.idle = None;
        }
        // The timer is also started after progress, because hyper may not poll the other direction again.
        let is_due =
            self.idle.get_or_insert_with(|| Box::pin(sleep(timeout))).as_mut().poll(context).is_ready();
        if is_due && outcome.is_pending() {
            let reason = format!("no response within {timeout:?}");
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, reason)));
        }
        outcome
    }
}

impl Read for Transport {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        mut target: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.buffer.clear();
        let mut space = (&mut this.buffer).limit(target.remaining().min(READ_BYTES));
        let read = this.reader.poll(context, |stream| stream.try_read_buf(&mut space));
        this.received += ready!(this.timed(context, read))?;
        if this.received > BODY_BYTES_MAX {
            let reason = format!("the response exceeds {BODY_BYTES_MAX} bytes");
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, reason)));
        }
        target.put_slice(&this.buffer);
        Poll::Ready(Ok(()))
    }
}

impl Write for Transport {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    /// Otherwise hyper copies the whole body.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = this.writer.poll(context, |stream| match stream.try_write_vectored(slices) {
            // A server that rejects a request may close the connection early. Its response gives the reason, so it must be read.
            Err(error)
                if matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset) =>
            {
                Ok(slices.iter().map(|slice| slice.len()).sum())
            }
            outcome => outcome,
        });
        this.timed(context, written)
    }

    /// A TLS stream sends its buffered records while it waits for the response.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// The connection is closed when it is dropped.
    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
