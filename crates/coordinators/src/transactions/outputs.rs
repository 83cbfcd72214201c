//! Determines from the copy of `__transaction_state` which transactions have all their records in the copies of a cluster link.
//! No I/O.
//!
//! A copy is a prefix of the source's partition, so a marker proves that it has all earlier transactions of that producer.
//! Invariant: a recent transaction counts as complete only if each of its linked partitions has such a marker.
use super::api::{Status, TransactionState};
use controller::link::LastMarker;
use controller::view::OFFSETS_TOPIC;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// The place of a marker or decision among those of its producer. In transaction version 2 each has its own epoch. In version 1
/// a marker is never older than its decision, and is older than the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Sequence {
    pub(crate) epoch: i16,
    pub(crate) time_ms: i64,
}

/// A marker in the copy of `__consumer_offsets`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OffsetsMarker {
    pub(crate) partition: i32,
    pub(crate) sequence: Sequence,
    /// The producer's previous marker in that partition.
    pub(crate) previous: Option<Sequence>,
}

/// What is known about the output of a transaction and of its producer's earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict<'a> {
    Complete,
    /// These partitions lack a committed transaction.
    Missing(&'a [String]),
    /// It is newer than the copy of `__transaction_state`.
    Uncopied,
    /// The evidence was compacted or has expired.
    Unknown,
}

/// The transactions of all producers.
#[derive(Default)]
pub(crate) struct Outputs {
    /// Every copy has the transactions that were decided before this period, and those after it are compared. Within it, a missing
    /// marker proves nothing: the source may have deleted it, or its topic, before the first copy.
    uncompared_ms: Range<i64>,
    /// A partition forgets a producer whose last marker is older than this time.
    expired_until_ms: i64,
    /// By producer ID, topic and partition.
    markers: BTreeMap<i64, BTreeMap<String, BTreeMap<i32, Sequence>>>,
    producers: BTreeMap<i64, Decisions>,
}

/// What the records of one producer ID show.
struct Decisions {
    transactional_id: Arc<str>,
    /// The partitions of transactions that ended before this time are not in the log.
    known_from_ms: i64,
    /// The end of the last gap in the log before the producer's latest record, or 0.
    gap_end: i64,
    /// A gap may have contained the decisions of the markers before this one.
    compacted_until: Option<Sequence>,
    /// Whether a recent record of a transaction follows a gap.
    has_recent_gap: bool,
    /// The last decision or completion.
    last: Option<Sequence>,
    /// The last decision that names each partition of `__consumer_offsets`.
    last_with_offsets: BTreeMap<i32, Sequence>,
    /// The first committed transaction that some partitions lack.
    incomplete: Option<(Sequence, Vec<String>)>,
    /// The first one for which a partition may have forgotten the marker.
    unverified: Option<Sequence>,
}

impl Outputs {
    pub(crate) fn new(markers: &[LastMarker], uncompared_ms: Range<i64>, expired_until_ms: i64) -> Outputs {
        let mut outputs = Outputs { uncompared_ms, expired_until_ms, ..Outputs::default() };
        for it in markers {
            let topic = outputs.markers.entry(it.producer_id).or_default().entry(it.topic.clone());
            let sequence = Sequence { epoch: it.epoch, time_ms: it.time_ms.unwrap_or(i64::MIN) };
            topic.or_default().insert(it.partition, sequence);
        }
        outputs
    }

