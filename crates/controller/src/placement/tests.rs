//! Tests of the planner, on a cluster whose moves complete instantly.
mod bucket;
mod properties;

use super::*;
use crate::config::{BrokerConfig, ConfigMap, TopicConfig};
use crate::election::ElectionContext;
use crate::stop_check::{QuorumHealth, StopCheck};
use crate::view::{BrokerView, PartitionView, TopicView};
use std::sync::LazyLock;

const GIB: u64 = 1 << 30;
static CONFIG: LazyLock<TopicConfig> =
    LazyLock::new(|| TopicConfig::effective(&BrokerConfig::default(), &ConfigMap::new()).0);
static EMPTY: LazyLock<ClusterView> = LazyLock::new(ClusterView::default);

#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) view: ClusterView,
    /// Partitions that are not listed have 1 GiB.
    sizes: BTreeMap<PartitionId, u64>,
    /// Nodes that are not listed have ample space.
    capacities: BTreeMap<i32, u64>,
    lost: BTreeSet<i32>,
    without_bucket: Vec<i32>,
}

fn healthy(replicas: Vec<i32>) -> PartitionView {
    PartitionView {
        leader: replicas[0],
        isr: replicas.clone(),
        partition_epoch: 0,
        state_zxid: 10,
        ..PartitionView::unelected(replicas)
    }
}

impl Cluster {
    /// One node per character, which is its rack. `-` is no rack.
    pub(crate) fn new(racks: &str) -> Cluster {
        let mut cluster = Cluster {
            view: EMPTY.clone(),
            sizes: BTreeMap::new(),
            capacities: BTreeMap::new(),
            lost: BTreeSet::new(),
            without_bucket: Vec::new(),
        };
        (0..).zip(racks.chars()).for_each(|(id, rack)| cluster.add_node(id, rack));
        cluster
    }

    fn add_node(&mut self, id: i32, rack: char) {
        let rack = (rack != '-').then(|| rack.to_string());
        self.view.brokers.insert(
            id,
            Arc::new(BrokerView {
                id,
                epoch: 1,
                endpoints: Vec::new(),
                rack,
                offline: BTreeMap::new(),
                full: Default::default(),
            }),
        );
    }

    pub(crate) fn with<const N: usize>(mut self, partitions: &[[i32; N]]) -> Cluster {
        self.add_topic("t", partitions.iter().map(|it| it.to_vec()).collect());
        self
    }

    fn add_topic(&mut self, name: &str, partitions: Vec<Vec<i32>>) {
        let (partitions, config) = (partitions.into_iter().map(healthy).collect(), Arc::new(CONFIG.clone()));
        let topic = TopicView {
            name: name.into(),
            id: uuid::Uuid::max(),
            partitions,
            overrides: Arc::default(),
            config,
            failback_ms: None,
        };
        Arc::make_mut(&mut self.view.placement).count_topic(&topic, 1);
        self.view.topics.insert(name.into(), Arc::new(topic));
    }

    fn assign(&self, topic: &str, count: i32, replication_factor: i16, seed: u64) -> Option<Vec<Vec<i32>>> {
        let new = NewPartitions {
            topic,
            indexes: 0..count,
            replication_factor,
            without_bucket: self.without_bucket.clone(),
            seed,
        };
        let assigned =
            assign(&self.view, &self.input(Goal::Drain).usage.disks, &PlacementView::default(), &new);
        Some(assigned.ok()?.into_values().collect())
    }

    fn edit(&mut self, name: &str, change: impl FnOnce(&mut TopicView)) {
        let topic = Arc::make_mut(self.view.topics.get_mut(name).unwrap());
        let placement = Arc::make_mut(&mut self.view.placement);
        placement.count_topic(topic, -1);
        change(topic);
        placement.count_topic(topic, 1);
    }

    fn set_state(&mut self, id: i32, state: NodeState) {
        Arc::make_mut(&mut self.view.placement).states.insert(id, state);
    }

    /// Starts to move the first partition of `t`.
    pub(crate) fn start(&mut self, from: i32, to: i32, reason: Option<MoveReason>) {
        self.edit("t", |topic| {
            let partition = &mut topic.partitions[0];
            partition.replicas.push(to);
            (partition.adding, partition.removing, partition.move_reason) = (vec![to], vec![from], reason);
        });
    }

