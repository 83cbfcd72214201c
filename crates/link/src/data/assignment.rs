//! Assigns each led partition to the worker of its leader at the source.
//!
//! Invariants: a change of the local view takes effect without waiting for the source. A source that does not respond is reported
//! in time, however many brokers it has, and also if no partition is linked.
//! Tested in `compat/links/test_following.py`.
use super::DataLink;
use super::leader::SourceLeader;
use super::replica::{Assigned, Conditions, Direction, Problem, Replica};
use super::worker::CopyWorker;
use super::write_back::WriteBack;
use controller::ClusterView;
use controller::link::{LinkState, LinkView};
use controller::view::is_coordinator_topic;
use kafka_wire::messages::metadata::MetadataRequestTopic;
use kafka_wire::messages::{MetadataRequest, MetadataResponse};
use net::Address;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The shortest and the longest interval between two metadata requests. The longest one limits how long a frozen broker
/// keeps partitions that the source has moved.
const METADATA_INTERVAL_MIN: Duration = Duration::from_millis(100);
const METADATA_INTERVAL_MAX: Duration = Duration::from_secs(2);
/// The timeout of a metadata request.
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);
/// How long all brokers of the source may take to respond before that is an error. It allows for one timeout.
const SILENCE_MAX: Duration = Duration::from_secs(8);
/// The subject of the errors of metadata requests.
const METADATA_ACTIVITY: &str = "reading the source's metadata";
/// The maximum number of source brokers from which one node copies.
const WORKERS_MAX: usize = 512;

/// The partitions of one worker.
pub(super) type Assignment = Arc<[Assigned]>;

