//! Scripted scenarios of classic groups with a simulated clock.
use super::group::{AfterCommit, Effects, Group, Limits, State, Write};
use super::member::{Protocol, Ticket};
use crate::groups::api::{HeartbeatRequest, JoinReply, JoinRequest, LeavingMember, SyncReply, SyncRequest};
use crate::machine::Now;
use crate::tests::groups::join_request as request;
use bytes::Bytes;
use kafka_wire::ErrorCode;
use std::collections::HashMap;
use std::sync::Arc;

const LIMITS: Limits = Limits { max_size: usize::MAX, initial_delay_ms: 3_000 };

/// A group, its clock, and its responses so far.
struct Fixture {
    group: Group,
    now: Now,
    limits: Limits,
    tickets: u64,
    joins: HashMap<Ticket, JoinReply>,
    syncs: HashMap<Ticket, SyncReply>,
    writes: Vec<Write>,
}

impl Fixture {
    fn new() -> Fixture {
        let now = Now { monotonic: 0, wall: 1_000_000 };
        Fixture {
            group: Group::new("g".into(), now),
            now,
            limits: LIMITS,
            tickets: 0,
            joins: HashMap::new(),
            syncs: HashMap::new(),
            writes: Vec::new(),
        }
    }

    fn collect(&mut self, effects: Effects) {
        self.joins.extend(effects.joins);
        self.syncs.extend(effects.syncs);
        self.writes.extend(effects.writes);
    }

    fn step<T>(&mut self, step: impl FnOnce(&mut Group, Now, &Limits, &mut Effects) -> T) -> T {
        let mut effects = Effects::default();
        let result = step(&mut self.group, self.now, &self.limits, &mut effects);
        self.collect(effects);
        result
    }

    fn pass(&mut self, ms: u64) {
        self.now.monotonic += ms;
        self.now.wall += ms as i64;
        self.step(|group, now, limits, effects| group.tick(now, limits, effects));
    }

    fn ticket(&mut self) -> Ticket {
        self.tickets += 1;
        Ticket(self.tickets)
    }

    fn join_as(&mut self, request: JoinRequest) -> Ticket {
        let ticket = self.ticket();
        let fresh: Arc<str> = format!("{}-{}", request.client_id, ticket.0).into();
        self.step(|group, now, limits, effects| group.join(now, limits, request, fresh, ticket, effects));
        ticket
    }

    /// A dynamic member gets `MEMBER_ID_REQUIRED`, joins again with its id, and is parked.
    fn newcomer(&mut self) -> (Arc<str>, Ticket) {
        let first = self.join_as(request("", None));
        let reply = self.joins.remove(&first).expect("an immediate response");
        assert_eq!(reply.error, ErrorCode::MEMBER_ID_REQUIRED);
        let ticket = self.join_as(request(&reply.member_id, None));
        (reply.member_id, ticket)
    }

    fn sync(&mut self, member: &str, generation: i32, assignments: &[(&str, &str)]) -> Ticket {
        let ticket = self.ticket();
        let request = SyncRequest {
            group_id: "g".into(),
            generation,
            member_id: member.into(),
            instance_id: None,
            protocol_type: Some("consumer".into()),
            protocol_name: Some("range".into()),
            assignments: assignments
                .iter()
                .map(|(id, bytes)| (Arc::from(*id), Bytes::from((*bytes).to_owned())))
                .collect(),
        };
        self.step(|group, _, _, effects| group.sync(request, ticket, effects));
        ticket
    }

    fn commit_writes(&mut self, outcome: Result<(), ErrorCode>) {
        for write in std::mem::take(&mut self.writes) {
            self.step(|group, now, limits, effects| group.written(now, limits, write.then, outcome, effects));
        }
    }

    fn heartbeat(&mut self, member: &str, generation: i32) -> ErrorCode {
        let request = HeartbeatRequest {
            group_id: "g".into(),
            generation,
            member_id: member.into(),
            instance_id: None,
        };
        self.step(|group, now, _, _| group.heartbeat(now, &request))
    }

