//! Members of the consumer protocol.
use super::super::consumer::{Heartbeat, HeartbeatResult, Matched, validate};
use super::{Bench, CLIENT, GROUP, REBALANCE_MS, SESSION_MS};
use kafka_wire::ErrorCode;
use kafka_wire::Str;
use kafka_wire::messages::consumer_group_heartbeat::TopicPartitions;
use kafka_wire::messages::{
    ConsumerGroupHeartbeatRequest as Request, ConsumerGroupHeartbeatResponse as Response,
};
use std::collections::BTreeSet;
use std::task::{Context, Poll, Waker};
use uuid::Uuid;

pub(super) type Partitions = BTreeSet<(Uuid, i32)>;

/// A client that behaves like Kafka's consumer.
#[derive(Clone, Debug, Default)]
pub(super) struct Consumer {
    pub(super) id: String,
    pub(super) instance: Option<&'static str>,
    pub(super) topics: Vec<&'static str>,
    pub(super) pattern: &'static str,
    pub(super) assignor: Option<&'static str>,
    pub(super) epoch: i32,
    /// The assignment that it last received.
    pub(super) assigned: Partitions,
    /// The partitions that it consumes. It takes new ones at once, and revokes when it is ready.
    pub(super) owned: Partitions,
}

impl Bench {
    /// Sends a heartbeat as `Groups` does. Only the member `root` may describe topics whose names end in `secret`.
    pub(super) fn beat(&mut self, request: &Request) -> Result<Response, ErrorCode> {
        validate(request, &self.view).map_err(|refusal| refusal.code)?;
        let mut matched = None;
        loop {
            let beat = Heartbeat { request, client: CLIENT, matched: matched.as_ref() };
            let result =
                self.step(|entry, context, effects| entry.consumer_heartbeat(beat, context, effects));
            let pattern =
                match result.ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?.map_err(|refusal| refusal.code)? {
                    HeartbeatResult::Responded(response) => return Ok(response),
                    HeartbeatResult::Unmatched(pattern) => pattern,
                };
            let finding = std::pin::pin!(Matched::find(pattern, &self.view, |name| request.member_id
                == "root"
                || !name.ends_with("secret")));
            let Poll::Ready(found) = finding.poll(&mut Context::from_waker(Waker::noop())) else {
                panic!("few topics")
            };
            matched = Some(found.map_err(|refusal| refusal.code)?);
        }
    }
}

impl Consumer {
    pub(super) fn new(id: &str, topics: &[&'static str]) -> Consumer {
        Consumer { id: id.to_owned(), topics: topics.to_vec(), ..Consumer::default() }
    }

    /// A full request.
    pub(super) fn request(&self) -> Request {
        let owned = self
            .owned
            .iter()
            .map(|(topic_id, index)| TopicPartitions { topic_id: *topic_id, partitions: vec![*index] });
        Request {
            group_id: GROUP.into(),
            member_id: Str::from(&self.id),
            member_epoch: self.epoch,
            instance_id: self.instance.map(Str::from),
            rack_id: None,
            rebalance_timeout_ms: REBALANCE_MS,
            subscribed_topic_names: Some(self.topics.iter().copied().map(Str::from).collect()),
            subscribed_topic_regex: Some(self.pattern.into()),
            server_assignor: self.assignor.map(Str::from),
            topic_partitions: Some(owned.collect()),
        }
    }

    /// A request without changes.
    fn brief(&self) -> Request {
        Request {
            group_id: GROUP.into(),
            member_id: Str::from(&self.id),
            member_epoch: self.epoch,
            ..Default::default()
        }
    }

    pub(super) fn beat(&mut self, bench: &mut Bench) -> Result<(), ErrorCode> {
        let response = bench.beat(&self.request())?;
        let topics = response.assignment.expect("a full request gets a full response").topic_partitions;
        self.assigned =
            topics.iter().flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index))).collect();
        self.owned.extend(&self.assigned);
        self.epoch = response.member_epoch;
        Ok(())
    }

    pub(super) fn revoke_unassigned(&mut self) {
        self.owned = self.assigned.clone();
    }

    pub(super) fn leave(&self, epoch: i32, bench: &mut Bench) -> Result<i32, ErrorCode> {
        bench.beat(&Request { member_epoch: epoch, ..self.request() }).map(|response| response.member_epoch)
    }

    pub(super) fn indexes(&self) -> Vec<i32> {
        self.assigned.iter().map(|(_, index)| *index).collect()
    }
}

