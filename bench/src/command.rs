//! The two subcommands: `run` selects and measures workloads, `report` regenerates the pages.
//!
//! Invariant: each published result names its commit. A run of selected workloads writes to an untracked directory.
use crate::network::Network;
use crate::runner::Runner;
use crate::server::Context;
use crate::store::{Record, Setup, Store};
use crate::workload::Workload;
use crate::{flame_graph, kafka, limits, plots, regression, report, summary, zk};
use anyhow::{Context as _, Result, bail, ensure};
use base::{Clock, SystemClock};
use jiff::Timestamp;
use serde_json::{Value, json};
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

/// The results of selected workloads and of quick runs.
const UNPUBLISHED: &str = "target/bench/results";

/// What to measure, and with what.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// The server's binary
    #[arg(long)]
    binary: PathBuf,
    /// The directory with the jars of Apache's servers, in one subdirectory each
    #[arg(long)]
    jars: PathBuf,
    /// A Python with the packages of compat/requirements.txt, for librdkafka and the S3 server
    #[arg(long, default_value = "python3")]
    python: PathBuf,
    /// Where the servers' data directories are created; it decides which disk is measured
    #[arg(long = "folder", default_value_os_t = std::env::temp_dir())]
    directory: PathBuf,
    /// Shorter warm-ups and, without --only, fewer workloads: less than ten minutes
    #[arg(long)]
    quick: bool,
    /// Run only the workloads whose name contains this; may be repeated
    #[arg(long, value_name = "SUBSTRING")]
    only: Vec<String>,
    /// The number of turns per side and workload; a difference of 10% needs about 12
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    turns: Option<u16>,
    /// Replace the published results that are not of this commit; with --only, a part of them
    #[arg(long, conflicts_with = "quick")]
    resume: bool,
    /// Print the names of the workloads and stop
    #[arg(long)]
    list: bool,
    /// Profile one turn of each workload with `perf` and write flame graphs to target/bench/flames
    #[arg(long)]
    flames: bool,
    /// Compare with this Zoolog binary instead of the peer; prints the ratios and writes nothing
    #[arg(long, value_name = "BINARY", conflicts_with_all = ["flames", "resume"])]
    before: Option<PathBuf>,
    #[command(flatten)]
    out: ReportArguments,
}

/// Where the results go.
#[derive(clap::Args)]
pub(crate) struct ReportArguments {
    /// The checkout in which bench/results, README.md and docs/internals/performance.md are updated
    #[arg(long)]
    root: PathBuf,
}

/// Measures and writes the report.
pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let mut workloads = workloads(arguments.quick && arguments.only.is_empty());
    if let Some(turns) = arguments.turns {
        workloads.iter_mut().for_each(|workload| workload.rounds = turns.into());
    }
    if arguments.list {
        workloads.iter().for_each(|workload| println!("{}", workload.name));
        return Ok(());
    }
    // Servers run in directories of their own.
    let context = Context {
        root: std::path::absolute(&arguments.out.root)?,
        binary: std::path::absolute(&arguments.binary)?,
        jars: std::path::absolute(&arguments.jars)?,
        python: if arguments.python.exists() {
            std::path::absolute(&arguments.python)?
        } else {
            arguments.python.clone()
        },
        directory: std::path::absolute(&arguments.directory)?,
        clock: Arc::new(SystemClock::new()),
    };
    let root = &arguments.out.root;
    let setup = setup(arguments, context.clock.wall_ms())?;
    let publishes = arguments.resume || arguments.only.is_empty() && !arguments.quick;
    let directory = root.join(if publishes { plots::DIRECTORY } else { UNPUBLISHED });
    let mut store = if arguments.resume { report::read(&directory)? } else { Store::default() };
    let only = &arguments.only;
    let is_selected = |it: &Workload| only.is_empty() || only.iter().any(|part| it.name.contains(part));
    ensure!(workloads.iter().any(is_selected), "no workload has one of {only:?} in its name");
    workloads.retain(|workload| publishes || is_selected(workload));
    let is_due = |workload: &&Workload| {
        is_selected(workload) && store.get(&workload.name).is_none_or(|it| it.setup.version != setup.version)
    };
    let chosen: Vec<&Workload> = workloads.iter().filter(is_due).collect();
    // Report missing privileges before anything is measured.
    drop(chosen.iter().find_map(|workload| workload.round_trip).map(Network::enter).transpose()?);
    if arguments.flames {
        return flame_graph::run(&context, &chosen, root);
    }
    if let Some(earlier) = &arguments.before {
        return regression::run(&context, earlier, &chosen);
    }
    fs::create_dir_all(&directory).with_context(|| format!("creating {}", directory.display()))?;
    eprintln!("limits of the machine");
    store.limits = limits::measure(&context.directory, &context.clock, !publishes)?;
    let mut runner = Runner::new(&context, arguments.quick.then_some(chosen.len()));
    let mut failed = Vec::new();
    for (number, workload) in chosen.iter().enumerate() {
        eprintln!("{}/{} {}", number + 1, chosen.len(), workload.name);
        let begun = crate::now_us(&context.clock);
        match runner.measure(workload) {
            Ok(turns) => {
                append_raw(root, &json!({ "workload": workload.name, "setup": setup, "turns": turns }))?;
                store.put(Record::new(workload, setup.clone(), &turns));
            }
            Err(error) => {
                eprintln!("  failed: {error:#}");
                failed.push(workload.name.as_str());
            }
        }
        eprintln!("  {:.1} s", (crate::now_us(&context.clock) - begun) as f64 / 1e6);
        report::write(&store, &workloads, &directory)?;
    }
    if publishes {
        report_again(&arguments.out)?;
    } else {
        plots::draw(&store, &workloads, &directory)?;
    }
    eprintln!("results: {}", directory.join(report::PAGE).display());
    if !failed.is_empty() {
        bail!("{} workloads failed: {}", failed.len(), failed.join(", "));
    }
    Ok(())
}

