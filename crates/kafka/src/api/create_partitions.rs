//! CreatePartitions: adds partitions to topics (KIP-195).
use super::Call;
use super::create_topics::time_limit_ms;
use crate::errors::Failure;
use crate::quotas::Mutations;
use controller::ClusterView;
use kafka_wire::messages::create_partitions::{CreatePartitionsTopic, CreatePartitionsTopicResult};
use kafka_wire::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

/// The first version that supports THROTTLING_QUOTA_EXCEEDED.
const STRICT_SINCE: i16 = 3;

pub(super) async fn handle(call: &Call<'_>, request: CreatePartitionsRequest) -> CreatePartitionsResponse {
    let mut times: HashMap<Str, usize> = HashMap::new();
    for topic in &request.topics {
        *times.entry(topic.name.clone()).or_default() += 1;
    }
    let permissions = call.permissions();
    let mut mutations = call.mutations(STRICT_SINCE);
    let mut seen = HashSet::new();
    let mut results = Vec::with_capacity(times.len());
    for topic in request.topics {
        if !seen.insert(topic.name.clone()) {
            continue;
        }
        let grown = match times.get(&topic.name) {
            Some(1) if !permissions.on_topic(AclOperation::Alter, &topic.name) => {
                Err(Failure::from(ErrorCode::TOPIC_AUTHORIZATION_FAILED))
            }
            Some(1) => {
                let timeout_ms = time_limit_ms(request.timeout_ms);
                grow(call, &topic, request.validate_only, timeout_ms, &mut mutations).await
            }
            _ => Err(Failure::new(ErrorCode::INVALID_REQUEST, "Duplicate topic in request.")),
        };
        let failure = grown.err();
        results.push(CreatePartitionsTopicResult {
            name: topic.name,
            error_code: failure.as_ref().map_or(ErrorCode::NONE, |failure| failure.code),
            error_message: failure.and_then(|failure| failure.message),
        });
    }
    CreatePartitionsResponse { results, throttle_time_ms: mutations.wait_ms() }
}

async fn grow(
    call: &Call<'_>,
    topic: &CreatePartitionsTopic,
    validate_only: bool,
    timeout_ms: u64,
    mutations: &mut Mutations<'_>,
) -> Result<(), Failure> {
    let assignments: Option<Vec<Vec<i32>>> = topic
        .assignments
        .as_ref()
        .map(|assignments| assignments.iter().map(|assignment| assignment.broker_ids.clone()).collect());
    let controller = &call.frontend.node.controller;
    let (name, count) = (&*topic.name, topic.count);
    if !validate_only && mutations.are_limited() {
        let present = controller.view().topic(name).map_or(0, |topic| topic.partitions.len() as i32);
        // Validate first, so that an invalid request does not consume quota.
        controller.create_partitions(name, count, assignments.as_deref(), true, timeout_ms).await?;
        mutations.take(count.saturating_sub(present))?;
    }
    let local = async {
        controller.create_partitions(name, count, assignments.as_deref(), validate_only, timeout_ms).await?;
        if !validate_only {
            let shows = |view: &Arc<ClusterView>| {
                view.partition(name, count - 1).is_some_and(|last| last.leader >= 0)
            };
            call.frontend.wait_for_view(Duration::from_millis(timeout_ms), shows).await;
        }
        Ok(())
    };
    call.destination().create_partitions(name, count, validate_only, local).await
}
