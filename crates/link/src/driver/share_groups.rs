//! Rewinds this cluster's share groups before a fail-back below cluster level 5, where nothing does so when records are set aside.
//!
//! Invariants: it runs before the link exists, because the copy of `__consumer_offsets` replaces the list of these groups. It stops
//! the fail-back only for a group that is known to skip records, and warns about every other group that it cannot rewind.
//! Tested in `testing/sim/regressions/fail-back-with-a-share-group-and-copied-offsets-at-level-4.steps`.
use super::{Driver, DriverError, Result, listed, logged_and_listed};
use crate::groups::all_partitions;
use crate::verify::{CommonEnd, Ends};
use client::kafka::{Cluster, Kafka, ShareOffset};
use controller::link::LinkView;
use controller::view::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TopicView, is_internal_topic};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type Offsets = BTreeMap<(String, i32), ShareOffset>;

/// The change that a group needs in one partition.
#[derive(Clone, Copy, Debug)]
struct Rewind {
    from: i64,
    to: i64,
    /// See [`CommonEnd::is_known`].
    is_end_known: bool,
}

impl Rewind {
    /// `None` if the group has finished no record that the source may lack.
    fn of(offset: ShareOffset, end: CommonEnd) -> Option<Rewind> {
        let from = offset.start?;
        // The lag excludes the finished records above the start offset. A rewind to the same offset removes their states.
        let has_finished_later =
            offset.lag.zip(end.local_end).is_none_or(|(lag, local_end)| from.saturating_add(lag) < local_end);
        (may_diverge(end) && (from > end.offset || has_finished_later)).then_some(Rewind {
            from,
            to: from.min(end.offset),
            is_end_known: end.is_known,
        })
    }

    /// Whether the group is known to have passed records that the fail-back replaces.
    fn is_certain(self) -> bool {
        self.from > self.to && self.is_end_known
    }
}

/// The changes that a group needs in the partitions that were compared.
fn needed_rewinds(offsets: &Offsets, ends: &Ends) -> BTreeMap<(String, i32), Rewind> {
    let rewinds = offsets.iter().filter_map(|(key, offset)| {
        let end = ends.get(&key.0)?.get(usize::try_from(key.1).ok()?)?;
        Some((key.clone(), Rewind::of(*offset, *end)?))
    });
    rewinds.collect()
}

/// Whether the local log may have records that the source lacks.
fn may_diverge(end: CommonEnd) -> bool {
    end.local_end != Some(end.offset)
}

/// What the operator must be told.
#[derive(Default)]
struct Report {
    /// Why the offsets of some groups are unknown.
    unread: Vec<String>,
    /// The rewinds that have failed, of groups that are known to skip records.
    losses: Vec<String>,
    /// The other rewinds that have failed.
    failed: Vec<String>,
    /// The rewinds that may go further back than necessary.
    to_beginning: Vec<String>,
}

impl Report {
    /// The warnings, or the refusal of a loss that the operator has not accepted.
    fn conclude(mut self, ends: &Ends, accepts_loss: bool) -> Result<Vec<String>> {
        if !self.losses.is_empty() && !accepts_loss {
            return Err(DriverError::DataLoss(self.losses));
        }
        let mut warnings = Vec::new();
        self.losses.append(&mut self.failed);
        if !self.losses.is_empty() {
            warnings.push(format!(
                "these share groups can skip records after a switch to this cluster unless their offsets are reset: {}",
                logged_and_listed("a share group can skip records after a switch", &self.losses)
            ));
        }
        let mut diverging = Vec::new();
        for (topic, ends) in ends {
            let partitions = ends.iter().enumerate().filter(|(_, end)| may_diverge(**end));
            diverging
                .extend(partitions.map(|(index, end)| format!("{topic}-{index} from offset {}", end.offset)));
        }
        if !self.unread.is_empty() && !diverging.is_empty() {
            warnings.push(format!(
                "some share groups were not checked ({}). After a switch to this cluster, reset those that have received these \
                 records, or they skip their replacements: {}",
                listed(&self.unread),
                logged_and_listed("share groups that were not checked can skip records after a switch", &diverging)
            ));
        }
        if !self.to_beginning.is_empty() {
            warnings.push(format!(
                "these share groups were rewound to the beginning, because the partition is unreadable in one of the clusters or \
                 has no record in common: {}",
                logged_and_listed("a share group was rewound to the beginning", &self.to_beginning)
            ));
        }
        Ok(warnings)
    }
}

