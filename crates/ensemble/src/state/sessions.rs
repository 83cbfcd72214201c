//! The session tracker: open sessions, their expiry times, and their connections.
//!
//! Invariants: a session is tracked exactly while the tree contains it. Expiry only proposes a closeSession, so a session ends by
//! a transaction and never by a clock alone. Liveness costs a connection one atomic store per packet, to its own field, which is
//! read only when needed. The expiry scan visits a session once per timeout period.
//! Tested in `crates/zookeeper/tests/it/sessions.rs`.
use crate::state::local::LocalSessions;
use crate::state::outcome::Refusal;
use crate::state::session_ids::{is_first_of_run, is_of_a_client, login_expiry_ms, opened_by};
use crate::state::subscriber::{Closed, Subscriber};
use crate::state::watches::WatcherId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tree::{DenseMap, SessionId};

/// An incarnation of another node, which may hold a session's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    pub(crate) node: i32,
    pub(crate) incarnation: i64,
}

/// The connection that a session is attached to.
#[derive(Clone)]
pub(crate) struct Attachment {
    /// Its ID in the watch table.
    pub(crate) watcher: WatcherId,
    /// Receives watch events and the close notification.
    pub(crate) subscriber: Arc<dyn Subscriber>,
}

/// The owner of a session.
enum SessionHolder {
    /// No known owner.
    None,
    /// A connection of this node.
    Local(Attachment),
    /// Another node, as far as the leader knows.
    Remote(Owner),
}

struct Tracked {
    timeout_ms: u32,
    closing: bool,
    /// Its local connection closed after the last report.
    has_left: bool,
    /// The expiry bucket in which the session is checked next.
    bucket_ms: u64,
    /// The last activity from any source but the attached connection, which tracks its own.
    touched_ms: u64,
    holder: SessionHolder,
    /// The last activity that was reported to the leader.
    reported_ms: u64,
}

impl Tracked {
    fn attachment(&self) -> Option<&Attachment> {
        match &self.holder {
            SessionHolder::Local(attachment) => Some(attachment),
            SessionHolder::None | SessionHolder::Remote(_) => None,
        }
    }

    /// The time of the session's last activity.
    fn last_contact_ms(&self) -> u64 {
        self.touched_ms.max(self.attachment().map_or(0, |attachment| attachment.subscriber.last_contact_ms()))
    }

    /// Records activity at `now_ms` (monotonic).
    fn touch(&mut self, now_ms: u64) {
        self.touched_ms = self.touched_ms.max(now_ms);
    }

    /// Changes the session's owner, keeping the last activity of the previous connection.
    fn set_holder(&mut self, holder: SessionHolder) -> Option<Attachment> {
        self.touched_ms = self.last_contact_ms();
        std::mem::replace(&mut self.holder, holder).into_attachment()
    }

    fn is_attached_to(&self, watcher: WatcherId) -> bool {
        self.attachment().is_some_and(|attachment| attachment.watcher == watcher)
    }

    /// How long the session may be inactive. Another node may keep serving it for one lease after its last report to the leader.
    /// That report can be later than the client's last packet by the ping interval, a third of the timeout. This matters for
    /// short timeouts.
    fn time_limit_ms(&self, lease_ms: u64) -> u64 {
        let timeout_ms = self.timeout_ms();
        match self.holder {
            SessionHolder::Remote(_) => timeout_ms.max(timeout_ms / 3 + lease_ms),
            SessionHolder::None | SessionHolder::Local(_) => timeout_ms,
        }
    }

    fn timeout_ms(&self) -> u64 {
        u64::from(self.timeout_ms)
    }
}

impl SessionHolder {
    fn into_attachment(self) -> Option<Attachment> {
        match self {
            SessionHolder::Local(attachment) => Some(attachment),
            SessionHolder::None | SessionHolder::Remote(_) => None,
        }
    }
}

/// The session tracker.
pub(crate) struct Sessions {
    tick_ms: u64,
    /// How long a node may serve its clients without contact with the leader.
    pub(crate) lease_ms: u64,
    tracked: DenseMap<SessionId, Tracked>,
    /// The internal sessions, by node.
    of_nodes: BTreeMap<i32, BTreeSet<SessionId>>,
    /// The number of sessions of console logins.
    logins: usize,
    buckets: BTreeMap<u64, BTreeSet<SessionId>>,
    /// The local sessions, if they are enabled.
    pub(crate) local: Option<Box<LocalSessions>>,
}

