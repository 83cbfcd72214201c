//! The security advisories of Apache ZooKeeper that concern single requests. docs/compatibility/zookeeper.md lists all of them.
use jute::{CreateRequest, ErrorCode, PathRequest, Request, Response, SetAclRequest};
use testkit::zookeeper::{Client, acl, create, create_request, delete, node, node_with, open_acl, set_data};

/// The permission bit of `read`.
const READ: i32 = 1;

/// CVE-2026-100235. The requests are pipelined, so the later ones are validated while the `setACL` is not committed yet.
#[tokio::test]
async fn a_pending_set_acl_applies_to_the_requests_behind_it() {
    let node = node().await;
    let mut client = node.client().await;
    for round in 0..20 {
        let (path, child) = (format!("/{round}"), format!("/{round}/child"));
        client.create(&path, 0).await;
        client.create(&child, 0).await;
        let set_acl = |acl| Request::SetAcl(SetAclRequest { path: path.as_str().into(), acl, version: -1 });
        let later = [
            set_data(&path, b"x", -1),
            create(&format!("{path}/new"), b"", 0),
            delete(&child, -1),
            set_acl(open_acl()),
        ];
        client.send(&set_acl(acl(READ, "world", "anyone"))).await;
        for request in &later {
            client.send(request).await;
        }
        client.packet().await.expect_ok();
        for _ in &later {
            client.packet().await.expect_error(ErrorCode::NoAuth.code());
        }
    }
    node.stop().await;
}

/// CVE-2026-79993.
#[tokio::test]
async fn delete_container_needs_the_delete_permission() {
    let node = node().await;
    let (mut owner, mut stranger) = (node.client().await, node.client().await);
    owner.auth("digest", "owner:secret").await.expect_ok();
    let parent = CreateRequest { acl: acl(31, "auth", ""), ..create_request("/parent", b"", 0) };
    owner.call(Request::Create(parent)).await.expect_ok();
    owner.call(Request::CreateContainer(create_request("/parent/container", b"", 4))).await.expect_ok();
    owner.create("/parent/plain", 0).await;
    let remove = |path: &str| Request::DeleteContainer(PathRequest { path: path.into() });
    for path in ["/parent/container", "/parent/plain"] {
        assert_ne!(stranger.call(remove(path)).await.header.err, 0, "{path}");
        owner.stat(path).await;
    }
    owner.call(remove("/parent/container")).await.expect_ok();
    node.stop().await;
}

/// CVE-2026-100300. A request may fail, but the node must keep serving.
#[tokio::test]
async fn malformed_quota_znodes_do_not_stop_the_node() {
    let node = node_with(|_, ensemble| ensemble.tree.enforce_quota = true).await;
    let mut client = node.client().await;
    let extreme = b"count=9223372036854775807,bytes=-9223372036854775808=;countHardLimit=x";
    let values: [&'static [u8]; 6] = [b"", b"=", b"count", b"count=a,bytes=", b"\xff\0;;,,==", extreme];
    for (number, value) in values.into_iter().enumerate() {
        let (top, quota) = (format!("/{number}"), format!("/zookeeper/quota/{number}"));
        client.create(&top, 0).await;
        client.create(&quota, 0).await;
        // The root has no quota, and a quota's own znodes are no subtree.
        for parent in [&quota, "/zookeeper/quota", &format!("{quota}/zookeeper_limits")] {
            for name in ["zookeeper_stats", "zookeeper_limits"] {
                let path = format!("{parent}/{name}");
                client.call(create(&path, value, 0)).await;
                client.call(set_data(&path, value, -1)).await.expect_ok();
            }
        }
        let child = client.create(&format!("{top}/child"), 0).await;
        client.set(&child, b"more data").await;
        client.call(delete(&format!("{quota}/zookeeper_stats"), -1)).await.expect_ok();
        client.call(delete(&child, -1)).await.expect_ok();
    }
    assert_eq!(descendants(&mut client, "/0").await, 0);
    node.stop().await;
}

async fn descendants(client: &mut Client, path: &str) -> i32 {
    let request = Request::GetAllChildrenNumber(PathRequest { path: path.into() });
    match client.call(request).await.expect_ok().response(104) {
        Response::GetAllChildrenNumber(response) => response.total_number,
        other => panic!("{other:?}"),
    }
}
