//! Replica IDs, voter sets, and the history of voter sets in the log.
//!
//! Invariants: the IDs in a set are distinct. A history is ordered by offset. The log's newest set takes effect as soon as it is
//! appended.
//! Tested in `testing/quorum-sim/tests/single/follower.rs` and `testing/quorum-sim/tests/model.rs`.

use std::collections::BTreeMap;

use uuid::Uuid;

/// A replica: a node ID and the ID of its log directory (KIP-853). A node that lost its disk returns with another directory ID
/// and is a different replica, which must not vote as the old one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId {
    /// The node ID.
    pub id: i32,
    /// The ID of the log directory; nil if it is not known yet.
    pub directory: Uuid,
}

impl ReplicaId {
    /// A replica with a known directory.
    pub const fn new(id: i32, directory: Uuid) -> Self {
        Self { id, directory }
    }

    /// A voter that is configured by its node ID alone (`controller.quorum.voters`, `server.N`).
    pub const fn of_unknown_directory(id: i32) -> Self {
        Self { id, directory: Uuid::nil() }
    }

    /// Whether `other` matches this replica: the same ID, and the same directory unless this one's is unknown.
    pub fn names(self, other: ReplicaId) -> bool {
        self.id == other.id && (self.directory.is_nil() || self.directory == other.directory)
    }
}

impl std::fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}@{}", self.id, self.directory)
    }
}

/// Where a voter listens.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Endpoint {
    /// The listener's name.
    pub listener: String,
    /// The host name or address.
    pub host: String,
    pub port: u16,
}

/// One member of a [`VoterSet`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Voter {
    pub replica: ReplicaId,
    /// Its endpoints, which the core only passes on.
    pub endpoints: Vec<Endpoint>,
}

/// The replicas whose majority decides, by ID.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct VoterSet {
    voters: BTreeMap<i32, Voter>,
}

impl VoterSet {
    /// A set of these voters. Of two with the same ID, the last one is kept.
    pub fn new(voters: impl IntoIterator<Item = Voter>) -> Self {
        Self { voters: voters.into_iter().map(|voter| (voter.replica.id, voter)).collect() }
    }

    /// How many voters there are.
    pub fn len(&self) -> usize {
        self.voters.len()
    }

    /// Whether the set is empty, as for an observer that has not found a quorum yet.
    pub fn is_empty(&self) -> bool {
        self.voters.is_empty()
    }

    /// How many voters make a majority.
    pub fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// The voters in ID order.
    pub fn iter(&self) -> impl Iterator<Item = &Voter> {
        self.voters.values()
    }

    /// The voter with this ID.
    pub fn get(&self, id: i32) -> Option<&Voter> {
        self.voters.get(&id)
    }

    /// Whether `replica` is one of the voters, its directory included when that is known.
    pub fn contains(&self, replica: ReplicaId) -> bool {
        self.get(replica.id).is_some_and(|voter| voter.replica.names(replica))
    }

    /// Whether `ids` contains a majority. IDs of non-voters are ignored.
    pub fn has_majority<'a>(&self, ids: impl IntoIterator<Item = &'a i32>) -> bool {
        let count = ids.into_iter().filter(|id| self.voters.contains_key(id)).count();
        !self.is_empty() && count >= self.majority()
    }

    /// Whether `replica` has a voter's node ID but another directory, and the other voters may be unable to elect a leader without
    /// it. Those without a directory ID do not count, because they may vote as newcomers.
    pub(crate) fn may_need_new_disk(&self, replica: ReplicaId) -> bool {
        let is_other = |voter: &&Voter| voter.replica.id != replica.id && !voter.replica.directory.is_nil();
        self.get(replica.id).is_some_and(|voter| !voter.replica.names(replica))
            && self.iter().filter(is_other).count() < self.majority()
    }

    /// This set with `voter` added, or replacing the voter with its ID.
    pub fn with(&self, voter: Voter) -> Self {
        let mut voters = self.voters.clone();
        voters.insert(voter.replica.id, voter);
        Self { voters }
    }

    /// This set without the voter with this ID.
    pub fn without(&self, id: i32) -> Self {
        let mut voters = self.voters.clone();
        voters.remove(&id);
        Self { voters }
    }
}

/// The voter sets that the log holds, each with the offset of its record.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct VoterHistory {
    initial: VoterSet,
    entries: Vec<(i64, VoterSet)>,
    /// The records describe another cluster. The configured voters apply until there is a new record, or a leader that shares the
    /// log.
    is_foreign: bool,
}

impl VoterHistory {
    pub(crate) fn new(initial: VoterSet, entries: Vec<(i64, VoterSet)>, is_foreign: bool) -> Self {
        let mut history = Self { initial, entries: Vec::new(), is_foreign: false };
        history.append(entries);
        history.is_foreign = is_foreign;
        history
    }

    /// The set in effect.
    pub(crate) fn last(&self) -> &VoterSet {
        self.newest().map_or(&self.initial, |(_, set)| set)
    }

    fn newest(&self) -> Option<&(i64, VoterSet)> {
        self.entries.last().filter(|_| !self.is_foreign)
    }

    /// Whether the voters come only from the configuration. Some of them may have data that an election without them would
    /// discard.
    pub(crate) fn is_configured(&self) -> bool {
        self.newest().is_none()
    }

    /// Makes the records apply, because a leader shares this log.
    pub(crate) fn settle(&mut self) {
        self.is_foreign = false;
    }

    /// The set that was in effect before the last record.
    pub(crate) fn previous(&self) -> &VoterSet {
        let before = self.entries.len().checked_sub(2).and_then(|at| self.entries.get(at));
        before.map_or(&self.initial, |(_, set)| set)
    }

    /// The offset of the record of the set in effect; `None` when it comes from the configuration.
    pub(crate) fn last_offset(&self) -> Option<i64> {
        self.newest().map(|(offset, _)| *offset)
    }

    /// Whether a committed set has made `replica` a voter, and no later set has another directory for its ID. It may have been
    /// removed since.
    pub(crate) fn has_committed_vote(&self, replica: ReplicaId, high_watermark: i64) -> bool {
        let with_id = self.entries.iter().rev().filter(|(_, set)| set.get(replica.id).is_some());
        with_id.take_while(|(_, set)| set.contains(replica)).any(|(offset, _)| *offset < high_watermark)
    }

    /// Adds appended records, skipping those that are already known.
    pub(crate) fn append(&mut self, entries: Vec<(i64, VoterSet)>) {
        for (offset, set) in entries {
            if self.entries.last().is_none_or(|(last, _)| *last < offset) {
                self.entries.push((offset, set));
                self.is_foreign = false;
            }
        }
    }

    /// Removes the records at or above `end`.
    pub(crate) fn truncate_to(&mut self, end: i64) {
        self.entries.retain(|(offset, _)| *offset < end);
    }

    /// Removes the records that a later one below `start` has superseded.
    pub(crate) fn trim_below(&mut self, start: i64) {
        let below = self.entries.iter().filter(|(offset, _)| *offset < start).count();
        if below > 1 {
            self.entries.drain(..below - 1);
        }
    }

    /// Starts over from a snapshot.
    pub(crate) fn reset(&mut self, entry: Option<(i64, VoterSet)>) {
        self.entries = entry.into_iter().collect();
        self.is_foreign = false;
    }
}
