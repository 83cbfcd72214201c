//! Clean shutdowns, log reports and leases, with real znodes (KIP-966).
use super::{Broker, Cluster, TIMEOUT_MS};
use controller::admin::{AdminError, ElectionKind, NewTopic};
use controller::evidence::{LogExtent, LogReport};
use controller::{Lease, ReplicaLog};
use ensemble::Coordinator;
use std::time::Duration;

impl Broker {
    /// Reports a log of `t` that ends at this offset, and returns the report as the state has it, if the partition still waits.
    pub(super) async fn report(&self, end_offset: i64) -> Option<LogReport> {
        let waiting = self.until_partition("t", |partition| partition.evidence.awaits_reports()).await;
        let mut logs = vec![ReplicaLog {
            is_corrupt: false,
            topic: "t".into(),
            topic_id: self.topic_id("t"),
            partition: 0,
            leader_epoch: waiting.leader_epoch,
            log: LogExtent { start_offset: 0, end_offset, epochs: vec![(0, end_offset)] },
            is_damaged: false,
            flushed_zxid: -1,
            is_cut: false,
        }];
        while !logs.is_empty() {
            logs = self.controller.report_logs(logs).await;
        }
        let (id, epoch) = (self.controller.node_id(), self.controller.last_broker_epoch()?);
        let shown = |partition: &super::PartitionView| {
            partition.leader >= 0 || partition.evidence.report(id, epoch).is_some()
        };
        self.until_partition("t", shown).await.evidence.report(id, epoch).cloned()
    }

    /// Ends the process and returns the epoch that a clean shutdown would write.
    async fn end(self) -> Option<i64> {
        let epoch = self.controller.last_broker_epoch();
        self.die().await;
        epoch
    }
}

/// Broker 0 watches; 1 and 2 had `t` and are gone. Returns their last broker epochs.
async fn after_an_outage(cluster: &Cluster) -> (Broker, [Option<i64>; 2]) {
    let [watcher, first, second] = cluster.brokers().await;
    watcher.create("t", &[1, 2]).await;
    watcher.until_partition("t", |partition| partition.isr == [1, 2]).await;
    let second = second.end().await;
    watcher.until_partition("t", |partition| partition.evidence.elr == [2]).await;
    let first = first.end().await;
    watcher.until_partition("t", |partition| partition.evidence.awaits_reports()).await;
    (watcher, [first, second])
}

async fn restart(cluster: &Cluster, id: i32, clean_shutdown_epoch: Option<i64>) -> Broker {
    let broker = cluster.restarted(id, &[], clean_shutdown_epoch);
    broker.controller.ready().await;
    broker
}

