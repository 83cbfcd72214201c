//! Writes a response to a socket, in order: memory pieces with vectored writes, and file pieces with sendfile.
//!
//! Over TLS, file pieces are read one write at a time, so that the bytes are still in the CPU's cache when they are encrypted.
//!
//! Invariants: memory and files are released as soon as they are sent. Only memory counts against the budget, until the whole
//! response is sent, because its pieces can share one allocation. Nothing is sent
//! from a file that was truncated in the meantime, because the range may then contain other data.
use broker::FileRanges;
use bytes::Buf;
use kafka_wire::{FileRange, Piece};
use net::{Stream, TlsStream};
#[cfg(target_os = "linux")]
use rustix::event::{PollFd, PollFlags, Timespec};
#[cfg(target_os = "linux")]
use rustix::net::{SendAncillaryBuffer, SendFlags};
use std::cell::Cell;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use tokio::io::Interest;
use tokio::net::TcpStream;

/// The maximum number of pieces per system call.
pub(crate) const WRITE_SLICES: usize = 64;
/// Whether this platform supports sendfile.
const SENDS_FILES: bool = cfg!(target_os = "linux");

thread_local! {
    /// The buffer of [`Outgoing::send_copy`].
    static COPY: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Which file ranges the responses on this connection should have.
pub(crate) fn file_ranges(stream: &Stream) -> FileRanges {
    match stream {
        Stream::Plain(_) if SENDS_FILES => FileRanges::All,
        Stream::Tls(_) => FileRanges::Recent,
        Stream::Plain(_) | Stream::Memory(_) => FileRanges::Never,
    }
}

/// Why the rest of a response cannot be sent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    #[error("the log was truncated while {left} bytes of a response were still unsent")]
    Cut { left: usize },
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// The unsent part of a response.
pub(crate) struct Outgoing {
    /// The size of the pieces in memory, including those that were sent.
    memory: usize,
    pieces: Vec<Piece>,
    /// The index of the first unsent piece.
    next: usize,
}

impl Outgoing {
    /// A response of these pieces.
    pub(crate) fn new(pieces: Vec<Piece>) -> Outgoing {
        Outgoing { memory: pieces.iter().map(Piece::memory).sum(), pieces, next: 0 }
    }

    /// The memory that responses hold while `stream` does not accept them, including what is encrypted but unsent.
    pub(crate) fn memory_of<'a>(unsent: impl IntoIterator<Item = &'a Outgoing>, stream: &Stream) -> usize {
        let memory = unsent.into_iter().map(|outgoing| outgoing.memory).reduce(|sum, bytes| sum + bytes);
        memory.map_or(0, |bytes| bytes + stream.tls().map_or(0, |_| TlsStream::WRITE_BYTES))
    }

    pub(crate) fn is_done(&self) -> bool {
        self.next >= self.pieces.len()
    }

    /// Sends the next pieces without blocking; `WouldBlock` if the socket is full.
    pub(crate) fn send_to(&mut self, stream: &Stream) -> Result<(), SendError> {
        if stream.plain().is_none() && self.next_write_reaches_file() {
            return self.send_copy(stream);
        }
        match self.pieces.get_mut(self.next) {
            None => return Ok(()),
            Some(Piece::Memory(_)) => {
                let sent = self.send_memory(stream)?;
                self.advance(sent);
            }
            Some(Piece::File(range)) => {
                send_range(stream.plain().ok_or(io::Error::from(io::ErrorKind::Unsupported))?, range)?;
                if range.len == 0 {
                    self.drop_first();
                }
            }
        }
        Ok(())
    }

    /// Whether a file piece begins within the next write over TLS.
    fn next_write_reaches_file(&self) -> bool {
        let mut before = 0;
        for piece in self.pieces.iter().skip(self.next).take(WRITE_SLICES) {
            let Piece::Memory(bytes) = piece else { return before < TlsStream::WRITE_BYTES };
            before += bytes.len();
        }
        false
    }

    /// Copies as much of the next pieces as one write over TLS accepts, and sends it.
    fn send_copy(&mut self, stream: &Stream) -> Result<(), SendError> {
        // Do not read what cannot be written yet.
        stream.tls().map_or(Ok(()), TlsStream::try_flush)?;
        let mut buffer = COPY.take();
        buffer.resize(TlsStream::WRITE_BYTES, 0);
        let sent = self
            .copy_to(&mut buffer)
            .and_then(|count| stream.try_write(&buffer[..count]).map_err(SendError::Io));
        COPY.set(buffer);
        self.advance(sent?);
        Ok(())
    }

    /// Fills the start of `buffer` with the next unsent bytes, and returns their number.
    fn copy_to(&self, buffer: &mut [u8]) -> Result<usize, SendError> {
        let mut filled = 0;
        for piece in self.pieces.iter().skip(self.next) {
            let count = length(piece).min(buffer.len() - filled);
            let target = &mut buffer[filled..filled + count];
            match piece {
                Piece::Memory(bytes) => target.copy_from_slice(&bytes[..count]),
                Piece::File(range) => read_range(range, target)?,
            }
            filled += count;
            if filled == buffer.len() {
                break;
            }
        }
        Ok(filled)
    }

    /// Sends memory pieces up to the next file piece, and returns the number of bytes sent.
    fn send_memory(&self, stream: &Stream) -> io::Result<usize> {
        let pending = self.pieces.get(self.next..).unwrap_or_default();
        let mut slices = [IoSlice::new(&[]); WRITE_SLICES];
        let mut count = 0;
        for (slice, piece) in slices.iter_mut().zip(pending) {
            let Piece::Memory(bytes) = piece else { break };
            *slice = IoSlice::new(bytes);
            count += 1;
        }
        let slices = slices.get(..count).unwrap_or_default();
        let sent = match stream.plain().filter(|_| pending.len() > count) {
            None => stream.try_write_vectored(slices)?,
            // Let the following data share the last packet.
            Some(socket) => socket.try_io(Interest::WRITABLE, || send_with_more(socket, slices))?,
        };
        if sent == 0 { Err(io::ErrorKind::WriteZero.into()) } else { Ok(sent) }
    }

    /// Records that the next `sent` bytes were sent.
    fn advance(&mut self, sent: usize) {
        let mut left = sent;
        while let Some(piece) = self.pieces.get_mut(self.next) {
            let size = length(piece);
            if left < size {
                match piece {
                    Piece::Memory(bytes) => bytes.advance(left),
                    Piece::File(range) => {
                        range.position += left as u64;
                        range.len -= left;
                    }
                }
                break;
            }
            left -= size;
            self.drop_first();
        }
    }

    /// Releases the piece that has been sent.
    fn drop_first(&mut self) {
        if let Some(piece) = self.pieces.get_mut(self.next) {
            *piece = Piece::Memory(bytes::Bytes::new());
        }
        self.next += 1;
    }
}

