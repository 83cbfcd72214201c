//! Client quotas. A client that exceeds its quota gets its response immediately, and its connection is then muted for the
//! throttle time (KIP-219).
//!
//! `counters` tracks usage, and `mutations` handles requests that change topics. The configured quotas come from the cluster
//! view, and the arithmetic from the `security` crate.
//!
//! Invariants: while no quota is set, a request reads one byte, and neither takes a lock nor reads the clock. An acknowledged
//! quota change applies to the next request. Nodes are not subject to quotas.
mod counters;
mod mutations;

pub(crate) use mutations::Mutations;

use crate::access::Permissions;
use crate::api::HandlerResult;
use crate::exchange::{HandlerFuture, Peer};
use base::{Clock, RwLock};
use controller::Controller;
use controller::config::BrokerConfig;
use controller::quotas::QuotaView;
use counters::Counters;
use kafka_wire::{Request, RequestHeader};
use security::authorizer::AclOperation;
use security::quota::{ClientQuotaType, Entity, IpQuotas, Rate, TokenBucket, Windows};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::time::Duration;

/// The bit for IP quotas. The lower bits belong to the [`ClientQuotaType`] variants.
const OF_ADDRESSES: u8 = 1 << ClientQuotaType::ALL.len();
/// Converts microseconds to the unit of `request_percentage`, in which one second is 100.
const PERCENT_PER_US: f64 = 100.0 / 1_000_000.0;

/// The quotas of a node.
pub(crate) struct Quotas {
    clock: Arc<dyn Clock>,
    /// One bit for each quota type that is set for any entity.
    kinds: AtomicU8,
    rules: RwLock<Rules>,
    /// The view that the rules were built from. Locked while they are rebuilt.
    source: tokio::sync::Mutex<Arc<QuotaView>>,
    rates: Counters<Rate>,
    buckets: Counters<TokenBucket>,
}

#[derive(Default)]
struct Rules {
    view: Arc<QuotaView>,
    /// IP quotas, with host names resolved.
    ips: IpQuotas,
}

/// The identity of a client for quotas.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Client<'a> {
    /// The authenticated user.
    pub(crate) user: &'a str,
    pub(crate) id: &'a str,
}

/// A limit, and the key of the clients that share it.
struct Rule<'a> {
    limit: f64,
    who: (ClientQuotaType, Option<&'a str>, Option<&'a str>),
}

/// The quota decision for fetched records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fetched {
    /// The client gets the records and is then throttled for this many milliseconds.
    Given(i32),
    /// The client gets no records and must retry after this many milliseconds.
    Withheld(i32),
}

impl<'a> Client<'a> {
    /// The client that sent a request with this header.
    pub(crate) fn of(peer: &'a Peer, header: &'a RequestHeader) -> Client<'a> {
        Client { user: peer.subject.principal().name(), id: header.client_id.as_deref().unwrap_or_default() }
    }
}

impl Quotas {
    pub(crate) fn new(clock: Arc<dyn Clock>, config: &BrokerConfig) -> Quotas {
        let windows = |count: i32, seconds: i32| Windows {
            count: count.unsigned_abs(),
            length_ms: u64::from(seconds.unsigned_abs()) * 1000,
        };
        let settings = &config.quotas;
        let of_clients = windows(settings.windows, settings.window_seconds);
        let of_mutations = windows(settings.mutation_windows, settings.mutation_window_seconds);
        Quotas {
            clock,
            kinds: AtomicU8::new(0),
            rules: RwLock::default(),
            source: tokio::sync::Mutex::default(),
            rates: Counters::of_rates(of_clients),
            buckets: Counters::of_buckets(of_mutations),
        }
    }

    /// Loads the quotas from the controller's latest view.
    pub(crate) async fn refresh(&self, controller: &Controller) {
        let mut source = self.source.lock().await;
        let view = controller.view().quotas.clone();
        if Arc::ptr_eq(&view, &source) {
            return;
        }
        let known = (view.ips == source.ips).then(|| self.rules.read().ips.clone());
        let ips = match known {
            Some(ips) => ips,
            None => resolve(&view.ips).await,
        };
        let of_clients = ClientQuotaType::ALL.into_iter().filter(|quota| view.clients.has(*quota));
        let of_addresses = if view.ips.is_empty() { 0 } else { OF_ADDRESSES };
        let kinds = of_clients.map(bit).fold(of_addresses, |all, one| all | one);
        *self.rules.write() = Rules { view: view.clone(), ips };
        self.kinds.store(kinds, Relaxed);
        *source = view;
    }

