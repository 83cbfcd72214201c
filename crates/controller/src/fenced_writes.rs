//! Writes that are fenced by the controller epoch.
//!
//! Invariants: as in Kafka, every transaction starts with a check of `/controller_epoch`, so a deposed
//! controller changes nothing and a request validated under another controller is validated again. Partition
//! states are written only if no broker has registered since they were computed, because a state that is
//! newer than a registration confirms that incarnation. Versions start again when a topic is created again, so a write
//! to a topic's znodes also checks the transaction that created the topic. Tested in `crates/controller/tests/brokers`.
use crate::layout::{self, TopicAssignment};
use crate::shared_map::SharedMap;
use crate::view::ClusterView;
use bytes::Bytes;
use ensemble::{Coordinator, CoordinatorError, Write};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::task::JoinSet;
use tree::{Stat, Zxid};
use uuid::Uuid;

/// How many writes go into one transaction at most.
pub(crate) const WRITES_MAX: usize = 500;
/// How many transactions are under way at once at most.
const WRITES_IN_FLIGHT: usize = 4;

/// A session with the version of /controller_epoch that its writes depend on.
#[derive(Clone)]
pub(crate) struct FencedSession {
    pub(crate) coordinator: Arc<dyn Coordinator>,
    epoch_version: i32,
    /// The version of /brokers/ids that its writes depend on; -1 if they depend on none.
    registrations: i32,
    /// The transactions that created the topics that its writes are meant for.
    created_zxids: SharedMap<Arc<str>, i64>,
}

/// How an attempt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Done {
    /// It was written.
    Settled,
    /// The znodes were changed concurrently. The write is recomputed from the next view.
    Conflict,
    /// Another controller was elected.
    Deposed,
}

impl FencedSession {
    /// A session whose writes depend only on this version of /controller_epoch.
    pub(crate) fn new(coordinator: Arc<dyn Coordinator>, epoch_version: i32) -> FencedSession {
        FencedSession { coordinator, epoch_version, registrations: -1, created_zxids: SharedMap::default() }
    }

    /// The guard for a node that is not the controller itself; `None` if there never was one.
    pub(crate) async fn under_current_controller(
        coordinator: Arc<dyn Coordinator>,
    ) -> Result<Option<FencedSession>, CoordinatorError> {
        let found = coordinator.get(layout::CONTROLLER_EPOCH).await?;
        Ok(found.map(|(_, stat)| FencedSession::new(coordinator, stat.version)))
    }

    /// Fences writes on the broker registrations and the topics in this view.
    pub(crate) fn as_of(&self, view: &ClusterView) -> FencedSession {
        FencedSession {
            registrations: view.registrations,
            created_zxids: view.created_zxids.clone(),
            ..self.clone()
        }
    }

    /// Writes all or nothing.
    pub(crate) async fn together(&self, writes: Vec<Write>) -> Result<Done, CoordinatorError> {
        Ok(match self.attempt(writes).await? {
            Attempt::Written => Done::Settled,
            Attempt::Refused(_) | Attempt::Outdated => Done::Conflict,
            Attempt::Deposed => Done::Deposed,
        })
    }

    /// Writes independent writes, skipping those that conflict. They are recomputed from the next view.
    pub(crate) async fn each(&self, writes: Vec<Write>) -> Result<Done, CoordinatorError> {
        let mut waiting = writes.into_iter().peekable();
        let mut under_way: JoinSet<Result<Done, CoordinatorError>> = JoinSet::new();
        let mut worst = Done::Settled;
        loop {
            while under_way.len() < WRITES_IN_FLIGHT && worst != Done::Deposed && waiting.peek().is_some() {
                let chunk: Vec<Write> = waiting.by_ref().take(WRITES_MAX).collect();
                let guarded = self.clone();
                under_way.spawn(base::boxed(async move { guarded.each_of_chunk(chunk).await }));
            }
            match under_way.join_next().await {
                Some(Ok(done)) => match done? {
                    Done::Settled => {}
                    Done::Conflict if worst == Done::Settled => worst = Done::Conflict,
                    Done::Conflict => {}
                    Done::Deposed => worst = Done::Deposed,
                },
                Some(Err(_)) => return Err(CoordinatorError::ConnectionLost),
                None => return Ok(worst),
            }
        }
    }

    /// Writes a chunk in one transaction, and retries without any write that is rejected.
    async fn each_of_chunk(&self, mut chunk: Vec<Write>) -> Result<Done, CoordinatorError> {
        let mut done = Done::Settled;
        while !chunk.is_empty() {
            match self.attempt(chunk.clone()).await? {
                Attempt::Written => return Ok(done),
                Attempt::Deposed => return Ok(Done::Deposed),
                Attempt::Refused(index) if index < chunk.len() => {
                    chunk.remove(index);
                    done = Done::Conflict;
                }
                Attempt::Refused(_) | Attempt::Outdated => return Ok(Done::Conflict),
            }
        }
        Ok(done)
    }

