//! Share groups over sockets: record delivery, sessions, delayed fetches, restarts, leader changes and administration.
use crate::cluster::Cluster;
use crate::forwarding::{SMALL, alter, end_offset, options};
use crate::linked_offsets::fail_over;
use crate::power_loss::lose_power;
use crate::stalling_disk::{Stall, Stalls};
use controller::admin::{ConfigChanges, ConfigResource};
use controller::link::{LinkRequest, LinkStatus, OffsetReason, PromoteOptions, StartOptions, UpdateOptions};
use ensemble::{Coordinator, Write};
use kafka_wire::messages::share_fetch::{AcknowledgementBatch, FetchPartition, FetchTopic};
use kafka_wire::messages::*;
use kafka_wire::{ErrorCode, Str, Uuid};
use std::time::Duration;
use testkit::kafka::{Client, Node, batch, call};
use testkit::{TIMEOUT, until, wait_until};
use tokio::time::Instant;

const SETTINGS: &[(&str, &str)] = &[
    ("share.coordinator.state.topic.num.partitions", "3"),
    ("share.coordinator.snapshot.update.records.per.snapshot", "2"),
    ("group.share.min.record.lock.duration.ms", "1000"),
    ("group.share.max.record.lock.duration.ms", "3600000"),
    // No lock expires unless a test overrides this.
    ("group.share.record.lock.duration.ms", "3600000"),
];

pub(crate) const GROUP: &str = "workers";
const STATE: &str = "__share_group_state";
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// Acquired records: first offset, last offset, count of deliveries.
type Acquired = Vec<(i64, i64, i16)>;

/// A member's share session with a node, for partition 0 of one topic.
struct Session {
    client: Client,
    member: &'static str,
    topic_id: Uuid,
    epoch: i32,
}

impl Session {
    async fn new(node: &Node, member: &'static str, topic_id: Uuid) -> Session {
        Session { client: node.client().await, member, topic_id, epoch: 0 }
    }

    /// The session's next request, which sends these acknowledgements and fetches nothing.
    fn request(&mut self, acknowledgements: &[(i64, i64, &[i8])]) -> ShareFetchRequest {
        let batch = |&(first_offset, last_offset, types): &(i64, i64, &[i8])| AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: types.to_vec(),
        };
        let partitions = vec![FetchPartition {
            partition_index: 0,
            acknowledgement_batches: acknowledgements.iter().map(batch).collect(),
        }];
        self.epoch += 1;
        ShareFetchRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.member.into()),
            share_session_epoch: self.epoch - 1,
            max_bytes: 0,
            is_renew_ack: acknowledgements.iter().any(|(.., types)| types.contains(&RENEW)),
            topics: vec![FetchTopic { topic_id: self.topic_id, partitions }],
            ..Default::default()
        }
    }

    /// A fetch of exactly `max_records` records that waits longer than any test.
    fn fetch(&mut self, max_records: i32) -> ShareFetchRequest {
        ShareFetchRequest {
            max_wait_ms: 600_000,
            max_bytes: 1 << 20,
            max_records,
            share_acquire_mode: 1,
            ..self.request(&[])
        }
    }

    async fn take(&mut self, max_records: i32) -> Acquired {
        let request = self.fetch(max_records);
        acquired(&call!(self.client, ShareFetch 2, request))
    }

    async fn acknowledge(&mut self, acknowledgements: &[(i64, i64, &[i8])]) -> ErrorCode {
        let request = self.request(acknowledgements);
        let response = call!(self.client, ShareFetch 2, request);
        assert_eq!(response.error_code, ErrorCode::NONE);
        response.responses[0].partitions[0].acknowledge_error_code
    }
}

fn acquired(response: &ShareFetchResponse) -> Acquired {
    assert_eq!(response.error_code, ErrorCode::NONE);
    let partition = &response.responses[0].partitions[0];
    assert_eq!(partition.error_code, ErrorCode::NONE);
    let batches: Vec<_> = log::Batch::iter(partition.records.to_bytes()).map(Result::unwrap).collect();
    let ranges =
        partition.acquired_records.iter().map(|it| (it.first_offset, it.last_offset, it.delivery_count));
    let is_sent = |offset| {
        batches.iter().any(|it| (it.header().base_offset..=it.header().last_offset()).contains(&offset))
    };
    assert!(ranges.clone().all(|(first, last, _)| (first..=last).all(is_sent)), "{partition:?}");
    ranges.collect()
}

async fn configure(node: &Node, pairs: &[(&str, Option<&str>)]) {
    let group = ConfigResource::Group(GROUP.to_owned());
    node.controller.alter_configs(&group, ConfigChanges::Replacement(pairs), false, 10_000).await.unwrap();
    wait_until(|| node.broker.applied().borrow().group_overrides(GROUP).len() == pairs.len()).await;
}

async fn beat(node: &Node, member_epoch: i32) -> ShareGroupHeartbeatResponse {
    let request = ShareGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: "a".into(),
        member_epoch,
        rack_id: None,
        subscribed_topic_names: Some(vec!["t".into()]),
    };
    call!(node.client().await, ShareGroupHeartbeat 1, request)
}

/// The node that coordinates the group.
async fn coordinator(nodes: &[Node]) -> &Node {
    let id = nodes[0].coordinators.groups().find(GROUP).await.unwrap();
    nodes.iter().find(|node| node.id == id).unwrap()
}

