//! Tests of the actions that the controller computes from a view.
mod full_disks;
mod growth;
mod recovery;

use super::*;
use crate::config::{BrokerConfig, ConfigMap, TopicConfig};
use crate::election::NoElection;
use crate::evidence::LogReport;
use crate::layout::{NamedPartition, PartitionState, WantedReplicas};
use crate::reassignment::Assignment;
use crate::view::{BrokerView, PartitionView};

/// The default zxid at which the states in these tests were written.
const WRITTEN: i64 = 100;
/// A registration before it.
const BEFORE: i64 = 50;
/// A registration after it: another incarnation.
const AFTER: i64 = 150;

fn view(brokers: &[(i32, i64)], topics: &[(&str, Vec<PartitionView>)]) -> ClusterView {
    view_with(brokers, topics, &[])
}

fn view_with(
    brokers: &[(i32, i64)],
    topics: &[(&str, Vec<PartitionView>)],
    overrides: &[(&str, &str)],
) -> ClusterView {
    let mut view = ClusterView { controller_epoch: 7, ..ClusterView::default() };
    for (id, epoch) in brokers {
        let offline = Default::default();
        let broker = BrokerView {
            id: *id,
            epoch: *epoch,
            endpoints: Vec::new(),
            rack: None,
            offline,
            full: Default::default(),
        };
        view.brokers.insert(*id, Arc::new(broker));
    }
    let overrides: ConfigMap =
        overrides.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let (config, _) = TopicConfig::effective(&BrokerConfig::default(), &overrides);
    for (name, partitions) in topics {
        let topic = TopicView {
            name: (*name).into(),
            id: Uuid::from_u128(9),
            partitions: partitions.clone(),
            overrides: Arc::new(overrides.clone()),
            config: Arc::new(config.clone()),
            failback_ms: None,
        };
        view.topics.insert(topic.name.clone(), Arc::new(topic));
    }
    view
}

fn led(leader: i32, isr: &[i32], replicas: &[i32]) -> PartitionView {
    PartitionView {
        leader,
        leader_epoch: 3,
        isr: isr.to_vec(),
        partition_epoch: 5,
        state_zxid: WRITTEN,
        ..PartitionView::unelected(replicas.to_vec())
    }
}

/// The partition after its last ISR member has gone.
fn awaiting(partition: PartitionView) -> PartitionView {
    let evidence = partition.evidence.awaiting_reports(&partition.isr, partition.state_zxid);
    PartitionView { leader: -1, evidence, state_zxid: AFTER + 1, ..partition }
}

fn actions_for(view: &ClusterView) -> Vec<Action> {
    actions(view, &BTreeSet::new(), &Scope::All)
}

/// Leader, leader epoch, ISR and recovery state of the only state to be written.
fn only_state(view: &ClusterView) -> (i32, i32, Vec<i32>, i8) {
    let actions = actions_for(view);
    let [Action::Write(next)] = actions.as_slice() else { panic!("one state is expected: {actions:?}") };
    assert_eq!(next.version, 5);
    assert_eq!(next.state.controller_epoch, 7);
    (next.state.leader, next.state.leader_epoch, next.state.isr.clone(), next.state.leader_recovery_state)
}

const THREE: [(i32, i64); 3] = [(0, BEFORE), (1, BEFORE), (2, BEFORE)];

#[test]
fn a_consistent_view_needs_no_action() {
    let view = view(&THREE, &[("t", vec![led(1, &[1, 0, 2], &[0, 1, 2]), led(0, &[0], &[0, 1])])]);
    assert_eq!(actions_for(&view), []);
}

#[test]
fn a_dead_leader_is_replaced_by_the_first_in_sync_replica() {
    let view = view(&[(1, BEFORE), (2, BEFORE)], &[("t", vec![led(0, &[0, 2, 1], &[0, 1, 2])])]);
    assert_eq!(only_state(&view), (1, 4, vec![2, 1], 0));
}

