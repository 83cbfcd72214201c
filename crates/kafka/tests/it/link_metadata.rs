//! A cluster link with an invalid topic znode, with a recreated topic, with changed settings, in a fail-back, and with delayed requests.
use crate::forwarding::{SMALL, alter, end_offset, errors, following, options, populated};
use crate::requests::TOPIC;
use bytes::Bytes;
use client::Access;
use client::kafka::Kafka;
use controller::admin::{ConfigChanges, ConfigResource, NewTopic};
use controller::layout;
use controller::link::{FailoverReport, LinkRequest, LinkStatus, PromoteOptions, StartOptions};
use ensemble::link::{Promotion, StoredState, TreeRequest};
use ensemble::{Coordinator, Identities, Write};
use kafka_wire::{ApiKey, ErrorCode};
use testkit::kafka::{Node, batch};
use testkit::{until, wait_until};
use tokio::time::Instant;
use uuid::Uuid;

/// Replaces the data of the topic's znode, and returns the previous data.
async fn replace_znode(node: &Node, data: Option<Bytes>) -> Option<Bytes> {
    let path = layout::topic_path(TOPIC);
    let (previous, _) = node.tree.get(&path).await.unwrap().unwrap();
    node.tree.multi(vec![Write::Set { path, data, version: -1 }]).await.unwrap();
    previous
}

/// Returns the node, whose view omits the topic, and the valid data of the znode.
async fn restart_with_invalid_znode(node: Node) -> (Node, Option<Bytes>) {
    let valid = replace_znode(&node, Some(Bytes::from_static(b"no json"))).await;
    let node = node.restart(SMALL).await;
    assert!(node.controller.view().unreadable.contains(TOPIC));
    (node, valid)
}

fn topic_id(node: &Node, topic: &str) -> Option<Uuid> {
    node.controller.view().topic(topic).map(|it| it.id)
}

async fn set_retention(node: &Node, topic: &str, ms: i64) {
    let (resource, value) = (ConfigResource::Topic(topic.to_owned()), ms.to_string());
    let pairs = [("retention.ms", Some(value.as_str()))];
    node.controller
        .alter_configs(&resource, ConfigChanges::Replacement(&pairs), false, 30_000)
        .await
        .unwrap();
}

fn retention_ms(node: &Node, topic: &str) -> Option<i64> {
    node.controller.view().topic(topic).map(|it| it.config.retention_ms)
}

/// A retention above the default.
const YEAR_MS: i64 = 365 * 86_400_000;

#[tokio::test]
async fn a_record_is_not_written_back_before_a_longer_retention() {
    let (source, target) = following(&[], None).await;
    alter(&target, LinkRequest::Promote(PromoteOptions { quiet_ms: 0, ..Default::default() })).await.unwrap();
    // Each record arrives soon after a round of the metadata, so the next change is made long before the next round.
    for years in 1..=3 {
        set_retention(&target, TOPIC, years * YEAR_MS).await;
        until(|| async {
            !target.client().await.produce(TOPIC, 0, batch(&["c"])).await.error_code.is_error()
        })
        .await;
        wait_until(|| end_offset(&source, TOPIC) == 2 + years).await;
        assert_eq!(retention_ms(&source, TOPIC), Some(years * YEAR_MS));
    }
    tokio::join!(target.stop(), source.stop());
}

async fn link_status(target: &Node) -> LinkStatus {
    let json = alter(target, LinkRequest::Status).await.unwrap();
    layout::decode("status", "", json.as_bytes()).unwrap()
}

/// Waits until the status says that the copy has the metadata that the original has now.
async fn wait_for_metadata(target: &Node) {
    let began = Instant::now();
    until(|| async {
        let elapsed_ms = began.elapsed().as_millis() as i64;
        let status = link_status(target).await;
        // The server's clock has a resolution of 1 ms.
        status.exact_metadata_lag_ms.is_some_and(|lag_ms| lag_ms + 1 < elapsed_ms)
    })
    .await;
}