fn length(piece: &Piece) -> usize {
    match piece {
        Piece::Memory(bytes) => bytes.len(),
        Piece::File(range) => range.len,
    }
}

/// Fills `buffer` from the start of the range.
fn read_range(range: &FileRange, buffer: &mut [u8]) -> Result<(), SendError> {
    let mut filled = 0;
    while filled < buffer.len() {
        match range.file.read_at(&mut buffer[filled..], range.position + filled as u64)? {
            0 => return Err(SendError::Cut { left: range.len }),
            count => filled += count,
        }
    }
    // A truncation is counted before it changes the file, so this also detects one during the read.
    if range.file.is_intact() { Ok(()) } else { Err(SendError::Cut { left: range.len }) }
}

/// Sends as much as the socket accepts and advances the range; `WouldBlock` if part of it remains.
fn send_range(stream: &TcpStream, range: &mut FileRange) -> Result<(), SendError> {
    if !range.file.is_intact() {
        return Err(SendError::Cut { left: range.len });
    }
    let (mut position, mut sent) = (range.position, 0);
    let outcome = stream.try_io(Interest::WRITABLE, || {
        sent = send_file(stream, range.file.as_fd(), &mut position, range.len)?;
        // Another attempt would look up the file's next pages before it finds the socket full.
        if (1..range.len).contains(&sent) && is_full(stream)? {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(())
    });
    range.position = position;
    range.len = range.len.saturating_sub(sent);
    outcome?;
    if sent == 0 {
        return Err(SendError::Cut { left: range.len });
    }
    Ok(())
}

#[cfg(target_os = "linux")]
fn send_with_more(stream: &TcpStream, slices: &[IoSlice<'_>]) -> io::Result<usize> {
    let flags = SendFlags::MORE | SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
    Ok(rustix::net::sendmsg(stream, slices, &mut SendAncillaryBuffer::default(), flags)?)
}

#[cfg(target_os = "linux")]
fn send_file(
    stream: &TcpStream,
    file: BorrowedFd<'_>,
    position: &mut u64,
    count: usize,
) -> io::Result<usize> {
    Ok(rustix::fs::sendfile(stream, file, Some(position), count)?)
}

/// Whether the socket is full. A short write can also mean that the file ended early.
#[cfg(target_os = "linux")]
fn is_full(stream: &TcpStream) -> io::Result<bool> {
    let mut poll_fds = [PollFd::new(stream, PollFlags::OUT)];
    Ok(rustix::event::poll(&mut poll_fds, Some(&Timespec::default()))? == 0)
}

#[cfg(not(target_os = "linux"))]
fn send_with_more(_: &TcpStream, _: &[IoSlice<'_>]) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(not(target_os = "linux"))]
fn is_full(_: &TcpStream) -> io::Result<bool> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(not(target_os = "linux"))]
fn send_file(_: &TcpStream, _: BorrowedFd<'_>, _: &mut u64, _: usize) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_wire::BatchFile;
    use std::fs::File;
    use std::io::Write;
    use std::os::fd::AsFd;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    struct Stored {
        file: File,
        is_intact: AtomicBool,
    }

    impl AsFd for Stored {
        fn as_fd(&self) -> BorrowedFd<'_> {
            self.file.as_fd()
        }
    }

    impl BatchFile for Stored {
        fn is_intact(&self) -> bool {
            self.is_intact.load(Ordering::Relaxed)
        }

        /// Returns short reads, as a partly cached file does.
        fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
            let count = buffer.len().min(50_000);
            base::page_cache::read_at(self.file.as_fd(), &mut buffer[..count], position)
        }
    }

    fn pattern(len: usize, salt: usize) -> Vec<u8> {
        (0..len).map(|index| (index * 7 + index / 251 + salt) as u8).collect()
    }

    fn stored(bytes: &[u8]) -> Arc<Stored> {
        let mut file = tempfile::tempfile().expect("a file");
        file.write_all(bytes).expect("written");
        Arc::new(Stored { file, is_intact: AtomicBool::new(true) })
    }

    fn range(file: &Arc<Stored>, position: u64, len: usize) -> Piece {
        Piece::File(FileRange { file: file.clone(), position, len })
    }

    /// Both ends of a connection; the sender's buffer is small.
    async fn connection() -> (Stream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("an address");
        let (reader, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
        let sender = accepted.expect("a connection").0;
        rustix::net::sockopt::set_socket_send_buffer_size(&sender, 20_000).expect("a socket");
        (sender.into(), reader.expect("a connection"))
    }

    /// Sends the whole response and returns how often the socket was full.
    async fn send_all(outgoing: &mut Outgoing, stream: &Stream) -> Result<usize, SendError> {
        let mut full = 0;
        while !outgoing.is_done() {
            match outgoing.send_to(stream) {
                Ok(()) => {}
                Err(SendError::Io(error)) if error.kind() == io::ErrorKind::WouldBlock => {
                    full += 1;
                    stream.writable().await?;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(full)
    }

    #[tokio::test]
    async fn memory_and_ranges_of_several_files_arrive_in_order_at_a_slow_reader() {
        let (first, second) = (pattern(3_000_000, 1), pattern(900_000, 2));
        let (a, b) = (stored(&first), stored(&second));
        let memory = |salt| Piece::Memory(pattern(5000, salt).into());
        let pieces = vec![
            memory(3),
            memory(4),
            range(&a, 17, 2_900_000),
            memory(5),
            range(&b, 0, 900_000),
            range(&a, 2_000_000, 1_000_000),
            memory(6),
        ];
        let expected = [
            &pattern(5000, 3)[..],
            &pattern(5000, 4),
            &first[17..2_900_017],
            &pattern(5000, 5),
            &second,
            &first[2_000_000..],
            &pattern(5000, 6),
        ]
        .concat();
        let mut outgoing = Outgoing::new(pieces);
        let (sender, mut reader) = connection().await;
        assert_eq!(Outgoing::memory_of([&outgoing], &sender), 20_000, "only memory is counted");
        let reading = async {
            let mut got = Vec::new();
            let mut room = vec![0; 30_000];
            while got.len() < expected.len() {
                let count = reader.read(&mut room).await.expect("read");
                assert_ne!(count, 0, "the connection ended after {} bytes", got.len());
                got.extend_from_slice(&room[..count]);
                tokio::task::yield_now().await;
            }
            got
        };
        let (sent, got) = tokio::join!(send_all(&mut outgoing, &sender), reading);
        assert!(sent.expect("all is sent") > 10, "the socket takes it in parts");
        assert!(got == expected);
        assert_eq!((Arc::strong_count(&a), Arc::strong_count(&b)), (1, 1), "what is gone is let go");
    }

    /// Sends the rest of a response over a connection without a socket. Returns the outcome and what arrived.
    async fn send_copied(outgoing: &mut Outgoing) -> (Result<usize, SendError>, Vec<u8>) {
        let [sender, reader] = Stream::pair();
        let sending = async {
            let outcome = send_all(outgoing, &sender).await;
            drop(sender);
            outcome
        };
        let reading = async {
            let mut got = Vec::new();
            while reader.read_buf(&mut got).await.expect("read") > 0 {}
            got
        };
        tokio::join!(sending, reading)
    }

    #[tokio::test]
    async fn ranges_are_copied_in_order_to_a_connection_without_sendfile() {
        let (bytes, large) = (pattern(900_000, 1), pattern(300_000, 2));
        let file = stored(&bytes);
        let pieces = vec![
            Piece::Memory("head".into()),
            range(&file, 17, 700_000),
            range(&file, 3, 5),
            Piece::Memory(large.clone().into()),
            range(&file, 600_000, 300_000),
            Piece::Memory("tail".into()),
        ];
        let expected =
            [&b"head"[..], &bytes[17..700_017], &bytes[3..8], &large[..], &bytes[600_000..], &b"tail"[..]]
                .concat();
        let mut outgoing = Outgoing::new(pieces);
        let (outcome, got) = send_copied(&mut outgoing).await;
        outcome.expect("all is sent");
        assert!(got == expected);
        assert_eq!(Arc::strong_count(&file), 1);
    }

    #[tokio::test]
    async fn copying_stops_at_a_truncation() {
        let bytes = pattern(400_000, 9);
        let (shortened, replaced) = (stored(&bytes), stored(&bytes));
        shortened.file.set_len(200_000).expect("cut");
        replaced.is_intact.store(false, Ordering::Relaxed);
        for (file, sent) in [(&shortened, TlsStream::WRITE_BYTES), (&replaced, 0)] {
            let mut outgoing = Outgoing::new(vec![range(file, 0, bytes.len())]);
            let (outcome, got) = send_copied(&mut outgoing).await;
            assert!(matches!(outcome, Err(SendError::Cut { .. })), "{outcome:?}");
            assert!(got[..] == bytes[..sent]);
        }
    }

    #[tokio::test]
    async fn a_range_truncated_while_sending_aborts_the_response() {
        let bytes = pattern(4_000_000, 9);
        let (shortened, replaced) = (stored(&bytes), stored(&bytes));
        for file in [&shortened, &replaced] {
            let mut outgoing = Outgoing::new(vec![range(file, 0, bytes.len())]);
            let (sender, mut reader) = connection().await;
            let sent = outgoing.send_to(&sender).expect_err("the socket takes a part only");
            assert!(matches!(sent, SendError::Io(full) if full.kind() == io::ErrorKind::WouldBlock));
            if Arc::ptr_eq(file, &shortened) {
                shortened.file.set_len(2_000_000).expect("cut");
            } else {
                replaced.is_intact.store(false, Ordering::Relaxed);
            }
            let reading = async {
                let mut got = Vec::new();
                reader.read_to_end(&mut got).await.expect("read");
                got
            };
            let sending = async {
                let outcome = send_all(&mut outgoing, &sender).await;
                drop(sender);
                outcome
            };
            let (outcome, got) = tokio::join!(sending, reading);
            assert!(matches!(outcome, Err(SendError::Cut { left }) if left >= 2_000_000), "{outcome:?}");
            assert!(got.len() <= 2_000_000 && bytes.starts_with(&got), "nothing else was sent");
        }
    }
}
