//! A produce request from its appends to its response.
//!
//! Invariants: the batches of a partition are appended in request order. A request gets the same response
//! whether it is handled alone or together with others, and never waits for a later request.
//! Tested in `crates/kafka/tests/it/runs.rs`.
use crate::ErrorCode;
use crate::partition::{Appended, Guard, Partition};
use crate::partitions::Partitions;
use crate::rejected_batches::RejectedBatches;
use crate::requests::{Acks, ProducePartition, ProduceRequest, ProducedPartition};
use crate::source::Source;
use crate::waiters::Waiter;
use crate::znodes::Znodes;
use base::Clock;
use controller::view::is_coordinator_topic;
use log::Batch;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The minimum timeout for a write to the tree. With acks=1, clients may send a timeout of 0, which Kafka ignores.
const ZNODE_TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// How long a request waits for the leader's flush. As in Kafka, the request's own timeout limits only the wait for other replicas.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(30);
/// Validated batches are appended once they reach this size. If a topic has its own codec, they can be far larger than their
/// requests.
const CHECKED_BYTES_MAX: usize = 2 << 20;

/// A request whose batches have been appended or rejected.
pub struct PendingProduce<'a> {
    clock: &'a dyn Clock,
    rejected: &'a RejectedBatches,
    request: ProduceRequest,
    /// One for each of its partitions.
    replies: Vec<ProducedPartition>,
    /// The indexes of the batches for `__znodes`, which have not been written yet.
    for_tree: Vec<(usize, Arc<Znodes>)>,
    uncommitted: Vec<Uncommitted>,
}

/// The origin and the destination of a validated batch.
struct Route {
    production: usize,
    place: usize,
    acks: Acks,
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
        let mut production = PendingProduce::new(partitions, clock, request);
        for place in 0..production.request.partitions.len() {
            let admission = admitted.get(place).copied().unwrap_or(Ok(None));
            if let Some((partition, batch)) = production.check_next(partitions, admission.err()) {
                let (acks, guard) = (production.request.acks, admission.unwrap_or_default());
                partition.append_produced(&mut [batch], acks, guard, |outcome| {
                    production.note(place, &partition, outcome)
                });
            }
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
            requests.into_iter().map(|request| PendingProduce::new(partitions, clock, request)).collect();
        let (mut checked, mut bytes) = (Vec::with_capacity(all.len()), 0);
        for production in 0..all.len() {
            for place in 0..all[production].request.partitions.len() {
                let Some((partition, batch)) = all[production].check_next(partitions, None) else { continue };
                bytes += batch.size();
                checked.push((
                    Route { production, place, acks: all[production].request.acks, partition },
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

    fn new(partitions: &'a Partitions, clock: &'a dyn Clock, request: ProduceRequest) -> PendingProduce<'a> {
        let replies = Vec::with_capacity(request.partitions.len());
        PendingProduce {
            clock,
            rejected: &partitions.rejected_batches,
            request,
            replies,
            for_tree: Vec::new(),
            uncommitted: Vec::new(),
        }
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
                    Ok(_)
                        if self
                            .rejected
                            .is_premature(wanted, partition.log(), || self.clock.monotonic_ms()) =>
                    {
                        (ProducedPartition::refused(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER, None), None)
                    }
                    Ok(batch) => (open(), Some((partition, batch))),
                    Err(refused) => {
                        partition.traffic().refused_batch();
                        (refused, None)
                    }
                }
            }
        };
        if checked.is_none() {
            self.note_rejection(place, reply.error);
        }
        self.replies.push(reply);
        checked
    }

    fn note_rejection(&self, place: usize, error: ErrorCode) {
        if error.is_retriable() {
            self.rejected.add(&self.request.partitions[place], self.clock.monotonic_ms());
        }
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
                self.note_rejection(place, refused.error);
                self.replies[place] = refused;
                return;
            }
        };
        partition.traffic().record_produced(&appended, self.request.partitions[place].records.len());
        let Appended { base_offset, last_offset, leader_epoch, log_append_time_ms, log_start_offset } =
            appended;
        let committed = match self.request.acks {
            Acks::All => partition.commit_outcome(last_offset, leader_epoch),
            Acks::Leader if partition.log().acknowledgeable_end() <= last_offset => None,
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

    /// Writes the batches for the tree, and waits for the leader's flush or for the ISR, as the request requires.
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
            let pending = match self.request.acks {
                Acks::All => wait_for_commits(&mut self.replies, self.uncommitted, timeout).await,
                Acks::Leader | Acks::None => self.uncommitted,
            };
            wait_for_flushes(&mut self.replies, pending, self.request.acks).await;
        }
        self.replies
    }
}

