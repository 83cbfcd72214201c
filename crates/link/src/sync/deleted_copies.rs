//! Keeps the link from copying a topic again that a forwarded request has just deleted. The round's metadata can be older than the
//! deletion, or come from a broker that has not applied it.
//!
//! Invariant: a topic that all reachable brokers of the source still have, as after a restore, is copied again.
//! Tested in `testing/sim/regressions/link-copies-a-deleted-topic-again-from-outdated-metadata.steps`.
use super::{Report, Round, SyncError, broker_address, concurrently};
use kafka_wire::ErrorCode;
use kafka_wire::messages::metadata::{MetadataRequestTopic, MetadataResponseTopic};
use kafka_wire::messages::{MetadataRequest, MetadataResponse};
use log::id::format_id;
use std::collections::BTreeMap;

const OUTDATED: &str = "the topic was deleted, but a broker of the source still lists it";

impl Round<'_> {
    /// Removes those of the `new` topics whose copy was deleted, and that a broker of the source no longer has. It sends no request
    /// unless the link still has the entry of such a copy.
    pub(super) async fn omit_deleted_topics(
        &self,
        metadata: &MetadataResponse,
        new: &mut Vec<(&str, &MetadataResponseTopic)>,
        report: &mut Report,
    ) {
        let had_copy = |(name, topic): &(&str, &MetadataResponseTopic)| {
            let id = Some(topic.topic_id).filter(|id| !id.is_nil()).map(format_id);
            self.link.topics.get(*name).is_some_and(|entry| entry.source_id == id)
        };
        let mut remaining: BTreeMap<_, _> = new.iter().copied().filter(had_copy).collect();
        if remaining.is_empty() {
            return;
        }
        let named = |name: &&str| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() };
        let topics = Some(remaining.keys().map(named).collect());
        let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        let addresses: Vec<_> = metadata.brokers.iter().map(broker_address).collect();
        let responses =
            concurrently(addresses.iter().map(|it| self.source.call(it, &request)).collect()).await;
        for topic in responses.iter().flatten().flat_map(|response| &response.topics) {
            let Some((&name, listed)) = topic.name.as_deref().and_then(|it| remaining.get_key_value(it))
            else {
                continue;
            };
            let is_replaced = !topic.topic_id.is_nil() && topic.topic_id != listed.topic_id;
            if is_replaced || topic.error_code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
                base::mark!("link.deleted_topic_still_listed");
                remaining.remove(name);
                report.add_topic(name, Err(SyncError::Refused(OUTDATED.to_owned())));
            }
        }
        new.retain(|new| !had_copy(new) || remaining.contains_key(new.0));
    }
}
