//! Starts a node's controller, which reaches the tree through embedded sessions.
use crate::hung_io::BrokerSession;
use controller::{Controller, ControllerOptions, layout};
use ensemble::{Chroot, Coordinator, EmbeddedClient, Ensemble};
use std::sync::Arc;
use tokio::task::JoinHandle;

pub(crate) fn start_controller(
    options: ControllerOptions,
    ensemble: &Ensemble,
    place: Chroot,
    fence: Arc<BrokerSession>,
) -> (Controller, JoinHandle<()>) {
    let (ensemble, timeout_ms) = (ensemble.clone(), options.config.zookeeper.session_timeout_ms);
    let protects_znodes = options.config.access.protects_znodes;
    let connect = move || -> controller::Connecting {
        let (ensemble, place, fence) = (ensemble.clone(), place.clone(), fence.clone());
        Box::pin(async move {
            if fence.is_fenced() {
                return None;
            }
            let mut client = EmbeddedClient::connect_below(&ensemble, timeout_ms, place).await.ok()?;
            if protects_znodes {
                client = client.creating_with(layout::protected_acl);
                client.restrict_acls(&layout::PROTECTED_ROOTS).await.ok()?;
            }
            let client = Arc::new(client);
            fence.guard(&client);
            Some(client as Arc<dyn Coordinator>)
        })
    };
    Controller::start(options, Arc::new(connect))
}
