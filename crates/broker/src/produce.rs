//! A produce request from its appends to its response.
//!
//! Invariants: the batches of a partition are appended in request order. A request gets the same response
//! whether it is handled alone or together with others, and never waits for a later request.
//! Tested in `crates/kafka/tests/it/runs.rs`.
use crate::ErrorCode;
use crate::fsync_threads;
use crate::partition::{Appended, Guard, Partition};
use crate::partitions::Partitions;
use crate::requests::{Acks, ProducePartition, ProduceRequest, ProducedPartition};
use crate::source::Source;
use crate::waiters::Waiter;
use crate::znodes::Znodes;
use base::Clock;
use controller::view::is_coordinator_topic;
use log::Batch;
use std::sync::Arc;
use std::time::Duration;

/// The minimum timeout for a write to the tree. With acks=1, clients may send a timeout of 0, which Kafka ignores.
const ZNODE_TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// Validated batches are appended once they reach this size. If a topic has its own codec, they can be far larger than their
/// requests.
const CHECKED_BYTES_MAX: usize = 2 << 20;

/// A request whose batches have been appended or rejected.
pub struct PendingProduce<'a> {
    clock: &'a dyn Clock,
    request: ProduceRequest,
    /// One for each of its partitions.
    replies: Vec<ProducedPartition>,
    /// The indexes of the batches for `__znodes`, which have not been written yet.
    for_tree: Vec<(usize, Arc<Znodes>)>,
    uncommitted: Vec<Uncommitted>,
}

/// The origin and the destination of a validated batch.
#[derive(Clone)]
struct Route {
    production: usize,
    place: usize,
    acks: Acks,
    guard: Option<Guard>,
    partition: Arc<Partition>,
}

impl Route {
    fn key(&self) -> (uuid::Uuid, i32) {
        (self.partition.topic_id(), self.partition.index())
    }
}

