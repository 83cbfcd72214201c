//! The planner's working copy of the cluster: the assignment after all running and planned moves.
//!
//! Nodes, topics and partitions are indexes into flat arrays, and memory is linear in the number of replicas.
use super::{
    Cooldown, Goal, Move, MoveReason, NodeState, PartitionId, Pause, Plan, PlanInput, Stuck, StuckReason,
    rack_numbers,
};
use crate::view::{PartitionView, TopicView};
use std::ops::Range;

/// A topic's replicas are counted on demand if the cluster has more than this many nodes for each of them.
const SPARSE_RATIO: usize = 4;

/// The role of a node in a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    /// It can gain and lose replicas.
    Available,
    /// It is in maintenance or unreachable, and keeps its replicas.
    Unavailable,
    /// It must lose all replicas.
    Leaving(MoveReason),
}

pub(super) struct Node {
    pub(super) id: i32,
    pub(super) rack: usize,
    pub(super) status: Status,
    pub(super) is_reachable: bool,
    pub(super) has_bucket: bool,
    pub(super) replicas: u32,
    /// The bytes in use if all incoming replicas arrive before any outgoing one is deleted.
    peak_bytes: u64,
    /// The bytes in use after all moves.
    final_bytes: u64,
    fill_limit: u64,
    threshold: u64,
    repair_limit: u64,
}

impl Node {
    fn new(input: &PlanInput, id: i32, rack: usize) -> Node {
        let (view, disk) = (&input.view, input.usage.disks.get(&id));
        let is_registered = view.brokers.contains_key(&id);
        let is_reachable = is_registered && disk.is_some();
        let status = match (input.goal, view.node_state(id)) {
            (Goal::Unregister(gone), _) if gone == id => Status::Leaving(MoveReason::LostNode),
            (Goal::Unregister(_), NodeState::Draining) => Status::Unavailable,
            (Goal::Unregister(_), _) if is_registered => Status::Available,
            (_, NodeState::Draining) => Status::Leaving(MoveReason::Drain),
            (_, NodeState::Active) if is_reachable => Status::Available,
            (Goal::Balance, NodeState::Active) if input.lost.contains(&id) => {
                Status::Leaving(MoveReason::LostNode)
            }
            _ => Status::Unavailable,
        };
        let limits = view.disk_limits();
        let limit = |percent| disk.map_or(u64::MAX, |disk| disk.share(percent));
        let used = disk.map_or(0, |disk| disk.used);
        Node {
            id,
            rack,
            status,
            is_reachable,
            has_bucket: !input.usage.bucket_errors.contains_key(&id),
            replicas: 0,
            peak_bytes: used,
            final_bytes: used.saturating_sub(input.usage.pending_deletion.get(&id).copied().unwrap_or(0)),
            fill_limit: limit(limits.fill),
            threshold: limit(limits.threshold),
            repair_limit: if matches!(input.goal, Goal::Unregister(_)) {
                u64::MAX
            } else {
                limit(limits.repair)
            },
        }
    }

    pub(super) fn has_space_to_balance(&self, bytes: u64) -> bool {
        self.peak_bytes.saturating_add(bytes) < self.fill_limit
    }

    pub(super) fn has_space_to_repair(&self, bytes: u64) -> bool {
        self.peak_bytes.saturating_add(bytes) < self.repair_limit
    }

    pub(super) fn is_above_threshold(&self) -> bool {
        self.final_bytes > self.threshold
    }

    fn add_bytes(&mut self, bytes: u64) {
        self.peak_bytes = self.peak_bytes.saturating_add(bytes);
        self.final_bytes = self.final_bytes.saturating_add(bytes);
    }

    fn remove_bytes(&mut self, bytes: u64) {
        self.final_bytes = self.final_bytes.saturating_sub(bytes);
    }
}

pub(super) struct Topic<'a> {
    view: &'a TopicView,
    pub(super) partitions: Range<usize>,
    slots: Range<usize>,
    /// Where its replica count per node starts in `Model::counts`, unless the topic is sparse.
    counts: Option<usize>,
}

pub(super) struct Partition<'a> {
    pub(super) view: &'a PartitionView,
    pub(super) topic: usize,
    pub(super) slots: Range<usize>,
    pub(super) bytes: u64,
    pub(super) is_tiered: bool,
    /// Why it cannot move at all.
    pub(super) obstacle: Option<StuckReason>,
    /// Whether it may move off a full disk.
    pub(super) is_movable: bool,
    /// Whether it may also move for racks and counts.
    pub(super) is_balanceable: bool,
}

