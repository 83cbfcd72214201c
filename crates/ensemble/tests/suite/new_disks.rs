//! A node that loses its disk, or restarts with it, before the other voters know its directory ID.
use crate::cluster::data;
use crate::network::{Cluster, eventually};
use crate::timelines::create;
use ensemble::{ClusterConfig, Mode};

/// Long enough that the leader does not resign while it waits for the third node.
const FETCH_TIMEOUT_MS: u16 = 60_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_disk_does_not_elect_a_lagging_voter_that_lacks_its_directory_id() {
    let mut cluster = Cluster::new(3, |config| {
        config.cluster.allows_majority_bootstrap = config.node_id != 3;
        config.cluster.fetch_timeout_ms = u64::from(FETCH_TIMEOUT_MS);
        config.session_timeout_min_ms = 2 * i32::from(FETCH_TIMEOUT_MS);
        config.session_timeout_max_ms = config.session_timeout_min_ms;
    });
    cluster.converge(&[0, 1]).await;
    let (leader, lagging) = (cluster.leader(), cluster.follower_index());
    cluster.kill(lagging).await;
    cluster.converge(&[2]).await;
    create(cluster.node(leader), "/acknowledged").await;
    cluster.kill(leader).await;
    cluster.kill(2).await;
    cluster.wipe(2);
    for index in 0..3 {
        cluster.config(index).cluster.fetch_timeout_ms = ClusterConfig::alone().fetch_timeout_ms;
    }

    // An election takes one pre-vote and one vote, so further ones show that the first did not count.
    let granted = cluster.granted_votes();
    cluster.launch(lagging);
    cluster.launch(2);
    let has_leader = |cluster: &Cluster| cluster.nodes().any(|node| node.status().mode == Mode::Leader);
    eventually(|| has_leader(&cluster) || cluster.granted_votes() >= granted + 4).await;
    assert!(!has_leader(&cluster), "a node without the acknowledged write was elected");

    cluster.converge(&[leader]).await;
    eventually(|| cluster.nodes().all(|node| data(node, "/acknowledged").is_some())).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_has_caught_up_is_part_of_a_majority_after_a_restart_without_a_recorded_directory_id() {
    let mut cluster =
        Cluster::new(3, |config| config.cluster.allows_majority_bootstrap = config.node_id != 3);
    cluster.drop_voter_updates();
    cluster.converge(&[0, 1]).await;
    cluster.converge(&[2]).await;
    create(cluster.node(2), "/acknowledged").await;
    eventually(|| cluster.log_dir(2).join(".zoolog_caught_up").exists()).await;
    for index in [2, 1, 0] {
        cluster.kill(index).await;
    }
    cluster.converge(&[0, 2]).await;
    eventually(|| cluster.nodes().all(|node| data(node, "/acknowledged").is_some())).await;
    cluster.stop().await;
}
