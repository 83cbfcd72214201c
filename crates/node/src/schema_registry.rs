//! Connects the schema registry to the other parts of a node.
use broker::ErrorCode;
use link::{LinkContext, schemas};
use net::Peers;
use registry::{Cluster, Registry};
use std::sync::Arc;

/// Every broker has a registry, because any of them can lead `_schemas`. Only one with a listener loads it at startup.
pub(crate) fn start(context: &LinkContext, peers: Option<Peers>) -> Arc<Registry> {
    let LinkContext { ensemble, controller, broker, coordinators, .. } = context;
    let context = Arc::new(context.clone());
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
        forward_to_source: Box::new(move |request| {
            let context = context.clone();
            Box::pin(async move { schemas::forward(&context, &request).await })
        }),
    });
    if !controller.view().broker_config.schema_registry.listeners.is_empty() {
        registry.start();
    }
    registry
}
