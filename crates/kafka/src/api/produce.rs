//! Produce: passes batches to the broker unchanged, without copying.
use super::{Call, HandlerResult, nodes, topics};
use crate::errors::{for_version, text};
use crate::frontend::Frontend;
use crate::link::{Connections, ForwardedBatches, Relay};
use broker::{Acks, ProducePartition, ProducedPartition, TopicKey};
use coordinators::transactions::api::InTransaction;
use kafka_wire::messages::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceData,
    PartitionProduceResponse, TopicProduceData, TopicProduceResponse,
};
use kafka_wire::messages::{ProduceRequest, ProduceResponse};
use kafka_wire::{ApiKey, Bytes, ErrorCode, Response, Str};
use security::authorizer::AclOperation;
use std::sync::Arc;

/// The first version that supports zstd.
const ZSTD_SINCE: i16 = 7;
/// The first version in which a partition's first batch implicitly adds it to the transaction (KIP-890).
const TRANSACTIONS_V2_SINCE: i16 = 12;
/// The first version that names topics by id.
const BY_ID_SINCE: i16 = 13;
/// The first version whose response includes the current leader.
const LEADER_SINCE: i16 = 10;
/// The position of the attributes in a batch, and the bit that marks a transactional batch.
const ATTRIBUTES_AT: usize = 21;
const TRANSACTIONAL: u16 = 1 << 4;
const NO_RECORDS: &str = "a Produce request has a partition without records";

/// A request after authorization and validation.
struct Admitted {
    request: ProduceRequest,
    /// The topics that the client may not write to. They are removed from the request.
    closed: Vec<TopicProduceData>,
    /// An error applies to all remaining partitions.
    acks: Result<Acks, ErrorCode>,
}

pub(super) async fn handle(call: &Call<'_>, request: ProduceRequest) -> HandlerResult {
    if lacks_records(&request) {
        return HandlerResult::Close(NO_RECORDS);
    }
    let admitted = Admitted::new(call, request);
    let results = match admitted.acks {
        Ok(acks) => {
            let request = to_domain(call, &admitted.request, acks);
            let guards = match admitted.request.transactional_id.as_deref() {
                Some(id) => {
                    let within =
                        InTransaction { id: Arc::from(id), is_v2: call.version >= TRANSACTIONS_V2_SINCE };
                    let transactions = call.frontend.node.coordinators.transactions();
                    // Boxed, so that the future of a non-transactional request stays small.
                    Box::pin(transactions.admit_batches(&within, &request.partitions)).await
                }
                None => Vec::new(),
            };
            match needs_validation(call, &admitted.request) {
                true => Box::pin(append_validated(call, request, guards)).await,
                false => call.frontend.node.broker.append(request, &guards).replies().await,
            }
        }
        Err(error) => refuse_all(&admitted.request, error),
    };
    admitted.respond(call, results)
}

/// Replaces [`handle`] for a request that a cluster link forwards or refuses, so that other requests pay nothing for links.
pub(super) async fn handle_relayed(
    call: &Call<'_>,
    relay: &Relay<'_>,
    request: ProduceRequest,
) -> HandlerResult {
    if lacks_records(&request) {
        return HandlerResult::Close(NO_RECORDS);
    }
    let relayed = Relayed::send(call, relay, request, &mut Connections::default()).await;
    relayed.respond(call, relay).await
}

/// A request whose batches for linked topics were passed to the relay.
pub(crate) struct Relayed {
    admitted: Admitted,
    /// One entry per partition; `None` where the relay has the result.
    results: Vec<Option<ProducedPartition>>,
    forwarded: ForwardedBatches,
}

