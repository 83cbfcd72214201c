//! Copies records between the source and the linked partitions that this node leads.
//!
//! `assignment` runs one worker per source broker. While the source orders the writes, that is `worker`: it uses `comparison` to check
//! that each log is a prefix of the source's, and `follower::Fetcher` to extend it. After a promotion it is `write_back`, and
//! `producer_epochs` prepares the source's coordinators for a demotion. `pipeline` orders its requests.
//! `gaps` decides whether a copy may pass a gap, and `holes` whether a fail-back may keep a log. `truncation` sets records aside.
//! `replica` has each partition's progress, `leader` a worker's broker, and `throttle` the link's rate limit.
//!
//! Invariant: no fetch offset is stored. A new leader derives its progress from the two logs.
//! Tested in `compat/links/test_following.py` and `compat/links/test_moving_clients.py`.
mod assignment;
mod comparison;

mod gaps;
mod holes;
mod last_batches;
mod leader;
mod lost_markers;

mod pipeline;
mod producer_epochs;
mod replica;
mod throttle;
mod truncation;

mod worker;
mod write_back;

pub(super) use replica::CONFIRMED_MS;

use crate::LinkContext;
use base::{Counter, Mutex};
use broker::{Broker, Throttle};
use client::kafka::SourceCluster;
use controller::link::{FailoverReport, GroupOffset, LinkView, NodeStatus, ResolvedTransaction};
use controller::{ClusterView, Controller};
use coordinators::{Coordinators, FailoverOptions};
use replica::Replicas;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Notify;

/// How long before the oldest end of a copy a transaction must have ended to count as complete. It covers the precision of
/// the lag and the difference between the clusters' clocks. No node reports that difference, so the margin is generous.
const TORN_MARGIN_MS: i64 = 300_000;

/// The data path of one link on one node.
pub struct DataLink {
    context: LinkContext,
    broker: Arc<Broker>,
    coordinators: Arc<Coordinators>,
    controller: Controller,
    source: SourceCluster,
    replicas: Mutex<Replicas>,
    /// Signals that the source's leaders may have changed.
    stale_metadata: Notify,
    throttle: Throttle,
    /// The current failure of each activity.
    errors: Mutex<BTreeMap<String, String>>,
    copied_records: Counter,
    copied_bytes: Counter,
    /// What earlier attempts of the failover have changed. Held during an attempt.
    failover: tokio::sync::Mutex<FailoverReport>,
    /// Held while producer epochs are raised at the source.
    producer_epochs: tokio::sync::Mutex<producer_epochs::RaisedEpochs>,
}

impl DataLink {
    /// Creates the data path, which does nothing until it is run.
    pub fn new(context: &LinkContext, source: SourceCluster) -> Arc<DataLink> {
        Arc::new(DataLink {
            context: context.clone(),
            broker: context.broker.clone(),
            coordinators: context.coordinators.clone(),
            controller: context.controller.clone(),
            source,
            replicas: Mutex::default(),
            stale_metadata: Notify::new(),
            throttle: Throttle::default(),
            errors: Mutex::default(),
            copied_records: Counter::default(),
            copied_bytes: Counter::default(),
            failover: Default::default(),
            producer_epochs: Default::default(),
        })
    }

    /// Follows the link's state until the future is dropped.
    pub async fn run(self: Arc<Self>) {
        futures_util::future::join(self.run_workers(), self.run_producer_epochs()).await;
    }

    /// The status of the linked partitions that this node leads. It performs no I/O.
    pub fn status(&self) -> NodeStatus {
        let (view, replicas) = self.led_replicas();
        let Some(link) = &view.link else { return NodeStatus::default() };
        let now_ms = self.now_ms();
        NodeStatus {
            partitions: replicas.iter().map(|replica| replica.status(link, now_ms)).collect(),
            errors: self
                .errors
                .lock()
                .iter()
                .map(|(activity, error)| format!("{activity}: {error}"))
                .collect(),
            copied_records: self.copied_records.count(),
            copied_bytes: self.copied_bytes.count(),
            ..NodeStatus::default()
        }
    }

