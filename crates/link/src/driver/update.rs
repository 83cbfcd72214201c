//! Changes the settings of a running link, and stores what a restarted node must know about the source.
//!
//! Invariants: a refused update changes nothing. An update deletes no records: a topic that is no longer selected is held.
//! Tested in `compat/links/test_control.py`.
use super::start::with_warnings;
use super::{Driver, Result, SOURCE_TIMEOUT, listed};
use crate::transition::{Refusal, require};
use crate::{check, data, missing_topics, status, sync};
use client::kafka::{Cluster, PORT_DEFAULT};
use controller::link::LinkState::{Demoting, Draining, Following, Forwarding, Promoted, Starting, Switching};
use controller::link::{
    CompleteCopy, LinkRecord, LinkView, NodeRequest, PartitionStatus, Severity, UpdateOptions,
};
use controller::view::is_internal_topic;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The most brokers that the link remembers, and the longest address.
const BROKERS_MAX: usize = 32;
const ADDRESS_BYTES_MAX: usize = 300;
/// How often the time of the last complete copy is stored.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(30);

impl Driver {
    /// It does not first complete an interrupted step, because that step may be waiting for the new addresses.
    /// Returns warnings for the response.
    pub(super) async fn update(
        &mut self,
        link: Arc<LinkView>,
        options: &UpdateOptions,
    ) -> Result<Vec<String>> {
        let record = updated(&link, options)?;
        controller::link::group_pattern(&record)?;
        let mut planned =
            LinkView { pattern: controller::link::topic_pattern(&record)?, record, ..LinkView::clone(&link) };
        let changes_topics = planned.topic_filter != link.topic_filter;
        let changes_connection = options.source.is_some() || options.command_config.is_some();
        if changes_connection {
            let (servers, command_config) = (planned.servers(), planned.command_config.clone());
            let request = NodeRequest::Connect { servers, command_config };
            let connected = self.context.call_nodes::<()>(&link, request).await;
            connected
                .map_err(|error| format!("cannot connect to the source with these settings: {error}"))?;
        }
        let mut warnings = Vec::new();
        if changes_connection || changes_topics {
            let cluster =
                self.context.source(&planned).kafka().with_timeout(SOURCE_TIMEOUT).cluster().await?;
            planned.record.source_brokers = addresses(&cluster);
            if changes_topics {
                self.check_selection(&planned, &cluster)?;
                let is_added = |name: &str| planned.matches(name) && !link.matches(name) && !link.links(name);
                warnings.extend(self.own_topics(&planned, &cluster, is_added));
            }
        }
        if changes_topics || options.command_config.is_some() {
            self.check_permissions(&planned).await?;
        }
        // The reset forgets the last check. With an earlier one, a failover would restore offsets that were deleted since.
        planned.record.topic_check = self.sync.last_topic_check(&link);
        let link = self.change(&link, |it| *it = planned.record).await?;
        self.reset();
        let applied = async {
            self.confirm(&link).await.map_err(|error| error.to_string())?;
            if changes_topics && link.state.copies() && !link.is_paused {
                let copied = self.copy_metadata(&link).await;
                copied.map_err(|error| {
                    format!("the link is updated, and keeps trying to apply --topics: {error}")
                })?;
            }
            Ok(())
        };
        with_warnings(applied.await, warnings)
    }

    fn check_selection(&self, planned: &LinkView, source: &Cluster) -> Result<()> {
        if planned.state == Forwarding {
            require_selected(planned).map_err(|_| {
                "clients may be writing to topics that --topics would no longer select; run `zoolog link follow` first"
            })?;
        }
        let view = self.context.controller.view();
        let is_added = |name: &str| !is_internal_topic(name) && planned.matches(name) && !planned.links(name);
        let names = view.topics.values().map(|topic| topic.name.to_string());
        let conflicts: Vec<String> = names.filter(|it| is_added(it) && source.topic(it).is_ok()).collect();
        if conflicts.is_empty() {
            return Ok(());
        }
        let conflicts = listed(&conflicts);
        Err(format!(
            "both clusters have topics named {conflicts}; delete them here, or exclude them with --topics"
        )
        .into())
    }

