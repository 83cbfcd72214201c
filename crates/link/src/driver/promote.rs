//! Promotes this cluster at a consistent cut.
//!
//! Invariants: one compare-and-set decides the promotion, and any failure before it returns the writes to the source. The record
//! names a fence before the source gets it, so the next driver can remove it.
use super::cut::{POLL_INTERVAL, can_keep_transactions, name_of, pause_limit};
use super::{Driver, Result, SYNC_INTERVAL, fence, listed, require_copying, transaction_checks};
use crate::status;
use client::kafka::{Kafka, check};
use controller::link::{DirectClient, LinkState, LinkStatus, LinkView, PromoteOptions, SourceFence};
use controller::view::is_internal_topic;
use kafka_wire::messages::{DescribeTransactionsRequest, ListTransactionsRequest};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The highest lag at which writes are paused for a promotion or a demotion.
const LAG_MAX_MS: i64 = 5_000;
/// How long a promotion waits for new partition leaders. It exceeds the default quiet period.
const WATCH_WAIT_MAX: Duration = Duration::from_secs(70);
/// The states of a transaction whose markers have not all been written.
const OPEN_STATES: [&str; 4] = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"];

impl Driver {
    pub(super) async fn promote(&mut self, link: Arc<LinkView>, options: &PromoteOptions) -> Result<()> {
        let limit = pause_limit(options.pause_timeout_ms)?;
        let link = self.recover(link).await?;
        if link.state == LinkState::Promoted {
            return Ok(());
        }
        require_copying(&link, "promote")?;
        let link = self.copy_metadata(&link).await?;
        self.require_low_lag(&link, limit).await?;
        self.refuse_direct_clients(&link, options.quiet_ms).await?;
        let writes_back = !options.no_write_back && !link.follows_tree;
        let fence =
            if options.no_fence { None } else { fence::choose(&self.source(&link), writes_back).await? };
        let link = self
            .change(&link, |it| (it.fallback_state, it.writes_back) = (Some(it.state), writes_back))
            .await?;
        let (state, mut obstacle) = (link.state.as_str(), String::new());
        let switched = match self.disable_transaction_checks(link).await {
            Ok(link) => timeout(limit, self.switch(link, fence, options.quiet_ms, &mut obstacle)).await,
            Err(error) => Ok(Err(error)),
        };
        let reason = match switched {
            Ok(Ok(link)) => {
                let link = self.change(&link, |it| it.state = LinkState::Promoted).await?;
                self.reset();
                return self.complete_promotion(link).await.map(drop);
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("after {limit:?}, {obstacle}"),
        };
        let link = self.context.controller.synced_link().await?.ok_or(super::NO_LINK)?;
        Err(match self.recover(link).await {
            Ok(_) => format!("the promotion was cancelled, and the link is {state} again: {reason}"),
            Err(error) => {
                format!("the promotion was cancelled: {reason}. Its rollback is being retried: {error}")
            }
        }
        .into())
    }

    /// Pauses writes and stores the cut. `obstacle` has what it is waiting for.
    async fn switch(
        &mut self,
        mut link: Arc<LinkView>,
        fence: Option<SourceFence>,
        quiet_ms: u64,
        obstacle: &mut String,
    ) -> Result<Arc<LinkView>> {
        const UNCONFIRMED: &str = "a node has not confirmed the pause";
        let (source, is_forwarding) = (self.source(&link), link.state.forwards());
        let can_keep_transactions = can_keep_transactions(&link);
        loop {
            if !can_keep_transactions {
                if is_forwarding {
                    UNCONFIRMED.clone_into(obstacle);
                    link = self.change_everywhere(&link, |it| it.state = LinkState::Draining).await?;
                }
                while self.has_open_transactions(&link, obstacle).await {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            }
            UNCONFIRMED.clone_into(obstacle);
            link = self.change_everywhere(&link, |it| it.state = LinkState::Switching).await?;
            if can_keep_transactions || !self.has_open_transactions(&link, obstacle).await {
                break;
            }
        }
        "the source's metadata has not been copied".clone_into(obstacle);
        link = self.copy_metadata(&link).await?;
        if fence.is_some() {
            "the source has not applied the fence".clone_into(obstacle);
            link = self.change(&link, |it| it.fence = fence).await?;
            fence::set(&self.context, &source, &link, true).await?;
        }
        let cut = self.find_cut(&link, obstacle).await;
        // A delayed request can have begun a transaction that has no records yet.
        if !can_keep_transactions && self.has_open_transactions(&link, obstacle).await {
            return Err(obstacle.clone().into());
        }
        // Only the complete copy shows the last writes of direct clients. A node looks for them before it confirms.
        UNCONFIRMED.clone_into(obstacle);
        self.confirm(&link).await?;
        let status = status::collect(&self.context, &link).await;
        refuse_recent(&status.direct_clients, quiet_ms)?;
        require_watched(&status, quiet_ms)?;
        "the cut has not been stored".clone_into(obstacle);
        self.store_cut(&link, cut).await?;
        if link.follows_tree {
            "the znodes have not been copied completely".clone_into(obstacle);
            self.runtime.tree.cut(&source, link.generation).await?;
        }
        Ok(link)
    }

    async fn has_open_transactions(&mut self, link: &LinkView, obstacle: &mut String) -> bool {
        let open = match open_transactions(&self.source(link), link).await {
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
        let advice =
            if link.copies_coordinators { ", or add --no-write-back to let them continue here" } else { "" };
        *obstacle = format!("transactions are still open ({}); raise --pause-timeout{advice}", listed(&open));
        !open.is_empty()
    }

    /// Waits, without pausing writes, until every partition is nearly up to date.
    pub(super) async fn require_low_lag(&self, link: &LinkView, limit: Duration) -> Result<()> {
        let deadline = Instant::now() + limit;
        loop {
            let status = status::collect(&self.context, link).await;
            if let Some((topic, reason)) = status.held_topics.first_key_value() {
                return Err(format!("the topic {topic} is held: {reason}").into());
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
                return Ok(());
            }
            if is_last_attempt {
                return Err(format!(
                    "the lag of {} is too high or unknown; see `zoolog link status`",
                    listed(&lagging)
                )
                .into());
            }
            tokio::time::sleep(POLL_INTERVAL * 5).await;
        }
    }

    /// Also waits, without pausing writes, until new partition leaders have watched the source for the quiet period.
    async fn refuse_direct_clients(&mut self, link: &LinkView, quiet_ms: u64) -> Result<()> {
        let deadline = Instant::now() + WATCH_WAIT_MAX;
        loop {
            let watched = require_watched(&status::collect(&self.context, link).await, quiet_ms);
            refuse_recent(&status::direct_clients(&self.context, link).await?, quiet_ms)?;
            if watched.is_ok() || Instant::now() >= deadline {
                return watched;
            }
            tokio::time::sleep(Duration::from_millis(quiet_ms).min(SYNC_INTERVAL)).await;
            self.copy_metadata(link).await?;
        }
    }

    /// The steps after the decision. `fallback_state` stays set until they are done.
    pub(super) async fn complete_promotion(&mut self, link: Arc<LinkView>) -> Result<Arc<LinkView>> {
        if link.fallback_state.is_none() {
            return Ok(link);
        }
        if link.follows_tree {
            self.runtime.tree.release(false).await?;
        }
        self.change_everywhere(&link, |it| it.fallback_state = None).await
    }

    /// Ends the pause of an unfinished promotion, and removes what a promotion has changed at the source.
    pub(super) async fn return_to_source(&mut self, mut link: Arc<LinkView>) -> Result<Arc<LinkView>> {
        let Some(fallback) = link.fallback_state.filter(|_| !link.is_restored) else { return Ok(link) };
        let state = if matches!(link.state, LinkState::Draining | LinkState::Switching) {
            fallback
        } else {
            link.state
        };
        // This fence would reject forwarded records with an error that producers do not retry.
        let must_wait = link.fence == Some(SourceFence::MessageSize) && state.forwards();
        // Even without a new state, this write keeps an earlier driver from completing its promotion.
        link = self.change(&link, |it| it.state = if must_wait { it.state } else { state }).await?;
        let source = self.source(&link);
        if link.follows_tree {
            self.runtime.tree.cancel_cut(&source, link.generation).await?;
        }
        fence::set(&self.context, &source, &link, false).await?;
        transaction_checks::restore(&source, &link).await?;
        self.change(&link, |it| {
            (it.replaced_settings, it.write_back_warning) = Default::default();
            (it.state, it.fence, it.fallback_state, it.writes_back) = (state, None, None, false)
        })
        .await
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

fn refuse_recent(clients: &[DirectClient], quiet_ms: u64) -> Result<()> {
    let recent: Vec<String> = clients.iter().filter(|it| it.idle_ms < quiet_ms).map(describe).collect();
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
