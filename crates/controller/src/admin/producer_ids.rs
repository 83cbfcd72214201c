//! Blocks of producer ids, taken by compare-and-set of `/latest_producer_id_block` (KIP-360's `ZkProducerIdManager`).
//!
//! Invariant: no ID is allocated twice, even if the counter znode is deleted, emptied or set back, or the whole tree is reverted. Partitions
//! would acknowledge the records of the second owner and drop them as duplicates. A block therefore never starts below the time in
//! microseconds.
use super::AdminError;
use crate::controller::Controller;
use crate::layout::{self, PRODUCER_ID_BLOCK, ProducerIdBlock};
use crate::reconcile::create;
use ensemble::{Coordinator, CoordinatorError, Write, Written, ZNODES_TOPIC};
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use tree::{Stat, TreeError, Zxid};

/// How many ids a broker takes at once.
const BLOCK: i64 = 1_000;
/// IDs from here on were derived from a clock: 2020 in microseconds.
pub(crate) const CLOCK_IDS_FROM: i64 = 1_577_836_800_000_000;
/// The most blocks that a process skips if the counter is ahead of the clock.
const SKIPPED_BLOCKS_MAX: u64 = 1 << 20;

impl Controller {
    /// Takes the next block of producer ids for this broker.
    pub async fn producer_id_block(&self) -> Result<Range<i64>, AdminError> {
        let coordinator = self.coordinator()?;
        loop {
            let Some((data, stat)) = coordinator.get(PRODUCER_ID_BLOCK).await? else {
                match coordinator.multi(vec![create(PRODUCER_ID_BLOCK.to_owned(), None)]).await {
                    Err(error) if error.refused() != Some(TreeError::NodeExists) => return Err(error.into()),
                    _ => continue,
                }
            };
            let recorded = data.filter(|data| !data.is_empty()).map_or(Ok(0), |data| next_start(&data))?;
            let unused = match is_intact(&*coordinator, recorded, &stat).await? {
                true => recorded,
                false => recorded.max(above_all_ids(stat.mtime_ms, stat.mzxid)),
            };
            let start = self.first_id_after_any_revert(unused);
            debug_assert!(start >= recorded, "producer ID {start} was allocated before");
            let end = start
                .checked_add(BLOCK)
                .ok_or_else(|| AdminError::InvalidRequest("producer IDs are exhausted".to_owned()))?;
            let block = ProducerIdBlock {
                version: 1,
                broker: self.node_id(),
                block_start: start.to_string(),
                block_end: (end - 1).to_string(),
            };
            let data = Some(layout::encode(&block));
            let write = Write::Set { path: PRODUCER_ID_BLOCK.to_owned(), data, version: stat.version };
            match coordinator.multi(vec![write]).await {
                // The znode was recreated since the read and had reached the same version.
                Ok((_, written)) if matches!(&written[..], [Written::Set(it)] if it.czxid != stat.czxid) => {}
                Ok(_) => {
                    self.shared.has_producer_ids.store(true, Relaxed);
                    if unused != recorded {
                        base::mark!("controller.producer_id_counter_was_set_back");
                        tracing::warn!(
                            "{PRODUCER_ID_BLOCK} was deleted or set back; producer IDs continue at {start}"
                        );
                    }
                    return Ok(start..end);
                }
                // Another broker was faster.
                Err(CoordinatorError::Refused {
                    error: TreeError::BadVersion | TreeError::NoNode, ..
                }) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// An ID from `unused` on that no history has used, even one that the tree no longer knows.
    fn first_id_after_any_revert(&self, unused: i64) -> i64 {
        let world = &self.shared.options.world;
        let by_clock = clock_id(world.clock.wall_ms());
        if unused <= by_clock || self.shared.has_producer_ids.load(Relaxed) {
            return unused.max(by_clock);
        }
        // The clock does not help. A revert restarts the process, so a random first block makes a collision unlikely.
        unused.saturating_add((world.random.u64() % SKIPPED_BLOCKS_MAX) as i64 * BLOCK)
    }
}

/// The lowest ID that is allocated at this time.
pub(crate) fn clock_id(time_ms: i64) -> i64 {
    time_ms.max(0).saturating_mul(BLOCK)
}

/// An ID above all that were allocated before the transaction with this time and zxid.
///
/// Each block takes at least one zxid. The time covers a counter that was imported from another cluster.
fn above_all_ids(time_ms: i64, zxid: Zxid) -> i64 {
    time_ms.max(0).saturating_add(zxid.0).saturating_mul(BLOCK)
}

/// Whether `next` is plausible for the counter znode: each version has advanced it by a block, from 0 if it is the
/// original znode and from [`above_all_ids`] if it was recreated.
async fn is_intact(coordinator: &dyn Coordinator, next: i64, stat: &Stat) -> Result<bool, CoordinatorError> {
    // A new cluster creates the counter together with the parent of the topics. Apache Kafka creates it later than
    // that parent, but before a takeover adds `__znodes`.
    let reference = if next == 0 { layout::TOPICS.to_owned() } else { layout::topic_path(ZNODES_TOPIC) };
    let is_original = coordinator.get(&reference).await?.is_some_and(|(_, it)| stat.czxid <= it.czxid);
    let first = if is_original { 0 } else { above_all_ids(stat.ctime_ms, stat.czxid) };
    Ok(next >= first.saturating_add(i64::from(stat.version) * BLOCK))
}

pub(crate) fn next_start(data: &[u8]) -> Result<i64, AdminError> {
    let damaged = |why: String| AdminError::InvalidRequest(why);
    let block: ProducerIdBlock = layout::decode("producer id block", PRODUCER_ID_BLOCK, data)
        .map_err(|error| damaged(error.to_string()))?;
    let end: i64 = block.block_end.parse().map_err(|_| {
        damaged(format!("block_end in the znode {PRODUCER_ID_BLOCK} is not a number: {:?}", block.block_end))
    })?;
    end.checked_add(1).ok_or_else(|| damaged("producer IDs are exhausted".to_owned()))
}
