//! Client metrics (KIP-714): sends each client its subscription and keeps its last push for `/metrics`.
//!
//! `otlp` decodes a push and `series` names its metrics.
//!
//! Invariants: nothing is kept for a client without a subscription. The numbers of clients and series are
//! bounded, and dropped ones are counted. An inactive client expires.
mod otlp;
mod series;
#[cfg(test)]
mod tests;

use base::{Mutex, World};
use controller::ClusterView;
use controller::config::{ConfigMap, MetricsSubscription};
use kafka_wire::ErrorCode;
use log::Codec;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::sync::Arc;
use uuid::Uuid;

pub use series::{CLIENT_LABELS, Reading, Readings, Series};

/// The accepted compression codecs, in order of preference: zstd, lz4, gzip, snappy.
pub const CODECS: [i8; 4] = [4, 3, 1, 2];

/// The maximum number of clients whose metrics are kept.
const CLIENTS_MAX: usize = 10_000;
/// The maximum number of series per client, and in total.
const CLIENT_SERIES_MAX: usize = 2_000;
const SERIES_MAX: usize = 50_000;
/// How many characters of a client's id, software and principal are shown.
const LABEL_CHARS_MAX: usize = 200;
/// A client expires after three intervals without a request, but no sooner than this.
const EXPIRY_MS_MIN: u64 = 60_000;
/// The minimum interval between scans for expired clients.
const SWEEP_MS: u64 = 1_000;

/// The client that sent a telemetry request.
#[derive(Clone, Copy, Debug)]
pub struct TelemetryClient<'a> {
    /// Its assigned instance ID; nil if it requests one.
    pub instance_id: Uuid,
    /// Its `client.id`.
    pub client_id: &'a str,
    /// The name and the version of its software.
    pub software: (&'a str, &'a str),
    /// Its remote address.
    pub remote: SocketAddr,
    /// Its authenticated principal.
    pub principal: &'a str,
}

/// The union of all subscriptions that match a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// The client's id.
    pub instance_id: Uuid,
    /// Changes whenever the other fields do.
    pub subscription_id: i32,
    /// Metric name prefixes. A single `*` selects all metrics.
    pub prefixes: Vec<String>,
    /// How often to push.
    pub interval_ms: i32,
}

/// Metrics as a client sends them.
#[derive(Clone, Copy, Debug)]
pub struct Push<'a> {
    /// The subscription ID that the client last received.
    pub subscription_id: i32,
    /// Whether this is the client's final push.
    pub is_last: bool,
    /// The compression codec's ID.
    pub codec: i8,
    /// OpenTelemetry's `MetricsData`.
    pub metrics: &'a [u8],
}

/// What one client has pushed.
#[derive(Clone, Debug)]
pub struct ClientMetrics {
    /// The values of [`CLIENT_LABELS`].
    pub labels: Arc<[String; CLIENT_LABELS.len()]>,
    /// Its series.
    pub readings: Arc<Readings>,
}

/// A snapshot of the pushed metrics.
#[derive(Clone, Debug)]
pub struct TelemetryMetrics {
    /// The active clients.
    pub clients: Vec<ClientMetrics>,
    /// The number of points dropped since startup.
    pub dropped: u64,
}

struct Client {
    metrics: ClientMetrics,
    subscription_id: i32,
    /// The earliest times of its next subscription request and its next push.
    next_request_ms: u64,
    next_push_ms: u64,
    has_ended: bool,
    forgotten_ms: u64,
}

#[derive(Default)]
struct Kept {
    clients: BTreeMap<Uuid, Client>,
    series: usize,
    dropped: u64,
    swept_ms: u64,
}

/// The subscriptions of a view, compiled.
#[derive(Default)]
struct Subscriptions {
    source: Arc<BTreeMap<String, Arc<ConfigMap>>>,
    compiled: Arc<[MetricsSubscription]>,
}

/// The metrics of this node's clients.
pub struct Telemetry {
    world: World,
    subscriptions: Mutex<Subscriptions>,
    kept: Mutex<Kept>,
}

impl Telemetry {
    /// Starts without any clients.
    pub fn new(world: World) -> Telemetry {
        Telemetry { world, subscriptions: Mutex::default(), kept: Mutex::default() }
    }

