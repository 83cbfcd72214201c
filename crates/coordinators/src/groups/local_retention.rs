//! Keeps a cluster link's local group in existence while it has no offsets. A switch would otherwise treat it as a group that never
//! ran in this cluster, and leave it the offsets of the source's group with the same ID.
//!
//! A former source has no link before its fail-back, and removes such a group as Apache Kafka does. The fail-back finds it by its
//! tombstones.
//!
//! Invariant: a local group has a membership record, so compaction cannot remove the group together with its offsets. If it has no
//! other one, that is the record of an empty classic group.
//! Tested in `crates/coordinators/src/groups/tests/local_retention.rs`, `crates/coordinators/src/tests/groups.rs` and
//! `crates/coordinators/src/tests/recreated_topics.rs`.
use super::classic::{Classic, Group};
use super::coordinator::Groups;
use super::entry::Entry;
use super::kind::Kind;
use super::records::GroupRecord;
use crate::effects::Effects;
use crate::machine::{Machine, Now, Record};
use crate::scan::scan;
use broker::Partition;
use controller::link::LinkView;
use controller::view::ClusterView;
use kafka_wire::ErrorCode;
use log::LogEntry;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Groups {
    /// Writes the membership record of a new local group before a transactional commit, whose batch cannot contain it. The response to
    /// that commit waits for both batches.
    pub(super) fn create_if_local(&self, id: &Arc<str>) -> Result<(), ErrorCode> {
        if !self.partitions.view().link.as_ref().is_some_and(|link| link.is_local_group(id)) {
            return Ok(());
        }
        let step = self.shards.step(id, |entry, context, effects| {
            if entry.is_vacant() {
                entry.record_existence(context.now, effects);
            }
        });
        step.map(|written| written.at_once())
    }

    /// The groups in a partition that `link` names, and that would still exist if it had named them earlier.
    pub(super) async fn recently_expired(
        &self,
        partition: &Arc<Partition>,
        link: &LinkView,
    ) -> Result<BTreeSet<Arc<str>>, String> {
        let retention_ms = i64::from(self.partitions.view().broker_config.offsets.retention_minutes) * 60_000;
        let (partition, since_ms) =
            (partition.clone(), self.world.clock.wall_ms().saturating_sub(retention_ms));
        let read = self.world.workers.blocking(move || read_expired(&partition, since_ms));
        let mut expired = read.await.map_err(|error| error.to_string())??;
        expired.retain(|id| link.is_local_group(id));
        Ok(expired)
    }
}

/// The groups whose last record is later than `since_ms`, and is the tombstone of their expiration or of an offset. The latter is all
/// that compaction leaves of a group without a membership record. A deleted group ends with another tombstone. Blocks on the disk.
fn read_expired(partition: &Partition, since_ms: i64) -> Result<BTreeSet<Arc<str>>, String> {
    let mut expired = BTreeSet::new();
    scan(partition.log(), Entry::topic(&partition.view().broker_config).load_bytes, |entry| {
        let LogEntry::Record { record: stored, .. } = entry else { return };
        // The coordinator skips unreadable records too, and logs them.
        let Some(Ok(Some(decoded))) = stored.key.map(|key| GroupRecord::decode(key, stored.value)) else {
            return;
        };
        let record = decoded.with_header(&stored);
        let is_removal = matches!(record, GroupRecord::Expired(_) | GroupRecord::Offset { value: None, .. });
        if is_removal && stored.timestamp > since_ms {
            expired.insert(record.entity());
        } else {
            expired.remove(&record.entity());
        }
    })?;
    Ok(expired)
}

impl Entry {
    /// Whether the cluster link names this group in `--local-groups`.
    pub(super) fn is_local(&self, view: &ClusterView) -> bool {
        view.link.as_ref().is_some_and(|link| link.is_local_group(&self.id))
    }

    /// Emits the record of an empty group if no member has ever joined this one.
    pub(super) fn record_existence(&self, now: Now, effects: &mut Effects<Entry>) {
        let has_no_protocol = matches!(&self.kind, Kind::Classic(it) if it.group.protocol_type.is_none());
        if has_no_protocol && self.kind.is_vacant() {
            effects.records.push(self.empty_group_record(now));
        }
    }

    /// Removes an expired group that is not local, so that a later fail-back can distinguish it from a deleted one.
    pub(super) fn record_expiration(&self, effects: &mut Effects<Entry>) {
        // The last record is also the tombstone of a classic group.
        if !matches!(self.kind, Kind::Classic(_)) {
            self.record_end(effects);
        }
        effects.records.push(GroupRecord::Expired(self.id.clone()));
    }

    /// Removes a local group once it has had neither members nor offsets for `retention_ms`. The first call that finds it in that
    /// state records the time.
    pub(super) fn expire_local(&self, now: Now, retention_ms: i64, effects: &mut Effects<Entry>) {
        let empty_since = match &self.kind {
            Kind::Classic(Classic { group, .. }) if self.is_recorded_as_empty && self.offsets.is_empty() => {
                group.state_since
            }
            _ => None,
        };
        match empty_since {
            Some(since) if now.wall.saturating_sub(since) < retention_ms => {}
            Some(_) => self.record_end(effects),
            None => {
                self.record_end(effects);
                effects.records.push(self.empty_group_record(now));
            }
        }
    }

    fn empty_group_record(&self, now: Now) -> GroupRecord {
        let value = Group::new(self.id.clone(), now).to_empty_value();
        GroupRecord::Group { group_id: self.id.clone(), value: Some(value) }
    }
}
