//! Malformed input, and idle or slow clients: only the offending connection is affected.
use bytes::{BufMut, BytesMut};
use jute::{Request, Response};
use std::net::SocketAddr;
use testkit::within;
use testkit::zookeeper::{Client, add, create, get_data, node, node_with, read_frame, set_data};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Sends bytes on a new connection and asserts that the server closes it without a response.
async fn expect_dropped(address: SocketAddr, bytes: &[u8]) {
    let mut stream = TcpStream::connect(address).await.expect("a connection");
    stream.write_all(bytes).await.expect("a write");
    let mut response = Vec::new();
    // A reset also counts as a close.
    let _ = within(stream.read_to_end(&mut response)).await;
    assert!(response.is_empty(), "{response:?}");
}

#[tokio::test]
async fn negative_and_huge_lengths_close_the_connection() {
    let node = node().await;
    for length in [-1, i32::MIN, i32::MAX, 0x0f_ffff + 1, 5000] {
        expect_dropped(node.address, &length.to_be_bytes()).await;
    }
    for length in [-1, i32::MIN, i32::MAX, 0x0f_ffff + 1] {
        let mut client = node.client().await;
        client.stream.write_all(&length.to_be_bytes()).await.expect("a write");
        client.expect_end().await;
    }
    node.client().await.create("/fine", 0).await;
    node.stop().await;
}

#[tokio::test]
async fn an_invalid_connect_request_closes_the_connection() {
    let node = node().await;
    expect_dropped(node.address, &[0, 0, 0, 0]).await;
    expect_dropped(node.address, b"\0\0\0\x08GARBAGE!").await;
    expect_dropped(node.address, b"GET / HTTP/1.1\r\n\r\n").await;
    // A password length that exceeds the frame.
    let mut frame = BytesMut::new();
    frame.put_i32(28);
    frame.put_bytes(0, 24);
    frame.put_i32(i32::MAX);
    expect_dropped(node.address, &frame).await;
    node.stop().await;
}

#[tokio::test]
async fn frames_without_a_header_close_the_connection() {
    let node = node().await;
    for bytes in [&[0, 0, 0, 0][..], &[0, 0, 0, 7, 1, 2, 3, 4, 5, 6, 7]] {
        let mut client = node.client().await;
        client.stream.write_all(bytes).await.expect("a write");
        client.expect_end().await;
    }
    node.stop().await;
}

#[tokio::test]
async fn every_operation_returns_an_error_for_truncations_and_bad_lengths() {
    let node = node().await;
    let mut client = node.client().await;
    let mut xid = 0;
    for op in [1, 2, 3, 4, 5, 6, 7, 8, 9, 12, 14, 15, 16, 17, 18, 19, 20, 21, 22, 101, 105, 106] {
        for body in [
            &[][..],
            &[0, 0],
            &[0x7f, 0xff, 0xff, 0xff],
            &[0x80, 0, 0, 0],
            &[0, 0, 0, 2, b'/'],
            &[0, 0, 0, 1, 0xff, 0, 0, 0, 0],
            // Null path, and counts that no frame could hold.
            &[0xff, 0xff, 0xff, 0xff, 0x7f, 0xff, 0xff, 0xff, 0x7f, 0xff, 0xff, 0xff],
            &[0, 0, 0, 0, 0, 0, 0, 0, 0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0],
        ] {
            xid += 1;
            client.send_raw(xid, op, body).await;
            let packet = client.packet().await;
            assert_eq!(packet.header.xid, xid);
            // Some of these are valid requests for some operations, for example with the path "".
            if packet.header.err != 0 {
                assert!([-5, -8, -101, -114, -121].contains(&packet.header.err), "{op}: {packet:?}");
            }
        }
    }
    client.create("/fine", 0).await;
    node.stop().await;
}

#[tokio::test]
async fn a_client_that_never_sends_is_disconnected() {
    let node = node_with(|config, _| config.sessionless_timeout_ms = 50).await;
    // A client with a session may be idle for longer.
    let mut client = node.client().await;
    expect_dropped(node.address, &[]).await;
    expect_dropped(node.address, &[0, 0]).await;
    // An incomplete command times out too.
    expect_dropped(node.address, b"stmk\0\0").await;
    client.create("/fine", 0).await;
    node.stop().await;
}

