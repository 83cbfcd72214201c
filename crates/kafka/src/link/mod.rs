//! The front end's part of a cluster link: it refuses, holds or forwards the writes of clients, depending on the link's state.
//!
//! [`Forwarder::admit`] decides that from the `table` before a handler runs. The handler authorizes the request as always, and
//! then calls its [`Destination`], which executes it here or passes it to a [`Relay`]. `partitions`, `groups` and `admin` have the
//! relay's calls, `upstream` finds the source's brokers, `versions` limits what is advertised, and `direct` detects clients that
//! bypass this cluster. `patterns` resolves regular expressions with the permissions of group members. `deleted_topics`
//! checks the topics of the offsets that this cluster commits and fetches.
//!
//! Invariants: only authorized parts of a request reach the source. A node confirms a state only after every write that it
//! admitted in an earlier state has completed, and acknowledges nothing once the driver may have stopped waiting for it.
mod admin;
mod deleted_topics;
mod destination;
mod direct;
mod group_destination;
mod groups;
mod partitions;
mod patterns;
mod relay;
mod table;
mod upstream;
mod versions;

pub(crate) use destination::{Destination, Route};
pub(crate) use partitions::ForwardedBatches;
pub(crate) use relay::Relay;
pub(crate) use table::Handling;
pub(crate) use upstream::Connections;

use base::Mutex;
use broker::Broker;
use client::kafka::SourceConnector;
use controller::ClusterView;
use controller::link::{LinkComponent, LinkFuture, LinkState, LinkView, NodeStatus};
use coordinators::groups::{CopiedGroups, Groups};
use kafka_wire::ApiKey;
use kafka_wire::messages::ApiVersionsResponse;
use kafka_wire::messages::api_versions::ApiVersion;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use table::{Mode, RequestKind};
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};
use upstream::Upstream;

/// How long a write waits for a switch to end. It exceeds the default pause timeout, but not the request timeouts of clients.
const HOLD_MAX: Duration = Duration::from_secs(15);

/// Applies a cluster link to the requests of one node's clients.
pub struct Forwarder {
    node_id: i32,
    broker: Arc<Broker>,
    connector: SourceConnector,
    views: watch::Receiver<Arc<ClusterView>>,
    upstream: Mutex<Option<Arc<Upstream>>>,
    in_flight: watch::Sender<InFlight>,
    subscriptions: patterns::PatternSubscriptions,
    /// Created when a client first reads the copied groups.
    copied_groups: Mutex<Option<Arc<CopiedGroups>>>,
}

/// The admitted writes that have not completed, numbered in order of admission.
#[derive(Default)]
struct InFlight {
    next: u64,
    writes: BTreeSet<u64>,
}

/// Counts a write as in flight until it is dropped.
struct WritePermit<'a> {
    in_flight: &'a watch::Sender<InFlight>,
    number: u64,
}

impl Drop for WritePermit<'_> {
    fn drop(&mut self) {
        self.in_flight.send_modify(|it| _ = it.writes.remove(&self.number));
    }
}

/// The decision about a request. It must be kept until the request is handled.
#[derive(Default)]
pub(crate) struct Admission<'a> {
    /// `None` if the request is handled as without a link.
    link: Option<Arc<LinkView>>,
    /// `None` if this cluster executes the request.
    pub(crate) relay: Option<Relay<'a>>,
    _permit: Option<WritePermit<'a>>,
}

impl Forwarder {
    /// Creates the forwarder. It opens no connection while the cluster has no link.
    pub fn new(node_id: i32, broker: Arc<Broker>, connector: &SourceConnector) -> Arc<Forwarder> {
        Arc::new(Forwarder {
            node_id,
            views: broker.applied(),
            broker,
            // Clients must not exhaust the connections that copy records.
            connector: connector.with_own_pools(),
            upstream: Mutex::default(),
            in_flight: watch::Sender::default(),
            subscriptions: patterns::PatternSubscriptions::default(),
            copied_groups: Mutex::default(),
        })
    }

    /// Tracks the source's API versions and direct clients whenever the cluster has a link.
    pub fn start(self: &Arc<Self>) {
        self.broker.spawn(self.clone().run());
    }

    async fn run(self: Arc<Self>) {
        let mut views = self.views.clone();
        while views.wait_for(|view| view.link.is_some()).await.is_ok() {
            let Some(link) = self.link() else { continue };
            let upstream = self.upstream(&link);
            let monitors = async {
                tokio::join!(
                    versions::monitor(&self, &upstream),
                    direct::monitor(&self, &upstream),
                    self.free_copied_groups()
                )
            };
            tokio::select! {
                biased;
                () = self.while_link(|it| it.id == link.id && !upstream.is_outdated_by(it)) => {}
                _ = Box::pin(monitors) => {}
            }
            if self.link().is_none_or(|it| it.id != link.id) {
                self.upstream.lock().take_if(|it| it.link_id == link.id);
            }
        }
    }

