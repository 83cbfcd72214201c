//! The invariants, and the history that is needed to check them.
//!
//! The history is part of the state that the model checker compares, so it holds nothing that no check can
//! still use.

use std::collections::BTreeSet;

use quorum::{ReplicaId, VoterSet};

use crate::log::Entry;
use crate::node::Node;

/// What must hold in every state that can be reached. The order is that of [`Invariant::ALL`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Invariant {
    /// One leader per epoch, elected once.
    ElectionSafety,
    /// Two logs that hold an entry of the same epoch at the same offset are the same up to there.
    LogMatching,
    /// A leader holds everything that an earlier epoch committed.
    LeaderCompleteness,
    /// Two replicas never consider different entries committed at the same offset.
    StateMachineSafety,
    /// A committed entry is flushed on a majority when it is committed, and remains so while the voters stay the same.
    NoLostFlush,
    /// A replica gives one vote per epoch.
    OneVote,
    /// The core keeps its contract: no assertion fails, every request gets one response, no batch is torn, and there is no fatal
    /// error.
    Contract,
}

impl Invariant {
    /// All invariants.
    pub const ALL: [Invariant; 7] = [
        Invariant::ElectionSafety,
        Invariant::LogMatching,
        Invariant::LeaderCompleteness,
        Invariant::StateMachineSafety,
        Invariant::NoLostFlush,
        Invariant::OneVote,
        Invariant::Contract,
    ];

    /// Its name in reports.
    pub fn name(self) -> &'static str {
        match self {
            Invariant::ElectionSafety => "election safety",
            Invariant::LogMatching => "log matching",
            Invariant::LeaderCompleteness => "leader completeness",
            Invariant::StateMachineSafety => "state machine safety",
            Invariant::NoLostFlush => "no lost flush",
            Invariant::OneVote => "one vote per epoch",
            Invariant::Contract => "the core's contract",
        }
    }
}

/// An invariant that an action violated.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Violation {
    pub invariant: Invariant,
    pub how: String,
}

impl Violation {
    pub(crate) fn new(invariant: Invariant, how: impl Into<String>) -> Self {
        Self { invariant, how: how.into() }
    }
}

/// The global history that the invariants need and no node keeps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct History {
    /// The leader of each epoch.
    leaders: Vec<(i32, i32)>,
    /// The votes that were sent: (replica, epoch, candidate).
    votes: Vec<(ReplicaId, i32, ReplicaId)>,
    /// The committed entries, each with the epoch of the leader that committed it.
    committed: Vec<(Entry, i32)>,
}

impl History {
    /// A history in which these entries were committed, each in its own epoch.
    pub(crate) fn with_committed(entries: &[Entry]) -> History {
        let committed = entries.iter().map(|entry| (entry.clone(), entry.epoch));
        History { committed: committed.collect(), ..History::default() }
    }

    /// The committed entries, each with the epoch of the leader that committed it.
    pub fn committed(&self) -> &[(Entry, i32)] {
        &self.committed
    }

    pub(crate) fn elected(&mut self, node: &Node, epoch: i32) -> Result<(), Violation> {
        let id = node.id();
        if let Some((_, other)) = self.leaders.iter().find(|(of, _)| *of == epoch) {
            let how = format!("epoch {epoch} elected {other}, and then {id}");
            return Err(Violation::new(Invariant::ElectionSafety, how));
        }
        self.leaders.push((epoch, id));
        self.leaders.sort_unstable();
        if self.leaders_are_complete(std::iter::once(node)) {
            return Ok(());
        }
        let how = format!("{id} leads epoch {epoch} and lacks what was committed before");
        Err(Violation::new(Invariant::LeaderCompleteness, how))
    }

    /// Records a vote that `node` sends.
    pub(crate) fn voted(&mut self, node: &Node, epoch: i32, candidate: ReplicaId) -> Result<(), Violation> {
        let (id, replica) = (node.id(), node.replica());
        let first = self.votes.iter().find(|(of, at, _)| (*of, *at) == (replica, epoch));
        if let Some((_, _, first)) = first.filter(|(_, _, first)| *first != candidate) {
            let how = format!("{id} voted in epoch {epoch} for {}, and then for {}", first.id, candidate.id);
            return Err(Violation::new(Invariant::OneVote, how));
        }
        if node.durable_epoch() > epoch {
            let how = format!("{id} voted for {} in epoch {epoch}, which it has left", candidate.id);
            return Err(Violation::new(Invariant::OneVote, how));
        }
        if first.is_none() {
            self.votes.push((replica, epoch, candidate));
            self.votes.sort_unstable();
        }
        Ok(())
    }

