//! A coordinator follows the leadership of its partition and the broker's lease.
use super::{start_coordinators, start_groups};
use crate::groups::api::{CommitRequest, FetchedOffset, OffsetFetchRequest, OffsetToCommit};
use crate::groups::{Groups, OFFSETS_TOPIC};
use crate::transactions::TRANSACTIONS_TOPIC;
use crate::transactions::api::{InTransaction, Joining, TransactionState};
use crate::{Created, InternalTopics, NewTopic};
use broker::tests::cluster::{Shared, TestCluster};
use controller::Lease;
use kafka_wire::ErrorCode;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Creates internal topics with the requested replication factor.
struct TopicCreatorStub(Arc<Shared>);

impl InternalTopics for TopicCreatorStub {
    fn create(&self, topic: NewTopic) -> Created<'_> {
        Box::pin(async move {
            let configs: Vec<(&str, &str)> =
                topic.configs.iter().map(|(key, value)| (*key, value.as_str())).collect();
            let replicas: Vec<i32> = (1..=i32::from(topic.replication_factor)).collect();
            self.0.create(topic.name, topic.partitions, &replicas, &configs);
            Ok(())
        })
    }
}

fn commit(offset: i64) -> CommitRequest {
    CommitRequest {
        group_id: "g".into(),
        generation: -1,
        member_id: "".into(),
        instance_id: None,
        retention_ms: None,
        knows_group_id_not_found: true,
        offsets: vec![OffsetToCommit {
            topic: Arc::from("t"),
            topic_id: uuid::Uuid::nil(),
            partition: 0,
            offset,
            leader_epoch: -1,
            metadata: None,
        }],
    }
}

async fn committed(groups: &Groups) -> Result<Vec<FetchedOffset>, ErrorCode> {
    let request = OffsetFetchRequest {
        group_id: "g".into(),
        partitions: Some(vec![("t".into(), 0)]),
        require_stable: false,
    };
    groups.fetch_offsets(request).await
}

#[tokio::test(start_paused = true)]
async fn groups_move_with_their_partition_and_commits_wait_for_the_isr() {
    let offsets = [("offsets.topic.num.partitions", "1"), ("offsets.topic.replication.factor", "3")];
    let cluster = TestCluster::start(3, &offsets).await;
    let mut groups = BTreeMap::new();
    for id in 1..=3 {
        groups.insert(id, start_groups(&cluster.broker(id), TopicCreatorStub(cluster.shared.clone())).await);
    }
    cluster.create(&[1, 2, 3], &[]).await;
    assert_eq!(groups[&2].find("g").await, Ok(1));
    cluster.settle().await;
    let error = |results: Vec<ErrorCode>| results[0];
    let commit_at = async |id, offset| error(groups[&id].commit(commit(offset)).await);
    while commit_at(1, 5).await == ErrorCode::COORDINATOR_LOAD_IN_PROGRESS {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(commit_at(1, 6).await, ErrorCode::NONE);
    assert_eq!(commit_at(2, 7).await, ErrorCode::NOT_COORDINATOR);
    let end = |id| cluster.broker(id).partition_for_test(OFFSETS_TOPIC, 0).log().log_end_offset();
    assert_eq!((end(2), end(3)), (end(1), end(1)), "the in-sync replicas have it");
    cluster.shared.change_partition(OFFSETS_TOPIC, 0, |partition| {
        partition.leader = 2;
        partition.leader_epoch += 1;
        partition.partition_epoch += 1;
    });
    cluster.settle().await;
    assert_eq!(commit_at(1, 7).await, ErrorCode::NOT_COORDINATOR);
    let fetched = loop {
        match committed(&groups[&2]).await {
            Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS) => {
                tokio::time::sleep(Duration::from_millis(1)).await
            }
            fetched => break fetched,
        }
    };
    assert_eq!(fetched.expect("it is loaded")[0].offset, 6);
    assert_eq!(commit_at(2, 8).await, ErrorCode::NONE);
    assert_eq!(committed(&groups[&2]).await.expect("it serves")[0].offset, 8);
}

#[tokio::test(start_paused = true)]
async fn without_a_lease_a_broker_is_not_a_coordinator() {
    let settings = [("offsets.topic.num.partitions", "1"), ("offsets.topic.replication.factor", "1")];
    let cluster = TestCluster::start(2, &settings).await;
    let broker = cluster.broker(1);
    let groups = start_groups(&broker, TopicCreatorStub(cluster.shared.clone())).await;
    let broker_epoch = broker.applied().borrow().brokers[&1].epoch;
    let leases =
        tokio::sync::watch::Sender::new(Lease::Until { broker_epoch, until_ms: cluster.now_ms() + 5_000 });
    broker.require_lease(leases.subscribe());
    assert_eq!(groups.find("g").await, Ok(1));
    cluster.until("the lease expires", || !broker.has_lease()).await;
    assert_eq!(groups.find("g").await, Err(ErrorCode::COORDINATOR_NOT_AVAILABLE));
}

#[tokio::test(start_paused = true)]
async fn a_coordinator_that_loads_without_a_lease_completes_a_decided_transaction() {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.shared.create(TRANSACTIONS_TOPIC, 1, &[1, 2], &[]);
    // These coordinators have no connections to other brokers, so only broker 2 can write the marker.
    cluster.create(&[2], &[]).await;
    let first = start_coordinators(&cluster.broker(1), TopicCreatorStub(cluster.shared.clone())).await;
    let second = start_coordinators(&cluster.broker(2), TopicCreatorStub(cluster.shared.clone())).await;
    let (first, second) = (first.transactions(), second.transactions());
    let within = InTransaction { id: "x".into(), is_v2: false };
    cluster.until("the first coordinator is loaded", || first.list(|_| true).is_ok()).await;
    let producer = first.init(&within.id, None, 60_000).await.expect("it gets an ID");
    let joined = first.join(&within.id, producer, &[("t".into(), 0)], Joining::Announce).await;
    assert_eq!(joined, [ErrorCode::NONE]);
    assert_eq!(first.end(&within, producer, true).await, Ok(producer));
    let state = cluster.broker(2).partition_for_test(TRANSACTIONS_TOPIC, 0);
    let is_committed = || state.high_watermark() == state.log().log_end_offset();
    cluster.until("broker 2 knows that the decision is committed", is_committed).await;
    assert_eq!(cluster.log_end(2), 0);

    // Broker 2 takes over with neither a lease nor a follower that confirms it.
    let leases = tokio::sync::watch::Sender::new(Lease::None);
    cluster.broker(2).require_lease(leases.subscribe());
    cluster.shared.cut(1, 2, true);
    cluster.shared.change_partition(TRANSACTIONS_TOPIC, 0, |partition| {
        (partition.leader, partition.isr) = (2, vec![2]);
        partition.leader_epoch += 1;
        partition.partition_epoch += 1;
    });
    cluster.until("the marker is written", || cluster.log_end(2) == 1).await;
    assert_eq!(second.describe(&within.id).await, Err(ErrorCode::NOT_COORDINATOR));

    leases.send_replace(Lease::Unlimited);
    let is_complete =
        || second.list(|it| it.state == TransactionState::CompleteCommit).is_ok_and(|all| all.len() == 1);
    cluster.until("the transaction is complete", is_complete).await;
}
