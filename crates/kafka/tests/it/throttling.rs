//! Throttling of clients that exceed their quotas, with a clock that the test controls.
use crate::quotas::{Entity, set};
use base::{Clock, SystemClock, World};
use kafka_wire::messages::create_partitions::CreatePartitionsTopic;
use kafka_wire::messages::create_topics::CreatableTopic;
use kafka_wire::messages::delete_topics::DeleteTopicState;
use kafka_wire::messages::fetch::{FetchPartition, FetchTopic};
use kafka_wire::messages::{
    ApiVersionsRequest, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, FetchRequest,
    FetchResponse,
};
use kafka_wire::{ErrorCode, Records, Request, Str, Uuid};
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use testkit::kafka::{Client, Node, batch, call, produce_request};
use testkit::node::Bound;
use testkit::wait_until;

/// Usage expires after a second, which keeps throttle times short.
const SHORT_WINDOWS: &[(&str, &str)] = &[("quota.window.num", "2"), ("controller.quota.window.num", "1")];

/// A monotonic clock that can be paused.
#[derive(Default)]
struct HeldClock {
    running: SystemClock,
    held_ms: AtomicU64,
    /// How far the clock advances on each read of the microseconds.
    step_us: AtomicU64,
    looks: AtomicU64,
}

impl HeldClock {
    fn hold(&self) {
        self.held_ms.store(self.running.monotonic_ms(), Relaxed);
    }

    fn advance(&self, ms: u64) {
        self.held_ms.fetch_add(ms, Relaxed);
    }
}

impl Clock for HeldClock {
    fn wall_ms(&self) -> i64 {
        self.running.wall_ms()
    }

    fn monotonic_ms(&self) -> u64 {
        match self.held_ms.load(Relaxed) {
            0 => self.running.monotonic_ms(),
            held_ms => held_ms,
        }
    }

    fn monotonic_us(&self) -> u64 {
        let looks = self.looks.fetch_add(1, Relaxed);
        self.running.monotonic_us() + looks * self.step_us.load(Relaxed)
    }
}

/// A node with a topic of one partition, and its clock.
async fn start(settings: &[(&str, &str)]) -> (Node, Arc<HeldClock>) {
    let clock = Arc::new(HeldClock::default());
    let world = World { clock: clock.clone(), ..World::system() };
    let node = Bound::new(settings).await.open_in(world).await.serve().await;
    node.client().await.create_topic("t", 1).await;
    (node, clock)
}

fn ping() -> Request {
    ApiVersionsRequest { client_software_name: "t".into(), client_software_version: "1".into() }.into()
}

/// The throttle time after `bytes` within one window, by the formula of KIP-219.
fn wait_ms(bytes: usize, limit: f64, window_ms: f64) -> i32 {
    let rate = bytes as f64 / window_ms * 1000.0;
    ((rate - limit) / limit * window_ms).round() as i32
}

/// Produces a batch on a new connection and returns the throttle time.
async fn produce(node: &Node, id: &'static str) -> i32 {
    let mut client = node.client().await.called(id);
    call!(client, Produce 9, produce_request("t", 0, -1, batch(&["a"]))).throttle_time_ms
}

#[tokio::test]
async fn kafka_2_5_a_producer_gets_its_response_immediately_and_is_then_muted() {
    let (node, clock) = start(&[]).await;
    let mut quick = node.client().await;
    set(&mut quick, &[("client-id", Some("slow"))], "producer_byte_rate", 1.0).await;
    clock.hold();
    let records = batch(&["a"]);
    let size = records.len();
    let request = Request::from(produce_request("t", 0, -1, records));
    let mut slow = node.client().await.called("slow");
    let produced = call!(slow, Produce 9, request.clone());
    assert_eq!(produced.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
    assert_eq!(produced.throttle_time_ms, wait_ms(size, 1.0, 10_000.0));
    slow.send(4, &ping()).await;
    // Other clients of the same user are served meanwhile.
    for _ in 0..20 {
        assert_eq!(call!(quick, Produce 9, request.clone()).throttle_time_ms, 0);
    }
    let early = slow.stream.try_read(&mut [0]).map_err(|error| error.kind());
    assert_eq!(early, Err(ErrorKind::WouldBlock), "it has to wait for minutes");
    // The client's other connections share the quota, and close when it disconnects.
    assert_eq!(produce(&node, "slow").await, wait_ms(2 * size, 1.0, 10_000.0));
    wait_until(|| node.stats().connections == 2).await;
    // Requests without a response are also throttled.
    let mut silent = node.client().await.called("slow");
    silent.send(9, &produce_request("t", 0, 0, batch(&["a"])).into()).await;
    silent.send(4, &ping()).await;
    let end = || node.broker.offsets(&broker::TopicKey::Name("t".into()), 0).map(|(end, _)| end);
    wait_until(|| end() == Ok(23)).await;
    assert_eq!(call!(quick, Produce 9, request.clone()).throttle_time_ms, 0);
    let early = silent.stream.try_read(&mut [0]).map_err(|error| error.kind());
    assert_eq!(early, Err(ErrorKind::WouldBlock));
    node.stop().await;
    slow.expect_close().await;
    silent.expect_close().await;
}

/// Fetches from `offset`, or from the session's position.
async fn fetch(
    client: &mut Client,
    offset: Option<i64>,
    max_bytes: usize,
    session: (i32, i32),
) -> FetchResponse {
    let partition = |fetch_offset| FetchPartition {
        fetch_offset,
        partition_max_bytes: max_bytes as i32,
        ..Default::default()
    };
    let topic =
        |offset| FetchTopic { topic: "t".into(), partitions: vec![partition(offset)], ..Default::default() };
    let request = FetchRequest {
        min_bytes: 1,
        session_id: session.0,
        session_epoch: session.1,
        topics: offset.map(topic).into_iter().collect(),
        ..Default::default()
    };
    call!(client, Fetch 11, request)
}

fn bytes(response: &FetchResponse) -> usize {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|partition| partition.records.as_ref().map_or(0, Records::len)).sum()
}