    fn partitions(&self) -> impl Iterator<Item = (PartitionId, &PartitionView)> {
        self.view.topics.values().flat_map(|topic| {
            (0..).zip(&topic.partitions).map(|(index, it)| ((topic.name.clone(), index), it))
        })
    }

    pub(crate) fn input(&self, goal: Goal) -> PlanInput {
        let mut reports: BTreeMap<i32, BrokerUsage> =
            self.view.brokers.keys().map(|id| (*id, BrokerUsage::default())).collect();
        for (id, partition) in self.partitions() {
            let size = self.sizes.get(&id).copied().unwrap_or(GIB);
            for node in &partition.isr {
                if let Some(report) = reports.get_mut(node) {
                    report.disk.used += size;
                    report.replicas.push((id.clone(), size));
                }
            }
        }
        let mut usage = Usage::default();
        for (id, mut report) in reports {
            report.disk.total = self.capacities.get(&id).copied().unwrap_or(1 << 60);
            report.bucket_error = self.without_bucket.contains(&id).then(|| "no URL".to_owned());
            usage.add(&self.view, id, report);
        }
        PlanInput {
            view: Arc::new(self.view.clone()),
            usage,
            goal,
            lost: self.lost.clone(),
            cooldowns: BTreeMap::new(),
        }
    }

    fn plan(&self, goal: Goal) -> Plan {
        plan(&self.input(goal))
    }

    /// Plans and applies the startable moves until none is left. Returns all moves.
    fn converge(&mut self, goal: Goal) -> Vec<Move> {
        let mut applied = Vec::new();
        for _ in 0..500 {
            let input = self.input(goal);
            let plan = plan(&input);
            if plan.moves.is_empty() && plan.leaders.is_empty() {
                return applied;
            }
            for next in startable(&input, &plan) {
                self.edit(&next.partition.0, |topic| {
                    let partition = &mut topic.partitions[next.partition.1 as usize];
                    assert!(
                        partition.replicas.contains(&next.from) && !partition.replicas.contains(&next.to)
                    );
                    *partition = healthy(next.applied_to(&partition.replicas));
                });
                applied.push(next.clone());
            }
            for ((name, index), leader) in plan.leaders {
                self.edit(&name, |topic| {
                    topic.partitions[index as usize].replicas.sort_by_key(|id| *id != leader)
                });
            }
        }
        panic!("planning does not terminate");
    }
}

fn steps(plan: &Plan) -> Vec<(i32, i32, i32, MoveReason)> {
    plan.moves.iter().map(|it| (it.partition.1, it.from, it.to, it.reason)).collect()
}

#[test]
fn a_drain_reports_why_each_replica_stays() {
    let reason = |change: &dyn Fn(&mut Cluster)| {
        let mut cluster = Cluster::new("aba").with(&[[0, 1]]);
        cluster.set_state(0, NodeState::Draining);
        change(&mut cluster);
        let plan = cluster.plan(Goal::Drain);
        assert_eq!(plan.moves.len() + plan.stuck.len(), 1);
        plan.stuck.first().map(|stuck| stuck.reason)
    };
    assert_eq!(reason(&|_| {}), None);
    assert_eq!(reason(&|it| it.set_state(2, NodeState::Maintenance)), Some(StuckReason::NoTarget));
    assert_eq!(reason(&|it| it.capacities = [(2, GIB)].into()), Some(StuckReason::NoSpace));
    assert_eq!(reason(&|it| it.edit("t", |t| t.partitions[0].leader = -1)), Some(StuckReason::NoLeader));
    assert_eq!(reason(&|it| it.edit("t", |t| t.partitions[0].isr.clear())), Some(StuckReason::UnknownSize));
    assert_eq!(
        reason(&|it| it.edit("t", |t| Arc::make_mut(&mut t.config).balancer_pinned = true)),
        Some(StuckReason::Pinned)
    );
    assert_eq!(reason(&|it| it.start(1, 2, None)), Some(StuckReason::ManualReassignment));
    let only_the_other_rack = |it: &mut Cluster| {
        it.add_node(3, 'b');
        it.set_state(2, NodeState::Maintenance);
    };
    assert_eq!(reason(&only_the_other_rack), Some(StuckReason::NoRack));
}