#[tokio::test]
async fn connections_beyond_a_limit_are_closed_and_slots_are_released() {
    let node = node_with(|config, _| config.max_client_cnxns = 2).await;
    let (one, two) = (node.client().await, node.client().await);
    expect_dropped(node.address, &[]).await;
    one.close().await;
    // The slot is free once the server has noticed the close.
    let mut three = loop {
        if let Some(client) = Client::connect_with(node.address, &testkit::zookeeper::connect_request()).await
        {
            break client;
        }
    };
    three.create("/fine", 0).await;
    drop(two);
    node.stop().await;

    let node = node_with(|config, _| config.max_cnxns = 1).await;
    let client = node.client().await;
    expect_dropped(node.address, &[]).await;
    drop(client);
    node.stop().await;
}

#[tokio::test]
async fn a_slow_reader_is_not_read_any_further_and_loses_nothing() {
    const READS: usize = 400;
    let node = node().await;
    let mut slow = node.client().await;
    let data: &'static [u8] = vec![7; 500_000].leak();
    slow.call(create("/big", data, 0)).await.expect_ok();
    for _ in 0..READS {
        slow.send(&get_data("/big", false)).await;
    }
    // Meanwhile other clients are served, and the slow client's output is bounded.
    let mut other = node.client().await;
    for round in 0..20 {
        other.create(&format!("/other-{round}"), 0).await;
    }
    for xid in 0..READS {
        let packet = slow.packet().await.expect_ok();
        assert_eq!(packet.header.xid, xid as i32 + 2);
        assert!(packet.body.len() > data.len());
    }
    slow.close().await;
    node.stop().await;
}

#[tokio::test]
async fn responses_delayed_one_by_one_by_a_slow_reader_arrive_in_order() {
    const ROUNDS: usize = 300;
    let node = node().await;
    let (mut slow, mut other) = (node.client().await, node.client().await);
    other.create("/n", 0).await;
    // Long paths make the responses large.
    let path = |round: usize| format!("/{round}-{}", "n".repeat(6_000));
    for round in 0..ROUNDS {
        slow.send(&create(&path(round), b"", 0)).await;
        // This completes after the create, so each response is written separately until the socket is full.
        other.set("/n", b"").await;
    }
    for round in 0..ROUNDS {
        let packet = slow.packet().await.expect_ok();
        assert_eq!(packet.header.xid as usize, round + 1);
        let Response::Create(created) = packet.response(1) else { panic!() };
        assert_eq!(created.path.to_string(), path(round));
    }
    slow.close().await;
    node.stop().await;
}

#[tokio::test]
async fn a_client_that_never_reads_its_events_is_closed() {
    let node = node().await;
    let mut non_reader = node.client().await;
    // Long paths make events large.
    let name = "n".repeat(200_000);
    let path = format!("/{name}");
    non_reader.call(add("/", 1)).await.expect_ok();
    let mut writer = node.client().await;
    writer.create(&path, 0).await;
    for _ in 0..200 {
        writer.set(&path, b"x").await;
    }
    while node.running.ensemble().status().watches > 0 {
        writer.set(&path, b"x").await;
    }
    writer.close().await;
    node.stop().await;
}

#[tokio::test]
async fn requests_beyond_the_in_flight_limit_all_complete() {
    let node = node_with(|config, _| config.global_outstanding_limit = 10).await;
    let mut clients = vec![node.client().await, node.client().await, node.client().await];
    clients[0].create("/n", 0).await;
    for client in &mut clients {
        for _ in 0..500 {
            client.send(&set_data("/n", b"x", -1)).await;
            client.send(&get_data("/n", false)).await;
        }
    }
    for client in &mut clients {
        for _ in 0..1000 {
            client.packet().await.expect_ok();
        }
    }
    assert_eq!(clients[0].stat("/n").await.version, 1500);
    node.stop().await;
}