/// Joins, and waits until the group has its state in `t`.
async fn join(node: &Node) {
    let assigned = async {
        while beat(node, 0).await.assignment.is_none_or(|assignment| assignment.topic_partitions.is_empty()) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, assigned).await.expect("a partition is assigned");
}

/// A node with ten records in two batches, and a group that reads them from the start.
async fn prepared_node(settings: &[(&str, &str)]) -> (Node, Uuid) {
    let node = Node::with(&[SETTINGS, settings].concat()).await;
    let mut client = node.client().await;
    let topic_id = client.create_topic("t", 1).await;
    for _ in 0..2 {
        assert_eq!(client.produce("t", 0, batch(&["x"; 5])).await.error_code, ErrorCode::NONE);
    }
    configure(&node, &[("share.auto.offset.reset", Some("earliest"))]).await;
    join(coordinator(std::slice::from_ref(&node)).await).await;
    (node, topic_id)
}

/// The group's start offset and lag in each partition where it has state.
async fn offsets(node: &Node) -> Result<Vec<(i64, i64)>, ErrorCode> {
    let group = describe_share_group_offsets::DescribeShareGroupOffsetsRequestGroup {
        group_id: GROUP.into(),
        topics: None,
    };
    let response = call!(node.client().await, DescribeShareGroupOffsets 1, DescribeShareGroupOffsetsRequest { groups: vec![group] });
    let group = &response.groups[0];
    let offsets = group.topics.iter().flat_map(|topic| &topic.partitions).map(|it| (it.start_offset, it.lag));
    if group.error_code.is_error() { Err(group.error_code) } else { Ok(offsets.collect()) }
}

#[tokio::test]
async fn kafka_2_41_members_share_a_partition_and_acknowledgements_survive_a_restart() {
    let (node, topic_id) = prepared_node(&[]).await;
    let (mut a, mut b) = (Session::new(&node, "a", topic_id).await, Session::new(&node, "b", topic_id).await);
    assert_eq!(a.take(4).await, [(0, 3, 1)]);
    assert_eq!(b.take(3).await, [(4, 6, 1)]);
    assert_eq!(a.acknowledge(&[(4, 4, &[ACCEPT])]).await, ErrorCode::INVALID_RECORD_STATE);
    assert_eq!(a.acknowledge(&[(0, 1, &[ACCEPT]), (1, 2, &[ACCEPT])]).await, ErrorCode::INVALID_RECORD_STATE);
    for bad in [
        &[(1, 0, &[ACCEPT][..])][..],
        &[(0, 3, &[ACCEPT; 2])],
        &[(0, 0, &[5])],
        &[(0, 2, &[ACCEPT]), (1, 3, &[ACCEPT])],
        &[(100, 100, &[ACCEPT])],
    ] {
        assert_eq!(a.acknowledge(bad).await, ErrorCode::INVALID_REQUEST, "{bad:?}");
    }
    assert_eq!(a.acknowledge(&[(0, 3, &[ACCEPT, RELEASE, REJECT, RENEW])]).await, ErrorCode::NONE);
    assert_eq!(b.acknowledge(&[(5, 6, &[ACCEPT])]).await, ErrorCode::NONE);
    assert_eq!(offsets(&node).await, Ok(vec![(1, 6)]));
    let node = node.restart(SETTINGS).await;
    let mut c = Session::new(&node, "c", topic_id).await;
    let mut again = c.take(100).await;
    // Locked records were released when their sessions closed, if there was time to persist that.
    again.iter_mut().skip(1).for_each(|(.., count)| *count = 1);
    let offsets: Vec<i64> = again.iter().flat_map(|(first, last, _)| *first..=*last).collect();
    assert_eq!((again[0], offsets), ((1, 1, 2), vec![1, 3, 4, 7, 8, 9]));
    node.stop().await;
}

#[tokio::test]
async fn a_fetch_waits_for_new_records_for_closed_connections_and_for_locks() {
    let (node, topic_id) = prepared_node(&[]).await;
    let (mut a, mut b) = (Session::new(&node, "a", topic_id).await, Session::new(&node, "b", topic_id).await);
    assert_eq!(a.take(100).await, [(0, 9, 1)]);
    let mut producer = node.client().await;
    let (taken, _) = tokio::join!(b.take(100), producer.produce("t", 0, batch(&["y"])));
    assert_eq!(taken, [(10, 10, 1)]);
    configure(
        &node,
        &[("share.record.lock.duration.ms", Some("1000")), ("share.renew.acknowledge.enable", Some("false"))],
    )
    .await;
    assert_eq!(b.acknowledge(&[(10, 10, &[RENEW])]).await, ErrorCode::INVALID_RECORD_STATE);
    let (taken, ()) = tokio::join!(b.take(100), async move { drop(a) });
    assert_eq!(taken, [(0, 9, 2)]);
    assert_eq!(b.take(100).await, [(0, 9, 3)], "the lock has run out");
    node.stop().await;
}

#[tokio::test]
async fn a_cold_share_fetch_waits_off_the_serving_thread() {
    for reset in ["earliest", "by_duration:P36500D"] {
        let disk = Stalls::default();
        let (node, topic_id) = crate::isolation::node_on(&disk, SETTINGS).await;
        configure(&node, &[("share.auto.offset.reset", Some(reset))]).await;
        join(coordinator(std::slice::from_ref(&node)).await).await;
        let mut session = Session::new(&node, "a", topic_id).await;
        disk.stall(Stall::Reads, "t-0");
        let release = async {
            wait_until(|| disk.stalled() > 0).await;
            disk.release();
        };
        assert_eq!(tokio::join!(session.take(1), release).0, [(0, 0, 1)]);
        node.stop().await;
    }
}

