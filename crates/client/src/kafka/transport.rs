//! A pluggable transport for requests. A node provides one for its console and for SQL queries.
//!
//! Invariant: such a request has the highest version that this client supports, so the brokers must support
//! it too.
use super::Call;
use crate::Error;
use futures_util::future::BoxFuture;
use kafka_wire::{Bytes, RequestHeader, decode_response, encode_request};
use net::Address;
use std::fmt::Debug;

/// The size in front of a frame.
const SIZE_BYTES: usize = 4;

/// Carries requests to brokers.
pub trait Transport: Debug + Send + Sync {
    /// Sends a request to a broker and returns its response. Both are frames without the size prefix.
    fn carry<'a>(&'a self, to: &'a Address, request: Bytes) -> BoxFuture<'a, Result<Bytes, Error>>;
}

pub(super) async fn call<C: Call>(
    carrier: &dyn Transport,
    to: &Address,
    request: &C,
    version: i16,
) -> Result<C::Reply, Error> {
    let header = RequestHeader { api: C::API, version, correlation_id: 0, client_id: None };
    let chunks = encode_request(&header, request)
        .map_err(|error| Error::incompatible(to, format!("the request cannot be sent: {error}")))?;
    let frame = carrier.carry(to, Bytes::from(chunks.concat()).slice(SIZE_BYTES..)).await?;
    let response = decode_response(C::API, version, frame).ok().and_then(|(_, it)| C::from_response(it));
    response.ok_or_else(|| Error::incompatible(to, format!("invalid response to {}", C::API.name())))
}
