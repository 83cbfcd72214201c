//! A broker whose lease has run out sends clients elsewhere.
use super::cluster::{TestCluster, consumer_fetch, record};
use crate::ErrorCode;
use crate::requests::{Acks, Isolation, ListOffset};
use controller::Lease;
use tokio::sync::watch;

#[tokio::test(start_paused = true)]
async fn without_a_lease_a_broker_is_not_a_leader() {
    let cluster = TestCluster::start(2, &[]).await;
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

    // A producer that waits for the ISR is answered when the lease runs out, before its own timeout.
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
