//! The rates of clients between two readings of each node.
use crate::names;
use crate::totals::{ClientKey, Counters, Protocol, Totals, Usage};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The most clients in a reading.
pub(crate) const CLIENTS_MAX: usize = 10_000;

/// The totals of one node at one time. Nodes send it to each other as JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Reading {
    /// The node's monotonic time.
    at_ms: u64,
    clients: Vec<(ClientKey, Usage)>,
    /// How many clients with the fewest bytes were left out.
    pub omitted: usize,
}

impl Reading {
    /// The reading of these totals.
    pub fn new(totals: Totals, at_ms: u64) -> Reading {
        let mut clients = Vec::from_iter(totals.0);
        let omitted = clients.len().saturating_sub(CLIENTS_MAX);
        if omitted > 0 {
            clients.sort_by_key(|(_, usage)| Reverse(usage.counters.bytes()));
            clients.truncate(CLIENTS_MAX);
        }
        Reading { at_ms, clients, omitted }
    }
}

/// A row of `zoolog client list`: one client on all nodes.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ClientRates {
    pub protocol: Protocol,
    pub user: Option<String>,
    pub client_id: Option<String>,
    pub address: IpAddr,
    pub software: Option<String>,
    pub nodes: Vec<i32>,
    /// Those that were open at the end of the interval.
    pub connections: u64,
    pub requests_per_second: f64,
    pub in_bytes_per_second: u64,
    pub out_bytes_per_second: u64,
    pub errors_per_second: f64,
    /// Set only if the client had an error in the interval.
    pub last_error: Option<String>,
    /// How long its connections were muted in the interval, added up.
    pub throttle_ms: u64,
    pub topics_or_paths: Vec<String>,
}

impl ClientRates {
    fn idle(ClientKey { protocol, user, client_id, address, software }: ClientKey) -> ClientRates {
        let known = |text: String| Some(text).filter(|text| !text.is_empty());
        ClientRates {
            protocol,
            user: known(user),
            client_id: known(client_id),
            address,
            software: known(software),
            nodes: Vec::new(),
            connections: 0,
            requests_per_second: 0.0,
            in_bytes_per_second: 0,
            out_bytes_per_second: 0,
            errors_per_second: 0.0,
            last_error: None,
            throttle_ms: 0,
            topics_or_paths: Vec::new(),
        }
    }

    fn add(&mut self, node: i32, usage: Usage, increase: Counters, elapsed_ms: u64) {
        let rate = |count: u64| count as f64 * 1000.0 / elapsed_ms.max(1) as f64;
        let add_rounded = |sum: f64, count| ((sum + rate(count)) * 100.0).round() / 100.0;
        self.nodes.push(node);
        self.connections += usage.connections;
        self.requests_per_second = add_rounded(self.requests_per_second, increase.requests);
        self.errors_per_second = add_rounded(self.errors_per_second, increase.errors);
        self.in_bytes_per_second += rate(increase.bytes_in) as u64;
        self.out_bytes_per_second += rate(increase.bytes_out) as u64;
        self.throttle_ms += increase.throttle_ms;
        self.last_error = self.last_error.take().or(usage.last_error.filter(|_| increase.errors > 0));
        names::merge(&mut self.topics_or_paths, usage.names);
    }
}

/// The clients that are connected or were active, given each node's ID and its two readings. Those with the most bytes come first.
pub fn rates(nodes: impl IntoIterator<Item = (i32, Reading, Reading)>) -> Vec<ClientRates> {
    let mut rows = BTreeMap::new();
    for (node, first, second) in nodes {
        let earlier: BTreeMap<_, _> =
            first.clients.iter().map(|(key, usage)| (key, usage.counters)).collect();
        for (key, usage) in second.clients {
            let increase = match earlier.get(&key) {
                Some(earlier) => usage.counters.since(*earlier),
                // It may not be new, so its totals say nothing about the interval.
                None if first.omitted > 0 => continue,
                None => usage.counters,
            };
            if usage.connections > 0 || increase != Counters::default() {
                let row = rows.entry(key).or_insert_with_key(|key| ClientRates::idle(key.clone()));
                row.add(node, usage, increase, second.at_ms.saturating_sub(first.at_ms));
            }
        }
    }
    let mut rows = Vec::from_iter(rows.into_values());
    rows.iter_mut().for_each(|row| row.topics_or_paths.sort_unstable());
    rows.sort_by_key(|row| Reverse(row.in_bytes_per_second.saturating_add(row.out_bytes_per_second)));
    rows
}
