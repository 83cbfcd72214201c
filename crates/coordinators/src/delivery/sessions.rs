//! Share sessions: the partitions that a member fetches from this node, so that a request lists only changes.
//!
//! Invariants: there are at most `group.share.max.share.sessions`. A session has at most the cluster's
//! partitions plus a few unknown ones, and belongs to the connection that opened it.
//! Tested in `crates/kafka/tests/it/share.rs`.
use crate::share::PartitionId;
use controller::ClusterView;
use kafka_wire::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The epoch of a request that opens a session, and of one that closes it.
pub(super) const OPENING: i32 = 0;
pub(super) const CLOSING: i32 = -1;

/// How many partitions a session may have beyond those of the cluster.
const UNKNOWN_PARTITIONS_MAX: usize = 1_000;

/// A group and one of its members.
pub(super) type SessionKey = (Arc<str>, Arc<str>);

struct Session {
    connection: u64,
    /// The expected epoch of the next request.
    epoch: i32,
    partitions: BTreeSet<PartitionId>,
}

/// The sessions of this node.
#[derive(Default)]
pub(super) struct Sessions(BTreeMap<SessionKey, Session>);

impl Sessions {
    /// Opens a session without partitions, replacing the member's previous one.
    ///
    /// # Errors
    /// `SHARE_SESSION_LIMIT_REACHED` if there is no room.
    pub(super) fn open(
        &mut self,
        key: &SessionKey,
        connection: u64,
        view: &ClusterView,
    ) -> Result<(), ErrorCode> {
        let most = view.broker_config.share.sessions_max.unsigned_abs() as usize;
        if self.0.len() >= most && !self.0.contains_key(key) {
            return Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED);
        }
        self.0.insert(key.clone(), Session { connection, epoch: 1, partitions: BTreeSet::new() });
        Ok(())
    }

    /// Accepts the next or the final request of a session.
    ///
    /// # Errors
    /// `SHARE_SESSION_NOT_FOUND` if there is no session, `INVALID_SHARE_SESSION_EPOCH` if the request is not
    /// the next.
    pub(super) fn advance(&mut self, key: &SessionKey, epoch: i32) -> Result<(), ErrorCode> {
        let session = self.0.get_mut(key).ok_or(ErrorCode::SHARE_SESSION_NOT_FOUND)?;
        match epoch {
            CLOSING => drop(self.0.remove(key)),
            _ if epoch == session.epoch => session.epoch = epoch.checked_add(1).unwrap_or(1),
            _ => return Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH),
        }
        Ok(())
    }

    /// Adds and removes partitions. Returns all partitions of the session, each with whether it is new.
    ///
    /// # Errors
    /// `SHARE_SESSION_LIMIT_REACHED` if they are too many; then the session has none.
    pub(super) fn change(
        &mut self,
        key: &SessionKey,
        named: impl Iterator<Item = PartitionId>,
        forgotten: &[PartitionId],
        view: &ClusterView,
    ) -> Result<Vec<(PartitionId, bool)>, ErrorCode> {
        let Some(Session { partitions, .. }) = self.0.get_mut(key) else { return Ok(Vec::new()) };
        let added: BTreeSet<PartitionId> = named.filter(|partition| partitions.insert(*partition)).collect();
        for partition in forgotten {
            partitions.remove(partition);
        }
        let known = || view.topics.values().map(|topic| topic.partitions.len()).sum::<usize>();
        if !added.is_empty() && partitions.len() > known() + UNKNOWN_PARTITIONS_MAX {
            partitions.clear();
            return Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED);
        }
        Ok(partitions.iter().map(|partition| (*partition, added.contains(partition))).collect())
    }

    /// Whether a member has a session.
    pub(super) fn has(&self, key: &SessionKey) -> bool {
        self.0.contains_key(key)
    }

    /// Closes the sessions of a connection and returns their keys.
    pub(super) fn disconnect(&mut self, connection: u64) -> Vec<SessionKey> {
        let mut ended = Vec::new();
        self.0.retain(|key, session| {
            ended.extend((session.connection == connection).then(|| key.clone()));
            session.connection != connection
        });
        ended
    }
}
