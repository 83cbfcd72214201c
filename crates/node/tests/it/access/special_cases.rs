//! Access rules that need a setup outside the matrix.
use super::clients::{Client, REMOTE, create, delete, frame, is_authorized};
use super::setups::Setup;
use crate::http::with_http;
use controller::layout::PROTECTED_ROOTS;
use ensemble::{Chroot, ZNODES_TOPIC};
use kafka_wire::{ApiKey, Bytes, ErrorCode, Request, Response};
use testkit::node::{open_ensemble, serve_all, start};

#[tokio::test(flavor = "multi_thread")]
async fn every_node_protects_kafkas_znodes_below_a_chroot_once_one_has_restricted_them() {
    let opened = open_ensemble(3, |settings| {
        settings.chroot = Chroot::parse("/apps/kafka").expect("a path");
        settings.broker.access.protects_znodes = settings.ensemble.node_id == 3;
    });
    // As in a rolling change, the metadata exists before the first node restricts it.
    let mut opened = opened.await;
    let last = opened.split_off(2);
    let (mut cluster, client) = (serve_all(opened).await, Client::default());
    cluster.extend(serve_all(last).await);
    let mut session = client.zookeeper(&cluster[0].node).await.expect("a session");
    let quota = "/zookeeper/quota/apps";
    for path in ["/brokers", "/brokers/topics", "/controller", "/apps/kafka/other", quota] {
        create(&mut session, path).await.expect("an unprotected path");
    }
    let others = ["/zookeeper/kafka", "/brokers/topics/__znodes", &format!("{quota}/zookeeper_limits")]
        .map(str::to_owned);
    let paths: Vec<_> =
        PROTECTED_ROOTS.iter().map(|root| format!("/apps/kafka{root}")).chain(others).collect();
    for node in cluster.iter().map(|running| &running.node) {
        let mut session = client.zookeeper(node).await.expect("a session");
        for path in &paths {
            assert!(!is_authorized(create(&mut session, path).await), "{path}");
            assert!(!is_authorized(delete(&mut session, path, None).await), "{path}");
            assert_eq!(client.produce(node, ZNODES_TOPIC, path, None).await, Some(ErrorCode::INVALID_RECORD));
        }
        let created = client.produce(node, ZNODES_TOPIC, "/brokers/topics/__znodes", Some(b"x")).await;
        assert_eq!(created, Some(ErrorCode::INVALID_RECORD));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_parent_of_scram_credentials_cannot_be_replaced_without_an_authorizer() {
    let running = start(|settings| Setup::KafkaSasl.apply(settings)).await;
    let mut session = Client::default().zookeeper(&running.node).await.expect("a session");
    assert!(!is_authorized(delete(&mut session, "/config/users", None).await));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_is_still_encrypted_after_sasl_and_a_certificate_is_not_sasl() {
    let tls = Client { uses_tls: true, ..Client::default() };
    for (setup, protocol, client, expected) in [
        (Setup::TlsOnly, "SASL_SSL", Client { user: Some("ann"), ..tls }, ErrorCode::NONE),
        (
            Setup::SaslRequired,
            "SSL",
            Client { has_certificate: true, ..tls },
            ErrorCode::TOPIC_AUTHORIZATION_FAILED,
        ),
    ] {
        let running = start(|settings| {
            setup.configure_kafka(settings, protocol, &[]);
            setup.configure_zookeeper(settings);
        })
        .await;
        assert_eq!(client.fetch(&running.node, ZNODES_TOPIC).await, Some(expected));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secured_standalone_node_accepts_no_anonymous_quorum_requests() {
    for (setup, is_refused) in [(Setup::Loopback, false), (Setup::SaslRequired, true)] {
        let running = start(|settings| setup.configure_zookeeper(settings)).await;
        let response =
            Client::default().kafka_anonymous(&running.node, 0, Request::Envelope(Default::default())).await;
        let Some(Response::Envelope(response)) = response else { panic!("{response:?}") };
        assert_eq!(response.error_code == ErrorCode::CLUSTER_AUTHORIZATION_FAILED, is_refused);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_node_accepts_no_remote_peer_on_a_client_listener() {
    let running = start(|_| {}).await;
    let connection = running.node.kafka().in_process().connect(REMOTE.into(), "PLAINTEXT");
    let request = frame(&Request::Envelope(Default::default()), 0);
    let response = Bytes::from(connection.call(request.slice(4..)).await.expect("a response").concat());
    let response = kafka_wire::decode_response(ApiKey::Envelope, 0, response.slice(4..)).expect("valid").1;
    let Response::Envelope(response) = response else { panic!("{response:?}") };
    assert_eq!(response.error_code, ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_prometheus_port_serves_no_commands() {
    let running = start(|settings| {
        with_http(settings);
        settings.admin[0].is_for_metrics = true;
    })
    .await;
    for (path, status) in [("/metrics", 200), ("/commands/dump", 404)] {
        assert_eq!(Client::default().http(&running.node, path, b"").await.0, status);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn producer_ids_do_not_repeat_after_the_counter_is_lost_or_set_back() {
    const COUNTER: &str = controller::layout::PRODUCER_ID_BLOCK;
    let cluster = serve_all(open_ensemble(3, |_| {}).await).await;
    let mut session = Client::default().zookeeper(&cluster[0].node).await.expect("a session");
    let counter = |end: i64| format!(r#"{{"version":1,"broker":1,"block_start":"0","block_end":"{end}"}}"#);
    // An imported counter is far ahead of the zxids.
    let mut next = 5_000_000_000;
    session.set(COUNTER, counter(next - 1).into(), None).await.expect("set");
    for step in ["intact", "empty", "delete", "delete", "set back", "recreate", "intact"] {
        if matches!(step, "delete" | "recreate") {
            delete(&mut session, COUNTER, None).await.expect("deleted");
        }
        if step == "recreate" {
            create(&mut session, COUNTER).await.expect("created");
        }
        if matches!(step, "empty" | "set back" | "recreate") {
            let data = if step == "empty" { String::new() } else { counter(4_999_999_999) };
            session.set(COUNTER, data.into(), None).await.expect("set");
        }
        for running in &cluster {
            let block =
                running.node.controller().expect("a broker").producer_id_block().await.expect("a block");
            assert!(block.start >= next, "{step}: {block:?} after {next}");
            next = block.end;
        }
    }
}
