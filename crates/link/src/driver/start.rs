//! Creates a link.
//!
//! Invariants: a refused start changes nothing. Nothing is copied or set aside until every node refuses local writes.
//! Tested in `compat/links/test_transitions.py`.
use super::failback::SourceHistory;
use super::run::Run;
use super::{Driver, Result, SOURCE_TIMEOUT, check_throttle, listed, update};
use crate::check::optional;
use crate::transition::Event;
use crate::verify::Step;
use crate::{LinkRuntime, advice};
use client::kafka::{Cluster, Isolation, Kafka, OffsetSpec, PORT_DEFAULT};
use controller::link::{
    EPOCH_GAP, Finding, LinkKind, LinkRecord, LinkState, LinkView, PromoteOptions, Severity, StartOptions,
};
use controller::view::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, is_internal_topic};
use kafka_wire::messages::{DescribeClusterRequest, MetadataRequest};
use std::sync::Arc;

const DELETE_DELAY_DEFAULT_MS: u64 = 3_600_000;

impl LinkRuntime {
    /// Everything that would prevent or limit a link with these options.
    pub(crate) async fn check(&self, options: &StartOptions) -> Vec<Finding> {
        let mut findings = Vec::new();
        if let Err(error) = self.plan(options, &mut findings, &mut Vec::new()).await {
            findings.insert(0, Finding::new(Severity::Error, error.to_string()));
        }
        findings
    }

    /// The record of a new link, and the source's failover epoch. `removals` gets what a fail-back removes.
    async fn plan(
        &self,
        options: &StartOptions,
        findings: &mut Vec<Finding>,
        removals: &mut Vec<String>,
    ) -> Result<(LinkRecord, i32)> {
        client::parse_servers(&options.source, PORT_DEFAULT)?;
        check_throttle(options.throttle_bytes_per_second)?;
        let mut record = LinkRecord {
            version: 1,
            state_since_ms: self.context.world.clock.wall_ms(),
            source: options.source.clone(),
            started_ms: self.context.world.clock.wall_ms(),
            delete_delay_ms: options.delete_delay_ms.unwrap_or(DELETE_DELAY_DEFAULT_MS),
            command_config: options.command_config.clone(),
            topic_filter: options.topic_filter.clone(),
            local_groups: options.local_groups.clone(),
            throttle_bytes_per_second: options.throttle_bytes_per_second,
            is_failback: options.failback,
            ..LinkRecord::default()
        };
        controller::link::group_pattern(&record)?;
        let pool = self.context.source(&record);
        let source = pool.kafka().with_timeout(SOURCE_TIMEOUT);
        let cluster =
            source.cluster().await.map_err(|error| format!("cannot connect to the source: {error}"))?;
        record.source_cluster_id = cluster.id.clone().unwrap_or_default();
        (record.source_brokers, record.complete_ms) = (update::addresses(&cluster), Some(record.started_ms));
        let own_id = self.context.controller.view().cluster_id.clone();
        if *record.source_cluster_id == *own_id {
            return Err(format!(
                "the source has this cluster's ID, {own_id}; a cluster cannot follow itself"
            )
            .into());
        }
        let kind = if options.foreign { LinkKind::Foreign } else { kind_of(&source).await? };
        record.kind = Some(kind);
        refuse_mixtures(kind, options)?;
        *findings = crate::check::inspect(&self.context, &pool, &mut record, options.poll_offsets).await?;
        if kind == LinkKind::Zoolog && !record.copies_coordinators {
            return Err(format!(
                "the link's principal needs Read on {OFFSETS_TOPIC} and {TRANSACTIONS_TOPIC} at the source"
            )
            .into());
        }
        let source_link = check_source_link(&source, &own_id).await?;
        self.check_local_topics(&record, &cluster).await?;
        record.follows_tree =
            kind == LinkKind::Zoolog && !options.no_tree && self.tree.probe(&source).await?;
        if record.follows_tree && !options.failback && self.tree.has_own_znodes() {
            return Err("this cluster has znodes of its own; keep them with --no-tree, or set them aside with --failback --accept-data-loss".into());
        }
        if record.follows_tree && !options.is_by_super_user && self.has_restricted_znodes().await? {
            return Err(
                "this cluster has znodes with ACLs; only a user in super.users can let a link replace them"
                    .into(),
            );
        }
        // If an earlier link had no topics, only its record and the failover epoch have its epochs.
        let view = self.context.controller.view();
        let own_floor = view.link.as_ref().map_or(0, |it| it.leader_epoch_floor).max(view.failover_epoch());
        let source_failover = failover_epoch(&source).await?.max(source_link.failover_epoch());
        let highest = highest_epoch(&source, source_link.leader_epoch_floor.max(source_failover)).await?;
        record.leader_epoch_floor = self.epoch_floor_above(highest.max(own_floor))?;
        if options.failback {
            let planned = LinkView {
                pattern: controller::link::topic_pattern(&record)?,
                record: record.clone(),
                ..LinkView::default()
            };
            let history =
                SourceHistory { cluster: &cluster, link: &source_link, failover_epoch: source_failover };
            let assessed =
                Box::pin(self.assess_failback(&source, &planned, history, options.accept_data_loss)).await?;
            removals.extend(
                assessed.iter().filter(|it| it.severity != Severity::Error).map(|it| it.message.clone()),
            );
            findings.splice(0..0, assessed);
        }
        Ok((record, source_failover))
    }