impl Sessions {
    /// An empty tracker that expires sessions at multiples of the tick.
    pub(crate) fn new(tick_ms: u64) -> Sessions {
        Sessions {
            tick_ms: tick_ms.max(1),
            lease_ms: 0,
            tracked: DenseMap::new(),
            of_nodes: BTreeMap::new(),
            logins: 0,
            buckets: BTreeMap::new(),
            local: None,
        }
    }

    /// Starts tracking a session, or changes the timeout of a tracked one. The full timeout starts now.
    pub(crate) fn track(&mut self, id: SessionId, timeout_ms: u64, now_ms: u64) {
        let bucket_ms = self.bucket(now_ms + timeout_ms);
        // The protocol encodes a timeout as a 32-bit integer.
        let timeout_ms = u32::try_from(timeout_ms).unwrap_or(u32::MAX);
        if let Some(tracked) = self.tracked.get_mut(&id) {
            // The session keeps its owner.
            tracked.timeout_ms = timeout_ms;
            let before_ms = std::mem::replace(&mut tracked.bucket_ms, bucket_ms);
            self.leave_bucket(id, before_ms);
            self.buckets.entry(bucket_ms).or_default().insert(id);
            return;
        }
        // An upgraded local session keeps its connection.
        let attachment = self.local.as_mut().and_then(|local| local.hand_over(id));
        let tracked = Tracked {
            timeout_ms,
            closing: false,
            has_left: false,
            bucket_ms,
            touched_ms: now_ms,
            holder: attachment.map_or(SessionHolder::None, SessionHolder::Local),
            reported_ms: 0,
        };
        self.tracked.insert(id, tracked);
        self.logins += usize::from(login_expiry_ms(id).is_some());
        self.buckets.entry(bucket_ms).or_default().insert(id);
        if let Some(node) = opened_by(id) {
            self.of_nodes.entry(node).or_default().insert(id);
        }
    }

    /// The nodes that have internal sessions, which end with the node's process.
    pub(crate) fn nodes(&self) -> Vec<i32> {
        self.of_nodes.keys().copied().collect()
    }

    /// Whether the first internal session of a node's process is open.
    pub(crate) fn has_first_of_run(&self, node: i32) -> bool {
        let first = self.of_nodes.get(&node).and_then(BTreeSet::first);
        first.is_some_and(|id| is_first_of_run(*id))
    }

    /// Marks the internal sessions of a dead node as closing and returns them.
    pub(crate) fn lost_node(&mut self, node: i32) -> Vec<SessionId> {
        let own = self.of_nodes.get(&node).into_iter().flatten();
        let mut lost = Vec::new();
        for id in own {
            if let Some(tracked) = self.tracked.get_mut(id).filter(|tracked| !tracked.closing) {
                tracked.closing = true;
                lost.push(*id);
            }
        }
        lost
    }

    /// Resets the timeout of every session, because a new leader knows neither their last activity nor their owners.
    pub(crate) fn renew_all_sessions(&mut self, now_ms: u64) {
        self.buckets.clear();
        for (id, tracked) in self.tracked.iter_mut() {
            tracked.touch(now_ms);
            if let SessionHolder::Remote(_) = tracked.holder {
                tracked.holder = SessionHolder::None;
            }
            tracked.closing = false;
            tracked.bucket_ms = ((now_ms + tracked.timeout_ms()) / self.tick_ms + 1) * self.tick_ms;
            self.buckets.entry(tracked.bucket_ms).or_default().insert(*id);
        }
    }

    /// Lets a node's own sessions count as last heard of at an earlier time. At least half of their timeout is left, because the node may
    /// have been in contact with others for longer than with this one.
    pub(crate) fn count_from(&mut self, node: i32, last_contact_ms: u64, now_ms: u64) {
        for id in self.of_nodes.get(&node).into_iter().flatten() {
            if let Some(tracked) = self.tracked.get_mut(id) {
                let half_ms = tracked.timeout_ms().max(self.tick_ms) / 2;
                tracked.touched_ms = last_contact_ms.clamp(now_ms.saturating_sub(half_ms), now_ms);
            }
        }
    }

