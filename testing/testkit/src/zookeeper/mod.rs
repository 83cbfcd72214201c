//! The ZooKeeper front end on an ensemble without a broker, so that only the test writes znodes; and a ZooKeeper client.
mod client;

pub use client::*;

use crate::node::{new_temp_dir, zookeeper_config};
use crate::within;
use base::World;
use ensemble::{EnsembleConfig, RunningEnsemble};
use net::{Peers, Tcp, TcpOptions};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::runtime::Handle;
use zookeeper::{RunningFrontend, StartupListener, ZooKeeperConfig};

/// A node that serves on a free port.
pub struct Node {
    pub address: SocketAddr,
    pub frontend: RunningFrontend,
    pub running: RunningEnsemble,
    _dir: tempfile::TempDir,
}

/// Starts a node with short session timeouts.
pub async fn node() -> Node {
    node_with(|_, _| {}).await
}

/// Starts a node whose settings `adjust` changes.
pub async fn node_with(adjust: impl FnOnce(&mut ZooKeeperConfig, &mut EnsembleConfig)) -> Node {
    let dir = new_temp_dir();
    let mut ensemble_config = EnsembleConfig::new(dir.path().to_owned(), 1, uuid::Uuid::from_u128(1));
    ensemble_config.tick_ms = 100;
    ensemble_config.session_timeout_min_ms = 200;
    let mut config = zookeeper_config();
    adjust(&mut config, &mut ensemble_config);
    // Only a member of an ensemble has local sessions, even if it is the only member.
    let is_member = ensemble_config.local_sessions;
    let peers = is_member.then(|| Arc::new(Tcp::new(TcpOptions::new(1, Handle::current()))) as Peers);
    let running =
        RunningEnsemble::start(World::system(), ensemble_config, peers).expect("the ensemble starts");
    within(running.ensemble().serving()).await.expect("the ensemble serves");
    let frontend = serve(config, &running).await;
    Node { address: frontend.local_addr().expect("a port"), frontend, running, _dir: dir }
}

/// An open port without a server.
pub async fn listen(config: &ZooKeeperConfig) -> StartupListener {
    let port = zookeeper::bind(config).await.expect("a free port");
    zookeeper::listen(port, config, &World::system()).expect("the port opens")
}

/// Serves clients on a free port.
pub async fn serve(config: ZooKeeperConfig, running: &RunningEnsemble) -> RunningFrontend {
    let startup_listener = listen(&config).await;
    let frontend = zookeeper::open(startup_listener, config, running.ensemble().clone())
        .await
        .expect("the server opens");
    frontend.serve();
    frontend
}

impl Node {
    /// A client with a session.
    pub async fn client(&self) -> Client {
        Client::connect(self.address).await
    }

    /// Stops the front end, then the ensemble.
    pub async fn stop(self) {
        within(self.frontend.stop()).await;
        within(self.running.stop()).await.expect("a clean stop");
    }
}
