//! Pipelined produce requests.
use crate::authorization::AUTHORIZER;
use crate::cluster::{Cluster, fetch};
use crate::quotas;
use kafka_wire::messages::create_acls::AclCreation;
use kafka_wire::messages::produce::PartitionProduceResponse;
use kafka_wire::messages::{CreateAclsRequest, ProduceRequest};
use kafka_wire::{ApiKey, Bytes, ErrorCode, Response};
use log::{BatchBuilder, Codec, Compression};
use security::authorizer::{AclOperation, AclPermissionType, PatternType, ResourceType};
use std::io::ErrorKind;
use testkit::kafka::{Client, Node, batch, builder, call, keyed_batch, produce_request};

const VERSION: i16 = 12;

/// The bytes of requests, for one write.
pub(crate) fn pipeline(client: &mut Client, requests: &[ProduceRequest]) -> Vec<u8> {
    requests.iter().flat_map(|request| client.frame(VERSION, &request.clone().into())).collect()
}

/// The results in the next response.
pub(crate) async fn results(client: &mut Client) -> Vec<PartitionProduceResponse> {
    let (_, Response::Produce(response)) = client.receive(ApiKey::Produce, VERSION).await else {
        panic!("a response of another API")
    };
    response.responses.into_iter().flat_map(|topic| topic.partition_responses).collect()
}

/// The error and the offset in the next response, which has one result.
pub(crate) async fn result(client: &mut Client) -> (ErrorCode, i64) {
    let result = results(client).await.remove(0);
    (result.error_code, result.base_offset)
}

/// The log end offset of `t`.
pub(crate) fn log_end(node: &Node) -> i64 {
    let numbers = node.broker.numbers().into_iter().find(|it| &*it.topic == "t");
    numbers.expect("the node has it").log_end_offset
}

fn is_idle(client: &Client) -> bool {
    client.stream.try_read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
}

/// Valid and invalid requests for the two partitions of a topic.
fn mixed(topic: &str) -> Vec<ProduceRequest> {
    let one = |partition, acks, records| produce_request(topic, partition, acks, records);
    let sequenced =
        |sequence| builder(&[(None, Some("s"))]).producer(7, 0, sequence).build().expect("small").to_bytes();
    // The timestamp is fixed because the error message contains the checksum.
    let mut damaged = BatchBuilder::new(0);
    damaged.append(1, None, Some(b"a"), &[]).expect("small");
    let mut damaged = damaged.build().expect("small").to_bytes().to_vec();
    *damaged.last_mut().expect("not empty") ^= 1;
    let mut wide = one(1, -1, batch(&["x", "y"]));
    for other in [produce_request("closed", 0, -1, batch(&["a"])), one(0, -1, batch(&["z"]))] {
        wide.topic_data.extend(other.topic_data);
    }
    vec![
        one(0, -1, sequenced(0)),
        one(1, 1, batch(&["x".repeat(20_000).as_str()])),
        one(0, -1, sequenced(1)),
        one(0, -1, sequenced(0)),
        one(0, -1, sequenced(3)),
        one(0, -1, sequenced(2)),
        one(0, 2, batch(&["a"])),
        one(0, 0, batch(&["a", "b"])),
        one(0, -1, Bytes::from(damaged)),
        wide,
        one(2, -1, batch(&["a"])),
        one(
            0,
            1,
            builder(&[(None, None)]).producer(8, 0, 0).transactional().build().expect("small").to_bytes(),
        ),
        produce_request("closed", 0, -1, batch(&["a"])),
        one(1, -1, batch(&["a"])),
    ]
}

