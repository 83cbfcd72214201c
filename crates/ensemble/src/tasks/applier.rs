//! Applies the log up to the high watermark, unless another thread has already done so.
use crate::core::Core;
use crate::order::Halt;
use std::sync::Arc;

/// Applies whatever is committed, until stopped.
pub(crate) async fn run(core: Arc<Core>) {
    let mut committed = core.wakes.subscribe();
    loop {
        // Read the watermark first: shutdown is signalled through it, and a signal between the two reads would be missed.
        let target = *committed.borrow_and_update();
        if core.stopped() {
            return;
        }
        match core.apply(target) {
            Ok(()) => {}
            Err(Halt::Failed(error)) => {
                core.fail(error);
                return;
            }
            // The leader's decisions are in flight, or a leader change will make them unnecessary.
            Err(Halt::Undecided) => {}
        }
        tokio::select! {
            changed = committed.changed() => if changed.is_err() { return },
            () = core.wakes.until_decided() => {}
        }
    }
}
