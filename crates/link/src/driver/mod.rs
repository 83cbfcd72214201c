//! The driver: the task on the controller's node that changes the link's state and copies the source's metadata.
//!
//! `run` performs the actions that [`crate::transition`] decides. They are in `promote`, `demote` and `failover`, and in these files:
//! `verification` compares the clusters, `cut` their offsets, `fence` stops the source's clients, `transaction_checks` prepares it
//! for the write-back, and `hand_back` and `share_write_back` return the groups to it. `start` creates the record, `failback` assesses a fail-back, and `update`
//! changes its settings. `topic_check` relates committed offsets to topic IDs.
//! `share_listing` adds the polled start offsets to the share groups after a switch.
//!
//! Invariants: the driver can be cancelled at any point. Only a transition changes the state, the fallback state or the fence.
mod cut;
mod demote;
mod error;
mod failback;
mod failover;
mod fence;
mod hand_back;
mod promote;
mod run;
mod share_listing;
mod share_write_back;
mod start;
mod topic_check;
mod transaction_checks;
mod update;
mod upgrade;
mod verification;

pub(super) use error::DriverError;
pub(super) use failover::leader_epoch_sum;

use super::status::{MetadataAge, is_writing_back};
use super::sync::MetadataSync;
use super::transition::{Event, require_ready};
use super::{LinkContext, LinkRuntime, check};
use client::kafka::Kafka;
use controller::link::{
    FailoverReport, LinkRecord, LinkRequest, LinkState, LinkView, LinkedTopic, NodeRequest, PromoteOptions,
};
use run::Run;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// How often the source's metadata is copied, and a failed step is repeated.
pub(super) const SYNC_INTERVAL: Duration = Duration::from_secs(2);
/// How long a release waits until all partitions of the topic have applied it, and how often it checks that.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(3);
const RELEASE_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The most items of a list in a message.
const LISTED_MAX: usize = 10;
/// How long a request to the source is retried.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) type Result<T, E = DriverError> = std::result::Result<T, E>;

/// A request that changes the link. Dropping it tells the client that this node is not the controller.
pub(super) struct Command {
    pub(super) request: LinkRequest,
    pub(super) response: oneshot::Sender<Result<Outcome>>,
}

/// The result of a command.
pub(super) enum Outcome {
    /// The response is the status, with these further warnings.
    Changed(Vec<String>),
    FailedOver(Box<FailoverReport>),
}

pub(super) struct Driver {
    runtime: Arc<LinkRuntime>,
    context: LinkContext,
    sync: MetadataSync,
    /// The client of the source, and the link for which it was opened.
    source: Option<(LinkView, Kafka)>,
    /// When the time of the last complete copy was last updated.
    checkpointed_at: Option<Instant>,
    /// The generation of the link in which the share groups were last found to list all their start offsets.
    share_listing_generation: Option<i64>,
    /// The offsets in `__consumer_offsets` up to which the stored topic check covers every deletion of a group's offset.
    searched_ends: Option<Vec<i64>>,
}

impl Driver {
    pub(super) fn new(runtime: Arc<LinkRuntime>) -> Driver {
        let context = runtime.context.clone();
        Driver {
            sync: MetadataSync::new(context.clone()),
            source: None,
            checkpointed_at: None,
            share_listing_generation: None,
            searched_ends: None,
            context,
            runtime,
        }
    }

    pub(super) async fn run(mut self, mut commands: mpsc::Receiver<Command>) {
        let (node, mut views) =
            (Some(self.context.controller.node_id()), self.context.controller.subscribe());
        loop {
            let is_controller = views.borrow().controller == node;
            tokio::select! {
                biased;
                _ = views.wait_for(|view| (view.controller == node) != is_controller) => {}
                () = self.serve(&mut commands, is_controller) => return,
            }
            self.reset();
        }
    }

    /// Forgets what was cached about the link.
    fn reset(&mut self) {
        *self.runtime.driver_status.lock() = Default::default();
        *self.runtime.metadata_age.lock() = MetadataAge::Unknown(self.context.world.clock.monotonic_ms());
        *self.runtime.metadata_complete_ms.lock() = None;
        *self = Driver::new(self.runtime.clone());
    }

