//! The znodes that a node writes for itself: the initial paths of Kafka's layout, the cluster ID, and the broker and controller
//! registrations, which it deletes at shutdown.
//!
//! Invariant: a registration is this node's exactly if this session owns its znode. Tested in `crates/controller/tests/brokers`.
use crate::config::Listener;
use crate::controller::Shared;
use crate::executor::delete;
use crate::layout::{self, BrokerRegistration, ClusterId, ControllerRegistration, is_foreign};
use crate::reconcile::{assignment_data, create};
use ensemble::{Coordinator, CoordinatorError, Write, Written};
use log::id::{format_id, random_id};
use std::collections::BTreeMap;
use std::time::Duration;
use tree::{CreateMode, SessionId, Stat, TreeError};
use uuid::Uuid;

/// Notifications of changed configs are removed after this time, as Kafka does.
const CONFIG_CHANGE_EXPIRY_MS: i64 = 15 * 60 * 1000;
/// The backoff before checking a broker ID that is in use again.
const TAKEN_RETRY_MS: u64 = 200;
/// How long beyond the session timeout another session must last to count as alive, allowing for the expiry interval.
const TAKEN_SLACK_MS: u64 = 4_000;

impl Shared {
    /// The first node of a cluster gives it its id.
    pub(crate) async fn agree_on_cluster_id(
        &self,
        coordinator: &dyn Coordinator,
    ) -> Result<(), CoordinatorError> {
        let id = self
            .options
            .cluster_id
            .clone()
            .unwrap_or_else(|| format_id(random_id(&*self.options.world.random)));
        let payload = ClusterId { version: "1".to_owned(), id, failover_epoch: None };
        create_if_absent(coordinator, layout::CLUSTER_ID, Some(layout::encode(&payload))).await
    }

    /// Registers the broker under its ID. If another session holds the ID, waits for that session to end. A session that outlasts
    /// its timeout is alive, so the ID conflict is reported as the node's failure, and the wait continues.
    pub(crate) async fn register_broker(
        &self,
        coordinator: &dyn Coordinator,
    ) -> Result<(), CoordinatorError> {
        let path = layout::broker_path(self.options.config.node_id);
        let data = Some(layout::encode(&self.registration()));
        let time_limit = self.options.config.zookeeper.session_timeout_ms.max(0).unsigned_abs();
        let mut waited = 0;
        loop {
            // As Kafka does it: the set gives a stat, whose czxid is the broker's epoch.
            let take = Write::Create {
                path: path.clone(),
                data: data.clone(),
                mode: CreateMode::Ephemeral,
                acl: None,
            };
            let touch = Write::Set { path: path.clone(), data: data.clone(), version: 0 };
            // Fences writes that were computed before this incarnation registered: see `FencedSession::as_of`.
            let notification = Write::Set { path: layout::BROKER_IDS.to_owned(), data: None, version: -1 };
            let incarnation = self.incarnation_write(coordinator).await?;
            match coordinator.multi(vec![take, touch, notification, incarnation]).await {
                Ok(_) => return self.note_incarnation(coordinator).await,
                Err(error) if error.refused() == Some(TreeError::NodeExists) => {}
                Err(error) => return Err(error),
            }
            match coordinator.get(&path).await? {
                Some((_, stat)) if stat.ephemeral_owner == coordinator.session().0 => {
                    return self.note_incarnation(coordinator).await;
                }
                Some((_, stat)) if self.gave_up(stat.ephemeral_owner) => {
                    remove_left_behind(coordinator, &path, &stat).await?;
                    continue;
                }
                Some((other, _)) if waited > u64::from(time_limit) + TAKEN_SLACK_MS => {
                    self.report_taken_id(&path, &other.unwrap_or_default());
                    waited = 0;
                }
                _ => {}
            }
            tokio::time::sleep(Duration::from_millis(TAKEN_RETRY_MS)).await;
            waited += TAKEN_RETRY_MS;
        }
    }

    /// Rewrites this session's registration with the current values.
    pub(crate) async fn renew_registration(
        &self,
        coordinator: &dyn Coordinator,
    ) -> Result<(), CoordinatorError> {
        let path = layout::broker_path(self.options.config.node_id);
        let data = Some(layout::encode(&self.registration()));
        match coordinator.multi(vec![Write::Set { path, data, version: -1 }]).await {
            // It was deleted. The next registration will have the same content.
            Err(CoordinatorError::Refused { .. }) => Ok(()),
            other => other.map(|_| ()),
        }
    }

