//! A transactional producer of version 1 or 2. It writes records and an offset of its group, and then commits or aborts.
//! Occasionally it crashes mid-transaction and restarts with the same or another transactional ID.
//!
//! Invariants: a request is retried until it gets a response or the transaction fails; after a failure the producer gets a new
//! epoch. In version 1 it does so after every transaction, because a duplicate marker or EndTxn would end the next one (KIP-890).
//! It keeps its epoch, as real producers do, only in runs where no request is delayed.
use super::agent::VersionedRequest;
use super::transactions::KnownOutcome;
use super::{PARTITIONS, TOPIC, Tally};
use crate::nodes::random::SeededRandom;
use bytes::Bytes;
use kafka_wire::messages::add_partitions_to_txn::AddPartitionsToTxnTopic;
use kafka_wire::messages::offset_fetch::OffsetFetchRequestTopic;
use kafka_wire::messages::produce::{PartitionProduceData, TopicProduceData};
use kafka_wire::messages::txn_offset_commit::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use kafka_wire::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, FindCoordinatorRequest,
    InitProducerIdRequest, OffsetFetchRequest, ProduceRequest, TxnOffsetCommitRequest,
};
use kafka_wire::{ErrorCode, Request, Response, Str};
use log::BatchBuilder;
use std::collections::{BTreeMap, VecDeque};

const TRANSACTION_TIMEOUT_MS: i32 = 2_000;
/// How long a leader may wait for its followers.
const PRODUCE_TIMEOUT_MS: i32 = 1_000;
/// Errors after which the request is sent again.
const RETRIED: [ErrorCode; 12] = [
    ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode::COORDINATOR_NOT_AVAILABLE,
    ErrorCode::NOT_COORDINATOR,
    ErrorCode::CONCURRENT_TRANSACTIONS,
    ErrorCode::UNSTABLE_OFFSET_COMMIT,
    ErrorCode::NOT_LEADER_OR_FOLLOWER,
    ErrorCode::LEADER_NOT_AVAILABLE,
    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode::REQUEST_TIMED_OUT,
    ErrorCode::NOT_ENOUGH_REPLICAS,
    ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    ErrorCode::KAFKA_STORAGE_ERROR,
];
/// Errors that fail the transaction: it has timed out, or a deposed node that is unaware of it lacks its successor's state.
const LOSING: [ErrorCode; 6] = [
    ErrorCode::INVALID_PRODUCER_EPOCH,
    ErrorCode::PRODUCER_FENCED,
    ErrorCode::INVALID_TXN_STATE,
    ErrorCode::TRANSACTION_ABORTABLE,
    ErrorCode::INVALID_PRODUCER_ID_MAPPING,
    ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
];

/// A coordinator, by the type of its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Coordinator {
    Group = 0,
    Transaction = 1,
}

/// A request to send.
#[derive(Clone, Debug)]
enum Step {
    /// Begins an epoch. With `is_another` it uses a new transactional ID, so that only the timeout ends the old ID's
    /// open transaction.
    Init {
        is_another: bool,
    },
    AddPartition(i32),
    Produce(Batch),
    AddOffsets,
    CommitOffset,
    End {
        commits: bool,
    },
    /// A batch of a transaction that is already aborted. It is sent once, and must not open another transaction.
    Late(Batch),
    /// Fetches the group's offset.
    FetchOffset {
        is_last: bool,
    },
}

const INIT: Step = Step::Init { is_another: false };

#[derive(Clone, Debug)]
struct Batch {
    partition: i32,
    records: Vec<Bytes>,
    bytes: Bytes,
}

