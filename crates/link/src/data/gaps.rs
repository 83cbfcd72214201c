//! Collects the evidence with which [`CopyState`] decides whether a copy may pass a gap in the source's log.
//!
//! A Zoolog source reports its expired end, and keeps it while a copy is filling. A foreign one reveals only `delete.retention.ms`.

use super::DataLink;
use super::lost_markers::check_gap;
use super::replica::{Assigned, Problem};
use crate::check::optional;
use crate::follower::{
    Action, Baseline, Connection, CopyEvent, CopyState, Expiry, Fetched, REQUEST_TIMEOUT, Results,
    compaction_settings,
};
use client::Error;
use controller::link::{LinkKind, LinkView};

/// How often a filling copy renews the source's hold, which lasts for ten seconds.
pub(super) const HOLD_INTERVAL_MS: i64 = 3_000;

impl DataLink {
    /// Fails if the fetched batches, which have a gap, must not be appended.
    pub(super) async fn pass_gap(
        &self,
        connection: &Connection,
        assigned: &Assigned,
        link: &LinkView,
        fetched: &Fetched,
    ) -> Result<(), Problem> {
        let (partition, log) = (&assigned.partition, assigned.partition.log());
        let may_be_compacted = self.view().may_be_compacted(partition.topic());
        if !may_be_compacted {
            check_gap(connection, assigned, fetched).await?;
        }
        // This follows the fetch, because the expired end rises before compaction removes anything.
        let reported = hold_expiry(connection, link, &[assigned]).await?.pop().unwrap_or(Ok(None))?;
        let expiry = match reported {
            Some(expired_end) => Expiry::End(expired_end),
            None if may_be_compacted || self.may_have_compacted(assigned).await? => {
                Expiry::After(log.config().delete_retention_ms)
            }
            None => return Ok(()),
        };
        let event = CopyEvent::Gap {
            end: fetched.offset,
            is_empty: partition.log_start_offset() >= fetched.offset,
            expiry,
            now: self.baseline(assigned, reported),
        };
        let action = assigned.progress.lock().apply(event);
        if action == Action::StopAtGap { Err(stop_at_gap(assigned)) } else { Ok(()) }
    }

    /// The source's current policy does not show whether it has compacted the topic. The gaps of a tiered topic are lost objects.
    async fn may_have_compacted(&self, assigned: &Assigned) -> Result<bool, Error> {
        let source = self.source.kafka().with_timeout(REQUEST_TIMEOUT);
        Ok(optional(compaction_settings(&source, assigned.partition.topic()).await)?.flatten().is_some())
    }

    pub(super) fn baseline(&self, assigned: &Assigned, expired_end: Option<i64>) -> Baseline {
        let leader_epoch = assigned.conditions.source_epoch;
        Baseline { time_ms: self.now_ms(), leader_epoch, expired_end: expired_end.unwrap_or(0) }
    }
}

/// The expired end of each partition at the source, if it reports that.
pub(super) async fn hold_expiry(
    connection: &Connection,
    link: &LinkView,
    all: &[&Assigned],
) -> Result<Results<Option<i64>>, Error> {
    if all.is_empty() || link.kind() == LinkKind::Foreign {
        return Ok(vec![Ok(None); all.len()]);
    }
    connection.hold_expiry(&all.iter().map(|it| it.target()).collect::<Vec<_>>()).await
}

/// Whether the source must expire nothing for this copy to complete.
pub(super) fn needs_hold(assigned: &Assigned) -> bool {
    assigned.may_be_compacted && matches!(assigned.progress.lock().state(), CopyState::Filling(_))
}

pub(super) fn stop_at_gap(assigned: &Assigned) -> Problem {
    base::mark!("link.stopped_at_gap");
    Problem::Stopped(format!(
        "the source may have compacted tombstones or transaction markers after offset {} that the copy needs; \
         `zoolog link release {}` sets the copy aside and copies it again. If that takes longer than the topic's \
         delete.retention.ms, raise it at the source first",
        assigned.position().end_offset,
        assigned.partition.topic()
    ))
}