/// Appends batches partition by partition, and records the results in their requests.
fn append_checked(all: &mut [PendingProduce<'_>], mut checked: Vec<(Route, Batch)>) {
    checked.sort_by_key(|(route, _)| route.key());
    let (routes, mut batches): (Vec<Route>, Vec<Batch>) = checked.into_iter().unzip();
    let mut rest = &mut batches[..];
    let joins =
        |one: &Route, next: &Route| Arc::ptr_eq(&one.partition, &next.partition) && one.acks == next.acks;
    for run in routes.chunk_by(joins) {
        let (Some(first), Some(batches)) = (run.first(), rest.split_off_mut(..run.len())) else { break };
        let mut routes = run.iter();
        first.partition.append_produced(batches, first.acks, None, |outcome| {
            if let Some(route) = routes.next() {
                all[route.production].note(route.place, &route.partition, outcome);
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
#[derive(Clone)]
struct Uncommitted {
    /// The index of the reply that waits.
    reply: usize,
    partition: Arc<Partition>,
    last_offset: i64,
    leader_epoch: i32,
}

impl Uncommitted {
    /// `None` while the commit is pending.
    fn outcome(&self) -> Option<Result<(), ErrorCode>> {
        let outcome = self.partition.commit_outcome(self.last_offset, self.leader_epoch);
        outcome.or_else(|| (!self.partition.may_serve()).then_some(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)))
    }

    fn finish(&self, replies: &mut [ProducedPartition], outcome: Result<(), ErrorCode>) {
        match outcome {
            Ok(()) => self.partition.note_acknowledgement(self.last_offset),
            Err(error) => replies[self.reply] = ProducedPartition::refused(error, None),
        }
    }
}

/// Waits until appended records are committed, and puts failures into the replies. Returns those that have timed out.
async fn wait_for_commits(
    replies: &mut [ProducedPartition],
    mut uncommitted: Vec<Uncommitted>,
    timeout: Duration,
) -> Vec<Uncommitted> {
    let waiter = Waiter::new();
    // A request can name a partition twice, but a waiter has only one registration with it.
    uncommitted.sort_by_key(|one| (one.partition.topic_id(), one.partition.index()));
    let mut groups: Vec<&[Uncommitted]> =
        uncommitted.chunk_by(|one, next| Arc::ptr_eq(&one.partition, &next.partition)).collect();
    let wait = async {
        let (mut due, mut left): (Vec<usize>, usize) = ((0..groups.len()).collect(), groups.len());
        loop {
            for index in due {
                while let Some((first, rest)) = groups[index].split_first() {
                    let mark = first.partition.waiters().mark();
                    let Some(outcome) = first.outcome() else {
                        first.partition.waiters().register(&waiter, index, mark);
                        break;
                    };
                    first.finish(replies, outcome);
                    groups[index] = rest;
                    left -= usize::from(rest.is_empty());
                }
            }
            if left == 0 {
                return;
            }
            due = waiter.woken().await.into_iter().map(|woken| woken.index).collect();
        }
    };
    let _in_time = tokio::time::timeout(timeout, wait).await;
    let late: Vec<Uncommitted> = groups.concat();
    late.iter().for_each(|one| one.partition.waiters().deregister(&waiter));
    late
}

/// Waits until the leader has flushed appended records, and puts failures into the replies. With acks=all, the time for the other
/// replicas is over.
async fn wait_for_flushes(replies: &mut [ProducedPartition], pending: Vec<Uncommitted>, acks: Acks) {
    let deadline = Instant::now() + FLUSH_TIMEOUT;
    // The last one finishes last, so the task usually wakes once.
    for one in pending.iter().rev() {
        let flushed =
            tokio::time::timeout_at(deadline, one.partition.wait_for_flush(one.last_offset + 1)).await;
        let outcome = flushed.ok().and_then(|flushed| match acks {
            Acks::All => one.outcome(),
            Acks::Leader | Acks::None => Some(flushed),
        });
        one.finish(replies, outcome.unwrap_or(Err(ErrorCode::REQUEST_TIMED_OUT)));
    }
}
