//! Throttling, and the traffic of the node's busiest clients.
//!
//! Invariant: a scrape has at most [`TOP`] clients for each of the [`RANKINGS`], however many clients there are.
use super::exposition::{Exposition, Kind};
use base::Mutex;
use kafka::FrontendMetrics;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use traffic::{Counters, Protocol, Totals};

const TOP: usize = 10;
const RANKINGS: [fn(&Counters) -> u64; 4] =
    [|it| it.requests, Counters::bytes, |it| it.errors, |it| it.throttle_ms];

/// The protocol, user, client ID and address of a client.
type Labels = (Protocol, String, String, IpAddr);

/// Selects the clients by their traffic since the previous scrape, so that a new flood is not hidden by old totals.
#[derive(Default)]
pub(super) struct TopClients(Mutex<BTreeMap<Labels, Counters>>);

impl TopClients {
    /// The totals of the selected clients.
    fn select(&self, totals: Totals) -> Vec<(Labels, Counters)> {
        let mut now: BTreeMap<Labels, Counters> = BTreeMap::new();
        for (key, usage) in totals.0 {
            let sum = now.entry((key.protocol, key.user, key.client_id, key.address)).or_default();
            *sum = sum.plus(usage.counters);
        }
        let mut previous = self.0.lock();
        let increase = |(labels, counters): (_, &Counters)| {
            (labels, *counters, counters.since(previous.get(labels).copied().unwrap_or_default()))
        };
        let (mut clients, mut selected) = (Vec::from_iter(now.iter().map(increase)), BTreeSet::new());
        for value in RANKINGS {
            // The totals break ties, so that series continue while a node is idle or two servers scrape it at once.
            clients.sort_by_key(|(_, total, increase)| Reverse((value(increase), value(total))));
            selected.extend(
                clients.iter().take(TOP).filter(|(_, total, _)| value(total) > 0).map(|(labels, ..)| *labels),
            );
        }
        let selected = selected.into_iter().map(|labels| (labels.clone(), now[labels])).collect();
        *previous = now;
        selected
    }

    pub(super) fn put(&self, out: &mut Exposition, totals: Totals) {
        let clients = Vec::from_iter(
            self.select(totals)
                .into_iter()
                .map(|(labels, counters)| (labels.3.to_string(), labels, counters)),
        );
        let mut put = |name: &str, value: fn(&Counters) -> f64| {
            let samples = clients.iter().map(|(address, (protocol, user, id, _), counters)| {
                (
                    [("protocol", protocol.name()), ("user", user), ("client_id", id), ("address", address)],
                    value(counters),
                )
            });
            out.family(Kind::Counter, name, samples);
        };
        put("zoolog_top_client_requests_total", |it| it.requests as f64);
        put("zoolog_top_client_received_bytes_total", |it| it.bytes_in as f64);
        put("zoolog_top_client_sent_bytes_total", |it| it.bytes_out as f64);
        put("zoolog_top_client_errors_total", |it| it.errors as f64);
        put("zoolog_top_client_throttle_seconds_total", |it| it.throttle_ms as f64 / 1000.0);
    }
}

pub(super) fn put_throttling(out: &mut Exposition, frontend: &FrontendMetrics) {
    let (requests, ms) = frontend.throttling();
    out.one(Kind::Counter, "zoolog_throttled_requests_total", requests);
    out.one(Kind::Counter, "zoolog_throttle_seconds_total", ms as f64 / 1000.0);
}

#[cfg(test)]
mod tests {
    use super::*;
    use traffic::{ClientKey, Usage};

    fn totals(requests: impl Fn(u64) -> u64) -> Totals {
        let client = |id: u64| {
            let (user, software, address) = (String::new(), String::new(), [127, 0, 0, 1].into());
            let key =
                ClientKey { protocol: Protocol::Kafka, user, client_id: id.to_string(), address, software };
            (
                key,
                Usage {
                    counters: Counters { requests: requests(id), ..Counters::default() },
                    ..Usage::default()
                },
            )
        };
        Totals((0..1_000).map(client).collect())
    }

    #[test]
    fn a_new_flood_displaces_larger_totals_and_the_series_are_bounded() {
        let top = TopClients::default();
        let ids = |totals| Vec::from_iter(top.select(totals).into_iter().map(|(labels, _)| labels.2));
        assert_eq!(ids(totals(|id| 1_000 * id)), Vec::from_iter((990..1_000).map(|id| id.to_string())));
        let later = ids(totals(|id| 1_000 * id + if id == 0 { 50 } else { 1 }));
        assert_eq!((later.len(), &*later[0]), (TOP, "0"));
    }
}
