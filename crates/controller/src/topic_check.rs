//! Finds out whether a topic of this node's view has been deleted. A request that identifies a topic only by name may otherwise be
//! meant for a successor of which this node has not learned yet. The lease does not exclude that, because it only covers leadership.
//!
//! Invariant: a check reads a tree that was synced less than [`SYNC_VALID_MS`] before it began, and a name is reused no earlier than
//! [`NAME_REUSE_DELAY`] after its deletion. So if a successor existed when the check began, the tree shows at least the deletion.
//! The exception is a quorum that does not respond: requests must continue without it, so the check reads the tree as it is.
//! Tested in `testing/sim/regressions/commit-at-a-coordinator-that-has-the-deleted-topic.steps` and
//! `crates/controller/tests/brokers/topic_check.rs`.
use crate::controller::{Controller, Shared};
use crate::layout::{self, TopicAssignment};
use crate::view::ClusterView;
use ensemble::Coordinator;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use uuid::Uuid;

/// For how long after its start a sync serves new checks. It is repeated after half of this time, so that a busy node never waits.
const SYNC_VALID_MS: u64 = 250;
/// How long the creation of a topic waits after the deletion of its predecessor. The margin covers clock drift.
pub const NAME_REUSE_DELAY: Duration = Duration::from_millis(SYNC_VALID_MS + 50);
/// A check waits for a sync in several steps, so that a pause of the process does not use up the whole time.
const WAIT_STEPS: u32 = 4;
const WAIT_STEP: Duration = Duration::from_millis(250);
/// The backoff after a failed sync.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The kind of request that is checked. An isolated node can serve a read, but cannot replicate a write. A read's timeout must
/// therefore not exempt a write that completes when the node is connected again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    Read,
    Write,
}

/// The syncs that all checks of a node share.
#[derive(Default)]
pub(crate) struct TreeSyncs {
    requested: Notify,
    state: watch::Sender<SyncState>,
}

#[derive(Default)]
struct SyncState {
    /// Checks that began before this monotonic time need no further sync.
    valid_until_ms: u64,
    /// By [`RequestKind`]: whether a check has timed out since the last successful sync. Later checks then do not wait.
    has_timed_out: [bool; 2],
}

/// A check in progress; see [`Controller::check_topics`].
#[must_use]
pub struct TopicCheck<'a> {
    controller: &'a Controller,
    kind: RequestKind,
    begun_ms: u64,
    topics: Vec<(Arc<str>, Uuid)>,
}

impl Controller {
    /// Begins to check topics, given by name and ID. A sync, if one is needed, runs while the caller executes the request.
    pub fn check_topics<'a>(
        &self,
        kind: RequestKind,
        topics: impl IntoIterator<Item = (&'a Arc<str>, Uuid)>,
    ) -> TopicCheck<'_> {
        // Clients can learn of a successor only from a broker's view.
        if self.view().has_one_broker() {
            return TopicCheck { controller: self, kind, begun_ms: 0, topics: Vec::new() };
        }
        let topics: Vec<_> = topics.into_iter().map(|(name, id)| (name.clone(), id)).collect();
        let (syncs, begun_ms) = (&self.shared.tree_syncs, self.shared.options.world.clock.monotonic_ms());
        if !topics.is_empty() && syncs.state.borrow().valid_until_ms <= begun_ms + SYNC_VALID_MS / 2 {
            syncs.requested.notify_one();
        }
        TopicCheck { controller: self, kind, begun_ms, topics }
    }
}

impl TopicCheck<'_> {
    /// The positions of the topics that have been deleted, in ascending order.
    pub async fn deleted(self) -> Vec<usize> {
        let mut positions = Vec::new();
        if self.topics.is_empty() {
            return positions;
        }
        Box::pin(self.wait_for_sync()).await;
        let (view, mut is_deleted) = (self.controller.view(), false);
        for (position, topic) in self.topics.iter().enumerate() {
            // A request lists the partitions of a topic together.
            if position == 0 || self.topics[position - 1] != *topic {
                is_deleted = self.is_deleted(&view, &topic.0, topic.1).await;
            }
            if is_deleted {
                base::mark!("controller.request_for_deleted_topic");
                positions.push(position);
            }
        }
        positions
    }

    async fn is_deleted(&self, view: &ClusterView, name: &str, id: Uuid) -> bool {
        // A refused write is retried, but a consumer that gets no offset resets its position. A read therefore needs another topic ID
        // as proof. A topic without an ID is about to get one.
        let is_read = self.kind == RequestKind::Read;
        if view.topic(name).is_none_or(|topic| topic.id != id && !(is_read && id.is_nil())) {
            return true;
        }
        let Ok(coordinator) = self.controller.coordinator() else { return false };
        let path = layout::topic_path(name);
        let Ok(found) = coordinator.get(&path).await else { return false };
        let Some((data, stat)) = found else { return true };
        if view.created_zxids.get(name) == Some(&stat.czxid.0) {
            return false;
        }
        // The view keeps its topic for as long as the new znode is unparsable.
        let assignment =
            layout::decode::<TopicAssignment>("topic assignment", &path, &data.unwrap_or_default());
        assignment.is_ok_and(|it| !is_read || it.id() != Some(id))
    }

    async fn wait_for_sync(&self) {
        let (state, kind) = (&self.controller.shared.tree_syncs.state, self.kind as usize);
        let is_over = |state: &SyncState| state.valid_until_ms > self.begun_ms || state.has_timed_out[kind];
        let mut states = state.subscribe();
        for _ in 0..WAIT_STEPS {
            if tokio::time::timeout(WAIT_STEP, states.wait_for(is_over)).await.is_ok() {
                return;
            }
        }
        base::mark!("controller.topic_check_without_quorum");
        state.send_modify(|state| state.has_timed_out[kind] |= state.valid_until_ms <= self.begun_ms);
    }
}

impl Shared {
    /// Syncs the tree whenever a check needs it, for as long as the session lasts.
    pub(crate) async fn sync_on_request(&self, coordinator: &dyn Coordinator) -> Infallible {
        loop {
            self.tree_syncs.requested.notified().await;
            let begun_ms = self.options.world.clock.monotonic_ms();
            if self.tree_syncs.state.borrow().valid_until_ms > begun_ms + SYNC_VALID_MS / 2 {
                continue;
            }
            if coordinator.sync().await.is_ok() {
                let valid_until_ms = begun_ms + SYNC_VALID_MS;
                self.tree_syncs.state.send_replace(SyncState { valid_until_ms, has_timed_out: [false; 2] });
            } else {
                tokio::time::sleep(RETRY_INTERVAL).await;
                self.tree_syncs.requested.notify_one();
            }
        }
    }
}

/// Waits until a topic with this name may be created. A single broker waits too: a cluster that forwards commits to it caches its topic IDs.
pub(crate) async fn wait_for_name_reuse(view: &ClusterView, name: &str) {
    if let Some(deleted_at) = view.recently_deleted.get(name) {
        tokio::time::sleep_until(*deleted_at + NAME_REUSE_DELAY).await;
    }
}
