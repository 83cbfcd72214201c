//! Queries between nodes about their clocks, directories and timelines. Every running node responds, with or without a quorum.
use base::World;
use controller::layout;
use ensemble::Ensemble;
use kafka_wire::Response;
use kafka_wire::messages::EnvelopeRequest;
use kafka_wire::messages::node_query::{NodeQuery, NodeReport, VERSION};
use log::MetaProperties;
use net::{Address, CallError, Lane, Peers};
use std::sync::Arc;
use std::time::Duration;
use takeover::zookeeper::KnownZxids;

use crate::cluster_time::ClusterClock;
use crate::rolling::ApacheGuard;
use crate::separate_timelines::SeparateTimelines;

/// How long a node may take to respond. It also bounds the error of a clock reading.
const TIMEOUT: Duration = Duration::from_secs(1);
/// How many node IDs of one query are looked up.
const NODE_IDS_MAX: usize = 8;

/// The outcome of a query.
#[derive(Clone, Debug)]
pub(crate) enum Reply {
    Report(NodeReport),
    /// No process listens at the address.
    Refused,
    /// There was no usable response in time.
    Silent,
}

/// Queries a node's status. With `node_ids`, the report includes its directory, and which of these nodes are members.
pub(crate) async fn query(peers: Peers, address: Address, node_ids: Vec<i32>) -> Reply {
    send(peers, address, NodeQuery { node_ids, ..NodeQuery::default() }).await
}

/// Sends any query.
pub(crate) async fn send(peers: Peers, address: Address, query: NodeQuery) -> Reply {
    let Ok(request_data) = kafka_wire::encode_prefixed(&query, VERSION) else {
        return Reply::Silent;
    };
    let request = EnvelopeRequest { request_data, ..EnvelopeRequest::default() };
    match peers.call(&address, Lane::Probe, 0, request.into(), TIMEOUT).await {
        Ok(Response::Envelope(response)) => {
            let report = response.response_data.and_then(|data| kafka_wire::decode_prefixed(data).ok());
            report.map_or(Reply::Silent, |(_, report)| Reply::Report(report))
        }
        Err(CallError::Refused(_)) => Reply::Refused,
        Ok(_) | Err(_) => Reply::Silent,
    }
}

/// Makes the ensemble respond to the queries of other nodes.
pub(crate) fn serve(
    ensemble: &Ensemble,
    clock: Arc<ClusterClock>,
    guard: Option<Arc<ApacheGuard>>,
    timelines: Arc<SeparateTimelines>,
) {
    ensemble.serve_node_queries(Box::new(move |ensemble, query| {
        // A node that has just replaced an Apache server names itself.
        guard.iter().for_each(|guard| guard.recheck(&query.node_ids));
        let (system_time_ms, cluster_time_ms) = clock.readings();
        // Only the surveys of a migration need the files.
        let is_survey = !query.node_ids.is_empty() && guard.as_ref().is_some_and(|guard| guard.is_active());
        let known = is_survey.then(|| KnownZxids::read(&*ensemble.world().disk, &ensemble.config().dir));
        let KnownZxids { converted, served } = known.unwrap_or_default();
        let report = NodeReport {
            converted_apache_zxid: converted,
            served_apache_zxid: served,
            node_id: ensemble.config().node_id,
            system_time_ms,
            cluster_time_ms: cluster_time_ms.unwrap_or(-1),
            is_migrating: ensemble.is_migrating(),
            is_serving: ensemble.is_serving(),
            timelines: timelines.respond(ensemble, &query).into_iter().collect(),
            ..NodeReport::default()
        };
        if query.node_ids.is_empty() { report } else { with_membership(ensemble, &query.node_ids, report) }
    }));
}

fn with_membership(ensemble: &Ensemble, node_ids: &[i32], report: NodeReport) -> NodeReport {
    let World { disk, .. } = ensemble.world();
    // From the file, because a node that adopts a copy keeps the original's ID there until it has joined its cluster.
    let meta = MetaProperties::read(&**disk, &ensemble.config().dir).ok().flatten();
    let chroot = crate::kafka_chroot::current_chroot(ensemble).ok().flatten().unwrap_or_default();
    let is_broker = |id: &i32| {
        let path = layout::incarnation_path(*id);
        ensemble.read(|view| view.tree().get(&chroot.full(&path)).is_some())
    };
    NodeReport {
        directory_id: meta.and_then(|meta| meta.directory_id).unwrap_or_default(),
        // Not `leader()`: after a restart that is the leader in the vote file, which may no longer exist.
        has_leader: ensemble.is_serving(),
        voter_ids: ensemble.voter_ids(),
        broker_ids: node_ids.iter().copied().take(NODE_IDS_MAX).filter(is_broker).collect(),
        ..report
    }
}