    /// Applies the next record of a transactional ID. `gap_end` is the offset after the last removed record that precedes it, or 0.
    /// `is_copied` selects the topics whose records should be in this cluster.
    pub(crate) fn note(
        &mut self,
        id: &Arc<str>,
        status: &Status,
        gap_end: i64,
        is_copied: impl Fn(&str) -> bool,
    ) {
        use TransactionState::*;
        let known_from_ms = match status.state {
            Ongoing | PrepareCommit | PrepareAbort => status.started_at,
            CompleteCommit => status.updated_at.saturating_add(1),
            _ => status.updated_at,
        };
        let decisions = self.producers.entry(status.producer.id).or_insert_with(|| Decisions {
            transactional_id: id.clone(),
            known_from_ms,
            gap_end: 0,
            compacted_until: None,
            has_recent_gap: false,
            last: None,
            last_with_offsets: BTreeMap::new(),
            incomplete: None,
            unverified: None,
        });
        let sequence = |in_version_2| Sequence {
            epoch: status.producer.epoch,
            time_ms: if status.is_v2 { in_version_2 } else { status.updated_at },
        };
        if matches!(status.state, PrepareCommit | PrepareAbort | CompleteCommit | CompleteAbort) {
            decisions.last = decisions.last.max(Some(sequence(i64::MAX)));
        }
        if let (PrepareCommit | PrepareAbort, Some(partitions)) =
            (status.state, status.topics.get(OFFSETS_TOPIC))
        {
            decisions.last_with_offsets.extend(partitions.iter().map(|index| (*index, sequence(i64::MIN))));
        }
        let is_recent = status.updated_at >= self.uncompared_ms.end;
        // A copy that was behind while the source compacted has a gap after records that the source no longer has.
        if std::mem::replace(&mut decisions.gap_end, gap_end) != gap_end {
            let time_ms =
                if status.is_v2 && status.state == CompleteCommit { i64::MAX } else { known_from_ms };
            let until = Sequence { epoch: status.producer.epoch, time_ms };
            decisions.compacted_until = decisions.compacted_until.max(Some(until));
            decisions.has_recent_gap |= is_recent && status.state != Empty;
        }
        if status.state != PrepareCommit || !is_recent || decisions.incomplete.is_some() {
            return;
        }
        let (decided, mut missing) = (sequence(i64::MIN), Vec::new());
        for (topic, partitions) in status.topics.iter().filter(|(topic, _)| is_copied(topic)) {
            let markers = self.markers.get(&status.producer.id).and_then(|it| it.get(&**topic));
            for index in partitions {
                match markers.and_then(|it| it.get(index)) {
                    Some(marker) if *marker >= decided => {}
                    None if status.updated_at < self.expired_until_ms => {
                        decisions.unverified.get_or_insert(decided);
                    }
                    _ => missing.push(format!("{topic}-{index}")),
                }
            }
        }
        if !missing.is_empty() {
            decisions.incomplete = Some((decided, missing));
        }
    }

