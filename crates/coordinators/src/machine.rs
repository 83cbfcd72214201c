//! The state machine of one coordinated entity, such as a group or a transactional ID. It uses no clock, disk
//! or network.
//!
//! Invariant: only [`Machine::apply`] and [`Machine::decided`] change persistent state, for new and replayed
//! records alike. A loaded shard therefore equals the live one, and a failed append needs no rollback. Events
//! and requests change only soft state: sessions, timers and pending responses.
//! Tested in `crates/coordinators/src/groups/tests/random.rs` and `crates/coordinators/src/transactions/tests.rs`.
use super::effects::Effects;
use crate::internal_topics::NewTopic;
use bytes::Bytes;
use controller::config::BrokerConfig;
use controller::view::ClusterView;
use kafka_wire::EncodeError;
use kafka_wire::ErrorCode;
use log::{Compression, RecordHeader, RecordView};
use std::sync::Arc;
use std::time::Duration;

/// The current time, as read by the shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Now {
    /// Monotonic milliseconds; timers run on it.
    pub(crate) monotonic: u64,
    /// Milliseconds since the epoch; records carry it.
    pub(crate) wall: i64,
}

impl Now {
    /// The monotonic time `ms` from now, but at least 1 ms, because a timer that is due at once would cause a busy loop.
    pub(crate) fn plus(self, ms: i32) -> u64 {
        self.monotonic + u64::from(ms.max(1).unsigned_abs())
    }
}

/// The inputs that a state machine may use for a decision.
#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub(crate) now: Now,
    /// The latest cluster view, including the settings.
    pub(crate) view: &'a ClusterView,
}

/// A record's position in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordPosition {
    pub(crate) offset: i64,
    /// The producer in whose transaction it was written. The record takes effect when that commits.
    pub(crate) producer_id: Option<i64>,
    /// When it is applied, which for a loaded record is long after it was written.
    pub(crate) now: Now,
}

/// An event that reaches an entity without a request.
#[derive(Debug)]
pub(crate) enum Event<OnCommit> {
    /// All records have been applied; sessions begin now.
    Loaded,
    /// [`Machine::deadline`] has passed.
    Due,
    /// The batch that this action depends on was committed or has failed. After a failure, its records may still be committed
    /// later.
    Written(OnCommit, Result<(), ErrorCode>),
    /// This node has stopped coordinating the entity. No further records are written.
    Unloaded,
}

/// A record's bytes.
#[derive(Clone, Debug)]
pub(crate) struct Encoded {
    pub(crate) key: Bytes,
    /// None in a tombstone.
    pub(crate) value: Option<Bytes>,
}

/// A decoded record of a coordinator's topic.
pub(crate) trait Record: Sized + Send {
    /// The key of the entity that it is about.
    fn entity(&self) -> Arc<str>;

    /// The record's key and value.
    fn encode(&self) -> Result<Encoded, EncodeError>;

    /// Reads a record. None if it is of a kind that this version does not know.
    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Self>, String>;

    /// Appends the headers that are written with the record.
    fn add_headers<'a>(&'a self, _headers: &mut Vec<RecordHeader<'a>>) {}

    /// Completes a decoded record with what [`Record::add_headers`] has stored.
    fn with_header(self, _stored: &RecordView<'_>) -> Self {
        self
    }
}

/// The configuration of a coordinator's topic.
pub(crate) struct StateTopic {
    /// How it is created.
    pub(crate) new: NewTopic,
    pub(crate) compression: Compression,
    /// How long a response waits for its records to be replicated.
    pub(crate) commit_timeout: Duration,
    /// How many bytes a load reads at a time.
    pub(crate) load_bytes: usize,
}

/// One entity. Requests are methods of its own, which [`Shard::step`](super::shard::Shard::step) calls with a context and effects.
pub(crate) trait Machine: Sized + Send + 'static {
    /// The topic that stores its records.
    const TOPIC: &'static str;

    type Record: Record;
    /// An action to run when a batch is committed; see [`Event::Written`].
    type OnCommit: Send;
    /// Work outside of the shard, such as calls to other nodes.
    type Task: Send;

    /// How the topic is made, written and read.
    fn topic(config: &BrokerConfig) -> StateTopic;

    /// Creates an entity without state.
    fn new(key: Arc<str>, now: Now) -> Self;

    /// Handles an event.
    fn handle(&mut self, event: Event<Self::OnCommit>, context: &Context<'_>, effects: &mut Effects<Self>);

    /// Applies a record. Compaction may have removed any earlier record that has a successor with the same key.
    fn apply(&mut self, record: Self::Record, origin: RecordPosition);

    /// The transaction in which a producer wrote records of this entity has ended.
    fn decided(&mut self, _producer_id: i64, _commits: bool) {}

    /// When it next needs [`Event::Due`], in monotonic milliseconds.
    fn deadline(&self) -> Option<u64>;

    /// Whether it has no state, so that the shard can drop it.
    fn is_vacant(&self) -> bool;
}
