//! The driver: the task on the controller's node that changes the link's state and copies the source's metadata.
//!
//! `start`, `promote`, `demote` and `failover` have the transitions. `cut` compares the end offsets of the two clusters, `fence`
//! stops the source's clients, `transaction_checks` prepares it for the write-back, and `hand_back` returns the groups to it.
//!
//! Invariants: the driver can be cancelled at any point. The record alone determines what the next driver does: it completes a
//! start, a failover or a finalization, and rolls back a promotion or a demotion. Metadata is not copied from a fenced source.
mod cut;
mod demote;
mod failover;
mod fence;
mod hand_back;
mod promote;
mod start;
mod transaction_checks;

pub(super) use failover::leader_epoch_sum;

use super::sync::MetadataSync;
use super::{LinkContext, LinkRuntime};
use client::kafka::Kafka;
use controller::link::{
    FailoverReport, LinkRecord, LinkRequest, LinkState, LinkView, LinkedTopic, NodeRequest,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// How often the source's metadata is copied, and a failed step is repeated.
const SYNC_INTERVAL: Duration = Duration::from_secs(2);
/// How long a request to the source is retried.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(10);
pub(super) const NO_LINK: &str = "this cluster has no link; `zoolog link start` creates one";

/// The error is a message for the operator.
pub(super) type Result<T, E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;

/// A request that changes the link. Dropping it tells the client that this node is not the controller.
pub(super) struct Command {
    pub(super) request: LinkRequest,
    pub(super) response: oneshot::Sender<Result<Option<FailoverReport>>>,
}

pub(super) struct Driver {
    runtime: Arc<LinkRuntime>,
    context: LinkContext,
    sync: MetadataSync,
    /// The client of a link's source, by link ID. It remembers the brokers beyond the bootstrap servers.
    source: Option<(i64, Kafka)>,
}

impl Driver {
    pub(super) fn new(runtime: Arc<LinkRuntime>) -> Driver {
        let context = runtime.context.clone();
        Driver { sync: MetadataSync::new(context.clone()), source: None, context, runtime }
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
        if link.state == LinkState::Finalizing {
            return self.finalize(link).await;
        }
        let link = self.recover(link).await?;
        if link.state.copies() && !link.is_paused {
            self.end_releases(&link).await?;
            self.copy_metadata(&link).await?;
            self.keep_epochs_ahead(&link).await?;
        } else if link.state == LinkState::Promoted && link.writes_back && !link.is_paused {
            let source = self.source(&link);
            self.sync.write_back(&source, &link, false).await?;
        }
        Ok(())
    }

    /// Completes or rolls back a transition that was interrupted.
    async fn recover(&mut self, link: Arc<LinkView>) -> Result<Arc<LinkView>> {
        match link.state {
            LinkState::Starting => self.complete_start(link).await,
            LinkState::Detaching | LinkState::FailingOver => Ok(self.fail_over(link).await?.0),
            LinkState::Demoting => self.change(&link, |it| it.state = LinkState::Promoted).await,
            LinkState::Promoted => self.complete_promotion(link).await,
            LinkState::FailedOver | LinkState::Finalizing => Ok(link),
            LinkState::Following | LinkState::Forwarding | LinkState::Draining | LinkState::Switching => {
                self.return_to_source(link).await
            }
        }
    }

    async fn execute(&mut self, request: LinkRequest) -> Result<Option<FailoverReport>> {
        let link = self.context.controller.synced_link().await?;
        match (request, link) {
            (LinkRequest::Start(options), link) => self.start(link, &options).await?,
            (LinkRequest::Finalize, None) => {}
            (_, None) => return Err(NO_LINK.into()),
            (LinkRequest::Finalize, Some(link)) => self.finalize(link).await?,
            (LinkRequest::Failover { .. }, Some(link)) => return Ok(Some(self.fail_over(link).await?.1)),
            (LinkRequest::Promote(options), Some(link)) => self.promote(link, &options).await?,
            (LinkRequest::Demote { pause_timeout_ms }, Some(link)) => {
                self.demote(link, pause_timeout_ms).await?
            }
            (LinkRequest::Pause, Some(link)) => {
                require(&link, "pause", &[LinkState::Following])?;
                self.change_everywhere(&link, |it| it.is_paused = true).await?;
            }
            (LinkRequest::Resume, Some(link)) => {
                require(
                    &link,
                    "resume",
                    &[LinkState::Following, LinkState::Forwarding, LinkState::Promoted],
                )?;
                self.change_everywhere(&link, |it| (it.is_paused, it.is_restored) = (false, false)).await?;
            }
            (LinkRequest::Throttle { bytes_per_second }, Some(link)) => {
                check_throttle(bytes_per_second)?;
                self.change(&link, |it| it.throttle_bytes_per_second = bytes_per_second).await?;
            }
            (LinkRequest::Release { topic }, Some(link)) => self.release(link, &topic).await?,
            (LinkRequest::Forward, Some(link)) => self.forward(link).await?,
            (LinkRequest::Follow, Some(link)) => {
                require(&link, "follow", &[LinkState::Following, LinkState::Forwarding])?;
                self.change_everywhere(&link, |it| it.state = LinkState::Following).await?;
            }
            (LinkRequest::Status | LinkRequest::Check(_) | LinkRequest::Node { .. }, Some(_)) => {
                return Err("the request does not change the link".into());
            }
        }
        self.runtime.driver_status.lock().errors.clear();
        Ok(None)
    }

    async fn forward(&mut self, link: Arc<LinkView>) -> Result<()> {
        let link = self.recover(link).await?;
        require_copying(&link, "forward")?;
        self.require_forwardable(&link).await?;
        self.copy_metadata(&link).await?;
        self.change_everywhere(&link, |it| it.state = LinkState::Forwarding).await.map(drop)
    }

    async fn release(&mut self, link: Arc<LinkView>, name: &str) -> Result<()> {
        if matches!(link.state, LinkState::Detaching | LinkState::FailingOver) {
            return self.delete_unavailable_topic(&link, name).await;
        }
        let link = self.recover(link).await?;
        require_copying(&link, "release")?;
        if name == ensemble::ZNODES_TOPIC && link.follows_tree {
            return Ok(self.runtime.tree.accept_source().await?);
        }
        let source = self.source(&link);
        Ok(self.sync.release(&source, &link, name).await?)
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
                ended.push((
                    name.clone(),
                    Some(LinkedTopic { is_released: false, ..LinkedTopic::clone(topic) }),
                ));
            }
        }
        Ok(self.context.controller.update_linked_topics(link, &ended).await?)
    }

    async fn require_forwardable(&self, link: &LinkView) -> Result<()> {
        let obstacles = super::check::forwarding_obstacles(&self.context, link).await;
        if obstacles.is_empty() { Ok(()) } else { Err(obstacles.join("; ").into()) }
    }

    async fn finalize(&mut self, link: Arc<LinkView>) -> Result<()> {
        if !link.state.accepts_writes() && link.state != LinkState::Starting {
            let state = link.state.as_str();
            return Err(format!(
                "the link is {state}; run `zoolog link promote` or `zoolog link failover` first"
            )
            .into());
        }
        let link = self.change(&link, |it| it.state = LinkState::Finalizing).await?;
        if link.follows_tree {
            self.runtime.tree.release(false).await?;
        }
        if !link.is_restored {
            // The source may already be shut down.
            let restored =
                tokio::time::timeout(SOURCE_TIMEOUT, transaction_checks::restore(&self.source(&link), &link))
                    .await;
            if let Err(error) = restored.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                transaction_checks::warn_not_restored(&link, &error.to_string());
            }
        }
        self.context.controller.delete_link(&link).await?;
        self.reset();
        Ok(())
    }

    fn source(&mut self, link: &LinkView) -> Kafka {
        self.source.take_if(|(id, _)| *id != link.id);
        let open = || (link.id, self.context.source(link).kafka().with_timeout(SOURCE_TIMEOUT));
        self.source.get_or_insert_with(open).1.clone()
    }

    /// Copies topics, settings, ACLs, quotas and polled offsets. Returns the link with its new topics.
    async fn copy_metadata(&mut self, link: &LinkView) -> Result<Arc<LinkView>> {
        let source = self.source(link);
        let warnings = self.sync.run(&source, &*self.current(link)?).await;
        self.runtime.driver_status.lock().warnings =
            warnings.map_err(|error| format!("cannot copy the source's metadata: {error}"))?;
        self.current(link)
    }

    /// The link with its current topics, provided that the record is unchanged.
    fn current(&self, link: &LinkView) -> Result<Arc<LinkView>> {
        let current = self.context.controller.view().link.clone();
        Ok(current
            .filter(|it| it.generation == link.generation)
            .ok_or("another node has changed the link")?)
    }

    /// Changes the record by compare-and-set.
    async fn change(&self, link: &LinkView, edit: impl FnOnce(&mut LinkRecord)) -> Result<Arc<LinkView>> {
        let mut record = link.record.clone();
        edit(&mut record);
        if record.state != link.state {
            record.state_since_ms = self.context.world.clock.wall_ms();
        }
        let changed = self.context.controller.update_link(link, &record).await?;
        if record.state != link.state {
            tracing::info!(
                from = link.state.as_str(),
                to = record.state.as_str(),
                "the cluster link changed its state"
            );
        }
        Ok(changed)
    }

    /// Like [`Driver::change`], and waits until no node acts on the previous record.
    async fn change_everywhere(
        &self,
        link: &LinkView,
        edit: impl FnOnce(&mut LinkRecord),
    ) -> Result<Arc<LinkView>> {
        let link = self.change(link, edit).await?;
        self.confirm(&link).await?;
        Ok(link)
    }

    async fn confirm(&self, link: &LinkView) -> Result<()> {
        let confirmed = self.context.call_nodes::<()>(link, NodeRequest::Confirm).await;
        let state = link.state.as_str();
        confirmed.map(drop).map_err(|error| {
            format!("the link is {state}, but not all nodes have confirmed that: {error}").into()
        })
    }
}

fn require(link: &LinkView, command: &str, states: &[LinkState]) -> Result<()> {
    if states.contains(&link.state) {
        return Ok(());
    }
    let states = states.iter().map(|state| state.as_str()).collect::<Vec<_>>().join(" or ");
    Err(format!(
        "the link is {}, but `zoolog link {command}` requires that it is {states}",
        link.state.as_str()
    )
    .into())
}

fn require_copying(link: &LinkView, command: &str) -> Result<()> {
    require(link, command, &[LinkState::Following, LinkState::Forwarding])?;
    require_resumed(link)
}

fn require_resumed(link: &LinkView) -> Result<()> {
    if link.is_paused { Err("the link is paused; run `zoolog link resume` first".into()) } else { Ok(()) }
}

fn check_throttle(bytes_per_second: Option<u64>) -> Result<()> {
    match bytes_per_second {
        Some(0) => Err("the throttle must be above 0; `zoolog link pause` stops copying".into()),
        _ => Ok(()),
    }
}

/// The first items of a list for a message, and the number of the others.
fn listed(items: &[String]) -> String {
    let (first, others) = items.split_at(items.len().min(10));
    match others.len() {
        0 => first.join(", "),
        count => format!("{} and {count} more", first.join(", ")),
    }
}