    fn copied_groups(&self, coordinator: &Groups) -> Arc<CopiedGroups> {
        self.copied_groups.lock().get_or_insert_with(|| Arc::new(CopiedGroups::new(coordinator))).clone()
    }

    /// Drops the copied groups whenever the link stops copying.
    async fn free_copied_groups(&self) {
        loop {
            self.while_link(|link| !link.state.copies()).await;
            self.while_link(|link| link.state.copies()).await;
            *self.copied_groups.lock() = None;
            tokio::task::yield_now().await;
        }
    }

    /// Whether the cluster has a link. This is all that a request pays if it has none.
    #[inline]
    pub(crate) fn has_link(&self) -> bool {
        self.views.borrow().link.is_some()
    }

    /// Decides how a request is handled. During a switch, it first waits for the next state.
    pub(crate) async fn admit(&self, handling: Handling) -> Admission<'_> {
        let deadline = Instant::now() + HOLD_MAX;
        loop {
            // The permit precedes the view, so a write either sees a new state or delays its confirmation.
            let permit = handling.is_write().then(|| self.permit());
            let view = self.view();
            let Some(link) = view.link.clone() else { return Admission::default() };
            let mode = handling.mode(&link);
            if mode != Some(Mode::Paused) || Instant::now() >= deadline {
                let relay = mode.map(|mode| Relay::new(self, &view, link.clone(), mode));
                return Admission { link: Some(link), relay, _permit: permit };
            }
            drop((permit, view));
            let _in_time = timeout_at(deadline, self.while_link(|it| it.state == link.state)).await;
        }
    }

    /// Delays the response after which a producer would begin a transaction, while a promotion waits for the open ones. Requests
    /// do not show whether they begin a transaction or continue one.
    pub(crate) async fn delay_next_transaction(&self) {
        let _in_time = timeout(
            HOLD_MAX,
            self.while_link(|link| matches!(link.state, LinkState::Draining | LinkState::Switching)),
        )
        .await;
    }

    /// Removes the API versions and features that the source lacks, as long as requests may have to be forwarded to it.
    pub(crate) fn limit_versions(&self, response: &mut ApiVersionsResponse) {
        if let Some(link) = self.link().filter(|link| versions::apply_to(link)) {
            let is_heartbeat = |api: &&ApiVersion| api.api_key == ApiKey::ConsumerGroupHeartbeat.key();
            let for_local_groups =
                response.api_keys.iter().find(is_heartbeat).filter(|_| link.local_groups.is_some()).cloned();
            self.upstream(&link).versions.lock().limit(response);
            // The source can lack the API, or have only the version of its early access, which many clients do not use.
            if let Some(own) = for_local_groups {
                response.api_keys.retain(|api| !is_heartbeat(&api));
                response.api_keys.push(own);
            }
        }
    }

    fn view(&self) -> Arc<ClusterView> {
        self.views.borrow().clone()
    }

    fn link(&self) -> Option<Arc<LinkView>> {
        self.views.borrow().link.clone()
    }

    fn now_ms(&self) -> u64 {
        self.broker.world().clock.monotonic_ms()
    }

    /// Waits until the link is gone or no longer satisfies the condition.
    async fn while_link(&self, holds: impl Fn(&LinkView) -> bool) {
        let mut views = self.views.clone();
        // The sender lives in the broker, so waiting cannot fail.
        let _changed = views.wait_for(|view| view.link.as_ref().is_none_or(|link| !holds(link))).await;
    }

    fn upstream(&self, link: &LinkView) -> Arc<Upstream> {
        let mut current = self.upstream.lock();
        current.take_if(|it| it.link_id != link.id);
        let previous = current.take_if(|it| it.is_outdated_by(link));
        current
            .get_or_insert_with(|| Arc::new(Upstream::new(&self.connector, link, previous.as_deref())))
            .clone()
    }

    fn permit(&self) -> WritePermit<'_> {
        let mut number = 0;
        self.in_flight.send_if_modified(|it| {
            number = it.next;
            it.next += 1;
            it.writes.insert(number);
            false
        });
        WritePermit { in_flight: &self.in_flight, number }
    }

    /// Waits until the writes that were admitted before the call have completed.
    async fn drain(&self) {
        let mut in_flight = self.in_flight.subscribe();
        let next = in_flight.borrow().next;
        let _drained = in_flight.wait_for(|it| it.writes.first().is_none_or(|oldest| *oldest >= next)).await;
    }
}

impl LinkComponent for Forwarder {
    fn confirm<'a>(&'a self, link: &'a LinkView) -> LinkFuture<'a, ()> {
        Box::pin(async move {
            self.while_link(|applied| applied.generation < link.generation).await;
            if !link.state.forwards() && !link.state.accepts_writes() {
                self.drain().await;
            }
            if link.state == controller::link::LinkState::Switching {
                direct::scan(self, &self.upstream(link)).await;
            }
        })
    }

    fn report(&self, status: &mut NodeStatus) {
        if let Some(link) = self.link().filter(|link| link.state.copies()) {
            self.upstream(&link).activity.lock().report(status, self.now_ms());
        }
    }
}