/// The producer.
pub(super) struct Transactor {
    name: usize,
    is_v2: bool,
    /// Whether transactions of version 1 share an epoch.
    keeps_epoch: bool,
    /// The next sequence number in each partition.
    sequences: BTreeMap<i32, i32>,
    /// How many transactional IDs it has abandoned.
    lives: u32,
    coordinators: BTreeMap<Coordinator, usize>,
    looks_for: Option<Coordinator>,
    /// Producer id and epoch.
    identity: (i64, i16),
    /// The number of the newest transaction.
    number: usize,
    steps: VecDeque<Step>,
    next_ms: u64,
    is_idle: bool,
    is_done: bool,
    committed: u64,
}

impl Transactor {
    pub(super) fn new(name: usize, is_v2: bool, keeps_epoch: bool) -> Transactor {
        Transactor {
            name,
            is_v2,
            keeps_epoch,
            sequences: BTreeMap::new(),
            lives: 0,
            coordinators: BTreeMap::new(),
            looks_for: None,
            identity: (-1, -1),
            number: 0,
            steps: VecDeque::from([INIT]),
            next_ms: 0,
            is_idle: false,
            is_done: false,
            committed: 0,
        }
    }

    pub(super) fn become_idle(&mut self) {
        self.is_idle = true;
    }

    /// The coordinator may have lost records. In version 1 only a new epoch separates the next transaction from one that it has forgotten.
    pub(super) fn restart_if_v1(&mut self) {
        if !self.is_v2 {
            self.steps = VecDeque::from([INIT]);
        }
    }

    /// Whether it has stopped producing, and has fetched its group's offset since.
    pub(super) fn is_done(&self) -> bool {
        self.is_done
    }

    pub(super) fn committed(&self) -> u64 {
        self.committed
    }

    /// Called on disconnect, because the coordinators may have changed.
    pub(super) fn forget_coordinators(&mut self) {
        self.coordinators.clear();
    }

    fn key(&self, of: Coordinator) -> Str {
        Str::from(match of {
            Coordinator::Group => format!("transacting{}", self.name),
            Coordinator::Transaction => format!("transactor{}.{}", self.name, self.lives),
        })
    }

    /// What to send next, and to which node if that matters.
    pub(super) fn next(
        &mut self,
        rng: &mut SeededRandom,
        leaders: &BTreeMap<i32, usize>,
        now_ms: u64,
        tally: &mut Tally,
    ) -> Option<(Option<usize>, VersionedRequest)> {
        if self.steps.is_empty() && !self.is_done && now_ms >= self.next_ms {
            self.next_ms = now_ms + rng.below(200);
            self.steps = match self.is_idle {
                true => VecDeque::from([Step::FetchOffset { is_last: true }]),
                false => self.plan(rng, tally),
            };
        }
        if let Some(Step::Init { is_another: is_another @ true }) = self.steps.front_mut() {
            *is_another = false;
            self.lives += 1;
            self.coordinators.remove(&Coordinator::Transaction);
        }
        let step = self.steps.front()?;
        let of = match step {
            Step::Produce(batch) | Step::Late(batch) => {
                self.looks_for = None;
                return Some((Some(leaders.get(&batch.partition).copied()?), self.request_for(step)));
            }
            Step::CommitOffset | Step::FetchOffset { .. } => Coordinator::Group,
            _ => Coordinator::Transaction,
        };
        let Some(node) = self.coordinators.get(&of).copied() else {
            self.looks_for = Some(of);
            let request =
                FindCoordinatorRequest { key: self.key(of), key_type: of as i8, ..Default::default() };
            return Some((None, (request.into(), 2)));
        };
        self.looks_for = None;
        if matches!(step, Step::End { commits: true }) {
            tally.transactions.decide(self.number, KnownOutcome::Doubtful);
        }
        Some((Some(node), self.request_for(step)))
    }

