//! The records and tasks that result from one decision of a state machine.
use super::machine::Machine;
use broker::Guard;

/// Records that are written atomically as one batch, and the actions that follow their commit.
pub(crate) struct Effects<M: Machine> {
    /// Appended, and then applied.
    pub(crate) records: Vec<M::Record>,
    /// Appended after `records` but not applied, because memory already reflects them. Only classic groups need this: their
    /// in-memory members are ahead of the group record until the leader's SyncGroup.
    pub(crate) notes: Vec<M::Record>,
    /// The producer's transaction that the batch is part of.
    pub(crate) within: Option<OpenTransaction>,
    /// Returned to the entity as [`Event::Written`](super::machine::Event::Written).
    pub(crate) on_commit: Vec<M::OnCommit>,
    /// Background tasks. They start once all writes of the entity are committed, without a timeout, and are cancelled with the
    /// shard.
    pub(crate) tasks: Vec<M::Task>,
}

/// A producer's open transaction, as a partition knows it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OpenTransaction {
    pub(crate) producer_id: i64,
    pub(crate) producer_epoch: i16,
    /// The verification guard that the transaction's first batch in the partition needs.
    pub(crate) guard: Option<Guard>,
}

impl<M: Machine> Default for Effects<M> {
    fn default() -> Effects<M> {
        Effects {
            records: Vec::new(),
            notes: Vec::new(),
            within: None,
            on_commit: Vec::new(),
            tasks: Vec::new(),
        }
    }
}

impl<M: Machine> Effects<M> {
    /// Whether there is a batch to be appended.
    pub(super) fn writes(&self) -> bool {
        !(self.records.is_empty() && self.notes.is_empty())
    }
}
