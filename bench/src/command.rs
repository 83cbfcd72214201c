//! The two subcommands: `run` selects and measures workloads, `report` regenerates the pages.
use crate::runner::Runner;
use crate::server::Context;
use crate::store::Store;
use crate::workload::Workload;
use crate::{etcd, flame_graph, integration, kafka, limits, nisshi, plots, regression, report, summary, zk};
use anyhow::{Context as _, Result, bail, ensure};
use base::SystemClock;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

/// What to measure, and with what.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// The server's binary
    #[arg(long)]
    binary: PathBuf,
    /// The directory with the jars of Apache's servers, one subdirectory each
    #[arg(long)]
    jars: PathBuf,
    /// The binary built from bench/etcd; required for comparisons with etcd
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// The Nisshi binary; required for comparisons with Nisshi
    #[arg(long)]
    nisshi: Option<PathBuf>,
    /// The parent of the servers' data directories; it selects the disk to measure
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    folder: PathBuf,
    /// Fewer workloads and shorter runs: less than ten minutes
    #[arg(long)]
    quick: bool,
    /// Only workloads whose name contains this; may be given several times
    #[arg(long, value_name = "SUBSTRING")]
    only: Vec<String>,
    /// Runs per server and workload; detecting a 10 % difference takes about twelve
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    turns: Option<u16>,
    /// Resume an interrupted benchmark, skipping workloads already measured with this version
    #[arg(long)]
    resume: bool,
    /// Print the names of the workloads and stop
    #[arg(long)]
    list: bool,
    /// Profile one run of each workload with `perf` and write flame graphs to bench/results/flames
    #[arg(long)]
    flames: bool,
    /// Compare with an earlier Zoolog binary and print the differences without writing results
    #[arg(long, value_name = "BINARY", conflicts_with_all = ["flames", "resume"])]
    before: Option<PathBuf>,
    #[command(flatten)]
    out: ReportArguments,
}

/// Where figures are kept and the report goes.
#[derive(clap::Args)]
pub(crate) struct ReportArguments {
    /// The raw figures; those of a run are added to what is there
    #[arg(long)]
    figures: PathBuf,
    /// The root of the checkout, whose bench/results and docs/internals/performance.md are renewed
    #[arg(long)]
    root: PathBuf,
}

/// Measures and writes the report.
pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let mut workloads = workloads(arguments.quick);
    if let Some(turns) = arguments.turns {
        workloads.iter_mut().for_each(|workload| workload.rounds = turns.into());
    }
    if arguments.list {
        workloads.iter().for_each(|workload| println!("{}", workload.name));
        return Ok(());
    }
    // Servers run in folders of their own.
    let context = Context {
        binary: std::path::absolute(&arguments.binary)?,
        jars: std::path::absolute(&arguments.jars)?,
        etcd: arguments.etcd.as_ref().map(std::path::absolute).transpose()?,
        nisshi: arguments.nisshi.as_ref().map(std::path::absolute).transpose()?,
        folder: std::path::absolute(&arguments.folder)?,
        clock: Arc::new(SystemClock::new()),
    };
    let mut store = Store::read(&arguments.out.figures)?;
    store.machine = crate::machine::describe(&arguments.folder);
    store.versions = versions(arguments)?;
    let mut chosen = choose(&workloads, &arguments.only, &store);
    ensure!(!chosen.is_empty(), "no workload has one of {:?} in its name", arguments.only);
    chosen.retain(|workload| !arguments.resume || !store.is_current(&workload.name, arguments.quick));
    if arguments.flames {
        return flame_graph::run(&context, &chosen, &store, &arguments.out.root);
    }
    if let Some(earlier) = &arguments.before {
        return regression::run(&context, earlier, &chosen, &store);
    }
    eprintln!("limits of the machine");
    store.limits = limits::measure(&context.folder, &context.clock, arguments.quick)?;
    let mut runner = Runner::new(&context, arguments.quick.then_some(chosen.len()));
    let mut failed = Vec::new();
    for (number, workload) in chosen.iter().enumerate() {
        eprintln!("{}/{} {}", number + 1, chosen.len(), workload.name);
        let begun = crate::now_us(&context.clock);
        match runner.measure(workload, &store) {
            Ok(record) => store.put(record),
            Err(error) => {
                eprintln!("  failed: {error:#}");
                store.remove(&workload.name);
                failed.push(workload.name.as_str());
            }
        }
        eprintln!("  {:.1} s", (crate::now_us(&context.clock) - begun) as f64 / 1e6);
        store.write(&arguments.out.figures)?;
    }
    report_again(&arguments.out)?;
    if !failed.is_empty() {
        bail!("{} workloads failed: {}", failed.len(), failed.join(", "));
    }
    Ok(())
}

