//! Diagnoses of facts that are hard to produce with real processes.
use crate::NodeState::{Disconnected, Down, Unresponsive, Up};
use crate::*;

/// Node 1's view of three voters, with one partition on all of them.
fn cluster(leader: Option<i32>, states: [NodeState; 3], brokers: &[i32]) -> Facts {
    let members = (1..).zip(states).map(|(id, state)| Member {
        id,
        is_voter: true,
        state: Some(state),
        is_fenced: !brokers.contains(&id),
        ..Member::default()
    });
    let mut partitions = Partitions::default();
    partitions.add(
        "t",
        0,
        Replication { leader: brokers[0], replicas: &[1, 2, 3], isr: brokers, adding: &[], min_isr: 2 },
    );
    Facts {
        survey: Some(Survey { node: 1, leader, members: members.collect(), ..Survey::default() }),
        metadata: Some(Metadata {
            brokers: brokers.to_vec(),
            has_controller: true,
            partitions,
            ..Metadata::default()
        }),
        ..Facts::default()
    }
}

fn causes(facts: &Facts) -> Vec<String> {
    facts
        .diagnose()
        .into_iter()
        .map(|it| it.cause + &it.node.map_or(String::new(), |id| format!(" {id}")))
        .collect()
}

#[test]
fn without_a_quorum_stale_metadata_does_not_blame_the_surviving_node() {
    // The second leader has not noticed the loss yet.
    for leader in [None, Some(1)] {
        let facts = cluster(leader, [Up, Down, Down], &[2]);
        assert_eq!(causes(&facts), ["no_quorum", "node_down 2", "node_down 3"]);
        assert_eq!(
            facts.diagnose()[0].to_string(),
            "no quorum: node 1 reaches 1 of 3 voters, and a leader needs 2; leave node 1 running, and start nodes 2, 3"
        );
    }
}

#[test]
fn a_failed_node_precedes_its_effects() {
    assert_eq!(causes(&cluster(Some(1), [Up; 3], &[1, 2, 3])), [""; 0]);
    for (state, cause) in [
        (Down, "node_down 3"),
        (Unresponsive, "node_unresponsive 3"),
        (Disconnected, "node_disconnected 3"),
        (Up, "broker_fenced 3"),
    ] {
        assert_eq!(
            causes(&cluster(Some(1), [Up, Up, state], &[1, 2])),
            [cause, "partitions_under_replicated"]
        );
    }
}

#[test]
fn a_server_without_a_survey_is_diagnosed_from_its_metadata() {
    let facts = Facts { survey: None, ..cluster(Some(1), [Up; 3], &[1, 2]) };
    assert_eq!(causes(&facts), ["node_down 3", "partitions_under_replicated"]);
}

#[test]
fn zookeeper_servers_alone_reveal_a_lost_quorum() {
    let of = |states: [ServerState; 2]| {
        let servers = states.map(|state| Server { address: "host:2181".to_owned(), state }).into();
        causes(&Facts { servers, ..Facts::default() })
    };
    let failed = || ServerState::Failed("connection refused".to_owned());
    assert_eq!(of([failed(), ServerState::NoLeader]), ["no_quorum", "unreachable"]);
    assert_eq!(of([ServerState::Serving, ServerState::NoLeader]), ["node_disconnected"]);
    assert_eq!(of([failed(), failed()]), ["unreachable"; 2]);
}

#[test]
fn an_unused_observer_and_low_space_leave_the_cluster_healthy() {
    let mut facts = cluster(Some(1), [Up; 3], &[1, 2, 3]);
    facts.survey.as_mut().unwrap().members.push(Member { id: 4, is_fenced: true, ..Member::default() });
    let disk = Disk { size_bytes: 100, free_bytes: 12, reserved_bytes: 5, ..Disk::default() };
    facts.reports.entry(1).or_default().disks.push(disk);
    assert_eq!(causes(&facts), ["node_down 4", "disk_space_low 1"]);
    assert!(is_healthy(&facts.diagnose()));
}

