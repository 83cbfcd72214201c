//! The schema registry in a cluster whose nodes differ, as during a rolling restart.
use admin::AdminConfig;
use client::registry::{Registry, RegistryError};
use node::ClusterLevel;
use serde_json::{Value, json};
use testkit::node::{open_ensemble, serve_all};
use testkit::until;

/// Registers a schema through node 1. The other nodes have no registry listener, and support `level`.
async fn register(level: ClusterLevel, schema: Value) -> Result<Value, RegistryError> {
    let opened = open_ensemble(3, |settings| match settings.broker.node_id {
        1 => {
            settings.admin.push(AdminConfig::for_schema_registry(Some("127.0.0.1".to_owned()), 0));
            // From level 3 on, a node refuses to join a cluster that a newer node has started.
            if level >= ClusterLevel::ELIGIBLE_LEADERS {
                settings.supported_level = level;
            }
        }
        _ => settings.supported_level = level,
    });
    let cluster = serve_all(opened.await).await;
    let node = &cluster.iter().find(|it| !it.node.places().schema_registry.is_empty()).expect("node 1").node;
    let controller = node.controller().expect("a broker");
    until(|| async { controller.view().brokers.len() == 3 && controller.view().level == level }).await;
    if level == ClusterLevel::LATEST {
        let topic = controller::admin::NewTopic {
            name: "_schemas".to_owned(),
            partitions: -1,
            replication_factor: -1,
            assignments: vec![(0, vec![2])],
            configs: vec![("cleanup.policy".to_owned(), Some("compact".to_owned()))],
        };
        controller.create_topic(&topic, false, 30_000).await.expect("a topic on node 2");
    }
    let registry = Registry::new(&node.places().schema_registry[0], &Default::default()).expect("a URL");
    registry.request::<Value>("POST", "/subjects/a/versions", Some(&schema)).await?;
    registry.request("GET", "/schemas/ids/1/schema", None).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_needs_no_listener_and_a_listener_needs_no_replica() {
    assert_eq!(register(ClusterLevel::LATEST, json!({ "schema": "\"int\"" })).await, Ok(json!("int")));
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_are_rejected_until_all_nodes_are_upgraded() {
    let error = register(ClusterLevel::TRANSACTIONS, json!({ "schema": "\"int\"" }))
        .await
        .expect_err("an old node")
        .to_string();
    assert!(error.contains("level 3"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn editions_are_rejected_until_all_nodes_can_parse_them() {
    let schema = json!({ "schemaType": "PROTOBUF", "schema": "edition = \"2023\";" });
    let error = register(ClusterLevel::ELIGIBLE_LEADERS, schema).await.expect_err("an old node").to_string();
    assert!(error.contains("level 4"), "{error}");
}
