//! Restores this node's vote after `zoolog recover` has made another node the only voter of an ensemble with `reconfigEnabled`.
//!
//! Invariant: only a member whose log predates the recovery, and whose files list it as a participant, requests a vote. A server that was
//! removed from the membership stays removed.
//! Tested in `compat/members/test_reconfig.py`.
use crate::core::Core;
use crate::ensemble::Ensemble;
use crate::members::{MemberList, Role};
use std::sync::Arc;
use std::time::Duration;

/// The pause before the request is repeated.
const RETRY: Duration = Duration::from_millis(500);

/// `last_epoch` is the last epoch in the node's log at startup.
pub(crate) async fn rejoin_after_recovery(core: Arc<Core>, last_epoch: i32) {
    let id = core.config.node_id;
    let membership = core.config.membership.as_ref();
    if !membership.is_some_and(|it| it.by_reconfig && it.named.voters().contains(&id)) {
        return;
    }
    let ensemble = Ensemble::over(core.clone());
    loop {
        let MemberList { mut members, version, .. } = MemberList::current(&core).await;
        let missed_recovery = ensemble.timeline().is_some_and(|timeline| timeline.epoch > last_epoch);
        match members.0.get_mut(&id) {
            Some(own) if missed_recovery && own.role == Role::Observer => own.role = Role::Participant,
            _ => return,
        }
        match ensemble.replace_members(&members, version, 0).await {
            Ok(()) => return tracing::info!("this node is a voter again after the recovery of the quorum"),
            Err(error) if error.is_permanent() => {
                return tracing::warn!(%error, "this node stays an observer; promote it with reconfig -add");
            }
            Err(_) => tokio::time::sleep(RETRY).await,
        }
    }
}
