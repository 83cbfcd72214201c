//! Tests of one broker: Kafka metadata is stored in znodes, and any client can write them.
use super::{Broker, Cluster, TIMEOUT_MS, options};
use controller::admin::{AdminError, ConfigChanges, ConfigResource, NewTopic};
use controller::config::{AlterOperation, Alteration};
use controller::layout::{self, BrokerRegistration, ControllerRegistration, PartitionState, TopicAssignment};
use controller::link::{LinkRecord, LinkState, LinkedTopic};
use controller::view::ClusterView;
use controller::{IsrChange, IsrError};
use ensemble::{Coordinator, Write};
use security::authorizer::{AclBindingFilter, AclOperation, ResourceType};
use security::sasl::ScramMechanism;
use security::{Proof, SubjectRules};
use std::collections::BTreeMap;
use std::sync::Arc;
use tree::CreateMode;

/// Starts a tree and broker 0.
async fn start(pairs: &[(&str, &str)]) -> (Cluster, Broker) {
    let cluster = Cluster::start().await;
    let broker = cluster.only_broker(pairs).await;
    (cluster, broker)
}

impl Cluster {
    async fn only_broker(&self, pairs: &[(&str, &str)]) -> Broker {
        let mut options = options(pairs);
        for listener in &mut options.advertised {
            listener.host = Some("localhost".to_owned());
            listener.port = 9092;
        }
        let broker = self.launch(options);
        broker.controller.ready().await;
        broker
    }

    /// Stops both without closing the broker's session, and starts them on the same data.
    async fn restart(self, broker: Broker) -> (Cluster, Broker) {
        let Cluster { dir, running, client } = self;
        broker.task.abort();
        running.stop().await.expect("the node stops");
        drop((broker, client));
        let cluster = Cluster::start_in(dir).await;
        let broker = cluster.only_broker(&[]).await;
        (cluster, broker)
    }

    async fn write(&self, path: &str, data: Option<&str>) {
        let data = data.map(|text| bytes::Bytes::from(text.to_owned()));
        let write = if self.client.get(path).await.unwrap().is_some() {
            Write::Set { path: path.to_owned(), data, version: -1 }
        } else {
            Write::Create { path: path.to_owned(), data, mode: CreateMode::Persistent, acl: None }
        };
        self.client.multi(vec![write]).await.expect("the write is accepted");
    }
}