#[test]
fn the_messages_of_one_kind_are_limited() {
    let problem = |kind: &str, message| NodeProblem { kind: kind.to_owned(), subject: None, message };
    let mut facts = Facts::default();
    let disks = (0..7).map(|n| problem("disk", Some(n.to_string())));
    facts.reports.entry(2).or_default().problems =
        [problem("clock", None)].into_iter().chain(disks).collect();
    let lines: Vec<_> = facts.diagnose().into_iter().map(|it| it.summary).collect();
    assert_eq!(lines[..3], ["node 2 reports the problem clock", "node 2: 0", "node 2: 1"]);
    assert_eq!(lines[6..], ["node 2: 2 more of the kind disk"]);
}

fn members(facts: &mut Facts) -> &mut [Member] {
    &mut facts.survey.as_mut().unwrap().members
}

/// Three running nodes with these listeners. The observer is a client of the one named `own`.
fn advertising(listeners: &[(&str, [&str; 3])], own: &str) -> Facts {
    let mut facts = cluster(Some(1), [Up; 3], &[1, 2, 3]);
    for (name, addresses) in listeners {
        for (member, address) in members(&mut facts).iter_mut().zip(addresses) {
            member.advertised.insert((*name).to_owned(), (*address).to_owned());
        }
        if *name == own {
            facts.metadata.as_mut().unwrap().addresses = (1..).zip(addresses.map(str::to_owned)).collect();
        }
    }
    facts
}

const SAME: (&str, [&str; 3]) = ("OUTSIDE", ["localhost:9092"; 3]);
const DISTINCT: (&str, [&str; 3]) = ("INSIDE", ["localhost:1", "localhost:2", "localhost:3"]);

#[test]
fn a_shared_address_is_an_error_if_it_affects_the_observer_or_every_listener() {
    let (wrong, limited) = (["advertised_address_wrong"], ["advertised_address_limited"]);
    assert_eq!(causes(&advertising(&[SAME], "OUTSIDE")), wrong);
    assert_eq!(causes(&advertising(&[SAME], "")), wrong);
    assert_eq!(causes(&advertising(&[SAME, DISTINCT], "OUTSIDE")), wrong);
    assert_eq!(causes(&Facts { survey: None, ..advertising(&[SAME], "OUTSIDE") }), wrong);
    for own in ["INSIDE", ""] {
        let facts = advertising(&[SAME, DISTINCT], own);
        assert_eq!(causes(&facts), limited);
        assert!(is_healthy(&facts.diagnose()));
    }
    let line = advertising(&[SAME], "OUTSIDE").diagnose()[0].to_string();
    assert!(
        line.starts_with(
            "nodes 1, 2, 3 advertise the same address, localhost:9092; set advertised.listeners"
        )
    );
}

#[test]
fn an_address_that_leads_to_another_server_is_an_error() {
    for (responder, name) in [(Responder::Node(1), "node 1"), (Responder::OtherCluster, "another cluster")] {
        let mut facts = advertising(&[DISTINCT], "INSIDE");
        facts.reports.entry(2).or_default().responder = Some(responder);
        assert_eq!(
            facts.diagnose()[0].summary,
            format!("node 2 advertises localhost:2, which leads to {name}")
        );
        assert!(!is_healthy(&facts.diagnose()));
    }
}

#[test]
fn loopback_addresses_are_reported_only_for_several_hosts() {
    let mut facts = advertising(&[DISTINCT], "INSIDE");
    members(&mut facts).iter_mut().for_each(|member| member.is_loopback_only = true);
    assert_eq!(causes(&facts), [""; 0]);
    facts.survey.as_mut().unwrap().has_several_hosts = true;
    assert_eq!(causes(&facts), ["advertised_address_limited"]);
    assert!(is_healthy(&facts.diagnose()));
}

#[test]
fn the_states_that_an_operator_has_set_are_notices() {
    let mut facts = cluster(Some(1), [Up; 3], &[1, 2, 3]);
    for (member, state) in members(&mut facts).iter_mut().zip(["active", "maintenance", "drained"]) {
        member.desired_state = Some(state.to_owned());
    }
    facts.survey.as_mut().unwrap().link = LinkMode { is_read_only: true, is_paused: true };
    assert_eq!(causes(&facts), ["node_maintenance 2", "node_draining 3", "link_read_only", "link_paused"]);
    assert!(is_healthy(&facts.diagnose()));
}

