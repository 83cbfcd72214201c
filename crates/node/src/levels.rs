//! Passes the cluster level on to the ensemble, and finds the level of brokers that report none.
//!
//! Both releases call themselves 0.1.0; only the second one offers transactions.
//!
//! Invariant: a result is reported with the broker epoch that was current before the request, so it never applies to a later start.
use controller::{ClusterLevel, ClusterView, Controller};
use ensemble::Ensemble;
use kafka_wire::messages::ApiVersionsRequest;
use kafka_wire::{ApiKey, ErrorCode, Response};
use net::{Address, Lane, Peers};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// How long a broker may take to respond.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The backoff before an unresponsive broker is queried again.
const RETRY: Duration = Duration::from_millis(250);
/// How long a start waits for the first results. A broker that is registered but dead never responds.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// The node's tasks for the cluster level. They end when this is dropped.
pub(crate) struct LevelTasks {
    _tasks: JoinSet<()>,
}

impl LevelTasks {
    /// A node without `peers` has no other brokers to probe.
    pub(crate) fn start(controller: &Controller, ensemble: &Ensemble, peers: Option<&Peers>) -> LevelTasks {
        let mut tasks = JoinSet::new();
        tasks.spawn(base::boxed(propagate_level(controller.clone(), ensemble.clone())));
        if let Some(peers) = peers {
            let places = ensemble.config().cluster.places().map(|(id, place)| (id, place.clone()));
            tasks.spawn(base::boxed(keep_probing(controller.clone(), peers.clone(), places.collect())));
        }
        LevelTasks { _tasks: tasks }
    }
}

async fn propagate_level(controller: Controller, ensemble: Ensemble) {
    let mut views = controller.subscribe();
    let mut known_legacy = Vec::new();
    loop {
        let view = views.borrow_and_update().clone();
        ensemble.set_cluster_level(view.level);
        let legacy = legacy_nodes(&view);
        drop(view);
        if legacy != known_legacy {
            known_legacy.clone_from(&legacy);
            ensemble.set_legacy_nodes(legacy);
        }
        if views.changed().await.is_err() {
            return;
        }
    }
}

/// The members that a probe has shown to run the first release.
fn legacy_nodes(view: &ClusterView) -> Vec<i32> {
    if view.level > ClusterLevel::BASE {
        return Vec::new();
    }
    let probed = view.member_levels().into_iter().filter(|(_, member)| member.probed_epoch.is_some());
    probed.filter(|(_, member)| member.level == ClusterLevel::BASE).map(|(id, _)| id).collect()
}

/// `places` are the addresses that the configuration gives the other nodes.
async fn keep_probing(controller: Controller, peers: Peers, places: BTreeMap<i32, Address>) {
    let mut views = controller.subscribe();
    loop {
        let is_due = |view: &Arc<ClusterView>| view.unprobed_brokers().next().is_some();
        let Ok(view) = views.wait_for(is_due).await.map(|view| view.clone()) else { return };
        probe_all(&controller, &view, &peers, &places).await;
        tokio::time::sleep(RETRY).await;
    }
}

/// Waits until no outstanding probe can raise the level, so that an upgraded node never refuses what its cluster already uses.
pub(crate) async fn until_known(controller: &Controller) {
    let mut views = controller.subscribe();
    let known = views.wait_for(|view| {
        view.level >= ClusterLevel::TRANSACTIONS || view.unprobed_brokers().next().is_none()
    });
    let timed_out = tokio::time::timeout(START_TIMEOUT, known).await.is_err();
    if timed_out {
        let brokers: Vec<i32> = controller.view().unprobed_brokers().map(|(id, _)| id).collect();
        tracing::warn!(
            "the brokers {brokers:?} report no cluster level and do not respond to ApiVersions; they count as level 1 until they do"
        );
    }
}

async fn probe_all(
    controller: &Controller,
    view: &ClusterView,
    peers: &Peers,
    places: &BTreeMap<i32, Address>,
) {
    let mut probes = JoinSet::new();
    for (id, epoch) in view.unprobed_brokers() {
        let listener = &view.broker_config.inter_broker_listener_name;
        let endpoint = view.brokers.get(&id).and_then(|broker| broker.endpoint(listener));
        let advertised = endpoint.map(|it| Address { host: it.host.clone(), port: it.port });
        let addresses: Vec<Address> = places.get(&id).cloned().into_iter().chain(advertised).collect();
        let (controller, peers) = (controller.clone(), peers.clone());
        probes.spawn(base::boxed(async move {
            for address in addresses {
                if let Some(level) = probe(&peers, &address).await {
                    return controller.report_probed_level(id, epoch, level);
                }
            }
        }));
    }
    while probes.join_next().await.is_some() {}
}

async fn probe(peers: &Peers, broker: &Address) -> Option<ClusterLevel> {
    match peers.call(broker, Lane::Broker, 0, ApiVersionsRequest::default().into(), TIMEOUT).await {
        Ok(Response::ApiVersions(response)) if response.error_code == ErrorCode::NONE => {
            let has_transactions = response.api_keys.iter().any(|api| api.api_key == ApiKey::EndTxn.key());
            Some(if has_transactions { ClusterLevel::TRANSACTIONS } else { ClusterLevel::BASE })
        }
        Ok(_) => None,
        Err(error) => {
            tracing::debug!(%error, "a broker that reports no cluster level did not respond to ApiVersions");
            None
        }
    }
}
