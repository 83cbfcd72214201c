//! Skips the schema IDs that the source of a cluster link may have assigned before a failover.
//!
//! Copied records and the caches of clients can refer to schemas that were not copied. Reusing such an ID would decode those
//! records with a wrong schema.
use crate::follower::parse;
use crate::leader::{FETCH_BYTES, STEP_TIMEOUT};
use crate::records::{Key, LEVEL, Setting};
use crate::state::{Position, State, retired_subject};
use crate::{Error, Result, TOPIC};
use broker::{Broker, Cursor, LinkMode, RequiredRole};
use log::BatchBuilder;
use serde_json::json;

const ID_GAP: i32 = 10_000;

/// Retires an ID far above the highest one of each context, if this node leads `_schemas` during a failover.
///
/// # Errors
/// The partition is unavailable. The call can be repeated.
pub async fn skip_ids_of_source(broker: &Broker) -> Result<()> {
    let is_failing_over = |partition: &broker::Partition| partition.link_mode() == LinkMode::FailingOver;
    let epoch = broker.partitions().view().partition(TOPIC, 0).map_or(-1, |it| it.leader_epoch);
    let led =
        broker.partitions().get(TOPIC, 0).filter(|it| is_failing_over(it) && it.check_leader(epoch).is_ok());
    let Some(partition) = led else { return Ok(()) };
    let (start, end) = (partition.log().log_start_offset(), partition.log().log_end_offset());
    if start == end {
        return Ok(());
    }
    partition.wait_for_commit(end - 1, epoch, STEP_TIMEOUT).await.map_err(Error::unavailable)?;
    let (mut state, mut position) = (State::default(), Position { offset: start, ..Position::default() });
    let mut cursor = Cursor::new(&partition, start..end, RequiredRole::Leader(epoch), broker.world().workers);
    while let Some(read) = cursor.read(FETCH_BYTES).await.map_err(Error::unavailable)? {
        parse(read.bytes, &mut position)?.into_iter().for_each(|record| state.apply(record));
        // Only the highest IDs are needed, so the memory does not grow with the topic.
        let contexts = std::mem::take(&mut state).contexts;
        state.contexts = contexts;
    }
    // A batch of this epoch is from an earlier attempt.
    if position.epoch == epoch || state.contexts.is_empty() || !is_failing_over(&partition) {
        return Ok(());
    }
    let (mut batch, now_ms) = (BatchBuilder::new(0), broker.world().clock.wall_ms());
    for (context, highest) in &state.contexts {
        let subject = retired_subject(context, highest.saturating_add(ID_GAP));
        let value = json!({ "subject": subject, LEVEL: "NONE" }).to_string();
        let key = Key::Setting(Setting::Config, subject).encode();
        batch
            .append(now_ms, Some(key.as_bytes()), Some(value.as_bytes()), &[])
            .map_err(Error::unavailable)?;
    }
    let last_offset = partition.append_own_at(batch, epoch, end).map_err(Error::unavailable)?;
    partition.wait_for_commit(last_offset, epoch, STEP_TIMEOUT).await.map_err(Error::unavailable)
}
