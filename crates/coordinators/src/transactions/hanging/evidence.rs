//! Determines from the records of `__transaction_state` the outcome of a transaction that is open in a partition. No I/O.
//!
//! Invariant: a transaction is committed only on a recorded decision to commit it, and aborted without a decision only once its producer can no
//! longer commit it.
use super::PreviousMarker;
use crate::transactions::api::{PartitionName, Producer, Status, TransactionState};
use crate::transactions::record::TransactionRecord;
use std::sync::Arc;

/// How far a producer's clock may be ahead of the coordinator's, in milliseconds.
const CLIENT_CLOCK_SKEW_MS: i64 = 60_000;
/// The time of a previous marker that cannot be read. No decision of version 1 is then attributed to the transaction.
pub(super) const UNKNOWN_MARKER_MS: i64 = i64::MAX;

/// A transaction as a partition knows it.
#[derive(Clone, Debug)]
pub(super) struct OpenTransaction {
    pub(super) partition: PartitionName,
    pub(super) producer: Producer,
    pub(super) first_offset: i64,
    /// The largest timestamp of its last batch, which the producer may have chosen.
    pub(super) last_timestamp: i64,
}

impl OpenTransaction {
    /// Whether a coordinator with this status is going to end the transaction, or is about to get a new status.
    pub(super) fn is_live(&self, status: &Status) -> bool {
        let is_same_epoch = status.producer == self.producer;
        match status.state {
            TransactionState::Ongoing => is_same_epoch && self.is_named_by(status),
            TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
                is_same_epoch || self.is_next_epoch(status)
            }
            _ => false,
        }
    }

    fn is_next_epoch(&self, status: &Status) -> bool {
        status.producer.id == self.producer.id
            && Some(status.producer.epoch) == self.producer.epoch.checked_add(1)
    }

    fn is_named_by(&self, status: &Status) -> bool {
        status.topics.get(&self.partition.0).is_some_and(|all| all.contains(&self.partition.1))
    }
}

/// What is to be done about an open transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Resolution {
    /// Nothing: the coordinator ends it, after this timeout at the latest.
    Live { timeout_ms: i32 },
    /// The coordinator has decided, and the marker is missing. In transaction version 2 the marker has the next epoch.
    Decided { commits: bool, raises_epoch: bool },
    /// The coordinator doesn't know the transaction but still accepts its producer, which could commit and never learn that these batches
    /// were aborted. Its epoch has to be raised first.
    FenceFirst { id: Arc<str>, timeout_ms: i32 },
    /// No decision is recorded, and none can be any more.
    Forgotten,
}

/// The records about one producer, folded in the order of the log.
pub(super) struct Evidence {
    open: OpenTransaction,
    /// The marker of the producer's previous transaction in the partition; none if there was none.
    previous_marker: Option<PreviousMarker>,
    /// The newest status of the transactional id, as long as that has this producer id.
    latest: Option<(Arc<str>, Status)>,
    /// Whether a producer has called InitProducerId since the transaction's batches were written.
    is_reinitialized: bool,
    /// The leader epoch of the first record with the transaction's producer epoch.
    granted_in: Option<i32>,
    decision: Option<Resolution>,
    /// Whether the decision is of version 1, and for a transaction that began long after the last batch.
    may_be_later_decision: bool,
}

impl Evidence {
    pub(super) fn new(open: OpenTransaction, previous_marker: Option<PreviousMarker>) -> Evidence {
        Evidence {
            open,
            previous_marker,
            latest: None,
            is_reinitialized: false,
            granted_in: None,
            decision: None,
            may_be_later_decision: false,
        }
    }

    /// Applies the next record.
    pub(super) fn note(&mut self, record: &TransactionRecord, leader_epoch: i32) {
        let Some(status) = record.status.as_ref().filter(|it| it.producer.id == self.open.producer.id) else {
            self.latest.take_if(|(id, _)| *id == record.id);
            return;
        };
        self.latest = Some((record.id.clone(), status.clone()));
        if status.producer == self.open.producer {
            self.granted_in.get_or_insert(leader_epoch);
        }
        let commits = match status.state {
            TransactionState::PrepareCommit | TransactionState::CompleteCommit => true,
            TransactionState::PrepareAbort | TransactionState::CompleteAbort => false,
            TransactionState::Empty => {
                let marker_ms =
                    self.previous_marker.map(|it| it.time_ms).filter(|ms| *ms != UNKNOWN_MARKER_MS);
                let written_ms = self.open.last_timestamp.max(marker_ms.unwrap_or(i64::MIN));
                self.is_reinitialized |= status.updated_at > written_ms;
                return;
            }
            _ => return,
        };
        if self.decision.is_none() && self.matches_transaction(status, leader_epoch) {
            self.decision = Some(Resolution::Decided { commits, raises_epoch: status.is_v2 });
            self.may_be_later_decision = !status.is_v2
                && status.started_at > self.open.last_timestamp.saturating_add(CLIENT_CLOCK_SKEW_MS);
        }
    }

