//! Advances leader epochs and producer IDs after the tree has gone back to an older state: in a new timeline, or when a broker finds that its
//! partitions are newer than the tree. A cluster that takes over from the source of a link also advances its producer IDs here.
//!
//! Invariant: a partition whose epoch is advanced has no leader. Its state proves nothing new about any replica, so the controller elects
//! as after a restart of all of them.
//! Tested in `compat/restarts/test_older_znodes.py` and `compat/restores/test_directories.py`.
use crate::admin::{AdminError, CLOCK_IDS_FROM, clock_id, next_start};
use crate::controller::Controller;
use crate::fenced_writes::topic_exists;
use crate::isr::read_state;
use crate::layout::{self, PRODUCER_ID_BLOCK, PartitionState, ProducerIdBlock};
use bytes::Bytes;
use ensemble::{Write, ZNODES_TOPIC};
use std::sync::Arc;
use tree::TreeError;
use uuid::Uuid;

/// How far the producer IDs jump if the clock does not bound them.
const PRODUCER_ID_JUMP: i64 = 1 << 36;
/// How far the IDs of a link's source can be ahead of this clock and of the copied records: one hour.
const SOURCE_ID_MARGIN: i64 = 3_600_000_000;
/// A copied ID that is further ahead of the clock, over two years, was chosen by a client and not allocated.
const SOURCE_ID_LEAD_MAX: i64 = 1 << 46;

/// A replica's last record has a higher leader epoch than the tree knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EpochAhead {
    pub topic: Arc<str>,
    pub topic_id: Uuid,
    pub partition: i32,
    /// The leader epoch of the record.
    pub epoch: i32,
}

/// The state that replaces one of an older tree. `zxid` is the mzxid of that state.
pub fn advanced_state(
    topic: &str,
    replicas: &[i32],
    state: PartitionState,
    zxid: i64,
    leader_epoch: i32,
) -> PartitionState {
    let has_one_log = matches!(state.isr[..], [only] if replicas.iter().all(|id| *id == only));
    let evidence = match has_one_log || topic == ZNODES_TOPIC {
        true => state.evidence.without_replicas(),
        false => state.evidence.awaiting_reports(&state.isr, zxid),
    };
    PartitionState { leader: -1, leader_epoch, evidence, ..state }
}

/// The data that replaces that of the producer ID counter in a timeline that begins at this time.
pub fn advanced_producer_ids(data: &[u8], time_ms: i64) -> Bytes {
    let (recorded, by_clock) = (next_start(data).unwrap_or(0), clock_id(time_ms));
    let is_bounded = recorded.max(CLOCK_IDS_FROM) <= by_clock;
    block_ending_at(if is_bounded { by_clock } else { recorded.saturating_add(PRODUCER_ID_JUMP) })
}

fn block_ending_at(last: i64) -> Bytes {
    let last = last.to_string();
    layout::encode(&ProducerIdBlock { version: 1, broker: -1, block_start: last.clone(), block_end: last })
}

impl Controller {
    /// Raises a partition's leader epoch above that of a record. Returns the previous epoch, or `None` if it was high enough
    /// or the topic has been deleted.
    ///
    /// # Errors
    /// The state could not be read or written; try again.
    pub async fn raise_leader_epoch(&self, ahead: &EpochAhead) -> Result<Option<i32>, AdminError> {
        let (coordinator, path) = (self.coordinator()?, layout::state_path(&ahead.topic, ahead.partition));
        let found = read_state(&*coordinator, &path)
            .await
            .map_err(|error| AdminError::Unavailable(error.to_string()))?;
        let view = self.view();
        let (Some((state, stat)), Some(partition)) = (found, view.partition(&ahead.topic, ahead.partition))
        else {
            return Ok(None);
        };
        let Some(topic_check) = topic_exists(&view, &ahead.topic, ahead.topic_id) else { return Ok(None) };
        let previous = state.leader_epoch;
        if previous >= ahead.epoch {
            return Ok(None);
        }
        base::mark!("controller.leader_epoch_is_behind_log");
        let epoch = ensemble::epoch_after_revert(ahead.epoch, self.shared.options.world.clock.wall_ms());
        let state = advanced_state(&ahead.topic, &partition.replicas, state, stat.mzxid.0, epoch);
        let set = Write::Set { path, data: Some(layout::encode(&state)), version: stat.version };
        coordinator.multi(vec![topic_check, set]).await?;
        Ok(Some(previous))
    }

    /// Raises the producer ID counter above the IDs in partitions. Returns the highest ID that it had not reached.
    ///
    /// Clients and mirrors can write any ID, so only those count that a broker can have allocated. That broker may belong to another
    /// cluster, so such an ID is no evidence of a revert.
    ///
    /// # Errors
    /// The counter could not be read or written; try again.
    pub async fn raise_producer_ids(&self, ids: &[i64]) -> Result<Option<i64>, AdminError> {
        let coordinator = self.coordinator()?;
        coordinator.sync().await?;
        let Some((data, stat)) = coordinator.get(PRODUCER_ID_BLOCK).await? else { return Ok(None) };
        let next = next_start(&data.unwrap_or_default()).unwrap_or(0);
        let by_clock = clock_id(self.shared.options.world.clock.wall_ms());
        let allocatable = next.max(CLOCK_IDS_FROM)..next.max(by_clock).saturating_add(PRODUCER_ID_JUMP);
        let Some(highest) = ids.iter().copied().filter(|id| allocatable.contains(id)).max() else {
            return Ok(None);
        };
        let data = Some(match highest < by_clock {
            true => block_ending_at(by_clock),
            false => block_ending_at(highest.saturating_add(PRODUCER_ID_JUMP)),
        });
        coordinator
            .multi(vec![Write::Set { path: PRODUCER_ID_BLOCK.to_owned(), data, version: stat.version }])
            .await?;
        Ok(Some(highest))
    }

    /// Moves the producer ID counter past the IDs that a link's source has allocated, including those without a copied record.
    ///
    /// # Errors
    /// The counter could not be read or written; try again.
    pub async fn skip_source_producer_ids(&self, copied: &[i64]) -> Result<(), AdminError> {
        let (coordinator, by_clock) =
            (self.coordinator()?, clock_id(self.shared.options.world.clock.wall_ms()));
        let allocated = copied.iter().copied().filter(|id| id.saturating_sub(by_clock) < SOURCE_ID_LEAD_MAX);
        let unused = allocated.fold(by_clock, i64::max).saturating_add(SOURCE_ID_MARGIN);
        while let Some((data, stat)) = coordinator.get(PRODUCER_ID_BLOCK).await?
            && next_start(&data.unwrap_or_default()).unwrap_or(0) < unused
        {
            // With a second margin, the first node's write usually suffices for all nodes.
            let data = Some(block_ending_at(unused.saturating_add(SOURCE_ID_MARGIN)));
            let write = Write::Set { path: PRODUCER_ID_BLOCK.to_owned(), data, version: stat.version };
            match coordinator.multi(vec![write]).await {
                Ok(_) => break,
                Err(error) if error.refused() == Some(TreeError::BadVersion) => {
                    coordinator.sync().await.map(drop)?
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}
