//! Tests how long a cluster link's local group exists without offsets.
use super::Bench;
use crate::machine::Machine;
use controller::link::LinkView;
use std::sync::Arc;

const RETENTION_MS: u64 = 60_000;

/// A group with one offset, on a cluster whose link has this expression for local groups.
fn committed(local_groups: &str) -> Bench {
    let mut bench = Bench::new(&[("offsets.retention.minutes", "1")]);
    let mut link = LinkView::default();
    link.record.local_groups = Some(local_groups.to_owned());
    link.local_group_pattern = link.record.group_pattern().unwrap();
    bench.view.link = Some(Arc::new(link));
    bench.topic("t", 1);
    bench.commit("", -1, "t", 0).unwrap();
    bench
}

fn remove_offsets(bench: &mut Bench) {
    bench.step(|entry, _, effects| entry.forget_topics(|_| true, effects));
}

/// Runs the expiration after `ms`, and then loads the group from the compacted log.
fn exists_after(bench: &mut Bench, ms: u64) -> bool {
    bench.pass(ms);
    bench.step(|entry, context, effects| entry.expire(context, effects));
    bench.fail_over();
    !bench.entry.is_vacant()
}

#[test]
fn only_a_local_group_survives_the_compaction_of_its_last_offset() {
    for (local_groups, exists) in [("g", true), ("other", false)] {
        let mut bench = committed(local_groups);
        remove_offsets(&mut bench);
        assert_eq!(!bench.load(bench.log.len(), false).is_vacant(), exists);
        assert_eq!(exists_after(&mut bench, 1), exists);
    }
}

#[test]
fn a_local_group_expires_one_retention_period_after_it_has_lost_its_offsets() {
    let mut bench = committed("g");
    bench.pass(RETENTION_MS - 1);
    remove_offsets(&mut bench);
    assert!(exists_after(&mut bench, 1));
    let records = bench.log.len();
    assert!(exists_after(&mut bench, RETENTION_MS - 1));
    assert_eq!(bench.log.len(), records, "the time is recorded once");
    assert!(!exists_after(&mut bench, 1));
}

#[test]
fn a_local_group_outlives_its_expired_offsets() {
    let mut bench = committed("g");
    assert!(exists_after(&mut bench, RETENTION_MS));
    assert!(bench.entry.offsets.is_empty());
    assert!(!exists_after(&mut bench, RETENTION_MS));
}

#[test]
fn a_deleted_local_group_does_not_return() {
    let mut bench = committed("g");
    assert_eq!(bench.step(|entry, _, effects| entry.delete(effects)), Some(Ok(())));
    assert!(!exists_after(&mut bench, 1));
}
