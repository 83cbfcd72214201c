//! The records and tasks that result from one decision of a state machine.
use super::machine::Machine;
use broker::Guard;

/// Records that become one batch, so that all of them are written or none; and what follows their commit.
pub(crate) struct Effects<M: Machine> {
    /// Appended, and then applied.
    pub(crate) records: Vec<M::Record>,
    /// Appended behind the others and not applied: they tell what memory has already. Only classic groups need this, whose members are
    /// ahead of their record until the leader's SyncGroup.
    pub(crate) notes: Vec<M::Record>,
    /// The producer's transaction that the batch is part of.
    pub(crate) within: Option<OpenTransaction>,
    /// Come back as [`Event::Written`](super::machine::Event::Written).
    pub(crate) thens: Vec<M::Then>,
    /// Begin once everything that the entity has written is committed, however long that takes, and end with the shard at the latest.
    pub(crate) errands: Vec<M::Errand>,
}

/// A producer's open transaction, as a partition knows it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OpenTransaction {
    pub(crate) producer_id: i64,
    pub(crate) producer_epoch: i16,
    /// What the transaction's first batch in the partition needs.
    pub(crate) guard: Option<Guard>,
}

impl<M: Machine> Default for Effects<M> {
    fn default() -> Effects<M> {
        Effects {
            records: Vec::new(),
            notes: Vec::new(),
            within: None,
            thens: Vec::new(),
            errands: Vec::new(),
        }
    }
}

impl<M: Machine> Effects<M> {
    /// Whether there is a batch to be appended.
    pub(super) fn writes(&self) -> bool {
        !(self.records.is_empty() && self.notes.is_empty())
    }
}
