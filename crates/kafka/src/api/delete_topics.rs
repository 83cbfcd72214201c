//! DeleteTopics: by name, or from version 6 on by id.
use super::Call;
use super::create_topics::{AT_A_TIME, time_limit_ms};
use crate::access::Permissions;
use crate::errors::Failure;
use controller::admin::AdminError;
use controller::view::ClusterView;
use futures_util::future::join_all;
use kafka_wire::messages::delete_topics::{DeletableTopicResult, DeleteTopicState};
use kafka_wire::messages::{DeleteTopicsRequest, DeleteTopicsResponse};
use kafka_wire::{ErrorCode, Str, Uuid};
use security::authorizer::AclOperation;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// The first version that names topics by id, too.
const BY_ID_SINCE: i16 = 6;
/// The first version that supports TOPIC_DELETION_DISABLED.
const DELETION_DISABLED_SINCE: i16 = 3;

/// The first version that supports THROTTLING_QUOTA_EXCEEDED.
const STRICT_SINCE: i16 = 5;

pub(super) async fn handle(call: &Call<'_>, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let wanted: Vec<DeleteTopicState> = match call.version >= BY_ID_SINCE {
        true => request.topics,
        false => {
            let named = |name| DeleteTopicState { name: Some(name), topic_id: Uuid::nil() };
            request.topic_names.into_iter().map(named).collect()
        }
    };
    let (view, permissions) = (call.view(), call.permissions());
    // A topic that is listed twice is rejected: the request is ambiguous, and deletion cannot be undone.
    let mut counts: HashMap<(Option<Str>, Uuid), usize> = HashMap::new();
    for DeleteTopicState { name, topic_id } in &wanted {
        *counts.entry((name.clone(), *topic_id)).or_default() += 1;
    }
    let mut mutations = call.mutations(STRICT_SINCE);
    let mut admitted = Vec::with_capacity(wanted.len());
    for DeleteTopicState { name, topic_id } in wanted {
        let Some(count) = counts.remove(&(name.clone(), topic_id)) else { continue };
        let resolved = match count {
            1 => resolve(&view, &permissions, name.clone(), topic_id),
            _ if topic_id.is_nil() => Err(Failure::new(ErrorCode::INVALID_REQUEST, "Duplicate topic name.")),
            _ => Err(Failure::new(ErrorCode::INVALID_REQUEST, "Duplicate topic id.")),
        };
        let name = resolved.as_ref().map_or(name, |(name, _)| Some(name.clone()));
        let paid = resolved.and_then(|(name, id)| {
            if let Some(topic) = view.topic(&name).filter(|_| view.broker_config.topics.delete_enable) {
                mutations.take(topic.partitions.len() as i32)?;
            }
            Ok((name, id))
        });
        admitted.push((DeletableTopicResult { name, topic_id, ..Default::default() }, paid));
    }
    let (timeout_ms, mut responses) = (time_limit_ms(request.timeout_ms), Vec::with_capacity(admitted.len()));
    let mut admitted = admitted.into_iter().peekable();
    while admitted.peek().is_some() {
        let deleting = admitted.by_ref().take(AT_A_TIME).map(|(result, paid)| async move {
            match delete(call, paid, timeout_ms).await {
                Ok(()) => result,
                Err(failure) => DeletableTopicResult {
                    error_code: failure.code,
                    error_message: failure.message,
                    ..result
                },
            }
        });
        responses.extend(join_all(deleting).await);
    }
    DeleteTopicsResponse { responses, throttle_time_ms: mutations.wait_ms() }
}

/// Resolves the name of a topic to delete, and its ID if the request has one. An unauthorized client never learns a name that it
/// did not supply.
fn resolve(
    view: &ClusterView,
    permissions: &Permissions<'_>,
    name: Option<Str>,
    topic_id: Uuid,
) -> Result<(Str, Option<Uuid>), Failure> {
    let closed = || Failure::from(ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    let is_open = |name: &str| permissions.on_cluster_or_topic(AclOperation::Delete, name);
    match (name, topic_id.is_nil()) {
        (Some(name), true) => {
            if is_open(&name) {
                Ok((name, None))
            } else if view.topic(&name).is_none() && permissions.on_topic(AclOperation::Describe, &name) {
                Err(Failure::from(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION))
            } else {
                Err(closed())
            }
        }
        (None, false) => {
            let topic = view.topic_by_id(topic_id).ok_or(AdminError::UnknownTopicId(topic_id))?;
            if is_open(&topic.name) { Ok((Str::from(&*topic.name), Some(topic_id))) } else { Err(closed()) }
        }
        (Some(_), false) => {
            let reason = "Topic name and topic ID can not both be specified.";
            Err(Failure::new(ErrorCode::INVALID_REQUEST, reason))
        }
        (None, true) => {
            let reason = "Neither topic name nor id were specified.";
            Err(Failure::new(ErrorCode::INVALID_REQUEST, reason))
        }
    }
}

async fn delete(
    call: &Call<'_>,
    admitted: Result<(Str, Option<Uuid>), Failure>,
    timeout_ms: u64,
) -> Result<(), Failure> {
    let (name, id) = admitted?;
    call.destination().delete_topic(&name, delete_here(call, &name, id, timeout_ms)).await
}

async fn delete_here(call: &Call<'_>, name: &str, id: Option<Uuid>, timeout_ms: u64) -> Result<(), Failure> {
    let to_delete = id.or_else(|| call.view().topic(name).map(|topic| topic.id));
    match call.frontend.node.controller.delete_topic(name, id, timeout_ms).await {
        Ok(()) => {
            let gone =
                |view: &Arc<ClusterView>| view.topic(name).is_none_or(|topic| Some(topic.id) != to_delete);
            call.frontend.wait_for_view(Duration::from_millis(timeout_ms), gone).await;
            Ok(())
        }
        Err(AdminError::TopicDeletionDisabled) if call.version < DELETION_DISABLED_SINCE => {
            Err(Failure::from(ErrorCode::INVALID_REQUEST))
        }
        Err(error) => Err(Failure::from(error)),
    }
}
