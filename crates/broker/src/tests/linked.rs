//! The replication of a cluster link's partitions, whose batches have the source's leader epochs.
use super::cluster::{TestCluster, consumer_fetch, record};
use crate::{Acks, Cursor, ErrorCode, ImportError, Isolation, MirrorPosition, Partition, RequiredRole};
use controller::link::{Hold, LinkState, LinkView, LinkedTopic};
use log::Batch;
use std::sync::Arc;

const EPOCH: i32 = 1_000_000;

async fn set_state(cluster: &TestCluster, state: LinkState) {
    let mut link = LinkView::default();
    (link.record.state, link.record.writes_back) = (state, true);
    link.topics.insert("t".into(), Arc::default());
    cluster.shared.change(|view| view.link = Some(Arc::new(link)));
    cluster.settle().await;
}

/// The topic exists before it is linked, so its leader has already started an epoch.
async fn following(settings: &[(&str, &str)]) -> TestCluster {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1, 2], settings).await;
    cluster.shared.change_partition("t", 0, |partition| partition.leader_epoch = EPOCH);
    cluster.settle().await;
    set_state(&cluster, LinkState::Following).await;
    cluster
}

fn replica(cluster: &TestCluster, id: i32) -> Arc<Partition> {
    cluster.broker(id).partition_for_test("t", 0)
}

fn position(leader: &Partition) -> MirrorPosition {
    MirrorPosition {
        leader_epoch: leader.check_leader(-1).unwrap(),
        end_offset: leader.log().log_end_offset(),
    }
}

/// Copies one record for each source epoch.
fn copy(leader: &Partition, epochs: &[i32]) -> Result<(), ImportError> {
    epochs.iter().try_for_each(|epoch| {
        let mut batch = Batch::parse_one(&record("copied")).unwrap();
        batch.set_base_offset(leader.log().log_end_offset());
        batch.set_leader_epoch(*epoch);
        leader.append_mirrored(position(leader), &mut [batch])
    })
}

fn epochs(replica: &Partition) -> Vec<(i32, i64)> {
    replica.log().leader_epochs().iter().map(|it| (it.epoch, it.start_offset)).collect()
}