impl<'a> PendingProduce<'a> {
    /// Appends the batches of one request. `admitted` has the transaction coordinator's decision for each, if the request is
    /// transactional.
    pub(crate) fn alone(
        partitions: &'a Partitions,
        clock: &'a dyn Clock,
        request: ProduceRequest,
        admitted: &[Result<Option<Guard>, ErrorCode>],
    ) -> PendingProduce<'a> {
        let mut production = PendingProduce::new(clock, request);
        let (count, mut deferred, mut bytes) = (production.request.partitions.len(), Vec::new(), 0);
        for place in 0..count {
            let admission = admitted.get(place).copied().unwrap_or(Ok(None));
            if let Some((partition, batch)) = production.check_next(partitions, admission.err()) {
                let (acks, guard) = (production.request.acks, admission.unwrap_or_default());
                if count == 1 || (deferred.is_empty() && !partition.log().flushes_next_append()) {
                    partition.append_produced(&mut [batch], acks, guard, |outcome| {
                        production.note(place, &partition, outcome)
                    });
                    continue;
                }
                bytes += batch.size();
                deferred.push((Route { production: 0, place, acks, guard, partition }, batch));
                if bytes >= CHECKED_BYTES_MAX {
                    append_checked(std::slice::from_mut(&mut production), std::mem::take(&mut deferred));
                    bytes = 0;
                }
            }
        }
        if !deferred.is_empty() {
            append_checked(std::slice::from_mut(&mut production), deferred);
        }
        production
    }

    /// Appends the batches of several requests.
    pub(crate) fn together(
        partitions: &'a Partitions,
        clock: &'a dyn Clock,
        requests: Vec<ProduceRequest>,
    ) -> Vec<PendingProduce<'a>> {
        let mut all: Vec<_> =
            requests.into_iter().map(|request| PendingProduce::new(clock, request)).collect();
        let (mut checked, mut bytes) = (Vec::with_capacity(all.len()), 0);
        for production in 0..all.len() {
            for place in 0..all[production].request.partitions.len() {
                let Some((partition, batch)) = all[production].check_next(partitions, None) else { continue };
                bytes += batch.size();
                checked.push((
                    Route { production, place, acks: all[production].request.acks, guard: None, partition },
                    batch,
                ));
                if bytes >= CHECKED_BYTES_MAX {
                    append_checked(&mut all, std::mem::take(&mut checked));
                    bytes = 0;
                }
            }
        }
        append_checked(&mut all, checked);
        all
    }

    fn new(clock: &'a dyn Clock, request: ProduceRequest) -> PendingProduce<'a> {
        let replies = Vec::with_capacity(request.partitions.len());
        PendingProduce { clock, request, replies, for_tree: Vec::new(), uncommitted: Vec::new() }
    }

    /// Checks the first batch that has no reply, and gives it one. If it is for a partition's log, [`PendingProduce::note`] has to replace that.
    fn check_next(
        &mut self,
        partitions: &Partitions,
        unadmitted: Option<ErrorCode>,
    ) -> Option<(Arc<Partition>, Batch)> {
        let place = self.replies.len();
        let ProduceRequest { acks, allows_zstd, .. } = self.request;
        let wanted = self.request.partitions.get(place)?;
        let open = || ProducedPartition::refused(ErrorCode::UNKNOWN_SERVER_ERROR, None);
        let (reply, checked) = match (source_of(partitions, wanted), unadmitted) {
            (Err(error), _) => (ProducedPartition::refused(error, None), None),
            (_, Some(error)) => (refused_admission(error), None),
            (Ok(Source::Znodes(znodes)), None) => {
                self.for_tree.push((place, znodes));
                (open(), None)
            }
            (Ok(Source::Partition(partition)), None) => {
                match partition.check_produced(&wanted.records, acks, allows_zstd, self.clock.wall_ms()) {
                    Ok(batch) => (open(), Some((partition, batch))),
                    Err(refused) => {
                        partition.traffic().refused_batch();
                        (refused, None)
                    }
                }
            }
        };
        self.replies.push(reply);
        checked
    }

    /// Records the result for the batch at an index.
    fn note(
        &mut self,
        place: usize,
        partition: &Arc<Partition>,
        outcome: Result<Appended, ProducedPartition>,
    ) {
        let appended = match outcome {
            Ok(appended) => appended,
            Err(refused) => {
                partition.traffic().refused_batch();
                self.replies[place] = refused;
                return;
            }
        };
        partition.traffic().record_produced(&appended, self.request.partitions[place].records.len());
        let Appended { base_offset, last_offset, leader_epoch, log_append_time_ms, log_start_offset } =
            appended;
        let committed = match self.request.acks {
            Acks::All => partition.commit_outcome(last_offset, leader_epoch),
            Acks::Leader | Acks::None => Some(Ok(())),
        };
        if matches!((self.request.acks, committed), (Acks::All | Acks::Leader, Some(Ok(())))) {
            partition.note_acknowledgement(last_offset);
        }
        if committed.is_none() {
            self.uncommitted.push(Uncommitted {
                reply: place,
                partition: partition.clone(),
                last_offset,
                leader_epoch,
            });
        }
        self.replies[place] = match committed {
            Some(Err(error)) => ProducedPartition::refused(error, None),
            _ => ProducedPartition {
                base_offset,
                log_append_time_ms,
                log_start_offset,
                ..ProducedPartition::refused(ErrorCode::NONE, None)
            },
        };
    }

    /// Writes the batches for the tree, and waits for the ISR if the request requires it, up to its timeout.
    pub async fn replies(mut self) -> Vec<ProducedPartition> {
        let timeout = Duration::from_millis(u64::from(self.request.timeout_ms.max(0).unsigned_abs()));
        for (place, znodes) in self.for_tree {
            let records = &self.request.partitions[place].records;
            let written = znodes.produce(records, &self.request.identities, self.clock.wall_ms());
            let in_time = Box::pin(tokio::time::timeout(timeout.max(ZNODE_TIMEOUT_MIN), written)).await;
            self.replies[place] =
                in_time.unwrap_or_else(|_| ProducedPartition::refused(ErrorCode::REQUEST_TIMED_OUT, None));
        }
        if !self.uncommitted.is_empty() {
            wait_for_commits(&mut self.replies, self.uncommitted, timeout).await;
        }
        self.replies
    }
}