    /// The sessions of other nodes whose timeout has passed, without the rounding to ticks: partitions wait for these to fail over. They are
    /// marked as closing. If this node `was_paused`, they get a new timeout instead. A timeout is at least a tick, which has four heartbeats.
    pub(crate) fn expired_of_nodes(&mut self, now_ms: u64, was_paused: bool) -> Vec<SessionId> {
        let mut expired = Vec::new();
        for id in self.of_nodes.values().flatten() {
            let is_open = |tracked: &&mut Tracked| !tracked.closing && tracked.attachment().is_none();
            let Some(tracked) = self.tracked.get_mut(id).filter(is_open) else { continue };
            if was_paused {
                tracked.touch(now_ms);
            } else if tracked.last_contact_ms() + tracked.timeout_ms().max(self.tick_ms) <= now_ms {
                tracked.closing = true;
                expired.push(*id);
            }
        }
        expired
    }

    /// Resets all timeouts after a process pause, during which no heartbeats could arrive.
    pub(crate) fn extend_after_pause(&mut self, now_ms: u64) {
        for tracked in self.tracked.values_mut() {
            tracked.touch(now_ms);
        }
    }

    /// Clears the closing marks after a loss of leadership, because the proposals may be lost.
    pub(crate) fn forget_proposals(&mut self) {
        for tracked in self.tracked.values_mut() {
            tracked.closing = false;
        }
    }

    /// Records activity reported by another node. It keeps the session alive regardless of the owner: ownership is checked only
    /// for writes, as in ZooKeeper (`LearnerHandler`).
    pub(crate) fn touch_sessions(&mut self, id: SessionId, owner: Owner, now_ms: u64) {
        self.claim(id, owner);
        self.touch(id, now_ms);
    }

    /// Records activity on a session.
    pub(crate) fn touch(&mut self, id: SessionId, now_ms: u64) {
        if let Some(tracked) = self.tracked.get_mut(&id) {
            tracked.touch(now_ms);
        }
    }

    /// Whether another node may act as the session's owner: it already is, or there was no owner
    /// (`SessionTrackerImpl.checkSession`).
    pub(crate) fn claim(&mut self, id: SessionId, owner: Owner) -> bool {
        match self.tracked.get_mut(&id) {
            Some(tracked) => match tracked.holder {
                SessionHolder::Local(_) => false,
                SessionHolder::Remote(known) => known == owner,
                SessionHolder::None => {
                    tracked.holder = SessionHolder::Remote(owner);
                    true
                }
            },
            // The session's transaction is committed but not yet applied here, or the session has ended. Validation against the
            // tree decides.
            None => true,
        }
    }

    /// Records that another node attached a connection to a session. A local connection loses the session.
    pub(crate) fn attach_remote(&mut self, id: SessionId, owner: Owner, now_ms: u64) -> Option<Attachment> {
        let tracked = self.tracked.get_mut(&id)?;
        tracked.touch(now_ms);
        tracked.set_holder(SessionHolder::Remote(owner))
    }

    /// The sessions, connected here now or recently, that were active since the last call.
    pub(crate) fn take_touched_sessions(&mut self, now_ms: u64) -> Vec<SessionId> {
        let mut touched = Vec::new();
        for (id, tracked) in self.tracked.iter_mut() {
            if !std::mem::take(&mut tracked.has_left) && tracked.attachment().is_none() {
                continue;
            }
            let last_contact_ms = tracked.last_contact_ms();
            // A session that was inactive for a whole timeout is left out, even from a full report.
            if last_contact_ms > tracked.reported_ms && last_contact_ms + tracked.timeout_ms() > now_ms {
                tracked.reported_ms = last_contact_ms;
                touched.push(*id);
            }
        }
        touched.sort_unstable();
        touched
    }

    /// Makes the next report include all connected sessions, because the leader changed.
    pub(crate) fn forget_reports(&mut self) {
        for tracked in self.tracked.values_mut() {
            tracked.reported_ms = 0;
            // A disconnected client may have moved to another node since.
            tracked.has_left = false;
        }
    }

    /// Tracks exactly the sessions of a tree that replaced the previous one, and notifies the existing connections.
    pub(crate) fn reset(&mut self, sessions: impl Iterator<Item = (SessionId, u64)>, now_ms: u64) {
        self.buckets.clear();
        self.of_nodes.clear();
        self.logins = 0;
        for (_, tracked) in self.tracked.drain() {
            if let SessionHolder::Local(attachment) = tracked.holder {
                attachment.subscriber.closed(Closed::NodeStopping);
            }
        }
        // Local sessions stay open, but their connections have lost their watches too.
        for (_, attachment) in self.local.iter().flat_map(|local| local.tracked().attachments()) {
            attachment.subscriber.closed(Closed::NodeStopping);
        }
        for (id, timeout_ms) in sessions {
            self.track(id, timeout_ms, now_ms);
        }
    }

