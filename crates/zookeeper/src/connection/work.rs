//! What a connection has on hand: its requests in line and its output. It lies under the connection's mutex, and several may do a part of it.
use super::LINE_MAX;
use super::request_queue::RequestQueue;
use bytes::{Buf as _, BytesMut};
use net::Writer;
use std::sync::Arc;
use std::task::Waker;

/// More output than this is always written by the connection's task, because nothing can be put out meanwhile.
const DIRECT_WRITE_BYTES_MAX: usize = 8 << 10;

/// A connection that rests has none.
#[derive(Default)]
pub(super) struct Work {
    pub(super) buffer: BytesMut,
    /// Bytes that the connection's task has taken out and not yet written.
    pub(super) taken: usize,
    pub(super) line: RequestQueue,
    pub(super) outstanding: usize,
    /// Whether somebody is answering the reads at the head of the line, or about to begin with them.
    pub(super) draining: bool,
    /// Whether a read in line must be answered before the next write is judged (auth).
    pub(super) barrier: bool,
    /// Whether answers to reads between writes have once outrun the socket; from then on no write is submitted past a read.
    pub(super) cautious: bool,
    /// Whether the write in line takes a while, and nothing may pass it.
    pub(super) alone: bool,
    /// Whether a write in line ends the session.
    pub(super) closing_session: bool,
    pub(super) throttled: bool,
    /// Whether there is something to do that the connection's task has not seen.
    pub(super) woken: bool,
    pub(super) waker: Option<Waker>,
    /// Whether the connection's task sleeps with nothing to do but to write what is answered.
    pub(super) unattended: bool,
    /// The socket's other holder is the connection's task.
    pub(super) socket: Option<Arc<Writer>>,
}

impl Work {
    pub(super) fn unwritten(&self) -> usize {
        self.buffer.len() + self.taken
    }

    /// Writes what is in the buffer in the place of the connection's task; false if that has to see to it, or to something else.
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
            // The task meets the same and knows what it means.
            Err(_) => false,
        }
    }

    /// Puts up to so many writes in line; how many.
    pub(super) fn line_up_writes(&mut self, wanted: usize) -> usize {
        // What lets the first pass lets those behind it.
        let count =
            if self.may_pass_reads() { wanted.min(LINE_MAX.saturating_sub(self.line.len())) } else { 0 };
        self.line.push_writes(count);
        count
    }

    /// Takes out the write that is first in line. Whoever completed it answers the reads behind it, and nobody else begins with them
    /// meanwhile: two would mix up the answers.
    pub(super) fn write_done(&mut self) {
        self.line.pop_write();
        self.alone = false;
        self.draining = true;
    }

    /// Notes that there is an answer; whether somebody must see to it for the connection's task.
    pub(super) fn note_answer(&mut self) -> bool {
        !std::mem::replace(&mut self.woken, true) && self.waker.is_some()
    }

    /// Whether a read is first in line and nobody is at it.
    pub(super) fn has_read_to_begin(&self) -> bool {
        !self.draining && self.line.begins_with_read()
    }

    /// Whether a write may be submitted while there may be reads in line. Somebody must be sure to answer these before the write
    /// is applied: the completion of a write before them, or who is at it already.
    fn may_pass_reads(&self) -> bool {
        if self.alone {
            return false;
        }
        if !self.line.has_reads() && !self.draining {
            return true;
        }
        let will_be_drained = self.draining || !self.line.begins_with_read();
        will_be_drained && !self.cautious && !self.barrier
    }

    /// Whether nothing is left to do, be it by the connection's task or by a write that is under way.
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
    fn reads_behind_a_write_are_left_to_whoever_completes_it() {
        let mut work = Work { line: line("w1"), ..Work::default() };
        assert!(!work.has_read_to_begin());
        work.write_done();
        assert!(!work.has_read_to_begin(), "two would answer them in any order");
    }

    #[test]
    fn writes_get_in_line_together_as_far_as_there_is_room_and_pass_no_read_that_nobody_answers() {
        let mut work = Work::default();
        assert_eq!([LINE_MAX - 2, 5, 1].map(|wanted| work.line_up_writes(wanted)), [LINE_MAX - 2, 2, 0]);
        assert_eq!(work.line.len(), LINE_MAX);
        assert_eq!(Work { line: line("1"), ..Work::default() }.line_up_writes(3), 0);
    }

    #[tokio::test]
    async fn what_the_socket_does_not_take_is_left_to_the_task() {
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
        let mut answer = [0; 6];
        client.read_exact(&mut answer).await.expect("the answer");
        assert_eq!(&answer, b"answer");

        work.buffer.extend_from_slice(b"answer");
        work.unattended = false;
        assert!(!work.write_unattended(), "the task is up");
    }

    async fn writable(socket: &Writer) {
        let Writer::Plain(half) = socket else { panic!("it has no TLS") };
        half.writable().await.expect("a writable socket");
    }
}
