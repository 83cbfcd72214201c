//! Derives from the commits in a copy of `__consumer_offsets` the offsets from which groups lose nothing. No I/O.
//!
//! The current offset is not enough: it can belong to another topic of the same name, or to a transaction whose output was not
//! copied. The link's [`TopicCheck`] identifies the topic. Without one, the time of the hold is used.
//!
//! Invariant: once the results are appended to the log, the same evidence yields no further change.
use super::records::{GroupRecord, OffsetValue};
use crate::transactions::outputs::{OffsetsMarker, Outputs, Sequence, Verdict};
use controller::link::{Hold, LinkView, LinkedTopic, OffsetReason, TopicCheck};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How far the source's timestamp of a topic's deletion may be from the time at which this cluster noticed it.
const HOLD_MARGIN_MS: i64 = 300_000;

/// A group, a topic and a partition.
pub(super) type Key = (Arc<str>, Arc<str>, i32);

/// The evidence about the output of transactions.
#[derive(Clone, Copy)]
pub(super) enum Pipelines<'a> {
    /// Their commits are not examined.
    Ignored,
    Copied(&'a Outputs),
    /// Polled commits do not show their transactions. Those from this time on may be ahead of their output.
    PolledSince(i64),
}

/// An offset from which a group loses nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SafeOffset {
    /// `None` stands for the log start offset.
    pub(super) offset: Option<i64>,
    pub(super) reason: OffsetReason,
    pub(super) missing_output: Vec<String>,
}

/// The commits of one key.
#[derive(Default)]
pub(super) struct Commits {
    /// What a coordinator would load, and the offset of its record.
    current: Option<(OffsetValue, i64)>,
    /// When the first commit after the last tombstone was made.
    since_ms: i64,
    /// The lowest offsets that a tombstone has removed: at about the time at which the topic was held, and earlier.
    deleted_with_topic: Option<i64>,
    deleted_earlier: Option<i64>,
    /// The offset that is known to belong to the copied topic, or a lower one that was committed since.
    confirmed: Option<i64>,
    /// Whether a tombstone follows the topic's last check.
    is_deleted_since_check: bool,
    /// The lowest offset before a commit that has to be undone, and before one that may have to.
    rewound: Option<SafeOffset>,
    doubted: Option<SafeOffset>,
    /// The lowest offset before a commit that was made while the source may have had records that the copy lacks.
    before_lag: Option<SafeOffset>,
}

/// The commits of linked topics in one partition of `__consumer_offsets`.
pub(super) struct History<'a> {
    link: &'a LinkView,
    partition: i32,
    pipelines: Pipelines<'a>,
    /// The last copied marker of each producer ID.
    markers: BTreeMap<i64, Sequence>,
    keys: BTreeMap<Key, Commits>,
    /// The commits of open transactions with the offsets of their records, by producer ID.
    staged: BTreeMap<i64, BTreeMap<Key, (OffsetValue, i64)>>,
    /// The log end offset.
    log_end: i64,
    /// The position after the last records that compaction has removed so far, or 0. A key's first commit in the log may then
    /// have had predecessors.
    pub(super) gap_end: i64,
    /// The copies have all records that the source had committed before this time.
    pub(super) complete_until_ms: i64,
}

