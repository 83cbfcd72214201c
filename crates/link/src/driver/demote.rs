//! The actions of a demotion in this cluster. `hand_back` and `share_write_back` have those at the source.
use super::cut::POLL_INTERVAL;
use super::{Driver, Result};
use controller::link::{LinkView, LinkedTopic, NodeRequest};
use controller::view::is_coordinator_topic;

impl Driver {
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
