//! A node that follows another one through a cluster link: what it refuses, what it forwards, and the switch between the two.
use crate::authorization::{AUTHORIZER, TestUser};
use crate::requests::{self, TOPIC};
use client::kafka::{SourceConnector, SourceSpec};
use controller::layout;
use controller::link::{LinkRequest, PromoteOptions, StartOptions};
use kafka_wire::messages::AlterPartitionReassignmentsRequest;
use kafka_wire::{ApiKey, ErrorCode, Response};
use std::cell::Cell;
use testkit::kafka::{Node, batch, produce_request};
use testkit::{call, until};

pub(crate) const SMALL: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
];

/// Sends a link request as a super user, and returns the JSON of the response or the error message.
pub(crate) async fn alter(node: &Node, request: LinkRequest) -> Result<String, String> {
    let request = AlterPartitionReassignmentsRequest {
        link_request_json: layout::encode(&request),
        ..Default::default()
    };
    let Some(Response::AlterPartitionReassignments(response)) =
        TestUser::new(node, "admin").call(0, request.into()).await
    else {
        panic!("expected a response")
    };
    match response.error_code {
        ErrorCode::NONE => Ok(String::from_utf8_lossy(&response.report_json).into_owned()),
        _ => Err(response.error_message.unwrap_or_default().into()),
    }
}

pub(crate) fn options(source: &Node) -> StartOptions {
    StartOptions { source: source.address.to_string(), foreign: true, ..Default::default() }
}

/// The options of a link that treats the source as the Zoolog cluster that it is.
pub(crate) fn zoolog_options(source: &Node) -> StartOptions {
    StartOptions { foreign: false, no_tree: true, ..options(source) }
}

pub(crate) async fn errors(node: &Node, api: ApiKey, version: i16) -> Vec<ErrorCode> {
    TestUser::new(node, "admin").errors(version, requests::of(api, version, node)).await
}

pub(crate) fn end_offset(node: &Node, topic: &str) -> i64 {
    node.broker.partition_for_test(topic, 0).high_watermark()
}

/// A node with two records, a committed offset and both coordinators.
pub(crate) async fn populated() -> Node {
    let node = Node::with(SMALL).await;
    let mut client = node.client().await;
    client.create_topic(TOPIC, 1).await;
    client.produce(TOPIC, 0, batch(&["a", "b"])).await;
    node.coordinators.groups().find("").await.expect("a coordinator");
    node.coordinators.transactions().find("").await.expect("a coordinator");
    until(|| async { errors(&node, ApiKey::OffsetCommit, 8).await == [ErrorCode::NONE] }).await;
    node
}

/// A source, and a standby with these settings.
pub(crate) async fn following(settings: &[(&str, &str)], topic_filter: Option<&str>) -> (Node, Node) {
    let (source, target) = (populated().await, Node::with(&[SMALL, settings].concat()).await);
    let options = StartOptions { topic_filter: topic_filter.map(Into::into), ..options(&source) };
    alter(&target, LinkRequest::Start(options)).await.unwrap();
    until(|| async { end_offset(&target, TOPIC) == 2 }).await;
    (source, target)
}

/// A source that permits everything, and a node with these settings that forwards to it.
pub(crate) async fn forwarding(settings: &[(&str, &str)]) -> (Node, Node) {
    let (source, target) = following(settings, None).await;
    alter(&target, LinkRequest::Forward).await.unwrap();
    (source, target)
}

