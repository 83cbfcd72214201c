//! The traffic of each client. `connection` counts it, and `report` collects it from all nodes.
//!
//! Invariants: only opening and closing a connection take the table's lock. In-process clients and other nodes are not listed.
mod connection;
pub(crate) mod report;

pub(crate) use connection::Traffic;

use base::{Clock, Counter, Mutex};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use traffic::{ClosedConnections, Totals};

/// Adds the clients of the node's other front end to the totals.
pub type OtherClients = Box<dyn Fn(&mut Totals) + Send + Sync>;

/// The clients of a node.
pub(crate) struct Clients {
    clock: Arc<dyn Clock>,
    table: Mutex<Table>,
    pub(crate) others: OnceLock<OtherClients>,
    /// The responses after which a quota muted the connection, and the sum of those times.
    pub(crate) throttled_requests: Counter,
    pub(crate) throttle_ms: Counter,
    /// Limits the concurrent reports, each of which holds the readings of all nodes.
    reports: tokio::sync::Semaphore,
}

#[derive(Default)]
struct Table {
    next_id: u64,
    open: BTreeMap<u64, Arc<Traffic>>,
    closed: ClosedConnections,
}

/// Keeps a connection among the open ones until it is dropped.
pub(crate) struct Registration {
    clients: Arc<Clients>,
    id: u64,
}

impl Clients {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Clients {
        Clients {
            clock,
            table: Mutex::default(),
            others: OnceLock::new(),
            throttled_requests: Counter::default(),
            throttle_ms: Counter::default(),
            reports: tokio::sync::Semaphore::new(report::CONCURRENT_MAX),
        }
    }

    /// Starts to count a connection.
    pub(crate) fn register(self: &Arc<Self>, address: IpAddr) -> (Arc<Traffic>, Registration) {
        let (traffic, mut table) = (Arc::new(Traffic::new(address)), self.table.lock());
        table.next_id += 1;
        let id = table.next_id;
        table.open.insert(id, traffic.clone());
        (traffic, Registration { clients: self.clone(), id })
    }

    /// The totals of both protocols.
    pub(crate) fn totals(&self) -> Totals {
        let table = self.table.lock();
        let (open, closed) = (Vec::from_iter(table.open.values().cloned()), table.closed.clone());
        drop(table);
        let (mut totals, now_ms) = (Totals::default(), self.clock.monotonic_ms());
        totals.add(open.iter().filter_map(|traffic| traffic.usage(now_ms)), closed);
        self.others.get().into_iter().for_each(|add| add(&mut totals));
        totals
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let now_ms = self.clients.clock.monotonic_ms();
        let mut table = self.clients.table.lock();
        if let Some((key, usage)) = table.open.remove(&self.id).and_then(|traffic| traffic.usage(now_ms)) {
            table.closed.add(key, usage);
        }
    }
}
