//! The schema registry in a cluster whose nodes differ, as during a rolling restart.
use admin::AdminConfig;
use client::registry::{Registry, RegistryError};
use serde_json::{Value, json};
use testkit::node::{open_ensemble, serve_all};
use testkit::until;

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
