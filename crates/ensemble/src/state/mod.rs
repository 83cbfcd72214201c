//! This node's tree, watches and sessions.
//!
//! [`State`] owns all three. [`State::read`] gives a consistent view of the tree. [`State::write`] applies the log, one
//! transaction at a time, and notifies watchers and sessions. `clients` has the session operations of connections, and `local`
//! has local sessions. This module does not know the leader, the in-flight writes, or the log's location.
//!
//! Lock order: the tree, watches, sessions, then a subscriber's own outbox.
mod clients;
mod local;
mod outcome;
mod reading;
mod session_ids;
mod sessions;
mod subscriber;
mod watch_filter;
mod watched;
mod watchers;
mod watches;
mod writing;

pub(crate) use outcome::complete;
pub use outcome::{Completion, OpResult, Outcome, Refusal};
pub use reading::ReadView;
pub(crate) use reading::{Reading, Recipients};
pub(crate) use session_ids::{SessionIds, login_session_id, opened_by, own as own_session_id};
pub use session_ids::{is_of_a_client, is_of_a_node, login_expiry_ms};
pub(crate) use sessions::Owner;
pub use subscriber::{
    Closed, Identities, Recipient, Subscriber, WatchEvent, address_identity, identities_of, proven_identities,
};
pub use watches::{WatchKind, WatcherId, WatcherType, Watches, WatchesSummary};
pub(crate) use writing::Writing;

use crate::log::{AclHorizon, LastAcls};
use base::{Clock, Mutex, RwLock};
use local::LocalSessions;
use quorum::{LogOffset, VoterSet};
use sessions::Sessions;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;
use tree::{Applied, Change, SessionId, Snapshot, Tree, Txn, Zxid};

/// The tree and its applied offset, under one lock so that a reader sees them consistently.
pub(crate) struct Shared {
    pub(crate) tree: Tree,
    /// The offset up to which the log is applied, control batches included.
    pub(crate) applied_end: i64,
    /// The epoch of the last entry below it.
    pub(crate) applied_epoch: i32,
    /// The last voter set below it, with the offset of its record; `None` while the configuration's is in effect.
    pub(crate) voters: Option<(i64, VoterSet)>,
    /// Which records below it need an ACL check before a client may read them.
    pub(crate) secrecy: AclHorizon,
    /// The output of the last applied transaction, kept to reuse its buffers.
    applied: Applied,
}

impl Shared {
    /// The last applied transaction, as replies carry it: 0 before the first.
    pub(crate) fn last_zxid(&self) -> Zxid {
        self.tree.last_zxid().max(Zxid(0))
    }

    /// Whether all records from an offset on are world-readable.
    pub(crate) fn is_public_from(&self, offset: i64) -> bool {
        offset >= self.secrecy.secret_below
    }
}

/// The initial state, from a snapshot or empty.
pub(crate) struct Restored {
    pub(crate) tree: Tree,
    /// Where it ends: the first offset that is not in the tree, and the epoch of the entry before.
    pub(crate) end: LogOffset,
    /// The voter set at that point, with the offset of its record.
    pub(crate) voters: Option<(i64, VoterSet)>,
    /// Which earlier records need an ACL check before a client may read them.
    pub(crate) secrecy: AclHorizon,
}

/// A snapshot in progress.
pub(crate) struct Begun {
    /// The first offset that is not in it.
    pub(crate) end: i64,
    /// The voter set at that point, with the offset of its record.
    pub(crate) voters: Option<(i64, VoterSet)>,
    /// Which earlier records need an ACL check before a client may read them.
    pub(crate) secrecy: AclHorizon,
    /// The tree's snapshot, which is collected incrementally.
    pub(crate) snapshot: Snapshot,
}

/// The timeouts and options of the state.
pub(crate) struct Rules {
    /// The unit of session expiry.
    pub(crate) tick_ms: u64,
    /// How long a node may serve its clients without contact with the leader.
    pub(crate) lease_ms: u64,
    /// The options for the ACL checks on watch events.
    pub(crate) options: tree::Options,
    /// Whether new sessions are local until they need an upgrade.
    pub(crate) uses_local_sessions: bool,
}

/// The tree, the watches and the sessions.
pub(crate) struct State {
    clock: Arc<dyn Clock>,
    options: tree::Options,
    pub(crate) uses_local_sessions: bool,
    /// Its holder must not wait for the tree.
    pub(crate) last_acls: Mutex<LastAcls>,
    shared: RwLock<Shared>,
    watches: Mutex<Watches>,
    sessions: Mutex<Sessions>,
    /// Publishes the tree's applied offset to waiters.
    applied: watch::Sender<i64>,
    /// Changes with the voters and with `/zookeeper/config`.
    membership: watch::Sender<()>,
    applied_count: AtomicU64,
    left_behind: OnceLock<EphemeralListener>,
}

/// A callback for each ephemeral znode that is deleted with its session. It is called on the leader, under the tree lock.
pub type EphemeralListener = Box<dyn Fn(SessionId, &str) + Send + Sync>;

/// Statistics of the tree and its clients.
pub(crate) struct StateStats {
    pub(crate) last_zxid: Zxid,
    pub(crate) znodes: usize,
    pub(crate) ephemerals: usize,
    pub(crate) data_bytes: u64,
    /// As [`Watches::of_clients`] counts them.
    pub(crate) watches: usize,
    /// Client sessions.
    pub(crate) sessions: usize,
    pub(crate) local_sessions: usize,
    /// How many transactions were applied since the start.
    pub(crate) applied: u64,
}

