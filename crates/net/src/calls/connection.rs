//! An open connection to a peer: queued requests are sent in one vectored write, and responses are matched to them in order.
//!
//! Invariants: a response belongs to the oldest in-flight request and carries its correlation ID, or the connection is closed.
//! Outgoing records are not copied, and an incoming response is one contiguous buffer. A connection is replaced before its SASL
//! session expires, but only when no request is in flight, so no call fails or changes its order.
use super::lane::{Calls, Queued};
use super::rejection::Rejections;
use super::tcp::RESPONSE_BYTES_MAX;
use crate::Stream;
use base::read_buffers;
use bytes::{Buf, Bytes};
use kafka_wire::{BadSize, DecodeError, Frames};
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::time::Duration;
use tokio::io::Interest;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// The buffer for a response up to this size is allocated up front, so that its bytes are never moved. It is the usual maximum of
/// a fetch.
const UPFRONT_BYTES: usize = 16 << 20;
/// The maximum number of slices in one system call.
const WRITE_SLICES: usize = 64;
/// How many calls are taken from the queue at once.
const TAKEN_MAX: usize = 64;
/// How long a partially received response may stall. Data from a host that returns after a network partition takes longer to
/// resume.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);
/// How long after its deadline a response may complete, as long as it keeps arriving.
const ARRIVAL_MAX: Duration = Duration::from_secs(30);

/// How a connection ended.
pub(crate) enum End {
    /// There were no calls for a long time.
    Idle,
    /// Its SASL session will expire, so the waiting calls need a new connection.
    Expiring,
    /// The transport was dropped.
    Dropped,
    /// A call is overdue.
    Overdue,
    /// The peer closed it.
    Closed,
    /// It failed, or the peer sent an invalid response.
    Broken(String),
}

impl End {
    /// A process that exits with unread requests in its sockets resets its connections.
    fn of(error: &io::Error) -> End {
        match error.kind() {
            io::ErrorKind::ConnectionReset | io::ErrorKind::ConnectionAborted | io::ErrorKind::BrokenPipe => {
                End::Closed
            }
            _ => End::Broken(format!("the connection failed: {error}")),
        }
    }
}

/// An invalid response.
#[derive(Debug, thiserror::Error)]
pub(super) enum BadResponse {
    #[error("the response is not in the expected protocol ({0}); check the port and whether it uses TLS")]
    Size(#[from] BadSize),
    #[error("the response cannot be read: {0}")]
    Unreadable(#[from] DecodeError),
    #[error("received a response with correlation ID {got}, expected {expected}")]
    OutOfOrder { got: i32, expected: i32 },
    #[error("received an unsolicited response")]
    Unsolicited,
}

/// Serves calls until the connection ends. Returns how it ended and the number of responses received.
pub(crate) async fn run_connection(
    stream: &Stream,
    calls: &mut Calls,
    queue: &mut mpsc::UnboundedReceiver<Queued>,
    idle_max: Duration,
    renew_at: Option<Instant>,
    rejections: &mut Rejections,
) -> (End, u64) {
    let frames =
        Frames::new(RESPONSE_BYTES_MAX, UPFRONT_BYTES).with_buffers(read_buffers::take, read_buffers::freeze);
    let mut connection = Connection {
        stream,
        rejections,
        frames,
        outbox: VecDeque::new(),
        responses: 0,
        arrived: 0,
        late: None,
        renew_at,
    };
    let end = connection.run(calls, queue, idle_max).await;
    (end, connection.responses)
}

struct Connection<'a> {
    stream: &'a Stream,
    rejections: &'a mut Rejections,
    frames: Frames,
    /// The data to write.
    outbox: VecDeque<Bytes>,
    responses: u64,
    /// The number of bytes received.
    arrived: u64,
    /// The response that is overdue but still arriving.
    late: Option<OverdueResponse>,
    /// When the connection stops sending requests, if its session has a limited lifetime.
    renew_at: Option<Instant>,
}

struct OverdueResponse {
    since: Instant,
    /// The bytes received at the last check, and the time of the next check.
    arrived: u64,
    next_check: Instant,
}

impl Connection<'_> {
    async fn run(
        &mut self,
        calls: &mut Calls,
        queue: &mut mpsc::UnboundedReceiver<Queued>,
        idle_max: Duration,
    ) -> End {
        let mut idle_at = Instant::now() + idle_max;
        let timer = tokio::time::sleep_until(idle_at);
        tokio::pin!(timer);
        let mut taken = Vec::new();
        loop {
            if !self.is_expiring(calls) {
                self.send(calls);
            } else if calls.sent.is_empty() && !calls.waiting.is_empty() {
                return End::Expiring;
            }
            if let Err(error) = self.write() {
                return End::of(&error);
            }
            let again = self.late.as_ref().map(|late| late.next_check);
            let next_check =
                calls.next_check().map_or(idle_at, |due| again.map_or(due, |again| due.max(again)));
            // A timer that fires early is harmless, so it is not moved for every request.
            if next_check < timer.deadline() || timer.is_elapsed() {
                timer.as_mut().reset(next_check);
            }
            let interest = if self.outbox.is_empty() {
                Interest::READABLE
            } else {
                Interest::READABLE | Interest::WRITABLE
            };
            tokio::select! {
                count = queue.recv_many(&mut taken, TAKEN_MAX) => {
                    if count == 0 {
                        return End::Dropped;
                    }
                    taken.drain(..).for_each(|call| calls.push(call));
                }
                ready = self.stream.ready(interest) => {
                    if let Err(error) = ready {
                        return End::of(&error);
                    }
                    if let Some(end) = self.read(calls) {
                        return end;
                    }
                    if calls.is_empty() {
                        idle_at = Instant::now() + idle_max;
                    }
                }
                () = &mut timer => {
                    let now = Instant::now();
                    if now < next_check {
                        continue;
                    }
                    if !calls.is_overdue(now) {
                        self.late = None;
                    } else if !self.is_making_progress(now) {
                        return End::Overdue;
                    }
                    if calls.is_empty() && idle_at <= now {
                        return End::Idle;
                    }
                }
            }
        }
    }

