//! Ensemble membership, as published in `/zookeeper/config`.
use crate::cluster::{connect, data};
use crate::network::{Cluster, eventually};
use ensemble::{Ensemble, EnsembleConfig, Member, Membership, Mode, ReconfigError, WatchKind};
use jute::{ErrorCode as ZooKeeperError, ReconfigRequest};
use kafka_wire::messages::RemoveRaftVoterRequest;
use kafka_wire::{ErrorCode, Response};
use tree::AuthId;

const CONFIG: &str = "/zookeeper/config";

fn line(id: i32, role: &str) -> (i32, Member) {
    let line = format!("node:{id}:3888:{role};{}", 2180 + id);
    (id, Member::parse(&line).expect("a line"))
}

/// Configures three voters and an observer.
fn named(config: &mut EnsembleConfig) {
    let voters = (1..=3).map(|id| line(id, "participant"));
    let named = voters.chain([line(4, "observer")]).collect();
    config.membership = Some(Membership { named, by_reconfig: false, standalone: true, first_version: 0 });
    config.cluster.auto_join = false;
}

/// The member IDs, negated for observers, once the version at the end of the znode matches its own transaction.
fn members(node: &Ensemble) -> Option<Vec<i32>> {
    let text = data(node, CONFIG)?;
    let stat = node.read(|view| view.tree().get(CONFIG).expect("it is there").stat());
    let lines = text.strip_suffix(&format!("\nversion={:x}", stat.mzxid.0))?;
    assert_eq!(stat.version, -1, "as in ZooKeeper");
    let id = |line: &str| {
        let (key, member) = line.split_once('=').expect("a line");
        let id: i32 = key.strip_prefix("server.").expect("a server").parse().expect("a number");
        if member.contains(":observer;") { -id } else { id }
    };
    Some(lines.lines().map(id).collect())
}

