//! `zoolog topic set --replication-factor`, `zoolog partition cancel`, and a throttled `zoolog partition move` that is interrupted.
//!
//! Invariant: these steps allow no other loss than any reassignment does, and never leave a partition with a single replica.
use super::execute::{Outcome, done, skipped};
use super::model::Check;
use super::simulation::{Ended, Simulation};
use super::steps::TopicName;
use client::Error;
use client::kafka::{Kafka, Partition, Resource};
use kafka_wire::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

const RATE_KEYS: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const REPLICA_KEYS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

/// The replicas of each partition of a topic.
pub(super) type Assignment = BTreeMap<i32, Vec<i32>>;

/// The replicas that each running reassignment of a topic started from.
async fn find_origins(kafka: &Kafka, name: TopicName) -> Result<Assignment, Error> {
    let running = kafka.on_controller(async |it| it.reassignments().await).await?.into_iter();
    let origins = running.filter(|((topic, _), _)| topic == name.as_str()).map(|((_, index), mut it)| {
        it.replicas.retain(|id| !it.adding_replicas.contains(id));
        (index, it.replicas)
    });
    Ok(origins.collect())
}

/// Like the command, it keeps the leader, and first removes the replicas outside the ISR. It refuses to lower the factor of an offline
/// partition.
fn resize(partition: &Partition, available: &[i32], factor: usize) -> Option<Vec<i32>> {
    let mut ranked = partition.replicas.clone();
    ranked.sort_by_key(|id| {
        (*id != partition.leader, !partition.in_sync.contains(id), !available.contains(id))
    });
    ranked.truncate(factor);
    let kept = partition.replicas.iter().filter(|id| ranked.contains(id));
    let added = available.iter().filter(|id| !partition.replicas.contains(id));
    let replicas = Vec::from_iter(kept.chain(added).take(factor).copied());
    (replicas.len() == factor && (partition.leader >= 0 || factor >= partition.replicas.len()))
        .then_some(replicas)
}

/// The new replicas of all partitions, or why the command refuses.
async fn plan(
    kafka: &Kafka,
    name: TopicName,
    factor: usize,
    draining: &[usize],
) -> Result<Assignment, String> {
    if !find_origins(kafka, name).await.map_err(|it| it.to_string())?.is_empty() {
        return Err(format!("{name} is being reassigned"));
    }
    let cluster = kafka.cluster().await.map_err(|it| it.to_string())?;
    let brokers = cluster.brokers.iter().map(|it| it.id);
    let available = Vec::from_iter(brokers.filter(|id| !draining.contains(&(*id as usize))));
    let partitions = cluster.topic(name.as_str()).map_err(|it| it.to_string())?.partitions.iter();
    let targets = partitions.map(|it| Some((it.index, resize(it, &available, factor)?)));
    targets.collect::<Option<_>>().ok_or_else(|| "too few brokers are available".to_owned())
}

/// Sets the lowest rate for a topic on all brokers, or removes it.
async fn set_throttle(kafka: &Kafka, name: TopicName, is_set: bool) -> Result<(), Error> {
    let changes =
        |keys: [&str; 2], value: &str| keys.map(|key| (key.to_owned(), is_set.then(|| value.to_owned())));
    kafka.change_settings(Resource::Topic(name.as_str()), &changes(REPLICA_KEYS, "*")).await?;
    for broker in kafka.cluster_with(&[]).await?.brokers {
        kafka.change_settings(Resource::Broker(broker.id), &changes(RATE_KEYS, "1")).await?;
    }
    Ok(())
}

impl Simulation {
    fn can_reassign(&self, name: TopicName) -> bool {
        self.setup.nodes >= 3 && self.model.borrow().usable(name).is_some()
    }

    /// The partitions of a topic in the controller's view: those that are being reassigned, or the others.
    pub(super) fn assignment(&self, cluster: usize, name: TopicName, is_reassigning: bool) -> Assignment {
        let view = self.controller_view(cluster);
        let partitions = view.iter().filter_map(|it| it.topic(name.as_str())).flat_map(|it| &it.partitions);
        let selected = (0..).zip(partitions).filter(|(_, it)| it.is_reassigning() == is_reassigning);
        selected.map(|(index, it)| (index, it.replicas.clone())).collect()
    }

    pub(super) fn set_replication_factor(
        &mut self,
        cluster: usize,
        name: TopicName,
        factor: usize,
    ) -> Outcome {
        if !self.can_reassign(name) {
            return skipped();
        }
        let (kafka, draining) = (self.command_client(cluster), self.draining_nodes(cluster));
        match self.complete(plan(&kafka, name, factor.clamp(2, 3), &draining))? {
            Ok(targets) => self.move_partitions(cluster, name, &targets),
            Err(refusal) => Ok(refusal),
        }
    }

