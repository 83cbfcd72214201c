//! The clients of a Zoolog cluster and their rates, which are a tagged field of DescribeCluster.
use super::{BrokerClient, Kafka, check};
use crate::Error;
use kafka_wire::messages::DescribeClusterRequest;
use serde::Deserialize;
use serde_json::Value;
use std::time::Duration;

/// The clients of all nodes.
#[derive(Clone, Debug, Deserialize)]
pub struct ClientList {
    /// One object per client. Those with the most bytes come first.
    pub clients: Vec<Value>,
    /// Which clients are missing, and why.
    pub warnings: Vec<String>,
}

impl BrokerClient<'_> {
    /// Measures the clients of all nodes for `interval`.
    pub async fn clients(&self, interval: Duration) -> Result<ClientList, Error> {
        let clients_interval_ms = i32::try_from(interval.as_millis()).unwrap_or(i32::MAX);
        let response =
            self.call(&DescribeClusterRequest { clients_interval_ms, ..Default::default() }).await?;
        check(response.error_code, response.error_message.as_ref(), "the cluster")?;
        if response.clients_json.is_empty() {
            return Err(Error::incompatible(
                &self.address,
                "it does not count clients, which needs Zoolog 0.5.0 or later",
            ));
        }
        serde_json::from_slice(&response.clients_json)
            .map_err(|error| Error::incompatible(&self.address, error))
    }
}

impl Kafka {
    /// Like [`BrokerClient::clients`], through the first node that supports it. A node without a broker does too.
    pub async fn clients(&self, interval: Duration) -> Result<ClientList, Error> {
        let measuring =
            self.with_own_connections(self.client_id).with_timeout(self.access.timeout + interval);
        let (mut tried, mut last_error) =
            (Vec::new(), Error::Settings("no server address was specified".to_owned()));
        while let Some(server) = self.known_servers().into_iter().find(|it| !tried.contains(it)) {
            match measuring.at(server.clone()).clients(interval).await {
                Err(error @ Error::Incompatible { .. }) => {
                    // During a rolling upgrade, another broker may have the new release.
                    if let Ok(cluster) = self.at(server.clone()).cluster(Some(&[])).await {
                        self.add_servers(cluster.brokers.into_iter().map(|broker| broker.address).collect());
                    }
                    last_error = error;
                }
                Err(error) if error.is_retriable() => last_error = error,
                result => {
                    self.known.lock().servers.sort_by_key(|other| *other != server);
                    return result;
                }
            }
            tried.push(server);
        }
        Err(last_error)
    }
}