#[tokio::test]
async fn a_fetch_waits_for_min_bytes_and_respects_its_limits() {
    let (node, topic_id) = prepared_node(&[]).await;
    let mut a = Session::new(&node, "a", topic_id).await;
    let one_batch = ShareFetchRequest { max_bytes: 1, ..a.fetch(100) };
    assert_eq!(acquired(&call!(a.client, ShareFetch 2, one_batch)), [(0, 4, 1)]);
    let much = ShareFetchRequest { min_bytes: 1000, share_acquire_mode: 0, ..a.fetch(6) };
    a.client.send(1, &much.into()).await;
    assert_eq!(offsets(&node).await, Ok(vec![(0, 10)]));
    node.client().await.produce("t", 0, batch(&[&*"y".repeat(500); 2])).await;
    let (_, kafka_wire::Response::ShareFetch(response)) =
        a.client.receive(kafka_wire::ApiKey::ShareFetch, 1).await
    else {
        panic!()
    };
    assert_eq!(acquired(&response), [(5, 11, 1)]);
    node.stop().await;
}

#[tokio::test]
async fn sessions_count_their_requests_and_are_bounded() {
    let (node, topic_id) =
        prepared_node(&[("group.share.max.share.sessions", "1"), ("group.share.max.size", "1")]).await;
    let (mut a, mut b) = (Session::new(&node, "a", topic_id).await, Session::new(&node, "b", topic_id).await);
    let mut refusal = async |epoch, acknowledgements: &[(i64, i64, &[i8])]| {
        let request = ShareFetchRequest { share_session_epoch: epoch, ..b.request(acknowledgements) };
        call!(b.client, ShareFetch 2, request).error_code
    };
    assert_eq!(refusal(0, &[(0, 0, &[ACCEPT])]).await, ErrorCode::INVALID_REQUEST);
    assert_eq!(refusal(1, &[]).await, ErrorCode::SHARE_SESSION_NOT_FOUND);
    assert_eq!(a.take(2).await, [(0, 1, 1)]);
    assert_eq!(refusal(0, &[]).await, ErrorCode::SHARE_SESSION_LIMIT_REACHED);
    let acknowledge = |share_session_epoch| {
        use share_acknowledge::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
        let accepted =
            AcknowledgementBatch { first_offset: 0, last_offset: 0, acknowledge_types: vec![ACCEPT] };
        let partitions =
            vec![AcknowledgePartition { partition_index: 0, acknowledgement_batches: vec![accepted] }];
        let (group_id, member_id, topics) =
            (Some(GROUP.into()), Some("a".into()), vec![AcknowledgeTopic { topic_id, partitions }]);
        ShareAcknowledgeRequest { group_id, member_id, share_session_epoch, is_renew_ack: false, topics }
    };
    for epoch in [0, 2] {
        assert_eq!(
            call!(a.client, ShareAcknowledge 2, acknowledge(epoch)).error_code,
            ErrorCode::INVALID_SHARE_SESSION_EPOCH
        );
    }
    let closed = call!(a.client, ShareAcknowledge 1, acknowledge(-1));
    assert_eq!(closed.responses[0].partitions[0].error_code, ErrorCode::NONE);
    b.epoch = 0;
    assert_eq!(b.take(2).await, [(1, 1, 2), (2, 2, 1)]);
    node.stop().await;
}

#[tokio::test]
async fn an_empty_group_is_reset_and_deleted_with_its_state() {
    let (node, topic_id) = prepared_node(&[]).await;
    let (mut admin, mut a) = (node.client().await, Session::new(&node, "a", topic_id).await);
    a.take(100).await;
    assert_eq!(a.acknowledge(&[(0, 9, &[ACCEPT])]).await, ErrorCode::NONE);
    let alter = {
        use alter_share_group_offsets::{
            AlterShareGroupOffsetsRequestPartition as Partition, AlterShareGroupOffsetsRequestTopic as Topic,
        };
        let partitions =
            [0, 1].map(|partition_index| Partition { partition_index, start_offset: 7 }).to_vec();
        AlterShareGroupOffsetsRequest {
            group_id: GROUP.into(),
            topics: vec![Topic { topic_name: "t".into(), partitions }],
        }
    };
    let delete = DeleteGroupsRequest { groups_names: vec![GROUP.into()] };
    assert_eq!(call!(admin, AlterShareGroupOffsets 0, alter.clone()).error_code, ErrorCode::NON_EMPTY_GROUP);
    assert_eq!(
        call!(admin, DeleteGroups 2, delete.clone()).results[0].error_code,
        ErrorCode::NON_EMPTY_GROUP
    );
    beat(&node, -1).await;
    let altered = call!(admin, AlterShareGroupOffsets 0, alter);
    let errors: Vec<_> =
        altered.responses[0].partitions.iter().map(|partition| partition.error_code).collect();
    assert_eq!(errors, [ErrorCode::NONE, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION]);
    assert_eq!(
        Session::new(&node, "b", topic_id).await.take(100).await,
        [(7, 9, 1)],
        "the leader goes by the new start"
    );

    let topics =
        vec![delete_share_group_offsets::DeleteShareGroupOffsetsRequestTopic { topic_name: "t".into() }];
    let forget = DeleteShareGroupOffsetsRequest { group_id: GROUP.into(), topics };
    for error in [ErrorCode::NONE, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION] {
        assert_eq!(call!(admin, DeleteShareGroupOffsets 0, forget.clone()).responses[0].error_code, error);
    }
    assert_eq!(offsets(&node).await, Ok(Vec::new()));
    for _ in 0..2 {
        join(&node).await;
        let mut c = Session::new(&node, "c", topic_id).await;
        assert_eq!(c.take(100).await, [(0, 9, 1)]);
        assert_eq!(c.acknowledge(&[(0, 9, &[ACCEPT])]).await, ErrorCode::NONE);
        beat(&node, -1).await;
        assert_eq!(call!(admin, DeleteGroups 2, delete.clone()).results[0].error_code, ErrorCode::NONE);
        assert_eq!(offsets(&node).await, Err(ErrorCode::GROUP_ID_NOT_FOUND));
    }
    node.stop().await;
}