impl<'a> History<'a> {
    pub(super) fn new(
        link: &'a LinkView,
        partition: i32,
        log_end: i64,
        pipelines: Pipelines<'a>,
    ) -> History<'a> {
        let (markers, keys, staged) = Default::default();
        History {
            link,
            partition,
            pipelines,
            markers,
            keys,
            staged,
            log_end,
            gap_end: 0,
            complete_until_ms: i64::MAX,
        }
    }

    /// The link's last check of a topic, and the generation in which the topic was linked.
    fn check(&self, topic: &str) -> Option<(&'a TopicCheck, i64)> {
        let linked = self.link.topics.get(topic).filter(|_| self.link.copies_coordinators)?;
        let check = match &linked.hold {
            None => &self.link.topic_check,
            Some(Hold::Conflict) => return None,
            Some(_) => &linked.topic_check,
        };
        Some((check.as_ref()?, linked.linked_generation))
    }

    /// The position at which the offsets are known to belong to the copy of a topic; `None` if the link has not checked that.
    fn confirmed_end(&self, topic: &str) -> Option<i64> {
        self.check(topic)
            .map(|(check, generation)| check.confirmed_end(generation, self.partition, self.log_end))
    }

    /// Applies the record at `position`, which was written at `time_ms`.
    pub(super) fn record(&mut self, record: GroupRecord, position: i64, time_ms: i64, producer: Option<i64>) {
        let GroupRecord::Offset { group_id, topic, partition, value } = record else { return };
        let Some(linked) = self.link.topics.get(&topic) else { return };
        let key = (group_id, topic, partition);
        match (value, producer) {
            (Some(value), Some(id)) => _ = self.staged.entry(id).or_default().insert(key, (value, position)),
            (Some(value), None) => {
                let is_doubted = matches!(self.pipelines, Pipelines::PolledSince(since) if time_ms >= since)
                    && !self.link.is_local_group(&key.0);
                self.commit(
                    key,
                    value,
                    position,
                    if is_doubted { Verdict::Unknown } else { Verdict::Complete },
                );
            }
            (None, _) => {
                self.staged.values_mut().for_each(|staged| _ = staged.remove(&key));
                if let Some((check, generation)) = self.check(&key.1) {
                    // The source still had the topic at the check, so its deletion wrote no earlier tombstone.
                    let end = check.checked_end(generation, self.partition);
                    if position < end {
                        self.keys.remove(&key);
                    } else if self.keys.contains_key(&key) || self.gap_end > 0 {
                        self.keys.entry(key).or_default().delete_since_check(self.gap_end > end);
                    }
                    return;
                }
                // Polling stops at a hold, so only this cluster's clients remove polled offsets.
                match self
                    .keys
                    .get_mut(&key)
                    .filter(|_| linked.hold.is_some() && self.link.copies_coordinators)
                {
                    Some(commits) => commits.delete(linked.held_ms, time_ms),
                    None => _ = self.keys.remove(&key),
                }
            }
        }
    }

    /// Applies a marker. `sequence` is `None` if the failover wrote it.
    pub(super) fn marker(&mut self, producer_id: i64, commits: bool, sequence: Option<Sequence>) {
        let staged = self.staged.remove(&producer_id).filter(|_| commits).unwrap_or_default();
        let marker = sequence.map(|sequence| OffsetsMarker {
            partition: self.partition,
            sequence,
            previous: self.markers.insert(producer_id, sequence),
        });
        let verdict = match self.pipelines {
            Pipelines::Copied(outputs) => outputs.verdict(producer_id, marker),
            // A polled log has markers only from when this cluster accepted writes. A fail-back may have set their output aside.
            Pipelines::PolledSince(since) if sequence.is_none_or(|it| it.time_ms >= since) => {
                Verdict::Unknown
            }
            Pipelines::Ignored | Pipelines::PolledSince(_) => Verdict::Complete,
        };
        for (key, (value, position)) in staged {
            self.commit(key, value, position, verdict);
        }
    }

    fn commit(&mut self, key: Key, value: OffsetValue, position: i64, verdict: Verdict<'_>) {
        let is_confirmed = self.confirmed_end(&key.1).is_some_and(|end| position < end);
        let is_polled = matches!(self.pipelines, Pipelines::PolledSince(_));
        // With polled offsets, this log also has the local groups, which read the copy.
        let is_within_lag =
            value.committed_at >= self.complete_until_ms && !(is_polled && self.link.is_local_group(&key.0));
        let commits = self.keys.entry(key).or_default();
        // A reset between two polls can have had any lower offset. The failover's own record keeps the time of the commit.
        let is_reset = |previous: &OffsetValue| {
            is_polled && value.offset < previous.offset && value.committed_at != previous.committed_at
        };
        let previous = commits.current.as_ref().map(|(previous, _)| previous);
        let offset = previous.filter(|it| !is_reset(it)).map(|it| it.offset);
        let before =
            |reason, missing: &[String]| SafeOffset { offset, reason, missing_output: missing.to_vec() };
        if is_within_lag && commits.before_lag.as_ref().is_none_or(|it| offset < it.offset) {
            commits.before_lag = Some(before(OffsetReason::Compaction, &[]));
        }
        let is_certain = offset.is_some() || self.gap_end == 0;
        let slot = if is_certain && verdict != Verdict::Unknown {
            &mut commits.rewound
        } else {
            &mut commits.doubted
        };
        let is_lowest = verdict != Verdict::Complete && slot.as_ref().is_none_or(|it| offset < it.offset);
        // Later commits of a held topic refer to its successor.
        if is_lowest && commits.deleted_with_topic.is_none() && !commits.is_deleted_since_check {
            *slot = match verdict {
                Verdict::Complete => None,
                Verdict::Missing(missing) => Some(before(OffsetReason::MissingOutput, missing)),
                Verdict::Uncopied | Verdict::Unknown => Some(before(OffsetReason::UnknownOutput, &[])),
            };
        }
        if commits.current.is_none() {
            commits.since_ms = value.committed_at;
        }
        if commits.current.as_ref().is_none_or(|(_, known)| *known < position) {
            if is_confirmed {
                commits.confirmed = Some(value.offset);
            } else if !commits.is_deleted_since_check {
                commits.confirmed = commits.confirmed.min(Some(value.offset));
            }
            commits.current = Some((value, position));
        }
    }

    /// The conclusions, once every record has been applied.
    pub(super) fn finish(mut self) -> Vec<Conclusion> {
        let (link, keys) = (self.link, std::mem::take(&mut self.keys));
        let conclude = |(key, commits): (Key, Commits)| {
            let held = link.topics.get(&key.1).filter(|it| it.hold.is_some() && link.copies_coordinators);
            let (restored, unconfirmed) = match self.confirmed_end(&key.1) {
                Some(_) => commits.checked(held.is_some()),
                None => {
                    // The hold precedes the link's first check, so any commit can be of another topic.
                    let unconfirmed = held.and(link.topic_check.as_ref()).map(|_| SafeOffset {
                        offset: None,
                        reason: OffsetReason::UnconfirmedTopic,
                        missing_output: Vec::new(),
                    });
                    (held.and_then(|topic| commits.restored(topic)), unconfirmed)
                }
            };
            let current = commits.current.map(|(value, _)| value);
            let kept = restored.as_ref().map_or(current.as_ref().map(|it| it.offset), |it| it.offset);
            let applied = commits.rewound.filter(|it| it.offset < kept).or(restored);
            let kept = applied.as_ref().map_or(kept, |it| it.offset);
            let doubted = [commits.doubted, unconfirmed].into_iter().flatten().min_by_key(|it| it.offset);
            let is_unconfirmed = link.copies_coordinators && held.is_none() && commits.confirmed.is_none();
            Conclusion {
                key,
                current,
                applied,
                doubted: doubted.filter(|it| it.offset < kept),
                before_lag: commits.before_lag,
                is_unconfirmed,
            }
        };
        keys.into_iter().map(conclude).collect()
    }
}

