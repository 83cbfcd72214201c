//! Classic members, and the change of a running group from one protocol to the other.
use super::super::Protocol;
use super::super::api::{HeartbeatRequest, JoinReply, JoinRequest, LeavingMember, SyncReply, SyncRequest};
use super::super::members::Reply;
use super::consumer::{Consumer, Partitions};
use super::{Bench, GROUP, REBALANCE_MS, SESSION_MS};
use kafka_wire::ErrorCode;
use kafka_wire::messages::consumer_protocol::ConsumerProtocolAssignmentTopicPartition as Assigned;
use kafka_wire::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use kafka_wire::{Bytes, decode_prefixed, encode_prefixed};
use std::sync::Arc;
use tokio::sync::oneshot::error::TryRecvError;

/// A classic consumer of the topic `t` that revokes all partitions before it joins.
#[derive(Debug, Default)]
pub(super) struct Classic {
    pub(super) id: Arc<str>,
    pub(super) instance: Option<&'static str>,
    strategy: Option<&'static str>,
    generation: i32,
    phase: Phase,
    pub(super) owned: Partitions,
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Outside,
    Joining(Reply<JoinReply>),
    Syncing(Reply<SyncReply>),
    Reading,
}

/// Returns the reply if it has arrived, and otherwise the pending reply as the error.
fn arrived<T>(reply: Reply<T>) -> Result<Option<T>, Reply<T>> {
    match reply {
        Reply::Decided(reply) => Ok(Some(reply)),
        Reply::Parked(mut receiver) => match receiver.try_recv() {
            Err(TryRecvError::Empty) => Err(Reply::Parked(receiver)),
            received => Ok(received.ok()),
        },
    }
}

impl Classic {
    /// Takes the client's next step; returns the error that it met.
    pub(super) fn poll(&mut self, bench: &mut Bench) -> ErrorCode {
        let next = match std::mem::take(&mut self.phase) {
            Phase::Outside => self.join(bench),
            Phase::Joining(reply) => match arrived(reply) {
                Ok(joined) => {
                    joined.ok_or(ErrorCode::NOT_COORDINATOR).and_then(|joined| self.sync(joined, bench))
                }
                Err(reply) => Ok(Phase::Joining(reply)),
            },
            Phase::Syncing(reply) => match arrived(reply) {
                Ok(synced) => {
                    synced.ok_or(ErrorCode::NOT_COORDINATOR).and_then(|synced| self.take(synced, bench))
                }
                Err(reply) => Ok(Phase::Syncing(reply)),
            },
            Phase::Reading => {
                let request = HeartbeatRequest {
                    group_id: GROUP.into(),
                    generation: self.generation,
                    member_id: self.id.clone(),
                    instance_id: self.instance.map(Arc::from),
                };
                let error = bench.step(|entry, context, _| entry.heartbeat(&request, context)).unwrap();
                if error.is_error() { Err(error) } else { Ok(Phase::Reading) }
            }
        };
        if matches!(next, Err(ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_INSTANCE_ID)) {
            self.id = Arc::default();
        }
        next.map(|phase| self.phase = phase).err().unwrap_or(ErrorCode::NONE)
    }

    fn join(&mut self, bench: &mut Bench) -> Result<Phase, ErrorCode> {
        self.owned.clear();
        let subscription = ConsumerProtocolSubscription { topics: vec!["t".into()], ..Default::default() };
        let request = JoinRequest {
            group_id: GROUP.into(),
            member_id: self.id.clone(),
            instance_id: self.instance.map(Arc::from),
            client_id: "classic".into(),
            client_host: "/127.0.0.1".into(),
            session_timeout_ms: SESSION_MS as i32,
            rebalance_timeout_ms: Some(REBALANCE_MS),
            protocol_type: "consumer".into(),
            protocols: vec![Protocol::new(
                self.strategy.unwrap_or("range"),
                &encode_prefixed(&subscription, 1).unwrap(),
            )],
            requires_known_member_id: true,
            supports_skip_assignment: true,
            reason: None,
        };
        bench.ids_made += 1;
        let fresh_id = Arc::from(format!("classic-{}", bench.ids_made));
        bench.step(|entry, _, effects| entry.delete_for_classic_join(effects));
        let reply = bench.step(|entry, context, effects| entry.join(request, fresh_id, context, effects));
        reply.ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?.map(Phase::Joining)
    }

