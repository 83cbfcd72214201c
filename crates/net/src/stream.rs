//! One readiness-based interface for plaintext, TLS and in-memory connections: wait for readiness, then read or write without
//! blocking.
//!
//! Invariant: a plaintext connection has no overhead over its socket.
use crate::memory::MemoryStream;
use crate::tls::TlsStream;
use bytes::{BufMut, BytesMut};
use futures_util::FutureExt as _;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, Interest, Ready};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::runtime::Handle;

/// How long sending the last bytes of a connection may take.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection.
#[derive(Debug)]
pub enum Stream {
    /// A plaintext socket.
    Plain(TcpStream),
    /// A TLS session.
    Tls(Arc<TlsStream>),
    /// An in-process connection.
    Memory(Arc<MemoryStream>),
}

impl From<TcpStream> for Stream {
    fn from(socket: TcpStream) -> Stream {
        Stream::Plain(socket)
    }
}

impl From<TlsStream> for Stream {
    fn from(stream: TlsStream) -> Stream {
        Stream::Tls(Arc::new(stream))
    }
}

/// Registers a socket with the I/O driver of another runtime.
///
/// # Errors
/// The registration fails. The socket is closed.
pub fn move_socket(socket: TcpStream, runtime: &Handle) -> io::Result<TcpStream> {
    let socket = socket.into_std()?;
    let _entered = runtime.enter();
    TcpStream::from_std(socket)
}

/// Reads once. A short read has emptied the socket, so its readiness is cleared without a second system call that would only return EAGAIN.
pub(crate) fn read_plain(socket: &TcpStream, room: &mut impl BufMut) -> io::Result<usize> {
    let (capacity, mut count) = (room.chunk_mut().len(), 0);
    // `try_io` clears only the readiness that preceded the read, and never that of a closed connection.
    let outcome = socket.try_io(Interest::READABLE, || {
        count = socket.try_read_buf(room)?;
        if (1..capacity).contains(&count) { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(count) }
    });
    if count > 0 { Ok(count) } else { outcome }
}

impl Stream {
    /// Moves the connection to another runtime.
    ///
    /// # Errors
    /// As for [`move_socket`], or the TLS session is shared.
    pub fn move_to(self, runtime: &Handle) -> io::Result<Stream> {
        match self {
            Stream::Plain(socket) => move_socket(socket, runtime).map(Stream::Plain),
            Stream::Tls(stream) => {
                let stream =
                    Arc::into_inner(stream).ok_or_else(|| io::Error::other("the TLS session is shared"))?;
                stream.move_to(runtime).map(Stream::from)
            }
            Stream::Memory(_) => Ok(self),
        }
    }

    /// Both ends of a connection without a socket.
    pub fn pair() -> [Stream; 2] {
        MemoryStream::pair().map(|end| Stream::Memory(Arc::new(end)))
    }

    /// The socket, if the connection is plaintext.
    pub fn plain(&self) -> Option<&TcpStream> {
        match self {
            Stream::Plain(socket) => Some(socket),
            Stream::Tls(_) | Stream::Memory(_) => None,
        }
    }

    /// The TLS session, if there is one.
    pub fn tls(&self) -> Option<&TlsStream> {
        match self {
            Stream::Plain(_) | Stream::Memory(_) => None,
            Stream::Tls(stream) => Some(stream),
        }
    }

    /// Waits for any readiness in `interest`. Cancel safe.
    pub async fn ready(&self, interest: Interest) -> io::Result<Ready> {
        match self {
            Stream::Plain(socket) => socket.ready(interest).await,
            Stream::Tls(stream) => Box::pin(stream.ready(interest)).await,
            Stream::Memory(stream) => Box::pin(stream.ready(interest)).await,
        }
    }

    /// Waits until the connection may be readable. Cancel safe.
    pub async fn readable(&self) -> io::Result<()> {
        match self {
            Stream::Plain(socket) => socket.readable().await,
            Stream::Tls(stream) => Box::pin(stream.ready(Interest::READABLE)).await.map(drop),
            Stream::Memory(stream) => Box::pin(stream.ready(Interest::READABLE)).await.map(drop),
        }
    }

    /// Waits until the connection may be writable. Cancel safe.
    pub async fn writable(&self) -> io::Result<()> {
        match self {
            Stream::Plain(socket) => socket.writable().await,
            Stream::Tls(stream) => Box::pin(stream.ready(Interest::WRITABLE)).await.map(drop),
            Stream::Memory(stream) => Box::pin(stream.ready(Interest::WRITABLE)).await.map(drop),
        }
    }

    /// Reads the available data without blocking. Returns 0 at end of stream.
    ///
    /// # Errors
    /// `WouldBlock` if no data is available; otherwise the connection has failed.
    pub fn try_read_buf(&self, room: &mut impl BufMut) -> io::Result<usize> {
        match self {
            Stream::Plain(socket) => read_plain(socket, room),
            Stream::Tls(stream) => stream.try_read_buf(room),
            Stream::Memory(stream) => stream.try_read_buf(room),
        }
    }