/// What a failover has to do about one key.
#[derive(Debug)]
pub(super) struct Conclusion {
    pub(super) key: Key,
    /// What a coordinator would load.
    pub(super) current: Option<OffsetValue>,
    /// The offset that replaces it.
    pub(super) applied: Option<SafeOffset>,
    /// A lower offset, about which only the operator can decide.
    pub(super) doubted: Option<SafeOffset>,
    /// The offset from which the group may have read after the source had compacted with records that the copy lacks.
    pub(super) before_lag: Option<SafeOffset>,
    /// Whether the topic is not held, and no check shows that any of the copied commits belongs to it.
    pub(super) is_unconfirmed: bool,
}

impl Commits {
    /// Applies a tombstone that follows the topic's last check. The commits before the first one belong to the copied topic, unless
    /// compaction has removed an earlier one.
    fn delete_since_check(&mut self, has_gap: bool) {
        let last = self.current.take().map(|(value, _)| value.offset);
        if !std::mem::replace(&mut self.is_deleted_since_check, true) && !has_gap {
            self.confirmed = self.confirmed.and(last);
        }
    }

    /// In a checked topic, the offset that replaces the current one, and the one about which the operator decides.
    fn checked(&self, is_held: bool) -> (Option<SafeOffset>, Option<SafeOffset>) {
        let current = self.current.as_ref().map(|(value, _)| value.offset);
        let reason = if is_held { OffsetReason::HeldTopic } else { OffsetReason::UnconfirmedTopic };
        let safe = |offset| SafeOffset { offset, reason, missing_output: Vec::new() };
        if !is_held && !self.is_deleted_since_check {
            // Most likely the group is only new, and must not read the whole topic.
            return (None, self.confirmed.is_none().then(|| safe(None)));
        }
        // Without a hold, an operator may have deleted the offset and committed a lower one.
        let offset = if is_held { self.confirmed } else { self.confirmed.min(current.or(self.confirmed)) };
        ((offset != current || current.is_none()).then(|| safe(offset)), None)
    }

