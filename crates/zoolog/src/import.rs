//! `zoolog import`: a dry run of a migration, or a copy of a running cluster into a new node's directories.
//!
//! Invariants: `--check` writes and locks nothing, and exits with 1 if startup would reject the data or the configuration.
//! Nothing is ever written to a source.
use crate::cli::parse_override;
use crate::dry_run::Check;
use crate::signals::Signals;
use crate::{configured, fail};
use base::World;
use base::properties::{FILE_BYTES_MAX, Properties};
use clap::{ArgGroup, Args};
use client::kafka::{Kafka, PORT_DEFAULT};
use client::{Access, parse_servers};
use commands::Contacted;
use config::wiring;
use import::{ImportError, Mirror, Observer, Progress};
use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use takeover::Report;

const HELP: &str = "\
Imports a running Kafka, ZooKeeper or ClickHouse Keeper cluster into a new node, restores a cluster from its bucket, or does a dry run of an in-place migration.

If you have the Apache servers' data directories, no import is needed: stop the servers and run `zoolog \
serve` with their configuration files. --check reports what would be migrated, what would be skipped, \
how long it would take, and whether ZooKeeper sessions would survive the pause. It writes nothing, so the Apache server can keep running.

--from-kafka and --from-zookeeper write to the directories of a node that has never run. Pass the \
configuration files and overrides that it will run with. Both replicate continuously and report when \
they have caught up. --from-keeper writes to such directories too, but copies once: stop the source's clients first.

--from-bucket restores a lost Zoolog cluster into such directories, and reports what was lost.

Examples:
  zoolog import --check zoo.cfg server.properties
  zoolog import --check zoo.cfg --rolling
  zoolog import --check /var/lib/zookeeper /var/lib/kafka
  zoolog import server.properties --from-kafka old1:9092            replicates until Ctrl-C
  zoolog import server.properties --from-kafka old1:9092 --finish   after stopping the source's clients
  zoolog import zoo.cfg --from-zookeeper zk1:2888,zk2:2888,zk3:2888
  zoolog import zoo.cfg --from-keeper keeper1:9181
  zoolog import server.properties --from-bucket s3://bucket/prefix --dry-run";

/// The usual first port of a `server.N` entry.
const QUORUM_PORT_DEFAULT: u16 = 2888;
/// How often progress is reported.
pub(crate) const PROGRESS_INTERVAL_MS: u64 = 2_000;
/// The backoff after a failure of the source.
const PAUSE: Duration = Duration::from_secs(1);

/// The arguments of `import`.
#[derive(Args, Clone, Debug)]
#[command(long_about = HELP, group = ArgGroup::new("what").required(true))]
pub(crate) struct Import {
    /// Does a dry run on one server's configuration files and its data, or only on its data directories
    #[arg(long, value_name = "FILE|DIR", num_args = 0.., value_delimiter = ',', group = "what")]
    check: Vec<PathBuf>,

    /// Makes --check fail unless the running ZooKeeper server can be replaced while the others keep serving
    #[arg(long, conflicts_with_all = ["from_kafka", "from_zookeeper", "from_keeper", "from_bucket"])]
    rolling: bool,

    /// The bootstrap servers of a running Kafka-compatible cluster
    #[arg(long, value_name = "HOST:PORT,...", group = "what")]
    from_kafka: Option<String>,

    /// Completes the import: catches up, copies settings, ACLs, quotas and groups, and verifies the result
    #[arg(long, conflicts_with_all = ["check", "from_zookeeper", "from_keeper"])]
    finish: bool,

    /// A client properties file with the TLS and SASL settings for the source
    #[arg(long, value_name = "FILE", conflicts_with_all = ["check", "from_zookeeper"])]
    command_config: Option<PathBuf>,

    /// The servers of a running Apache ZooKeeper ensemble, with their quorum ports (the first port in server.N)
    #[arg(long, value_name = "HOST:PORT,...", group = "what")]
    from_zookeeper: Option<String>,

    /// The client ports of a running ClickHouse Keeper or ZooKeeper
    #[arg(long, value_name = "HOST:PORT,...", group = "what")]
    from_keeper: Option<String>,

    /// The digest user for --from-keeper, with the password in ZOOLOG_PASSWORD
    #[arg(long, value_name = "NAME", conflicts_with_all = ["check", "from_kafka", "from_zookeeper"])]
    user: Option<String>,