#[tokio::test(start_paused = true)]
async fn only_the_source_writes_before_a_promotion_and_only_clients_after_it() {
    let cluster = following(&[]).await;
    let leader = replica(&cluster, 1);
    copy(&leader, &[3, 5, 4]).unwrap();
    assert!(matches!(copy(&leader, &[EPOCH + 1]), Err(ImportError::EpochAhead(_))));
    assert_eq!(leader.delete_records(0), Err(ErrorCode::POLICY_VIOLATION));
    for (state, error) in [
        (LinkState::Following, ErrorCode::POLICY_VIOLATION),
        (LinkState::Switching, ErrorCode::NOT_ENOUGH_REPLICAS),
        (LinkState::FailingOver, ErrorCode::NOT_ENOUGH_REPLICAS),
        (LinkState::FailedOver, ErrorCode::NONE),
    ] {
        set_state(&cluster, state).await;
        assert_eq!(cluster.produce(1, Acks::All, record("own")).await.error, error);
    }
    assert!(matches!(copy(&leader, &[5]), Err(ImportError::Outdated)));
    assert_eq!(epochs(&replica(&cluster, 2)), [(3, 0), (5, 1), (EPOCH, 3)]);
    assert_eq!(leader.leading_since(), EPOCH);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_is_ahead_of_the_copy_is_not_reset_until_a_failover() {
    let cluster = following(&[]).await;
    let leader = replica(&cluster, 1);
    copy(&leader, &[3, 5]).unwrap();
    cluster.until("the records are committed", || cluster.high_watermark(1) == 2).await;
    let fetch = async || cluster.broker(1).fetch(consumer_fetch(9, "", false)).await.partitions[0].error;
    let ends = || [3, 5, 6].map(|epoch| leader.epoch_end(epoch, -1).unwrap().end_offset);
    assert_eq!((fetch().await, ends()), (ErrorCode::NONE, [1, i64::MAX, i64::MAX]));
    assert_eq!(leader.list_offset(-1, -1, Isolation::ReadUncommitted).unwrap().leader_epoch, 5);
    set_state(&cluster, LinkState::FailedOver).await;
    assert_eq!((fetch().await, ends()), (ErrorCode::OFFSET_OUT_OF_RANGE, [1, 2, 2]));
}

#[tokio::test(start_paused = true)]
async fn consumers_wait_until_a_fail_back_has_compared_the_log() {
    let cluster = following(&[]).await;
    let fetch_in = async |state: LinkState, hold: Option<Hold>| {
        let mut link = LinkView::default();
        link.record.state = state;
        let topic = LinkedTopic { is_released: true, is_failback: true, hold, ..LinkedTopic::default() };
        link.topics.insert("t".into(), Arc::new(topic));
        cluster.shared.change(|view| view.link = Some(Arc::new(link)));
        cluster.settle().await;
        cluster.broker(1).fetch(consumer_fetch(0, "", false)).await.partitions[0].error
    };
    // The second fail-back needs its own comparison.
    for _ in 0..2 {
        assert_eq!(fetch_in(LinkState::Following, None).await, ErrorCode::NOT_LEADER_OR_FOLLOWER);
        assert_eq!(fetch_in(LinkState::Following, Some(Hold::Deleted)).await, ErrorCode::NONE);
        replica(&cluster, 1).set_matches_source();
        assert_eq!(fetch_in(LinkState::Following, None).await, ErrorCode::NONE);
        assert_eq!(fetch_in(LinkState::FailedOver, None).await, ErrorCode::NONE);
    }
}

#[tokio::test(start_paused = true)]
async fn a_former_leader_that_has_copied_more_follows_without_a_report_of_loss() {
    let cluster = following(&[]).await;
    copy(&replica(&cluster, 1), &[3]).unwrap();
    cluster.until_same(1, 2).await;
    cluster.shared.cut(1, 2, true);
    copy(&replica(&cluster, 1), &[3, 4]).unwrap();
    cluster.elect(2, &[2]).await;
    cluster.shared.cut(1, 2, false);
    cluster.until("1 is in sync", || cluster.isr() == [1, 2]).await;
    assert_eq!((cluster.log_end(1), epochs(&replica(&cluster, 2))), (1, vec![(3, 0)]));
    assert!(cluster.problems(1).is_empty());
}

#[tokio::test(start_paused = true)]
async fn followers_set_aside_what_their_leader_truncates() {
    for offset in [0, 1, 2] {
        let cluster = following(&[]).await;
        let leader = replica(&cluster, 1);
        copy(&leader, &[3, 3, 4]).unwrap();
        cluster.until("the follower knows the commit", || cluster.high_watermark(2) == 3).await;
        cluster.shared.cut(1, 2, true);
        let mut cursor =
            Cursor::new(&leader, 0..offset + 1, RequiredRole::Leader(EPOCH), base::Workers::Tasks);
        leader.truncate_mirror(position(&leader), offset, None, "test").unwrap();
        assert!(!leader.is_fully_replicated());
        copy(&leader, &[9]).unwrap();
        assert_eq!(leader.high_watermark(), offset, "the follower has another record there");
        cluster.shared.cut(1, 2, false);
        cluster.until("the follower has truncated", || leader.is_fully_replicated()).await;
        assert!(cursor.read(1).await.is_err(), "a backup must not mix the two histories");
        assert!(cluster.content(1) == cluster.content(2));
        assert!([1, 2].iter().all(|id| replica(&cluster, *id).log().set_aside_files().unwrap().len() == 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_mirror_is_compacted_only_as_far_as_the_link_permits() {
    let cluster = following(&[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")]).await;
    let leader = replica(&cluster, 1);
    for _ in 0..4 {
        copy(&leader, &[3]).unwrap();
        leader.log().roll().unwrap();
    }
    cluster.until("the records are committed", || cluster.high_watermark(1) == 4).await;
    let batch_bytes = record("copied").len() as u64;
    for (end, batches) in [(0, 4), (2, 3), (4, 1)] {
        leader.set_compactable_end(end);
        cluster.broker(1).partitions().clean_all_due(1 << 20);
        assert_eq!(leader.log().size(), batches * batch_bytes, "below offset {end}");
    }
}

#[tokio::test(start_paused = true)]
async fn retention_waits_for_the_source() {
    let cluster = following(&[("retention.bytes", "0")]).await;
    let leader = replica(&cluster, 1);
    for _ in 0..3 {
        copy(&leader, &[3]).unwrap();
        leader.log().roll().unwrap();
    }
    cluster.until("the records are committed", || cluster.high_watermark(1) == 3).await;
    assert_eq!(leader.enforce_retention().unwrap(), 0);
    set_state(&cluster, LinkState::Promoted).await;
    leader.set_written_back(1);
    assert_eq!(leader.delete_records(2), Err(ErrorCode::REQUEST_TIMED_OUT));
    assert_eq!((leader.enforce_retention().unwrap(), leader.compaction_limit()), (1, 1));
    set_state(&cluster, LinkState::Finalizing).await;
    assert_eq!(leader.enforce_retention().unwrap(), 2);
}
