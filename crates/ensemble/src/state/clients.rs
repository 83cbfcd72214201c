//! What connections, clocks and other nodes do to sessions: each method is one job, and takes the locks that it needs.
//!
//! Invariant: a connection that loses its session loses its watches first and is told then.
use crate::state::sessions::{Attachment, Owner, Sessions};
use crate::state::{Closed, Refusal, State, Subscriber, WatcherId, Watches, is_of_a_node};
use std::sync::Arc;
use tree::{PasswordDigest, Request, SessionId};

impl State {
    /// Attaches a connection to a session; the connection before is told that the session has moved. `None` if the session ended meanwhile.
    pub(crate) fn attach(&self, id: SessionId, subscriber: Arc<dyn Subscriber>) -> Option<WatcherId> {
        self.register(id, subscriber, |sessions, to, now_ms| sessions.attach(id, to, now_ms))
    }

    /// Opens a session that only this node knows.
    pub(crate) fn open_here(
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

    /// Attaches a connection to a session that only this node knows. `None` if there is no such session with this password.
    pub(crate) fn attach_here(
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

    /// Makes a connection a watcher and gives it a session by `attach`, which returns the connection that had it before.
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

    /// Gives a connection a place for watches without a session.
    pub(crate) fn visit(&self, subscriber: Arc<dyn Subscriber>) -> WatcherId {
        self.watches.lock().register(subscriber)
    }

    /// Forgets a connection that has ended; its session lives on.
    pub(crate) fn detach(&self, id: SessionId, watcher: WatcherId) {
        self.watches.lock().forget(watcher);
        self.sessions.lock().detach(id, watcher);
    }

    /// Ends a session's connection here, for whoever knows its password.
    pub(crate) fn let_go(&self, id: SessionId, digest: &PasswordDigest) {
        let is_right = self.read().tree.session(id).is_some_and(|known| known.password_sha256 == *digest);
        let previous = if is_right { self.sessions.lock().take_attachment(id) } else { None };
        previous.into_iter().for_each(|previous| self.end_connection(&previous));
    }

    /// A session goes over to a connection of another node; one of this node loses it.
    pub(crate) fn attach_elsewhere(&self, id: SessionId, owner: Owner) {
        let lost = self.sessions.lock().attach_elsewhere(id, owner, self.clock.monotonic_ms());
        lost.into_iter().for_each(|lost| self.end_connection(&lost));
    }

    /// Tells a connection that its session has moved.
    fn end_connection(&self, previous: &Attachment) {
        self.watches.lock().forget(previous.watcher);
        previous.subscriber.closed(Closed::Moved);
    }

    /// Forgets a session whose end was applied, and tells its connection.
    pub(in crate::state) fn end_session(&self, id: SessionId) {
        let attachment = self.sessions.lock().end(id);
        if let Some(attachment) = attachment {
            self.watches.lock().forget(attachment.watcher);
        }
    }

    /// In whose name this very connection writes for its session: nobody's, if the log doesn't know the session.
    pub(crate) fn writer(&self, id: SessionId, watcher: WatcherId) -> Result<Option<SessionId>, Refusal> {
        let sessions = self.sessions.lock();
        match (sessions.may_write(id, watcher), &sessions.local) {
            (Err(Refusal::SessionMoved), Some(local)) => local.writer(id, watcher),
            (known, _) => known.map(|()| Some(id)),
        }
    }

    /// What makes the session of this very connection known to all, if only this node knows it and nothing is under way for that.
    pub(crate) fn upgrade(&self, id: SessionId, watcher: WatcherId) -> Option<Request> {
        self.sessions.lock().local.as_mut()?.upgrade(id, watcher)
    }

    /// What [`State::upgrade`] began came to nothing, as far as is known.
    pub(crate) fn keep_here(&self, id: SessionId) {
        if let Some(local) = &mut self.sessions.lock().local {
            local.keep(id);
        }
    }

    /// Ends a session that only this node knows; false if it is none.
    pub(crate) fn end_here(&self, id: SessionId) -> bool {
        let ended = self.sessions.lock().local.as_mut().and_then(|local| local.end(id));
        let is_local = ended.is_some();
        ended.flatten().into_iter().for_each(|attachment| self.watches.lock().forget(attachment.watcher));
        is_local
    }

    /// Ends the sessions that only this node knows and whose time is up. None is, if the node `stood_still` and could hear of nobody.
    pub(crate) fn expire_here(&self, stood_still: bool) {
        let now_ms = self.clock.monotonic_ms();
        let expired = match &mut self.sessions.lock().local {
            None => return,
            Some(local) if stood_still => return local.excuse(now_ms),
            Some(local) => local.expire(now_ms),
        };
        for (id, attachment) in expired {
            tracing::info!(session = %id, "the local session expired");
            attachment.into_iter().for_each(|attachment| self.watches.lock().forget(attachment.watcher));
        }
    }

    /// Says that a session was heard of now.
    pub(crate) fn touch(&self, id: SessionId) {
        self.sessions.lock().touch(id, self.clock.monotonic_ms());
    }

    /// Says that a closeSession is proposed: the session takes no connection any more.
    pub(crate) fn mark_closing(&self, id: SessionId) {
        self.sessions.lock().mark_closing(id);
    }

    /// Another node heard of these sessions.
    pub(crate) fn heard_of(&self, sessions: impl IntoIterator<Item = SessionId>, owner: Owner) {
        let now = self.clock.monotonic_ms();
        let mut tracked = self.sessions.lock();
        for id in sessions {
            tracked.heard_of(id, owner, now);
        }
    }

    /// Whether another node may speak for a session.
    pub(crate) fn claim(&self, id: SessionId, owner: Owner) -> bool {
        self.sessions.lock().claim(id, owner)
    }

    /// The sessions with a connection here that were heard of since this was last asked.
    pub(crate) fn take_heard_of(&self) -> Vec<SessionId> {
        self.sessions.lock().take_heard_of(self.clock.monotonic_ms())
    }

    /// The leader is another one, or may not have got the last reports: all is reported anew.
    pub(crate) fn forget_reports(&self) {
        self.sessions.lock().forget_reports();
    }

    /// This node leads no more, and what it proposed may be lost: no session is about to end on that account.
    pub(crate) fn forget_proposals(&self) {
        self.sessions.lock().forget_proposals();
    }

    /// This node leads: every session has its full timeout from now on.
    /// The own sessions of the former leader count from this node's last contact with it, which `former_leader` gives with its id.
    pub(crate) fn give_time(&self, former_leader: Option<(i32, u64)>) {
        let (mut sessions, now_ms) = (self.sessions.lock(), self.clock.monotonic_ms());
        sessions.give_time(now_ms);
        if let Some((node, contact_ms)) = former_leader {
            sessions.count_from(node, contact_ms, now_ms);
        }
    }

    /// The sessions of other nodes whose timeout has passed; they are marked as closing. If this node `stood_still`, they get a new timeout.
    pub(crate) fn expired_of_nodes(&self, stood_still: bool) -> Vec<SessionId> {
        self.sessions.lock().expired_of_nodes(self.clock.monotonic_ms(), stood_still)
    }

    /// This node stood still and could hear of nobody.
    pub(crate) fn excuse(&self) {
        self.sessions.lock().excuse(self.clock.monotonic_ms());
    }

    /// The sessions whose time is up; they are marked as closing.
    pub(crate) fn expired(&self) -> Vec<SessionId> {
        self.sessions.lock().expired(self.clock.monotonic_ms())
    }

    /// The nodes that have sessions of their own, which live and die with their processes.
    pub(crate) fn nodes(&self) -> Vec<i32> {
        self.sessions.lock().nodes()
    }

    /// Whether a node has the first session that its process opened for itself.
    pub(crate) fn has_first_of_run(&self, node: i32) -> bool {
        self.sessions.lock().has_first_of_run(node)
    }

    /// A node's process is gone: its own sessions are marked as closing and handed out.
    pub(crate) fn lost_node(&self, node: i32) -> Vec<SessionId> {
        self.sessions.lock().lost_node(node)
    }

    /// Tells connections that this node can't serve them any more, but for the sessions that `stays` names.
    pub(crate) fn let_clients_go(&self, stays: impl Fn(SessionId) -> bool) {
        let sessions = self.sessions.lock();
        let local = sessions.local.iter().flat_map(|local| local.tracked().attachments());
        for (id, attachment) in sessions.attachments().chain(local) {
            if !stays(id) {
                attachment.subscriber.closed(Closed::NodeStopping);
            }
        }
    }

    /// The sessions of clients by the time of their bucket (`dump`).
    pub(crate) fn sessions_by_expiry(&self) -> Vec<(u64, Vec<SessionId>)> {
        self.sessions.lock().by_expiry().collect()
    }

    /// The same of those that only this node knows; `None` if it keeps none.
    pub(crate) fn local_sessions_by_expiry(&self) -> Option<Vec<(u64, Vec<SessionId>)>> {
        Some(self.sessions.lock().local.as_ref()?.tracked().by_expiry().collect())
    }

    /// The watch table.
    pub(crate) fn with_watches<R>(&self, look: impl FnOnce(&Watches) -> R) -> R {
        look(&self.watches.lock())
    }
}
