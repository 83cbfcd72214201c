//! Follows the partitions of another cluster through the client protocol. A link's sink is a replica, and an import's is a directory.
//!
//! `requests` sends the requests, `evidence` collects what the two logs say about each other, `decision` is the pure function that
//! compares them, and `batches` checks what a fetch returns.
//!
//! Invariant: a sink appends only after a comparison with the current leader has returned [`Action::Fetch`].
mod batches;
mod decision;
mod evidence;
mod requests;

pub(crate) use batches::may_be_written_back;
pub use batches::new_batches;
pub use decision::{Action, Evidence, Release};
pub use evidence::CopyLog;
pub use requests::{Connection, FETCH_WAIT_MS, Results, Target};
pub(crate) use requests::{FETCH_BYTES_MAX, Found, REQUEST_TIMEOUT, by_topic};
