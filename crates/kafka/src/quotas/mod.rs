//! Quotas of clients: who does more than is set for him is answered at once, and then not listened to for a while (KIP-219).
//!
//! `counters` remembers what clients have done, `mutations` is about requests that change topics. What is set comes with the cluster's picture,
//! and the arithmetic from the crate `security`.
//!
//! Invariants: while no quota is set, a request costs a look at one byte, and neither a lock nor a look at the clock; a change that was answered
//! counts for the next request; nodes are not clients.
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

/// The bit for addresses; kinds of [`ClientQuotaType`] have the lower ones.
const OF_ADDRESSES: u8 = 1 << ClientQuotaType::ALL.len();
/// What of a microsecond counts for `request_percentage`, of which a second is 100.
const PERCENT_PER_US: f64 = 100.0 / 1_000_000.0;

/// The quotas of a node.
pub(crate) struct Quotas {
    clock: Arc<dyn Clock>,
    /// Which kinds are set for anybody, a bit for each.
    kinds: AtomicU8,
    rules: RwLock<Rules>,
    /// What the rules were made from. Whoever makes new ones has it.
    source: tokio::sync::Mutex<Arc<QuotaView>>,
    rates: Counters<Rate>,
    buckets: Counters<TokenBucket>,
}

#[derive(Default)]
struct Rules {
    view: Arc<QuotaView>,
    /// With the addresses of hosts that are given by name.
    ips: IpQuotas,
}

/// Who asks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Client<'a> {
    /// Who he has proven to be.
    pub(crate) user: &'a str,
    /// What he calls himself.
    pub(crate) id: &'a str,
}

/// A limit, and who counts together under it.
struct Rule<'a> {
    limit: f64,
    who: (ClientQuotaType, Option<&'a str>, Option<&'a str>),
}

/// What becomes of records that were read for a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fetched {
    /// He gets them, and then waits for so many milliseconds.
    Given(i32),
    /// He has to ask again after so many milliseconds.
    Withheld(i32),
}

impl<'a> Client<'a> {
    /// Who has sent a request with this header.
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

    /// Takes over what the controller's newest picture says.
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

    /// Whether anything is set for anybody.
    pub(crate) fn are_set(&self) -> bool {
        self.kinds.load(Relaxed) != 0
    }

    /// Whether quotas of this kind are set for anybody.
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

    /// Counts something that has been done; for how many milliseconds the client has to wait.
    fn spend(&self, quota: ClientQuotaType, client: Client<'_>, amount: impl FnOnce() -> f64) -> u64 {
        let Some(Rule { limit, who }) = self.rule(quota, client) else { return 0 };
        let (amount, now_ms) = (amount(), self.clock.monotonic_ms());
        let spent = self.rates.with(who, limit, now_ms, |rate| {
            rate.record(amount, now_ms);
            rate.throttle_ms(limit, now_ms)
        });
        spent.unwrap_or(0)
    }

    /// Whether a quota is set for what this client produces, or for the time that it takes.
    pub(crate) fn limit_producer(&self, client: Client<'_>) -> bool {
        [ClientQuotaType::Producer, ClientQuotaType::Request]
            .into_iter()
            .any(|quota| self.rule(quota, client).is_some())
    }

    /// Counts records that were produced; for how many milliseconds the client has to wait.
    pub(crate) fn produced(&self, client: Client<'_>, bytes: impl FnOnce() -> usize) -> i32 {
        to_wire(self.spend(ClientQuotaType::Producer, client, || bytes() as f64))
    }

    /// How many bytes one fetch may bring. More would exceed the quota by itself.
    pub(crate) fn fetch_bytes(&self, client: Client<'_>) -> i32 {
        match self.rule(ClientQuotaType::Consumer, client) {
            Some(Rule { limit, .. }) => self.rates.windows().most_at_once(limit) as i32,
            None => i32::MAX,
        }
    }

    /// Counts records that were read for a client, unless he has to wait for them.
    ///
    /// A single batch can be larger than what is allowed in all windows. It is given once nothing else is owed, or the client would never get
    /// beyond it, as happens with Kafka.
    pub(crate) fn fetched(&self, client: Client<'_>, bytes: impl FnOnce() -> usize) -> Fetched {
        let Some(Rule { limit, who }) = self.rule(ClientQuotaType::Consumer, client) else {
            return Fetched::Given(0);
        };
        let (bytes, now_ms) = (bytes() as f64, self.clock.monotonic_ms());
        let is_too_large = bytes > self.rates.windows().most_at_once(limit);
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

    /// Counts records that a member of a share group has acquired; for how many milliseconds it has to wait.
    pub(crate) fn acquired(&self, client: Client<'_>, bytes: impl FnOnce() -> usize) -> i32 {
        to_wire(self.spend(ClientQuotaType::Consumer, client, || bytes() as f64))
    }

    /// The changes of topics that a request makes; `is_strict` if the client knows THROTTLING_QUOTA_EXCEEDED.
    pub(crate) fn mutations<'a>(&'a self, client: Client<'a>, is_strict: bool) -> Mutations<'a> {
        Mutations::new(self, client, is_strict)
    }

    /// Whether the time that this request takes is counted.
    pub(crate) fn times<'a>(&self, request: &Request, rights: impl FnOnce() -> Permissions<'a>) -> bool {
        self.has(ClientQuotaType::Request)
            && !(is_of_node(request) && rights().quietly().on_cluster(AclOperation::ClusterAction))
    }

    /// Has a request answered, and counts the microseconds that threads spend with it. Those that it waits don't count.
    pub(crate) async fn timed(&self, mut answering: HandlerFuture<'_>) -> (HandlerResult, u64) {
        let mut spent_us = 0;
        let answer = std::future::poll_fn(|context| {
            let begun_us = self.clock.monotonic_us();
            let polled = answering.as_mut().poll(context);
            spent_us += self.clock.monotonic_us().saturating_sub(begun_us);
            polled
        });
        (answer.await, spent_us)
    }

    /// Tells the client how long it has to wait, for all quotas together; for how long it is not to be listened to. `spent_us` is the time that
    /// its request took, if that is counted.
    pub(crate) fn settle(
        &self,
        client: Client<'_>,
        answer: &mut HandlerResult,
        spent_us: Option<u64>,
    ) -> Duration {
        let response = match answer {
            HandlerResult::Response(response) => response,
            // Without a response there is no quota for the time, as in Kafka.
            HandlerResult::Silence(wait_ms) => return from_wire(*wait_ms),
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

    /// Counts a new connection. If its address opens too many, it is not counted and has to be closed: after this time, so that the client doesn't
    /// come again at once.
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

/// Whether a broker sends this to another one.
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

/// Milliseconds as responses have them.
fn to_wire(ms: u64) -> i32 {
    i32::try_from(ms).unwrap_or(i32::MAX)
}

fn from_wire(ms: i32) -> Duration {
    Duration::from_millis(u64::from(ms.max(0).unsigned_abs()))
}

/// The limits by address. Names of hosts are looked up.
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
