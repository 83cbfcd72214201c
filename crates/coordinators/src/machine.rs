//! The state machine of one coordinated entity, such as a group or a transactional ID. It uses no clock, disk
//! or network.
//!
//! Invariant: only [`Machine::apply`] and [`Machine::decided`] change persistent state, for new and replayed
//! records alike. A loaded shard therefore equals the live one, and a failed append needs no rollback. Events
//! and requests change only soft state: sessions, timers and pending responses.
use super::effects::Effects;
use crate::internal_topics::NewTopic;
use bytes::Bytes;
use controller::config::BrokerConfig;
use controller::view::ClusterView;
use kafka_wire::EncodeError;
use kafka_wire::ErrorCode;
use log::Compression;
use std::sync::Arc;
use std::time::Duration;

/// What time it is, as the shard read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Now {
    /// Monotonic milliseconds; timers run on it.
    pub(crate) monotonic: u64,
    /// Milliseconds since the epoch; records carry it.
    pub(crate) wall: i64,
}

impl Now {
    /// The monotonic time `ms` from now, at least one: a timer that is due at once would never let time pass.
    pub(crate) fn plus(self, ms: i32) -> u64 {
        self.monotonic + u64::from(ms.max(1).unsigned_abs())
    }
}

/// What a machine may know of the world when it decides.
#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub(crate) now: Now,
    /// The newest picture of the cluster, with the settings.
    pub(crate) view: &'a ClusterView,
}

/// Where a record stands in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordPosition {
    pub(crate) offset: i64,
    /// The producer in whose transaction it was written: it counts once that has committed.
    pub(crate) producer_id: Option<i64>,
    /// When it is applied, which for a loaded record is long after it was written.
    pub(crate) now: Now,
}

/// What happens to an entity without anybody's request.
#[derive(Debug)]
pub(crate) enum Event<Then> {
    /// All records have been applied; sessions begin now.
    Loaded,
    /// [`Machine::deadline`] has come.
    Due,
    /// The batch that this was to follow is committed, or has failed. After a failure its records may still be committed later.
    Written(Then, Result<(), ErrorCode>),
    /// This node coordinates the entity no longer. Nothing is written any more.
    Unloaded,
}

/// A record's bytes.
#[derive(Clone, Debug)]
pub(crate) struct Encoded {
    pub(crate) key: Bytes,
    /// None in a tombstone.
    pub(crate) value: Option<Bytes>,
}

/// What a record of a coordinator's topic says.
pub(crate) trait Record: Sized + Send {
    /// The key of the entity that it is about.
    fn entity(&self) -> Arc<str>;

    /// The record's key and value.
    ///
    /// # Errors
    /// A string that is longer than the schema allows.
    fn encode(&self) -> Result<Encoded, EncodeError>;

    /// Reads a record. None if it is of a kind that this version does not know.
    ///
    /// # Errors
    /// Why the bytes are not what their version says.
    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Self>, String>;
}

/// A coordinator's topic as the settings want it.
pub(crate) struct StateTopic {
    /// How it is created.
    pub(crate) new: NewTopic,
    pub(crate) compression: Compression,
    /// How long an answer waits for its records to be replicated.
    pub(crate) commit_timeout: Duration,
    /// How many bytes a load reads at a time.
    pub(crate) load_bytes: usize,
}

/// One entity. Requests are methods of its own, which [`Shard::step`](super::shard::Shard::step) calls with a context and effects.
pub(crate) trait Machine: Sized + Send + 'static {
    /// The topic that its records live in.
    const TOPIC: &'static str;

    type Record: Record;
    /// What it wants to be reminded of when a batch is committed; see [`Event::Written`].
    type Then: Send;
    /// Work outside of the shard, such as calls to other nodes.
    type Errand: Send;

    /// How the topic is made, written and read.
    fn topic(config: &BrokerConfig) -> StateTopic;

    /// An entity of which nothing is known.
    fn new(key: Arc<str>, now: Now) -> Self;

    /// Decides what follows from an event.
    fn handle(&mut self, event: Event<Self::Then>, context: &Context<'_>, effects: &mut Effects<Self>);

    /// Takes in a record. Compaction may have removed any earlier one whose key comes again.
    fn apply(&mut self, record: Self::Record, origin: RecordPosition);

    /// The transaction in which a producer wrote records of this entity has ended.
    fn decided(&mut self, _producer_id: i64, _commits: bool) {}

    /// When it next needs [`Event::Due`], in monotonic milliseconds.
    fn deadline(&self) -> Option<u64>;

    /// Whether it is as good as new, so that the shard forgets it.
    fn is_vacant(&self) -> bool;
}
