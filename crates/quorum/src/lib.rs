//! Consensus: a pure `step(event, log view, now) -> actions`, in the shape of KRaft (KIP-595, 630, 853, 996, 1166).
//!
//! The core does no I/O, reads no clock and has no random source, so that a simulator or a model checker runs the production
//! code. It only makes decisions. A shell (the `ensemble` crate) reads and writes the log, keeps the vote file, and maps the
//! [`message`]s to the Kafka protocol and sends them. Replication is pull-based: followers fetch, and the fetch offset
//! acknowledges everything below it. A distant follower keeps several fetches in flight: see [`FetchWindow`].
//!
//! # Roles
//!
//! ```text
//!                    +----------------------------------------------------------------+
//!                    |  in any role: a higher epoch -> Unattached, or Follower when    |
//!                    |  its leader is named; a leader of this epoch -> Follower        |
//!                    +----------------------------------------------------------------+
//!
//!             timeout                  majority would vote          majority voted
//!  Unattached --------> Prospective -----------------------> Candidate ------------> Leader
//!    ^  ^  ^              |    ^       epoch + 1, own vote       |                     |
//!    |  |  |   refused    |    |       made durable              | refused or timeout  |
//!    |  |  +--------------+    |                               |                     |
//!    |  |   (leader known:     | fetch timeout, or the           |                     |
//!    |  |    back to Follower) | leader's host refuses           |                     |
//!    |  +----------------------|---------------------------------+                     |
//!    |                      Follower                                                   |
//!    |                         |  EndQuorumEpoch: the first preferred successor        |
//!    +-------------------------+  becomes Candidate at once, the others wait           |
//!    |                                                                                 |
//!    +---- Resigned <------------------------------------------------------------------+
//!           timeout      Resign, Shutdown, no majority fetches, or voted out
//! ```
//!
//! A single voter passes from Unattached to Leader within [`Quorum::start`]. A replica that isn't a voter (an
//! *observer*) is Unattached, when it polls its peers to find the leader, or Follower. It starts an election only if its
//! removal may be uncommitted, or its uncommitted entries block a candidate that counts it as a voter. A voter whose log lost
//! flushed entries ([`Start::damaged`]) behaves like an observer until it has them again.
//!
//! # One replica per node ID
//!
//! A leader rejects a fetch with `DuplicateVoter` while another replica with the same node ID and another directory is or may be
//! alive: one that fetched within the fetch timeout, or any voter for that long after the election. The incarnation of a voter
//! that is in the voter set is never rejected. A follower applies the same rule to its leader. A node that lost its disk
//! therefore waits for one fetch timeout, until its former incarnation is forgotten, and then joins. A replica that is still
//! rejected after three timeouts stops with [`Fatal::NodeIdTaken`]. No voter is removed while it and a replica with the same ID
//! are both active.
//!
//! # Requirements on the shell
//!
//! 1. The actions of a step are executed in order, each completed as [`Action`] documents before the next one starts, and all of
//!    them before the next step. So everything after a `PersistVote` can rely on a durable vote: the response to a vote request,
//!    our own vote requests, the first batch of an epoch, and any response that carries the epoch.
//! 2. The [`LogView`] of a step shows the effect of every earlier action. Appending may only reach the page cache;
//!    `TruncateTo`, `InstallSnapshot` and `PersistVote` are durable when done.
//! 3. After `AppendControl` and `AppendFetched` the next event is `Event::Appended`; after `TruncateTo` it is `Event::Truncated`.
//!    A leader's shell appends client entries itself, in the epoch of `BecameLeader` and until `LostLeadership`, serialized with
//!    its calls to `step`. It reports them with `Event::Appended`, which may cover many.
//! 4. `Event::Flushed` follows every flush. A flush or write that fails stops the node; it is never tried again.
//! 5. Every request from `Send` ends in one `Response` or `RequestFailed`. If neither arrives, the core times it out. Requests
//!    from another cluster, or from an earlier incarnation of a node, do not reach the core.
//!
//! # What must be durable before what
//!
//! | before this | this is durable | by |
//! |---|---|---|
//! | a granted vote's `Reply`; `Send` of a vote request | the vote and its epoch | `PersistVote` ahead in the list |
//! | `AppendControl` and `BecameLeader` of an epoch | the vote for oneself | `PersistVote` of the candidate |
//! | any response in a new epoch | the epoch | `PersistVote` ahead in the list |
//! | `Send` of a fetch | everything below its offset | the view's `flushed` |
//! | the leader's own acknowledgement | its entries | the view's `flushed` |
//! | `HighWatermark` | the entries on a majority | the two lines above |
//! | `Reply` to a change of the voters | its record on a majority of the *new* set | `HighWatermark` |
//!
//! Neither learning the leader nor a pre-vote needs a flush: a replica that forgets them still cannot vote twice.
//!
//! # Excluded states
//!
//! These are asserted where the decision is made, and checked by tests over many seeds: two leaders in an epoch; two votes by a
//! replica in an epoch; two different entries with the same offset and epoch; a committed entry missing from a later leader; a
//! high watermark that decreases, passes the log end, or is advanced by an entry of an earlier epoch.

mod action;
mod blocking_observer;
mod bootstrap;
#[cfg(feature = "model")]
mod canonical;
mod config;
mod configured_voters;
mod conversion;
mod election;
mod event;
mod follower;
mod leader;
mod log_view;
mod membership;
pub mod message;
mod offset;
mod pipeline;
mod quorum;
mod requests;
mod role;
mod unknown_directory;
mod vote;
mod voters;

pub use action::{Action, Fatal};
#[cfg(feature = "model")]
pub use canonical::Renamed;
pub use config::{Config, ConfigError};
pub use configured_voters::MAX_NAMED;
pub use conversion::Conversion;
pub use event::{ControlRecord, Event, Failure, SnapshotPiece, Start};
pub use leader::MAX_REPLICAS;
pub use log_view::LogView;
pub use message::Peer;
pub use offset::{LogOffset, Millis};
pub use pipeline::{FetchWindow, MAX_FETCH_WINDOW};
pub use quorum::Quorum;
pub use role::RoleName;
pub use vote::VoteState;
pub use voters::{Endpoint, ReplicaId, Voter, VoterSet};
