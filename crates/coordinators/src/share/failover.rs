//! Lists the share groups that may have skipped a record of a compacted topic before a cluster link's failover.
//!
//! It reads the share states, because a link that polls offsets does not copy the groups. The states have no earlier start offsets,
//! so the proposed offset is the log start offset.
//!
//! Invariant: it changes nothing, and an unreadable state does not delay the failover.
//! Tested in `crates/kafka/tests/it/share.rs`.
use super::state::{STATE_TOPIC, ShareState};
use crate::failover::Copies;
use crate::shard::read_entities;
use broker::Broker;
use controller::link::{FailoverReport, GroupOffset, OffsetReason};
use controller::view::{ClusterView, is_internal_topic};

/// Adds an entry for each state that this node coordinates in a linked, compacted topic.
pub(crate) async fn report_compacted_topics(broker: &Broker, copies: &Copies, report: &mut FailoverReport) {
    let partitions = broker.partitions();
    let (view, node_id) = (partitions.view(), partitions.peer_brokers().node_id());
    let (Some(topic), Some(link)) = (view.topic(STATE_TOPIC), &view.link) else { return };
    if !link.topics.keys().any(|name| view.may_be_compacted(name) && !is_internal_topic(name)) {
        return;
    }
    for (index, state) in (0..).zip(&topic.partitions) {
        if state.leader >= 0 && state.leader != node_id {
            continue;
        }
        let led = partitions.get(&topic.name, index).filter(|_| state.leader == node_id);
        let states = match led {
            Some(partition) => read_entities::<ShareState>(broker.world(), &partition).await,
            None => Err("it has no leader that is ready".to_owned()),
        };
        match states {
            Ok(states) => report.group_offsets.extend(states.iter().filter_map(|it| entry(&view, copies, it))),
            Err(error) => report.warnings.push(format!(
                "the report may omit share groups that have skipped records because of compaction at the source; cannot read \
                 {STATE_TOPIC}-{index}: {error}"
            )),
        }
    }
}

fn entry(view: &ClusterView, copies: &Copies, state: &ShareState) -> Option<GroupOffset> {
    let (key, from) = (state.key()?, state.start_offset()?);
    let (topic_id, partition) = key.partition;
    let topic = view.topic_by_id(topic_id).filter(|it| view.may_be_compacted(&it.name))?;
    let to = copies.start_offset(&topic.name, partition);
    (view.link.as_ref()?.links(&topic.name) && to < from).then(|| GroupOffset {
        group: key.group.to_string(),
        topic: topic.name.to_string(),
        partition,
        from: Some(from),
        to,
        reason: OffsetReason::Compaction,
        is_applied: false,
        missing_output: Vec::new(),
    })
}
