//! Requests about the cluster link, an extension of AlterPartitionReassignments.
//!
//! They require Alter on the cluster, like that API. Naming a source requires a super user, because nodes then read a file, send
//! its credentials to that address, and accept ACLs and znodes from there.
use super::Call;
use crate::errors::Failure;
use bytes::Bytes;
use controller::layout;
use controller::link::{LinkRequest, LinkStatus, ZnodePaths};
use kafka_wire::ErrorCode;
use kafka_wire::messages::AlterPartitionReassignmentsRequest;
use security::authorizer::AclOperation;

/// Returns the response as JSON.
pub(super) async fn alter(
    call: &Call<'_>,
    request: &AlterPartitionReassignmentsRequest,
) -> Result<Bytes, Failure> {
    let invalid = |reason: String| Failure::new(ErrorCode::INVALID_REQUEST, reason);
    if request.balancer_action != 0 || request.bucket_take_over != 0 || !request.topics.is_empty() {
        return Err(invalid("A link request cannot be combined with another request.".to_owned()));
    }
    let mut request: LinkRequest = layout::decode("link request", "", &request.link_request_json)
        .map_err(|error| invalid(format!("The link request is invalid: {}", error.reason)))?;
    match &mut request {
        LinkRequest::Node { .. } if !call.peer.is_link => {
            return Err(ErrorCode::CLUSTER_AUTHORIZATION_FAILED.into());
        }
        LinkRequest::Start(options) | LinkRequest::Check(options) => {
            options.is_by_super_user = call.peer.subject.is_super();
            authorize_source(call)?;
        }
        LinkRequest::Update(_) => authorize_source(call)?,
        LinkRequest::Verify(options) if call.peer.subject.is_super() => options.znode_paths = ZnodePaths::All,
        LinkRequest::Verify(options) if is_unsecured(call) => options.znode_paths = ZnodePaths::Open,
        _ => {}
    }
    if !call.peer.is_link && !matches!(request, LinkRequest::Verify(_)) {
        tracing::info!(principal = %call.peer.subject.principal(), ?request, "received a cluster link request");
    }
    Ok(call.frontend.node.link.handle(request).await?)
}

/// The status for ListPartitionReassignments, without the topics, groups and transactions that the client may not describe.
pub(super) async fn status(call: &Call<'_>) -> Result<Bytes, Failure> {
    let json = call.frontend.node.link.handle(LinkRequest::Status).await?;
    let permissions = call.permissions().without_denial_log();
    // A client that may alter the cluster can grant itself any permission.
    if permissions.on_cluster(AclOperation::Alter) {
        return Ok(json);
    }
    let mut status: Option<LinkStatus> =
        layout::decode("link status", "", &json).map_err(|_| ErrorCode::UNKNOWN_SERVER_ERROR)?;
    if let Some(status) = &mut status {
        let is_visible = |topic: &str| permissions.on_topic(AclOperation::Describe, topic);
        status.partitions.retain(|it| is_visible(&it.topic));
        status.held_topics.retain(|topic, _| is_visible(topic));
        status.link.missing_topics.retain(|topic, _| is_visible(topic));
        status
            .link
            .missing_topics
            .values_mut()
            .for_each(|it| (it.error, it.is_name_rejected) = (None, false));
        status.direct_clients.retain(|it| {
            it.topic.as_deref().is_none_or(is_visible)
                && it.group.as_deref().is_none_or(|group| permissions.on_group(AclOperation::Describe, group))
        });
        (status.link.failover, status.link.command_config) = (None, None);
        // Messages can name any resource.
        for messages in [&mut status.errors, &mut status.warnings] {
            messages.truncate(1);
            messages.fill("the details require Alter on the cluster".to_owned());
        }
    }
    Ok(layout::encode(&status))
}

fn is_unsecured(call: &Call<'_>) -> bool {
    call.peer.can_be_node
        && !call.permissions().are_limited()
        && call.frontend.ensemble.config().client_policy.check(&call.peer.identities).is_ok()
}

fn authorize_source(call: &Call<'_>) -> Result<(), Failure> {
    if !is_unsecured(call) && !call.peer.subject.is_super() {
        let reason = "On a secured cluster, only a user in super.users can start, check or update a link.";
        return Err(Failure::new(ErrorCode::CLUSTER_AUTHORIZATION_FAILED, reason.to_owned()));
    }
    Ok(())
}