/// A running worker. Dropping it stops its task.
struct Worker {
    direction: Direction,
    assignment: watch::Sender<Assignment>,
    task: JoinHandle<()>,
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl DataLink {
    pub(super) async fn run_workers(self: &Arc<Self>) {
        let (sender, mut metadata) = watch::channel(MetadataResponse::default());
        let assign = async {
            let (mut views, mut workers) = (self.broker.applied(), BTreeMap::new());
            loop {
                self.assign(&mut workers, &metadata.borrow_and_update());
                // Both senders outlive this loop.
                tokio::select! {
                    biased;
                    _ = views.changed() => {}
                    _ = metadata.changed() => self.invalidate_replicas(),
                }
            }
        };
        futures_util::future::join(assign, self.poll_metadata(&sender)).await;
    }

    /// Publishes the source's metadata, sorted by topic and partition.
    async fn poll_metadata(&self, sender: &watch::Sender<MetadataResponse>) {
        let kafka = self.source.kafka().with_timeout(METADATA_TIMEOUT);
        let mut is_failing = true;
        loop {
            let (view, replicas) = self.led_replicas();
            let mut names: Vec<&str> = replicas.iter().map(|it| &**it.partition.topic()).collect();
            names.dedup();
            names.retain(|name| is_active(&view, name));
            let mut error = None;
            let has_topics = !names.is_empty();
            if has_topics || (self.controller.is_active() && needs_source(&view)) {
                let topic =
                    |name: &str| MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
                let topics = Some(names.into_iter().map(topic).collect());
                let request =
                    MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
                kafka.add_servers(
                    view.link.iter().flat_map(|link| crate::context::servers_of(link)).collect(),
                );
                let round = async {
                    let mut response = kafka.call_any(&request).await?;
                    if has_topics {
                        response.topics.sort_by(|a, b| a.name.as_deref().cmp(&b.name.as_deref()));
                        response
                            .topics
                            .iter_mut()
                            .for_each(|it| it.partitions.sort_by_key(|it| it.partition_index));
                        sender.send_replace(response);
                    }
                    if is_failing {
                        // This adds the brokers to the client's bootstrap servers.
                        kafka.cluster_with(&[]).await?;
                    }
                    Ok::<(), client::Error>(())
                };
                error = self.report_silence(round).await.err().map(|it| it.to_string());
                is_failing = error.is_some();
            }
            self.set_error(METADATA_ACTIVITY, error);
            tokio::time::sleep(METADATA_INTERVAL_MIN).await;
            let _is_stale = tokio::time::timeout(METADATA_INTERVAL_MAX, self.stale_metadata.notified()).await;
        }
    }

    /// Awaits metadata requests, and sets an error if they take too long. They fail only after a timeout for each broker.
    async fn report_silence<T>(&self, requests: impl Future<Output = T>) -> T {
        let mut requests = pin!(requests);
        if let Ok(outcome) = tokio::time::timeout(SILENCE_MAX, requests.as_mut()).await {
            return outcome;
        }
        base::mark!("link.source_is_silent");
        self.set_error(METADATA_ACTIVITY, Some(format!("no response within {SILENCE_MAX:?}")));
        requests.await
    }

    fn assign(self: &Arc<Self>, workers: &mut BTreeMap<Address, Worker>, metadata: &MetadataResponse) {
        let (view, replicas) = self.led_replicas();
        let (direction, mut wanted) = (Direction::of(&view), BTreeMap::<Address, Vec<Assigned>>::new());
        for replica in replicas.iter().filter(|it| is_active(&view, it.partition.topic())) {
            match view.link.as_ref().and_then(|link| locate(replica, &view, link, metadata)) {
                Some(Ok((address, _))) if wanted.len() >= WORKERS_MAX && !wanted.contains_key(&address) => {
                    self.back_off(
                        replica,
                        Problem::Stopped(format!("the source has more than {WORKERS_MAX} brokers")),
                    );
                }
                Some(Ok((address, conditions))) => {
                    let may_be_compacted = view.may_be_compacted(replica.partition.topic());
                    wanted.entry(address).or_default().push(Assigned {
                        replica: replica.clone(),
                        conditions,
                        may_be_compacted,
                    });
                }
                Some(Err(_)) if replica.progress.lock().retry_ms > self.now_ms() => {}
                Some(Err(problem)) => self.back_off(replica, problem),
                None => self.stale_metadata.notify_one(),
            }
        }
        workers.retain(|address, worker| worker.direction == direction && wanted.contains_key(address));
        for (address, assigned) in wanted {
            match workers.get(&address) {
                Some(worker) if **worker.assignment.borrow() == *assigned => {}
                Some(worker) => drop(worker.assignment.send_replace(assigned.into())),
                None => {
                    let (assignment, assignments) = watch::channel(assigned.into());
                    let leader = SourceLeader::new(self.clone(), address.clone());
                    let task = match direction.is_to_source {
                        true => base::spawn(WriteBack::new(self.clone(), leader).run(assignments)),
                        false => base::spawn(CopyWorker::new(self.clone(), leader).run(assignments)),
                    };
                    workers.insert(address, Worker { direction, assignment, task });
                }
            }
        }
    }
}

/// Whether the link copies from the source or writes back to it now.
fn needs_source(view: &ClusterView) -> bool {
    view.link.as_ref().is_some_and(|link| {
        !link.is_paused && (link.state.copies() || (link.state == LinkState::Promoted && link.writes_back))
    })
}

/// Whether a linked topic is copied or watched now.
fn is_active(view: &ClusterView, topic: &str) -> bool {
    view.link.as_ref().is_some_and(|link| match Direction::of(view).is_to_source {
        true => !is_coordinator_topic(topic),
        false => link.copies(topic),
    })
}

/// The address of a partition's leader at the source. `None` if the metadata does not cover the topic yet.
fn locate(
    replica: &Replica,
    view: &ClusterView,
    link: &LinkView,
    metadata: &MetadataResponse,
) -> Option<Result<(Address, Conditions), Problem>> {
    let (name, index) = (&**replica.partition.topic(), replica.partition.index());
    let (linked, leader_epoch) = (link.topics.get(name)?, view.partition(name, index)?.leader_epoch);
    let topic =
        &metadata.topics[metadata.topics.binary_search_by_key(&Some(name), |it| it.name.as_deref()).ok()?];
    let transient = |reason: &str| Some(Err(Problem::Transient(reason.to_owned())));
    // Neither the cut nor the source's topic belongs to a topic that was created again here.
    let is_bound =
        linked.local_id.as_deref().and_then(log::id::parse_id) == Some(replica.partition.topic_id());
    if Direction::of(view).is_to_source && (!is_bound || linked.hold.is_some()) {
        base::mark!("link.write_back_of_recreated_topic");
        let mut progress = replica.progress.lock();
        (progress.source_end, progress.stray_write) = (None, None);
        return transient(
            linked
                .hold
                .as_ref()
                .map_or("the topic was deleted and created again in this cluster", |it| it.as_str()),
        );
    }
    if topic.error_code.is_error() {
        return Some(Err(topic.error_code.into()));
    }
    let expected_id = linked.source_id.as_deref().and_then(log::id::parse_id);
    if !topic.topic_id.is_nil() && expected_id.is_some_and(|id| id != topic.topic_id) {
        return transient("the topic was deleted and created again at the source");
    }
    let Ok(found) = topic.partitions.binary_search_by_key(&index, |it| it.partition_index) else {
        let count = view.topic(name)?.partitions.len();
        return transient(&crate::advice::for_extra_partitions(name, count));
    };
    let state = &topic.partitions[found];
    let Some(broker) = metadata.brokers.iter().find(|it| it.node_id == state.leader_id) else {
        return transient("the partition has no leader at the source");
    };
    let address = Address { host: broker.host.to_string(), port: u16::try_from(broker.port).unwrap_or(0) };
    let conditions = Conditions {
        leader_epoch,
        source_epoch: state.leader_epoch,
        source_id: topic.topic_id,
        is_released: linked.is_released,
        is_recopied: linked.is_recopied,
    };
    Some(Ok((address, conditions)))
}
