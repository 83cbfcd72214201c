//! After a switch: lets the share groups list the partitions in which they have a start offset. The link polls these offsets, and
//! copies the groups' records separately or not at all. Tools and other links read only the listed partitions.
//!
//! Invariants: a failure prevents no command, because members resume at the start offsets anyway. Nothing records the completion, so
//! each new controller repeats the check.
//! Tested in `crates/kafka/tests/it/share.rs`.
use super::Driver;
use super::verification::with_retries;
use crate::LinkContext;
use controller::link::{GroupsRequest, LinkState, LinkView, NodeRequest};
use controller::view::SHARE_STATE_TOPIC;
use std::collections::BTreeSet;

impl Driver {
    /// Makes one attempt, unless the groups are known to list their start offsets.
    pub(super) async fn try_to_list_share_offsets(&mut self, link: &LinkView) -> Result<(), String> {
        if self.may_have_unlisted_offsets(link) {
            add_partitions(&self.context, link).await.map_err(describe)?;
            self.share_listing_generation = Some(link.generation);
        }
        Ok(())
    }

    /// The same for a command, with retries while the coordinators load. Returns a warning after a failure.
    pub(super) async fn list_share_offsets(&mut self, link: &LinkView) -> Option<String> {
        if !self.may_have_unlisted_offsets(link) {
            return None;
        }
        let context = &self.context;
        if let Err(reason) = with_retries(|| Box::pin(add_partitions(context, link))).await {
            let warning = describe(reason);
            tracing::warn!("{warning}");
            return Some(warning);
        }
        self.share_listing_generation = Some(link.generation);
        None
    }

    fn may_have_unlisted_offsets(&self, link: &LinkView) -> bool {
        let view = self.context.controller.view();
        matches!(link.state, LinkState::Promoted | LinkState::FailedOver)
            && self.share_listing_generation != Some(link.generation)
            && view.topic(SHARE_STATE_TOPIC).is_some()
    }
}

fn describe(reason: String) -> String {
    format!(
        "cannot check that share groups list all their start offsets: {reason}. Members resume at these offsets, but tools may not \
         show them until a member has subscribed to the topic"
    )
}

async fn add_partitions(context: &LinkContext, link: &LinkView) -> Result<(), String> {
    let groups = crate::groups::started_share_states(context, link).await?;
    let Some(first) = groups.keys().next() else { return Ok(()) };
    // This creates `__consumer_offsets` if the link has polled no committed offset.
    context.coordinators.groups().find(first).await.map_err(|error| error.to_string())?;
    let mut waiting: BTreeSet<String> = groups.keys().cloned().collect();
    let request = NodeRequest::Groups(GroupsRequest::AddSharePartitions { groups });
    for served in context.call_nodes::<Vec<String>>(link, request).await?.values().flatten() {
        waiting.remove(served);
    }
    waiting.first().map_or(Ok(()), |group| Err(format!("the group {group} has no coordinator")))
}
