//! Tests of groups that a cluster link has copied from a source at which their topic has another ID.
use super::Bench;
use super::consumer::{Consumer, settle};
use super::streams::{self, Thread};
use crate::groups::modern::SourceIds;
use controller::link::{LinkView, LinkedTopic};
use log::id::format_id;
use std::sync::Arc;
use uuid::Uuid;

/// Gives the topic "t" a new ID and this number of partitions, and links it to its previous ID. Returns the new ID.
fn link_with_new_id(bench: &mut Bench, partitions: usize) -> Uuid {
    let source_id = Some(format_id(bench.view.topic("t").unwrap().id));
    bench.delete_topic("t");
    let id = bench.topic("t", partitions);
    let topic = LinkedTopic { source_id, local_id: Some(format_id(id)), ..LinkedTopic::default() };
    let mut link = LinkView::default();
    link.topics.insert("t".into(), Arc::new(topic));
    bench.view.link = Some(Arc::new(link));
    id
}

/// Loads the group as after a promotion, and returns how many records that has written.
fn load_and_translate(bench: &mut Bench) -> usize {
    let (ids, before) = (SourceIds::of(&bench.view).unwrap(), bench.log.len());
    bench.fail_over();
    bench.step(|entry, context, effects| {
        effects.records.extend(entry.kind.translate_topic_ids(&entry.id, &ids, context.view));
    });
    bench.log.len() - before
}

/// A standby shows its own topic ID to the members whose heartbeats it forwards.
fn use_id(member: &mut Consumer, id: Uuid) {
    member.owned = member.owned.iter().map(|(_, index)| (id, *index)).collect();
}

#[test]
fn consumers_keep_their_epochs_and_partitions_during_a_revocation() {
    let mut bench = Bench::new(&[]);
    bench.topic("t", 4);
    let (mut a, mut b) = (Consumer::new("a", &["t"]), Consumer::new("b", &["t"]));
    a.beat(&mut bench).unwrap();
    b.beat(&mut bench).unwrap();
    a.beat(&mut bench).unwrap();
    let id = link_with_new_id(&mut bench, 4);
    use_id(&mut a, id);
    assert!(load_and_translate(&mut bench) > 0);
    assert_eq!(load_and_translate(&mut bench), 0);

    b.beat(&mut bench).unwrap();
    a.beat(&mut bench).unwrap();
    assert_eq!((a.epoch, a.indexes(), b.epoch, b.indexes()), (2, vec![0, 1], 3, vec![]));
    a.revoke_unassigned();
    settle(&mut bench, &mut [&mut a, &mut b]);
    assert_eq!((a.epoch, b.epoch), (3, 3));
    assert_eq!(Vec::from_iter(b.assigned), [(id, 2), (id, 3)]);
}

#[test]
fn partitions_that_the_source_has_not_assigned_yet_begin_a_new_epoch() {
    let mut bench = Bench::new(&[]);
    bench.topic("t", 1);
    let mut a = Consumer::new("a", &["t"]);
    settle(&mut bench, &mut [&mut a]);
    use_id(&mut a, link_with_new_id(&mut bench, 2));
    load_and_translate(&mut bench);
    a.beat(&mut bench).unwrap();
    assert_eq!((a.epoch, a.indexes()), (3, vec![0, 1]));
}

#[test]
fn a_streams_member_keeps_its_epoch() {
    let mut bench = Bench::new(&[]);
    bench.word_count_topics(2);
    let mut thread = Thread::new("a", 1);
    streams::settle(&mut bench, &mut [&mut thread]);
    let epoch = thread.epoch;
    link_with_new_id(&mut bench, 2);
    assert_eq!(load_and_translate(&mut bench), 1);
    streams::settle(&mut bench, &mut [&mut thread]);
    assert_eq!(thread.epoch, epoch);
}

#[test]
fn a_topic_that_was_recreated_here_is_not_translated() {
    let mut bench = Bench::new(&[]);
    bench.topic("t", 1);
    link_with_new_id(&mut bench, 1);
    assert!(SourceIds::of(&bench.view).is_some());
    bench.delete_topic("t");
    bench.topic("t", 1);
    assert!(SourceIds::of(&bench.view).is_none());
}