/// Writes the pages and the plots from the figures that are there; without any, the earlier ones stay.
pub(crate) fn report_again(arguments: &ReportArguments) -> Result<()> {
    let store = Store::read(&arguments.figures)?.with_goals_of(&workloads(false));
    ensure!(!store.records.is_empty(), "{} has no figures: measure first", arguments.figures.display());
    plots::draw(&store, &arguments.root)?;
    let page = arguments.root.join(report::PAGE);
    std::fs::write(&page, report::text(&store)).with_context(|| format!("writing {}", page.display()))?;
    summary::write(&store, &arguments.root)
}

/// The versions of what is measured, and of what it runs on.
fn versions(arguments: &Arguments) -> Result<Vec<String>> {
    let zoolog = first_line(Command::new(&arguments.binary).arg("--version"))?;
    // Not every copy of the sources is a checkout.
    let commit = first_line(Command::new("git").current_dir(&arguments.out.root).args([
        "rev-parse",
        "--short",
        "HEAD",
    ]));
    let java = first_line(Command::new("java").arg("-version"))?;
    Ok(vec![commit.map_or(zoolog.clone(), |commit| format!("{zoolog}, commit {commit}")), java])
}

/// The first line that a command prints.
fn first_line(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("starting {command:?}"))?;
    ensure!(output.status.success(), "{command:?} ended with {}", output.status);
    let text = [output.stdout, output.stderr].concat();
    Ok(String::from_utf8_lossy(&text).lines().next().unwrap_or_default().to_owned())
}

pub(crate) fn workloads(quick: bool) -> Vec<Workload> {
    let mut workloads = zk::workloads(quick);
    workloads.extend(integration::workloads(quick));
    workloads.extend(kafka::workloads(quick));
    workloads.extend(etcd::workloads(quick));
    workloads.extend(nisshi::workloads(quick));
    workloads
}

/// The workloads whose names contain one of `only` (all if there is none), and those whose figures they need.
fn choose<'a>(workloads: &'a [Workload], only: &[String], store: &Store) -> Vec<&'a Workload> {
    let named =
        |workload: &&Workload| only.is_empty() || only.iter().any(|part| workload.name.contains(part));
    let chosen: Vec<&Workload> = workloads.iter().filter(named).collect();
    let needed = |workload: &&Workload| {
        named(workload)
            || store.get(&workload.name).is_none()
                && chosen.iter().any(|other| other.half_of.as_ref() == Some(&workload.name))
    };
    workloads.iter().filter(needed).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_is_not_replaced_by_one_without_figures() {
        let folder = tempfile::tempdir().expect("a folder");
        let root = folder.path().to_owned();
        let page = root.join(report::PAGE);
        std::fs::create_dir_all(root.join(plots::FOLDER)).expect("a folder");
        std::fs::write(&page, "measured").expect("a page");
        let arguments = ReportArguments { figures: root.join("figures.jsonl"), root };
        assert!(report_again(&arguments).is_err());
        assert_eq!(std::fs::read_to_string(&page).expect("the page"), "measured");
    }

    /// Whoever changes what the pages say, or the figures, has to write them again: `cargo xtask bench --report`.
    #[test]
    fn the_pages_in_the_repository_are_those_of_their_figures() {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the checkout");
        let store = Store::read(&root.join(plots::FOLDER).join("figures.jsonl")).expect("the figures");
        let store = store.with_goals_of(&workloads(false));
        let read = |page: &str| std::fs::read_to_string(root.join(page)).expect("the page");
        assert!(read(report::PAGE) == report::text(&store), "{} is stale", report::PAGE);
        let summary = read(summary::PAGE);
        assert_eq!(summary::renewed(&summary, &store), Some(summary), "{} is stale", summary::PAGE);
    }
}
