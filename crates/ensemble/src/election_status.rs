//! The state of an election while a node waits for a leader: which voters are missing, and whether they are
//! needed.
use crate::ensemble::Ensemble;
use crate::replica::OtherVoter;

/// A node's chances to find a leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ElectionStatus {
    /// The voters besides this node.
    pub others: Vec<OtherVoter>,
    /// Whether all voters must agree on a leader, because the log doesn't tell who votes.
    pub needs_everybody: bool,
    /// Whether this node has any data.
    pub has_data: bool,
    /// Whether this node gives no vote before it has a copy of the others' data: it lacks some, or is new and `begins_empty` forbids to begin.
    pub lacks_data: bool,
}

impl Ensemble {
    /// What this node knows of the others.
    pub fn election_status(&self) -> ElectionStatus {
        let core = &self.core;
        let has_data = core.log.end() > 0;
        ElectionStatus {
            others: core.replica.other_voters(),
            needs_everybody: core.replica.needs_everybody(),
            has_data,
            lacks_data: core.log.is_damaged() || (!has_data && !core.config.begins_empty),
        }
    }
}
