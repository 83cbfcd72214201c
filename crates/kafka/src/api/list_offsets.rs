//! ListOffsets: looks up offsets by timestamp.
use super::{Call, topics};
use broker::{Isolation, ListOffset, ListedOffset};
use kafka_wire::messages::list_offsets::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_wire::messages::{ListOffsetsRequest, ListOffsetsResponse};
use kafka_wire::{ErrorCode, Uuid};
use security::authorizer::AclOperation;

/// The first version whose response has a leader epoch.
const LEADER_EPOCH_SINCE: i16 = 4;
/// The first version that supports [`ErrorCode::OFFSET_NOT_AVAILABLE`]. Older clients get another retriable error.
const OFFSET_NOT_AVAILABLE_SINCE: i16 = 5;
/// The isolation level `read_committed`.
const READ_COMMITTED: i8 = 1;

/// The version that introduced a special timestamp; `None` if the timestamp is unknown.
fn known_since(timestamp: i64) -> Option<i16> {
    match timestamp {
        0.. | -1 | -2 => Some(1),
        -3 => Some(7),
        -4 => Some(8),
        -5 => Some(9),
        -6 => Some(11),
        _ => None,
    }
}

pub(super) async fn handle(call: &Call<'_>, mut request: ListOffsetsRequest) -> ListOffsetsResponse {
    let closed = call
        .take_refused_topics(AclOperation::Describe, &mut request.topics, |topic| (&topic.name, Uuid::nil()))
        .into_iter()
        .map(|topic| ListOffsetsTopicResponse {
            partitions: topic
                .partitions
                .iter()
                .map(|partition| ListOffsetsPartitionResponse {
                    partition_index: partition.partition_index,
                    error_code: ErrorCode::TOPIC_AUTHORIZATION_FAILED,
                    ..Default::default()
                })
                .collect(),
            name: topic.name,
        });
    let view = call.view();
    let isolation = match request.isolation_level {
        READ_COMMITTED => Isolation::ReadCommitted,
        _ => Isolation::ReadUncommitted,
    };
    let wanted: Vec<ListOffset> = request
        .topics
        .iter()
        .flat_map(|topic| {
            let name = topics::name(&view, &topic.name);
            topic.partitions.iter().map(move |partition| ListOffset {
                topic: name.clone(),
                partition: partition.partition_index,
                current_leader_epoch: partition.current_leader_epoch,
                timestamp: partition.timestamp,
            })
        })
        .collect();
    let listed = call.destination().search_offsets(isolation, &wanted, request.timeout_ms).await;
    let mut results = wanted.iter().zip(listed);
    let topics = request.topics.into_iter().map(|topic| {
        let of_topic = topic.partitions.iter().zip(&mut results);
        ListOffsetsTopicResponse {
            partitions: of_topic
                .map(|(_, (wanted, listed))| partition_response(call.version, wanted, listed))
                .collect(),
            name: topic.name,
        }
    });
    let mut topics: Vec<_> = topics.chain(closed).collect();
    if request.holds_expiry {
        hold_expiry(call, &mut topics);
    }
    ListOffsetsResponse { topics, ..Default::default() }
}

/// Adds the expired ends for a client that copies these partitions, and may read them.
#[cold]
fn hold_expiry(call: &Call<'_>, topics: &mut [ListOffsetsTopicResponse]) {
    for topic in topics.iter_mut().filter(|it| call.permissions().on_topic(AclOperation::Read, &it.name)) {
        for listed in topic.partitions.iter_mut().filter(|it| !it.error_code.is_error()) {
            let partition = call.frontend.node.broker.partitions().get(&topic.name, listed.partition_index);
            listed.expired_end = partition.map_or(-1, |it| it.log().hold_expiry());
        }
    }
}

fn partition_response(
    version: i16,
    wanted: &ListOffset,
    listed: ListedOffset,
) -> ListOffsetsPartitionResponse {
    let partition_index = wanted.partition;
    if known_since(wanted.timestamp).is_none_or(|since| version < since) {
        let error_code = ErrorCode::UNSUPPORTED_VERSION;
        return ListOffsetsPartitionResponse { partition_index, error_code, ..Default::default() };
    }
    ListOffsetsPartitionResponse {
        partition_index,
        error_code: match listed.error {
            ErrorCode::OFFSET_NOT_AVAILABLE if version < OFFSET_NOT_AVAILABLE_SINCE => {
                ErrorCode::LEADER_NOT_AVAILABLE
            }
            error => error,
        },
        timestamp: listed.timestamp,
        offset: listed.offset,
        leader_epoch: if version >= LEADER_EPOCH_SINCE { listed.leader_epoch } else { -1 },
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_clients_get_a_retriable_error_after_an_election() {
        let error = ErrorCode::OFFSET_NOT_AVAILABLE;
        let listed = ListedOffset { error, timestamp: -1, offset: -1, leader_epoch: -1 };
        let wanted = ListOffset { topic: "t".into(), partition: 0, current_leader_epoch: -1, timestamp: -1 };
        assert_eq!(partition_response(4, &wanted, listed).error_code, ErrorCode::LEADER_NOT_AVAILABLE);
        assert_eq!(partition_response(5, &wanted, listed).error_code, error);
    }

    #[test]
    fn kafka_2_19_special_timestamps_and_their_versions() {
        let listed = ListedOffset { error: ErrorCode::NONE, timestamp: -1, offset: 7, leader_epoch: 3 };
        for (timestamp, since) in [(-1, 1), (-2, 1), (-3, 7), (-4, 8), (-5, 9), (-6, 11)] {
            let wanted = ListOffset { topic: "t".into(), partition: 0, current_leader_epoch: -1, timestamp };
            assert_eq!(partition_response(since, &wanted, listed).offset, 7);
            if since > 1 {
                let early = partition_response(since - 1, &wanted, listed);
                assert_eq!((early.error_code, early.offset), (ErrorCode::UNSUPPORTED_VERSION, -1));
            }
        }
        let wanted = ListOffset { topic: "t".into(), partition: 0, current_leader_epoch: -1, timestamp: -7 };
        assert_eq!(partition_response(11, &wanted, listed).error_code, ErrorCode::UNSUPPORTED_VERSION);
        let wanted = ListOffset { timestamp: 5, ..wanted };
        assert_eq!(partition_response(3, &wanted, listed).leader_epoch, -1);
        assert_eq!(partition_response(4, &wanted, listed).leader_epoch, 3);
    }
}