#[tokio::test]
async fn a_standby_refuses_writes_to_linked_topics_and_groups_and_says_why() {
    use ApiKey::*;
    let (source, target) = following(&[], Some(TOPIC)).await;
    let topic_apis = [
        Produce,
        DeleteRecords,
        CreateTopics,
        DeleteTopics,
        CreatePartitions,
        AlterConfigs,
        IncrementalAlterConfigs,
    ];
    let coordinator_apis = [
        JoinGroup,
        ConsumerGroupHeartbeat,
        OffsetCommit,
        OffsetDelete,
        DeleteGroups,
        TxnOffsetCommit,
        EndTxn,
    ];
    for api in topic_apis.into_iter().chain(coordinator_apis) {
        for version in api.versions().iter() {
            assert_eq!(errors(&target, api, version).await, [ErrorCode::POLICY_VIOLATION], "{api} {version}");
        }
    }
    for api in [Fetch, ListOffsets, OffsetFetch, DescribeGroups, ListGroups, InitProducerId] {
        assert!(!errors(&target, api, api.versions().max).await.iter().any(|it| it.is_error()), "{api}");
    }
    let mut client = target.client().await;
    client.create_topic("local", 1).await;
    let mut mixed = produce_request(TOPIC, 0, -1, batch(&["x"]));
    mixed.topic_data.extend(produce_request("local", 0, -1, batch(&["x"])).topic_data);
    let refused = call!(client, Produce 9, mixed.clone()).responses.remove(0).partition_responses.remove(0);
    assert!(refused.error_message.unwrap().contains(&format!("standby that follows {}", source.address)));
    assert_eq!((end_offset(&source, TOPIC), end_offset(&target, "local")), (2, 1));

    alter(&target, LinkRequest::Forward).await.unwrap();
    let results = call!(client, Produce 9, mixed).responses;
    assert_eq!(results.iter().map(|it| it.partition_responses[0].base_offset).collect::<Vec<_>>(), [2, 1]);
    assert!(end_offset(&source, TOPIC) == 3 && source.controller.view().topic("local").is_none());
    tokio::join!(target.stop(), source.stop());
}

#[tokio::test]
async fn every_forwarded_api_and_version_has_the_result_that_it_has_without_a_link() {
    use ApiKey::*;
    let ((source, target), unlinked) = (forwarding(&[]).await, populated().await);
    let groups = [OffsetCommit, OffsetFetch, DescribeGroups, ListGroups, OffsetDelete, DeleteGroups];
    let members =
        [JoinGroup, SyncGroup, Heartbeat, LeaveGroup, ConsumerGroupHeartbeat, StreamsGroupHeartbeat];
    let transactions =
        [InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn, TxnOffsetCommit, EndTxn, ListTransactions];
    let reads = [
        FindCoordinator,
        ConsumerGroupDescribe,
        StreamsGroupDescribe,
        DescribeTransactions,
        ListOffsets,
        OffsetForLeaderEpoch,
    ];
    let topics =
        [Produce, DeleteRecords, AlterConfigs, IncrementalAlterConfigs, CreatePartitions, AlterClientQuotas];
    for api in [groups, members, transactions, reads, topics].concat() {
        // Later versions of AddPartitionsToTxn are for brokers.
        for version in api.versions().iter().filter(|version| api != AddPartitionsToTxn || *version < 4) {
            let mut expected = errors(&unlinked, api, version).await;
            if api == ConsumerGroupHeartbeat {
                // With a link, the member of an unknown group is asked to join again.
                expected = vec![ErrorCode::UNKNOWN_MEMBER_ID];
            }
            assert_eq!(errors(&target, api, version).await, expected, "{api} {version}");
        }
    }
    let state = |node: &Node| {
        let (view, start) =
            (node.controller.view(), node.broker.partition_for_test(TOPIC, 0).log_start_offset());
        let topic = view.topic(TOPIC).unwrap();
        (
            topic.overrides.clone(),
            topic.partitions.len(),
            start..end_offset(node, TOPIC),
            format!("{:?}", view.quotas),
        )
    };
    assert_eq!(state(&source), state(&unlinked));
    let id = |node: &Node| node.controller.view().topic(TOPIC).map(|topic| topic.id);
    assert_eq!(errors(&target, DeleteTopics, 6).await, [ErrorCode::NONE]);
    assert_eq!((id(&source), id(&target)), (None, None));
    until(|| async { errors(&target, CreateTopics, 7).await == [ErrorCode::NONE] }).await;
    until(|| async { id(&target) == id(&source) }).await;
    assert_eq!(errors(&target, Produce, 13).await, [ErrorCode::NONE]);
    tokio::join!(target.stop(), source.stop(), unlinked.stop());
}

