//! The committed membership, for the task that applies it to the node's configuration files and client port.
//!
//! Invariant: a watch yields neither the past memberships that a starting node replays nor the intermediate steps of a reconfig.
//! Tested in `crates/ensemble/tests/suite/members.rs`.
use crate::core::Core;
use crate::ensemble::Ensemble;
use crate::members::config_znode::List;
use crate::members::{Members, Membership};
use net::Address;
use quorum::{Voter, VoterSet};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tree::Tree;

/// How long a start or a reconfig response waits for the membership to be applied locally.
const APPLY_TIMEOUT: Duration = Duration::from_secs(3);

/// The members of an ensemble at one version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberList {
    /// The entries of `/zookeeper/config`.
    pub members: Members,
    /// The version in that znode.
    pub version: i64,
    /// The address that each voter has reported for itself.
    pub advertised: BTreeMap<i32, Address>,
}

impl MemberList {
    /// The members of a stopped node. The version is at most the last zxid, because Apache ZooKeeper ignores a
    /// reconfig whose zxid is below the current version.
    pub fn stored(membership: &Membership, tree: &Tree, voters: &VoterSet) -> MemberList {
        let list = List::new(membership, tree, voters);
        MemberList::new(List { version: list.version.min(tree.last_zxid().0.max(0)), ..list }, voters)
    }

    fn new(list: List, voters: &VoterSet) -> MemberList {
        let address = |voter: &Voter| {
            let endpoint = voter.endpoints.first()?;
            Some((voter.replica.id, Address { host: endpoint.host.clone(), port: endpoint.port }))
        };
        let advertised = voters.iter().filter_map(address).collect();
        MemberList { members: list.actual, version: list.version, advertised }
    }

    /// Waits until the node serves and the znode agrees with the voters.
    pub(super) async fn current(core: &Core) -> MemberList {
        let (mut changes, mut serving) =
            (core.state.subscribe_membership(), core.order.service().subscribe());
        loop {
            let is_serving = *serving.borrow_and_update();
            if is_serving && let Some(list) = MemberList::consistent(core) {
                return list;
            }
            // Both senders live in `core`, so waiting cannot fail.
            tokio::select! {
                biased;
                _ = changes.changed() => {}
                _ = serving.changed() => {}
            }
        }
    }

    fn consistent(core: &Core) -> Option<MemberList> {
        let membership = core.config.membership.as_ref()?;
        let reading = core.state.read();
        let (_, voters) = reading.voters.as_ref()?;
        let list = List::new(membership, &reading.tree, voters);
        // Without reconfig the znode follows the leader's files, which may differ from this node's.
        let is_consistent = !list.is_due || (!membership.by_reconfig && list.version > 0);
        is_consistent.then(|| MemberList::new(list, voters))
    }
}

/// Follows the membership. A node has at most one.
pub struct MembershipWatch {
    core: Arc<Core>,
    changes: watch::Receiver<()>,
}

impl MembershipWatch {
    /// The current members. Waits while the node does not serve or a change is in progress.
    pub async fn current(&mut self) -> MemberList {
        self.changes.mark_unchanged();
        MemberList::current(&self.core).await
    }

    /// Waits until the members may differ from the last result of [`MembershipWatch::current`].
    pub async fn changed(&mut self) {
        // The sender lives in `core`, so waiting cannot fail.
        let _ = self.changes.changed().await;
    }

    /// While this is set, [`Ensemble::until_membership_applied`] waits without a time limit.
    pub fn set_pending(&self, is_pending: bool) {
        self.core.changing.is_pending.send_replace(is_pending);
    }

    /// Releases the callers of [`Ensemble::until_membership_applied`].
    pub fn mark_applied(&self, version: i64) {
        self.core.changing.applied.send_replace(Some(version));
    }
}

impl Ensemble {
    /// Starts to follow the membership.
    pub fn watch_membership(&self) -> MembershipWatch {
        self.core.changing.applied.send_replace(Some(-1));
        MembershipWatch { core: self.core.clone(), changes: self.core.state.subscribe_membership() }
    }

    /// Waits for a limited time until `/zookeeper/config` lists the members and the node's watch, if any, has applied them.
    pub async fn until_membership_applied(&self) {
        // The sender lives in `core`, so waiting cannot fail.
        let _ = self.core.changing.is_pending.subscribe().wait_for(|is_pending| !is_pending).await;
        if self.core.config.membership.is_none() {
            return;
        }
        let applied = async {
            let version = MemberList::current(&self.core).await.version;
            let mut applied = self.core.changing.applied.subscribe();
            applied.wait_for(|applied| applied.is_none_or(|applied| applied >= version)).await.is_ok()
        };
        // The log holds the membership, so a slow copy must not block clients.
        let _in_time = tokio::time::timeout(APPLY_TIMEOUT, applied).await;
    }
}