#[tokio::test]
async fn a_share_group_has_no_offsets_of_consumers_and_no_classic_members() {
    let (node, _) = prepared_node(&[]).await;
    let mut client = node.client().await;
    let listed = call!(client, ListGroups 5, ListGroupsRequest { types_filter: vec!["Share".into()], ..Default::default() });
    assert_eq!(
        listed.groups.iter().map(|it| (&*it.group_id, &*it.group_state)).collect::<Vec<_>>(),
        [(GROUP, "Stable")]
    );
    let partitions = vec![offset_commit::OffsetCommitRequestPartition::default()];
    let topics =
        vec![offset_commit::OffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() }];
    let committed = call!(client, OffsetCommit 9, OffsetCommitRequest { group_id: GROUP.into(), topics, ..Default::default() });
    assert_eq!(committed.topics[0].partitions[0].error_code, ErrorCode::GROUP_ID_NOT_FOUND);
    let mut writer = crate::transactions::Writer::new(node.client().await, "tx", true, 60_000).await;
    assert_eq!(writer.stage_offset(&mut client, 1).await, ErrorCode::GROUP_ID_NOT_FOUND);
    let join = JoinGroupRequest { group_id: GROUP.into(), session_timeout_ms: 10_000, ..Default::default() };
    assert_eq!(call!(client, JoinGroup 9, join).error_code, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    let group_ids = [GROUP, "missing"].map(Str::from).to_vec();
    let described =
        call!(client, ShareGroupDescribe 1, ShareGroupDescribeRequest { group_ids, ..Default::default() });
    assert_eq!(described.groups[0].members[0].assignment.topic_partitions[0].partitions, [0]);
    assert_eq!(described.groups[1].error_code, ErrorCode::GROUP_ID_NOT_FOUND);
    node.stop().await;
}