#[test]
fn a_live_broker_leads_nothing_that_it_cant_serve() {
    let view = |partition: PartitionView| {
        let partition = PartitionView { offline: vec![0], ..partition };
        view_with(&THREE, &[("t", vec![partition])], &[("unclean.leader.election.enable", "true")])
    };
    assert_eq!(only_state(&view(led(0, &[0, 2, 1], &[0, 1, 2]))), (1, 4, vec![2, 1], 0));
    assert_eq!(only_state(&view(led(1, &[0, 1], &[0, 1, 2]))), (1, 3, vec![1], 0));
    assert_eq!(
        only_state(&view(led(0, &[0], &[0]))),
        (-1, 4, vec![0], 0),
        "the last ISR member stays recorded"
    );
    assert_eq!(actions_for(&view(led(-1, &[0], &[0]))), [], "it waits until the records are back");
}

#[test]
fn an_out_of_sync_replica_is_not_elected() {
    let view = view(&[(1, BEFORE), (2, BEFORE)], &[("t", vec![led(0, &[0, 2], &[0, 1, 2])])]);
    assert_eq!(only_state(&view), (2, 4, vec![2], 0));
}

#[test]
fn a_dead_follower_leaves_the_isr_in_the_same_epoch() {
    let view = view(&[(0, BEFORE), (2, BEFORE)], &[("t", vec![led(0, &[0, 1, 2], &[0, 1, 2])])]);
    assert_eq!(only_state(&view), (0, 3, vec![0, 2], 0));
}

#[test]
fn the_last_in_sync_replicas_stay_on_record() {
    let gone = view(&[(2, BEFORE)], &[("t", vec![led(0, &[0, 1], &[0, 1, 2])])]);
    assert_eq!(only_state(&gone), (-1, 4, vec![0, 1], 0));
    let waiting = view(&[(2, BEFORE)], &[("t", vec![awaiting(led(0, &[0, 1], &[0, 1, 2]))])]);
    assert_eq!(actions_for(&waiting), []);
    let only_log = view(&[(1, AFTER)], &[("t", vec![led(-1, &[1], &[1])])]);
    assert_eq!(only_state(&only_log), (1, 4, vec![1], 0), "there is nothing to compare it with");
}

#[test]
fn another_incarnation_neither_leads_nor_counts_while_a_steady_member_is_left() {
    let leader_back = view(&[(0, AFTER), (1, BEFORE)], &[("t", vec![led(0, &[0, 1], &[0, 1])])]);
    assert_eq!(only_state(&leader_back), (1, 4, vec![1], 0));
    let follower_back = view(&[(0, BEFORE), (1, AFTER)], &[("t", vec![led(0, &[0, 1], &[0, 1])])]);
    assert_eq!(only_state(&follower_back), (0, 3, vec![0], 0));
    let all_back = view(&[(0, AFTER), (1, AFTER)], &[("t", vec![led(1, &[1, 0], &[0, 1])])]);
    assert_eq!(only_state(&all_back), (-1, 4, vec![1, 0], 0), "neither has proven anything yet");
}

#[test]
fn an_unclean_election_is_a_setting_of_the_topic_and_leaves_a_mark() {
    let mut partition = awaiting(led(0, &[0], &[0, 1, 2]));
    let empty = |broker_epoch| LogReport { broker_epoch, ..LogReport::default() };
    partition.evidence.log_reports = Some([(1, empty(BEFORE)), (2, empty(BEFORE))].into());
    let partitions = vec![partition];
    let setting = [("unclean.leader.election.enable", "true")];
    let unclean = view_with(&[(1, BEFORE), (2, BEFORE)], &[("t", partitions)], &setting);
    assert_eq!(only_state(&unclean), (1, 4, vec![1], 1));
    base::marks::assert_reached("controller.unclean_election");
}

#[test]
fn a_recovering_leader_stays_marked_when_its_state_is_written() {
    let recovering = PartitionView { recovering: true, ..led(0, &[0, 1], &[0, 1]) };
    let view = view(&[(0, BEFORE)], &[("t", vec![recovering])]);
    assert_eq!(only_state(&view), (0, 3, vec![0], 1));
}