    /// Whether a decision is about this transaction and not about another one of the producer.
    fn matches_transaction(&self, status: &Status, leader_epoch: i32) -> bool {
        let open = &self.open;
        if status.is_v2 {
            // Each transaction has its own epoch. The decision lacks the partition if it is compacted, or if the coordinator forgot the
            // partition and the producer went on. But a coordinator that lost records gives the same epochs again to the next producer.
            // Within one leader epoch it forgets nothing.
            let may_lack_it = !self.is_reinitialized && self.granted_in != Some(leader_epoch);
            return open.is_next_epoch(status) && (open.is_named_by(status) || may_lack_it);
        }
        // In version 1 many transactions share an epoch, and only times tell them apart. A marker has the time of its decision.
        let previous_ms = self.previous_marker.and_then(|it| it.time_in_epoch(open.producer.epoch));
        status.producer == open.producer
            && open.is_named_by(status)
            && previous_ms.is_none_or(|marker_ms| marker_ms < status.updated_at)
            && open.last_timestamp <= status.updated_at.saturating_add(CLIENT_CLOCK_SKEW_MS)
    }

    /// Whether a commit is recorded, for a copy that may be so far behind that its own decision was compacted.
    pub(super) fn has_commit_decision(&self) -> bool {
        matches!(self.decision, Some(Resolution::Decided { commits: true, .. }))
            && !self.may_be_later_decision
    }

    /// The producer's transactional ID, if a record has named it.
    pub(super) fn transactional_id(&self) -> Option<&str> {
        self.latest.as_ref().map(|(id, _)| &**id)
    }

