//! Marks and tombstones in a directory.
use super::directory;
use crate::Mark;
use uuid::Uuid;

fn mark(history: u16, sequence: u64, token: &str) -> Mark {
    Mark { history, sequence, token: token.to_owned() }
}

#[tokio::test]
async fn a_delayed_writer_neither_replaces_nor_deletes_a_newer_mark() {
    let root = tempfile::tempdir().unwrap();
    let store = directory(root.path(), &[]).unwrap();
    let (oldest, delayed, newest) = (mark(0, 0, "a"), mark(0, 8, "b"), mark(1, 0, "c"));
    assert!(store.put_mark(&oldest).await.unwrap() && store.put_mark(&newest).await.unwrap());
    assert!(!store.put_mark(&mark(1, 0, "other")).await.unwrap());
    assert!(!store.put_mark(&delayed).await.unwrap());
    store.prune_marks(&delayed).await.unwrap();
    assert_eq!(store.mark(oldest.position()).await.unwrap(), None);
    assert_eq!(store.newest_mark().await.unwrap(), Some(newest));
}

#[tokio::test]
async fn a_tombstone_applies_only_in_its_own_history() {
    let root = tempfile::tempdir().unwrap();
    let (store, id) = (directory(root.path(), &[]).unwrap(), Uuid::from_u128(7));
    store.put_tombstone(1, id).await.unwrap();
    assert_eq!(store.tombstones(1).await.unwrap(), [id]);
    for other in [0, 2, 10] {
        assert!(store.tombstones(other).await.unwrap().is_empty());
    }
}