#[test]
fn nothing_moves_while_a_third_of_the_nodes_is_unreachable() {
    let mut cluster = Cluster::new("------").with(&[[0, 4], [1, 5], [0, 1], [0, 1]]);
    cluster.set_state(0, NodeState::Draining);
    cluster.view.brokers.remove(&5);
    cluster.lost.insert(5);
    let mut input = cluster.input(Goal::Balance);
    assert_eq!(plan(&input).moves[0].reason, MoveReason::LostNode);
    input.usage.disks.remove(&4);
    assert_eq!(plan(&input), Plan { pause: Some(Pause::Outage(vec![4, 5])), ..Plan::default() });
}

#[test]
fn a_node_keeps_its_replicas_during_a_restart_or_maintenance() {
    let mut cluster = Cluster::new("----").with(&[[1, 0], [1, 2], [1, 2]]);
    cluster.view.brokers.remove(&0);
    let paused = Plan { pause: Some(Pause::NodeUnavailable(0)), ..Plan::default() };
    assert_eq!(cluster.plan(Goal::Balance), paused);
    cluster.lost.insert(0);
    assert_eq!(cluster.plan(Goal::Drain), Plan::default());
    assert_eq!(steps(&cluster.plan(Goal::Balance))[0], (0, 0, 3, MoveReason::LostNode));
    cluster.set_state(0, NodeState::Maintenance);
    assert_eq!(cluster.plan(Goal::Balance), paused);
}

#[test]
fn a_full_disk_loses_its_largest_replica_that_fits_elsewhere() {
    let mut cluster = Cluster::new("--").with(&[[0], [0], [0], [1], [1]]);
    cluster.capacities = [(0, 100 * GIB), (1, 100 * GIB)].into();
    cluster.sizes =
        (0..).zip([60, 20, 5, 15, 15]).map(|(index, gib)| (("t".into(), index), gib * GIB)).collect();
    let mut input = cluster.input(Goal::Balance);
    assert_eq!(steps(&plan(&input)), [(1, 0, 1, MoveReason::Disk)]);
    assert_eq!(cluster.assign("new", 2, 1, 0), Some(vec![vec![1]; 2]));
    input.usage.pending_deletion.insert(0, 10 * GIB);
    assert_eq!(plan(&input), Plan::default());
}

#[test]
fn a_recently_moved_partition_leaves_a_full_disk_if_no_other_can() {
    let mut cluster = Cluster::new("--").with(&[[0], [0]]);
    cluster.capacities = [(0, 2 * GIB)].into();
    let mut input = cluster.input(Goal::Balance);
    input.cooldowns.insert(("t".into(), 0), Cooldown::Moved);
    assert_eq!(steps(&plan(&input)), [(1, 0, 1, MoveReason::Disk)]);
    input.cooldowns.insert(("t".into(), 1), Cooldown::Cancelled);
    assert_eq!(steps(&plan(&input)), [(0, 0, 1, MoveReason::Disk)]);
}

#[test]
fn new_partitions_prefer_empty_nodes_and_avoid_draining_ones() {
    let mut cluster = Cluster::new("---").with(&[[0, 1], [1, 0]]);
    assert_eq!(cluster.assign("new", 1, 1, 0), Some(vec![vec![2]]));
    cluster.set_state(2, NodeState::Draining);
    assert!(!cluster.assign("new", 6, 2, 0).unwrap().concat().contains(&2));
    assert_eq!(cluster.assign("new", 1, 3, 0), None);
    assert!(cluster.assign("__consumer_offsets", 1, 3, 0).is_some());
    assert!(cluster.assign("_schemas", 1, 3, 0).is_some());
    assert!(!cluster.assign("_schemas", 1, 2, 0).unwrap().concat().contains(&2));
}

#[test]
fn an_uneven_first_assignment_is_retried() {
    let mut cluster = Cluster::new("abcabc");
    cluster.add_topic("t", cluster.assign("t", 36, 2, 11_241_721_436_417_341_520).unwrap());
    assert_eq!(cluster.plan(Goal::Balance), Plan::default());
}

