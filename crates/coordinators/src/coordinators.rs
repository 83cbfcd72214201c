//! Assembles the coordinators of a node and connects them to its broker.
use crate::Brokers;
use crate::delivery::Shares;
use crate::groups::Groups;
use crate::groups::api::{FetchedOffset, ListedGroup};
use crate::internal_topics::InternalTopics;
use crate::producer_ids::{InitProducerId, ProducerIdBlocks, ProducerIds};
use crate::share::Persister;
use crate::transactions::Transactions;
use crate::transactions::api::Producer;
use broker::{Broker, Partition, PartitionListener};
use controller::view::{LOCAL_GROUPS_TOPIC, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use kafka_wire::ErrorCode;
use net::Peers;
use std::sync::Arc;

/// The coordinators of this node. They stop when the broker shuts down.
pub struct Coordinators {
    groups: Arc<Groups>,
    local_groups: Arc<Groups>,
    transactions: Arc<Transactions>,
    shares: Arc<Shares>,
    producer_ids: Arc<ProducerIds>,
}

impl Coordinators {
    /// Starts the coordinators. They load the partitions that the broker leads in the background.
    pub async fn start(
        broker: &Broker,
        internal_topics: Arc<dyn InternalTopics>,
        producer_ids: Arc<dyn ProducerIdBlocks>,
        peers: Option<Peers>,
    ) -> Arc<Coordinators> {
        let (world, partitions) = (broker.world(), broker.partitions());
        let brokers = Brokers::new(partitions.peer_brokers().clone(), peers);
        let store =
            Persister::new(world.clone(), partitions.clone(), internal_topics.clone(), brokers.clone());
        let groups = Groups::new(world.clone(), partitions.clone(), internal_topics.clone(), store.clone());
        let producer_ids = Arc::new(ProducerIds::new(producer_ids));
        let transactions = Transactions::new(
            world.clone(),
            partitions.clone(),
            internal_topics,
            groups.clone(),
            brokers,
            producer_ids.clone(),
        );
        let shares = Shares::new(store.clone());
        let local_groups = groups.beside(LOCAL_GROUPS_TOPIC);
        let coordinators =
            Arc::new(Coordinators { groups, local_groups, transactions, shares, producer_ids });
        broker.attach(coordinators.clone()).await;
        broker.spawn(store.run_pruning());
        broker.spawn(coordinators.groups.clone().expire_offsets());
        broker.spawn(coordinators.local_groups.clone().expire_offsets());
        broker.spawn(coordinators.groups.clone().check_consistency(coordinators.local_groups.clone()));
        broker.spawn(coordinators.transactions.clone().keep_order());
        coordinators
    }

    /// The record delivery for share groups.
    pub fn shares(&self) -> &Arc<Shares> {
        &self.shares
    }

    pub fn groups(&self) -> &Arc<Groups> {
        &self.groups
    }

    /// The coordinator of a cluster link's local groups, while `__consumer_offsets` is a copy.
    pub fn local_groups(&self) -> &Arc<Groups> {
        &self.local_groups
    }

    /// The groups of this node, or the local groups of a standby; see [`Groups::list_with_offsets`].
    pub fn groups_with_offsets(&self) -> Result<Vec<(ListedGroup, Vec<FetchedOffset>)>, ErrorCode> {
        let mut groups = self.groups.list_with_offsets()?;
        // During a move, both coordinators can have a group.
        if groups.is_empty() {
            groups = self.local_groups.list_with_offsets()?;
        }
        Ok(groups)
    }

    pub fn transactions(&self) -> &Arc<Transactions> {
        &self.transactions
    }

    /// Gives a producer its id and epoch (InitProducerId). One without a transactional id that bumps its epoch (KIP-360) gets a new id, as
    /// in Kafka.
    ///
    /// # Errors
    /// `INVALID_REQUEST` for an ID without an epoch or the reverse, `COORDINATOR_LOAD_IN_PROGRESS` while no ID is available,
    /// and those of the transaction coordinator.
    pub async fn init_producer_id(&self, request: &InitProducerId) -> Result<Producer, ErrorCode> {
        let known = match (request.producer_id, request.producer_epoch) {
            (-1, -1) => None,
            (-1, _) | (_, -1) => return Err(ErrorCode::INVALID_REQUEST),
            (id, epoch) => Some(Producer { id, epoch }),
        };
        match &request.transactional_id {
            Some(id) => self.transactions.init(id, known, request.transaction_timeout_ms).await,
            None => Ok(Producer { id: self.producer_ids.next().await?, epoch: 0 }),
        }
    }
}

impl PartitionListener for Coordinators {
    fn lead(&self, partition: Arc<Partition>) {
        match &**partition.topic() {
            OFFSETS_TOPIC => self.groups.lead(partition),
            LOCAL_GROUPS_TOPIC => self.local_groups.lead(partition),
            TRANSACTIONS_TOPIC => self.transactions.lead(partition),
            SHARE_STATE_TOPIC => self.shares.store.lead(partition),
            _ => {}
        }
    }

    fn resign(&self, topic: &str, index: i32) {
        match topic {
            OFFSETS_TOPIC => self.groups.resign(index),
            LOCAL_GROUPS_TOPIC => self.local_groups.resign(index),
            TRANSACTIONS_TOPIC => self.transactions.resign(index),
            SHARE_STATE_TOPIC => self.shares.store.resign(index),
            _ => {}
        }
    }

    fn topics_deleted(&self, topics: &[Arc<str>]) {
        self.groups.topics_gone(topics);
        self.local_groups.topics_gone(topics);
    }

    fn close(&self) {
        self.transactions.close();
        self.groups.close();
        self.local_groups.close();
        self.shares.close();
    }
}