    /// Records that `node` reports everything below `offset` as committed. Returns the number of newly committed entries.
    pub(crate) fn committed_by(&mut self, node: &Node, offset: i64) -> Result<usize, Violation> {
        let known = self.committed.len();
        let held = usize::try_from(offset).ok().and_then(|end| node.disk.log.entries.get(..end));
        let Some(held) = held else {
            let how = format!("{} commits up to {offset}, past its log's end", node.id());
            return Err(Violation::new(Invariant::Contract, how));
        };
        if let Some(at) = held.iter().zip(&self.committed).position(|(held, (entry, _))| held != entry) {
            let how = format!("{} holds another entry at the committed offset {at}", node.id());
            return Err(Violation::new(Invariant::StateMachineSafety, how));
        }
        let epoch = node.quorum.epoch();
        self.committed.extend(held.iter().skip(known).map(|entry| (entry.clone(), epoch)));
        Ok(self.committed.len() - known)
    }

    /// Whether a majority of `voters` has flushed everything committed. A `lossy` replica may have lost entries since it
    /// acknowledged them; the voter sets are large enough to tolerate one such loss.
    pub(crate) fn flushed_by_majority(
        &self,
        voters: &VoterSet,
        nodes: &[&Node],
        lossy: &[ReplicaId],
    ) -> Result<(), Violation> {
        let holds = |node: &Node| {
            let flushed = usize::try_from(node.disk.log.flushed).unwrap_or(0);
            let entries = node.disk.log.entries.iter().take(flushed);
            flushed >= self.committed.len()
                && self.committed.iter().zip(entries).all(|((entry, _), held)| entry == held)
        };
        let holding = nodes.iter().filter(|node| holds(node)).map(|node| node.replica());
        let holding = holding.chain(lossy.iter().copied()).filter(|replica| voters.contains(*replica));
        let ids: BTreeSet<i32> = holding.map(|replica| replica.id).collect();
        if voters.has_majority(&ids) {
            return Ok(());
        }
        let how = format!("offset {} is committed but flushed only by {ids:?}", self.committed.len());
        Err(Violation::new(Invariant::NoLostFlush, how))
    }

    /// Whether every leader has what earlier epochs committed.
    pub(crate) fn leaders_are_complete<'a>(&self, mut nodes: impl Iterator<Item = &'a Node>) -> bool {
        nodes.all(|node| {
            let Some(epoch) = node.leads else { return true };
            let mut committed = (0..).zip(&self.committed).filter(|(_, (_, by))| *by < epoch);
            committed.all(|(at, (entry, _)): (usize, _)| node.disk.log.entries.get(at) == Some(entry))
        })
    }

    /// Drops history that cannot matter any more.
    pub(crate) fn forget<'a>(&mut self, nodes: impl Iterator<Item = &'a Node> + Clone) {
        let durable = |replica: ReplicaId| {
            nodes.clone().find(|node| node.replica() == replica).map_or(0, Node::durable_epoch)
        };
        self.votes.retain(|(replica, epoch, _)| *epoch >= durable(*replica));
        // A node that has left an epoch, or is not requesting votes in it, cannot still win it.
        self.leaders.retain(|(epoch, _)| {
            nodes.clone().any(|node| node.durable_epoch() < *epoch || node.requests_votes_in(*epoch))
        });
    }
}

/// Whether any two logs agree up to the last offset at which they have an entry of the same epoch.
pub(crate) fn logs_match(nodes: &[&Node]) -> bool {
    nodes.iter().enumerate().all(|(at, one)| {
        nodes.iter().skip(at + 1).all(|other| {
            let (one, other) = (&one.disk.log.entries, &other.disk.log.entries);
            let pairs = one.iter().zip(other);
            let last = pairs.clone().rposition(|(a, b)| a.epoch == b.epoch);
            last.is_none_or(|last| pairs.take(last + 1).all(|(a, b)| a == b))
        })
    })
}