    /// The conclusion, once every record has been noted.
    pub(super) fn resolution(self) -> Resolution {
        match (self.latest, self.decision) {
            (Some((_, status)), _) if self.open.is_live(&status) => {
                Resolution::Live { timeout_ms: status.timeout_ms }
            }
            (_, Some(decision)) => decision,
            (Some((id, status)), None) if status.producer == self.open.producer => {
                Resolution::FenceFirst { id, timeout_ms: status.timeout_ms }
            }
            (_, None) => Resolution::Forgotten,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use TransactionState::*;

    const LIVE: Resolution = Resolution::Live { timeout_ms: 5_000 };
    const V1: bool = false;
    const V2: bool = true;

    /// A record of the id `tx` with producer id 7 that names `topic`, for a transaction from `times.0` to `times.1`.
    fn record(
        state: TransactionState,
        epoch: i16,
        is_v2: bool,
        topic: &str,
        times: (i64, i64),
    ) -> TransactionRecord {
        let is_named = matches!(state, Ongoing | PrepareCommit | PrepareAbort);
        let status = Status {
            producer: Producer { id: 7, epoch },
            previous_id: None,
            next_id: None,
            timeout_ms: 5_000,
            state,
            topics: [(Arc::from(topic), [0].into())].into_iter().filter(|_| is_named).collect(),
            started_at: times.0,
            updated_at: times.1,
            is_v2,
        };
        TransactionRecord { id: "tx".into(), status: Some(status), is_flexible: true }
    }

    /// The records of a whole transaction that began in `epoch`.
    fn ended(
        commits: bool,
        epoch: i16,
        is_v2: bool,
        topic: &str,
        times: (i64, i64),
    ) -> Vec<TransactionRecord> {
        let (prepare, complete) =
            if commits { (PrepareCommit, CompleteCommit) } else { (PrepareAbort, CompleteAbort) };
        let after = epoch + i16::from(is_v2);
        [(Ongoing, epoch), (prepare, after), (complete, after)]
            .map(|(state, epoch)| record(state, epoch, is_v2, topic, times))
            .to_vec()
    }

    /// With a previous marker of the transaction's own epoch.
    fn resolution(previous_marker_ms: Option<i64>, records: &[TransactionRecord]) -> Resolution {
        resolution_after(
            previous_marker_ms.map(|time_ms| PreviousMarker { producer_epoch: 3, time_ms }),
            records,
        )
    }

    /// For a transaction of epoch 3 in `t-0` with a batch of time 1,000. The coordinator changes after time 2,000.
    fn resolution_after(
        previous_marker: Option<PreviousMarker>,
        records: &[TransactionRecord],
    ) -> Resolution {
        let open = OpenTransaction {
            partition: ("t".into(), 0),
            producer: Producer { id: 7, epoch: 3 },
            first_offset: 18,
            last_timestamp: 1_000,
        };
        let mut evidence = Evidence::new(open, previous_marker);
        records.iter().for_each(|record| {
            evidence.note(record, i32::from(record.status.as_ref().is_some_and(|it| it.updated_at > 2_000)))
        });
        evidence.resolution()
    }

    fn fence() -> Resolution {
        Resolution::FenceFirst { id: "tx".into(), timeout_ms: 5_000 }
    }

    #[test]
    fn a_transaction_is_live_until_its_completion_is_recorded() {
        for (is_v2, commits) in [(V1, false), (V1, true), (V2, false), (V2, true)] {
            let records = ended(commits, 3, is_v2, "t", (990, 1_010));
            assert_eq!(resolution(Some(900), &records[..1]), LIVE);
            assert_eq!(resolution(Some(900), &records[..2]), LIVE);
            assert_eq!(resolution(Some(900), &records), Resolution::Decided { commits, raises_epoch: is_v2 });
        }
    }

    #[test]
    fn a_live_transaction_stays_open_however_the_clocks_differ() {
        let records =
            [ended(true, 3, V1, "t", (990, 1_010)), vec![record(Ongoing, 3, V1, "t", (1_020, 1_020))]];
        assert_eq!(resolution(Some(0), &records.concat()), LIVE);
    }

    #[test]
    fn a_decision_holds_after_the_producer_has_gone_on_or_expired() {
        let later =
            [ended(true, 3, V2, "t", (990, 1_010)), ended(false, 4, V2, "t", (1_020, 1_030))].concat();
        let committed = Resolution::Decided { commits: true, raises_epoch: true };
        assert_eq!(resolution(None, &later), committed);
        let tombstone = TransactionRecord { id: "tx".into(), status: None, is_flexible: false };
        assert_eq!(resolution(None, &[&later[..], &[tombstone]].concat()), committed);
        assert_eq!(resolution(None, &later[2..3]), committed, "compaction has left only the completion");
    }

    #[test]
    fn in_version_1_the_decision_after_the_previous_marker_counts() {
        let records = [
            ended(false, 3, V1, "t", (880, 890)),
            ended(true, 3, V1, "other", (910, 920)),
            ended(true, 3, V1, "t", (990, 1_010)),
            ended(false, 3, V1, "t", (1_020, 1_030)),
        ];
        let committed = Resolution::Decided { commits: true, raises_epoch: false };
        assert_eq!(resolution(Some(891), &records.concat()), committed);
        assert!(matches!(
            resolution(Some(UNKNOWN_MARKER_MS), &records.concat()),
            Resolution::FenceFirst { .. }
        ));
        // The partition has the marker of the last recorded commit, so the open transaction is a later one.
        assert_eq!(resolution(Some(891), &ended(true, 3, V1, "t", (880, 890))), fence());
        // The partition's state of the producer has expired since that commit.
        assert_eq!(resolution(None, &ended(true, 3, V1, "t", (-90_000, -80_000))), fence());
    }

    #[test]
    fn in_version_1_the_time_of_a_marker_of_an_earlier_epoch_is_ignored() {
        let records = ended(true, 3, V1, "t", (990, 1_010));
        let after = |producer_epoch| {
            resolution_after(Some(PreviousMarker { producer_epoch, time_ms: 65_000 }), &records)
        };
        assert_eq!(after(2), Resolution::Decided { commits: true, raises_epoch: false });
        assert_eq!(after(3), fence());
    }

    #[test]
    fn a_producer_that_could_still_commit_is_fenced_before_the_abort() {
        let previous = ended(true, 2, V2, "t", (880, 890));
        assert_eq!(resolution(Some(891), &previous), fence());
        assert_eq!(resolution(None, &[record(Ongoing, 3, V2, "other", (990, 990))]), fence());
        let fenced = [previous, vec![record(Empty, 4, V1, "", (-1, 2_000))]].concat();
        assert_eq!(resolution(Some(891), &fenced), Resolution::Forgotten);
    }

    #[test]
    fn an_unknown_producer_or_an_older_epoch_can_never_commit() {
        assert_eq!(resolution(None, &[]), Resolution::Forgotten);
        assert_eq!(resolution(None, &[record(Ongoing, 1, V2, "t", (800, 800))]), Resolution::Forgotten);
    }

    #[test]
    fn a_commit_without_the_partition_counts_only_for_the_same_producer_instance() {
        let commit = ended(true, 3, V2, "other", (2_010, 2_020));
        assert_eq!(
            resolution(None, &commit),
            Resolution::Forgotten,
            "this coordinator has granted the epoch again"
        );
        let continued = [ended(true, 2, V2, "t", (880, 890)), commit.clone()].concat();
        assert_eq!(resolution(None, &continued), Resolution::Decided { commits: true, raises_epoch: true });
        let restarted = [vec![record(Empty, 3, V1, "", (-1, 2_000))], commit].concat();
        assert_eq!(resolution(None, &restarted), Resolution::Forgotten);
    }
}