impl Relayed {
    /// Authorizes a request, forwards the batches of linked topics, and appends the others.
    pub(crate) async fn send(
        call: &Call<'_>,
        relay: &Relay<'_>,
        request: ProduceRequest,
        connections: &mut Connections,
    ) -> Relayed {
        let (admitted, view) = (Admitted::new(call, request), call.view());
        let mut local = to_domain(call, &admitted.request, admitted.acks.unwrap_or(Acks::All));
        let (mut linked, mut local_positions, mut results) = (Vec::new(), Vec::new(), Vec::new());
        for (position, batch) in std::mem::take(&mut local.partitions).into_iter().enumerate() {
            let topic = match &batch.topic {
                TopicKey::Name(name) => view.topic(name),
                TopicKey::Id(id) => view.topic_by_id(*id),
            };
            results.push(match (admitted.acks, topic) {
                (Err(error), _) => Some(ProducedPartition::refused(error, None)),
                (_, None) => Some(ProducedPartition::refused(batch.topic.unknown(), None)),
                (_, Some(topic)) if relay.handles(&topic.name) => {
                    let mut rejection = None;
                    if topic.config.validates_schemas() {
                        rejection = Box::pin(call.frontend.node.registry.validate(topic, &batch.records)).await.err();
                    }
                    if rejection.is_none() {
                        linked.push(((topic.name.clone(), batch.partition), batch.records));
                    }
                    rejection
                }
                _ if admitted.request.transactional_id.is_some() => {
                    let reason = "The source of the cluster link coordinates transactions, and the topic is not linked.";
                    Some(ProducedPartition::refused(ErrorCode::POLICY_VIOLATION, Some(reason.to_owned())))
                }
                _ => {
                    local_positions.push(position);
                    local.partitions.push(batch);
                    None
                }
            });
        }
        let forwarded = relay.send_batches(&admitted.request, call.version, linked, connections).await;
        if !local_positions.is_empty() {
            let appended = Box::pin(append_validated(call, local, Vec::new())).await;
            for (position, result) in local_positions.into_iter().zip(appended) {
                results[position] = Some(result);
            }
        }
        Relayed { admitted, results, forwarded }
    }

    /// Waits for the source and builds the response.
    pub(crate) async fn respond(self, call: &Call<'_>, relay: &Relay<'_>) -> HandlerResult {
        let mut forwarded = relay.await_batches(self.forwarded).await.into_iter();
        if relay.has_version_mismatch() {
            return HandlerResult::Close(super::linked::VERSION_MISMATCH);
        }
        let results = self.results.into_iter().filter_map(|result| result.or_else(|| forwarded.next()));
        let mut result = self.admitted.respond(call, results.collect());
        relay.add_throttle_time(&mut result);
        result
    }
}

/// Whether the request has a topic with schema validation. It uses the controller's view, which is never older than a partition.
#[inline]
fn needs_validation(call: &Call<'_>, request: &ProduceRequest) -> bool {
    call.frontend.node.broker.partitions().validates_schemas() && {
        let view = call.frontend.node.controller.view();
        let topic = |it: &TopicProduceData| {
            if call.version >= BY_ID_SINCE { view.topic_by_id(it.topic_id) } else { view.topic(&it.name) }
        };
        request.topic_data.iter().filter_map(topic).any(|it| it.config.validates_schemas())
    }
}

/// Appends the batches whose schema IDs are registered, and rejects the others.
async fn append_validated(
    call: &Call<'_>,
    request: broker::ProduceRequest,
    mut guards: Vec<Result<Option<broker::Guard>, ErrorCode>>,
) -> Vec<ProducedPartition> {
    let (node, mut rejections) = (&call.frontend.node, Vec::<(usize, ProducedPartition)>::new());
    let view = node.controller.view();
    guards.resize(request.partitions.len(), Ok(None));
    for (index, (batch, guard)) in request.partitions.iter().zip(&mut guards).enumerate() {
        let topic = match &batch.topic {
            TopicKey::Name(name) => view.topic(name),
            TopicKey::Id(id) => view.topic_by_id(*id),
        };
        let Some(topic) = topic.filter(|it| it.config.validates_schemas() && guard.is_ok()) else { continue };
        // An unavailable registry is waited for once per request.
        let outcome = match rejections.last().filter(|it| it.1.error.is_retriable()) {
            Some((_, unavailable)) => Err(unavailable.clone()),
            None => node.registry.validate(topic, &batch.records).await,
        };
        if let Err(rejection) = outcome {
            *guard = Err(rejection.error);
            rejections.push((index, rejection));
        }
    }
    let mut results = node.broker.append(request, &guards).replies().await;
    for (index, rejection) in rejections {
        results[index] = rejection;
    }
    results
}

