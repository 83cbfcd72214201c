//! The actions of a demotion in this cluster. `hand_back` and `share_write_back` have those at the source.
use super::cut::POLL_INTERVAL;
use super::run::Run;
use super::{Driver, Result};
use client::kafka::ListedGroup;
use controller::link::{LinkView, LinkedTopic, NodeRequest};
use controller::view::is_coordinator_topic;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The least time for listing the groups, so that a short pause timeout is not mistaken for a missing coordinator.
const LISTING_TIMEOUT_MIN: Duration = Duration::from_secs(1);
const UNLISTED: &str = "some groups cannot be listed, because a partition of __consumer_offsets has no leader or does not respond";

impl Driver {
    /// The groups whose offsets the source needs. The demotion replaces `__consumer_offsets` with the source's, so it continues
    /// without those that have no coordinator only if the operator accepts the loss.
    pub(super) async fn groups_to_hand_back(&self, run: &mut Run) -> Result<Vec<ListedGroup>> {
        let local = &self.context.local;
        let limit = run.half_of_remaining_pause().max(Instant::now() + LISTING_TIMEOUT_MIN);
        match timeout_at(limit, local.all_groups()).await {
            Ok(Ok(groups)) => return Ok(groups),
            Ok(Err(error)) if !error.is_retriable() => return Err(error.into()),
            _ => {}
        }
        base::mark!("link.demotion_lacks_coordinator");
        if !run.options.accept_data_loss {
            return Err(format!(
                "{UNLISTED}, so their offsets cannot be written back. See `zoolog status` and try again, or pass \
                 --accept-data-loss, after which these groups resume at their offsets from before the promotion"
            )
            .into());
        }
        let warning = format!("{UNLISTED}; they can resume at their offsets from before the promotion");
        if !run.warnings.contains(&warning) {
            run.warnings.push(warning);
        }
        Ok(local.groups().await?)
    }

    /// Retries until the pause times out. `obstacle` gets the last failure.
    pub(super) async fn abort_transactions(&self, link: &LinkView, obstacle: &mut String) {
        while let Err(error) = self.context.call_nodes::<()>(link, NodeRequest::PrepareDemotion).await {
            *obstacle = error;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    pub(super) async fn release_coordinator_topics(&self, link: &LinkView) -> Result<()> {
        let diverged = link.topics.iter().filter(|(name, _)| is_coordinator_topic(name));
        let released: Vec<_> = diverged
            .map(|(name, topic)| {
                let released_logs = Vec::new();
                (
                    name.clone(),
                    Some(LinkedTopic { is_released: true, released_logs, ..LinkedTopic::clone(topic) }),
                )
            })
            .collect();
        Ok(self.context.controller.update_linked_topics(link, &released).await?)
    }
}