#[tokio::test(flavor = "multi_thread")]
async fn an_eligible_replica_that_stopped_cleanly_leads_instead_of_the_leader_that_crashed() {
    let cluster = Cluster::start().await;
    let (watcher, [_, clean]) = after_an_outage(&cluster).await;
    let crashed = restart(&cluster, 1, None).await;
    assert_eq!(crashed.report(50).await.map(|report| report.is_complete), Some(false));
    // A second clean shutdown continues the first.
    let clean = restart(&cluster, 2, clean).await.end().await;
    restart(&cluster, 2, clean).await.report(100).await;
    assert_eq!(watcher.until_partition("t", |partition| partition.leader >= 0).await.isr, [2]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_an_older_copy_nor_a_clean_shutdown_after_a_crash_proves_anything() {
    let cluster = Cluster::start().await;
    let (watcher, [older, _]) = after_an_outage(&cluster).await;
    restart(&cluster, 1, older).await.end().await;
    let restored = restart(&cluster, 1, older).await;
    assert_eq!(restored.report(10).await.map(|report| report.is_complete), Some(false));
    let again = restart(&cluster, 1, restored.end().await).await;
    assert_eq!(again.report(10).await.map(|report| report.is_complete), Some(false));
    let longer = restart(&cluster, 2, None).await;
    longer.report(20).await;
    assert_eq!(watcher.until_partition("t", |partition| partition.leader >= 0).await.isr, [2]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_only_lost_its_session_is_still_complete() {
    let cluster = Cluster::start().await;
    let [watcher, first, second] = cluster.brokers().await;
    watcher.create("t", &[1, 2]).await;
    second.die().await;
    watcher.until_partition("t", |partition| partition.isr == [1]).await;
    let session = first.session.lock().take().expect("a session");
    session.close().await;
    first.report(7).await;
    watcher.until_partition("t", |partition| partition.leader == 1 && partition.leader_epoch > 0).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_election_does_not_wait_for_a_broker_that_was_unregistered() {
    let cluster = Cluster::start().await;
    let (watcher, _) = after_an_outage(&cluster).await;
    let survivor = restart(&cluster, 1, None).await;
    assert!(survivor.report(50).await.is_some(), "the partition waits for broker 2");
    let refused = watcher.controller.unregister_broker(2, TIMEOUT_MS, |name| name == "t-1").await;
    assert_eq!(refused, Ok(vec!["t-0".to_owned()]));
    assert!(survivor.report(50).await.is_some(), "the partition still waits");
    assert!(watcher.controller.view().knows_broker(2));
    assert_eq!(watcher.controller.unregister_broker(2, TIMEOUT_MS, |name| name == "t-0").await, Ok(vec![]));
    watcher.until_partition("t", |partition| partition.leader == 1).await;
    cluster.stop().await;
}

/// Requests an unclean election for `t`, and only later lets `first` report a shorter log and `second` a longer one, which must win.
async fn elect_before_the_reports(first: &Broker, second: &Broker) {
    let reports = async {
        for (broker, end_offset) in [(first, 40), (second, 60)] {
            tokio::time::sleep(Duration::from_millis(300)).await;
            broker.report(end_offset).await;
        }
    };
    let election = async {
        assert_eq!(first.elect(ElectionKind::Unclean, "t").await, Ok(()));
        let leader = first.until_partition("t", |partition| partition.leader >= 0).await.leader;
        assert_eq!(leader, second.controller.node_id());
    };
    tokio::join!(election, reports);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unclean_election_on_request_waits_for_the_reports_of_new_replicas() {
    let cluster = Cluster::start().await;
    let [first, second, former] = cluster.brokers().await;
    first.create("t", &[2]).await;
    first.until_partition("t", |partition| partition.leader == 2).await;
    former.die().await;
    first.until_partition("t", |partition| partition.leader == -1).await;
    assert_eq!(first.reassign("t", Some(&[0, 1])).await, Ok(()));
    elect_before_the_reports(&first, &second).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unclean_election_on_request_succeeds_if_the_reports_allow_a_clean_one() {
    let cluster = Cluster::start().await;
    let (watcher, _) = after_an_outage(&cluster).await;
    let (first, second) = (restart(&cluster, 1, None).await, restart(&cluster, 2, None).await);
    first.until(|view| view.brokers.len() == 3).await;
    elect_before_the_reports(&first, &second).await;
    assert!(!watcher.until_partition("t", |partition| partition.leader == 2).await.recovering);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_belongs_to_one_registration_and_a_single_broker_needs_none() {
    let cluster = Cluster::start().await;
    let first = cluster.broker(0).await;
    let mut leases = first.controller.lease();
    leases.wait_for(|lease| *lease == Lease::Unlimited).await.expect("the controller lives");
    let _second = cluster.broker(1).await;
    let before = first.controller.last_broker_epoch().expect("it is registered");
    let is_for = |lease: &Lease, is_meant: fn(&i64, &i64) -> bool| matches!(lease, Lease::Until { broker_epoch, .. } if is_meant(broker_epoch, &before));
    leases.wait_for(|lease| is_for(lease, i64::eq)).await.expect("the controller lives");
    let session = first.session.lock().take().expect("a session");
    assert!(leases.borrow().until_ms() <= session.valid_until_ms());
    session.close().await;
    leases.wait_for(|lease| is_for(lease, i64::gt)).await.expect("the controller lives");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lease_is_renewed_while_the_view_is_being_read() {
    let cluster = Cluster::start().await;
    let (held, first) = cluster.held_controller().await;
    let _second = cluster.broker(1).await;
    first.until(|view| view.brokers.len() == 2).await;
    let (release, blocked) = std::sync::mpsc::channel();
    *held.slow_read.lock() = Some(blocked);
    cluster.create("/brokers/topics/t", r#"{"version":1,"partitions":{"0":[0,1]}}"#).await;
    let renewed = async {
        held.reached.notified().await;
        let mut leases = first.controller.lease();
        for _ in 0..2 {
            leases.changed().await.expect("the controller lives");
        }
        *leases.borrow()
    };
    let lease = tokio::time::timeout(Duration::from_millis(TIMEOUT_MS), renewed).await;
    drop(release);
    assert!(matches!(lease, Ok(Lease::Until { .. })), "{lease:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_internal_topic_waits_only_for_brokers_that_are_expected() {
    let create = async |broker: &Broker| {
        let name = "__consumer_offsets".to_owned();
        let topic = NewTopic { name, partitions: 1, replication_factor: 3, ..NewTopic::default() };
        broker.controller.ready().await;
        broker.controller.create_topic(&topic, false, TIMEOUT_MS).await?;
        Ok(broker.until_partition(&topic.name, |_| true).await.replicas.len())
    };
    let factor = ("offsets.topic.replication.factor", "3");
    let standalone = Cluster::start().await;
    assert_eq!(create(&standalone.candidate(0, &[factor])).await, Ok(1));
    standalone.stop().await;

    let cluster = Cluster::start().await;
    let first = cluster.candidate(0, &[factor, ("controller.quorum.voters", "0@localhost:1,1@localhost:2")]);
    let Err(AdminError::InvalidReplicationFactor(reason)) = create(&first).await else {
        panic!("a second broker is expected")
    };
    assert!(reason.contains("offsets.topic.replication.factor"), "{reason}");
    let _second = cluster.broker(1).await;
    first.until(|view| view.brokers.len() == 2).await;
    assert_eq!(create(&first).await, Ok(2));
    cluster.stop().await;
}