/// Regenerates the pages and plots from the stored results. Without results, the existing ones are kept.
pub(crate) fn report_again(arguments: &ReportArguments) -> Result<()> {
    let directory = arguments.root.join(plots::DIRECTORY);
    let (mut store, workloads) = (report::read(&directory)?, published());
    store.records.retain(|record| workloads.iter().any(|workload| workload.name == record.name));
    ensure!(!store.records.is_empty(), "{} has no results; run the benchmark first", report::PAGE);
    plots::draw(&store, &workloads, &directory)?;
    report::write(&store, &workloads, &directory)?;
    summary::write(&store, &arguments.root)
}

/// Appends the figures of every turn to an untracked file.
fn append_raw(root: &Path, line: &Value) -> Result<()> {
    let directory = root.join("target").join("bench");
    let path = directory.join("figures.jsonl");
    fs::create_dir_all(directory)
        .and_then(|()| writeln!(fs::File::options().create(true).append(true).open(&path)?, "{line}"))
        .with_context(|| format!("writing {}", path.display()))
}

/// The setup of a benchmark that starts now.
fn setup(arguments: &Arguments, now_ms: i64) -> Result<Setup> {
    let zoolog = first_line(Command::new(&arguments.binary).arg("--version"))?;
    // The source tree may not be a Git checkout.
    let commit = first_line(Command::new("git").current_dir(&arguments.out.root).args([
        "rev-parse",
        "--short",
        "HEAD",
    ]));
    let java = first_line(Command::new("java").arg("-version"))?;
    Ok(Setup {
        version: commit.map_or(zoolog.clone(), |commit| format!("{zoolog}, commit {commit}")),
        java,
        machine: crate::machine::describe(&arguments.directory),
        date: Timestamp::from_millisecond(now_ms)?.strftime("%F").to_string(),
        quick: arguments.quick,
    })
}

/// The first line that a command prints.
fn first_line(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("starting {command:?}"))?;
    ensure!(output.status.success(), "{command:?} ended with {}", output.status);
    let text = [output.stdout, output.stderr].concat();
    Ok(String::from_utf8_lossy(&text).lines().next().unwrap_or_default().to_owned())
}

/// The workloads of a default run.
pub(crate) fn published() -> Vec<Workload> {
    workloads(false)
}

fn workloads(quick: bool) -> Vec<Workload> {
    let mut workloads = zk::workloads(quick);
    workloads.extend(kafka::workloads(quick));
    workloads
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_is_not_replaced_by_one_without_figures() {
        let directory = tempfile::tempdir().expect("a directory");
        let root = directory.path().to_owned();
        let page = root.join(plots::DIRECTORY).join(report::PAGE);
        std::fs::create_dir_all(root.join(plots::DIRECTORY)).expect("a directory");
        std::fs::write(&page, "measured").expect("a page");
        let arguments = ReportArguments { root };
        assert!(report_again(&arguments).is_err());
        assert_eq!(std::fs::read_to_string(&page).expect("the page"), "measured");
    }

    /// After changing the page text or the results, regenerate the pages with `cargo xtask bench --report`.
    #[test]
    fn the_checked_in_pages_match_the_stored_results() {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the checkout");
        let directory = root.join(plots::DIRECTORY);
        let store = report::read(&directory).expect("the results");
        let read = |path: PathBuf| std::fs::read_to_string(path).expect("the page");
        assert!(
            read(directory.join(report::PAGE)) == report::text(&store, &published()),
            "{} is stale",
            report::PAGE
        );
        for section in summary::SECTIONS {
            let page = read(root.join(section.page));
            assert_eq!(section.renewed(&page, &store), Some(page), "{} is stale", section.page);
        }
    }
}
