//! An ensemble without brokers announces Keeper's feature flags exactly while all members support them.
use node::{ClusterLevel, Settings};
use testkit::node::{Running, open_ensemble, open_ensemble_in, serve_all};
use testkit::until;
use testkit::zookeeper::{Client, get_data};

async fn has_flags(server: &Running) -> bool {
    let mut client = Client::connect(server.zookeeper()).await;
    client.call(get_data("/keeper/feature_flags", false)).await.header.err == jute::ErrorCode::Ok.code()
}

fn with_old_node(id: Option<i32>) -> impl Fn(&mut Settings) {
    move |settings| {
        settings.is_broker = false;
        if id == Some(settings.ensemble.node_id) {
            settings.supported_level = ClusterLevel::TRANSACTIONS;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_flags_follow_the_oldest_member() {
    let mut servers = serve_all(open_ensemble(3, with_old_node(Some(3))).await).await;
    for server in &servers {
        assert!(!has_flags(server).await);
    }
    for old in [None, Some(2)] {
        let mut directories = Vec::new();
        for server in servers {
            directories.push(server.stop().await);
        }
        servers = serve_all(open_ensemble_in(directories, with_old_node(old)).await).await;
        for server in &servers {
            until(|| async { has_flags(server).await == old.is_none() }).await;
        }
    }
}
