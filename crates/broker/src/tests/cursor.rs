//! The cursor over the local log: its range, its fences and its verification.
use super::cluster::{TestCluster, record};
use crate::requests::Acks;
use crate::{Cursor, CursorError, ErrorCode, RequiredRole};
use base::Workers;
use log::LogError;
use std::os::unix::fs::FileExt;

/// Nodes 1 and 2 with five batches of one record.
async fn with_records() -> TestCluster {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    for _ in 0..5 {
        assert_eq!(cluster.produce(1, Acks::All, record(&"x".repeat(3000))).await.error, ErrorCode::NONE);
    }
    cluster.until("the follower has the high watermark", || cluster.high_watermark(2) == 5).await;
    cluster
}

async fn next_offsets(cursor: &mut Cursor<'_>, max_bytes: usize) -> Result<Vec<i64>, CursorError> {
    let batches = cursor.read(max_bytes).await?.into_iter().flat_map(|read| read.batches);
    Ok(batches.map(|batch| batch.header().base_offset).collect())
}

#[tokio::test(start_paused = true)]
async fn a_cursor_reads_its_range_until_the_role_changes() {
    let cluster = with_records().await;
    let [leader, follower] = [1, 2].map(|id| cluster.broker(id).partition_for_test("t", 0));
    let epoch = leader.check_leader(-1).unwrap();
    let mut cursors = Vec::new();
    for (replica, fence) in [
        (&leader, RequiredRole::Leader(epoch)),
        (&leader, RequiredRole::LeaderSince(leader.leading_since())),
        (&follower, RequiredRole::Follower(epoch)),
    ] {
        let mut cursor = Cursor::new(replica, 1..4, fence, Workers::Tasks);
        assert_eq!(next_offsets(&mut cursor, 1).await.unwrap(), [1]);
        assert_eq!(next_offsets(&mut cursor, 1 << 20).await.unwrap(), [2, 3]);
        assert!(cursor.read(1).await.unwrap().is_none());
        let uncommitted = Cursor::new(replica, 0..6, fence, Workers::Tasks).read(1).await;
        assert!(matches!(uncommitted, Err(CursorError::Fenced(ErrorCode::OFFSET_NOT_AVAILABLE))));
        cursors.push(Cursor::new(replica, 0..5, fence, Workers::Tasks));
    }
    // The original roles in later epochs do not satisfy the fences either.
    for new_leader in [2, 1] {
        cluster.elect(new_leader, &[1, 2]).await;
        for cursor in &mut cursors {
            assert!(matches!(cursor.read(1).await, Err(CursorError::Fenced(_))));
            assert_eq!(cursor.position(), 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_batch_is_an_error_instead_of_the_end() {
    let cluster = with_records().await;
    let path = cluster.path(1).join("t-0/00000000000000000000.log");
    std::fs::OpenOptions::new().write(true).open(path).unwrap().write_all_at(b"y", 7500).unwrap();
    let leader = cluster.broker(1).partition_for_test("t", 0);
    let mut cursor =
        Cursor::new(&leader, 2..5, RequiredRole::LeaderSince(leader.leading_since()), Workers::Tasks);
    let read = cursor.read(1 << 20).await;
    assert!(matches!(read, Err(CursorError::Log(LogError::Corrupt { .. }))), "{read:?}");
}
