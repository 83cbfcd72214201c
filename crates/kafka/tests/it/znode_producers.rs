//! Idempotent producers of `__znodes`: a retry is applied once, through whichever node it is sent.
use crate::cluster::Cluster;
use ensemble::ZNODES_TOPIC;
use kafka_wire::ErrorCode;
use testkit::kafka::{Node, builder};
use testkit::until;

/// Sets `/a` in a batch of one producer, retrying while there is no quorum leader. Returns the error and the offset.
async fn produce(node: &Node, sequence: i32, value: &str) -> (ErrorCode, i64) {
    let batch = builder(&[(Some("/a"), Some(value))]).producer(4_000, 0, sequence).build().expect("a batch");
    let outcome = std::cell::Cell::new((ErrorCode::NONE, -1));
    until(|| async {
        let response = node.client().await.produce(ZNODES_TOPIC, 0, batch.to_bytes()).await;
        outcome.set((response.error_code, response.base_offset));
        response.error_code != ErrorCode::NOT_LEADER_OR_FOLLOWER
    })
    .await;
    outcome.get()
}

/// The data and the version of `/a`.
async fn znode(node: &Node) -> (Vec<u8>, i32) {
    let ensemble = node.node.ensemble();
    ensemble.sync().await.expect("a quorum");
    ensemble.read(|view| {
        let znode = view.tree().get("/a").expect("the znode");
        (znode.data().unwrap_or_default().to_vec(), znode.stat().version)
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_is_applied_once_at_any_node_and_under_a_new_leader() {
    let mut cluster = Cluster::with(&[]).await;
    let [one, two, three] = [1, 2, 3].map(|id| cluster.node(id));
    let first = tokio::join!(produce(one, 0, "x"), produce(two, 0, "x"), produce(three, 0, "x"));
    assert_eq!((first.0.0, first.1, first.2), (ErrorCode::NONE, first.0, first.0));
    let leader = cluster.nodes.iter().position(Node::leads_quorum).expect("a leader");
    let mut written = Vec::new();
    for sequence in 1..=6 {
        written.push(produce(&cluster.nodes[leader], sequence, &sequence.to_string()).await);
    }
    cluster.nodes.remove(leader).stop().await;
    for node in &cluster.nodes {
        assert_eq!(produce(node, 2, "2").await, written[1]);
        assert_eq!(produce(node, 6, "6").await, written[5]);
        assert_eq!(
            produce(node, 1, "1").await.0,
            ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
            "it is too old to tell"
        );
        assert_eq!(znode(node).await, (b"6".to_vec(), 6));
    }
    assert_eq!(produce(&cluster.nodes[0], 7, "7").await.0, ErrorCode::NONE);
    assert_eq!(znode(&cluster.nodes[1]).await, (b"7".to_vec(), 7));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_is_applied_once_after_a_restart() {
    let node = Node::start().await;
    let written = [produce(&node, 0, "old").await, produce(&node, 1, "new").await];
    let node = node.restart(&[]).await;
    assert_eq!([produce(&node, 0, "old").await, produce(&node, 1, "new").await], written);
    assert_eq!(znode(&node).await, (b"new".to_vec(), 1));
    node.stop().await;
}