#[test]
fn a_new_partition_is_led_by_its_first_live_replica() {
    let view = view(&[(1, AFTER), (2, AFTER)], &[("t", vec![PartitionView::unelected(vec![0, 2, 1])])]);
    let actions = actions_for(&view);
    let [Action::Write(next)] = actions.as_slice() else { panic!("{actions:?}") };
    assert_eq!((next.version, next.state.leader, next.state.leader_epoch), (-1, 2, 0));
    assert_eq!(next.state.isr, [2, 1]);
}

#[test]
fn only_topics_in_scope_are_reconciled() {
    let partitions = vec![led(0, &[0, 1], &[0, 1])];
    let view = view(&[(1, BEFORE)], &[("a", partitions.clone()), ("b", partitions)]);
    assert_eq!(actions_for(&view).len(), 2);
    let mut scope = Scope::nothing();
    assert_eq!(actions(&view, &BTreeSet::new(), &scope), []);
    scope.add("b");
    let actions = actions(&view, &BTreeSet::new(), &scope);
    let [Action::Write(next)] = actions.as_slice() else { panic!("{actions:?}") };
    assert_eq!(&*next.topic, "b");
}

#[test]
fn the_znode_log_is_assigned_to_all_and_in_sync_on_the_live_ones() {
    let alone = view(&THREE, &[("__znodes", vec![led(0, &[0], &[0])])]);
    assert_eq!(actions_for(&alone), [Action::AssignZnodes { replicas: vec![0, 1, 2] }]);
    let assigned = view(&THREE, &[("__znodes", vec![led(0, &[0], &[0, 1, 2])])]);
    assert_eq!(only_state(&assigned), (0, 3, vec![0, 1, 2], 0));
    let gone = view(&THREE[1..], &[("__znodes", vec![led(0, &[0, 1, 2], &[0, 1, 2])])]);
    assert_eq!(only_state(&gone), (1, 4, vec![1, 2], 0));
    let back = view(&[(0, AFTER), (1, BEFORE)], &[("__znodes", vec![led(0, &[0, 1], &[0, 1])])]);
    assert_eq!(only_state(&back), (1, 4, vec![0, 1], 0));
}

#[test]
fn the_preferred_leader_is_elected_if_it_is_steady_and_in_sync() {
    let leaving = BTreeSet::new();
    let elect = |brokers: &[(i32, i64)], partition: PartitionView, leaving: &BTreeSet<i32>| {
        let view = view(brokers, &[("t", vec![partition.clone()])]);
        ElectionContext { view: &view, leaving }
            .preferred(view.topic("t").expect("the topic"), &partition)
            .map(|state| (state.leader, state.leader_epoch))
    };
    assert_eq!(elect(&THREE, led(1, &[1, 0], &[0, 1]), &leaving), Ok((0, 4)));
    assert_eq!(elect(&THREE, led(0, &[1, 0], &[0, 1]), &leaving), Err(NoElection::NotNeeded));
    assert_eq!(elect(&THREE, led(1, &[1], &[0, 1]), &leaving), Err(NoElection::NoCandidate));
    assert_eq!(elect(&THREE[1..], led(1, &[1, 0], &[0, 1]), &leaving), Err(NoElection::NoCandidate));
    let about_to_stop = BTreeSet::from([0]);
    assert_eq!(elect(&THREE, led(1, &[1, 0], &[0, 1]), &about_to_stop), Err(NoElection::NoCandidate));
}

#[test]
fn an_unclean_election_on_request_needs_a_partition_without_a_leader() {
    let leaving = BTreeSet::new();
    let elect = |partition: PartitionView| {
        let view = view(&[(1, AFTER)], &[("t", vec![partition.clone()])]);
        let elected = ElectionContext { view: &view, leaving: &leaving }
            .unclean(view.topic("t").expect("the topic"), &partition);
        elected.map(|state| (state.leader, state.isr, state.leader_recovery_state))
    };
    assert_eq!(elect(led(1, &[1], &[0, 1])), Err(NoElection::NotNeeded));
    assert_eq!(elect(led(-1, &[0], &[0, 1])), Ok((1, vec![1], 1)));
    assert_eq!(elect(led(-1, &[1], &[1])), Ok((1, vec![1], 0)));
    assert_eq!(elect(awaiting(led(0, &[0, 1], &[0, 1]))), Ok((1, vec![1], 1)), "0 may have more");
    assert_eq!(elect(led(-1, &[0], &[0])), Err(NoElection::NoCandidate));
}