/// Sends heartbeats until the group is stable.
pub(super) fn settle(bench: &mut Bench, members: &mut [&mut Consumer]) {
    for _ in 0..4 {
        for member in members.iter_mut() {
            member.beat(bench).unwrap();
            member.revoke_unassigned();
        }
    }
    assert_eq!(bench.state(), ("consumer", "Stable"));
    bench.assert_loads_alike();
}

/// `a` owns all four partitions of `t` and must revoke two of them for `b`.
fn handing_over(settings: &[(&str, &str)]) -> (Bench, Consumer, Consumer) {
    let mut bench = Bench::new(settings);
    bench.topic("t", 4);
    let (mut a, mut b) = (Consumer::new("a", &["t"]), Consumer::new("b", &["t"]));
    a.beat(&mut bench).unwrap();
    b.beat(&mut bench).unwrap();
    a.beat(&mut bench).unwrap();
    (bench, a, b)
}

#[test]
fn a_partition_moves_only_after_its_owner_has_revoked_it() {
    let (mut bench, mut a, mut b) = handing_over(&[]);
    assert_eq!((a.epoch, a.indexes(), b.epoch, b.indexes()), (2, vec![0, 1], 3, vec![]));
    let waiting = bench.beat(&b.brief()).unwrap();
    assert_eq!(
        (waiting.assignment, waiting.heartbeat_interval_ms, bench.state().1),
        (None, 250, "Reconciling")
    );
    bench.beat(&a.brief()).unwrap();
    b.beat(&mut bench).unwrap();
    assert_eq!(b.indexes(), [0; 0], "a member that omits its owned partitions still owns them");
    a.revoke_unassigned();
    a.beat(&mut bench).unwrap();
    b.beat(&mut bench).unwrap();
    assert_eq!((a.epoch, b.indexes(), bench.state().1), (3, vec![2, 3], "Stable"));
    let written = bench.log.len();
    let calm = bench.beat(&a.brief()).unwrap();
    b.beat(&mut bench).unwrap();
    assert_eq!((calm.assignment, calm.heartbeat_interval_ms, bench.log.len()), (None, 5000, written));
}

#[test]
fn a_lost_response_is_tolerated_and_any_other_epoch_is_fenced() {
    let (mut bench, mut a, _) = handing_over(&[]);
    let greedy = a.clone();
    a.revoke_unassigned();
    assert_eq!(bench.beat(&a.request()).unwrap().member_epoch, 3);
    assert_eq!(bench.beat(&a.request()).unwrap().member_epoch, 3);
    for wrong in [
        greedy.request(),
        a.brief(),
        Request { member_epoch: 1, ..a.request() },
        Request { member_epoch: 4, ..a.request() },
    ] {
        assert_eq!(bench.beat(&wrong), Err(ErrorCode::FENCED_MEMBER_EPOCH), "{wrong:?}");
    }
    assert_eq!(
        bench.beat(&Request { member_id: "x".into(), ..a.request() }),
        Err(ErrorCode::UNKNOWN_MEMBER_ID)
    );
}

#[test]
fn a_member_that_misses_a_revocation_or_heartbeat_is_removed_also_after_failover() {
    for fails_over in [false, true] {
        let (mut bench, mut a, mut b) = handing_over(&[]);
        if fails_over {
            bench.fail_over();
        }
        bench.pass(REBALANCE_MS as u64 - 1);
        a.beat(&mut bench).unwrap();
        bench.pass(1);
        assert_eq!(a.beat(&mut bench), Err(ErrorCode::UNKNOWN_MEMBER_ID));
        b.beat(&mut bench).unwrap();
        assert_eq!(b.indexes(), [0, 1, 2, 3]);
        bench.pass(SESSION_MS - 1);
        assert_eq!(bench.state().1, "Stable");
        bench.pass(1);
        assert_eq!(bench.state().1, "Empty");
    }
}

#[test]
fn targets_are_computed_no_more_often_than_the_interval_allows() {
    let (mut bench, mut a, _) = handing_over(&[("group.consumer.assignment.interval.ms", "1000")]);
    assert_eq!((a.indexes().len(), bench.state().1), (4, "Assigning"));
    bench.pass(1000);
    a.beat(&mut bench).unwrap();
    assert_eq!((a.indexes().len(), bench.state().1), (2, "Reconciling"));
}

