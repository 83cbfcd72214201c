//! Coordinator load time: how long a killed node needs, including startup, until it coordinates many groups and transactional IDs
//! again.
use super::client::Client;
use super::coordinator::{self, OF_GROUP, OF_TRANSACTION, with_retries};
use super::topic::{Topic, first};
use super::transactions;
use crate::figures::{Figure, TOOK_MS};
use crate::server::Cluster;
use crate::workload::Plan;
use anyhow::{Context, Result};
use kafka_wire::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_wire::messages::{
    ListGroupsRequest, ListGroupsResponse, ListTransactionsRequest, ListTransactionsResponse,
    OffsetCommitRequest, OffsetCommitResponse,
};
use kafka_wire::{ApiKey, ErrorCode, Str};

/// The number of groups, and of transactional IDs.
const COUNT: usize = 10_000;

/// One run, on a dedicated single node.
pub(super) fn run(cluster: &mut Cluster, _plan: &Plan) -> Result<Vec<Figure>> {
    let topic = Topic::create(cluster, "loading", 1)?;
    coordinator::find(cluster, OF_GROUP, &Str::from("any"))?;
    let mut client = Client::open(coordinator::find(cluster, OF_TRANSACTION, &Str::from("any"))?)?;
    for number in 0..COUNT {
        let name: Str = format!("loading-{number}").into();
        transactions::init(&mut client, &name)?;
        commit(&mut client, name, &topic)?;
    }
    cluster.kill(0)?;
    let begun = crate::now_us(cluster.clock());
    cluster.restart(0)?;
    cluster.wait()?;
    let mut client = Client::open(first(cluster)?)?;
    with_retries("listing groups", || {
        let listed: ListGroupsResponse = client.call(ApiKey::ListGroups, &ListGroupsRequest::default())?;
        Ok((whole(listed.groups.len()), ()))
    })?;
    with_retries("listing transactions", || {
        let listed: ListTransactionsResponse =
            client.call(ApiKey::ListTransactions, &ListTransactionsRequest::default())?;
        Ok((whole(listed.transaction_states.len()), ()))
    })?;
    Ok(vec![Figure::lower(TOOK_MS, (crate::now_us(cluster.clock()) - begun) as f64 / 1e3)])
}

/// A list can be incomplete without an error, until the node leads all its partitions again.
fn whole(listed: usize) -> ErrorCode {
    if listed == COUNT { ErrorCode::NONE } else { ErrorCode::COORDINATOR_LOAD_IN_PROGRESS }
}

fn commit(client: &mut Client, group_id: Str, topic: &Topic) -> Result<()> {
    let partitions = vec![OffsetCommitRequestPartition::default()];
    let topics = vec![OffsetCommitRequestTopic { name: topic.name.clone(), topic_id: topic.id, partitions }];
    let request = OffsetCommitRequest { group_id, topics, ..Default::default() };
    with_retries("committing an offset", || {
        let response: OffsetCommitResponse = client.call(ApiKey::OffsetCommit, &request)?;
        let partition = response.topics.first().and_then(|topic| topic.partitions.first());
        Ok((partition.context("the response lacks the partition")?.error_code, ()))
    })
}
