//! Reads brokers, topics and partition states into the view.
use super::ViewBuilder;
use crate::layout::{self, BrokerRegistration, PartitionState, TopicAssignment, is_foreign};
use crate::level::MemberLevel;
use crate::view::{BrokerView, ClusterView, Endpoint, PartitionView, TopicView, lowest_factor};
use ensemble::CoordinatorError;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

impl ViewBuilder {
    pub(super) async fn refresh_broker(&mut self, id: i32) -> Result<(), CoordinatorError> {
        let path = layout::broker_path(id);
        let offline = |view: &ClusterView| {
            view.brokers.get(&id).map(|broker| [broker.offline.clone(), broker.full.clone()])
        };
        let before = offline(&self.view).unwrap_or_default();
        match self.read::<BrokerRegistration>("broker registration", &path).await? {
            Some((registration, stat)) if is_foreign(&stat) => {
                tracing::warn!(
                    "an external broker registered as {id} at {}; it will not be assigned partitions. A \
                     separate Kafka cluster needs its own chroot: set zookeeper.connect=HOST:PORT/PATH \
                     on that broker",
                    registration.endpoints.join(", ")
                );
                self.view.brokers.remove(&id);
            }
            Some((registration, stat)) => {
                Arc::make_mut(&mut self.view.members)
                    .extend(MemberLevel::reported(&registration).map(|it| (id, it)));
                let broker = broker_view(id, stat.czxid.0, registration);
                self.view.brokers.insert(id, Arc::new(broker));
            }
            None => {
                self.view.brokers.remove(&id);
            }
        }
        let now = offline(&self.view).unwrap_or_default();
        if before != now {
            let names: BTreeSet<&String> = before.iter().chain(&now).flat_map(BTreeMap::keys).collect();
            names.into_iter().for_each(|name| self.show_offline(name));
        }
        Ok(())
    }

    /// Shows which brokers have offline or full replicas of a topic.
    fn show_offline(&mut self, name: &str) {
        let Some(topic) = self.view.topics.get_mut(name) else { return };
        for (index, partition) in (0..).zip(&mut Arc::make_mut(topic).partitions) {
            show_replicas(partition, &self.view.brokers, name, index);
        }
    }

    pub(super) async fn refresh_topic(&mut self, name: &str) -> Result<(), CoordinatorError> {
        let path = layout::topic_path(name);
        let Some((assignment, stat)) = self.read::<TopicAssignment>("topic assignment", &path).await? else {
            if self.coordinator.get(&path).await?.is_some() {
                if self.view.topic(name).is_none() {
                    self.view.unreadable.insert(name.into());
                }
                return Ok(());
            }
            self.view.unreadable.remove(name);
            if let Some(topic) = self.view.topics.remove(name) {
                self.view.topic_names.remove(&topic.id);
                Arc::make_mut(&mut self.view.placement).count_topic(&topic, -1);
                self.view.without_id.remove(name);
                self.view.reassigned_zxids.remove(name);
                self.view.target_factors.remove(name);
                self.view.created_zxids.remove(name);
                self.view.recently_deleted.insert(topic.name.clone(), tokio::time::Instant::now());
            }
            return Ok(());
        };
        self.view.unreadable.remove(name);
        // Tools that are older than ids write an assignment without one. As long as the znode is the same, so is the topic: under another id
        // the brokers would delete all that it holds.
        let is_same = self.view.created_zxids.get(name) == Some(&stat.czxid.0);
        let before = self.view.topics.get(name).filter(|_| is_same).cloned();
        let known = before.as_ref().map(|topic| topic.id);
        let id = assignment.id().or(known).unwrap_or(Uuid::nil());
        let mut partitions = Vec::with_capacity(assignment.partitions.len());
        for (expected, (&index, replicas)) in (0..).zip(&assignment.partitions) {
            if index != expected {
                tracing::warn!(
                    topic = name,
                    partition = index,
                    "partition {expected} is missing in {path}; ignoring higher partitions"
                );
                break;
            }
            let last = before.as_ref().and_then(|topic| topic.partition(index));
            partitions.push(self.read_partition(name, index, replicas, &assignment, last).await?);
        }
        let overrides = match self.view.topics.get(name) {
            Some(topic) if topic.id == id => topic.overrides.clone(),
            _ => self.overrides(&format!("topics/{name}"), None).await?.unwrap_or_default(),
        };
        let config = self.effective(name, &overrides, lowest_factor(&partitions));
        let name: Arc<str> = name.into();
        if let Some(before) = self.view.topics.get(&name) {
            self.view.topic_names.remove(&before.id);
            Arc::make_mut(&mut self.view.placement).count_topic(before, -1);
        }
        if !id.is_nil() {
            self.view.topic_names.insert(id, name.clone());
        }
        if assignment.id().is_none() {
            self.view.without_id.insert(name.clone());
        } else {
            self.view.without_id.remove(&name);
        }
        if stat.mzxid != stat.czxid && crate::placement::replication_key(&name).is_some() {
            self.view.reassigned_zxids.insert(name.clone(), stat.mzxid.0);
        } else {
            self.view.reassigned_zxids.remove(&name);
        }
        if let Some(factor) = assignment.target_replication_factor {
            self.view.target_factors.insert(name.clone(), factor);
        } else if self.view.target_factors.get(&name).is_some() {
            self.view.target_factors.remove(&name);
        }
        if !is_same {
            self.view.created_zxids.insert(name.clone(), stat.czxid.0);
        }
        let failback_ms = assignment.failback_ms;
        let topic = TopicView { name: name.clone(), id, partitions, overrides, config, failback_ms };
        Arc::make_mut(&mut self.view.placement).count_topic(&topic, 1);
        self.view.topics.insert(name, Arc::new(topic));
        Ok(())
    }