#[tokio::test]
async fn the_lag_of_the_metadata_covers_more_topics_than_one_request_has() {
    let (source, target) = following(&[], None).await;
    let (names, mut client): (Vec<String>, _) =
        ((0..=200).map(|it| format!("many-{it:03}")).collect(), source.client().await);
    for name in &names {
        client.create_topic(name, 1).await;
    }
    drop(client);
    wait_for_metadata(&target).await;
    // These two are in different requests.
    let changed = [names[0].as_str(), names[200].as_str()];
    for name in changed {
        set_retention(&source, name, YEAR_MS).await;
    }
    wait_for_metadata(&target).await;
    assert_eq!(changed.map(|name| retention_ms(&target, name)), [Some(YEAR_MS); 2]);

    alter(&target, LinkRequest::Promote(PromoteOptions { quiet_ms: 0, ..Default::default() })).await.unwrap();
    wait_for_metadata(&target).await;
    for name in changed {
        set_retention(&target, name, 2 * YEAR_MS).await;
    }
    wait_for_metadata(&target).await;
    assert_eq!(changed.map(|name| retention_ms(&source, name)), [Some(2 * YEAR_MS); 2]);
    tokio::join!(target.stop(), source.stop());
}

/// Stops the source and restarts the standby, so that its controller knows only what is stored.
async fn restart_without_source(source: Node, target: Node) -> Node {
    source.stop().await;
    let target = target.restart(SMALL).await;
    until(|| async { alter(&target, LinkRequest::Failover { dry_run: true }).await.is_ok() }).await;
    target
}

async fn fail_over(target: &Node) -> FailoverReport {
    let json = alter(target, LinkRequest::Failover { dry_run: false }).await.unwrap();
    layout::decode("report", "", json.as_bytes()).unwrap()
}

#[tokio::test]
async fn a_failover_names_the_own_topics_whose_names_the_source_may_have_used() {
    let (source, target) = (populated().await, Node::with(SMALL).await);
    for name in ["selected-1", "selected-2", "unselected"] {
        target.client().await.create_topic(name, 1).await;
    }
    let options = StartOptions { topic_filter: Some(format!("{TOPIC}|selected-.*")), ..options(&source) };
    alter(&target, LinkRequest::Start(options)).await.unwrap();
    until(|| async { end_offset(&target, TOPIC) == 2 }).await;
    source.stop().await;
    let report = fail_over(&target).await;
    let lists = report.warnings.iter().filter_map(|it| it.split_once("are not copies: "));
    assert_eq!(lists.map(|(_, names)| names).collect::<Vec<_>>(), ["selected-1, selected-2"]);
    assert!(report.end_offsets.contains_key(TOPIC) && !report.end_offsets.contains_key("selected-1"));
    target.stop().await;
}

/// The topics in each warning about a delayed retention.
fn delayed_topics(warnings: &[String]) -> Vec<&str> {
    let delays = warnings.iter().filter(|it| it.starts_with("a shorter retention"));
    delays.filter_map(|it| it.rsplit(": ").next()).collect()
}

#[tokio::test]
async fn a_new_controller_names_the_topics_with_a_delayed_retention_without_the_source() {
    let (source, target) = following(&[], None).await;
    for name in ["released", "reverted"] {
        source.client().await.create_topic(name, 1).await;
    }
    wait_for_metadata(&target).await;
    for name in [TOPIC, "released", "reverted"] {
        set_retention(&source, name, 86_400_000).await;
    }
    until(|| async {
        let warnings = link_status(&target).await.warnings;
        delayed_topics(&warnings).first().is_some_and(|names| names.split(", ").count() == 3)
    })
    .await;
    let path = layout::linked_topic_path(TOPIC);
    let (_, before) = target.tree.get(&path).await.unwrap().unwrap();

    alter(&target, LinkRequest::Release { topic: "released".to_owned(), recopy: false }).await.unwrap();
    set_retention(&source, "reverted", YEAR_MS).await;
    until(|| async { delayed_topics(&link_status(&target).await.warnings) == [TOPIC] }).await;
    assert_eq!(retention_ms(&target, "released"), Some(86_400_000));
    let (_, after) = target.tree.get(&path).await.unwrap().unwrap();
    assert_eq!(after.version, before.version, "a delay that continues causes no write");

    let target = restart_without_source(source, target).await;
    assert_eq!(delayed_topics(&link_status(&target).await.warnings), [TOPIC]);
    assert_eq!(delayed_topics(&fail_over(&target).await.warnings), [TOPIC]);
    assert!(delayed_topics(&link_status(&target).await.warnings).is_empty());
    target.stop().await;
}

