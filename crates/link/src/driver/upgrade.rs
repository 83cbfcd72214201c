//! Takes over the repairs that a link of the previous release has left unfinished. That release removed keys from a copy in place.

use super::{Driver, Result};
use controller::link::{LinkView, LinkedTopic};
use std::collections::BTreeSet;

impl Driver {
    /// Copies the topics again that may still have keys which the source has deleted.
    pub(super) async fn recopy_unchecked_topics(&self, link: &LinkView) -> Result<()> {
        let (controller, view) = (&self.context.controller, self.context.controller.view());
        if view.level < controller::ClusterLevel::CURRENT {
            return Ok(());
        }
        let (ids, znodes) = controller.unfinished_key_repairs().await?;
        let names =
            BTreeSet::from_iter(ids.into_iter().filter_map(|id| Some(view.topic_by_id(id)?.name.clone())));
        let mut entries = Vec::new();
        for (name, entry) in
            names.into_iter().filter_map(|name| Some((name.clone(), link.topics.get(&name)?)))
        {
            tracing::warn!(
                topic = &*name,
                "the copy may have keys that the source has deleted, so it is set aside and copied again"
            );
            let entry = LinkedTopic {
                is_released: true,
                is_failback: true,
                is_recopied: true,
                ..LinkedTopic::clone(entry)
            };
            entries.push((name, Some(entry)));
        }
        if !entries.is_empty() {
            controller.update_linked_topics(link, &entries).await?;
        }
        Ok(controller.delete_below_link(link, znodes).await?)
    }
}
