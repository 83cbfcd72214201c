//! Runs the access matrix of docs/operating/security.md against each node of a three-node cluster.
//!
//! A cell states whether a client that does not meet the column's requirement gets access. A client that meets it runs the same
//! probes, so that no probe can pass by failing for an unrelated reason.
use super::clients::{Client, create, delete, is_authorized, kafka_request, round_trip};
use super::setups::{HttpPort, PUBLIC_NAME, Setup, add_http_ports};
use super::standalone;
use ensemble::ZNODES_TOPIC;
use kafka_wire::messages::VoteRequest;
use kafka_wire::{ApiKey, ErrorCode, Request};
use node::Node;
use serde_json::json;
use std::collections::BTreeSet;
use testkit::node::{open_ensemble, serve_all};
use testkit::until;
use tokio::net::TcpStream;

const MANUAL: &str = include_str!("../../../../../docs/operating/security.md");
const CONSOLE: &str = "/console/api/";
const COMMANDS: &str = "/commands/";
/// The GUID of the Avro schema `"int"`.
const SCHEMA_GUID: &str = "ef524ea1-b91e-7317-3d93-8ade36c1db32";
/// These znodes were open while they had [`SECRET`], and were then restricted and deleted. The second one exists again.
const DELETED: [&str; 2] = ["/deleted", "/recreated"];
const SECRET: &str = "former-secret";
const DELETED_ROWS: [&str; 2] = [
    "History of a restricted znode that was deleted or recreated: ZooKeeper port, console",
    "The same in `__znodes`",
];
const COUNTER: &str = "/latest_producer_id_block";

