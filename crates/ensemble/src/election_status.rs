//! The state of an election while a node waits for a leader: which voters are missing, and whether they are
//! needed.
use crate::ensemble::Ensemble;
use crate::replica::OtherVoter;

/// The state that determines whether this node can elect a leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ElectionStatus {
    /// The voters besides this node.
    pub others: Vec<OtherVoter>,
    /// Whether the election must be unanimous, because the log has no voter set.
    pub needs_all_voters: bool,
    /// Whether this node has any data.
    pub has_data: bool,
    /// Whether this node withholds its vote until it has replicated the data: it lost entries, or it is new and `begins_empty` is
    /// false.
    pub lacks_data: bool,
}

impl Ensemble {
    /// This node's view of the election and of the other voters.
    pub fn election_status(&self) -> ElectionStatus {
        let core = &self.core;
        let has_data = core.log.end() > 0;
        ElectionStatus {
            others: core.replica.other_voters(),
            needs_all_voters: core.replica.needs_all_voters(),
            has_data,
            lacks_data: core.log.is_damaged() || (!has_data && !core.config.begins_empty),
        }
    }
}
