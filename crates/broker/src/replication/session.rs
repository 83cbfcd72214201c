//! The follower's side of a fetch session (KIP-227). It tracks what the leader has cached, so that only changes are sent.
//!
//! Invariants: the leader's session contains exactly `known`, unless a request was lost, after which the session restarts. At
//! most two plain requests are in flight, the second only to make the leader complete the first immediately. For each, the fetch
//! positions that its response refers to are known.
use kafka_wire::messages::fetch::{FetchPartition, FetchTopic, ForgottenTopic};
use std::collections::BTreeMap;
use uuid::Uuid;

/// A partition by topic ID and index.
pub(crate) type Key = (Uuid, i32);

/// The fetch parameters of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionPartition {
    /// The leader epoch that the leader must have.
    pub leader_epoch: i32,
    /// The fetch offset.
    pub offset: i64,
    /// The epoch of the last fetched record, or -1.
    pub last_epoch: i32,
    /// The follower's log start offset, or -1.
    pub log_start: i64,
    /// The size limit for the partition.
    pub max_bytes: i32,
    /// Whether the request carries samples of the log.
    pub is_sampled: bool,
}

/// The session's part of a request.
#[derive(Debug, Default)]
pub struct Delta {
    /// The session ID, or 0.
    pub session_id: i32,
    pub session_epoch: i32,
    /// The partitions that are new or changed.
    pub topics: Vec<FetchTopic>,
    /// The partitions that leave the session.
    pub forgotten: Vec<ForgottenTopic>,
}

/// The session entries that a request replaced, which are the parameters of its predecessor.
#[derive(Debug, Default)]
pub struct Replaced(BTreeMap<Key, Option<SessionPartition>>);

/// A session with one leader.
#[derive(Debug, Default)]
pub struct FollowerSession {
    /// The session ID from the leader; 0 while there is none.
    id: i32,
    /// The epoch of the next request.
    epoch: i32,
    known: BTreeMap<Key, SessionPartition>,
}

impl FollowerSession {
    /// Whether a request may be sent while another is in flight.
    pub(crate) fn is_established(&self) -> bool {
        self.id != 0 && self.epoch > 0
    }

    /// Whether the session has no partitions.
    pub fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// The partitions in the session.
    pub fn keys(&self) -> impl Iterator<Item = Key> {
        self.known.keys().copied()
    }

    /// Restarts the session. The next request lists all partitions, and makes the leader drop the old session.
    pub fn restart(&mut self) {
        self.epoch = 0;
        self.known.clear();
    }

    /// Applies new fetch parameters, where `None` removes a partition, and returns the changes to send to the leader.
    pub fn next(&mut self, wanted: BTreeMap<Key, Option<SessionPartition>>) -> (Delta, Replaced) {
        let mut delta = Delta { session_id: self.id, session_epoch: self.epoch, ..Delta::default() };
        let mut replaced = Replaced::default();
        for (key, requested) in wanted {
            let before = self.known.get(&key).copied();
            if before == requested {
                continue;
            }
            replaced.0.insert(key, before);
            match requested {
                Some(requested) => {
                    self.known.insert(key, requested);
                    push_topic(&mut delta.topics, key, requested);
                }
                None => {
                    self.known.remove(&key);
                    push_forgotten(&mut delta.forgotten, key);
                }
            }
        }
        if self.is_established() {
            self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        }
        (delta, replaced)
    }

    /// Records the session ID of a response; 0 if the leader keeps no session.
    pub fn on_response(&mut self, id: i32) {
        if id == 0 {
            self.id = 0;
            self.restart();
        } else if self.epoch == 0 {
            self.id = id;
            self.epoch = 1;
        }
    }

    /// Whether the newest request, which has replaced these entries, only acknowledges records.
    pub(crate) fn has_only_advanced(&self, replaced: &Replaced) -> bool {
        replaced.0.iter().all(|(key, before)| {
            before.as_ref().zip(self.known.get(key)).is_some_and(|(before, now)| {
                (before.leader_epoch, before.max_bytes) == (now.leader_epoch, now.max_bytes)
                    && before.offset <= now.offset
                    && !now.is_sampled
            })
        })
    }

