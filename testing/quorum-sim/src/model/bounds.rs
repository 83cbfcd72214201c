//! The bounds of one model checker run.
//!
//! Invariant: everything that is counted here is part of the state, so that a bound prunes no execution that stays within it.

use crate::coverage::CoveragePoint;
use crate::mutant::Mutant;

/// A voter change that an operator requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Change {
    /// AddRaftVoter of this node.
    Add(i32),
    /// RemoveRaftVoter of this node.
    Remove(i32),
}

/// The initial state of the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begin {
    /// All disks are empty.
    Empty,
    /// Node 1 leads epoch 1; everything is replicated, flushed and known to be committed, and every other node's fetch
    /// waits at the leader.
    Settled,
    /// As `Settled`, with one more write that only the followers have flushed. Its acknowledgement has filled their fetch windows.
    FullWindows,
    /// The start of figure 8 of the Raft paper, reached from [`Begin::Settled`]. Node 1 has appended a client entry that no node
    /// fetched. Node 3 was elected in epoch 2 and has flushed that epoch's first entry, which no node fetched either.
    TwoTails,
    /// All three nodes have converted an Apache ZooKeeper directory. Node 1 lags, and node 3 has an uncommitted entry of a later epoch.
    Converted,
    /// Nodes 1 and 2 have converted such a directory, node 1 lags, and node 3 starts with an empty disk.
    ConvertedAndEmpty,
}

/// How pre-votes are modelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PreVotes {
    /// They are messages like all others.
    Sent,
    /// They are always granted immediately, so any voter can start an election at any time. This allows more behaviours than are
    /// really possible, with far fewer states.
    Granted,
}

/// One configuration with its bounds.
#[derive(Clone, Debug)]
pub struct Bounds {
    /// The name in reports.
    pub name: &'static str,
    /// The number of initial voters, with IDs from 1.
    pub voters: i32,
    /// The number of additional nodes.
    pub observers: i32,
    /// The initial state.
    pub begin: Begin,
    /// No replica gets beyond this epoch.
    pub epochs: i32,
    /// How many entries clients write.
    pub writes: u8,
    /// How often a process dies and starts again.
    pub crashes: u8,
    /// How often a request fails although both ends are alive: the request or its response is lost, or the request is late. Even
    /// with 0, a message can stay in flight until it is abandoned.
    pub losses: u8,
    /// How often a message arrives twice.
    pub repeats: u8,
    /// How often a leader resigns because no majority fetches. A later epoch can depose it at any time.
    pub resigns: u8,
    /// The total number of timeouts that fire; unlimited if `None`.
    pub timeouts: Option<u8>,
    /// Whether appends are flushed immediately once no more crashes are possible.
    pub quick_flush: bool,
    /// The voter changes that are requested, each once, in any order and at any time.
    pub changes: &'static [Change],
    /// How many fetches a follower keeps in flight. They and their responses can arrive in any order.
    pub fetch_window: usize,
    /// How pre-votes are modelled.
    pub pre_votes: PreVotes,
    /// Whether responses that carry only the sender's epoch are delivered instantly: those to BeginQuorumEpoch and
    /// EndQuorumEpoch, rejected votes, and rejected fetches.
    pub instant_responses: bool,
    /// The coverage points that the search must hit to be meaningful.
    pub expects: &'static [CoveragePoint],
    /// A planted bug.
    pub mutant: Option<Mutant>,
    /// Whether to verify the model's reductions at every step: see `World::audit_renaming` and `audit_inert`. Slow.
    pub audit: bool,
}

impl Bounds {
    /// The smallest configuration: `voters` nodes with empty disks, and one epoch.
    pub const fn new(name: &'static str, voters: i32) -> Self {
        Self {
            name,
            voters,
            observers: 0,
            begin: Begin::Empty,
            epochs: 1,
            writes: 0,
            crashes: 0,
            losses: 0,
            repeats: 0,
            resigns: 0,
            timeouts: None,
            quick_flush: false,
            changes: &[],
            fetch_window: 1,
            pre_votes: PreVotes::Sent,
            instant_responses: false,
            expects: &[],
            mutant: None,
            audit: false,
        }
    }

    /// How many nodes there are.
    pub fn nodes(&self) -> i32 {
        self.voters + self.observers
    }
}
