//! For the authorization tests: builds a request of each share group and client metrics API, and extracts the errors from its
//! response.
use crate::requests::GROUP;
use kafka_wire::messages::*;
use kafka_wire::{ApiKey, ErrorCode, Request, Response, Str, Uuid};

/// A request about partition 0 of a topic, if the API is one of these.
pub(crate) fn about(api: ApiKey, topic: &str, topic_id: Uuid) -> Option<Request> {
    let (group_id, topic_name) = (Str::from(GROUP), Str::from(topic));
    macro_rules! state {
        ($module:ident, $request:ident, $topic:ident) => {{
            let topics = vec![$module::$topic { topic_id, partitions: vec![Default::default()] }];
            $request { group_id, topics }.into()
        }};
    }
    Some(match api {
        ApiKey::GetTelemetrySubscriptions => GetTelemetrySubscriptionsRequest::default().into(),
        ApiKey::ShareGroupHeartbeat => {
            let subscribed_topic_names = Some(vec![topic_name]);
            ShareGroupHeartbeatRequest {
                group_id,
                member_id: "m".into(),
                subscribed_topic_names,
                ..Default::default()
            }
            .into()
        }
        ApiKey::ShareGroupDescribe => {
            ShareGroupDescribeRequest { group_ids: vec![group_id], ..Default::default() }.into()
        }
        ApiKey::ShareFetch => ShareFetchRequest {
            group_id: Some(group_id),
            member_id: Some("m".into()),
            max_records: 1,
            topics: vec![share_fetch::FetchTopic { topic_id, partitions: vec![Default::default()] }],
            ..Default::default()
        }
        .into(),
        ApiKey::ShareAcknowledge => ShareAcknowledgeRequest {
            group_id: Some(group_id),
            member_id: Some("m".into()),
            ..Default::default()
        }
        .into(),
        ApiKey::InitializeShareGroupState => {
            state!(initialize_share_group_state, InitializeShareGroupStateRequest, InitializeStateData)
        }
        ApiKey::ReadShareGroupState => {
            state!(read_share_group_state, ReadShareGroupStateRequest, ReadStateData)
        }
        ApiKey::WriteShareGroupState => {
            state!(write_share_group_state, WriteShareGroupStateRequest, WriteStateData)
        }
        ApiKey::DeleteShareGroupState => {
            state!(delete_share_group_state, DeleteShareGroupStateRequest, DeleteStateData)
        }
        ApiKey::ReadShareGroupStateSummary => {
            state!(read_share_group_state_summary, ReadShareGroupStateSummaryRequest, ReadStateSummaryData)
        }
        ApiKey::DescribeShareGroupOffsets => {
            use describe_share_group_offsets::*;
            let topics =
                Some(vec![DescribeShareGroupOffsetsRequestTopic { topic_name, partitions: vec![0] }]);
            DescribeShareGroupOffsetsRequest {
                groups: vec![DescribeShareGroupOffsetsRequestGroup { group_id, topics }],
            }
            .into()
        }
        ApiKey::AlterShareGroupOffsets => {
            let partitions = vec![Default::default()];
            let topics = vec![alter_share_group_offsets::AlterShareGroupOffsetsRequestTopic {
                topic_name,
                partitions,
            }];
            AlterShareGroupOffsetsRequest { group_id, topics }.into()
        }
        ApiKey::DeleteShareGroupOffsets => {
            let topics = vec![delete_share_group_offsets::DeleteShareGroupOffsetsRequestTopic { topic_name }];
            DeleteShareGroupOffsetsRequest { group_id, topics }.into()
        }
        _ => return None,
    })
}

/// The errors of all partitions in a response, or its top-level error.
pub(crate) fn errors(response: Response) -> Vec<ErrorCode> {
    macro_rules! each {
        ($whole:expr, $topics:expr) => {
            match $whole.is_error() {
                true => vec![$whole],
                false => $topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code).collect(),
            }
        };
    }
    match response {
        Response::GetTelemetrySubscriptions(it) => vec![it.error_code],
        Response::ShareGroupHeartbeat(it) => vec![it.error_code],
        Response::ShareGroupDescribe(it) => vec![it.groups[0].error_code],
        Response::ShareFetch(it) => each!(it.error_code, it.responses),
        Response::ShareAcknowledge(it) => each!(it.error_code, it.responses),
        Response::InitializeShareGroupState(it) => each!(ErrorCode::NONE, it.results),
        Response::ReadShareGroupState(it) => each!(ErrorCode::NONE, it.results),
        Response::WriteShareGroupState(it) => each!(ErrorCode::NONE, it.results),
        Response::DeleteShareGroupState(it) => each!(ErrorCode::NONE, it.results),
        Response::ReadShareGroupStateSummary(it) => each!(ErrorCode::NONE, it.results),
        Response::DescribeShareGroupOffsets(it) => each!(it.groups[0].error_code, it.groups[0].topics),
        Response::AlterShareGroupOffsets(it) => each!(it.error_code, it.responses),
        Response::DeleteShareGroupOffsets(it) => {
            vec![it.responses.first().map_or(it.error_code, |topic| topic.error_code)]
        }
        other => panic!("cannot extract the errors from {other:?}"),
    }
}