    /// A partition's parameters in a request. `later` is what the following request replaced, if there is one.
    pub fn requested(&self, key: &Key, later: Option<&Replaced>) -> Option<SessionPartition> {
        match later.and_then(|later| later.0.get(key)) {
            Some(before) => *before,
            None => self.known.get(key).copied(),
        }
    }
}

/// Keys arrive sorted, so a topic's partitions are adjacent.
fn push_topic(topics: &mut Vec<FetchTopic>, (topic_id, partition): Key, requested: SessionPartition) {
    let partition = FetchPartition {
        partition,
        current_leader_epoch: requested.leader_epoch,
        fetch_offset: requested.offset,
        last_fetched_epoch: requested.last_epoch,
        log_start_offset: requested.log_start,
        partition_max_bytes: requested.max_bytes,
        ..FetchPartition::default()
    };
    match topics.last_mut().filter(|topic| topic.topic_id == topic_id) {
        Some(topic) => topic.partitions.push(partition),
        None => topics.push(FetchTopic { topic_id, partitions: vec![partition], ..FetchTopic::default() }),
    }
}

fn push_forgotten(topics: &mut Vec<ForgottenTopic>, (topic_id, partition): Key) {
    match topics.last_mut().filter(|topic| topic.topic_id == topic_id) {
        Some(topic) => topic.partitions.push(partition),
        None => {
            topics.push(ForgottenTopic { topic_id, partitions: vec![partition], ..ForgottenTopic::default() })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(index: i32) -> Key {
        (Uuid::from_u128(7), index)
    }

    fn at(offset: i64) -> Option<SessionPartition> {
        Some(SessionPartition {
            leader_epoch: 1,
            offset,
            last_epoch: 0,
            log_start: 0,
            max_bytes: 100,
            is_sampled: false,
        })
    }

    fn summary(delta: &Delta) -> (i32, i32, Vec<(i32, i64)>, Vec<i32>) {
        let topics = delta.topics.iter().flat_map(|topic| &topic.partitions);
        let forgotten = delta.forgotten.iter().flat_map(|topic| &topic.partitions);
        (
            delta.session_id,
            delta.session_epoch,
            topics.map(|partition| (partition.partition, partition.fetch_offset)).collect(),
            forgotten.copied().collect(),
        )
    }

    #[test]
    fn only_changes_are_sent_once_there_is_a_session() {
        let mut session = FollowerSession::default();
        let (delta, _) = session.next([(key(0), at(0)), (key(1), at(5))].into());
        assert_eq!(summary(&delta), (0, 0, vec![(0, 0), (1, 5)], vec![]));
        assert!(!session.is_established());
        session.on_response(42);
        let (delta, _) = session.next([(key(0), at(3)), (key(1), at(5))].into());
        assert_eq!(summary(&delta), (42, 1, vec![(0, 3)], vec![]));
        let (delta, _) = session.next([(key(1), None), (key(2), None)].into());
        assert_eq!(summary(&delta), (42, 2, vec![], vec![1]));
        session.restart();
        let (delta, _) = session.next([(key(0), at(3))].into());
        assert_eq!(
            summary(&delta),
            (42, 0, vec![(0, 3)], vec![]),
            "the old session is named, so that it ends"
        );
        session.on_response(0);
        let (delta, _) = session.next([(key(0), at(3))].into());
        assert_eq!(
            summary(&delta),
            (0, 0, vec![(0, 3)], vec![]),
            "without a session everything is sent again"
        );
    }

    #[test]
    fn a_response_is_matched_to_the_positions_of_its_request() {
        let mut session = FollowerSession::default();
        session.next([(key(0), at(0)), (key(1), at(0))].into());
        session.on_response(42);
        let (_, later) = session.next([(key(0), at(9)), (key(2), at(1))].into());
        assert_eq!(session.requested(&key(0), Some(&later)), at(0));
        assert_eq!(session.requested(&key(1), Some(&later)), at(0));
        assert_eq!(session.requested(&key(2), Some(&later)), None);
        assert_eq!(session.requested(&key(0), None), at(9));
    }
}