    /// Refuses a principal or a selection with which the link could not continue what it does now.
    async fn check_permissions(&self, planned: &LinkView) -> Result<()> {
        let (pool, mut possible) = (self.context.source(planned), planned.record.clone());
        let findings =
            check::inspect(&self.context, &pool, &mut possible, !planned.copies_coordinators).await?;
        let errors = findings.into_iter().filter(|it| it.severity == Severity::Error);
        let mut obstacles: Vec<String> = errors.map(|it| it.message).collect();
        if planned.copies_coordinators && !possible.copies_coordinators {
            obstacles.push(
                "the link's principal must be able to read __consumer_offsets and __transaction_state".into(),
            );
        }
        if planned.state.forwards() {
            obstacles.extend(self.forwarding_obstacles(planned).await?);
        }
        if obstacles.is_empty() { Ok(()) } else { Err(obstacles.join("; ").into()) }
    }

    /// Stores the topics that are still missing after a round, so that another controller can report them without the source.
    pub(super) async fn store_missing_topics(&self, link: &LinkView) -> Result<Arc<LinkView>> {
        let (link, view) = (self.current(link)?, self.context.controller.view());
        let Some(listed) = self.runtime.driver_status.lock().missing_topics.clone() else {
            return Ok(link);
        };
        let topics = missing_topics::to_store(&missing_topics::remaining(&view, &link, listed));
        // The text of an error can differ in every round, so it causes no write.
        let is_stored = topics.len() == link.missing_topics.len()
            && topics.iter().all(|(name, topic)| {
                link.missing_topics.get(name).is_some_and(|it| {
                    it.source_partitions == topic.source_partitions
                        && it.error.is_some() == topic.error.is_some()
                })
            });
        if is_stored { Ok(link) } else { self.change(&link, |it| it.missing_topics = topics).await }
    }

    /// Stores the source's brokers when one is new, and at intervals when the copy was last complete. `has_all_topics` says
    /// whether the last round has linked every selected topic.
    pub(super) async fn remember_source(
        &mut self,
        link: &Arc<LinkView>,
        has_all_topics: bool,
    ) -> Result<Arc<LinkView>> {
        let mut brokers = addresses(&self.source(link).cluster_with(&[]).await?);
        // A broker that is only missing may be restarting.
        if brokers.iter().all(|it| link.source_brokers.contains(it)) {
            brokers.clone_from(&link.source_brokers);
        }
        let (mut complete_ms, mut complete_copy) = (link.complete_ms, link.complete_copy);
        let is_due = self.checkpointed_at.is_none_or(|at| at.elapsed() >= CHECKPOINT_INTERVAL);
        let follows_all =
            has_all_topics && link.topics.values().all(|it| it.hold.is_none() && !it.is_released);
        let is_covered = complete_copy.is_some_and(|copy| link.topics.values().all(|it| copy.covers(it)));
        // The end of a first copy is stored at once.
        if link.state.copies() && (is_due || (follows_all && !is_covered)) {
            let now_ms = self.context.world.clock.wall_ms();
            let status = status::collect(&self.context, link).await;
            let time_ms = now_ms - status.lag_ms.max(status.metadata_age_ms).max(data::CONFIRMED_MS);
            let is_complete = follows_all && status.partitions.iter().all(PartitionStatus::is_lag_measured);
            if status.lag_records.is_some() && (is_due || is_complete) {
                complete_ms = complete_ms.max(Some(time_ms));
                if is_complete {
                    complete_copy = Some(CompleteCopy { time_ms, generation: link.generation });
                }
            }
            if is_due {
                self.checkpointed_at = complete_ms.map(|_| Instant::now());
            }
        }
        if (&brokers, complete_ms, complete_copy)
            == (&link.source_brokers, link.complete_ms, link.complete_copy)
        {
            return Ok(link.clone());
        }
        let check = self.sync.last_topic_check(link);
        self.change(link, |it| {
            (it.source_brokers, it.topic_check) = (brokers, check);
            (it.complete_ms, it.complete_copy) = (complete_ms, complete_copy);
        })
        .await
    }
}