    /// Applies a tombstone in a held topic that was not checked.
    fn delete(&mut self, held_ms: Option<i64>, time_ms: i64) {
        let Some((value, _)) = self.current.take() else { return };
        let lowest = match held_ms {
            Some(held_ms) if self.since_ms > held_ms.saturating_add(HOLD_MARGIN_MS) => return,
            Some(held_ms) if time_ms >= held_ms.saturating_sub(HOLD_MARGIN_MS) => {
                &mut self.deleted_with_topic
            }
            _ => &mut self.deleted_earlier,
        };
        *lowest = Some(lowest.map_or(value.offset, |it| it.min(value.offset)));
    }

    /// The offset in a held topic, unless it is the current one. Where several may be the right one, it is the lowest.
    fn restored(&self, topic: &LinkedTopic) -> Option<SafeOffset> {
        let (hold, current) = (topic.hold.as_ref(), self.current.as_ref().map(|(value, _)| value.offset));
        let offset = match (self.deleted_with_topic, self.deleted_earlier, current) {
            (None, None, None) => return None,
            _ if hold == Some(&Hold::Conflict) => current.and(None),
            (Some(offset), ..) => Some(offset),
            (None, Some(offset), _) => Some(offset.min(current.unwrap_or(offset))),
            (None, None, Some(_)) if hold == Some(&Hold::Recreated) => None,
            (None, None, Some(_)) => return None,
        };
        (offset != current).then(|| SafeOffset {
            offset,
            reason: OffsetReason::HeldTopic,
            missing_output: Vec::new(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transactions::outputs::tests::{marker, outputs};

    const HELD_MS: i64 = 1_000_000;

    fn link(hold: Option<&Hold>, held_ms: Option<i64>) -> LinkView {
        let mut link = LinkView::default();
        link.record.copies_coordinators = true;
        let topic = LinkedTopic { hold: hold.cloned(), held_ms, ..LinkedTopic::default() };
        link.topics.insert("in".into(), Arc::new(topic));
        link
    }

    fn record(offset: Option<i64>, committed_at: i64) -> GroupRecord {
        let value = |offset| OffsetValue {
            offset,
            leader_epoch: 0,
            metadata: "".into(),
            committed_at,
            expires_at: None,
            identity: None,
        };
        GroupRecord::Offset {
            group_id: "g".into(),
            topic: "in".into(),
            partition: 0,
            value: offset.map(value),
        }
    }

    /// The offsets that are applied and doubted. -1 stands for the log start offset.
    fn outcome(history: History<'_>) -> [Option<i64>; 2] {
        let Some(it) = history.finish().pop() else { return [None, None] };
        [it.applied, it.doubted].map(|it| it.map(|it| it.offset.unwrap_or(-1)))
    }

    #[test]
    fn a_held_topic_keeps_the_offsets_that_it_had() {
        let (early, then, late) = (0, HELD_MS - 1_000, 2 * HELD_MS);
        let recreated = Some(&Hold::Recreated);
        for (hold, records, expected) in [
            (None, &[(Some(10), early), (None, then)][..], None),
            (Some(&Hold::Deleted), &[(Some(10), early), (None, then)], Some(10)),
            (Some(&Hold::Deleted), &[(Some(10), early)], None),
            (recreated, &[(Some(10), early), (None, then), (Some(60), then)], Some(10)),
            (recreated, &[(Some(10), early), (None, then), (Some(5), then)], Some(10)),
            (recreated, &[(Some(3), early), (None, early), (Some(10), early), (None, then)], Some(10)),
            // The first tombstone is not the topic's, and the second one was not copied.
            (recreated, &[(Some(90), early), (None, early), (Some(10), early)], None),
            (recreated, &[(Some(60), then)], Some(-1)),
            (recreated, &[(Some(60), late), (None, late)], None),
            (Some(&Hold::Conflict), &[(Some(10), early), (None, then), (Some(60), then)], Some(-1)),
            // The failover is repeated.
            (Some(&Hold::Deleted), &[(Some(10), early), (None, then), (Some(10), late)], None),
        ] {
            let link = link(hold, hold.map(|_| HELD_MS));
            let mut history = History::new(&link, 0, 0, Pipelines::Ignored);
            for (position, (offset, time_ms)) in (0..).zip(records) {
                history.record(record(*offset, *time_ms), position, *time_ms, None);
            }
            assert_eq!(outcome(history), [expected, None], "{hold:?} {records:?}");
        }
    }

    #[test]
    fn the_offset_before_the_lag_is_the_lowest_one_that_precedes_a_recent_commit() {
        let (old, recent) = (99, 100);
        for (records, expected) in [
            (&[(Some(10), old), (Some(20), old)][..], None),
            (&[(Some(10), old), (Some(20), old), (Some(30), recent), (Some(40), recent)], Some(Some(20))),
            (&[(Some(20), old), (Some(5), recent), (Some(40), recent)], Some(Some(5))),
            (&[(Some(30), recent), (Some(40), recent)], Some(None)),
            (&[(Some(20), old), (None, recent), (Some(40), recent)], Some(None)),
        ] {
            let link = link(None, None);
            let mut history = History::new(&link, 0, 0, Pipelines::Ignored);
            history.complete_until_ms = recent;
            for (position, (offset, time_ms)) in (0..).zip(records) {
                history.record(record(*offset, *time_ms), position, *time_ms, None);
            }
            let found = history.finish().pop().and_then(|it| it.before_lag).map(|it| it.offset);
            assert_eq!(found, expected, "{records:?}");
        }
    }

    /// In `log`, a number is a commit, `x` a tombstone, `|` the position of the check and `~` a gap.
    fn checked_outcome(hold: Option<&Hold>, linked_generation: i64, log: &str) -> [Option<i64>; 2] {
        let words: Vec<&str> = log.split(' ').collect();
        let end = words.iter().position(|it| *it == "|").unwrap_or(99) as i64;
        let check =
            Some(TopicCheck { end_offsets: vec![end], generation: Some(2), copied_generation: Some(1) });
        let mut link = link(None, None);
        let mut topic = LinkedTopic { hold: hold.cloned(), linked_generation, ..LinkedTopic::default() };
        *(if hold.is_some() { &mut topic.topic_check } else { &mut link.record.topic_check }) = check;
        link.topics.insert("in".into(), Arc::new(topic));
        let mut history = History::new(&link, 0, words.len() as i64, Pipelines::Ignored);
        for (position, word) in (0..).zip(words) {
            match word {
                "|" => {}
                "~" => history.gap_end = position + 1,
                _ => history.record(record(word.parse().ok(), 0), position, 0, None),
            }
        }
        outcome(history)
    }

    #[test]
    fn only_an_offset_that_exists_at_the_check_belongs_to_the_held_topic() {
        for (log, expected) in [
            ("10 |", None),
            ("10 | x", Some(10)),
            ("10 | 12 x 60", Some(12)),
            ("10 | x 5 x", Some(10)),
            // These commits can belong to an earlier or a later topic.
            ("90 x |", None),
            ("90 x 10 | x", Some(10)),
            ("| 60", Some(-1)),
            ("| 60 x", Some(-1)),
            // Compaction can have removed a tombstone, or the commit.
            ("10 | ~ 60", Some(10)),
            ("10 | ~ 60 x", Some(10)),
            ("~ | x", Some(-1)),
            // The failover is repeated.
            ("10 | x 60 10", None),
        ] {
            assert_eq!(checked_outcome(Some(&Hold::Deleted), 0, log), [expected, None], "{log}");
        }
    }

    #[test]
    fn a_deletion_that_the_link_has_not_noticed_loses_no_offset() {
        for (linked_generation, log, expected) in [
            (0, "10 | 12", [None, None]),
            (0, "10 x |", [None, None]),
            (0, "10 | x", [Some(10), None]),
            (0, "10 | x 60", [Some(10), None]),
            (0, "10 | x 5", [None, None]),
            (0, "| 60", [None, Some(-1)]),
            // The copy ends before the check, so it may lack the tombstone of a new topic's predecessor.
            (1, "10", [None, None]),
            (2, "10", [None, Some(-1)]),
            (2, "10 |", [None, None]),
            // A tombstone before the check is never the topic's own, even if the copy ends there.
            (2, "10 x", [None, None]),
            (2, "10 x 20", [None, Some(-1)]),
            (3, "10 x", [Some(-1), None]),
            (3, "10 |", [None, Some(-1)]),
        ] {
            assert_eq!(checked_outcome(None, linked_generation, log), expected, "{linked_generation}: {log}");
        }
    }

    #[test]
    fn a_hold_of_unknown_age_gets_the_lowest_candidate() {
        let link = link(Some(&Hold::Recreated), None);
        let mut history = History::new(&link, 0, 0, Pipelines::Ignored);
        for (position, offset) in (0..).zip([Some(10), None, Some(60)]) {
            history.record(record(offset, 0), position, 0, None);
        }
        assert_eq!(outcome(history), [Some(10), None]);
    }

    #[test]
    fn an_offset_in_a_topic_that_was_held_before_the_first_check_is_reported() {
        let mut link = link(Some(&Hold::Recreated), Some(HELD_MS));
        link.record.topic_check = Some(TopicCheck::default());
        let mut history = History::new(&link, 0, 0, Pipelines::Ignored);
        for (position, offset) in (0..).zip([Some(10), None]) {
            history.record(record(offset, HELD_MS), position, HELD_MS, None);
        }
        assert_eq!(outcome(history), [Some(10), Some(-1)]);
    }

    #[test]
    fn a_pipeline_returns_to_its_last_complete_transaction() {
        let link = link(None, None);
        for (decided, copied, is_compacted, expected) in [
            (1..=4, Some(4), false, [None, None]),
            (1..=4, Some(2), false, [Some(20), None]),
            (1..=3, Some(4), false, [Some(30), None]),
            (1..=4, None, false, [Some(-1), None]),
            // The offset before the first transaction is lost, and the second one is incomplete too.
            (1..=4, None, true, [Some(10), Some(-1)]),
            (3..=4, Some(4), true, [None, Some(-1)]),
        ] {
            let outputs = outputs(false, decided.clone(), copied, (0, 0));
            let mut history = History::new(&link, 0, 0, Pipelines::Copied(&outputs));
            history.gap_end = i64::from(is_compacted);
            for number in 1..=4 {
                history.record(record(Some(10 * i64::from(number)), 0), number.into(), 0, Some(7));
                history.marker(7, true, Some(marker(number, false)));
            }
            history.record(record(Some(1), 0), 5, 0, Some(7));
            history.marker(7, false, Some(marker(5, false)));
            assert_eq!(outcome(history), expected, "{decided:?} {copied:?}");
        }
    }

    #[test]
    fn recent_transactions_that_cannot_be_compared_are_reported() {
        let link = link(None, None);
        for (since_ms, is_last_copied, expected) in
            [(0, true, Some(-1)), (150, true, Some(10)), (400, true, Some(30)), (400, false, Some(20))]
        {
            let mut history = History::new(&link, 0, 0, Pipelines::PolledSince(since_ms));
            for number in 1..=3 {
                history.record(record(Some(10 * i64::from(number)), 0), number.into(), 0, Some(7));
                history.marker(7, true, (number < 3 || is_last_copied).then(|| marker(number, false)));
            }
            history.record(record(Some(40), 500), 4, 500, None);
            assert_eq!(outcome(history), [None, expected], "{since_ms} {is_last_copied}");
        }
    }

    #[test]
    fn a_pipeline_that_was_reset_between_incomplete_transactions_returns_to_the_reset() {
        let (link, outputs) = (link(None, None), outputs(false, 1..=3, Some(1), (0, 0)));
        let mut history = History::new(&link, 0, 0, Pipelines::Copied(&outputs));
        let commits = [(100, Some(1)), (110, Some(2)), (5, None), (15, Some(3))];
        for (position, (offset, number)) in (0..).zip(commits) {
            history.record(record(Some(offset), 0), position, 0, number.map(|_| 7));
            if let Some(number) = number {
                history.marker(7, true, Some(marker(number, false)));
            }
        }
        assert_eq!(outcome(history), [Some(5), None]);
    }

    #[test]
    fn a_polled_offset_that_goes_back_is_reported_unless_the_failover_has_lowered_it() {
        let mut link = link(None, None);
        link.record.copies_coordinators = false;
        for (committed_at, expected) in [(200, Some(-1)), (100, None)] {
            let mut history = History::new(&link, 0, 0, Pipelines::PolledSince(150));
            history.record(record(Some(100), 100), 0, 100, None);
            history.record(record(Some(15), committed_at), 1, 200, None);
            assert_eq!(outcome(history), [None, expected], "{committed_at}");
        }
    }

    #[test]
    fn a_recent_transaction_of_a_former_source_is_reported_if_offsets_are_polled() {
        let mut link = link(None, None);
        link.record.copies_coordinators = false;
        let mut history = History::new(&link, 0, 0, Pipelines::PolledSince(150));
        for number in 1..=2 {
            history.record(record(Some(10 * i64::from(number)), 0), number.into(), 0, Some(7));
            history.marker(7, true, Some(marker(number, false)));
        }
        history.record(record(Some(30), 300), 3, 300, None);
        assert_eq!(outcome(history), [None, Some(10)]);
    }

    #[test]
    fn recent_polled_offsets_are_only_reported() {
        let mut link = link(None, None);
        link.record.copies_coordinators = false;
        let mut history = History::new(&link, 0, 0, Pipelines::PolledSince(150));
        for number in 1..=3 {
            history.record(record(Some(10 * number), 100 * number), number, 100 * number, None);
        }
        assert_eq!(outcome(history), [None, Some(10)]);
    }
}
