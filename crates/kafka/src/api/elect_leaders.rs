//! ElectLeaders: preferred and unclean elections on request (KIP-183, KIP-460).
use super::Call;
use super::create_topics::time_limit_ms;
use super::topics;
use crate::errors::Failure;
use controller::admin::{ElectionKind, ElectionResult};
use kafka_wire::messages::elect_leaders::{PartitionResult, ReplicaElectionResult};
use kafka_wire::messages::{ElectLeadersRequest, ElectLeadersResponse};
use kafka_wire::{ErrorCode, Str};
use std::sync::Arc;

/// The first version with a top-level error code.
const OWN_ERROR_SINCE: i16 = 1;
/// Election types.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

pub(super) async fn handle(call: &Call<'_>, request: ElectLeadersRequest) -> ElectLeadersResponse {
    match elect(call, &request).await {
        Ok(results) => {
            ElectLeadersResponse { replica_election_results: to_wire(results), ..Default::default() }
        }
        Err(failure) => refused(call, request, failure),
    }
}

async fn elect(call: &Call<'_>, request: &ElectLeadersRequest) -> Result<Vec<ElectionResult>, Failure> {
    let kind = match request.election_type {
        PREFERRED => ElectionKind::Preferred,
        UNCLEAN => ElectionKind::Unclean,
        other => {
            let reason = format!("Unknown election type {other}.");
            return Err(Failure::new(ErrorCode::INVALID_REQUEST, reason));
        }
    };
    let view = call.view();
    let wanted = request.topic_partitions.as_ref().map(|wanted| {
        wanted.iter().map(|topic| (topics::name(&view, &topic.topic), topic.partitions.clone())).collect()
    });
    let controller = &call.frontend.node.controller;
    Ok(controller.elect_leaders(kind, wanted, time_limit_ms(request.timeout_ms)).await?)
}

fn to_wire(results: Vec<ElectionResult>) -> Vec<ReplicaElectionResult> {
    let items = results.into_iter().map(|ElectionResult { topic, partition, result }| {
        let failure = result.err().map(Failure::from);
        (topic, partition_result(partition, failure.as_ref()))
    });
    topics::group(items, |topic: Arc<str>, partition_result| ReplicaElectionResult {
        topic: Str::from(&*topic),
        partition_result,
    })
}

fn partition_result(partition_id: i32, failure: Option<&Failure>) -> PartitionResult {
    PartitionResult {
        partition_id,
        error_code: failure.map_or(ErrorCode::NONE, |failure| failure.code),
        error_message: failure.and_then(|failure| failure.message.clone()),
    }
}

/// The response when the whole request fails. Version 0 reports the error for each partition.
pub(super) fn refused(
    call: &Call<'_>,
    request: ElectLeadersRequest,
    failure: Failure,
) -> ElectLeadersResponse {
    let topics = request.topic_partitions.unwrap_or_default().into_iter();
    let replica_election_results = topics.map(|topic| ReplicaElectionResult {
        partition_result: topic.partitions.iter().map(|id| partition_result(*id, Some(&failure))).collect(),
        topic: topic.topic,
    });
    ElectLeadersResponse {
        error_code: if call.version >= OWN_ERROR_SINCE { failure.code } else { ErrorCode::NONE },
        replica_election_results: replica_election_results.collect(),
        ..Default::default()
    }
}
