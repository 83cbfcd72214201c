//! The requests and responses of the transaction coordinator, independent of API versions.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A partition by its topic's name and its number.
pub type PartitionName = (Arc<str>, i32);

/// The partitions of a transaction, by topic.
pub type Topics = BTreeMap<Arc<str>, BTreeSet<i32>>;

/// One incarnation of a producer. A higher epoch fences the lower ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    pub id: i64,
    pub epoch: i16,
}

/// The transaction that a request belongs to.
#[derive(Clone, Debug)]
pub struct InTransaction {
    /// The transactional id.
    pub id: Arc<str>,
    /// Whether the client uses transaction version 2: partitions are added with their first batch, and every EndTxn bumps the
    /// epoch.
    pub is_v2: bool,
}

/// The purpose of an AddPartitionsToTxn request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Joining {
    /// A client of version 1 announces partitions.
    Announce,
    /// A partition's leader verifies that such a client has announced it.
    Verify,
    /// A partition's leader adds it for a client of version 2.
    Add,
}

/// The state of a transactional id. The numbers are those of the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionState {
    /// Its producer has not begun a transaction.
    Empty = 0,
    /// Partitions have joined.
    Ongoing = 1,
    /// The commit is decided, and the markers are being written.
    PrepareCommit = 2,
    /// The same for an abort.
    PrepareAbort = 3,
    /// Every partition has its marker.
    CompleteCommit = 4,
    /// The same for an abort.
    CompleteAbort = 5,
    /// Expired. This state is never written or returned.
    Dead = 6,
    /// Kafka has this one in memory only; here the abort is the fence.
    PrepareEpochFence = 7,
}

impl TransactionState {
    /// Every state that Kafka names.
    pub const ALL: [TransactionState; 8] = {
        use TransactionState::*;
        [Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit, CompleteAbort, Dead, PrepareEpochFence]
    };

    /// The name that clients see.
    pub const fn name(self) -> &'static str {
        match self {
            TransactionState::Empty => "Empty",
            TransactionState::Ongoing => "Ongoing",
            TransactionState::PrepareCommit => "PrepareCommit",
            TransactionState::PrepareAbort => "PrepareAbort",
            TransactionState::CompleteCommit => "CompleteCommit",
            TransactionState::CompleteAbort => "CompleteAbort",
            TransactionState::Dead => "Dead",
            TransactionState::PrepareEpochFence => "PrepareEpochFence",
        }
    }
}

/// A transactional id as it is stored and described.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The current producer.
    pub producer: Producer,
    /// The producer id before this one, right after its epochs were used up.
    pub previous_id: Option<i64>,
    /// The producer id that takes over when the markers are written, because the epochs are used up.
    pub next_id: Option<i64>,
    /// How long a transaction may stay open, in milliseconds.
    pub timeout_ms: i32,
    pub state: TransactionState,
    /// The partitions that have joined, until all of them have their marker.
    pub topics: Topics,
    /// When the last transaction began, in milliseconds since the epoch; -1 before the first.
    pub started_at: i64,
    /// When anything changed last, in milliseconds since the epoch.
    pub updated_at: i64,
    /// Whether the transaction is of version 2.
    pub is_v2: bool,
}