#[test]
fn a_static_member_hands_its_partitions_to_its_successor_without_a_rebalance() {
    let mut bench = Bench::new(&[("group.consumer.max.size", "2")]);
    bench.topic("t", 4);
    let of_instance = |id| Consumer { instance: Some("one"), ..Consumer::new(id, &["t"]) };
    let (mut old, mut new, mut other) =
        (of_instance("old"), of_instance("new"), Consumer::new("other", &["t"]));
    settle(&mut bench, &mut [&mut old, &mut other]);
    assert_eq!(Consumer::new("third", &["t"]).beat(&mut bench), Err(ErrorCode::GROUP_MAX_SIZE_REACHED));
    assert_eq!(new.beat(&mut bench), Err(ErrorCode::UNRELEASED_INSTANCE_ID));
    assert_eq!(old.leave(-2, &mut bench), Ok(-2));
    bench.fail_over();
    settle(&mut bench, &mut [&mut new, &mut other]);
    assert_eq!((new.epoch, &new.assigned, other.epoch), (old.epoch, &old.assigned, old.epoch));
    assert_eq!(old.beat(&mut bench), Err(ErrorCode::FENCED_INSTANCE_ID));
    new.leave(-2, &mut bench).unwrap();
    bench.pass(SESSION_MS / 2);
    other.beat(&mut bench).unwrap();
    bench.pass(SESSION_MS / 2);
    other.beat(&mut bench).unwrap();
    assert_eq!(other.indexes().len(), 4, "no successor came");
}

#[test]
fn subscriptions_follow_the_topics_of_the_cluster() {
    let mut bench = Bench::new(&[]);
    ["log-secret", "other", "__znodes"].into_iter().for_each(|name| _ = bench.topic(name, 1));
    let first = bench.topic("log-1", 1);
    let mut a = Consumer { pattern: "(log-|_).*", ..Consumer::new("a", &["later"]) };
    settle(&mut bench, &mut [&mut a]);
    assert_eq!(a.assigned, [(first, 0)].into());
    let (second, later) = (bench.topic("log-2", 1), bench.topic("later", 1));
    bench.topic("log-1", 2);
    bench.pass(1000);
    settle(&mut bench, &mut [&mut a]);
    assert_eq!(a.assigned, [(first, 0), (first, 1), (second, 0), (later, 0)].into());
    bench.delete_topic("log-1");
    bench.pass(1000);
    settle(&mut bench, &mut [&mut a]);
    assert_eq!(a.assigned, [(second, 0), (later, 0)].into());

    let written = bench.log.len();
    a.pattern = "log-(";
    assert_eq!((a.beat(&mut bench), bench.log.len()), (Err(ErrorCode::INVALID_REGULAR_EXPRESSION), written));
    a.pattern = "";
    settle(&mut bench, &mut [&mut a]);
    assert_eq!((a.assigned, bench.entry.kind.is_subscribed_to("log-2")), ([(later, 0)].into(), false));
}

#[test]
fn members_with_one_pattern_and_different_permissions_converge() {
    let mut bench = Bench::new(&[]);
    ["open", "secret"].into_iter().for_each(|name| _ = bench.topic(name, 2));
    let [mut a, mut root] = ["a", "root"].map(|id| Consumer { pattern: ".*", ..Consumer::new(id, &[]) });
    settle(&mut bench, &mut [&mut a, &mut root]);
    let written = bench.log.len();
    bench.pass(5000);
    settle(&mut bench, &mut [&mut root, &mut a]);
    assert_eq!(bench.log.len(), written);
}

#[test]
fn a_topic_that_could_not_be_recorded_is_found_again() {
    let mut bench = Bench::new(&[]);
    let mut a = Consumer { pattern: ".*", ..Consumer::new("a", &[]) };
    settle(&mut bench, &mut [&mut a]);
    bench.topic("t", 1);
    bench.pass(1000);
    bench.is_broken = true;
    assert_eq!(a.beat(&mut bench), Err(ErrorCode::COORDINATOR_NOT_AVAILABLE));
    bench.is_broken = false;
    a.beat(&mut bench).unwrap();
    assert_eq!(a.indexes(), [0]);
}

