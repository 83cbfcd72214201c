//! The node's state, and the progress of replica moves. Only the controller reports nonzero progress.
use super::exposition::{Exposition, Kind};
use controller::Controller;
use controller::placement::NodeState;

pub(super) fn put(out: &mut Exposition, controller: &Controller) {
    let own = controller.view().node_state(controller.node_id());
    let states = NodeState::ALL.map(|state| ([("state", state.name())], u8::from(state == own)));
    out.family(Kind::Gauge, "zoolog_node_state", states);
    let progress = controller.balance_progress();
    out.one(Kind::Gauge, "zoolog_balancer_running_moves", progress.running_moves);
    out.one(Kind::Gauge, "zoolog_balancer_pending_moves", progress.pending_moves);
    out.one(Kind::Gauge, "zoolog_balancer_stuck_replicas", progress.stuck_replicas);
    out.one(Kind::Gauge, "zoolog_balancer_remaining_bytes", progress.bytes_left);
    out.one(Kind::Gauge, "zoolog_balancer_bytes_per_second", progress.bytes_per_second);
    out.one(Kind::Gauge, "zoolog_balancer_remaining_seconds", progress.seconds_left.unwrap_or(0));
    out.one(Kind::Gauge, "zoolog_balancer_paused", u8::from(progress.paused.is_some()));
    let reasons = progress.stuck_by_reason.iter().map(|(reason, count)| ([("reason", *reason)], count));
    out.family(Kind::Gauge, "zoolog_balancer_stuck_replicas_by_reason", reasons);
}
