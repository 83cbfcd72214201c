//! Readiness checks: a node grants a ZooKeeper session and lists all brokers in its metadata.
use super::server::{Cluster, Kind};
use super::zk::session::Session;
use anyhow::{Result, ensure};
use std::net::SocketAddr;
use std::time::Duration;

const TIMEOUT_US: u64 = 90_000_000;
const PAUSE: Duration = Duration::from_millis(20);

/// Waits until `node` serves, in a cluster of which `running` nodes run.
pub(crate) fn wait(cluster: &mut Cluster, node: usize, running: usize) -> Result<()> {
    let (zookeeper, kafka) = (cluster.zookeeper()[node], cluster.kafka()[node]);
    let begun = crate::now_us(cluster.clock());
    loop {
        cluster.check()?;
        let serves = match cluster.kind() {
            Kind::Zoolog | Kind::ZooKeeperAndKafka => {
                zookeeper_serves(zookeeper).and_then(|()| kafka_serves(kafka, running))
            }
            Kind::ZooKeeper => zookeeper_serves(zookeeper),
            Kind::Kafka => kafka_serves(kafka, running),
        };
        match serves {
            Ok(()) => return Ok(()),
            Err(error) if crate::now_us(cluster.clock()) - begun > TIMEOUT_US => return Err(error),
            Err(_) => std::thread::sleep(PAUSE),
        }
    }
}

fn zookeeper_serves(address: SocketAddr) -> Result<()> {
    Session::try_open(address)?.close()
}

fn kafka_serves(address: SocketAddr, brokers: usize) -> Result<()> {
    let registered = crate::kafka::broker_count(address)?;
    ensure!(registered == brokers, "{registered} of {brokers} brokers are registered");
    Ok(())
}
