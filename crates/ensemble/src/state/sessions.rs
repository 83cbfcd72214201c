//! Which sessions live, until when, and which connection each is attached to.
//!
//! Invariants: a session is here exactly while the tree has it; expiry only proposes a closeSession, so that a session ends
//! by a transaction and never by a clock alone; being alive costs a connection one atomic store per packet, in itself: it is asked
//! only when the answer matters; the expiry scan looks at a session once per its timeout and not at all between.
use crate::state::local::LocalSessions;
use crate::state::outcome::Refusal;
use crate::state::session_ids::{is_first_of_run, is_of_a_node, opened_by};
use crate::state::subscriber::{Closed, Subscriber};
use crate::state::watches::WatcherId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tree::{DenseMap, SessionId};

/// A run of another node, to whose connection a session may be attached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    /// The node.
    pub(crate) node: i32,
    /// Its run.
    pub(crate) incarnation: i64,
}

/// The connection that a session is attached to.
#[derive(Clone)]
pub(crate) struct Attachment {
    /// Its place in the watch table.
    pub(crate) watcher: WatcherId,
    /// Where events and the end go.
    pub(crate) subscriber: Arc<dyn Subscriber>,
}

/// Who speaks for a session.
enum Voice {
    /// Nobody, as far as is known here.
    None,
    /// A connection of this node.
    Here(Attachment),
    /// Another node, as far as the leader knows.
    Elsewhere(Owner),
}

struct Tracked {
    timeout_ms: u32,
    closing: bool,
    /// Its connection here ended after the last report.
    has_left: bool,
    /// The bucket in which the session is looked at next.
    bucket_ms: u64,
    /// When it was last heard of by others than the connection that it is attached to now, which knows for itself.
    touched_ms: u64,
    voice: Voice,
    /// When the session was last heard of, as the leader was told.
    reported_ms: u64,
}

impl Tracked {
    fn attachment(&self) -> Option<&Attachment> {
        match &self.voice {
            Voice::Here(attachment) => Some(attachment),
            Voice::None | Voice::Elsewhere(_) => None,
        }
    }

    /// When the session was last heard of.
    fn heard_ms(&self) -> u64 {
        self.touched_ms.max(self.attachment().map_or(0, |attachment| attachment.subscriber.heard_ms()))
    }

    /// Says that the session was heard of now (monotonic milliseconds).
    fn touch(&mut self, now_ms: u64) {
        self.touched_ms = self.touched_ms.max(now_ms);
    }

    /// Gives the session another voice; what the connection before heard is remembered.
    fn give_voice(&mut self, voice: Voice) -> Option<Attachment> {
        self.touched_ms = self.heard_ms();
        std::mem::replace(&mut self.voice, voice).into_attachment()
    }

    fn is_attached_to(&self, watcher: WatcherId) -> bool {
        self.attachment().is_some_and(|attachment| attachment.watcher == watcher)
    }

    /// How long it may be silent. The node that serves it may do so for the time of a lease since it was last heard of, which may be as much
    /// later than the client's last word as clients are silent between two pings: a third of their timeout. That matters to short timeouts.
    fn time_limit_ms(&self, lease_ms: u64) -> u64 {
        let timeout_ms = self.timeout_ms();
        match self.voice {
            Voice::Elsewhere(_) => timeout_ms.max(timeout_ms / 3 + lease_ms),
            Voice::None | Voice::Here(_) => timeout_ms,
        }
    }

    fn timeout_ms(&self) -> u64 {
        u64::from(self.timeout_ms)
    }
}

impl Voice {
    fn into_attachment(self) -> Option<Attachment> {
        match self {
            Voice::Here(attachment) => Some(attachment),
            Voice::None | Voice::Elsewhere(_) => None,
        }
    }
}