    /// This node's part of a failover. `lag_ms` is the highest lag of any partition that is not held. A first copy or a held
    /// topic can also lack the records since `incomplete_since_ms`.
    ///
    /// # Errors
    /// A partition is not ready. The call can be repeated.
    pub async fn fail_over(
        &self,
        context: &LinkContext,
        is_dry_run: bool,
        lag_ms: i64,
        incomplete_since_ms: Option<i64>,
    ) -> Result<FailoverReport, String> {
        let measured_ms = match self.link() {
            Some(link) if !is_dry_run => link.state_since_ms,
            _ => self.broker.world().clock.wall_ms(),
        };
        let compared_since_ms = measured_ms.saturating_sub(lag_ms).saturating_sub(TORN_MARGIN_MS);
        let complete_until_ms =
            incomplete_since_ms.unwrap_or(i64::MAX).saturating_sub(TORN_MARGIN_MS).min(compared_since_ms);
        let link = self.link().ok_or("there is no cluster link")?;
        // A marker can be older than its decision by the difference between the clocks of two brokers.
        let evidence =
            crate::groups::evidence(context, &link, compared_since_ms.saturating_sub(TORN_MARGIN_MS)).await?;
        let (mut done, mut predicted) = (self.failover.lock().await, FailoverReport::default());
        let report = if is_dry_run { &mut predicted } else { &mut *done };
        report.fenced_producers = 0;
        let options = FailoverOptions { is_dry_run, complete_until_ms, compared_since_ms };
        let outcome = self.coordinators.fail_over(&self.broker, options, evidence, report).await;
        merge_reports(report, FailoverReport::default());
        outcome?;
        if !is_dry_run {
            registry::skip_ids_of_source(&self.broker).await.map_err(|error| error.message)?;
        }
        Ok(report.clone())
    }

    fn view(&self) -> Arc<ClusterView> {
        self.broker.partitions().view()
    }

    fn link(&self) -> Option<Arc<LinkView>> {
        self.view().link.clone()
    }

    /// Monotonic milliseconds. They are signed, so that they can express a time before the process started.
    fn now_ms(&self) -> i64 {
        self.broker.world().clock.monotonic_ms().cast_signed()
    }

    /// Sets or clears the failure of an activity, and logs its start.
    fn set_error(&self, activity: &str, error: Option<String>) {
        let mut errors = self.errors.lock();
        let Some(error) = error else { return drop(errors.remove(activity)) };
        if !errors.contains_key(activity) {
            tracing::warn!(activity, error, "a request to the source of the cluster link failed; retrying");
        }
        errors.insert(activity.to_owned(), error);
    }
}

/// Adds a node's transactions, offsets and fenced producers to a report, with one entry per producer.
pub fn merge_reports(report: &mut FailoverReport, other: FailoverReport) {
    report.fenced_producers += other.fenced_producers;
    report.lowered_offsets.extend(other.lowered_offsets);
    report
        .lowered_offsets
        .sort_by(|a, b| (&a.group, &a.topic, a.partition).cmp(&(&b.group, &b.topic, b.partition)));
    report.lowered_offsets.dedup();
    report.group_offsets.extend(other.group_offsets);
    report.group_offsets.sort_by_cached_key(GroupOffset::key);
    report.group_offsets.dedup_by_key(|it| it.key());
    report.warnings.extend(other.warnings);
    report.warnings.sort();
    report.warnings.dedup();
    let mut by_producer: BTreeMap<i64, ResolvedTransaction> = BTreeMap::new();
    for next in report.transactions.drain(..).chain(other.transactions) {
        let merged = by_producer.entry(next.producer_id).or_insert_with(|| next.clone());
        // The markers that the failover wrote take precedence over the coordinator's last state.
        merged.is_committed = match (merged.partitions.is_empty(), next.partitions.is_empty()) {
            (true, true) => merged.is_committed || next.is_committed,
            (true, false) => next.is_committed,
            (false, true) => merged.is_committed,
            (false, false) => merged.is_committed && next.is_committed,
        };
        merged.may_be_torn |= next.may_be_torn;
        merged.transactional_id = merged.transactional_id.take().or(next.transactional_id);
        merged.partitions.extend(next.partitions);
        merged.partitions.sort();
        merged.partitions.dedup();
    }
    report.transactions = by_producer.into_values().collect();
}