    /// Attaches a connection to a session, after the leader has agreed, and returns the previous connection, if any. Returns
    /// `None` if the session has ended.
    pub(crate) fn attach(
        &mut self,
        id: SessionId,
        to: Attachment,
        now_ms: u64,
    ) -> Option<Option<Attachment>> {
        let tracked = self.tracked.get_mut(&id)?;
        tracked.touch(now_ms);
        // The leader confirmed that the session is open, so any proposal to close it was lost.
        tracked.closing = false;
        tracked.reported_ms = 0;
        Some(tracked.set_holder(SessionHolder::Local(to)))
    }

    /// Forgets the connection, if the session is still attached to it.
    pub(crate) fn detach(&mut self, id: SessionId, watcher: WatcherId) {
        match (self.tracked.get_mut(&id), &mut self.local) {
            (Some(tracked), _) if tracked.is_attached_to(watcher) => {
                tracked.set_holder(SessionHolder::None);
                tracked.has_left = true;
            }
            (None, Some(local)) => local.detach(id, watcher),
            _ => {}
        }
    }

    /// Checks that this connection may write for the session.
    pub(crate) fn may_write(&self, id: SessionId, watcher: WatcherId) -> Result<(), Refusal> {
        let attachment = self.tracked.get(&id).and_then(Tracked::attachment);
        match attachment.filter(|attachment| attachment.watcher == watcher) {
            None => Err(Refusal::SessionMoved),
            Some(attachment) if !attachment.subscriber.is_served() => Err(Refusal::NotServing),
            Some(_) => Ok(()),
        }
    }

    /// Detaches and returns the session's local connection, if it has one.
    pub(crate) fn take_attachment(&mut self, id: SessionId) -> Option<Attachment> {
        let tracked = self.tracked.get_mut(&id).filter(|tracked| tracked.attachment().is_some())?;
        tracked.set_holder(SessionHolder::None)
    }

    /// Records that a closeSession is proposed, after which no connection can attach to the session.
    pub(crate) fn mark_closing(&mut self, id: SessionId) {
        if let Some(tracked) = self.tracked.get_mut(&id) {
            tracked.closing = true;
        }
    }

    /// Removes a closed session and notifies its connection.
    pub(crate) fn end(&mut self, id: SessionId) -> Option<Attachment> {
        let attachment = self.forget(id);
        if let Some(attachment) = &attachment {
            attachment.subscriber.closed(Closed::SessionEnded);
        }
        attachment
    }

    /// Removes a session without notifying its connection.
    pub(crate) fn forget(&mut self, id: SessionId) -> Option<Attachment> {
        let tracked = self.tracked.remove(&id)?;
        self.logins -= usize::from(login_expiry_ms(id).is_some());
        if let Some(node) = opened_by(id)
            && let Some(own) = self.of_nodes.get_mut(&node)
        {
            own.remove(&id);
            if own.is_empty() {
                self.of_nodes.remove(&node);
            }
        }
        self.leave_bucket(id, tracked.bucket_ms);
        tracked.holder.into_attachment()
    }

    /// Returns the expired sessions and marks them as closing. Sessions with recent activity move to a later bucket.
    pub(crate) fn expired(&mut self, now_ms: u64) -> Vec<SessionId> {
        let mut expired = Vec::new();
        while let Some(entry) = self.buckets.first_entry()
            && *entry.key() <= now_ms
        {
            for id in entry.remove() {
                let Some(tracked) = self.tracked.get_mut(&id) else { continue };
                let deadline = tracked.last_contact_ms() + tracked.time_limit_ms(self.lease_ms);
                let bucket_ms = (deadline / self.tick_ms + 1) * self.tick_ms;
                if bucket_ms <= now_ms && !tracked.closing {
                    tracked.closing = true;
                    expired.push(id);
                }
                // A closing session stays tracked until its transaction is applied. It is checked again in case the proposal was
                // lost in a leader change.
                let next = bucket_ms.max(now_ms + self.tick_ms);
                tracked.bucket_ms = next;
                self.buckets.entry(next).or_default().insert(id);
            }
        }
        expired
    }

    /// The number of client sessions.
    pub(crate) fn of_clients(&self) -> usize {
        self.tracked.len() - self.logins - self.of_nodes.values().map(BTreeSet::len).sum::<usize>()
    }

