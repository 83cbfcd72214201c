//! The injected bugs of cluster links. They change the traffic between the clusters, or run beside a node.
use super::generator::LOCKS;
use super::mutant::Mutant;
use ensemble::Ensemble;
use ensemble::link::{StoredState, TreeResponse};
use kafka_wire::{Request, Response};
use log::{BatchBuilder, CheckedBatches, Scratch};
use std::time::Duration;
use tree::{AuthId, Op};

/// Changes a node's request to the other cluster.
pub(super) fn change_request(mutant: Mutant, request: &mut Request) {
    match (mutant, request) {
        (Mutant::ForwardedCommitAborts, Request::EndTxn(end)) => end.committed = false,
        (Mutant::WriteBackCommitsAborted, Request::WriteTxnMarkers(write)) => {
            write.markers.iter_mut().for_each(|marker| marker.transaction_result = true);
        }
        (Mutant::DemotionLosesOffsets, Request::OffsetCommit(commit)) if commit.member_id.is_empty() => {
            commit.group_id = "other".into();
        }
        _ => {}
    }
}

/// Changes a response of the other cluster.
pub(super) fn change_response(mutant: Mutant, response: &mut Response) {
    match (mutant, response) {
        (Mutant::CopySkipsBatch, Response::Fetch(fetch)) => {
            let topics = fetch.responses.iter_mut().filter(|it| !it.topic.starts_with("__"));
            for records in topics.flat_map(|it| &mut it.partitions).filter_map(|it| it.records.as_mut()) {
                let batches = CheckedBatches::new(records.to_bytes()).flatten();
                *records =
                    batches.filter(|it| it.header().base_offset != 3).map(|it| it.to_bytes()).collect();
            }
        }
        (Mutant::ZnodeTransactionTorn, Response::DescribeCluster(described)) => {
            if let Some(TreeResponse(Ok(mut chunk))) = TreeResponse::decode(&described.tree_response) {
                let batches = CheckedBatches::new(chunk.batches).flatten();
                chunk.batches =
                    batches.flat_map(|it| without_new_lock(&it).unwrap_or(it).to_bytes()).collect();
                described.tree_response = TreeResponse(Ok(chunk)).encode();
            }
        }
        _ => {}
    }
}

/// A transaction that takes a lock, up to the creation of that lock.
fn without_new_lock(batch: &log::Batch) -> Option<log::Batch> {
    let mut builder = BatchBuilder::in_place_of(batch.header());
    for record in batch.records(&mut Scratch::new()).ok()?.flatten() {
        if record.key.is_some_and(|key| key.starts_with(format!("{LOCKS}/").as_bytes())) {
            return builder.build().ok();
        }
        builder.append_view(&record).ok()?;
    }
    None
}

/// Removes the fence of a source's tree soon after the promotion of its standby.
pub(super) async fn remove_fences(ensemble: Ensemble) {
    loop {
        let is_fenced =
            ensemble.read(|view| StoredState::of(view.tree())).state.fence.is_some_and(|it| it.is_active);
        tokio::time::sleep(Duration::from_millis(200)).await;
        if is_fenced {
            let removal = tree::Request::Op(Op::Remove { path: tree::READ_ONLY.into() });
            let _removed = ensemble.write(None, &[AuthId::superuser()], removal).await;
        }
    }
}
