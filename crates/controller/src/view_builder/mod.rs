//! Builds the [`ClusterView`] from znodes: reads everything once, then only the paths of watch events.
//!
//! Invariants: the view shows only what was read from the tree. An entity with an invalid znode keeps its
//! last valid state and is reported. Unchanged parts are shared with the previous view.
//! Tested in `crates/controller/tests/brokers/single.rs`.
mod dirty;
mod settings;
mod topics;

use crate::access::AccessView;
use crate::config::BrokerConfig;
use crate::features::{FeatureLevels, Features};
use crate::layout::{
    self, ClusterId, ControllerRegistration, LayoutError, PreferredElectionRequest, ReassignmentRequest,
    is_foreign,
};
use crate::link::LinkItem;
use crate::quotas;
use crate::reconcile::Scope;
use crate::tiering::RemoteItem;
use crate::topic_check::NAME_REUSE_DELAY;
use crate::view::ClusterView;
use dirty::{Dirty, mark};
use ensemble::{Coordinator, CoordinatorError, WatchEvent};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::mpsc::UnboundedReceiver;

/// The subtrees that contain Kafka metadata.
const ROOTS: [&str; 10] = [
    "/brokers",
    "/config",
    "/admin",
    "/controller",
    "/controller_epoch",
    "/cluster",
    layout::FEATURES,
    "/kafka-acl",
    "/kafka-acl-extended",
    "/delegation_token",
];

/// Builds the view and keeps it up to date.
pub(crate) struct ViewBuilder {
    node_id: i32,
    static_config: BrokerConfig,
    coordinator: Arc<dyn Coordinator>,
    events: Vec<UnboundedReceiver<WatchEvent>>,
    view: ClusterView,
    /// What has to be read again. An item stays until it has been read, so that nothing is lost when following is interrupted.
    dirty: BTreeSet<Dirty>,
    /// What has changed since the last call of `take_changed`.
    changed: Scope,
}

impl ViewBuilder {
    /// Watches and then reads everything.
    pub(crate) async fn start(
        node_id: i32,
        static_config: BrokerConfig,
        coordinator: Arc<dyn Coordinator>,
    ) -> Result<ViewBuilder, CoordinatorError> {
        let mut events = Vec::with_capacity(ROOTS.len());
        for root in ROOTS {
            events.push(coordinator.watch(root).await?);
        }
        let view = ClusterView {
            broker_config: Arc::new(static_config.clone()),
            access: Arc::new(AccessView::new(&static_config.access)),
            ..ClusterView::default()
        };
        let dirty = BTreeSet::from([
            Dirty::Registrations,
            Dirty::Controller,
            Dirty::ControllerEpoch,
            Dirty::ClusterId,
            Dirty::ClusterLevel,
            Dirty::Features,
            Dirty::PreferredElection,
            Dirty::ReassignmentRequest,
            Dirty::Users,
            Dirty::Placement,
            Dirty::Link(LinkItem::Record),
        ]);
        let changed = Scope::All;
        let mut follower = ViewBuilder { node_id, static_config, coordinator, events, view, dirty, changed };
        follower.refresh_registrations().await?;
        for (parent, of) in [
            ("/config/brokers", Dirty::BrokerConfig as fn(String) -> Dirty),
            ("/config/topics", Dirty::TopicConfig),
            ("/config/groups", Dirty::GroupConfig),
            (layout::USERS, Dirty::User),
            ("/config/clients", |client| Dirty::Quota(format!("clients/{client}"))),
            ("/config/ips", |ip| Dirty::Quota(format!("ips/{ip}"))),
            ("/config/client-metrics", Dirty::ClientMetrics),
            (layout::TOKENS, Dirty::Token),
            (layout::TOPICS, Dirty::Topic),
            (layout::DELETE_TOPICS, Dirty::DeleteTopic),
        ] {
            let names = follower.children(parent).await?;
            follower.dirty.extend(names.into_iter().map(of));
        }
        for user in follower.children("/config/users").await? {
            let clients = follower.children(&layout::config_path(&format!("users/{user}/clients"))).await?;
            let quota = |client| Dirty::Quota(format!("users/{user}/clients/{client}"));
            follower.dirty.extend(clients.into_iter().map(quota));
        }
        for parent in layout::acl_parents() {
            let names = follower.children(&parent).await?;
            let patterns = names.iter().filter_map(|name| layout::acl_pattern(&format!("{parent}/{name}")));
            follower.dirty.extend(patterns.map(Dirty::Acls));
        }
        let brokers = follower.children(layout::BROKER_IDS).await?;
        follower.dirty.extend(brokers.iter().filter_map(|id| id.parse().ok()).map(Dirty::Broker));
        follower.dirty.extend(RemoteItem::all(&*follower.coordinator).await?.into_iter().map(Dirty::Remote));
        follower.refresh().await?;
        Ok(follower)
    }

