//! The totals of a node's clients.
//!
//! Invariant: a client's totals do not fall when a connection closes, unless [`CLOSED_MAX`] / 2 other clients have closed one since
//! its last. So a client that connects for each request is as visible as any other.
use crate::names;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The most clients whose closed connections are kept by a front end.
pub(crate) const CLOSED_MAX: usize = 2_000;

/// The protocol of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    Kafka,
    ZooKeeper,
}

impl Protocol {
    /// Its name in JSON and in labels.
    pub fn name(self) -> &'static str {
        match self {
            Protocol::Kafka => "kafka",
            Protocol::ZooKeeper => "zookeeper",
        }
    }
}

/// What the connections of one client have in common. Unknown parts are empty.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClientKey {
    pub protocol: Protocol,
    pub user: String,
    pub client_id: String,
    pub address: IpAddr,
    /// The name and version of its library.
    pub software: String,
}

/// What a client has sent and received.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    pub requests: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// The responses that contain an error.
    pub errors: u64,
    /// How long quotas have muted its connections.
    pub throttle_ms: u64,
}

impl Counters {
    fn combine(self, other: Counters, operation: fn(u64, u64) -> u64) -> Counters {
        Counters {
            requests: operation(self.requests, other.requests),
            bytes_in: operation(self.bytes_in, other.bytes_in),
            bytes_out: operation(self.bytes_out, other.bytes_out),
            errors: operation(self.errors, other.errors),
            throttle_ms: operation(self.throttle_ms, other.throttle_ms),
        }
    }

    /// The sum of both.
    pub fn plus(self, other: Counters) -> Counters {
        self.combine(other, u64::saturating_add)
    }

    /// The increase over earlier values. A counter that has fallen gives 0.
    pub fn since(self, earlier: Counters) -> Counters {
        self.combine(earlier, u64::saturating_sub)
    }

    /// The bytes in both directions.
    pub fn bytes(&self) -> u64 {
        self.bytes_in.saturating_add(self.bytes_out)
    }
}

/// The totals of a connection or a client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The open connections.
    pub connections: u64,
    pub counters: Counters,
    /// The name of the last error of one connection.
    pub last_error: Option<String>,
    /// A sample of its topics or paths.
    pub names: Vec<String>,
}

impl Usage {
    /// The names and the error of `self` take precedence.
    fn add(&mut self, other: Usage) {
        self.connections += other.connections;
        self.counters = self.counters.plus(other.counters);
        self.last_error = self.last_error.take().or(other.last_error);
        names::merge(&mut self.names, other.names);
    }
}

/// The totals of connections that have closed, by client.
#[derive(Clone, Debug, Default)]
pub struct ClosedConnections {
    /// Each with the sequence number of its last connection.
    clients: BTreeMap<ClientKey, (u64, Usage)>,
    sequence: u64,
}

impl ClosedConnections {
    /// Adds a connection. If the table is full, the clients that closed one longest ago are dropped.
    pub fn add(&mut self, key: ClientKey, mut usage: Usage) {
        self.sequence += 1;
        usage.connections = 0;
        usage.add(self.clients.remove(&key).unwrap_or_default().1);
        if self.clients.len() >= CLOSED_MAX {
            let mut sequences: Vec<u64> = self.clients.values().map(|(sequence, _)| *sequence).collect();
            let median = *sequences.select_nth_unstable(CLOSED_MAX / 2).1;
            self.clients.retain(|_, (sequence, _)| *sequence >= median);
        }
        self.clients.insert(key, (self.sequence, usage));
    }
}

/// The totals of each client.
#[derive(Clone, Debug, Default)]
pub struct Totals(pub BTreeMap<ClientKey, Usage>);

impl Totals {
    /// Adds the connections of a front end. Each must be in exactly one of the two.
    pub fn add(&mut self, open: impl IntoIterator<Item = (ClientKey, Usage)>, closed: ClosedConnections) {
        for (key, usage) in open {
            self.0.entry(key).or_default().add(usage);
        }
        for (key, (_, mut usage)) in closed.clients {
            let total = self.0.entry(key).or_default();
            // They may be from long ago.
            if !total.names.is_empty() {
                usage.names.clear();
            }
            total.add(usage);
        }
    }
}