    fn leave(&mut self, member: &str, instance: Option<&str>) -> ErrorCode {
        let leaver = LeavingMember { member_id: member.into(), instance_id: instance.map(Arc::from) };
        self.step(|group, now, limits, effects| group.leave(now, limits, vec![leaver], effects))[0].1
    }

    /// Two dynamic members, stable in generation 1; the first one leads.
    fn stable_pair() -> (Fixture, Arc<str>, Arc<str>) {
        let mut fixture = Fixture::new();
        let (a, _) = fixture.newcomer();
        let (b, _) = fixture.newcomer();
        fixture.pass(3_000);
        fixture.pass(3_000);
        assert_eq!(fixture.group.state, State::CompletingRebalance);
        fixture.sync(&b, 1, &[]);
        let leader = fixture.group.leader.clone().expect("a leader");
        assert_eq!(leader, a);
        fixture.sync(&a, 1, &[(&a, "A"), (&b, "B")]);
        fixture.commit_writes(Ok(()));
        assert_eq!(fixture.group.state, State::Stable);
        fixture.joins.clear();
        fixture.syncs.clear();
        (fixture, a, b)
    }
}

fn protocol(name: &str, metadata: &'static [u8]) -> Protocol {
    Protocol { name: name.into(), metadata: Bytes::from_static(metadata) }
}

#[test]
fn kafka_2_22_a_new_member_receives_its_id_and_rejoins_with_it() {
    let mut fixture = Fixture::new();
    let (id, ticket) = fixture.newcomer();
    assert!(id.starts_with("client-"));
    assert_eq!(fixture.group.state, State::PreparingRebalance);
    assert!(!fixture.joins.contains_key(&ticket), "it waits for the initial delay");
    let mut old = request("", None);
    old.requires_known_member_id = false;
    let ticket = fixture.join_as(old);
    assert!(!fixture.joins.contains_key(&ticket), "before v4 there is no second round trip");
    assert_eq!(fixture.group.members.len(), 2);
}

#[test]
fn kafka_2_22_the_first_rebalance_waits_three_seconds_and_longer_while_members_come() {
    let mut fixture = Fixture::new();
    let (a, first) = fixture.newcomer();
    fixture.pass(2_999);
    assert!(fixture.joins.is_empty());
    let (_, second) = fixture.newcomer();
    fixture.pass(1);
    assert!(fixture.joins.is_empty(), "a new member extends the delay");
    fixture.pass(2_999);
    assert!(fixture.joins.is_empty());
    fixture.pass(1);
    let reply = &fixture.joins[&first];
    assert_eq!((reply.error, reply.generation), (ErrorCode::NONE, 1));
    assert_eq!((&reply.leader, reply.members.len()), (&a, 2));
    assert_eq!(reply.protocol_name.as_deref(), Some("range"));
    assert_eq!(fixture.joins[&second].members.len(), 0, "only the leader sees the members");
}

#[test]
fn the_initial_delay_ends_with_the_rebalance_timeout() {
    let mut fixture = Fixture::new();
    let mut short_timeout = request("", None);
    short_timeout.requires_known_member_id = false;
    short_timeout.rebalance_timeout_ms = Some(4_000);
    let first = fixture.join_as(short_timeout.clone());
    fixture.pass(2_900);
    fixture.join_as(short_timeout.clone());
    fixture.pass(100);
    assert!(!fixture.joins.contains_key(&first), "1 s of the rebalance timeout is left");
    fixture.join_as(short_timeout);
    fixture.pass(1_000);
    assert!(fixture.joins.contains_key(&first));
}

