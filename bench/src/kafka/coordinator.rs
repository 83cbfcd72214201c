//! The coordinator of a group or of a transactional id, and requests that are repeated while it isn't ready.
use super::client::Client;
use super::topic::{first, node_at};
use crate::server::Cluster;
use anyhow::{Context, Result, bail, ensure};
use kafka_wire::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_wire::{ApiKey, ErrorCode, Str};
use std::net::SocketAddr;
use std::time::Duration;

/// Kinds of coordinators.
pub(super) const OF_GROUP: i8 = 0;
pub(super) const OF_TRANSACTION: i8 = 1;

/// Shorter than any client's backoff, so that retriable errors penalize a server as little as possible.
const PAUSE: Duration = Duration::from_millis(1);
const TRIES: usize = 60_000;

/// The node that coordinates a key. The coordinator's topic is created by the first request for it.
pub(super) fn find(cluster: &Cluster, key_type: i8, key: &Str) -> Result<SocketAddr> {
    let mut client = Client::open(first(cluster)?)?;
    let request =
        FindCoordinatorRequest { key_type, coordinator_keys: vec![key.clone()], ..Default::default() };
    let port = with_retries("finding a coordinator", || {
        let response: FindCoordinatorResponse = client.call(ApiKey::FindCoordinator, &request)?;
        let found = response.coordinators.first().context("the response lacks the key")?;
        Ok((found.error_code, found.port))
    })?;
    Ok(cluster.kafka()[node_at(cluster, port).context("a coordinator is a node")?])
}

/// Repeats a request while it fails with a retriable error.
pub(super) fn with_retries<T>(what: &str, mut attempt: impl FnMut() -> Result<(ErrorCode, T)>) -> Result<T> {
    for _ in 0..TRIES {
        match attempt()? {
            (ErrorCode::NONE, value) => return Ok(value),
            (error, _) => ensure!(error.is_retriable(), "{what}: {error:?}"),
        }
        std::thread::sleep(PAUSE);
    }
    bail!("{what}: refused {TRIES} times")
}