    /// The remote.log.storage.url of a Zoolog cluster; requires --dry-run or --take-over
    #[arg(long, value_name = "URL", group = "what", requires = "bucket_mode", conflicts_with_all = ["finish", "command_config", "user"])]
    from_bucket: Option<String>,

    #[command(flatten)]
    bucket: crate::import_bucket::BucketOptions,

    /// The configuration files that the new node will be started with
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,

    /// Sets a key, overriding the files
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    overrides: Vec<(String, String)>,
}

type Outcome = Result<ExitCode, Box<dyn Error>>;

/// Runs the command. An error means that signals can't be received.
pub(crate) async fn run(import: &Import) -> io::Result<ExitCode> {
    let world = crate::machine::world();
    let settings = || configured(&world, &import.files, &import.overrides, &[]).map(wiring::settings);
    let outcome = match (&import.from_kafka, &import.from_zookeeper, &import.from_keeper) {
        (None, None, None) => match import.from_bucket.as_ref().map(|url| (url, settings())) {
            Some((url, Ok(settings))) => {
                crate::import_bucket::run(&world, url, &import.bucket, settings).await
            }
            Some((_, Err(code))) => Ok(code),
            None => check_import(&world, import).await,
        },
        (_, _, Some(servers)) => match settings() {
            Ok(settings) => from_keeper(&world, servers, &settings, import).await,
            Err(code) => Ok(code),
        },
        (Some(servers), _, _) => match settings() {
            Ok(settings) => from_kafka(&world, servers, settings, import, &mut Signals::listen()?).await,
            Err(code) => Ok(code),
        },
        (_, Some(servers), _) => match settings() {
            Ok(settings) => from_zookeeper(&world, servers, &settings, &mut Signals::listen()?).await,
            Err(code) => Ok(code),
        },
    };
    Ok(outcome.unwrap_or_else(|error| fail(&error.to_string())))
}

async fn check_import(world: &World, import: &Import) -> Outcome {
    let (mut files, dirs): (Vec<PathBuf>, Vec<PathBuf>) =
        import.check.iter().cloned().partition(|path| path.exists() && !path.is_dir());
    files.extend_from_slice(&import.files);
    Check { files: &files, dirs: &dirs, overrides: &import.overrides, is_rolling: import.rolling }
        .run(world)
        .await
}

/// The content of `--command-config`.
pub(crate) fn client_properties(world: &World, file: Option<&Path>) -> Result<Properties, String> {
    let mut properties = Properties::new();
    if let Some(file) = file {
        let content = world
            .disk
            .read_file(file, FILE_BYTES_MAX)
            .map_err(|error| format!("{}: {error}", file.display()))?;
        properties = Properties::parse(&content).map_err(|error| format!("{} {error}", file.display()))?;
    }
    Ok(properties)
}

async fn from_keeper(world: &World, servers: &str, settings: &node::Settings, import: &Import) -> Outcome {
    let properties = client_properties(world, import.command_config.as_deref())?;
    let report =
        crate::import_keeper::run(world, servers, &properties, import.user.as_deref(), settings).await?;
    print(&report, "imported", "skipped");
    Ok(ExitCode::SUCCESS)
}

async fn from_kafka(
    world: &World,
    servers: &str,
    settings: node::Settings,
    import: &Import,
    signals: &mut Signals,
) -> Outcome {
    let properties = client_properties(world, import.command_config.as_deref())?;
    let kafka = Kafka::new(parse_servers(servers, PORT_DEFAULT)?, Access::for_kafka(&properties)?);
    let source = Contacted::of_kafka(&kafka);
    let opened = Mirror::open(world.clone(), kafka, &node::directories_of(&settings), settings.broker).await;
    let mut mirror = explained(&source, opened).await?;
    let request = tokio::select! {
        report = follow(world, &mut mirror, &source, import.finish) => {
            print(&explained(&source, report).await?, "imported", "skipped");
            return Ok(ExitCode::SUCCESS);
        }
        request = signals.next() => request,
    };
    mirror.save()?;
    println!("stopped; run the same command to resume, or add --finish to complete the import");
    Ok(if import.finish { ExitCode::from(request.exit_code) } else { ExitCode::SUCCESS })
}

/// Names the source's problem, if it has one, before an error.
pub(crate) async fn explained<T, E: Error>(source: &Contacted, outcome: Result<T, E>) -> Result<T, E> {
    if let Some(message) = outcome.as_ref().err().map(E::to_string) {
        source.explain(message).await;
    }
    outcome
}

