//! The open connections of a port and their limits.
//!
//! Invariant: a full table does not delay a new client, which may be a health check. It loses a connection of the
//! address that has the most.
use std::cmp::Reverse;
use std::net::IpAddr;
use tokio::task::{AbortHandle, JoinSet};

const CONNECTIONS_MAX: usize = 128;
pub(super) const CONNECTIONS_PER_ADDRESS_MAX: usize = 32;

/// Dropping the table closes its connections.
#[derive(Default)]
pub(super) struct Connections {
    tasks: JoinSet<()>,
    /// Oldest first.
    open: Vec<(IpAddr, AbortHandle)>,
}

impl Connections {
    /// Makes room for a connection from `address`. Returns false if that address is at its own limit.
    pub(super) async fn make_room(&mut self, address: IpAddr) -> bool {
        while self.tasks.try_join_next().is_some() {}
        self.open.retain(|(_, task)| !task.is_finished());
        if self.count(address) >= CONNECTIONS_PER_ADDRESS_MAX {
            return false;
        }
        if self.open.len() >= CONNECTIONS_MAX
            && let Some(oldest) = (0..self.open.len()).min_by_key(|at| Reverse(self.count(self.open[*at].0)))
        {
            let (remote, task) = self.open.remove(oldest);
            tracing::debug!(%remote, limit = CONNECTIONS_MAX, "closing an HTTP connection to accept a new one");
            task.abort();
            // Waiting for a task to end keeps the number of open sockets bounded.
            self.tasks.join_next().await;
        }
        true
    }

    pub(super) fn spawn(&mut self, address: IpAddr, connection: impl Future<Output = ()> + Send + 'static) {
        self.open.push((address, self.tasks.spawn(connection)));
    }

    fn count(&self, address: IpAddr) -> usize {
        self.open.iter().filter(|(remote, _)| *remote == address).count()
    }
}
