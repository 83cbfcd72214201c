//! Lowers committed offsets to the cuts of their partitions, so that no group skips the records that replace lost ones.
//!
//! Every read applies the cuts, and a sweep stores the result. Invariant: an offset is lowered only to a cut that followed its commit.
//! Tested in `crates/kafka/tests/it/power_loss.rs`.
use super::coordinator::Groups;
use super::entry::Entry;
use super::records::{GroupRecord, OffsetValue};
use super::topic_identity::{TopicIdentity, fit_batch};
use crate::effects::Effects;
use crate::machine::Context;
use controller::view::ClusterView;
use std::borrow::Cow;

impl OffsetValue {
    /// The lowest cut that has followed the commit.
    pub(super) fn cut(&self, view: &ClusterView, topic: &str, partition: i32) -> Option<i64> {
        let topic = view.topic(topic)?;
        let cuts = Some(&topic.partition(partition)?.evidence.cuts).filter(|it| !it.is_empty())?;
        // The coordinator's view can have lagged. The client's epoch alone is not enough, because some clients never update it.
        cuts.limit(self.identity.as_ref()?.epoch_in(view, topic)?.max(self.leader_epoch))
    }

    /// The commit as it applies to the partition's current log. It is borrowed unless a cut has lowered it.
    pub(super) fn after_cuts(&self, view: &ClusterView, topic: &str, partition: i32) -> Cow<'_, OffsetValue> {
        match self.cut(view, topic, partition).filter(|limit| *limit < self.offset) {
            None => Cow::Borrowed(self),
            Some(offset) => {
                let identity = TopicIdentity::current(view, topic, partition);
                Cow::Owned(OffsetValue { offset, leader_epoch: -1, identity, ..self.clone() })
            }
        }
    }
}

impl Groups {
    /// The sweep that stores the offsets which cuts have lowered.
    pub(super) fn storing_cuts(
        &self,
    ) -> impl Fn(&mut Entry, &Context<'_>, &mut Effects<Entry>) + Send + Sync + use<> {
        let counter = self.beyond_log_end.clone();
        move |entry, context, effects| {
            for (topic, partition, stored) in entry.offsets.iter() {
                let Cow::Owned(value) = stored.after_cuts(context.view, topic, partition) else { continue };
                // A new record would take precedence over the offset of an open transaction.
                if entry.offsets.is_undecided(topic, partition) {
                    continue;
                }
                base::mark!("coordinators.offset_lowered_to_cut");
                counter.add(1);
                tracing::warn!(
                    group = &*entry.id,
                    topic = &**topic,
                    partition,
                    from = stored.offset,
                    to = value.offset,
                    "lowering a committed offset, because the partition has lost the records from there on"
                );
                let (group_id, topic) = (entry.id.clone(), topic.clone());
                effects.records.push(GroupRecord::Offset { group_id, topic, partition, value: Some(value) });
            }
            fit_batch(&mut effects.records, context.view);
        }
    }
}
