//! Which differences the link's state explains, and which would lose data at a step. These are pure functions.
use controller::config::TopicConfig;
use controller::link::{Difference, DifferenceKind as Kind, Holder, LinkRecord, LinkState, LinkView};
use log::BatchHeader;
use std::ops::Range;

/// How far the source's clock may be ahead of this cluster's. Kafka's protocol does not report a broker's time.
/// [`Relation::reason_by_age`] states this value.
const CLOCK_SKEW_MAX_MS: i64 = 300_000;

/// A step after which only one cluster's data counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Promote,
    Demote,
    Finalize,
    FailBack,
}

impl Step {
    /// Whether the step would lose data because of this difference. The cut of a switch waits for a copy that is behind.
    pub(super) fn loses(self, difference: &Difference) -> bool {
        let Some(holder) = difference.only_in else { return false };
        match (self, difference.kind) {
            (_, Kind::Lag) => false,
            (Step::Promote | Step::Demote, Kind::EndOffset) => true,
            (Step::Promote, _) => holder != Holder::Local,
            (Step::Demote, _) => holder != Holder::Source,
            (Step::Finalize, Kind::Topic | Kind::TopicId) => holder != Holder::Local,
            (Step::Finalize, kind) => matches!(kind, Kind::EndOffset | Kind::Records),
            // A fail-back sets diverging records aside, and holds a topic with another ID.
            (Step::FailBack, kind) => kind == Kind::StartOffset,
        }
    }
}

/// The command that ends a difference of a standby, unless the link does that by itself.
pub(super) fn remedy(difference: &Difference, link: &LinkView) -> Option<String> {
    let topic = &difference.resource;
    Some(match difference.kind {
        Kind::Znode => format!("zoolog link release {}", ensemble::ZNODES_TOPIC),
        Kind::Records => format!("zoolog link release {topic} --recopy"),
        Kind::StartOffset | Kind::EndOffset | Kind::TopicId => format!("zoolog link release {topic}"),
        Kind::Topic if link.holds(topic) => format!("zoolog link release {topic}"),
        _ => return None,
    })
}

/// How the logs of the two clusters should relate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    /// This cluster copies the source.
    Mirror,
    /// The source gets this cluster's records.
    WriteBack,
    /// The source gets no records any more.
    Detached,
}

impl Relation {
    pub(super) fn of(link: &LinkRecord) -> Relation {
        match link.state {
            state if state.is_mirror() => Relation::Mirror,
            LinkState::Promoted | LinkState::Demoting if link.writes_back => Relation::WriteBack,
            _ => Relation::Detached,
        }
    }

    /// The cluster that orders the writes, and the other one.
    pub(super) fn holders(self) -> (Holder, Holder) {
        match self {
            Relation::Mirror => (Holder::Source, Holder::Local),
            Relation::WriteBack | Relation::Detached => (Holder::Local, Holder::Source),
        }
    }

    /// The offsets that only one of the two logs has, unless that is intended. A copy may keep deleted records for longer.
    pub(super) fn compare(self, original: &Range<i64>, copy: &Range<i64>) -> Vec<(Kind, Range<i64>)> {
        let earlier = (Kind::StartOffset, original.start..copy.start.min(original.end));
        let (lag, excess) = ((Kind::Lag, copy.end..original.end), (Kind::EndOffset, original.end..copy.end));
        let mut found = if self == Relation::Detached { vec![excess] } else { vec![earlier, lag, excess] };
        found.retain(|(_, offsets)| !offsets.is_empty());
        found
    }

    /// Why the copy may have deleted records of any age: by size, or on request of Kafka Streams. A mirror does neither.
    pub(super) fn reason_at_any_age(self, topic: &str, config: &TopicConfig) -> Option<&'static str> {
        if self == Relation::Mirror {
            None
        } else if config.cleanup_policy.delete && config.retention_bytes >= 0 {
            Some("the topic has retention.bytes")
        } else {
            topic.ends_with("-repartition").then_some("the topic's name ends in -repartition")
        }
    }

    /// Why the copy may have deleted the records before [`Relation::required_since_ms`].
    pub(super) fn reason_by_age(self) -> &'static str {
        match self {
            Relation::Mirror => "they are older than retention.ms",
            _ => "they are older than retention.ms, or will be within five minutes",
        }
    }

    /// The timestamp from which the copy must have the original's records; `None` if it must have all. Unless the copy is this
    /// cluster, another clock has applied `retention.ms` to it.
    pub(super) fn required_since_ms(self, config: &TopicConfig, now_ms: i64) -> Option<i64> {
        let skew_ms = if self == Relation::Mirror { 0 } else { CLOCK_SKEW_MAX_MS };
        retained_since_ms(config, now_ms.saturating_add(skew_ms))
    }
}

