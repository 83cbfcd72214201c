//! A serving node with handles to its Kafka components, and a Kafka client.
mod client;

pub use client::*;

use crate::node::{Bound, Running};
use broker::Broker;
use controller::Controller;
use ensemble::{EmbeddedClient, Mode};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;

pub struct Node {
    pub id: i32,
    pub address: SocketAddr,
    pub controller: Controller,
    pub broker: Arc<Broker>,
    pub coordinators: Arc<coordinators::Coordinators>,
    /// A client of the tree in the same process.
    pub tree: EmbeddedClient,
    pub node: node::Node,
    /// The node's data directory.
    pub dir: TempDir,
}

impl Running {
    /// Opens a standalone node, which serves no clients yet.
    pub async fn alone(settings: &[(&str, &str)]) -> Running {
        Bound::new(settings).await.open().await
    }

    /// Completes the startup and serves clients.
    pub async fn serve(self) -> Node {
        let address = self.kafka();
        let Running { mut node, dir } = self;
        node.serve().await.expect("the node is serving requests");
        let tree = EmbeddedClient::connect(node.ensemble(), 30_000).await.expect("a session");
        let controller = node.controller().expect("a serving node has a controller").clone();
        let broker = node.broker().expect("a serving node has a broker").clone();
        let coordinators = node.coordinators().expect("a serving node has coordinators").clone();
        Node { id: controller.node_id(), address, controller, broker, coordinators, tree, node, dir }
    }
}

impl Node {
    pub async fn start() -> Node {
        Node::with(&[]).await
    }

    /// A node with more settings.
    pub async fn with(settings: &[(&str, &str)]) -> Node {
        Running::alone(settings).await.serve().await
    }

    pub async fn client(&self) -> Client {
        Client::connect(self.address).await
    }

    pub fn stats(&self) -> kafka::FrontendStats {
        self.node.kafka().stats()
    }

    pub fn leads_quorum(&self) -> bool {
        self.node.ensemble().status().mode == Mode::Leader
    }

    /// Closes the listener and all connections abruptly, as a process exit does. The rest of the node lives on in the returned
    /// value.
    pub fn close_abruptly(self) -> impl Sized {
        let Node { node, tree, dir, .. } = self;
        (node.close_abruptly(), tree, dir)
    }

    /// Shuts the node down cleanly.
    pub async fn stop(self) {
        Running { node: self.node, dir: self.dir }.stop().await;
    }

    /// Stops the node and starts it with its data and other settings.
    pub async fn restart(self, settings: &[(&str, &str)]) -> Node {
        self.reopen(settings).await.serve().await
    }

    /// The same, but the node does not serve clients yet.
    pub async fn reopen(self, settings: &[(&str, &str)]) -> Running {
        self.reopen_after(settings, |_| {}).await
    }

    /// The same; `change` gets the data directory while the node is stopped.
    pub async fn reopen_after(self, settings: &[(&str, &str)], change: impl FnOnce(&Path)) -> Running {
        let Node { node, tree, dir, controller, broker, coordinators, .. } = self;
        drop((tree, controller, broker, coordinators));
        let dir = Running { node, dir }.stop().await;
        change(dir.path());
        Bound::on(dir, settings).await.open().await
    }
}