    /// One message for each producer of which a partition is known to lack committed records.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> {
        self.producers.values().filter_map(|it| {
            let (id, missing) = (&it.transactional_id, it.incomplete.as_ref()?.1.join(", "));
            Some(format!("a committed transaction of {id} was not completely copied to {missing}"))
        })
    }

    /// Judges the transaction with this commit marker. `None` stands for a marker that the failover
    /// wrote, because the decision was copied.
    pub(crate) fn verdict(&self, producer_id: i64, marker: Option<OffsetsMarker>) -> Verdict<'_> {
        let decisions = self.producers.get(&producer_id);
        if let Some((first, missing)) = decisions.and_then(|it| it.incomplete.as_ref())
            && marker.is_none_or(|marker| marker.sequence >= *first)
        {
            return Verdict::Missing(missing);
        }
        let is_uncompared = match marker {
            Some(it) => self.uncompared_ms.contains(&it.sequence.time_ms),
            // After a gap, the failover can have committed because of a record that does not name the transaction's partitions.
            None => !self.uncompared_ms.is_empty() || decisions.is_some_and(|it| it.has_recent_gap),
        };
        if is_uncompared {
            return Verdict::Unknown;
        }
        let recent = marker.filter(|it| it.sequence.time_ms >= self.uncompared_ms.end);
        let Some(OffsetsMarker { partition, sequence, previous }) = recent else { return Verdict::Complete };
        let Some(it) = decisions.filter(|it| sequence.time_ms >= it.known_from_ms) else {
            return Verdict::Unknown;
        };
        // Apache Kafka takes the time of a completion before it writes the markers, so only their order identifies the last one.
        let is_recorded =
            Some(sequence) <= it.last || previous < it.last_with_offsets.get(&partition).copied();
        match is_recorded {
            // Compaction has left only the completion, which names no partitions.
            false if it.last_with_offsets.is_empty() && previous < it.last => Verdict::Unknown,
            false => Verdict::Uncopied,
            true if Some(sequence) < it.compacted_until => Verdict::Unknown,
            true if it.unverified.is_some_and(|first| sequence >= first) => Verdict::Unknown,
            true => Verdict::Complete,
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::transactions::api::Producer;
    use TransactionState::*;

    /// Transaction `number` of producer 7 is decided at `100 * number`.
    pub(crate) fn marker(number: i16, is_v2: bool) -> Sequence {
        Sequence { epoch: if is_v2 { number } else { 0 }, time_ms: 100 * i64::from(number) }
    }

    /// The marker of a transaction in `__consumer_offsets`, which is written `delay_ms` after its decision.
    fn offsets_marker(number: i16, is_v2: bool, delay_ms: i64) -> Option<OffsetsMarker> {
        let written =
            |number| Sequence { time_ms: marker(number, is_v2).time_ms + delay_ms, ..marker(number, is_v2) };
        Some(OffsetsMarker {
            partition: 0,
            sequence: written(number),
            previous: (number > 1).then(|| written(number - 1)),
        })
    }

    fn records(number: i16, is_v2: bool) -> [Status; 3] {
        let Sequence { epoch, time_ms } = marker(number, is_v2);
        [(Ongoing, -50), (PrepareCommit, 0), (CompleteCommit, 10)].map(|(state, after_ms)| Status {
            producer: Producer { id: 7, epoch: epoch - i16::from(is_v2 && state == Ongoing) },
            previous_id: None,
            next_id: None,
            timeout_ms: 5_000,
            state,
            topics: ["out", "unlinked", OFFSETS_TOPIC].map(|it| (it.into(), [0].into())).into(),
            started_at: time_ms - 50,
            updated_at: time_ms + after_ms,
            is_v2,
        })
    }

    /// The state has the transactions `decided`, and `out-0` has those up to `copied`.
    pub(crate) fn outputs(
        is_v2: bool,
        decided: std::ops::RangeInclusive<i16>,
        copied: Option<i16>,
        (complete_until_ms, expired_until_ms): (i64, i64),
    ) -> Outputs {
        let last = copied.map(|it| marker(it, is_v2)).map(|it| LastMarker {
            producer_id: 7,
            topic: "out".to_owned(),
            partition: 0,
            epoch: it.epoch,
            time_ms: Some(it.time_ms),
        });
        let mut outputs =
            Outputs::new(last.as_slice(), complete_until_ms..complete_until_ms, expired_until_ms);
        for status in decided.flat_map(|number| records(number, is_v2)) {
            outputs.note(&"copier".into(), &status, 0, |topic| topic == "out");
        }
        outputs
    }

    #[test]
    fn a_transaction_that_a_first_copy_may_lack_is_unknown() {
        let outputs = Outputs { uncompared_ms: 150..250, ..outputs(true, 1..=3, Some(3), (250, 0)) };
        let found = [1, 2, 3].map(|number| outputs.verdict(7, offsets_marker(number, true, 0)));
        assert_eq!(found, [Verdict::Complete, Verdict::Unknown, Verdict::Complete]);
        assert_eq!(outputs.verdict(7, None), Verdict::Unknown);
    }

    #[test]
    fn a_transaction_whose_decision_may_be_in_a_gap_is_not_complete() {
        let (complete, uncopied, unknown) = (Verdict::Complete, Verdict::Uncopied, Verdict::Unknown);
        for is_v2 in [false, true] {
            // The state has the first transaction, a gap, and these records of the third one.
            for (kept, complete_until_ms, expected, of_failover) in [
                (2..3, 0, [unknown, unknown], unknown),
                (1..3, 0, [unknown, complete], unknown),
                (0..3, 0, [unknown, complete], unknown),
                (0..1, 0, [uncopied, uncopied], unknown),
                (2..3, 400, [complete, complete], complete),
            ] {
                let mut outputs = outputs(is_v2, 1..=1, Some(3), (complete_until_ms, 0));
                for status in &records(3, is_v2)[kept.clone()] {
                    outputs.note(&"copier".into(), status, 8, |topic| topic == "out");
                }
                let found = [2, 3].map(|number| outputs.verdict(7, offsets_marker(number, is_v2, 0)));
                assert_eq!(found, expected, "{is_v2} {kept:?} {complete_until_ms}");
                assert_eq!(outputs.verdict(7, None), of_failover, "{is_v2} {kept:?} {complete_until_ms}");
            }
        }
    }

    #[test]
    fn a_transaction_is_complete_only_if_its_partitions_are_known_and_have_its_marker() {
        let out = ["out-0".to_owned()];
        let (complete, missing) = (Verdict::Complete, Verdict::Missing(&out));
        let (uncopied, unknown) = (Verdict::Uncopied, Verdict::Unknown);
        // With a delay, markers are newer than the record of the completion, as in Apache Kafka.
        for (is_v2, delay_ms) in [(false, 0), (false, 20), (true, 0)] {
            for (decided, copied, times, expected) in [
                (1..=3, Some(3), (0, 0), [complete, complete, complete]),
                (1..=3, Some(1), (0, 0), [complete, missing, missing]),
                (1..=3, None, (0, 0), [missing, missing, missing]),
                (1..=3, None, (250, 0), [complete, complete, missing]),
                (1..=3, None, (0, 150), [unknown, missing, missing]),
                (1..=2, Some(3), (0, 0), [complete, complete, uncopied]),
                (2..=3, Some(3), (0, 0), [unknown, complete, complete]),
            ] {
                let outputs = outputs(is_v2, decided.clone(), copied, times);
                let found =
                    [1, 2, 3].map(|number| outputs.verdict(7, offsets_marker(number, is_v2, delay_ms)));
                assert_eq!(found, expected, "{is_v2} {delay_ms} {decided:?} {copied:?} {times:?}");
                assert_eq!(outputs.verdict(7, None) == missing, expected[2] == missing);
                assert_eq!(outputs.verdict(8, offsets_marker(3, is_v2, delay_ms)), unknown);
            }
        }
    }
}
