//! The front end's part of a cluster link: it refuses, holds or forwards the writes of clients, depending on the link's state.
//!
//! [`Forwarder::admit`] decides that before a handler runs. The handler authorizes the request as always, and then calls its
//! [`Relay`] instead of the local broker, coordinator or controller. `partitions`, `groups` and `admin` have those calls, `upstream`
//! finds the source's brokers, `versions` limits what is advertised, and `direct` detects clients that bypass this cluster.
//! `patterns` resolves regular expressions with the permissions of group members.
//!
//! Invariants: only authorized parts of a request reach the source. A node confirms a state only after every write that it
//! admitted in an earlier state has completed, and acknowledges nothing once the driver may have stopped waiting for it.
mod admin;
mod direct;
mod groups;
mod partitions;
mod patterns;
mod relay;
mod upstream;
mod versions;

pub(crate) use partitions::ForwardedBatches;
pub(crate) use relay::Relay;
pub(crate) use upstream::{Connections, CoordinatorKind};

use base::Mutex;
use broker::Broker;
use client::kafka::SourceConnector;
use controller::ClusterView;
use controller::link::{LinkComponent, LinkFuture, LinkState, LinkView, NodeStatus};
use kafka_wire::Request;
use kafka_wire::messages::ApiVersionsResponse;
use relay::Mode;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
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
    pub(crate) subscriptions: patterns::PatternSubscriptions,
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
    pub(crate) relay: Option<Relay<'a>>,
    _permit: Option<WritePermit<'a>>,
}

/// How a request depends on the link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    /// It changes records or topics.
    Write,
    /// It is a write that a standby executes locally: a change of ACLs or quotas, or a new idempotent producer.
    StandbyWrite,
    /// It changes a group or a transaction.
    CoordinatorWrite,
    /// It waits for the other members of a group, so a switch cannot wait for it.
    Rebalance,
    /// It keeps a classic group member alive, and writes nothing.
    Heartbeat,
    /// It reads the state of a coordinator.
    CoordinatorRead,
    /// Its response must reflect every acknowledged write, which the copy may still lack.
    Read,
}

impl RequestKind {
    /// `None` for a request that a link does not affect.
    pub(crate) fn of(request: &Request, view: &ClusterView) -> Option<RequestKind> {
        use Request::*;
        let link = view.link.as_ref()?;
        Some(match request {
            Produce(request) => {
                let is_linked = request.topic_data.iter().any(|topic| match topic.topic_id.is_nil() {
                    true => link.links(&topic.name),
                    false => view.topic_by_id(topic.topic_id).is_some_and(|it| link.links(&it.name)),
                });
                let has_remote_coordinator = request.transactional_id.is_some() && link.state.forwards();
                (is_linked || has_remote_coordinator).then_some(RequestKind::Write)?
            }
            DeleteRecords(_)
            | CreateTopics(_)
            | DeleteTopics(_)
            | CreatePartitions(_)
            | AlterConfigs(_)
            | IncrementalAlterConfigs(_) => RequestKind::Write,
            CreateAcls(_) | DeleteAcls(_) | AlterClientQuotas(_) => RequestKind::StandbyWrite,
            InitProducerId(request) if request.transactional_id.is_none() => RequestKind::StandbyWrite,
            // With a list of transactions, the request is a partition leader's, on behalf of a write that is already admitted.
            AddPartitionsToTxn(request) if !request.transactions.is_empty() => return None,
            InitProducerId(_)
            | AddPartitionsToTxn(_)
            | AddOffsetsToTxn(_)
            | EndTxn(_)
            | TxnOffsetCommit(_)
            | OffsetCommit(_)
            | OffsetDelete(_)
            | DeleteGroups(_)
            | LeaveGroup(_)
            | ConsumerGroupHeartbeat(_)
            | StreamsGroupHeartbeat(_) => RequestKind::CoordinatorWrite,
            JoinGroup(_) | SyncGroup(_) => RequestKind::Rebalance,
            Heartbeat(_) => RequestKind::Heartbeat,
            FindCoordinator(_)
            | OffsetFetch(_)
            | DescribeGroups(_)
            | ConsumerGroupDescribe(_)
            | StreamsGroupDescribe(_)
            | ListGroups(_)
            | DescribeTransactions(_)
            | ListTransactions(_) => RequestKind::CoordinatorRead,
            ListOffsets(_) => RequestKind::Read,
            _ => return None,
        })
    }

    fn is_write(self) -> bool {
        matches!(self, RequestKind::Write | RequestKind::StandbyWrite | RequestKind::CoordinatorWrite)
    }

    /// `None` if the request is handled locally.
    fn mode(self, link: &LinkView) -> Option<Mode> {
        use RequestKind::*;
        let has_forwarded =
            link.state == LinkState::Switching && link.fallback_state != Some(LinkState::Following);
        match self {
            _ if link.state.accepts_writes() => None,
            _ if link.state.forwards() => Some(Mode::Forward),
            Heartbeat | CoordinatorRead | Read if has_forwarded => Some(Mode::Forward),
            Heartbeat | CoordinatorRead if link.state == LinkState::Demoting => None,
            Read => None,
            // This includes reads: a failover has yet to lower the offsets of groups.
            _ if link.state.holds_writes() => Some(Mode::Paused),
            Write => Some(Mode::ReadOnly),
            StandbyWrite => None,
            _ if !link.copies_coordinators => None,
            CoordinatorRead => Some(Mode::Forward),
            CoordinatorWrite | Rebalance | Heartbeat => Some(Mode::ReadOnly),
        }
    }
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
                tokio::join!(versions::monitor(&self, &upstream), direct::monitor(&self, &upstream))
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

    /// Whether the cluster has a link. This is all that a request pays if it has none.
    #[inline]
    pub(crate) fn has_link(&self) -> bool {
        self.views.borrow().link.is_some()
    }

    /// Decides how a request is handled. During a switch, it first waits for the next state.
    pub(crate) async fn admit(&self, kind: RequestKind) -> Admission<'_> {
        let deadline = Instant::now() + HOLD_MAX;
        loop {
            // The permit precedes the view, so a write either sees a new state or delays its confirmation.
            let permit = kind.is_write().then(|| self.permit());
            let view = self.view();
            let Some(link) = view.link.clone() else { return Admission::default() };
            let mode = kind.mode(&link);
            if mode != Some(Mode::Paused) || Instant::now() >= deadline {
                let relay = mode.map(|mode| Relay::new(self, &view, link, mode));
                return Admission { relay, _permit: permit };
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
            self.upstream(&link).versions.lock().limit(response);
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
