//! The load generator: one thread with many connections that each keep a window of requests in flight. It checks the xid, error
//! code and length of every response.
use super::script::Script;
use super::session::Session;
use crate::connection::{self, Connection, is_readable};
use crate::kafka::meter::histogram;
use anyhow::{Context as _, Result, ensure};
use base::SystemClock;
use hdrhistogram::Histogram;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

/// The run fails if there is no response for this long.
const TIMEOUT: Duration = Duration::from_secs(30);
/// xids wrap around and stay positive.
const XIDS: u64 = 1 << 30;

/// When to stop sending. In-flight requests are still awaited.
#[derive(Clone, Debug)]
pub(super) enum End {
    /// After a time.
    After(Duration),
    /// After this many requests on each connection.
    Counts(Vec<u64>),
}

/// The results of a load.
pub(super) struct Outcome {
    pub(super) operations: u64,
    /// From the first request to the last response.
    pub(super) elapsed_us: u64,
    pub(super) latency_us: Histogram<u64>,
    /// Requests by connection.
    pub(super) counts: Vec<u64>,
}

/// One connection of a load.
struct Pipeline {
    connection: Connection,
    /// Frames to send, and how many of their bytes the socket has accepted.
    outbox: Vec<u8>,
    written: usize,
    /// The requests since the session began, which determine the xids.
    xids_sent: u64,
    xids_completed: u64,
    /// The requests of this load.
    sent: u64,
    /// For each in-flight request: the time from which its latency counts, and the expected response length.
    waiting: VecDeque<(u64, usize)>,
}

impl Pipeline {
    fn send(&mut self, script: &Script, connection: usize, time_us: u64) {
        self.xids_sent += 1;
        let response_bytes = script.put(connection, self.sent, xid(self.xids_sent), &mut self.outbox);
        self.sent += 1;
        self.waiting.push_back((time_us, response_bytes));
    }

    /// Reads the available data, and returns the number of responses.
    fn receive(&mut self, now_us: u64, latency_us: &mut Histogram<u64>) -> Result<u64> {
        let before = self.xids_completed;
        self.connection.fill()?;
        while let Some(at) = self.connection.next_response()? {
            let (time_us, length) = self.waiting.pop_front().context("unexpected response")?;
            self.xids_completed += 1;
            check(self.connection.response(at), xid(self.xids_completed), length)?;
            latency_us.saturating_record(now_us.saturating_sub(time_us).max(1));
        }
        Ok(self.xids_completed - before)
    }
}

fn xid(number: u64) -> i32 {
    (number % XIDS) as i32 + 1
}

/// Checks that a response has the expected xid and length, and no error.
fn check(frame: &[u8], expected: i32, length: usize) -> Result<()> {
    let (xid, error) = header(frame)?;
    ensure!(xid == expected, "a response to {xid} instead of {expected}");
    ensure!(error == 0, "a request failed with {error}");
    ensure!(frame.len() == length, "a response has {} bytes instead of {length}", frame.len());
    Ok(())
}

/// The xid and the error code of a reply header, which has the zxid between them.
fn header(frame: &[u8]) -> Result<(i32, i32)> {
    let word =
        |at: usize| frame.get(at..at + 4).and_then(|word| word.try_into().ok()).map(i32::from_be_bytes);
    Ok((word(0).context("an xid")?, word(12).context("an error")?))
}

/// Connections with one session each, spread round-robin over the nodes.
pub(super) struct Load<'a> {
    clock: &'a SystemClock,
    pipelines: Vec<Pipeline>,
    latency_us: Histogram<u64>,
}

impl<'a> Load<'a> {
    pub(super) fn open(clock: &'a SystemClock, nodes: &[SocketAddr], connections: usize) -> Result<Load<'a>> {
        let mut pipelines = Vec::with_capacity(connections);
        for address in nodes.iter().cycle().take(connections) {
            let connection = Connection::new(Session::open(*address)?.into_stream())?;
            let (outbox, waiting) = (Vec::new(), VecDeque::new());
            pipelines.push(Pipeline {
                connection,
                outbox,
                written: 0,
                xids_sent: 0,
                xids_completed: 0,
                sent: 0,
                waiting,
            });
        }
        Ok(Load { clock, pipelines, latency_us: histogram()? })
    }

    /// Runs one script to its end.
    pub(super) fn run(&mut self, script: &Script, window: usize, end: &End) -> Result<Outcome> {
        self.latency_us.reset();
        self.pipelines.iter_mut().for_each(|pipeline| pipeline.sent = 0);
        let begun = crate::now_us(self.clock);
        let last = self.closed(script, window, end, begun)?;
        let counts: Vec<u64> = self.pipelines.iter().map(|pipeline| pipeline.sent).collect();
        Ok(Outcome {
            operations: counts.iter().sum(),
            elapsed_us: (last - begun).max(1),
            latency_us: self.latency_us.clone(),
            counts,
        })
    }

    /// Keeps every window full until the end. Returns the time of the last response.
    fn closed(&mut self, script: &Script, window: usize, end: &End, begun: u64) -> Result<u64> {
        let mut last = begun;
        let mut now = begun;
        for number in 0..self.pipelines.len() {
            self.fill(number, script, window, end, begun, now)?;
        }
        while self.pipelines.iter().any(|pipeline| !pipeline.waiting.is_empty()) {
            let events = connection::wait(self.pipelines.iter().map(|it| &it.connection), TIMEOUT)?;
            ensure!(events.iter().any(|it| !it.is_empty()), "timed out waiting for responses");
            for (number, events) in events.into_iter().enumerate().filter(|(_, it)| !it.is_empty()) {
                now = crate::now_us(self.clock);
                if is_readable(events) && self.pipelines[number].receive(now, &mut self.latency_us)? > 0 {
                    last = now;
                }
                self.fill(number, script, window, end, begun, now)?;
            }
        }
        Ok(last)
    }

    fn fill(
        &mut self,
        number: usize,
        script: &Script,
        window: usize,
        end: &End,
        begun: u64,
        now: u64,
    ) -> Result<()> {
        let pipeline = &mut self.pipelines[number];
        let most = match end {
            End::After(length) if now - begun >= length.as_micros() as u64 => pipeline.sent,
            End::After(_) => u64::MAX,
            End::Counts(counts) => counts[number],
        };
        while pipeline.waiting.len() < window && pipeline.sent < most {
            pipeline.send(script, number, now);
        }
        pipeline.written += pipeline.connection.write(&pipeline.outbox[pipeline.written..])?;
        if !pipeline.connection.full {
            pipeline.outbox.clear();
            pipeline.written = 0;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_must_have_the_expected_xid_and_length_and_no_error() {
        let response = |xid: i32, error: i32, more: usize| {
            let mut frame = xid.to_be_bytes().to_vec();
            frame.extend(9_i64.to_be_bytes());
            frame.extend(error.to_be_bytes());
            frame.resize(frame.len() + more, 0);
            frame
        };
        assert!(check(&response(3, 0, 4), 3, 20).is_ok());
        assert!(check(&response(4, 0, 4), 3, 20).is_err(), "another request's");
        assert!(check(&response(3, -101, 0), 3, 20).is_err(), "an error");
        assert!(check(&response(3, 0, 5), 3, 20).is_err(), "longer");
        assert!(check(&[0; 15], 0, 15).is_err(), "no header");
    }

    #[test]
    fn xids_stay_positive() {
        assert!(xid(XIDS - 1) > 0 && xid(XIDS) == 1);
    }
}