    /// Writes a prefix of the slices without blocking, and returns its length.
    ///
    /// # Errors
    /// `WouldBlock` if nothing can be written at the moment; otherwise the connection has failed.
    pub fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Stream::Plain(socket) => socket.try_write_vectored(slices),
            Stream::Tls(stream) => stream.try_write_vectored(slices),
            Stream::Memory(stream) => stream.try_write_vectored(slices),
        }
    }

    /// Writes a prefix of the bytes without blocking, and returns its length.
    ///
    /// # Errors
    /// `WouldBlock` if nothing can be written at the moment; otherwise the connection has failed.
    pub fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Stream::Plain(socket) => socket.try_write(bytes),
            Stream::Tls(stream) => stream.try_write_vectored(&[IoSlice::new(bytes)]),
            Stream::Memory(stream) => stream.try_write_vectored(&[IoSlice::new(bytes)]),
        }
    }

    /// Waits for data and reads it. Returns 0 at end of stream. Cancel safe.
    pub async fn read_buf(&self, room: &mut impl BufMut) -> io::Result<usize> {
        loop {
            self.readable().await?;
            match self.try_read_buf(room) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                outcome => return outcome,
            }
        }
    }

    /// Writes all of the bytes.
    pub async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.try_write(bytes) {
                Ok(written) => bytes = bytes.get(written..).unwrap_or_default(),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.writable().await?,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Sends any buffered data and shuts down the write direction, within a short timeout. The connection remains readable.
    pub async fn finish(&self) -> io::Result<()> {
        if let Stream::Tls(stream) = self {
            tokio::time::timeout(FINISH_TIMEOUT, stream.finish()).await??;
        }
        let socket = match self {
            Stream::Plain(socket) => socket,
            Stream::Tls(stream) => stream.socket(),
            Stream::Memory(stream) => {
                stream.finish();
                return Ok(());
            }
        };
        rustix::net::shutdown(socket, rustix::net::Shutdown::Write).map_err(io::Error::from)
    }

    /// Splits the connection into a read half and a write half, which can be used concurrently.
    pub fn into_split(self) -> (Reader, Writer) {
        match self {
            Stream::Plain(socket) => {
                let (reader, writer) = socket.into_split();
                (Reader::Plain(reader), Writer::Plain(writer))
            }
            Stream::Tls(stream) => (Reader::Tls(stream.clone()), Writer::Tls(stream)),
            Stream::Memory(stream) => (Reader::Memory(stream.clone()), Writer::Memory(stream)),
        }
    }
}

/// The read half of a connection.
#[derive(Debug)]
pub enum Reader {
    /// A plaintext socket.
    Plain(OwnedReadHalf),
    /// A TLS session.
    Tls(Arc<TlsStream>),
    /// An in-process connection.
    Memory(Arc<MemoryStream>),
}

/// The write half of a connection.
#[derive(Debug)]
pub enum Writer {
    /// A plaintext socket.
    Plain(OwnedWriteHalf),
    /// A TLS session.
    Tls(Arc<TlsStream>),
    /// An in-process connection.
    Memory(Arc<MemoryStream>),
}

impl Reader {
    /// Waits for any readiness in `interest`. Cancel safe.
    pub async fn ready(&self, interest: Interest) -> io::Result<Ready> {
        match self {
            Reader::Plain(half) => half.ready(interest).await,
            Reader::Tls(stream) => Box::pin(stream.ready(interest)).await,
            Reader::Memory(stream) => Box::pin(stream.ready(interest)).await,
        }
    }

    /// Reads the available data without blocking. Returns 0 at end of stream.
    ///
    /// # Errors
    /// `WouldBlock` if no data is available; otherwise the connection has failed.
    pub fn try_read_buf(&mut self, room: &mut BytesMut) -> io::Result<usize> {
        match self {
            // Unlike `try_read`, this infers from a short read that the socket is empty, which saves every second system call.
            // The future is polled only once, so the task's cooperative budget must not make it yield.
            Reader::Plain(half) => tokio::task::unconstrained(half.read_buf(room))
                .now_or_never()
                .unwrap_or_else(|| Err(io::ErrorKind::WouldBlock.into())),
            Reader::Tls(stream) => stream.try_read_buf(room),
            Reader::Memory(stream) => stream.try_read_buf(room),
        }
    }

    /// Puts the halves together again.
    pub fn reunite(self, writer: Writer) -> io::Result<Stream> {
        match (self, writer) {
            (Reader::Plain(reader), Writer::Plain(writer)) => {
                reader.reunite(writer).map(Stream::Plain).map_err(io::Error::other)
            }
            (Reader::Tls(reader), Writer::Tls(writer)) if Arc::ptr_eq(&reader, &writer) => {
                Ok(Stream::Tls(reader))
            }
            (Reader::Memory(reader), Writer::Memory(writer)) if Arc::ptr_eq(&reader, &writer) => {
                Ok(Stream::Memory(reader))
            }
            _ => Err(io::Error::other("the halves belong to different connections")),
        }
    }
}

impl Writer {
    /// Writes a prefix of the bytes without blocking, and returns its length. Any thread may call it.
    ///
    /// # Errors
    /// `WouldBlock` if nothing can be written at the moment; otherwise the connection has failed.
    pub fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Writer::Plain(half) => half.try_write(bytes),
            Writer::Tls(stream) => stream.try_write_vectored(&[IoSlice::new(bytes)]),
            Writer::Memory(stream) => stream.try_write_vectored(&[IoSlice::new(bytes)]),
        }
    }
}