/// The tracker.
pub(crate) struct Sessions {
    tick_ms: u64,
    /// For how long a node that the leader doesn't hear of may serve its clients.
    pub(crate) lease_ms: u64,
    tracked: DenseMap<SessionId, Tracked>,
    /// The sessions that nodes opened for themselves, by node.
    of_nodes: BTreeMap<i32, BTreeSet<SessionId>>,
    buckets: BTreeMap<u64, BTreeSet<SessionId>>,
    /// The sessions that no other node knows, if this node keeps any.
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
            buckets: BTreeMap::new(),
            local: None,
        }
    }

    /// Begins to track a session, or gives one that is tracked another timeout: the full one from now on.
    pub(crate) fn track(&mut self, id: SessionId, timeout_ms: u64, now_ms: u64) {
        let bucket_ms = self.bucket(now_ms + timeout_ms);
        // A timeout is an int of the protocol.
        let timeout_ms = u32::try_from(timeout_ms).unwrap_or(u32::MAX);
        if let Some(tracked) = self.tracked.get_mut(&id) {
            // Whoever speaks for the session still does.
            tracked.timeout_ms = timeout_ms;
            let before_ms = std::mem::replace(&mut tracked.bucket_ms, bucket_ms);
            self.leave_bucket(id, before_ms);
            self.buckets.entry(bucket_ms).or_default().insert(id);
            return;
        }
        // A session that was this node's own affair so far keeps its connection.
        let attachment = self.local.as_mut().and_then(|local| local.hand_over(id));
        let tracked = Tracked {
            timeout_ms,
            closing: false,
            has_left: false,
            bucket_ms,
            touched_ms: now_ms,
            voice: attachment.map_or(Voice::None, Voice::Here),
            reported_ms: 0,
        };
        self.tracked.insert(id, tracked);
        self.buckets.entry(bucket_ms).or_default().insert(id);
        if let Some(node) = opened_by(id) {
            self.of_nodes.entry(node).or_default().insert(id);
        }
    }

    /// The nodes that have sessions of their own, which live and die with their processes.
    pub(crate) fn nodes(&self) -> Vec<i32> {
        self.of_nodes.keys().copied().collect()
    }

    /// Whether a node has the first session that its process opened for itself.
    pub(crate) fn has_first_of_run(&self, node: i32) -> bool {
        let first = self.of_nodes.get(&node).and_then(BTreeSet::first);
        first.is_some_and(|id| is_first_of_run(*id))
    }

    /// A node's process is gone: its own sessions are marked as closing and handed out.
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

    /// Gives every session its full timeout from now on: a new leader knows neither when they were heard of nor by whom.
    pub(crate) fn give_time(&mut self, now_ms: u64) {
        self.buckets.clear();
        for (id, tracked) in self.tracked.iter_mut() {
            tracked.touch(now_ms);
            if let Voice::Elsewhere(_) = tracked.voice {
                tracked.voice = Voice::None;
            }
            tracked.closing = false;
            tracked.bucket_ms = ((now_ms + tracked.timeout_ms()) / self.tick_ms + 1) * self.tick_ms;
            self.buckets.entry(tracked.bucket_ms).or_default().insert(*id);
        }
    }

    /// Lets a node's own sessions count as last heard of at an earlier time. At least half of their timeout is left, because the node may
    /// have been in contact with others for longer than with this one.
    pub(crate) fn count_from(&mut self, node: i32, heard_ms: u64, now_ms: u64) {
        for id in self.of_nodes.get(&node).into_iter().flatten() {
            if let Some(tracked) = self.tracked.get_mut(id) {
                let half_ms = tracked.timeout_ms().max(self.tick_ms) / 2;
                tracked.touched_ms = heard_ms.clamp(now_ms.saturating_sub(half_ms), now_ms);
            }
        }
    }

    /// The sessions of other nodes whose timeout has passed, without the rounding to ticks: partitions wait for these to fail over. They are
    /// marked as closing. If this node `stood_still`, they get a new timeout instead. A timeout is at least a tick, which has four heartbeats.
    pub(crate) fn expired_of_nodes(&mut self, now_ms: u64, stood_still: bool) -> Vec<SessionId> {
        let mut expired = Vec::new();
        for id in self.of_nodes.values().flatten() {
            let is_open = |tracked: &&mut Tracked| !tracked.closing && tracked.attachment().is_none();
            let Some(tracked) = self.tracked.get_mut(id).filter(is_open) else { continue };
            if stood_still {
                tracked.touch(now_ms);
            } else if tracked.heard_ms() + tracked.timeout_ms().max(self.tick_ms) <= now_ms {
                tracked.closing = true;
                expired.push(*id);
            }
        }
        expired
    }

    /// This node stood still until now, so that it could hear of nobody: all have their full timeout again.
    pub(crate) fn excuse(&mut self, now_ms: u64) {
        for tracked in self.tracked.values_mut() {
            tracked.touch(now_ms);
        }
    }

    /// This node lost its leadership, and with it perhaps what it proposed: no session is about to end on that account.
    pub(crate) fn forget_proposals(&mut self) {
        for tracked in self.tracked.values_mut() {
            tracked.closing = false;
        }
    }

    /// Another node heard of a session. Its client lives, whichever node it is counted for: only writes are judged by that, as in ZooKeeper
    /// (`LearnerHandler`).
    pub(crate) fn heard_of(&mut self, id: SessionId, owner: Owner, now_ms: u64) {
        self.claim(id, owner);
        self.touch(id, now_ms);
    }

    /// Says that a session was heard of now.
    pub(crate) fn touch(&mut self, id: SessionId, now_ms: u64) {
        if let Some(tracked) = self.tracked.get_mut(&id) {
            tracked.touch(now_ms);
        }
    }

    /// Whether another node may speak for a session: it does so already, or nobody did (SessionTrackerImpl.checkSession).
    pub(crate) fn claim(&mut self, id: SessionId, owner: Owner) -> bool {
        match self.tracked.get_mut(&id) {
            Some(tracked) => match tracked.voice {
                Voice::Here(_) => false,
                Voice::Elsewhere(known) => known == owner,
                Voice::None => {
                    tracked.voice = Voice::Elsewhere(owner);
                    true
                }
            },
            // The session's transaction is committed and not applied here yet, or it has ended: the tree knows.
            None => true,
        }
    }

    /// Another node attaches a connection to a session; a connection of this node loses it.
    pub(crate) fn attach_elsewhere(
        &mut self,
        id: SessionId,
        owner: Owner,
        now_ms: u64,
    ) -> Option<Attachment> {
        let tracked = self.tracked.get_mut(&id)?;
        tracked.touch(now_ms);
        tracked.give_voice(Voice::Elsewhere(owner))
    }

    /// The sessions with a connection here, until now or lately, that were heard of since this was last asked.
    pub(crate) fn take_heard_of(&mut self, now_ms: u64) -> Vec<SessionId> {
        let mut heard = Vec::new();
        for (id, tracked) in self.tracked.iter_mut() {
            if !std::mem::take(&mut tracked.has_left) && tracked.attachment().is_none() {
                continue;
            }
            let heard_ms = tracked.heard_ms();
            // Who was silent for a whole timeout has nothing to say, also when all is reported anew.
            if heard_ms > tracked.reported_ms && heard_ms + tracked.timeout_ms() > now_ms {
                tracked.reported_ms = heard_ms;
                heard.push(*id);
            }
        }
        heard.sort_unstable();
        heard
    }

    /// Reports all sessions with a connection anew: the leader is another one.
    pub(crate) fn forget_reports(&mut self) {
        for tracked in self.tracked.values_mut() {
            tracked.reported_ms = 0;
            // Who left may have gone to another node since.
            tracked.has_left = false;
        }
    }

    /// Keeps exactly the sessions of a tree that came in the place of the one before; connections of all others are told.
    pub(crate) fn reset(&mut self, sessions: impl Iterator<Item = (SessionId, u64)>, now_ms: u64) {
        self.buckets.clear();
        self.of_nodes.clear();
        for (_, tracked) in self.tracked.drain() {
            if let Voice::Here(attachment) = tracked.voice {
                attachment.subscriber.closed(Closed::NodeStopping);
            }
        }
        // Local sessions go on, but their connections have lost their watches as well.
        for (_, attachment) in self.local.iter().flat_map(|local| local.tracked().attachments()) {
            attachment.subscriber.closed(Closed::NodeStopping);
        }
        for (id, timeout_ms) in sessions {
            self.track(id, timeout_ms, now_ms);
        }
    }

    /// Attaches a connection to a session and returns the connection that had it before, if one had.
    /// The leader has agreed. `None` if the session ended meanwhile.
    pub(crate) fn attach(
        &mut self,
        id: SessionId,
        to: Attachment,
        now_ms: u64,
    ) -> Option<Option<Attachment>> {
        let tracked = self.tracked.get_mut(&id)?;
        tracked.touch(now_ms);
        // The leader says that it is open, so that whatever was to end it did not come to pass.
        tracked.closing = false;
        tracked.reported_ms = 0;
        Some(tracked.give_voice(Voice::Here(to)))
    }

    /// Forgets the connection, if the session is still attached to it.
    pub(crate) fn detach(&mut self, id: SessionId, watcher: WatcherId) {
        match (self.tracked.get_mut(&id), &mut self.local) {
            (Some(tracked), _) if tracked.is_attached_to(watcher) => {
                tracked.give_voice(Voice::None);
                tracked.has_left = true;
            }
            (None, Some(local)) => local.detach(id, watcher),
            _ => {}
        }
    }

    /// Whether this very connection may write for the session.
    pub(crate) fn may_write(&self, id: SessionId, watcher: WatcherId) -> Result<(), Refusal> {
        let attachment = self.tracked.get(&id).and_then(Tracked::attachment);
        match attachment.filter(|attachment| attachment.watcher == watcher) {
            None => Err(Refusal::SessionMoved),
            Some(attachment) if !attachment.subscriber.is_served() => Err(Refusal::NotServing),
            Some(_) => Ok(()),
        }
    }

    /// Takes a session from its connection here, if it has one.
    pub(crate) fn take_attachment(&mut self, id: SessionId) -> Option<Attachment> {
        let tracked = self.tracked.get_mut(&id).filter(|tracked| tracked.attachment().is_some())?;
        tracked.give_voice(Voice::None)
    }

    /// Says that a closeSession is proposed: the session takes no connection any more.
    pub(crate) fn mark_closing(&mut self, id: SessionId) {
        if let Some(tracked) = self.tracked.get_mut(&id) {
            tracked.closing = true;
        }
    }

    /// Forgets an ended session and tells its connection.
    pub(crate) fn end(&mut self, id: SessionId) -> Option<Attachment> {
        let attachment = self.forget(id);
        if let Some(attachment) = &attachment {
            attachment.subscriber.closed(Closed::SessionEnded);
        }
        attachment
    }

    /// Forgets a session; whose connection that was learns nothing.
    pub(crate) fn forget(&mut self, id: SessionId) -> Option<Attachment> {
        let tracked = self.tracked.remove(&id)?;
        if let Some(node) = opened_by(id)
            && let Some(own) = self.of_nodes.get_mut(&node)
        {
            own.remove(&id);
            if own.is_empty() {
                self.of_nodes.remove(&node);
            }
        }
        self.leave_bucket(id, tracked.bucket_ms);
        tracked.voice.into_attachment()
    }

    /// The sessions whose time is up; they are marked as closing. Those that were heard of are put into a later bucket.
    pub(crate) fn expired(&mut self, now_ms: u64) -> Vec<SessionId> {
        let mut expired = Vec::new();
        while let Some(entry) = self.buckets.first_entry()
            && *entry.key() <= now_ms
        {
            for id in entry.remove() {
                let Some(tracked) = self.tracked.get_mut(&id) else { continue };
                let deadline = tracked.heard_ms() + tracked.time_limit_ms(self.lease_ms);
                let bucket_ms = (deadline / self.tick_ms + 1) * self.tick_ms;
                if bucket_ms <= now_ms && !tracked.closing {
                    tracked.closing = true;
                    expired.push(id);
                }
                // A closing session stays known until its transaction is applied; it is looked at again in case that
                // the proposal was lost with a leadership.
                let next = bucket_ms.max(now_ms + self.tick_ms);
                tracked.bucket_ms = next;
                self.buckets.entry(next).or_default().insert(id);
            }
        }
        expired
    }

    /// How many sessions clients have.
    pub(crate) fn of_clients(&self) -> usize {
        self.tracked.len() - self.of_nodes.values().map(BTreeSet::len).sum::<usize>()
    }

    /// The sessions of clients by the time of their bucket (`dump`).
    pub(crate) fn by_expiry(&self) -> impl Iterator<Item = (u64, Vec<SessionId>)> {
        self.buckets.iter().filter_map(|(at, ids)| {
            let ids: Vec<SessionId> = ids.iter().copied().filter(|id| !is_of_a_node(*id)).collect();
            (!ids.is_empty()).then_some((*at, ids))
        })
    }

    /// Every session with a connection here, to tell it that the node can't serve it.
    pub(crate) fn attachments(&self) -> impl Iterator<Item = (SessionId, &Attachment)> {
        self.tracked.iter().filter_map(|(id, tracked)| Some((*id, tracked.attachment()?)))
    }

    /// Takes a session out of its bucket.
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
    fn a_client_that_pings_lives_whoever_owns_its_session() {
        let (before, now_at) = (Owner { node: 2, incarnation: 1 }, Owner { node: 3, incarnation: 1 });
        let mut sessions = Sessions::new(100);
        sessions.track(SessionId(1), 200, 0);
        sessions.attach_elsewhere(SessionId(1), now_at, 0);
        // Asked before and arrived after.
        sessions.attach_elsewhere(SessionId(1), before, 10);
        for now in (50..2_000).step_by(50) {
            sessions.heard_of(SessionId(1), now_at, now);
            assert!(sessions.expired(now).is_empty(), "at {now}");
        }
    }

    #[test]
    fn a_session_that_is_heard_of_lives_on() {
        let mut sessions = Sessions::new(100);
        sessions.track(SessionId(1), 200, 0);
        for now in (0..2_000).step_by(150) {
            sessions.touch(SessionId(1), now);
            assert!(sessions.expired(now).is_empty(), "at {now}");
        }
        assert_eq!(sessions.expired(10_000), [SessionId(1)]);
    }

    /// A connection that heard of its client at this time.
    struct Heard(AtomicU64);

    impl Subscriber for Heard {
        fn identities(&self) -> Identities {
            Identities::default()
        }

        fn heard_ms(&self) -> u64 {
            self.0.load(Ordering::Relaxed)
        }

        fn event(&self, _: &WatchEvent) {}

        fn closed(&self, _: Closed) {}
    }

    #[test]
    fn a_session_lives_by_what_its_connection_heard_also_after_it_is_gone() {
        let mut sessions = Sessions::new(100);
        sessions.track(SessionId(1), 200, 0);
        let heard = Arc::new(Heard(AtomicU64::new(0)));
        let attachment = Attachment { watcher: WatcherId(1), subscriber: heard.clone() };
        assert!(sessions.attach(SessionId(1), attachment, 0).is_some_and(|before| before.is_none()));
        heard.0.store(1_000, Ordering::Relaxed);
        assert!(sessions.expired(1_100).is_empty());
        assert_eq!(sessions.take_heard_of(1_100), [SessionId(1)]);
        assert!(sessions.take_heard_of(1_100).is_empty(), "nothing new");
        heard.0.store(1_150, Ordering::Relaxed);
        sessions.detach(SessionId(1), WatcherId(1));
        assert!(sessions.expired(1_300).is_empty(), "1150 + 200, rounded up to 1400");
        assert_eq!(sessions.expired(1_400), [SessionId(1)]);
    }

    #[test]
    fn what_a_connection_heard_last_is_reported_although_it_is_gone() {
        let mut sessions = Sessions::new(100);
        sessions.track(SessionId(1), 1_000, 0);
        let heard = Arc::new(Heard(AtomicU64::new(0)));
        let attachment = Attachment { watcher: WatcherId(1), subscriber: heard.clone() };
        assert!(sessions.attach(SessionId(1), attachment, 10).is_some());
        assert_eq!(sessions.take_heard_of(20), [SessionId(1)]);
        heard.0.store(300, Ordering::Relaxed);
        sessions.detach(SessionId(1), WatcherId(1));
        assert_eq!(sessions.take_heard_of(310), [SessionId(1)]);
        assert!(sessions.take_heard_of(320).is_empty(), "nothing new");
    }

    #[test]
    fn a_silent_former_leader_loses_its_session_one_timeout_after_the_last_contact() {
        let [former, follower] = [1, 2].map(|node| crate::state::own_session_id(node, 1));
        let mut sessions = Sessions::new(2_000);
        [former, follower].into_iter().for_each(|id| sessions.track(id, 6_000, 0));
        sessions.give_time(12_500);
        sessions.count_from(1, 10_000, 12_500);
        assert_eq!(sessions.expired_of_nodes(15_999, false), []);
        assert_eq!(sessions.expired_of_nodes(16_000, false), [former]);
        assert_eq!(sessions.expired_of_nodes(18_500, true), [], "a leader that stood still has heard nobody");
        assert_eq!(sessions.expired_of_nodes(24_500, false), [follower]);
    }

    #[test]
    fn who_was_silent_for_its_timeout_is_not_reported_anew() {
        let mut sessions = Sessions::new(100);
        sessions.track(SessionId(1), 200, 0);
        let subscriber = Arc::new(Heard(AtomicU64::new(50)));
        assert!(sessions.attach(SessionId(1), Attachment { watcher: WatcherId(1), subscriber }, 0).is_some());
        assert_eq!(sessions.take_heard_of(60), [SessionId(1)]);
        sessions.forget_reports();
        assert_eq!(sessions.take_heard_of(100), [SessionId(1)], "the leader may not have got it");
        sessions.forget_reports();
        assert!(sessions.take_heard_of(260).is_empty());
    }

    #[test]
    fn a_session_outlives_the_lease_of_the_node_that_serves_it() {
        let mut sessions = Sessions::new(100);
        sessions.lease_ms = 190;
        sessions.track(SessionId(1), 200, 0);
        sessions.heard_of(SessionId(1), Owner { node: 2, incarnation: 1 }, 60);
        assert!(sessions.expired(300).is_empty(), "60 + 66 + 190, rounded up to 400");
        assert_eq!(sessions.expired(400), [SessionId(1)]);
    }

    #[test]
    fn another_timeout_counts_from_now_on_and_takes_nobodys_connection() {
        let mut sessions = Sessions::new(100);
        sessions.track(SessionId(1), 200, 0);
        let subscriber = Arc::new(Heard(AtomicU64::new(0)));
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
    fn sessions_that_a_node_opened_for_itself_are_not_clients() {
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
