//! Connection limits: in total, per listener, per address, and per second.
//!
//! Invariants: a connection counts from before its first byte is read until its [`Entry`] is dropped. A connection over the
//! per-address limit is rejected. One over the listener or broker limit waits, as do all later connections in the kernel's accept
//! queue, as in Kafka.
use base::Mutex;
use controller::config::{BrokerConfig, ConfigValue};
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// The window over which `max.connection.creation.rate` is counted.
const RATE_WINDOW: Duration = Duration::from_secs(1);

/// The limits of one configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Limits {
    /// `max.connections`
    total: usize,
    /// `max.connections.per.ip`
    per_address: usize,
    /// `max.connections.per.ip.overrides`, names resolved.
    overrides: HashMap<IpAddr, usize>,
    /// `max.connection.creation.rate`
    per_second: u32,
    /// The inter-node listeners. They are exempt from the broker-wide limits, so that clients cannot prevent nodes from
    /// connecting.
    of_nodes: Vec<String>,
    /// Additional per-listener limits (`listener.name.X.`), by listener name.
    by_listener: HashMap<String, ListenerLimits>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ListenerLimits {
    /// `max.connections`
    total: usize,
    /// `max.connection.creation.rate`
    per_second: u32,
}

impl ListenerLimits {
    const UNLIMITED: ListenerLimits = ListenerLimits { total: usize::MAX, per_second: u32::MAX };

    fn of(config: &BrokerConfig, listener: &str) -> ListenerLimits {
        let own = |key: &str| {
            let key = format!("listener.name.{}.{key}", listener.to_lowercase());
            match config.value(&key) {
                Some(ConfigValue::Int(limit)) => Some(limit.max(0).unsigned_abs()),
                _ => None,
            }
        };
        ListenerLimits {
            total: own("max.connections").map_or(usize::MAX, |limit| limit as usize),
            per_second: own("max.connection.creation.rate").unwrap_or(u32::MAX),
        }
    }
}

impl Limits {
    /// Reads the limits from a configuration, and resolves host names in the overrides.
    pub(crate) async fn resolve(config: &BrokerConfig) -> Limits {
        let count = |limit: i32| usize::try_from(limit).unwrap_or(0);
        let mut overrides = HashMap::new();
        for (host, limit) in &config.max_connections_per_ip_overrides {
            match tokio::net::lookup_host((host.as_str(), 0)).await {
                Ok(found) => overrides.extend(found.map(|at| (at.ip().to_canonical(), count(*limit)))),
                Err(error) => {
                    tracing::warn!(host, %error, "ignoring an unknown host in max.connections.per.ip.overrides");
                }
            }
        }
        // A listener that clients also use is not exempt (Kafka's `ConnectionQuotas.protectedListener`).
        let mut of_nodes = config.controller_listener_names.clone();
        if config.advertised_listeners.len() > 1 {
            of_nodes.push(config.inter_broker_listener_name.clone());
        }
        Limits {
            total: count(config.network.max_connections),
            per_address: count(config.network.max_connections_per_ip),
            overrides,
            per_second: config.network.max_connection_creation_rate.unsigned_abs(),
            of_nodes,
            by_listener: config
                .listeners
                .iter()
                .map(|listener| (listener.name.clone(), ListenerLimits::of(config, &listener.name)))
                .collect(),
        }
    }

    /// The broker-wide connection limit that applies to this listener.
    fn total_for(&self, listener: &str) -> usize {
        if self.is_for_nodes(listener) { usize::MAX } else { self.total }
    }

    /// Whether this is an inter-node listener, which is exempt from the broker-wide limits.
    pub(crate) fn is_for_nodes(&self, listener: &str) -> bool {
        self.of_nodes.iter().any(|name| name == listener)
    }

    fn through(&self, listener: &str) -> ListenerLimits {
        self.by_listener.get(listener).copied().unwrap_or(ListenerLimits::UNLIMITED)
    }

    fn of_address(&self, address: IpAddr) -> usize {
        self.overrides.get(&address).copied().unwrap_or(self.per_address)
    }
}

/// Why a connection cannot be served now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Full {
    /// The per-address limit is reached.
    Address,
    /// The broker-wide or per-listener limit is reached.
    Listener,
}

/// Counts the open connections.
#[derive(Debug, Default)]
pub(crate) struct Register {
    counts: Mutex<Counts>,
    left: Notify,
}

#[derive(Debug, Default)]
struct Counts {
    total: usize,
    per_address: HashMap<IpAddr, usize>,
    per_listener: HashMap<Arc<str>, usize>,
}

