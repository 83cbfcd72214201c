//! Keeps a cluster link's local group in existence while it has no offsets. A switch would otherwise treat it as a group that never
//! ran in this cluster, and leave it the offsets of the source's group with the same ID.
//!
//! Invariant: a local group has a membership record, so compaction cannot remove the group together with its offsets. If it has no
//! other one, that is the record of an empty classic group.
//! Tested in `crates/coordinators/src/groups/tests/local_retention.rs` and `crates/coordinators/src/tests/groups.rs`.
use super::classic::{Classic, Group};
use super::coordinator::Groups;
use super::entry::Entry;
use super::kind::Kind;
use super::records::GroupRecord;
use crate::effects::Effects;
use crate::machine::{Machine, Now};
use controller::view::ClusterView;
use kafka_wire::ErrorCode;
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