    /// Returns the metrics that a client should push (GetTelemetrySubscriptions).
    ///
    /// # Errors
    /// `THROTTLING_QUOTA_EXCEEDED` if it repeats the request within the interval although nothing has changed.
    pub fn subscribe(&self, view: &ClusterView, mut who: TelemetryClient<'_>) -> Result<Wanted, ErrorCode> {
        if who.instance_id.is_nil() {
            who.instance_id = log::id::random_id(&*self.world.random);
        }
        let (wanted, now_ms) = (self.wanted(view, who), self.world.clock.monotonic_ms());
        if let Some(client) = self.kept.lock().client(who, &wanted, now_ms) {
            if now_ms < client.next_request_ms {
                return Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED);
            }
            // The first push comes after a random part of the interval.
            (client.next_request_ms, client.next_push_ms) = (now_ms + wanted.interval(), now_ms);
        }
        Ok(wanted)
    }

    /// Stores a client's metrics (PushTelemetry).
    ///
    /// # Errors
    /// `INVALID_REQUEST` without an ID or after the final push, `THROTTLING_QUOTA_EXCEEDED` within the interval,
    /// `UNKNOWN_SUBSCRIPTION_ID` if the subscription has changed, `UNSUPPORTED_COMPRESSION_TYPE` for an unknown codec,
    /// `TELEMETRY_TOO_LARGE` for more than `telemetry.max.bytes` before or after decompression, `INVALID_RECORD` for malformed
    /// metrics.
    pub fn push(
        &self,
        view: &ClusterView,
        who: TelemetryClient<'_>,
        push: Push<'_>,
    ) -> Result<(), ErrorCode> {
        // Kafka reserves these two.
        if who.instance_id.as_u128() <= 1 {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let (wanted, now_ms) = (self.wanted(view, who), self.world.clock.monotonic_ms());
        let codec = Codec::from_number(push.codec.into());
        let refusal = match codec {
            _ if push.subscription_id != wanted.subscription_id => Err(ErrorCode::UNKNOWN_SUBSCRIPTION_ID),
            None => Err(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE),
            Some(codec) => Ok(codec),
        };
        let mut kept = self.kept.lock();
        let room = SERIES_MAX - kept.series;
        let Some(client) = kept.client(who, &wanted, now_ms) else {
            kept.dropped += u64::from(!wanted.prefixes.is_empty());
            return refusal.map(drop);
        };
        if client.has_ended {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        // After either of these errors, a client immediately requests its subscription again.
        let codec = refusal.inspect_err(|_| client.next_request_ms = now_ms)?;
        if now_ms < client.next_push_ms && !push.is_last {
            return Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED);
        }
        // Allow 10% for clock drift and network delay.
        client.next_push_ms = now_ms + wanted.interval() * 9 / 10;
        client.has_ended = push.is_last;
        if push.is_last {
            client.forgotten_ms = now_ms + EXPIRY_MS_MIN;
        }
        let before = client.metrics.readings.clone();
        drop(kept);
        if push.metrics.is_empty() {
            return Ok(());
        }
        let data = expand(codec, push.metrics, view.broker_config.network.telemetry_max_bytes)?;
        let room = (room + before.len()).min(CLIENT_SERIES_MAX);
        let taken = series::take_in(&data, &wanted.prefixes, &before, room);
        let (readings, dropped) = taken.map_err(|otlp::Malformed| ErrorCode::INVALID_RECORD)?;
        self.kept.lock().replace(who.instance_id, readings, dropped);
        Ok(())
    }

    /// What the clients have pushed.
    pub fn numbers(&self) -> TelemetryMetrics {
        let mut kept = self.kept.lock();
        kept.sweep(self.world.clock.monotonic_ms());
        let clients = kept.clients.values().map(|client| client.metrics.clone()).collect();
        TelemetryMetrics { clients, dropped: kept.dropped }
    }

    fn wanted(&self, view: &ClusterView, who: TelemetryClient<'_>) -> Wanted {
        let (id, address) = (log::id::format_id(who.instance_id), who.remote.ip().to_canonical().to_string());
        let port = who.remote.port().to_string();
        let properties = [&id, who.client_id, who.software.0, who.software.1, &address, &port];
        let subscriptions = self.compiled(view);
        let matching: Vec<_> = subscriptions.iter().filter(|one| one.matches_client(&properties)).collect();
        let interval_ms = matching.iter().map(|one| one.interval_ms).min();
        let interval_ms = interval_ms.unwrap_or(MetricsSubscription::DEFAULT_INTERVAL_MS);
        let mut prefixes: BTreeSet<&str> =
            matching.iter().flat_map(|one| &one.prefixes).map(String::as_str).collect();
        if prefixes.contains("*") {
            prefixes = BTreeSet::from(["*"]);
        }
        // The hash is the same on every node, so that a client can switch to another one.
        let mut hasher = DefaultHasher::new();
        (&prefixes, interval_ms, who.instance_id).hash(&mut hasher);
        Wanted {
            instance_id: who.instance_id,
            subscription_id: hasher.finish() as i32,
            prefixes: prefixes.into_iter().map(str::to_owned).collect(),
            interval_ms,
        }
    }

    fn compiled(&self, view: &ClusterView) -> Arc<[MetricsSubscription]> {
        let mut subscriptions = self.subscriptions.lock();
        if !Arc::ptr_eq(&subscriptions.source, &view.client_metrics) {
            let compile = |(name, configs): (&String, &Arc<ConfigMap>)| {
                let report = |error: &_| {
                    tracing::warn!(name, %error, "ignoring an invalid client metrics subscription");
                };
                MetricsSubscription::new(configs).inspect_err(report).ok()
            };
            let compiled = view.client_metrics.iter().filter_map(compile).collect();
            *subscriptions = Subscriptions { source: view.client_metrics.clone(), compiled };
        }
        subscriptions.compiled.clone()
    }
}

