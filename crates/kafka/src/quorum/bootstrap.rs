//! How tools find the voters through a controller listener (`--bootstrap-controller`, KIP-919).
use crate::acceptor::Acceptor;
use crate::api::{self, Inbound};
use crate::clients;
use crate::exchange::Peer;
use crate::survey;
use controller::layout::{self, CLUSTER_ID, ClusterId};
use ensemble::Ensemble;
use health::{NodeProblem, Survey};
use kafka_wire::messages::DescribeClusterResponse;
use kafka_wire::messages::describe_cluster::DescribeClusterBroker;
use kafka_wire::{ApiKey, ErrorCode, Request, Response, Str};
use std::sync::atomic::Ordering::Relaxed;

/// The endpoint type of controllers in DescribeCluster.
pub(crate) const CONTROLLERS: i8 = 2;

/// Lists the voters as controllers. It reveals what DescribeQuorum does, so it requires the same permission.
pub(crate) fn describe_controllers(ensemble: &Ensemble, is_authorized: bool) -> DescribeClusterResponse {
    let response = DescribeClusterResponse { endpoint_type: CONTROLLERS, ..Default::default() };
    if !is_authorized {
        return DescribeClusterResponse { error_code: ErrorCode::CLUSTER_AUTHORIZATION_FAILED, ..response };
    }
    let voters = ensemble.voter_ids().into_iter().filter_map(|broker_id| {
        let address = ensemble.address_of(broker_id)?;
        let (host, port) = (Str::from(address.host), address.port.into());
        Some(DescribeClusterBroker { broker_id, host, port, ..Default::default() })
    });
    let brokers: Vec<_> = voters.collect();
    let leader = ensemble.leader().filter(|id| brokers.iter().any(|voter| voter.broker_id == *id));
    let cluster_id = Str::from(cluster_id(ensemble).unwrap_or_default());
    DescribeClusterResponse { cluster_id, controller_id: leader.unwrap_or(-1), brokers, ..response }
}

/// A node that started before the first broker has not recorded the ID.
fn cluster_id(ensemble: &Ensemble) -> Option<String> {
    ensemble.recorded_cluster_id().or_else(|| {
        let data = ensemble.read(|view| view.tree().get(CLUSTER_ID)?.data().map(<[u8]>::to_vec))?;
        layout::decode::<ClusterId>("cluster id", CLUSTER_ID, &data).ok().map(|cluster| cluster.id)
    })
}

fn problems(ensemble: &Ensemble) -> Vec<NodeProblem> {
    let problems = ensemble.world().problems.list().into_iter();
    problems
        .map(|it| NodeProblem {
            kind: it.kind.to_owned(),
            subject: Some(it.subject),
            message: Some(it.message),
        })
        .collect()
}

/// Whether a request is handled although the broker is not running, instead of waiting for it.
pub(crate) fn needs_no_broker(acceptor: &Acceptor, inbound: &Inbound) -> bool {
    acceptor.has_no_broker.load(Relaxed)
        || inbound.header.client_id.as_deref() == Some(client::kafka::SURVEY_CLIENT_ID)
}

/// The response of a node without a running broker to a health survey, or to what a tool sends before its requests about the quorum.
pub(crate) async fn respond_without_broker(
    acceptor: &Acceptor,
    peer: &Peer,
    inbound: &Inbound,
) -> Option<Response> {
    match &inbound.request {
        Request::ApiVersions(request) => Some(api::versions(inbound.header.version, request, None).into()),
        Request::DescribeCluster(request) if clients::report::is_requested(request) => {
            Some(clients::report::respond(acceptor, peer, request).await.into())
        }
        Request::DescribeCluster(request) if request.endpoint_type == CONTROLLERS => {
            let is_authorized = acceptor.refusal(peer, ApiKey::DescribeQuorum).is_none();
            Some(describe_controllers(&acceptor.ensemble, is_authorized).into())
        }
        Request::DescribeCluster(request) if request.include_health => {
            let mut survey = match acceptor.refusal(peer, ApiKey::DescribeQuorum) {
                None => Survey {
                    problems: problems(&acceptor.ensemble),
                    ..survey::probe(&acceptor.ensemble, acceptor.peers.as_ref(), None).await
                },
                Some(_) => survey::local(&acceptor.ensemble),
            };
            survey.readiness.lacks_broker = !acceptor.has_no_broker.load(Relaxed);
            Some(
                DescribeClusterResponse { health_json: layout::encode(&survey), ..Default::default() }.into(),
            )
        }
        _ => None,
    }
}