    /// Client sessions by expiry bucket (`dump`).
    pub(crate) fn by_expiry(&self) -> impl Iterator<Item = (u64, Vec<SessionId>)> {
        self.buckets.iter().filter_map(|(at, ids)| {
            let ids: Vec<SessionId> = ids.iter().copied().filter(|id| is_of_a_client(*id)).collect();
            (!ids.is_empty()).then_some((*at, ids))
        })
    }

    /// All locally connected sessions, for notifying them when the node cannot serve.
    pub(crate) fn attachments(&self) -> impl Iterator<Item = (SessionId, &Attachment)> {
        self.tracked.iter().filter_map(|(id, tracked)| Some((*id, tracked.attachment()?)))
    }

    /// Removes a session from its bucket.
    fn leave_bucket(&mut self, id: SessionId, bucket_ms: u64) {
        if let Some(ids) = self.buckets.get_mut(&bucket_ms) {
            ids.remove(&id);
            if ids.is_empty() {
                self.buckets.remove(&bucket_ms);
            }
        }
    }

    fn bucket(&self, at_ms: u64) -> u64 {
        (at_ms / self.tick_ms + 1) * self.tick_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::subscriber::{Identities, WatchEvent};
    use std::sync::atomic::{AtomicU64, Ordering};

    #[test]
    fn zk_3_21_expiry_is_rounded_up_to_the_next_tick() {
        let mut sessions = Sessions::new(100);
        sessions.track(SessionId(1), 250, 10);
        assert!(sessions.expired(299).is_empty());
        assert_eq!(sessions.expired(300), [SessionId(1)]);
        assert!(sessions.expired(400).is_empty(), "it is proposed once");
    }

    #[test]
    fn pings_keep_a_session_alive_regardless_of_its_owner() {
        let (before, now_at) = (Owner { node: 2, incarnation: 1 }, Owner { node: 3, incarnation: 1 });
        let mut sessions = Sessions::new(100);
        sessions.track(SessionId(1), 200, 0);
        sessions.attach_remote(SessionId(1), now_at, 0);
        // An attach request that was sent earlier but arrived later.
        sessions.attach_remote(SessionId(1), before, 10);
        for now in (50..2_000).step_by(50) {
            sessions.touch_sessions(SessionId(1), now_at, now);
            assert!(sessions.expired(now).is_empty(), "at {now}");
        }
    }

    #[test]
    fn an_active_session_does_not_expire() {
        let mut sessions = Sessions::new(100);
        sessions.track(SessionId(1), 200, 0);
        for now in (0..2_000).step_by(150) {
            sessions.touch(SessionId(1), now);
            assert!(sessions.expired(now).is_empty(), "at {now}");
        }
        assert_eq!(sessions.expired(10_000), [SessionId(1)]);
    }

    /// A connection whose client was last active at this time.
    struct Contact(AtomicU64);

    impl Subscriber for Contact {
        fn identities(&self) -> Identities {
            Identities::default()
        }

        fn last_contact_ms(&self) -> u64 {
            self.0.load(Ordering::Relaxed)
        }

        fn event(&self, _: &WatchEvent) {}

        fn closed(&self, _: Closed) {}
    }

    #[test]
    fn activity_on_a_connection_counts_after_it_closes() {
        let mut sessions = Sessions::new(100);
        sessions.track(SessionId(1), 200, 0);
        let contact = Arc::new(Contact(AtomicU64::new(0)));
        let attachment = Attachment { watcher: WatcherId(1), subscriber: contact.clone() };
        assert!(sessions.attach(SessionId(1), attachment, 0).is_some_and(|before| before.is_none()));
        contact.0.store(1_000, Ordering::Relaxed);
        assert!(sessions.expired(1_100).is_empty());
        assert_eq!(sessions.take_touched_sessions(1_100), [SessionId(1)]);
        assert!(sessions.take_touched_sessions(1_100).is_empty(), "nothing new");
        contact.0.store(1_150, Ordering::Relaxed);
        sessions.detach(SessionId(1), WatcherId(1));
        assert!(sessions.expired(1_300).is_empty(), "1150 + 200, rounded up to 1400");
        assert_eq!(sessions.expired(1_400), [SessionId(1)]);
    }

    #[test]
    fn the_last_activity_of_a_closed_connection_is_reported() {
        let mut sessions = Sessions::new(100);
        sessions.track(SessionId(1), 1_000, 0);
        let contact = Arc::new(Contact(AtomicU64::new(0)));
        let attachment = Attachment { watcher: WatcherId(1), subscriber: contact.clone() };
        assert!(sessions.attach(SessionId(1), attachment, 10).is_some());
        assert_eq!(sessions.take_touched_sessions(20), [SessionId(1)]);
        contact.0.store(300, Ordering::Relaxed);
        sessions.detach(SessionId(1), WatcherId(1));
        assert_eq!(sessions.take_touched_sessions(310), [SessionId(1)]);
        assert!(sessions.take_touched_sessions(320).is_empty(), "nothing new");
    }

    #[test]
    fn a_silent_former_leader_loses_its_session_one_timeout_after_the_last_contact() {
        let [former, follower] = [1, 2].map(|node| crate::state::own_session_id(node, 1));
        let mut sessions = Sessions::new(2_000);
        [former, follower].into_iter().for_each(|id| sessions.track(id, 6_000, 0));
        sessions.renew_all_sessions(12_500);
        sessions.count_from(1, 10_000, 12_500);
        assert_eq!(sessions.expired_of_nodes(15_999, false), []);
        assert_eq!(sessions.expired_of_nodes(16_000, false), [former]);
        assert_eq!(sessions.expired_of_nodes(18_500, true), [], "a paused leader received no heartbeats");
        assert_eq!(sessions.expired_of_nodes(24_500, false), [follower]);
    }

    #[test]
    fn a_session_inactive_for_its_timeout_is_not_reported_again() {
        let mut sessions = Sessions::new(100);
        sessions.track(SessionId(1), 200, 0);
        let subscriber = Arc::new(Contact(AtomicU64::new(50)));
        assert!(sessions.attach(SessionId(1), Attachment { watcher: WatcherId(1), subscriber }, 0).is_some());
        assert_eq!(sessions.take_touched_sessions(60), [SessionId(1)]);
        sessions.forget_reports();
        assert_eq!(sessions.take_touched_sessions(100), [SessionId(1)], "the leader may not have got it");
        sessions.forget_reports();
        assert!(sessions.take_touched_sessions(260).is_empty());
    }

    #[test]
    fn a_session_outlives_the_lease_of_the_node_that_serves_it() {
        let mut sessions = Sessions::new(100);
        sessions.lease_ms = 190;
        sessions.track(SessionId(1), 200, 0);
        sessions.touch_sessions(SessionId(1), Owner { node: 2, incarnation: 1 }, 60);
        assert!(sessions.expired(300).is_empty(), "60 + 66 + 190, rounded up to 400");
        assert_eq!(sessions.expired(400), [SessionId(1)]);
    }

    #[test]
    fn a_changed_timeout_starts_now_and_keeps_the_connection() {
        let mut sessions = Sessions::new(100);
        sessions.track(SessionId(1), 200, 0);
        let subscriber = Arc::new(Contact(AtomicU64::new(0)));
        assert!(sessions.attach(SessionId(1), Attachment { watcher: WatcherId(1), subscriber }, 0).is_some());
        sessions.track(SessionId(1), 1_000, 0);
        assert_eq!(sessions.may_write(SessionId(1), WatcherId(1)), Ok(()));
        assert!(sessions.expired(1_000).is_empty());
        assert_eq!(sessions.expired(1_100), [SessionId(1)]);
    }

    #[test]
    fn an_ended_session_leaves_no_bucket() {
        let mut sessions = Sessions::new(100);
        sessions.track(SessionId(1), 200, 0);
        sessions.track(SessionId(2), 200, 0);
        sessions.end(SessionId(1));
        assert_eq!(sessions.buckets.values().flatten().count(), 1);
        sessions.end(SessionId(2));
        assert!(sessions.buckets.is_empty() && sessions.tracked.is_empty());
    }

    #[test]
    fn internal_sessions_are_not_counted_as_clients() {
        let (client, own) = (SessionId((1 << 56) | (1 << 40)), SessionId((1 << 56) | 1));
        let mut sessions = Sessions::new(100);
        sessions.track(own, 200, 0);
        assert!(sessions.of_clients() == 0 && sessions.by_expiry().next().is_none());
        sessions.track(client, 200, 0);
        assert_eq!(
            (sessions.of_clients(), sessions.by_expiry().collect::<Vec<_>>()),
            (1, vec![(300, vec![client])])
        );
    }
}
