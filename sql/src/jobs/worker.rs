//! A worker: it keeps one process running for each enabled job, and stores each job's status in a znode.
//!
//! Invariants: if a job's process dies for any reason, other jobs are unaffected, and it is restarted with exponential backoff.
//! Jobs continue while ZooKeeper is unavailable. A status is written at most once a second, and only if it has changed.
use super::job::{Job, Wanted};
use super::runner::SHUTDOWN_TIMEOUT;
use super::status::{State, Status};
use super::{RestartBackoff, end_of_input};
use crate::output::note;
use crate::tree::{self, Tree};
use crate::{catalog, sentence};
use anyhow::{Context as _, Result};
use base::Mutex;
use client::zookeeper::{Kind, child_of};
use commands::ClusterConnections;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::{BufRead as _, BufReader, PipeReader, Read as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, ExitCode, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;

/// The maximum number of jobs on a worker.
const JOBS_MAX: usize = 256;
/// How often the processes are checked, and how often a status is written.
const TICK: Duration = Duration::from_millis(200);
const PUBLISHING: Duration = Duration::from_secs(1);
/// The maximum length of a line from a process.
const LINE_BYTES_MAX: u64 = 16 << 10;

/// This worker's state for one job.
struct SupervisedJob {
    /// The data of its znode, if the job should run.
    wanted: Option<String>,
    process: Option<Process>,
    status: Arc<Mutex<Status>>,
    pauses: RestartBackoff,
    due: Instant,
}

struct Process {
    child: Child,
    /// The data of the znode that it was started for.
    text: String,
    /// When its shutdown was requested.
    stopping: Option<Instant>,
}

struct Worker<'a> {
    name: &'a str,
    connections: &'a ClusterConnections,
    charges: BTreeMap<String, SupervisedJob>,
    tree: Tree,
}

/// Works until a signal comes or, if `is_attached`, the standard input ends.
pub(crate) async fn run(name: &str, connections: ClusterConnections, is_attached: bool) -> Result<ExitCode> {
    connections.zookeeper.as_ref().map_err(|reason| anyhow::anyhow!("{reason}"))?;
    let (mut terminations, mut interrupts) =
        (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let mut worker = Worker {
        name,
        connections: &connections,
        charges: BTreeMap::new(),
        tree: Tree::Absent(String::new()),
    };
    tokio::select! {
        () = worker.serve() => {}
        () = end_of_input(), if is_attached => {}
        _ = terminations.recv() => {}
        _ = interrupts.recv() => {}
    }
    worker.charges.values_mut().for_each(|charge| charge.wanted = None);
    while !worker.charges.is_empty() {
        worker.reconcile_processes();
        tokio::time::sleep(TICK / 10).await;
    }
    let _expires_anyway = tokio::time::timeout(SHUTDOWN_TIMEOUT, worker.tree.close()).await;
    Ok(ExitCode::SUCCESS)
}

impl Worker<'_> {
    /// Runs one ZooKeeper session after another.
    async fn serve(&mut self) {
        let (mut backoff, mut reported) = (RestartBackoff::default(), String::new());
        loop {
            let Err(error) = self.session().await;
            if sentence(&error) != reported {
                reported = sentence(&error);
                note(&format!("the SQL worker {} is retrying: {reported}", self.name));
            }
            let _expires_anyway = tokio::time::timeout(SHUTDOWN_TIMEOUT, self.tree.close()).await;
            let until = Instant::now() + backoff.next();
            while Instant::now() < until {
                self.reconcile_processes();
                tokio::time::sleep(TICK).await;
            }
        }
    }

    async fn session(&mut self) -> Result<Infallible> {
        let mut session = catalog::session(self.connections).await?;
        session.watch(tree::JOBS, true).await?;
        self.tree = Tree::Session(session);
        self.register().await?;
        let (mut published, mut due, mut has_changed) = (BTreeMap::new(), Instant::now(), true);
        loop {
            if has_changed {
                self.read_jobs().await?;
            }
            self.reconcile_processes();
            if Instant::now() >= due {
                self.publish(&mut published).await?;
                due = Instant::now() + PUBLISHING;
            }
            let Tree::Session(session) = &mut self.tree else { anyhow::bail!("the session is closed") };
            has_changed = tokio::time::timeout(TICK, session.event()).await.ok().transpose()?.is_some();
        }
    }

    /// Registers the worker, replacing an earlier session with the same name.
    async fn register(&mut self) -> Result<()> {
        for dir in [tree::JOBS, tree::WORKERS, tree::STATUS] {
            self.tree.ensure(dir).await?;
        }
        for former in self.tree.children(tree::STATUS).await? {
            if former.rsplit_once('@').is_some_and(|(_, worker)| worker == self.name) {
                self.tree.delete(&child_of(tree::STATUS, &former)).await?;
            }
        }
        let path = child_of(tree::WORKERS, self.name);
        self.tree.delete(&path).await?;
        let about = serde_json::json!({ "version": env!("CARGO_PKG_VERSION"), "pid": std::process::id() });
        self.tree.create(&path, &about.to_string(), Kind::Ephemeral).await.map(drop)
    }

    async fn read_jobs(&mut self) -> Result<()> {
        let mut wanted = BTreeMap::new();
        for name in self.tree.children(tree::JOBS).await? {
            // If a znode is unreadable or not a job, its process reports that as its status.
            let text = match self.tree.get(&child_of(tree::JOBS, &name)).await {
                Err(error) if matches!(error.downcast_ref(), Some(client::Error::ZooKeeper { .. })) => {
                    Some(String::new())
                }
                znode => znode?.map(|znode| znode.text),
            };
            wanted.extend(
                text.filter(|text| !Job::read(text).is_ok_and(|job| job.state == Wanted::Paused))
                    .map(|text| (name, text)),
            );
        }
        self.charges.iter_mut().for_each(|(name, charge)| charge.want(wanted.remove(name)));
        for (name, text) in wanted {
            let status = Arc::new(Mutex::new(Status::new(State::Waiting, "startup")));
            self.charges.insert(
                name,
                SupervisedJob {
                    wanted: Some(text),
                    process: None,
                    status,
                    pauses: RestartBackoff::default(),
                    due: Instant::now(),
                },
            );
        }
        Ok(())
    }

    /// Stops, reaps and starts processes to match the znodes.
    fn reconcile_processes(&mut self) {
        let mut running = self.charges.values().filter(|charge| charge.process.is_some()).count();
        for (name, charge) in &mut self.charges {
            charge.reconcile_process();
            let Some(text) =
                charge.wanted.clone().filter(|_| charge.process.is_none() && Instant::now() >= charge.due)
            else {
                continue;
            };
            let has_room = (running < JOBS_MAX)
                .then_some(())
                .with_context(|| format!("capacity: a worker runs at most {JOBS_MAX} jobs"));
            match has_room.and_then(|()| start(name, self.connections, charge.status.clone())) {
                Ok(child) => {
                    (charge.process, running) = (Some(Process { child, text, stopping: None }), running + 1)
                }
                Err(error) => charge.fail(Some(sentence(&error))),
            }
        }
        self.charges.retain(|_, charge| charge.wanted.is_some() || charge.process.is_some());
    }

    async fn publish(&mut self, published: &mut BTreeMap<String, Status>) -> Result<()> {
        let path = |job: &str| child_of(tree::STATUS, &format!("{job}@{}", self.name));
        for (job, _) in published.extract_if(.., |job, _| !self.charges.contains_key(job)).collect::<Vec<_>>()
        {
            self.tree.delete(&path(&job)).await?;
        }
        for (job, charge) in &self.charges {
            let mut status = charge.status.lock().clone();
            status.is_lagging =
                status.lags_after.take().is_some_and(|time| crate::flow::now_ms() / 1000 > time);
            let text = serde_json::to_string(&status)?;
            match published.insert(job.clone(), status.clone()) {
                Some(former) if former == status => {}
                Some(_) => self.tree.set(&path(job), &text, -1).await?,
                None => drop(self.tree.create(&path(job), &text, Kind::Ephemeral).await?),
            }
        }
        Ok(())
    }
}