#[tokio::test]
async fn a_new_controller_names_a_released_topic_without_the_source() {
    let (source, target) = following(&[("log.segment.delete.delay.ms", "0")], None).await;
    let new = NewTopic { name: TOPIC.to_owned(), partitions: 2, replication_factor: 1, ..Default::default() };
    // The recent deletion delays the creation of the copy. If that still precedes the pause, the steps are repeated.
    while topic_id(&target, TOPIC).is_some() {
        alter(&target, LinkRequest::Resume).await.unwrap();
        source.controller.delete_topic(TOPIC, None, 30_000).await.unwrap();
        source.controller.create_topic(&new, false, 30_000).await.unwrap();
        let id = topic_id(&source, TOPIC);
        wait_until(|| source.broker.applied().borrow().topic(TOPIC).map(|it| it.id) == id).await;
        wait_until(|| target.controller.view().link.as_ref().unwrap().holds(TOPIC)).await;
        alter(&target, LinkRequest::Release { topic: TOPIC.to_owned(), recopy: false }).await.unwrap();
        alter(&target, LinkRequest::Pause).await.unwrap();
    }
    // The task that removes the copy's directory holds the lock of the data directory, which the restart in this process needs.
    let entries = || std::fs::read_dir(target.dir.path()).unwrap().map(|it| it.unwrap().file_name());
    wait_until(|| !entries().any(|name| name.to_string_lossy().starts_with(&format!("{TOPIC}-")))).await;

    let target = restart_without_source(source, target).await;
    let missing = link_status(&target).await.link.missing_topics;
    assert_eq!(missing.get(TOPIC).map(|it| it.source_partitions), Some(2));
    let report = fail_over(&target).await;
    let incomplete = report.incomplete_partitions.iter().filter(|it| it.topic == TOPIC);
    assert_eq!(incomplete.map(|it| it.partition).collect::<Vec<_>>(), [0, 1]);
    assert!(
        report.warnings.iter().any(|it| it.contains(&format!("partitions of the source's topic {TOPIC}")))
    );
    target.stop().await;
}

#[tokio::test]
async fn a_demotion_accepts_a_topic_whose_creation_at_the_source_was_already_in_progress() {
    let (source, target) = following(&[], None).await;
    alter(&target, LinkRequest::Promote(PromoteOptions { quiet_ms: 0, ..Default::default() })).await.unwrap();
    let new = NewTopic { name: "new".to_owned(), partitions: 1, replication_factor: 1, ..Default::default() };
    // A recent deletion delays the next creation, which stands for the request of an interrupted round.
    source.client().await.create_topic("new", 1).await;
    source.controller.delete_topic("new", None, 30_000).await.unwrap();
    // Metadata responses show the view that the broker has applied, which follows the controller's.
    wait_until(|| source.broker.applied().borrow().topic("new").is_none()).await;
    let request = || LinkRequest::Demote {
        pause_timeout_ms: 30_000,
        accept_data_loss: false,
        passwords_updated: false,
    };
    let demote = async {
        target.controller.create_topic(&new, false, 30_000).await.unwrap();
        alter(&target, request()).await
    };
    let (_first_or_second, demoted) =
        tokio::join!(source.controller.create_topic(&new, false, 30_000), demote);
    demoted.unwrap();
    assert!(topic_id(&source, "new").is_some());
    tokio::join!(target.stop(), source.stop());
}

#[tokio::test]
async fn a_topic_with_an_invalid_znode_does_not_count_as_deleted_after_a_promotion() {
    let (source, target) = following(&[], None).await;
    alter(&target, LinkRequest::Promote(PromoteOptions { quiet_ms: 0, ..Default::default() })).await.unwrap();
    let (target, valid) = restart_with_invalid_znode(target).await;
    // The source gets this topic in a round that has seen the other one.
    target.client().await.create_topic("later", 1).await;
    wait_until(|| topic_id(&source, "later").is_some()).await;
    assert!(target.controller.view().link.as_ref().unwrap().links(TOPIC));
    until(|| async {
        alter(&target, LinkRequest::Status).await.is_ok_and(|it| it.contains("invalid znode"))
    })
    .await;

    replace_znode(&target, valid).await;
    until(|| async { !target.client().await.produce(TOPIC, 0, batch(&["c"])).await.error_code.is_error() })
        .await;
    wait_until(|| end_offset(&source, TOPIC) == 3).await;
    tokio::join!(target.stop(), source.stop());
}

#[tokio::test]
async fn a_copy_with_an_invalid_znode_stays_linked() {
    let (source, target) = following(&[], None).await;
    let (target, _) = restart_with_invalid_znode(target).await;
    let controller = &target.controller;
    source.controller.delete_topic(TOPIC, None, 30_000).await.unwrap();
    source.client().await.create_topic("later", 1).await;
    wait_until(|| topic_id(&target, "later").is_some()).await;
    assert!(controller.view().link.as_ref().unwrap().holds(TOPIC));

    tokio::join!(target.stop(), source.stop());
}

