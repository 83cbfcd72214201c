//! Members of the streams protocol.
use super::super::streams::{StreamsReply, validate};
use super::consumer::Consumer;
use super::conversion::Classic;
use super::{Bench, CLIENT, GROUP, REBALANCE_MS, SESSION_MS};
use kafka_wire::ErrorCode;
use kafka_wire::Str;
use kafka_wire::messages::StreamsGroupHeartbeatRequest as Request;
use kafka_wire::messages::streams_group_heartbeat::{Endpoint, Subtopology, TaskIds, TopicInfo, Topology};
use std::collections::BTreeSet;

pub(super) type Tasks = BTreeSet<(Str, i32)>;

/// A thread of a word count: `0` reads `t` and writes `keyed`, which `1` counts into a store.
#[derive(Clone, Debug, Default)]
pub(super) struct Thread {
    pub(super) id: String,
    pub(super) process: u16,
    pub(super) epoch: i32,
    /// Active and standby tasks, as last assigned and as owned.
    pub(super) assigned: [Tasks; 2],
    pub(super) owned: [Tasks; 2],
    directory_epoch: i32,
}

fn topology() -> Topology {
    let internal = |name: &str| vec![TopicInfo { name: name.into(), ..Default::default() }];
    let split = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["t".into()],
        repartition_sink_topics: vec!["keyed".into()],
        ..Default::default()
    };
    let count = Subtopology {
        subtopology_id: "1".into(),
        repartition_source_topics: internal("keyed"),
        state_changelog_topics: internal("store"),
        ..Default::default()
    };
    Topology { epoch: 1, subtopologies: vec![count, split] }
}

impl Bench {
    pub(super) fn streams_beat(&mut self, request: &Request) -> Result<StreamsReply, ErrorCode> {
        validate(request).map_err(|refusal| refusal.code)?;
        let result =
            self.step(|entry, context, effects| entry.streams_heartbeat(request, CLIENT, context, effects));
        result.ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?.map_err(|refusal| refusal.code)
    }

    pub(super) fn word_count_topics(&mut self, partitions: usize) {
        ["t", "keyed", "store"].into_iter().for_each(|name| _ = self.topic(name, partitions));
    }
}

impl Thread {
    pub(super) fn new(id: &str, process: u16) -> Thread {
        Thread { id: id.to_owned(), process, ..Thread::default() }
    }

    pub(super) fn request(&self) -> Request {
        let listed = |tasks: &Tasks| {
            Some(
                tasks
                    .iter()
                    .map(|(id, index)| TaskIds { subtopology_id: id.clone(), partitions: vec![*index] })
                    .collect(),
            )
        };
        Request {
            group_id: GROUP.into(),
            member_id: Str::from(&self.id),
            member_epoch: self.epoch,
            endpoint_information_epoch: self.directory_epoch,
            rebalance_timeout_ms: REBALANCE_MS,
            topology: (self.epoch == 0).then(topology),
            active_tasks: listed(&self.owned[0]),
            standby_tasks: listed(&self.owned[1]),
            warmup_tasks: Some(Vec::new()),
            process_id: Some(self.process.to_string().into()),
            user_endpoint: Some(Endpoint { host: "app".into(), port: self.process }),
            ..Default::default()
        }
    }

    pub(super) fn beat(&mut self, bench: &mut Bench) -> Result<StreamsReply, ErrorCode> {
        let reply = bench.streams_beat(&self.request())?;
        let response = &reply.response;
        for (role, lists) in [&response.active_tasks, &response.standby_tasks].into_iter().enumerate() {
            let Some(lists) = lists else { continue };
            let tasks = lists
                .iter()
                .flat_map(|it| it.partitions.iter().map(|index| (it.subtopology_id.clone(), *index)));
            self.assigned[role] = tasks.collect();
            self.owned[role].extend(self.assigned[role].clone());
        }
        (self.epoch, self.directory_epoch) = (response.member_epoch, response.endpoint_information_epoch);
        Ok(reply)
    }

    pub(super) fn revoke_unassigned(&mut self) {
        self.owned = self.assigned.clone();
    }

    pub(super) fn leave(&self, bench: &mut Bench) -> Result<StreamsReply, ErrorCode> {
        bench.streams_beat(&Request { member_epoch: -1, topology: None, ..self.request() })
    }