#[tokio::test]
async fn a_consumer_gets_nothing_until_its_quota_allows_it() {
    let (node, clock) = start(SHORT_WINDOWS).await;
    let mut client = node.client().await;
    let records = batch(&["x".repeat(1_000).as_str()]);
    let size = records.len();
    for _ in 0..4 {
        client.produce("t", 0, records.clone()).await;
    }
    let limit = (2 * size + 1) as f64;
    set(&mut client, &[("user", None), ("client-id", Some("slow"))], "consumer_byte_rate", limit).await;
    clock.hold();
    let mut slow = node.client().await.called("slow");
    let first = fetch(&mut slow, Some(0), 1 << 20, (0, 0)).await;
    assert_eq!(
        (bytes(&first), first.throttle_time_ms),
        (2 * size, 0),
        "no more than the quota allows at once"
    );
    // Withheld records are not counted, so the throttle time stays the same and the session continues.
    for epoch in 1..3 {
        let withheld = fetch(&mut slow, Some(2), size, (first.session_id, epoch)).await;
        assert_eq!((withheld.responses.len(), withheld.session_id), (0, first.session_id));
        assert_eq!(withheld.throttle_time_ms, wait_ms(3 * size, limit, 1_000.0));
    }
    clock.advance(2_000);
    let later = fetch(&mut slow, None, 0, (first.session_id, 3)).await;
    assert_eq!((bytes(&later), later.throttle_time_ms), (size, 0));
    let other = fetch(&mut client, Some(0), 1 << 20, (0, -1)).await;
    assert_eq!((bytes(&other), other.throttle_time_ms), (4 * size, 0));
    node.stop().await;
}

#[tokio::test]
async fn a_batch_larger_than_the_quota_is_still_returned() {
    let (node, clock) = start(SHORT_WINDOWS).await;
    let mut client = node.client().await;
    let records = batch(&["a"]);
    client.produce("t", 0, records.clone()).await;
    set(&mut client, &[("user", Some("ANONYMOUS"))], "consumer_byte_rate", 1.0).await;
    clock.hold();
    let given = fetch(&mut client, Some(0), 1 << 20, (0, -1)).await;
    let wait_ms = wait_ms(records.len(), 1.0, 1_000.0);
    assert_eq!((bytes(&given), given.throttle_time_ms), (records.len(), wait_ms));
    let withheld = fetch(&mut node.client().await, Some(0), 1 << 20, (0, -1)).await;
    assert_eq!((bytes(&withheld), withheld.throttle_time_ms), (0, wait_ms));
    node.stop().await;
}

#[tokio::test]
async fn request_time_is_counted_and_throttles_for_at_most_a_second() {
    let (node, clock) = start(&[]).await;
    let mut client = node.client().await;
    set(&mut client, &[("client-id", Some("slow"))], "request_percentage", 0.5).await;
    clock.hold();
    clock.step_us.store(1_000_000, Relaxed);
    for (id, wait_ms) in [("slow", 1_000), ("quick", 0)] {
        let mut client = node.client().await.called(id);
        for _ in 0..2 {
            let Request::ApiVersions(request) = ping() else { panic!("it is one") };
            assert_eq!(call!(client, ApiVersions 4, request).throttle_time_ms, wait_ms, "{id}");
        }
    }
    node.stop().await;
}