impl Wanted {
    fn interval(&self) -> u64 {
        u64::from(self.interval_ms.unsigned_abs())
    }
}

impl Kept {
    /// The state of a client that just sent a request; `None` if no subscription matches it or the client limit is reached.
    fn client(&mut self, who: TelemetryClient<'_>, wanted: &Wanted, now_ms: u64) -> Option<&mut Client> {
        self.sweep(now_ms);
        if wanted.prefixes.is_empty() {
            self.series -=
                self.clients.remove(&who.instance_id).map_or(0, |gone| gone.metrics.readings.len());
            return None;
        }
        if self.clients.len() >= CLIENTS_MAX && !self.clients.contains_key(&who.instance_id) {
            return None;
        }
        let client = self.clients.entry(who.instance_id).or_insert_with(|| {
            let id = log::id::format_id(who.instance_id);
            let labels = [who.client_id, &id, who.software.0, who.software.1, who.principal];
            let labels = Arc::new(labels.map(|text| text.chars().take(LABEL_CHARS_MAX).collect()));
            Client {
                metrics: ClientMetrics { labels, readings: Arc::default() },
                subscription_id: wanted.subscription_id,
                next_request_ms: 0,
                next_push_ms: 0,
                has_ended: false,
                forgotten_ms: 0,
            }
        });
        if std::mem::replace(&mut client.subscription_id, wanted.subscription_id) != wanted.subscription_id {
            (client.next_request_ms, client.next_push_ms) = (0, 0);
        }
        if !client.has_ended {
            client.forgotten_ms = now_ms + EXPIRY_MS_MIN.max(3 * wanted.interval());
        }
        Some(client)
    }

    fn replace(&mut self, instance_id: Uuid, mut readings: Readings, dropped: u64) {
        self.dropped += dropped;
        let Some(client) = self.clients.get_mut(&instance_id) else { return };
        self.series -= client.metrics.readings.len();
        // Others may have pushed meanwhile.
        while self.series + readings.len() > SERIES_MAX {
            readings.pop_last();
            self.dropped += 1;
        }
        self.series += readings.len();
        client.metrics.readings = Arc::new(readings);
    }

    fn sweep(&mut self, now_ms: u64) {
        if now_ms >= self.swept_ms + SWEEP_MS {
            self.swept_ms = now_ms;
            self.clients.retain(|_, client| client.forgotten_ms > now_ms);
            self.series = self.clients.values().map(|client| client.metrics.readings.len()).sum();
        }
    }
}

fn expand(codec: Codec, metrics: &[u8], bytes_max: i32) -> Result<Vec<u8>, ErrorCode> {
    let bytes_max = u64::from(bytes_max.unsigned_abs());
    if metrics.len() as u64 > bytes_max {
        return Err(ErrorCode::TELEMETRY_TOO_LARGE);
    }
    let expanded = codec.expand(metrics, bytes_max).map_err(|_| ErrorCode::INVALID_RECORD)?;
    expanded.ok_or(ErrorCode::TELEMETRY_TOO_LARGE)
}
