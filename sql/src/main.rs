//! `zoolog-sql`: SQL over the topics of a Kafka cluster, as an ordinary client. It is started by `zoolog sql` and by nodes.
//!
//! A process has one role: one [`statement`], a [`prompt`] or a [`postgres`] listener that starts a process for each statement, the
//! [`worker`](jobs::worker) of a node, or one job of that worker. docs/internals/sql.md explains how the files relate.
//!
//! Invariant: a process runs at most one query, within [`process_limits`], so a failing query never affects another.
mod catalog;
mod compaction;
mod declaration;
mod define;
mod dialect;
mod execution;
mod export;
mod flow;
mod follow;
mod inference;
mod insert;
mod jobs;
mod meter;
mod newest;
mod output;
mod planner;
mod postgres;
mod process_limits;
mod prompt;
mod pruning;
mod query;
mod registry;
mod relay;
mod select;
mod show;
mod source;
mod statement;
mod table;
mod topic;
mod tree;
mod views;

use anyhow::{Context as _, Result};
use clap::Parser;
use std::io;
use std::process::ExitCode;

/// The Kafka client ID, which quotas can refer to.
const CLIENT_ID: &str = "zoolog-sql";

const AFTER_HELP: &str = "\
Examples:
  zoolog sql \"SELECT * FROM orders ORDER BY _timestamp DESC LIMIT 20\"
  zoolog sql \"CREATE STREAM failed AS SELECT * FROM orders WHERE status = 'failed'\"
  zoolog sql \"SHOW JOBS\"
  zoolog sql -o parquet \"SELECT * FROM orders\" > orders.parquet
  zoolog sql --listen localhost:5432

Exit codes: 0 success, 1 failed or incomplete, 2 usage error, 3 not found.";

/// Runs one-time or continuous SQL queries over topics
#[derive(Debug, Parser)]
#[command(name = "zoolog-sql", bin_name = "zoolog sql", version, after_help = AFTER_HELP, max_term_width = 100)]
struct Cli {
    /// The statement. If omitted, statements are read from stdin, each terminated by ; at the end of a line
    statement: Option<String>,

    /// Runs the query continuously, like EMIT CHANGES
    #[arg(short, long)]
    follow: bool,

    /// The output format
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
    output: output::Form,

    /// Runs the cluster's jobs as a worker with this unique name. A worker named after a node ID prefers that node's partitions
    #[arg(long, value_name = "NAME", conflicts_with = "statement", value_parser = tree::name)]
    worker: Option<String>,

    /// Runs this job for the worker.
    #[arg(long, hide = true, requires = "worker")]
    job: Option<String>,

    /// Exits when stdin is closed.
    #[arg(long, hide = true, requires = "worker")]
    attached: bool,

    /// The standard input is a socket to a node, which sends the statement and carries all requests.
    #[arg(long, hide = true, conflicts_with_all = ["statement", "worker"])]
    relayed: bool,

    /// Executes the statement that a listener writes to the standard input.
    #[arg(long, hide = true, requires = "listen")]
    backend: bool,

    #[command(flatten)]
    listener: postgres::Flags,

    #[command(flatten)]
    limits: meter::Limits,

    #[command(flatten)]
    target: commands::Target,
}

fn main() -> ExitCode {
    base::use_built_in_name_services();
    let cli = Cli::parse();
    let ended = std::thread::Builder::new().stack_size(process_limits::STACK_BYTES).spawn(move || run(cli));
    match ended.context("cannot start a thread").map(|thread| thread.join()) {
        Ok(Ok(Ok(code))) => code,
        Ok(Ok(Err(error))) | Err(error) => report(&error),
        // The panic has been printed.
        Ok(Err(_)) => ExitCode::FAILURE,
    }
}

fn run(cli: Cli) -> Result<ExitCode> {
    process_limits::enter(&cli.limits)?;
    if cli.listener.listen.is_some() && !cli.backend {
        return postgres::serve(cli);
    }
    // Queries are computed on this thread. The other one serves connections and heartbeats meanwhile.
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime =
        builder.worker_threads(1).thread_stack_size(process_limits::STACK_BYTES).enable_all().build()?;
    let code = runtime.block_on(run_command(cli));
    runtime.shutdown_background();
    code
}

async fn run_command(cli: Cli) -> Result<ExitCode> {
    if cli.backend {
        return postgres::backend::run(cli).await;
    }
    if cli.relayed {
        let (relay, text, of_node) = relay::NodeSocket::open().await?;
        let urls = std::env::var("ZOOLOG_SCHEMA_REGISTRY").ok().filter(|it| !it.is_empty());
        let named = urls.map(|it| client::registry::Registry::new(&it, &Default::default())).transpose()?;
        let registry = registry::Registry::new(named.or(of_node));
        return execution::execute(&text, &cli, catalog::Catalog::relayed(relay, registry)).await;
    }
    let connections = match cli.target.clone().connections() {
        Ok(connections) => connections,
        Err(reason) => {
            output::note(&reason);
            return Ok(ExitCode::from(2));
        }
    };
    let registry = registry::Registry::new(Some(connections.registry.clone()));
    match (&cli.worker, &cli.job, &cli.statement) {
        (Some(worker), Some(job), _) => jobs::runner::run(worker, job, connections, registry).await,
        (Some(name), None, _) => jobs::worker::run(name, connections, cli.attached).await,
        (None, _, Some(text)) => {
            let cluster = commands::Contacted::of_kafka(&connections.kafka);
            let opened = catalog::Catalog::open(connections, registry).await;
            let done = async { execution::execute(text, &cli, opened?).await }.await;
            // An I/O error is local, as when the reader has closed the output.
            if let Some(error) = done.as_ref().err().filter(|it| !it.is::<io::Error>()) {
                cluster.explain(sentence(error)).await;
            }
            done
        }
        (None, _, None) if cli.output == output::Form::Parquet => {
            anyhow::bail!("a Parquet file has one result; give the statement as an argument")
        }
        (None, _, None) => prompt::run(connections.password.as_deref()).await,
    }
}

/// A command that runs this binary with the same arguments, and the password if one was entered.
fn again(password: Option<&str>) -> std::process::Command {
    let mut arguments = std::env::args_os();
    // Not the file of this process, which an upgrade may have replaced.
    let mut command = std::process::Command::new(arguments.next().unwrap_or_default());
    command.args(arguments).envs(password.map(|password| ("ZOOLOG_PASSWORD", password)));
    command
}

/// An error as one line.
fn sentence(error: &anyhow::Error) -> String {
    let mut parts = Vec::new();
    for cause in error.chain() {
        if let Some(error) = cause.downcast_ref::<datafusion::error::DataFusionError>() {
            parts.push(planner::explained(error));
            break;
        }
        parts.push(cause.downcast_ref().map_or_else(|| cause.to_string(), commands::explained));
    }
    parts.join(": ").split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Prints the error, and returns the exit code.
fn report(error: &anyhow::Error) -> ExitCode {
    // The reader of the output has closed it, as `head` does.
    if error.downcast_ref::<io::Error>().is_some_and(|it| it.kind() == io::ErrorKind::BrokenPipe) {
        return ExitCode::SUCCESS;
    }
    output::note(&sentence(error));
    ExitCode::from(if error.downcast_ref().is_some_and(client::Error::is_missing) { 3 } else { 1 })
}
