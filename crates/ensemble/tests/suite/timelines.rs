//! Nodes that return to an older state: histories that differ are detected, and a timeline uses no number again.
use crate::cluster::{connect, data};
use crate::network::{Cluster, eventually};
use ensemble::{Ensemble, Mode, Timeline};
use kafka_wire::ErrorCode;
use kafka_wire::messages::BeginQuorumEpochRequest;
use kafka_wire::messages::begin_quorum_epoch::{
    BeginQuorumEpochRequestPartitionData, BeginQuorumEpochRequestTopicData,
};
use tree::{AclList, Create, CreateMode, Op, Request, Zxid};
use uuid::Uuid;

/// The directory ID of a disk that no node has.
const OTHER_DISK: Uuid = Uuid::from_u128(1);

/// Creates a znode whose data is its path.
pub(crate) async fn create(node: &Ensemble, path: &str) -> Zxid {
    let (data, acl) = (Some(path.to_owned().into()), AclList::open());
    let create = Create { path: path.into(), data, acl, mode: CreateMode::Persistent, ttl_ms: None };
    node.write(None, &[], Request::Op(Op::Create(create))).await.expect("it is created").0
}

/// The same, and waits until every running node has it.
async fn replicate(cluster: &Cluster, path: &str) -> Zxid {
    let zxid = create(&cluster.leader_node(), path).await;
    eventually(|| cluster.nodes().all(|node| data(node, path).is_some())).await;
    zxid
}

fn problems(node: &Ensemble) -> Vec<&'static str> {
    node.world().problems.list().into_iter().map(|problem| problem.kind).collect()
}

async fn kill_all(cluster: &mut Cluster, indexes: &[usize]) {
    for index in indexes {
        cluster.cut_off(*index);
    }
    for index in indexes {
        cluster.kill(*index).await;
        cluster.heal(*index);
    }
}