/// The addresses to remember.
pub(super) fn addresses(cluster: &Cluster) -> Vec<String> {
    let all = cluster.brokers.iter().map(|broker| broker.address.to_string());
    let is_valid =
        |it: &String| it.len() <= ADDRESS_BYTES_MAX && client::parse_servers(it, PORT_DEFAULT).is_ok();
    all.filter(is_valid).take(BROKERS_MAX).collect()
}

/// Refuses a link that still has the copy of a topic that its filter no longer selects.
pub(super) fn require_selected(link: &LinkView) -> Result<()> {
    match link.topics.keys().find(|name| sync::is_deselected(link, name)) {
        None => Ok(()),
        Some(name) => Err(format!(
            "--topics no longer selects {name}; select it again with `zoolog link update`, or delete its copy with \
             `zoolog link release {name}`"
        )
        .into()),
    }
}

/// The record with the options applied, if its state allows them.
fn updated(link: &LinkRecord, options: &UpdateOptions) -> Result<LinkRecord> {
    require(link, "update", &[Starting, Following, Forwarding, Draining, Switching, Promoted, Demoting])?;
    let mut record = link.clone();
    if let Some(source) = &options.source {
        client::parse_servers(source, PORT_DEFAULT)?;
        (record.source, record.source_brokers) = (source.clone(), Vec::new());
    }
    for (field, option) in [
        (&mut record.command_config, &options.command_config),
        (&mut record.topic_filter, &options.topic_filter),
        (&mut record.local_groups, &options.local_groups),
    ] {
        if let Some(value) = option {
            *field = Some(value.clone()).filter(|it| !it.is_empty());
        }
    }
    record.delete_delay_ms = options.delete_delay_ms.unwrap_or(link.delete_delay_ms);
    if record.local_groups != link.local_groups {
        // In other states their offsets may be moving.
        require(link, "update --local-groups", &[Following, Forwarding])?;
    }
    if record.topic_filter != link.topic_filter {
        require(link, "update --topics", &[Starting, Following, Forwarding])?;
        // The fence is removed from the topics for which it was set.
        if link.fallback_state.is_some() {
            return Err(Refusal::UnfinishedSwitch.into());
        }
        record.complete_copy = None;
    }
    Ok(record)
}

#[cfg(test)]
mod tests {
    use super::*;
    use controller::link::LinkState;

    fn link(state: LinkState) -> LinkRecord {
        LinkRecord {
            state,
            source: "a:1".into(),
            source_brokers: vec!["a:1".into(), "b:1".into()],
            topic_filter: Some("orders".into()),
            delete_delay_ms: 7,
            ..Default::default()
        }
    }

    #[test]
    fn new_addresses_replace_the_remembered_brokers_even_in_a_switch() {
        assert_eq!(link(Following).servers(), "a:1,b:1");
        let options = UpdateOptions { source: Some("c:1".into()), ..Default::default() };
        let record = updated(&link(Switching), &options).unwrap();
        assert_eq!(record, LinkRecord { source: "c:1".into(), source_brokers: vec![], ..link(Switching) });
        assert!(updated(&link(LinkState::FailedOver), &options).is_err());
        assert!(updated(&link(Following), &UpdateOptions { source: Some("".into()), ..options }).is_err());
    }

    #[test]
    fn the_topics_change_only_while_the_source_is_not_fenced() {
        let options = UpdateOptions { topic_filter: Some(String::new()), ..Default::default() };
        assert_eq!(updated(&link(Following), &options).unwrap().topic_filter, None);
        let rolling_back = LinkRecord { fallback_state: Some(Following), ..link(Following) };
        for refused in [link(Promoted), link(Switching), rolling_back] {
            assert!(updated(&refused, &options).is_err(), "{refused:?}");
        }
    }
}