    /// Starts a reassignment and cancels it after this time. It is throttled only without faults, which could prevent the removal of the
    /// throttle.
    pub(super) fn interrupt_move(
        &mut self,
        cluster: usize,
        name: TopicName,
        start: impl FnOnce(&mut Simulation) -> Outcome,
        ms: u64,
    ) -> Outcome {
        if !self.can_reassign(name) {
            return skipped();
        }
        let (kafka, is_calm) = (self.command_client(cluster), self.is_calm(cluster));
        let mut earlier = self.assignment(cluster, name, false);
        // The balancer can complete a move of its own before this one begins.
        earlier.retain(|_, replicas| is_calm && !self.may_move_again(cluster, replicas));
        // A standby may lack the topic, and refuses to change its settings.
        let is_throttled = is_calm && cluster == self.active;
        self.change_throttle(&kafka, name, is_throttled.then_some(true))?;
        start(self)?;
        self.wait(ms)?;
        // No throttle delays an empty partition, so the balancer can have begun its next move.
        let view = self.controller_view(cluster);
        earlier.retain(|index, _| {
            let partition = view.as_ref().and_then(|it| it.partition(name.as_str(), *index));
            partition.is_none_or(|it| it.move_reason.is_none())
        });
        let outcome = self.cancel_moves(cluster, name, &earlier)?;
        self.change_throttle(&kafka, name, is_throttled.then_some(false))?;
        Ok(outcome)
    }

    fn change_throttle(&mut self, kafka: &Kafka, name: TopicName, is_set: Option<bool>) -> Result<(), Ended> {
        let Some(is_set) = is_set else { return Ok(()) };
        let result = self.complete(set_throttle(kafka, name, is_set))?;
        self.changed_ms = self.hosts.now_ms;
        result.map_err(|error| {
            self.fail(Check::NoProgress, format!("without any fault, a throttle gets: {error}"))
        })
    }

    /// Cancels the reassignments of a topic, including the balancer's. The partitions must return to their `earlier` replicas, or, where
    /// those are not known, to the ones that the controller has listed.
    pub(super) fn cancel_moves(&mut self, cluster: usize, name: TopicName, earlier: &Assignment) -> Outcome {
        let usable = self.model.borrow().usable(name);
        let Some((incarnation, _)) = usable.filter(|_| self.can_reassign(name)) else { return skipped() };
        let (kafka, began_ms, is_calm) =
            (self.command_client(cluster), self.hosts.now_ms, self.is_calm(cluster));
        let origins = match self.complete(find_origins(&kafka, name))? {
            Ok(origins) if origins.is_empty() => return Ok("no reassignment is in progress".to_owned()),
            Ok(origins) => origins,
            Err(error) => return Ok(self.judge_refusal(&error, is_calm)),
        };
        self.expect_reassignment(cluster);
        let request = origins.keys().map(|index| (*index, None)).collect();
        let result =
            self.complete(kafka.on_controller(async |it| it.reassign(name.as_str(), &request).await))?;
        let may_be_replaced = !self.clusters[cluster].balancing.removed_nodes.is_empty();
        self.forget_replication_factors(cluster, name);
        self.await_late_attempts(began_ms, result.is_ok())?;
        let current = self.assignment(cluster, name, false);
        for (index, origin) in &origins {
            let origin = earlier.get(index).unwrap_or(origin);
            let must_stay = result.is_ok() && !may_be_replaced && !self.may_move_again(cluster, origin);
            let expected = must_stay.then(|| BTreeSet::from_iter(origin.iter().copied()));
            let found = current.get(index).map(|it| BTreeSet::from_iter(it.iter().copied()));
            if expected.is_some() && found != expected && (is_calm || found.is_some()) {
                let text =
                    format!("after a cancellation, {name}-{index} has {found:?} instead of {origin:?}");
                self.report(Check::SettingLost, text);
            }
            if cluster == self.active {
                self.model.borrow_mut().partition(incarnation, *index as usize).replicas = expected;
            }
        }
        let Err(error) = result else {
            return Ok(format!("{}; reassignments cancelled: {}", done(cluster)?, origins.len()));
        };
        let has_ended = matches!(error, Error::Kafka { code: ErrorCode::NO_REASSIGNMENT_IN_PROGRESS, .. });
        Ok(self.judge_refusal(&error, is_calm && !has_ended))
    }
}