#[test]
fn a_new_replica_is_a_notice_and_hides_no_fault_of_an_old_one() {
    let moving = |isr| {
        let mut facts = cluster(Some(1), [Up; 3], &[1, 2, 3]);
        let partition = Replication { leader: 1, replicas: &[1, 2, 3], isr, adding: &[3], min_isr: 3 };
        facts.metadata.as_mut().unwrap().partitions.add("moving", 0, partition);
        facts
    };
    assert_eq!(causes(&moving(&[1, 2])), ["replicas_moving"]);
    assert!(is_healthy(&moving(&[1, 2]).diagnose()));
    assert_eq!(
        causes(&moving(&[1])),
        [
            "replicas_out_of_sync 2",
            "partitions_under_min_isr",
            "partitions_under_replicated",
            "replicas_moving"
        ]
    );
}

#[test]
fn a_drained_node_gets_one_next_step() {
    for (is_voter, state, expected) in [
        (true, Up, "node 4 is drained; it still votes, so remove it from the voters before you stop it"),
        (
            true,
            Down,
            "node 4 is down; it is drained but still votes, so start it, and remove it from the voters",
        ),
        (false, Up, "node 4 is drained; stop it and run `zoolog node remove 4`"),
        (false, Down, "node 4 is down; it is drained, so run `zoolog node remove 4`"),
    ] {
        let (mut facts, desired_state) = (cluster(Some(1), [Up; 3], &[1, 2, 3]), Some("drained".to_owned()));
        let member = Member { id: 4, is_voter, state: Some(state), desired_state, ..Member::default() };
        facts.survey.as_mut().unwrap().members.push(member);
        let findings = facts.diagnose();
        let lines: Vec<_> = findings.iter().filter(|it| !it.implied).map(Finding::to_string).collect();
        assert!(matches!(&lines[..], [line] if line.starts_with(expected)), "{lines:?}");
        assert_eq!(is_healthy(&findings), !is_voter || state == Up);
    }
}

#[test]
fn a_majority_without_a_leader_is_told_why_it_may_need_all_voters() {
    assert_eq!(
        cluster(None, [Up, Up, Down], &[1]).diagnose()[0].to_string(),
        "no quorum: node 1 reaches 2 of 3 voters, but they have not elected a leader; leave node 1 running, and start node 3: \
         a voter that has a new disk or has never caught up counts only if all voters take part"
    );
}

#[test]
fn a_first_start_needs_all_voters() {
    let mut facts = cluster(None, [Up, Up, Down], &[1]);
    facts.survey.as_mut().unwrap().needs_all_voters = true;
    assert_eq!(
        facts.diagnose()[0].to_string(),
        "no quorum: node 1 reaches 2 of 3 voters, and the first start of a cluster needs all of them; leave node 1 running, and start node 3"
    );
}

#[test]
fn one_stopped_node_is_displayed_once() {
    let mut facts = cluster(Some(1), [Up, Up, Down], &[1, 2]);
    members(&mut facts)[2].is_caught_up = Some(false);
    let refused = Server { address: "c:2181".to_owned(), state: ServerState::Failed("refused".to_owned()) };
    facts.servers.push(refused.clone());
    let displayed = |facts: &Facts| facts.diagnose().into_iter().filter(|it| !it.implied).collect::<Vec<_>>();
    assert_eq!(
        causes(&facts),
        ["node_down 3", "voter_missing 3", "unreachable", "partitions_under_replicated"]
    );
    assert_eq!(displayed(&facts).len(), 2);
    assert!(displayed(&facts)[0].to_string().ends_with("do not stop another voter until it is back"));
    // One stopped node does not explain two unreachable servers.
    facts.servers.push(refused);
    assert_eq!(displayed(&facts).len(), 4);
}
