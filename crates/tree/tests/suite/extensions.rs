//! The limits of recursive removal, and its view of pending changes. `properties` compares the rest with the model.

use tree::{ExtensionOp, Op, REMOVED_ZNODES_MAX, Request, TreeError};

use crate::bench::{Bench, create, delete, op, path};

fn remove_all(root: &str) -> Op {
    ExtensionOp::RemoveRecursive { path: path(root), limit: u32::MAX }.into()
}

fn bench_with(root: &str, children: usize) -> Bench {
    let mut bench = Bench::new();
    bench.create(root);
    let creates = (0..children).map(|child| create(&format!("{root}/{child}")));
    bench.run(Request::Multi(creates.collect())).expect("new znodes");
    bench
}

#[test]
fn the_removals_of_one_request_share_the_znode_limit() {
    let mut bench = bench_with("/a", REMOVED_ZNODES_MAX - 1);
    bench.create("/b");
    for first in [remove_all("/b"), create("/a/more")] {
        assert_eq!(bench.run(Request::Multi(vec![first, remove_all("/a")])).err(), Some(TreeError::NotEmpty));
        assert!(bench.pending.is_empty());
    }
    assert_eq!(bench.run(op(remove_all("/a"))).unwrap().0.txn.changes.len(), REMOVED_ZNODES_MAX);
}

#[test]
fn long_paths_reach_the_byte_limit() {
    let root = format!("/{}", "a".repeat(100_000));
    assert_eq!(bench_with(&root, 42).run(op(remove_all(&root))).err(), Some(TreeError::NotEmpty));
}

#[test]
fn a_removal_includes_children_that_are_not_applied_yet() {
    let mut bench = bench_with("/a", 2);
    for pending in [delete("/a/0", -1), delete("/a/1", -1), create("/a/1"), create("/a/1/x"), create("/a/2")]
    {
        bench.prepare(None, &[], &op(pending)).unwrap();
    }
    let ops = vec![remove_all("/a"), create("/a"), create("/a/0"), remove_all("/a")];
    let (prepared, _) = bench.run(Request::Multi(ops)).unwrap();
    let paths: Vec<&str> = prepared.txn.changes.iter().map(|change| &**change.path().unwrap()).collect();
    assert_eq!(paths, ["/a/1/x", "/a/2", "/a/1", "/a", "/a", "/a/0", "/a/0", "/a"]);
}

#[test]
fn a_protected_descendant_prevents_the_removal() {
    let mut bench = bench_with("/a", 3);
    bench.options.protection = Some(|_, path, _| path == "/a/1");
    assert_eq!(bench.run(op(remove_all("/a"))).err(), Some(TreeError::NoAuth));
    assert!(bench.pending.is_empty());
    bench.run_as(None, &[tree::AuthId::superuser()], op(remove_all("/a"))).unwrap();
}