    /// Sends SyncGroup. A leader assigns the partitions round-robin.
    fn sync(&mut self, joined: JoinReply, bench: &mut Bench) -> Result<Phase, ErrorCode> {
        if matches!(joined.error, ErrorCode::NONE | ErrorCode::MEMBER_ID_REQUIRED) {
            (self.id, self.generation) = (joined.member_id, joined.generation);
        }
        if joined.error.is_error() {
            return Err(joined.error);
        }
        let count = bench.view.topic("t").map_or(0, |topic| topic.partitions.len() as i32);
        let assignments = (0..).zip(&joined.members).map(|(first, member)| {
            let partitions = (first..count).step_by(joined.members.len()).collect();
            let assignment = ConsumerProtocolAssignment {
                assigned_partitions: vec![Assigned { topic: "t".into(), partitions }],
                user_data: Some(Bytes::from_static(b"the assignor's own")),
            };
            (member.member_id.clone(), encode_prefixed(&assignment, 1).unwrap())
        });
        let request = SyncRequest {
            group_id: GROUP.into(),
            generation: self.generation,
            member_id: self.id.clone(),
            instance_id: self.instance.map(Arc::from),
            protocol_type: joined.protocol_type.clone(),
            protocol_name: joined.protocol_name.clone(),
            assignments: assignments.collect(),
        };
        let reply = bench.step(|entry, context, effects| entry.sync(request, context, effects));
        reply.ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?.map(Phase::Syncing)
    }

    fn take(&mut self, synced: SyncReply, bench: &Bench) -> Result<Phase, ErrorCode> {
        if synced.error.is_error() {
            return Err(synced.error);
        }
        let assignment =
            decode_prefixed::<ConsumerProtocolAssignment>(synced.assignment).unwrap_or_default().1;
        for Assigned { topic, partitions } in assignment.assigned_partitions {
            let id = bench.view.topic(&topic).map(|topic| topic.id);
            self.owned.extend(partitions.into_iter().filter_map(|index| Some((id?, index))));
        }
        Ok(Phase::Reading)
    }

    pub(super) fn leave(&mut self, bench: &mut Bench) {
        let leaver = LeavingMember { member_id: self.id.clone(), instance_id: self.instance.map(Arc::from) };
        bench.step(|entry, context, effects| entry.leave(vec![leaver], context, effects));
        *self = Classic { instance: self.instance, ..Classic::default() };
    }
}

/// Polls all members for a while, and returns the number of partitions of each.
fn settle(bench: &mut Bench, classics: &mut [&mut Classic], consumers: &mut [&mut Consumer]) -> Vec<usize> {
    for _ in 0..20 {
        classics.iter_mut().for_each(|member| _ = member.poll(bench));
        for member in consumers.iter_mut() {
            member.beat(bench).unwrap();
            member.revoke_unassigned();
        }
        bench.pass(10);
        bench.assert_loads_alike();
    }
    assert_eq!(bench.state().1, "Stable");
    classics.iter().map(|it| it.owned.len()).chain(consumers.iter().map(|it| it.owned.len())).collect()
}

/// Two classic members with three partitions each.
fn classic_group(settings: &[(&str, &str)], strategy: &'static str) -> (Bench, Classic, Classic) {
    let mut bench = Bench::new(settings);
    bench.topic("t", 6);
    let [mut a, mut b] = [(); 2].map(|()| Classic { strategy: Some(strategy), ..Classic::default() });
    assert_eq!(settle(&mut bench, &mut [&mut a, &mut b], &mut []), [3, 3]);
    (bench, a, b)
}

#[test]
fn a_running_group_changes_its_protocol_and_back_and_keeps_its_members_and_offsets() {
    for fails_over in [false, true] {
        let (mut bench, mut a, mut b) = classic_group(&[], "range");
        bench.commit(&a.id, a.generation, "t", 0).unwrap();
        let (id, had) = (a.id.clone(), a.owned.clone());
        let mut new = Consumer::new("new", &["t"]);
        new.beat(&mut bench).unwrap();
        assert_eq!((bench.state(), new.assigned.len()), (("consumer", "Reconciling"), 0));
        assert_eq!(bench.commit_as(false, &a.id, a.generation, "t", 0), Ok(()));
        assert_eq!(bench.commit(&a.id, a.generation + 1, "t", 0), Err(ErrorCode::ILLEGAL_GENERATION));
        assert_eq!(settle(&mut bench, &mut [&mut a, &mut b], &mut [&mut new]), [2, 2, 2]);
        assert!(a.owned.is_subset(&had));

        new.leave(-1, &mut bench).unwrap();
        if fails_over {
            bench.fail_over();
        }
        assert_eq!(settle(&mut bench, &mut [&mut a, &mut b], &mut []), [3, 3]);
        assert_eq!((bench.state().0, &a.id), ("classic", &id));
        assert_eq!(bench.entry.offsets.get("t", 0).map(|value| value.offset), Some(7));
    }
}

