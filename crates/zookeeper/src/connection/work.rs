//! A connection's pending work: its request queue and its output. It is guarded by the connection's mutex, because several
//! threads process it.
use super::IN_FLIGHT_MAX;
use super::charge::OutputCharge;
use super::request_queue::RequestQueue;
use bytes::{Buf as _, BytesMut};
use net::Writer;
use std::sync::Arc;
use std::task::Waker;

/// Larger output is always written by the connection's task, because a direct write blocks further output.
const DIRECT_WRITE_BYTES_MAX: usize = 8 << 10;

/// A connection's pending work. A parked connection has none.
#[derive(Default)]
pub(super) struct Work {
    pub(super) buffer: BytesMut,
    /// Bytes that the connection's task has taken but not yet written.
    pub(super) taken: usize,
    pub(super) charge: Option<Box<OutputCharge>>,
    pub(super) line: RequestQueue,
    pub(super) outstanding: usize,
    /// Whether a thread is serving the reads at the head of the queue, or is about to.
    pub(super) draining: bool,
    /// Whether a queued read (an auth request) must complete before the next write is validated.
    pub(super) barrier: bool,
    /// Whether responses to reads between writes have ever outpaced the socket. From then on, no write is submitted past a read.
    pub(super) is_backpressured: bool,
    /// Whether the queued write is slow and must not be overtaken.
    pub(super) alone: bool,
    /// Whether a queued write closes the session.
    pub(super) closing_session: bool,
    pub(super) throttled: bool,
    /// Whether there is work that the connection's task has not seen.
    pub(super) woken: bool,
    pub(super) waker: Option<Waker>,
    /// Whether the connection's task is asleep and would wake only to write responses.
    pub(super) unattended: bool,
    /// The socket, shared with the connection's task.
    pub(super) socket: Option<Arc<Writer>>,
    /// The paths of recent requests. They are here so that a parked connection keeps none.
    pub(super) paths: traffic::NameSample,
}

impl Work {
    pub(super) fn unwritten(&self) -> usize {
        self.buffer.len() + self.taken
    }

    /// Writes the buffer directly, on behalf of the connection's task. Returns false if the task must be woken, for this output
    /// or other work.
    pub(super) fn write_unattended(&mut self) -> bool {
        let is_read_due = self.line.begins_with_read();
        let Some(socket) = self.socket.as_ref().filter(|_| self.unattended && !is_read_due) else {
            return false;
        };
        if self.buffer.len() > DIRECT_WRITE_BYTES_MAX {
            return false;
        }
        match socket.try_write(&self.buffer) {
            Ok(count) if count == self.buffer.len() => {
                self.buffer.clear();
                self.woken = false;
                true
            }
            Ok(count) => {
                self.buffer.advance(count);
                false
            }
            // The task will get the same error and handle it.
            Err(_) => false,
        }
    }

    /// Queues up to `wanted` writes, and returns how many were queued.
    pub(super) fn enqueue_writes(&mut self, wanted: usize) -> usize {
        // If the first write may pass the reads, so may the others.
        let count =
            if self.may_pass_reads() { wanted.min(IN_FLIGHT_MAX.saturating_sub(self.line.len())) } else { 0 };
        self.line.push_writes(count);
        count
    }

    /// Removes the first write. The thread that completed it has the exclusive right to serve the reads after it, because two
    /// threads would reorder the responses.
    pub(super) fn write_done(&mut self) {
        self.line.pop_write();
        self.alone = false;
        self.draining = true;
    }

    /// Records a new response. Returns whether the caller must deliver it or wake the connection's task.
    pub(super) fn note_response(&mut self) -> bool {
        !std::mem::replace(&mut self.woken, true) && self.waker.is_some()
    }

    /// Whether a read is at the head of the queue and no thread is serving it.
    pub(super) fn has_read_to_begin(&self) -> bool {
        !self.draining && self.line.begins_with_read()
    }

    /// Whether a write may be submitted while reads may be queued. Those reads must be certain to be served before the write is
    /// applied, either by the completion of an earlier write or by the thread that is already serving them.
    fn may_pass_reads(&self) -> bool {
        if self.alone {
            return false;
        }
        if !self.line.has_reads() && !self.draining {
            return true;
        }
        let will_be_drained = self.draining || !self.line.begins_with_read();
        will_be_drained && !self.is_backpressured && !self.barrier
    }

    /// Whether no work is left, either for the connection's task or for an in-flight write.
    pub(super) fn is_done(&self) -> bool {
        self.unwritten() == 0
            && self.line.is_empty()
            && self.outstanding == 0
            && !self.draining
            && !self.closing_session
            && !self.woken
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection::request_queue::tests::line;
    use tokio::io::AsyncReadExt as _;
    use tokio::net::{TcpListener, TcpStream};

    #[test]
    fn reads_after_a_write_are_left_to_the_thread_that_completes_it() {
        let mut work = Work { line: line("w1"), ..Work::default() };
        assert!(!work.has_read_to_begin());
        work.write_done();
        assert!(!work.has_read_to_begin(), "two threads could reorder the responses");
    }

    #[test]
    fn writes_are_queued_together_up_to_the_limit_and_pass_no_unserved_read() {
        let mut work = Work::default();
        assert_eq!(
            [IN_FLIGHT_MAX - 2, 5, 1].map(|wanted| work.enqueue_writes(wanted)),
            [IN_FLIGHT_MAX - 2, 2, 0]
        );
        assert_eq!(work.line.len(), IN_FLIGHT_MAX);
        assert_eq!(Work { line: line("1"), ..Work::default() }.enqueue_writes(3), 0);
    }

    #[tokio::test]
    async fn output_that_the_socket_does_not_accept_is_left_to_the_task() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("an address");
        let (client, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
        let mut client = client.expect("a connection");
        let stream = net::Stream::from(accepted.expect("a connection").0);
        stream.writable().await.expect("a writable socket");
        let (_reader, socket) = stream.into_split();
        let socket = Arc::new(socket);
        let mut work = Work {
            buffer: BytesMut::from("answer"),
            woken: true,
            unattended: true,
            socket: Some(socket.clone()),
            ..Work::default()
        };

        let mut filled = 0;
        while let Ok(count) = socket.try_write(&[0; 4096]) {
            filled += count;
        }
        assert!(!work.write_unattended());
        assert_eq!((&work.buffer[..], work.woken), (&b"answer"[..], true));

        client.read_exact(&mut vec![0; filled]).await.expect("what was written");
        writable(&socket).await;
        assert!(work.write_unattended());
        assert!(work.buffer.is_empty() && !work.woken);
        let mut response = [0; 6];
        client.read_exact(&mut response).await.expect("the response");
        assert_eq!(&response, b"answer");

        work.buffer.extend_from_slice(b"answer");
        work.unattended = false;
        assert!(!work.write_unattended(), "the task is up");
    }

    async fn writable(socket: &Writer) {
        let Writer::Plain(half) = socket else { panic!("it has no TLS") };
        half.writable().await.expect("a writable socket");
    }
}
