//! The node's side of a simulated client connection: requests are encoded and passed to the ZooKeeper front end, and its output
//! is sent back.
//!
//! Invariant: there is no protocol logic here. The front end handles ordering, sessions and watches; this module only translates,
//! and lets an injected bug falsify responses.
use super::{Body, Operation, Sent, ServerMessage, wire};
use crate::nodes::mutant::Tamper;
use crate::nodes::network::{Network, Packet};
use base::Mutex;
use bytes::{Buf, Bytes, BytesMut};
use ensemble::Ensemble;
use jute::{ReplyHeader, Wire, xid};
use net::Stream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::task::JoinHandle;
use tree::SessionId;

/// The session ID that requests a new session.
pub(super) const NO_SESSION: SessionId = SessionId(0);

/// The connection. Dropping it closes the client's end.
pub(in crate::nodes) struct Connection {
    line: Arc<Line>,
    reader_task: JoinHandle<()>,
}

/// The state shared by the sending and receiving halves.
struct Line {
    network: Arc<Network>,
    /// Whether the process still runs; what it did not send by its end is never sent.
    alive: Arc<AtomicBool>,
    tamper: Arc<Tamper>,
    client: usize,
    number: u64,
    stream: Stream,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    in_flight: Vec<PendingRequest>,
    /// Whether the session was opened through another connection.
    has_moved: bool,
    /// The largest zxid that the client has seen on this connection.
    reported: i64,
}

struct PendingRequest {
    xid: u32,
    operation: Operation,
    /// The tree's zxid when the request arrived.
    came_at: i64,
}

impl Connection {
    /// The client's end of a connection to the front end. Must be called inside the node's runtime.
    pub(in crate::nodes) fn new(
        network: Arc<Network>,
        alive: Arc<AtomicBool>,
        tamper: Arc<Tamper>,
        (client, number): (usize, u64),
        stream: Stream,
    ) -> Connection {
        let line = Arc::new(Line { network, alive, tamper, client, number, stream, state: Mutex::default() });
        Connection { reader_task: tokio::spawn(line.clone().receive()), line }
    }

    /// Handles a message from the client.
    pub(in crate::nodes) fn take(&self, sent: Sent, ensemble: &Ensemble) {
        let frame = match sent {
            Sent::Open { session, password, timeout_ms, last_zxid } => {
                self.line.state.lock().has_moved = session != NO_SESSION;
                wire::opening(session, password, timeout_ms, last_zxid)
            }
            Sent::Request { xid, operation } => {
                let (frame, came_at) =
                    (wire::request(xid, &operation), ensemble.read(|view| view.last_zxid().0));
                self.line.state.lock().in_flight.push(PendingRequest { xid, operation, came_at });
                frame
            }
            Sent::Close => return,
        };
        // Clients have few small requests in flight, so there is buffer space. The receiving half reports a closed connection.
        let _closed = self.line.stream.try_write(&frame);
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.reader_task.abort();
    }
}

impl Line {
    /// Forwards the front end's output to the client until the connection closes.
    async fn receive(self: Arc<Self>) {
        let (mut arrived, mut is_open) = (BytesMut::new(), false);
        while self.stream.read_buf(&mut arrived).await.is_ok_and(|count| count > 0) {
            while let Some(frame) = next_frame(&mut arrived) {
                let message = if is_open { self.packet(frame) } else { wire::opened(frame) };
                is_open = true;
                self.send(message);
            }
        }
        self.send(ServerMessage::Gone);
    }

    fn packet(&self, mut frame: Bytes) -> ServerMessage {
        let header = ReplyHeader::decode(&mut frame).expect("each packet begins with a header");
        let mut state = self.state.lock();
        let reported = state.reported;
        state.reported = reported.max(header.zxid);
        if header.xid == xid::WATCH_EVENT {
            return ServerMessage::Event(wire::event(header.zxid, frame));
        }
        let at = state.in_flight.iter().position(|it| wire::xid_of(it.xid, &it.operation) == header.xid);
        let at =
            at.unwrap_or_else(|| panic!("client {} got an unsolicited response: {header:?}", self.client));
        let PendingRequest { xid, operation, came_at } = state.in_flight.remove(at);
        let (zxid, body) = match (wire::body(&operation, header.err, frame), &operation) {
            (body @ Body::Failed { .. }, _) => (self.tamper.refused_at(header.zxid, came_at, reported), body),
            (body, Operation::Get { path, .. }) => self.tamper.show(path, header.zxid, body, state.has_moved),
            (body, _) => (header.zxid, body),
        };
        ServerMessage::Reply { xid, zxid, body }
    }

    fn send(&self, message: ServerMessage) {
        if self.alive.load(Relaxed) {
            self.network.carry(Packet::ToClient { client: self.client, connection: self.number, message });
        }
    }
}

/// The first frame without its length prefix, once it is complete.
fn next_frame(arrived: &mut BytesMut) -> Option<Bytes> {
    let (length, rest) = arrived.split_first_chunk()?;
    let length = u32::from_be_bytes(*length) as usize;
    (rest.len() >= length).then(|| {
        arrived.advance(size_of::<u32>());
        arrived.split_to(length).freeze()
    })
}
