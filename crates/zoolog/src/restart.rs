//! Restarts a node by executing the program again in the same process, so that no supervisor is needed.
//!
//! A node does this after its znode log has lost against the leader's. Nothing in memory survives that was derived from the lost entries.
use crate::{diagnostics, sql};
use node::{Node, StartError};
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

/// How long the node may take to close its partitions. Without that, the restart is like one after a crash.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Stops the node and executes the program with the same arguments. It returns only if that fails.
pub(crate) async fn restart(node: Node, worker: Option<sql::Supervisor>) -> StartError {
    if let Some(worker) = worker {
        worker.stop().await;
    }
    if !matches!(tokio::time::timeout(STOP_TIMEOUT, base::spawn(node.stop())).await, Ok(Ok(Ok(_)))) {
        tracing::warn!("the node did not stop cleanly; recovery runs after the restart");
    }
    tracing::info!("restarting the node");
    diagnostics::finish();
    // A closed standard output must not prevent the restart.
    let _flushed = io::stdout().flush();
    // A package upgrade may have replaced the file.
    let program = std::env::current_exe().ok().filter(|path| path.exists());
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let error =
        Command::new(program.unwrap_or_else(|| "/proc/self/exe".into())).arg0(name).args(arguments).exec();
    StartError::Io(io::Error::new(
        error.kind(),
        format!("cannot restart the process ({error}); start the node again"),
    ))
}
