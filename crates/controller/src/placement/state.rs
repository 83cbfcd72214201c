//! The part of the view that concerns placement: what operators have requested, and how much each broker holds.
use crate::layout;
use crate::view::{ClusterView, TopicView};
use ensemble::{Coordinator, CoordinatorError, ZNODES_TOPIC};
use std::collections::{BTreeMap, BTreeSet};

/// The desired state of a node: the text in `/admin/node_states/ID`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodeState {
    /// The node holds and leads partitions. This is the state of a node without a znode.
    #[default]
    Active,
    /// The node keeps its replicas, but leads only what no other node can.
    Maintenance,
    /// Like maintenance, and its replicas move to other nodes.
    Draining,
}

impl NodeState {
    /// All states.
    pub const ALL: [NodeState; 3] = [NodeState::Active, NodeState::Maintenance, NodeState::Draining];

    /// The name in znodes, reports and metrics.
    pub fn name(self) -> &'static str {
        match self {
            NodeState::Active => "active",
            NodeState::Maintenance => "maintenance",
            NodeState::Draining => "draining",
        }
    }

    pub(crate) fn parse(text: &[u8]) -> Option<NodeState> {
        NodeState::ALL.into_iter().find(|state| state.name().as_bytes() == text.trim_ascii())
    }
}

/// What is assigned to a broker, excluding `__znodes`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeLoad {
    /// Its replicas, including those that are being added or removed.
    pub replicas: u32,
    /// The partitions whose preferred leader it is.
    pub preferred_leaders: u32,
}

/// Node states, the balance request and replica counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlacementView {
    pub(crate) states: BTreeMap<i32, NodeState>,
    /// The version of `/admin/balance`, if it exists.
    pub(crate) balance_request: Option<i32>,
    /// The zxid of the newest request to drain or balance that this node has seen.
    pub(crate) request_zxid: i64,
    /// Maintained incrementally, so that creating a topic does not visit all others.
    pub(crate) loads: BTreeMap<i32, NodeLoad>,
    /// The number of partitions that are being reassigned.
    pub(crate) reassignments: u32,
}

impl PlacementView {
    /// What is assigned to a broker.
    pub fn load(&self, id: i32) -> NodeLoad {
        self.loads.get(&id).copied().unwrap_or_default()
    }

    /// Whether a single balancing run has been requested and is not finished.
    pub fn is_balance_requested(&self) -> bool {
        self.balance_request.is_some()
    }

    /// Adds a topic to the counts if `sign` is 1, and removes it if `sign` is -1.
    pub(crate) fn count_topic(&mut self, topic: &TopicView, sign: i32) {
        for partition in topic.partitions.iter().filter(|_| &*topic.name != ZNODES_TOPIC) {
            self.count_replicas(&partition.replicas, sign);
            if partition.is_reassigning() {
                self.reassignments = self.reassignments.saturating_add_signed(sign);
            }
        }
    }

    /// The same for the replicas of one partition.
    pub(crate) fn count_replicas(&mut self, replicas: &[i32], sign: i32) {
        for (position, id) in replicas.iter().enumerate() {
            let load = self.loads.entry(*id).or_default();
            load.replicas = load.replicas.saturating_add_signed(sign);
            if position == 0 {
                load.preferred_leaders = load.preferred_leaders.saturating_add_signed(sign);
            }
            if load.replicas == 0 {
                self.loads.remove(id);
            }
        }
    }

    /// Reads the node states and the balance request. An invalid znode leaves the node's state unchanged.
    pub(crate) async fn read_requests(
        &mut self,
        coordinator: &dyn Coordinator,
    ) -> Result<(), CoordinatorError> {
        let request = coordinator.get(layout::BALANCE_REQUEST).await?.map(|(_, stat)| stat);
        let mut zxid = request.as_ref().map_or(0, |stat| stat.mzxid.0);
        let mut states = BTreeMap::new();
        for name in coordinator.children(layout::NODE_STATES).await?.unwrap_or_default() {
            let path = format!("{}/{name}", layout::NODE_STATES);
            let Some((data, stat)) = coordinator.get(&path).await? else { continue };
            let id = name.parse().ok().filter(|id| *id >= 0 && layout::node_state_path(*id) == path);
            let state = NodeState::parse(&data.unwrap_or_default());
            if id.is_none() || state.is_none() {
                tracing::warn!(
                    path,
                    "ignoring an invalid node state: the name must be a node ID, and the data active, maintenance or draining"
                );
            }
            if state == Some(NodeState::Draining) {
                zxid = zxid.max(stat.mzxid.0);
            }
            states.extend(id.and_then(|id| Some((id, state.or(self.states.get(&id).copied())?))));
        }
        (self.states, self.request_zxid) = (states, zxid.max(self.request_zxid));
        self.balance_request = request.map(|stat| stat.version);
        Ok(())
    }
}

impl ClusterView {
    /// The state of a node.
    pub fn node_state(&self, id: i32) -> NodeState {
        self.placement.states.get(&id).copied().unwrap_or_default()
    }

    /// Whether a node should lead nothing that another node can lead.
    pub fn avoids_leadership(&self, id: i32) -> bool {
        self.node_state(id) != NodeState::Active
    }

    /// Whether a node is draining and holds no replica.
    pub fn is_drained(&self, id: i32) -> bool {
        self.node_state(id) == NodeState::Draining && self.placement.load(id).replicas == 0
    }

    /// The IDs of all brokers that are known or hold a replica, running or not, in ascending order.
    pub fn broker_ids(&self) -> Vec<i32> {
        let registered = self.partition(ZNODES_TOPIC, 0).into_iter().flat_map(|znodes| &znodes.replicas);
        let with_state = self.placement.states.keys();
        let ids = self.brokers.keys().chain(registered).chain(with_state).chain(self.placement.loads.keys());
        ids.copied().collect::<BTreeSet<i32>>().into_iter().collect()
    }

    /// The topics whose replicas can be reassigned.
    pub(crate) fn reassignable_topics(&self) -> impl Iterator<Item = &TopicView> {
        let topics = self.topics.values().map(|topic| &**topic);
        topics.filter(|topic| &*topic.name != ZNODES_TOPIC && !self.deleting.contains(&topic.name))
    }
}