    /// The steps of the next transaction.
    fn plan(&mut self, rng: &mut SeededRandom, tally: &mut Tally) -> VecDeque<Step> {
        let has_offset = rng.chance(500);
        self.number = tally.transactions.begin(self.name, has_offset);
        let mut steps = VecDeque::new();
        let mut batch = |rng: &mut SeededRandom| {
            let partition = rng.index(PARTITIONS as usize) as i32;
            let records: Vec<Bytes> = (0..rng.between(1, 2)).map(|_| tally.data()).collect();
            records.iter().for_each(|record| tally.transactions.add(self.number, record.clone()));
            let sequence: &mut i32 = self.sequences.entry(partition).or_default();
            let bytes = build(self.identity, *sequence, &records);
            *sequence += records.len() as i32;
            Batch { partition, records, bytes }
        };
        for _ in 0..rng.between(1, 3) {
            let batch = batch(rng);
            steps.extend((!self.is_v2).then_some(Step::AddPartition(batch.partition)));
            steps.push_back(Step::Produce(batch));
        }
        if has_offset {
            steps.extend((!self.is_v2).then_some(Step::AddOffsets));
            steps.push_back(Step::CommitOffset);
        }
        if rng.chance(80) {
            // It crashes.
            steps.push_back(Step::Init { is_another: rng.chance(300) });
            return steps;
        }
        let commits = rng.chance(700);
        steps.push_back(Step::End { commits });
        let is_late = !commits && rng.chance(500);
        if is_late {
            steps.push_back(Step::Late(batch(rng)));
        }
        steps.extend(rng.chance(200).then_some(Step::FetchOffset { is_last: false }));
        steps.extend((!self.is_v2 && (is_late || !self.keeps_epoch)).then_some(INIT));
        steps
    }

    fn request_for(&self, step: &Step) -> VersionedRequest {
        let (transactional_id, group_id) = (self.key(Coordinator::Transaction), self.key(Coordinator::Group));
        let (producer_id, producer_epoch) = self.identity;
        let version = |first: i16, second: i16| if self.is_v2 { second } else { first };
        let name = Str::from(TOPIC);
        match step {
            Step::Init { .. } => {
                let request = InitProducerIdRequest {
                    transactional_id: Some(transactional_id),
                    transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
                    ..Default::default()
                };
                (request.into(), 4)
            }
            Step::AddPartition(partition) => {
                let request = AddPartitionsToTxnRequest {
                    v3_and_below_transactional_id: transactional_id,
                    v3_and_below_producer_id: producer_id,
                    v3_and_below_producer_epoch: producer_epoch,
                    v3_and_below_topics: vec![AddPartitionsToTxnTopic { name, partitions: vec![*partition] }],
                    ..Default::default()
                };
                (request.into(), 3)
            }
            Step::Produce(batch) | Step::Late(batch) => (produce(transactional_id, batch), version(9, 12)),
            Step::AddOffsets => {
                (AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch, group_id }.into(), 3)
            }
            Step::CommitOffset => {
                let partition = TxnOffsetCommitRequestPartition {
                    committed_offset: self.number as i64,
                    ..Default::default()
                };
                let topics = vec![TxnOffsetCommitRequestTopic { name, partitions: vec![partition] }];
                let request = TxnOffsetCommitRequest {
                    transactional_id,
                    group_id,
                    producer_id,
                    producer_epoch,
                    topics,
                    ..Default::default()
                };
                (request.into(), version(3, 5))
            }
            Step::End { commits } => (
                EndTxnRequest { transactional_id, producer_id, producer_epoch, committed: *commits }.into(),
                version(3, 5),
            ),
            Step::FetchOffset { .. } => {
                let topics = Some(vec![OffsetFetchRequestTopic { name, partition_indexes: vec![0] }]);
                (
                    OffsetFetchRequest { group_id, topics, require_stable: true, ..Default::default() }
                        .into(),
                    7,
                )
            }
        }
    }

    /// Handles a response. Returns false if the metadata must be refreshed after a backoff.
    pub(super) fn receive(&mut self, response: Response, tally: &mut Tally) -> Result<bool, String> {
        let (error, number) =
            outcome(&response).ok_or_else(|| format!("transactor {} got {response:?}", self.name))?;
        if RETRIED.contains(&error)
            && (self.looks_for.is_some() || !matches!(self.steps.front(), Some(Step::Late(_))))
        {
            self.coordinators.clear();
            return Ok(false);
        }
        if let Some(of) = self.looks_for.filter(|_| error == ErrorCode::NONE) {
            self.coordinators.extend(usize::try_from(number).map(|node| (of, node)));
            return Ok(true);
        }
        let Some(step) = self.steps.pop_front() else { return Ok(true) };
        match (step, response) {
            (Step::Late(_), _) => {}
            (_, _) if LOSING.contains(&error) => {
                self.steps = VecDeque::from([INIT]);
                self.coordinators.clear();
                return Ok(false);
            }
            (step, _) if error != ErrorCode::NONE => {
                return Err(format!("transactor {} asked {step:?} and is refused with {error:?}", self.name));
            }
            (Step::Init { .. }, Response::InitProducerId(given)) => {
                self.sequences.clear();
                self.identity = (given.producer_id, given.producer_epoch)
            }
            (Step::Produce(batch), _) => {
                tally.acknowledged.push((batch.partition, Some(number), batch.records))
            }
            (Step::End { commits }, Response::EndTxn(ended)) => {
                if self.is_v2 {
                    self.sequences.clear();
                    self.identity = (ended.producer_id, ended.producer_epoch);
                }
                if commits {
                    self.committed += 1;
                    tally.transactions.decide(self.number, KnownOutcome::Committed);
                }
            }
            (Step::FetchOffset { is_last }, _) => {
                tally.transactions.record_offset(self.name, number, is_last)?;
                self.is_done = is_last;
            }
            _ => {}
        }
        Ok(true)
    }
}

