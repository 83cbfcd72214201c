//! The clients of all nodes, in tagged fields of DescribeCluster. The node that gets the request reads the totals of every node twice.
//!
//! Invariants: the list needs Describe on the cluster, and has only the topics and paths that the caller could find in other ways.
//! Only nodes get unfiltered totals. A node that does not report is named in a warning.
//! Tested in `compat/command-line/test_clients.py`.
use crate::acceptor::Acceptor;
use crate::exchange::Peer;
use crate::survey;
use controller::layout;
use futures_util::future::join_all;
use kafka_wire::messages::{DescribeClusterRequest, DescribeClusterResponse};
use kafka_wire::{ApiKey, ErrorCode, Response};
use net::{CallError, Lane};
use security::authorizer::AclOperation;
use std::time::Duration;
use traffic::{ClientRates, Protocol, Reading};

/// Further reports wait.
pub(super) const CONCURRENT_MAX: usize = 8;
/// The longest interval between the two readings.
const INTERVAL_MS_MAX: i32 = 60_000;
/// A lane that no coordinator uses, so that a reading never waits for other requests.
const LANE: Lane = Lane::Coordinator(u8::MAX - 2);

/// Whether [`respond`] handles this request.
pub(crate) fn is_requested(request: &DescribeClusterRequest) -> bool {
    request.clients_interval_ms != 0 || request.include_client_totals
}

/// Responds to a client or to another node. It needs neither a quorum nor a broker.
pub(crate) async fn respond(
    acceptor: &Acceptor,
    peer: &Peer,
    request: &DescribeClusterRequest,
) -> DescribeClusterResponse {
    let is_authorized = match acceptor.frontend() {
        _ if request.include_client_totals => !acceptor.refuses(peer, ApiKey::Fetch),
        Some(frontend) => {
            frontend.permissions(peer, ApiKey::DescribeCluster).on_cluster(AclOperation::Describe)
        }
        None => !acceptor.refuses(peer, ApiKey::DescribeQuorum),
    };
    let refused = |error_code| DescribeClusterResponse { error_code, ..Default::default() };
    let clients_json = match request.clients_interval_ms {
        _ if !is_authorized => return refused(ErrorCode::CLUSTER_AUTHORIZATION_FAILED),
        _ if request.include_client_totals => layout::encode(&local_reading(acceptor)),
        ms @ 1..=INTERVAL_MS_MAX => {
            let _permit = acceptor.clients.reports.acquire().await;
            let (mut rows, mut warnings) = measure(acceptor, Duration::from_millis(ms as u64)).await;
            restrict(acceptor, peer, &mut rows, &mut warnings);
            serde_json::json!({ "clients": rows, "warnings": warnings }).to_string().into()
        }
        _ => return refused(ErrorCode::INVALID_REQUEST),
    };
    DescribeClusterResponse { clients_json, ..Default::default() }
}

fn local_reading(acceptor: &Acceptor) -> Reading {
    Reading::new(acceptor.clients.totals(), acceptor.world.clock.monotonic_ms())
}

/// The rates on all nodes, and what is missing from them.
async fn measure(acceptor: &Acceptor, interval: Duration) -> (Vec<ClientRates>, Vec<String>) {
    let ensemble = &acceptor.ensemble;
    let mut members = survey::configured_members(ensemble);
    members.extend(ensemble.voter_ids().into_iter().chain([ensemble.config().node_id]));
    if let Some(view) = acceptor.frontend().map(|frontend| frontend.node.controller.view()) {
        members.extend(view.brokers.keys().copied().chain(view.fenced_brokers()));
    }
    let read_twice = async |id: i32| {
        let first = reading(acceptor, id).await?;
        tokio::time::sleep(interval).await;
        Ok::<_, String>((id, first, reading(acceptor, id).await?))
    };
    let (mut readings, mut warnings) = (Vec::new(), Vec::new());
    for (id, result) in members.iter().zip(join_all(members.iter().copied().map(read_twice)).await) {
        match result {
            Ok(both) => {
                if let count @ 1.. = both.1.omitted.max(both.2.omitted) {
                    warnings.push(format!(
                        "node {id} has too many clients; the {count} with the fewest bytes are missing"
                    ));
                }
                readings.push(both);
            }
            Err(reason) => warnings.push(format!("the clients of node {id} are missing: {reason}")),
        }
    }
    (traffic::rates(readings), warnings)
}

/// The totals of a node, or why there are none.
async fn reading(acceptor: &Acceptor, id: i32) -> Result<Reading, String> {
    if id == acceptor.ensemble.config().node_id {
        return Ok(local_reading(acceptor));
    }
    let mut addresses = Vec::from_iter(acceptor.ensemble.address_of(id));
    addresses
        .extend(acceptor.frontend().into_iter().flat_map(|frontend| frontend.node.broker.addresses_of(id)));
    addresses.dedup();
    let mut reason = "it is not registered".to_owned();
    let Some(peers) = &acceptor.peers else { return Err(reason) };
    for address in &addresses {
        let request = || DescribeClusterRequest { include_client_totals: true, ..Default::default() }.into();
        let send = || peers.call(address, LANE, 0, request(), survey::TIMEOUT);
        let calling = async {
            match send().await {
                // The connection may have belonged to a process that has exited.
                Err(CallError::Closed(_)) => send().await,
                result => result,
            }
        };
        reason = match tokio::time::timeout(survey::TIMEOUT, calling).await {
            Ok(Ok(Response::DescribeCluster(it))) if it.error_code.is_error() => {
                format!("{address} returned {}", it.error_code.name())
            }
            Ok(Ok(Response::DescribeCluster(it))) if !it.clients_json.is_empty() => {
                return serde_json::from_slice(&it.clients_json)
                    .map_err(|error| format!("its response is invalid: {error}"));
            }
            Ok(Ok(_)) => return Err("it runs an earlier release, which does not count them".to_owned()),
            Ok(Err(error @ CallError::Refused(_))) => error.to_string(),
            Ok(Err(error)) => return Err(error.to_string()),
            Err(_) => return Err(format!("{address} does not respond")),
        };
    }
    Err(reason)
}

/// Removes what the caller may not see.
fn restrict(acceptor: &Acceptor, peer: &Peer, rows: &mut Vec<ClientRates>, warnings: &mut Vec<String>) {
    let (ensemble, frontend) = (&acceptor.ensemble, acceptor.frontend());
    if let Err(reason) = ensemble.config().client_policy.check(&peer.identities) {
        rows.retain(|row| row.protocol == Protocol::Kafka);
        warnings.push(format!("ZooKeeper clients are not shown: {reason}"));
    }
    let permissions =
        frontend.as_ref().map(|it| it.permissions(peer, ApiKey::DescribeCluster).without_denial_log());
    let may_read = |path: &str| {
        ensemble.read(|view| {
            let permits =
                |acl| tree::permits(acl, &peer.identities, tree::Perms::READ, &ensemble.config().tree);
            view.tree().get(if path.is_empty() { "/" } else { path }).is_none_or(|node| permits(node.acl()))
        })
    };
    for ClientRates { protocol, topics_or_paths, .. } in rows {
        topics_or_paths.retain(|name| match protocol {
            // Without a broker, only super users get here if there is an authorizer.
            Protocol::Kafka => {
                permissions.as_ref().is_none_or(|it| it.on_topic(AclOperation::Describe, name))
            }
            Protocol::ZooKeeper => {
                name.match_indices('/').all(|(at, _)| may_read(&name[..at])) && may_read(name)
            }
        });
    }
}
