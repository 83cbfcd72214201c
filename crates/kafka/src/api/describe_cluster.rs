//! DescribeCluster: the brokers (KIP-700), and for `zoolog status` the cluster level and the version of each member.
use super::{Call, nodes, operations};
use kafka_wire::messages::describe_cluster::{DescribeClusterBroker, DescribeClusterNodeLevel};
use kafka_wire::messages::{DescribeClusterRequest, DescribeClusterResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;

/// Kinds of endpoints (KIP-919).
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(super) async fn handle(call: &Call<'_>, request: DescribeClusterRequest) -> DescribeClusterResponse {
    match request.endpoint_type {
        BROKERS => {}
        CONTROLLERS => {
            let reason = "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER";
            return refused(ErrorCode::MISMATCHED_ENDPOINT_TYPE, reason.to_owned());
        }
        other => {
            return refused(
                ErrorCode::UNSUPPORTED_ENDPOINT_TYPE,
                format!("Unsupported endpoint type {other}"),
            );
        }
    }
    let view = call.view();
    let brokers = nodes::all(&view, &call.peer.listener);
    let controller = view.controller.filter(|id| brokers.iter().any(|broker| broker.id == *id));
    DescribeClusterResponse {
        cluster_id: Str::from(&*view.cluster_id),
        controller_id: controller.unwrap_or(-1),
        brokers: brokers
            .into_iter()
            .map(|node| DescribeClusterBroker {
                broker_id: node.id,
                host: node.host,
                port: node.port,
                rack: node.rack,
                is_fenced: false,
            })
            .collect(),
        cluster_authorized_operations: operations::on_cluster(
            &call.rights(),
            request.include_cluster_authorized_operations,
        ),
        ..if request.include_levels { levels(call) } else { DescribeClusterResponse::default() }
    }
}

/// A response with only the fields that `include_levels` asks for. They need DESCRIBE on the cluster.
fn levels(call: &Call<'_>) -> DescribeClusterResponse {
    if !call.rights().quietly().on_cluster(AclOperation::Describe) {
        return DescribeClusterResponse::default();
    }
    let (view, cluster) = (call.view(), &call.frontend.ensemble.config().cluster);
    let members = view.member_levels().into_iter().map(|(node_id, member)| DescribeClusterNodeLevel {
        node_id,
        supported_level: member.level.0,
        software_version: Str::from(member.version),
    });
    let voters = cluster.voters.iter().filter(|_| cluster.follows_files);
    DescribeClusterResponse {
        cluster_level: view.level.0,
        node_levels: members.collect(),
        configured_voters: voters.map(|voter| voter.id).collect(),
        ..Default::default()
    }
}

fn refused(error_code: ErrorCode, reason: String) -> DescribeClusterResponse {
    DescribeClusterResponse { error_code, error_message: Some(Str::from(reason)), ..Default::default() }
}