    async fn serve(&mut self, commands: &mut mpsc::Receiver<Command>, is_controller: bool) {
        loop {
            // A command interrupts the periodic work, so that a failover never waits for a source that hangs.
            let command = tokio::select! {
                biased;
                command = commands.recv() => command,
                () = self.maintain(), if is_controller => None,
            };
            let Some(Command { request, response }) = command else { return };
            if is_controller && !response.is_closed() {
                let _disconnected = response.send(Box::pin(self.execute(request)).await);
            }
        }
    }

    async fn maintain(&mut self) {
        let mut views = self.context.controller.subscribe();
        while views.wait_for(|view| view.link.is_some()).await.is_ok() {
            let errors = Vec::from_iter(Box::pin(self.maintain_once()).await.err().map(|it| it.to_string()));
            let previous = std::mem::replace(&mut self.runtime.driver_status.lock().errors, errors.clone());
            for error in errors.iter().filter(|error| !previous.contains(error)) {
                tracing::warn!(%error, "a step of the cluster link failed; retrying");
            }
            tokio::time::sleep(SYNC_INTERVAL).await;
        }
    }

    async fn maintain_once(&mut self) -> Result<()> {
        let Some(link) = self.context.controller.synced_link().await? else { return Ok(()) };
        let link = self.recover(link).await?;
        // Its failure must not stop the write-back.
        let share_listing = self.try_to_list_share_offsets(&link).await;
        if link.state.copies() && !link.is_paused {
            self.end_releases(&link).await?;
            self.recopy_unchecked_topics(&*self.current(&link)?).await?;
            // One topic that cannot be copied must not keep the link from learning the source's brokers.
            let copied = self.copy_metadata(&link).await;
            let link = self.store_missing_topics(&link).await?;
            let link = self.check_topics(&link).await?;
            let link = self.store_check_after_deletions(link).await?;
            let remembered = self.remember_source(&link, copied.is_ok()).await;
            copied?;
            self.keep_epochs_ahead(&*remembered?).await?;
        } else if is_writing_back(&link) {
            let source = self.source(&link);
            let warnings = self.sync.write_back(&source, &link, false).await;
            self.publish_metadata_age();
            self.runtime.driver_status.lock().warnings = warnings?;
            self.remember_source(&link, false).await?;
        }
        share_listing.map_err(DriverError::Failed)
    }

    async fn execute(&mut self, request: LinkRequest) -> Result<Outcome> {
        let link = self.context.controller.synced_link().await?;
        let mut warnings = Vec::new();
        match (request, link) {
            (LinkRequest::Start(options), link) => warnings = self.start(link, &options).await?,
            (LinkRequest::Finalize { .. }, None) => {}
            (_, None) => return Err(DriverError::NoLink),
            (LinkRequest::Update(options), Some(link)) => warnings = self.update(link, &options).await?,
            (LinkRequest::Throttle { bytes_per_second }, Some(link)) => {
                check_throttle(bytes_per_second)?;
                self.change(&link, |it| it.throttle_bytes_per_second = bytes_per_second).await?;
            }
            (LinkRequest::Release { topic, recopy }, Some(link)) => {
                warnings = self.release(link, &topic, recopy).await?
            }
            (request, Some(mut link)) => {
                let passwords_updated =
                    matches!(request, LinkRequest::Demote { passwords_updated: true, .. });
                let (event, options) = event_of(request).ok_or("the request does not change the link")?;
                cut::check_pause_timeout(options.pause_timeout_ms)?;
                // The other commands must also work while an interrupted step cannot reach the source.
                if matches!(event, Event::Forward | Event::Promote | Event::Demote) {
                    link = self.recover(link).await?;
                    self.require_supported_source(&link).await?;
                }
                if matches!(event, Event::Promote | Event::Failover) && link.state.is_mirror() {
                    warnings.extend(crate::local_groups::prepare(&self.context, &link).await.err());
                }
                if event == Event::Finalize {
                    warnings.extend(self.list_share_offsets(&link).await);
                }
                let mut run = Run::new(link, options);
                run.passwords_updated = passwords_updated;
                self.command(&mut run, event).await?;
                if matches!(event, Event::Promote | Event::Failover) {
                    warnings.extend(self.list_share_offsets(&run.link).await);
                }
                if event == Event::Failover {
                    run.report.warnings.extend(warnings);
                    return Ok(Outcome::FailedOver(Box::new(run.report)));
                }
                warnings.extend(run.warnings);
                warnings.extend(verification::warn_of_deleted(&run.deleted));
            }
        }
        self.runtime.driver_status.lock().errors.clear();
        Ok(Outcome::Changed(warnings))
    }

