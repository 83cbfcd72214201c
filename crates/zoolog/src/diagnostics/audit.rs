//! Writes audit lines on a separate thread, because the callers must not block: some hold the tree lock.
//!
//! Invariant: at most [`QUEUED_BYTES_MAX`] are queued. Further lines are dropped, and a line in their place reports how many.
use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The targets of tracing whose lines are the audit log: changes of znodes, decisions of the authorizer, and changes of schemas.
pub(crate) const TARGETS: [&str; 3] = ["zookeeper.audit", "kafka.authorizer.logger", "schema.registry.audit"];

/// The maximum size of the queued lines.
const QUEUED_BYTES_MAX: usize = 16 << 20;
/// How long the process waits for the last lines before it exits.
const LAST_LINES_TIMEOUT: Duration = Duration::from_secs(2);

/// A message to the writer.
enum Piece {
    Line(Vec<u8>),
    /// A flush request, which is acknowledged once everything before it is written.
    End(Sender<()>),
}

/// The queue in front of the writer.
#[derive(Clone)]
struct Queue {
    pieces: Sender<Piece>,
    bytes: Arc<AtomicUsize>,
    left_out: Arc<AtomicU64>,
}

/// Created with the first line; `None` if the thread could not be started.
static QUEUE: OnceLock<Option<Queue>> = OnceLock::new();

fn start() -> Option<Queue> {
    let (queue, pieces) = queue();
    let writer = queue.clone();
    let thread = std::thread::Builder::new().name("audit".to_owned());
    thread.spawn(move || write_out(&pieces, &writer, io::stderr())).ok()?;
    Some(queue)
}

/// Waits briefly until everything is written.
pub(crate) fn finish() {
    let Some(Some(queue)) = QUEUE.get() else { return };
    let (done, written) = channel();
    if queue.pieces.send(Piece::End(done)).is_ok() {
        // A timeout means that standard error is not being read.
        let _in_time = written.recv_timeout(LAST_LINES_TIMEOUT);
    }
}

fn queue() -> (Queue, Receiver<Piece>) {
    let (pieces, receiver) = channel();
    (Queue { pieces, bytes: Arc::default(), left_out: Arc::default() }, receiver)
}

impl Queue {
    fn put(&self, line: &[u8]) {
        let before = self.bytes.fetch_add(line.len(), Relaxed);
        let is_taken =
            before + line.len() <= QUEUED_BYTES_MAX && self.pieces.send(Piece::Line(line.to_vec())).is_ok();
        if !is_taken {
            self.bytes.fetch_sub(line.len(), Relaxed);
            self.left_out.fetch_add(1, Relaxed);
        }
    }
}

fn write_out(pieces: &Receiver<Piece>, queue: &Queue, mut out: impl Write) {
    // Write errors are ignored, because this is where errors would be reported.
    for piece in pieces {
        match piece {
            Piece::Line(line) => {
                let _written = out.write_all(&line);
                queue.bytes.fetch_sub(line.len(), Relaxed);
            }
            Piece::End(done) => {
                let _waits = done.send(());
            }
        }
        let left_out = queue.left_out.swap(0, Relaxed);
        if left_out > 0 {
            let message = format!("dropped {left_out} lines because the output could not keep up");
            let _written = match super::is_json() {
                true => out.write_all((super::json::error("zookeeper.audit", &message) + "\n").as_bytes()),
                false => writeln!(out, "ERROR zookeeper.audit: {message}"),
            };
        }
    }
}

/// Receives the output of one event.
pub(super) struct Line;

impl Write for Line {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match QUEUE.get_or_init(start) {
            Some(queue) => queue.put(line),
            None => io::stderr().write_all(line)?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_lines_are_replaced_by_a_count() {
        let (queue, pieces) = queue();
        queue.put(b"first\n");
        queue.put(&vec![b'x'; QUEUED_BYTES_MAX]);
        queue.put(b"second\n");
        let mut out = Vec::new();
        // The writer ends when all senders are gone, so drop this one.
        let Queue { bytes, left_out, pieces: sender } = queue;
        drop(sender);
        let writer = Queue { pieces: channel().0, bytes: bytes.clone(), left_out };
        write_out(&pieces, &writer, &mut out);
        let text = String::from_utf8(out).expect("text");
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!((lines[0], lines[2]), ("first", "second"));
        assert!(lines[1].contains("dropped 1 lines"), "{lines:?}");
        assert_eq!(bytes.load(Relaxed), 0);
    }
}
