//! The replication state of partitions.
//!
//! Invariant: a count and the list that it links to use the same predicate.
use super::RequestContext;
use super::paging::Paging;
use super::problem::CallResult;
use client::kafka::{Partition, Topic};
use controller::ClusterView;
pub(super) use health::PartitionState as State;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// Determines the states of partitions.
pub(super) struct Health {
    /// The source of `min.insync.replicas`.
    view: Option<Arc<ClusterView>>,
    /// Whether the states come from outdated metadata. The console then displays them as unknown.
    pub(super) is_stale: bool,
}

impl Health {
    pub(super) fn new(context: &RequestContext<'_>) -> Health {
        Health { view: context.view(), is_stale: context.is_stale() }
    }

    pub(super) fn is(&self, state: State, topic: &Topic, partition: &Partition) -> bool {
        partition.replication(self.min_isr(&topic.name)).is(state)
    }

    pub(super) fn min_isr(&self, topic: &str) -> usize {
        self.view.as_ref().map_or(0, |view| kafka::survey::min_isr(view, topic))
    }

    pub(super) fn count(&self, state: State, topic: &Topic) -> usize {
        topic.partitions.iter().filter(|partition| self.is(state, topic, partition)).count()
    }

    /// 0 is in sync, 1 under-replicated, 2 under the minimum ISR and 3 offline.
    pub(super) fn severity(&self, topic: &Topic, partition: &Partition) -> usize {
        let states = [State::UnderReplicated, State::UnderMinIsr, State::Offline];
        states.iter().rposition(|state| self.is(*state, topic, partition)).map_or(0, |at| at + 1)
    }

    pub(super) fn row(&self, topic: &Topic, partition: &Partition) -> Value {
        json!({
            "topic": topic.name,
            "partition": partition.index,
            "leader": (partition.leader >= 0).then_some(partition.leader),
            "replicas": partition.replicas,
            "in_sync": partition.in_sync,
            "adding": partition.adding,
            "severity": self.severity(topic, partition),
            "stale": self.is_stale,
        })
    }
}

#[derive(Deserialize)]
pub(super) struct Query {
    state: Option<State>,
    /// A node that has a replica.
    node: Option<i32>,
    /// A node whose replica is out of sync.
    out_of_sync: Option<i32>,
    #[serde(flatten)]
    paging: Paging,
}

/// Lists the partitions of all topics. It sends no request to other nodes, which may be unresponsive.
pub(super) async fn list(
    context: &RequestContext<'_>,
    Query { state, node, out_of_sync, paging }: Query,
) -> CallResult {
    let (mut topics, health) = (context.brokers()?.metadata(None).await?.topics, Health::new(context));
    topics.retain(|topic| paging.finds(&topic.name));
    topics.sort_by_key(|topic| topic.is_internal);
    let all =
        topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)));
    let matching = all.filter(|(topic, partition)| {
        state.is_none_or(|state| health.is(state, topic, partition))
            && node.is_none_or(|node| partition.replicas.contains(&node))
            && out_of_sync.is_none_or(|node| partition.replication(0).is_out_of_sync(node))
    });
    Ok(paging.page(matching.collect(), |(topic, partition)| health.row(topic, partition)))
}