    fn statuses(&mut self, bench: &mut Bench) -> Vec<i8> {
        self.beat(bench).unwrap().response.status.unwrap().iter().map(|status| status.status_code).collect()
    }
}

pub(super) fn settle(bench: &mut Bench, threads: &mut [&mut Thread]) {
    for _ in 0..4 {
        for thread in threads.iter_mut() {
            thread.beat(bench).unwrap();
            thread.revoke_unassigned();
        }
    }
    assert_eq!(bench.state(), ("streams", "Stable"));
    bench.assert_loads_alike();
}

#[test]
fn an_application_runs_once_its_topics_are_there_and_stops_when_they_no_longer_fit() {
    let mut bench = Bench::new(&[]);
    let mut a = Thread::new("a", 1);
    assert_eq!((a.statuses(&mut bench), bench.state()), (vec![1], ("streams", "NotReady")));
    bench.topic("t", 3);
    let missing = a.beat(&mut bench).unwrap().missing;
    assert_eq!(
        missing.iter().map(|it| (&*it.name, it.partitions)).collect::<Vec<_>>(),
        [("keyed", 3), ("store", 3)]
    );
    assert_eq!((a.statuses(&mut bench), a.assigned[0].len()), (vec![3], 0));
    bench.word_count_topics(3);
    assert_eq!((a.statuses(&mut bench), a.assigned[0].len(), bench.state().1), (vec![], 6, "Stable"));
    bench.topic("t", 4);
    assert_eq!((a.statuses(&mut bench), a.assigned[0].len(), bench.state().1), (vec![2], 0, "NotReady"));
}

#[test]
fn the_first_assignment_waits_for_more_members_but_not_again_on_the_next_coordinator() {
    let mut bench = Bench::new(&[("group.streams.initial.rebalance.delay.ms", "3000")]);
    bench.word_count_topics(2);
    let (mut a, mut b, mut c) = (Thread::new("a", 1), Thread::new("b", 2), Thread::new("c", 3));
    assert_eq!(a.statuses(&mut bench), [5]);
    bench.pass(2999);
    assert_eq!((b.statuses(&mut bench), bench.state().1), (vec![5], "Assigning"));
    bench.pass(1);
    assert_eq!((a.statuses(&mut bench), a.assigned[0].len()), (vec![], 2));
    bench.fail_over();
    assert_eq!(c.statuses(&mut bench), [0; 0]);
}

#[test]
fn a_standby_takes_over_and_members_learn_the_state_endpoints() {
    let mut bench = Bench::new(&[("group.streams.num.standby.replicas", "1")]);
    bench.word_count_topics(2);
    let (mut a, mut b) = (Thread::new("a", 1), Thread::new("b", 2));
    settle(&mut bench, &mut [&mut a, &mut b]);
    assert_eq!([&a, &b].map(|it| (it.assigned[0].len(), it.assigned[1].len())), [(2, 1); 2]);
    assert!(a.assigned[1].is_subset(&b.assigned[0]));
    bench.fail_over();
    assert_eq!(a.beat(&mut bench).unwrap().response.partitions_by_user_endpoint, None, "it has the list");
    a.directory_epoch = 0;
    let directory = a.beat(&mut bench).unwrap().response.partitions_by_user_endpoint.unwrap();
    let topics = |at: usize| {
        directory[at]
            .active_partitions
            .iter()
            .chain(&directory[at].standby_partitions)
            .map(|it| &*it.topic)
            .collect::<Vec<_>>()
    };
    assert_eq!(
        (directory.len(), directory[1].user_endpoint.port, topics(1)),
        (2, 2, vec!["keyed", "t", "keyed"])
    );

    bench.pass(SESSION_MS / 2);
    a.beat(&mut bench).unwrap();
    bench.pass(SESSION_MS / 2);
    settle(&mut bench, &mut [&mut a]);
    assert_eq!((a.assigned[0].len(), a.assigned[1].len()), (4, 0));
    assert_eq!(b.beat(&mut bench).err(), Some(ErrorCode::UNKNOWN_MEMBER_ID));
}

