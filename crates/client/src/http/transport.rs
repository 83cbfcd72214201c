//! Adapts a [`Stream`] to hyper's I/O traits, and limits how many bytes are received on it.
use bytes::BufMut;
use futures_util::future::BoxFuture;
use hyper::rt::{Read, ReadBufCursor, Write};
use net::Stream;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{Interest, Ready};

/// The most that one read takes.
const READ_BYTES: usize = 64 << 10;

/// The connection of one request.
pub(super) struct Transport {
    reader: Direction,
    writer: Direction,
    buffer: Vec<u8>,
    received: usize,
    received_max: usize,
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
    pub(super) fn new(stream: Stream, received_max: usize) -> Transport {
        let stream = Arc::new(stream);
        let direction = |interest| Direction { stream: stream.clone(), interest, readiness: None };
        let (reader, writer) = (direction(Interest::READABLE), direction(Interest::WRITABLE));
        Transport { reader, writer, buffer: Vec::with_capacity(READ_BYTES), received: 0, received_max }
    }
}

impl Read for Transport {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        mut target: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        let Transport { reader, buffer, received, received_max, .. } = self.get_mut();
        buffer.clear();
        let mut space = (&mut *buffer).limit(target.remaining().min(READ_BYTES));
        *received += ready!(reader.poll(context, |stream| stream.try_read_buf(&mut space)))?;
        if *received > *received_max {
            let reason = format!("the response exceeds {received_max} bytes");
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, reason)));
        }
        target.put_slice(buffer);
        Poll::Ready(Ok(()))
    }
}

impl Write for Transport {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().writer.poll(context, |stream| stream.try_write(bytes))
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
