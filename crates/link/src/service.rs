//! The link's entry point on a node: dispatches requests, and runs the link's tasks while a link exists.
use super::LinkContext;
use super::data::DataLink;
use super::driver::{Command, Driver, DriverError, Outcome, Result, leader_epoch_sum};
use super::tree::TreeLink;
use super::verify::Verifications;
use super::{compaction, mirror_compaction, status};
use base::Mutex;
use bytes::Bytes;
use controller::admin::AdminError;
use controller::layout::encode;
use controller::link::{
    FailoverReport, LinkComponent, LinkFuture, LinkRecord, LinkRequest, LinkService, LinkState, LinkView,
    NodeRequest, NodeStatus,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// The maximum number of changes that wait for the driver.
const COMMANDS_MAX: usize = 8;
/// How long this node works on another node's request before that node has to repeat it.
const NODE_REQUEST_TIMEOUT_MS: u64 = 20_000;

/// The link's runtime on one node.
pub struct LinkRuntime {
    pub(super) context: LinkContext,
    pub(super) tree: TreeLink,
    /// The errors and warnings of the driver.
    pub(super) driver_status: Mutex<NodeStatus>,
    pub(super) metadata_age: Mutex<status::MetadataAge>,
    /// The driver's last `MetadataSync::complete_ms`.
    pub(super) metadata_complete_ms: Mutex<Option<u64>>,
    data: Mutex<Option<Arc<DataLink>>>,
    verifications: Verifications,
    front_end: Arc<dyn LinkComponent>,
    commands: mpsc::Sender<Command>,
}

impl LinkRuntime {
    /// Starts the link's tasks, which end with the broker. Without a link they only wait for one.
    pub fn start(context: LinkContext, front_end: Arc<dyn LinkComponent>) -> Arc<LinkRuntime> {
        let (commands, received) = mpsc::channel(COMMANDS_MAX);
        let runtime = Arc::new(LinkRuntime {
            tree: TreeLink::new(context.ensemble.clone()),
            data: Mutex::default(),
            driver_status: Mutex::default(),
            metadata_age: Mutex::new(status::MetadataAge::Unknown(context.world.clock.monotonic_ms())),
            metadata_complete_ms: Mutex::default(),
            verifications: Verifications::default(),
            context,
            front_end,
            commands,
        });
        runtime.context.broker.spawn(base::boxed(Driver::new(runtime.clone()).run(received)));
        runtime.context.broker.spawn(base::boxed(runtime.clone().copy_records()));
        runtime.context.broker.spawn(base::boxed(runtime.clone().report_problems()));
        runtime.context.broker.spawn(base::boxed(runtime.clone().copy_tree()));
        runtime.context.broker.spawn(base::boxed(runtime.clone().limit_compaction()));
        runtime.context.broker.spawn(base::boxed(runtime.clone().maintain_compacted_copies()));
        runtime
    }

    async fn limit_compaction(self: Arc<Self>) {
        let is_wanted = |link: &LinkView, _| link.state == LinkState::Promoted && link.writes_back;
        self.run_while(is_wanted, |link| compaction::poll_leaders(&self.context, link)).await;
    }

    async fn maintain_compacted_copies(self: Arc<Self>) {
        let is_wanted = |link: &LinkView, _| link.state != LinkState::Finalizing;
        self.run_while(is_wanted, |link| mirror_compaction::run(&self.context, link)).await;
    }

    async fn report_problems(self: Arc<Self>) {
        self.run_while(|_, _| true, |_| super::problems::report(&self.context, &*self)).await;
    }

    async fn copy_records(self: Arc<Self>) {
        let LinkRuntime { context, data: slot, .. } = &*self;
        let copy = |link: Arc<LinkView>| async move {
            let data = DataLink::new(context, context.source(&link));
            *slot.lock() = Some(data.clone());
            let _clear = ClearOnDrop(slot);
            data.run().await;
        };
        self.run_while(|_, _| true, copy).await;
    }

    async fn copy_tree(self: Arc<Self>) {
        let is_wanted = |link: &LinkView, is_controller| {
            is_controller && link.follows_tree && link.state.copies() && !link.is_paused
        };
        let copy = |link: Arc<LinkView>| {
            let (source, runtime) = (self.context.source(&link).kafka(), &*self);
            async move {
                futures_util::future::join(runtime.tree.follow(&source), runtime.add_new_brokers(&source))
                    .await;
            }
        };
        self.run_while(is_wanted, copy).await;
    }

    /// Gives a client the source's brokers whenever the driver stores them.
    async fn add_new_brokers(&self, source: &client::kafka::Kafka) {
        let mut views = self.context.controller.subscribe();
        while views.changed().await.is_ok() {
            let link = views.borrow().link.clone();
            source.add_servers(link.iter().flat_map(|link| super::context::servers_of(link)).collect());
        }
    }

    /// Runs a task whenever there is a link that satisfies `is_wanted`, which also learns whether this node is the controller.
    /// The task starts again when the source's addresses or credentials are updated.
    async fn run_while<F: Future<Output = ()>>(
        &self,
        is_wanted: impl Fn(&LinkView, bool) -> bool,
        task: impl Fn(Arc<LinkView>) -> F,
    ) {
        let (node, mut views) = (self.context.controller.node_id(), self.context.controller.subscribe());
        let wanted = |view: &controller::ClusterView| {
            view.link.clone().filter(|link| is_wanted(link, view.controller == Some(node)))
        };
        loop {
            let found = views.wait_for(|view| wanted(view).is_some()).await.map(|view| wanted(&view));
            let Ok(Some(link)) = found else { return };
            let is_replaced_by = |new: Arc<LinkView>| new.id != link.id || !new.has_same_connection(&link);
            let running = async {
                task(link.clone()).await;
                std::future::pending().await
            };
            tokio::select! {
                biased;
                _ = views.wait_for(|view| wanted(view).is_none_or(is_replaced_by)) => {}
                () = running => {}
            }
        }
    }

    async fn dispatch(&self, request: LinkRequest) -> Result<Bytes, AdminError> {
        let outcome = match request {
            LinkRequest::Status => return Ok(self.status_json(Vec::new()).await),
            LinkRequest::Verify(options) => {
                return Ok(encode(&self.verifications.poll(&self.context, options).await?));
            }
            LinkRequest::Check(options) => Ok(encode(&self.check(&options).await)),
            LinkRequest::Failover { dry_run: true } => self.preview_failover().await.map(|it| encode(&it)),
            LinkRequest::Node { generation, request } => {
                let limit = Duration::from_millis(NODE_REQUEST_TIMEOUT_MS);
                let served = tokio::time::timeout(limit, self.serve_node(generation, request)).await;
                served.map_err(|_| AdminError::RequestTimedOut(NODE_REQUEST_TIMEOUT_MS))?
            }
            request => {
                let (response, received) = oneshot::channel();
                let is_queued = self.commands.try_send(Command { request, response });
                is_queued
                    .map_err(|_| AdminError::Unavailable("too many link requests are waiting".to_owned()))?;
                match received.await.map_err(|_| AdminError::NotController)? {
                    Ok(Outcome::FailedOver(report)) => Ok(encode(&report)),
                    Ok(Outcome::Changed(warnings)) => Ok(self.status_json(warnings).await),
                    Err(error) => Err(error),
                }
            }
        };
        Ok(outcome?)
    }

    fn data(&self) -> Result<Arc<DataLink>, AdminError> {
        self.data.lock().clone().ok_or_else(|| AdminError::Unavailable("the link is starting".to_owned()))
    }

    async fn status_json(&self, warnings: Vec<String>) -> Bytes {
        let Some(link) = self.context.controller.view().link.clone() else { return encode(&()) };
        let mut status = status::for_operator(&self.context, &link).await;
        let added: Vec<String> = warnings.into_iter().filter(|it| !status.warnings.contains(it)).collect();
        status.warnings.extend(added);
        status.next_steps = super::advice::next_steps(&status);
        encode(&status)
    }

    async fn serve_node(&self, generation: i64, request: NodeRequest) -> Result<Bytes> {
        let mut views = self.context.broker.applied();
        let is_applied = |link: &Arc<LinkView>| link.generation >= generation;
        let link = views
            .wait_for(|view| view.link.as_ref().is_some_and(is_applied))
            .await
            .ok()
            .and_then(|view| view.link.clone())
            .ok_or(DriverError::NoLink)?;
        Ok(match request {
            NodeRequest::Status => encode(&self.node_status()),
            NodeRequest::WrittenBack => encode(&compaction::led_offsets(&self.context)),
            NodeRequest::Connect { servers, command_config } => {
                let record = LinkRecord {
                    source: servers,
                    source_brokers: Vec::new(),
                    command_config,
                    ..link.record.clone()
                };
                self.context.source(&record).kafka().cluster_with(&[]).await?;
                encode(&())
            }
            NodeRequest::Groups(request) => super::groups::serve(&self.context, &link, request).await?,
            NodeRequest::PrepareDemotion => encode(&self.data()?.prepare_demotion().await?),
            NodeRequest::FenceEarlierProducers => {
                // A late request must not fence the producers that have started since the promotion.
                if link.state != LinkState::Switching {
                    return Err("the cluster link is not switching".into());
                }
                let (transactions, mut report) =
                    (self.context.coordinators.transactions(), FailoverReport::default());
                transactions.fence_earlier_producers(&link, false, &mut report).await;
                encode(&report.warnings)
            }
            NodeRequest::FailOver { is_dry_run, lag_ms, incomplete_since_ms } => {
                let epochs = leader_epoch_sum(&views.borrow());
                let data = self.data()?;
                encode(&(
                    epochs,
                    data.fail_over(&self.context, is_dry_run, lag_ms, incomplete_since_ms).await?,
                ))
            }
            NodeRequest::Confirm => {
                self.front_end.confirm(&link).await;
                if matches!(link.state, LinkState::Switching | LinkState::Detaching) {
                    let ids = self.context.broker.partitions().highest_copied_producer_ids();
                    self.context.controller.skip_source_producer_ids(&ids).await?;
                }
                encode(&())
            }
        })
    }
}

/// Drops the data path, and with it the connections to the source, when its task is cancelled.
struct ClearOnDrop<'a>(&'a Mutex<Option<Arc<DataLink>>>);