pub(super) struct Model<'a> {
    input: &'a PlanInput,
    pub(super) nodes: Vec<Node>,
    /// The nodes with [`Status::Available`].
    pub(super) available: Vec<usize>,
    /// The distinct racks of those nodes.
    pub(super) racks: Vec<usize>,
    pub(super) topics: Vec<Topic<'a>>,
    pub(super) partitions: Vec<Partition<'a>>,
    /// The node of every replica.
    pub(super) slots: Vec<usize>,
    counts: Vec<u32>,
    pub(super) has_running_moves: bool,
    pub(super) plan: Plan,
}

impl<'a> Model<'a> {
    pub(super) fn new(input: &'a PlanInput) -> Model<'a> {
        let ids = input.view.broker_ids();
        let racks = rack_numbers(&input.view, &ids);
        let nodes: Vec<Node> = ids.iter().zip(racks).map(|(id, rack)| Node::new(input, *id, rack)).collect();
        let available: Vec<usize> =
            (0..nodes.len()).filter(|node| nodes[*node].status == Status::Available).collect();
        let mut racks: Vec<usize> = available.iter().map(|node| nodes[*node].rack).collect();
        racks.sort_unstable();
        racks.dedup();
        let mut model = Model {
            input,
            nodes,
            available,
            racks,
            topics: Vec::new(),
            partitions: Vec::new(),
            slots: Vec::new(),
            counts: Vec::new(),
            has_running_moves: false,
            plan: Plan::default(),
        };
        input.view.reassignable_topics().for_each(|topic| model.add_topic(topic, &ids));
        model
    }

    fn add_topic(&mut self, topic: &'a TopicView, ids: &[i32]) {
        let (first_partition, first_slot) = (self.partitions.len(), self.slots.len());
        let sizes = self.input.usage.sizes.get(&topic.name).map_or(&[][..], Vec::as_slice);
        let (mut id, is_tiered) = ((topic.name.clone(), 0), self.input.view.is_tiered(topic));
        for (index, view) in topic.partitions.iter().enumerate() {
            id.1 = index as i32;
            let (size, cooldown) = (sizes.get(index).copied().flatten(), self.input.cooldowns.get(&id));
            let obstacle = match self.input.goal {
                Goal::Unregister(gone) => {
                    view.isr.iter().all(|id| *id == gone).then_some(StuckReason::NoLeader)
                }
                _ if view.is_reassigning() && view.move_reason.is_none() => {
                    Some(StuckReason::ManualReassignment)
                }
                _ if topic.config.balancer_pinned => Some(StuckReason::Pinned),
                _ if cooldown == Some(&Cooldown::Cancelled) => Some(StuckReason::Cancelled),
                _ if view.leader < 0 => Some(StuckReason::NoLeader),
                _ => size.is_none().then_some(StuckReason::UnknownSize),
            };
            let (start, bytes) = (self.slots.len(), size.unwrap_or(0));
            let mut is_movable = obstacle.is_none();
            for replica in &view.replicas {
                let Ok(slot) = ids.binary_search(replica) else { continue };
                let node = &mut self.nodes[slot];
                if view.removing.contains(replica) {
                    node.remove_bytes(bytes);
                    continue;
                }
                if view.adding.contains(replica) {
                    node.add_bytes(self.input.usage.bytes_left(&id, *replica).unwrap_or(0));
                }
                // The rack of a node that is down is unknown. A manually written assignment can repeat a node.
                is_movable &= node.is_reachable && !self.slots[start..].contains(&slot);
                node.replicas += 1;
                self.slots.push(slot);
            }
            self.has_running_moves |= view.move_reason.is_some();
            let (topic, slots) = (self.topics.len(), start..self.slots.len());
            let is_balanceable = is_movable && cooldown.is_none();
            self.partitions.push(Partition {
                view,
                topic,
                slots,
                bytes,
                is_tiered,
                obstacle,
                is_movable,
                is_balanceable,
            });
        }
        let slots = first_slot..self.slots.len();
        let counts = (slots.len() * SPARSE_RATIO >= ids.len()).then_some(self.counts.len());
        if let Some(start) = counts {
            self.counts.resize(start + ids.len(), 0);
            self.slots[slots.clone()].iter().for_each(|node| self.counts[start + node] += 1);
        }
        self.topics.push(Topic {
            view: topic,
            partitions: first_partition..self.partitions.len(),
            slots,
            counts,
        });
    }

    /// Detects that so many nodes are unreachable that the network is the likely cause.
    pub(super) fn outage(&self) -> Option<Pause> {
        let PlanInput { view, lost, goal, .. } = self.input;
        let has_left =
            |id| view.is_drained(id) || (lost.contains(&id) && view.placement.load(id).replicas == 0);
        let members = self.nodes.iter().filter(|node| node.is_reachable || !has_left(node.id));
        let unreachable: Vec<i32> =
            members.clone().filter(|node| !node.is_reachable).map(|node| node.id).collect();
        let is_outage = unreachable.len() * 3 >= members.count() && !matches!(goal, Goal::Unregister(_));
        is_outage.then_some(Pause::Outage(unreachable))
    }

    /// A temporary condition under which equalizing counts would cause unnecessary moves.
    pub(super) fn reason_to_wait(&self) -> Option<Pause> {
        let unavailable = self.nodes.iter().find(|node| node.status == Status::Unavailable);
        let lacks_sizes = self.partitions.iter().any(|it| it.obstacle == Some(StuckReason::UnknownSize));
        unavailable.map(|node| Pause::NodeUnavailable(node.id)).or(lacks_sizes.then_some(Pause::UnknownSizes))
    }

    /// Whether a node has been down for `balancer.node.timeout.ms`.
    pub(super) fn is_lost(&self, node: usize) -> bool {
        self.input.lost.contains(&self.nodes[node].id)
    }

    /// Whether a node can use the bucket, or the partition does not need it.
    pub(super) fn can_serve(&self, partition: usize, node: usize) -> bool {
        self.nodes[node].has_bucket || !self.partitions[partition].is_tiered
    }

    pub(super) fn replicas(&self, partition: usize) -> &[usize] {
        &self.slots[self.partitions[partition].slots.clone()]
    }

    /// The node of every replica of a topic.
    pub(super) fn topic_slots(&self, topic: usize) -> &[usize] {
        &self.slots[self.topics[topic].slots.clone()]
    }

    /// How many replicas of the partition's topic a node holds.
    pub(super) fn topic_replicas(&self, partition: usize, node: usize) -> u32 {
        let topic = self.partitions[partition].topic;
        match self.topics[topic].counts {
            Some(start) => self.counts[start + node],
            None => self.topic_slots(topic).iter().filter(|slot| **slot == node).count() as u32,
        }
    }

    /// Whether a replica other than the one on `except` is in a rack.
    pub(super) fn uses_rack(&self, partition: usize, except: usize, rack: usize) -> bool {
        self.replicas(partition).iter().any(|node| *node != except && self.nodes[*node].rack == rack)
    }

    /// Whether the replica on `node` shares its rack with another one.
    pub(super) fn shares_rack(&self, partition: usize, node: usize) -> bool {
        self.uses_rack(partition, node, self.nodes[node].rack)
    }

    /// Whether a move leaves the partition in at least as many racks.
    pub(super) fn keeps_racks(&self, partition: usize, from: usize, to: usize) -> bool {
        !self.uses_rack(partition, from, self.nodes[to].rack) || self.shares_rack(partition, from)
    }

    /// Whether an available node is in a rack without a replica of the partition.
    pub(super) fn has_unused_rack(&self, partition: usize) -> bool {
        let replicas = self.replicas(partition);
        self.racks.len() > replicas.len()
            || self.racks.iter().any(|rack| replicas.iter().all(|node| self.nodes[*node].rack != *rack))
    }

    pub(super) fn id(&self, partition: usize) -> PartitionId {
        let topic = &self.topics[self.partitions[partition].topic];
        (topic.view.name.clone(), (partition - topic.partitions.start) as i32)
    }

    pub(super) fn add_move(&mut self, partition: usize, from: usize, to: usize, reason: MoveReason) {
        let Partition { topic, bytes, ref slots, .. } = self.partitions[partition];
        let Some(slot) = self.slots[slots.clone()].iter_mut().find(|node| **node == from) else { return };
        *slot = to;
        if let Some(start) = self.topics[topic].counts {
            self.counts[start + from] -= 1;
            self.counts[start + to] += 1;
        }
        self.nodes[from].replicas -= 1;
        self.nodes[from].remove_bytes(bytes);
        self.nodes[to].replicas += 1;
        self.nodes[to].add_bytes(bytes);
        let (from, to) = (self.nodes[from].id, self.nodes[to].id);
        self.plan.moves.push(Move { partition: self.id(partition), from, to, bytes, reason });
    }

    pub(super) fn add_stuck(&mut self, partition: usize, node: usize, reason: StuckReason) {
        self.plan.stuck.push(Stuck { partition: self.id(partition), node: self.nodes[node].id, reason });
    }
}