    /// Changes a topic's assignment by compare-and-set. `change` gives what has to be written together with it, or `None` if there
    /// is nothing to change.
    pub(crate) async fn rewrite_assignment(
        &self,
        topic: &str,
        change: impl FnOnce(&mut TopicAssignment) -> Option<Vec<Write>> + Send,
    ) -> Result<Done, CoordinatorError> {
        let Some((mut assignment, stat)) = self.read_assignment(topic).await? else {
            return Ok(Done::Conflict);
        };
        let Some(others) = change(&mut assignment) else { return Ok(Done::Settled) };
        self.write_assignment(topic, assignment, &stat, others).await
    }

    /// A topic's assignment and the stat of its znode; `None` if it is missing or unparsable.
    pub(crate) async fn read_assignment(
        &self,
        topic: &str,
    ) -> Result<Option<(TopicAssignment, Stat)>, CoordinatorError> {
        let path = layout::topic_path(topic);
        let Some((Some(data), stat)) = self.coordinator.get(&path).await? else { return Ok(None) };
        let assignment = layout::decode::<TopicAssignment>("topic assignment", &path, &data);
        Ok(assignment.ok().map(|assignment| (assignment, stat)))
    }

    /// Writes a topic's assignment together with `others`, if its znode is still as it was read with `stat`.
    pub(crate) async fn write_assignment(
        &self,
        topic: &str,
        mut assignment: TopicAssignment,
        stat: &Stat,
        others: Vec<Write>,
    ) -> Result<Done, CoordinatorError> {
        assignment.version = 3;
        let writes = set_if_unchanged(layout::topic_path(topic), layout::encode(&assignment), stat);
        self.together(writes.into_iter().chain(others).collect()).await
    }

    async fn attempt(&self, writes: Vec<Write>) -> Result<Attempt, CoordinatorError> {
        if writes.is_empty() {
            return Ok(Attempt::Written);
        }
        let check = |path: &str, version| Write::Check { path: path.to_owned(), version };
        let mut all = vec![check(layout::CONTROLLER_EPOCH, self.epoch_version)];
        if self.registrations >= 0 {
            all.push(check(layout::BROKER_IDS, self.registrations));
        }
        let guard_count = all.len();
        // For each later element of `all`, the index of its write. A failed check of a topic thus rejects no other topic's write.
        let mut origins = Vec::with_capacity(writes.len());
        let mut checked_topics = BTreeSet::new();
        for (index, write) in writes.into_iter().enumerate() {
            if let Some(topic) = topic_of(&write)
                && let Some(czxid) = self.created_zxids.get(topic)
                && checked_topics.insert(topic.to_owned())
            {
                all.push(topic_created_by(topic, *czxid));
                origins.push(index);
            }
            all.push(write);
            origins.push(index);
        }
        match self.coordinator.multi(all).await {
            Ok(_) => Ok(Attempt::Written),
            Err(CoordinatorError::Refused { index: 0, .. }) => Ok(Attempt::Deposed),
            Err(CoordinatorError::Refused { index, .. }) if index < guard_count => Ok(Attempt::Outdated),
            Err(CoordinatorError::Refused { path, index, error }) => {
                tracing::info!(path, %error, "conflicting Kafka metadata write");
                Ok(origins
                    .get(index - guard_count)
                    .map_or(Attempt::Outdated, |index| Attempt::Refused(*index)))
            }
            Err(error) => Err(error),
        }
    }
}

/// The check that a znode has been neither changed nor replaced since it was read with this stat.
pub(crate) fn unchanged(path: &str, stat: &Stat) -> Write {
    Write::CheckCreated { path: path.to_owned(), version: stat.version, czxid: stat.czxid }
}

/// The compare-and-set of a znode that can be deleted and created again, after which it has the same versions again.
pub(crate) fn set_if_unchanged(path: String, data: Bytes, stat: &Stat) -> [Write; 2] {
    [unchanged(&path, stat), Write::Set { path, data: Some(data), version: stat.version }]
}

/// The check that the topic with this name and ID still exists; `None` if the view lacks it.
pub(crate) fn topic_exists(view: &ClusterView, name: &str, id: Uuid) -> Option<Write> {
    view.topic(name).filter(|topic| topic.id == id)?;
    Some(topic_created_by(name, *view.created_zxids.get(name)?))
}

fn topic_created_by(name: &str, czxid: i64) -> Write {
    Write::CheckCreated { path: layout::topic_path(name), version: -1, czxid: Zxid(czxid) }
}

/// The topic in whose znodes a write sets or creates data.
fn topic_of(write: &Write) -> Option<&str> {
    let (Write::Set { path, .. } | Write::Create { path, .. }) = write else { return None };
    path.strip_prefix(layout::TOPICS)?.strip_prefix('/')?.split('/').next()
}

enum Attempt {
    Written,
    /// The write of this index was rejected, so nothing was written.
    Refused(usize),
    /// Brokers have registered since the view that the writes were computed from.
    Outdated,
    Deposed,
}