#[tokio::test]
async fn an_empty_predecessor_that_cannot_be_deleted_is_reused_only_if_no_group_has_an_offset_in_it() {
    let no_deletion: &[(&str, &str)] = &[("delete.topic.enable", "false")];
    for has_offset in [false, true] {
        let (source, target) = (Node::with(&[SMALL, no_deletion].concat()).await, Node::with(SMALL).await);
        source.client().await.create_topic(TOPIC, 1).await;
        source.coordinators.groups().find("").await.expect("a coordinator");
        source.coordinators.transactions().find("").await.expect("a coordinator");
        if has_offset {
            until(|| async { errors(&source, ApiKey::OffsetCommit, 8).await == [ErrorCode::NONE] }).await;
        }
        alter(&target, LinkRequest::Start(options(&source))).await.unwrap();
        let promote = PromoteOptions { quiet_ms: 0, ..Default::default() };
        alter(&target, LinkRequest::Promote(promote)).await.unwrap();
        target.controller.delete_topic(TOPIC, None, 30_000).await.unwrap();
        until(|| async { errors(&target, ApiKey::CreateTopics, 7).await == [ErrorCode::NONE] }).await;
        until(|| async {
            !target.client().await.produce(TOPIC, 0, batch(&["a"])).await.error_code.is_error()
        })
        .await;
        if has_offset {
            wait_until(|| target.controller.view().link.as_ref().unwrap().holds(TOPIC)).await;
            assert_eq!(end_offset(&source, TOPIC), 0);
        } else {
            wait_until(|| end_offset(&source, TOPIC) == 1).await;
        }
        tokio::join!(target.stop(), source.stop());
    }
}

#[tokio::test]
async fn only_a_topic_that_a_failback_creates_records_its_start() {
    let (source, target) = following(&[], None).await;
    let failback_ms = |node: &Node, topic: &str| node.controller.view().topic(topic).unwrap().failback_ms;
    assert_eq!(failback_ms(&target, TOPIC), None);
    alter(&target, LinkRequest::Failover { dry_run: false }).await.unwrap();
    target.client().await.create_topic("later", 1).await;
    let start =
        StartOptions { failback: true, accept_data_loss: true, ..crate::forwarding::zoolog_options(&target) };
    alter(&source, LinkRequest::Start(start)).await.unwrap();
    wait_until(|| topic_id(&source, "later").is_some()).await;
    let started_ms = source.controller.view().link.as_ref().unwrap().started_ms;
    assert_eq!([TOPIC, "later"].map(|topic| failback_ms(&source, topic)), [None, Some(started_ms)]);
    tokio::join!(target.stop(), source.stop());
}

#[tokio::test]
async fn a_delayed_request_of_an_earlier_promotion_neither_sets_nor_removes_the_fence() {
    let source = Node::start().await;
    let (ensemble, auth) = (source.node.ensemble(), Identities::default());
    let promotion = |generation| Promotion { cluster_id: "standby".to_owned(), generation };
    for (request, is_accepted, expected) in [
        (TreeRequest::Unfence(promotion(1)), true, (1, false)),
        (TreeRequest::Fence(promotion(1)), false, (1, false)),
        (TreeRequest::Fence(promotion(2)), true, (2, true)),
        (TreeRequest::Unfence(promotion(1)), true, (2, true)),
        (TreeRequest::Unfence(promotion(2)), true, (2, false)),
        (TreeRequest::Fence(promotion(1)), false, (2, false)),
    ] {
        assert_eq!(history::link::serve(ensemble, &auth, request).await.is_ok(), is_accepted);
        let fence = ensemble.read(|view| StoredState::of(view.tree())).state.fence.unwrap();
        assert_eq!((fence.promotion.generation, fence.is_active), expected);
    }
    source.stop().await;
}

#[tokio::test]
async fn a_delayed_deletion_at_the_source_leaves_the_next_topic_of_that_name() {
    let source = Node::start().await;
    let kafka = Kafka::new(vec![net::parse_address(&source.address.to_string()).unwrap()], Access::default());
    source.client().await.create_topic(TOPIC, 1).await;
    let described = kafka.cluster_with(&[TOPIC]).await.unwrap();
    let first = described.topic(TOPIC).unwrap();
    kafka.delete_topic_by_id(first).await.unwrap();
    assert_eq!(topic_id(&source, TOPIC), None);

    source.client().await.create_topic(TOPIC, 1).await;
    assert!(kafka.delete_topic_by_id(first).await.is_err_and(|error| error.is_missing()));
    assert!(topic_id(&source, TOPIC).is_some_and(|id| id != first.id));
    source.stop().await;
}
