//! Apache's Java client with 100 synchronous sessions and 90% reads; the program is bench/clients/SyncSessions.java.
//!
//! One JVM serves all runs of both sides, so that both get their load from equally warm client code.
use super::throughput::nodes_name;
use crate::figures::{Figure, PER_CPU_SECOND, PER_SECOND};
use crate::launch::ZOOKEEPER;
use crate::security;
use crate::server::{Cluster, Context, Kind};
use crate::workload::{Plan, Workload};
use anyhow::{Context as _, Result};
use std::cell::Cell;
use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::rc::Rc;
use tempfile::NamedTempFile;

const PROGRAM: &str = include_str!("../../clients/SyncSessions.java");
const ROW: &str = "Java ZooKeeper client, 100 synchronous sessions, 90% reads";

pub(super) fn workloads() -> [Workload; 3] {
    let shared = Rc::new(Cell::new(None));
    [(1, false), (3, false), (3, true)].map(|(nodes, is_secure)| {
        let shared = Rc::clone(&shared);
        let run = move |cluster: &mut Cluster, plan: &Plan| {
            // A client that fails is not used again.
            let mut client = shared.take().map_or_else(|| Client::start(cluster.context()), Ok)?;
            let figures = client.measure(cluster, plan, is_secure)?;
            shared.set(Some(client));
            Ok(figures)
        };
        let prefix = if is_secure { "tls/zk-" } else { "zk/" };
        let name = format!("{prefix}java-mixed90-10/100B/100x1/{}", nodes_name(nodes));
        let workload = Workload::new(name, Kind::ZooKeeper, nodes, run);
        if is_secure { workload.secure() } else { workload.goal(ROW, PER_CPU_SECOND, 5.0) }
    })
}

/// The running JVM.
struct Client {
    process: Child,
    output: Lines<BufReader<ChildStdout>>,
    _source: NamedTempFile,
}

impl Client {
    fn start(context: &Context) -> Result<Client> {
        let mut source = NamedTempFile::with_suffix(".java")?;
        source.write_all(PROGRAM.as_bytes())?;
        let mut command = Command::new("java");
        command.args(["-Xmx256M", "-Dslf4j.internal.verbosity=ERROR", "-cp"]);
        command.arg(context.jars.join(ZOOKEEPER).join("*")).arg(source.path());
        let mut process =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("starting java")?;
        let output = BufReader::new(process.stdout.take().context("the Java client has no output")?).lines();
        Ok(Client { process, output, _source: source })
    }

    fn measure(&mut self, cluster: &Cluster, plan: &Plan, is_secure: bool) -> Result<Vec<Figure>> {
        let addresses = if is_secure { cluster.secure_zookeeper() } else { cluster.zookeeper() };
        let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        let stores = if is_secure { security::stores(cluster.directory()).join(" ") } else { String::new() };
        self.execute(&format!("open {} {stores}", addresses.join(",")))?;
        let (cpu_before, start_us) = (cluster.usage()?.cpu, crate::now_us(cluster.clock()));
        let requests = self.execute(&format!("run {}", plan.seconds.as_millis()))?;
        let (cpu, elapsed_us) =
            (cluster.usage()?.cpu - cpu_before, crate::now_us(cluster.clock()) - start_us);
        self.execute("close")?;
        Ok(vec![
            Figure::higher(PER_SECOND, requests * 1e6 / elapsed_us as f64),
            Figure::higher(PER_CPU_SECOND, requests / cpu.as_secs_f64().max(1e-2)),
        ])
    }

    fn execute(&mut self, command: &str) -> Result<f64> {
        writeln!(self.process.stdin.as_mut().context("the Java client has no input")?, "{command}")?;
        let line = self.output.next().with_context(|| format!("the Java client failed in `{command}`"))??;
        line.parse().with_context(|| format!("the Java client printed {line:?}"))
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // These fail only if the process has already exited.
        let _killed = self.process.kill();
        let _reaped = self.process.wait();
    }
}