fn build((id, epoch): (i64, i16), sequence: i32, records: &[Bytes]) -> Bytes {
    let mut builder = BatchBuilder::new(0).producer(id, epoch, sequence).transactional();
    for record in records {
        builder.append(1_700_000_000_000, None, Some(record), &[]).expect("small records fit a batch");
    }
    builder.build().expect("small records fit a batch").to_bytes()
}

fn produce(transactional_id: Str, batch: &Batch) -> Request {
    let partition = PartitionProduceData { index: batch.partition, records: Some(batch.bytes.clone()) };
    let topic =
        TopicProduceData { name: Str::from(TOPIC), partition_data: vec![partition], ..Default::default() };
    ProduceRequest {
        transactional_id: Some(transactional_id),
        acks: -1,
        timeout_ms: PRODUCE_TIMEOUT_MS,
        topic_data: vec![topic],
    }
    .into()
}

/// A response's error code and its value, a node ID or an offset. `None` for an empty response.
fn outcome(response: &Response) -> Option<(ErrorCode, i64)> {
    Some(match response {
        Response::FindCoordinator(found) => (found.error_code, found.node_id.into()),
        Response::InitProducerId(given) => (given.error_code, -1),
        Response::AddPartitionsToTxn(added) => (
            added.results_by_topic_v3_and_below.first()?.results_by_partition.first()?.partition_error_code,
            -1,
        ),
        Response::Produce(produced) => {
            let reply = produced.responses.first()?.partition_responses.first()?;
            (reply.error_code, reply.base_offset)
        }
        Response::AddOffsetsToTxn(added) => (added.error_code, -1),
        Response::TxnOffsetCommit(committed) => {
            (committed.topics.first()?.partitions.first()?.error_code, -1)
        }
        Response::EndTxn(ended) => (ended.error_code, -1),
        Response::OffsetFetch(fetched) if fetched.error_code.is_error() => (fetched.error_code, -1),
        Response::OffsetFetch(fetched) => {
            let reply = fetched.topics.first()?.partitions.first()?;
            (reply.error_code, reply.committed_offset)
        }
        _ => return None,
    })
}
