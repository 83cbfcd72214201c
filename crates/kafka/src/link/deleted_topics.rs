//! Keeps a coordinator whose view lags from confusing a deleted topic with its successor, in commits and fetches of offsets.
//!
//! Invariant: an offset is stored with the topic ID that the request was validated with. The check only changes the response.
//! Tested in `testing/sim/regressions/commit-at-a-coordinator-that-has-the-deleted-topic.steps` and
//! `crates/kafka/tests/it/deleted_topics.rs`.
use super::Destination;
use controller::RequestKind;
use coordinators::groups::Groups;
use coordinators::groups::api::{FetchedOffset, OffsetFetchRequest, OffsetToCommit};
use kafka_wire::ErrorCode;
use std::sync::Arc;

impl Destination<'_> {
    /// Commits offsets whose topics the client has identified by name. Those of a deleted topic get UNKNOWN_TOPIC_OR_PARTITION, as
    /// they would from a coordinator that has applied the deletion.
    pub(super) async fn commit_by_name<F: Future<Output = Vec<ErrorCode>>>(
        self,
        offsets: Vec<OffsetToCommit>,
        commit: impl FnOnce(Vec<OffsetToCommit>) -> F,
    ) -> Vec<ErrorCode> {
        let check = self
            .node
            .controller
            .check_topics(RequestKind::Write, offsets.iter().map(|it| (&it.topic, it.topic_id)));
        let mut codes = commit(offsets).await;
        if codes.contains(&ErrorCode::NONE) {
            for position in check.deleted().await {
                if let Some(code) = codes.get_mut(position).filter(|code| !code.is_error()) {
                    *code = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
                }
            }
        }
        codes
    }

    /// Fetches a group's offsets, except those of deleted topics.
    pub(super) async fn fetch_current_offsets(
        self,
        groups: &Groups,
        member: Option<(&str, i32)>,
        query: OffsetFetchRequest,
    ) -> Result<Vec<FetchedOffset>, ErrorCode> {
        // A commit for a later topic than this view's cannot have been acknowledged before the fetch.
        let (view, wants_all) = (self.node.broker.partitions().view(), query.partitions.is_none());
        let mut offsets = groups.fetch_offsets_as(member, query).await?;
        let (mut positions, mut topics) = (Vec::new(), Vec::new());
        for (position, fetched) in offsets.iter().enumerate() {
            if let Some(topic) = view.topic(&fetched.topic).filter(|_| fetched.offset >= 0) {
                positions.push(position);
                topics.push((&topic.name, topic.id));
            }
        }
        let check = self.node.controller.check_topics(RequestKind::Read, topics);
        for deleted in check.deleted().await.into_iter().rev() {
            if wants_all {
                offsets.remove(positions[deleted]);
            } else {
                let fetched = &mut offsets[positions[deleted]];
                (fetched.offset, fetched.leader_epoch, fetched.metadata) = (-1, -1, Arc::default());
            }
        }
        Ok(offsets)
    }
}