#[test]
fn a_parked_join_must_rejoin_when_the_group_is_converted() {
    let (mut bench, mut a, mut b) = classic_group(&[], "range");
    let mut late = Classic::default();
    (0..4).for_each(|_| _ = late.poll(&mut bench));
    assert_eq!(bench.state(), ("classic", "PreparingRebalance"));
    let mut new = Consumer::new("new", &["t"]);
    new.beat(&mut bench).unwrap();
    assert_eq!(late.poll(&mut bench), ErrorCode::REBALANCE_IN_PROGRESS);
    let counts = settle(&mut bench, &mut [&mut a, &mut b, &mut late], &mut [&mut new]);
    assert_eq!(counts, [2, 2, 1, 1]);
}

#[test]
fn a_classic_static_member_that_replaces_the_last_other_one_needs_no_rebalance() {
    let (mut bench, mut a, mut b) = classic_group(&[], "range");
    let mut new = Consumer { instance: Some("one"), ..Consumer::new("new", &["t"]) };
    settle(&mut bench, &mut [&mut a, &mut b], &mut [&mut new]);
    new.leave(-2, &mut bench).unwrap();
    let mut back = Classic { instance: Some("one"), ..Classic::default() };
    settle(&mut bench, &mut [&mut a, &mut b, &mut back], &mut []);
    assert_eq!((bench.state().0, back.owned, a.generation), ("classic", new.owned, new.epoch));
}

#[test]
fn a_classic_member_that_does_not_rejoin_is_removed() {
    let (mut bench, mut a, mut b) = classic_group(&[], "range");
    let mut new = Consumer::new("new", &["t"]);
    new.beat(&mut bench).unwrap();
    assert_eq!(a.poll(&mut bench), ErrorCode::REBALANCE_IN_PROGRESS);
    bench.pass(REBALANCE_MS as u64);
    assert_eq!(settle(&mut bench, &mut [&mut b], &mut [&mut new]), [3, 3]);
}

#[test]
fn the_policy_and_custom_assignors_keep_a_group_as_it_is() {
    let policy = |value| [("group.consumer.migration.policy", value)];
    for (value, strategy) in [("disabled", "range"), ("DOWNGRADE", "range"), ("bidirectional", "mine")] {
        let (mut bench, mut a, _) = classic_group(&policy(value), strategy);
        assert_eq!(Consumer::new("new", &["t"]).beat(&mut bench), Err(ErrorCode::GROUP_ID_NOT_FOUND));
        assert_eq!((bench.state(), a.poll(&mut bench)), (("classic", "Stable"), ErrorCode::NONE));
    }
    let (mut bench, mut a, mut b) = classic_group(&policy("upgrade"), "range");
    let mut new = Consumer::new("new", &["t"]);
    settle(&mut bench, &mut [&mut a, &mut b], &mut [&mut new]);
    assert_eq!(
        Classic { strategy: Some("other"), ..Classic::default() }.poll(&mut bench),
        ErrorCode::INCONSISTENT_GROUP_PROTOCOL
    );
    new.leave(-1, &mut bench).unwrap();
    assert_eq!(
        (settle(&mut bench, &mut [&mut a, &mut b], &mut []), bench.state().0),
        (vec![3, 3], "consumer")
    );
}

#[test]
fn an_empty_group_takes_the_joining_members_protocol_regardless_of_policy() {
    let (mut bench, mut a, mut b) = classic_group(&[("group.consumer.migration.policy", "disabled")], "mine");
    a.leave(&mut bench);
    b.leave(&mut bench);
    let mut new = Consumer::new("new", &["t"]);
    assert_eq!(settle(&mut bench, &mut [], &mut [&mut new]), [6]);
    assert_eq!(a.poll(&mut bench), ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    new.leave(-1, &mut bench).unwrap();
    assert_eq!((settle(&mut bench, &mut [&mut a], &mut []), bench.state().0), (vec![6], "classic"));
}