#[tokio::test]
async fn the_most_specific_quota_applies_once_it_is_acknowledged() {
    let (node, clock) = start(&[]).await;
    let mut client = node.client().await;
    clock.hold();
    let (user, id) = (("user", Some("ANONYMOUS")), ("client-id", Some("app")));
    let steps: [(Entity<'_>, f64); 6] = [
        (&[("client-id", None)], 1.0),
        (&[id], 1e9),
        (&[("user", None)], 1.0),
        (&[user], 1e9),
        (&[user, ("client-id", None)], 1.0),
        (&[user, id], 1e9),
    ];
    assert_eq!(produce(&node, "app").await, 0);
    for (entity, rate) in steps {
        set(&mut client, entity, "producer_byte_rate", rate).await;
        assert_eq!(produce(&node, "app").await > 0, rate == 1.0, "{entity:?}");
    }
    node.stop().await;
}

#[tokio::test]
async fn too_many_partition_mutations_are_rejected_or_throttled() {
    let (node, clock) = start(SHORT_WINDOWS).await;
    // Five partitions per second with a burst of five, which a single request may exceed.
    set(&mut node.client().await, &[("client-id", Some("busy"))], "controller_mutation_rate", 5.0).await;
    clock.hold();
    let create = async |version: i16, id, name: &str, num_partitions, validate_only| {
        let name = Str::from(name);
        let topic = CreatableTopic { name, num_partitions, replication_factor: 1, ..Default::default() };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, validate_only };
        let created = call!(node.client().await.called(id), CreateTopics version, request);
        (created.topics[0].error_code, created.throttle_time_ms)
    };
    let refused = ErrorCode::THROTTLING_QUOTA_EXCEEDED;
    assert_eq!(create(7, "busy", "a", 6, false).await, (ErrorCode::NONE, 0));
    assert_eq!(create(7, "busy", "a", 6, false).await, (ErrorCode::TOPIC_ALREADY_EXISTS, 0));
    assert_eq!(create(6, "busy", "b", 1, false).await, (refused, 200));
    assert_eq!(create(7, "busy", "b", 1, true).await, (ErrorCode::NONE, 0));
    assert_eq!(create(7, "other", "c", 1, false).await, (ErrorCode::NONE, 0));
    let grow = async |version: i16| {
        let topic = CreatePartitionsTopic { name: "c".into(), count: 2, assignments: None };
        let request =
            CreatePartitionsRequest { topics: vec![topic], timeout_ms: 10_000, validate_only: false };
        let grown = call!(node.client().await.called("busy"), CreatePartitions version, request);
        (grown.results[0].error_code, grown.throttle_time_ms)
    };
    assert_eq!(grow(3).await, (refused, 200));
    let named = vec![DeleteTopicState { name: Some("a".into()), topic_id: Uuid::nil() }];
    let request = DeleteTopicsRequest { topics: named, timeout_ms: 10_000, ..Default::default() };
    let deleted = call!(node.client().await.called("busy"), DeleteTopics 6, request);
    assert_eq!((deleted.responses[0].error_code, deleted.throttle_time_ms), (refused, 200));
    // Clients that do not support the error are served and throttled.
    assert_eq!(create(5, "busy", "b", 1, false).await, (ErrorCode::NONE, 400));
    assert_eq!(grow(2).await, (ErrorCode::NONE, 600));
    let request =
        DeleteTopicsRequest { topic_names: vec!["a".into()], timeout_ms: 10_000, ..Default::default() };
    let deleted = call!(node.client().await.called("busy"), DeleteTopics 4, request);
    assert_eq!((deleted.responses[0].error_code, deleted.throttle_time_ms), (ErrorCode::NONE, 1_800));
    clock.advance(1_800);
    assert_eq!(create(7, "busy", "a", 1, false).await, (ErrorCode::NONE, 0));
    node.stop().await;
}

#[tokio::test]
async fn an_address_over_the_connection_rate_is_rejected() {
    let (node, clock) = start(SHORT_WINDOWS).await;
    let mut client = node.client().await;
    set(&mut client, &[("ip", None)], "connection_creation_rate", 1.0).await;
    clock.hold();
    let mut first = node.client().await;
    first.call(4, ping()).await;
    node.client().await.expect_close().await;
    assert_eq!(node.stats().refused, 1);
    set(&mut client, &[("ip", Some("127.0.0.1"))], "connection_creation_rate", 2.0).await;
    node.client().await.call(4, ping()).await;
    node.client().await.expect_close().await;
    clock.advance(2_000);
    node.client().await.call(4, ping()).await;
    first.call(4, ping()).await;
    node.stop().await;
}
