//! A broker whose lease has run out sends clients elsewhere.
use super::cluster::{TestCluster, consumer_fetch, record};
use crate::ErrorCode;
use crate::requests::{Acks, FetchRequest, Isolation, ListOffset, Replica, TopicKey};
use controller::Lease;
use std::time::Duration;
use tokio::sync::watch;

/// A follower's confirmation lasts 600 ms, and no follower leaves the ISR by itself.
const SETTINGS: [(&str, &str); 2] =
    [("zookeeper.session.timeout.ms", "800"), ("replica.lag.time.max.ms", "600000")];

/// Three brokers with the topic `t`, whose leader 1 has no lease.
async fn without_quorum(topic_settings: &[(&str, &str)]) -> (TestCluster, watch::Sender<Lease>) {
    let cluster = TestCluster::start(3, &SETTINGS).await;
    cluster.create(&[1, 2, 3], topic_settings).await;
    let leases = watch::Sender::new(Lease::None);
    cluster.broker(1).require_lease(leases.subscribe());
    cluster.until("the followers confirm the leader", || serves(&cluster)).await;
    (cluster, leases)
}

fn serves(cluster: &TestCluster) -> bool {
    cluster.broker(1).partitions().source_for_client(&TopicKey::Name("t".into()), 0).is_ok()
}