#[test]
fn commits_are_validated_by_the_tasks_assignment_epoch() {
    let mut bench = Bench::new(&[]);
    bench.word_count_topics(2);
    let (mut a, mut b) = (Thread::new("a", 1), Thread::new("b", 2));
    settle(&mut bench, &mut [&mut a]);
    let first = a.epoch;
    settle(&mut bench, &mut [&mut a, &mut b]);
    assert_eq!(a.assigned[0], [("0".into(), 0), ("1".into(), 0)].into());
    let commits = [("keyed", 0), ("keyed", 1), ("store", 0)]
        .map(|(topic, index)| bench.commit("a", first, topic, index));
    assert_eq!(commits, [Ok(()), Err(ErrorCode::STALE_MEMBER_EPOCH), Err(ErrorCode::STALE_MEMBER_EPOCH)]);
    assert_eq!(bench.commit("x", first, "t", 0), Err(ErrorCode::UNKNOWN_MEMBER_ID));
    assert_eq!(["t", "store"].map(|topic| bench.entry.kind.is_subscribed_to(topic)), [true, false]);
}

#[test]
fn a_shutdown_reaches_all_members_and_ends_with_the_last_one() {
    let mut bench = Bench::new(&[("group.streams.max.size", "2")]);
    bench.word_count_topics(1);
    let (mut a, mut b) = (Thread::new("a", 1), Thread::new("b", 2));
    settle(&mut bench, &mut [&mut a, &mut b]);
    assert_eq!(Thread::new("c", 3).beat(&mut bench).err(), Some(ErrorCode::GROUP_MAX_SIZE_REACHED));
    bench.streams_beat(&Request { member_epoch: -1, shutdown_application: true, ..a.request() }).unwrap();
    assert_eq!(b.statuses(&mut bench), [4]);
    b.leave(&mut bench).unwrap();
    assert_eq!(Thread::new("c", 3).statuses(&mut bench), [0; 0]);
}

#[test]
fn later_members_need_the_same_topology_or_an_older_one() {
    let mut bench = Bench::new(&[]);
    bench.word_count_topics(1);
    settle(&mut bench, &mut [&mut Thread::new("a", 1)]);
    let join = Thread::new("b", 2).request();
    let shorter = |epoch| Some(Topology { epoch, subtopologies: topology().subtopologies.split_off(1) });
    for wrong in [
        Request { topology: shorter(1), ..join.clone() },
        Request { topology: shorter(2), ..join.clone() },
        Request { topology: None, ..join.clone() },
        Request { instance_id: Some("one".into()), ..join.clone() },
        Request { standby_tasks: None, ..join.clone() },
        Request { member_epoch: 1, ..join.clone() },
    ] {
        assert_eq!(bench.streams_beat(&wrong).err(), Some(ErrorCode::INVALID_REQUEST), "{wrong:?}");
    }
    let older = bench.streams_beat(&Request { topology: shorter(0), ..join }).unwrap();
    assert_eq!(older.response.status.unwrap()[0].status_code, 0);
}

#[test]
fn an_application_changes_its_protocol_only_while_it_is_down_and_keeps_its_offsets() {
    let mut bench = Bench::new(&[]);
    bench.word_count_topics(1);
    let join = |classic: &mut Classic, bench: &mut Bench| {
        for _ in 0..8 {
            classic.poll(bench);
            bench.pass(10);
        }
    };
    let (mut classic, mut a) = (Classic::default(), Thread::new("a", 1));
    bench.commit("", -1, "t", 0).unwrap();
    join(&mut classic, &mut bench);
    assert_eq!(a.beat(&mut bench).err(), Some(ErrorCode::GROUP_ID_NOT_FOUND));
    classic.leave(&mut bench);
    settle(&mut bench, &mut [&mut a]);
    assert_eq!(classic.poll(&mut bench), ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    assert_eq!(Consumer::new("c", &["t"]).beat(&mut bench), Err(ErrorCode::GROUP_ID_NOT_FOUND));
    a.leave(&mut bench).unwrap();
    join(&mut classic, &mut bench);
    bench.assert_loads_alike();
    assert_eq!((bench.state(), bench.entry.offsets.get("t", 0).is_some()), (("classic", "Stable"), true));
    classic.leave(&mut bench);
    settle(&mut bench, &mut [&mut Thread::new("b", 1)]);
    bench.pass(SESSION_MS);
    bench.step(|entry, _, effects| entry.delete(effects));
    assert!(bench.is_gone());
}