#[tokio::test]
async fn a_pattern_is_resolved_with_the_members_permissions_and_survives_a_promotion() {
    use crate::authorization::{allow, create};
    use kafka_wire::messages::{ConsumerGroupHeartbeatRequest, consumer_group_heartbeat::TopicPartitions};
    use security::authorizer::AclOperation::{Describe, Read};
    use security::authorizer::ResourceType::{Group, Topic};
    let (source, target) = following(AUTHORIZER, None).await;
    let (admin, ann) = (TestUser::new(&target, "admin"), TestUser::new(&target, "ann"));
    let create_topic = async |name: &str| {
        assert_eq!(admin.errors(7, requests::about(ApiKey::CreateTopics, name)).await, [ErrorCode::NONE]);
        until(|| async { target.controller.view().topic(name).is_some() }).await;
    };
    let mut acls = vec![allow("ann", (Read, Group), "shop")];
    acls.extend(["shop-a", "shop-b", "shop-c"].map(|name| allow("ann", (Describe, Topic), name)));
    create(&admin, acls).await;
    alter(&target, LinkRequest::Forward).await.unwrap();
    create_topic("shop-a").await;
    create_topic("shop-secret").await;

    // Like Kafka's clients, the member sends its subscription only when it joins.
    let next = std::cell::RefCell::new(ConsumerGroupHeartbeatRequest {
        subscribed_topic_regex: Some("shop-.*".into()),
        ..crate::modern_groups::consumer("shop", &[])
    });
    let has_topics = async |count: usize| {
        let request = next.borrow().clone();
        let Some(Response::ConsumerGroupHeartbeat(response)) = ann.call(1, request.clone().into()).await
        else {
            panic!()
        };
        if response.error_code.is_retriable() {
            return false;
        }
        assert_eq!(response.error_code, ErrorCode::NONE);
        let owned: Option<Vec<TopicPartitions>> =
            response.assignment.map(|it| it.topic_partitions).or(request.topic_partitions);
        let is_complete = owned.as_ref().is_some_and(|it| it.len() == count);
        next.replace(ConsumerGroupHeartbeatRequest {
            group_id: request.group_id,
            member_id: request.member_id,
            member_epoch: response.member_epoch,
            topic_partitions: owned,
            ..Default::default()
        });
        is_complete
    };
    let assigned_at_source = async || {
        let request = kafka_wire::messages::ConsumerGroupDescribeRequest {
            group_ids: vec!["shop".into()],
            ..Default::default()
        };
        let mut client = source.client().await;
        let member = call!(client, ConsumerGroupDescribe 1, request).groups.remove(0).members.remove(0);
        let mut names: Vec<String> =
            member.assignment.topic_partitions.iter().map(|it| it.topic_name.to_string()).collect();
        names.sort();
        names
    };
    until(|| has_topics(1)).await;
    assert_eq!(assigned_at_source().await, ["shop-a"]);
    create_topic("shop-b").await;
    until(|| has_topics(2)).await;
    assert_eq!(assigned_at_source().await, ["shop-a", "shop-b"]);

    alter(&target, LinkRequest::Promote(PromoteOptions { quiet_ms: 0, ..Default::default() })).await.unwrap();
    create_topic("shop-c").await;
    until(|| has_topics(3)).await;
    drop((admin, ann));
    tokio::join!(target.stop(), source.stop());
}

#[tokio::test]
async fn end_offsets_include_acknowledged_records_that_are_not_copied_yet() {
    let (source, target) = forwarding(&[]).await;
    alter(&target, LinkRequest::Throttle { bytes_per_second: Some(1024) }).await.unwrap();
    let (mut client, large) = (target.client().await, "x".repeat(900_000));
    for _ in 0..6 {
        client.produce(TOPIC, 0, batch(&[&large])).await;
    }
    let listed = call!(client, ListOffsets 7, requests::about(ApiKey::ListOffsets, TOPIC));
    assert_eq!(listed.topics[0].partitions[0].offset, 8);
    assert!(end_offset(&target, TOPIC) < 8, "the copy is behind");

    source.stop().await;
    for (api, version) in [
        (ApiKey::Produce, 9),
        (ApiKey::ListOffsets, 7),
        (ApiKey::OffsetCommit, 8),
        (ApiKey::InitProducerId, 4),
    ] {
        let errors = errors(&target, api, version).await;
        assert!(errors[0].is_retriable(), "{api}: {errors:?}");
    }
    target.stop().await;
}

