//! Makes this cluster writable without the source.
//!
//! Invariants: no request goes to the source. What a step changes is stored in the report before the step, so that a driver that
//! repeats it still reports everything.
use super::{Driver, NO_LINK, Result, require};
use crate::{LinkRuntime, data, status};
use controller::ClusterView;
use controller::link::{FailoverReport, LinkState, LinkView, NodeRequest};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The maximum size of the report in the link's znode.
const STORED_BYTES_MAX: usize = 256 << 10;
/// How long a step is retried before the client gets an error. The driver continues afterwards.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

/// A number that changes with every partition leader election.
pub(crate) fn leader_epoch_sum(view: &ClusterView) -> i64 {
    view.topics.values().flat_map(|topic| &topic.partitions).map(|it| i64::from(it.leader_epoch)).sum()
}

fn require_leaders(view: &ClusterView, link: &LinkView) -> Result<(), String> {
    for topic in view.topics.values().filter(|topic| link.links(&topic.name)) {
        if let Some((index, partition)) = topic.partitions.iter().enumerate().find(|(_, it)| it.leader < 0) {
            let (name, replicas) = (&topic.name, &partition.replicas);
            return Err(format!(
                "{name}-{index} has no leader. Start one of the nodes {replicas:?}, run `zoolog partition elect --unclean`, or \
                 delete the topic during the failover with `zoolog link release {name}`"
            ));
        }
    }
    Ok(())
}

fn require_copy(link: &LinkView) -> Result<()> {
    if link.state.copies() {
        Ok(())
    } else {
        require(link, "failover", &[LinkState::Following, LinkState::Forwarding])
    }
}

impl LinkRuntime {
    /// What a failover would do now.
    pub(crate) async fn preview_failover(&self) -> Result<FailoverReport> {
        let link = self.context.controller.view().link.clone().ok_or(NO_LINK)?;
        require_copy(&link)?;
        let missing = self.missing_data(&link).await;
        let resolved = self.resolve_on_nodes(&link, true, missing.lag_ms).await?;
        Ok(merged(missing, resolved))
    }

    /// Lets every leader resolve its transactions and group offsets. A leader change can make them miss a partition.
    async fn resolve_on_nodes(
        &self,
        link: &LinkView,
        is_dry_run: bool,
        lag_ms: i64,
    ) -> Result<FailoverReport, String> {
        require_leaders(&self.context.controller.view(), link)?;
        let request = NodeRequest::FailOver { is_dry_run, lag_ms };
        let responses = self.context.call_nodes::<(i64, FailoverReport)>(link, request).await?;
        let (view, mut report) = (self.context.controller.view(), FailoverReport::default());
        for topic in view.topics.values().filter(|topic| !is_dry_run && link.links(&topic.name)) {
            let mut partitions = topic.partitions.iter();
            let missed = partitions.position(|it| {
                !responses.contains_key(&it.leader) || it.leader_epoch < link.leader_epoch_floor
            });
            if let Some(index) = missed {
                return Err(format!("{}-{index} is changing its leader", topic.name));
            }
        }
        for (epochs, response) in responses.into_values() {
            if !is_dry_run && epochs != leader_epoch_sum(&view) {
                return Err("partition leaders are changing".to_owned());
            }
            data::merge_reports(&mut report, response);
        }
        Ok(report)
    }

    async fn missing_data(&self, link: &LinkView) -> FailoverReport {
        let mut status = status::collect(&self.context, link).await;
        if status.lag_records.is_none() {
            // A leader that has never reached the source does not know since when records are missing.
            status.lag_ms =
                status.lag_ms.max(self.context.world.clock.wall_ms().saturating_sub(link.started_ms));
        }
        // The status shows no lag for a short time after the source's last response, but records of that time can be missing.
        status.lag_ms = status.lag_ms.max(data::CONFIRMED_MS);
        // A paused link does not know the source's end offsets.
        status.partitions.retain(|it| link.is_paused || it.lag_records != Some(0) || it.stopped.is_some());
        let held =
            status.held_topics.iter().map(|(topic, reason)| format!("the topic {topic} was held: {reason}"));
        let tree = status
            .tree
            .iter()
            .filter_map(|it| it.stopped.as_ref())
            .map(|it| format!("the znodes were not being copied: {it}"));
        let partial = status
            .tree
            .iter()
            .filter(|it| !it.is_complete)
            .map(|_| "the first copy of the znodes is incomplete".to_owned());
        FailoverReport {
            warnings: held.chain(tree).chain(partial).collect(),
            incomplete_partitions: status.partitions,
            lag_ms: status.lag_ms,
            tree: status.tree,
            ..FailoverReport::default()
        }
    }
}

