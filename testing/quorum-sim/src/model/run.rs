//! One search and its result. Invariant: a search that reached its limit never claims to be exhaustive.

use std::collections::BTreeMap;
use std::sync::Arc;

use stateright::{Checker, HasDiscoveries, Model};

use super::bounds::Bounds;
use super::world::World;
use crate::coverage::{Coverage, CoveragePoint};
use crate::invariants::Invariant;

/// The order in which states are visited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Search {
    /// Breadth first: finds the shortest trace of a violation, and uses about 0.5 KB per state.
    Breadth,
    /// Depth first: uses about 16 bytes per state.
    Depth,
}

/// What a search found.
#[derive(Debug)]
pub struct Outcome {
    /// How many different states it visited.
    pub states: usize,
    /// How many transitions led to them.
    pub transitions: usize,
    /// The longest trace.
    pub depth: usize,
    /// Whether every state within the bounds was visited.
    pub exhausted: bool,
    /// The violated invariants, each with its trace.
    pub broken: BTreeMap<Invariant, Vec<String>>,
    /// The coverage counts.
    pub seen: Arc<Coverage>,
    /// The expected coverage points that were not hit.
    pub missed: Vec<CoveragePoint>,
}

impl Outcome {
    /// Whether every state was visited, none violates an invariant, and all expected coverage points were hit.
    pub fn is_clean(&self) -> bool {
        self.exhausted && self.broken.is_empty() && self.missed.is_empty()
    }
}

/// Visits every state within `bounds`, until one violates an invariant or `limit` transitions are reached.
pub fn search(bounds: Bounds, order: Search, threads: usize, limit: usize) -> Outcome {
    let expected = bounds.expects;
    let world = World::new(bounds);
    let seen = Arc::clone(world.seen());
    let builder =
        world.checker().threads(threads).target_state_count(limit).finish_when(HasDiscoveries::AnyFailures);
    let mut outcome = match order {
        Search::Breadth => outcome(builder.spawn_bfs().join(), seen, limit),
        Search::Depth => outcome(builder.spawn_dfs().join(), seen, limit),
    };
    outcome.missed = expected.iter().filter(|point| outcome.seen.count(**point) == 0).copied().collect();
    outcome
}

fn outcome(checker: impl Checker<World>, seen: Arc<Coverage>, limit: usize) -> Outcome {
    let (states, transitions, depth) =
        (checker.unique_state_count(), checker.state_count(), checker.max_depth());
    let mut broken = BTreeMap::new();
    for invariant in Invariant::ALL {
        let Some(path) = checker.discovery(invariant.name()) else { continue };
        let mut trace = Vec::new();
        for (state, transition) in path.into_vec() {
            if let Some(transition) = transition {
                trace.push(checker.model().describe(&state, &transition));
            } else if let Some(violation) = state.violation() {
                trace.push(violation.how.clone());
            }
        }
        broken.insert(invariant, trace);
    }
    let exhausted = broken.is_empty() && transitions < limit;
    Outcome { states, transitions, depth, exhausted, broken, seen, missed: Vec::new() }
}