    /// Whether a session was this process's own before.
    fn gave_up(&self, session: i64) -> bool {
        self.given_up.lock().contains(&SessionId(session))
    }

    fn report_taken_id(&self, path: &str, data: &[u8]) {
        let id = self.options.config.node_id;
        let other = layout::decode::<BrokerRegistration>("broker registration", path, data);
        let place =
            other.map_or_else(|_| "an unknown address".to_owned(), |other| other.endpoints.join(", "));
        let reason = format!(
            "another live broker is registered with the id {id}, at {place}; set a unique node.id (broker.id) or stop the other broker"
        );
        tracing::error!("{reason}");
        self.failure.send_replace(Some(reason));
    }

    fn registration(&self) -> BrokerRegistration {
        let config = &self.options.config;
        let address = |listener: &Listener| {
            let host = listener.host.clone().unwrap_or_else(|| "localhost".to_owned());
            if host.contains(':') {
                format!("[{host}]:{}", listener.port)
            } else {
                format!("{host}:{}", listener.port)
            }
        };
        let endpoints = self
            .options
            .advertised
            .iter()
            .map(|listener| format!("{}://{}", listener.name, address(listener)));
        let protocols = self.options.advertised.iter().map(|l| (l.name.clone(), l.protocol.to_string()));
        let plain = self.options.advertised.iter().find(|l| l.protocol.to_string() == "PLAINTEXT");
        BrokerRegistration {
            version: 5,
            host: plain.map(|listener| listener.host.clone().unwrap_or_else(|| "localhost".to_owned())),
            port: plain.map_or(-1, |listener| i32::from(listener.port)),
            jmx_port: -1,
            timestamp: self.options.world.clock.wall_ms().to_string(),
            endpoints: endpoints.collect(),
            rack: config.rack.clone(),
            listener_security_protocol_map: protocols.collect(),
            features: BTreeMap::new(),
            offline_replicas: self.offline.borrow().clone(),
            full_replicas: self.full.borrow().clone(),
            supported_level: Some(self.options.supported_level),
            software_version: Some(crate::level::VERSION.to_owned()),
        }
    }

    /// Takes /controller if it is free. Returns the version of /controller_epoch under which this node was elected.
    pub(crate) async fn try_become_controller(
        &self,
        coordinator: &dyn Coordinator,
    ) -> Result<Option<i32>, CoordinatorError> {
        let (epoch, version) = match coordinator.get(layout::CONTROLLER_EPOCH).await? {
            Some((data, stat)) => {
                let text = data.unwrap_or_default();
                let epoch = std::str::from_utf8(&text).ok().and_then(|text| text.trim().parse::<i32>().ok());
                (epoch.unwrap_or(0), stat.version)
            }
            None => {
                create_if_absent(coordinator, layout::CONTROLLER_EPOCH, Some("0".into())).await?;
                (0, 0)
            }
        };
        let registration = ControllerRegistration {
            version: 2,
            brokerid: self.options.config.node_id,
            timestamp: self.options.world.clock.wall_ms().to_string(),
            kraft_controller_epoch: -1,
        };
        let take = Write::Create {
            path: layout::CONTROLLER.to_owned(),
            data: Some(layout::encode(&registration)),
            mode: CreateMode::Ephemeral,
            acl: None,
        };
        let mut writes = Vec::new();
        if let Some((_, stat)) = coordinator.get(layout::CONTROLLER).await?
            && is_foreign(&stat)
        {
            tracing::warn!("an external broker claimed /controller; this node is replacing it");
            writes.push(Write::Delete { path: layout::CONTROLLER.to_owned(), version: stat.version });
        }
        let next = epoch.saturating_add(1).to_string();
        let count =
            Write::Set { path: layout::CONTROLLER_EPOCH.to_owned(), data: Some(next.into()), version };
        writes.extend([take, count]);
        match coordinator.multi(writes).await {
            Ok((_, written)) => match written.last() {
                Some(Written::Set(stat)) => Ok(Some(stat.version)),
                _ => Ok(None),
            },
            Err(CoordinatorError::Refused {
                error: TreeError::NodeExists | TreeError::BadVersion, ..
            }) => self.held_controller_epoch(coordinator).await,
            Err(error) => Err(error),
        }
    }

