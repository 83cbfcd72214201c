//! The responses with which a broker rejects whole requests of producers, consumers and topic administration.
//!
//! Invariant: the error is where Kafka puts it, which is in each partition if the response has no field for the whole request.
use kafka_wire::messages::*;
use kafka_wire::{ApiKey, ErrorCode, Request, Response};

/// A structure with these fields, and defaults in the others.
macro_rules! with {
    ($type:path { $($field:ident $(: $value:expr)?),* }) => {{
        type Structure = $type;
        #[allow(clippy::needless_update, reason = "some structures have no other fields")]
        Structure { $($field $(: $value)?,)* ..Default::default() }
    }};
}

/// Defines the list of APIs and the function from one table. A row is `Api(request) => response`.
macro_rules! error_responses {
    (($version:ident, $error_code:ident) $( $api:ident($request:pat) => $response:expr, )+) => {
        /// The APIs for which [`error_response`] has a response.
        pub(super) const APIS: &[ApiKey] = &[$( ApiKey::$api, )+];

        /// `None` if the request gets no response, or its API is not listed.
        pub(super) fn error_response(request: Request, $version: i16, $error_code: ErrorCode) -> Option<Response> {
            match request {
                Request::Produce(ProduceRequest { acks: 0, .. }) => None,
                $( Request::$api($request) => Some(Response::$api($response)), )+
                _ => None,
            }
        }
    };
}

fn each<A, B>(items: Vec<A>, convert: impl FnMut(A) -> B) -> Vec<B> {
    items.into_iter().map(convert).collect()
}