impl Counts {
    fn has_room(&self, listener: &str, limits: &Limits) -> bool {
        let through = self.per_listener.get(listener).copied().unwrap_or(0);
        self.total < limits.total_for(listener) && through < limits.through(listener).total
    }
}

/// A registered connection. Dropping it unregisters the connection.
#[derive(Debug)]
pub(crate) struct Entry {
    register: Arc<Register>,
    address: IpAddr,
    listener: Arc<str>,
}

impl Register {
    /// The number of open connections.
    pub(crate) fn count(&self) -> usize {
        self.counts.lock().total
    }

    /// The number of open connections on each listener that has had any.
    pub(crate) fn by_listener(&self) -> BTreeMap<Arc<str>, usize> {
        self.counts.lock().per_listener.iter().map(|(name, count)| (name.clone(), *count)).collect()
    }

    /// Registers a connection if the limits allow it.
    pub(crate) fn enter(
        self: &Arc<Self>,
        address: IpAddr,
        listener: &Arc<str>,
        limits: &Limits,
    ) -> Result<Entry, Full> {
        let mut counts = self.counts.lock();
        let from_here = counts.per_address.get(&address).copied().unwrap_or(0);
        if from_here >= limits.of_address(address) {
            return Err(Full::Address);
        }
        if !counts.has_room(listener, limits) {
            return Err(Full::Listener);
        }
        counts.total += 1;
        counts.per_address.insert(address, from_here + 1);
        *counts.per_listener.entry(listener.clone()).or_default() += 1;
        Ok(Entry { register: self.clone(), address, listener: listener.clone() })
    }

    /// Waits until fewer than `count` connections are left.
    pub(crate) async fn below(&self, count: usize) {
        self.until(|counts| counts.total < count).await;
    }

    /// Waits until `limits` allow another connection on the listener.
    pub(crate) async fn room(&self, listener: &str, limits: &Limits) {
        self.until(|counts| counts.has_room(listener, limits)).await;
    }

    async fn until(&self, holds: impl Fn(&Counts) -> bool) {
        loop {
            let left = self.left.notified();
            tokio::pin!(left);
            // Register before checking, so that no wakeup is missed.
            left.as_mut().enable();
            if holds(&self.counts.lock()) {
                return;
            }
            left.await;
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let mut counts = self.register.counts.lock();
        counts.total -= 1;
        if let Some(count) = counts.per_address.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                counts.per_address.remove(&self.address);
            }
        }
        if let Some(count) = counts.per_listener.get_mut(&self.listener) {
            *count -= 1;
        }
        drop(counts);
        self.register.left.notify_waiters();
    }
}

/// How long a new connection must wait to satisfy both rate limits: the listener's, and the one for all client listeners.
pub(crate) fn delay(
    limits: &Limits,
    listener: &str,
    (all, through): (&Mutex<ConnectionRate>, &mut ConnectionRate),
    now_ms: u64,
) -> Duration {
    let own = through.count(limits.through(listener).per_second, now_ms);
    let shared = match limits.is_for_nodes(listener) {
        true => Duration::ZERO,
        false => all.lock().count(limits.per_second, now_ms),
    };
    own.max(shared)
}

/// Spreads new connections over time (`max.connection.creation.rate`).
#[derive(Debug, Default)]
pub(crate) struct ConnectionRate {
    window_start_ms: u64,
    accepted: u32,
}

