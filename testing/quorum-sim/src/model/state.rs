//! A state of the search, and its transitions.
//!
//! Invariant: states with the same future behaviour are equal, as far as the model can detect.

use super::clock::Span;
use super::network::{Network, Requester};
use super::shared::Shared;
use crate::invariants::{History, Violation};
use crate::node::Node;

/// A request that a node has received and not responded to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Waiting {
    /// The node that must respond.
    pub(crate) at: i32,
    /// Its correlation ID for the request.
    pub(crate) number: u64,
    /// The requester; `None` if it has abandoned the request or is an operator.
    pub(crate) requester: Option<Requester>,
}

/// The remaining budget of faults and operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FaultBudget {
    pub(crate) writes: u8,
    pub(crate) crashes: u8,
    pub(crate) losses: u8,
    pub(crate) repeats: u8,
    pub(crate) resigns: u8,
    pub(crate) timeouts: Option<u8>,
    /// One bit for each change of the voters.
    pub(crate) changes: u8,
}

/// One state of the whole cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub(crate) nodes: Vec<Shared<Node>>,
    pub(crate) network: Network,
    /// Sorted.
    pub(crate) waiting: Vec<Waiting>,
    pub(crate) history: Shared<History>,
    pub(crate) left: FaultBudget,
    /// Set by the action that violated an invariant. The state has no successors.
    pub(crate) violation: Option<Violation>,
}

impl State {
    /// The nodes in the order of their ids.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> + Clone {
        self.nodes.iter().map(|node| &**node)
    }

    /// The committed entries and the leaders so far.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// The violated invariant, if any.
    pub fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// The index of node `id` in `nodes`.
    pub(crate) fn place(id: i32) -> usize {
        usize::try_from(id - 1).expect("node ids begin at 1")
    }
}

/// A possible next step. Indexes refer to the state in which it happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Step {
    /// A packet arrives. For a fetch response, only the first `batches` batches do.
    Deliver {
        /// The index of the packet in the network.
        packet: usize,
        /// The number of batches delivered.
        batches: usize,
    },
    /// A packet arrives and will arrive again.
    Repeat {
        /// The index of the packet in the network.
        packet: usize,
    },
    /// The requester learns that there will be no response.
    Fail {
        /// The index of the packet in the network.
        packet: usize,
        /// The other side's host refused the connection.
        refused: bool,
        /// The request is not lost; it will arrive late.
        late: bool,
    },
    /// The requester abandons a request that the recipient has parked.
    GiveUp {
        /// The index among the waiting requests.
        waiting: usize,
    },
    /// A timer fires.
    Tick {
        node: i32,
        /// How far the clock jumps.
        span: Span,
    },
    /// A flush completes.
    Flush {
        node: i32,
        /// How many batches it covers; those that were appended after it began aren't flushed.
        batches: usize,
    },
    /// A client's entry is appended.
    Write { node: i32 },
    /// An operator requests a voter change.
    Change {
        /// The node that receives the request.
        node: i32,
        /// The index among the changes of the bounds.
        change: usize,
    },
    /// The process dies and starts again.
    Crash {
        node: i32,
        /// How many of the batches that weren't flushed survive.
        kept: usize,
    },
}

/// A step, which a crash may interrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Transition {
    pub step: Step,
    /// The process dies after this many of the step's actions, and restarts with this many of its unflushed batches.
    pub dies: Option<(usize, usize)>,
}
