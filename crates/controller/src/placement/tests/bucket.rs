//! Replicas of tiered topics avoid the nodes that cannot use the bucket.
use super::*;

/// The tiered topic `t` has one partition on nodes 0 and 1.
fn tiered(racks: &str, without_bucket: &[i32]) -> Cluster {
    let mut cluster = Cluster::new(racks).with(&[[0, 1]]);
    cluster.edit("t", |topic| Arc::make_mut(&mut topic.config).remote_storage_enable = true);
    cluster.without_bucket = without_bucket.to_vec();
    cluster
}

fn targets(plan: &Plan) -> Vec<(&str, i32)> {
    plan.moves.iter().map(|it| (&*it.partition.0, it.to)).collect()
}

#[test]
fn a_drain_chooses_a_node_with_the_bucket_or_is_stuck_for_that_reason() {
    for (racks, without_bucket, target) in
        [("----", &[2][..], Some(3)), ("----", &[3], Some(2)), ("----", &[2, 3], None), ("abab", &[2], None)]
    {
        let mut cluster = tiered(racks, without_bucket);
        cluster.set_state(0, NodeState::Draining);
        let plan = plan(&cluster.input(Goal::Drain));
        assert_eq!(plan.moves.first().map(|it| it.to), target, "{racks} {without_bucket:?}");
        assert_eq!(plan.stuck.first().map(|it| it.reason), target.is_none().then_some(StuckReason::NoBucket));
    }
}

#[test]
fn balancing_gives_such_a_node_only_replicas_of_other_topics() {
    let mut cluster = Cluster::new("--").with(&[[0]; 4]);
    cluster.edit("t", |topic| Arc::make_mut(&mut topic.config).remote_storage_enable = true);
    cluster.add_topic("local", vec![vec![0]; 2]);
    cluster.without_bucket = vec![1];
    let plan = plan(&cluster.input(Goal::Balance));
    assert_eq!(targets(&plan), [("local", 1)]);
}

#[test]
fn replicas_and_then_preferred_leaders_are_balanced_when_the_bucket_returns() {
    let mut cluster = Cluster::new("---").with(&[[0, 1]; 2]);
    cluster.edit("t", |topic| Arc::make_mut(&mut topic.config).remote_storage_enable = true);
    cluster.without_bucket = vec![1, 2];
    assert_eq!(cluster.plan(Goal::Balance), Plan::default());

    cluster.without_bucket.clear();
    let plan = cluster.plan(Goal::Balance);
    assert_eq!((targets(&plan), plan.leaders.len()), (vec![("t", 2)], 0));
    cluster.converge(Goal::Balance);
    assert_eq!(cluster.view.placement.load(0).preferred_leaders, 1);

    for node in 0..3 {
        cluster.without_bucket = vec![node];
        assert_eq!(cluster.plan(Goal::Balance), Plan::default(), "node {node} cannot use the bucket");
    }
}

#[test]
fn a_lost_replica_is_replaced_even_if_no_node_has_the_bucket() {
    for (without_bucket, target) in [(&[2][..], 3), (&[2, 3], 2)] {
        let mut cluster = tiered("----", without_bucket);
        cluster.view.brokers.remove(&1);
        assert_eq!(targets(&plan(&cluster.input(Goal::Unregister(1)))), [("t", target)]);
    }
}

#[test]
fn a_move_that_waits_for_the_bucket_is_cancelled_only_for_a_better_node() {
    for (without_bucket, cancelled) in [(&[][..], 0), (&[2], 1), (&[2, 3], 0)] {
        let mut cluster = tiered("----", without_bucket);
        cluster.set_state(0, NodeState::Draining);
        cluster.start(0, 2, Some(MoveReason::Drain));
        let input = cluster.input(Goal::Drain);
        assert_eq!(cancellations(&input, &plan(&input)).len(), cancelled, "{without_bucket:?}");
    }
}

#[test]
fn new_partitions_use_such_a_node_only_to_reach_their_replication_factor() {
    let cluster = tiered("---", &[2]);
    assert!(cluster.assign("new", 6, 2, 1).unwrap().iter().all(|replicas| !replicas.contains(&2)));
    assert!(cluster.assign("new", 6, 3, 1).unwrap().iter().all(|replicas| replicas[0] != 2));
}