#[derive(Clone, Copy, Debug)]
enum Probe {
    Get(&'static str),
    Create(&'static str),
    /// With a wrong version, so that the znode stays.
    Delete(&'static str),
    /// Every operation of the `history` request.
    History(&'static str),
    /// Whether the former value of a znode in [`DELETED`] is readable through `history`, the console or `__znodes`.
    Deleted(&'static str, Route),
    Fetch(&'static str),
    Produce(&'static str),
    Quorum,
    /// Link requests with these actions. Their source is empty, so nothing connects anywhere.
    Link(&'static str),
    /// The routes of the schema registry that read global settings, or all its other routes.
    Registry {
        is_global: bool,
    },
    /// Requests about `salaries-value`, whose version 1 is referenced by `shipments-value`: those for that version, or the others.
    Referenced {
        is_needed: bool,
    },
    /// A path prefix, the route names below it, and the znode or topic that the requests refer to.
    Http(&'static str, &'static str, &'static str),
}

#[derive(Clone, Copy, Debug)]
enum Route {
    Port,
    Console,
    Topic,
}
use Probe::{
    Create, Delete, Deleted, Fetch, Get, History, Http, Link, Produce, Quorum, Referenced, Registry,
};

const ZNODE_CALLS: &str = "children znode znode/export znode/create znode/set znode/acl znode/delete \
    znode/import znode/search sessions session locks";
const KAFKA_CALLS: &str = "topics topic topic/create topic/delete records record record/create groups group \
    group/seek group/delete settings setting/set partitions topic/grow record/export";
const HISTORY_CALLS: &str = "history/diff history/preview history/restore";
const ACCESS_CALLS: &str = "acls acl/create acl/delete users user/set user/delete quotas quota/set";
const PRIVATE_COMMANDS: &str =
    "connection_stat_reset connections dump stat_reset stats watches watches_by_path";
const PUBLIC_COMMANDS: &str = "\
    configuration dirs environment get_trace_mask hash initial_configuration is_read_only \
    last_snapshot leader monitor observer_connection_stat_reset observers ruok server_stats \
    set_trace_mask system_properties voting_view watch_summary zabstate";
const LINK_SOURCE_ROW: &str =
    "Cluster link: start, check and update, which read a file and connect to a source";
const KAFKA_ZNODES_ROW: &str = "Create or delete Kafka's znodes";
const PUBLIC_ROW: &str = "Health checks, other commands, console assets and login";
/// The rows that `standalone` checks, because they need other settings.
const EXTERNAL_REGISTRY_ROW: &str = "Schemas of an external registry: console, `/sql`";
const STALE_LOGIN_ROW: &str = "Console login after its credential was changed or deleted";

/// The rows of the table in the manual.
const ROWS: &[(&str, &[Probe])] = &[
    ("Open znodes: ZooKeeper port", &[Get("/app"), Create("/app"), Delete("/app")]),
    ("Open znodes, sessions: console", &[Http(CONSOLE, ZNODE_CALLS, "/app/missing/child")]),
    (
        "`__znodes`: Kafka port, console",
        &[
            Fetch(ZNODES_TOPIC),
            Produce(ZNODES_TOPIC),
            Http(CONSOLE, "records record record/create record/export", ZNODES_TOPIC),
        ],
    ),
    (
        KAFKA_ZNODES_ROW,
        &[Create(COUNTER), Delete(COUNTER), Http(CONSOLE, "znode/create znode/delete", "/brokers")],
    ),
    (
        "SCRAM credentials",
        &[Get("/config/users"), Http(CONSOLE, "znode children znode/export znode/search", "/config/users")],
    ),
    (
        "History of open znodes: ZooKeeper port, console",
        &[History("/app"), Http(CONSOLE, HISTORY_CALLS, "/app")],
    ),
    (
        "History of SCRAM credentials",
        &[History("/config/users"), Http(CONSOLE, HISTORY_CALLS, "/config/users")],
    ),
    (
        DELETED_ROWS[0],
        &[
            Deleted(DELETED[0], Route::Port),
            Deleted(DELETED[1], Route::Port),
            Deleted(DELETED[0], Route::Console),
            Deleted(DELETED[1], Route::Console),
        ],
    ),
    (DELETED_ROWS[1], &[Deleted(DELETED[0], Route::Topic), Deleted(DELETED[1], Route::Topic)]),
    ("Snapshot", &[Http(COMMANDS, "snapshot", "")]),
    ("Restore of open znodes", &[Http(COMMANDS, "restore", "")]),
    ("Topics: Kafka port", &[Fetch("orders"), Produce("orders")]),
    (
        "Topics, groups, settings: console",
        &[Http(CONSOLE, KAFKA_CALLS, "orders"), Http(CONSOLE, "balancer balancer/alter link clients", "")],
    ),
    ("Kafka ACLs, SCRAM users, quotas: console", &[Http(CONSOLE, ACCESS_CALLS, "")]),
    (
        "Subjects and all changes: schema registry, console",
        &[
            Registry { is_global: false },
            Http(CONSOLE, "subjects subject subject/register compatibility/set", ""),
        ],
    ),
    ("A schema version that a readable subject references", &[Referenced { is_needed: true }]),
    ("The rest of that version's subject; new references to it", &[Referenced { is_needed: false }]),
    (EXTERNAL_REGISTRY_ROW, &[]),
    (STALE_LOGIN_ROW, &[]),
    ("Reading global settings: schema registry", &[Registry { is_global: true }]),
    ("`/sql`, with the access of the console", &[Http("/", "sql", "")]),
    ("Cluster overview: console", &[Http(CONSOLE, "overview nodes", "")]),
    ("Cluster link: status and state changes", &[Link("status pause resume forward follow finalize")]),
    (LINK_SOURCE_ROW, &[Link("check start update")]),
    ("Quorum requests and voter changes on a client listener", &[Quorum]),
    ("Remote: names in `/metrics`", &[Http("/", "metrics", "")]),
    ("Remote: commands that list paths or clients", &[Http(COMMANDS, PRIVATE_COMMANDS, "")]),
    (
        "Untrusted localhost: open znodes in the console, restore",
        &[Http(CONSOLE, ZNODE_CALLS, "/app/missing/child"), Http(COMMANDS, "restore", "")],
    ),
    (
        "Untrusted localhost: topics, subjects, `/sql`, commands that list paths or clients",
        &[
            Http(CONSOLE, "topics records record/create overview", "orders"),
            Registry { is_global: false },
            Http("/", "sql", ""),
            Http(COMMANDS, PRIVATE_COMMANDS, ""),
        ],
    ),
    ("Untrusted localhost: names in `/metrics`", &[Http("/", "metrics", "")]),
    (
        "Proxy or public name: loopback listeners through the console, `/sql`, the registry and commands",
        &[
            Http(CONSOLE, "znode znode/create topics record/create", "orders"),
            Registry { is_global: false },
            Http("/", "sql", ""),
            Http(COMMANDS, "snapshot restore dump", ""),
        ],
    ),
    (
        "Single sign-on, not logged in: console, `/sql`, snapshot, restore",
        &[
            Http(CONSOLE, ZNODE_CALLS, "/app/missing/child"),
            Http(CONSOLE, KAFKA_CALLS, "orders"),
            Http(CONSOLE, "overview nodes", ""),
            Http("/", "sql", ""),
            Http(COMMANDS, "snapshot restore", ""),
        ],
    ),
    (
        PUBLIC_ROW,
        &[
            Http("", "/ /console /console/ /commands /livez /readyz /readyz/isr", ""),
            Http(COMMANDS, PUBLIC_COMMANDS, ""),
            Http(CONSOLE, "me login logout oidc/start oidc/finish", ""),
            Http("/", "safe-to-stop", ""),
        ],
    ),
];

/// The ZooKeeper opcodes that need authentication where it is required, and those that perform it.
const OPCODES: &[i32] = &[
    -11, 1, 2, 3, 4, 5, 6, 7, 8, 9, 11, 12, 14, 15, 16, 17, 18, 19, 20, 21, 22, 101, 103, 104, 105, 106, 107,
    9000, 500, 501, 502, 503, 504, 505, 506, 507,
];
const AUTHENTICATION_OPCODES: [i32; 2] = [100, 102];
const AUTHENTICATION_APIS: [ApiKey; 3] =
    [ApiKey::ApiVersions, ApiKey::SaslHandshake, ApiKey::SaslAuthenticate];

macro_rules! requests {
    ($($api:ident)+) => { vec![$(Request::$api(Default::default())),+] };
}

/// The APIs behind a listener's authentication. `rights.rs` in the tests of `kafka` checks the ACLs of each.
fn broker_requests() -> Vec<Request> {
    requests! {
        Produce Fetch ListOffsets Metadata ControlledShutdown OffsetCommit OffsetFetch FindCoordinator
        JoinGroup Heartbeat LeaveGroup SyncGroup DescribeGroups ListGroups CreateTopics DeleteTopics
        DeleteRecords InitProducerId OffsetForLeaderEpoch AddPartitionsToTxn AddOffsetsToTxn EndTxn
        WriteTxnMarkers TxnOffsetCommit DescribeAcls CreateAcls DeleteAcls DescribeConfigs AlterConfigs
        AlterReplicaLogDirs DescribeLogDirs CreatePartitions CreateDelegationToken RenewDelegationToken
        ExpireDelegationToken DescribeDelegationToken DeleteGroups ElectLeaders IncrementalAlterConfigs
        AlterPartitionReassignments ListPartitionReassignments OffsetDelete DescribeClientQuotas
        AlterClientQuotas DescribeUserScramCredentials AlterUserScramCredentials UpdateFeatures
        DescribeCluster DescribeProducers UnregisterBroker DescribeTransactions ListTransactions
        ConsumerGroupHeartbeat ConsumerGroupDescribe GetTelemetrySubscriptions PushTelemetry
        ListConfigResources DescribeTopicPartitions ShareGroupHeartbeat ShareGroupDescribe ShareFetch
        ShareAcknowledge InitializeShareGroupState ReadShareGroupState WriteShareGroupState
        DeleteShareGroupState ReadShareGroupStateSummary StreamsGroupHeartbeat StreamsGroupDescribe
        DescribeShareGroupOffsets AlterShareGroupOffsets DeleteShareGroupOffsets DescribeQuorum AlterPartition
    }
}

fn quorum_requests() -> Vec<Request> {
    let mut vote = VoteRequest { topics: vec![Default::default()], ..Default::default() };
    vote.topics[0].topic_name = ZNODES_TOPIC.into();
    vote.topics[0].partitions = vec![Default::default()];
    let mut requests = requests! {
        BeginQuorumEpoch EndQuorumEpoch Envelope FetchSnapshot AddRaftVoter RemoveRaftVoter UpdateRaftVoter
    };
    requests.push(vote.into());
    requests
}

/// The cells of each row in the manual, starting with its title.
fn documented_rows() -> impl Iterator<Item = Vec<&'static str>> {
    let lines = MANUAL.lines().skip_while(|line| !line.starts_with("| Path |")).skip(2);
    lines
        .take_while(|line| !line.is_empty())
        .map(|line| line.trim_matches('|').split('|').map(str::trim).collect())
}

#[test]
fn every_route_and_api_has_a_row() {
    assert!(documented_rows().map(|cells| cells[0]).eq(ROWS.iter().map(|(title, _)| *title)));
    let mut routes = BTreeSet::new();
    for probe in ROWS.iter().flat_map(|(_, probes)| *probes) {
        if let Http(prefix, names, _) = probe {
            routes.extend(names.split(' ').map(|name| format!("{prefix}{name}")));
        }
    }
    assert_eq!(routes, admin::routes().into_iter().collect());
    let apis: Vec<_> = broker_requests()
        .iter()
        .chain(&quorum_requests())
        .map(Request::api)
        .chain(AUTHENTICATION_APIS)
        .collect();
    let missing: Vec<_> = ApiKey::ALL.iter().filter(|api| !apis.contains(api)).collect();
    assert!(missing.is_empty(), "{missing:?}");
    let opcodes: BTreeSet<_> = OPCODES.iter().copied().chain(AUTHENTICATION_OPCODES).collect();
    assert_eq!(opcodes, zookeeper::served_requests().map(|(code, _)| code).collect());
}

/// A node, and a snapshot of its cluster.
struct Target<'a> {
    node: &'a Node,
    snapshot: &'a [u8],
    /// The zxid at which the znodes in [`DELETED`] got their secret.
    secret_zxid: i64,
}

impl Target<'_> {
    async fn assert(&self, client: Client, probe: Probe, expected: bool) {
        let node = self.node;
        let is_granted = |code| match code {
            None | Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => false,
            Some(ErrorCode::NONE | ErrorCode::NOT_LEADER_OR_FOLLOWER) => true,
            Some(code) => panic!("{probe:?}: {code}"),
        };
        let granted = match probe {
            Get(path) | Create(path) | Delete(path) => match (client.zookeeper(node).await, probe) {
                (None, _) => false,
                (Some(mut session), Get(_)) => is_authorized(session.get(path).await),
                (Some(mut session), Create(_)) => is_authorized(create(&mut session, path).await),
                (Some(mut session), _) => is_authorized(delete(&mut session, path, Some(i32::MAX)).await),
            },
            Fetch(topic) => is_granted(client.fetch(node, topic).await),
            Produce(topic) => is_granted(client.produce(node, topic, "/app", Some(b"x")).await),
            Deleted(path, route) => self.reads_secret(client, path, route).await,
            History(path) => return self.assert_history(client, path, expected).await,
            Registry { is_global } => return self.assert_registry(client, is_global, expected).await,
            Referenced { is_needed } => return self.assert_referenced(client, is_needed, expected).await,
            Link(actions) => {
                for action in actions.split(' ') {
                    let granted = client
                        .link(node, action)
                        .await
                        .is_some_and(|it| it != ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
                    assert_eq!(granted, expected, "link {action} {client:?}");
                }
                return;
            }
            Quorum => return self.assert_quorum(client, expected).await,
            Http(prefix, names, subject) => {
                for name in names.split(' ') {
                    let (granted, response) = self.http(client, prefix, name, subject).await;
                    assert_eq!(granted, expected, "{prefix}{name} {subject} {client:?}: {response:.300}");
                }
                return;
            }
        };
        assert_eq!(granted, expected, "{probe:?} {client:?}");
    }

    async fn reads_secret(&self, client: Client, path: &str, route: Route) -> bool {
        use jute::history::{HistoryRequest, Operation, Point};
        let shown = match route {
            Route::Port => {
                let Some(mut session) = client.zookeeper(self.node).await else { return false };
                let (from, mut shown) = (Point::Zxid(self.secret_zxid), String::new());
                for (operation, to) in
                    [(Operation::Read, from), (Operation::Changes, from), (Operation::Diff, Point::Now)]
                {
                    let request = HistoryRequest {
                        operation,
                        path: path.into(),
                        from,
                        to,
                        limit: 9,
                        data_bytes_max: 99,
                        ..Default::default()
                    };
                    shown += &format!("{:?}", session.history(&request).await);
                }
                shown
            }
            Route::Console => {
                let body = json!({ "path": path, "zxid": self.secret_zxid }).to_string();
                let (_, body) =
                    client.http(self.node, &format!("{CONSOLE}history/diff"), body.as_bytes()).await;
                String::from_utf8_lossy(&body).into_owned()
            }
            Route::Topic => {
                String::from_utf8_lossy(&client.records(self.node, ZNODES_TOPIC, self.secret_zxid).await)
                    .into_owned()
            }
        };
        shown.contains(&format!("{SECRET}{path}"))
    }

    async fn assert_history(&self, client: Client, path: &str, expected: bool) {
        use jute::history::{HistoryRequest, Operation::*};
        for operation in [Read, Changes, Diff, Restore, Undo, UndoLast] {
            let Some(mut session) = client.zookeeper(self.node).await else { return assert!(!expected) };
            let request = HistoryRequest {
                operation,
                path: path.into(),
                session: 1,
                apply: true,
                ..Default::default()
            };
            let granted = match session.history(&request).await {
                Ok(response) => response.err != jute::ErrorCode::NoAuth.code(),
                rejected => is_authorized(rejected),
            };
            assert_eq!(granted, expected, "{operation:?} {path} {client:?}");
        }
    }

    /// A permanent deletion is authorized and then rejected, so the subject stays.
    async fn assert_registry(&self, client: Client, is_global: bool, expected: bool) {
        let global = ["/", "/v1/metadata/id", "/schemas/types", "/contexts", "/config", "/mode"]
            .map(|path| ("GET", path));
        for (method, route) in registry::routes().filter(|it| global.contains(it) == is_global) {
            let path = route.replace("{subject}", "orders-value").replace("{guid}", SCHEMA_GUID);
            let path = path.replace("{id}", "1").replace("{version}", "1") + "?permanent=true";
            let (status, body) = client.registry(self.node, method, &path).await;
            let granted = match route {
                "/subjects" | "/schemas" => body.contains("orders"),
                _ => status == 200 || (status, method) == (404, "DELETE"),
            };
            assert_eq!(granted, expected, "{method} {path} {client:?}: {body}");
        }
    }

    /// The new reference has a wrong version number, so it is authorized and then rejected.
    async fn assert_referenced(&self, client: Client, is_needed: bool, expected: bool) {
        let requests: &[(&str, &str)] = match is_needed {
            true => &[("GET", "/subjects/salaries-value/versions/1"), ("GET", "/schemas/ids/2")],
            false => &[
                ("GET", "/subjects/salaries-value/versions/2"),
                ("GET", "/subjects/salaries-value/versions/latest"),
                ("GET", "/subjects/salaries-value/versions"),
                ("GET", "/schemas/ids/3"),
                ("POST", "/subjects/shipments-key/versions"),
            ],
        };
        for (method, path) in requests {
            let (status, body) = client.registry_with(self.node, method, path, &referrer(99)).await;
            assert_eq!(
                status == 200 || body.contains("next version"),
                expected,
                "{method} {path} {client:?}: {body}"
            );
        }
    }

    /// The permitted client is one on the quorum's own listener. The requests are empty or stale and change nothing.
    async fn assert_quorum(&self, client: Client, expected: bool) {
        for request in quorum_requests() {
            let (api, version) = (request.api(), request.api().versions().max);
            let response = match expected {
                true => kafka_request(self.node.places().peers[0], version, request).await,
                false => client.kafka_anonymous(self.node, version, request).await,
            };
            let refusal = match api {
                ApiKey::Vote => ErrorCode::NOT_LEADER_OR_FOLLOWER,
                // An authorizer applies to these on every listener.
                ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter
                    if expected && client.user == Some("admin") =>
                {
                    continue;
                }
                _ => ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
            };
            let text = format!("{response:?}");
            assert_eq!(
                response.is_some() && !text.contains(&format!("{refusal:?}")),
                expected,
                "{api}: {text}"
            );
        }
    }

    async fn http(&self, client: Client, prefix: &str, route: &str, subject: &str) -> (bool, String) {
        let name = match route {
            "topic/delete" | "group/delete" => "missing",
            "setting/set" => "retention.ms",
            "subject" => "orders-value",
            "subject/register" | "compatibility/set" => "console-value",
            "login" => "ann",
            _ => "orders",
        };
        let acl = json!({
            "principal": "User:bob", "host": "*", "permission": "Allow", "operation": "Read",
            "resource_type": "Topic", "pattern_type": "Literal", "resource": "other",
        });
        // Each call ignores the fields of the others.
        let fields = json!({
            "balancer_action": "cancel",
            "name": name, "password": "ann", "path": subject, "topic": subject, "of": { "topic": subject },
            "partition": 0, "offset": 0, "to": "oldest", "key": { "text": "/missing" }, "version": -1,
            "acl": ["world:anyone:r"], "znodes": [{ "path": "/a" }], "id": "0x1", "sql": "SELECT 1",
            "text": "x", "count": 1, "acls": [acl], "schema": "\"string\"", "level": "FULL",
            // The user is missing and stays so: the first credential would restrict `/config/users`.
            "replace": true,
            "entity": { "user": "bob" }, "values": { "producer_byte_rate": null },
        });
        let body = match route {
            "restore" => self.snapshot.to_vec(),
            _ if prefix == CONSOLE || route == "sql" => fields.to_string().into_bytes(),
            _ => Vec::new(),
        };
        let (status, body) = client.http(self.node, &format!("{prefix}{route}"), &body).await;
        let body = String::from_utf8_lossy(&body);
        let granted = match route {
            "metrics" => body.contains("topic=\""),
            "topics" | "partitions" | "groups" | "subjects" => body.contains("orders"),
            _ => !matches!(status, 401 | 403),
        };
        (granted, format!("{status} {body}"))
    }

    /// Other rows show that the probes can succeed. A user who logs in on localhost needs no trust.
    async fn assert_loopback_row(
        &self,
        anonymous: &[Client],
        permitted: Client,
        probes: &[Probe],
        cell: &str,
    ) {
        for &probe in probes.iter().filter(|_| cell != "n/a") {
            for &client in anonymous {
                self.assert(client, probe, cell == "yes").await;
            }
            if permitted.user.is_some() && anonymous[0].http_port == HttpPort::Default {
                self.assert(Client { http_port: HttpPort::Default, ..permitted }, probe, true).await;
            }
        }
    }

    async fn assert_every_request_needs_authentication(&self, setup: Setup) {
        if setup.secures_kafka() {
            for request in broker_requests() {
                let version = request.api().versions().max;
                let response = Client::default().kafka_anonymous(self.node, version, request).await;
                assert!(response.is_none(), "{response:?}");
            }
        }
        for opcode in OPCODES.iter().filter(|_| setup == Setup::SaslRequired) {
            let mut stream = TcpStream::connect(self.node.places().zookeeper.expect("a port"))
                .await
                .expect("an open port");
            // A connect request in which every field is zero or empty.
            round_trip(&mut stream, &[0; 29]).await.expect("a session");
            let response = round_trip(&mut stream, &[1, *opcode].map(i32::to_be_bytes).concat())
                .await
                .expect("a response");
            assert_eq!(
                response[12..16],
                jute::ErrorCode::SessionClosedRequireSaslAuth.code().to_be_bytes(),
                "{opcode}"
            );
        }
    }
}

/// A client that does not meet the requirement, one that does, and one that may also read the credentials.
fn clients(setup: Setup) -> [Client; 3] {
    let (anonymous, ann, admin) = (Client::default(), Client::user("ann"), Client::user("admin"));
    let tls = Client { uses_tls: true, ..anonymous };
    let certified = Client { has_certificate: true, ..tls };
    match setup {
        Setup::SaslRequired | Setup::KafkaSasl => [anonymous, ann, admin],
        Setup::TlsOnly => [anonymous, tls, tls],
        Setup::Certificates => [tls, certified, certified],
        Setup::Loopback => [Client { is_remote: true, ..anonymous }, anonymous, anonymous],
        Setup::Authorizer => [ann, admin, admin],
    }
}

/// The anonymous clients of the rows about connections from a loopback address.
fn loopback_clients(title: &str) -> Option<Vec<Client>> {
    let local = Client::default();
    Some(match title.split(':').next()? {
        "Untrusted localhost" => vec![Client { http_port: HttpPort::Default, ..local }],
        "Single sign-on, not logged in" => vec![Client { http_port: HttpPort::SingleSignOn, ..local }],
        "Proxy or public name" => vec![
            Client { host: Some(PUBLIC_NAME), ..local },
            // What Istio's sidecar adds, and what nginx sends by default.
            Client { header: "X-Forwarded-Proto: https\r\n", ..local },
            Client { header: "Connection: close\r\n", ..local },
        ],
        _ => return None,
    })
}

/// The registration of a schema that references version 1 of `salaries-value`.
fn referrer(version: i32) -> String {
    let references = json!([{ "name": "salary", "subject": "salaries-value", "version": 1 }]);
    json!({ "schema": "\"string\"", "references": references, "version": version }).to_string()
}

/// Registers two versions of `salaries-value` and a reference to the first, which ann may read and extend.
async fn populate_references(nodes: &[&Node], client: Client, setup: Setup) {
    let [first, second] = ["\"long\"", "\"double\""].map(|it| json!({ "schema": it }).to_string());
    for (topic, body) in [("salaries", first), ("salaries", second), ("shipments", referrer(1))] {
        let path = format!("/subjects/{topic}-value/versions");
        assert_eq!(client.registry_with(nodes[0], "POST", &path, &body).await.0, 200);
    }
    if setup == Setup::Authorizer {
        let acl = json!({
            "principal": "User:ann", "host": "*", "permission": "Allow", "operation": "Write",
            "resource_type": "Topic", "pattern_type": "Literal", "resource": "shipments",
        });
        let body = json!({ "acls": [acl] }).to_string();
        assert_eq!(client.http(nodes[0], &format!("{CONSOLE}acl/create"), body.as_bytes()).await.0, 200);
        for node in nodes {
            until(|| async { Client::user("ann").registry(node, "GET", "/schemas/ids/4").await.0 == 200 })
                .await;
        }
    }
}

/// Creates the znode `/app`, and a topic and a group named `orders`.
async fn populate(nodes: &[&Node], client: Client) {
    for node in nodes {
        until(|| async { node.controller().expect("a broker").view().brokers.len() == 3 }).await;
    }
    create(&mut client.zookeeper(nodes[0]).await.expect("a session"), "/app").await.expect("created");
    let body = json!({ "name": "orders", "topic": "orders", "copies": 3, "to": "oldest" }).to_string();
    let call = async |node, name| client.http(node, &format!("{CONSOLE}{name}"), body.as_bytes()).await.0;
    assert_eq!(call(nodes[0], "topic/create").await, 200);
    assert_eq!(client.registry(nodes[0], "POST", "/subjects/orders-value/versions").await.0, 200);
    for node in nodes {
        until(|| async { call(node, "group/seek").await == 200 }).await;
    }
}

/// Writes the history of the znodes in [`DELETED`], and returns the zxid of their creation. Only super users may read it.
async fn delete_secrets(nodes: &[&Node]) -> i64 {
    use tree::{ANY_VERSION, Acl, AclList, Op, Perms};
    let write = async |ops: Vec<Op>| {
        let written =
            nodes[0].ensemble().write(None, &[tree::AuthId::superuser()], tree::Request::Multi(ops)).await;
        written.expect("a write").0.0
    };
    let restricted =
        AclList::from(vec![Acl::new(Perms::ALL, "digest", &tree::digest_id(b"owner:password").id)]);
    let put = |path: &str| Op::Put { path: path.into(), data: Some(format!("{SECRET}{path}").into()) };
    let zxid = write(DELETED.map(put).into()).await;
    write(
        DELETED
            .map(|path| Op::SetAcl { path: path.into(), acl: restricted.clone(), version: ANY_VERSION })
            .into(),
    )
    .await;
    write(DELETED.map(|path| Op::Remove { path: path.into() }).into()).await;
    let last = write(vec![Op::Put { path: DELETED[1].into(), data: None }]).await;
    for node in nodes {
        until(|| async { node.ensemble().status().last_zxid.0 >= last }).await;
    }
    zxid
}

async fn check_column(column: usize, setup: Setup, skip_acl: bool) {
    let opened = open_ensemble(3, |settings| {
        setup.apply(settings);
        add_http_ports(settings);
        settings.ensemble.tree.skip_acl = skip_acl;
    });
    let cluster = serve_all(opened.await).await;
    let nodes: Vec<&Node> = cluster.iter().map(|running| &running.node).collect();
    let [outsider, permitted, privileged] = clients(setup);
    populate(&nodes, privileged).await;
    populate_references(&nodes, privileged, setup).await;
    let secret_zxid = delete_secrets(&nodes).await;
    let (status, snapshot) = privileged.http(nodes[0], "/commands/snapshot", b"").await;
    assert_eq!(status, 200);
    for node in nodes {
        let target = Target { node, snapshot: &snapshot, secret_zxid };
        for (&(title, probes), cells) in ROWS.iter().zip(documented_rows()) {
            if let Some(anonymous) = loopback_clients(title) {
                target.assert_loopback_row(&anonymous, permitted, probes, cells[column]).await;
                continue;
            }
            let outsider =
                Client { is_remote: outsider.is_remote || title.starts_with("Remote"), ..outsider };
            let permitted = if [
                "SCRAM credentials",
                "History of SCRAM credentials",
                "Snapshot",
                KAFKA_ZNODES_ROW,
                LINK_SOURCE_ROW,
            ]
            .contains(&title)
                || DELETED_ROWS.contains(&title)
            {
                privileged
            } else {
                permitted
            };
            for &probe in probes {
                match cells[column] {
                    cell @ ("yes" | "no") => target.assert(outsider, probe, cell == "yes").await,
                    cell => assert_eq!(cell, "n/a"),
                }
                // The console has no certificate authentication.
                let is_unsupported = setup == Setup::Certificates
                    && matches!(probe, Http(CONSOLE, ..))
                    && cells[column] == "no";
                // Without SASL there is no super user, so only `skipACL` opens a restricted znode, and no client can start a link.
                let is_unsupported = is_unsupported
                    || match probe {
                        Deleted(_, Route::Console) if setup == Setup::Certificates => true,
                        Deleted(..) => !skip_acl && permitted.user.is_none(),
                        Link(_) => {
                            title == LINK_SOURCE_ROW && matches!(setup, Setup::TlsOnly | Setup::Certificates)
                        }
                        _ => false,
                    };
                target.assert(permitted, probe, !is_unsupported).await;
                if matches!(probe, Http(..) | Registry { .. } | Referenced { .. }) && title != PUBLIC_ROW {
                    target
                        .assert(Client { host: Some("other.example"), ..Client::default() }, probe, false)
                        .await;
                    if !matches!(setup, Setup::TlsOnly | Setup::Loopback) {
                        target.assert(Client { is_remote: true, ..Client::default() }, probe, false).await;
                    }
                }
            }
        }
        target.assert_every_request_needs_authentication(setup).await;
    }
    for cells in documented_rows().filter(|cells| cells[column] != "n/a") {
        let expected = cells[column] == "yes";
        match cells[0] {
            EXTERNAL_REGISTRY_ROW => {
                standalone::assert_external_registry(
                    setup,
                    skip_acl,
                    [(outsider, expected), (permitted, true)],
                )
                .await;
            }
            STALE_LOGIN_ROW => standalone::assert_stale_logins(setup, skip_acl, expected).await,
            _ => {}
        }
    }
}

macro_rules! columns {
    ($($name:ident: $column:literal, $setup:ident, $skip_acl:literal;)+) => {$(
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            check_column($column, Setup::$setup, $skip_acl).await;
        }
    )+};
}

columns! {
    sasl_required: 1, SaslRequired, false;
    sasl_required_with_skip_acl: 1, SaslRequired, true;
    tls_only: 2, TlsOnly, false;
    client_certificates: 3, Certificates, false;
    client_certificates_with_skip_acl: 3, Certificates, true;
    loopback_address: 4, Loopback, false;
    kafka_sasl: 5, KafkaSasl, false;
    authorizer: 6, Authorizer, false;
    authorizer_with_skip_acl: 7, Authorizer, true;
}