    /// Returns warnings about the partitions to which the release does not fully apply.
    async fn release(&mut self, link: Arc<LinkView>, name: &str, recopy: bool) -> Result<Vec<String>> {
        if matches!(link.state, LinkState::Detaching | LinkState::FailingOver) {
            return self.delete_unavailable_topic(&link, name).await.map(|()| Vec::new());
        }
        let mut link = self.recover(link).await?;
        if recopy && self.context.controller.view().level < controller::ClusterLevel::CURRENT {
            return Err("--recopy needs every node at this release; finish the upgrade first".into());
        }
        if link.state == LinkState::Promoted && link.writes_back && !recopy {
            require_ready(&link, "release", &[LinkState::Promoted])?;
        } else {
            require_ready(&link, "release", &[LinkState::Following, LinkState::Forwarding])?;
        }
        if name == ensemble::ZNODES_TOPIC && link.follows_tree {
            self.runtime.tree.accept_source().await?;
            return Ok(Vec::new());
        }
        // The topic may be copied again.
        if link.complete_copy.is_some() && link.links(name) {
            link = self.change(&link, |it| it.complete_copy = None).await?;
        }
        let source = self.source(&link);
        let warnings = self.sync.release(&source, &link, (name, recopy), &self.runtime.driver_status).await?;
        // Otherwise the periodic work ends the release.
        let _is_pending = tokio::time::timeout(RELEASE_TIMEOUT, self.complete_release(name)).await;
        Ok(warnings)
    }

    /// Ends a release once it is applied, so that the status in the response shows its result. What it covers does not depend on that.
    async fn complete_release(&self, name: &str) {
        loop {
            let link = self.context.controller.view().link.clone();
            let is_released = |link: &Arc<LinkView>| link.topics.get(name).is_some_and(|it| it.is_released);
            let Some(link) = link.filter(|it| it.state.copies() && !it.is_paused && is_released(it)) else {
                return;
            };
            if self.end_releases(&link).await.is_err() {
                return;
            }
            tokio::time::sleep(RELEASE_CHECK_INTERVAL).await;
        }
    }

    /// Withdraws the permission to set records aside from the topics that follow the source again.
    async fn end_releases(&self, link: &LinkView) -> Result<()> {
        if !link.topics.values().any(|topic| topic.is_released) {
            return Ok(());
        }
        let (status, mut ended) = (super::status::collect(&self.context, link).await, Vec::new());
        for partitions in status.partitions.chunk_by(|one, other| one.topic == other.topic) {
            if let Some((name, topic)) = link.topics.get_key_value(partitions[0].topic.as_str())
                && topic.is_released
                && partitions.iter().all(|partition| partition.is_release_done)
            {
                ended.push((name.clone(), Some(without_release(topic))));
            }
        }
        Ok(self.context.controller.update_linked_topics(link, &ended).await?)
    }

    async fn require_forwardable(&self, link: &LinkView) -> Result<()> {
        update::require_selected(link)?;
        let obstacles = self.forwarding_obstacles(link).await?;
        if obstacles.is_empty() { Ok(()) } else { Err(obstacles.join("; ").into()) }
    }

    /// Unlike `zoolog link check`, this may create a temporary ACL at the source, which shows whether ACLs apply to the link.
    async fn forwarding_obstacles(&self, link: &LinkView) -> Result<Vec<String>> {
        let obstacles = check::forwarding_obstacles(&self.context, link, false).await;
        let allows_everyone =
            self.context.controller.view().broker_config.access.allow_everyone_if_no_acl_found;
        let source = self.context.source(link).kafka().with_timeout(SOURCE_TIMEOUT);
        if !obstacles.is_empty() && allows_everyone && fence::probe(&source).await? == fence::Probe::Denied {
            return Ok(check::forwarding_obstacles(&self.context, link, true).await);
        }
        Ok(obstacles)
    }

    fn source(&mut self, link: &LinkView) -> Kafka {
        self.source.take_if(|(opened, _)| opened.id != link.id || !opened.has_same_connection(link));
        let open = || (link.clone(), self.context.source(link).kafka().with_timeout(SOURCE_TIMEOUT));
        self.source.get_or_insert_with(open).1.clone()
    }

