//! Records that a linked topic has been compacted, which `cleanup.policy` no longer shows after a change.
//!
//! Invariant: while only one cluster compacts a topic, that is stored before the link changes the policy in either cluster.
//! Tested in `testing/sim/regressions/compaction-ends-while-a-copy-is-behind.steps`.
use super::translation::{SourceConfig, TIERED_KEY};
use super::{Result, Round};
use controller::link::LinkedTopic;
use controller::view::TopicView;

/// The new value of [`LinkedTopic::was_compacted`].
fn was_compacted(stored: bool, compacts_here: bool, source: &SourceConfig) -> bool {
    // The gaps of a tiered topic are lost objects, which must not be taken for deleted keys.
    let is_tiered = source.value(TIERED_KEY).is_some_and(|it| it.eq_ignore_ascii_case("true"));
    !is_tiered && (stored || source.compacts().is_some_and(|there| there != compacts_here))
}

impl Round<'_> {
    /// Must complete before the topic's configuration is copied in either direction.
    pub(super) async fn record_compaction(&self, topic: &TopicView, source: &SourceConfig) -> Result<()> {
        let controller = &self.context.controller;
        // The round may have changed the entry since it began.
        let Some(link) = controller.view().link.clone() else { return Ok(()) };
        let Some(entry) = link.topics.get(&topic.name) else { return Ok(()) };
        let was_compacted = was_compacted(entry.was_compacted, topic.config.cleanup_policy.compact, source);
        if was_compacted == entry.was_compacted {
            return Ok(());
        }
        let entry = LinkedTopic { was_compacted, ..LinkedTopic::clone(entry) };
        Ok(controller.update_linked_topics(self.link, &[(topic.name.clone(), Some(entry))]).await?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_policies_are_remembered_until_the_source_tiers_the_topic() {
        for (stored, compacts_here, key, value, expected) in [
            (false, true, "cleanup.policy", "delete", true),
            (false, false, "cleanup.policy", "compact,delete", true),
            (false, true, "cleanup.policy", "compact,delete", false),
            (false, false, "cleanup.policy", "delete", false),
            (false, true, "retention.ms", "1", false),
            (true, false, "cleanup.policy", "delete", true),
            (true, false, TIERED_KEY, "true", false),
        ] {
            let mut source = SourceConfig::default();
            source.overrides.insert(key.to_owned(), value.to_owned());
            assert_eq!(was_compacted(stored, compacts_here, &source), expected, "{key}={value}");
        }
    }
}