    /// Whether any quota is set.
    pub(crate) fn are_set(&self) -> bool {
        self.kinds.load(Relaxed) != 0
    }

    /// Whether any quota of this type is set.
    fn has(&self, quota: ClientQuotaType) -> bool {
        self.kinds.load(Relaxed) & bit(quota) != 0
    }

    fn rule<'a>(&self, quota: ClientQuotaType, client: Client<'a>) -> Option<Rule<'a>> {
        if !self.has(quota) {
            return None;
        }
        let found = self.rules.read().view.clients.quota(quota, client.user, client.id)?;
        let user = found.per_user.then_some(client.user);
        Some(Rule { limit: found.limit, who: (quota, user, found.per_client_id.then_some(client.id)) })
    }

    /// Records usage and returns the throttle time in milliseconds.
    fn spend(&self, quota: ClientQuotaType, client: Client<'_>, amount: impl FnOnce() -> f64) -> u64 {
        let Some(Rule { limit, who }) = self.rule(quota, client) else { return 0 };
        let (amount, now_ms) = (amount(), self.clock.monotonic_ms());
        let spent = self.rates.with(who, limit, now_ms, |rate| {
            rate.record(amount, now_ms);
            rate.throttle_ms(limit, now_ms)
        });
        spent.unwrap_or(0)
    }

    /// Whether this client has a produce or request time quota.
    pub(crate) fn limit_producer(&self, client: Client<'_>) -> bool {
        [ClientQuotaType::Producer, ClientQuotaType::Request]
            .into_iter()
            .any(|quota| self.rule(quota, client).is_some())
    }

    /// Records produced bytes and returns the throttle time in milliseconds.
    pub(crate) fn produced(&self, client: Client<'_>, bytes: impl FnOnce() -> usize) -> i32 {
        to_wire(self.spend(ClientQuotaType::Producer, client, || bytes() as f64))
    }

    /// The maximum size of one fetch. A larger one would exceed the quota by itself.
    pub(crate) fn fetch_bytes(&self, client: Client<'_>) -> i32 {
        match self.rule(ClientQuotaType::Consumer, client) {
            Some(Rule { limit, .. }) => self.rates.windows().max_per_request(limit) as i32,
            None => i32::MAX,
        }
    }

    /// Records fetched bytes, unless they are withheld from the client.
    ///
    /// A single batch can exceed the quota of all windows together. It is returned once the client's earlier usage needs no
    /// throttling. Otherwise the client would be stuck at that batch, as happens with Kafka.
    pub(crate) fn fetched(&self, client: Client<'_>, bytes: impl FnOnce() -> usize) -> Fetched {
        let Some(Rule { limit, who }) = self.rule(ClientQuotaType::Consumer, client) else {
            return Fetched::Given(0);
        };
        let (bytes, now_ms) = (bytes() as f64, self.clock.monotonic_ms());
        let is_too_large = bytes > self.rates.windows().max_per_request(limit);
        let fetched = self.rates.with(who, limit, now_ms, |rate| {
            let owed_ms = rate.throttle_ms(limit, now_ms);
            rate.record(bytes, now_ms);
            let wait_ms = rate.throttle_ms(limit, now_ms);
            if wait_ms == 0 || (is_too_large && owed_ms == 0) {
                return Fetched::Given(to_wire(wait_ms));
            }
            rate.record(-bytes, now_ms);
            Fetched::Withheld(to_wire(if is_too_large { owed_ms } else { wait_ms }))
        });
        fetched.unwrap_or(Fetched::Given(0))
    }

    /// Records the bytes that a share group member acquired, and returns the throttle time in milliseconds.
    pub(crate) fn acquired(&self, client: Client<'_>, bytes: impl FnOnce() -> usize) -> i32 {
        to_wire(self.spend(ClientQuotaType::Consumer, client, || bytes() as f64))
    }

    /// Tracks a request's controller mutations. `is_strict` is true if the client supports THROTTLING_QUOTA_EXCEEDED.
    pub(crate) fn mutations<'a>(&'a self, client: Client<'a>, is_strict: bool) -> Mutations<'a> {
        Mutations::new(self, client, is_strict)
    }

    /// Whether this request counts against the request time quota.
    pub(crate) fn times<'a>(&self, request: &Request, permissions: impl FnOnce() -> Permissions<'a>) -> bool {
        self.has(ClientQuotaType::Request)
            && !(is_of_node(request)
                && permissions().without_denial_log().on_cluster(AclOperation::ClusterAction))
    }

    /// Runs a handler and measures the microseconds that threads spend polling it. Time spent waiting is excluded.
    pub(crate) async fn timed(&self, mut responding: HandlerFuture<'_>) -> (HandlerResult, u64) {
        let mut spent_us = 0;
        let response = std::future::poll_fn(|context| {
            let begun_us = self.clock.monotonic_us();
            let polled = responding.as_mut().poll(context);
            spent_us += self.clock.monotonic_us().saturating_sub(begun_us);
            polled
        });
        (response.await, spent_us)
    }

    /// Sets the response's throttle time for all quotas combined, and returns how long to mute the connection. `spent_us` is the
    /// request's processing time, if it was measured.
    pub(crate) fn settle(
        &self,
        client: Client<'_>,
        reply: &mut HandlerResult,
        spent_us: Option<u64>,
    ) -> Duration {
        let response = match reply {
            HandlerResult::Response(response) => response,
            // As in Kafka, the request time quota does not apply to requests without a response.
            HandlerResult::NoResponse(wait_ms) => return from_wire(*wait_ms),
            HandlerResult::Close(_) => return Duration::ZERO,
        };
        let for_time = spent_us.map_or(0, |spent_us| {
            let percent = || spent_us as f64 * PERCENT_PER_US;
            let wait_ms = self.spend(ClientQuotaType::Request, client, percent);
            to_wire(wait_ms.min(self.rates.windows().length_ms))
        });
        match response.throttle_time_ms() {
            Some(wait_ms) => {
                *wait_ms = for_time.max(*wait_ms);
                from_wire(*wait_ms)
            }
            None => from_wire(for_time),
        }
    }

    /// Counts a new connection. If its address exceeds the rate, the connection is not counted and must be closed after the
    /// returned delay, which keeps the client from reconnecting immediately.
    pub(crate) fn connected(&self, ip: IpAddr) -> Option<Duration> {
        if self.kinds.load(Relaxed) & OF_ADDRESSES == 0 {
            return None;
        }
        let limit = self.rules.read().ips.limit(ip)?;
        let now_ms = self.clock.monotonic_ms();
        let wait_ms = self.rates.with(ip, limit, now_ms, |rate| {
            rate.record(1.0, now_ms);
            let wait_ms = rate.throttle_ms(limit, now_ms);
            if wait_ms > 0 {
                rate.record(-1.0, now_ms);
            }
            wait_ms
        });
        wait_ms.filter(|ms| *ms > 0).map(|ms| Duration::from_millis(ms.min(self.rates.windows().length_ms)))
    }
}