    async fn read_partition(
        &self,
        topic: &str,
        index: i32,
        replicas: &[i32],
        assignment: &TopicAssignment,
        last: Option<&PartitionView>,
    ) -> Result<PartitionView, CoordinatorError> {
        let mut partition = match last {
            Some(last) => PartitionView { replicas: replicas.to_vec(), ..last.clone() },
            None => PartitionView::unelected(replicas.to_vec()),
        };
        partition.adding = assignment.adding_replicas.get(&index).cloned().unwrap_or_default();
        partition.removing = assignment.removing_replicas.get(&index).cloned().unwrap_or_default();
        partition.move_reason = assignment.move_reason(index);
        show_replicas(&mut partition, &self.view.brokers, topic, index);
        apply_state(&mut partition, self.read("partition state", &layout::state_path(topic, index)).await?);
        Ok(partition)
    }

    /// Reads one state again and leaves the rest of the topic as it is.
    pub(super) async fn refresh_state(&mut self, name: &str, index: i32) -> Result<(), CoordinatorError> {
        let state = self.read("partition state", &layout::state_path(name, index)).await?;
        if let Some(topic) = self.view.topics.get_mut(name)
            && let Some(place) = usize::try_from(index).ok().filter(|index| *index < topic.partitions.len())
        {
            // The topic is copied once per published view, however many of its states change in between.
            apply_state(&mut Arc::make_mut(topic).partitions[place], state);
        }
        Ok(())
    }
}

/// A deleted or unparsable state leaves the last known values, and the controller rewrites it.
fn apply_state(partition: &mut PartitionView, state: Option<(PartitionState, tree::Stat)>) {
    partition.partition_epoch = -1;
    let Some((state, stat)) = state else { return };
    partition.leader = state.leader;
    partition.leader_epoch = state.leader_epoch;
    partition.isr = state.isr;
    partition.partition_epoch = stat.version;
    partition.state_zxid = stat.mzxid.0;
    partition.created_zxid = stat.czxid.0;
    partition.recovering = state.leader_recovery_state != 0;
    partition.evidence = state.evidence;
}

/// Sets the brokers whose replica of a partition is offline or full.
fn show_replicas(
    partition: &mut PartitionView,
    brokers: &BTreeMap<i32, Arc<BrokerView>>,
    topic: &str,
    index: i32,
) {
    partition.offline = brokers.values().filter(|it| it.is_offline(topic, index)).map(|it| it.id).collect();
    partition.full = brokers.values().filter(|it| it.is_full(topic, index)).map(|it| it.id).collect();
}

fn broker_view(id: i32, epoch: i64, registration: BrokerRegistration) -> BrokerView {
    let endpoints = registration
        .endpoints
        .iter()
        .filter_map(|text| {
            let (listener, address) = text.split_once("://")?;
            let (host, port) = address.rsplit_once(':')?;
            let protocol =
                registration.listener_security_protocol_map.get(listener).map_or(listener, String::as_str);
            Some(Endpoint {
                listener: listener.to_owned(),
                host: host.trim_start_matches('[').trim_end_matches(']').to_owned(),
                port: port.parse().ok()?,
                protocol: protocol.to_owned(),
            })
        })
        .collect();
    let BrokerRegistration { rack, offline_replicas: offline, full_replicas: full, .. } = registration;
    BrokerView { id, epoch, endpoints, rack, offline, full }
}