#[test]
fn concurrent_moves_are_limited_per_node() {
    let mut cluster = Cluster::new("---").with(&[[0]; 100]);
    cluster.set_state(0, NodeState::Draining);
    let count = |it: &Cluster| startable(&it.input(Goal::Drain), &it.plan(Goal::Drain)).len();
    assert_eq!(count(&cluster), 4);
    cluster.start(0, 1, Some(MoveReason::Drain));
    assert_eq!(count(&cluster), 3);
    cluster.sizes = (1..100).map(|index| (("t".into(), index), 100)).collect();
    assert_eq!(count(&cluster), 48);
}

#[test]
fn only_the_balancers_own_moves_are_cancelled() {
    let is_cancelled = |reason, change: &dyn Fn(&mut Cluster)| {
        let mut cluster = Cluster::new("----").with(&[[0, 1]]);
        cluster.set_state(0, NodeState::Draining);
        cluster.start(0, 2, reason);
        change(&mut cluster);
        !cancellations(&cluster.input(Goal::Drain), &cluster.plan(Goal::Drain)).is_empty()
    };
    let drain = Some(MoveReason::Drain);
    assert!(!is_cancelled(drain, &|_| {}));
    let changes: [&dyn Fn(&mut Cluster); 4] = [
        &|it| drop(it.view.brokers.remove(&2)),
        &|it| it.set_state(2, NodeState::Draining),
        &|it| it.capacities = [(2, 0)].into(),
        &|it| it.set_state(0, NodeState::Active),
    ];
    for change in changes {
        assert!(
            is_cancelled(drain, change)
                && is_cancelled(Some(MoveReason::LostNode), change)
                && !is_cancelled(None, change)
        );
        assert!(!is_cancelled(drain, &|it| {
            change(it);
            it.edit("t", |topic| topic.partitions[0].evidence.elr.push(2));
        }));
    }
}

#[test]
fn a_node_in_maintenance_leads_only_what_no_other_can() {
    let mut cluster = Cluster::new("--").with(&[[0, 1]]);
    cluster.set_state(0, NodeState::Maintenance);
    let next = |view: &ClusterView, leader, isr: &[i32]| {
        let (context, topic) =
            (ElectionContext { view, leaving: &BTreeSet::new() }, view.topic("t").unwrap());
        let partition = PartitionView { leader, isr: isr.to_vec(), ..healthy(vec![0, 1]) };
        context
            .next_state(topic, &partition)
            .or(context.preferred(topic, &partition).ok())
            .map(|it| (it.leader, it.isr))
    };
    assert_eq!(next(&cluster.view, 0, &[0, 1]), Some((1, vec![0, 1])));
    assert_eq!(next(&cluster.view, 1, &[0, 1]), None);
    assert_eq!(next(&cluster.view, 0, &[0]), None);
    cluster.view.brokers.remove(&1);
    assert_eq!(next(&cluster.view, 1, &[0, 1]), Some((0, vec![0])));
}

#[test]
fn a_stop_is_unsafe_for_the_last_replica_the_min_isr_and_the_majority() {
    let reasons = |node, isr: &[i32], lagging: &[i32]| {
        let mut cluster = Cluster::new("----").with(&[[1, 2, 3]]);
        cluster.edit("t", |topic| {
            topic.partitions[0].isr = isr.to_vec();
            Arc::make_mut(&mut topic.config).min_insync_replicas = 2;
        });
        let quorum = QuorumHealth {
            voters: [0, 1, 2].into(),
            observers: [3].into(),
            caught_up: (0..4).filter(|id| !lagging.contains(id)).collect(),
        };
        let check = StopCheck::new(node, Some(&cluster.view), &quorum);
        assert_eq!(check.safe, check.reasons.is_empty());
        check.reasons.concat()
    };
    assert_eq!(reasons(1, &[1, 2, 3], &[]), "");
    assert_eq!(reasons(3, &[1], &[0]), "");
    assert!(reasons(1, &[1, 2], &[]).contains("min.insync.replicas"));
    assert!(reasons(1, &[1, 2, 3], &[3]).contains("min.insync.replicas"));
    assert!(reasons(1, &[1], &[]).contains("only in-sync replica"));
    assert!(reasons(1, &[1, 2, 3], &[0]).contains("1 of 3 voters"));
}