/// Whether a request can be appended together with others, because its appends need no prior remote call.
pub(crate) fn can_join(call: &Call<'_>, request: &ProduceRequest) -> bool {
    let is_open = || call.frontend.node.coordinators.transactions().are_within_open(&batches(call, request));
    !lacks_records(request)
        && !needs_validation(call, request)
        && (request.transactional_id.is_none() || is_open())
}

/// Appends the batches of requests that satisfy [`can_join`]. Returns their responses, which must be awaited in order.
pub(crate) fn handle_together<'a>(
    frontend: &'a Frontend,
    requests: impl Iterator<Item = (Call<'a>, ProduceRequest)>,
) -> impl Iterator<Item = impl Future<Output = HandlerResult>> {
    let admitted: Vec<_> = requests.map(|(call, request)| (Admitted::new(&call, request), call)).collect();
    let for_broker =
        admitted.iter().filter_map(|(one, call)| Some(to_domain(call, &one.request, one.acks.ok()?)));
    let mut productions = frontend.node.broker.produce_together(for_broker.collect()).into_iter();
    admitted.into_iter().map(move |(one, call)| {
        let production = one.acks.and_then(|_| productions.next().ok_or(ErrorCode::UNKNOWN_SERVER_ERROR));
        async move {
            let results = match production {
                Ok(production) => production.replies().await,
                Err(error) => refuse_all(&one.request, error),
            };
            one.respond(&call, results)
        }
    })
}

