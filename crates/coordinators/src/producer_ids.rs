//! Allocates unique producer IDs from the blocks that this broker has reserved.
use controller::Lease;
use kafka_wire::ErrorCode;
use std::future::Future;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::sync::Arc;
use tokio::sync::Mutex;

/// A block of ids, if one is available.
pub type ProducerIdBlock<'a> = Pin<Box<dyn Future<Output = Option<RangeInclusive<i64>>> + Send + 'a>>;

/// Allocates blocks of producer ids. Implemented by the controller.
pub trait ProducerIdBlocks: Send + Sync + 'static {
    /// A block that no other broker has or ever had. It is not empty.
    fn next_block(&self) -> ProducerIdBlock<'_>;
}

impl ProducerIdBlocks for controller::Controller {
    fn next_block(&self) -> ProducerIdBlock<'_> {
        Box::pin(async {
            // The allocation would wait until the quorum returns, although another broker may have IDs left.
            let mut leases = self.lease();
            let block = tokio::select! {
                biased;
                // The broker has logged the loss of its lease, and clients retry often.
                _ = leases.wait_for(|lease| *lease == Lease::None) => return None,
                block = self.producer_id_block() => block,
            };
            let block = block
                .inspect_err(|reason| tracing::warn!(%reason, "cannot allocate a block of producer IDs"))
                .ok()?;
            Some(block.start..=block.end - 1)
        })
    }
}

#[derive(Clone, Debug, Default)]
pub struct InitProducerId {
    /// The producer's transactional id; none for a merely idempotent one.
    pub transactional_id: Option<Arc<str>>,
    /// How long its transactions may stay open, in milliseconds.
    pub transaction_timeout_ms: i32,
    /// The id that the producer has, or -1.
    pub producer_id: i64,
    /// The epoch that the producer has, or -1.
    pub producer_epoch: i16,
}

/// The ids that this broker has left.
pub(crate) struct ProducerIds {
    blocks: Arc<dyn ProducerIdBlocks>,
    left: Mutex<Option<RangeInclusive<i64>>>,
}

impl ProducerIds {
    pub(crate) fn new(blocks: Arc<dyn ProducerIdBlocks>) -> ProducerIds {
        ProducerIds { blocks, left: Mutex::new(None) }
    }

    /// Returns an id that has never been used.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS`, which clients retry, if no block is available.
    pub(crate) async fn next(&self) -> Result<i64, ErrorCode> {
        let mut left = self.left.lock().await;
        loop {
            if let Some(id) = left.as_mut().and_then(Iterator::next) {
                return Ok(id);
            }
            *left = Some(self.blocks.next_block().await.ok_or(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)?);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicI64, Ordering};

    /// Blocks of two ids; fails once it has none left.
    struct Blocks(AtomicI64);

    impl ProducerIdBlocks for Blocks {
        fn next_block(&self) -> ProducerIdBlock<'_> {
            let first = self.0.fetch_add(2, Ordering::Relaxed);
            Box::pin(async move { (first < 4).then_some(first..=first + 1) })
        }
    }

    #[tokio::test]
    async fn every_id_is_given_once_across_blocks() {
        let ids = ProducerIds::new(Arc::new(Blocks(AtomicI64::new(0))));
        for expected in 0..4 {
            assert_eq!(ids.next().await, Ok(expected));
        }
        assert_eq!(ids.next().await, Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS));
    }
}
