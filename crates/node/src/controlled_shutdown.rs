//! Controlled shutdown: a stopping broker moves its partition leaderships to other brokers.
use broker::Broker;
use controller::Controller;
use kafka_wire::ErrorCode;
use kafka_wire::messages::ControlledShutdownRequest;
use net::{Lane, Peers};
use std::time::Duration;

/// How long a stopping node waits for its leaderships to move. The controller elects a replacement for a missing leader anyway.
const TIMEOUT: Duration = Duration::from_millis(100);
/// The version of ControlledShutdown that is sent, which is the latest.
const CONTROLLED_SHUTDOWN_VERSION: i16 = 3;

/// Requests that the controller move this broker's leaderships to other brokers, if there are any. Waits only briefly.
pub(crate) async fn hand_over_partitions(controller: &Controller, broker: &Broker, peers: &Peers) {
    // A timeout is harmless, because the controller elects a replacement for a missing leader.
    let _in_time = tokio::time::timeout(TIMEOUT, hand_over(controller, broker, peers)).await;
}

async fn hand_over(controller: &Controller, broker: &Broker, peers: &Peers) {
    let view = controller.view();
    let own = controller.node_id();
    let enabled = view.broker_config.replication.controlled_shutdown_enable;
    let Some(epoch) = view.brokers.get(&own).map(|broker| broker.epoch) else { return };
    if !enabled || view.brokers.len() < 2 {
        return;
    }
    let outcome = match view.controller {
        Some(id) if id == own => {
            controller.controlled_shutdown(own, epoch).await.map(|_| ()).map_err(|error| error.to_string())
        }
        Some(id) => {
            let request = ControlledShutdownRequest { broker_id: own, broker_epoch: epoch };
            call(peers, broker, id, request).await
        }
        None => Err("there is no controller".to_owned()),
    };
    if let Err(reason) = outcome {
        tracing::info!(
            reason,
            "controlled shutdown failed; partition leadership will move after this broker stops"
        );
    }
}

/// Sends the request to the controller on another node.
async fn call(
    peers: &Peers,
    broker: &Broker,
    id: i32,
    request: ControlledShutdownRequest,
) -> Result<(), String> {
    let places = broker.addresses_of(id);
    let to = places.first().ok_or_else(|| format!("controller {id} has no inter-broker listener"))?;
    match peers.call(to, Lane::Broker, CONTROLLED_SHUTDOWN_VERSION, request.into(), TIMEOUT).await {
        Ok(kafka_wire::Response::ControlledShutdown(response)) => match response.error_code {
            ErrorCode::NONE => Ok(()),
            error => Err(format!("the controller rejected the request: {error}")),
        },
        Ok(_) => Err("unexpected response from the controller".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}
