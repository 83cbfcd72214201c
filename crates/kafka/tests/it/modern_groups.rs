//! Consumer groups and streams groups over the wire: the behaviour that the front end adds to the coordinator.
use crate::authorization::{AUTHORIZER, TestUser, allow, create};
use crate::groups::coordinate;
use kafka_wire::messages::offset_fetch::OffsetFetchRequestGroup;
use kafka_wire::messages::streams_group_heartbeat::{KeyValue, Subtopology, TopicInfo, Topology};
use kafka_wire::messages::*;
use kafka_wire::{ApiKey, ErrorCode, Response, Str};
use security::authorizer::AclOperation::{Create, Describe, Read};
use security::authorizer::ResourceType::{Group, Topic};
use testkit::TIMEOUT;
use testkit::kafka::{Node, call};

pub(crate) fn consumer(group: &str, topics: &[&str]) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(topics.iter().copied().map(Str::from).collect()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

/// The join request of an application that reads a topic into stores with these changelogs.
pub(crate) fn application(group: &str, source: &str, stores: &[&str]) -> StreamsGroupHeartbeatRequest {
    let changelog = |name: &&str| TopicInfo {
        name: Str::from(*name),
        topic_configs: vec![KeyValue { key: "cleanup.policy".into(), value: "compact".into() }],
        ..Default::default()
    };
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec![source.into()],
        state_changelog_topics: stores.iter().map(changelog).collect(),
        ..Default::default()
    };
    StreamsGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    }
}

#[tokio::test]
async fn a_consumer_group_is_listed_described_and_survives_a_restart() {
    let node = Node::start().await;
    let mut client = node.client().await;
    let id = client.create_topic("t", 2).await;
    coordinate(&mut client, "g").await;
    let nameless = ConsumerGroupHeartbeatRequest { member_id: Str::default(), ..consumer("g", &["t"]) };
    assert_eq!(
        call!(client, ConsumerGroupHeartbeat 1, nameless.clone()).error_code,
        ErrorCode::INVALID_REQUEST
    );
    let joined = call!(client, ConsumerGroupHeartbeat 0, nameless);
    let topics = joined.assignment.unwrap().topic_partitions;
    assert_eq!((topics[0].topic_id, &topics[0].partitions[..]), (id, &[0, 1][..]));

    drop(client);
    let node = node.restart(&[]).await;
    let mut client = node.client().await;
    coordinate(&mut client, "g").await;
    let request = ConsumerGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
    let group = call!(client, ConsumerGroupDescribe 1, request).groups.remove(0);
    let member = &group.members[0];
    assert_eq!((&*group.group_state, &*group.assignor_name, member.member_type), ("Stable", "uniform", 1));
    assert_eq!(
        (Some(&member.member_id), &*member.assignment.topic_partitions[0].topic_name),
        (joined.member_id.as_ref(), "t")
    );
    let classic = call!(client, DescribeGroups 6, DescribeGroupsRequest { groups: vec!["g".into()], ..Default::default() });
    let streams = call!(client, StreamsGroupDescribe 0, StreamsGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() });
    assert_eq!(
        [classic.groups[0].error_code, streams.groups[0].error_code],
        [ErrorCode::GROUP_ID_NOT_FOUND; 2]
    );
    for (member_epoch, error) in [(joined.member_epoch, ErrorCode::NONE), (1, ErrorCode::STALE_MEMBER_EPOCH)]
    {
        let groups = vec![OffsetFetchRequestGroup {
            group_id: "g".into(),
            member_id: joined.member_id.clone(),
            member_epoch,
            topics: None,
        }];
        assert_eq!(
            call!(client, OffsetFetch 9, OffsetFetchRequest { groups, ..Default::default() }).groups[0]
                .error_code,
            error
        );
    }
    let listed = async {
        loop {
            let request = ListGroupsRequest { types_filter: vec!["Consumer".into()], ..Default::default() };
            if let Some(group) = call!(client, ListGroups 5, request).groups.pop() {
                return group;
            }
        }
    };
    let listed = tokio::time::timeout(TIMEOUT, listed).await.unwrap();
    assert_eq!((&*listed.protocol_type, &*listed.group_state), ("consumer", "Stable"));
    node.stop().await;
}

