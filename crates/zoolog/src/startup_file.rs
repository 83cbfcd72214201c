//! `serve --apply`: runs `zoolog apply` before the node reports readiness.
//!
//! Every node of a cluster may do so at once, because a run that loses a race is repeated.
//!
//! Invariants: nothing is deleted, because neither `--prune` nor `--yes` is passed. A failure never stops the node, whose vote and
//! replicas the cluster needs. It delays readiness indefinitely only on a node that has never applied a file, so that drift cannot
//! keep a restarted cluster unready. Tested in `compat/command-line/test_apply_at_startup.py`.
use base::{Backoff, Problems};
use node::{NodeEndpoints, Settings};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;
use tokio::sync::oneshot;

/// Exists in the data directory once the node has applied a file.
const MARKER: &str = ".zoolog_applied";
/// The problem of a node that is ready although its file fails.
const FAILED: &str = "startup_file_failed";
/// The ends of the messages of both problems.
const IS_PENDING: &str = "is being applied";
const IS_RETRIED: &str = "the node keeps trying";
/// Failures before this attempt may be races with other nodes.
const ATTEMPTS_BEFORE_REPORT: u32 = 4;
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The flags of `serve` for the file.
#[derive(clap::Args, Clone, Debug, Default)]
pub(crate) struct ApplyOptions {
    /// Applies this file of `zoolog apply` before the node reports readiness
    #[arg(long, value_name = "FILE", env = "ZOOLOG_APPLY")]
    apply: Option<PathBuf>,

    /// Also writes the sample records of that file into topics that have never had one
    #[arg(long, env = "ZOOLOG_SAMPLE_RECORDS", requires = "apply")]
    sample_records: bool,

    /// A connection flag for that run of `zoolog apply`, such as --apply-arg=--tls
    #[arg(long, value_name = "FLAG", requires = "apply", value_parser = parse_flag)]
    apply_arg: Vec<String>,
}

fn parse_flag(text: &str) -> Result<String, &'static str> {
    match ["--prune", "--yes", "-y", "--dry-run", "--check"].contains(&text) {
        true => Err("expected a connection flag; run `zoolog apply` yourself for this one"),
        false => Ok(text.to_owned()),
    }
}

/// A file that is not applied yet.
pub(crate) struct StartupFile {
    options: ApplyOptions,
    file: PathBuf,
    marker: PathBuf,
    problems: Problems,
    /// The port of the listener between brokers. Its advertised address works from a node, which a published port may not.
    preferred_port: Option<u16>,
}

impl StartupFile {
    /// Makes the node unready until [`StartupFile::start`] has applied the file, if there is one.
    pub(crate) fn announce(
        options: &ApplyOptions,
        settings: &Settings,
        problems: &Problems,
    ) -> Option<StartupFile> {
        let file = options.apply.clone()?;
        problems.raise(admin::STARTUP_FILE_PENDING, "", format!("{} {IS_PENDING}", file.display()));
        let broker = &settings.broker;
        let mut between_brokers =
            broker.listeners.iter().filter(|it| it.name == broker.inter_broker_listener_name);
        Some(StartupFile {
            options: options.clone(),
            file,
            marker: settings.ensemble.dir.join(MARKER),
            problems: problems.clone(),
            preferred_port: between_brokers
                .find(|it| it.protocol == controller::config::SecurityProtocol::Plaintext)
                .map(|it| it.port),
        })
    }

    /// Applies the file in a task, until that succeeds. The result completes when the node may report readiness.
    pub(crate) fn start(self, node: &node::Node) -> oneshot::Receiver<()> {
        let ensemble = node.ensemble();
        // Two nodes could both find a topic empty.
        let is_first_voter = ensemble.voter_ids().into_iter().min() == Some(ensemble.config().node_id);
        let (places, (ready, readiness)) = (node.places(), oneshot::channel());
        base::spawn(self.run(places, is_first_voter, ready));
        readiness
    }

    async fn run(self, places: NodeEndpoints, is_first_voter: bool, ready: oneshot::Sender<()>) {
        let (mut ready, mut backoff) = (Some(ready), Backoff::new(PAUSE_MIN, PAUSE_MAX));
        let (file, has_applied_before) = (self.file.display(), self.marker.exists());
        for attempt in 1.. {
            let Err(reason) = self.attempt(&places, is_first_voter).await else { break };
            let message = format!("cannot apply {file}: {reason}; {IS_RETRIED}");
            if attempt < ATTEMPTS_BEFORE_REPORT {
                tracing::info!("{message}");
            } else {
                tracing::error!("{message}");
                let kind = if has_applied_before { FAILED } else { admin::STARTUP_FILE_PENDING };
                self.problems.raise(kind, "", message);
                if has_applied_before {
                    self.problems.clear(admin::STARTUP_FILE_PENDING, "");
                    drop(ready.take());
                }
            }
            backoff.wait().await;
        }
        tracing::info!("applied {file}");
        if let Err(error) = std::fs::write(&self.marker, "") {
            tracing::warn!(%error, "cannot write {}", self.marker.display());
        }
        self.problems.clear(FAILED, "");
        self.problems.clear(admin::STARTUP_FILE_PENDING, "");
    }

    /// Connects to this node, unless the variables or the flags name other addresses.
    async fn attempt(&self, places: &NodeEndpoints, is_first_voter: bool) -> Result<(), String> {
        let failed = |error: std::io::Error| format!("cannot start zoolog apply: {error}");
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        command.arg("apply").args(&self.options.apply_arg);
        command.args((self.options.sample_records && is_first_voter).then_some("--sample-records"));
        let kafka =
            places.kafka.iter().find(|it| Some(it.port()) == self.preferred_port).or(places.kafka.first());
        for (variable, address) in
            [("ZOOLOG_KAFKA", kafka.copied()), ("ZOOLOG_ZK", places.zookeeper.or(places.zookeeper_secure))]
        {
            if let Some(address) =
                address.filter(|_| std::env::var_os(variable).is_none_or(|it| it.is_empty()))
            {
                command.env(variable, crate::sql::local_address(address));
            }
        }
        command.arg("--").arg(&self.file).stdin(Stdio::null()).kill_on_drop(true);
        let output = command.output().await.map_err(failed)?;
        let errors = String::from_utf8_lossy(&output.stderr);
        // A failed command also prints the cluster's first problem. If that is this one, each message would contain the previous.
        let lines = errors.lines().filter(|line| !line.ends_with(IS_PENDING) && !line.ends_with(IS_RETRIED));
        let errors = Vec::from_iter(lines.map(|line| line.trim_start_matches("zoolog: "))).join("; ");
        if !output.status.success() {
            return Err(if errors.is_empty() { output.status.to_string() } else { errors });
        }
        if !errors.is_empty() {
            tracing::info!("{}: {errors}", self.file.display());
        }
        Ok(())
    }
}
