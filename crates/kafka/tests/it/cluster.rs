//! Three nodes in one process: redirection of clients, and requests that any node can serve.
use crate::phases::describe;
use crate::quotas;
use kafka_wire::messages::alter_partition_reassignments::{ReassignablePartition, ReassignableTopic};
use kafka_wire::messages::create_topics::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig};
use kafka_wire::messages::elect_leaders::TopicPartitions;
use kafka_wire::messages::fetch::{FetchPartition, FetchTopic, ReplicaState};
use kafka_wire::messages::metadata::{MetadataRequestTopic, MetadataResponsePartition};
use kafka_wire::messages::{
    AlterPartitionReassignmentsRequest, ControlledShutdownRequest, CreateTopicsRequest,
    DescribeClusterRequest, ElectLeadersRequest, FetchRequest, FindCoordinatorRequest, HeartbeatRequest,
    ListPartitionReassignmentsRequest, MetadataRequest, RemoveRaftVoterRequest,
};
use kafka_wire::{ErrorCode, Uuid};
use testkit::kafka::{Client, Node, batch, call, produce_request};
use testkit::node::Bound;
use testkit::{TIMEOUT, wait_until};

const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.replication.factor", "3"),
    // The ISR does not change unless a test changes it.
    ("replica.lag.time.max.ms", "600000"),
];

pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
}

impl Cluster {
    /// Nodes 1, 2 and 3, all of them serving.
    async fn start() -> Cluster {
        Cluster::with(&[]).await
    }

    /// Like `start`, with additional settings.
    pub(crate) async fn with(settings: &[(&str, &str)]) -> Cluster {
        Cluster::in_worlds(settings, base::World::system).await
    }

    /// Like `with`; `world` returns the clock and disk of each node.
    pub(crate) async fn in_worlds(settings: &[(&str, &str)], world: impl Fn() -> base::World) -> Cluster {
        let mut bound = Vec::new();
        for id in ["1", "2", "3"] {
            bound.push(Bound::new(&[SETTINGS, settings, &[("node.id", id)]].concat()).await);
        }
        let voters: Vec<_> = bound.iter().map(Bound::voter).collect();
        let mut starting = Vec::new();
        for node in bound {
            let opened = node.among(voters.clone()).open_in(world()).await;
            starting.push(tokio::spawn(opened.serve()));
        }
        let mut nodes = Vec::new();
        for node in starting {
            let node = tokio::time::timeout(TIMEOUT, node).await.expect("the cluster forms in time");
            nodes.push(node.expect("no panic"));
        }
        let cluster = Cluster { nodes };
        cluster.all_see(|node| node.broker.applied().borrow().brokers.len() == 3).await;
        cluster
    }

    pub(crate) fn node(&self, id: i32) -> &Node {
        self.nodes.iter().find(|node| node.id == id).expect("a node of this id")
    }

    pub(crate) async fn client(&self, id: i32) -> Client {
        self.node(id).client().await
    }

    pub(crate) async fn all_see(&self, holds: impl Fn(&Node) -> bool) {
        wait_until(|| self.nodes.iter().all(&holds)).await;
    }

    /// Creates a single-partition topic with these replicas, waits until all nodes see it, and returns its ID.
    pub(crate) async fn create(&self, name: &str, replicas: &[i32]) -> Uuid {
        let config = CreatableTopicConfig { name: "min.insync.replicas".into(), value: Some("1".into()) };
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![CreatableReplicaAssignment {
                partition_index: 0,
                broker_ids: replicas.to_vec(),
            }],
            configs: vec![config],
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 20_000, ..Default::default() };
        let created = call!(self.client(1).await, CreateTopics 7, request);
        let topic = &created.topics[0];
        assert_eq!(topic.error_code, ErrorCode::NONE, "{:?}", topic.error_message);
        self.all_see(|node| leader_of(node, name) == Some(replicas[0])).await;
        topic.topic_id
    }

    pub(crate) async fn stop(self) {
        // Stop them concurrently, or the last node would wait for a quorum that no longer exists.
        let stopping: Vec<_> = self.nodes.into_iter().map(|node| tokio::spawn(node.stop())).collect();
        for stop in stopping {
            tokio::time::timeout(TIMEOUT, stop).await.expect("the node stops in time").expect("no panic");
        }
    }
}