/// The oldest timestamp that `retention.ms` keeps; `None` if it keeps all records.
fn retained_since_ms(config: &TopicConfig, now_ms: i64) -> Option<i64> {
    let since_ms = now_ms.saturating_sub(config.retention_ms);
    (config.cleanup_policy.delete && config.retention_ms >= 0 && since_ms > 0).then_some(since_ms)
}

/// Whether `retention.ms` allows this batch to be deleted. Two clusters do that at different segment boundaries.
pub(crate) fn is_expired(config: &TopicConfig, batch: &BatchHeader, now_ms: i64) -> bool {
    retained_since_ms(config, now_ms).is_some_and(|since_ms| batch.max_timestamp < since_ms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use controller::config::BrokerConfig;

    #[test]
    fn only_the_retention_of_the_source_has_a_margin_for_its_clock() {
        let mut config = TopicConfig::defaults(&BrokerConfig::default());
        for (delete, retention_ms, expected) in [
            (true, 1_000, [Some(999_000), Some(1_299_000)]),
            (true, -1, [None; 2]),
            (true, i64::MAX, [None; 2]),
            (false, 1_000, [None; 2]),
        ] {
            (config.cleanup_policy.delete, config.retention_ms) = (delete, retention_ms);
            let found =
                [Relation::Mirror, Relation::WriteBack].map(|it| it.required_since_ms(&config, 1_000_000));
            assert_eq!(found, expected, "{delete} {retention_ms}");
        }
    }

    #[test]
    fn offsets_differ_where_the_relation_does_not_explain_it() {
        use Kind::{EndOffset, Lag, StartOffset};
        for (relation, original, copy, expected) in [
            (Relation::Mirror, 0..9, 0..9, vec![]),
            (Relation::Mirror, 5..9, 0..9, vec![]),
            (Relation::Mirror, 0..9, 0..4, vec![(Lag, 4..9)]),
            (Relation::Mirror, 0..60, 40..60, vec![(StartOffset, 0..40)]),
            (Relation::Mirror, 0..9, 40..40, vec![(StartOffset, 0..9), (EndOffset, 9..40)]),
            (Relation::WriteBack, 0..9, 3..10, vec![(StartOffset, 0..3), (EndOffset, 9..10)]),
            (Relation::WriteBack, 8..9, 0..5, vec![(Lag, 5..9)]),
            (Relation::Detached, 0..9, 3..5, vec![]),
            (Relation::Detached, 0..9, 0..12, vec![(EndOffset, 9..12)]),
        ] {
            assert_eq!(relation.compare(&original, &copy), expected, "{relation:?} {original:?} {copy:?}");
        }
    }

    #[test]
    fn a_step_stops_only_at_what_it_would_lose() {
        use Holder::{Both, Local, Source};
        // Promote, demote, finalize, fail back.
        for (kind, only_in, expected) in [
            (Kind::Topic, None, [false; 4]),
            (Kind::Topic, Some(Source), [true, false, true, false]),
            (Kind::Topic, Some(Local), [false, true, false, false]),
            (Kind::TopicId, Some(Both), [true, true, true, false]),
            (Kind::StartOffset, Some(Source), [true, false, false, true]),
            (Kind::StartOffset, Some(Local), [false, true, false, true]),
            (Kind::Lag, Some(Source), [false; 4]),
            (Kind::EndOffset, Some(Source), [true, true, true, false]),
            (Kind::Records, Some(Both), [true, true, true, false]),
            (Kind::Znode, Some(Both), [true, true, false, false]),
            (Kind::Acl, None, [false; 4]),
        ] {
            let difference = Difference {
                kind,
                resource: String::new(),
                partition: None,
                only_in,
                message: String::new(),
            };
            let steps = [Step::Promote, Step::Demote, Step::Finalize, Step::FailBack];
            assert_eq!(steps.map(|step| step.loses(&difference)), expected, "{kind:?} in {only_in:?}");
        }
    }
}
