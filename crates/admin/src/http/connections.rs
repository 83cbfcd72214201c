//! The open connections of a port and their limits.
//!
//! Invariant: a full table does not delay a new client, which may be a health check. It loses a connection of the
//! address that has the most.
use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::IpAddr;
use tokio::task::{AbortHandle, JoinSet};

/// The maximum numbers of connections.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) total: usize,
    pub(crate) per_address: usize,
}

/// Dropping the table closes its connections.
pub(super) struct Connections {
    limits: Limits,
    tasks: JoinSet<()>,
    /// Oldest first.
    open: Vec<(IpAddr, AbortHandle)>,
}

impl Connections {
    pub(super) fn new(limits: Limits) -> Connections {
        Connections { limits, tasks: JoinSet::new(), open: Vec::new() }
    }

    /// Makes room for a connection from `address`. Returns false if that address is at its own limit.
    pub(super) async fn make_room(&mut self, address: IpAddr) -> bool {
        while self.tasks.try_join_next().is_some() {}
        self.open.retain(|(_, task)| !task.is_finished());
        if self.count(address) >= self.limits.per_address {
            return false;
        }
        if self.open.len() >= self.limits.total
            && let Some(oldest) = self.oldest_of_busiest_address()
        {
            let (remote, task) = self.open.remove(oldest);
            tracing::debug!(%remote, limit = self.limits.total, "closing an HTTP connection to accept a new one");
            task.abort();
            // Waiting for a task to end keeps the number of open sockets bounded.
            self.tasks.join_next().await;
        }
        true
    }

    pub(super) fn spawn(&mut self, address: IpAddr, connection: impl Future<Output = ()> + Send + 'static) {
        self.open.push((address, self.tasks.spawn(base::boxed(connection))));
    }

    fn oldest_of_busiest_address(&self) -> Option<usize> {
        let mut counts = HashMap::<_, usize>::new();
        self.open.iter().for_each(|(address, _)| *counts.entry(*address).or_default() += 1);
        (0..self.open.len()).min_by_key(|at| Reverse(counts[&self.open[*at].0]))
    }

    fn count(&self, address: IpAddr) -> usize {
        self.open.iter().filter(|(remote, _)| *remote == address).count()
    }
}
