//! Tells followers how far their leaders have written back. They compact only that far, because any of them can become the leader,
//! and a compaction gap cannot be produced.
use super::LinkContext;
use broker::{LinkMode, Partition};
use controller::link::{LinkView, NodeRequest};
use futures_util::future::join_all;
use log::id::{format_id, parse_id};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How often the leaders are queried, and the timeout of a query.
const INTERVAL: Duration = Duration::from_secs(2);

/// The topic ID, the index and the written-back offset of partitions.
type Offsets = Vec<(String, i32, i64)>;

/// This node's replicas of compacted topics that are written back, each with its leader.
fn replicas(context: &LinkContext) -> Vec<(i32, Arc<Partition>)> {
    let (partitions, mut found) = (context.broker.partitions(), Vec::new());
    let view = partitions.view();
    for topic in view.topics.values().filter(|it| it.config.cleanup_policy.compact) {
        if LinkMode::of(&view, &topic.name) == LinkMode::WriteBack {
            let states = (0..).zip(&topic.partitions);
            found.extend(
                states.filter_map(|(index, it)| Some((it.leader, partitions.get(&topic.name, index)?))),
            );
        }
    }
    found
}

/// The response to [`NodeRequest::WrittenBack`].
pub(super) fn led_offsets(context: &LinkContext) -> Offsets {
    let led = replicas(context).into_iter().filter(|(leader, _)| *leader == context.controller.node_id());
    led.map(|(_, it)| (format_id(it.topic_id()), it.index(), it.written_back())).collect()
}

/// Runs until it is cancelled. A leader that does not respond only delays compaction.
pub(super) async fn poll_leaders(context: &LinkContext, link: Arc<LinkView>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let mut leaders = BTreeSet::new();
        leaders.extend(replicas(context).into_iter().map(|(leader, _)| leader));
        leaders.retain(|leader| *leader >= 0 && *leader != context.controller.node_id());
        let polls: Vec<_> = leaders.into_iter().map(|leader| poll_leader(context, &link, leader)).collect();
        join_all(polls).await;
    }
}

async fn poll_leader(context: &LinkContext, link: &LinkView, leader: i32) {
    let call = context.call_node::<Offsets>(leader, link, NodeRequest::WrittenBack);
    let Ok(Ok(offsets)) = tokio::time::timeout(INTERVAL, call).await else { return };
    let view = context.broker.partitions().view();
    for (topic_id, index, offset) in offsets {
        if let Some(topic) = parse_id(&topic_id).and_then(|id| view.topic_by_id(id))
            && topic.partition(index).is_some_and(|it| it.leader == leader)
            && let Some(partition) = context.broker.partitions().get(&topic.name, index)
        {
            partition.set_written_back(offset);
        }
    }
}
