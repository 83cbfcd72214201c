//! The state that a node may serve without a quorum: everything that it knows to be committed, including from
//! before its start.
//!
//! Invariant: later entries are never served. Their clients may have received an error, and the next leader
//! may lack them.
use crate::ensemble::Ensemble;
use quorum::Event;

impl Ensemble {
    /// For how long this node has heard of no quorum, in milliseconds; `None` if it never did since its start.
    pub fn cut_off_for_ms(&self) -> Option<u64> {
        // Nobody is heard while another node's snapshot takes the place of this one's tree.
        if self.core.is_installing() {
            return Some(0);
        }
        let now_ms = self.world().clock.monotonic_ms();
        let heard_ms = self.core.replica.last_contact(now_ms)?;
        Some(now_ms.saturating_sub(heard_ms))
    }

    /// Has the tree come as far as this node can tell without a leader, and returns once it has. Whether there is anything to show then: a node
    /// that is new knows nothing.
    pub async fn recall(&self) -> bool {
        let core = &self.core;
        let recalled = {
            let mut turn = core.replica.turn(&core.log);
            let committed = core.log.committed();
            core.step_in(&mut turn, Event::Recalled { committed }).map(|()| turn.quorum().high_watermark())
        };
        let committed = match recalled {
            Ok(committed) => committed,
            Err(reason) => {
                core.fail(reason);
                return false;
            }
        };
        let mut applied = core.state.subscribe();
        let has_come = applied.wait_for(|applied| *applied >= committed || core.stopped()).await.is_ok();
        has_come && !core.stopped() && self.read(|view| view.tree().get("/").is_some())
    }
}