#[test]
fn a_group_becomes_stable_when_the_leaders_assignment_is_committed() {
    let mut fixture = Fixture::new();
    let (a, _) = fixture.newcomer();
    let (b, _) = fixture.newcomer();
    fixture.pass(3_000);
    fixture.pass(3_000);
    let follower = fixture.sync(&b, 1, &[]);
    let leader = fixture.sync(&a, 1, &[(&a, "A"), ("stranger", "X")]);
    assert!(fixture.syncs.is_empty(), "no response is sent before the record is committed");
    assert_eq!(fixture.writes.len(), 1);
    assert_eq!(fixture.writes[0].value.members.len(), 2);
    assert!(matches!(fixture.writes[0].then, AfterCommit::Assign { generation: 1, .. }));
    fixture.commit_writes(Ok(()));
    assert_eq!(fixture.syncs[&leader].assignment, "A");
    assert_eq!(fixture.syncs[&follower].error, ErrorCode::NONE);
    assert_eq!(fixture.syncs[&follower].assignment, "", "kafka_2_22: an empty assignment is legal");
    assert_eq!(fixture.group.state, State::Stable);
    let again = fixture.sync(&b, 1, &[]);
    assert_eq!(fixture.syncs[&again].error, ErrorCode::NONE);
}

#[test]
fn a_failed_assignment_write_makes_all_members_rejoin() {
    let mut fixture = Fixture::new();
    let (a, _) = fixture.newcomer();
    fixture.pass(3_000);
    let ticket = fixture.sync(&a, 1, &[(&a, "A")]);
    fixture.commit_writes(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE));
    assert_eq!(fixture.syncs[&ticket].error, ErrorCode::COORDINATOR_NOT_AVAILABLE);
    assert_eq!(fixture.group.state, State::PreparingRebalance);
}