    /// Refuses to mix the source's records with those of a local topic.
    async fn check_local_topics(&self, record: &LinkRecord, source: &Cluster) -> Result<()> {
        let view = self.context.controller.view();
        let pattern = controller::link::topic_pattern(record)?;
        let (mut unrelated, mut related) = (Vec::new(), Vec::new());
        let topics: Vec<_> = view.topics.values().collect();
        for topic in topics {
            let (name, id) = (&*topic.name, source.topic(&topic.name).ok().map(|it| it.id));
            let is_copied_state =
                record.copies_coordinators && [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].contains(&name);
            // A read-only request can create these topics. The link replaces them if they are empty.
            if (is_copied_state || name == "_schemas") && id != Some(topic.id) {
                let partitions: Vec<i32> = (0..).take(topic.partitions.len()).collect();
                let ends = self
                    .context
                    .local
                    .offsets(name, &partitions, OffsetSpec::End, Isolation::Uncommitted)
                    .await?;
                if ends.values().all(|end| *end == 0) {
                    continue;
                }
            }
            if is_copied_state && id != Some(topic.id) {
                return Err(format!(
                    "this cluster has its own {name}; use a new cluster{}",
                    if record.kind() == LinkKind::Foreign { ", or add --poll-offsets" } else { "" }
                )
                .into());
            }
            if is_copied_state
                || (id.is_some()
                    && !is_internal_topic(name)
                    && pattern.as_ref().is_none_or(|it| it.matches(name)))
            {
                if id == Some(topic.id) { &mut related } else { &mut unrelated }.push(name.to_owned());
            }
        }
        if !record.is_failback && !related.is_empty() {
            return Err(format!(
                "this cluster has an earlier copy of {}; add --failback to set aside the records that the source lacks",
                listed(&related)
            )
            .into());
        }
        if !record.is_failback && !unrelated.is_empty() {
            return Err(format!(
                "both clusters have topics named {}; delete them here, or exclude them with --topics",
                listed(&unrelated)
            )
            .into());
        }
        Ok(())
    }

    /// Whether an application has a znode that not every client may change.
    async fn has_restricted_znodes(&self) -> Result<bool> {
        let ensemble = self.context.ensemble.clone();
        let search = self.context.world.workers.blocking(move || {
            let (scope, open) = (ensemble.read(|view| history::link::Scope::of(view.tree())), tree::AclList::open());
            let mut is_found = false;
            let copied = ensemble.copy_tree(|item| {
                is_found |= matches!(item, tree::View::Node(node) if scope.includes(node.path) && *node.acl != open);
            });
            copied.map(|_| is_found)
        });
        Ok(search.await.map_err(|error| error.to_string())??)
    }

    /// A leader epoch far above this one and all of this cluster's.
    pub(super) fn epoch_floor_above(&self, epoch: i32) -> Result<i32> {
        let view = self.context.controller.view();
        let ours = view.topics.values().flat_map(|topic| &topic.partitions).map(|it| it.leader_epoch);
        let highest = ours.fold(epoch, i32::max);
        if highest > i32::MAX - 2 * EPOCH_GAP {
            return Err(format!(
                "a partition has leader epoch {highest}, which leaves no room for higher ones"
            )
            .into());
        }
        Ok(highest + EPOCH_GAP)
    }
}