impl SupervisedJob {
    /// Sets the desired job definition. A changed one is tried without backoff.
    fn want(&mut self, wanted: Option<String>) {
        if self.wanted != wanted {
            (self.wanted, self.pauses, self.due) = (wanted, RestartBackoff::default(), Instant::now());
        }
    }

    /// Stops a process that doesn't match the desired definition, and handles one that has exited.
    fn reconcile_process(&mut self) {
        let Some(process) = &mut self.process else { return };
        if self.wanted.as_ref() != Some(&process.text) || process.stopping.is_some() {
            drop(process.child.stdin.take());
            if process.stopping.get_or_insert_with(Instant::now).elapsed() > 2 * SHUTDOWN_TIMEOUT {
                let _has_ended = process.child.kill();
            }
        }
        let Ok(Some(end)) = process.child.try_wait() else { return };
        if self.process.take().is_some_and(|process| process.stopping.is_none()) {
            // With exit code 1 it has already reported the reason.
            self.fail((end.code() != Some(1)).then(|| format!("a retry: its process exited with {end}")));
        }
    }

    fn fail(&mut self, reason: Option<String>) {
        if let Some(reason) = reason {
            *self.status.lock() = Status::new(State::Failed, reason);
        }
        self.due = Instant::now() + self.pauses.next();
    }
}

/// Starts a job's process in its own process group, so that Ctrl-C reaches only the worker, which then stops it cleanly.
fn start(job: &str, connections: &ClusterConnections, status: Arc<Mutex<Status>>) -> Result<Child> {
    let (status_reader, status_writer) = std::io::pipe()?;
    std::thread::Builder::new().stack_size(64 << 10).spawn(move || listen(status_reader, &status))?;
    let mut command = crate::again(connections.password.as_deref());
    command
        .arg(format!("--job={job}"))
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(status_writer.try_clone()?)
        .stderr(status_writer);
    command.spawn().context("its process cannot be started")
}

/// Parses each line from a process as its status. A line that is not JSON is the reason for its exit.
fn listen(status_reader: PipeReader, status: &Mutex<Status>) {
    let (mut status_reader, mut line) = (BufReader::new(status_reader), Vec::new());
    while status_reader
        .by_ref()
        .take(LINE_BYTES_MAX)
        .read_until(b'\n', &mut line)
        .is_ok_and(|count| count > 0)
    {
        let text = String::from_utf8_lossy(&line);
        let reported: Status = serde_json::from_str(&text)
            .unwrap_or_else(|_| Status::new(State::Failed, text.trim().trim_start_matches("zoolog: ")));
        let mut status = status.lock();
        // Merely starting a retry does not clear a failure.
        if status.state != State::Failed
            || (reported.state, &*reported.waits_for) != (State::Waiting, "startup")
        {
            *status = reported;
        }
        line.clear();
    }
}
