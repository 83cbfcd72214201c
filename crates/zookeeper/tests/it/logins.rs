//! SASL authentication, and enforced authentication schemes.
use bytes::Bytes;
use jute::{Request, Response, SaslToken};
use md5::{Digest, Md5};
use security::Secret;
use testkit::zookeeper::*;
use zookeeper::ZooKeeperConfig;

const AUTH_FAILED: i32 = -115;
const REQUIRES_SASL: i32 = -124;
const SASL: i32 = 102;

fn with_users(config: &mut ZooKeeperConfig) {
    let users = [("bob", "secret"), ("ann", "a"), ("boss", "b")];
    config.logins = Some(users.into_iter().map(|(user, password)| (user, Secret::from(password))).collect());
    config.subjects.sasl_super_users = ["boss".to_owned()].into();
}

/// A node with SASL users, whose ACLs may refer to them.
async fn node_with_users(adjust: impl FnOnce(&mut ZooKeeperConfig)) -> Node {
    node_with(|config, ensemble| {
        with_users(config);
        adjust(config);
        ensemble.tree.sasl = true;
    })
    .await
}

fn token(bytes: &[u8]) -> Request {
    Request::Sasl(SaslToken { token: Some(Bytes::copy_from_slice(bytes)) })
}

fn token_in(packet: Packet) -> Option<Bytes> {
    match packet.response(SASL) {
        Response::Sasl(response) => response.token,
        other => panic!("{other:?}"),
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// A client's response to the server's challenge (RFC 2831).
fn response_to(challenge: &[u8], user: &str, password: &str) -> Vec<u8> {
    let challenge = std::str::from_utf8(challenge).expect("text");
    let nonce = challenge.split("nonce=\"").nth(1).and_then(|rest| rest.split('"').next()).expect("a nonce");
    let user_hash = Md5::digest(format!("{user}:zk-sasl-md5:{password}"));
    let session = [&user_hash[..], format!(":{nonce}:mine").as_bytes()].concat();
    let action = hex(&Md5::digest("AUTHENTICATE:zookeeper/zk-sasl-md5"));
    let key = hex(&Md5::digest(session));
    let response = hex(&Md5::digest(format!("{key}:{nonce}:00000001:mine:auth:{action}")));
    format!(
        r#"username="{user}",realm="zk-sasl-md5",nonce="{nonce}",cnonce="mine",nc=00000001,qop=auth,digest-uri="zookeeper/zk-sasl-md5",response={response}"#
    )
    .into_bytes()
}

/// Authenticates, and returns the server's last response.
async fn log_in(client: &mut Client, user: &str, password: &str) -> Packet {
    let challenge = client.call(token(b"")).await.expect_ok();
    let challenge = token_in(challenge).expect("a challenge");
    client.call(token(&response_to(&challenge, user, password))).await
}

async fn who_am_i(client: &mut Client) -> Vec<String> {
    match client.call(Request::WhoAmI).await.expect_ok().response(107) {
        Response::WhoAmI(response) => {
            response.client_info.iter().map(|info| format!("{}:{}", info.auth_scheme, info.user)).collect()
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn acls_match_the_sasl_identity() {
    let node = node_with_users(|_| {}).await;
    let mut bob = node.client().await;
    let end = token_in(log_in(&mut bob, "bob", "secret").await.expect_ok()).expect("the server's own proof");
    assert!(end.starts_with(b"rspauth="));
    assert_eq!(who_am_i(&mut bob).await, ["ip:127.0.0.1", "sasl:bob"]);
    let private = jute::CreateRequest { acl: acl(31, "sasl", "bob"), ..create_request("/bobs", b"", 0) };
    bob.call(Request::Create(private)).await.expect_ok();
    bob.call(get_data("/bobs", false)).await.expect_ok();
    let mut ann = node.client().await;
    log_in(&mut ann, "ann", "a").await.expect_ok();
    ann.call(get_data("/bobs", false)).await.expect_error(-102);
    let mut admin = node.client().await;
    log_in(&mut admin, "boss", "b").await.expect_ok();
    admin.call(delete("/bobs", -1)).await.expect_ok();
    node.stop().await;
}

#[tokio::test]
async fn failed_authentication_closes_the_connection() {
    let node = node_with_users(|_| {}).await;
    for (user, password) in [("bob", "wrong"), ("nobody", "secret"), ("nobody", "")] {
        let mut client = node.client().await;
        let refused = log_in(&mut client, user, password).await;
        assert_eq!(refused.header.err, AUTH_FAILED);
        assert_eq!(token_in(refused), None);
        client.expect_end().await;
    }
    let mut client = node.client().await;
    assert_eq!(client.call(token(b"not empty")).await.header.err, AUTH_FAILED);
    client.expect_end().await;
    node.stop().await;
}

#[tokio::test]
async fn sasl_without_a_jaas_file_leaves_the_session_unauthenticated() {
    for (required, outcome) in [(vec![], 0), (vec!["sasl".to_owned()], REQUIRES_SASL)] {
        let node = node_with(|config, _| config.required_schemes = required).await;
        let mut client = node.client().await;
        assert_eq!(token_in(client.call(token(b"")).await.expect_ok()), None);
        assert_eq!(client.call(exists("/", false)).await.header.err, outcome);
        node.stop().await;
    }
}

#[tokio::test]
async fn a_client_of_another_ensemble_is_disconnected_before_it_writes() {
    let node =
        node_with(|config, _| config.ensemble_names = Some(vec!["a".to_owned(), "b".to_owned()])).await;
    let mut other = node.client().await;
    let name =
        jute::AuthPacket { auth_type: 0, scheme: "ensemble".into(), auth: Some(Bytes::from_static(b"c")) };
    other.send_as(jute::xid::AUTH, &Request::Auth(name)).await;
    other.send(&create("/a", b"", 0)).await;
    other.expect_end().await;
    let mut client = node.client().await;
    for name in ["b", ""] {
        client.auth("ensemble", name).await.expect_ok();
    }
    assert_eq!(who_am_i(&mut client).await, ["ip:127.0.0.1"]);
    client.create("/a", 0).await;
    let metrics = send_raw(node.address, b"mntr").await;
    for outcome in ["success", "fail", "skip"] {
        assert!(metrics.contains(&format!("zk_ensemble_auth_{outcome}\t1\n")), "{metrics}");
    }
    node.stop().await;
}

#[tokio::test]
async fn failed_authentication_can_be_tolerated() {
    let node = node_with_users(|config| config.keeps_failed_logins = true).await;
    let mut client = node.client().await;
    assert_eq!(token_in(log_in(&mut client, "bob", "wrong").await.expect_ok()), None);
    assert_eq!(who_am_i(&mut client).await, ["ip:127.0.0.1"]);
    log_in(&mut client, "bob", "secret").await.expect_ok();
    assert_eq!(who_am_i(&mut client).await, ["ip:127.0.0.1", "sasl:bob"]);
    node.stop().await;
}

#[tokio::test]
async fn enforced_authentication_must_precede_all_other_requests() {
    let node = node_with_users(|config| {
        config.required_schemes = vec!["sasl".to_owned()];
        config.keeps_failed_logins = true;
    })
    .await;
    for request in [create("/a", b"", 0), exists("/", false), Request::Ping, Request::CloseSession] {
        let mut client = node.client().await;
        let xid = client.send(&request).await;
        // Later requests are ignored.
        client.send(&create("/b", b"", 0)).await;
        let refused = client.packet().await;
        refused.expect_error(REQUIRES_SASL);
        assert!(refused.header.xid == xid || request == Request::Ping);
        client.expect_end().await;
    }
    let mut client = node.client().await;
    assert_eq!(log_in(&mut client, "bob", "wrong").await.header.err, REQUIRES_SASL);
    client.expect_end().await;

    // A digest does not satisfy the requirement, but is accepted.
    let mut client = node.client().await;
    assert_eq!(client.auth("digest", "bob:secret").await.header.err, 0);
    client.call(exists("/", false)).await.expect_error(REQUIRES_SASL);

    let mut client = node.client().await;
    log_in(&mut client, "bob", "secret").await.expect_ok();
    client.call(exists("/a", false)).await.expect_error(-101);
    client.call(exists("/b", false)).await.expect_error(-101);
    node.stop().await;
}

#[tokio::test]
async fn one_of_the_enforced_schemes_is_enough() {
    let node =
        node_with_users(|config| config.required_schemes = vec!["sasl".to_owned(), "digest".to_owned()])
            .await;
    let mut client = node.client().await;
    // Requests that are pipelined with the auth packet are served too.
    let proof =
        jute::AuthPacket { auth_type: 0, scheme: "digest".into(), auth: Some(Bytes::from_static(b"a:b")) };
    client.send_as(jute::xid::AUTH, &Request::Auth(proof)).await;
    client.send(&create("/a", b"", 0)).await;
    assert_eq!(client.packet().await.header.err, 0);
    client.packet().await.expect_ok();
    node.stop().await;
    let open = node_with_users(|config| config.required_schemes = vec!["ip".to_owned()]).await;
    open.client().await.create("/a", 0).await;
    open.stop().await;
}
