//! The console's API: what it returns and changes, and which callers it rejects.
use crate::http::{exchange, with_http};
use controller::config::BrokerConfig;
use kafka_wire::messages::create_acls::AclCreation;
use kafka_wire::messages::{CreateAclsRequest, EnvelopeRequest};
use kafka_wire::{ErrorCode, Response};
use node::Settings;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use testkit::node::{Running, open_ensemble, serve_all, start};
use testkit::{until, within};
use zookeeper_client::{Acls, CreateMode};

/// The header that makes a call appear to come from another host.
const FORWARDED_HEADER: &str = "X-Forwarded-For: 10.0.0.9\r\n";
const ACCOUNTS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"node\" password=\"n\" user_node=\"n\" \
                        user_admin=\"a\" user_ann=\"secret\";";

/// A console user on one node.
#[derive(Clone)]
pub(crate) struct Browser {
    address: SocketAddr,
    headers: String,
}

impl Browser {
    pub(crate) fn at(running: &Running) -> Browser {
        Browser { address: running.node.places().admin[0], headers: String::new() }
    }

    fn with(&self, header: &str) -> Browser {
        Browser { address: self.address, headers: format!("{}{header}", self.headers) }
    }

    /// The same user on another node.
    pub(crate) fn moved_to(&self, running: &Running) -> Browser {
        Browser { headers: self.headers.clone(), ..Browser::at(running) }
    }

    pub(crate) async fn call(&self, name: &str, body: Value) -> (u16, Value) {
        let host = if self.headers.contains("Host: ") { "" } else { "Host: localhost:1\r\n" };
        let head = format!(
            "POST /console/api/{name} HTTP/1.1\r\n{host}{}Content-Type: application/json\r\n",
            self.headers
        );
        let (status, _, response) = exchange(self.address, &head, &body.to_string()).await;
        (status, serde_json::from_str(&response).expect("JSON"))
    }

    pub(crate) async fn status(&self, name: &str, body: Value) -> u16 {
        self.call(name, body).await.0
    }

    /// The response of a successful call, retried until leaders and coordinators are available.
    pub(crate) async fn get(&self, name: &str, body: Value) -> Value {
        within(async {
            loop {
                match self.call(name, body.clone()).await {
                    (200, response) => return response,
                    (503, _) => tokio::time::sleep(std::time::Duration::from_millis(20)).await,
                    other => panic!("{name} {body}: {other:?}"),
                }
            }
        })
        .await
    }

    pub(crate) async fn log_in(&self, name: &str, password: &str, digest: bool) -> Browser {
        let response =
            self.get("login", json!({ "name": name, "password": password, "digest": digest })).await;
        self.with(&format!("Authorization: Bearer {}\r\n", response["token"].as_str().expect("a token")))
    }

    /// Creates a topic and waits until the leaders of all its partitions respond.
    async fn create_topic(&self, name: &str, partitions: i32) {
        self.get("topic/create", json!({ "name": name, "partitions": partitions, "copies": 1 })).await;
        until(|| async { self.call("topic", json!({ "name": name })).await.1["topic"]["records"] == 0 })
            .await;
    }

    async fn write(&self, topic: &str, partition: i32, text: &str) {
        self.get(
            "record/create",
            json!({ "topic": topic, "partition": partition, "value": { "text": text } }),
        )
        .await;
    }

    /// The records of all pages of a query.
    async fn records(&self, mut query: Value) -> Vec<Value> {
        let mut all = Vec::new();
        loop {
            let page = self.get("records", query.clone()).await;
            all.extend(page["rows"].as_array().expect("rows").iter().cloned());
            if page["left"] == json!({}) {
                return all;
            }
            assert_ne!(page["left"], query["left"], "a page moves on");
            query["left"] = page["left"].clone();
        }
    }
}

/// One field of every row.
fn column(rows: &Value, pointer: &str) -> Value {
    rows.as_array()
        .expect("rows")
        .iter()
        .map(|row| row.pointer(pointer).cloned().unwrap_or_default())
        .collect()
}

/// Configures SASL/PLAIN on the only listener, and Kafka ACLs.
fn secure(settings: &mut Settings) {
    secure_with(settings, &[]);
}

