//! CreateTopics: responds once the topic is in every view on this node, including the one that its partitions follow
//! (docs/compatibility/kafka.md, 2.35).
use super::Call;
use crate::errors::Failure;
use crate::quotas::Mutations;
use controller::admin::{CreatedTopic, NewTopic, collide};
use controller::config::{ConfigEntry, describe_topic};
use futures_util::future::join_all;
use kafka_wire::messages::create_topics::{CreatableTopic, CreatableTopicConfigs, CreatableTopicResult};
use kafka_wire::messages::{CreateTopicsRequest, CreateTopicsResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;
use std::collections::HashMap;
use std::time::Duration;

/// How long to wait for a change to become visible if the request has no timeout.
const TIMEOUT_MS: u64 = 5_000;

/// How many topics of a request are created or deleted concurrently. Building a cluster view is linear in the number of topics,
/// and concurrent changes share one view.
pub(super) const AT_A_TIME: usize = 200;

/// The maximum number of config entries in one response. Further topics are returned without their configuration.
const ENTRIES_MAX: usize = 500_000;

/// The first version that supports THROTTLING_QUOTA_EXCEEDED.
const STRICT_SINCE: i16 = 6;

/// How long to wait for a change to become visible, given the request's timeout.
pub(super) fn time_limit_ms(timeout_ms: i32) -> u64 {
    u64::try_from(timeout_ms).ok().filter(|ms| *ms > 0).unwrap_or(TIMEOUT_MS)
}

pub(super) async fn handle(call: &Call<'_>, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let mut times: HashMap<Str, usize> = HashMap::new();
    for topic in &request.topics {
        *times.entry(topic.name.clone()).or_default() += 1;
    }
    let permissions = call.permissions();
    let mut mutations = call.mutations(STRICT_SINCE);
    let (timeout_ms, validate_only) = (time_limit_ms(request.timeout_ms), request.validate_only);
    let mut entries_left = ENTRIES_MAX;
    let mut topics = Vec::with_capacity(times.len());
    let mut wanted = request.topics.into_iter().peekable();
    while wanted.peek().is_some() {
        let mut admitted: Vec<(Str, Result<NewTopic, Failure>)> = Vec::new();
        // A name that collides with an earlier one waits until that topic exists, and is then rejected.
        while admitted.len() < AT_A_TIME
            && let Some(topic) =
                wanted.next_if(|next| !admitted.iter().any(|(name, _)| collide(name, &next.name)))
        {
            let name = topic.name.clone();
            let validated = match times.remove(&name) {
                None => continue,
                Some(1) if !permissions.on_cluster_or_topic(AclOperation::Create, &name) => {
                    Err(Failure::from(ErrorCode::TOPIC_AUTHORIZATION_FAILED))
                }
                Some(1) => admit(call, topic, validate_only, &mut mutations).await,
                Some(_) => {
                    Err(Failure::new(ErrorCode::INVALID_REQUEST, "Found multiple entries for this topic."))
                }
            };
            admitted.push((name, validated));
        }
        let creating = admitted.into_iter().map(|(name, validated)| async move {
            (name, create(call, validated, validate_only, timeout_ms).await)
        });
        for (name, created) in join_all(creating).await {
            let is_open = permissions.without_denial_log().on_topic(AclOperation::DescribeConfigs, &name);
            topics.push(match created {
                Ok(created) if !is_open => without_settings(name, &created),
                created => to_wire(call, name, created, &mut entries_left),
            });
        }
    }
    CreateTopicsResponse { topics, throttle_time_ms: mutations.wait_ms() }
}

/// Returns the topic to create, unless the client's quota is exhausted.
async fn admit(
    call: &Call<'_>,
    topic: CreatableTopic,
    validate_only: bool,
    mutations: &mut Mutations<'_>,
) -> Result<NewTopic, Failure> {
    let topic = NewTopic {
        name: topic.name.to_string(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: topic
            .assignments
            .into_iter()
            .map(|assignment| (assignment.partition_index, assignment.broker_ids))
            .collect(),
        configs: topic
            .configs
            .into_iter()
            .map(|config| (String::from(config.name), config.value.map(String::from)))
            .collect(),
    };
    if !validate_only && mutations.are_limited() {
        // An invalid request does not consume quota.
        mutations
            .take(call.frontend.node.controller.create_topic(&topic, true, TIMEOUT_MS).await?.partitions)?;
    }
    Ok(topic)
}

async fn create(
    call: &Call<'_>,
    admitted: Result<NewTopic, Failure>,
    validate_only: bool,
    timeout_ms: u64,
) -> Result<CreatedTopic, Failure> {
    let topic = admitted?;
    call.destination()
        .create_topic(&topic, validate_only, create_here(call, &topic, validate_only, timeout_ms))
        .await
}

async fn create_here(
    call: &Call<'_>,
    topic: &NewTopic,
    validate_only: bool,
    timeout_ms: u64,
) -> Result<CreatedTopic, Failure> {
    let created = call.frontend.node.controller.create_topic(topic, validate_only, timeout_ms).await?;
    if !validate_only {
        let shows = |view: &std::sync::Arc<controller::ClusterView>| {
            view.topic(&created.name).is_some_and(|topic| {
                topic.id == created.id && topic.partitions.iter().all(|partition| partition.leader >= 0)
            })
        };
        call.frontend.wait_for_view(Duration::from_millis(timeout_ms), shows).await;
    }
    Ok(created)
}

/// The result for a client that may create the topic but not describe its configuration, which includes the partition count and
/// replication factor.
fn without_settings(name: Str, created: &CreatedTopic) -> CreatableTopicResult {
    CreatableTopicResult {
        name,
        topic_id: created.id,
        topic_config_error_code: ErrorCode::TOPIC_AUTHORIZATION_FAILED,
        configs: Some(Vec::new()),
        ..Default::default()
    }
}

fn to_wire(
    call: &Call<'_>,
    name: Str,
    created: Result<CreatedTopic, Failure>,
    entries_left: &mut usize,
) -> CreatableTopicResult {
    match created {
        Ok(created) => {
            let broker = call.view().broker_config.clone();
            let factor = created.replication_factor.unsigned_abs().into();
            let mut entries = describe_topic(&broker, &created.overrides, factor, None);
            entries.truncate(*entries_left);
            *entries_left -= entries.len();
            CreatableTopicResult {
                name,
                topic_id: created.id,
                num_partitions: created.partitions,
                replication_factor: created.replication_factor,
                configs: Some(entries.into_iter().map(config).collect()),
                ..Default::default()
            }
        }
        Err(failure) => CreatableTopicResult {
            name,
            error_code: failure.code,
            error_message: failure.message,
            configs: Some(Vec::new()),
            ..Default::default()
        },
    }
}

fn config(entry: ConfigEntry) -> CreatableTopicConfigs {
    CreatableTopicConfigs {
        name: Str::from(entry.name),
        value: entry.value.map(Str::from),
        read_only: entry.read_only,
        config_source: entry.source.code(),
        is_sensitive: entry.is_sensitive,
    }
}
