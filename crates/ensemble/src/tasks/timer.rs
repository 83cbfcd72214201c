//! Calls the quorum whenever its timer is due.
use crate::core::Core;
use quorum::Event;
use std::sync::Arc;
use std::time::Duration;

/// The maximum wait, which limits the effect of a clock jump.
const WAIT_MAX_MS: u64 = 60_000;

/// Ticks until stopped.
pub(crate) async fn run(core: Arc<Core>) {
    let mut timer = core.replica.timer();
    while !core.stopped() {
        let deadline = *timer.borrow_and_update();
        let now = core.world.clock.monotonic_ms();
        if deadline <= now {
            core.replica.reset_timer();
            if let Err(error) = core.step(Event::Tick) {
                core.fail(error);
            }
            continue;
        }
        let wait = Duration::from_millis(deadline.saturating_sub(now).min(WAIT_MAX_MS));
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            changed = timer.changed() => if changed.is_err() { return },
        }
    }
}