impl State {
    pub(crate) fn new(clock: Arc<dyn Clock>, rules: Rules, restored: Restored) -> State {
        let Restored { tree, end, voters, secrecy } = restored;
        let mut sessions = Sessions::new(rules.tick_ms);
        sessions.lease_ms = rules.lease_ms;
        sessions.local = rules.uses_local_sessions.then(|| Box::new(LocalSessions::new(rules.tick_ms)));
        sessions.reset(timeouts(&tree), clock.monotonic_ms());
        let (applied_end, applied_epoch) = (end.offset, end.epoch);
        let applied = Applied::default();
        let shared = Shared { tree, applied_end, applied_epoch, voters, secrecy, applied };
        State {
            clock,
            options: rules.options,
            uses_local_sessions: rules.uses_local_sessions,
            last_acls: Mutex::default(),
            shared: RwLock::new(shared),
            watches: Mutex::new(Watches::default()),
            sessions: Mutex::new(sessions),
            applied: watch::Sender::new(applied_end),
            membership: watch::Sender::new(()),
            applied_count: AtomicU64::new(0),
            left_behind: OnceLock::new(),
        }
    }

    /// Sets the callback for ephemeral znodes that are deleted with their sessions. Only the first call has an effect.
    pub(crate) fn on_ephemeral_removed(&self, listener: EphemeralListener) {
        // A node has one ZooKeeper front end, which calls this once.
        let _taken = self.left_behind.set(listener);
    }

    /// Reports the ephemeral znodes that a session's closing transaction deleted.
    pub(crate) fn session_left(&self, id: SessionId, txn: &Txn) {
        let Some(listener) = self.left_behind.get() else { return };
        for change in &txn.changes {
            if let Change::Delete { path } = change {
                listener(id, path);
            }
        }
    }

    /// Locks the tree for reading.
    pub(crate) fn read(&self) -> Reading<'_> {
        Reading::new(self.shared.read(), &self.watches)
    }

    /// Locks the tree for writing. Connections that get responses meanwhile are collected in `recipients`.
    pub(crate) fn write<'a>(&'a self, recipients: &'a Recipients) -> Writing<'a> {
        Writing::new(self, self.shared.write(), recipients)
    }

    /// Publishes the applied offset. Threads may call this in a different order than they applied.
    pub(crate) fn announce(&self, applied_end: i64) {
        self.applied.send_if_modified(|applied| {
            let has_moved = applied_end > *applied;
            *applied = applied_end.max(*applied);
            has_moved
        });
    }

    /// The last published applied offset. Reading it does not lock the tree.
    pub(crate) fn announced(&self) -> i64 {
        *self.applied.borrow()
    }

    /// Subscribes to the applied offset.
    pub(crate) fn subscribe(&self) -> watch::Receiver<i64> {
        self.applied.subscribe()
    }

    /// Changes whenever a voter set or a new `/zookeeper/config` has been applied.
    pub(crate) fn subscribe_membership(&self) -> watch::Receiver<()> {
        self.membership.subscribe()
    }

    /// Wakes all tasks that wait for the tree, because the node is stopping.
    pub(crate) fn wake_all(&self) {
        self.applied.send_modify(|_| {});
    }

    /// How many transactions were applied since the start.
    pub(crate) fn applied_count(&self) -> u64 {
        self.applied_count.load(Ordering::Relaxed)
    }

    pub(crate) fn figures(&self) -> StateStats {
        let shared = self.shared.read();
        let (sessions, local_sessions) = {
            let sessions = self.sessions.lock();
            (sessions.of_clients(), sessions.local.as_ref().map_or(0, |local| local.count()))
        };
        StateStats {
            last_zxid: shared.last_zxid(),
            znodes: shared.tree.node_count(),
            ephemerals: shared.tree.ephemeral_count(),
            data_bytes: shared.tree.data_size(),
            watches: self.watches.lock().of_clients(),
            sessions,
            local_sessions,
            applied: self.applied_count(),
        }
    }

    /// Starts a snapshot of the current tree. Returns `None` if one is already in progress.
    pub(crate) fn begin_snapshot(&self) -> Option<Begun> {
        let mut shared = self.shared.write();
        let snapshot = shared.tree.begin_snapshot()?;
        let (voters, secrecy) = (shared.voters.clone(), shared.secrecy);
        Some(Begun { end: shared.applied_end, voters, secrecy, snapshot })
    }

    /// Releases what the tree retained for the snapshot.
    pub(crate) fn end_snapshot(&self, snapshot: Snapshot) {
        self.shared.write().tree.end_snapshot(snapshot);
    }

    /// Replaces the tree. `replace` does the same to the log while readers are locked out. Connected clients must reconnect,
    /// because their watches missed the changes in between.
    pub(crate) fn start_over<T, E>(
        &self,
        restored: Restored,
        replace: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        let mut shared = self.shared.write();
        let replaced = replace()?;
        shared.tree = restored.tree;
        shared.applied_end = restored.end.offset;
        shared.applied_epoch = restored.end.epoch;
        shared.voters = restored.voters;
        shared.secrecy = restored.secrecy;
        *self.last_acls.lock() = LastAcls::default();
        self.watches.lock().start_over();
        self.sessions.lock().reset(timeouts(&shared.tree), self.clock.monotonic_ms());
        drop(shared);
        self.applied.send_replace(restored.end.offset);
        self.membership.send_replace(());
        Ok(replaced)
    }
}

fn timeouts(tree: &Tree) -> impl Iterator<Item = (SessionId, u64)> {
    tree.sessions().map(|(id, session)| (id, session.timeout_ms as u64))
}
