//! Keeps `/zookeeper/config` current: the leader rewrites it when it differs from the membership.
use crate::core::Core;
use crate::members::{Members, Membership};
use quorum::VoterSet;
use std::sync::Arc;
use tree::{CONFIG_VERSION, Request, Tree};

/// The actual member list and the state of the znode that publishes it.
pub(crate) struct List {
    pub(crate) actual: Members,
    /// The version of the znode's text.
    pub(crate) version: i64,
    /// Whether the znode has to be written.
    pub(crate) is_due: bool,
}

impl List {
    /// Computes the member list. Returns `None` before there are voters.
    pub(crate) fn of(core: &Core) -> Option<List> {
        let membership = core.config.membership.as_ref()?;
        let reading = core.state.read();
        let (_, voters) = reading.voters.as_ref()?;
        Some(List::new(membership, &reading.tree, voters))
    }

    /// The list for a tree and its voters.
    pub(crate) fn new(membership: &Membership, tree: &Tree, voters: &VoterSet) -> List {
        let znode = tree.get(tree::CONFIG);
        let (shown, version) = znode.and_then(|node| node.data()).map(Members::read).unwrap_or_default();
        let named = &membership.named;
        let actual = match membership.by_reconfig && !shown.is_empty() {
            true => Members::kept(voters, &shown, named),
            false => Members::actual(voters, named, &shown),
        };
        // As in ZooKeeper, the znode stays empty on a server that has always been standalone.
        let is_standalone = voters.len() == 1 && named.is_empty() && shown.is_empty();
        let is_published = znode.is_some_and(|node| node.stat().version == CONFIG_VERSION);
        let is_due = !is_standalone && (!is_published || actual.to_string() != shown.to_string());
        List { actual, version, is_due }
    }
}

/// Updates the znode to the actual membership, as the leader of `epoch`. Returns false if this must be retried.
pub(crate) async fn publish(core: &Arc<Core>, epoch: i32) -> bool {
    let _writing = core.changing.list.lock().await;
    publish_locked(core, epoch).await
}

/// Updates the znode for a caller that already holds the list lock.
pub(crate) async fn publish_locked(core: &Arc<Core>, epoch: i32) -> bool {
    let Some(List { actual, version, .. }) = List::of(core).filter(|list| list.is_due) else { return true };
    let text = actual.to_string();
    let version_min =
        core.config.membership.as_ref().filter(|_| version == 0).map_or(0, |it| it.first_version);
    let outcome =
        core.decide(epoch, &Request::Configure { members: text.as_str().into(), version_min }).await;
    if outcome.is_ok() {
        let members = text.trim_end().replace('\n', ", ");
        tracing::info!(members, "ensemble membership changed");
    }
    outcome.is_ok()
}
