//! Connects the quorum's pipelined fetches to the network: measures the round trip, and keeps responses in order.
use super::Replica;
use super::driver::QuorumDriver;
use kafka_wire::Request;
use kafka_wire::messages::fetch::{FetchTiming, PipelinedFetch};
use log::Batch;
use net::RoundTrip;
use quorum::message::Pipelined;
use quorum::{Event, FetchWindow};
use tokio::sync::oneshot;

const _: () = assert!(net::FETCH_WINDOW_MAX == quorum::MAX_FETCH_WINDOW);

/// After this many writes that were each the only one in flight, even a near follower pipelines. It then requests the commit and the
/// next write in one packet. With concurrent writes, the larger batches of a single fetch save more.
const SERIAL_WRITES_MIN: u32 = 32;
const SERIAL_WINDOW: usize = 2;

/// A follower's state.
#[derive(Default)]
pub(super) struct Pipelining {
    round_trip: RoundTrip,
    /// See [`SERIAL_WRITES_MIN`].
    serial_writes: u32,
    /// The leader's time in its last response, which pipelined fetches return: see `confirmed`.
    leader_time_ms: i64,
    /// Completes when the response to the newest pipelined fetch has been handled.
    newest: Option<oneshot::Receiver<()>>,
}

/// A pipelined fetch's position among the responses. Dropping it lets the next response be handled.
pub(super) struct ResponseOrder {
    previous: Option<oneshot::Receiver<()>>,
    _handled: oneshot::Sender<()>,
}

/// The timing of a completed fetch, in monotonic microseconds.
pub(super) struct Sample {
    pub(super) sent_us: u64,
    pub(super) received_us: u64,
    pub(super) at_leader: FetchTiming,
}

/// The pipelining parameters of a fetch; `None` for a plain one.
pub(super) fn attached(field: &PipelinedFetch) -> Option<Pipelined> {
    let interval_ms = u64::try_from(field.interval_ms).unwrap_or(0);
    (field.sequence > 0).then_some(Pipelined { sequence: field.sequence.unsigned_abs(), interval_ms })
}

impl Pipelining {
    /// Marks a fetch as pipelined, and returns its position among the responses.
    pub(super) fn attach(
        &mut self,
        request: &mut Request,
        Pipelined { sequence, interval_ms }: Pipelined,
    ) -> ResponseOrder {
        if let Request::Fetch(fetch) = request {
            fetch.pipelined = PipelinedFetch {
                sequence: sequence.cast_signed(),
                interval_ms: i32::try_from(interval_ms).unwrap_or(0),
                received_time_ms: self.leader_time_ms,
            };
        }
        let (handled, receiver) = oneshot::channel();
        ResponseOrder { previous: self.newest.replace(receiver).filter(|_| sequence > 1), _handled: handled }
    }
}

impl ResponseOrder {
    /// Waits until all earlier responses of the pipeline have been handled.
    pub(super) async fn wait(&mut self) {
        if let Some(previous) = self.previous.take() {
            let _dropped = previous.await;
        }
    }
}

impl Replica {
    /// Whether the leader is so distant that this node pipelines its fetches.
    pub(crate) fn has_distant_leader(&self) -> bool {
        self.consensus.lock().quorum.fetch_window().size > SERIAL_WINDOW
    }
}

impl QuorumDriver<'_> {
    /// Adapts the fetch window to a response of the current leader, whose high watermark is `committed`.
    pub(super) fn record_fetch(&mut self, sample: Sample, batches: &[Batch], committed: i64) {
        let pipelining = &mut self.consensus.pipelining;
        pipelining.leader_time_ms = sample.at_leader.time_ms;
        pipelining.serial_writes = match batches {
            [] => pipelining.serial_writes,
            [only] if only.start_offset() <= committed => pipelining.serial_writes.saturating_add(1),
            _ => 0,
        };
        let size_min = if pipelining.serial_writes >= SERIAL_WRITES_MIN { SERIAL_WINDOW } else { 1 };
        let bytes = batches.iter().map(Batch::size).sum();
        let round_trip = &mut pipelining.round_trip;
        round_trip.record(sample.sent_us, sample.received_us, sample.at_leader.held_us, bytes);
        let window = match self.replica.cluster.pipelines_fetches {
            true => {
                FetchWindow { size: round_trip.window().max(size_min), interval_ms: round_trip.interval_ms() }
            }
            false => FetchWindow::SINGLE,
        };
        if window != self.quorum().fetch_window() {
            tracing::debug!(window = window.size, "the number of znode log fetches in flight changes");
            self.take(Event::FetchWindow(window));
        }
    }
}
