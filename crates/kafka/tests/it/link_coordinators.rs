//! A switch while a partition of a coordinator's topic has no leader. ListGroups and ListTransactions then omit its entries.
use crate::forwarding::{SMALL, alter, end_offset, following, options, populated};
use crate::requests::TOPIC;
use crate::transactions::Writer;
use controller::link::{LinkRequest, LinkState, PromoteOptions, StartOptions};
use controller::view::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use std::path::Path;
use testkit::kafka::Node;
use testkit::{until, wait_until};

/// Restarts a node without the only replica of a topic's first partition.
async fn take_offline(node: Node, topic: &str) -> Node {
    let remove = |data: &Path| std::fs::remove_dir_all(data.join(format!("{topic}-0"))).unwrap();
    let node = node.reopen_after(SMALL, remove).await.serve().await;
    wait_until(|| {
        let view = node.broker.applied().borrow().clone();
        view.partition(topic, 0).unwrap().leader < 0 && view.partition(TOPIC, 0).unwrap().leader >= 0
    })
    .await;
    node
}

fn link_state(node: &Node) -> LinkState {
    node.controller.view().link.as_ref().unwrap().state
}

/// Starts a link that polls offsets, and waits until a promotion fails for that reason.
async fn assert_promotion_fails(source: Node, reason: &str) {
    let target = Node::with(SMALL).await;
    alter(&target, LinkRequest::Start(StartOptions { poll_offsets: true, ..options(&source) }))
        .await
        .unwrap();
    wait_until(|| end_offset(&target, TOPIC) == end_offset(&source, TOPIC)).await;
    until(|| async {
        let options = PromoteOptions { quiet_ms: 0, pause_timeout_ms: 2_000, ..Default::default() };
        alter(&target, LinkRequest::Promote(options)).await.unwrap_err().contains(reason)
    })
    .await;
    assert_eq!(link_state(&target), LinkState::Following);
    tokio::join!(target.stop(), source.stop());
}

#[tokio::test]
async fn a_demotion_without_a_group_coordinator_needs_consent() {
    let (source, target) = following(&[], None).await;
    alter(&target, LinkRequest::Promote(PromoteOptions { quiet_ms: 0, ..Default::default() })).await.unwrap();
    let target = take_offline(target, OFFSETS_TOPIC).await;
    let demote = |accept_data_loss| {
        alter(
            &target,
            LinkRequest::Demote { pause_timeout_ms: 6_000, accept_data_loss, passwords_updated: false },
        )
    };
    until(|| async { demote(false).await.unwrap_err().contains("their offsets cannot be written back") })
        .await;
    assert_eq!(link_state(&target), LinkState::Promoted);
    base::marks::assert_reached("link.demotion_lacks_coordinator");

    let response = demote(true).await.unwrap();
    assert!(response.contains("some groups cannot be listed"), "{response}");
    assert_eq!(link_state(&target), LinkState::Forwarding);
    tokio::join!(target.stop(), source.stop());
}

#[tokio::test]
async fn a_promotion_with_polled_offsets_needs_every_group_coordinator() {
    let source = take_offline(populated().await, OFFSETS_TOPIC).await;
    assert_promotion_fails(source, "__consumer_offsets-0 has no leader at the source").await;
}

#[tokio::test]
async fn a_promotion_with_polled_offsets_needs_every_transaction_coordinator() {
    let source = populated().await;
    drop(Writer::new(source.client().await, "writer", false, 60_000).await);
    let source = take_offline(source, TRANSACTIONS_TOPIC).await;
    assert_promotion_fails(source, "topic __transaction_state: partition 0 has no leader").await;
}
