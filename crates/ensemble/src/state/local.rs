//! Local sessions (`localSessionsEnabled`), which only this node knows and which cost other nodes nothing.
//!
//! Invariants: a local session is in neither the log nor the tree. It expires by this node's clock or ends with the process, and
//! it owns no ephemeral znode. A session that needs more is upgraded: it stays here until the transaction that opens it is
//! applied, and then moves to the global sessions with its connection. Tested in `crates/zookeeper/tests/it/local_sessions.rs`.
use crate::state::outcome::Refusal;
use crate::state::sessions::{Attachment, Sessions};
use crate::state::watches::WatcherId;
use hashbrown::HashMap;
use tree::{PasswordDigest, Request, SessionId};

/// The local sessions of a node.
pub(crate) struct LocalSessions {
    tracked: Sessions,
    known: HashMap<SessionId, Known>,
}

/// The data that the log would hold for a global session.
struct Known {
    timeout_ms: i32,
    password_sha256: PasswordDigest,
    /// Whether the transaction that upgrades it is in flight.
    is_upgrading: bool,
}

impl LocalSessions {
    pub(crate) fn new(tick_ms: u64) -> LocalSessions {
        LocalSessions { tracked: Sessions::new(tick_ms), known: HashMap::new() }
    }

    pub(crate) fn open(&mut self, id: SessionId, timeout_ms: i32, password_sha256: PasswordDigest) {
        self.known.insert(id, Known { timeout_ms, password_sha256, is_upgrading: false });
    }

    /// Attaches a connection to a session and returns the previous one. Returns `None` if there is no such session with this
    /// password.
    pub(crate) fn attach(
        &mut self,
        id: SessionId,
        password_sha256: &PasswordDigest,
        timeout_ms: i32,
        to: Attachment,
        now_ms: u64,
    ) -> Option<Option<Attachment>> {
        let known = self.known.get_mut(&id).filter(|known| known.password_sha256 == *password_sha256)?;
        known.timeout_ms = timeout_ms;
        self.tracked.track(id, timeout_ms.unsigned_abs().into(), now_ms);
        self.tracked.attach(id, to, now_ms)
    }

    /// Removes a closed connection. Its session stays open.
    pub(crate) fn detach(&mut self, id: SessionId, watcher: WatcherId) {
        self.tracked.detach(id, watcher);
    }

    /// The session under which this connection writes: `None`, unless the session is being upgraded.
    pub(crate) fn writer(&self, id: SessionId, watcher: WatcherId) -> Result<Option<SessionId>, Refusal> {
        self.tracked.may_write(id, watcher)?;
        Ok(self.known.get(&id).filter(|known| known.is_upgrading).map(|_| id))
    }

    /// The request that upgrades this connection's session. Returns `None` if an upgrade is in progress or the connection does
    /// not own the session.
    pub(crate) fn upgrade(&mut self, id: SessionId, watcher: WatcherId) -> Option<Request> {
        self.tracked.may_write(id, watcher).ok()?;
        let known = self.known.get_mut(&id).filter(|known| !known.is_upgrading)?;
        known.is_upgrading = true;
        let Known { timeout_ms, password_sha256, .. } = *known;
        Some(Request::OpenSession { id, timeout_ms, password_sha256 })
    }

    /// Cancels an upgrade that is not known to have succeeded.
    pub(crate) fn keep(&mut self, id: SessionId) {
        if let Some(known) = self.known.get_mut(&id) {
            known.is_upgrading = false;
            // The session may have expired meanwhile.
            self.tracked.forget_proposals();
        }
    }

    /// Removes an upgraded session and returns its connection, for the global session tracker.
    pub(crate) fn hand_over(&mut self, id: SessionId) -> Option<Attachment> {
        self.known.remove(&id)?;
        self.tracked.forget(id)
    }

    /// Closes a session and notifies its connection. Returns `None` if it does not exist, or if it is being upgraded and must be
    /// closed as a global session.
    pub(crate) fn end(&mut self, id: SessionId) -> Option<Option<Attachment>> {
        self.known.get(&id).filter(|known| !known.is_upgrading)?;
        self.known.remove(&id);
        Some(self.tracked.end(id))
    }

    /// Closes the expired sessions.
    pub(crate) fn expire(&mut self, now_ms: u64) -> Vec<(SessionId, Option<Attachment>)> {
        let expired = self.tracked.expired(now_ms);
        expired.into_iter().filter_map(|id| Some((id, self.end(id)?))).collect()
    }

    /// Resets all timeouts after a process pause, during which no heartbeats could arrive.
    pub(crate) fn extend_after_pause(&mut self, now_ms: u64) {
        self.tracked.extend_after_pause(now_ms);
    }

    /// The number of local sessions.
    pub(crate) fn count(&self) -> usize {
        self.known.len()
    }

    /// The tracker of the local sessions.
    pub(crate) fn tracked(&self) -> &Sessions {
        &self.tracked
    }
}