/// Leaves only these brokers in the ISR, and keeps the others from fetching.
async fn shrink(cluster: &TestCluster, isr: &[i32]) {
    (2..=3).filter(|id| !isr.contains(id)).for_each(|id| cluster.shared.cut(1, id, true));
    *cluster.shared.keeper.lock() = super::cluster::IsrOutcome::LostBefore;
    cluster.deregister(3).await;
    cluster.shared.change_partition("t", 0, |state| (state.isr, state.partition_epoch) = (isr.to_vec(), 9));
    tokio::time::sleep(Duration::from_secs(1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_lease_serves_only_while_its_whole_isr_fetches() {
    let (cluster, _leases) = without_quorum(&[]).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(cluster.produce(1, Acks::All, record("a")).await.error, ErrorCode::NONE);
    let fetched = cluster.broker(1).fetch_as(consumer_fetch(0, "", false), |_| true, |_| true).await;
    assert!(!fetched.partitions[0].records.is_empty());
    let partition = cluster.broker(1).partition_for_test("t", 0);
    assert!(partition.confirm().await);

    cluster.shared.cut(1, 3, true);
    assert!(serves(&cluster) && !partition.confirm().await, "old fetches do not confirm a new read");
    assert_eq!(cluster.produce(1, Acks::All, record("b")).await.error, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    cluster.shared.cut(1, 3, false);
    cluster.until("the follower confirms the leader again", || serves(&cluster)).await;
}

#[tokio::test(start_paused = true)]
async fn followers_withdraw_their_confirmation_when_they_learn_of_another_leader() {
    let (cluster, _leases) = without_quorum(&[]).await;
    cluster.shared.blind(1, true);
    cluster.shared.change_partition("t", 0, |state| {
        (state.leader, state.leader_epoch, state.partition_epoch, state.isr) = (2, 1, 1, vec![2, 3]);
    });
    // One long poll later, well before the confirmation would expire.
    tokio::time::sleep(Duration::from_millis(150)).await;
    assert!(!serves(&cluster));
}

#[tokio::test(start_paused = true)]
async fn followers_withdraw_their_confirmation_even_if_the_idle_connection_is_broken() {
    let (cluster, _leases) = without_quorum(&[]).await;
    cluster.shared.resets_next_close.lock().extend([2, 3]);
    cluster.shared.blind(1, true);
    cluster.shared.change_partition("t", 0, |state| {
        (state.leader, state.leader_epoch, state.partition_epoch, state.isr) = (2, 1, 1, vec![2, 3]);
    });
    tokio::time::sleep(Duration::from_millis(150)).await;
    assert!(cluster.shared.resets_next_close.lock().is_empty(), "the first attempts have failed");
    assert!(!serves(&cluster));
}

#[tokio::test(start_paused = true)]
async fn followers_cannot_confirm_a_leader_that_another_replica_may_replace() {
    let (cluster, _leases) = without_quorum(&[]).await;
    shrink(&cluster, &[1, 2]).await;
    assert!(serves(&cluster));
    cluster
        .shared
        .change_partition("t", 0, |state| (state.evidence.elr, state.partition_epoch) = (vec![3], 10));
    cluster.until("the ELR ends the confirmation", || !serves(&cluster)).await;

    let (cluster, _leases) = without_quorum(&[("unclean.leader.election.enable", "true")]).await;
    shrink(&cluster, &[1, 2]).await;
    assert!(!serves(&cluster), "replica 3 would be elected");

    let (cluster, _leases) = without_quorum(&[]).await;
    shrink(&cluster, &[1]).await;
    assert!(!serves(&cluster), "no follower is left");
}

#[tokio::test(start_paused = true)]
async fn a_delayed_fetch_confirms_nothing() {
    let (cluster, _leases) = without_quorum(&[]).await;
    cluster.shared.cut(1, 3, true);
    cluster.until("the confirmation expires", || !serves(&cluster)).await;
    let broker = cluster.broker(1);
    let replica = Some(Replica { id: 3, epoch: broker.applied().borrow().brokers[&3].epoch });
    let fetch = async |session_id, session_epoch| {
        let mut request = FetchRequest { replica, session_id, session_epoch, ..consumer_fetch(0, "", false) };
        request.partitions[0].current_leader_epoch = 0;
        broker.fetch_as(request, |_| true, |_| true).await.session_id
    };
    let session_id = fetch(0, 0).await;
    assert!(!serves(&cluster), "the first request of a session can be of any age");
    fetch(session_id, 1).await;
    assert!(serves(&cluster));
    tokio::time::sleep(Duration::from_secs(1)).await;
    // Both requests may have been in flight all that time.
    for session_epoch in [2, 3] {
        fetch(session_id, session_epoch).await;
        assert!(!serves(&cluster));
    }
    fetch(session_id, 4).await;
    assert!(serves(&cluster));
}

#[tokio::test(start_paused = true)]
async fn without_a_lease_a_broker_is_not_a_leader() {
    let cluster = TestCluster::start(2, &SETTINGS).await;
    cluster.create(&[1, 2], &[]).await;
    let broker = cluster.broker(1);
    let broker_epoch = broker.applied().borrow().brokers[&1].epoch;
    let until = |broker_epoch, ms| Lease::Until { broker_epoch, until_ms: cluster.now_ms() + ms };
    let leases = watch::Sender::new(until(broker_epoch, 60_000));
    broker.require_lease(leases.subscribe());
    let errors = async || {
        let latest = ListOffset { topic: "t".into(), partition: 0, current_leader_epoch: -1, timestamp: -1 };
        let fetched = broker.fetch_as(consumer_fetch(99, "", false), |_| true, |_| true).await;
        [fetched.partitions[0].error, broker.list_offsets(Isolation::ReadUncommitted, &[latest])[0].error]
    };
    assert_eq!(errors().await, [ErrorCode::OFFSET_OUT_OF_RANGE, ErrorCode::NONE]);

    // A producer that waits for the ISR gets its response when the lease expires, before its own timeout.
    cluster.shared.cut(1, 2, true);
    leases.send_replace(until(broker_epoch, 100));
    let refused = ErrorCode::NOT_LEADER_OR_FOLLOWER;
    assert_eq!(cluster.produce(1, Acks::All, record("a")).await.error, refused);
    assert_eq!(cluster.produce(1, Acks::Leader, record("b")).await.error, refused);
    assert_eq!(errors().await, [refused, refused]);

    leases.send_replace(until(broker_epoch + 1, 60_000));
    assert_eq!(errors().await, [refused, refused], "the view is that of another registration");
    leases.send_replace(until(broker_epoch, 60_000));
    cluster.until("the lease holds again", || broker.has_lease()).await;
    assert_eq!(cluster.produce(1, Acks::Leader, record("c")).await.error, ErrorCode::NONE);
}

/// Assigns the partition to another broker, and waits until the three replicas are removed.
async fn move_away(cluster: &TestCluster) {
    cluster.shared.change_partition("t", 0, |state| {
        (state.leader, state.leader_epoch, state.partition_epoch) = (-1, 1, 1);
        (state.replicas, state.isr) = (vec![4], vec![4]);
    });
    for id in 1..=3 {
        cluster.until("the replica is removed", || !cluster.path(id).join("t-0").exists()).await;
    }
    cluster.settle().await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_is_moved_away_keeps_what_may_be_lost() {
    let (cluster, _leases) = without_quorum(&[]).await;
    assert_eq!(cluster.produce(1, Acks::All, record("a")).await.error, ErrorCode::NONE);
    assert!(serves(&cluster));
    std::fs::write(cluster.path(2).join("t-0/records_set_aside.txt"), "an earlier loss").unwrap();
    move_away(&cluster).await;
    let kept = |id| {
        let has_records = |dir: &str| std::fs::metadata(format!("{dir}/{:020}.log", 0)).unwrap().len() > 0;
        cluster.problems(id).iter().any(|it| it.subject.ends_with("-stray") && has_records(&it.subject))
    };
    assert_eq!([1, 2, 3].map(kept), [true, true, false]);
}

/// Three brokers with the topic `t`. The lease of its leader 1 has just expired, and the followers' confirmation has not.
async fn after_the_lease(is_isolated: bool) -> (TestCluster, watch::Sender<Lease>) {
    let cluster = TestCluster::start(3, &SETTINGS).await;
    cluster.create(&[1, 2, 3], &[]).await;
    let partition = cluster.broker(1).partition_for_test("t", 0);
    cluster.until("the followers confirm the leader", || partition.is_confirmed()).await;
    (2..=3).for_each(|id| cluster.shared.cut(1, id, is_isolated));
    let broker_epoch = cluster.broker(1).applied().borrow().brokers[&1].epoch;
    let leases = watch::Sender::new(Lease::Until { broker_epoch, until_ms: cluster.now_ms() + 10 });
    cluster.broker(1).require_lease(leases.subscribe());
    cluster.until("the lease expires", || !cluster.broker(1).has_lease()).await;
    (cluster, leases)
}

#[tokio::test(start_paused = true)]
async fn an_isolated_leader_that_acknowledged_nothing_without_a_lease_reports_no_loss() {
    let (cluster, _leases) = after_the_lease(true).await;
    assert!(serves(&cluster));
    assert_ne!(cluster.produce(1, Acks::All, record("a")).await.error, ErrorCode::NONE);
    move_away(&cluster).await;
    assert!(!has_stray(&cluster));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_acknowledged_a_record_without_a_lease_keeps_its_directory() {
    for (is_isolated, acks) in [(true, Acks::Leader), (false, Acks::All)] {
        let (cluster, _leases) = after_the_lease(is_isolated).await;
        assert_eq!(cluster.produce(1, acks, record("a")).await.error, ErrorCode::NONE);
        move_away(&cluster).await;
        assert!(has_stray(&cluster), "is_isolated={is_isolated}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_isr_is_cut_off_with_it_keeps_its_directory_after_a_read() {
    let (cluster, _leases) = after_the_lease(false).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(serves(&cluster));
    move_away(&cluster).await;
    assert!(has_stray(&cluster));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_still_leads_under_a_new_lease_reports_no_loss_after_a_later_move() {
    let (cluster, leases) = after_the_lease(false).await;
    assert_eq!(cluster.produce(1, Acks::All, record("a")).await.error, ErrorCode::NONE);
    tokio::time::sleep(Duration::from_millis(100)).await;
    leases.send_replace(Lease::Unlimited);
    tokio::time::sleep(Duration::from_millis(500)).await;
    move_away(&cluster).await;
    assert!(!has_stray(&cluster));
}

/// Makes broker 2 the leader in this epoch, without broker 1 in the ISR.
async fn replace_leader(cluster: &TestCluster, leader_epoch: i32, replicas: &[i32], recovering: bool) {
    cluster.shared.change_partition("t", 0, |state| {
        (state.leader, state.leader_epoch, state.partition_epoch) = (2, leader_epoch, leader_epoch);
        (state.replicas, state.isr, state.recovering) = (replicas.to_vec(), vec![2], recovering);
    });
    tokio::time::sleep(Duration::from_secs(1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_leader_reports_no_loss_only_if_its_successor_must_have_the_acknowledged_records() {
    let unclean = [("unclean.leader.election.enable", "true")];
    for (case, settings, acks, leader_epoch, recovering, is_kept) in [
        ("a member of the ISR follows it", &[][..], Acks::All, 1, false, false),
        ("another leader may have come between", &[], Acks::All, 2, false, true),
        ("the election was unclean", &[], Acks::All, 1, true, true),
        ("the election may have been unclean", &unclean, Acks::All, 1, false, true),
        ("the record is not committed", &[], Acks::Leader, 1, false, true),
    ] {
        let (cluster, _leases) = without_quorum(settings).await;
        cluster.shared.cut(1, 2, acks == Acks::Leader);
        assert_eq!(cluster.produce(1, acks, record("a")).await.error, ErrorCode::NONE);
        replace_leader(&cluster, leader_epoch, &[2, 3], recovering).await;
        assert!(!cluster.path(1).join("t-0").exists(), "{case}");
        assert_eq!(has_stray(&cluster), is_kept, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_a_member_of_its_isr_has_replaced_reports_no_loss_after_a_later_move() {
    let (cluster, _leases) = without_quorum(&[]).await;
    assert_eq!(cluster.produce(1, Acks::All, record("a")).await.error, ErrorCode::NONE);
    // Broker 1 must not rejoin the ISR, which would also end its reason to report.
    cluster.shared.cut(1, 2, true);
    replace_leader(&cluster, 1, &[1, 2, 3], false).await;
    replace_leader(&cluster, 2, &[2, 3], false).await;
    assert!(!cluster.path(1).join("t-0").exists());
    assert!(!has_stray(&cluster));
}

/// Whether broker 1 reports a directory that it has kept.
fn has_stray(cluster: &TestCluster) -> bool {
    cluster.problems(1).iter().any(|it| it.subject.ends_with("-stray"))
}