    /// A new connection always sends its first requests, so that a very short session cannot prevent progress.
    fn is_expiring(&self, calls: &Calls) -> bool {
        self.renew_at.is_some_and(|at| at <= Instant::now() && (self.responses > 0 || !calls.sent.is_empty()))
    }

    /// Whether the overdue response has started to arrive and is making progress.
    fn is_making_progress(&mut self, now: Instant) -> bool {
        let before = self.late.take();
        let since = before.as_ref().map_or(now, |late| late.since);
        let stands_still = self.frames.is_empty() || before.is_some_and(|late| late.arrived == self.arrived);
        if stands_still || now >= since + ARRIVAL_MAX {
            return false;
        }
        self.late = Some(OverdueResponse { since, arrived: self.arrived, next_check: now + STALL_TIMEOUT });
        true
    }

    /// Moves all waiting calls to the outbox.
    fn send(&mut self, calls: &mut Calls) {
        for mut call in calls.waiting.drain(..) {
            self.outbox.extend(std::mem::take(&mut call.chunks));
            calls.sent.push_back(call);
        }
    }

    /// Writes as much as the socket accepts.
    fn write(&mut self) -> io::Result<()> {
        while !self.outbox.is_empty() {
            let mut slices = [IoSlice::new(&[]); WRITE_SLICES];
            let mut count = 0;
            for (slice, chunk) in slices.iter_mut().zip(&self.outbox) {
                *slice = IoSlice::new(chunk);
                count += 1;
            }
            let mut written = match self.stream.try_write_vectored(slices.get(..count).unwrap_or_default()) {
                Ok(written) => written,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error),
            };
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            while let Some(chunk) = self.outbox.front_mut() {
                if written < chunk.len() {
                    chunk.advance(written);
                    break;
                }
                written -= chunk.len();
                self.outbox.pop_front();
            }
        }
        Ok(())
    }

    /// Reads the available data. Returns the reason if the connection has ended.
    fn read(&mut self, calls: &mut Calls) -> Option<End> {
        loop {
            let end = match self.frames.fill(|room| self.stream.try_read_buf(room)) {
                Ok(0) => End::Closed,
                Ok(count) => {
                    self.arrived += count as u64;
                    match self.handle_response(calls) {
                        Ok(()) => continue,
                        Err(error) => End::Broken(error.to_string()),
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return None,
                Err(error) => End::of(&error),
            };
            return Some(end);
        }
    }

    /// Delivers the received responses to their callers.
    fn handle_response(&mut self, calls: &mut Calls) -> Result<(), BadResponse> {
        while let Some(frame) = self.frames.next_frame()? {
            let Queued { api, version, correlation_id: expected, .. } =
                *calls.sent.front().ok_or(BadResponse::Unsolicited)?;
            let (got, mut response) = kafka_wire::decode_response(api, version, frame)?;
            if got != expected {
                return Err(BadResponse::OutOfOrder { got, expected });
            }
            if let Some(call) = calls.sent.pop_front() {
                self.responses += 1;
                // Kafka reads no further request of a connection during its throttle time (KIP-219).
                let throttle = response.throttle_time();
                if call.restarted_timeout.is_some() && !(calls.sent.is_empty() && throttle.is_zero()) {
                    calls.restarted = Some(Instant::now() + throttle);
                }
                self.rejections.on_response(&response);
                // The caller may have stopped waiting.
                let _unread = call.reply.send(Ok(response));
            }
        }
        Ok(())
    }
}
