//! Connection and request throttling.
use testkit::zookeeper::{Client, connect_request, create, node_with};
use zookeeper::ConnectionThrottle;

/// The error for a write that waited too long.
const THROTTLED_OP: i32 = -127;

#[tokio::test]
async fn one_session_is_opened_per_token() {
    const LONG_MS: u32 = 3_600_000;
    let node = node_with(|config, _| {
        config.connection_throttle =
            ConnectionThrottle { tokens: 2, fill_ms: LONG_MS, ..ConnectionThrottle::default() };
    })
    .await;
    let first = node.client().await;
    let _second = node.client().await;
    assert!(Client::connect_with(node.address, &connect_request()).await.is_none(), "the bucket is empty");
    assert!(first.again(node.address, 0).await.is_none(), "also for a session that there is");
    node.stop().await;
}

#[tokio::test]
async fn writes_wait_until_few_enough_are_in_flight() {
    let node = node_with(|config, _| {
        config.request_throttle_max = 1;
        config.request_throttle_stall_ms = 1;
    })
    .await;
    let mut client = node.client().await;
    for number in 0..50 {
        client.send(&create(&format!("/n{number}"), b"", 0)).await;
    }
    for _ in 0..50 {
        client.packet().await.expect_ok();
    }
    node.stop().await;
}

#[tokio::test]
async fn a_write_that_waited_too_long_is_rejected_in_order() {
    let node = node_with(|config, _| {
        config.request_throttle_max = 1;
        config.request_throttle_stall_ms = 20;
        config.throttled_op_wait_ms = 10;
    })
    .await;
    let mut client = node.client().await;
    let sent = 50;
    for number in 0..sent {
        client.send(&create(&format!("/n{number}"), b"", 0)).await;
    }
    let mut refused = 0;
    for xid in 1..=sent {
        let packet = client.packet().await;
        assert_eq!(packet.header.xid, xid, "responses arrive in order");
        assert!([0, THROTTLED_OP].contains(&packet.header.err), "{packet:?}");
        refused += i32::from(packet.header.err == THROTTLED_OP);
    }
    assert!((1..sent).contains(&refused), "{refused}");
    node.stop().await;
}