impl Admitted {
    fn new(call: &Call<'_>, mut request: ProduceRequest) -> Admitted {
        let may_transact = |id: &Str| call.permissions().on_transactional_id(AclOperation::Write, id);
        if partitions(&request).any(is_transactional)
            && !request.transactional_id.as_ref().is_some_and(may_transact)
        {
            let acks = Err(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
            return Admitted { request, closed: Vec::new(), acks };
        }
        let closed = call.take_refused_topics(AclOperation::Write, &mut request.topic_data, |topic| {
            (&topic.name, topic.topic_id)
        });
        let acks = match request.acks {
            -1 => Ok(Acks::All),
            0 => Ok(Acks::None),
            1 => Ok(Acks::Leader),
            _ => Err(ErrorCode::INVALID_REQUIRED_ACKS),
        };
        Admitted { request, closed, acks }
    }

    /// Builds the response, given one result for each partition that remains in the request.
    fn respond(self, call: &Call<'_>, results: Vec<ProducedPartition>) -> HandlerResult {
        let Admitted { request, closed, .. } = self;
        let bytes =
            || partitions(&request).filter_map(|partition| partition.records.as_ref()).map(Bytes::len).sum();
        let wait_ms = call.frontend.quotas.produced(call.client(), bytes);
        if request.acks == 0 {
            return match !closed.is_empty() || results.iter().any(|result| result.error.is_error()) {
                // With acks=0, closing the connection is the only way to report the failure.
                true => HandlerResult::Close("a Produce request with acks=0 failed"),
                false => HandlerResult::NoResponse(wait_ms),
            };
        }
        let mut response = to_wire(call, request, results);
        response.throttle_time_ms = wait_ms;
        response.responses.extend(closed.into_iter().map(|topic| refuse(call, topic)));
        HandlerResult::Response(Response::from(response))
    }
}

fn partitions(request: &ProduceRequest) -> impl Iterator<Item = &PartitionProduceData> {
    request.topic_data.iter().flat_map(|topic| &topic.partition_data)
}

fn lacks_records(request: &ProduceRequest) -> bool {
    partitions(request).any(|partition| partition.records.is_none())
}

/// The result for a topic that the client may not write to.
fn refuse(call: &Call<'_>, topic: TopicProduceData) -> TopicProduceResponse {
    let refused = || ProducedPartition::refused(ErrorCode::TOPIC_AUTHORIZATION_FAILED, None);
    let partitions = topic.partition_data.iter();
    TopicProduceResponse {
        partition_responses: partitions
            .map(|partition| partition_response(call, partition.index, refused()))
            .collect(),
        name: topic.name,
        topic_id: topic.topic_id,
    }
}

fn is_transactional(partition: &PartitionProduceData) -> bool {
    let records: &[u8] = partition.records.as_deref().unwrap_or_default();
    let attributes = records.get(ATTRIBUTES_AT..).and_then(|rest| rest.first_chunk());
    attributes.is_some_and(|attributes| u16::from_be_bytes(*attributes) & TRANSACTIONAL != 0)
}

fn refuse_all(request: &ProduceRequest, error: ErrorCode) -> Vec<ProducedPartition> {
    partitions(request).map(|_| ProducedPartition::refused(error, None)).collect()
}

fn batches(call: &Call<'_>, request: &ProduceRequest) -> Vec<ProducePartition> {
    let view = call.view();
    let partitions = request.topic_data.iter().flat_map(|topic| {
        let key = topics::key(&view, call.version >= BY_ID_SINCE, &topic.name, topic.topic_id);
        topic.partition_data.iter().map(move |partition| ProducePartition {
            topic: key.clone(),
            partition: partition.index,
            records: partition.records.clone().unwrap_or_else(Bytes::new),
        })
    });
    partitions.collect()
}

fn to_domain(call: &Call<'_>, request: &ProduceRequest, acks: Acks) -> broker::ProduceRequest {
    broker::ProduceRequest {
        acks,
        timeout_ms: request.timeout_ms,
        allows_zstd: call.version >= ZSTD_SINCE,
        identities: call.peer.identities.clone(),
        partitions: batches(call, request),
    }
}

/// Builds the response. `results` are in request order.
fn to_wire(call: &Call<'_>, request: ProduceRequest, results: Vec<ProducedPartition>) -> ProduceResponse {
    let view = call.view();
    let mut results = results.into_iter();
    let mut leaders = Vec::new();
    let mut responses = Vec::with_capacity(request.topic_data.len());
    for topic in request.topic_data {
        let key = topics::key(&view, call.version >= BY_ID_SINCE, &topic.name, topic.topic_id);
        let partitions = topic.partition_data.iter().zip(&mut results);
        let partition_responses = partitions
            .map(|(partition, mut result)| {
                let known = result.current_leader;
                result.current_leader =
                    nodes::leader(call, &view, result.error, known, &key, partition.index);
                if let Some((leader, _)) = result.current_leader
                    && !leaders.contains(&leader)
                {
                    leaders.push(leader);
                }
                partition_response(call, partition.index, result)
            })
            .collect();
        responses.push(TopicProduceResponse {
            name: topic.name,
            topic_id: topic.topic_id,
            partition_responses,
        });
    }
    let node_endpoints = leaders
        .into_iter()
        .filter(|_| call.version >= LEADER_SINCE)
        .filter_map(|leader| nodes::one(&view, &call.peer.listener, leader))
        .map(|node| NodeEndpoint { node_id: node.id, host: node.host, port: node.port, rack: node.rack });
    ProduceResponse { responses, node_endpoints: node_endpoints.collect(), ..Default::default() }
}

fn partition_response(call: &Call<'_>, index: i32, result: ProducedPartition) -> PartitionProduceResponse {
    let current_leader = match result.current_leader {
        Some((leader_id, leader_epoch)) if call.version >= LEADER_SINCE => {
            LeaderIdAndEpoch { leader_id, leader_epoch }
        }
        _ => LeaderIdAndEpoch::default(),
    };
    let record_errors = result.record_errors.into_iter().map(|(batch_index, message)| {
        BatchIndexAndErrorMessage { batch_index, batch_index_error_message: Some(text(message)) }
    });
    PartitionProduceResponse {
        index,
        error_code: for_version(result.error, ApiKey::Produce, call.version),
        base_offset: result.base_offset,
        log_append_time_ms: result.log_append_time_ms,
        log_start_offset: result.log_start_offset,
        record_errors: record_errors.collect(),
        error_message: result.message.map(text),
        current_leader,
    }
}
