//! Counts a connection's unwritten output against the node's memory budget.
//!
//! Invariant: the budget is enforced only after the connection's lock is released, because that may close any connection.
use super::{Connection, Work};
use base::{Account, Charge};
use std::sync::Arc;

/// Output up to this size is not counted, so that small responses cost nothing.
pub(super) const UNCOUNTED_BYTES: usize = 8 << 10;

/// The memory of a connection that has had more than [`UNCOUNTED_BYTES`] of output.
pub(super) struct OutputCharge {
    charge: Charge,
    /// The size of the buffer that the connection's task has taken. It is freed only when all of it is written.
    taken: usize,
}

impl Work {
    /// The size of the buffer for new output, if that counts.
    fn counted_bytes(&self) -> usize {
        if self.buffer.len() > UNCOUNTED_BYTES { self.buffer.capacity() } else { 0 }
    }
}

impl OutputCharge {
    pub(super) fn note_progress(&self) {
        self.charge.note_progress();
    }
}

impl Connection {
    /// An empty charge that closes this connection if the budget requires it.
    pub(crate) fn new_charge(&self) -> Charge {
        let (frontend, id) = (Arc::downgrade(&self.frontend), self.id);
        self.frontend.world.memory.charge(Account::Coordination, false, move |reason| {
            if let Some(connection) = frontend.upgrade().and_then(|frontend| frontend.connection(id)) {
                tracing::warn!(remote = %connection.remote(), "closing a ZooKeeper client connection: {reason}");
                connection.drop_now();
            }
        })
    }

    /// Counts appended output. Returns whether the budget must be enforced.
    #[inline]
    pub(super) fn count_output(&self, work: &mut Work) -> bool {
        work.buffer.len() > UNCOUNTED_BYTES && self.count_large_output(work)
    }

    #[inline(never)]
    fn count_large_output(&self, work: &mut Work) -> bool {
        let bytes = work.counted_bytes();
        let output =
            work.charge.get_or_insert_with(|| Box::new(OutputCharge { charge: self.new_charge(), taken: 0 }));
        output.charge.set(bytes + output.taken)
    }

    /// Records that the connection's task has written what it took before, and takes the buffer next.
    #[inline(never)]
    pub(super) fn count_taken_output(work: &mut Work) {
        let bytes = work.counted_bytes();
        if let Some(output) = &mut work.charge {
            if output.taken > 0 {
                output.charge.note_progress();
            }
            output.taken = bytes;
            output.charge.set(bytes);
        }
    }

    /// Releases the output of a connection whose task has ended. Watches and pending writes can keep the connection itself alive.
    pub(crate) fn release_output(&self) {
        let mut outbox = self.outbox.lock();
        if outbox.work.is_some() {
            outbox.cut();
            outbox.work().charge = None;
        }
    }
}