    /// A snapshot of the current view.
    pub(crate) fn view(&self) -> Arc<ClusterView> {
        Arc::new(self.view.clone())
    }

    /// A reference to the current view.
    pub(crate) fn current_view(&self) -> &ClusterView {
        &self.view
    }

    /// What may have changed since this was called last.
    pub(crate) fn take_changed(&mut self) -> Scope {
        std::mem::replace(&mut self.changed, Scope::nothing())
    }

    /// Waits for events and follows them. False if the session is over.
    pub(crate) async fn follow(&mut self) -> Result<bool, CoordinatorError> {
        if self.dirty.is_empty() {
            let Some(first) = self.next_event().await else { return Ok(false) };
            mark(&mut self.dirty, &first.path);
        }
        self.catch_up().await?;
        Ok(true)
    }

    /// Follows the events that are there already, without waiting.
    pub(crate) async fn catch_up(&mut self) -> Result<(), CoordinatorError> {
        self.drain();
        self.refresh_registrations().await?;
        self.refresh().await
    }

    fn drain(&mut self) {
        for events in &mut self.events {
            while let Ok(event) = events.try_recv() {
                mark(&mut self.dirty, &event.path);
            }
        }
    }

    /// Reads the registration count, and then applies the events up to that point. The view must never show a count without the
    /// brokers that it includes.
    async fn refresh_registrations(&mut self) -> Result<(), CoordinatorError> {
        while self.dirty.contains(&Dirty::Registrations) {
            let found = self.coordinator.get(layout::BROKER_IDS).await?;
            self.view.registrations = found.map_or(-1, |(_, stat)| stat.version);
            self.changed = Scope::All;
            self.dirty.remove(&Dirty::Registrations);
            self.drain();
        }
        Ok(())
    }

    async fn next_event(&mut self) -> Option<WatchEvent> {
        let mut waits: Vec<_> = self.events.iter_mut().collect();
        let poll = std::future::poll_fn(|context| {
            for events in &mut waits {
                if let std::task::Poll::Ready(event) = events.poll_recv(context) {
                    return std::task::Poll::Ready(event);
                }
            }
            std::task::Poll::Pending
        });
        poll.await
    }

    async fn refresh(&mut self) -> Result<(), CoordinatorError> {
        self.view.recently_deleted.retain(|_, deleted_at| deleted_at.elapsed() < NAME_REUSE_DELAY);
        while let Some(item) = self.dirty.first().cloned() {
            self.note(&item);
            self.refresh_item(&item).await?;
            if let Dirty::Topic(name) = &item {
                // A topic is read with its states.
                let states = Dirty::State(name.clone(), i32::MIN)..=Dirty::State(name.clone(), i32::MAX);
                let states: Vec<Dirty> = self.dirty.range(states).cloned().collect();
                for state in states {
                    self.dirty.remove(&state);
                }
            }
            self.dirty.remove(&item);
        }
        // The states that were read can be newer than their events. A leader must see all of its predecessor's uploads,
        // and whether its topic is linked.
        self.drain();
        while let Some(item @ (Dirty::Remote(_) | Dirty::Link(_))) = self.dirty.last().cloned() {
            self.note(&item);
            self.refresh_item(&item).await?;
            self.dirty.remove(&item);
            if item == Dirty::Link(LinkItem::Record) {
                self.drain();
            }
        }
        Ok(())
    }

