//! Compaction retains the tombstones that another replica may lack.
use super::WALL_START_MS;
use super::cluster::TestCluster;
use crate::ErrorCode;
use crate::requests::Acks;
use controller::Lease;
use log::{Batch, BatchBuilder, Scratch};
use tokio::sync::watch;

async fn put(cluster: &TestCluster, key: &str, value: Option<&str>) {
    let mut builder = BatchBuilder::new(0);
    builder.append(WALL_START_MS, Some(key.as_bytes()), value.map(str::as_bytes), &[]).unwrap();
    let records = builder.build().unwrap().to_bytes();
    assert_eq!(cluster.produce(1, Acks::All, records).await.error, ErrorCode::NONE);
}

/// Compacts a node's whole replica. Returns the offsets of the remaining records.
fn compact(cluster: &TestCluster, id: i32) -> Vec<i64> {
    cluster.broker(id).partition_for_test("t", 0).log().roll().unwrap();
    cluster.broker(id).partitions().clean_all_due(1 << 20);
    let mut offsets = Vec::new();
    for batch in Batch::iter(cluster.content(id).into()) {
        let batch = batch.unwrap();
        for record in batch.records(&mut Scratch::new()).unwrap() {
            offsets.push(record.unwrap().offset);
        }
    }
    offsets
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_expires_only_while_all_replicas_are_known_to_be_in_the_isr() {
    let mut cluster = TestCluster::start(2, &[("log.cleaner.backoff.ms", "3600000")]).await;
    let settings =
        [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("delete.retention.ms", "0")];
    cluster.create(&[1, 2], &settings).await;
    put(&cluster, "deleted", Some("value")).await;
    cluster.until_same(1, 2).await;
    cluster.stop_node(2).await;
    cluster.elect(1, &[1]).await;
    put(&cluster, "deleted", None).await;
    assert_eq!(compact(&cluster, 1), [1], "the first compaction sets the delete horizon");
    put(&cluster, "other", Some("value")).await;
    assert_eq!(compact(&cluster, 1), [1, 2], "node 2 lacks the tombstone");

    cluster.start_node(2).await;
    cluster.until("2 is in sync", || cluster.isr().contains(&2)).await;
    cluster.settle().await;
    put(&cluster, "other", Some("value")).await;
    cluster.until("2 has the high watermark", || cluster.high_watermark(2) == 4).await;
    assert_eq!(compact(&cluster, 1), [3]);

    let leases = watch::Sender::new(Lease::None);
    cluster.broker(2).require_lease(leases.subscribe());
    assert_eq!(compact(&cluster, 2), [1, 3], "without a lease, the ISR may be out of date");
}
