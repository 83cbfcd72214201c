//! The number and duration of requests, by API.
//!
//! Invariants: an unused API allocates nothing. A phase is recorded only if it took at least a millisecond; the other requests count as 0.
use base::{Clock, Histogram};
use kafka_wire::{ApiKey, Request};
use std::collections::BTreeMap;
use std::sync::OnceLock;

/// An upper bound on the number of APIs.
const APIS_MAX: usize = 128;

/// The reported quantiles, in thousandths.
pub const QUANTILES: [u64; 6] = [500, 750, 950, 980, 990, 999];

/// The meters of all APIs.
#[derive(Debug)]
pub(crate) struct Meters {
    by_key: Box<[OnceLock<Box<Times>>]>,
    /// Fetches of followers, which are reported separately from those of consumers.
    replicas: OnceLock<Box<Times>>,
}

impl Default for Meters {
    fn default() -> Meters {
        Meters { by_key: (0..APIS_MAX).map(|_| OnceLock::new()).collect(), replicas: OnceLock::new() }
    }
}

#[derive(Debug, Default)]
struct Times {
    total: Histogram,
    phases: [OnceLock<Histogram>; 4],
}

/// The phases of [`RequestMetrics`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum Phase {
    Queue,
    Local,
    Remote,
    Send,
}

/// The meter that a request counts for.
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
    fn times(&self, meter: Meter) -> Option<&Times> {
        let slot = match meter {
            Meter::Api(api) => self.by_key.get(usize::try_from(api as i16).ok()?)?,
            Meter::ReplicaFetch => &self.replicas,
        };
        Some(slot.get_or_init(Box::default))
    }

    /// Records a request whose handler started at `begun_ms`, first had to wait at `suspended_ms`, and has just finished.
    pub(crate) fn record_completion(
        &self,
        meter: Meter,
        begun_ms: u64,
        suspended_ms: Option<u64>,
        clock: &dyn Clock,
    ) {
        let Some(times) = self.times(meter) else { return };
        let now_ms = clock.monotonic_ms();
        times.total.add(now_ms.saturating_sub(begun_ms));
        if now_ms > begun_ms {
            let suspended_ms = suspended_ms.unwrap_or(now_ms);
            self.spent(meter, Phase::Local, begun_ms, suspended_ms);
            self.spent(meter, Phase::Remote, suspended_ms, now_ms);
        }
    }

    /// Records one phase of a request.
    pub(crate) fn spent(&self, meter: Meter, phase: Phase, from_ms: u64, to_ms: u64) {
        if to_ms > from_ms
            && let Some(times) = self.times(meter)
        {
            times.phases[phase as usize].get_or_init(Histogram::default).add(to_ms - from_ms);
        }
    }

    /// The metrics of the APIs that were used, by Kafka's names.
    pub(crate) fn numbers(&self) -> BTreeMap<String, RequestMetrics> {
        let requested = self.by_key.iter().enumerate().filter_map(|(key, slot)| {
            let api = i16::try_from(key).ok().and_then(ApiKey::from_key)?;
            Some((api.to_string(), RequestMetrics::of(slot.get()?)))
        });
        let mut numbers: BTreeMap<String, RequestMetrics> = requested.collect();
        if let Some(consumers) = numbers.get("Fetch").copied() {
            numbers.insert("FetchConsumer".to_owned(), consumers);
        }
        numbers.extend(self.replicas.get().map(|it| ("FetchFollower".to_owned(), RequestMetrics::of(it))));
        numbers
    }
}

/// The requests of one API since startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestMetrics {
    /// How many were handled.
    pub count: u64,
    /// The time in the handler: `local` plus `remote`.
    pub total: RequestTime,
    /// The wait for request memory (`queued.max.request.bytes`).
    pub queue: RequestTime,
    /// The time until the handler first has to wait.
    pub local: RequestTime,
    /// The time from then on, which is spent waiting for followers, records or the quorum.
    pub remote: RequestTime,
    /// The time to write responses that are too large to be batched.
    pub send: RequestTime,
}

/// The distribution of a duration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestTime {
    /// The values at [`QUANTILES`].
    pub quantiles_ms: [u64; QUANTILES.len()],
    /// The sum over all requests.
    pub sum_ms: u64,
}

impl RequestMetrics {
    fn of(times: &Times) -> RequestMetrics {
        let count = times.total.tally().count();
        let time = |histogram| RequestTime::of(histogram, count);
        let [queue, local, remote, send] =
            times.phases.each_ref().map(|phase| phase.get().map(time).unwrap_or_default());
        RequestMetrics { count, total: time(&times.total), queue, local, remote, send }
    }
}

impl RequestTime {
    /// The distribution over `count` requests, of which those missing from the histogram took 0 ms.
    fn of(histogram: &Histogram, count: u64) -> RequestTime {
        let recorded = histogram.tally().count();
        let quantile = |per_mille: u64| match recorded.saturating_sub(count * (1000 - per_mille) / 1000) {
            0 => 0,
            rank => histogram.percentile(rank * 1000 / recorded),
        };
        RequestTime { quantiles_ms: QUANTILES.map(quantile), sum_ms: histogram.tally().sum() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct At(u64);

    impl Clock for At {
        fn wall_ms(&self) -> i64 {
            0
        }
        fn monotonic_ms(&self) -> u64 {
            self.0
        }
        fn monotonic_us(&self) -> u64 {
            self.0 * 1000
        }
    }

    #[test]
    fn phases_are_distributed_over_all_requests() {
        let (meters, meter) = (Meters::default(), Meter::Api(ApiKey::Produce));
        (0..97).for_each(|_| meters.record_completion(meter, 5, None, &At(5)));
        meters.record_completion(meter, 5, None, &At(8));
        meters.record_completion(meter, 5, Some(6), &At(13));
        meters.record_completion(meter, 5, Some(5), &At(17));
        meters.spent(meter, Phase::Send, 17, 19);
        let metrics = meters.numbers()["Produce"];
        assert_eq!(metrics.total.quantiles_ms, [0, 0, 0, 3, 8, 12]);
        assert_eq!(metrics.local.quantiles_ms, [0, 0, 0, 0, 1, 3]);
        assert_eq!(metrics.remote.quantiles_ms, [0, 0, 0, 0, 7, 12]);
        assert_eq!((metrics.queue.sum_ms, metrics.send.sum_ms), (0, 2));
    }
}
