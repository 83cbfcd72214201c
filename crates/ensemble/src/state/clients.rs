//! Session operations triggered by connections, timers and other nodes. Each method takes the locks that it needs.
//!
//! Invariant: a connection that loses its session loses its watches before it is notified.
//! Tested in `crates/zookeeper/tests/it/sessions.rs`.
use crate::state::sessions::{Attachment, Owner, Sessions};
use crate::state::{Closed, Refusal, State, Subscriber, WatcherId, Watches, is_of_a_node};
use std::sync::Arc;
use tree::{PasswordDigest, Request, SessionId};

impl State {
    /// Attaches a connection to a session, and notifies the previous connection that the session has moved. Returns `None` if the
    /// session has ended.
    pub(crate) fn attach(&self, id: SessionId, subscriber: Arc<dyn Subscriber>) -> Option<WatcherId> {
        self.register(id, subscriber, |sessions, to, now_ms| sessions.attach(id, to, now_ms))
    }

    /// Opens a local session.
    pub(crate) fn open_local(
        &self,
        id: SessionId,
        timeout_ms: i32,
        digest: PasswordDigest,
        subscriber: Arc<dyn Subscriber>,
    ) -> Option<WatcherId> {
        self.register(id, subscriber, |sessions, to, now_ms| {
            let local = sessions.local.as_mut()?;
            local.open(id, timeout_ms, digest);
            local.attach(id, &digest, timeout_ms, to, now_ms)
        })
    }

    /// Attaches a connection to a local session. Returns `None` if there is no such session with this password.
    pub(crate) fn attach_local(
        &self,
        id: SessionId,
        timeout_ms: i32,
        digest: &PasswordDigest,
        subscriber: Arc<dyn Subscriber>,
    ) -> Option<WatcherId> {
        self.register(id, subscriber, |sessions, to, now_ms| {
            sessions.local.as_mut()?.attach(id, digest, timeout_ms, to, now_ms)
        })
    }

    /// Registers a connection as a watcher and attaches it with `attach`, which returns the session's previous connection.
    fn register(
        &self,
        id: SessionId,
        subscriber: Arc<dyn Subscriber>,
        attach: impl FnOnce(&mut Sessions, Attachment, u64) -> Option<Option<Attachment>>,
    ) -> Option<WatcherId> {
        let now_ms = self.clock.monotonic_ms();
        let watcher = {
            let mut watches = self.watches.lock();
            let watcher = watches.register(subscriber.clone());
            if is_of_a_node(id) {
                watches.disregard(watcher);
            }
            watcher
        };
        let attached = attach(&mut self.sessions.lock(), Attachment { watcher, subscriber }, now_ms);
        let Some(previous) = attached else {
            self.watches.lock().forget(watcher);
            return None;
        };
        previous.into_iter().for_each(|previous| self.end_connection(&previous));
        Some(watcher)
    }

    /// Registers a connection as a watcher without a session.
    pub(crate) fn visit(&self, subscriber: Arc<dyn Subscriber>) -> WatcherId {
        self.watches.lock().register(subscriber)
    }

    /// Removes a closed connection. Its session stays open.
    pub(crate) fn detach(&self, id: SessionId, watcher: WatcherId) {
        self.watches.lock().forget(watcher);
        self.sessions.lock().detach(id, watcher);
    }

    /// Closes a session's connection on this node, if the password matches.
    pub(crate) fn let_go(&self, id: SessionId, digest: &PasswordDigest) {
        let is_right = self.read().tree.session(id).is_some_and(|known| known.password_sha256 == *digest);
        let previous = if is_right { self.sessions.lock().take_attachment(id) } else { None };
        previous.into_iter().for_each(|previous| self.end_connection(&previous));
    }

    /// Records that a session moved to another node, and closes its connection on this node.
    pub(crate) fn attach_remote(&self, id: SessionId, owner: Owner) {
        let lost = self.sessions.lock().attach_remote(id, owner, self.clock.monotonic_ms());
        lost.into_iter().for_each(|lost| self.end_connection(&lost));
    }

    /// Notifies a connection that its session has moved.
    fn end_connection(&self, previous: &Attachment) {
        self.watches.lock().forget(previous.watcher);
        previous.subscriber.closed(Closed::Moved);
    }

    /// Removes a session whose close was applied, and notifies its connection.
    pub(in crate::state) fn end_session(&self, id: SessionId) {
        let attachment = self.sessions.lock().end(id);
        if let Some(attachment) = attachment {
            self.watches.lock().forget(attachment.watcher);
        }
    }

    /// The session under which this connection writes; `None` for a local session, which is not in the log.
    pub(crate) fn writer(&self, id: SessionId, watcher: WatcherId) -> Result<Option<SessionId>, Refusal> {
        let sessions = self.sessions.lock();
        match (sessions.may_write(id, watcher), &sessions.local) {
            (Err(Refusal::SessionMoved), Some(local)) => local.writer(id, watcher),
            (known, _) => known.map(|()| Some(id)),
        }
    }

    /// The request that upgrades this connection's session to a global one, if it is local and no upgrade is in progress.
    pub(crate) fn upgrade(&self, id: SessionId, watcher: WatcherId) -> Option<Request> {
        self.sessions.lock().local.as_mut()?.upgrade(id, watcher)
    }

    /// Cancels an upgrade from [`State::upgrade`] that is not known to have succeeded.
    pub(crate) fn cancel_upgrade(&self, id: SessionId) {
        if let Some(local) = &mut self.sessions.lock().local {
            local.keep(id);
        }
    }