/// Appends batches partition by partition, and records the results in their requests.
fn append_checked(all: &mut [PendingProduce<'_>], mut checked: Vec<(Route, Batch)>) {
    checked.sort_by_key(|(route, _)| route.key());
    let (routes, mut batches): (Vec<Route>, Vec<Batch>) = checked.into_iter().unzip();
    let mut rest = &mut batches[..];
    let mut flushing = Vec::new();
    for group in routes.chunk_by(|one, next| one.key() == next.key()) {
        let (Some(first), Some(batches)) = (group.first(), rest.split_off_mut(..group.len())) else { break };
        if first.partition.log().flushes_next_append() {
            flushing.push((group.to_vec(), batches.to_vec()));
        } else {
            append_group(group, batches, |route, outcome| {
                all[route.production].note(route.place, &route.partition, outcome)
            });
        }
    }
    if !flushing.is_empty() {
        let outcomes = fsync_threads::map(flushing, |(group, mut batches)| {
            let mut outcomes = Vec::new();
            append_group(&group, &mut batches, |route, outcome| outcomes.push((route.clone(), outcome)));
            outcomes
        });
        for (route, outcome) in outcomes.into_iter().flatten() {
            all[route.production].note(route.place, &route.partition, outcome);
        }
    }
}

/// Appends the batches of one partition in their order.
fn append_group(
    routes: &[Route],
    mut rest: &mut [Batch],
    mut report: impl FnMut(&Route, Result<Appended, ProducedPartition>),
) {
    let joins = |one: &Route, next: &Route| {
        Arc::ptr_eq(&one.partition, &next.partition) && (one.acks, one.guard) == (next.acks, next.guard)
    };
    for run in routes.chunk_by(joins) {
        let (Some(first), Some(batches)) = (run.first(), rest.split_off_mut(..run.len())) else { break };
        let mut routes = run.iter();
        first.partition.append_produced(batches, first.acks, first.guard, |outcome| {
            if let Some(route) = routes.next() {
                report(route, outcome);
            }
        });
    }
}

/// The reply for a batch that was not admitted.
fn refused_admission(error: ErrorCode) -> ProducedPartition {
    let (error, message) = match error {
        // Producers retry this error without looking up the coordinator.
        ErrorCode::COORDINATOR_NOT_AVAILABLE => {
            (ErrorCode::NOT_ENOUGH_REPLICAS, Some("the transaction coordinator is not available"))
        }
        ErrorCode::TRANSACTION_ABORTABLE => (
            error,
            Some(
                "the partition is not part of an open transaction of this producer; abort and begin a new one",
            ),
        ),
        _ => (error, None),
    };
    ProducedPartition::refused(error, message.map(str::to_owned))
}

fn source_of(partitions: &Partitions, wanted: &ProducePartition) -> Result<Source, ErrorCode> {
    match partitions.source_for_client(&wanted.topic, wanted.partition)? {
        Source::Partition(partition) if is_coordinator_topic(partition.topic()) => {
            Err(ErrorCode::INVALID_TOPIC_EXCEPTION)
        }
        source => Ok(source),
    }
}

/// Appended records that wait for their commit.
struct Uncommitted {
    /// The index of the reply that waits.
    reply: usize,
    partition: Arc<Partition>,
    last_offset: i64,
    leader_epoch: i32,
}

/// Waits until appended records are committed, and puts failures into the replies.
async fn wait_for_commits(
    replies: &mut [ProducedPartition],
    mut uncommitted: Vec<Uncommitted>,
    timeout: Duration,
) {
    let waiter = Waiter::new();
    let wait = async {
        loop {
            uncommitted.retain(|one| {
                let mark = one.partition.waiters().mark();
                let outcome = one.partition.commit_outcome(one.last_offset, one.leader_epoch);
                match outcome.or_else(|| {
                    (!one.partition.may_serve()).then_some(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER))
                }) {
                    Some(Ok(())) => {
                        one.partition.note_acknowledgement(one.last_offset);
                        false
                    }
                    Some(Err(error)) => {
                        replies[one.reply] = ProducedPartition::refused(error, None);
                        false
                    }
                    None => {
                        one.partition.waiters().register(&waiter, one.reply, mark);
                        true
                    }
                }
            });
            if uncommitted.is_empty() {
                return;
            }
            waiter.woken().await;
        }
    };
    let in_time = tokio::time::timeout(timeout, wait).await;
    for Uncommitted { reply, partition, .. } in uncommitted {
        partition.waiters().deregister(&waiter);
        if in_time.is_err() {
            replies[reply] = ProducedPartition::refused(ErrorCode::REQUEST_TIMED_OUT, None);
        }
    }
}