impl Drop for ClearOnDrop<'_> {
    fn drop(&mut self) {
        *self.0.lock() = None;
    }
}

impl LinkService for LinkRuntime {
    fn handle(&self, request: LinkRequest) -> LinkFuture<'_, Result<Bytes, AdminError>> {
        Box::pin(self.dispatch(request))
    }

    fn node_status(&self) -> NodeStatus {
        let mut status = self.data().map(|data| data.status()).unwrap_or_default();
        let Some(link) = self.context.controller.view().link.clone() else { return status };
        let is_failing = !status.errors.is_empty();
        if self.context.controller.is_active() {
            let NodeStatus { errors, warnings, missing_topics, .. } = self.driver_status.lock().clone();
            status.missing_topics = missing_topics;
            status.errors.extend(errors);
            status.warnings.extend(warnings);
            status.tree = (link.follows_tree && link.state.is_mirror()).then(|| self.tree.status());
            let (age, clock) = (*self.metadata_age.lock(), &self.context.world.clock);
            status.metadata_age_ms = age.age_ms(&link, clock.monotonic_ms(), clock.wall_ms());
            status.has_polled_metadata = matches!(age, status::MetadataAge::Copied(_));
            let complete_ms = *self.metadata_complete_ms.lock();
            status.exact_metadata_lag_ms =
                complete_ms.map(|ms| clock.monotonic_ms().saturating_sub(ms).cast_signed());
        }
        status::correct_lags(&mut status, &link, is_failing, self.context.world.clock.wall_ms());
        self.front_end.report(&mut status);
        status
    }
}
