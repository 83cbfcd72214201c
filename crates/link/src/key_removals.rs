//! Removes deleted keys from this node's replicas. A leader finds them (see `data::deleted_keys`) and stores them in the tree.
//!
//! Each replica rewrites its own segments, so no log is truncated, and neither the leader nor the source is needed for it.
//! Invariant: a removal stays in the tree until every assigned replica has completed it, also across a promotion or a failover.
//! Tested in `compat/links/test_deleted_keys.py` and `crates/kafka/tests/it/link_metadata.rs`.
use crate::LinkContext;
use controller::ClusterView;
use controller::link::{KeyRemoval, LinkState, LinkView};
use std::collections::BTreeSet;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a failure, which may have read a whole log.
const RETRY_BACKOFF: Duration = Duration::from_secs(5);

/// The assigned replicas that have not completed a removal. A deleted topic has none.
fn missing_replicas(view: &ClusterView, removal: &KeyRemoval) -> Vec<i32> {
    let state = view.topic_by_id(removal.topic_id).and_then(|topic| topic.partition(removal.partition));
    let replicas = state.into_iter().flat_map(|state| state.replicas.iter().copied());
    replicas.filter(|node| !removal.completed_by.contains(node)).collect()
}

/// Runs until it is cancelled.
pub(crate) async fn run(context: &LinkContext) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        // A node without a session tries again in the next round.
        let (removals, mut has_failed) = (context.controller.key_removals().await.unwrap_or_default(), false);
        for removal in removals {
            if let Err(error) = Box::pin(advance(context, &removal)).await {
                tracing::warn!(topic_id = %removal.topic_id, removal.partition, error, "cannot remove deleted keys; retrying");
                has_failed = true;
            }
        }
        if has_failed {
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }
}

/// Completes a removal in this node's replica. The controller deletes one that all replicas have completed.
async fn advance(context: &LinkContext, removal: &KeyRemoval) -> Result<(), String> {
    let (controller, view) = (&context.controller, context.controller.view());
    let (Some(link), missing) = (&view.link, missing_replicas(&view, removal)) else { return Ok(()) };
    // The view has neither the ID nor the replicas of a topic whose znode was invalid when this node started.
    if view.topic_by_id(removal.topic_id).is_none() && view.unreadable.iter().any(|name| link.links(name)) {
        return Ok(());
    }
    if missing.is_empty() && controller.is_active() {
        return controller.delete_key_removal(link, removal).await.map_err(|error| error.to_string());
    }
    let topic = view.topic_by_id(removal.topic_id).filter(|_| missing.contains(&controller.node_id()));
    let partition = topic.and_then(|topic| context.broker.partitions().get(&topic.name, removal.partition));
    let Some(partition) = partition.filter(|it| it.topic_id() == removal.topic_id) else { return Ok(()) };
    let keys = controller.keys_to_remove(removal).await.map_err(|error| error.to_string())?;
    // A replica that is behind could still fetch records of the keys from a leader that has not removed them.
    let Some(keys) = keys.filter(|keys| keys.values().all(|offset| *offset < partition.high_watermark()))
    else {
        return Ok(());
    };
    let (log, count) = (partition.log().clone(), keys.len());
    let removed = context.world.workers.blocking(move || log.remove_keys(&keys)).await;
    let removed =
        removed.map_err(|error| error.to_string())?.inspect_err(|error| partition.note_failure(error));
    if !removed.map_err(|error| error.to_string())? {
        return Ok(());
    }
    base::mark!("link.deleted_keys_removed");
    tracing::info!(%partition, count, "removed keys that the source has deleted; their records are kept in .set-aside files");
    let Some(link) = controller.view().link.clone() else { return Ok(()) };
    controller.complete_key_removal(&link, removal).await.map_err(|error| error.to_string())
}

/// Refuses a finalization while a replica has deleted keys, because that deletes the removals.
pub(crate) async fn require_completed(context: &LinkContext, link: &LinkView) -> Result<(), String> {
    if !matches!(link.state, LinkState::Promoted | LinkState::FailedOver) {
        return Ok(());
    }
    let removals = context.controller.synced_key_removals().await.map_err(|error| error.to_string())?;
    let view = context.controller.view();
    let nodes: BTreeSet<i32> = removals.iter().flat_map(|it| missing_replicas(&view, it)).collect();
    if nodes.is_empty() {
        return Ok(());
    }
    Err(format!(
        "these nodes have not yet removed deleted keys from their replicas: {}. Start them or reassign their partitions, and run this \
         again; with --accept-data-loss, the keys return if one of those replicas becomes the leader",
        takeover::examples(nodes)
    ))
}