impl Driver {
    /// Starts or continues the failover.
    pub(super) async fn fail_over(
        &mut self,
        mut link: Arc<LinkView>,
    ) -> Result<(Arc<LinkView>, FailoverReport)> {
        let mut report = link.failover.clone().unwrap_or_default();
        if !matches!(link.state, LinkState::Detaching | LinkState::FailingOver | LinkState::FailedOver) {
            require_copy(&link)?;
            report = self.runtime.missing_data(&link).await;
            link = self.advance(&link, LinkState::Detaching, &report).await?;
            self.reset();
        }
        if link.state == LinkState::Detaching {
            // First, so that ZooKeeper clients do not wait for an unavailable partition.
            if link.follows_tree {
                self.runtime.tree.release(true).await?;
            }
            report = merged(report, self.resolve(&link, true).await?);
            link = self.advance(&link, LinkState::FailingOver, &report).await?;
        }
        if link.state == LinkState::FailingOver {
            report = merged(report, self.resolve(&link, false).await?);
            tracing::warn!(report = %serde_json::to_string(&report)?, "this cluster has failed over");
            link = self.advance(&link, LinkState::FailedOver, &report).await?;
            self.runtime.driver_status.lock().errors.clear();
        }
        self.confirm(&link).await?;
        Ok((link, report))
    }

    /// Gives up a topic that keeps the failover from completing.
    pub(super) async fn delete_unavailable_topic(&self, link: &LinkView, name: &str) -> Result<()> {
        let (controller, view) = (&self.context.controller, self.context.controller.view());
        let topic =
            view.topic(name).filter(|it| link.links(name) && it.partitions.iter().any(|it| it.leader < 0));
        let topic = topic
            .ok_or("during a failover, only a linked topic with an offline partition can be released")?;
        let mut report = link.failover.clone().unwrap_or_default();
        report.warnings.push(format!("an operator released the offline topic {name} for deletion"));
        let link = self.change(link, |it| it.failover = Some(report)).await?;
        controller.delete_topic(name, Some(topic.id), STEP_TIMEOUT.as_millis() as u64).await?;
        Ok(controller.update_linked_topics(&link, &[(name.into(), None)]).await?)
    }

    async fn advance(
        &self,
        link: &LinkView,
        state: LinkState,
        report: &FailoverReport,
    ) -> Result<Arc<LinkView>> {
        // A new epoch makes consumers validate their positions, which can be beyond the end of the copy.
        let floor = match state {
            LinkState::FailingOver => self.runtime.epoch_floor_above(link.leader_epoch_floor)?,
            _ => link.leader_epoch_floor,
        };
        self.change(link, |record| {
            (record.state, record.leader_epoch_floor) = (state, floor);
            (record.is_paused, record.is_restored, record.writes_back) = (false, false, false);
            record.failover = Some(shortened(report.clone()));
        })
        .await
    }

    async fn resolve(&self, link: &LinkView, is_dry_run: bool) -> Result<FailoverReport> {
        self.confirm(link).await?;
        let lag_ms = link.failover.as_ref().map_or(0, |report| report.lag_ms);
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            match self.runtime.resolve_on_nodes(link, is_dry_run, lag_ms).await {
                Ok(report) => return Ok(report),
                Err(error) if Instant::now() < deadline => {
                    self.runtime.driver_status.lock().errors = vec![error]
                }
                Err(error) => {
                    return Err(format!("the failover is incomplete and is being retried: {error}").into());
                }
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }
}

/// Adds what a later step has found. Earlier entries stay, because they describe the copy before any change.
fn merged(mut report: FailoverReport, later: FailoverReport) -> FailoverReport {
    fn add_new<T, K: Ord>(items: &mut Vec<T>, later: Vec<T>, key: impl Fn(&T) -> K) {
        let known: BTreeSet<K> = items.iter().map(&key).collect();
        items.extend(later.into_iter().filter(|item| !known.contains(&key(item))));
    }
    add_new(&mut report.transactions, later.transactions, |it| it.producer_id);
    add_new(&mut report.lowered_offsets, later.lowered_offsets, |it| {
        (it.group.clone(), it.topic.clone(), it.partition)
    });
    add_new(&mut report.warnings, later.warnings, String::clone);
    report.fenced_producers = report.fenced_producers.max(later.fenced_producers);
    report
}

/// Halves the lists until the report fits into the link's znode.
fn shortened(mut report: FailoverReport) -> FailoverReport {
    while controller::layout::encode(&report).len() > STORED_BYTES_MAX {
        report.incomplete_partitions.truncate(report.incomplete_partitions.len() / 2);
        report.transactions.truncate(report.transactions.len() / 2);
        report.lowered_offsets.truncate(report.lowered_offsets.len() / 2);
        report.warnings = vec!["this report is shortened; see the controller's log".to_owned()];
        report.tree = None;
    }
    report
}
