//! Fences the transactional producers from the time when a standby ordered the writes itself.
//!
//! With polled offsets, such a standby keeps its own `__transaction_state`. A producer that was replaced at the other cluster would
//! therefore be valid again after a failover or a promotion. After a restore, the coordinator could also grant an epoch that the copied
//! partitions reject. It is loaded, so it writes the records that fence them.
//!
//! Invariant: a coordinator that is unavailable delays the switch only briefly, and a warning says so.
//! Tested in `testing/sim/regressions/own-producer-after-a-demotion.steps`.
use super::api::Status;
use super::coordinator::{TRANSACTIONS_TOPIC, Transactions};
use controller::link::{FailoverReport, LinkRecord};
use futures_util::{StreamExt as _, stream};
use kafka_wire::ErrorCode;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The difference between the clocks of a cluster's nodes that is allowed for.
const CLOCK_MARGIN_MS: i64 = 60_000;
const TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// How many transactional IDs are fenced at the same time.
const CONCURRENCY: usize = 64;
const UNFENCED_WARNING: &str = "some transactional producers from before this cluster became a standby are not fenced, because their \
     coordinator is unavailable; make sure that they are stopped";
const UNKNOWN_DEMOTION_WARNING: &str = "transactional producers from before the demotion are not fenced, because the link \
     has not stored its time; make sure that they are stopped";

/// The transactional IDs that were last used until this time are fenced. Later ones belong to applications that run on the standby.
fn used_until_ms(link: &LinkRecord) -> Option<i64> {
    let standby_since_ms = link.demoted_ms.or(link.is_failback.then_some(link.started_ms));
    standby_since_ms.filter(|_| !link.copies_coordinators).map(|ms| ms.saturating_add(CLOCK_MARGIN_MS))
}

/// The coordinator also updates an ID without its producer, when a transaction times out or gets its markers.
fn is_last_used_by(status: &Status, time_ms: i64) -> bool {
    status.updated_at <= time_ms || (0..=time_ms).contains(&status.started_at)
}

/// Whether the producers from before a demotion cannot be distinguished from later ones.
fn is_demotion_time_missing(link: &LinkRecord) -> bool {
    !link.copies_coordinators && link.demotions > 0 && link.demoted_ms.is_none()
}

impl Transactions {
    /// Fences those that this node coordinates, and adds their number to the report.
    pub async fn fence_earlier_producers(
        &self,
        link: &LinkRecord,
        is_dry_run: bool,
        report: &mut FailoverReport,
    ) {
        if is_demotion_time_missing(link) && !self.list(|_| true).is_ok_and(|ids| ids.is_empty()) {
            report.warnings.push(UNKNOWN_DEMOTION_WARNING.to_owned());
        }
        let Some(until_ms) = used_until_ms(link) else { return };
        let mut fenced = BTreeSet::new();
        let attempts = async {
            while self.try_fence(until_ms, is_dry_run, &mut fenced).await.is_err() {
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
        };
        let has_timed_out = tokio::time::timeout(TIMEOUT, attempts).await.is_err();
        let view = self.partitions.view();
        let is_offline = view
            .topic(TRANSACTIONS_TOPIC)
            .is_some_and(|topic| topic.partitions.iter().any(|it| it.leader < 0));
        if has_timed_out || is_offline {
            report.warnings.push(UNFENCED_WARNING.to_owned());
        }
        report.fenced_producers += fenced.len() as u64;
    }

    async fn try_fence(
        &self,
        until_ms: i64,
        is_dry_run: bool,
        fenced: &mut BTreeSet<Arc<str>>,
    ) -> Result<(), ErrorCode> {
        let mut pending = Vec::new();
        for (id, _) in self.list(|status| is_last_used_by(status, until_ms))? {
            if is_dry_run {
                fenced.insert(id);
            } else if !fenced.contains(&id) {
                pending.push(self.fence_id(id));
            }
        }
        let mut outcomes = stream::iter(pending).buffered(CONCURRENCY);
        while let Some(outcome) = outcomes.next().await {
            fenced.insert(outcome?);
        }
        Ok(())
    }

    async fn fence_id(&self, id: Arc<str>) -> Result<Arc<str>, ErrorCode> {
        base::mark!("coordinators.earlier_producer_is_fenced");
        self.fence_all_epochs(&id).await.map(|()| id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transactions::api::{Producer, Topics, TransactionState};

    #[test]
    fn a_transaction_that_times_out_later_does_not_count_as_use() {
        for (started_at, updated_at, expected) in
            [(-1, 10, true), (-1, 11, false), (10, 99, true), (11, 99, false)]
        {
            let status = Status {
                producer: Producer { id: 1, epoch: 1 },
                previous_id: None,
                next_id: None,
                timeout_ms: 50,
                state: TransactionState::CompleteAbort,
                topics: Topics::new(),
                started_at,
                updated_at,
                is_v2: false,
            };
            assert_eq!(is_last_used_by(&status, 10), expected, "{started_at}, {updated_at}");
        }
    }

    #[test]
    fn only_a_former_source_with_polled_offsets_fences_its_own_producers() {
        for (copies_coordinators, is_failback, demotions, demoted_ms, expected, is_missing) in [
            (false, false, 0, None, None, false),
            (true, true, 1, Some(9), None, false),
            (true, false, 1, None, None, false),
            (false, true, 0, None, Some(7 + CLOCK_MARGIN_MS), false),
            (false, false, 1, Some(9), Some(9 + CLOCK_MARGIN_MS), false),
            (false, true, 1, Some(9), Some(9 + CLOCK_MARGIN_MS), false),
            (false, false, 1, None, None, true),
        ] {
            let link = LinkRecord {
                copies_coordinators,
                is_failback,
                demotions,
                demoted_ms,
                started_ms: 7,
                ..Default::default()
            };
            assert_eq!((used_until_ms(&link), is_demotion_time_missing(&link)), (expected, is_missing));
        }
    }
}
