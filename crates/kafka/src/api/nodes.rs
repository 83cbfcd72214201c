//! Broker addresses as a client sees them: those of the listener that it connected to.
use super::Call;
use broker::TopicKey;
use controller::view::{BrokerView, ClusterView};
use kafka_wire::{ErrorCode, Str};
use std::sync::Arc;

/// A broker's address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NodeAddress {
    pub(super) id: i32,
    pub(super) host: Str,
    pub(super) port: i32,
    pub(super) rack: Option<Str>,
}

/// The live brokers that have the listener, by id.
pub(super) fn all(view: &ClusterView, listener: &str) -> Vec<NodeAddress> {
    view.brokers.values().filter_map(|broker| address(broker, listener)).collect()
}

/// Like `all`, but also includes brokers that have just left and not returned.
pub(super) fn all_including_departed(
    view: &ClusterView,
    departed: &[Arc<BrokerView>],
    listener: &str,
) -> Vec<NodeAddress> {
    let departed = departed.iter().filter(|broker| !view.brokers.contains_key(&broker.id));
    view.brokers.values().chain(departed).filter_map(|broker| address(broker, listener)).collect()
}

/// This broker, whether it is registered or not.
pub(super) fn own(call: &Call<'_>) -> Option<NodeAddress> {
    let controller = &call.frontend.node.controller;
    let listener = controller.advertised().iter().find(|it| it.name == *call.peer.listener)?;
    Some(NodeAddress {
        id: controller.node_id(),
        host: Str::from(listener.host.as_deref().unwrap_or("localhost")),
        port: i32::from(listener.port),
        rack: call.view().broker_config.rack.as_deref().map(Str::from),
    })
}

/// One live broker, if it has the listener.
pub(super) fn one(view: &ClusterView, listener: &str, id: i32) -> Option<NodeAddress> {
    address(view.brokers.get(&id)?, listener)
}

/// A partition's leader and leader epoch, for clients that contacted the wrong broker (KIP-951). Uses the local partition state,
/// and falls back to the cluster view. A broker without a lease returns no leader, so that the client queries another broker.
pub(super) fn leader(
    call: &Call<'_>,
    view: &ClusterView,
    error: ErrorCode,
    known: Option<(i32, i32)>,
    topic: &TopicKey,
    partition: i32,
) -> Option<(i32, i32)> {
    if !matches!(error, ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::FENCED_LEADER_EPOCH)
        || !call.frontend.node.broker.has_lease()
    {
        return None;
    }
    let shown = || {
        let topic = match topic {
            TopicKey::Name(name) => view.topic(name),
            TopicKey::Id(id) => view.topic_by_id(*id),
        };
        let partition = topic?.partition(partition)?;
        (partition.leader >= 0).then_some((partition.leader, partition.leader_epoch))
    };
    known.or_else(shown)
}

fn address(broker: &BrokerView, listener: &str) -> Option<NodeAddress> {
    let endpoint = broker.endpoint(listener)?;
    Some(NodeAddress {
        id: broker.id,
        host: Str::from(endpoint.host.as_str()),
        port: i32::from(endpoint.port),
        rack: broker.rack.as_deref().map(Str::from),
    })
}
