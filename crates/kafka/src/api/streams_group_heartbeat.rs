//! StreamsGroupHeartbeat: a Kafka Streams thread joins, stays in or leaves a group, and receives its tasks (KIP-1071). Missing
//! internal topics are created with the member's permissions.
use super::Call;
use crate::errors::{Failure, text};
use controller::admin::{AdminError, NewTopic};
use coordinators::groups::{Client, StreamsReply, topology_topics};
use kafka_wire::ErrorCode;
use kafka_wire::messages::streams_group_heartbeat::{KeyValue, TopicInfo};
use kafka_wire::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use security::authorizer::AclOperation;

/// The maximum number of topics that one heartbeat creates. The next heartbeat follows after [`SHORT_HEARTBEAT_MS`] and
/// continues.
const CREATIONS_MAX: usize = 16;
const SHORT_HEARTBEAT_MS: i32 = 250;

/// How long a heartbeat waits for a topic to become visible.
const CREATION_TIMEOUT_MS: u64 = 1_000;

pub(super) async fn handle(
    call: &Call<'_>,
    request: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    beat(call, request).await.unwrap_or_else(|failure| StreamsGroupHeartbeatResponse {
        error_code: failure.code,
        error_message: failure.message,
        status: Some(Vec::new()),
        ..Default::default()
    })
}

async fn beat(
    call: &Call<'_>,
    request: StreamsGroupHeartbeatRequest,
) -> Result<StreamsGroupHeartbeatResponse, Failure> {
    let permissions = call.permissions();
    if !permissions.on_group(AclOperation::Read, &request.group_id) {
        return Err(ErrorCode::GROUP_AUTHORIZATION_FAILED.into());
    }
    let subtopologies = request.topology.as_ref().map_or(&[][..], |topology| &topology.subtopologies);
    if !topology_topics(subtopologies).all(|name| permissions.on_topic(AclOperation::Describe, name)) {
        return Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED.into());
    }
    let client = Client { id: call.client_id(), host: &call.peer.host };
    let StreamsReply { mut response, missing } =
        call.destination().streams_heartbeat(&request, client, || check_creations(call, &request)).await?;
    let mut failures = Vec::new();
    for topic in missing.iter().take(CREATIONS_MAX) {
        failures.extend(create(call, topic).await.err().map(|why| format!("{} ({why})", topic.name)));
    }
    if failures.is_empty() && !missing.is_empty() {
        response.heartbeat_interval_ms = response.heartbeat_interval_ms.min(SHORT_HEARTBEAT_MS);
    }
    if let Some(status) = response.status.iter_mut().flatten().last().filter(|_| !failures.is_empty()) {
        status.status_detail =
            text(format!("{}; Creation failed: {}.", status.status_detail, failures.join(", ")));
    }
    Ok(response)
}

/// The source of a cluster link creates missing internal topics with the link's permissions, so the member's are checked first.
fn check_creations(call: &Call<'_>, request: &StreamsGroupHeartbeatRequest) -> Result<(), Failure> {
    let (view, permissions) = (call.view(), call.permissions());
    for subtopology in request.topology.iter().flat_map(|it| &it.subtopologies) {
        for TopicInfo { name, .. } in
            subtopology.state_changelog_topics.iter().chain(&subtopology.repartition_source_topics)
        {
            if view.topic(name).is_none() && !permissions.on_cluster_or_topic(AclOperation::Create, name) {
                return Err(Failure::new(
                    ErrorCode::TOPIC_AUTHORIZATION_FAILED,
                    format!("Unauthorized to CREATE on the topic {name}."),
                ));
            }
        }
    }
    Ok(())
}

/// Creates an internal topic, or returns the reason for the failure.
async fn create(call: &Call<'_>, wanted: &TopicInfo) -> Result<(), String> {
    if !call.permissions().on_cluster_or_topic(AclOperation::Create, &wanted.name) {
        return Err("Unauthorized to CREATE on the topic".to_owned());
    }
    let setting = |config: &KeyValue| (config.key.to_string(), Some(config.value.to_string()));
    let topic = NewTopic {
        name: wanted.name.to_string(),
        partitions: wanted.partitions,
        replication_factor: if wanted.replication_factor == 0 { -1 } else { wanted.replication_factor },
        assignments: Vec::new(),
        configs: wanted.topic_configs.iter().map(setting).collect(),
    };
    if call.mutations(0).take(topic.partitions).is_err() {
        return Err("the controller mutation quota is exceeded".to_owned());
    }
    match call.frontend.node.controller.create_topic(&topic, false, CREATION_TIMEOUT_MS).await {
        // Another member created the topic first, or its creation is still in progress.
        Ok(_) | Err(AdminError::TopicExists(_) | AdminError::RequestTimedOut(_)) => Ok(()),
        Err(error) => Err(error.to_string()),
    }
}
