//! Readiness checks: a node grants a ZooKeeper session and lists all brokers in its metadata; etcd accepts a write.
use super::etcd::gateway;
use super::server::{Cluster, Kind};
use super::zk::session::Session;
use crate::connection::Connection;
use anyhow::{Result, ensure};
use kafka_wire::ApiKey;
use kafka_wire::messages::metadata::{MetadataRequest, MetadataResponse};
use std::net::SocketAddr;
use std::time::Duration;

const TIMEOUT_US: u64 = 90_000_000;
const PAUSE: Duration = Duration::from_millis(20);
/// A version that all servers have and that has no tagged fields.
const METADATA_VERSION: i16 = 5;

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
            Kind::Kafka | Kind::Nisshi => kafka_serves(kafka, running),
            Kind::Etcd => gateway::put(zookeeper),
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
    let request = MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() };
    let mut connection = Connection::open(address)?;
    let response: MetadataResponse = connection.call(ApiKey::Metadata, METADATA_VERSION, &request)?;
    ensure!(
        response.brokers.len() == brokers,
        "{} of {brokers} brokers are registered",
        response.brokers.len()
    );
    Ok(())
}