/// Asserts that the nodes have the same tree, without `lost`, and that only `loser` has set it aside and reports that.
async fn assert_lost_only_on(cluster: &Cluster, loser: usize, lost: &str) {
    replicate(cluster, "/converged").await;
    let digest = |node: &Ensemble| node.read(|view| view.tree().digest());
    eventually(|| cluster.nodes().all(|node| digest(node) == digest(cluster.node(loser)))).await;
    for (index, node) in cluster.nodes().enumerate() {
        assert_eq!(data(node, lost), None);
        assert_eq!(problems(node), if index == loser { vec!["records_set_aside"] } else { Vec::new() });
        assert_eq!(node.measures().logs_set_aside.count(), u64::from(index == loser));
    }
    assert!(
        cluster.kept_tree(loser, ".set-aside").get(lost).is_some(),
        "the lost znode can be read from the files"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_epoch_that_is_elected_twice_is_detected() {
    let mut cluster = Cluster::start(3).await;
    replicate(&cluster, "/shared").await;
    kill_all(&mut cluster, &[0, 1, 2]).await;
    let backups = [0, 1, 2].map(|index| cluster.backup(index));
    // A split vote skips an epoch, so it can take several attempts to elect the same one.
    loop {
        (0..3).for_each(|index| cluster.restore(index, &backups[index]));
        cluster.restart_all().await;
        replicate(&cluster, "/first").await;
        let epoch = cluster.node(2).status().epoch;
        kill_all(&mut cluster, &[0, 1, 2]).await;
        (0..2).for_each(|index| cluster.restore(index, &backups[index]));
        cluster.converge(&[0, 1]).await;
        if cluster.leader_node().status().epoch == epoch {
            break;
        }
        kill_all(&mut cluster, &[0, 1]).await;
    }
    for path in ["/second", "/second/a", "/second/b", "/second/c"] {
        replicate(&cluster, path).await;
    }
    cluster.converge(&[2]).await;
    assert_lost_only_on(&cluster, 2, "/first").await;
    cluster.stop().await;
}

/// Sends a node a BeginQuorumEpoch. Returns the error, the leader and the epoch of the response.
async fn announce(node: &Ensemble, leader_id: i32, leader_epoch: i32) -> (ErrorCode, i32, i32) {
    announce_to_disk(node, node.config().directory_id, leader_id, leader_epoch).await
}

/// The same, from a leader that knows the node by this directory ID.
async fn announce_to_disk(
    node: &Ensemble,
    voter_directory_id: Uuid,
    leader_id: i32,
    leader_epoch: i32,
) -> (ErrorCode, i32, i32) {
    let partition = BeginQuorumEpochRequestPartitionData {
        voter_directory_id,
        leader_id,
        leader_epoch,
        ..Default::default()
    };
    let topic =
        BeginQuorumEpochRequestTopicData { topic_name: "__znodes".into(), partitions: vec![partition] };
    let voter_id = node.config().node_id;
    let begin = BeginQuorumEpochRequest {
        voter_id,
        topics: vec![topic],
        supported_level: ensemble::ClusterLevel::CURRENT.0,
        ..Default::default()
    };
    let response = node.serve_peer(kafka_wire::Request::BeginQuorumEpoch(begin), 1).await;
    let kafka_wire::Response::BeginQuorumEpoch(response) = response else { panic!("{response:?}") };
    let partition = &response.topics[0].partitions[0];
    (partition.error_code, partition.leader_id, partition.leader_epoch)
}

/// The former voters of a recovered node can elect a leader in the epoch in which that node has elected itself.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_only_voter_fences_another_leader_of_its_epoch() {
    let cluster = Cluster::start(1).await;
    let node = cluster.node(0);
    create(node, "/kept").await;
    let (id, epoch) = (node.config().node_id, node.status().epoch);
    assert_eq!(announce(node, id + 1, epoch).await, (ErrorCode::FENCED_LEADER_EPOCH, id, epoch + 2));
    cluster.stop().await;
}

/// Two voter sets whose common voter leads neither can elect the same epoch. Only that voter hears from both leaders.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_fences_another_leader_of_its_epoch() {
    let cluster = Cluster::start(3).await;
    replicate(&cluster, "/kept").await;
    let (follower, leader) = (cluster.follower(), cluster.leader_node());
    let (id, epoch) = (leader.config().node_id, leader.status().epoch);
    assert_eq!(announce(&follower, id, epoch).await, (ErrorCode::NONE, id, epoch));
    assert_eq!(announce(&follower, 99, epoch).await, (ErrorCode::FENCED_LEADER_EPOCH, -1, epoch + 1));
    base::marks::assert_reached("ensemble.epoch_has_two_leaders");
    let leads_later_epoch =
        |node: &Ensemble| node.status().mode == Mode::Leader && node.status().epoch > epoch;
    eventually(|| cluster.nodes().any(leads_later_epoch)).await;
    assert!(cluster.nodes().all(|node| problems(node).is_empty() && data(node, "/kept").is_some()));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_fences_another_leader_of_its_epoch_that_knows_it_by_another_disk() {
    let cluster = Cluster::start(3).await;
    replicate(&cluster, "/kept").await;
    let (follower, epoch) = (cluster.follower(), cluster.leader_node().status().epoch);
    let response = announce_to_disk(&follower, OTHER_DISK, 99, epoch).await;
    assert_eq!(response, (ErrorCode::FENCED_LEADER_EPOCH, -1, epoch + 1));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovered_node_fences_another_leader_of_its_epoch_that_knows_it_by_another_disk() {
    let mut cluster = Cluster::start(1).await;
    create(cluster.node(0), "/kept").await;
    cluster.kill(0).await;
    cluster.recover(0);
    cluster.restart(0).await;
    let node = cluster.node(0);
    let (id, epoch) = (node.config().node_id, node.status().epoch);
    let response = announce_to_disk(node, OTHER_DISK, id + 1, epoch).await;
    assert_eq!(response, (ErrorCode::FENCED_LEADER_EPOCH, id, epoch + 2));
    assert!(problems(node).is_empty());
    cluster.stop().await;
}

/// The other voters know the node by the directory ID of the disk that replaced the one in the backup.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_recovered_from_an_earlier_disk_is_followed_by_a_voter_with_a_higher_epoch() {
    let mut cluster = Cluster::start(3).await;
    replicate(&cluster, "/shared").await;
    kill_all(&mut cluster, &[0, 1, 2]).await;
    let timeline = cluster.recover(0);
    let (backup, directory_id) = (cluster.backup(0), cluster.config(0).directory_id);
    cluster.wipe(0);
    // A repeated recovery puts the epoch ahead of the clock.
    cluster.recover(1);
    assert!(cluster.recover(1).epoch > timeline.epoch + 10);
    cluster.converge(&[1]).await;
    cluster.converge(&[0, 2]).await;
    eventually(|| cluster.node(1).voter_ids().len() == 3).await;
    let zxid = replicate(&cluster, "/later").await;
    eventually(|| cluster.recorded_committed_end(1) > zxid.0).await;
    kill_all(&mut cluster, &[0, 1, 2]).await;

    cluster.restore(0, &backup);
    cluster.config(0).directory_id = directory_id;
    cluster.converge(&[0]).await;
    cluster.converge(&[1]).await;
    assert_lost_only_on(&cluster, 1, "/later").await;
    assert!(cluster.nodes().all(|node| node.timeline() == Some(timeline)));
    cluster.stop().await;
}

/// With a snapshot after every write, the lost entries are in the node's tree as soon as it starts.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_that_a_stale_voter_loses_are_set_aside() {
    for snapshot_every in [1, 100_000] {
        let mut cluster = Cluster::start_with(3, |config| config.snapshot_every = snapshot_every).await;
        replicate(&cluster, "/shared").await;
        kill_all(&mut cluster, &[0, 1, 2]).await;
        let backup = cluster.backup(0);
        cluster.converge(&[0, 1]).await;
        let zxid = replicate(&cluster, "/acknowledged").await;
        eventually(|| cluster.recorded_committed_end(1) > zxid.0).await;
        let epoch = cluster.node(1).status().epoch;
        kill_all(&mut cluster, &[0, 1]).await;
        cluster.restore(0, &backup);
        cluster.converge(&[0, 2]).await;
        while cluster.leader_node().status().epoch <= epoch {
            kill_all(&mut cluster, &[0, 2]).await;
            cluster.converge(&[0, 2]).await;
        }
        cluster.converge(&[1]).await;
        assert_lost_only_on(&cluster, 1, "/acknowledged").await;
        // The node votes again, and still reports the loss after a restart.
        kill_all(&mut cluster, &[0, 1, 2]).await;
        cluster.converge(&[0, 1]).await;
        assert_eq!(problems(cluster.node(1)), ["records_set_aside"]);
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_observer_that_is_ahead_of_reverted_voters_follows_them() {
    let mut cluster = Cluster::start_with(3, |config| {
        config.cluster.voters.truncate(2);
        config.cluster.auto_join = false;
    })
    .await;
    replicate(&cluster, "/shared").await;
    kill_all(&mut cluster, &[0, 1, 2]).await;
    let backups = [0, 1].map(|index| cluster.backup(index));
    for _ in 0..3 {
        cluster.converge(&[0, 1]).await;
        kill_all(&mut cluster, &[0, 1]).await;
    }
    cluster.restart_all().await;
    let zxid = replicate(&cluster, "/later").await;
    eventually(|| cluster.recorded_committed_end(2) > zxid.0).await;
    kill_all(&mut cluster, &[0, 1, 2]).await;
    (0..2).for_each(|index| cluster.restore(index, &backups[index]));
    cluster.converge(&[0, 1, 2]).await;
    assert_lost_only_on(&cluster, 2, "/later").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovery_passes_all_used_numbers_and_only_a_node_with_later_entries_reports_a_loss() {
    let mut cluster = Cluster::start(5).await;
    let (client, _) = connect(cluster.node(0)).await;
    let session = client.session.id();
    drop(client);
    replicate(&cluster, "/shared").await;
    kill_all(&mut cluster, &[0, 1, 2, 3, 4]).await;
    let backups = [0, 1, 2, 3, 4].map(|index| cluster.backup(index));
    cluster.converge(&[2, 3, 4]).await;
    let zxid = replicate(&cluster, "/later").await;
    eventually(|| cluster.recorded_committed_end(2) > zxid.0).await;
    let epoch = cluster.node(2).status().epoch;
    kill_all(&mut cluster, &[2, 3, 4]).await;
    (3..5).for_each(|index| cluster.restore(index, &backups[index]));

    let first = cluster.recover(0);
    cluster.restore(0, &backups[0]);
    eventually(|| base::World::system().clock.wall_ms() > first.time_ms + 1_000).await;
    let second = cluster.recover(0);
    assert!(first.zxid > zxid.0 && first.epoch >= epoch + Timeline::EPOCH_JUMP_MIN / 2, "{first:?}");
    assert!(second.zxid > first.zxid + 1_000_000 && second.epoch > first.epoch, "{second:?}");
    cluster.converge(&[0]).await;
    let node_id = i64::from(cluster.node(0).config().node_id);
    assert_eq!([first.zxid % 1_024, second.zxid % 1_024], [node_id; 2], "no other node gets these zxids");
    assert!(create(cluster.node(0), "/new").await.0 > second.zxid);
    assert!(cluster.node(0).read(|view| view.tree().session(session).is_some()), "sessions survive");
    cluster.converge(&[1, 2, 3, 4]).await;
    assert_lost_only_on(&cluster, 2, "/later").await;
    assert!(cluster.nodes().all(|node| node.timeline() == Some(second) && data(node, "/shared").is_some()));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ordinary_failover_reports_nothing_and_keeps_a_copy_of_what_it_truncates() {
    let mut cluster = Cluster::start_with(3, |config| config.shortcuts = false).await;
    let leader = cluster.leader();
    replicate(&cluster, "/shared").await;
    cluster.cut_off(leader);
    let node = cluster.node(leader).clone();
    let unacknowledged = tokio::spawn(async move { create(&node, "/unacknowledged").await });
    eventually(|| cluster.has_in_its_log(leader, "/unacknowledged")).await;
    unacknowledged.abort();
    cluster.kill(leader).await;
    eventually(|| cluster.nodes().any(|node| node.status().mode == Mode::Leader)).await;
    replicate(&cluster, "/next").await;
    cluster.heal(leader);
    cluster.restart(leader).await;
    assert!(cluster.nodes().all(|node| problems(node).is_empty() && data(node, "/unacknowledged").is_none()));
    let copy = std::fs::read(cluster.entry_ending_with(leader, ".uncommitted")).unwrap();
    assert!(String::from_utf8_lossy(&copy).contains("/unacknowledged"));
    cluster.stop().await;
}

/// Starts a voter and an observer, writes `/old` and stops the observer. If `reverts`, the voter then loses `/old`.
async fn cluster_with_absent_observer(reverts: bool) -> Cluster {
    let mut cluster = Cluster::start_with(2, |config| {
        config.cluster.voters.truncate(1);
        config.cluster.auto_join = false;
        config.segment_bytes = 16 << 10;
        config.snapshots_kept = 1;
    })
    .await;
    replicate(&cluster, "/shared").await;
    kill_all(&mut cluster, &[0, 1]).await;
    let backup = cluster.backup(0);
    cluster.restart_all().await;
    let zxid = replicate(&cluster, "/old").await;
    eventually(|| cluster.recorded_committed_end(1) > zxid.0).await;
    kill_all(&mut cluster, &[0, 1]).await;
    if reverts {
        cluster.restore(0, &backup);
    }
    cluster.restart(0).await;
    cluster
}

/// Makes the only voter replace its first segments with a snapshot.
async fn compact_log(cluster: &Cluster) {
    for n in 0..100 {
        create(cluster.node(0), &format!("/{n:0500}")).await;
    }
    cluster.node(0).write_snapshot().unwrap();
    assert!(!cluster.log_dir(0).join("00000000000000000000.log").exists());
}

/// Makes the only voter elect itself more often than its epoch history records.
async fn exceed_epoch_history(cluster: &mut Cluster) {
    for _ in 0..101 {
        cluster.kill(0).await;
        cluster.restart(0).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_that_is_too_old_for_a_comparison_is_copied_and_no_loss_is_reported() {
    for reverts in [false, true] {
        let mut cluster = cluster_with_absent_observer(reverts).await;
        exceed_epoch_history(&mut cluster).await;
        compact_log(&cluster).await;
        cluster.converge(&[1]).await;
        replicate(&cluster, "/converged").await;
        assert!(cluster.nodes().all(|node| problems(node).is_empty()));
        assert_eq!(data(cluster.node(1), "/old").is_none(), reverts);
        assert!(cluster.kept_tree(1, ".replaced").get("/old").is_some());
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_shows_a_divergence_that_is_older_than_the_epoch_history_of_the_leader() {
    let mut cluster = cluster_with_absent_observer(true).await;
    compact_log(&cluster).await;
    exceed_epoch_history(&mut cluster).await;
    cluster.converge(&[1]).await;
    assert_lost_only_on(&cluster, 1, "/old").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_that_a_snapshot_includes_is_replaced_without_a_copy() {
    let mut cluster = cluster_with_absent_observer(false).await;
    compact_log(&cluster).await;
    cluster.converge(&[1]).await;
    replicate(&cluster, "/converged").await;
    assert!(cluster.snapshot_pieces() > 0 && cluster.nodes().all(|node| problems(node).is_empty()));
    assert!(std::fs::read_dir(cluster.log_dir(1)).unwrap().all(|entry| !entry.unwrap().path().is_dir()));
    cluster.stop().await;
}

/// Nodes without a broker have no cluster ID that would keep the two ensembles apart.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_node_that_elected_itself_replaces_no_data() {
    let mut cluster = Cluster::start(3).await;
    replicate(&cluster, "/kept").await;
    for _ in 0..3 {
        kill_all(&mut cluster, &[0, 1, 2]).await;
        cluster.restart_all().await;
    }
    kill_all(&mut cluster, &[0, 1, 2]).await;
    cluster.wipe(0);
    cluster.config(0).cluster.voters.truncate(1);
    cluster.converge(&[0]).await;
    create(cluster.node(0), "/second-ensemble").await;
    cluster.converge(&[1, 2]).await;
    eventually(|| problems(cluster.node(0)) == ["second_ensemble"]).await;
    create(cluster.node(1), "/later").await;
    cluster.kill(0).await;
    assert!(cluster.nodes().all(|node| data(node, "/second-ensemble").is_none()));
    assert!(cluster.nodes().all(|node| data(node, "/kept").is_some()));
    cluster.stop().await;
}
