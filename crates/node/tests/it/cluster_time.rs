//! The voters in the znode log, not the configuration, determine whether a starting node may expire data by its own clock.
use testkit::node::{open_ensemble, open_ensemble_in, serve_all, start};

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_whose_configuration_lists_no_other_node_expires_nothing_without_a_majority() {
    let mut directories = Vec::new();
    for server in serve_all(open_ensemble(3, |settings| settings.is_broker = false).await).await {
        directories.push(server.stop().await);
    }
    directories.truncate(1);
    let servers = open_ensemble_in(directories, |settings| settings.is_broker = false).await;
    let ensemble = servers[0].node.ensemble();
    assert_eq!(ensemble.voter_ids(), [1, 2, 3]);
    assert_eq!(ensemble.world().clock.expiry_ms(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_voter_expires_data_by_its_own_clock_once_it_serves() {
    let server = start(|settings| settings.is_broker = false).await;
    let clock = &server.node.ensemble().world().clock;
    assert!(clock.expiry_ms().abs_diff(clock.wall_ms()) < 60_000);
}