#[tokio::test]
async fn records_cannot_be_acknowledged_after_read_access_is_revoked() {
    let open = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    let (node, topic_id) = prepared_node(&open).await;
    let mut a = Session::new(&node, "a", topic_id).await;
    a.take(1).await;
    // The topic's first ACL denies access to all other users.
    let creation = create_acls::AclCreation {
        resource_type: 2,
        resource_name: "t".into(),
        principal: "User:another".into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
        ..Default::default()
    };
    let created = call!(a.client, CreateAcls 3, CreateAclsRequest { creations: vec![creation] });
    assert_eq!(created.results[0].error_code, ErrorCode::NONE);
    assert_eq!(a.acknowledge(&[(0, 0, &[ACCEPT])]).await, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    let request = ShareGroupDescribeRequest { group_ids: vec![GROUP.into()], ..Default::default() };
    assert_eq!(
        call!(a.client, ShareGroupDescribe 1, request).groups[0].error_code,
        ErrorCode::TOPIC_AUTHORIZATION_FAILED
    );
    assert_eq!(offsets(&node).await, Ok(Vec::new()));
    node.stop().await;
}

#[tokio::test]
async fn the_state_log_starts_at_the_latest_snapshots() {
    let (node, topic_id) = prepared_node(&[("share.coordinator.state.topic.prune.interval.ms", "20")]).await;
    let mut a = Session::new(&node, "a", topic_id).await;
    a.take(100).await;
    for offset in 1..9 {
        assert_eq!(a.acknowledge(&[(offset, offset, &[ACCEPT])]).await, ErrorCode::NONE);
    }
    let kept = |index| {
        node.broker.offsets(&broker::TopicKey::Name(STATE.into()), index).map(|(end, start)| end - start)
    };
    wait_until(|| (0..3).map(|index| kept(index).unwrap()).sum::<i64>() <= 3).await;
    let node = node.restart(SETTINGS).await;
    let again = Session::new(&node, "b", topic_id).await.take(100).await;
    assert_eq!(again.iter().map(|(first, last, _)| (*first, *last)).collect::<Vec<_>>(), [(0, 0), (9, 9)]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_resumes_from_the_previous_leaders_state() {
    // With a single state partition, the partition leader and the share coordinator can be different nodes.
    let mut cluster =
        Cluster::with(&[SETTINGS, &[("share.coordinator.state.topic.num.partitions", "1")]].concat()).await;
    let keeper = cluster.nodes[0].coordinators.shares().find("g:AAAAAAAAAAAAAAAAAAAAAQ:0").await.unwrap();
    let (first, second) = (keeper % 3 + 1, (keeper + 1) % 3 + 1);
    let topic_id = cluster.create("t", &[first, second]).await;
    join(coordinator(&cluster.nodes).await).await;
    let mut a = Session::new(cluster.node(first), "a", topic_id).await;
    let opening = a.request(&[]);
    call!(a.client, ShareFetch 2, opening);
    // The group starts at the log end offset, and has persisted it before any record is produced.
    while offsets(coordinator(&cluster.nodes).await).await != Ok(vec![(0, 0)]) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    a.client.produce("t", 0, batch(&["x"; 6])).await;
    assert_eq!(a.take(4).await, [(0, 3, 1)]);
    assert_eq!(a.acknowledge(&[(0, 0, &[RELEASE]), (1, 3, &[ACCEPT])]).await, ErrorCode::NONE);
    let mut b = Session::new(cluster.node(second), "b", topic_id).await;
    let request = b.fetch(100);
    let refused = call!(b.client, ShareFetch 2, request);
    let partition = &refused.responses[0].partitions[0];
    assert_eq!(
        (partition.error_code, partition.current_leader.leader_id),
        (ErrorCode::NOT_LEADER_OR_FOLLOWER, first)
    );
    assert_eq!(refused.node_endpoints[0].node_id, first);

    let position = cluster.nodes.iter().position(|node| node.id == first).unwrap();
    cluster.nodes.remove(position).stop().await;
    cluster
        .all_see(|node| {
            node.broker.applied().borrow().partition("t", 0).is_some_and(|it| it.leader == second)
        })
        .await;
    assert_eq!(b.take(100).await, [(0, 0, 2), (4, 5, 1)]);
    assert_eq!(b.acknowledge(&[(0, 0, &[ACCEPT]), (4, 5, &[ACCEPT])]).await, ErrorCode::NONE);
    cluster.stop().await;
}

#[tokio::test]
async fn a_group_that_was_ahead_of_what_the_partition_kept_skips_no_new_record() {
    let (node, topic_id) = prepared_node(&[]).await;
    let mut a = Session::new(&node, "a", topic_id).await;
    assert_eq!(a.take(100).await, [(0, 9, 1)]);
    assert_eq!(a.acknowledge(&[(0, 9, &[ACCEPT])]).await, ErrorCode::NONE);
    let node = lose_power(node, SETTINGS, &[("t-0", 5)]).await;
    assert_eq!(node.client().await.produce("t", 0, batch(&["new"; 2])).await.base_offset, 5);
    assert_eq!(Session::new(&node, "b", topic_id).await.take(100).await, [(5, 6, 1)]);
    assert_eq!(node.coordinators.groups().inconsistent_share_states(), 1);
    node.stop().await;
}

/// The group has accepted offsets 0 to 9. The partition then loses those from 5 on, and grows to offset 12 before the next fetch.
async fn node_with_replaced_records() -> (Node, Uuid) {
    let (node, topic_id) = prepared_node(&[]).await;
    let mut a = Session::new(&node, "a", topic_id).await;
    assert_eq!(a.take(100).await, [(0, 9, 1)]);
    assert_eq!(a.acknowledge(&[(0, 9, &[ACCEPT])]).await, ErrorCode::NONE);
    assert_eq!(beat(&node, -1).await.error_code, ErrorCode::NONE);
    let node = lose_power(node, SETTINGS, &[("t-0", 5)]).await;
    assert_eq!(node.client().await.produce("t", 0, batch(&["new"; 8])).await.base_offset, 5);
    (node, topic_id)
}

#[tokio::test]
async fn a_group_is_rewound_even_if_the_log_has_grown_past_its_start_offset_again() {
    let (node, topic_id) = node_with_replaced_records().await;
    let (groups, group, id) = (node.coordinators.groups().clone(), GROUP.into(), (topic_id, 0));
    // Tools and cluster links see the lowered start offset before the next fetch.
    until(|| async { offsets(&node).await == Ok(vec![(5, 8)]) }).await;
    assert_eq!(groups.pending_share_rewinds(&group, vec![id]).await, Ok([(id, 5)].into()));
    assert_eq!(Session::new(&node, "b", topic_id).await.take(100).await, [(5, 12, 1)]);
    assert_eq!(groups.pending_share_rewinds(&group, vec![id]).await, Ok([].into()));
    drop(groups);
    node.stop().await;
}

#[tokio::test]
async fn a_group_is_rewound_after_further_leader_changes() {
    let (node, topic_id) = node_with_replaced_records().await;
    let node = node.restart(SETTINGS).await;
    assert_eq!(node.client().await.produce("t", 0, batch(&["newer"])).await.base_offset, 13);
    let node = node.restart(SETTINGS).await;
    assert_eq!(Session::new(&node, "b", topic_id).await.take(100).await, [(5, 13, 1)]);
    node.stop().await;
}

/// Sets the start offset once the coordinator has loaded. It creates the group if there is none.
async fn reset(node: &Node, start_offset: i64) {
    use alter_share_group_offsets::{
        AlterShareGroupOffsetsRequestPartition as Partition, AlterShareGroupOffsetsRequestTopic as Topic,
    };
    until(|| async { matches!(offsets(node).await, Ok(_) | Err(ErrorCode::GROUP_ID_NOT_FOUND)) }).await;
    let partitions = vec![Partition { partition_index: 0, start_offset }];
    let topics = vec![Topic { topic_name: "t".into(), partitions }];
    let request = AlterShareGroupOffsetsRequest { group_id: GROUP.into(), topics };
    let altered = call!(node.client().await, AlterShareGroupOffsets 0, request);
    assert_eq!(altered.responses[0].partitions[0].error_code, ErrorCode::NONE);
}

#[tokio::test]
async fn a_reset_after_a_leader_change_is_not_undone() {
    let (node, topic_id) = node_with_replaced_records().await;
    reset(&node, 11).await;
    let node = node.restart(SETTINGS).await;
    assert_eq!(Session::new(&node, "b", topic_id).await.take(100).await, [(11, 12, 1)]);
    node.stop().await;
}

#[tokio::test]
async fn a_group_is_rewound_if_records_are_lost_after_its_reset() {
    let (node, topic_id) = prepared_node(&[]).await;
    assert_eq!(beat(&node, -1).await.error_code, ErrorCode::NONE);
    reset(&node, 10).await;
    let node = lose_power(node, SETTINGS, &[("t-0", 5)]).await;
    assert_eq!(node.client().await.produce("t", 0, batch(&["new"; 8])).await.base_offset, 5);
    assert_eq!(Session::new(&node, "b", topic_id).await.take(100).await, [(5, 12, 1)]);
    node.stop().await;
}

#[tokio::test]
async fn progress_in_a_later_epoch_of_the_same_leader_is_not_rewound() {
    let (node, topic_id) = prepared_node(&[]).await;
    let mut a = Session::new(&node, "a", topic_id).await;
    assert_eq!(a.take(100).await, [(0, 9, 1)]);
    assert_eq!(a.acknowledge(&[(0, 9, &[ACCEPT])]).await, ErrorCode::NONE);
    // The controller rewrites a deleted partition state with the same leader and a higher epoch.
    let removal = Write::Delete { path: controller::layout::state_path("t", 0), version: -1 };
    node.tree.multi(vec![removal]).await.unwrap();
    wait_until(|| node.broker.applied().borrow().partition("t", 0).is_some_and(|it| it.leader_epoch > 0))
        .await;
    assert_eq!(a.client.produce("t", 0, batch(&["x"; 3])).await.base_offset, 10);
    assert_eq!(a.take(2).await, [(10, 11, 1)]);
    assert_eq!(a.acknowledge(&[(10, 11, &[ACCEPT])]).await, ErrorCode::NONE);
    let node = node.restart(SETTINGS).await;
    assert_eq!(Session::new(&node, "b", topic_id).await.take(100).await, [(12, 12, 1)]);
    node.stop().await;
}

#[tokio::test]
async fn a_group_starts_at_the_first_record_of_an_added_partition() {
    let node = Node::with(SETTINGS).await;
    let mut client = node.client().await;
    client.create_topic("t", 1).await;
    join(coordinator(std::slice::from_ref(&node)).await).await;
    node.controller.create_partitions("t", 2, None, false, 10_000).await.unwrap();
    wait_until(|| node.broker.partitions().get("t", 1).is_some_and(|it| it.check_leader(-1).is_ok())).await;
    for index in 0..2 {
        assert_eq!(client.produce("t", index, batch(&["x"; 5])).await.error_code, ErrorCode::NONE);
    }
    let initialized = async {
        while offsets(&node).await.is_ok_and(|all| all.len() < 2) {
            beat(&node, 0).await;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, initialized).await.expect("both partitions have a state");
    // The first fetch applies `share.auto.offset.reset` to the partition that the topic had before.
    assert_eq!(offsets(&node).await, Ok(vec![(-1, -1), (0, 5)]));
    node.stop().await;
}

#[tokio::test]
async fn a_lost_state_is_initialized_again() {
    let one = [("share.coordinator.state.topic.num.partitions", "1")];
    let (node, topic_id) = prepared_node(&one).await;
    let node = lose_power(node, &[SETTINGS, &one].concat(), &[("__share_group_state-0", 0)]).await;
    wait_until(|| node.coordinators.groups().inconsistent_share_states() == 1).await;
    assert_eq!(Session::new(&node, "a", topic_id).await.take(100).await, [(0, 9, 1)]);
    node.stop().await;
}

#[tokio::test]
async fn a_group_that_has_lost_its_epoch_is_reset() {
    let one = [("offsets.topic.num.partitions", "1")];
    let (node, topic_id) = prepared_node(&one).await;
    assert_eq!(beat(&node, -1).await.error_code, ErrorCode::NONE);
    reset(&node, 2).await;
    let node = lose_power(node, &[SETTINGS, &one].concat(), &[("__consumer_offsets-0", 0)]).await;
    reset(&node, 7).await;
    assert_eq!(Session::new(&node, "a", topic_id).await.take(100).await, [(7, 9, 1)]);
    node.stop().await;
}

#[tokio::test]
async fn a_reset_of_a_group_that_has_lost_its_epoch_fences_the_leader() {
    let one = [("offsets.topic.num.partitions", "1")];
    // The state has epoch 1, which is also the first epoch of a new group.
    let (node, topic_id) = prepared_node(&one).await;
    let node = lose_power(node, &[SETTINGS, &one].concat(), &[("__consumer_offsets-0", 0)]).await;
    let mut a = Session::new(&node, "a", topic_id).await;
    assert_eq!(a.take(4).await, [(0, 3, 1)]);
    reset(&node, 0).await;
    assert_eq!(a.acknowledge(&[(0, 3, &[ACCEPT])]).await, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    assert_eq!(offsets(&node).await, Ok(vec![(0, 10)]));
    node.stop().await;
}

#[tokio::test]
async fn the_leader_uses_the_start_offset_of_a_group_that_a_reset_has_recreated() {
    for start in [0, 7] {
        let (node, topic_id) = prepared_node(&[]).await;
        let mut a = Session::new(&node, "a", topic_id).await;
        assert_eq!(a.take(4).await, [(0, 3, 1)]);
        assert_eq!(a.acknowledge(&[(1, 3, &[ACCEPT])]).await, ErrorCode::NONE);
        assert_eq!(beat(&node, -1).await.error_code, ErrorCode::NONE);
        let delete = DeleteGroupsRequest { groups_names: vec![GROUP.into()] };
        let deleted = call!(node.client().await, DeleteGroups 2, delete);
        assert_eq!(deleted.results[0].error_code, ErrorCode::NONE);
        reset(&node, start).await;
        assert_eq!(Session::new(&node, "b", topic_id).await.take(100).await, [(start, 9, 1)]);
        node.stop().await;
    }
}

#[tokio::test]
async fn the_batch_size_splits_acquired_ranges_between_stored_batches() {
    for (batch_size, ranges) in [(1, vec![(0, 4, 1), (5, 9, 1)]), (6, vec![(0, 9, 1)])] {
        let (node, topic_id) = prepared_node(&[]).await;
        let mut member = Session::new(&node, "a", topic_id).await;
        let request = ShareFetchRequest { batch_size, share_acquire_mode: 0, ..member.fetch(100) };
        assert_eq!(acquired(&call!(member.client, ShareFetch 2, request)), ranges);
        node.stop().await;
    }
}

/// Fails over after the group has finished this many of the ten records, and returns what it then receives.
async fn waiting_after_failover(finished: Option<i64>) -> (Acquired, Vec<OffsetReason>) {
    let ((source, topic_id), target) =
        (prepared_node(SMALL).await, Node::with(&[SETTINGS, SMALL].concat()).await);
    if let Some(count) = finished {
        let mut session = Session::new(&source, "a", topic_id).await;
        session.take(count as i32).await;
        assert_eq!(session.acknowledge(&[(0, count - 1, &[ACCEPT])]).await, ErrorCode::NONE);
    }
    // A group without a start offset would now skip all records.
    configure(&source, &[]).await;
    alter(&target, LinkRequest::Start(options(&source))).await.unwrap();
    let expected = Ok(vec![finished.map_or((-1, -1), |count| (count, 10 - count))]);
    until(|| async { end_offset(&target, "t") == 10 && offsets(&target).await == expected }).await;
    assert_eq!(beat(&target, 0).await.error_code, ErrorCode::UNSUPPORTED_VERSION);
    source.stop().await;
    let report = fail_over(&target).await;
    join(&target).await;
    let received = Session::new(&target, "a", topic_id).await.take(100).await;
    target.stop().await;
    (received, report.group_offsets.iter().map(|it| it.reason).collect())
}

#[tokio::test]
async fn a_failover_delivers_the_records_that_were_waiting() {
    let (polled, unknown) = tokio::join!(waiting_after_failover(Some(4)), waiting_after_failover(None));
    assert_eq!(polled, (vec![(4, 9, 1)], vec![]));
    assert_eq!(unknown, (vec![(0, 9, 1)], vec![OffsetReason::ShareGroup]));
}

/// Fails over after the share group has finished four records of a compacted topic, and a consumer group six. Returns the report's
/// entries about compaction: the group, its offset and the proposed one.
async fn compaction_entries(poll_offsets: bool) -> Vec<(String, Option<i64>, i64)> {
    use offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
    let ((source, topic_id), target) =
        (prepared_node(SMALL).await, Node::with(&[SETTINGS, SMALL].concat()).await);
    let (topic, compact) = (ConfigResource::Topic("t".to_owned()), [("cleanup.policy", Some("compact"))]);
    source
        .controller
        .alter_configs(&topic, ConfigChanges::Replacement(&compact), false, 10_000)
        .await
        .unwrap();
    wait_until(|| source.broker.applied().borrow().topic("t").unwrap().config.cleanup_policy.compact).await;
    let (mut client, mut session) = (source.client().await, Session::new(&source, "a", topic_id).await);
    session.take(4).await;
    assert_eq!(session.acknowledge(&[(0, 3, &[ACCEPT])]).await, ErrorCode::NONE);
    let partitions = vec![OffsetCommitRequestPartition { committed_offset: 6, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: "t".into(), topic_id, partitions }];
    let commit = OffsetCommitRequest { group_id: "readers".into(), topics, ..Default::default() };
    assert_eq!(call!(client, OffsetCommit 8, commit).topics[0].partitions[0].error_code, ErrorCode::NONE);
    alter(&target, LinkRequest::Start(StartOptions { poll_offsets, ..options(&source) })).await.unwrap();
    wait_until(|| end_offset(&target, "t") == 10).await;
    // An earlier poll has limited the start offset to the end of the copy.
    let copied = Instant::now();
    until(|| async {
        let elapsed_ms = copied.elapsed().as_millis() as i64;
        let json = alter(&target, LinkRequest::Status).await.unwrap();
        let status: LinkStatus = controller::layout::decode("status", "", json.as_bytes()).unwrap();
        status.exact_lag_ms.is_some_and(|lag_ms| lag_ms < elapsed_ms)
    })
    .await;
    source.stop().await;
    let mut entries = fail_over(&target).await.group_offsets;
    target.stop().await;
    entries.retain(|it| it.reason == OffsetReason::Compaction && !it.is_applied);
    entries.into_iter().map(|it| (it.group, it.from, it.to)).collect()
}

#[tokio::test]
async fn a_failover_reports_the_groups_that_may_have_skipped_a_key_of_a_compacted_topic() {
    let expected = vec![("readers".to_owned(), Some(6), 0), (GROUP.to_owned(), Some(4), 0)];
    let (copied, polled) = tokio::join!(compaction_entries(false), compaction_entries(true));
    assert_eq!((&copied, &polled), (&expected, &expected));
}

#[tokio::test]
async fn a_group_lists_its_polled_start_offset_after_a_promotion() {
    let ((source, topic_id), target) =
        (prepared_node(SMALL).await, Node::with(&[SETTINGS, SMALL].concat()).await);
    let mut session = Session::new(&source, "a", topic_id).await;
    session.take(4).await;
    assert_eq!(session.acknowledge(&[(0, 3, &[ACCEPT])]).await, ErrorCode::NONE);
    beat(&source, -1).await;
    let start = StartOptions { poll_offsets: true, ..options(&source) };
    alter(&target, LinkRequest::Start(start)).await.unwrap();
    wait_until(|| end_offset(&target, "t") == 10).await;
    alter(&target, LinkRequest::Promote(PromoteOptions { quiet_ms: 0, ..Default::default() })).await.unwrap();
    assert_eq!(offsets(&target).await, Ok(vec![(4, 6)]));
    join(&target).await;
    assert_eq!(Session::new(&target, "a", topic_id).await.take(100).await, [(4, 9, 1)]);
    target.stop().await;
    source.stop().await;
}

/// The group's start offset in partition 0 of `t`, whether or not the group lists that partition.
async fn stored_start(node: &Node) -> Option<i64> {
    use describe_share_group_offsets::{
        DescribeShareGroupOffsetsRequestGroup as Group, DescribeShareGroupOffsetsRequestTopic as Topic,
    };
    let topics = Some(vec![Topic { topic_name: "t".into(), partitions: vec![0] }]);
    let request = DescribeShareGroupOffsetsRequest { groups: vec![Group { group_id: GROUP.into(), topics }] };
    let response = call!(node.client().await, DescribeShareGroupOffsets 1, request);
    let partition = &response.groups[0].topics.first()?.partitions[0];
    (!partition.error_code.is_error()).then_some(partition.start_offset)
}

/// Fails over after the source has deleted the group or only its offsets, and returns what the group then receives. With
/// `updates_link`, the link is updated and its node restarts between the deletion and the next poll.
async fn received_after_deletion(deletes_group: bool, updates_link: bool) -> Acquired {
    let ((source, topic_id), mut target) =
        (prepared_node(SMALL).await, Node::with(&[SETTINGS, SMALL].concat()).await);
    let (mut admin, mut session) = (source.client().await, Session::new(&source, "a", topic_id).await);
    session.take(4).await;
    assert_eq!(session.acknowledge(&[(0, 3, &[ACCEPT])]).await, ErrorCode::NONE);
    alter(&target, LinkRequest::Start(options(&source))).await.unwrap();
    until(|| async { offsets(&target).await == Ok(vec![(4, 6)]) }).await;
    if updates_link {
        // A command cancels the current round, so wait for the next one to begin.
        session.take(1).await;
        assert_eq!(session.acknowledge(&[(4, 4, &[ACCEPT])]).await, ErrorCode::NONE);
        until(|| async { offsets(&target).await == Ok(vec![(5, 5)]) }).await;
        alter(&target, LinkRequest::Pause).await.unwrap();
    }
    beat(&source, -1).await;
    let error = if deletes_group {
        let request = DeleteGroupsRequest { groups_names: vec![GROUP.into()] };
        call!(admin, DeleteGroups 2, request).results[0].error_code
    } else {
        let topic =
            delete_share_group_offsets::DeleteShareGroupOffsetsRequestTopic { topic_name: "t".into() };
        let request = DeleteShareGroupOffsetsRequest { group_id: GROUP.into(), topics: vec![topic] };
        call!(admin, DeleteShareGroupOffsets 0, request).responses[0].error_code
    };
    assert_eq!(error, ErrorCode::NONE);
    if updates_link {
        let update = UpdateOptions { delete_delay_ms: Some(60_000), ..UpdateOptions::default() };
        alter(&target, LinkRequest::Update(update)).await.unwrap();
        target = target.restart(&[SETTINGS, SMALL].concat()).await;
        until(|| async { alter(&target, LinkRequest::Resume).await.is_ok() }).await;
    }
    until(|| async { stored_start(&target).await == Some(-1) }).await;
    source.stop().await;
    fail_over(&target).await;
    configure(&target, &[("share.auto.offset.reset", Some("earliest"))]).await;
    join(&target).await;
    let received = Session::new(&target, "a", topic_id).await.take(100).await;
    target.stop().await;
    received
}

#[tokio::test]
async fn a_link_copies_the_deletion_of_start_offsets_and_of_the_group() {
    let received = tokio::join!(received_after_deletion(false, false), received_after_deletion(true, false));
    assert_eq!(received, (vec![(0, 9, 1)], vec![(0, 9, 1)]));
}

#[tokio::test]
async fn a_link_copies_a_deletion_that_precedes_an_update_and_a_restart() {
    assert_eq!(received_after_deletion(true, true).await, [(0, 9, 1)]);
}
