//! Tests of the coordinators on brokers that have real logs but no controller.
mod failover;
pub(crate) mod groups;
mod recreated_topics;

use crate::groups::{Groups, OFFSETS_TOPIC};
use crate::{Coordinators, Created, InternalTopics, NewTopic, ProducerIdBlock, ProducerIdBlocks};
use broker::Broker;
use broker::tests::{Cluster, Setup};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// Blocks of ten producer ids, one after another.
struct Ids(AtomicI64);

impl ProducerIdBlocks for Ids {
    fn next_block(&self) -> ProducerIdBlock<'_> {
        let first = self.0.fetch_add(10, Ordering::Relaxed);
        Box::pin(async move { Some(first..=first + 9) })
    }
}

/// Creates topics by publishing a view that has them, as a controller would.
struct TopicCreatorStub(Arc<Cluster>);

impl InternalTopics for TopicCreatorStub {
    fn create(&self, topic: NewTopic) -> Created<'_> {
        Box::pin(async move {
            let configs: Vec<(&str, &str)> =
                topic.configs.iter().map(|(key, value)| (*key, value.as_str())).collect();
            self.0.put(topic.name, topic.partitions, &configs);
            Ok(())
        })
    }
}

async fn start_coordinators(broker: &Broker, topics: impl InternalTopics) -> Arc<Coordinators> {
    Coordinators::start(broker, Arc::new(topics), Arc::new(Ids(AtomicI64::new(0))), None).await
}

async fn start_groups(broker: &Broker, topics: impl InternalTopics) -> Arc<Groups> {
    start_coordinators(broker, topics).await.groups().clone()
}

/// A broker with its group coordinator.
struct Node {
    fixture: broker::tests::Node,
    groups: Arc<Groups>,
}

impl Node {
    async fn start(setup: &Setup) -> Node {
        let fixture = setup.start().await;
        let groups = start_groups(&fixture.broker, TopicCreatorStub(setup.cluster.clone())).await;
        Node { fixture, groups }
    }

    fn groups(&self) -> Arc<Groups> {
        self.groups.clone()
    }
}

impl std::ops::Deref for Node {
    type Target = broker::tests::Node;

    fn deref(&self) -> &Self::Target {
        &self.fixture
    }
}

/// A node with `__consumer_offsets` whose shards are loaded.
async fn node_with_groups(settings: &[(&str, &str)]) -> Node {
    let mut all = vec![("offsets.topic.num.partitions", "3"), ("offsets.topic.replication.factor", "1")];
    all.extend_from_slice(settings);
    let node = Node::start(&Setup::new(&all)).await;
    node.groups().find("g").await.expect("it is created");
    loaded(&node).await;
    node
}

/// Waits until every shard has been loaded.
async fn loaded(node: &Node) {
    while node.groups().list(&[], &[]).is_err()
        || node.broker.applied().borrow().topic(OFFSETS_TOPIC).is_none()
    {
        tokio::task::yield_now().await;
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    }
}