impl Driver {
    /// Lowers each start offset in the selected topics to the first record that the source may not have. Returns warnings.
    pub(super) async fn rewind_share_groups(
        &self,
        source: &Kafka,
        planned: &LinkView,
        cluster: &Cluster,
        accepts_loss: bool,
    ) -> Result<Vec<String>> {
        let (view, mut report) = (self.context.controller.view(), Report::default());
        if view.topic(SHARE_STATE_TOPIC).is_none() {
            return Ok(Vec::new());
        }
        let mut copies: Vec<&TopicView> = Vec::new();
        for topic in view.topics.values() {
            if !is_internal_topic(&topic.name)
                && crate::sync::selects_name(planned, &topic.name)
                && cluster.topic(&topic.name).is_ok_and(|it| it.id == topic.id)
            {
                copies.push(topic);
            }
        }
        let groups = self.read_share_groups(&copies, &mut report).await;
        let mut consumed = BTreeSet::new();
        for offsets in groups.values() {
            consumed.extend(offsets.keys().map(|(topic, _)| topic.as_str()));
        }
        copies.retain(|topic| consumed.contains(&*topic.name) || !report.unread.is_empty());
        let warnings = match crate::verify::common_ends(&self.context.local, source, &copies).await {
            Ok(mut ends) => {
                ends.values_mut().flatten().for_each(|end| *end = end.for_copy());
                for (group, offsets) in &groups {
                    self.rewind_share_group(source, group, offsets, &ends, &mut report).await;
                }
                report.conclude(&ends, accepts_loss)?
            }
            Err(error) => vec![format!(
                "the topics of share groups were not compared with the source's, so these groups can skip records after a switch \
                 to this cluster unless their offsets are reset: {error}"
            )],
        };
        for warning in &warnings {
            tracing::warn!(
                warning = warning.as_str(),
                "the fail-back has not rewound all share groups exactly"
            );
        }
        Ok(warnings)
    }

    /// The offsets of those share groups that can be read. After an earlier switch, a group may not list all of its partitions.
    async fn read_share_groups(
        &self,
        topics: &[&TopicView],
        report: &mut Report,
    ) -> BTreeMap<String, Offsets> {
        let (local, view) = (&self.context.local, self.context.controller.view());
        // ListGroups omits the groups of such a partition without an error.
        if view.topic(OFFSETS_TOPIC).is_some_and(|topic| topic.partitions.iter().any(|it| it.leader < 0)) {
            report.unread.push(format!("a partition of {OFFSETS_TOPIC} has no leader"));
        }
        let all = local.groups().await.unwrap_or_else(|error| {
            report.unread.push(format!("cannot list the groups: {error}"));
            Vec::new()
        });
        let mut groups = BTreeMap::new();
        for group in all {
            if group.kind != "share" {
                continue;
            }
            let mut offsets =
                local.share_offsets_in(&group.name, all_partitions(topics.iter().copied())).await;
            if let Err(error) = &offsets {
                report.unread.push(format!("group {}: {error}", group.name));
                // The unavailable states may be of other partitions than those that the group lists.
                offsets = local.share_offsets(&group.name).await;
            }
            groups.extend(offsets.ok().map(|offsets| (group.name, offsets)));
        }
        groups
    }

