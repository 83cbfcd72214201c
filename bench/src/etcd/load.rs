//! Load from etcd's own Go client. bench/etcd runs it in a separate process and checks every response.
use crate::figures::{Figure, P50_US, P99_US, P999_US, PER_CPU_SECOND, PER_SECOND};
use crate::server::Cluster;
use crate::workload::Plan;
use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

/// What the clients do.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    operation: &'static str,
    connections: usize,
    /// In-flight requests per connection.
    window: usize,
}

/// The results of a load.
#[derive(Debug, Deserialize)]
pub(super) struct Outcome {
    pub(super) operations: f64,
    pub(super) elapsed_us: f64,
    p50_us: f64,
    p99_us: f64,
    p999_us: f64,
    /// The servers' CPU time during the load.
    #[serde(skip)]
    cpu_seconds: f64,
}

/// When a load ends, and what data it leaves.
pub(super) enum End<'a> {
    /// After the duration of a run, with its keys removed.
    Turn(&'a Plan),
    /// After this many requests, with its keys left under this root.
    Filled(&'a str, usize),
}

impl Load {
    /// The load that saturates a server.
    pub(super) fn busy(operation: &'static str) -> Load {
        Load { operation, connections: 32, window: 32 }
    }

    /// Synchronous clients, with one request in flight each.
    pub(super) fn unpipelined(operation: &'static str, connections: usize) -> Load {
        Load { operation, connections, window: 1 }
    }

    /// One benchmark run.
    pub(super) fn turn(self, cluster: &Cluster, plan: &Plan) -> Result<Vec<Figure>> {
        let outcome = self.run(cluster, &End::Turn(plan))?;
        Ok(vec![
            Figure::higher(PER_SECOND, outcome.operations * 1e6 / outcome.elapsed_us),
            Figure::higher(PER_CPU_SECOND, outcome.operations / outcome.cpu_seconds.max(1e-2)),
            Figure::lower(P50_US, outcome.p50_us),
            Figure::lower(P99_US, outcome.p99_us),
            Figure::lower(P999_US, outcome.p999_us),
        ])
    }

    /// Runs the load to completion.
    pub(super) fn run(self, cluster: &Cluster, end: &End<'_>) -> Result<Outcome> {
        let mut command = self.command(cluster, end)?;
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("starting etcd's client")?;
        let pipes = child.stdin.take().zip(child.stdout.take()).context("the pipes of etcd's client");
        let outcome = pipes
            .and_then(|(stdin, stdout)| drive_load_generator(cluster, end, stdin, BufReader::new(stdout)));
        // It exits when its standard input is closed.
        let status = child.wait()?;
        ensure!(status.success(), "etcd's client ended with {status}");
        outcome
    }

    fn command(self, cluster: &Cluster, end: &End<'_>) -> Result<Command> {
        let endpoints: Vec<String> = cluster.zookeeper().iter().map(ToString::to_string).collect();
        let mut command = Command::new(cluster.context().etcd()?);
        command.args(["load", "-operation", self.operation, "-endpoints", &endpoints.join(",")]);
        command.args(["-connections", &self.connections.to_string(), "-window", &self.window.to_string()]);
        match end {
            End::Turn(plan) => command
                .arg(format!("-root=/t{:05}", plan.turn))
                .arg(format!("-length={}ms", plan.seconds.as_millis())),
            End::Filled(root, requests) => command.args(["-root", root, "-requests", &requests.to_string()]),
        };
        Ok(command)
    }
}

/// Waits until the client is ready, lets it work, and then lets it clean up.
fn drive_load_generator(
    cluster: &Cluster,
    end: &End<'_>,
    mut stdin: impl Write,
    stdout: impl BufRead,
) -> Result<Outcome> {
    let mut lines = stdout.lines();
    let mut next = || lines.next().context("etcd's client closed its output")?.map_err(anyhow::Error::from);
    ensure!(next()? == "ready", "etcd's client is not ready");
    let before = cluster.usage()?.cpu;
    writeln!(stdin, "work")?;
    let outcome: Outcome = serde_json::from_str(&next()?)?;
    let cpu_seconds = (cluster.usage()?.cpu - before).as_secs_f64();
    if let End::Turn(_) = end {
        writeln!(stdin, "clean up")?;
    }
    Ok(Outcome { cpu_seconds, ..outcome })
}
