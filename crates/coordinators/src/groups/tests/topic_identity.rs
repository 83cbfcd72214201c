//! Tests of offsets whose topic ID is not the current one: copies from a cluster link, and offsets of transactions.
use super::{Bench, GROUP};
use crate::groups::entry::Entry;
use crate::groups::records::{GroupRecord, OffsetValue};
use crate::groups::topic_identity::TopicIdentity;
use crate::machine::{Machine, RecordPosition};
use controller::link::{LinkView, LinkedTopic};
use controller::view::TopicView;
use std::collections::HashSet;
use std::sync::Arc;
use uuid::Uuid;

/// Applies a commit that a cluster has made in the topic "t".
fn commit(bench: &mut Bench, cluster_id: &str, topic_id: Uuid, producer_id: Option<i64>) {
    let mut view = bench.view.clone();
    view.cluster_id = cluster_id.into();
    let identity = TopicIdentity::new(&view, topic_id, 0);
    let value = OffsetValue {
        offset: 7,
        leader_epoch: -1,
        metadata: "".into(),
        committed_at: 0,
        expires_at: None,
        identity,
    };
    let record =
        GroupRecord::Offset { group_id: GROUP.into(), topic: "t".into(), partition: 0, value: Some(value) };
    // A transaction's record follows the others.
    let origin = RecordPosition { offset: i64::from(producer_id.is_some()), producer_id, now: bench.now };
    bench.entry.apply(record, origin);
}

fn west() -> (Bench, Uuid) {
    let mut bench = Bench::new(&[]);
    bench.view.cluster_id = "west".into();
    let topic_id = bench.topic("t", 1);
    (bench, topic_id)
}

fn has_offset_after_check(bench: &mut Bench) -> bool {
    bench.step(Entry::check_topic_identities);
    bench.entry.valid_offsets(&bench.view).count() == 1
}

#[test]
fn another_clusters_offset_is_valid_until_this_cluster_replaces_the_topic() {
    let (mut bench, _) = west();
    commit(&mut bench, "east", Uuid::from_u128(99), None);
    assert!(has_offset_after_check(&mut bench));
    assert!(has_offset_after_check(&mut bench));
    assert_eq!(bench.log.len(), 1, "it is written again only once");
    bench.delete_topic("t");
    bench.topic("t", 1);
    assert!(!has_offset_after_check(&mut bench));
    assert!(bench.entry.offsets.is_empty());
}

#[test]
fn a_copied_offset_applies_to_an_unlinked_topic_only_if_that_has_the_same_id_and_the_partition() {
    for (is_linked, has_same_id, partitions, is_valid) in [
        (false, true, 1, true),
        (false, false, 1, false),
        (false, true, 0, false),
        (true, false, 1, true),
        (true, true, 0, true),
    ] {
        let (mut bench, topic_id) = west();
        bench.topic("t", partitions);
        let mut link = LinkView::default();
        link.record.copies_coordinators = true;
        if is_linked {
            link.topics.insert("t".into(), Arc::default());
        }
        bench.view.link = Some(Arc::new(link));
        commit(&mut bench, "east", if has_same_id { topic_id } else { Uuid::from_u128(99) }, None);
        assert_eq!(has_offset_after_check(&mut bench), is_valid, "{is_linked} {has_same_id} {partitions}");
    }
}

#[test]
fn a_commit_is_unrelated_to_a_copy_only_if_it_has_neither_of_its_topic_ids() {
    let (mut bench, copy_id) = west();
    let (source_id, other_id) = (Uuid::from_u128(98), Uuid::from_u128(99));
    for (known_id, committed_in, expected) in [
        (Some(source_id), other_id, true),
        (Some(source_id), source_id, false),
        (Some(source_id), copy_id, false),
        (None, other_id, false),
    ] {
        let mut link = LinkView::default();
        let topic = LinkedTopic { source_id: known_id.map(log::id::format_id), ..LinkedTopic::default() };
        link.topics.insert("t".into(), Arc::new(topic));
        bench.view.link = Some(Arc::new(link));
        let identity = TopicIdentity::new(&bench.view, committed_in, 0).unwrap();
        assert_eq!(identity.is_unrelated_to_copy(&bench.view, "t"), expected);
    }
}

#[test]
fn an_offset_that_returns_with_its_topic_in_a_failback_is_valid() {
    let (mut bench, topic_id) = west();
    let mut link = LinkView::default();
    link.record.copies_coordinators = true;
    let topic = LinkedTopic { source_id: Some(log::id::format_id(topic_id)), ..LinkedTopic::default() };
    link.topics.insert("t".into(), Arc::new(topic));
    bench.view.link = Some(Arc::new(link));
    commit(&mut bench, "west", Uuid::from_u128(99), None);
    assert!(has_offset_after_check(&mut bench));
    bench.view.link = None;
    assert!(has_offset_after_check(&mut bench));
}

#[test]
fn a_commit_from_before_a_failback_is_valid_although_the_link_is_removed_before_the_load() {
    // The commit has the time 0.
    for (failback_ms, is_valid) in [(Some(1), true), (Some(-1), false), (None, false)] {
        let (mut bench, _) = west();
        let topic = TopicView { failback_ms, ..TopicView::clone(bench.view.topic("t").unwrap()) };
        bench.view.topics.insert("t".into(), Arc::new(topic));
        commit(&mut bench, "west", Uuid::from_u128(99), None);
        assert_eq!(has_offset_after_check(&mut bench), is_valid, "{failback_ms:?}");
    }
}

#[test]
fn a_transaction_keeps_its_offset_only_in_the_current_topic() {
    for is_current in [true, false] {
        let (mut bench, topic_id) = west();
        let earlier = Uuid::from_u128(99);
        commit(&mut bench, "west", earlier, None);
        commit(&mut bench, "west", if is_current { topic_id } else { earlier }, Some(5));
        assert!(!has_offset_after_check(&mut bench));
        bench.entry.decided(5, true);
        assert_eq!(has_offset_after_check(&mut bench), is_current);
    }
}

#[test]
fn a_deletion_keeps_the_offsets_of_the_successor() {
    let deleted_id = Uuid::from_u128(99);
    // Whether the committed and the staged offset are the successor's, and whether an offset is valid after the transaction.
    for (committed, staged, is_valid) in [
        (Some(true), None, true),
        (None, Some(true), true),
        (Some(false), Some(true), true),
        (Some(false), None, false),
        (Some(false), Some(false), false),
    ] {
        let (mut bench, successor_id) = west();
        for (is_current, producer_id) in [(committed, None), (staged, Some(5))] {
            let Some(is_current) = is_current else { continue };
            commit(&mut bench, "west", if is_current { successor_id } else { deleted_id }, producer_id);
        }
        let deleted = HashSet::from([Arc::from("t")]);
        bench.step(|entry, context, effects| entry.forget_deleted_topics(&deleted, context.view, effects));
        assert_eq!(bench.entry.offsets.is_empty(), !is_valid, "{committed:?} {staged:?}");
        bench.entry.decided(5, true);
        assert_eq!(has_offset_after_check(&mut bench), is_valid, "{committed:?} {staged:?}");
    }
}
