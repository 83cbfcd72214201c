//! The state that a node may serve without a quorum: everything that it knows to be committed, including from
//! before its start.
//!
//! Invariant: later entries are never served. Their clients may have received an error, and the next leader
//! may lack them. Tested in `crates/node/tests/it/read_only.rs`.
use crate::ensemble::Ensemble;
use quorum::Event;

impl Ensemble {
    /// The time since this node's last contact with a quorum, in milliseconds; `None` if it has had none since it started.
    pub fn cut_off_for_ms(&self) -> Option<u64> {
        // There is no contact while another node's snapshot replaces the tree.
        if self.core.is_installing() {
            return Some(0);
        }
        let now_ms = self.world().clock.monotonic_ms();
        let last_contact_ms = self.core.replica.last_contact(now_ms)?;
        Some(now_ms.saturating_sub(last_contact_ms))
    }

    /// Applies the log as far as this node knows it to be committed without a leader, and waits for that. Returns whether there
    /// is any data to serve; a new node has none.
    pub async fn recall(&self) -> bool {
        let core = &self.core;
        let recalled = {
            let mut turn = core.replica.turn(&core.log);
            let committed = core.log.committed();
            core.step_locked(&mut turn, Event::Recalled { committed })
                .map(|()| turn.quorum().high_watermark())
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
