//! The threads and tasks of a node, one per file. Each waits for a signal (see `wakeups`) or a timer, and performs one job.
//!
//! | thread | job |
//! |---|---|
//! | `writer` | appends and flushes queued batches |
//! | `applier` | applies committed entries to the tree |
//! | `snapshots` | writes periodic snapshots |
//!
//! | task | job |
//! |---|---|
//! | `timer` | calls the quorum when its timer is due |
//! | `expiry`, `reaper` | on the leader: expire sessions, remove containers |
//! | `probes`, `members` | on the leader: detect dead processes, publish the ensemble's members |
//! | `forwarder`, `lease` | on a follower: forward requests to the leader, disconnect clients when partitioned |
//! | `housekeeping` | records the flushed and committed offsets, releases memory |
//! | `retention` | deletes old history |
//!
//! Nothing here changes the tree directly. Tasks propose requests as a client would, and these take effect through the
//! log.
mod applier;
mod expiry;
mod forwarder;
mod housekeeping;
mod lease;
mod members;
mod patches;
mod probes;
mod reaper;
mod reports;
mod retention;
mod snapshots;
mod timer;
mod writer;

pub(crate) use patches::compact_patches;
pub(crate) use snapshots::write_snapshot;

pub(crate) use lease::{former_leader_lease_start, lease_ms, node_session_valid_until};

use crate::core::Core;
use base::worker::Worker;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use tokio::task::JoinHandle;

type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Starts all background threads and tasks of a node.
pub(crate) fn start(core: &Arc<Core>) -> io::Result<(Vec<Worker>, Vec<JoinHandle<()>>)> {
    let spawn = |name, work: Work| core.world.workers.spawn(name, work);
    let workers = vec![
        spawn("znodes-writer", Box::pin(writer::run(core.clone())))?,
        spawn("znodes-applier", Box::pin(applier::run(core.clone())))?,
        spawn("znodes-snapshots", Box::pin(snapshots::run(core.clone())))?,
    ];
    let mut tasks = vec![
        base::spawn(timer::run(core.clone())),
        base::spawn(expiry::run(core.clone())),
        base::spawn(reaper::run(core.clone())),
        base::spawn(housekeeping::note_flushed(core.clone())),
        base::spawn(housekeeping::settle(core.clone())),
        base::spawn(housekeeping::limit_page_cache(core.clone())),
        base::spawn(retention::run(core.clone())),
        base::spawn(members::run(core.clone())),
        base::spawn(crate::level::record_levels(core.clone())),
    ];
    if !core.replica.is_standalone() {
        tasks.push(base::spawn(forwarder::run(core.clone())));
        tasks.push(base::spawn(lease::run(core.clone())));
        tasks.push(base::spawn(probes::run(core.clone())));
        tasks.push(base::spawn(housekeeping::note_committed(core.clone())));
        let last_epoch = quorum::LogView::end(&core.log).epoch;
        tasks.push(base::spawn(crate::members::rejoin_after_recovery(core.clone(), last_epoch)));
    }
    Ok((workers, tasks))
}