fn leader_of(node: &Node, topic: &str) -> Option<i32> {
    node.broker.applied().borrow().partition(topic, 0).map(|partition| partition.leader)
}

async fn metadata(client: &mut Client, topic: &str) -> MetadataResponsePartition {
    let topics = vec![MetadataRequestTopic { name: Some(topic.into()), ..Default::default() }];
    let response = call!(client, Metadata 12, MetadataRequest { topics: Some(topics), ..Default::default() });
    response.topics[0].partitions[0].clone()
}

async fn brokers(client: &mut Client) -> Vec<i32> {
    // Request no topics, because the response would wait for new leaders after a broker failure.
    let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
    let response = call!(client, Metadata 12, request);
    let mut ids: Vec<i32> = response.brokers.iter().map(|broker| broker.node_id).collect();
    ids.sort_unstable();
    ids
}

pub(crate) fn fetch(topic_id: Uuid, replica: Option<(i32, i64)>) -> FetchRequest {
    let partition = FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
    let (replica_id, replica_epoch) = replica.unwrap_or((-1, -1));
    FetchRequest {
        replica_state: ReplicaState { replica_id, replica_epoch },
        topics: vec![FetchTopic { topic_id, partitions: vec![partition], ..Default::default() }],
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_are_exempt_from_quotas() {
    let cluster = Cluster::start().await;
    cluster.create("t", &[1, 2, 3]).await;
    let mut client = cluster.client(1).await;
    for key in ["consumer_byte_rate", "request_percentage"] {
        quotas::set(&mut client, &[("user", None)], key, 1.0).await;
    }
    // A follower throttled for this many bytes would delay the producers for minutes.
    let records = batch(&["x".repeat(100_000).as_str()]);
    for _ in 0..3 {
        let mut client = cluster.client(1).await;
        assert_eq!(client.produce("t", 0, records.clone()).await.error_code, ErrorCode::NONE);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_reports_the_same_cluster() {
    let cluster = Cluster::start().await;
    cluster.create("t", &[2, 3, 1]).await;
    for node in &cluster.nodes {
        let mut client = node.client().await;
        let all = call!(client, Metadata 12, MetadataRequest { topics: None, ..Default::default() });
        let brokers: Vec<_> = all.brokers.iter().map(|broker| (broker.node_id, broker.port)).collect();
        let expected: Vec<_> =
            cluster.nodes.iter().map(|node| (node.id, i32::from(node.address.port()))).collect();
        assert_eq!(brokers, expected);
        let described = call!(client, DescribeCluster 1, DescribeClusterRequest::default());
        assert_eq!(described.brokers.len(), 3);
        assert_eq!(described.controller_id, all.controller_id);
        assert!((1..=3).contains(&all.controller_id));
        let partition = metadata(&mut client, "t").await;
        assert_eq!((partition.error_code, partition.leader_id), (ErrorCode::NONE, 2));
        assert_eq!(partition.replica_nodes, [2, 3, 1]);
        assert!(partition.offline_replicas.is_empty());
    }
    // The znode log also has a single leader, although every node has a full replica.
    let mut leaders = Vec::new();
    for node in &cluster.nodes {
        leaders.push(metadata(&mut node.client().await, "__znodes").await.leader_id);
    }
    assert!(leaders.iter().all(|leader| *leader == leaders[0] && *leader > 0), "{leaders:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_are_sent_to_the_leader_and_to_the_coordinator() {
    let cluster = Cluster::start().await;
    let id = cluster.create("t", &[2, 3]).await;
    let mut leader = cluster.client(2).await;
    assert_eq!(leader.produce("t", 0, batch(&["a"])).await.error_code, ErrorCode::NONE);
    let port = i32::from(cluster.node(2).address.port());
    for elsewhere in [1, 3] {
        let mut client = cluster.client(elsewhere).await;
        let refused = call!(client, Produce 10, produce_request("t", 0, -1, batch(&["b"])));
        let partition = &refused.responses[0].partition_responses[0];
        assert_eq!(partition.error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
        assert_eq!(partition.current_leader.leader_id, 2);
        assert_eq!((refused.node_endpoints[0].node_id, refused.node_endpoints[0].port), (2, port));
    }
    let fetched = call!(cluster.client(1).await, Fetch 17, fetch(id, None));
    let partition = &fetched.responses[0].partitions[0];
    assert_eq!(partition.error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    assert_eq!((partition.current_leader.leader_id, fetched.node_endpoints[0].port), (2, port));
    // All nodes agree on a group's coordinator, and the other nodes reject its members.
    let mut found = Vec::new();
    for node in &cluster.nodes {
        let mut client = node.client().await;
        let find = || FindCoordinatorRequest { key: "group".into(), ..Default::default() };
        let mut response = call!(client, FindCoordinator 3, find());
        while response.error_code == ErrorCode::COORDINATOR_NOT_AVAILABLE {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            response = call!(client, FindCoordinator 3, find());
        }
        assert_eq!(response.error_code, ErrorCode::NONE);
        found.push(response.node_id);
    }
    assert!(found.iter().all(|id| *id == found[0]), "{found:?}");
    let other = cluster.nodes.iter().find(|node| node.id != found[0]).expect("three nodes");
    let heartbeat = HeartbeatRequest { group_id: "group".into(), ..Default::default() };
    let response = call!(other.client().await, Heartbeat 4, heartbeat);
    assert_eq!(response.error_code, ErrorCode::NOT_COORDINATOR);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_fetch_needs_the_right_cluster_id_and_broker_epoch() {
    let cluster = Cluster::start().await;
    let id = cluster.create("t", &[1, 2]).await;
    let view = cluster.node(1).controller.view();
    let epoch = view.brokers[&2].epoch;
    let mut client = cluster.client(1).await;
    let of_another = FetchRequest { cluster_id: Some("another".into()), ..fetch(id, Some((2, epoch))) };
    let refused = call!(client, Fetch 17, of_another.clone());
    assert_eq!(refused.error_code, ErrorCode::INCONSISTENT_CLUSTER_ID);
    // The cluster ID is not checked for consumers.
    let consumer = FetchRequest { replica_state: ReplicaState::default(), ..of_another };
    assert_eq!(call!(client, Fetch 17, consumer).error_code, ErrorCode::NONE);
    let own = Some((&*view.cluster_id).into());
    let stale = FetchRequest { cluster_id: own, ..fetch(id, Some((2, epoch - 1))) };
    let refused = call!(client, Fetch 17, stale);
    assert!(
        refused.error_code.is_error() || refused.responses[0].partitions[0].error_code.is_error(),
        "{refused:?}"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kafka_2_18_a_follower_gets_the_high_watermark_from_before_its_fetch() {
    let cluster = Cluster::start().await;
    let id = cluster.create("t", &[1, 2]).await;
    cluster.node(2).broker.stop_replicating();
    let mut client = cluster.client(1).await;
    let produce = kafka_wire::messages::ProduceRequest { ..produce_request("t", 0, 1, batch(&["a"])) };
    assert_eq!(
        call!(client, Produce 9, produce).responses[0].partition_responses[0].error_code,
        ErrorCode::NONE
    );
    let epoch = cluster.node(1).broker.applied().borrow().brokers[&2].epoch;
    let mut request = fetch(id, Some((2, epoch)));
    request.topics[0].partitions[0].fetch_offset = 1;
    let mut heard = Vec::new();
    for _ in 0..2 {
        let response = call!(client, Fetch 17, request.clone());
        heard.push(response.responses[0].partitions[0].high_watermark);
    }
    assert_eq!(heard, [0, 1]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_describes_the_quorum_and_forwards_changes() {
    let cluster = Cluster::start().await;
    let mut leaders = Vec::new();
    for node in &cluster.nodes {
        let mut client = node.client().await;
        for version in 0..=2 {
            let described = call!(client, DescribeQuorum version, describe());
            let topic = &described.topics[0];
            assert_eq!((described.error_code, &*topic.topic_name), (ErrorCode::NONE, "__cluster_metadata"));
            let partition = &topic.partitions[0];
            assert_eq!(partition.error_code, ErrorCode::NONE);
            assert_eq!(partition.current_voters.len(), 3);
            assert_eq!(described.nodes.len(), if version < 2 { 0 } else { 3 });
            leaders.push(partition.leader_id);
        }
        // Only the leader can report that a voter does not exist.
        let remove = RemoveRaftVoterRequest { voter_id: 99, ..Default::default() };
        let removed = call!(client, RemoveRaftVoter 0, remove);
        assert_eq!(removed.error_code, ErrorCode::VOTER_NOT_FOUND, "{:?}", removed.error_message);
    }
    assert!(leaders.iter().all(|leader| *leader == leaders[0]), "{leaders:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaders_move_by_shutdown_and_come_back_by_election() {
    let cluster = Cluster::start().await;
    cluster.create("t", &[2, 3]).await;
    cluster
        .all_see(|node| node.broker.applied().borrow().partition("t", 0).is_some_and(|it| it.isr.len() == 2))
        .await;
    let controller = cluster.node(1).controller.active_controller().expect("a controller");
    let epoch = cluster.node(1).controller.view().brokers[&2].epoch;
    let request = |broker_epoch| ControlledShutdownRequest { broker_id: 2, broker_epoch };
    let elsewhere = cluster.nodes.iter().find(|node| node.id != controller).expect("three nodes");
    let refused = call!(elsewhere.client().await, ControlledShutdown 3, request(epoch));
    assert_eq!(refused.error_code, ErrorCode::NOT_CONTROLLER);
    let mut client = cluster.client(controller).await;
    let stale = call!(client, ControlledShutdown 3, request(epoch - 1));
    assert_eq!(stale.error_code, ErrorCode::STALE_BROKER_EPOCH);
    let moved = call!(client, ControlledShutdown 3, request(epoch));
    assert_eq!((moved.error_code, moved.remaining_partitions), (ErrorCode::NONE, Vec::new()));
    cluster.all_see(|node| leader_of(node, "t") == Some(3)).await;
    let elect = |election_type| ElectLeadersRequest {
        election_type,
        topic_partitions: Some(vec![TopicPartitions { topic: "t".into(), partitions: vec![0, 7] }]),
        timeout_ms: 10_000,
    };
    let elected = call!(client, ElectLeaders 2, elect(1));
    let results = &elected.replica_election_results[0].partition_result;
    let codes: Vec<_> = results.iter().map(|result| (result.partition_id, result.error_code)).collect();
    assert_eq!(
        codes,
        [(0, ErrorCode::ELECTION_NOT_NEEDED), (7, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)],
        "{results:?}"
    );
    let unknown_kind = call!(client, ElectLeaders 2, elect(9));
    assert_eq!(unknown_kind.error_code, ErrorCode::INVALID_REQUEST);
    let everything = ElectLeadersRequest { timeout_ms: 10_000, ..Default::default() };
    for version in 0..=2 {
        assert_eq!(call!(client, ElectLeaders version, everything.clone()).error_code, ErrorCode::NONE);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_move_from_node_to_node() {
    let cluster = Cluster::start().await;
    cluster.create("t", &[1]).await;
    let mut client = cluster.client(1).await;
    assert_eq!(client.produce("t", 0, batch(&["a"])).await.error_code, ErrorCode::NONE);
    let alter = |topic: &str, replicas: Option<Vec<i32>>| AlterPartitionReassignmentsRequest {
        timeout_ms: 10_000,
        topics: vec![ReassignableTopic {
            name: topic.into(),
            partitions: vec![ReassignablePartition { partition_index: 0, replicas }],
        }],
        ..Default::default()
    };
    // Any node accepts the request, not only the controller.
    let mut other = cluster.client(3).await;
    let altered = call!(other, AlterPartitionReassignments 1, alter("t", Some(vec![2])));
    assert_eq!(altered.error_code, ErrorCode::NONE);
    assert_eq!(altered.responses[0].partitions[0].error_code, ErrorCode::NONE);
    cluster.all_see(|node| leader_of(node, "t") == Some(2)).await;
    wait_until(|| cluster.node(3).controller.list_partition_reassignments(None).is_empty()).await;
    let list = ListPartitionReassignmentsRequest { topics: None, ..Default::default() };
    assert!(call!(other, ListPartitionReassignments 0, list).topics.is_empty());
    assert_eq!(metadata(&mut other, "t").await.replica_nodes, [2]);
    let refused = call!(other, AlterPartitionReassignments 0, alter("t", None));
    assert_eq!(refused.responses[0].partitions[0].error_code, ErrorCode::NO_REASSIGNMENT_IN_PROGRESS);
    let unknown = call!(other, AlterPartitionReassignments 0, alter("missing", Some(vec![1])));
    assert_eq!(unknown.responses[0].partitions[0].error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_waits_for_no_replica_and_the_others_notice_it() {
    let mut cluster = Cluster::start().await;
    cluster.create("t", &[1, 2]).await;
    let mut client = cluster.client(1).await;
    assert_eq!(client.produce("t", 0, batch(&["a"])).await.error_code, ErrorCode::NONE);
    // An unresponsive follower blocks acks=all.
    cluster.node(2).broker.stop_replicating();
    let waiting = kafka_wire::messages::ProduceRequest {
        timeout_ms: 600_000,
        ..produce_request("t", 0, -1, batch(&["b"]))
    };
    client.send(9, &waiting.into()).await;
    wait_until(|| cluster.node(1).broker.offsets(&broker::TopicKey::Name("t".into()), 0) == Ok((1, 0))).await;
    let position = cluster.nodes.iter().position(|node| node.id == 1).expect("node 1");
    let node = cluster.nodes.remove(position);
    let mut other = cluster.client(3).await;
    // librdkafka loses track of a broker's partitions when the broker disappears, so it stays listed briefly and the stop may
    // take longer.
    let stopping = tokio::spawn(node.stop());
    wait_until(|| cluster.node(3).broker.applied().borrow().brokers.len() == 2).await;
    assert_eq!(brokers(&mut other).await, [1, 2, 3]);
    let stopped = tokio::time::timeout(TIMEOUT, stopping).await;
    stopped.expect("the node does not wait for the replica").expect("no panic");
    cluster.all_see(|node| node.broker.applied().borrow().brokers.len() == 2).await;
    cluster.all_see(|node| leader_of(node, "t") == Some(2)).await;
    let partition = metadata(&mut other, "t").await;
    assert_eq!((partition.leader_id, partition.offline_replicas), (2, vec![1]));
    while brokers(&mut other).await != [2, 3] {}
    cluster.stop().await;
}

/// Each response waits briefly for the controller, which soon closes the session of a dead process.
const RESPONSES_WITHOUT_LEADER_MAX: usize = 20;

/// A client whose connection breaks queries another node immediately. If that returned the failed broker, the client would retry
/// only after a delay.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_broker_is_immediately_omitted_as_leader() {
    let mut cluster = Cluster::start().await;
    // Avoid the quorum leader, whose failure all nodes would notice immediately.
    let mut ids = cluster.nodes.iter().map(|node| node.id);
    let gone = ids.clone().find(|id| !cluster.node(*id).leads_quorum()).expect("a follower");
    let other = ids.find(|id| *id != gone).expect("another node");
    cluster.create("t", &[gone, other]).await;
    let mut client = cluster.client(other).await;
    assert_eq!(metadata(&mut client, "t").await.leader_id, gone);
    // The follower must be connected to it for a closed connection to signal the failure.
    let key = broker::TopicKey::Name("t".into());
    assert_eq!(cluster.client(gone).await.produce("t", 0, batch(&["a"])).await.error_code, ErrorCode::NONE);
    wait_until(|| cluster.node(other).broker.offsets(&key, 0).is_ok_and(|(known, _)| known == 1)).await;
    let position = cluster.nodes.iter().position(|node| node.id == gone).expect("it is there");
    let rest = cluster.nodes.remove(position).close_abruptly();
    wait_until(|| cluster.node(other).broker.has_recently_departed(gone)).await;
    let mut partition = metadata(&mut client, "t").await;
    for _ in 0..RESPONSES_WITHOUT_LEADER_MAX {
        if partition.leader_id == other {
            break;
        }
        assert_eq!((partition.leader_id, partition.error_code), (-1, ErrorCode::LEADER_NOT_AVAILABLE));
        partition = metadata(&mut client, "t").await;
    }
    assert_eq!(
        partition.leader_id, other,
        "an answer waits a moment for the next leader, so that few are without one"
    );
    cluster.stop().await;
    drop(rest);
}