    async fn rewind_share_group(
        &self,
        source: &Kafka,
        group: &str,
        offsets: &Offsets,
        ends: &Ends,
        report: &mut Report,
    ) {
        let (view, id) = (self.context.controller.view(), Arc::<str>::from(group));
        let (rewinds, mut starts) = (needed_rewinds(offsets, ends), BTreeMap::new());
        for ((name, partition), rewind) in &rewinds {
            starts.extend(view.topic(name).map(|topic| ((topic.id, *partition), rewind.to)));
        }
        if starts.is_empty() {
            return;
        }
        let mut remaining = BTreeMap::new();
        if let Err(error) = self.context.coordinators.groups().copy_share_offsets(&id, starts).await {
            // Some partitions may have been rewound.
            let topics = rewinds.keys().filter_map(|(name, _)| view.topic(name));
            let current =
                self.context.local.share_offsets_in(group, all_partitions(topics.map(|it| &**it))).await;
            remaining = needed_rewinds(current.as_ref().unwrap_or(offsets), ends);
            // Polling replaces the state if the source has a start offset.
            let theirs = source.share_offsets(group).await.unwrap_or_default();
            for (key, rewind) in &remaining {
                if theirs.get(key).is_none_or(|it| it.start.is_none()) {
                    let list = if rewind.is_certain() { &mut report.losses } else { &mut report.failed };
                    let ((name, partition), to) = (key, rewind.to);
                    list.push(format!(
                        "the share group {group} cannot be rewound to offset {to} of {name}-{partition} ({error})"
                    ));
                }
            }
        }
        for (key, rewind) in rewinds {
            if rewind.from == rewind.to || remaining.contains_key(&key) {
                continue;
            }
            base::mark!("link.share_group_rewound_before_failback");
            let (name, partition) = key;
            tracing::warn!(
                group,
                topic = name.as_str(),
                partition,
                start = rewind.from,
                new_start = rewind.to,
                "rewound a share group, because the fail-back may replace records that it has received"
            );
            if !rewind.is_end_known {
                report.to_beginning.push(format!("{group} in {name}-{partition}"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EQUAL: CommonEnd =
        CommonEnd { offset: 16, is_known: true, local_end: Some(16), earlier_start: None };
    const DIVERGING: CommonEnd = CommonEnd { offset: 8, ..EQUAL };

    #[test]
    fn only_a_group_that_may_have_finished_a_replaced_record_is_rewound() {
        for (start, lag, end, expected) in [
            (None, None, DIVERGING, None),
            (Some(16), Some(0), EQUAL, None),
            (Some(8), Some(8), DIVERGING, None),
            (Some(5), Some(2), DIVERGING, Some((5, false))),
            (Some(12), Some(4), DIVERGING, Some((8, true))),
            (Some(12), None, CommonEnd::default(), Some((0, false))),
        ] {
            let found = Rewind::of(ShareOffset { start, lag }, end).map(|it| (it.to, it.is_certain()));
            assert_eq!(found, expected, "{start:?} {lag:?} {end:?}");
        }
    }

    #[test]
    fn only_a_certain_loss_stops_the_fail_back() {
        let warnings = |report: Report, end: CommonEnd, accepts_loss: bool| {
            let ends = Ends::from([("t".to_owned(), vec![end])]);
            report.conclude(&ends, accepts_loss).ok().map(|it| it.len())
        };
        let one = || vec!["g".to_owned()];
        assert_eq!(warnings(Report { unread: one(), ..Report::default() }, EQUAL, false), Some(0));
        assert_eq!(warnings(Report { unread: one(), ..Report::default() }, DIVERGING, false), Some(1));
        assert_eq!(warnings(Report { failed: one(), ..Report::default() }, DIVERGING, false), Some(1));
        assert_eq!(warnings(Report { losses: one(), ..Report::default() }, DIVERGING, false), None);
        assert_eq!(warnings(Report { losses: one(), ..Report::default() }, DIVERGING, true), Some(1));
    }
}
