//! A delayed share fetch: waits until records can be acquired in a partition of the session.
//!
//! It registers with each log and share partition, and rechecks only those that changed.
//!
//! Invariants: records are acquired only when the response is built, and never for a closed session. The
//! first partition rotates, so a busy one cannot starve the others. Tested in `crates/kafka/tests/it/share.rs`.
use super::loaded::LoadedPartition;
use super::partition::Acquisition;
use super::reading::FetchBudget;
use super::sessions::SessionKey;
use super::shares::{SharedRecords, Shares};
use crate::share::PartitionId;
use crate::share::records::ShareKey;
use broker::Waiter;
use kafka_wire::ErrorCode;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

/// The parameters of a ShareFetch.
#[derive(Clone, Debug)]
pub struct ShareFetch {
    /// How long it may wait.
    pub max_wait: Duration,
    /// The number of available bytes that ends the wait.
    pub min_bytes: usize,
    /// The response size limit. The first batch may exceed it.
    pub max_bytes: usize,
    /// The maximum number of records.
    pub max_records: i32,
    /// The preferred number of records in an acquired range; ranges end where stored batches do. 0 sets no limit.
    pub batch_size: i32,
    /// Whether `max_records` is a strict limit, even if that splits a batch.
    pub is_exact: bool,
    /// The partitions that leave the session.
    pub forgotten: Vec<PartitionId>,
}

/// One partition of a fetch.
struct Slot {
    partition: PartitionId,
    live: Result<Arc<LoadedPartition>, ErrorCode>,
    /// Whether the partition was notified since the last check.
    is_stale: bool,
    /// The bytes available at the last check, if the fetch has a minimum size.
    bytes_ready: usize,
}

/// A fetch in progress. Dropping it unregisters its waiters.
struct Round<'a, F> {
    shares: &'a Arc<Shares>,
    key: &'a SessionKey,
    wanted: &'a ShareFetch,
    may_read: &'a F,
    slots: Vec<Slot>,
    waiter: Arc<Waiter>,
}

/// Acquires records and returns the partitions that have records or an error. `turn` counts the session's requests.
pub(super) async fn fetch(
    shares: &Arc<Shares>,
    key: &SessionKey,
    mut partitions: Vec<(PartitionId, bool)>,
    turn: i32,
    wanted: &ShareFetch,
    may_read: &impl Fn(Uuid) -> bool,
) -> BTreeMap<PartitionId, SharedRecords> {
    let first = (turn.unsigned_abs() as usize).checked_rem(partitions.len()).unwrap_or(0);
    partitions.rotate_left(first);
    let slot = |(partition, is_new)| {
        let live = shares.live(ShareKey { group: key.0.clone(), partition }, is_new, may_read);
        Slot { partition, live, is_stale: true, bytes_ready: 0 }
    };
    let slots: Vec<Slot> = partitions.into_iter().map(slot).collect();
    if slots.is_empty() || wanted.max_records <= 0 {
        return BTreeMap::new();
    }
    let mut round = Round { shares, key, wanted, may_read, slots, waiter: Waiter::new() };
    match tokio::time::timeout(wanted.max_wait, round.wait()).await {
        Ok(reply) => reply,
        Err(_) => {
            round.slots.iter_mut().for_each(|slot| slot.is_stale = true);
            round.take()
        }
    }
}

impl<F: Fn(Uuid) -> bool> Round<'_, F> {
    async fn wait(&mut self) -> BTreeMap<PartitionId, SharedRecords> {
        loop {
            self.register();
            if self.has_enough() {
                let reply = self.take();
                if !reply.is_empty() || !self.shares.sessions.lock().has(self.key) {
                    return reply;
                }
            }
            for woken in self.waiter.woken().await {
                self.slots[woken.index].is_stale = true;
            }
            // A notification may be ready on every iteration, so yield to let the timeout fire.
            tokio::task::yield_now().await;
        }
    }

    /// Registers for the next notification of the partitions that are about to be checked.
    fn register(&mut self) {
        for (index, slot) in self.slots.iter_mut().enumerate().filter(|(_, slot)| slot.is_stale) {
            let Ok(live) = &slot.live else { continue };
            if live.check() == Err(ErrorCode::NONE) {
                live.partition.waiters().deregister(&self.waiter);
                slot.live = self.shares.live(live.key.clone(), false, self.may_read);
            }
            for waiters in slot.live.iter().flat_map(|live| [&live.waiters, live.partition.waiters()]) {
                waiters.register(&self.waiter, index, waiters.mark());
            }
        }
    }

    /// Whether enough bytes are available to satisfy the fetch's minimum.
    fn has_enough(&mut self) -> bool {
        let enough = self.wanted.min_bytes.min(self.wanted.max_bytes);
        if enough <= 1 {
            return true;
        }
        let view = self.shares.store.partitions.view();
        for slot in self.slots.iter_mut().filter(|slot| slot.is_stale) {
            let live = slot.live.as_ref().ok().filter(|live| live.check().is_ok());
            slot.bytes_ready =
                live.map_or(enough, |live| live.bytes_ready(enough, view.group_config(&self.key.0)));
            slot.is_stale = false;
        }
        let has_enough = self.slots.iter().map(|slot| slot.bytes_ready).sum::<usize>() >= enough;
        self.slots.iter_mut().for_each(|slot| slot.is_stale = has_enough);
        has_enough
    }

    /// Acquires the available records of the partitions that were notified.
    fn take(&mut self) -> BTreeMap<PartitionId, SharedRecords> {
        let mut reply = BTreeMap::new();
        if !self.shares.sessions.lock().has(self.key) {
            return reply;
        }
        let view = self.shares.store.partitions.view();
        let config = view.group_config(&self.key.0);
        let (member, is_exact) = (self.key.1.clone(), self.wanted.is_exact);
        let batch_size =
            if is_exact || self.wanted.batch_size <= 0 { i64::MAX } else { self.wanted.batch_size.into() };
        let mut acquisition = Acquisition {
            member,
            batch_size,
            room: self.wanted.max_records.into(),
            is_exact,
            acquired: Vec::new(),
        };
        let mut room = FetchBudget { bytes_max: self.wanted.max_bytes, taken: 0 };
        for slot in self.slots.iter_mut().filter(|slot| slot.is_stale) {
            slot.is_stale = false;
            let taken = slot.live.as_ref().map_err(|error| *error).and_then(|live| {
                live.check()?;
                // A permission that is revoked while the fetch waits applies to this fetch too.
                if !(self.may_read)(slot.partition.0) {
                    return Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED);
                }
                let is_full = acquisition.room <= 0 || (room.taken > 0 && room.taken >= room.bytes_max);
                if is_full { Ok(Default::default()) } else { live.take(&mut acquisition, &mut room, config) }
            });
            let (error, records) =
                taken.map_or_else(|error| (error, Default::default()), |it| (ErrorCode::NONE, it));
            if error.is_error() || !acquisition.acquired.is_empty() {
                let acquired = std::mem::take(&mut acquisition.acquired);
                reply
                    .insert(slot.partition, SharedRecords { error, records, acquired, ..Default::default() });
            }
        }
        reply
    }
}

impl<F> Drop for Round<'_, F> {
    fn drop(&mut self) {
        for live in self.slots.iter().filter_map(|slot| slot.live.as_ref().ok()) {
            live.waiters.deregister(&self.waiter);
            live.partition.waiters().deregister(&self.waiter);
        }
    }
}
