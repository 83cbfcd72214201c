//! On the leader, probes the processes of the other nodes. If a host refuses the connection, the process is dead, and its
//! internal sessions close immediately, which removes its broker registration. A process that is only unresponsive keeps its
//! sessions until they time out.
use crate::core::Core;
use base::Mutex;
use net::CallError;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tree::Request;

/// The probe interval.
const PROBE_MS: u64 = 100;
/// After a pause of this length between two looks it was this node that stood still, and not the others.
const STALL_MS: u64 = 1_000;

/// The probe state of the other nodes.
#[derive(Default)]
struct Known {
    /// The nodes with a probe in flight.
    in_flight: BTreeSet<i32>,
    /// The nodes considered dead because they refused a connection, with the epoch. An entry is removed when the node responds.
    refusing: BTreeMap<i32, i32>,
}

/// Probes the other nodes until stopped.
pub(crate) async fn run(core: Arc<Core>) {
    let known = Arc::new(Mutex::new(Known::default()));
    let mut leading = core.order.subscribe_leading();
    // The epoch and the time of the last look.
    let mut looked = None;
    while !core.stopped() {
        let led = leading.wait_for(Option::is_some).await.map(|epoch| *epoch);
        let Ok(Some(epoch)) = led else { return };
        let now_ms = core.world.clock.monotonic_ms();
        let before = looked.replace((epoch, now_ms));
        let was_paused =
            before.is_some_and(|(led, at_ms)| led == epoch && now_ms.saturating_sub(at_ms) > STALL_MS);
        for id in core.state.expired_of_nodes(was_paused) {
            tracing::info!(session = %id, "the session of a node expired");
            core.submit_in_epoch(epoch, &Request::CloseSession { id });
        }
        for node in core.state.nodes() {
            probe(&core, &known, node, epoch);
        }
        tokio::time::sleep(Duration::from_millis(PROBE_MS)).await;
    }
}

/// Sends a request that any live node responds to, unless a probe is already in flight.
fn probe(core: &Arc<Core>, known: &Arc<Mutex<Known>>, node: i32, epoch: i32) {
    if node == core.config.node_id || known.lock().in_flight.contains(&node) {
        return;
    }
    let Some(calling) = core.replica.probe(node) else { return };
    known.lock().in_flight.insert(node);
    let (core, known) = (core.clone(), known.clone());
    base::spawn(async move {
        let response = calling.await;
        known.lock().in_flight.remove(&node);
        let at = match response {
            Err(CallError::Refused(at)) => at,
            Err(_) => return,
            Ok(_) => {
                known.lock().refusing.remove(&node);
                return;
            }
        };
        if core.replica.may_have_other_address(node, &at) || core.order.leading() != Some(epoch) {
            return;
        }
        // A node that opened a session since the last refusal is alive, and something else, such as a firewall, refuses the
        // connection. Its session timeout applies then. The first session of a new process proves nothing: that process may have
        // died like the previous one.
        let is_new_run = core.state.has_first_of_run(node);
        if known.lock().refusing.insert(node, epoch) == Some(epoch) && !is_new_run {
            return;
        }
        for id in core.state.lost_node(node) {
            tracing::info!(node, session = %id, "a node's process has exited; closing its session");
            core.submit_in_epoch(epoch, &Request::CloseSession { id });
        }
    });
}
