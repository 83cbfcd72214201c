//! The threads and tasks of a node, one a file. Each waits for its signal (see `wakeups`) or its time, and has the parts of the node do one thing.
//!
//! | runs on a thread of its own | does |
//! |---|---|
//! | `writer` | appends and flushes what was queued |
//! | `applier` | has the tree follow what is committed |
//! | `snapshots` | writes the tree down now and then |
//!
//! | runs as a task | does |
//! |---|---|
//! | `timer` | calls the quorum when its timer is due |
//! | `expiry`, `reaper`, `probes`, `members` | a leader's duties: end sessions, remove containers, notice dead processes, say who belongs to the ensemble |
//! | `forwarder`, `lease` | a follower's: bring asks to the leader, let clients go when it is cut off |
//! | `housekeeping` | notes what is flushed and committed, gives memory back |
//! | `retention` | deletes old history |
//!
//! Invariant: nothing here changes the tree; it proposes what a client could have asked for, and the log decides.
mod applier;
mod expiry;
mod forwarder;
mod housekeeping;
mod lease;
mod members;
mod probes;
mod reaper;
mod reports;
mod retention;
mod snapshots;
mod timer;
mod writer;

pub(crate) use snapshots::write_snapshot;

pub(crate) use lease::lease_ms;

use crate::core::Core;
use base::worker::Worker;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use tokio::task::JoinHandle;

type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Starts everything that a node does by itself.
pub(crate) fn start(core: &Arc<Core>) -> io::Result<(Vec<Worker>, Vec<JoinHandle<()>>)> {
    let spawn = |name, work: Work| core.world.workers.spawn(name, work);
    let workers = vec![
        spawn("znodes-writer", Box::pin(writer::run(core.clone())))?,
        spawn("znodes-applier", Box::pin(applier::run(core.clone())))?,
        spawn("znodes-snapshots", Box::pin(snapshots::run(core.clone())))?,
    ];
    let mut tasks = vec![
        tokio::spawn(timer::run(core.clone())),
        tokio::spawn(expiry::run(core.clone())),
        tokio::spawn(reaper::run(core.clone())),
        tokio::spawn(housekeeping::note_flushed(core.clone())),
        tokio::spawn(housekeeping::settle(core.clone())),
        tokio::spawn(housekeeping::limit_page_cache(core.clone())),
        tokio::spawn(retention::run(core.clone())),
        tokio::spawn(members::run(core.clone())),
    ];
    if !core.replica.is_alone() {
        tasks.push(tokio::spawn(forwarder::run(core.clone())));
        tasks.push(tokio::spawn(lease::run(core.clone())));
        tasks.push(tokio::spawn(probes::run(core.clone())));
        tasks.push(tokio::spawn(housekeeping::note_committed(core.clone())));
        if core.config.supported_level >= crate::ClusterLevel::KEEPER_EXTENSIONS {
            tasks.push(tokio::spawn(crate::member_levels::record_levels(core.clone())));
        }
        let last_epoch = quorum::LogView::end(&core.log).epoch;
        tasks.push(tokio::spawn(crate::members::rejoin_after_recovery(core.clone(), last_epoch)));
    }
    Ok((workers, tasks))
}