#[test]
fn imbalance_is_counted_per_preferred_broker() {
    let leaving = BTreeSet::new();
    let mut partitions = vec![led(1, &[0, 1], &[0, 1])];
    partitions.extend(std::iter::repeat_n(led(0, &[0, 1], &[0, 1]), 9));
    let moved = |partitions: &[PartitionView], percentage: i32| {
        let view = view(&THREE, &[("t", partitions.to_vec())]);
        let states = ElectionContext { view: &view, leaving: &leaving }.imbalanced(percentage);
        states.iter().map(|next| (next.partition, next.state.leader)).collect::<Vec<_>>()
    };
    assert_eq!(moved(&partitions, 10), []);
    assert_eq!(moved(&partitions, 9), [(0, 0)]);
    partitions[0].adding = vec![2];
    assert_eq!(moved(&partitions, 9), [], "a partition that is being moved stays as it is");
}

#[test]
fn a_departure_does_not_confirm_a_leader_that_has_restarted() {
    let view = view(&[(0, BEFORE), (1, AFTER), (2, BEFORE)], &[("t", vec![led(1, &[1, 0, 2], &[0, 1, 2])])]);
    let leaving = BTreeSet::from([0]);
    let departure = ElectionContext { view: &view, leaving: &leaving }.departure(0);
    assert!(departure.states.iter().all(|next| next.state.leader != 1), "its log may be incomplete");
}

#[test]
fn a_departing_broker_leaves_leaderships_and_isrs() {
    let partitions = vec![
        led(0, &[0, 1, 2], &[0, 1, 2]),
        led(1, &[1, 0], &[0, 1]),
        led(0, &[0], &[0, 1]),
        led(0, &[0], &[0]),
        led(1, &[1, 2], &[0, 1, 2]),
    ];
    let view = view(&THREE, &[("t", partitions)]);
    let leaving = BTreeSet::from([0]);
    let departure = ElectionContext { view: &view, leaving: &leaving }.departure(0);
    let states: Vec<_> = departure
        .states
        .iter()
        .map(|next| (next.partition, next.state.leader, next.state.leader_epoch, next.state.isr.clone()))
        .collect();
    assert_eq!(states, [(0, 1, 4, vec![1, 2]), (1, 1, 3, vec![1])]);
    assert_eq!(
        departure.remaining,
        [(Arc::from("t"), 2)],
        "a partition with one replica has no other candidate"
    );
}

#[test]
fn a_departing_broker_is_elected_only_as_a_last_resort() {
    let view = view(&THREE[..2], &[("t", vec![led(2, &[2, 0, 1], &[0, 1, 2]), led(2, &[2, 0], &[0, 2])])]);
    let actions = actions(&view, &BTreeSet::from([0]), &Scope::All);
    let leaders: Vec<_> = actions
        .iter()
        .map(|action| if let Action::Write(next) = action { next.state.leader } else { -9 })
        .collect();
    assert_eq!(leaders, [1, 0]);
}