/// `overrides` replace Kafka settings.
pub(crate) fn secure_with(settings: &mut Settings, overrides: &[(&str, &str)]) {
    let (dir, id) = (settings.broker.log_dirs[0].clone(), settings.broker.node_id.to_string());
    let pairs = [
        ("node.id", id.as_str()),
        ("log.dirs", dir.as_str()),
        ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
        ("security.inter.broker.protocol", "SASL_PLAINTEXT"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-256,PLAIN"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("sasl.jaas.config", ACCOUNTS),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:admin"),
        ("offsets.topic.num.partitions", "1"),
    ];
    let pairs = BTreeMap::from_iter(pairs.into_iter().chain(overrides.iter().copied()));
    settings.broker = BrokerConfig::from_file(pairs).expect("good settings").0;
    settings.for_clients = settings.broker.advertised_listeners.clone();
    with_http(settings);
}

/// Enables HTTP, and a ZooKeeper front end on all interfaces.
fn on_every_address(settings: &mut Settings) {
    with_http(settings);
    settings.zookeeper.as_mut().expect("a front end").client_port_address = None;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_paged_without_gaps_searched_and_followed() {
    let running = start(with_http).await;
    let browser = Browser::at(&running);
    browser.create_topic("orders", 2).await;
    // Some records are so large that an offset range does not fit in one fetch.
    for number in 0..70 {
        let padding = " ".repeat(if number % 7 == 0 { 90_000 } else { 0 });
        browser
            .write(
                "orders",
                number % 2,
                &format!("{{\"n\":{number},\"by\":\"Ann{}\"}}{padding}", number % 10),
            )
            .await;
    }
    for (start, order) in [("newest", (0..35).rev().collect::<Vec<i64>>()), ("oldest", (0..35).collect())] {
        let all = browser.records(json!({ "topic": "orders", "start": start })).await;
        for partition in 0..2 {
            let own = all.iter().filter(|row| row["partition"] == partition);
            assert_eq!(own.filter_map(|row| row["offset"].as_i64()).collect::<Vec<_>>(), order, "{start}");
        }
    }
    assert_eq!(browser.records(json!({ "topic": "orders", "filter": { "text": "ann3" } })).await.len(), 7);
    let found = browser.records(json!({ "topic": "orders", "filter": { "field": ["n", "14"] } })).await;
    assert_eq!((found.len(), &found[0]["offset"], &found[0]["value"]["cut"]), (1, &json!(7), &json!(true)));
    let whole = browser.get("record", json!({ "topic": "orders", "partition": 0, "offset": 7 })).await;
    assert!(whole["value"]["text"].as_str().expect("text").len() > 90_000);
    assert_eq!(
        browser.records(json!({ "topic": "orders", "partition": 1, "start": { "offset": 33 } })).await.len(),
        2
    );
    let ends = browser.get("records", json!({ "topic": "orders" })).await["ends"].clone();
    browser.write("orders", 1, "late").await;
    let news = browser.get("records", json!({ "topic": "orders", "since": ends })).await;
    assert_eq!(column(&news["rows"], "/value/text"), json!(["late"]));

    browser.get("group/seek", json!({ "name": "billing", "topic": "orders", "to": { "offset": 30 } })).await;
    let groups = browser.get("groups", json!({})).await;
    assert_eq!(
        (column(&groups["rows"], "/name"), column(&groups["rows"], "/lag")),
        (json!(["billing"]), json!([11]))
    );
    browser
        .get("group/seek", json!({ "name": "billing", "topic": "orders", "partition": 0, "to": "oldest" }))
        .await;
    assert_eq!(
        column(&browser.get("group", json!({ "name": "billing" })).await["rows"], "/lag"),
        json!([35, 6])
    );
    browser.get("group/delete", json!({ "name": "billing" })).await;
    assert_eq!(browser.status("group", json!({ "name": "billing" })).await, 404);

    let of = json!({ "topic": "orders" });
    browser.get("setting/set", json!({ "of": of, "name": "retention.ms", "value": "9000000" })).await;
    until(|| async {
        browser
            .get("settings", json!({ "of": of }))
            .await
            .to_string()
            .contains("\"9000000\",\"source\":\"topic\"")
    })
    .await;
    assert_eq!(
        browser.status("setting/set", json!({ "of": of, "name": "retention.ms", "value": "soon" })).await,
        400
    );
    let listed = browser.get("topics", json!({ "search": "ORD" })).await;
    assert_eq!((&listed["total"], &listed["rows"][0]["records"]), (&json!(1), &json!(71)));
    assert_eq!(browser.status("topic/delete", json!({ "name": "__consumer_offsets" })).await, 400);
    browser.get("topic/delete", json!({ "name": "orders" })).await;
    until(|| async { browser.status("topic", json!({ "name": "orders" })).await == 404 }).await;
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tree_is_paged_changed_and_has_a_history() {
    let running = start(with_http).await;
    let browser = Browser::at(&running);
    let below = (0..450).rev().map(|number| json!({ "path": format!("/many/{number:03}") }));
    let znodes: Vec<Value> =
        [json!({ "path": "/many", "data": { "hex": "00ff" } })].into_iter().chain(below).collect();
    assert_eq!(browser.get("znode/import", json!({ "path": "/", "znodes": znodes })).await["created"], 451);
    let page = browser.get("children", json!({ "path": "/many", "after": "199" })).await;
    let names = column(&page["rows"], "/name");
    assert_eq!(names, (200..400).map(|number| number.to_string()).collect::<Value>());
    browser.get("znode/delete", json!({ "path": "/many/200" })).await;
    let again = json!({ "path": "/many", "after": "199", "known": [page["pzxid"], names] });
    assert_eq!(browser.get("children", again).await["rows"][0]["name"], "201");

    let set = |text: &str| json!({ "path": "/many/007", "data": { "text": text }, "version": 0 });
    assert_eq!(
        (browser.status("znode/set", set("first")).await, browser.status("znode/set", set("second")).await),
        (200, 409)
    );
    let large = json!({ "path": "/large", "data": { "text": "x".repeat(1 << 20) } });
    assert_eq!(browser.status("znode/create", large).await, 413);
    let exported = browser.get("znode/export", json!({ "path": "/many" })).await;
    assert_eq!(browser.status("znode/delete", json!({ "path": "/many" })).await, 409);
    assert_eq!(
        browser.get("znode/delete", json!({ "path": "/many", "recursive": true })).await["deleted"],
        450
    );
    browser.get("znode/import", json!({ "path": "/", "znodes": exported["znodes"] })).await;
    assert_eq!(browser.get("znode", json!({ "path": "/many" })).await["data"]["hex"], "00ff");
    let history =
        Value::from(browser.records(json!({ "topic": "__znodes", "filter": { "key": "/many/007" } })).await);
    assert_eq!(column(&history, "/headers/0/1/text"), json!(["create", "delete", "set", "create"]));
    assert_eq!(column(&history, "/value/text"), json!(["first", null, "first", ""]));
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_sessions_and_watches_show_no_more_than_acls_allow() {
    let running = start(on_every_address).await;
    let (browser, first, second) = (Browser::at(&running), running.client().await, running.client().await);
    first.auth("digest", b"ann:secret").await.expect("any digest is accepted");
    for (path, acls) in [("/lock", Acls::anyone_all()), ("/vault", Acls::creator_all())] {
        first.create(path, b"gold", &CreateMode::Persistent.with_acls(acls)).await.expect("created");
    }
    let queued = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());
    for (client, path) in [(&first, "/lock/z-"), (&second, "/lock/a-"), (&first, "/vault/hidden-")] {
        client.create(path, b"", &queued).await.expect("created");
    }
    let _watches = (first.get_and_watch_data("/vault").await, first.list_and_watch_children("/lock").await);
    let id = format!("0x{:x}", first.session_id().0);

    let locks = browser.get("locks", json!({ "search": "/lock" })).await;
    let entries = &locks["rows"][0]["entries"];
    assert_eq!((column(entries, "/holds"), &entries[0]["session"]), (json!([true, false]), &json!(id)));
    let session = browser.get("session", json!({ "id": id })).await;
    assert_eq!((&session["owned"], &session["watched"]), (&json!(["/lock/z-0000000000"]), &json!(["/lock"])));
    for name in ["znode", "children", "znode/export", "znode/delete"] {
        assert_eq!(browser.status(name, json!({ "path": "/vault", "recursive": true })).await, 403, "{name}");
    }
    assert_eq!(browser.status("znode/set", json!({ "path": "/vault", "version": -1 })).await, 403);
    assert!(!browser.get("locks", json!({})).await.to_string().contains("hidden"));
    assert!(browser.records(json!({ "topic": "__znodes", "filter": { "key": "/vault" } })).await.is_empty());

    // From another host, a digest grants read access where an ACL lists it, but does not authorize changes.
    let ann = browser.with(FORWARDED_HEADER).log_in("ann", "secret", true).await;
    assert_eq!(ann.get("znode", json!({ "path": "/vault" })).await["data"]["text"], "gold");
    assert!(ann.get("locks", json!({})).await.to_string().contains("hidden"));
    assert_eq!(ann.status("znode/set", json!({ "path": "/vault", "version": -1 })).await, 403);
    // The Kafka port is local only.
    assert_eq!(ann.status("topics", json!({})).await, 403);
    ann.get("logout", json!({})).await;
    assert_eq!(ann.status("znode", json!({ "path": "/lock" })).await, 401);
    drop((first, second));
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn other_sites_and_other_hosts_change_nothing() {
    let running = start(|settings| {
        on_every_address(settings);
        settings.admin[0].console_hosts = vec!["zoo.example".to_owned()];
    })
    .await;
    let (browser, znode) = (Browser::at(&running), || json!({ "path": "/planted" }));
    for header in [
        FORWARDED_HEADER,
        "Host: evil.example\r\n",
        "Origin: http://evil.example\r\n",
        "Origin: http://localhost:2\r\n",
        "Origin: null\r\n",
    ] {
        assert_eq!(browser.with(header).status("znode/create", znode()).await, 403, "{header}");
    }
    assert_eq!(browser.with("Host: evil.example\r\n").status("znode", json!({ "path": "/" })).await, 403);
    let as_form =
        "POST /console/api/znode/create HTTP/1.1\r\nHost: localhost\r\nContent-Type: text/plain\r\n";
    assert_eq!(exchange(browser.address, as_form, &znode().to_string()).await.0, 415);
    assert_eq!(browser.with(FORWARDED_HEADER).status("znode", znode()).await, 404);
    assert_eq!(browser.status("znode/create", json!({ "path": 7 })).await, 400);
    let named = browser.with("Host: zoo.example:80\r\nOrigin: https://zoo.example:80\r\n");
    assert_eq!(named.status("znode", json!({ "path": "/" })).await, 200);
    assert_eq!(named.status("znode/create", znode()).await, 403, "a request for a public name is not local");
    assert_eq!(browser.status("znode/create", znode()).await, 200);
    let (status, head, _) =
        exchange(browser.address, "GET /console/ HTTP/1.1\r\nHost: localhost\r\n", "").await;
    assert!(status == 200 && head.contains("content-security-policy: default-src 'none'"), "{head}");
    running.stop().await;

    let running = start(|settings| {
        with_http(settings);
        settings.admin[0].has_console = false;
    })
    .await;
    let call = "POST /console/api/me HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n";
    assert_eq!(exchange(running.node.places().admin[0], call, "{}").await.0, 405);
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_front_end_that_requires_authentication_serves_nothing_without_it() {
    let running = start(|settings| {
        on_every_address(settings);
        let frontend = settings.zookeeper.as_mut().expect("a front end");
        let module = "org.apache.zookeeper.server.auth.DigestLoginModule required user_bob=\"b\";";
        frontend.logins = Some(security::jaas::LoginModule::parse(module).expect("a module").users());
        frontend.required_schemes = vec!["sasl".to_owned()];
    })
    .await;
    let (here, root) = (Browser::at(&running), || json!({ "path": "/" }));
    let remote = here.with(FORWARDED_HEADER);
    assert_eq!(here.status("znode", root()).await, 401);
    for name in ["overview", "nodes", "topics", "groups", "znode", "children", "sessions", "locks"] {
        assert_eq!(remote.status(name, root()).await, 401, "{name}");
    }
    assert_eq!(remote.status("login", json!({ "name": "bob", "password": "wrong" })).await, 403);
    assert_eq!(remote.log_in("bob", "wrong", true).await.status("znode", root()).await, 403);
    remote.log_in("bob", "b", false).await.get("znode/create", json!({ "path": "/bobs" })).await;

    let request = async |path: &str, header: &str| {
        exchange(here.address, &format!("GET {path} HTTP/1.1\r\nHost: x\r\n{FORWARDED_HEADER}{header}"), "")
            .await
    };
    let (right, wrong) = ("Authorization: Basic Ym9iOmI=\r\n", "Authorization: Basic Ym9iOmM=\r\n");
    assert_eq!([request("/commands/dump", "").await.0, request("/commands/wchp", wrong).await.0], [401, 401]);
    assert_eq!([request("/commands/dump", right).await.0, request("/commands/mntr", "").await.0], [200, 200]);
    let (without, with) = (request("/metrics", "").await.2, request("/metrics", right).await.2);
    assert!(without.contains("znode_count") && !without.contains("topic=\"") && with.contains("topic=\""));
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_applies_kafka_acls_to_requests_forwarded_from_another_console() {
    let nodes = serve_all(open_ensemble(3, secure).await).await;
    let anonymous = Browser::at(&nodes[0]);
    assert_eq!(anonymous.status("topics", json!({})).await, 401);
    let (admin, ann) =
        (anonymous.log_in("admin", "a", false).await, anonymous.log_in("ann", "secret", false).await);
    until(|| async { admin.get("overview", json!({})).await["kafka"]["brokers"] == 3 }).await;
    for topic in ["open", "listed", "closed"] {
        admin.create_topic(topic, 3).await;
        for partition in 0..3 {
            admin.write(topic, partition, "x").await;
        }
    }
    let partitions = admin.get("topic", json!({ "name": "listed" })).await["rows"].clone();
    let elsewhere =
        partitions.as_array().expect("rows").iter().find(|row| row["leader"] != 1).expect("they are spread");

    let internal_connector =
        nodes[0].node.kafka().internal_connector(&[("SASL_PLAINTEXT".to_owned(), anonymous.address)]);
    let internal_client = |name: &str, password: &str| {
        internal_connector.admit(
            &internal_connector.log_in(name, &password.into(), |_| true).expect("a login"),
            anonymous.address,
        )
    };
    // Ann may read (3) one topic, and describe (8) another.
    let allow = |(topic, operation): (&str, i8)| AclCreation {
        resource_type: 2,
        resource_name: topic.into(),
        resource_pattern_type: 3,
        principal: "User:ann".into(),
        host: "127.0.0.1".into(),
        operation,
        permission_type: 3,
    };
    let creations = [("open", 3), ("listed", 8)].map(allow).into();
    internal_client("admin", "a")
        .call(1, 3, CreateAclsRequest { creations }.into())
        .await
        .expect("a response");
    until(|| async { column(&ann.get("topics", json!({})).await["rows"], "/records") == json!([3, 3]) })
        .await;
    assert_eq!(ann.records(json!({ "topic": "open" })).await.len(), 3);
    let far = json!({ "topic": "listed", "partition": elsewhere["partition"], "name": "g", "to": "oldest" });
    for name in ["records", "record/create", "group/seek"] {
        assert_eq!(ann.status(name, far.clone()).await, 403, "{name}");
    }
    for topic in ["closed", "__znodes", "unknown"] {
        assert_eq!(ann.status("records", json!({ "topic": topic })).await, 403, "{topic}");
    }
    assert_eq!(ann.status("topic/delete", json!({ "name": "open" })).await, 403);
    assert_eq!(ann.status("settings", json!({ "of": { "broker": 2 } })).await, 403);
    assert_eq!(ann.status("znode", json!({ "path": "/config/users" })).await, 403);
    let settings = admin.get("settings", json!({ "of": { "broker": 2 } })).await.to_string();
    assert!(settings.contains("sasl.jaas.config") && !settings.contains("user_ann"));

    // Only a node may act for another principal.
    let impersonating =
        EnvelopeRequest { request_principal: Some("User:admin".into()), ..Default::default() };
    let refused =
        internal_client("ann", "secret").call(1, 0, impersonating.into()).await.expect("a response");
    assert!(
        matches!(refused, Response::Envelope(it) if it.error_code == ErrorCode::CLUSTER_AUTHORIZATION_FAILED)
    );

    // The coordinator has a replica of one partition, and requests the end offsets of the others.
    admin.get("group/seek", json!({ "name": "g", "topic": "open", "to": "oldest" })).await;
    assert_eq!(admin.get("group", json!({ "name": "g" })).await["lag"], 3);
    assert_eq!(ann.get("groups", json!({})).await["total"], 0);
    until(|| async {
        let mut lags = 0;
        for running in &nodes {
            let page =
                exchange(Browser::at(running).address, "GET /metrics HTTP/1.1\r\nHost: localhost\r\n", "")
                    .await
                    .2;
            lags += page
                .lines()
                .filter(|line| line.starts_with("kafka_consumergroup_lag{") && line.ends_with(" 1"))
                .count();
        }
        lags == 3
    })
    .await;
    let cluster = admin.get("nodes", json!({})).await;
    assert_eq!(column(&cluster["rows"], "/votes"), json!([true, true, true]));
    assert!(cluster["elections"][0]["votes"].as_array().is_some_and(|votes| votes.len() >= 2), "{cluster}");
    assert_eq!(ann.get("nodes", json!({})).await["elections"], Value::Null);

    // Charts and disks need DESCRIBE on the cluster. Whether a node runs does not.
    for (browser, is_permitted) in [(&admin, true), (&ann, false)] {
        until(|| async {
            let overview = browser.get("overview", json!({})).await;
            let shown =
                [&overview["kafka"]["history"], &overview["nodes"][1]["disks"]].map(|it| !it.is_null());
            column(&overview["nodes"], "/state") == json!(["up", "up", "up"]) && shown == [is_permitted; 2]
        })
        .await;
    }
}