async fn remove_voter(leader: &Ensemble, id: i32) {
    let directory = leader.config().directory_id.as_u128() - leader.config().node_id as u128 + id as u128;
    let request = RemoveRaftVoterRequest {
        voter_id: id,
        voter_directory_id: uuid::Uuid::from_u128(directory),
        ..Default::default()
    };
    loop {
        let Response::RemoveRaftVoter(removed) = leader.serve_peer(request.clone().into(), 0).await else {
            panic!("unexpected response");
        };
        match removed.error_code {
            ErrorCode::NONE => return,
            // The voters are still reporting their addresses to the leader.
            ErrorCode::REQUEST_TIMED_OUT => tokio::time::sleep(std::time::Duration::from_millis(10)).await,
            error => panic!("{error}: {:?}", removed.error_message),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_znode_lists_the_voters_however_they_were_changed() {
    let mut cluster = Cluster::start_with(3, named).await;
    for node in cluster.nodes() {
        eventually(|| members(node) == Some(vec![1, 2, 3, -4])).await;
    }
    let at = cluster.follower_index();
    let (watching, seen) = connect(&cluster.leader_node()).await;
    cluster.leader_node().read(|view| view.watch(watching.session.watcher(), CONFIG, WatchKind::Data));
    remove_voter(&cluster.leader_node(), at as i32 + 1).await;
    let left: Vec<i32> = (1..=3).filter(|id| *id != at as i32 + 1).chain([-4]).collect();
    for node in cluster.nodes() {
        eventually(|| members(node) == Some(left.clone())).await;
    }
    assert_eq!(seen.events.lock().unwrap().len(), 1, "the watch fires once");
    let observed = data(cluster.node(at), CONFIG);
    let leader = cluster.leader();
    cluster.stop_node(leader).await;
    cluster.restart(leader).await;
    connect(cluster.node(at)).await;
    assert_eq!(data(cluster.node(at), CONFIG), observed, "another leader has nothing to add");
    cluster.stop().await;
}

/// Three voters and an observer, with membership managed by reconfig.
async fn by_reconfig() -> Cluster {
    let cluster = Cluster::start_with(4, |config| {
        named(config);
        config.membership.as_mut().expect("it was set").by_reconfig = true;
        config.cluster.by_request = true;
        config.cluster.voters.truncate(3);
    });
    let cluster = cluster.await;
    for node in cluster.nodes() {
        eventually(|| members(node) == Some(vec![1, 2, 3, -4])).await;
    }
    cluster
}

fn change(joining: &str, leaving: &str) -> ReconfigRequest {
    let list = |text: &str| (!text.is_empty()).then(|| text.into());
    let (joining_servers, leaving_servers) = (list(joining), list(leaving));
    ReconfigRequest { joining_servers, leaving_servers, new_members: None, config_id: -1 }
}

fn full_list(members: &str) -> ReconfigRequest {
    ReconfigRequest { new_members: Some(members.into()), ..change("", "") }
}

async fn reconfigure(node: &Ensemble, request: ReconfigRequest) -> Result<(), ReconfigError> {
    node.reconfigure(&[AuthId::superuser()], &request).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_reconfig_changes_nothing() {
    let by_files = Cluster::start_with(3, named).await;
    let refused = |error| Err(ReconfigError::Refused(error));
    let disabled = reconfigure(&by_files.follower(), change("", "1")).await;
    assert_eq!(disabled, refused(ZooKeeperError::ReconfigDisabled));
    by_files.stop().await;

    let cluster = by_reconfig().await;
    let before = data(&cluster.follower(), CONFIG);
    for node in [cluster.follower(), cluster.leader_node()] {
        let outdated = ReconfigRequest { config_id: 1, ..change("nonsense", "") };
        assert_eq!(reconfigure(&node, outdated).await, refused(ZooKeeperError::BadVersion));
        for bad in [change("nonsense", ""), change("", "1,2"), full_list("server.4=node:4:3888:observer")] {
            assert_eq!(node.reconfigure(&[], &bad).await, refused(ZooKeeperError::BadArguments), "{bad:?}");
        }
        let absent = full_list("server.1=node:1:3888,server.8=node:8:3888,server.9=node:9:3888");
        assert_eq!(node.reconfigure(&[], &absent).await, refused(ZooKeeperError::NewConfigNoQuorum));
        assert_eq!(node.reconfigure(&[], &change("", "4")).await, refused(ZooKeeperError::NoAuth));
        assert_eq!((data(&node, CONFIG), node.status().voters), (before.clone(), 3));
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reconfig_changes_the_voters_through_any_node() {
    let mut cluster = by_reconfig().await;
    let (request, leader) = (cluster.follower(), cluster.leader() as i32 + 1);
    let own = request.config().node_id;
    let third = (1..=3).find(|id| ![own, leader].contains(id)).expect("there are three");
    let joining = change("server.4=node:4:3888:participant;2184", &third.to_string());
    reconfigure(&request, joining).await.expect("it is done");
    let mut left = vec![own, leader, 4];
    left.sort_unstable();
    assert_eq!(members(&request), Some(left.clone()), "the requesting node sees it at once");
    eventually(|| cluster.node(3).status().mode == Mode::Follower).await;
    eventually(|| cluster.node(third as usize - 1).status().mode == Mode::Observer).await;

    // The leader is no exception.
    let three = change("server.9=node:9:3888:observer;2189", &leader.to_string());
    reconfigure(&request, three).await.expect("it is done");
    left.retain(|id| *id != leader);
    left.push(-9);
    assert_eq!(members(&request), Some(left.clone()));
    eventually(|| {
        request.status().voters == 2 && cluster.node(leader as usize - 1).status().mode == Mode::Observer
    })
    .await;

    // The configuration files are outdated at this point, and have no effect.
    for index in 0..4 {
        cluster.stop_node(index).await;
    }
    cluster.restart_all().await;
    connect(cluster.node(3)).await;
    assert_eq!((members(cluster.node(3)), cluster.node(3).status().voters), (Some(left), 2));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reconfig_and_kafkas_tools_change_the_same_voter_set() {
    let cluster = by_reconfig().await;
    let id = cluster.follower_index() as i32 + 1;
    remove_voter(&cluster.leader_node(), id).await;
    let mut list: Vec<i32> =
        (1..=4).map(|member| if [id, 4].contains(&member) { -member } else { member }).collect();
    eventually(|| members(&cluster.leader_node()) == Some(list.clone())).await;
    let again = format!("server.{id}=node:{id}:3888;{}", 2180 + id);
    reconfigure(&cluster.leader_node(), change(&again, "4")).await.expect("it is done");
    list = vec![1, 2, 3];
    assert_eq!((members(&cluster.leader_node()), cluster.leader_node().status().voters), (Some(list), 3));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_has_not_started_yet_can_become_a_voter() {
    let mut cluster = by_reconfig().await;
    cluster.stop_node(3).await;
    let request = cluster.follower();
    reconfigure(&request, change("server.4=node:4:3888;2184", "")).await.expect("three of four are there");
    assert_eq!((members(&request), request.status().voters), (Some(vec![1, 2, 3, 4]), 4));
    cluster.restart(3).await;
    eventually(|| cluster.node(3).status().mode == Mode::Follower).await;
    cluster.stop().await;
}