#[tokio::test]
async fn pipelined_writes_keep_their_order_and_see_no_error_through_promotion_and_demotion() {
    let (source, target) = forwarding(&[]).await;
    let (next_offset, is_done) = (Cell::new(2), Cell::new(false));
    let producing = async {
        let mut client = target.client().await;
        while !is_done.get() {
            let request = produce_request(TOPIC, 0, 1, batch(&["x"])).into();
            let frames: Vec<_> = (0..5).flat_map(|_| client.frame(9, &request)).collect();
            client.write(&frames).await;
            for _ in 0..5 {
                let (_, Response::Produce(response)) = client.receive(ApiKey::Produce, 9).await else {
                    panic!()
                };
                let result = &response.responses[0].partition_responses[0];
                assert_eq!((result.error_code, result.base_offset), (ErrorCode::NONE, next_offset.get()));
                next_offset.set(next_offset.get() + 1);
            }
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    let switching = async {
        let promote = LinkRequest::Promote(PromoteOptions { quiet_ms: 0, ..Default::default() });
        let demote = LinkRequest::Demote {
            pause_timeout_ms: 10_000,
            accept_data_loss: false,
            passwords_updated: false,
        };
        for request in [promote, demote] {
            alter(&target, request).await.unwrap();
            let due = next_offset.get() + 20;
            until(|| async { next_offset.get() >= due }).await;
        }
        is_done.set(true);
    };
    tokio::join!(producing, switching);
    assert_eq!(end_offset(&source, TOPIC), next_offset.get());
    until(|| async { end_offset(&target, TOPIC) == next_offset.get() }).await;
    tokio::join!(target.stop(), source.stop());
}

#[tokio::test]
async fn a_check_names_missing_permissions_and_forwarding_needs_an_authorizer_if_the_source_has_one() {
    use crate::authorization::{allow, create};
    use security::authorizer::{AclOperation, ResourceType};
    let (source, target) = (Node::with(AUTHORIZER).await, Node::with(SMALL).await);
    let admin = TestUser::new(&source, "admin");
    assert_eq!(errors(&source, ApiKey::CreateTopics, 7).await, [ErrorCode::NONE]);
    create(&admin, vec![allow("ANONYMOUS", (AclOperation::Describe, ResourceType::Topic), TOPIC)]).await;
    let findings = alter(&target, LinkRequest::Check(options(&source))).await.unwrap();
    for expected in [
        "lacks Read on",
        "lacks Alter on the cluster",
        "cannot read __consumer_offsets",
        "this cluster has none",
    ] {
        assert!(findings.contains(expected), "{expected}: {findings}");
    }
    assert!(alter(&target, LinkRequest::Start(options(&source))).await.unwrap_err().contains(TOPIC));
    create(&admin, vec![allow("ANONYMOUS", (AclOperation::All, ResourceType::Topic), TOPIC)]).await;
    alter(&target, LinkRequest::Start(options(&source))).await.unwrap();
    assert!(alter(&target, LinkRequest::Forward).await.unwrap_err().contains("authorizer.class.name"));
    drop(admin);
    tokio::join!(target.stop(), source.stop());
}

#[tokio::test]
async fn source_connections_verify_the_cluster_id_and_reload_their_file_without_revealing_it() {
    let source = Node::start().await;
    let connector = SourceConnector::sockets(&base::World::system(), 1, tokio::runtime::Handle::current());
    let (address, file) = (
        net::parse_address(&source.address.to_string()).unwrap(),
        source.dir.path().join("client.properties"),
    );
    let open = |id: &str| {
        connector.open(SourceSpec {
            servers: vec![address.clone()],
            command_config: Some(file.clone()),
            cluster_id: Some(id.into()),
        })
    };
    let pool = open(&source.controller.view().cluster_id);
    std::fs::write(&file, "security.protocol=a-secret").unwrap();
    let error = pool.connect(&address).await.err().unwrap().to_string();
    assert!(error.contains("client.properties is invalid") && !error.contains("a-secret"), "{error}");
    assert!(error.contains("check security.protocol"), "{error}");
    std::fs::write(&file, "security.protocol=SSL\nssl.truststore.location=a-secret.pem").unwrap();
    let error = pool.connect(&address).await.err().unwrap().to_string();
    assert!(
        error.contains("ssl.truststore.location is a relative path") && !error.contains("a-secret"),
        "{error}"
    );
    std::fs::write(&file, "security.protocol=PLAINTEXT").unwrap();
    assert_eq!(pool.kafka().cluster().await.unwrap().brokers.len(), 1);
    let error = open("another").kafka().cluster().await.unwrap_err().to_string();
    assert!(error.contains("the link's source is another"), "{error}");
    source.stop().await;
}
