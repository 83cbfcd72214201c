//! Local sessions (docs/compatibility/zookeeper.md, 3.36). The expected responses are those of ZooKeeper 3.9.5.
use bytes::Bytes;
use jute::{ConnectRequest, MultiOp, MultiRequest, MultiResult, Request, Response};
use testkit::zookeeper::{
    Client, Node, connect_request, create, create_request, exists, node_with, send_raw, set_data,
};

async fn node(upgrades: bool) -> Node {
    node_with(|_, ensemble| {
        ensemble.local_sessions = true;
        ensemble.upgrades_local_sessions = upgrades;
    })
    .await
}

/// The numbers of local and global sessions in `mntr`.
async fn counts(node: &Node) -> (String, String) {
    let mntr = send_raw(node.address, b"mntr").await;
    let value = |name: &str| {
        let line = mntr.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('\t'));
        line.unwrap_or_else(|| panic!("{name} is missing in {mntr}")).to_owned()
    };
    (value("zk_local_sessions"), value("zk_global_sessions"))
}

fn multi(paths: [(&str, i32); 3]) -> Request {
    let ops = paths.map(|(path, flags)| MultiOp::Create(create_request(path, b"", flags)));
    Request::Multi(MultiRequest { ops: ops.into() })
}

fn results(response: Response) -> Vec<MultiResult> {
    match response {
        Response::Multi(multi) => multi.results,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn zk_3_36_a_local_session_can_do_everything_except_own_ephemerals() {
    let node = node(false).await;
    let mut client = node.client().await;
    let id = format!("0x{:x}", client.session.session_id);
    assert_eq!(client.create("/a", 0).await, "/a");
    assert_eq!(client.set("/a", b"x").await.version, 1);
    client.call(create("/e", b"", 1)).await.expect_error(-120);
    client.call(create("/none/e", b"", 3)).await.expect_error(-120);
    let refused = client.call(multi([("/b", 0), ("/e", 1), ("/c", 0)])).await.expect_ok();
    let errors = [0, -120, -2].map(MultiResult::Error);
    assert_eq!(results(refused.response(14)), errors);
    client.call(exists("/b", false)).await.expect_error(-101);
    assert_eq!(counts(&node).await, ("1".to_owned(), "0".to_owned()));
    assert_eq!(
        node.running.ensemble().read(|view| view.tree().sessions().count()),
        0,
        "the log doesn't know it"
    );
    let dump = send_raw(node.address, b"dump").await;
    assert!(dump.starts_with("SessionTracker dump:\nLocal Session Sets (1)/(1):\n1 expire at "), "{dump}");
    assert!(dump.contains(&format!("\n\t{id}\nGlobal Session Sets (0)/(0):\n")), "{dump}");
    client.close().await;
    assert_eq!(counts(&node).await, ("0".to_owned(), "0".to_owned()));
    node.stop().await;
}

#[tokio::test]
async fn zk_3_36_a_client_reconnects_to_its_local_session() {
    let node = node(false).await;
    let mut old = node.client().await;
    let wrong = ConnectRequest {
        session_id: old.session.session_id,
        password: Some(Bytes::from_static(&[1; 16])),
        ..connect_request()
    };
    let refused = Client::connect_with(node.address, &wrong).await.expect("a response");
    assert_eq!(refused.session.session_id, 0);
    let mut new = old.again(node.address, 0).await.expect("the session");
    assert_eq!(new.session.session_id, old.session.session_id);
    old.expect_end().await;
    new.create("/a", 0).await;
    assert_eq!(counts(&node).await, ("1".to_owned(), "0".to_owned()));
    node.stop().await;
}

#[tokio::test]
async fn zk_3_36_a_local_session_expires_when_its_client_is_inactive() {
    let node = node(false).await;
    let short = ConnectRequest { timeout_ms: 300, ..connect_request() };
    let mut client = Client::connect_with(node.address, &short).await.expect("a session");
    client.create("/a", 0).await;
    client.expect_end().await;
    assert_eq!(counts(&node).await, ("0".to_owned(), "0".to_owned()));
    assert_eq!(client.again(node.address, 0).await.expect("a response").session.session_id, 0);
    node.stop().await;
}

#[tokio::test]
async fn zk_3_36_the_first_ephemeral_upgrades_a_session() {
    let node = node(true).await;
    let mut client = node.client().await;
    client.create("/a", 0).await;
    assert_eq!(counts(&node).await, ("1".to_owned(), "0".to_owned()));
    // All of these are sent before the session is upgraded.
    client.send(&set_data("/a", b"1", 0)).await;
    client.send(&multi([("/b", 0), ("/e", 1), ("/c", 0)])).await;
    client.send(&set_data("/e", b"2", 0)).await;
    for _ in 0..3 {
        client.packet().await.expect_ok();
    }
    assert_eq!(client.stat("/e").await.ephemeral_owner, client.session.session_id);
    assert_eq!(counts(&node).await, ("0".to_owned(), "1".to_owned()));
    let mut again = client.again(node.address, 0).await.expect("the session");
    client.expect_end().await;
    again.create("/e2", 1).await;
    again.close().await;
    let mut other = node.client().await;
    other.call(exists("/e", false)).await.expect_error(-101);
    other.call(exists("/e2", false)).await.expect_error(-101);
    node.stop().await;
}