/// Only Zoolog reports a cluster level.
async fn kind_of(source: &Kafka) -> Result<LinkKind> {
    let request = DescribeClusterRequest { include_levels: true, ..Default::default() };
    let response = optional(source.with_retries(|| source.call_any(&request)).await)?;
    Ok(if response.is_some_and(|it| it.cluster_level > 0) { LinkKind::Zoolog } else { LinkKind::Foreign })
}

fn refuse_mixtures(kind: LinkKind, options: &StartOptions) -> Result<()> {
    match kind {
        LinkKind::Zoolog if options.poll_offsets => {
            Err("a link from Zoolog copies the state of groups and transactions; omit --poll-offsets".into())
        }
        LinkKind::Foreign if options.failback => {
            Err("--failback needs a Zoolog source. To return to another one, use `zoolog link demote` before the link is finalized".into())
        }
        _ => Ok(()),
    }
}

/// The highest leader epoch of the source's partitions, and at least `floor`.
async fn highest_epoch(source: &Kafka, floor: i32) -> Result<i32> {
    let metadata = source.call_any(&MetadataRequest { topics: None, ..Default::default() }).await?;
    match metadata
        .topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .map(|it| it.leader_epoch)
        .fold(floor, i32::max)
    {
        // A faulty source must not use up the epochs that a failover needs.
        epoch if epoch > i32::MAX - 16 * EPOCH_GAP => {
            Err(format!("the source's leader epoch {epoch} is too high").into())
        }
        epoch => Ok(epoch),
    }
}

/// The source's [failover epoch](controller::ClusterView::failover_epoch). Apache Kafka reports none, which counts as 0.
async fn failover_epoch(source: &Kafka) -> Result<i32> {
    let request = DescribeClusterRequest { include_levels: true, ..Default::default() };
    let response = optional(source.with_retries(|| source.call_any(&request)).await)?;
    Ok(response.map_or(0, |it| it.failover_epoch))
}

/// Refuses chains and cycles of links. Returns the source's own link, or the default record if it has none.
async fn check_source_link(source: &Kafka, own_id: &str) -> Result<LinkRecord> {
    // Apache Kafka does not know the request.
    let Some(link) = source.link_status::<Option<LinkRecord>>().await.ok().flatten() else {
        return Ok(LinkRecord::default());
    };
    if !link.state.accepts_writes() {
        return Err(
            format!("the source is itself a copy of {}; promote it or fail over first", link.source).into()
        );
    }
    if link.state == LinkState::Promoted && link.source_cluster_id == own_id {
        return Err(
            "the source still has a link from this cluster; run `zoolog link finalize` there first".into()
        );
    }
    Ok(link)
}

impl Driver {
    /// Refuses a source that is too old for forwarding or a switch. The command itself reports one that does not respond.
    pub(super) async fn require_supported_source(&self, link: &LinkView) -> Result<()> {
        let source = self.context.source(link).kafka().with_timeout(SOURCE_TIMEOUT);
        match tokio::time::timeout(SOURCE_TIMEOUT, crate::check::required_upgrade(&source)).await {
            Ok(Ok(Some(reason))) => Err(reason.into()),
            _ => Ok(()),
        }
    }

    /// Returns warnings for the response.
    pub(super) async fn start(
        &mut self,
        existing: Option<Arc<LinkView>>,
        options: &StartOptions,
    ) -> Result<Vec<String>> {
        if let Some(link) = existing.clone().filter(|link| link.state != LinkState::FailedOver) {
            if is_repetition(&link, options) {
                return self.recover(link).await.map(|_| Vec::new());
            }
            let (source, state) = (&link.source, link.state.as_str());
            return Err(format!(
                "this cluster already has a link from {source}, which is {state}. `zoolog link update` changes its settings; {}",
                advice::for_state(&link)
            )
            .into());
        }
        let (mut findings, mut warnings) = (Vec::new(), Vec::new());
        let (record, source_failover) = self.runtime.plan(options, &mut findings, &mut warnings).await?;
        findings.retain(|finding| finding.severity == Severity::Error);
        if !findings.is_empty() {
            return Err(findings.into_iter().map(|it| it.message).collect::<Vec<_>>().join("; ").into());
        }
        if options.failback {
            let planned = LinkView {
                pattern: controller::link::topic_pattern(&record)?,
                record: record.clone(),
                ..LinkView::default()
            };
            let source = self.context.source(&record).kafka().with_timeout(SOURCE_TIMEOUT);
            warnings.extend(
                self.refuse_losses(&source, &planned, Step::FailBack, options.accept_data_loss).await?,
            );
        }
        if let Some(link) = existing {
            self.command(&mut Run::new(link, PromoteOptions::default()), Event::Finalize).await?;
        }

        if options.failback {
            warnings.extend(self.restore_own_transaction_checks().await?);
        }
        // The copied records can refer to schemas that the source's failover has lost.
        self.context.controller.store_failover_epoch(source_failover).await?;
        self.runtime.tree.end_claim().await?;
        let link = self.context.controller.create_link(&record).await?;
        let started = async {
            let link = self.recover(link).await?;
            self.check_topics(&link).await
        };
        let started = started.await.map(drop).map_err(|error| {
            format!(
                "the link was created and keeps trying to start; `zoolog link finalize` cancels it: {error}"
            )
        });
        with_warnings(started, warnings)
    }