#[tokio::test]
async fn pipelined_requests_get_the_same_responses_as_single_ones() {
    let node = Node::with(&[AUTHORIZER, &[("allow.everyone.if.no.acl.found", "true")]].concat()).await;
    let mut client = node.client().await;
    for topic in ["alone", "together", "closed"] {
        client.create_topic(topic, 2).await;
    }
    let of_another = AclCreation {
        resource_type: ResourceType::Topic as i8,
        resource_name: "closed".into(),
        resource_pattern_type: PatternType::Literal as i8,
        principal: "User:another".into(),
        host: "*".into(),
        operation: AclOperation::All as i8,
        permission_type: AclPermissionType::Allow as i8,
    };
    call!(client, CreateAcls 3, CreateAclsRequest { creations: vec![of_another] });
    let mut outcomes = Vec::new();
    for (topic, at_once) in [("alone", 1), ("together", usize::MAX)] {
        let mut all = Vec::new();
        for requests in mixed(topic).chunks(at_once) {
            let bytes = pipeline(&mut client, requests);
            client.write(&bytes).await;
            for _ in requests.iter().filter(|request| request.acks != 0) {
                all.extend(results(&mut client).await);
            }
        }
        outcomes.push(all);
    }
    assert_eq!(outcomes[0], outcomes[1]);
    let errors: Vec<i16> = outcomes[1].iter().map(|result| result.error_code.0).collect();
    assert_eq!(errors, [0, 0, 0, 0, 45, 0, 21, 2, 0, 0, 29, 3, 53, 29, 0]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipelined_requests_replicate_concurrently_and_do_not_wait_for_later_ones() {
    let cluster = Cluster::with(&[]).await;
    let id = cluster.create("t", &[1, 2]).await;
    cluster.node(2).broker.stop_replicating();
    let mut client = cluster.client(1).await;
    let request =
        |acks| ProduceRequest { timeout_ms: 600_000, ..produce_request("t", 0, acks, batch(&["a"])) };
    let bytes = pipeline(&mut client, &[1, -1, -1, -1].map(request));
    client.write(&bytes).await;
    assert_eq!(result(&mut client).await, (ErrorCode::NONE, 0));
    assert_eq!(log_end(cluster.node(1)), 4);
    let mut follower = cluster.client(1).await;
    let epoch = cluster.node(1).broker.applied().borrow().brokers[&2].epoch;
    for (copied, responded) in [(2, 1..2), (4, 2..4)] {
        assert!(is_idle(&client), "nothing is acknowledged that the follower lacks");
        let mut request = fetch(id, Some((2, epoch)));
        request.topics[0].partitions[0].fetch_offset = copied;
        call!(follower, Fetch 17, request);
        for offset in responded {
            assert_eq!(result(&mut client).await, (ErrorCode::NONE, offset));
        }
    }
    cluster.stop().await;
}

#[tokio::test]
async fn pipelined_requests_get_responses_whatever_follows_them() {
    let node = Node::start().await;
    let mut client = node.client().await;
    client.create_topic("t", 1).await;
    let good = produce_request("t", 0, -1, batch(&["a"]));
    let mut without_records = good.clone();
    without_records.topic_data[0].partition_data[0].records = None;
    let [whole, without_response] =
        [good.clone(), without_records].map(|request| pipeline(&mut client, &[request]));
    let unreadable = [&8_i32.to_be_bytes(), &whole[4..12]].concat();
    let endings = [
        (&whole[..whole.len() - 1], false),
        (&without_response, true),
        (&unreadable, true),
        (&[0xff; 6], true),
    ];
    for ((behind, closes), first) in endings.into_iter().zip((0..).step_by(2)) {
        let mut client = node.client().await;
        let bytes = [&pipeline(&mut client, &[good.clone(), good.clone()]), behind].concat();
        client.write(&bytes).await;
        for offset in first..first + 2 {
            assert_eq!(result(&mut client).await, (ErrorCode::NONE, offset));
        }
        if closes {
            client.expect_close().await;
        }
    }
    node.stop().await;
}

#[tokio::test]
async fn order_is_kept_across_several_runs() {
    let node =
        Node::with(&[("queued.max.request.bytes", "100000"), ("socket.request.max.bytes", "100000")]).await;
    let mut client = node.client().await;
    client.create_topic("t", 1).await;
    // The large requests must wait for earlier ones to release their memory.
    let sizes = [1; 200].into_iter().chain([30_000; 20]);
    let requests: Vec<_> =
        sizes.map(|size| produce_request("t", 0, -1, batch(&["x".repeat(size).as_str()]))).collect();
    let bytes = pipeline(&mut client, &requests);
    client.write(&bytes).await;
    for offset in 0..220 {
        assert_eq!(result(&mut client).await, (ErrorCode::NONE, offset));
    }
    node.stop().await;
}

#[tokio::test]
async fn batches_that_grow_on_recompression_keep_their_order() {
    let node = Node::start().await;
    let mut client = node.client().await;
    client.create_topic_with("t", 1, &[("compression.type", "uncompressed")]).await;
    let packed = builder(&[(None, Some(&"x".repeat(900_000)))]).compression(Compression::new(Codec::Zstd));
    let request = produce_request("t", 0, -1, packed.build().expect("small").to_bytes());
    let bytes = pipeline(&mut client, &vec![request; 7]);
    client.write(&bytes).await;
    for offset in 0..7 {
        assert_eq!(result(&mut client).await, (ErrorCode::NONE, offset));
    }
    node.stop().await;
}

#[tokio::test]
async fn writes_to_the_tree_keep_their_order() {
    let node = Node::start().await;
    let mut client = node.client().await;
    let write = |path| produce_request("__znodes", 0, -1, keyed_batch(&[(Some(path), Some("v"))]));
    let bytes = pipeline(&mut client, &["/a", "/a/b", "/a/b/c"].map(write));
    client.write(&bytes).await;
    let mut offsets = Vec::new();
    for _ in 0..3 {
        let (error, offset) = result(&mut client).await;
        assert_eq!(error, ErrorCode::NONE);
        offsets.push(offset);
    }
    assert!(offsets.is_sorted_by(|one, next| one < next), "{offsets:?}");
    node.stop().await;
}

#[tokio::test]
async fn a_client_over_its_quota_is_muted_after_the_first_request() {
    let node = Node::start().await;
    let mut client = node.client().await;
    client.create_topic("t", 1).await;
    quotas::set(&mut client, &[("client-id", Some("slow"))], "producer_byte_rate", 1.0).await;
    let mut slow = node.client().await.called("slow");
    let request = produce_request("t", 0, -1, batch(&["x".repeat(1000).as_str()]));
    let bytes = pipeline(&mut slow, &[request.clone(), request.clone(), request]);
    slow.write(&bytes).await;
    assert_eq!(result(&mut slow).await, (ErrorCode::NONE, 0));
    assert_eq!(client.produce("t", 0, batch(&["a"])).await.base_offset, 1);
    assert!(is_idle(&slow));
    node.stop().await;
}
