//! Connects the Kafka client to this node's front end, which serves or forwards each request as the console's user.
use bytes::Bytes;
use client::Error;
use client::kafka::{Kafka, Transport};
use futures_util::future::BoxFuture;
use kafka::{InternalClient, InternalClientError};
use kafka_wire::Request;
use net::Address;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The timeout of a request that is forwarded to another node.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A client with the identity of `guest`, on the node `own`.
pub(super) fn client(internal_client: Arc<InternalClient>, own: i32) -> Kafka {
    Kafka::carried(address_of(own), Arc::new(InternalCarrier(internal_client))).with_timeout(TIMEOUT)
}

/// Brokers are addressed by ID, because advertised addresses need not be unique or reachable from a node.
pub(super) fn address_of(node: i32) -> Address {
    Address { host: node.to_string(), port: 0 }
}

struct InternalCarrier(Arc<InternalClient>);

impl fmt::Debug for InternalCarrier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("GuestCarrier")
    }
}

impl Transport for InternalCarrier {
    fn carry<'a>(&'a self, to: &'a Address, frame: Bytes) -> BoxFuture<'a, Result<Bytes, Error>> {
        Box::pin(async move {
            let invalid =
                |error: &dyn fmt::Display| Error::Incompatible { to: to.clone(), reason: error.to_string() };
            let node = to.host.parse::<i32>().map_err(|error| invalid(&error))?;
            let (header, mut body) = kafka_wire::read_request(frame).map_err(|error| invalid(&error))?;
            let request =
                Request::decode(header.api, header.version, &mut body).map_err(|error| invalid(&error))?;
            let response = self.0.call(node, header.version, request).await.map_err(|error| match error {
                InternalClientError::Unreadable(..) => invalid(&error),
                _ => Error::Lost { to: to.clone(), reason: error.to_string() },
            })?;
            let frame =
                response.to_frame(header.version, header.correlation_id).map_err(|error| invalid(&error))?;
            Ok(Bytes::from(frame.concat()).slice(size_of::<i32>()..))
        })
    }
}
