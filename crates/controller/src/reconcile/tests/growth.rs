//! Topics gain replicas as the cluster grows.
use super::*;
use crate::placement::{MoveReason, NodeState};
use crate::view::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};

const FACTOR: (&str, &str) = ("offsets.topic.replication.factor", "3");

fn configured(view: ClusterView, setting: (&str, &str)) -> ClusterView {
    let broker_config = Arc::new(BrokerConfig::from_file([setting]).expect("a valid setting").0);
    ClusterView { broker_config, ..view }
}

fn offsets(brokers: &[(i32, i64)], partitions: &[PartitionView]) -> ClusterView {
    configured(view(brokers, &[(OFFSETS_TOPIC, partitions.to_vec())]), FACTOR)
}

fn single() -> PartitionView {
    led(0, &[0], &[0])
}

/// The new replicas of all partitions that get some.
fn raised(view: &ClusterView) -> Vec<Vec<i32>> {
    let targets = actions_for(view).into_iter().filter_map(|action| match action {
        Action::RaiseReplicationFactor { targets, .. } => Some(targets.into_values()),
        _ => None,
    });
    targets.flatten().collect()
}

#[test]
fn each_internal_topic_follows_its_own_key() {
    for (topic, key) in [
        (OFFSETS_TOPIC, FACTOR.0),
        ("_schemas", FACTOR.0),
        (TRANSACTIONS_TOPIC, "transaction.state.log.replication.factor"),
        (SHARE_STATE_TOPIC, "share.coordinator.state.topic.replication.factor"),
    ] {
        let view = view(&THREE, &[(topic, vec![single()]), ("orders", vec![single()])]);
        assert_eq!(raised(&view), [[0, 1, 2]], "{topic}");
        let mut lowered = view.clone();
        lowered.target_factors.insert(topic.into(), 1);
        assert!(raised(&lowered).is_empty(), "{topic}");
        assert_eq!(raised(&configured(view.clone(), (key, "2"))), [[0, 1]], "{topic}");
        assert!(raised(&configured(view, (key, "1"))).is_empty(), "{topic}");
    }
}

#[test]
fn replicas_are_added_on_the_available_brokers_once_every_partition_has_a_leader() {
    assert!(raised(&offsets(&THREE[..1], &[single()])).is_empty());
    assert_eq!(raised(&offsets(&THREE[..2], &[single()])), [[0, 1]]);
    assert_eq!(raised(&offsets(&[THREE[0], THREE[2]], &[led(0, &[0], &[0, 1])])), [[0, 1, 2]]);
    assert!(raised(&offsets(&THREE, &[single(), led(7, &[7], &[7])])).is_empty());
    let mut view = offsets(&THREE, &[single()]);
    let targets = crate::placement::raised(&view, &BTreeSet::from([2]), view.topic(OFFSETS_TOPIC).unwrap());
    assert_eq!(targets, Some(BTreeMap::from([(0, vec![0, 1])])));
    Arc::make_mut(&mut view.placement).states.insert(0, NodeState::Draining);
    assert_eq!(raised(&view), [[0, 1]], "a third replica would block the drain");
}

#[test]
fn only_a_topic_with_a_target_grows_and_its_increase_is_extended() {
    let growing = PartitionView { adding: vec![1], ..led(0, &[0], &[0, 1]) };
    let mut view = view(&THREE, &[("default", vec![single(), growing]), ("explicit", vec![single()])]);
    view.target_factors.insert("default".into(), 3);
    assert_eq!(raised(&view), [[0, 2, 1], [0, 1, 2]]);
    assert_eq!(view.topic("default").unwrap().replication_factor(), 1);
}

#[test]
fn lowering_the_factor_or_cancelling_its_increase_ends_the_growth() {
    use crate::reassignment::Assignment;
    let target_after = |change: &dyn Fn(Assignment) -> Assignment| {
        let mut topic = TopicAssignment::new(Uuid::nil(), [(0, vec![0, 1])].into());
        (topic.adding_replicas, topic.target_replication_factor) = ([(0, vec![1])].into(), Some(3));
        change(Assignment::of(&topic, 0)).put_into(&mut topic, 0);
        topic.target_replication_factor
    };
    assert_eq!(target_after(&|it| it.towards(&[0, 2])), Some(3));
    assert_eq!(target_after(&|it| it.towards(&[0, 1, 2])), Some(3));
    assert_eq!(target_after(&|it| Assignment { replicas: it.replicas, ..Assignment::default() }), Some(3));
    assert_eq!(target_after(&|it| it.towards(&[1])), Some(1));
    assert_eq!(target_after(&|it| Assignment { replicas: it.origin(), ..Assignment::default() }), Some(1));
}

#[test]
fn an_operators_assignment_stays_until_a_broker_registers() {
    let reassigned_zxids = BTreeMap::from([(OFFSETS_TOPIC.into(), WRITTEN)]);
    let lowered = |epoch| ClusterView {
        reassigned_zxids: reassigned_zxids.clone(),
        ..offsets(&[(0, BEFORE), (1, BEFORE), (2, epoch)], &[single()])
    };
    assert!(raised(&lowered(BEFORE)).is_empty());
    assert_eq!(raised(&lowered(AFTER)), [[0, 1, 2]]);
    let pinned = view_with(&THREE, &[(OFFSETS_TOPIC, vec![single()])], &[("balancer.pinned", "true")]);
    assert!(raised(&configured(pinned, FACTOR)).is_empty());
}

#[test]
fn a_move_of_the_balancer_is_extended_and_a_manual_one_is_kept() {
    let manual = PartitionView { adding: vec![1], removing: vec![0], ..led(0, &[0], &[1, 0]) };
    let planned = PartitionView { move_reason: Some(MoveReason::Count), ..manual.clone() };
    assert_eq!(raised(&offsets(&THREE, &[manual, planned])), [[1, 0, 2]]);
}

#[test]
fn new_replicas_are_spread_over_racks_and_brokers() {
    let brokers: Vec<_> = (0..5).map(|id| (id, BEFORE)).collect();
    let mut view = offsets(&brokers, &[single(), single()]);
    for (broker, rack) in view.brokers.values_mut().zip(["a", "a", "b", "b", "c"]) {
        Arc::make_mut(broker).rack = Some(rack.to_owned());
    }
    assert_eq!(raised(&view), [[0, 2, 4], [0, 3, 4]]);
}
