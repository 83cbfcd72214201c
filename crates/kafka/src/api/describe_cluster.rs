//! DescribeCluster: the brokers (KIP-700, KIP-1073) or voters (KIP-919), and for `zoolog status` the cluster level and the
//! version and state of each member.
use super::{Call, nodes, operations};
use crate::clients;
use crate::quorum::bootstrap::{CONTROLLERS, describe_controllers};
use crate::survey;
use bytes::Bytes;
use controller::{ClusterView, layout};
use kafka_wire::messages::describe_cluster::{DescribeClusterBroker, DescribeClusterNodeLevel};
use kafka_wire::messages::{DescribeClusterRequest, DescribeClusterResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;

/// The endpoint type of brokers.
const BROKERS: i8 = 1;

pub(super) async fn handle(call: &Call<'_>, request: DescribeClusterRequest) -> DescribeClusterResponse {
    if !request.tree_request.is_empty() {
        return Box::pin(super::linked_tree::handle(call, &request.tree_request)).await;
    }
    if clients::report::is_requested(&request)
        && let Some(acceptor) = call.frontend.acceptor.upgrade()
    {
        return Box::pin(clients::report::respond(&acceptor, call.peer, &request)).await;
    }
    match request.endpoint_type {
        BROKERS => {}
        CONTROLLERS if is_controller_endpoint(call) => {
            let permissions = call.permissions();
            return DescribeClusterResponse {
                cluster_authorized_operations: operations::on_cluster(
                    &permissions,
                    request.include_cluster_authorized_operations,
                ),
                ..describe_controllers(
                    &call.frontend.ensemble,
                    permissions.on_cluster(AclOperation::Describe),
                )
            };
        }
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
    let health_json = if request.include_health { Box::pin(survey_json(call)).await } else { Bytes::new() };
    let view = call.view();
    let brokers = nodes::all(&view, &call.peer.listener);
    let fenced = if request.include_fenced_brokers { fenced_brokers(call, &view).await } else { Vec::new() };
    let controller = view.controller.filter(|id| brokers.iter().any(|broker| broker.id == *id));
    DescribeClusterResponse {
        cluster_id: Str::from(&*view.cluster_id),
        health_json,
        node_id: if request.include_node_id { call.frontend.ensemble.config().node_id } else { -1 },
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
            .chain(fenced)
            .collect(),
        cluster_authorized_operations: operations::on_cluster(
            &call.permissions(),
            request.include_cluster_authorized_operations,
        ),
        ..if request.include_levels { levels(call) } else { DescribeClusterResponse::default() }
    }
}

/// Whether the listener is a controller listener, or a client listener that the voters of a cluster share.
fn is_controller_endpoint(call: &Call<'_>) -> bool {
    call.view().broker_config.controller_listener_names.iter().any(|name| **name == *call.peer.listener)
        || (call.peer.is_on_quorum_listener && call.frontend.ensemble.standing().1 > 1)
}

/// A broker whose last address is unknown is listed without one, because tools need its ID to unregister it.
async fn fenced_brokers(call: &Call<'_>, view: &ClusterView) -> Vec<DescribeClusterBroker> {
    let mut fenced = Vec::new();
    for broker_id in view.fenced_brokers().collect::<Vec<_>>() {
        let mut last = call.frontend.node.controller.last_registration(broker_id).await.unwrap_or_default();
        let address = last.listeners.remove(&*call.peer.listener);
        let (host, port) = address.map_or((Str::default(), -1), |(host, port)| (host.into(), port.into()));
        fenced.push(DescribeClusterBroker {
            broker_id,
            host,
            port,
            rack: last.rack.map(Str::from),
            is_fenced: true,
        });
    }
    fenced
}

/// A response with only the fields requested by `include_levels`. They require DESCRIBE on the cluster.
fn levels(call: &Call<'_>) -> DescribeClusterResponse {
    if !call.permissions().without_denial_log().on_cluster(AclOperation::Describe) {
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
        failover_epoch: view.failover_epoch(),
        ..Default::default()
    }
}

/// Without DESCRIBE on the cluster, the survey has only what `/readyz` shows, and the leader.
async fn survey_json(call: &Call<'_>) -> Bytes {
    let (frontend, ensemble) = (call.frontend, &call.frontend.ensemble);
    if !call.permissions().without_denial_log().on_cluster(AclOperation::Describe) {
        return layout::encode(&survey::local(ensemble));
    }
    let mut survey = survey::probe(ensemble, frontend.peers.as_ref(), Some(&frontend.node)).await;
    survey.under_min_isr = survey::metadata(&call.view(), &ensemble.voter_ids()).partitions.under_min_isr;
    let permissions = call.permissions();
    let permissions = permissions.without_denial_log();
    survey.durability =
        survey::durability(&call.view(), |topic| permissions.on_topic(AclOperation::Describe, topic));
    layout::encode(&survey)
}

fn refused(error_code: ErrorCode, reason: String) -> DescribeClusterResponse {
    DescribeClusterResponse { error_code, error_message: Some(Str::from(reason)), ..Default::default() }
}