#[tokio::test]
async fn protocols_can_be_switched_off() {
    let node = Node::with(&[("group.coordinator.rebalance.protocols", "classic")]).await;
    let mut client = node.client().await;
    let errors = [
        call!(client, ConsumerGroupHeartbeat 1, consumer("g", &["t"])).error_code,
        call!(client, StreamsGroupHeartbeat 0, application("g", "t", &[])).error_code,
    ];
    assert_eq!(errors, [ErrorCode::UNSUPPORTED_VERSION; 2]);
    node.stop().await;
}

/// A node with the topics `open` and `closed`, where `ann` may use the group `g` and describe `open`.
async fn guarded() -> (Node, TestUser, TestUser) {
    let node = Node::with(&[AUTHORIZER, &[("offsets.topic.num.partitions", "1")]].concat()).await;
    let (admin, ann) = (TestUser::new(&node, "admin"), TestUser::new(&node, "ann"));
    for name in ["open", "closed"] {
        assert_eq!(
            admin.errors(7, crate::requests::about(ApiKey::CreateTopics, name)).await,
            [ErrorCode::NONE]
        );
    }
    create(&admin, vec![allow("ann", (Read, Group), "g"), allow("ann", (Describe, Topic), "open")]).await;
    let groups = node.coordinators.groups().clone();
    while groups.find("g").await.is_err()
        || groups.describe(&["g".into()])[0].error != ErrorCode::GROUP_ID_NOT_FOUND
    {
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    (node, admin, ann)
}

#[tokio::test]
async fn patterns_and_descriptions_include_only_authorized_topics() {
    let (node, admin, ann) = guarded().await;
    let all =
        ConsumerGroupHeartbeatRequest { subscribed_topic_regex: Some(".*".into()), ..consumer("g", &[]) };
    let Some(Response::ConsumerGroupHeartbeat(joined)) = ann.call(1, all.into()).await else { panic!() };
    let topics: Vec<_> =
        joined.assignment.unwrap().topic_partitions.iter().map(|topic| topic.topic_id).collect();
    assert_eq!(topics, [node.controller.view().topic("open").unwrap().id]);
    let describe = ConsumerGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
    assert_eq!(ann.errors(1, describe.clone().into()).await, [ErrorCode::NONE]);
    let other = ConsumerGroupHeartbeatRequest { member_id: "other".into(), ..consumer("g", &["closed"]) };
    let refused = async {
        while ann.errors(1, describe.clone().into()).await != [ErrorCode::TOPIC_AUTHORIZATION_FAILED] {
            assert_eq!(admin.errors(1, other.clone().into()).await, [ErrorCode::NONE]);
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, refused).await.unwrap();
    drop((admin, ann));
    node.stop().await;
}

#[tokio::test]
async fn internal_topics_are_created_with_the_members_permissions() {
    let (node, admin, ann) = guarded().await;
    create(
        &admin,
        vec![
            allow("ann", (Create, Topic), "mine"),
            allow("ann", (Describe, Topic), "mine"),
            allow("ann", (Describe, Topic), "theirs"),
        ],
    )
    .await;
    let join = application("g", "open", &["mine", "theirs"]);
    let Some(Response::StreamsGroupHeartbeat(joined)) = ann.call(0, join.into()).await else { panic!() };
    let status = joined.status.unwrap().pop().unwrap();
    assert!(
        status.status_code == 3 && status.status_detail.contains("Creation failed: theirs (Unauthorized"),
        "{status:?}"
    );
    while node.controller.view().topic("mine").is_none() {
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    let view = node.controller.view();
    assert_eq!(
        view.topic("mine").unwrap().overrides.get("cleanup.policy").map(String::as_str),
        Some("compact")
    );
    assert!(view.topic("theirs").is_none());
    create(&admin, vec![allow("bob", (Describe, Group), "g"), allow("bob", (Describe, Topic), "open")]).await;
    let describe = StreamsGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
    assert_eq!(ann.errors(0, describe.clone().into()).await, [ErrorCode::NONE]);
    assert_eq!(
        TestUser::new(&node, "bob").errors(0, describe.into()).await,
        [ErrorCode::TOPIC_AUTHORIZATION_FAILED]
    );
    drop((admin, ann));
    node.stop().await;
}