    /// Closes a local session. Returns false if there is no such session.
    pub(crate) fn end_local_session(&self, id: SessionId) -> bool {
        let ended = self.sessions.lock().local.as_mut().and_then(|local| local.end(id));
        let is_local = ended.is_some();
        ended.flatten().into_iter().for_each(|attachment| self.watches.lock().forget(attachment.watcher));
        is_local
    }

    /// Closes the expired local sessions. If the process was paused (`was_paused`), it could receive no heartbeats, so none
    /// expire. Returns their number.
    pub(crate) fn expire_local_sessions(&self, was_paused: bool) -> u64 {
        let now_ms = self.clock.monotonic_ms();
        let expired = match &mut self.sessions.lock().local {
            None => return 0,
            Some(local) if was_paused => {
                local.extend_after_pause(now_ms);
                return 0;
            }
            Some(local) => local.expire(now_ms),
        };
        let count = expired.len() as u64;
        for (id, attachment) in expired {
            tracing::info!(session = %id, "the local session expired");
            attachment.into_iter().for_each(|attachment| self.watches.lock().forget(attachment.watcher));
        }
        count
    }

    /// Records activity on a session.
    pub(crate) fn touch(&self, id: SessionId) {
        self.sessions.lock().touch(id, self.clock.monotonic_ms());
    }

    /// Records that a closeSession is proposed, after which no connection can attach to the session.
    pub(crate) fn mark_closing(&self, id: SessionId) {
        self.sessions.lock().mark_closing(id);
    }

    /// Records activity on these sessions, as reported by another node.
    pub(crate) fn touch_sessions(&self, sessions: impl IntoIterator<Item = SessionId>, owner: Owner) {
        let now = self.clock.monotonic_ms();
        let mut tracked = self.sessions.lock();
        for id in sessions {
            tracked.touch_sessions(id, owner, now);
        }
    }

    /// Whether another node may act as the session's owner.
    pub(crate) fn claim(&self, id: SessionId, owner: Owner) -> bool {
        self.sessions.lock().claim(id, owner)
    }

    /// The locally connected sessions that were active since the last call.
    pub(crate) fn take_touched_sessions(&self) -> Vec<SessionId> {
        self.sessions.lock().take_touched_sessions(self.clock.monotonic_ms())
    }

    /// Makes the next report include all sessions, because the leader changed or may have missed reports.
    pub(crate) fn forget_reports(&self) {
        self.sessions.lock().forget_reports();
    }

    /// Clears the closing marks after a loss of leadership, because the proposals may be lost.
    pub(crate) fn forget_proposals(&self) {
        self.sessions.lock().forget_proposals();
    }

    /// Resets the timeout of every session when this node becomes the leader. The former leader's internal sessions are timed
    /// from this node's last contact with it. `former_leader` has its ID and that time.
    pub(crate) fn renew_all_sessions(&self, former_leader: Option<(i32, u64)>) {
        let (mut sessions, now_ms) = (self.sessions.lock(), self.clock.monotonic_ms());
        sessions.renew_all_sessions(now_ms);
        if let Some((node, contact_ms)) = former_leader {
            sessions.count_from(node, contact_ms, now_ms);
        }
    }

    /// The sessions of other nodes whose timeout has passed; they are marked as closing. If this node `was_paused`, they get a new timeout.
    pub(crate) fn expired_of_nodes(&self, was_paused: bool) -> Vec<SessionId> {
        self.sessions.lock().expired_of_nodes(self.clock.monotonic_ms(), was_paused)
    }

    /// Resets all session timeouts after a process pause, during which no heartbeats could arrive.
    pub(crate) fn extend_after_pause(&self) {
        self.sessions.lock().extend_after_pause(self.clock.monotonic_ms());
    }

    /// Returns the expired sessions and marks them as closing.
    pub(crate) fn expired(&self) -> Vec<SessionId> {
        self.sessions.lock().expired(self.clock.monotonic_ms())
    }

    /// The nodes that have internal sessions, which end with the node's process.
    pub(crate) fn nodes(&self) -> Vec<i32> {
        self.sessions.lock().nodes()
    }

    /// Whether the first internal session of a node's process is open.
    pub(crate) fn has_first_of_run(&self, node: i32) -> bool {
        self.sessions.lock().has_first_of_run(node)
    }

    /// Marks the internal sessions of a dead node as closing and returns them.
    pub(crate) fn lost_node(&self, node: i32) -> Vec<SessionId> {
        self.sessions.lock().lost_node(node)
    }

    /// Notifies connections that this node cannot serve them, except for the sessions that `stays` selects.
    pub(crate) fn disconnect_clients(&self, stays: impl Fn(SessionId) -> bool) {
        let sessions = self.sessions.lock();
        let local = sessions.local.iter().flat_map(|local| local.tracked().attachments());
        for (id, attachment) in sessions.attachments().chain(local) {
            if !stays(id) {
                attachment.subscriber.closed(Closed::NodeStopping);
            }
        }
    }

    /// Client sessions by expiry bucket (`dump`).
    pub(crate) fn sessions_by_expiry(&self) -> Vec<(u64, Vec<SessionId>)> {
        self.sessions.lock().by_expiry().collect()
    }

    /// Local sessions by expiry bucket; `None` if local sessions are disabled.
    pub(crate) fn local_sessions_by_expiry(&self) -> Option<Vec<(u64, Vec<SessionId>)>> {
        Some(self.sessions.lock().local.as_ref()?.tracked().by_expiry().collect())
    }

    /// The watch table.
    pub(crate) fn with_watches<R>(&self, inspect: impl FnOnce(&Watches) -> R) -> R {
        inspect(&self.watches.lock())
    }
}
