//! Writes that are in flight while their znode is deleted and created again, with the same version.
use super::requests::{delay_write, until_delayed};
use super::{Broker, Cluster, Held, TIMEOUT_MS};
use controller::admin::{ConfigChanges, ConfigResource, ElectionKind};
use controller::config::{AlterOperation, Alteration};
use controller::layout::{self, ConfigEntity, PartitionState, TopicAssignment};
use controller::link::LinkRecord;
use controller::quotas::QuotaEntity;
use controller::timeline::EpochAhead;
use controller::{IsrChange, IsrError};
use ensemble::Coordinator;
use security::Principal;
use security::authorizer::{
    AccessControlEntry, AclBinding, AclBindingFilter, AclOperation, AclPermissionType, PatternType,
    ResourcePattern, ResourceType, payload,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// Broker 1 is the controller. Broker 0 leads `t`, and its writes can be delayed.
struct Setup {
    cluster: Cluster,
    controller: Broker,
    slow: Broker,
    held: Arc<Held>,
}

impl Setup {
    async fn start() -> Setup {
        let cluster = Cluster::start().await;
        let controller = cluster.broker(1).await;
        let (held, slow) = cluster.held_controller().await;
        controller.until(|view| view.brokers.len() == 2).await;
        slow.create("t", &[0, 1]).await;
        controller.until_partition("t", |partition| partition.leader == 0).await;
        Setup { cluster, controller, slow, held }
    }

    /// Runs `change`, and `meanwhile` while its first write to a path with this prefix is in flight.
    async fn overtake<A, B>(
        &self,
        prefix: &'static str,
        change: impl Future<Output = A>,
        meanwhile: impl Future<Output = B>,
    ) -> (A, B) {
        let release = delay_write(&self.held, prefix);
        tokio::join!(change, async {
            until_delayed(&self.held).await;
            let result = meanwhile.await;
            drop(release);
            result
        })
    }

    /// Deletes `t` and creates it again. Returns its new ID once both brokers know it.
    async fn recreate(&self, replicas: &[i32]) -> Uuid {
        self.controller.controller.delete_topic("t", None, TIMEOUT_MS).await.unwrap();
        self.controller.create("t", replicas).await;
        let id = self.controller.topic_id("t");
        self.slow.until(|view| view.topic_by_id(id).is_some_and(|it| it.partitions[0].leader >= 0)).await;
        id
    }

    async fn state(&self) -> PartitionState {
        self.cluster.json(&layout::state_path("t", 0)).await
    }

    async fn stored_id(&self) -> Option<Uuid> {
        self.cluster.json::<TopicAssignment>(&layout::topic_path("t")).await.id()
    }

    async fn stored_keys(&self, entity: &str) -> Vec<String> {
        self.cluster.json::<ConfigEntity>(&layout::config_path(entity)).await.config.into_keys().collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_isr_change_in_flight_does_not_replace_the_leader_of_the_next_topic() {
    let setup = Setup::start().await;
    let (result, _) =
        setup.overtake(layout::TOPICS, setup.slow.set_isr("t", &[0]), setup.recreate(&[1, 0])).await;
    let state = setup.state().await;
    assert_eq!((result, state.leader, state.isr), (Err(IsrError::Fenced), 1, vec![1, 0]));
    setup.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_isr_change_for_a_deleted_topic_is_fenced_although_the_next_has_the_same_leader() {
    let setup = Setup::start().await;
    let change = IsrChange {
        topic: "t".into(),
        topic_id: setup.slow.topic_id("t"),
        partition: 0,
        leader_epoch: 0,
        partition_epoch: 0,
        isr: vec![0],
        broker_epochs: BTreeMap::new(),
        settles: false,
        recovered: false,
        is_below_min_isr: false,
        deletion: None,
    };
    let current = IsrChange { topic_id: setup.recreate(&[0, 1]).await, ..change.clone() };
    assert_eq!(setup.slow.controller.alter_isr(vec![change, current]).await, [Err(IsrError::Fenced), Ok(1)]);
    setup.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_election_in_flight_does_not_apply_to_the_next_topic() {
    let setup = Setup::start().await;
    let Setup { controller, slow, .. } = &setup;
    slow.set_isr("t", &[1]).await.unwrap();
    controller.until_partition("t", |partition| partition.leader == 1).await;
    assert_eq!(controller.set_isr("t", &[1, 0]).await, Ok(3));
    slow.until_partition("t", |partition| partition.partition_epoch == 3).await;
    let replace = async {
        setup.recreate(&[1, 0]).await;
        for isr in [&[1][..], &[1, 0], &[1]] {
            let epoch = controller.set_isr("t", isr).await.unwrap();
            controller.until_partition("t", |partition| partition.partition_epoch == epoch).await;
        }
    };
    let (result, ()) =
        setup.overtake(layout::TOPICS, slow.elect(ElectionKind::Preferred, "t"), replace).await;
    let state = setup.state().await;
    assert_eq!((state.leader, state.leader_epoch, state.isr), (1, 0, vec![1]), "{result:?}");
    setup.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raised_leader_epoch_in_flight_does_not_apply_to_the_next_topic() {
    let setup = Setup::start().await;
    let ahead = EpochAhead { topic: "t".into(), topic_id: setup.slow.topic_id("t"), partition: 0, epoch: 7 };
    let raise = || setup.slow.controller.raise_leader_epoch(&ahead);
    let (result, _) = setup.overtake(layout::TOPICS, raise(), setup.recreate(&[1, 0])).await;
    assert!(result.is_err(), "{result:?}");
    assert_eq!((raise().await, setup.state().await.leader_epoch), (Ok(None), 0));
    setup.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_partitions_in_flight_leave_the_id_of_the_next_topic() {
    let setup = Setup::start().await;
    let grow = setup.slow.controller.create_partitions("t", 2, None, false, TIMEOUT_MS);
    let (result, id) = setup.overtake(layout::TOPICS, grow, setup.recreate(&[1, 0])).await;
    assert_eq!((result, setup.stored_id().await), (Ok(()), Some(id)));
    setup.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reassignment_in_flight_leaves_the_id_of_the_next_topic() {
    let setup = Setup::start().await;
    let reassign = setup.slow.reassign("t", Some(&[1]));
    let (result, id) = setup.overtake(layout::TOPICS, reassign, setup.recreate(&[1, 0])).await;
    assert_eq!((result, setup.stored_id().await), (Ok(()), Some(id)));
    setup.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_setting_in_flight_does_not_give_the_next_topic_the_other_settings() {
    let setup = Setup::start().await;
    let set = async |broker: &Broker, key: &str| {
        let change = [Alteration { key, operation: AlterOperation::Set, value: Some("100000") }];
        let (topic, changes) = (ConfigResource::Topic("t".into()), ConfigChanges::Incremental(&change));
        broker.controller.alter_configs(&topic, changes, false, TIMEOUT_MS).await.unwrap();
    };
    set(&setup.slow, "retention.ms").await;
    let replace = async {
        setup.recreate(&[1, 0]).await;
        set(&setup.controller, "flush.ms").await;
    };
    setup.overtake("/config/topics", set(&setup.slow, "max.message.bytes"), replace).await;
    assert_eq!(setup.stored_keys("topics/t").await, ["flush.ms", "max.message.bytes"]);
    setup.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quota_in_flight_does_not_bring_back_a_removed_one() {
    let setup = Setup::start().await;
    let entity = QuotaEntity::at("clients/app").unwrap();
    let set = async |broker: &Broker, key: &str, value| {
        broker.controller.alter_quotas(&entity, &[(key, value)], false, TIMEOUT_MS).await.unwrap();
    };
    set(&setup.slow, "producer_byte_rate", Some(1.0)).await;
    let replace = async {
        set(&setup.controller, "producer_byte_rate", None).await;
        set(&setup.controller, "consumer_byte_rate", Some(1.0)).await;
    };
    setup.overtake("/config/clients", set(&setup.slow, "request_percentage", Some(1.0)), replace).await;
    assert_eq!(setup.stored_keys("clients/app").await, ["consumer_byte_rate", "request_percentage"]);
    setup.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acl_in_flight_does_not_bring_back_a_deleted_one() {
    let setup = Setup::start().await;
    let pattern = ResourcePattern {
        resource_type: ResourceType::Topic,
        pattern_type: PatternType::Literal,
        name: "t".into(),
    };
    let entry = |operation| AccessControlEntry {
        principal: Principal::user("app"),
        host: "*".into(),
        operation,
        permission_type: AclPermissionType::Allow,
    };
    let allow = async |broker: &Broker, operation| {
        let binding = AclBinding { pattern: pattern.clone(), entry: entry(operation) };
        assert_eq!(broker.controller.create_acls(vec![binding], TIMEOUT_MS).await, [Ok(())]);
    };
    allow(&setup.slow, AclOperation::Delete).await;
    let replace = async {
        setup
            .controller
            .controller
            .delete_acls(&[AclBindingFilter::default()], TIMEOUT_MS)
            .await
            .remove(0)
            .unwrap();
        allow(&setup.controller, AclOperation::Read).await;
    };
    setup.overtake("/kafka-acl", allow(&setup.slow, AclOperation::Write), replace).await;
    let (data, _) = setup.cluster.client.get(&layout::acl_path(&pattern)).await.unwrap().unwrap();
    assert_eq!(
        payload::decode(&data.unwrap()).unwrap(),
        [AclOperation::Read, AclOperation::Write].map(entry)
    );
    setup.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_writes_for_a_deleted_link_do_not_change_the_next_one() {
    let setup = Setup::start().await;
    let (controller, record) = (&setup.controller.controller, LinkRecord::default());
    let deleted = controller.create_link(&record).await.unwrap();
    controller.delete_link(&deleted).await.unwrap();
    let next = controller.create_link(&record).await.unwrap();
    assert_eq!(next.znode_version, deleted.znode_version);
    assert!(controller.update_link(&deleted, &record).await.is_err());
    assert!(controller.delete_link(&deleted).await.is_err());
    controller.update_link(&next, &record).await.unwrap();
    setup.cluster.stop().await;
}