    /// Copies topics, settings, ACLs, quotas and polled offsets. Returns the link with its new topics.
    async fn copy_metadata(&mut self, link: &LinkView) -> Result<Arc<LinkView>> {
        let source = self.source(link);
        let warnings = self.sync.run(&source, &*self.current(link)?, &self.runtime.driver_status).await;
        self.publish_metadata_age();
        self.runtime.driver_status.lock().warnings =
            warnings.map_err(|error| format!("cannot copy the source's metadata: {error}"))?;
        self.current(link)
    }

    /// Makes the time of the last complete round available to the status.
    fn publish_metadata_age(&self) {
        if let Some(copied_ms) = self.sync.copied_ms {
            *self.runtime.metadata_age.lock() = MetadataAge::Copied(copied_ms);
        }
        *self.runtime.metadata_complete_ms.lock() = self.sync.complete_ms;
    }

    /// The link with its current topics, provided that the record is unchanged.
    fn current(&self, link: &LinkView) -> Result<Arc<LinkView>> {
        let current = self.context.controller.view().link.clone();
        Ok(current
            .filter(|it| it.generation == link.generation)
            .ok_or("another node has changed the link")?)
    }

    /// Changes settings in the record by compare-and-set.
    async fn change(&self, link: &LinkView, edit: impl FnOnce(&mut LinkRecord)) -> Result<Arc<LinkView>> {
        let mut record = link.record.clone();
        edit(&mut record);
        let decided = |it: &LinkRecord| (it.state, it.fallback_state, it.fence);
        debug_assert_eq!(decided(&record), decided(link), "only a transition may change these");
        Ok(self.context.controller.update_link(link, &record).await?)
    }

    async fn confirm(&self, link: &LinkView) -> Result<()> {
        let confirmed = self.context.call_nodes::<()>(link, NodeRequest::Confirm).await;
        let state = link.state.as_str();
        confirmed.map(drop).map_err(|error| {
            format!("the link is {state}, but not all nodes have confirmed that: {error}").into()
        })
    }
}

/// The event of a command that changes the state, and its options.
fn event_of(request: LinkRequest) -> Option<(Event, PromoteOptions)> {
    let defaults = PromoteOptions::default();
    Some(match request {
        LinkRequest::Pause => (Event::Pause, defaults),
        LinkRequest::Resume => (Event::Resume, defaults),
        LinkRequest::Forward => (Event::Forward, defaults),
        LinkRequest::Follow => (Event::Follow, defaults),
        LinkRequest::Promote(options) => (Event::Promote, options),
        LinkRequest::Demote { pause_timeout_ms, accept_data_loss, .. } => {
            (Event::Demote, PromoteOptions { pause_timeout_ms, accept_data_loss, ..defaults })
        }
        LinkRequest::Failover { dry_run: false } => (Event::Failover, defaults),
        LinkRequest::Finalize { accept_data_loss } => {
            (Event::Finalize, PromoteOptions { accept_data_loss, ..defaults })
        }
        _ => return None,
    })
}

fn check_throttle(bytes_per_second: Option<u64>) -> Result<()> {
    match bytes_per_second {
        Some(0) => Err("the throttle must be above 0; `zoolog link pause` stops copying".into()),
        _ => Ok(()),
    }
}

/// Like [`listed`], for items that the operator cannot look up later. It logs each of them after `text`.
fn logged_and_listed(text: &str, items: &[String]) -> String {
    for item in items {
        tracing::warn!("{text}: {item}");
    }
    let hint = if items.len() > LISTED_MAX { " (the controller's log has all of them)" } else { "" };
    format!("{}{hint}", listed(items))
}

/// The first items of a list for a message, and the number of the others.
pub(super) fn listed(items: &[String]) -> String {
    let (first, others) = items.split_at(items.len().min(LISTED_MAX));
    match others.len() {
        0 => first.join(", "),
        count => format!("{} and {count} more", first.join(", ")),
    }
}

/// A topic's entry after its release, if it has one.
fn without_release(topic: &LinkedTopic) -> LinkedTopic {
    LinkedTopic { is_released: false, is_failback: false, is_recopied: false, ..topic.clone() }
}
