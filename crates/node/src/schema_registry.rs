//! Connects the schema registry to the other parts of a node.
use broker::{Broker, ErrorCode};
use controller::Controller;
use coordinators::Coordinators;
use ensemble::Ensemble;
use net::Peers;
use registry::{Cluster, Registry};
use std::sync::Arc;

/// Every broker has a registry, because any of them can lead `_schemas`. Only one with a listener loads it at startup.
pub(crate) fn start(
    ensemble: &Ensemble,
    controller: &Controller,
    broker: &Arc<Broker>,
    coordinators: &Coordinators,
    peers: Option<Peers>,
) -> Arc<Registry> {
    let (ensemble, groups) = (ensemble.clone(), coordinators.groups().clone());
    let group_size = move |id: &str| {
        let sizes = groups.describe(&[id.into()]).into_iter().map(|group| match group.error {
            ErrorCode::NONE | ErrorCode::GROUP_ID_NOT_FOUND => Ok(group.members.len()),
            error => Err(error),
        });
        sizes.sum()
    };
    let registry = Registry::new(Cluster {
        broker: broker.clone(),
        controller: controller.clone(),
        peers,
        address_of: Box::new(move |node| ensemble.address_of(node)),
        group_size: Box::new(group_size),
    });
    if !controller.view().broker_config.schema_registry.listeners.is_empty() {
        registry.start();
    }
    registry
}
