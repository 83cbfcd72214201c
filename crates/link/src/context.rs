//! What all parts of a link use: the node's components, the source, and requests to the other nodes.
use base::World;
use broker::Broker;
use client::kafka::{Kafka, PORT_DEFAULT, SourceCluster, SourceConnector, SourceSpec};
use controller::link::{LinkRecord, LinkRequest, LinkView, NodeRequest, node_address};
use controller::{Controller, layout};
use coordinators::Coordinators;
use ensemble::Ensemble;
use futures_util::future::try_join_all;
use net::Address;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a node may take to respond or to lose its registration.
const NODE_TIMEOUT: Duration = Duration::from_secs(45);
/// The pause before a request to a node is repeated.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// The source's bootstrap servers and known brokers. They were validated before they were stored.
pub(crate) fn servers_of(link: &LinkRecord) -> Vec<Address> {
    client::parse_servers(&link.servers(), PORT_DEFAULT).unwrap_or_default()
}

/// The components of the node on which a link runs.
#[derive(Clone)]
pub struct LinkContext {
    /// Clock, disk and randomness.
    pub world: World,
    /// The cluster metadata.
    pub controller: Controller,
    /// The partitions.
    pub broker: Arc<Broker>,
    /// Groups and transactions.
    pub coordinators: Arc<Coordinators>,
    /// The tree.
    pub ensemble: Ensemble,
    /// Opens the source.
    pub connector: SourceConnector,
    /// A client of this cluster. Its requests bypass ACLs and are never forwarded to the source.
    pub local: Kafka,
}

impl LinkContext {
    /// The link's source. Its connections stay open while any handle exists.
    pub fn source(&self, link: &LinkRecord) -> SourceCluster {
        self.connector.open(SourceSpec {
            servers: servers_of(link),
            command_config: link.command_config.as_ref().map(Into::into),
            cluster_id: Some(link.source_cluster_id.clone()).filter(|id| !id.is_empty()),
        })
    }

    /// Sends a request to a node, which executes it once it has applied this generation of the link.
    pub async fn call_node<T: DeserializeOwned>(
        &self,
        node: i32,
        link: &LinkView,
        request: NodeRequest,
    ) -> Result<T, client::Error> {
        let (host, port) = node_address(node);
        let request = layout::encode(&LinkRequest::Node { generation: link.generation, request });
        self.local.at(Address { host, port }).alter_link(request).await
    }

    /// Sends an idempotent request to all live nodes. A node is omitted only if it loses its registration, and with it its lease.
    pub async fn call_nodes<T: DeserializeOwned>(
        &self,
        link: &LinkView,
        request: NodeRequest,
    ) -> Result<BTreeMap<i32, T>, String> {
        let nodes: Vec<i32> = self.controller.view().brokers.keys().copied().collect();
        let calls = nodes.into_iter().map(|node| self.call_while_live(node, link, &request));
        Ok(try_join_all(calls).await?.into_iter().flatten().collect())
    }

    async fn call_while_live<T: DeserializeOwned>(
        &self,
        node: i32,
        link: &LinkView,
        request: &NodeRequest,
    ) -> Result<Option<(i32, T)>, String> {
        let (mut views, mut failure) = (self.controller.subscribe(), "no response".to_owned());
        let attempts = async {
            loop {
                match self.call_node(node, link, request.clone()).await {
                    Err(error) if error.is_retriable() => failure = error.to_string(),
                    outcome => return outcome,
                }
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
        };
        let outcome = tokio::select! {
            biased;
            outcome = tokio::time::timeout(NODE_TIMEOUT, attempts) => outcome,
            _ = views.wait_for(|view| !view.brokers.contains_key(&node)) => return Ok(None),
        };
        match outcome {
            Ok(Ok(response)) => Ok(Some((node, response))),
            Ok(Err(error)) => Err(format!("node {node}: {error}")),
            Err(_) => Err(format!("node {node}: {failure}")),
        }
    }
}
