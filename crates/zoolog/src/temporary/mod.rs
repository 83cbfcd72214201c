//! `zoolog dev --temporary`: a cluster for one test, which the test can make fail.
//!
//! Each node is a child process (`nodes`, `unsynced`). Clients reach it through this process (`proxy`), which can therefore fail their
//! requests (`error_responses`). The test sends `commands` on standard input.
//!
//! Invariant: no process and no file outlives this process or its parent. Tested in `compat/command-line/test_temporary.py`.
mod commands;
mod error_responses;
mod nodes;
mod proxy;
pub(crate) mod unsynced;

use crate::cli::{Dev, DevOutput};
use crate::fail;
use crate::signals::Signals;
use nodes::{Node, Nodes};
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::fs::FileType;
use serde_json::{Value, json};
use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _};
use std::path::Path;
use std::process::{ExitCode, Stdio};
use std::time::Duration;
use tokio::sync::mpsc;

/// Linux's signal for the death of a parent is no alternative to polling, because it is also sent when the parent's thread ends.
const PARENT_POLL_INTERVAL: Duration = Duration::from_millis(50);
const COMMAND_BYTES_MAX: u64 = 64 << 10;

/// Runs the cluster until a signal arrives, the parent process ends or the pipe on standard input is closed.
pub(crate) async fn run(dev: &Dev, log_level: Option<&str>, signals: &mut Signals) -> ExitCode {
    let (parent_ended, lines) = (parent_ended(), input_lines());
    let mut nodes = match Nodes::prepare(dev, log_level) {
        Ok(nodes) => nodes,
        Err(reason) => return fail(&reason),
    };
    let outcome = tokio::select! {
        outcome = serve(&mut nodes, dev, lines) => outcome,
        _ = signals.next() => Ok(()),
        () = parent_ended => Ok(()),
    };
    outcome.and(nodes.remove().await).map_or_else(|reason| fail(&reason), |()| ExitCode::SUCCESS)
}

async fn serve(nodes: &mut Nodes, dev: &Dev, mut lines: mpsc::Receiver<Vec<u8>>) -> Result<(), String> {
    nodes.start_all().await?;
    if let Some(file) = &dev.apply {
        apply(&nodes.all()[0], file).await?;
    }
    let addresses = addresses(nodes);
    match dev.output {
        DevOutput::Json => print(&addresses.to_string())?,
        DevOutput::Text => {
            let names = ["kafka", "zookeeper", "schema_registry", "http", "directory"];
            let line =
                |name: &str| Some(format!("{}: {}\n", name.replace('_', " "), addresses[name].as_str()?));
            print(&(names.into_iter().filter_map(line).collect::<String>() + crate::dev::READY))?;
        }
    }
    while let Some(line) = lines.recv().await {
        let response =
            commands::execute(nodes, &line).await.unwrap_or_else(|error| json!({ "error": error }));
        print(&response.to_string())?;
    }
    Ok(())
}

/// Runs `zoolog apply`. The user's connection variables are meant for another cluster.
async fn apply(node: &Node, file: &Path) -> Result<(), String> {
    let failed = |error: io::Error| format!("cannot start zoolog apply: {error}");
    let mut command = tokio::process::Command::new(std::env::current_exe().map_err(failed)?);
    command.args(["apply", "--sample-records", "--yes"]);
    command.arg(format!("--kafka={}", node.ports.internal)).arg(format!("--zk={}", node.ports.zookeeper));
    for variable in ["ZOOLOG_ADMIN", "ZOOLOG_SCHEMA_REGISTRY", "ZOOLOG_USER", "ZOOLOG_COMMAND_CONFIG"] {
        command.env_remove(variable);
    }
    let output =
        command.arg("--").arg(file).stdin(Stdio::null()).kill_on_drop(true).output().await.map_err(failed)?;
    let reason = || String::from_utf8_lossy(&output.stderr).trim().trim_start_matches("zoolog: ").to_owned();
    if output.status.success() { Ok(()) } else { Err(reason()) }
}

fn print(text: &str) -> Result<(), String> {
    writeln!(io::stdout(), "{text}").map_err(|error| format!("cannot write to standard output: {error}"))
}

/// Clients of Kafka and ZooKeeper get all nodes. Not every HTTP client accepts a list, so they get the first node.
fn addresses(nodes: &Nodes) -> Value {
    let describe = |node: &Node| {
        json!({
            "id": node.id,
            "kafka": node.kafka.to_string(),
            "zookeeper": node.zookeeper.to_string(),
            "schema_registry": node.ports.registry.map(|address| format!("http://{address}")),
            "http": format!("http://{}", node.ports.http),
        })
    };
    let each = Vec::from_iter(nodes.all().iter().map(describe));
    let joined = |name: &str| Vec::from_iter(each.iter().filter_map(|it| it[name].as_str())).join(",");
    json!({
        "kafka": joined("kafka"),
        "zookeeper": joined("zookeeper"),
        "schema_registry": each[0]["schema_registry"],
        "http": each[0]["http"],
        "directory": nodes.directory().to_string_lossy(),
        "nodes": each,
    })
}

fn parent_ended() -> impl Future<Output = ()> {
    let parent = rustix::process::getppid();
    async move {
        while rustix::process::getppid() == parent {
            tokio::time::sleep(PARENT_POLL_INTERVAL).await;
        }
    }
}

/// The lines of standard input. The channel closes only if that is an open pipe, and its writer closes it.
fn input_lines() -> mpsc::Receiver<Vec<u8>> {
    let (sender, lines) = mpsc::channel(1);
    let stops_at_end = is_open_pipe();
    std::thread::spawn(move || {
        // A background job that reads its terminal is suspended.
        while !io::stdin().is_terminal() {
            let (mut input, mut line) = (io::stdin().lock(), Vec::new());
            let Ok(1..) = input.by_ref().take(COMMAND_BYTES_MAX).read_until(b'\n', &mut line) else { break };
            if line.len() as u64 == COMMAND_BYTES_MAX && !line.ends_with(b"\n") {
                // The truncated line gets an error.
                let _at_end = input.skip_until(b'\n');
            }
            if !line.trim_ascii().is_empty() && sender.blocking_send(line).is_err() {
                break;
            }
        }
        if !stops_at_end {
            std::mem::forget(sender);
        }
    });
    lines
}

/// CI systems give a job a pipe that is already closed. It must not stop a cluster that inherits it.
fn is_open_pipe() -> bool {
    let input = io::stdin();
    let kind = rustix::fs::fstat(&input).map(|status| FileType::from_raw_mode(status.st_mode));
    let mut polled = [PollFd::new(&input, PollFlags::IN)];
    let is_at_end = rustix::event::poll(&mut polled, Some(&Timespec::default())) == Ok(1)
        && rustix::io::ioctl_fionread(&input) == Ok(0);
    matches!(kind, Ok(FileType::Fifo | FileType::Socket)) && !is_at_end
}