#[test]
fn kip_455_a_reassignment_is_complete_when_all_that_stay_are_in_sync() {
    let moving = |leader: i32, isr: &[i32]| PartitionView {
        adding: vec![2],
        removing: vec![0],
        ..led(leader, isr, &[1, 2, 0])
    };
    let under_way = view(&THREE, &[("t", vec![moving(0, &[0, 1])])]);
    assert_eq!(actions_for(&under_way), []);
    let complete = view(&THREE, &[("t", vec![moving(0, &[0, 1, 2])])]);
    let actions = actions_for(&complete);
    let [Action::CompleteReassignments { completions, .. }] = actions.as_slice() else {
        panic!("{actions:?}")
    };
    let [completion] = completions.as_slice() else { panic!("{completions:?}") };
    assert_eq!(completion.replicas, [1, 2]);
    let PartitionState { leader, leader_epoch, isr, .. } = &completion.state;
    assert_eq!((*leader, *leader_epoch, isr.as_slice()), (1, 4, &[1, 2][..]), "the leader had to go");
    let stays = view(&THREE, &[("t", vec![moving(2, &[0, 1, 2])])]);
    let actions = actions_for(&stays);
    let [Action::CompleteReassignments { completions, .. }] = actions.as_slice() else {
        panic!("{actions:?}")
    };
    let state = &completions[0].state;
    assert_eq!((state.leader, state.leader_epoch), (2, 4), "the removed replica's fetches are fenced");
}

#[test]
fn kip_455_a_reassignment_that_overrides_another_removes_no_replica_before_it_is_complete() {
    let origin = Assignment { replicas: vec![0, 1], ..Assignment::default() };
    let first = origin.towards(&[2, 1]);
    let [replicas, adding, removing] = [vec![2, 1, 0], vec![2], vec![0]];
    assert_eq!(first, Assignment { replicas, adding, removing });
    let [replicas, adding, removing] = [vec![3, 1, 2, 0], vec![3], vec![2, 0]];
    assert_eq!(
        first.towards(&[3, 1]),
        Assignment { replicas, adding, removing },
        "2 may be the leader by now"
    );
    let [replicas, adding, removing] = [vec![2, 0, 1], vec![2], vec![1]];
    assert_eq!(first.towards(&[2, 0]), Assignment { replicas, adding, removing });
    assert_eq!(origin.towards(&[1, 0]), Assignment { replicas: vec![1, 0], ..Assignment::default() });
}

#[test]
fn kafka_19975_a_broker_that_is_down_delays_only_a_reassignment_to_fewer_replicas() {
    let completed = |replicas: &[i32], adding: &[i32], removing: &[i32], isr: &[i32]| {
        let partition =
            PartitionView { adding: adding.to_vec(), removing: removing.to_vec(), ..led(1, isr, replicas) };
        match actions_for(&view(&[(1, BEFORE), (3, BEFORE), (4, BEFORE)], &[("t", vec![partition])]))
            .as_slice()
        {
            [Action::CompleteReassignments { completions, .. }] => Some(completions[0].state.isr.clone()),
            _ => None,
        }
    };
    assert_eq!(completed(&[1, 2, 4, 3], &[4], &[3], &[1, 3]), None);
    assert_eq!(completed(&[1, 2, 4, 3], &[4], &[3], &[1, 4, 3]), Some(vec![1, 4]));
    assert_eq!(completed(&[1, 2, 3, 4], &[4], &[], &[1, 3, 4]), Some(vec![1, 3, 4]));
    assert_eq!(completed(&[1, 2, 3], &[], &[3], &[1, 3]), None);
}

#[test]
fn a_running_replica_is_not_removed_while_the_bucket_has_a_gap() {
    use crate::tiering::{RemoteLog, znodes::RemoteOffsets};
    let completes = |brokers: &[(i32, i64)], log_start_offset: i64| {
        let moving = PartitionView { adding: vec![2], removing: vec![0], ..led(1, &[0, 1, 2], &[1, 2, 0]) };
        let mut view = view(brokers, &[("t", vec![moving])]);
        let mut log =
            RemoteLog::empty(remote::PartitionId { topic_id: view.topic("t").unwrap().id, index: 0 });
        log.state.offsets = Some(RemoteOffsets { first: 0, start: log_start_offset, end: 10 });
        Arc::make_mut(&mut view.remote).logs.insert(log.partition, Arc::new(log));
        actions_for(&view).iter().any(|it| matches!(it, Action::CompleteReassignments { .. }))
    };
    assert!(!completes(&THREE, 0));
    assert!(completes(&THREE, 10), "the gap is closed");
    assert!(completes(&THREE[1..], 0), "the removed replica is down");
}