impl ConnectionRate {
    /// Counts a connection and returns how long to delay it.
    fn count(&mut self, per_second: u32, now_ms: u64) -> Duration {
        let elapsed = Duration::from_millis(now_ms.saturating_sub(self.window_start_ms));
        if elapsed >= RATE_WINDOW {
            *self = ConnectionRate { window_start_ms: now_ms, accepted: 0 };
        }
        self.accepted = self.accepted.saturating_add(1);
        if self.accepted <= per_second { Duration::ZERO } else { RATE_WINDOW.saturating_sub(elapsed) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(total: usize, per_address: usize) -> Limits {
        Limits {
            total,
            per_address,
            overrides: HashMap::new(),
            per_second: u32::MAX,
            of_nodes: vec!["NODES".to_owned()],
            by_listener: HashMap::new(),
        }
    }

    fn enter(register: &Arc<Register>, last: u8, listener: &str, limits: &Limits) -> Result<Entry, Full> {
        register.enter(ip(last), &Arc::from(listener), limits)
    }

    fn ip(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    #[test]
    fn broker_and_address_limits_are_enforced() {
        let register = Arc::new(Register::default());
        let first = enter(&register, 1, "ALL", &limits(2, 1)).expect("room");
        assert_eq!(enter(&register, 1, "ALL", &limits(2, 1)).err(), Some(Full::Address));
        let _second = enter(&register, 2, "ALL", &limits(2, 1)).expect("room");
        assert_eq!(enter(&register, 3, "ALL", &limits(2, 1)).err(), Some(Full::Listener));
        drop(first);
        assert!(enter(&register, 1, "ALL", &limits(2, 1)).is_ok());
        assert_eq!(register.counts.lock().per_address.len(), 1);
    }

    #[test]
    fn overrides_take_precedence_over_the_default_address_limit() {
        let register = Arc::new(Register::default());
        let mut limits = limits(10, 0);
        assert_eq!(enter(&register, 1, "ALL", &limits).err(), Some(Full::Address));
        limits.overrides.insert(ip(1), 1);
        let _only = enter(&register, 1, "ALL", &limits).expect("overridden");
        assert_eq!(enter(&register, 1, "ALL", &limits).err(), Some(Full::Address));
    }

    #[tokio::test]
    async fn a_waiting_connection_is_woken_when_another_closes() {
        let register = Arc::new(Register::default());
        let only = enter(&register, 1, "ALL", &limits(1, 1)).expect("room");
        let waiting = register.clone();
        let waiter = tokio::spawn(async move { waiting.room("ALL", &limits(1, 1)).await });
        tokio::task::yield_now().await;
        assert!(!waiter.is_finished());
        drop(only);
        waiter.await.expect("room");
    }

    #[test]
    fn kafka_a_listener_has_limits_of_its_own() {
        let (config, _) = BrokerConfig::from_file([
            ("listeners", "OUTSIDE://:1,INSIDE://:2"),
            ("listener.security.protocol.map", "OUTSIDE:PLAINTEXT,INSIDE:PLAINTEXT"),
            ("inter.broker.listener.name", "INSIDE"),
            ("listener.name.outside.max.connections", "1"),
            ("listener.name.outside.max.connection.creation.rate", "7"),
        ])
        .expect("good settings");
        assert_eq!(ListenerLimits::of(&config, "OUTSIDE"), ListenerLimits { total: 1, per_second: 7 });
        assert_eq!(ListenerLimits::of(&config, "INSIDE"), ListenerLimits::UNLIMITED);
        let mut limits = limits(3, 10);
        limits.by_listener.insert("OUTSIDE".to_owned(), ListenerLimits::of(&config, "OUTSIDE"));
        let register = Arc::new(Register::default());
        let only = enter(&register, 1, "OUTSIDE", &limits).expect("room");
        assert_eq!(enter(&register, 1, "OUTSIDE", &limits).err(), Some(Full::Listener));
        let _inside: Vec<Entry> =
            (0..2).map(|_| enter(&register, 1, "INSIDE", &limits).expect("room")).collect();
        assert_eq!(
            enter(&register, 1, "INSIDE", &limits).err(),
            Some(Full::Listener),
            "the broker-wide limit is reached"
        );
        let _node = enter(&register, 1, "NODES", &limits).expect("nodes have room of their own");
        drop(only);
        assert!(enter(&register, 1, "OUTSIDE", &limits).is_err(), "the node counts, too");
    }

    #[test]
    fn beyond_the_rate_a_connection_waits_for_the_next_window() {
        let mut pace = ConnectionRate::default();
        assert_eq!(pace.count(2, 5_000), Duration::ZERO);
        assert_eq!(pace.count(2, 5_100), Duration::ZERO);
        assert_eq!(pace.count(2, 5_400), Duration::from_millis(600));
        assert_eq!(pace.count(2, 6_000), Duration::ZERO);
    }

    #[test]
    fn the_broker_rate_covers_all_client_listeners() {
        let mut limits = limits(10, 10);
        limits.per_second = 2;
        limits.by_listener.insert("SLOW".to_owned(), ListenerLimits { total: 10, per_second: 1 });
        let all = Mutex::new(ConnectionRate::default());
        let (mut slow, mut quick, mut nodes) =
            (ConnectionRate::default(), ConnectionRate::default(), ConnectionRate::default());
        assert_eq!(delay(&limits, "SLOW", (&all, &mut slow), 5_000), Duration::ZERO);
        assert_eq!(delay(&limits, "QUICK", (&all, &mut quick), 5_000), Duration::ZERO);
        assert_eq!(delay(&limits, "QUICK", (&all, &mut quick), 5_000), Duration::from_secs(1));
        assert_eq!(delay(&limits, "NODES", (&all, &mut nodes), 5_000), Duration::ZERO);
        assert_eq!(delay(&limits, "SLOW", (&all, &mut slow), 5_999), Duration::from_millis(1));
    }
}
