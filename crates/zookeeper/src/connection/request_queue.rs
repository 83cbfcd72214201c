//! The pending requests of a connection, in request order.
//!
//! The ensemble holds the content of writes, so this queue only counts them: the number before each read, and
//! after the last read.
use crate::request::{Read, RequestInfo};
use std::collections::VecDeque;

/// A connection's started requests, in order.
#[derive(Default)]
pub(super) struct RequestQueue {
    reads: VecDeque<WaitingRead>,
    last_writes: usize,
    writes: usize,
}

struct WaitingRead {
    /// The number of writes between this read and the previous one.
    writes_before: usize,
    info: RequestInfo,
    read: Read,
}

impl RequestQueue {
    pub(super) fn len(&self) -> usize {
        self.writes + self.reads.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn has_writes(&self) -> bool {
        self.writes > 0
    }

    pub(super) fn has_reads(&self) -> bool {
        !self.reads.is_empty()
    }

    /// Whether an authentication request is queued.
    pub(super) fn has_auth(&self) -> bool {
        self.reads.iter().any(|waiting| matches!(waiting.read, Read::Auth { .. }))
    }

    pub(super) fn begins_with_read(&self) -> bool {
        self.reads.front().is_some_and(|first| first.writes_before == 0)
    }

    pub(super) fn push_writes(&mut self, count: usize) {
        self.last_writes += count;
        self.writes += count;
    }

    pub(super) fn push_read(&mut self, info: RequestInfo, read: Read) {
        self.reads.push_back(WaitingRead {
            writes_before: std::mem::take(&mut self.last_writes),
            info,
            read,
        });
    }

    /// Removes the first request if it is a read.
    pub(super) fn pop_read(&mut self) -> Option<(RequestInfo, Read)> {
        self.reads.pop_front_if(|first| first.writes_before == 0).map(|first| (first.info, first.read))
    }

    /// Removes the first write. Reads can precede it only if the connection has closed, and they stay queued.
    pub(super) fn pop_write(&mut self) {
        let mut counts = self.reads.iter_mut().map(|waiting| &mut waiting.writes_before);
        *counts.find(|count| **count > 0).unwrap_or(&mut self.last_writes) -= 1;
        self.writes -= 1;
    }

    /// Removes all reads.
    pub(super) fn take_reads(&mut self) -> Vec<RequestInfo> {
        self.last_writes = self.writes;
        self.reads.drain(..).map(|waiting| waiting.info).collect()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Builds a queue: `w` is a write, and a digit is a read with that xid.
    pub(in crate::connection) fn line(requests: &str) -> RequestQueue {
        let mut line = RequestQueue::default();
        for request in requests.chars() {
            match request.to_digit(10) {
                Some(xid) => line.push_read(
                    RequestInfo { xid: xid.into(), op: None, arrived_ms: 0, bytes: 0 },
                    Read::WhoAmI,
                ),
                None => line.push_writes(1),
            }
        }
        line
    }

    #[test]
    fn requests_are_dequeued_in_arrival_order() {
        for requests in ["", "w", "1", "ww12w3ww", "1w2"] {
            let (mut line, mut left) = (line(requests), String::new());
            while !line.is_empty() {
                assert_eq!(line.len(), requests.len() - left.len());
                match line.pop_read() {
                    Some((info, _)) => left += &info.xid.to_string(),
                    None => {
                        line.pop_write();
                        left.push('w');
                    }
                }
            }
            assert_eq!(left, requests);
        }
    }

    #[test]
    fn a_write_that_completes_after_the_close_removes_no_read() {
        let mut line = line("w1w2w");
        line.pop_write();
        line.pop_write();
        assert_eq!(line.take_reads().iter().map(|info| info.xid).collect::<Vec<_>>(), [1, 2]);
        line.pop_write();
        assert!(line.is_empty());
    }
}