fn topic(name: &str, partitions: i32) -> NewTopic {
    NewTopic { name: name.to_owned(), partitions, replication_factor: 1, ..NewTopic::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_layout_is_what_kafkas_tools_expect() {
    let (cluster, broker) = start(&[("broker.rack", "r1")]).await;
    for path in layout::PERSISTENT_PATHS {
        assert!(cluster.client.get(path).await.unwrap().is_some(), "{path}");
    }
    let registration: BrokerRegistration = cluster.json("/brokers/ids/0").await;
    assert_eq!(registration.version, 5);
    assert_eq!(registration.endpoints, ["PLAINTEXT://localhost:9092"]);
    assert_eq!((registration.host.as_deref(), registration.port), (Some("localhost"), 9092));
    assert_eq!(registration.listener_security_protocol_map["PLAINTEXT"], "PLAINTEXT");
    assert_eq!(registration.rack.as_deref(), Some("r1"));
    let controller: ControllerRegistration = cluster.json("/controller").await;
    assert_eq!((controller.version, controller.brokerid, controller.kraft_controller_epoch), (2, 0, -1));
    let (epoch, _) = cluster.client.get("/controller_epoch").await.unwrap().unwrap();
    assert_eq!(epoch.as_deref(), Some(&b"1"[..]));
    let view = broker.controller.view();
    assert_eq!(view.cluster_id.len(), 22);
    assert_eq!(view.controller, Some(0));
    let (_, stat) = cluster.client.get("/brokers/ids/0").await.unwrap().unwrap();
    assert_eq!(view.brokers[&0].epoch, stat.czxid.0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_created_topic_is_znodes_and_a_deleted_one_is_none() {
    let (cluster, broker) = start(&[]).await;
    let mut wanted = topic("orders", 3);
    wanted.configs = vec![("retention.ms".into(), Some("1000".into()))];
    let created = broker.controller.create_topic(&wanted, false, TIMEOUT_MS).await.unwrap();
    let assignment: TopicAssignment = cluster.json("/brokers/topics/orders").await;
    assert_eq!(assignment.id(), Some(created.id));
    assert_eq!(assignment.partitions.keys().copied().collect::<Vec<_>>(), [0, 1, 2]);
    let state: PartitionState = cluster.json("/brokers/topics/orders/partitions/2/state").await;
    assert_eq!((state.leader, state.leader_epoch, state.controller_epoch), (0, 0, 1));
    assert_eq!(state.isr, [0]);
    let view = broker.controller.view();
    assert_eq!(view.topic("orders").unwrap().config.retention_ms, 1000);
    assert_eq!(view.topic_by_id(created.id).unwrap().name.as_ref(), "orders");
    let again = broker.controller.create_topic(&topic("orders", 1), false, TIMEOUT_MS).await;
    assert_eq!(again, Err(AdminError::TopicExists("orders".into())));
    broker.controller.create_partitions("orders", 5, None, false, TIMEOUT_MS).await.unwrap();
    let state: PartitionState = cluster.json("/brokers/topics/orders/partitions/4/state").await;
    assert_eq!(state.leader, 0);
    broker.controller.delete_topic("orders", None, TIMEOUT_MS).await.unwrap();
    for path in ["/brokers/topics/orders", "/config/topics/orders", "/admin/delete_topics/orders"] {
        broker.until(|view| !view.deleting.contains("orders")).await;
        assert!(cluster.client.get(path).await.unwrap().is_none(), "{path}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn znodes_written_by_hand_create_change_and_delete_topics() {
    let (cluster, broker) = start(&[]).await;
    cluster.write("/brokers/topics/hand", Some(r#"{"version":1,"partitions":{"0":[0],"1":[0]}}"#)).await;
    let view = broker
        .until(|view| {
            view.topic("hand")
                .is_some_and(|topic| !topic.id.is_nil() && topic.partitions.iter().all(|p| p.leader == 0))
        })
        .await;
    assert_eq!(view.topic("hand").unwrap().partitions.len(), 2);
    cluster.write("/config/topics/hand", Some(r#"{"version":1,"config":{"retention.ms":"77"}}"#)).await;
    broker.until(|view| view.topic("hand").is_some_and(|topic| topic.config.retention_ms == 77)).await;
    cluster.write("/config/topics/hand", Some("no json")).await;
    cluster
        .write("/config/brokers/<default>", Some(r#"{"version":1,"config":{"log.retention.ms":"88"}}"#))
        .await;
    broker.until(|view| view.topic("__znodes").is_some_and(|topic| topic.config.retention_ms == 88)).await;
    cluster.write("/admin/delete_topics/hand", None).await;
    broker.until(|view| view.topic("hand").is_none() && view.deleting.is_empty()).await;
    cluster.write("/admin/delete_topics/never_there", None).await;
    cluster.write("/admin/delete_topics/__znodes", None).await;
    broker.until(|view| view.deleting.is_empty()).await;
    let mut gone = false;
    while !gone {
        gone = cluster.client.children("/admin/delete_topics").await.unwrap().unwrap().is_empty();
        tokio::task::yield_now().await;
    }
    assert!(broker.controller.view().topic("__znodes").is_some());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_znodes_are_tolerated() {
    let (cluster, broker) = start(&[]).await;
    for (path, data) in [
        ("/brokers/topics/bad", "{"),
        ("/brokers/topics/gap", r#"{"version":3,"partitions":{"0":[0],"7":[0]}}"#),
        ("/brokers/topics/far", r#"{"version":3,"partitions":{"0":[99]}}"#),
        ("/brokers/topics/neg", r#"{"version":3,"partitions":{"-1":[0]}}"#),
        ("/brokers/ids/x", "{}"),
        ("/config/brokers/0", r#"{"version":1,"config":{"node.id":"7","log.retention.ms":"5"}}"#),
    ] {
        cluster.write(path, Some(data)).await;
    }
    broker.controller.create_topic(&topic("good", 1), false, TIMEOUT_MS).await.unwrap();
    let view = broker.controller.view();
    assert!(view.topic("bad").is_none());
    assert_eq!(view.topic("gap").unwrap().partitions.len(), 1);
    assert_eq!(view.topic("far").unwrap().partitions[0].leader, -1);
    assert_eq!(view.topic("good").unwrap().config.retention_ms, 5);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn configs_are_altered_through_znodes_with_a_notification() {
    let (cluster, broker) = start(&[]).await;
    broker.controller.create_topic(&topic("t", 1), false, TIMEOUT_MS).await.unwrap();
    let resource = ConfigResource::Topic("t".into());
    let set =
        [Alteration { key: "cleanup.policy", operation: AlterOperation::Append, value: Some("compact") }];
    broker
        .controller
        .alter_configs(&resource, ConfigChanges::Incremental(&set), false, TIMEOUT_MS)
        .await
        .unwrap();
    let changes = cluster.client.children("/config/changes").await.unwrap().unwrap();
    assert_eq!(changes, ["config_change_0000000000"]);
    let change: layout::ConfigChange = cluster.json("/config/changes/config_change_0000000000").await;
    assert_eq!(change.entity_path, "topics/t");
    let entries = broker.controller.describe_configs(&resource, Some(&["cleanup.policy"])).unwrap();
    assert_eq!(entries[0].value.as_deref(), Some("delete,compact"));
    let bad = [("retention.ms", Some("soon"))];
    let refused =
        broker.controller.alter_configs(&resource, ConfigChanges::Replacement(&bad), false, TIMEOUT_MS).await;
    assert_eq!(refused.unwrap_err().code(), 40);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_has_just_gone_is_not_marked_for_deletion_again() {
    let (cluster, broker) = start(&[]).await;
    broker.controller.create_topic(&topic("t", 1), false, TIMEOUT_MS).await.unwrap();
    let removal = ["/partitions/0/state", "/partitions/0", "/partitions", ""]
        .map(|below| Write::Delete { path: format!("/brokers/topics/t{below}"), version: -1 });
    let (removed, again) = tokio::join!(
        biased;
        cluster.client.multi(removal.to_vec()),
        broker.controller.delete_topic("t", None, TIMEOUT_MS),
    );
    removed.unwrap();
    assert_eq!(again, Err(AdminError::UnknownTopic("t".into())));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_that_are_altered_at_once_are_all_kept() {
    let (cluster, broker) = start(&[]).await;
    broker.controller.create_topic(&topic("t", 1), false, TIMEOUT_MS).await.unwrap();
    let (resource, controller) = (ConfigResource::Topic("t".into()), &broker.controller);
    for round in 1..=20 {
        let value = (round * 100_000).to_string();
        let alter = async |key: &str| {
            let set = [Alteration { key, operation: AlterOperation::Set, value: Some(&value) }];
            let changes = ConfigChanges::Incremental(&set);
            controller.alter_configs(&resource, changes, false, TIMEOUT_MS).await.unwrap();
        };
        tokio::join!(
            alter("retention.ms"),
            alter("retention.bytes"),
            alter("flush.ms"),
            alter("max.message.bytes")
        );
        let stored: layout::ConfigEntity = cluster.json("/config/topics/t").await;
        assert_eq!(stored.config.len(), 4);
        assert!(stored.config.values().all(|stored| *stored == value), "{stored:?}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_broker_leads_in_a_new_epoch() {
    let (cluster, broker) = start(&[]).await;
    broker.controller.create_topic(&topic("t", 2), false, TIMEOUT_MS).await.unwrap();
    let id = broker.controller.view().cluster_id.clone();
    let (cluster, broker) = cluster.restart(broker).await;
    let view = broker
        .until(|view| view.topic("t").is_some_and(|t| t.partitions.iter().all(|p| p.leader_epoch == 1)))
        .await;
    assert_eq!(view.cluster_id, id);
    assert_eq!(view.controller_epoch, 2);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn producer_ids_are_never_given_out_twice() {
    let (cluster, broker) = start(&[]).await;
    let first = broker.controller.producer_id_block().await.unwrap();
    assert_eq!(first.end - first.start, 1000);
    let (cluster, broker) = cluster.restart(broker).await;
    assert!(broker.controller.producer_id_block().await.unwrap().start >= first.end);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn isr_changes_are_independent_compare_and_sets() {
    let (cluster, broker) = start(&[]).await;
    broker.controller.create_topic(&topic("t", 3), false, TIMEOUT_MS).await.unwrap();
    for partition in 0..3 {
        let path = layout::state_path("t", partition);
        let mut state: PartitionState = cluster.json(&path).await;
        state.leader_recovery_state = 1;
        let text = String::from_utf8(layout::encode(&state).to_vec()).unwrap();
        cluster.write(&path, Some(&text)).await;
    }
    broker.until(|view| view.topic("t").unwrap().partitions.iter().all(|p| p.recovering)).await;
    let change = |topic: &str, partition, leader_epoch, partition_epoch| IsrChange {
        topic: topic.into(),
        topic_id: broker.topic_id(topic),
        partition,
        leader_epoch,
        partition_epoch,
        isr: vec![0],
        broker_epochs: BTreeMap::new(),
        settles: false,
        recovered: true,
        is_below_min_isr: false,
        deletion: None,
    };
    let mut absent = change("t", 0, 0, 1);
    absent.isr = vec![0, 7];
    let requested = vec![
        change("t", 0, 0, 1),
        change("t", 1, 0, 0),
        change("t", 2, -1, 1),
        change("t", 2, 0, 1),
        change("none", 0, 0, 0),
        absent,
    ];
    let results = broker.controller.alter_isr(requested).await;
    let (fenced, conflict) = (Err(IsrError::Fenced), Err(IsrError::Conflict));
    assert_eq!(results, [Ok(2), conflict, fenced, Ok(2), fenced, conflict]);
    let state: PartitionState = cluster.json("/brokers/topics/t/partitions/2/state").await;
    assert_eq!((state.leader, state.leader_epoch, state.leader_recovery_state), (0, 0, 0));
    // An unchanged ISR causes no write.
    assert_eq!(broker.controller.alter_isr(vec![change("t", 0, 0, 2)]).await, [Ok(2)]);
    // Two changes of one state in one request: the second conflicts with the first.
    let twice = vec![change("t", 1, 0, 1), change("t", 1, 0, 1)];
    assert_eq!(broker.controller.alter_isr(twice).await, [Ok(2), conflict]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_14190_a_topic_keeps_its_id_when_an_old_tool_writes_its_assignment() {
    let (cluster, broker) = start(&[]).await;
    let created = broker.controller.create_topic(&topic("t", 1), false, TIMEOUT_MS).await.unwrap();
    // How tools that are older than ids add a partition.
    cluster.write("/brokers/topics/t", Some(r#"{"version":1,"partitions":{"0":[0],"1":[0]}}"#)).await;
    let grown = |view: &Arc<ClusterView>| view.partition("t", 1).is_some_and(|added| added.leader == 0);
    let view = broker.until(grown).await;
    assert_eq!(view.topic("t").unwrap().id, created.id);
    let assignment: TopicAssignment = cluster.json("/brokers/topics/t").await;
    assert_eq!(assignment.id(), Some(created.id));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_settings_leave_the_last_valid_ones() {
    let (cluster, broker) = start(&[]).await;
    let mut wanted = topic("t", 1);
    wanted.configs = vec![("retention.ms".into(), Some("-1".into()))];
    broker.controller.create_topic(&wanted, false, TIMEOUT_MS).await.unwrap();
    cluster.write("/config/topics/t", Some("no json")).await;
    // A view that shows this write includes all earlier ones.
    cluster
        .write("/config/brokers/<default>", Some(r#"{"version":1,"config":{"log.retention.ms":"88"}}"#))
        .await;
    broker.until(|view| view.topic("__znodes").is_some_and(|topic| topic.config.retention_ms == 88)).await;
    assert_eq!(broker.controller.view().topic("t").unwrap().config.retention_ms, -1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_by_id_spares_the_next_topic_of_the_name() {
    let (cluster, broker) = start(&[]).await;
    let first = broker.controller.create_topic(&topic("t", 1), false, TIMEOUT_MS).await.unwrap();
    broker.controller.delete_topic("t", Some(first.id), TIMEOUT_MS).await.unwrap();
    broker.until(|view| !view.deleting.contains("t")).await;
    let second = broker.controller.create_topic(&topic("t", 1), false, TIMEOUT_MS).await.unwrap();
    let late = broker.controller.delete_topic("t", Some(first.id), TIMEOUT_MS).await;
    assert_eq!(late, Err(AdminError::UnknownTopicId(first.id)));
    assert_eq!(broker.controller.view().topic("t").unwrap().id, second.id);
    cluster.stop().await;
}

/// A credential of Kafka 3.9.1's tools.
const CREDENTIAL: &str = "salt=MW53cjZ5aWVka2FjNW53Y2JheTN4cmZ2eGs=,stored_key=dY8eCBew2q4e6hXIJ5627r1XrGeYhaNiR+vbUW8R7Q8=,\
                          server_key=1gs9JKNx2iiNV2IGRpCL/1JUJsW7FrwPz90JGwvG55Q=,iterations=4096";

fn acls(principal: &str, permission: &str) -> String {
    format!(
        r#"{{"acls":[{{"principal":"{principal}","permissionType":"{permission}","host":"*","operation":"Read"}}],"version":1}}"#
    )
}

fn may_read(view: &ClusterView, user: &str, topic: &str) -> bool {
    let proof = Proof::Sasl { name: user.to_owned() };
    let subject = SubjectRules::default().subject(&proof).expect("nothing to map");
    let host = std::net::Ipv4Addr::LOCALHOST.into();
    view.access.authorizer.is_allowed(&subject, host, AclOperation::Read, ResourceType::Topic, topic)
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_acls_are_znodes() {
    let (cluster, broker) = start(&[]).await;
    for path in [
        "/kafka-acl/Topic",
        "/kafka-acl-extended",
        "/kafka-acl-extended/prefixed",
        "/kafka-acl-extended/prefixed/Topic",
    ] {
        cluster.write(path, None).await;
    }
    cluster.write("/kafka-acl/Topic/orders", Some(&acls("User:ann", "Allow"))).await;
    cluster.write("/kafka-acl-extended/prefixed/Topic/pay", Some(&acls("User:*", "Allow"))).await;
    let view =
        broker.until(|view| may_read(view, "ann", "orders") && may_read(view, "bob", "payments")).await;
    assert!(!may_read(&view, "bob", "orders") && !may_read(&view, "ann", "others"));

    // Changing the znode directly changes the effective ACLs.
    cluster.write("/kafka-acl/Topic/payroll", Some(&acls("User:bob", "Deny"))).await;
    let view = broker.until(|view| !may_read(view, "bob", "payroll")).await;
    assert!(may_read(&view, "ann", "payroll") && may_read(&view, "bob", "payments"));
    // What can't be read might have been a Deny.
    cluster.write("/kafka-acl/Topic/payroll", Some("no json")).await;
    broker.until(|view| !may_read(view, "ann", "payroll")).await;
    let filter = AclBindingFilter { name: Some("payroll".to_owned()), ..AclBindingFilter::default() };
    let deleted = broker.controller.delete_acls(&[filter], TIMEOUT_MS).await;
    assert!(matches!(deleted[..], [Err(AdminError::InvalidRequest(_))]), "{deleted:?}");
    cluster
        .client
        .multi(vec![Write::Delete { path: "/kafka-acl/Topic/payroll".into(), version: -1 }])
        .await
        .unwrap();
    broker.until(|view| may_read(view, "ann", "payroll") && may_read(view, "bob", "payroll")).await;

    // After a restart, the ACLs are loaded before any client is served.
    let (cluster, broker) = cluster.restart(broker).await;
    let view = broker.controller.view();
    assert!(
        may_read(&view, "ann", "orders")
            && may_read(&view, "bob", "payments")
            && !may_read(&view, "bob", "orders")
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scram_credentials_are_znodes() {
    let (cluster, broker) = start(&[]).await;
    let config = |pairs: &str| format!(r#"{{"version":1,"config":{{{pairs}}}}}"#);
    let good = config(&format!(r#""SCRAM-SHA-256":"{CREDENTIAL}","producer_byte_rate":"1024""#));
    cluster.write("/config/users/a%20b%2Ac", Some(&good)).await;
    let has = |view: &ClusterView, mechanism| {
        view.access.credential(mechanism, "a b*c").map(|known| known.to_text())
    };
    let view = broker.until(|view| has(view, ScramMechanism::Sha256).is_some()).await;
    assert_eq!(has(&view, ScramMechanism::Sha256).as_deref(), Some(CREDENTIAL));
    assert_eq!(has(&view, ScramMechanism::Sha512), None);
    let users: Vec<_> =
        view.access.scram_users().map(|(user, known)| (user.to_owned(), known.count())).collect();
    assert_eq!(users, [("a b*c".to_owned(), 1)]);
    assert!(!format!("{view:?}").contains("dY8eCBew"), "the view's debug output contains no key");

    // An invalid credential authenticates no client, not even with the old password.
    cluster.write("/config/users/a%20b%2Ac", Some(&config(r#""SCRAM-SHA-256":"salt=x""#))).await;
    broker.until(|view| has(view, ScramMechanism::Sha256).is_none()).await;
    cluster.write("/config/users/a%20b%2Ac", Some(&good)).await;
    broker.until(|view| has(view, ScramMechanism::Sha256).is_some()).await;
    cluster.write("/config/users/a%20b%2Ac", Some("no json")).await;
    broker.until(|view| view.access.scram_users().next().is_none()).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_rejects_outdated_writes_and_invalid_znodes_make_no_copy_writable() {
    let (cluster, broker) = start(&[]).await;
    let (controller, record) = (&broker.controller, LinkRecord::default());
    let outdated = controller.create_link(&record).await.unwrap();
    let following = LinkRecord { state: LinkState::Following, ..record.clone() };
    let link = controller.update_link(&outdated, &following).await.unwrap();
    let topics = [("t".into(), Some(LinkedTopic::default()))];
    assert!(controller.update_link(&outdated, &record).await.is_err());
    assert!(controller.update_linked_topics(&outdated, &topics).await.is_err());
    assert!(controller.delete_link(&outdated).await.is_err());
    controller.update_linked_topics(&link, &topics).await.unwrap();

    cluster.write(layout::LINK, Some("no json")).await;
    cluster.write(&layout::linked_topic_path("t"), Some("no json")).await;
    let view = broker.until(|view| view.link.as_ref().is_some_and(|link| link.holds("t"))).await;
    assert!(view.link.as_ref().unwrap().mirrors("t"));
    let (cluster, broker) = cluster.restart(broker).await;
    assert!(broker.controller.view().link.as_ref().unwrap().mirrors("t"));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_failover_epoch_never_decreases_and_survives_a_restart() {
    let (cluster, broker) = start(&[]).await;
    let id = broker.controller.view().cluster_id.clone();
    for (epoch, expected) in [(0, 0), (9, 9), (7, 9)] {
        broker.controller.store_failover_epoch(epoch).await.unwrap();
        assert_eq!(broker.controller.view().failover_epoch(), expected);
    }
    let (cluster, broker) = cluster.restart(broker).await;
    let view = broker.controller.view();
    assert_eq!((&view.cluster_id, view.failover_epoch()), (&id, 9));
    cluster.stop().await;
}
