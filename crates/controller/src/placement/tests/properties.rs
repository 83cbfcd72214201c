//! Properties of plans for random clusters, checked by brute force without the planner's model.
use super::*;
use proptest::collection::vec;
use proptest::prelude::*;

/// Per topic: the replication factor, and for each partition its size in GiB and the choices of its nodes.
type Topics = Vec<(usize, Vec<(u64, [usize; 3])>)>;

fn topics() -> impl Strategy<Value = Topics> {
    vec((1..=3_usize, vec((0..20_u64, [0..30_usize, 0..8_usize, 0..4_usize]), 1..12)), 1..6)
}

fn cluster_of(racks: &str, topics: &Topics) -> Cluster {
    let mut cluster = Cluster::new(racks);
    for (number, (factor, partitions)) in topics.iter().enumerate() {
        let name = format!("t{number}");
        let replicas = |(_, choices): &(u64, [usize; 3])| {
            let mut unused: Vec<i32> = (0..racks.len() as i32).collect();
            choices[..*factor].iter().map(|choice| unused.remove(choice % unused.len())).collect()
        };
        cluster.add_topic(&name, partitions.iter().map(replicas).collect());
        cluster.sizes.extend(
            (0..).zip(partitions).map(|(index, (gib, _))| ((name.as_str().into(), index), gib * GIB)),
        );
    }
    cluster
}

impl Cluster {
    fn racks_of(&self, replicas: &[i32]) -> usize {
        let rack = |id: &i32| self.view.brokers.get(id).and_then(|it| it.rack.as_deref()).ok_or(*id);
        replicas.iter().map(rack).collect::<BTreeSet<_>>().len()
    }

    fn count(&self, topic: &str, node: i32) -> usize {
        self.view.topic(topic).unwrap().partitions.iter().filter(|it| it.replicas.contains(&node)).count()
    }

    /// Tries every possible move, and fails if one of them would correct a violation.
    fn assert_no_violation(&self) {
        let (input, plan) = (self.input(Goal::Balance), self.plan(Goal::Balance));
        let is_active = |id: &i32| self.view.brokers.contains_key(id) && !self.view.avoids_leadership(*id);
        let disks = &input.usage.disks;
        for (id, partition) in self.partitions() {
            let (replicas, size) = (&partition.replicas, input.usage.size(&id));
            for &from in replicas {
                let is_reported = plan.stuck.iter().any(|it| it.partition == id && it.node == from);
                assert!(is_active(&from) || is_reported, "{id:?} stays on {from} without a reason");
                let Some(size) = size else { continue };
                for &to in disks.keys().filter(|to| is_active(to) && !replicas.contains(to)) {
                    let moved: Vec<i32> =
                        replicas.iter().map(|it| if *it == from { to } else { *it }).collect();
                    let racks = self.racks_of(&moved).cmp(&self.racks_of(replicas));
                    let fits = |percent| racks.is_ge() && disks[&to].used + size < disks[&to].share(percent);
                    assert!(is_active(&from) || !fits(90), "{id:?} could leave {from} for {to}");
                    if replicas.iter().all(is_active) {
                        let load = |node, added: usize| {
                            (
                                self.count(&id.0, node) + added,
                                self.view.placement.load(node).replicas as usize + added,
                            )
                        };
                        assert!(!(fits(90) && racks.is_gt()), "{id:?} could use the rack of {to}");
                        assert!(
                            !(fits(70) && size > 0 && disks[&from].exceeds(80)),
                            "{id:?} could relieve {from}"
                        );
                        assert!(
                            !(fits(70) && load(to, 1) < load(from, 0)),
                            "{id:?} could even out {from} and {to}"
                        );
                    }
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(128) })]

    #[test]
    fn planning_terminates_and_leaves_no_violation(
        racks in "-{4,8}|[a-c]{4,9}|[a-e-]{4,30}",
        topics in topics(),
        capacities in vec(20..200_u64, 0..8),
        draining in vec(0..4, 0..3),
        lost in proptest::option::of(0..4),
    ) {
        let mut cluster = cluster_of(&racks, &topics);
        cluster.capacities = (0..).zip(capacities).map(|(id, gib)| (id, gib * GIB)).collect();
        draining.iter().for_each(|id| cluster.set_state(*id, NodeState::Draining));
        if let Some(lost) = lost {
            cluster.view.brokers.remove(&lost);
            cluster.lost.insert(lost);
            for number in 0..topics.len() {
                cluster.edit(&format!("t{number}"), |topic| {
                    topic.partitions.iter_mut().filter(|it| it.replicas == [lost]).for_each(|it| it.leader = -1);
                });
            }
        }
        let before = cluster.clone();
        let moves = cluster.converge(Goal::Balance);
        cluster.assert_no_violation();
        prop_assert!(moves.iter().all(|it| !draining.contains(&it.to) && Some(it.to) != lost));
        for ((_, old), (_, new)) in before.partitions().zip(cluster.partitions()) {
            prop_assert_eq!(BTreeSet::from_iter(&new.replicas).len(), old.replicas.len());
        }
    }

    #[test]
    fn pinned_topics_and_manual_reassignments_are_left_alone(racks in "[a-c-]{4,9}", topics in topics()) {
        let mut cluster = cluster_of(&racks, &topics).with(&[[0, 1]]);
        cluster.edit("t0", |topic| Arc::make_mut(&mut topic.config).balancer_pinned = true);
        cluster.start(1, 2, None);
        cluster.set_state(0, NodeState::Draining);
        let untouched = |it: &Cluster| ["t", "t0"].map(|name| it.view.topic(name).unwrap().partitions.clone());
        let before = untouched(&cluster);
        cluster.converge(Goal::Balance);
        prop_assert_eq!(untouched(&cluster), before);
    }

    #[test]
    fn a_fourth_node_costs_at_most_1_2_times_its_share(racks in "---|abc", topics in topics()) {
        let mut cluster = cluster_of(&racks, &topics);
        cluster.converge(Goal::Balance);
        prop_assert_eq!(cluster.plan(Goal::Balance), Plan::default());
        let replicas: usize = cluster.partitions().map(|(_, it)| it.replicas.len()).sum();
        cluster.add_node(3, 'd');
        let moves = cluster.converge(Goal::Balance).len();
        prop_assert!(cluster.view.placement.load(3).replicas as usize >= replicas / 4);
        prop_assert!(moves * 10 <= replicas.div_ceil(4) * 12, "{moves} moves for {replicas} replicas");
    }

    #[test]
    fn a_new_topic_needs_no_move(racks in "-{3,12}|(abc){1,4}", count in 1..40, factor in 1..=3_i16, seed: u64) {
        let mut cluster = Cluster::new(&racks);
        cluster.add_topic("t", cluster.assign("t", count, factor, seed).unwrap());
        prop_assert_eq!(cluster.plan(Goal::Balance), Plan::default());
    }
}
