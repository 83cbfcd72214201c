//! The security advisories of Apache ZooKeeper that concern logs and restarts. docs/compatibility/zookeeper.md lists all of them.
use jute::{AuthPacket, Request, SetAclRequest};
use testkit::process::{Home, Session};
use testkit::zookeeper::{Client, acl};

/// CVE-2026-84439.
#[tokio::test]
async fn a_user_name_or_an_acl_cannot_add_a_field_to_the_audit_log() {
    let home = Home::new();
    let server = home.start(&["audit.enable=true"]);
    let mut client = Client::connect(server.zookeeper()).await;
    client.auth("digest", "ann\tresult=forged\nresult=forged:secret").await.expect_ok();
    client.create("/a", 0).await;
    let acl = acl(31, "digest", "bob\toperation=forged:hash");
    client.call(Request::SetAcl(SetAclRequest { path: "/a".into(), acl, version: -1 })).await.expect_ok();
    let stderr = server.end(libc::SIGTERM).stderr;
    let lines: Vec<_> = stderr.iter().filter(|line| line.contains("forged")).collect();
    assert_eq!(lines.len(), 2, "{stderr:#?}");
    for line in lines {
        let count = |name: &str| line.split('\t').filter(|field| field.starts_with(name)).count();
        assert_eq!((count("operation="), count("result=")), (1, 1), "{line}");
    }
}

/// CVE-2026-84501.
#[tokio::test]
async fn an_ensemble_name_cannot_add_a_line_to_the_log() {
    let home = Home::new();
    let server = home.start(&["ensembleAuthName=ours"]);
    let mut client = Client::connect(server.zookeeper()).await;
    let packet = AuthPacket { auth_type: 0, scheme: "ensemble".into(), auth: Some("other\nforged".into()) };
    client.send_as(jute::xid::AUTH, &Request::Auth(packet)).await;
    client.expect_end().await;
    let stderr = server.end(libc::SIGTERM).stderr;
    assert!(stderr.iter().any(|line| line.contains("ensembleAuthName")), "{stderr:#?}");
    assert!(!stderr.iter().any(|line| line.starts_with("forged")), "{stderr:#?}");
}

/// CVE-2026-115448, and CVE-2026-100300 for the restart. `tree` has a test with a small stack.
#[test]
fn a_deep_tree_and_a_malformed_quota_survive_snapshots_and_restarts() {
    let home = Home::new();
    let server = home.start(&["snapCount=200"]);
    let (mut session, mut path) = (Session::open(server.zookeeper()), String::new());
    for name in ["", "/zookeeper_stats", "/zookeeper_limits"] {
        assert_eq!(session.create(&format!("/zookeeper/quota/a{name}"), b"count=\xff,="), 0);
    }
    for _ in 0..10 {
        for _ in 0..100 {
            path += "/a";
            session.send_create(&path, b"x");
        }
        assert!((0..100).all(|_| session.try_receive() == Some(0)));
    }
    server.end(libc::SIGKILL);
    for _ in 0..2 {
        let server = home.start(&["snapCount=200"]);
        assert_eq!(Session::open(server.zookeeper()).get(&path).as_deref(), Some(&b"x"[..]));
        server.stop();
    }
}
