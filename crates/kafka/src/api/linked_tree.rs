//! The requests of a standby for this cluster's znodes, in a tagged field of DescribeCluster.
//!
//! Reading needs the Kafka ACL of a consumer of `__znodes`. Fencing also needs that of a producer, and ALTER on the cluster.
use super::Call;
use ensemble::ZNODES_TOPIC;
use ensemble::link::{Chunk, Rejection, TreeRequest, TreeResponse};
use kafka_wire::messages::DescribeClusterResponse;
use security::authorizer::AclOperation;

/// A valid request has a cluster ID and a few numbers.
const REQUEST_BYTES_MAX: usize = 1_024;

pub(super) async fn handle(call: &Call<'_>, request: &[u8]) -> DescribeClusterResponse {
    DescribeClusterResponse {
        tree_response: TreeResponse(serve(call, request).await).encode(),
        ..Default::default()
    }
}

async fn serve(call: &Call<'_>, request: &[u8]) -> Result<Chunk, Rejection> {
    let request = TreeRequest::decode(&request[..request.len().min(REQUEST_BYTES_MAX)])?;
    let permissions = call.permissions();
    let needs = |what: &str| Err(Rejection::Refused(format!("at the source, the link's user needs {what}")));
    // These reveal no znode. A standby without the znodes needs no permission on them.
    let is_claim = matches!(request, TreeRequest::Claim(_) | TreeRequest::Unfence(_));
    if is_claim && !permissions.on_cluster(AclOperation::Alter) {
        return needs("Alter on the cluster");
    }
    if !is_claim && !permissions.on_topic(AclOperation::Read, ZNODES_TOPIC) {
        return needs("Read on the topic __znodes");
    }
    let may_fence = || {
        permissions.on_topic(AclOperation::Write, ZNODES_TOPIC) && permissions.on_cluster(AclOperation::Alter)
    };
    if !is_claim && !matches!(request, TreeRequest::Read(_)) && !may_fence() {
        return needs("Write on the topic __znodes and Alter on the cluster");
    }
    history::link::serve(&call.frontend.ensemble, &call.peer.identities, request).await
}