    /// The version of `/controller_epoch` if this session already holds `/controller`, after an election whose response was lost.
    /// A `/controller` left by an earlier session of this node is deleted for the next attempt.
    async fn held_controller_epoch(
        &self,
        coordinator: &dyn Coordinator,
    ) -> Result<Option<i32>, CoordinatorError> {
        let Some((_, stat)) = coordinator.get(layout::CONTROLLER).await? else { return Ok(None) };
        if stat.ephemeral_owner != coordinator.session().0 {
            if self.gave_up(stat.ephemeral_owner) {
                remove_left_behind(coordinator, layout::CONTROLLER, &stat).await?;
            }
            return Ok(None);
        }
        Ok(coordinator.get(layout::CONTROLLER_EPOCH).await?.map(|(_, stat)| stat.version))
    }

    /// Removes notifications that everyone has seen long ago.
    pub(crate) async fn purge_config_changes(
        &self,
        coordinator: &dyn Coordinator,
    ) -> Result<(), CoordinatorError> {
        let now = self.options.world.clock.expiry_ms();
        for name in coordinator.children(layout::CONFIG_CHANGES).await?.unwrap_or_default() {
            let path = format!("{}/{name}", layout::CONFIG_CHANGES);
            let Some((_, stat)) = coordinator.get(&path).await? else { continue };
            if now - stat.ctime_ms > CONFIG_CHANGE_EXPIRY_MS {
                match coordinator.multi(vec![delete(path)]).await {
                    Ok(_) | Err(CoordinatorError::Refused { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    /// Removes this session's registrations, so that the others need not wait for its timeout.
    pub(crate) async fn withdraw(&self, coordinator: &dyn Coordinator) -> Result<(), CoordinatorError> {
        let mut writes = Vec::new();
        for path in [layout::broker_path(self.options.config.node_id), layout::CONTROLLER.to_owned()] {
            if let Some((_, stat)) = coordinator.get(&path).await?
                && stat.ephemeral_owner == coordinator.session().0
            {
                writes.push(delete(path));
            }
        }
        if writes.is_empty() {
            return Ok(());
        }
        coordinator.multi(writes).await.map(|_| ())
    }
}

/// Deletes an ephemeral znode of an abandoned session, so that its successor need not wait for the timeout.
async fn remove_left_behind(
    coordinator: &dyn Coordinator,
    path: &str,
    stat: &Stat,
) -> Result<(), CoordinatorError> {
    let delete = Write::Delete { path: path.to_owned(), version: stat.version };
    match coordinator.multi(vec![delete]).await {
        // Its owner has changed, which the next read will show. The pause prevents a busy loop while the local tree lags.
        Err(CoordinatorError::Refused { .. }) => {
            tokio::time::sleep(Duration::from_millis(TAKEN_RETRY_MS)).await;
            Ok(())
        }
        other => other.map(|_| ()),
    }
}

/// Creates the persistent paths that Kafka's layout begins with.
pub(crate) async fn create_persistent_paths(coordinator: &dyn Coordinator) -> Result<(), CoordinatorError> {
    let mut missing = Vec::new();
    for path in layout::PERSISTENT_PATHS {
        if coordinator.get(path).await?.is_none() {
            missing.push(path);
        }
    }
    if missing.is_empty() {
        return Ok(());
    }
    let together = missing.iter().map(|path| create((*path).to_owned(), None)).collect();
    match coordinator.multi(together).await {
        Ok(_) => return Ok(()),
        // Another node creates them too.
        Err(error) if error.refused() == Some(TreeError::NodeExists) => {}
        Err(error) => return Err(error),
    }
    for path in missing {
        create_if_absent(coordinator, path, None).await?;
    }
    Ok(())
}

/// Creates a znode unless it is there.
pub(crate) async fn create_if_absent(
    coordinator: &dyn Coordinator,
    path: &str,
    data: Option<bytes::Bytes>,
) -> Result<(), CoordinatorError> {
    if coordinator.get(path).await?.is_some() {
        return Ok(());
    }
    match coordinator.multi(vec![create(path.to_owned(), data)]).await {
        Err(error) if error.refused() == Some(TreeError::NodeExists) => Ok(()),
        other => other.map(|_| ()),
    }
}

/// The znode log is a topic like any other in the tree, so that every tool sees it.
pub(crate) async fn register_znodes_topic(
    coordinator: &dyn Coordinator,
    node_id: i32,
    id: Uuid,
) -> Result<(), CoordinatorError> {
    let partitions = BTreeMap::from([(0, vec![node_id])]);
    let data = Some(assignment_data(id, partitions));
    create_if_absent(coordinator, &layout::topic_path(ensemble::ZNODES_TOPIC), data).await
}
