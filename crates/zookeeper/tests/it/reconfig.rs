//! reconfig as a client sees it. A single-server ensemble is enough for that.
use ensemble::{Member, Membership};
use jute::{ReconfigRequest, Request, Response};
use testkit::zookeeper::{Node, create, get_data, node_with};

const LINE: &str = "server.1=node:2888:3888:participant;0.0.0.0:2181\n";
const OBSERVER: &str = "server.100=0.0.0.0:1:2:observer;0.0.0.0:3";

async fn leader_of_one(standalone: bool) -> Node {
    node_with(|config, ensemble| {
        config.super_digest = Some("super:D/InIHSb7yEEbrWz8b9l71RjZJU=".to_owned());
        let own = Member::parse("node:2888:3888;2181").expect("a line");
        let named = [(1, own)].into_iter().collect();
        ensemble.membership = Some(Membership { named, by_reconfig: true, standalone, first_version: 0 });
    })
    .await
}

fn join(config_id: i64) -> Request {
    Request::Reconfig(ReconfigRequest {
        joining_servers: Some(OBSERVER.into()),
        config_id,
        ..Default::default()
    })
}

#[tokio::test]
async fn a_reconfig_returns_the_new_members_in_request_order() {
    let node = leader_of_one(false).await;
    let mut client = node.client().await;
    client.call(join(-1)).await.expect_error(-102);
    client.auth("digest", "super:test").await.expect_ok();
    for request in [
        create("/before", b"", 0),
        get_data("/zookeeper/config", true),
        join(-1),
        get_data("/zookeeper/config", false),
        create("/after", b"", 0),
    ] {
        client.send(&request).await;
    }
    client.packet().await.expect_ok();
    client.packet().await.expect_ok();
    let (zxid, kind, path) = client.event().await;
    assert_eq!((kind, path.as_str()), (3, "/zookeeper/config"));
    let text = format!("{LINE}{OBSERVER}\nversion={zxid:x}");
    let Response::Reconfig(done) = client.packet().await.expect_ok().response(16) else { panic!() };
    assert_eq!((done.data.as_deref(), done.stat.version), (Some(text.as_bytes()), -1));
    let Response::GetData(read) = client.packet().await.expect_ok().response(4) else { panic!() };
    assert_eq!((read.data, read.stat), (done.data, done.stat));
    client.packet().await.expect_ok();
    client.call(join(zxid + 1)).await.expect_error(-103);
    client.call(join(zxid)).await.expect_ok();
    node.stop().await;
}

#[tokio::test]
async fn a_standalone_server_has_no_members_to_change() {
    let node = leader_of_one(true).await;
    node.client().await.call(join(-1)).await.expect_error(-6);
    node.stop().await;
}
