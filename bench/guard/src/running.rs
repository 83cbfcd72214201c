//! The production node in one thread, with a clock that can be stopped, and with only the ZooKeeper or only the Kafka front end.
//!
//! Invariant: the node runs only while the runtime is driven, that is, inside [`Runtime::block_on`].
use crate::world::{self, StoppableClock};
use anyhow::{Context, Result, anyhow};
use base::World;
use controller::config::BrokerConfig;
use node::{Network, Node, Settings};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use tokio::runtime::{Builder, Runtime};
use zookeeper::ZooKeeperConfig;

const NODE: i32 = 0;
/// Much longer than any path takes, so that no session or tick timer fires during it.
const LONG_MS: i32 = 3_600_000;

/// A node, and the thread that it runs in.
pub(crate) struct Running {
    pub(crate) runtime: Runtime,
    node: Node,
}

impl Running {
    /// A thread's runtime and a world, in which nothing runs yet.
    pub(crate) fn prepare() -> Result<(Runtime, World, Arc<StoppableClock>)> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (world, clock) = world::world();
        Ok((runtime, world, clock))
    }

    /// Starts a node and stops its clock.
    pub(crate) fn start(settings: Settings) -> Result<Running> {
        let (runtime, world, clock) = Running::prepare()?;
        let node = runtime.block_on(Node::start(world, Network::Sockets, settings))?;
        clock.stop();
        Ok(Running { runtime, node })
    }

    /// Where ZooKeeper clients connect.
    pub(crate) fn zookeeper(&self) -> Result<SocketAddr> {
        self.node.places().zookeeper.context("a listener for ZooKeeper clients")
    }

    /// Where Kafka clients connect.
    pub(crate) fn kafka(&self) -> Result<SocketAddr> {
        self.node.places().kafka.first().copied().context("a listener")
    }

    /// Shuts the node down cleanly.
    pub(crate) fn stop(self) -> Result<()> {
        self.runtime.block_on(self.node.stop()).map_err(|reason| anyhow!(reason))?;
        Ok(())
    }
}

/// A node for ZooKeeper clients.
pub(crate) fn coordination(dir: &Path) -> Result<Settings> {
    let frontend = ZooKeeperConfig {
        client_port_address: Some(Ipv4Addr::LOCALHOST.to_string()),
        client_port: 0,
        max_client_cnxns: 0,
        ..ZooKeeperConfig::default()
    };
    Ok(Settings { zookeeper: Some(frontend), is_broker: false, ..broker_settings(dir)? })
}

/// A node for Kafka clients.
pub(crate) fn broker_settings(dir: &Path) -> Result<Settings> {
    let listener = format!("PLAINTEXT://{}:0", Ipv4Addr::LOCALHOST);
    let dir = dir.display().to_string();
    let (node, timeout) = (NODE.to_string(), LONG_MS.to_string());
    let pairs = [
        ("node.id", node.as_str()),
        ("listeners", listener.as_str()),
        ("log.dirs", dir.as_str()),
        ("zookeeper.session.timeout.ms", timeout.as_str()),
    ];
    let read = BrokerConfig::from_file(pairs);
    let (broker, _warnings) = read.map_err(|errors| anyhow!("the settings are refused: {errors:?}"))?;
    let mut settings = Settings::new(broker);
    settings.ensemble.tick_ms = LONG_MS.unsigned_abs().into();
    settings.ensemble.session_timeout_max_ms = LONG_MS;
    settings.ensemble.container_check_ms = LONG_MS.unsigned_abs().into();
    Ok(settings)
}