    /// A warning about the topics that only this cluster has, among the `is_affected` ones. The copy of the source's offsets replaces theirs.
    pub(super) fn own_topics(
        &self,
        planned: &LinkView,
        source: &Cluster,
        is_affected: impl Fn(&str) -> bool,
    ) -> Option<String> {
        let view = self.context.controller.view();
        let names = view.topics.values().map(|it| &*it.name).filter(|name| {
            !is_internal_topic(name)
                && *name != registry::TOPIC
                && source.topic(name).is_err()
                && is_affected(name)
        });
        let names = takeover::examples(names);
        let offsets = match planned.copies_coordinators {
            true => ", and groups that --local-groups does not name can lose their offsets in them",
            false => "",
        };
        (!names.is_empty()).then(|| {
            format!("the source lacks these topics, so they remain here but are not copies{offsets}: {names}")
        })
    }

    /// Raises the leader epochs when the source's come close, as they do after it is restored from a backup.
    pub(super) async fn keep_epochs_ahead(&mut self, link: &LinkView) -> Result<()> {
        let highest = highest_epoch(&self.source(link), 0).await?;
        if highest.saturating_add(EPOCH_GAP / 2) > link.leader_epoch_floor {
            // Two clusters that follow each other, as after a revert, would raise each other's epochs without end.
            let source_link = self.source(link).link_status::<Option<LinkRecord>>().await.ok().flatten();
            if let Some(LinkRecord { source, .. }) = source_link.filter(|it| it.state.is_mirror()) {
                return Err(format!("the source is itself a copy of {source}; run `zoolog link failover` on one of the clusters").into());
            }
            let floor = self.runtime.epoch_floor_above(highest)?;
            self.change(link, |it| it.leader_epoch_floor = floor).await?;
        }
        Ok(())
    }
}

/// Adds the warnings of a command that has taken effect to its result, also to an error: a repetition would not find them again.
pub(super) fn with_warnings(
    result: std::result::Result<(), String>,
    warnings: Vec<String>,
) -> Result<Vec<String>> {
    match result {
        Ok(()) => Ok(warnings),
        Err(error) => Err(warnings.iter().fold(error, |text, it| format!("{text}; warning: {it}")).into()),
    }
}

/// Whether the options describe the existing link, as when a client repeats its request.
fn is_repetition(link: &LinkRecord, options: &StartOptions) -> bool {
    matches!(link.state, LinkState::Starting | LinkState::Following)
        && link.source == options.source
        && link.command_config == options.command_config
        && link.topic_filter == options.topic_filter
        && link.local_groups == options.local_groups
        && link.throttle_bytes_per_second == options.throttle_bytes_per_second
        && options.delete_delay_ms.is_none_or(|delay| delay == link.delete_delay_ms)
        && link.is_failback == options.failback
        && !(link.follows_tree && options.no_tree)
        && !(link.copies_coordinators && options.poll_offsets)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_keeps_the_warnings_of_its_command() {
        let warnings = vec!["one".to_owned(), "two".to_owned()];
        assert_eq!(with_warnings(Ok(()), warnings.clone()).unwrap(), warnings);
        let error = with_warnings(Err("timeout".to_owned()), warnings).unwrap_err();
        assert_eq!(error.to_string(), "timeout; warning: one; warning: two");
    }
}