#[test]
fn invalid_sync_requests_get_specific_errors() {
    let (mut fixture, a, _) = Fixture::stable_pair();
    let mut check = |member: &str, generation, error| {
        let ticket = fixture.sync(member, generation, &[]);
        assert_eq!(fixture.syncs[&ticket].error, error);
    };
    check("stranger", 1, ErrorCode::UNKNOWN_MEMBER_ID);
    check(&a, 2, ErrorCode::ILLEGAL_GENERATION);
    fixture.group.protocol = Some("sticky".into());
    let ticket = fixture.sync(&a, 1, &[]);
    assert_eq!(fixture.syncs[&ticket].error, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
}

#[test]
fn a_third_member_makes_the_others_join_again() {
    let (mut fixture, a, b) = Fixture::stable_pair();
    let (c, third) = fixture.newcomer();
    assert_eq!(fixture.group.state, State::PreparingRebalance);
    assert_eq!(fixture.heartbeat(&a, 1), ErrorCode::REBALANCE_IN_PROGRESS);
    let ticket = fixture.sync(&b, 1, &[]);
    assert_eq!(fixture.syncs[&ticket].error, ErrorCode::REBALANCE_IN_PROGRESS);
    fixture.join_as(request(&b, None));
    assert!(!fixture.joins.contains_key(&third));
    let leader = fixture.join_as(request(&a, None));
    assert_eq!(fixture.joins[&leader].members.len(), 3);
    assert_eq!(fixture.joins[&third].generation, 2);
    assert_eq!(fixture.joins[&third].member_id, c);
}

#[test]
fn a_member_that_does_not_rejoin_in_time_is_removed() {
    let (mut fixture, a, b) = Fixture::stable_pair();
    let (c, third) = fixture.newcomer();
    for _ in 0..10 {
        fixture.pass(6_000);
        fixture.heartbeat(&a, 1);
        fixture.heartbeat(&b, 1);
    }
    assert_eq!(
        fixture.joins[&third].leader, c,
        "the leader did not come either, so the first that did leads"
    );
    assert_eq!(fixture.group.members.len(), 1);
    assert_eq!(fixture.heartbeat(&a, 1), ErrorCode::UNKNOWN_MEMBER_ID);
}

#[test]
fn a_member_without_heartbeats_is_removed_after_its_session_timeout() {
    let (mut fixture, a, b) = Fixture::stable_pair();
    fixture.pass(9_999);
    assert_eq!(fixture.heartbeat(&a, 1), ErrorCode::NONE);
    fixture.pass(1);
    assert!(!fixture.group.members.contains_key(&b));
    assert_eq!(fixture.group.state, State::PreparingRebalance);
    assert_eq!(fixture.heartbeat(&a, 1), ErrorCode::REBALANCE_IN_PROGRESS);
    let ticket = fixture.join_as(request(&a, None));
    assert_eq!(fixture.joins[&ticket].generation, 2);
}

#[test]
fn a_parked_member_needs_no_heartbeat() {
    let (mut fixture, a, _) = Fixture::stable_pair();
    let mut slow = request("", None);
    slow.requires_known_member_id = false;
    fixture.join_as(slow);
    fixture.join_as(request(&a, None));
    fixture.pass(30_000);
    assert!(fixture.group.members.contains_key(&a), "its JoinGroup is parked here");
}

#[test]
fn a_member_that_never_syncs_is_removed() {
    let mut fixture = Fixture::new();
    let (a, _) = fixture.newcomer();
    let (b, _) = fixture.newcomer();
    fixture.pass(3_000);
    fixture.pass(3_000);
    fixture.sync(&a, 1, &[(&a, "A")]);
    fixture.commit_writes(Ok(()));
    for _ in 0..10 {
        fixture.pass(6_000);
        fixture.heartbeat(&a, 1);
        fixture.heartbeat(&b, 1);
    }
    assert!(!fixture.group.members.contains_key(&b), "it sends heartbeats but no SyncGroup");
    assert_eq!(fixture.group.state, State::PreparingRebalance);
}

#[test]
fn the_last_member_leaves_an_empty_group_that_is_recorded() {
    let (mut fixture, a, b) = Fixture::stable_pair();
    assert_eq!(fixture.leave(&a, None), ErrorCode::NONE);
    assert!(fixture.group.is_leader(&b));
    assert_eq!(fixture.leave(&b, None), ErrorCode::NONE);
    assert_eq!((fixture.group.state, fixture.group.generation), (State::Empty, 2));
    assert_eq!(fixture.writes.len(), 1);
    let value = &fixture.writes[0].value;
    assert_eq!((value.members.len(), &value.protocol, &*value.protocol_type), (0, &None, "consumer"));
    assert_eq!(value.state_since, fixture.now.wall);
    assert_eq!(fixture.leave(&b, None), ErrorCode::UNKNOWN_MEMBER_ID);
}

#[test]
fn kafka_2_22_leave_is_a_batch_with_a_result_each() {
    let (mut fixture, a, b) = Fixture::stable_pair();
    let leaving_members =
        ["stranger", &a, &b].map(|id| LeavingMember { member_id: id.into(), instance_id: None });
    let results = fixture
        .step(|group, now, limits, effects| group.leave(now, limits, leaving_members.to_vec(), effects));
    let errors: Vec<ErrorCode> = results.iter().map(|(_, error)| *error).collect();
    assert_eq!(errors, [ErrorCode::UNKNOWN_MEMBER_ID, ErrorCode::NONE, ErrorCode::NONE]);
    assert_eq!(fixture.group.state, State::Empty);
}

#[test]
fn a_rejoining_follower_without_changes_causes_no_rebalance_but_the_leader_does() {
    let (mut fixture, a, b) = Fixture::stable_pair();
    let ticket = fixture.join_as(request(&b, None));
    assert_eq!(fixture.joins[&ticket].generation, 1);
    assert_eq!(fixture.group.state, State::Stable);
    fixture.join_as(request(&a, None));
    assert_eq!(fixture.group.state, State::PreparingRebalance);
}

#[test]
fn a_changed_subscription_causes_a_rebalance() {
    let (mut fixture, _, b) = Fixture::stable_pair();
    let mut changed = request(&b, None);
    changed.protocols = vec![protocol("range", b"\0\0\0\0\0\x01\0\x01u\xff\xff\xff\xff")];
    fixture.join_as(changed);
    assert_eq!(fixture.group.state, State::PreparingRebalance);
}

#[test]
fn kafka_2_22_protocols_must_have_something_in_common() {
    let (mut fixture, ..) = Fixture::stable_pair();
    let mut other = request("", None);
    other.protocols = vec![protocol("sticky", b"")];
    let ticket = fixture.join_as(other);
    assert_eq!(fixture.joins[&ticket].error, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    let mut connect = request("", None);
    connect.protocol_type = "connect".into();
    let ticket = fixture.join_as(connect);
    assert_eq!(fixture.joins[&ticket].error, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    let mut nothing = request("", None);
    nothing.protocols.clear();
    let mut empty = Fixture::new();
    let ticket = empty.join_as(nothing);
    assert_eq!(empty.joins[&ticket].error, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
}

#[test]
fn the_protocol_is_chosen_by_votes() {
    let mut fixture = Fixture::new();
    let with = |names: &[&str]| {
        let mut join = request("", None);
        join.requires_known_member_id = false;
        join.protocols = names.iter().map(|name| protocol(name, b"")).collect();
        join
    };
    let first = fixture.join_as(with(&["a", "b", "c"]));
    fixture.join_as(with(&["b", "a"]));
    fixture.join_as(with(&["b", "a"]));
    fixture.pass(3_000);
    fixture.pass(3_000);
    assert_eq!(fixture.joins[&first].protocol_name.as_deref(), Some("b"));
}

#[test]
fn group_max_size_rejects_new_members() {
    let (mut fixture, ..) = Fixture::stable_pair();
    fixture.limits.max_size = 2;
    let ticket = fixture.join_as(request("", None));
    assert_eq!(fixture.joins[&ticket].error, ErrorCode::GROUP_MAX_SIZE_REACHED);
    assert_eq!(fixture.group.state, State::Stable);
}

#[test]
fn an_unused_member_id_expires() {
    let mut fixture = Fixture::new();
    let ticket = fixture.join_as(request("", None));
    let id = fixture.joins[&ticket].member_id.clone();
    fixture.pass(10_000);
    let ticket = fixture.join_as(request(&id, None));
    assert_eq!(fixture.joins[&ticket].error, ErrorCode::UNKNOWN_MEMBER_ID);
}

/// A static leader `i` and a dynamic member, stable.
fn static_pair() -> (Fixture, Arc<str>, Arc<str>) {
    let mut fixture = Fixture::new();
    let first = fixture.join_as(request("", Some("i")));
    let (b, _) = fixture.newcomer();
    fixture.pass(3_000);
    fixture.pass(3_000);
    let a = fixture.joins[&first].member_id.clone();
    assert!(a.starts_with("client-"), "the shell names it");
    let leader = fixture.group.leader.clone().expect("a leader");
    assert_eq!(leader, a);
    fixture.sync(&b, 1, &[]);
    fixture.sync(&a, 1, &[(&a, "A"), (&b, "B")]);
    fixture.commit_writes(Ok(()));
    fixture.joins.clear();
    (fixture, a, b)
}

#[test]
fn kafka_2_22_a_static_member_rejoins_and_its_old_id_is_fenced() {
    let (mut fixture, old, _) = static_pair();
    let ticket = fixture.join_as(request("", Some("i")));
    assert!(!fixture.joins.contains_key(&ticket), "the response is sent when the new id is recorded");
    fixture.commit_writes(Ok(()));
    let reply = fixture.joins[&ticket].clone();
    assert_eq!((reply.error, reply.generation), (ErrorCode::NONE, 1));
    assert_ne!(reply.member_id, old);
    assert_eq!(reply.leader, reply.member_id);
    assert!(reply.skip_assignment, "a leader of v9 learns the members and keeps the assignment");
    assert_eq!(reply.members.len(), 2);
    assert_eq!(fixture.group.state, State::Stable);
    let fenced = HeartbeatRequest {
        group_id: "g".into(),
        generation: 1,
        member_id: old,
        instance_id: Some("i".into()),
    };
    assert_eq!(fixture.step(|group, now, _, _| group.heartbeat(now, &fenced)), ErrorCode::FENCED_INSTANCE_ID);
    let ticket = fixture.sync(&reply.member_id, 1, &[]);
    assert_eq!(fixture.syncs[&ticket].assignment, "A");
}

#[test]
fn a_static_leader_without_skip_assignment_is_not_reported_as_leader() {
    let (mut fixture, old, _) = static_pair();
    let mut rejoin = request("", Some("i"));
    rejoin.supports_skip_assignment = false;
    let ticket = fixture.join_as(rejoin);
    fixture.commit_writes(Ok(()));
    let reply = &fixture.joins[&ticket];
    assert_eq!((&reply.leader, reply.members.len(), reply.skip_assignment), (&old, 0, false));
}

#[test]
fn a_static_rejoin_is_undone_if_its_write_fails() {
    let (mut fixture, old, _) = static_pair();
    let ticket = fixture.join_as(request("", Some("i")));
    fixture.commit_writes(Err(ErrorCode::NOT_COORDINATOR));
    assert_eq!(fixture.joins[&ticket].error, ErrorCode::NOT_COORDINATOR);
    assert!(fixture.group.members.contains_key(&old));
    assert!(fixture.group.is_leader(&old));
    assert_eq!(fixture.group.awaiting_joins, 0);
}

#[test]
fn a_static_rejoin_completed_by_a_rebalance_is_not_undone() {
    let (mut fixture, _, b) = static_pair();
    let back = fixture.join_as(request("", Some("i")));
    fixture.newcomer();
    fixture.join_as(request(&b, None));
    let joined = fixture.joins[&back].clone();
    assert_eq!((joined.error, joined.generation), (ErrorCode::NONE, 2));
    fixture.commit_writes(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE));
    let alive = HeartbeatRequest {
        group_id: "g".into(),
        generation: 2,
        member_id: joined.member_id,
        instance_id: Some("i".into()),
    };
    let error = fixture.step(|group, now, _, _| group.heartbeat(now, &alive));
    assert_eq!(error, ErrorCode::NONE, "82 would be fatal to the client");
}

#[test]
fn a_static_member_with_other_protocols_causes_a_rebalance() {
    let (mut fixture, ..) = static_pair();
    let mut changed = request("", Some("i"));
    changed.protocols.insert(0, protocol("sticky", b""));
    fixture.join_as(changed);
    assert_eq!(fixture.group.state, State::Stable, "range still wins");
    fixture.commit_writes(Ok(()));
}

#[test]
fn kafka_2_39_a_static_member_that_is_away_stays_through_a_rebalance() {
    let (mut fixture, a, b) = static_pair();
    let (_, ticket) = fixture.newcomer();
    fixture.join_as(request(&b, None));
    fixture.pass(9_000);
    let alive = HeartbeatRequest {
        group_id: "g".into(),
        generation: 1,
        member_id: a.clone(),
        instance_id: Some("i".into()),
    };
    for _ in 0..9 {
        fixture.step(|group, now, _, _| group.heartbeat(now, &alive));
        fixture.pass(6_000);
    }
    assert_eq!(fixture.joins[&ticket].generation, 2);
    assert!(fixture.group.members.contains_key(&a), "static members stay until their session ends");
    assert_ne!(fixture.group.leader.as_ref(), Some(&a));
}

#[test]
fn an_administrator_removes_a_static_member_by_its_instance() {
    let (mut fixture, a, _) = static_pair();
    assert_eq!(fixture.leave("", Some("nobody")), ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(fixture.leave("stranger", Some("i")), ErrorCode::FENCED_INSTANCE_ID);
    assert_eq!(fixture.leave("", Some("i")), ErrorCode::NONE);
    assert!(!fixture.group.members.contains_key(&a));
    assert_eq!(fixture.group.state, State::PreparingRebalance);
}

#[test]
fn commits_are_validated_by_member_and_generation() {
    let (mut fixture, a, _) = Fixture::stable_pair();
    assert_eq!(fixture.group.validate_commit(&a, None, 1), Ok(()));
    assert_eq!(fixture.group.validate_commit(&a, None, 0), Err(ErrorCode::ILLEGAL_GENERATION));
    assert_eq!(fixture.group.validate_commit("x", None, 1), Err(ErrorCode::UNKNOWN_MEMBER_ID));
    assert_eq!(fixture.group.validate_commit("", None, -1), Err(ErrorCode::UNKNOWN_MEMBER_ID));
    fixture.join_as(request(&a, None));
    assert_eq!(
        fixture.group.validate_commit(&a, None, 1),
        Ok(()),
        "while preparing, work may still be committed"
    );
    let empty = Fixture::new();
    assert_eq!(empty.group.validate_commit("", None, -1), Ok(()));
}

#[test]
fn commits_wait_for_the_assignment() {
    let mut fixture = Fixture::new();
    let (a, _) = fixture.newcomer();
    fixture.pass(3_000);
    assert_eq!(fixture.group.validate_commit(&a, None, 1), Err(ErrorCode::REBALANCE_IN_PROGRESS));
}

#[test]
fn a_stored_group_is_restored_unchanged() {
    let (fixture, a, b) = Fixture::stable_pair();
    let value = fixture.group.to_value(None);
    let mut loaded = Group::from_value("g".into(), value.clone(), fixture.now);
    assert_eq!(loaded.to_value(None), value);
    assert_eq!((loaded.state, loaded.generation), (State::Stable, 1));
    assert!(loaded.is_leader(&a) && loaded.members.contains_key(&b));
    assert!(loaded.is_subscribed_to("t") && !loaded.is_subscribed_to("u"));
    let mut effects = Effects::default();
    loaded.loaded(fixture.now, &LIMITS, &mut effects);
    assert_eq!(loaded.next_deadline(), Some(fixture.now.monotonic + 10_000));
    let small = Limits { max_size: 1, ..LIMITS };
    loaded.loaded(fixture.now, &small, &mut effects);
    assert_eq!(loaded.state, State::PreparingRebalance);
}

#[test]
fn unloading_redirects_all_waiters_to_the_new_coordinator() {
    let mut fixture = Fixture::new();
    let (_, ticket) = fixture.newcomer();
    fixture.step(|group, now, _, effects| group.unload(now, effects));
    assert_eq!(fixture.joins[&ticket].error, ErrorCode::NOT_COORDINATOR);
    assert_eq!(
        fixture.group.next_deadline(),
        fixture.group.members.values().filter_map(|m| m.expires_at).min()
    );
}

#[test]
fn a_second_join_of_the_same_member_completes_the_first() {
    let mut fixture = Fixture::new();
    let (a, first) = fixture.newcomer();
    let second = fixture.join_as(request(&a, None));
    assert_eq!(fixture.joins[&first].error, ErrorCode::REBALANCE_IN_PROGRESS);
    fixture.pass(3_000);
    assert_eq!(fixture.joins[&second].error, ErrorCode::NONE);
}

#[test]
fn descriptions_show_metadata_only_when_stable() {
    let (mut fixture, a, _) = Fixture::stable_pair();
    let stable = fixture.group.describe();
    assert_eq!((stable.state, &*stable.protocol), ("Stable", "range"));
    assert!(stable.members.iter().all(|member| !member.metadata.is_empty()));
    fixture.join_as(request(&a, None));
    let preparing = fixture.group.describe();
    assert_eq!((preparing.state, &*preparing.protocol), ("PreparingRebalance", ""));
    assert!(preparing.members.iter().all(|member| member.metadata.is_empty()));
}

#[test]
fn zero_timeouts_do_not_cause_a_busy_loop() {
    let mut fixture = Fixture::new();
    fixture.limits.initial_delay_ms = 0;
    let mut short_timeout = request("", Some("i"));
    short_timeout.rebalance_timeout_ms = Some(0);
    let first = fixture.join_as(short_timeout.clone());
    fixture.pass(1);
    let id = fixture.joins[&first].member_id.clone();
    fixture.sync(&id, 1, &[(&id, "A")]);
    fixture.commit_writes(Ok(()));
    // Another member joins and dies: only the static one is left, which does not join again.
    let (_, _) = fixture.newcomer();
    for _ in 0..20 {
        assert!(fixture.group.next_deadline().is_none_or(|at| at > fixture.now.monotonic));
        fixture.pass(1);
    }
}
