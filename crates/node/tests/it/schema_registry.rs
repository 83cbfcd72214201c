//! The schema registry in a cluster whose nodes differ, as during a rolling restart.
use admin::AdminConfig;
use client::registry::{Registry, RegistryError};
use serde_json::{Value, json};
use testkit::node::{open_ensemble, serve_all};
use testkit::until;
use tree::{AuthId, Op, Request};

/// Registers a schema through node 1. The other nodes have no registry listener.
async fn register(schema: Value) -> Result<Value, RegistryError> {
    let opened = open_ensemble(3, |settings| {
        if settings.broker.node_id == 1 {
            settings.admin.push(AdminConfig::for_schema_registry(Some("127.0.0.1".to_owned()), 0));
        }
    });
    let cluster = serve_all(opened.await).await;
    let node = &cluster.iter().find(|it| !it.node.places().schema_registry.is_empty()).expect("node 1").node;
    let controller = node.controller().expect("a broker");
    until(|| async { controller.view().brokers.len() == 3 }).await;
    let topic = controller::admin::NewTopic {
        name: "_schemas".to_owned(),
        partitions: -1,
        replication_factor: -1,
        assignments: vec![(0, vec![2])],
        configs: vec![("cleanup.policy".to_owned(), Some("compact".to_owned()))],
    };
    controller.create_topic(&topic, false, 30_000).await.expect("a topic on node 2");
    let registry = Registry::new(&node.places().schema_registry[0], &Default::default()).expect("a URL");
    registry.request::<Value>("POST", "/subjects/a/versions", Some(&schema)).await?;
    registry.request("GET", "/schemas/ids/1/schema", None).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_needs_no_listener_and_a_listener_needs_no_replica() {
    assert_eq!(register(json!({ "schema": "\"int\"" })).await, Ok(json!("int")));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_id_is_not_issued_again_after_the_topic_was_deleted() {
    let opened = open_ensemble(1, |settings| {
        settings.admin.push(AdminConfig::for_schema_registry(Some("127.0.0.1".to_owned()), 0));
    });
    let cluster = serve_all(opened.await).await;
    let (node, controller) = (&cluster[0].node, cluster[0].node.controller().expect("a broker"));
    let registry = Registry::new(&node.places().schema_registry[0], &Default::default()).expect("a URL");
    let register = async |subject: &str, schema: &str| {
        let (path, body) =
            (format!("/subjects/{subject}/versions"), json!({ "schema": json!(schema).to_string() }));
        registry.request::<Value>("POST", &path, Some(&body)).await.expect("an ID")["id"].clone()
    };
    let delete_topic = async || {
        let request = Request::Op(Op::Put { path: "/admin/delete_topics/_schemas".into(), data: None });
        node.ensemble().write(None, &[AuthId::superuser()], request).await.expect("a deletion request");
        until(|| async {
            controller.view().topic("_schemas").is_none() && controller.view().deleting.is_empty()
        })
        .await;
    };
    assert_eq!(
        [register("a", "int").await, register("b", "long").await, register(":.other:a", "int").await],
        [1, 2, 1]
    );
    delete_topic().await;
    assert_eq!([register("a", "string").await, register(":.other:a", "string").await], [3, 2]);
    registry.request::<Value>("GET", "/schemas/ids/1", None).await.expect_err("no other schema has this ID");

    // Earlier releases and cluster links write the topic without recording the ID.
    let request = Request::Op(Op::Remove { path: "/cluster/schema_ids/%2E".into() });
    node.ensemble().write(None, &[AuthId::superuser()], request).await.expect("the recorded ID");
    registry
        .request::<Value>("PUT", "/config", Some(&json!({ "compatibility": "NONE" })))
        .await
        .expect("a change");
    until(|| async { controller.highest_schema_id(".").await.is_ok_and(|id| id == 3) }).await;
    delete_topic().await;
    assert_eq!(register("a", "bytes").await, 4);
}