#[tokio::test]
async fn fragmented_requests_are_reassembled() {
    let node = node().await;
    let mut client = node.client().await;
    let mut frame = BytesMut::new();
    jute::put_frame(&mut frame, |out| {
        out.put_i32(9);
        out.put_i32(Request::Ping.op_code().code());
    });
    for byte in &frame {
        client.stream.write_all(&[*byte]).await.expect("a write");
        client.stream.flush().await.expect("a flush");
    }
    assert_eq!(client.packet().await.header.xid, -2);
    node.stop().await;
}

#[tokio::test]
async fn idle_connections_are_cheap_and_other_clients_are_served() {
    // The benchmark uses ten thousand. This many fit in the usual file descriptor limit, counting both ends.
    const IDLE: usize = 300;
    let node = node_with(|config, _| config.max_client_cnxns = 0).await;
    let mut idle = Vec::new();
    for _ in 0..IDLE {
        idle.push(node.client().await);
    }
    assert_eq!(node.frontend.connection_count(), IDLE);
    let mut client = node.client().await;
    client.create("/fine", 0).await;
    for client in &mut idle {
        client.stat("/fine").await;
    }
    node.stop().await;
}

#[tokio::test]
async fn a_client_that_disconnects_in_the_middle_of_a_frame_affects_no_other() {
    let node = node().await;
    let mut client = node.client().await;
    client.create("/n", 0).await;
    for _ in 0..50 {
        let mut victim = node.client().await;
        for _ in 0..20 {
            victim.send(&set_data("/n", b"x", -1)).await;
        }
        victim.stream.write_all(&[0, 0, 1, 0, 5]).await.expect("a write");
        drop(victim);
    }
    client.stat("/n").await;
    let mut stream = TcpStream::connect(node.address).await.expect("a connection");
    stream.write_all(&[0, 0, 0, 44, 0]).await.expect("a write");
    stream.shutdown().await.expect("a half-close");
    assert!(read_frame(&mut stream).await.is_none());
    node.stop().await;
}

#[tokio::test]
async fn random_bytes_after_any_opcode_get_a_response_or_close_only_that_connection() {
    let node = node_with(|config, ensemble| {
        config.max_client_cnxns = 0;
        ensemble.tree.extended_types = true;
    })
    .await;
    let mut state = 0x2545_f491_4f6c_dd1d_u64;
    let mut random = move |below: u64| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state % below
    };
    let ops = [
        1, 2, 3, 4, 5, 6, 7, 8, 9, 11, 12, 14, 15, 16, 17, 18, 19, 20, 21, 22, 100, 101, 102, 103, 104, 105,
        106, 107, -11,
    ];
    let mut client = node.client().await;
    for xid in 1..3000 {
        let op = ops[random(ops.len() as u64) as usize];
        // Small numbers often make valid lengths and counts.
        let body: Vec<u8> = (0..random(40))
            .map(|index| {
                if index % 4 == 3 {
                    random(8) as u8
                } else if random(20) == 0 {
                    random(256) as u8
                } else {
                    0
                }
            })
            .collect();
        client.send_raw(xid, op, &body).await;
        loop {
            match client.next().await {
                None => break client = node.client().await,
                Some(packet) if packet.header.xid == jute::xid::WATCH_EVENT => {}
                Some(_) => break,
            }
        }
    }
    node.client().await.create("/fine", 0).await;
    node.stop().await;
}

#[tokio::test]
async fn a_client_that_reads_large_responses_slowly_keeps_its_session() {
    const READS: i32 = 100;
    let node = node().await;
    let short = jute::ConnectRequest { timeout_ms: 1_000, ..testkit::zookeeper::connect_request() };
    let mut slow = Client::connect_with(node.address, &short).await.expect("a session");
    let data: &'static [u8] = vec![7; 500_000].leak();
    slow.call(create("/big", data, 0)).await.expect_ok();
    for _ in 0..READS {
        slow.send(&get_data("/big", false)).await;
    }
    for xid in 0..READS {
        slow.send_as(-2, &Request::Ping).await;
        assert_eq!(slow.packet().await.expect_ok().header.xid, xid + 2);
        tokio::time::sleep(std::time::Duration::from_millis(30)).await;
    }
    for _ in 0..READS {
        assert_eq!(slow.packet().await.header.xid, -2);
    }
    slow.close().await;
    node.stop().await;
}