#[test]
fn the_group_uses_the_assignor_that_members_request() {
    let mut bench = Bench::new(&[]);
    ["t", "u"].into_iter().for_each(|name| _ = bench.topic(name, 1));
    let (mut a, mut b) = (Consumer::new("a", &["t", "u"]), Consumer::new("b", &["t", "u"]));
    settle(&mut bench, &mut [&mut a, &mut b]);
    assert_eq!((a.assigned.len(), b.assigned.len()), (1, 1));
    b.assignor = Some("range");
    settle(&mut bench, &mut [&mut a, &mut b]);
    assert_eq!((a.assigned.len(), b.assigned.len()), (2, 0));
    b.assignor = Some("mine");
    assert_eq!(b.beat(&mut bench), Err(ErrorCode::UNSUPPORTED_ASSIGNOR));
}

#[test]
fn commits_are_validated_by_the_partitions_assignment_epoch() {
    let (mut bench, mut a, mut b) = handing_over(&[]);
    assert_eq!(bench.commit("a", 2, "t", 3), Ok(()), "before it lets go");
    a.revoke_unassigned();
    settle(&mut bench, &mut [&mut a, &mut b]);
    assert_eq!(bench.commit("a", 2, "t", 0), Ok(()), "it has had that one since");
    for (member, epoch, partition) in [("a", 2, 3), ("b", 2, 3), ("a", 1, 0), ("a", 4, 0)] {
        assert_eq!(bench.commit(member, epoch, "t", partition), Err(ErrorCode::STALE_MEMBER_EPOCH));
    }
    assert_eq!(bench.commit("", -1, "t", 0), Err(ErrorCode::UNKNOWN_MEMBER_ID));
    assert_eq!(bench.commit_as(false, "a", 3, "t", 0), Err(ErrorCode::UNSUPPORTED_VERSION));
    let fetches = [("a", 3), ("a", 2), ("x", 3)].map(|(id, epoch)| bench.entry.kind.admit_fetch(id, epoch));
    assert_eq!(fetches, [Ok(()), Err(ErrorCode::STALE_MEMBER_EPOCH), Err(ErrorCode::UNKNOWN_MEMBER_ID)]);
}

#[test]
fn a_deleted_or_expired_group_leaves_no_records() {
    const WEEK_MS: u64 = 7 * 24 * 3_600_000;
    for expires in [false, true] {
        let (mut bench, a, b) = handing_over(&[]);
        bench.commit("a", 2, "t", 0).unwrap();
        assert_eq!(
            bench.step(|entry, _, effects| entry.delete(effects)),
            Some(Err(ErrorCode::NON_EMPTY_GROUP))
        );
        assert_eq!([a, b].map(|member| member.leave(-1, &mut bench)), [Ok(-1); 2]);
        assert_eq!(bench.commit("", -1, "t", 1), Ok(()), "an administrator's");
        bench.step(|entry, context, effects| entry.expire(context, effects));
        assert_eq!(bench.state(), ("consumer", "Empty"));
        if expires {
            bench.pass(WEEK_MS);
            bench.step(|entry, context, effects| entry.expire(context, effects));
        } else {
            bench.step(|entry, _, effects| entry.delete(effects));
        }
        assert!(bench.is_gone());
    }
}

#[test]
fn invalid_requests_do_not_create_a_group() {
    let mut bench = Bench::new(&[]);
    let join = Consumer::new("a", &["t"]).request();
    for wrong in [
        Request { member_id: " ".into(), ..join.clone() },
        Request { member_id: "x".repeat(40_000).into(), ..join.clone() },
        Request { group_id: "".into(), ..join.clone() },
        Request { instance_id: Some("".into()), ..join.clone() },
        Request { rebalance_timeout_ms: -1, ..join.clone() },
        Request { topic_partitions: None, ..join.clone() },
        Request { subscribed_topic_names: None, subscribed_topic_regex: None, ..join.clone() },
        Request { member_epoch: -2, ..join.clone() },
        Request { member_epoch: -3, ..join.clone() },
    ] {
        assert_eq!(bench.beat(&wrong), Err(ErrorCode::INVALID_REQUEST));
    }
    assert_eq!(bench.beat(&Request { member_epoch: 1, ..join }), Err(ErrorCode::GROUP_ID_NOT_FOUND));
    assert!(bench.log.is_empty() && bench.is_gone());
}