    async fn refresh_item(&mut self, item: &Dirty) -> Result<(), CoordinatorError> {
        match item {
            Dirty::Registrations => self.refresh_registrations().await?,
            Dirty::Broker(id) => self.refresh_broker(*id).await?,
            Dirty::Topic(name) => self.refresh_topic(name).await?,
            Dirty::State(topic, partition) => self.refresh_state(topic, *partition).await?,
            Dirty::TopicConfig(name) => self.refresh_topic_config(name).await?,
            Dirty::BrokerConfig(entity) => {
                self.refresh_broker_config(entity.clone()).await?;
                self.rebuild_configs();
            }
            Dirty::GroupConfig(name) => self.refresh_group_config(name).await?,
            Dirty::Users => {
                let found = self.coordinator.get(layout::USERS).await?;
                let data = found.and_then(|(data, _)| data);
                Arc::make_mut(&mut self.view.access).set_users(data.as_deref());
            }
            Dirty::User(name) => {
                let place = format!("users/{name}");
                let found = self.coordinator.get(&layout::config_path(&place)).await?;
                let data = found.map(|(data, _)| data.unwrap_or_default());
                Arc::make_mut(&mut self.view.access).set_user(name, data.as_deref());
                quotas::apply_quota_znode(&mut self.view.quotas, &place, data.as_deref());
            }
            Dirty::Quota(place) => {
                let found = self.coordinator.get(&layout::config_path(place)).await?;
                let data = found.and_then(|(data, _)| data);
                quotas::apply_quota_znode(&mut self.view.quotas, place, data.as_deref());
            }
            Dirty::Token(id) => {
                let found = self.coordinator.get(&layout::token_path(id)).await?;
                let data = found.map(|(data, _)| data.unwrap_or_default());
                Arc::make_mut(&mut self.view.access).set_token(id, data.as_deref());
            }
            Dirty::ClientMetrics(name) => {
                let known = self.view.client_metrics.get(name);
                let found = self.overrides(&format!("client-metrics/{name}"), known).await?;
                let subscriptions = Arc::make_mut(&mut self.view.client_metrics);
                match found.filter(|configs| !configs.is_empty()) {
                    Some(configs) => subscriptions.insert(name.clone(), configs),
                    None => subscriptions.remove(name),
                };
            }
            Dirty::Acls(pattern) => {
                let found = self.coordinator.get(&layout::acl_path(pattern)).await?;
                let data = found.map(|(data, _)| data.unwrap_or_default());
                Arc::make_mut(&mut self.view.access).set_acls(pattern, data.as_deref());
            }
            Dirty::DeleteTopic(name) => {
                let path = layout::delete_topic_path(name);
                let stat = self.coordinator.get(&path).await?.map(|(_, stat)| stat);
                self.set_request_stat(&path, stat);
                if stat.is_some() {
                    self.view.deleting.insert(name.as_str().into());
                } else {
                    self.view.deleting.remove(name.as_str());
                }
            }
            Dirty::Controller => self.refresh_controller().await?,
            Dirty::ControllerEpoch => {
                let epoch = self.coordinator.get(layout::CONTROLLER_EPOCH).await?;
                let text = epoch.and_then(|(data, _)| data).unwrap_or_default();
                let number = std::str::from_utf8(&text).ok().and_then(|text| text.trim().parse().ok());
                self.view.controller_epoch = number.unwrap_or(0);
            }
            Dirty::PreferredElection => {
                let path = layout::PREFERRED_ELECTION;
                let request = self.read::<PreferredElectionRequest>("election request", path).await?;
                self.set_request_stat(path, request.as_ref().map(|(_, stat)| *stat));
                self.view.preferred_election = request.map(|(request, _)| request.partitions.into());
            }
            Dirty::ReassignmentRequest => {
                let path = layout::REASSIGN_PARTITIONS;
                let request = self.read::<ReassignmentRequest>("reassignment request", path).await?;
                self.set_request_stat(path, request.as_ref().map(|(_, stat)| *stat));
                self.view.reassignment_request = request.map(|(request, _)| request.partitions.into());
            }
            Dirty::Placement => {
                Arc::make_mut(&mut self.view.placement).read_requests(&*self.coordinator).await?
            }
            Dirty::Remote(item) => {
                Arc::make_mut(&mut self.view.remote).refresh(&*self.coordinator, *item).await?
            }
            Dirty::Link(item) => item.refresh(&*self.coordinator, &mut self.view.link).await?,
            Dirty::Features => self.refresh_features().await?,
            // The znode is only a copy, which changes in the same transaction as the level.
            Dirty::ClusterLevel => self.view.level = self.coordinator.cluster_level(),
            Dirty::ClusterId => {
                if let Some(id) = self.read::<ClusterId>("cluster id", layout::CLUSTER_ID).await? {
                    self.view.stored_failover_epoch = id.0.failover_epoch.unwrap_or(0);
                    self.view.cluster_id = id.0.id.into();
                }
            }
        }
        Ok(())
    }

