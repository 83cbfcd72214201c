//! Cuts: the points at which a partition's log may have lost records that consumers had read, so that new records get their offsets.
//!
//! A group's stored position has the leader epoch in which it was valid. [`Cuts::limit`] gives the highest offset that such a position
//! can still have. The log's own epochs cannot replace this record: only its leader has them, they vanish with a lost directory, and
//! they do not tell a loss from an ordinary leader change, at which a needless rewind would duplicate exactly-once output.
//!
//! Invariant: both the epochs and the offsets of the cuts are strictly ascending.
use crate::evidence::LogExtent;
use crate::level::ClusterLevel;
use crate::view::{ClusterView, SCHEMAS_TOPIC, TopicView, is_internal_topic};
use remote::PartitionId;
use serde::{Deserialize, Serialize};

/// The most cuts in a partition's state. Coordinators rewrite the offsets that they lower, so the oldest cut can be dropped.
const CUTS_MAX: usize = 8;

/// A leader epoch that began with a log which may lack committed records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    pub leader_epoch: i32,
    /// The records from this offset on can differ from those that earlier epochs had there.
    pub offset: i64,
    /// Whether a cluster link may have copied the records after it. Those have the source's leader epochs, which are lower, so the log
    /// would seem to predate the cut, and a later one would rewind groups to it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub precedes_copy: bool,
}

/// The cuts of a partition, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Cuts(Vec<Cut>);

impl Cuts {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a cut began this leader epoch.
    pub fn has_epoch(&self, leader_epoch: i32) -> bool {
        self.0.iter().any(|cut| cut.leader_epoch == leader_epoch)
    }

    /// The lowest cut after a leader epoch. A position of that epoch must be lowered to it, or its group would skip records.
    pub fn limit(&self, leader_epoch: i32) -> Option<i64> {
        let later = self.0.iter().filter(|cut| cut.leader_epoch > leader_epoch);
        later.map(|cut| cut.offset.max(0)).min()
    }

    /// Notes that a cluster link may replace the log.
    pub(crate) fn precede_copy(&mut self) {
        self.0.iter_mut().for_each(|cut| cut.precedes_copy = true);
    }

    /// Records that `leader_epoch` begins with this log. The bucket has the records below `uploaded_end`.
    pub(crate) fn record(&mut self, leader_epoch: i32, log: &LogExtent, uploaded_end: i64) {
        let (last_epoch, end) = log.position();
        // A log that predates a cut has other records after it than those that groups have read since.
        let later = self.0.iter().filter(|cut| cut.leader_epoch > last_epoch && !cut.precedes_copy);
        let offset = later.map(|cut| cut.offset).fold(end, i64::min).max(log.start_offset).max(uploaded_end);
        self.0.push(Cut { leader_epoch, offset, precedes_copy: false });
        self.0.sort_by_key(|cut| (cut.leader_epoch, std::cmp::Reverse(cut.offset)));
        // A cut has no effect if a later one is at least as low.
        let mut kept: Vec<Cut> = Vec::new();
        for cut in self.0.iter().rev() {
            if kept
                .last()
                .is_none_or(|later| cut.offset < later.offset && cut.leader_epoch < later.leader_epoch)
            {
                kept.push(*cut);
            }
        }
        self.0 = kept.into_iter().take(CUTS_MAX).rev().collect();
    }
}

impl ClusterView {
    /// Whether a topic's partitions record cuts.
    pub fn records_cuts(&self, topic: &str) -> bool {
        self.level >= ClusterLevel::CURRENT && !is_internal_topic(topic) && topic != SCHEMAS_TOPIC
    }

    /// Whether an election that may lose records is a cut. A link's copy gets the same records again from its source.
    pub fn election_records_cut(&self, topic: &str) -> bool {
        self.records_cuts(topic) && !self.link.as_ref().is_some_and(|link| link.mirrors(topic))
    }

    /// Records that a leader epoch of a partition begins with this log.
    pub(crate) fn record_cut(
        &self,
        (topic, index): (&TopicView, i32),
        evidence: &mut crate::evidence::Evidence,
        leader_epoch: i32,
        log: &LogExtent,
    ) {
        base::mark!("controller.cut_recorded");
        let remote = self.remote.logs.get(&PartitionId { topic_id: topic.id, index });
        // A shorter log continues at the recorded deletion.
        let lowest_end =
            remote.map_or(0, |it| it.end_offset()).max(evidence.deletion.map_or(0, |it| it.offset));
        evidence.cuts.record(leader_epoch, log, lowest_end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(last_epoch: i32, end_offset: i64) -> LogExtent {
        LogExtent { start_offset: 0, end_offset, epochs: vec![(last_epoch, end_offset)] }
    }

    #[test]
    fn a_position_is_limited_by_the_lowest_later_cut() {
        let mut cuts = Cuts::default();
        cuts.record(2, &log(0, 10), 0);
        cuts.record(5, &log(4, 30), 0);
        assert_eq!([1, 2, 4, 5].map(|epoch| cuts.limit(epoch)), [Some(10), Some(30), Some(30), None]);
        cuts.record(7, &log(4, 20), 0);
        assert_eq!([1, 2, 6, 7].map(|epoch| cuts.limit(epoch)), [Some(10), Some(20), Some(20), None]);
        assert_eq!(cuts.0.len(), 2);
    }

    #[test]
    fn a_log_that_predates_a_cut_is_cut_there_again() {
        let mut cuts = Cuts::default();
        cuts.record(2, &log(0, 10), 0);
        cuts.record(4, &log(0, 25), 0);
        assert_eq!(cuts.limit(3), Some(10));
    }

    #[test]
    fn records_that_a_link_has_copied_do_not_predate_a_cut() {
        let mut cuts = Cuts::default();
        cuts.record(1_000, &log(0, 10), 0);
        cuts.precede_copy();
        cuts.record(2_000, &log(3, 25), 0);
        assert_eq!([999, 1_000].map(|epoch| cuts.limit(epoch)), [Some(10), Some(25)]);
    }

    #[test]
    fn no_cut_is_below_the_log_start_or_in_the_bucket() {
        let mut cuts = Cuts::default();
        cuts.record(2, &log(0, 10), 15);
        assert_eq!(cuts.limit(0), Some(15));
        cuts.record(4, &LogExtent { start_offset: 20, ..log(0, 25) }, 0);
        assert_eq!(cuts.limit(3), Some(20));
    }

    #[test]
    fn a_late_or_repeated_cut_keeps_the_order_and_old_cuts_are_dropped() {
        let mut cuts = Cuts::default();
        for epoch in (1..=20).chain([15, 20]) {
            cuts.record(epoch, &log(epoch - 1, i64::from(epoch) * 10), 0);
        }
        assert_eq!(Vec::from_iter(cuts.0.iter().map(|it| it.leader_epoch)), Vec::from_iter(13..=20));
    }
}
