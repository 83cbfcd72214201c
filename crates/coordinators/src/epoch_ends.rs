//! OffsetForLeaderEpoch from a coordinator's side: where leader epochs end in partitions that this broker or another one leads.
use super::brokers::Brokers;
use broker::EpochEndRequest;
use broker::Partitions;
use kafka_wire::ErrorCode;
use kafka_wire::messages::OffsetForLeaderEpochRequest;
use kafka_wire::messages::offset_for_leader_epoch::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_wire::{Response, Str};
use net::Lane;
use std::collections::HashMap;

/// Queries the broker `leader` and returns one result per query, in order. Queries for one topic must be adjacent. The end of the
/// current epoch is the log end offset, and that of an unknown epoch is -1.
pub(super) async fn epoch_ends(
    partitions: &Partitions,
    brokers: &Brokers,
    leader: i32,
    wanted: &[EpochEndRequest],
) -> Vec<Result<i64, ErrorCode>> {
    if brokers.is_own(leader) {
        let end = |one: &EpochEndRequest| {
            let partition =
                partitions.get(&one.topic, one.partition).ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
            partition.epoch_end(one.leader_epoch, one.current_leader_epoch).map(|end| end.end_offset)
        };
        return wanted.iter().map(end).collect();
    }
    let question = |one: &EpochEndRequest| OffsetForLeaderPartition {
        partition: one.partition,
        current_leader_epoch: one.current_leader_epoch,
        leader_epoch: one.leader_epoch,
    };
    let topics = wanted.chunk_by(|left, right| left.topic == right.topic).map(|same| OffsetForLeaderTopic {
        topic: Str::from(&*same[0].topic),
        partitions: same.iter().map(question).collect(),
    });
    let request = OffsetForLeaderEpochRequest { replica_id: -1, topics: topics.collect() };
    let Ok(Response::OffsetForLeaderEpoch(response)) =
        brokers.call(leader, |_| Lane::Broker, 0, request.into()).await
    else {
        return vec![Err(ErrorCode::NETWORK_EXCEPTION); wanted.len()];
    };
    // Topics that the authorizer rejects come last; the partitions of a topic keep their order.
    let mut topics: HashMap<&str, _> =
        response.topics.iter().map(|topic| (topic.topic.as_str(), topic.partitions.iter())).collect();
    let end = |one: &EpochEndRequest| {
        let results = topics.get_mut(&*one.topic).and_then(Iterator::next);
        let results = results
            .filter(|results| results.partition == one.partition)
            .ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
        if results.error_code.is_error() { Err(results.error_code) } else { Ok(results.end_offset) }
    };
    wanted.iter().map(end).collect()
}
