//! How often each API was asked, and how long its answers took.
//!
//! Invariant: an API that nobody asks takes a pointer.
use base::{Clock, Histogram};
use kafka_wire::{ApiKey, Request};
use std::collections::BTreeMap;
use std::sync::OnceLock;

/// More than there are APIs.
const APIS_MAX: usize = 128;

/// The running numbers of all APIs.
#[derive(Debug)]
pub(crate) struct Meters {
    by_key: Box<[OnceLock<Histogram>]>,
    /// Fetches of replicas, which are told apart from those of consumers.
    replicas: OnceLock<Histogram>,
}

impl Default for Meters {
    fn default() -> Meters {
        Meters { by_key: (0..APIS_MAX).map(|_| OnceLock::new()).collect(), replicas: OnceLock::new() }
    }
}

/// Whose numbers a request counts for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Meter {
    Api(ApiKey),
    ReplicaFetch,
}

impl Meter {
    pub(crate) fn of(request: &Request) -> Meter {
        match request {
            Request::Fetch(fetch) if fetch.replica_id.max(fetch.replica_state.replica_id) >= 0 => {
                Meter::ReplicaFetch
            }
            other => Meter::Api(other.api()),
        }
    }
}

impl Meters {
    /// Notes an answer to what was asked at `begun_ms`.
    pub(crate) fn answered(&self, meter: Meter, begun_ms: u64, clock: &dyn Clock) {
        let slot = match meter {
            Meter::Api(api) => usize::try_from(api as i16).ok().and_then(|key| self.by_key.get(key)),
            Meter::ReplicaFetch => Some(&self.replicas),
        };
        if let Some(slot) = slot {
            slot.get_or_init(Histogram::default).add(clock.monotonic_ms().saturating_sub(begun_ms));
        }
    }

    /// The numbers of the APIs that were asked, by the names that Kafka gives them.
    pub(crate) fn numbers(&self) -> BTreeMap<String, RequestMetrics> {
        let asked = self.by_key.iter().enumerate().filter_map(|(key, slot)| {
            let api = i16::try_from(key).ok().and_then(ApiKey::from_key)?;
            Some((api.to_string(), RequestMetrics::of(slot.get()?)))
        });
        let mut numbers: BTreeMap<String, RequestMetrics> = asked.collect();
        if let Some(consumers) = numbers.get("Fetch").copied() {
            numbers.insert("FetchConsumer".to_owned(), consumers);
        }
        numbers.extend(self.replicas.get().map(|it| ("FetchFollower".to_owned(), RequestMetrics::of(it))));
        numbers
    }
}

/// What became of the requests of one API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestMetrics {
    /// How many were answered.
    pub count: u64,
    /// Their time in milliseconds, from their arrival to their answer: the quantiles of [`QUANTILES`].
    pub total_ms: [u64; QUANTILES.len()],
}

/// Thousandths of the requests that took no longer than the value.
pub const QUANTILES: [u64; 6] = [500, 750, 950, 980, 990, 999];

impl RequestMetrics {
    fn of(histogram: &Histogram) -> RequestMetrics {
        RequestMetrics {
            count: histogram.tally().count(),
            total_ms: QUANTILES.map(|quantile| histogram.percentile(quantile)),
        }
    }
}