    fn set_request_stat(&mut self, path: &str, stat: Option<tree::Stat>) {
        match stat {
            Some(stat) => self.view.request_stats.insert(path.into(), stat),
            None => self.view.request_stats.remove(path),
        };
    }

    /// Adds a change to the scope of changed topics.
    fn note(&mut self, item: &Dirty) {
        match item {
            Dirty::Topic(topic)
            | Dirty::State(topic, _)
            | Dirty::TopicConfig(topic)
            | Dirty::Link(LinkItem::Topic(topic))
            | Dirty::DeleteTopic(topic) => self.changed.add(topic),
            // A reassignment may wait for a gap in the bucket.
            Dirty::Remote(RemoteItem::Partition(id)) => {
                let topic = self.view.topic_by_id(id.topic_id);
                if let Some(topic) =
                    topic.filter(|it| it.partition(id.index).is_some_and(|it| it.is_reassigning()))
                {
                    self.changed.add(&topic.name);
                }
            }
            Dirty::Registrations
            | Dirty::Broker(_)
            | Dirty::BrokerConfig(_)
            | Dirty::Controller
            | Dirty::Placement
            | Dirty::Link(LinkItem::Record)
            | Dirty::ClusterLevel
            | Dirty::ControllerEpoch => {
                self.changed = Scope::All;
            }
            Dirty::GroupConfig(_)
            | Dirty::Users
            | Dirty::User(_)
            | Dirty::Quota(_)
            | Dirty::Acls(_)
            | Dirty::Token(_)
            | Dirty::ClientMetrics(_)
            | Dirty::ClusterId
            | Dirty::Features
            | Dirty::PreferredElection
            | Dirty::Remote(RemoteItem::Topic(_))
            | Dirty::ReassignmentRequest => {}
        }
    }

    async fn refresh_features(&mut self) -> Result<(), CoordinatorError> {
        match self.read::<FeatureLevels>("feature level data", layout::FEATURES).await? {
            Some((levels, stat)) => self.view.features = levels.features(stat.mzxid.0),
            None => {
                let data = self.coordinator.get(layout::FEATURES).await?.and_then(|(data, _)| data);
                if data.is_none_or(|data| data.is_empty()) {
                    self.view.features = Features::default();
                }
            }
        }
        Ok(())
    }

    async fn refresh_controller(&mut self) -> Result<(), CoordinatorError> {
        let found =
            self.read::<ControllerRegistration>("controller registration", layout::CONTROLLER).await?;
        let own = found.filter(|(_, stat)| !is_foreign(stat));
        self.view.controller = own.map(|(registration, _)| registration.brokerid);
        Ok(())
    }

    async fn children(&self, path: &str) -> Result<Vec<String>, CoordinatorError> {
        Ok(self.coordinator.children(path).await?.unwrap_or_default())
    }

    /// Reads and decodes a znode. Returns `None` if it is missing, empty or unparsable.
    async fn read<T: serde::de::DeserializeOwned>(
        &self,
        what: &'static str,
        path: &str,
    ) -> Result<Option<(T, tree::Stat)>, CoordinatorError> {
        let Some((data, stat)) = self.coordinator.get(path).await? else { return Ok(None) };
        let Some(data) = data.filter(|data| !data.is_empty()) else { return Ok(None) };
        match layout::decode(what, path, &data) {
            Ok(payload) => Ok(Some((payload, stat))),
            Err(error) => {
                report(&error);
                Ok(None)
            }
        }
    }
}

fn report(error: &LayoutError) {
    tracing::warn!(%error, "ignoring an invalid Kafka metadata znode until it is corrected");
}