/// Copies indefinitely, or until source and target are equal and the import is finished.
async fn follow(
    world: &World,
    mirror: &mut Mirror,
    source: &Contacted,
    finishes: bool,
) -> Result<Report, ImportError> {
    let (mut reported_ms, mut reported) = (world.clock.monotonic_ms(), None);
    let mut is_explained = false;
    loop {
        let progress = match mirror.copy().await {
            Ok(progress) => progress,
            Err(error) if error.is_retriable() => {
                if !std::mem::replace(&mut is_explained, true) {
                    source.explain(error.to_string()).await;
                }
                tracing::warn!("{error}; retrying");
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            Err(error) => return Err(error),
        };
        is_explained = false;
        let span_ms = world.clock.monotonic_ms() - reported_ms;
        if reported != Some(progress) && (span_ms >= PROGRESS_INTERVAL_MS || reported.is_none()) {
            println!("{}", line(&reported.unwrap_or_default(), &progress, span_ms));
            (reported_ms, reported) = (reported_ms + span_ms, Some(progress));
        }
        if finishes && progress.is_equal() {
            return mirror.finish().await;
        }
        // Without leaders or partitions, no fetch has waited, so pause here.
        if progress.behind == 0 && (progress.unknown > 0 || progress.partitions == 0) {
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// The progress of the copy, and its rate since the previous line.
fn line(before: &Progress, now: &Progress, span_ms: u64) -> String {
    const MIB: f64 = (1 << 20) as f64;
    let seconds = span_ms.max(1) as f64 / 1_000.0;
    let rate = (now.bytes - before.bytes) as f64 / MIB / seconds;
    let copied =
        format!("{} partitions, {:.1} MiB copied, {rate:.1} MiB/s", now.partitions, now.bytes as f64 / MIB);
    match now.offsets - before.offsets {
        _ if now.is_equal() => format!("{copied}; caught up"),
        _ if now.unknown > 0 => format!("{copied}; waiting for the leaders of {}", now.unknown),
        ..=0 => format!("{copied}; {} offsets behind", now.behind),
        done => format!(
            "{copied}; {} offsets behind, about {:.0} s left",
            now.behind,
            (now.behind as f64 * seconds / done as f64).ceil()
        ),
    }
}

async fn from_zookeeper(
    world: &World,
    servers: &str,
    settings: &node::Settings,
    signals: &mut Signals,
) -> Outcome {
    let (servers, dirs) = (parse_servers(servers, QUORUM_PORT_DEFAULT)?, node::directories_of(settings));
    let client_port = settings.zookeeper.as_ref().map(|frontend| frontend.client_port);
    let is_ending = Arc::new(AtomicBool::new(false));
    let (world, ending) = (world.clone(), is_ending.clone());
    let mut observing = tokio::task::spawn_blocking(move || {
        let print_line = &|line: &str| println!("{line}");
        Observer { world: &world, servers: &servers, client_port, is_ending: &ending, report: print_line }
            .run(&dirs)
    });
    loop {
        tokio::select! {
            report = &mut observing => {
                print(&report??, "imported", "skipped");
                return Ok(ExitCode::SUCCESS);
            }
            // The first signal requests the final copy of the tree, and the second aborts.
            request = signals.next() => if is_ending.swap(true, Ordering::Relaxed) {
                return Ok(ExitCode::from(request.exit_code));
            },
        }
    }
}

/// Prints a report under two headings.
pub(crate) fn print(report: &Report, taken: &str, left: &str) {
    for (heading, lines) in [(taken, &report.taken), (left, &report.left)] {
        if !lines.is_empty() {
            println!("{heading}\n  {}", lines.join("\n  "));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_progress_line_shows_the_rate_and_the_time_left() {
        let before = Progress { partitions: 3, offsets: 100, bytes: 1 << 20, ..Progress::default() };
        let now = Progress { behind: 1_000, offsets: 300, bytes: 5 << 20, ..before };
        assert_eq!(
            line(&before, &now, 2_000),
            "3 partitions, 5.0 MiB copied, 2.0 MiB/s; 1000 offsets behind, about 10 s left"
        );
        assert!(line(&before, &before, 2_000).ends_with("0.0 MiB/s; caught up"));
        assert!(
            line(&before, &Progress { unknown: 1, ..before }, 2_000)
                .ends_with("waiting for the leaders of 1")
        );
    }
}
