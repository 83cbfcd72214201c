//! One thread that drives all connections of a run: producers, and consumers that send their next fetch as soon as one completes.
use super::consumer::Consumer;
use super::producer::Producer;
use crate::connection::{self, is_readable};
use anyhow::Result;
use rustix::event::PollFlags;
use std::time::Duration;

/// Callbacks for the events on the connections.
pub(super) trait Observer {
    /// A producer's request, which was sent with time `at`, is acknowledged.
    fn acknowledged(&mut self, at: u64);
    /// A consumer got the batch at `offset`.
    fn consumed(&mut self, offset: i64);
}

/// All connections of a run.
#[derive(Default)]
pub(super) struct Traffic {
    pub(super) producers: Vec<Producer>,
    pub(super) consumers: Vec<Consumer>,
}

impl Traffic {
    /// Connections that are not used yet.
    pub(super) fn new(producers: Vec<Producer>, consumers: Vec<Consumer>) -> Traffic {
        Traffic { producers, consumers }
    }

    /// Sends each consumer's first fetch.
    pub(super) fn consume(&mut self) -> Result<()> {
        self.consumers.iter_mut().try_for_each(Consumer::fetch)
    }

    /// Waits at most `wait` until something can be read or written, and does that.
    pub(super) fn turn(&mut self, wait: Duration, watch: &mut impl Observer) -> Result<()> {
        let connections = self.producers.iter().map(|producer| &producer.connection);
        let events =
            connection::wait(connections.chain(self.consumers.iter().map(|it| &it.connection)), wait)?;
        let (producers, consumers) = events.split_at(self.producers.len());
        for (producer, ready) in self.producers.iter_mut().zip(producers) {
            if ready.intersects(PollFlags::OUT) {
                producer.flush()?;
            }
            if is_readable(*ready) {
                producer.receive(|at| watch.acknowledged(at))?;
            }
        }
        for (consumer, ready) in self.consumers.iter_mut().zip(consumers) {
            if ready.intersects(PollFlags::OUT) {
                consumer.flush()?;
            }
            if is_readable(*ready) && consumer.receive(|at| watch.consumed(at))? {
                consumer.fetch()?;
            }
        }
        Ok(())
    }

    /// Records that the servers have acknowledged.
    pub(super) fn acknowledged(&self) -> u64 {
        self.producers.iter().map(|producer| producer.acknowledged).sum()
    }

    /// Records that have arrived.
    pub(super) fn consumed(&self) -> u64 {
        self.consumers.iter().map(|consumer| consumer.records).sum()
    }

    /// Bytes of batches that the servers have acknowledged.
    pub(super) fn bytes(&self) -> u64 {
        self.producers.iter().map(|producer| producer.bytes).sum()
    }
}
