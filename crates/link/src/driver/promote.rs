//! The conditions of a promotion: a low lag, no open transactions, no direct clients at the source, and no valid
//! producers from an earlier time as the source.
use super::cut::{POLL_INTERVAL, name_of};
use super::{Driver, Result, SYNC_INTERVAL, listed};
use crate::{missing_topics, status};
use client::kafka::{Kafka, check};
use controller::link::{DirectClient, LinkStatus, LinkView, NodeRequest};
use controller::view::{TRANSACTIONS_TOPIC, is_internal_topic};
use kafka_wire::messages::{DescribeTransactionsRequest, ListTransactionsRequest};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The highest lag at which writes are paused for a promotion or a demotion.
const LAG_MAX_MS: i64 = 5_000;
/// How long a promotion waits for new partition leaders and for scans. It exceeds the default quiet period.
const WATCH_WAIT_MAX: Duration = Duration::from_secs(70);
/// Nodes scan for direct writes every second. If the last scan is older than this, the next one is waiting for a request to the
/// source. A switch would wait for that request too, but with writes paused.
const SCAN_AGE_MAX_MS: u64 = 3_000;
/// The states of a transaction whose markers have not all been written.
const OPEN_STATES: [&str; 4] = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"];

impl Driver {
    pub(super) async fn await_transactions(&self, source: &Kafka, link: &LinkView, obstacle: &mut String) {
        while self.has_open_transactions(source, link, obstacle).await {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// `obstacle` gets their names.
    pub(super) async fn has_open_transactions(
        &self,
        source: &Kafka,
        link: &LinkView,
        obstacle: &mut String,
    ) -> bool {
        let open = match open_transactions(source, link).await {
            Ok(open) => open,
            // The source may not support the request, or restrict it.
            Err(error) if !error.is_retriable() => {
                let partitions = status::collect(&self.context, link).await.partitions;
                partitions.iter().filter(|it| it.has_open_transaction).map(name_of).collect::<Vec<_>>()
            }
            Err(error) => {
                *obstacle = format!("the source has not listed its transactions: {error}");
                return true;
            }
        };
        let advice = if link.copies_coordinators {
            ", or add --no-write-back and --no-fence to let them continue here"
        } else {
            ""
        };
        *obstacle = format!("transactions are still open ({}); raise --pause-timeout{advice}", listed(&open));
        !open.is_empty()
    }

    /// Waits, without pausing writes, until every partition is nearly up to date. Returns the link, in which releases may have ended.
    pub(super) async fn require_low_lag(&self, link: &LinkView, limit: Duration) -> Result<Arc<LinkView>> {
        let deadline = Instant::now() + limit;
        loop {
            let status = status::collect(&self.context, link).await;
            if let Some((topic, reason)) = status.held_topics.first_key_value() {
                return Err(format!("the topic {topic} is held: {reason}; see `zoolog link status`").into());
            }
            if let Some((name, topic)) = missing_topics::failed(&status.link.missing_topics).next() {
                return Err(missing_topics::describe(name, topic).into());
            }
            let (mut lagging, is_last_attempt) = (Vec::new(), Instant::now() >= deadline);
            for partition in
                status.partitions.iter().filter(|it| link.state.copies() || !is_internal_topic(&it.topic))
            {
                if let Some(reason) = partition.stopped.as_ref().or(partition.write_back_lost.as_ref()) {
                    // A leader election or a partition that the source has only just created resolves itself.
                    if partition.has_stray_write || is_last_attempt {
                        return Err(format!("{} is stopped: {reason}", name_of(partition)).into());
                    }
                    lagging.push(name_of(partition));
                } else if partition.lag_records.is_none_or(|lag| lag > 0 && partition.lag_ms > LAG_MAX_MS) {
                    lagging.push(name_of(partition));
                }
            }
            if lagging.is_empty() {
                return self.current(link);
            }
            if is_last_attempt {
                return Err(format!(
                    "the lag of {} is too high or unknown; see `zoolog link status`",
                    listed(&lagging)
                )
                .into());
            }
            // The keys of a copy are checked only after its release has ended, and the periodic work does not run during a command.
            if status.partitions.iter().any(|it| it.is_release_done && it.lag_records.is_none()) {
                self.end_releases(&*self.current(link)?).await?;
            }
            tokio::time::sleep(POLL_INTERVAL * 5).await;
        }
    }

    /// Returns the link with the topics that the source has created meanwhile.
    pub(super) async fn await_quiet_source(
        &mut self,
        mut link: Arc<LinkView>,
        quiet_ms: u64,
    ) -> Result<Arc<LinkView>> {
        let began = Instant::now();
        loop {
            let waited_ms = began.elapsed().as_millis() as u64;
            let status = status::collect(&self.context, &link).await;
            let clients = status::direct_clients(&self.context, &link).await?;
            let ready = if needs_newer_scan(&clients, quiet_ms, status.scan_age_ms, waited_ms) {
                Err(outdated_scan(status.scan_age_ms).into())
            } else {
                refuse_recent(&clients, quiet_ms)?;
                require_watched(&status, quiet_ms)
            };
            if ready.is_ok() || began.elapsed() >= WATCH_WAIT_MAX {
                return ready.map(|()| link);
            }
            tokio::time::sleep(Duration::from_millis(quiet_ms).min(SYNC_INTERVAL)).await;
            link = self.copy_metadata(&link).await?;
        }
    }

    pub(super) async fn require_quiet_source(&self, link: &LinkView, quiet_ms: u64) -> Result<()> {
        let status = status::collect(&self.context, link).await;
        refuse_recent(&status.direct_clients, quiet_ms)?;
        require_watched(&status, quiet_ms)
    }

    /// Returns warnings about the producers that remain valid.
    pub(super) async fn fence_earlier_producers(&self, link: &LinkView) -> Result<BTreeSet<String>> {
        let was_source = link.is_failback || link.demotions > 0;
        if link.copies_coordinators || !was_source {
            return Ok(BTreeSet::new());
        }
        let warnings =
            self.context.call_nodes::<Vec<String>>(link, NodeRequest::FenceEarlierProducers).await?;
        Ok(warnings.into_values().flatten().collect())
    }
}

/// The IDs of the source's unfinished transactions, except those that write only to topics outside the link.
async fn open_transactions(source: &Kafka, link: &LinkView) -> Result<Vec<String>, client::Error> {
    let request =
        ListTransactionsRequest { state_filters: OPEN_STATES.map(Into::into).into(), ..Default::default() };
    let mut open = Vec::new();
    for broker in source.cluster_with(&[]).await?.brokers {
        let listed = source.call(&broker.address, &request).await?;
        check(listed.error_code, None, &broker.address)?;
        let mut ids: Vec<_> = listed.transaction_states.into_iter().map(|it| it.transactional_id).collect();
        if link.topic_filter.is_some() && !ids.is_empty() {
            let request = DescribeTransactionsRequest { transactional_ids: ids };
            let mut described = source.call(&broker.address, &request).await?.transaction_states;
            described
                .retain(|it| it.error_code.is_error() || it.topics.iter().any(|it| link.links(&it.topic)));
            ids = described.into_iter().map(|it| it.transactional_id).collect();
        }
        open.extend(ids.into_iter().map(String::from));
    }
    if open.is_empty() {
        source.require_leaders(TRANSACTIONS_TOPIC).await?;
    }
    Ok(open)
}

fn require_watched(status: &LinkStatus, quiet_ms: u64) -> Result<()> {
    let Some(watched_ms) = status.watched_ms.filter(|it| *it < quiet_ms) else { return Ok(()) };
    Err(format!(
        "a new partition leader has looked for direct clients for only {:?}; retry later, or shorten --quiet-period",
        Duration::from_millis(watched_ms)
    )
    .into())
}

/// Whether the last scan for direct writes is too old for a promotion that began `waited_ms` ago. A client's idle time ends at
/// that scan, so the client can have been idle for up to `scan_age_ms` longer.
fn needs_newer_scan(clients: &[DirectClient], quiet_ms: u64, scan_age_ms: u64, waited_ms: u64) -> bool {
    if quiet_ms == 0 || scan_age_ms <= waited_ms {
        return false;
    }
    match clients.iter().map(|it| it.idle_ms).min() {
        Some(idle_ms) if idle_ms < quiet_ms => idle_ms.saturating_add(scan_age_ms) >= quiet_ms,
        _ => scan_age_ms > SCAN_AGE_MAX_MS,
    }
}

fn outdated_scan(scan_age_ms: u64) -> String {
    format!(
        "a node has not completed a check for direct clients for {:?}; see `zoolog link status`, and retry when the source responds",
        Duration::from_millis(scan_age_ms)
    )
}

fn refuse_recent(clients: &[DirectClient], quiet_ms: u64) -> Result<()> {
    let recent =
        Vec::from_iter(BTreeSet::from_iter(clients.iter().filter(|it| it.idle_ms < quiet_ms).map(describe)));
    if recent.is_empty() {
        return Ok(());
    }
    let period = Duration::from_millis(quiet_ms);
    Err(format!(
        "direct clients have used the source in the last {period:?}: {}. Move or stop them first",
        listed(&recent)
    )
    .into())
}

fn describe(client: &DirectClient) -> String {
    let parts = [
        client.group.as_ref().map(|group| format!("a member of group {group}")),
        client.topic.as_ref().map(|topic| format!("a producer of topic {topic}")),
        client.producer_id.map(|id| format!("with producer ID {id}")),
        client.client_id.as_ref().map(|id| format!("named {id}")),
        client.host.as_ref().map(|host| format!("on {host}")),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promotion_waits_for_a_scan_that_is_overdue_or_can_end_the_quiet_period() {
        for (idle_ms, quiet_ms, scan_age_ms, waited_ms, expected) in [
            // The client was within the quiet period, whatever it has done since the scan.
            (Some(0), 60_000, 20_000, 0, false),
            // It may have been idle for long enough.
            (Some(0), 300, 900, 0, true),
            (Some(50_000), 60_000, 20_000, 5_000, true),
            // The scan is newer than the command.
            (Some(0), 300, 900, 1_000, false),
            (None, 300, 5_000, 6_000, false),
            // Without recent clients, only an overdue scan delays the promotion.
            (Some(300), 300, 900, 0, false),
            (None, 60_000, 900, 0, false),
            (None, 60_000, 5_000, 0, true),
            (Some(0), 0, 20_000, 0, false),
        ] {
            let clients =
                Vec::from_iter(idle_ms.map(|idle_ms| DirectClient { idle_ms, ..Default::default() }));
            assert_eq!(
                needs_newer_scan(&clients, quiet_ms, scan_age_ms, waited_ms),
                expected,
                "{idle_ms:?}, {quiet_ms}, {scan_age_ms}, {waited_ms}"
            );
        }
    }
}