#[test]
fn replicas_that_left_the_assignment_leave_the_isr() {
    let cancelled = view(&THREE, &[("t", vec![led(2, &[2, 0], &[0, 1])])]);
    assert_eq!(only_state(&cancelled), (0, 4, vec![0], 0));
    let same_leader = view(&THREE, &[("t", vec![led(0, &[0, 2], &[0, 1])])]);
    assert_eq!(only_state(&same_leader), (0, 4, vec![0], 0), "the removed replica's fetches are fenced");
    let no_other_replica = view(&THREE, &[("t", vec![led(2, &[2], &[0, 1])])]);
    assert_eq!(actions_for(&no_other_replica), [], "the in-sync set is never emptied");
}

#[test]
fn a_written_request_for_preferred_leaders_ends_when_all_are_elected_that_can_be() {
    let named = |topic: &str| NamedPartition { topic: topic.to_owned(), partition: 0 };
    let mut view = view(&THREE, &[("t", vec![led(1, &[1, 0], &[0, 1])]), ("u", vec![led(1, &[1], &[0, 1])])]);
    view.preferred_election = Some([named("t"), named("u"), named("none")].into());
    let actions = actions_for(&view);
    let [Action::Write(next)] = actions.as_slice() else { panic!("{actions:?}") };
    assert_eq!((&*next.topic, next.state.leader), ("t", 0));
    view.preferred_election = Some([named("u"), named("none")].into());
    assert_eq!(actions_for(&view), [Action::FinishRequest { path: layout::PREFERRED_ELECTION }]);
}

#[test]
fn a_written_request_for_reassignments_lasts_until_they_are_complete() {
    let wanted = |topic: &str, replicas: &[i32]| WantedReplicas {
        topic: topic.to_owned(),
        partition: 0,
        replicas: replicas.to_vec(),
    };
    let request = |partition: PartitionView, wanted: &[WantedReplicas]| {
        let mut view = view(&THREE, &[("t", vec![partition])]);
        view.reassignment_request = Some(wanted.into());
        actions_for(&view)
    };
    let requested = [wanted("t", &[1, 2]), wanted("none", &[0])];
    let targets = BTreeMap::from([(0, vec![1, 2])]);
    let start = Action::StartReassignments { topic: "t".into(), targets };
    assert_eq!(request(led(0, &[0, 1], &[0, 1]), &requested), [start]);
    let moving = PartitionView { adding: vec![2], removing: vec![0], ..led(0, &[0, 1], &[1, 2, 0]) };
    assert_eq!(request(moving, &requested), []);
    let finish = [Action::FinishRequest { path: layout::REASSIGN_PARTITIONS }];
    assert_eq!(request(led(1, &[1, 2], &[1, 2]), &requested), finish);
    for impossible in [vec![], vec![7], vec![1, 1], vec![-1]] {
        assert_eq!(request(led(0, &[0], &[0]), &[wanted("t", &impossible)]), finish, "{impossible:?}");
    }
}

#[test]
fn a_dead_replica_does_not_complete_a_reassignment() {
    let moving = PartitionView { adding: vec![2], removing: vec![0], ..led(0, &[0, 2], &[2, 0]) };
    for brokers in [&[(0, BEFORE)][..], &[(0, BEFORE), (2, AFTER)]] {
        let view = view(brokers, &[("t", vec![moving.clone()])]);
        assert_eq!(only_state(&view), (0, 3, vec![0], 0));
    }
}

#[test]
fn the_last_entry_wins_if_a_request_lists_a_partition_twice() {
    let wanted = |replicas: &[i32]| WantedReplicas {
        topic: "t".to_owned(),
        partition: 0,
        replicas: replicas.to_vec(),
    };
    let moving = PartitionView { adding: vec![2], removing: vec![0], ..led(0, &[0], &[2, 0]) };
    let mut view = view(&THREE, &[("t", vec![moving])]);
    view.reassignment_request = Some([wanted(&[1]), wanted(&[2])].into());
    assert_eq!(actions_for(&view), [], "each would undo the other");
}
