//! The processes that run real Kafka clients: Apache's performance tools and librdkafka (see bench/clients).
//!
//! Each process starts with its first job and then serves both sides of every workload, so that it stays warm.
use super::payload::{self, LARGE};
use crate::launch::KAFKA;
use crate::server::Context;
use anyhow::{Context as _, Result, bail};
use std::cell::RefCell;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

/// The number of different records: so many that a record rarely repeats within the window of a codec.
const PAYLOAD_RECORDS: usize = 4_096;
/// The tools' reports are parsed, so their locale is fixed.
const JVM_OPTIONS: [&str; 4] = ["-Xms1G", "-Xmx1G", "-XX:+UseParallelGC", "-Duser.language=en"];
const STDERR: &str = "stderr";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Library {
    Java,
    Librdkafka,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Produce,
    /// Consume the topic from its beginning.
    CatchUp,
    /// Produce and consume at the same time.
    Tail,
    /// Produce in small transactions.
    Transactions,
}

impl Action {
    pub(super) fn name(self) -> &'static str {
        match self {
            Action::Produce => "produce",
            Action::CatchUp => "catch-up",
            Action::Tail => "tail",
            Action::Transactions => "transactions",
        }
    }
}

/// One invocation of a tool, with a new client.
#[derive(Clone, Copy)]
pub(super) struct Job<'a> {
    pub(super) action: Action,
    pub(super) bootstrap: SocketAddr,
    pub(super) topic: &'a str,
    pub(super) records: u64,
    pub(super) codec: &'a str,
    /// Additional settings of librdkafka, as `KEY=VALUE` separated by spaces.
    pub(super) settings: &'a str,
}

pub(super) struct Tool {
    library: Library,
    running: RefCell<Option<Running>>,
}

impl Tool {
    pub(super) fn new(library: Library) -> Tool {
        Tool { library, running: RefCell::default() }
    }

    /// Returns what the tool reports: records per second, or the median microseconds of a transaction. After a failure, the next job gets a new process.
    pub(super) fn run(&self, context: &Context, job: Job<'_>) -> Result<f64> {
        let mut running = self.running.take().map_or_else(|| Running::start(context, self.library), Ok)?;
        let Job { action, bootstrap, topic, records, codec, settings } = job;
        let input = running.child.stdin.as_mut().context("the client has no input")?;
        writeln!(input, "{} {bootstrap} {topic} {records} {codec} {settings}", action.name())?;
        let output = running.child.stdout.as_mut().context("the client has no output")?;
        let Some(line) = BufReader::new(output).lines().next() else {
            bail!("the client failed: {}", fs::read_to_string(running.directory.path().join(STDERR))?);
        };
        let rate = line?.parse().context("the client did not report a number")?;
        self.running.replace(Some(running));
        Ok(rate)
    }
}

struct Running {
    child: Child,
    directory: TempDir,
}

impl Running {
    fn start(context: &Context, library: Library) -> Result<Running> {
        let directory = tempfile::tempdir_in(&context.directory)?;
        let path = directory.path();
        fs::write(path.join("payload"), payload::lines(PAYLOAD_RECORDS, LARGE))?;
        let (mut command, name, source) = match library {
            Library::Java => {
                let mut java = Command::new("java");
                java.args(JVM_OPTIONS).arg("-cp").arg(context.jars.join(KAFKA).join("*"));
                (java, "PerfTools.java", include_str!("../../clients/PerfTools.java"))
            }
            Library::Librdkafka => {
                (Command::new(&context.python), "librdkafka.py", include_str!("../../clients/librdkafka.py"))
            }
        };
        fs::write(path.join(name), source)?;
        command.arg(name).current_dir(path).stdin(Stdio::piped()).stdout(Stdio::piped());
        let child = command.stderr(File::create(path.join(STDERR))?).spawn();
        Ok(Running { child: child.with_context(|| format!("starting {command:?}"))?, directory })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ended = self.child.kill();
        let _reaped = self.child.wait();
    }
}
