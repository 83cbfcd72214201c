//! The rows of the access matrix that need a node with other settings than the three-node cluster.
use super::clients::Client;
use super::setups::Setup;
use node::Node;
use serde_json::{Value, json};
use testkit::node::{Running, start};
use testkit::until;

async fn start_with(setup: Setup, skip_acl: bool, overrides: &[(&str, &str)]) -> Running {
    start(|settings| {
        setup.apply_with(settings, overrides);
        settings.ensemble.tree.skip_acl = skip_acl;
    })
    .await
}

async fn call(client: Client, node: &Node, name: &str, body: Value) -> (u16, String) {
    let (status, body) =
        client.http(node, &format!("/console/api/{name}"), body.to_string().as_bytes()).await;
    (status, String::from_utf8_lossy(&body).into_owned())
}

async fn change(client: Client, node: &Node, name: &str, body: Value) {
    let (status, body) = call(client, node, name, body).await;
    assert_eq!(status, 200, "{name}: {body}");
}

/// Registers a record with one field, and returns the response of its version.
async fn register(registry: &Node, subject: &str, field: &str, kind: &str, references: Value) -> Value {
    let url = &registry.places().schema_registry[0];
    let address = url.trim_start_matches("https://").parse().expect("an address");
    let schema = json!({ "type": "record", "name": field.to_uppercase(), "fields": [{ "name": field, "type": kind }] });
    let body = json!({ "schema": schema.to_string(), "references": references }).to_string();
    let path = format!("/subjects/{subject}/versions");
    let (status, body) = Client::default().request(address, "POST", "", &path, body.as_bytes()).await;
    assert_eq!(status, 200, "{}", String::from_utf8_lossy(&body));
    serde_json::from_slice(&body).expect("JSON")
}

/// Each client reads records of its own topic that name the schema of another topic. The last client is an administrator.
pub(super) async fn assert_external_registry(setup: Setup, skip_acl: bool, clients: [(Client, bool); 2]) {
    let registry = start(|settings| Setup::Loopback.apply(settings)).await;
    let foreign = register(&registry.node, "salaries-value", "salary", "int", json!([])).await;
    register(&registry.node, "shared", "street", "int", json!([])).await;
    let reference = json!([{ "name": "STREET", "subject": "shared", "version": 1 }]);
    let own = register(&registry.node, "own-value", "address", "STREET", reference).await;
    let url = registry.node.places().schema_registry[0].replace("https:", "http:");
    let running = start_with(setup, skip_acl, &[("schema.registry.url", &url)]).await;
    let (node, admin) = (&running.node, clients[1].0);

    change(admin, node, "topic/create", json!({ "name": "own" })).await;
    let guid = foreign["guid"].as_str().expect("a GUID").replace('-', "");
    let by_id = |schema: &Value| format!("00{:08x}02", schema["id"].as_i64().expect("an ID"));
    for hex in [by_id(&foreign), format!("01{guid}04"), by_id(&own)] {
        change(
            admin,
            node,
            "record/create",
            json!({ "topic": "own", "partition": 0, "value": { "hex": hex } }),
        )
        .await;
    }
    if setup == Setup::Authorizer {
        let acl = json!({
            "principal": "User:ann", "host": "*", "permission": "Allow", "operation": "Read",
            "resource_type": "Topic", "pattern_type": "Literal", "resource": "own",
        });
        change(admin, node, "acl/create", json!({ "acls": [acl] })).await;
    }
    for (client, expected) in clients {
        let may_read_topic = expected || setup == Setup::Authorizer;
        let (_, page) = call(client, node, "records", json!({ "topic": "own" })).await;
        assert_eq!(page.matches(r#"\"salary\""#).count(), 2 * usize::from(expected), "{client:?}: {page}");
        assert_eq!(page.contains("street"), may_read_topic, "{client:?}: {page}");
        for (name, body) in [
            ("record", json!({ "topic": "own", "partition": 0, "offset": 0 })),
            ("record", json!({ "topic": "own", "partition": 0, "offset": 1 })),
            ("subject", json!({ "name": "salaries-value" })),
            ("subjects", json!({})),
        ] {
            let (_, response) = call(client, node, name, body).await;
            assert_eq!(response.contains("salar"), expected, "{name} {client:?}: {response}");
        }
    }
}

/// Authenticates as soon as the node knows the password, and returns the `Authorization` header.
async fn log_in(node: &Node, name: &str, password: &str) -> String {
    let attempt = || call(Client::default(), node, "login", json!({ "name": name, "password": password }));
    until(|| async { attempt().await.0 == 200 }).await;
    let response: Value = serde_json::from_str(&attempt().await.1).expect("JSON");
    format!("Bearer {}", response["token"].as_str().expect("a token"))
}

/// Whether the console and `/sql` accept a token.
async fn is_accepted(node: &Node, token: &str) -> bool {
    let console = Client::default().http_as(node, token, "/console/api/me", b"{}").await.0;
    console != 401 || Client::default().http_as(node, token, "/sql", br#"{"sql": "SELECT 1"}"#).await.0 != 401
}

pub(super) async fn assert_stale_logins(setup: Setup, skip_acl: bool, expected: bool) {
    let scram = if skip_acl { "SCRAM-SHA-512" } else { "SCRAM-SHA-256" };
    let mechanisms = format!("PLAIN,{scram}");
    let running = start_with(setup, skip_acl, &[("sasl.enabled.mechanisms", &mechanisms)]).await;
    let (node, admin) = (&running.node, Client::user("admin"));
    let other = log_in(node, "admin", "admin").await;
    let set_user = |password, replace| json!({ "name": "bob", "password": password, "replace": replace });
    let set_plain = |users: &str| {
        let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
        let value = format!(
            r#"{module} required username="node" password="node" user_node="node" user_admin="admin" {users};"#
        );
        let of = json!({ "broker": node.ensemble().config().node_id });
        json!({ "of": of, "name": "listener.name.secure.plain.sasl.jaas.config", "value": value })
    };
    change(admin, node, "user/set", set_user("first", false)).await;
    for (user, password, name, body) in [
        ("bob", "first", "user/set", set_user("second", true)),
        ("bob", "second", "user/delete", json!({ "name": "bob" })),
        ("ann", "ann", "setting/set", set_plain(r#"user_ann="new""#)),
        ("ann", "new", "setting/set", set_plain("")),
    ] {
        let token = log_in(node, user, password).await;
        assert!(is_accepted(node, &token).await);
        change(admin, node, name, body).await;
        until(|| async { is_accepted(node, &token).await == expected }).await;
    }
    assert!(is_accepted(node, &other).await);
}