fn bit(quota: ClientQuotaType) -> u8 {
    1 << quota as u8
}

/// Whether this is an inter-broker request.
fn is_of_node(request: &Request) -> bool {
    match request {
        Request::InitializeShareGroupState(_)
        | Request::ReadShareGroupState(_)
        | Request::WriteShareGroupState(_)
        | Request::DeleteShareGroupState(_)
        | Request::ReadShareGroupStateSummary(_) => true,
        Request::Fetch(fetch) => fetch.replica_id.max(fetch.replica_state.replica_id) >= 0,
        Request::AddPartitionsToTxn(request) => !request.transactions.is_empty(),
        Request::ControlledShutdown(_) | Request::WriteTxnMarkers(_) => true,
        _ => false,
    }
}

/// Converts milliseconds to the type used in responses.
fn to_wire(ms: u64) -> i32 {
    i32::try_from(ms).unwrap_or(i32::MAX)
}

fn from_wire(ms: i32) -> Duration {
    Duration::from_millis(u64::from(ms.max(0).unsigned_abs()))
}

/// The limits by IP address, with host names resolved.
async fn resolve(by_name: &BTreeMap<Entity, f64>) -> IpQuotas {
    let mut ips = IpQuotas::default();
    for (entity, limit) in by_name {
        match entity {
            Entity::Default => ips.set(None, *limit),
            Entity::Named(host) => match tokio::net::lookup_host((host.as_str(), 0)).await {
                Ok(found) => found.for_each(|address| ips.set(Some(address.ip()), *limit)),
                Err(error) => {
                    tracing::warn!(host, %error, "ignoring the connection quota of an unknown host");
                }
            },
        }
    }
    ips
}
