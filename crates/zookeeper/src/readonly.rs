//! Read-only mode (`readonlymode.enabled`): a server without a quorum serves reads to clients that accept this mode.
//!
//! Invariants: only committed data is served, as [`ensemble::Ensemble::recall`] guarantees. Read-only clients are disconnected as
//! soon as the server serves normally again, because the ensemble may not know their sessions. None is admitted after that.
use crate::connection::{Connection, Ending};
use crate::frontend::Frontend;
use base::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How often the server checks whether it has a quorum.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How often a new client checks whether the quorum has been confirmed.
const CONFIRM_INTERVAL: Duration = Duration::from_millis(10);
/// How long the server must be without a quorum, unless a tick is longer. Most elections finish within this time.
const TIMEOUT_MS: u64 = 2_000;

/// Whether the mode is on, and its clients.
#[derive(Default)]
pub(crate) struct ReadOnly {
    is_on: AtomicBool,
    /// Locked while a client is admitted and while the mode ends.
    connections: Mutex<Vec<Weak<Connection>>>,
}

impl ReadOnly {
    /// Whether read-only clients are served.
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// Admits a read-only client if the mode is on.
    pub(crate) fn admits(&self, connection: &Arc<Connection>) -> bool {
        let mut connections = self.connections.lock();
        let is_on = self.is_on();
        if is_on {
            connections.push(Arc::downgrade(connection));
        }
        is_on
    }

    /// Ends the mode and closes the read-only connections.
    fn end(&self) {
        let connections = {
            let mut connections = self.connections.lock();
            if !self.is_on.swap(false, Relaxed) {
                return;
            }
            std::mem::take(&mut *connections)
        };
        tracing::info!("quorum restored; disconnecting read-only clients so that they reconnect");
        connections.iter().filter_map(Weak::upgrade).for_each(|connection| connection.finish());
    }

    /// Closes the read-only connections that were inactive for their timeout, because no leader expires them.
    fn close_timed_out(&self, now_ms: u64) {
        self.connections.lock().retain(|connection| {
            let Some(connection) = connection.upgrade() else { return false };
            let is_idle = connection.expires_ms() < now_ms;
            if is_idle {
                connection.drop_now();
            }
            !is_idle
        });
    }
}

/// Waits until the server has been in contact with a quorum since this call, or no longer serves. Opening a local
/// session needs no quorum, so a client that has just lost it would otherwise get a session whose writes fail.
pub(crate) async fn confirm_quorum(connection: &Connection) {
    let frontend = connection.frontend();
    let arrived_ms = frontend.now_ms();
    while frontend.is_serving()
        && connection.ending() == Ending::Open
        && frontend.cut_off_for_ms() > frontend.now_ms() - arrived_ms
    {
        tokio::time::sleep(CONFIRM_INTERVAL).await;
    }
    // The mode starts with the next poll.
    if !frontend.is_serving() && !frontend.read_only.is_on() && frontend.now_ms() > arrived_ms {
        tokio::time::sleep(2 * POLL_INTERVAL).await;
    }
}

/// Turns the mode on and off while the front end runs.
pub(crate) async fn run_read_only_mode(frontend: Arc<Frontend>) {
    let time_limit_ms = frontend.ensemble.config().tick_ms.max(TIMEOUT_MS);
    let mode = &frontend.read_only;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if frontend.is_serving() {
            mode.end();
        } else if mode.is_on() {
            mode.close_timed_out(frontend.now_ms());
        } else if frontend.cut_off_for_ms() >= time_limit_ms && frontend.ensemble.recall().await {
            mode.is_on.store(true, Relaxed);
            let zxid = frontend.ensemble.status().last_zxid;
            tracing::warn!(
                %zxid,
                "no quorum; serving read-only clients from this zxid (readonlymode.enabled)"
            );
        }
    }
}
