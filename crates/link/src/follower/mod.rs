//! Follows another cluster through the client protocol. A link's sink is a replica, and an import's is a directory.
//!
//! `requests` sends the requests, `evidence` collects what the two logs say about each other, and `decision` is the pure function that
//! compares them. `fetcher` extends the copies, `batches` checks what it receives, and `metadata` reads settings, ACLs and quotas.
//! `state` is the state machine of a copy, which uses `decision`.
//!
//! Invariant: a sink appends only after a comparison with the current leader has returned [`Action::Fetch`].
//! Tested in `compat/links/test_records.py` and `compat/moving/test_import.py`.
mod batches;
mod decision;
mod evidence;
mod fetcher;
mod metadata;
mod requests;
mod state;

pub(crate) use batches::may_be_written_back;
pub use decision::{Action, Evidence, Release};
pub use evidence::CopyLog;
pub use fetcher::{Copies, FetchFault, FetchOutcome, Fetched, Fetcher, PartitionCopy, Sink};
pub use metadata::{
    CompactionSettings, ConfigEntry, ConfigOrigin, OF_TOPIC, compaction_settings, source_acls,
    source_configs, source_quotas,
};
pub(crate) use metadata::{PROBE_TOPIC, TOPICS_PER_REQUEST};
pub use requests::{Connection, FETCH_BYTES_MAX, FETCH_WAIT_MS, Results, Target};
pub(crate) use requests::{Found, REQUEST_TIMEOUT, by_topic};
pub use state::{Baseline, CopyEvent, CopyState, Expiry};