error_responses! {
    (version, error_code)
    Produce(request) => with!(ProduceResponse {
        responses: each(request.topic_data, |topic| with!(produce::TopicProduceResponse {
            name: topic.name,
            topic_id: topic.topic_id,
            partition_responses: each(topic.partition_data, |it| {
                with!(produce::PartitionProduceResponse { index: it.index, error_code, base_offset: -1 })
            })
        }))
    }),
    Fetch(request) => match error_code {
        ErrorCode::FETCH_SESSION_ID_NOT_FOUND | ErrorCode::INVALID_FETCH_SESSION_EPOCH => with!(FetchResponse { error_code }),
        _ => with!(FetchResponse {
            responses: each(request.topics, |topic| with!(fetch::FetchableTopicResponse {
                topic: topic.topic,
                topic_id: topic.topic_id,
                partitions: each(topic.partitions, |it| {
                    with!(fetch::PartitionData { partition_index: it.partition, error_code, high_watermark: -1, records: Some(Default::default()) })
                })
            }))
        }),
    },
    ListOffsets(request) => with!(ListOffsetsResponse {
        topics: each(request.topics, |topic| with!(list_offsets::ListOffsetsTopicResponse {
            name: topic.name,
            partitions: each(topic.partitions, |it| {
                with!(list_offsets::ListOffsetsPartitionResponse { partition_index: it.partition_index, error_code })
            })
        }))
    }),
    OffsetCommit(request) => with!(OffsetCommitResponse {
        topics: each(request.topics, |topic| with!(offset_commit::OffsetCommitResponseTopic {
            name: topic.name,
            topic_id: topic.topic_id,
            partitions: each(topic.partitions, |it| {
                with!(offset_commit::OffsetCommitResponsePartition { partition_index: it.partition_index, error_code })
            })
        }))
    }),
    OffsetFetch(request) => match version {
        ..2 => with!(OffsetFetchResponse {
            topics: each(request.topics.unwrap_or_default(), |topic| with!(offset_fetch::OffsetFetchResponseTopic {
                name: topic.name,
                partitions: each(topic.partition_indexes, |partition_index| {
                    with!(offset_fetch::OffsetFetchResponsePartition { partition_index, committed_offset: -1, error_code })
                })
            }))
        }),
        _ => with!(OffsetFetchResponse {
            error_code,
            groups: each(request.groups, |it| with!(offset_fetch::OffsetFetchResponseGroup { group_id: it.group_id, error_code }))
        }),
    },
    FindCoordinator(request) => match version {
        ..4 => with!(FindCoordinatorResponse { error_code, node_id: -1, port: -1 }),
        _ => with!(FindCoordinatorResponse {
            coordinators: each(request.coordinator_keys, |key| {
                with!(find_coordinator::Coordinator { key, error_code, node_id: -1, port: -1 })
            })
        }),
    },
    JoinGroup(request) => with!(JoinGroupResponse { error_code, member_id: request.member_id, protocol_name: Some("".into()) }),
    SyncGroup(_) => with!(SyncGroupResponse { error_code }),
    Heartbeat(_) => with!(HeartbeatResponse { error_code }),
    LeaveGroup(_) => with!(LeaveGroupResponse { error_code }),
    ConsumerGroupHeartbeat(_) => with!(ConsumerGroupHeartbeatResponse { error_code }),
    ShareGroupHeartbeat(_) => with!(ShareGroupHeartbeatResponse { error_code }),
    StreamsGroupHeartbeat(_) => with!(StreamsGroupHeartbeatResponse { error_code }),
    ShareFetch(_) => with!(ShareFetchResponse { error_code }),
    ShareAcknowledge(_) => with!(ShareAcknowledgeResponse { error_code }),
    InitProducerId(_) => with!(InitProducerIdResponse { error_code, producer_epoch: -1 }),
    AddPartitionsToTxn(request) => with!(AddPartitionsToTxnResponse {
        error_code,
        results_by_topic_v3_and_below: each(request.v3_and_below_topics, |topic| {
            with!(add_partitions_to_txn::AddPartitionsToTxnTopicResult {
                name: topic.name,
                results_by_partition: each(topic.partitions, |partition_index| {
                    with!(add_partitions_to_txn::AddPartitionsToTxnPartitionResult {
                        partition_index,
                        partition_error_code: error_code
                    })
                })
            })
        })
    }),
    AddOffsetsToTxn(_) => with!(AddOffsetsToTxnResponse { error_code }),
    TxnOffsetCommit(request) => with!(TxnOffsetCommitResponse {
        topics: each(request.topics, |topic| with!(txn_offset_commit::TxnOffsetCommitResponseTopic {
            name: topic.name,
            partitions: each(topic.partitions, |it| {
                with!(txn_offset_commit::TxnOffsetCommitResponsePartition { partition_index: it.partition_index, error_code })
            })
        }))
    }),
    EndTxn(_) => with!(EndTxnResponse { error_code }),
    CreateTopics(request) => with!(CreateTopicsResponse {
        topics: each(request.topics, |it| with!(create_topics::CreatableTopicResult { name: it.name, error_code }))
    }),
    DeleteTopics(request) => with!(DeleteTopicsResponse {
        responses: [
            each(request.topics, |it| with!(delete_topics::DeletableTopicResult { name: it.name, topic_id: it.topic_id, error_code })),
            each(request.topic_names, |name| with!(delete_topics::DeletableTopicResult { name: Some(name), error_code })),
        ]
        .concat()
    }),
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_wire::Message as _;

    fn decoded(request: Request, version: i16) -> String {
        let api = request.api();
        let response = error_response(request, version, ErrorCode::NOT_COORDINATOR).expect("a response");
        let frame = response
            .to_frame(version, 7)
            .unwrap_or_else(|error| panic!("{api:?} {version}: {error}"))
            .concat();
        format!(
            "{:?}",
            kafka_wire::decode_response(api, version, frame[4..].to_vec().into()).expect("decoded").1
        )
    }

    #[test]
    fn every_version_carries_the_error() {
        let wanted = format!("{:?}", ErrorCode::NOT_COORDINATOR);
        for version in 0..=OffsetFetchRequest::VERSIONS.max {
            let topics = vec![with!(offset_fetch::OffsetFetchRequestTopic { partition_indexes: vec![0] })];
            let groups = if version < 8 { vec![] } else { vec![Default::default()] };
            let requests = [
                Request::OffsetFetch(with!(OffsetFetchRequest { topics: Some(topics), groups })),
                Request::FindCoordinator(with!(FindCoordinatorRequest {
                    coordinator_keys: vec!["a".into()]
                })),
                Request::JoinGroup(Default::default()),
                Request::EndTxn(Default::default()),
                Request::InitProducerId(Default::default()),
                Request::ShareFetch(Default::default()),
                Request::StreamsGroupHeartbeat(Default::default()),
                Request::CreateTopics(with!(CreateTopicsRequest { topics: vec![Default::default()] })),
                Request::DeleteTopics(with!(DeleteTopicsRequest { topic_names: vec!["a".into()] })),
            ];
            for request in requests.into_iter().filter(|it| it.api().versions().contains(version)) {
                let response = decoded(request, version);
                assert!(response.contains(&wanted), "version {version}: {response}");
            }
        }
    }
}
