//! The process: command line, configuration, one node (or the processes of several), signals, exit code.
//!
//! The system allocator is used. With mimalloc, an idle node took three times the memory and a million znodes a tenth more, at
//! the same speed.
//!
//! Invariants: exit code 0 means a clean stop. Every failure is one line on standard error that explains what to do.
mod banner;
mod before_start;
mod check;
mod cli;
mod dev;
mod diagnostics;
mod dry_run;
mod export;
mod fence;
mod help;
mod import;
mod import_bucket;
mod import_keeper;
mod init;
mod machine;
mod membership;
mod no_arguments;
mod pause_estimate;
mod recover;
mod restart;
mod revert;
mod run_as;
mod scram_users;
mod signals;
mod sql;
mod startup_file;
mod systemd;
mod temporary;

use base::World;
use cli::{Cli, Dev, Serve, Task};
use config::{NodeConfig, image, wiring};
use net::Address;
use node::{Network, Node};
use signals::Signals;
use std::io;
use std::mem::ManuallyDrop;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// How long a clean stop may take.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// The exit code of a node that could not start or had to stop.
const FAILED: u8 = 1;
/// The exit code for a usage error, the same as clap's.
const USAGE: u8 = 2;

fn main() -> ExitCode {
    base::use_built_in_name_services();
    let cli = Cli::read();
    if std::env::args_os().len() <= 1 && !no_arguments::starts_a_node() {
        return ExitCode::from(USAGE);
    }
    let log_level = cli.log_level.clone();
    match cli.task() {
        Task::Client(verb) => {
            commands::run(*verb, commands::Program { definition: cli::definition, check: check::config })
        }
        Task::Sql(sql) => sql::run(&sql),
        Task::Init(init) => init::run(init),
        task => with_diagnostics(task, log_level.as_deref()),
    }
}

/// Runs a task that needs a runtime and logging.
fn with_diagnostics(task: Task, log_level: Option<&str>) -> ExitCode {
    let filter = match diagnostics::Filter::choose(log_level, std::env::var("RUST_LOG").ok().as_deref()) {
        Ok(filter) => filter,
        Err(reason) => {
            eprintln!("zoolog: {reason}");
            return ExitCode::from(USAGE);
        }
    };
    let format = if let Task::Serve(serve) = &task { serve.log_format } else { diagnostics::LogFormat::Text };
    diagnostics::start(filter, format);
    node::use_coordination_time_slice();
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return fail(&format!("the threads of the node cannot be started: {error}")),
    };
    let code = runtime.block_on(run(task, log_level));
    // What still runs ends with the process. Shutting the runtime down would make threads that use its timers panic.
    std::mem::forget(runtime);
    diagnostics::finish();
    code
}

/// Prints the line that explains why the process exits.
fn fail(reason: &str) -> ExitCode {
    diagnostics::fatal(reason);
    ExitCode::from(FAILED)
}

async fn run(task: Task, log_level: Option<&str>) -> ExitCode {
    let ended = execute(task, log_level).await;
    ended.unwrap_or_else(|error| fail(&format!("cannot install signal handlers: {error}")))
}

/// Runs the task. An error means that signal handlers cannot be installed.
async fn execute(task: Task, log_level: Option<&str>) -> io::Result<ExitCode> {
    Ok(match task {
        Task::Client(_) | Task::Sql(_) | Task::Init(_) => unreachable!("verbs have a runtime of their own"),
        Task::Serve(serve) => run_node(machine::world(), &serve, &mut Signals::listen()?).await,
        Task::Dev(Dev { temporary_node: Some(config), .. }) => {
            temporary::unsynced::run(config, &mut Signals::listen()?).await
        }
        Task::Dev(dev) if dev.temporary => temporary::run(&dev, log_level, &mut Signals::listen()?).await,
        Task::Dev(dev) => dev::run(&dev, log_level, &mut Signals::listen()?).await,
        // No signal handlers, so that Ctrl-C exits at the confirmation prompt.
        Task::Recover(recover) => recover::run(&recover),
        Task::Import(import) => import::run(&import).await?,
        Task::Export(export) => export::run(&export),
        Task::Fence(fence) => fence::run(&fence, &mut Signals::listen()?).await,
        Task::Revert(revert) => revert::run(&revert).await,
    })
}

/// Loads the configuration and logs its warnings. On an error, prints the reason and returns the exit code.
fn configured(
    world: &World,
    files: &[PathBuf],
    overrides: &[(String, String)],
    join: &[Address],
) -> Result<NodeConfig, ExitCode> {
    report_diagnostics(config::load(&*world.disk, files, overrides, join))
}

fn report_diagnostics(loaded: Result<NodeConfig, Vec<config::Diagnostic>>) -> Result<NodeConfig, ExitCode> {
    let config = loaded.map_err(|errors| {
        let lines: Vec<String> = errors.iter().map(ToString::to_string).collect();
        fail(&lines.join("\nzoolog: "))
    })?;
    if config.zookeeper.audits {
        diagnostics::audit();
    }
    for warning in config.warnings.iter().chain(&config.directory_warnings) {
        tracing::warn!("{warning}");
    }
    Ok(config)
}

/// Loads the node's configuration and switches to the user that it must run as.
async fn prepared(world: &World, serve: &Serve) -> Result<NodeConfig, ExitCode> {
    let config = if serve.env {
        let reading =
            image::read(&serve.files, &serve.overrides, &serve.join).await.map_err(|reason| fail(&reason))?;
        let mut config = report_diagnostics(config::load_given(&*world.disk, &reading.given))?;
        config.new_cluster_id = reading.cluster_id;
        config.scram_users = reading.scram_users;
        config
    } else if serve.is_temporary {
        let mut loaded = config::load(&*world.disk, &serve.files, &[], &[]);
        loaded.iter_mut().for_each(|config| config.directory_warnings.clear());
        report_diagnostics(loaded)?
    } else {
        configured(world, &serve.files, &serve.overrides, &serve.join)?
    };
    if let Some(user) = serve.run_as {
        run_as::run_as(user, &config).map_err(|reason| fail(&reason))?;
    }
    config.check_empty_start(&*world.disk).map_err(|reason| fail(&reason))?;
    match &check::texts(&config.check_tls())[..] {
        [] => Ok(config),
        errors => Err(fail(&errors.join("\nzoolog: "))),
    }
}

fn not_ready(request: &signals::StopRequest) -> ExitCode {
    tracing::info!("{} before the node was ready", request.name);
    ExitCode::from(request.exit_code)
}

async fn run_node(world: World, serve: &Serve, signals: &mut Signals) -> ExitCode {
    let config = tokio::select! {
        config = prepared(&world, serve) => config,
        request = signals.next() => return not_ready(&request),
    };
    let config = match config {
        Ok(config) => config,
        Err(code) => return code,
    };
    systemd::starting();
    let begun_ms = world.clock.monotonic_ms();
    let membership = membership::LocalMembership::of(&config);
    let (mut port_notes, scram_users) = (config.port_notes.clone(), config.scram_users.clone());
    let mut settings = wiring::settings(config);
    if serve.env && settings.is_broker {
        port_notes.push(banner::kafka_log_messages(settings.ensemble.node_id));
    }
    let is_open = sql::is_open(&settings);
    let file = startup_file::StartupFile::announce(&serve.apply, &settings, &world.problems);
    let sql_listener = match sql::Listener::of(&settings) {
        Ok(listener) => listener,
        Err(reason) => return fail(&reason),
    };
    let starting = async {
        let preloaded = serve.migration.run(&world, &mut settings).await?;
        // A node that is not stopped in order ends with the process, as in a crash. Dropping it would shut down runtimes that are in use.
        let mut node = ManuallyDrop::new(
            Node::open_preloaded(world.clone(), Network::Sockets, settings, preloaded).await?,
        );
        let membership = membership.map(|membership| membership.start(&node));
        let served = node.serve().await;
        if node.ensemble().must_restart() {
            return Err(restart::restart(ManuallyDrop::into_inner(node), None).await);
        }
        served?;
        scram_users::store(&node, &scram_users, &*world.random).await?;
        Ok((node, membership))
    };
    let node = tokio::select! {
        node = starting => node,
        request = signals.next() => return not_ready(&request),
    };
    let (node, _membership) = match node {
        Ok(started) => started,
        Err(error) => return fail(&error.to_string()),
    };
    tracing::info!(took_ms = world.clock.monotonic_ms() - begun_ms, "the node is serving requests");
    if let Some(warning) = banner::warning(&node.places()) {
        tracing::warn!("{warning}");
    }
    let (applied, places) = (file.map(|file| file.start(&node)), node.places());
    let ready = async {
        if let Some(applied) = applied {
            let _sender_dropped = applied.await;
        }
        if let Err(error) = banner::print(&mut std::io::stdout(), &places, &port_notes) {
            tracing::debug!(%error, "cannot write to stdout");
        }
    };
    let worker = sql::Supervisor::start(&node, is_open, sql_listener);
    serve_until_stopped(node, worker, ready, signals).await
}

/// Runs the node until a signal or a failure ends it. systemd is notified after `ready`.
async fn serve_until_stopped(
    node: ManuallyDrop<Node>,
    worker: Option<sql::Supervisor>,
    ready: impl Future<Output = ()>,
    signals: &mut Signals,
) -> ExitCode {
    let request = tokio::select! {
        request = signals.next() => request,
        never = async { ready.await; systemd::report_status(node.ensemble()).await } => match never {},
        reason = node.failed() => {
            if node.ensemble().must_restart() {
                return fail(&restart::restart(ManuallyDrop::into_inner(node), worker).await.to_string());
            }
            tracing::error!(reason, "fatal node error");
            return fail(&format!("the node had to stop: {reason}"));
        }
    };
    tracing::info!("{}: shutting down; a second signal terminates the node immediately", request.name);
    systemd::stopping();
    // Use a separate task, so that the timeout and a second signal work even if a shutdown thread hangs.
    let stopping = base::spawn(async {
        if let Some(worker) = worker {
            worker.stop().await;
        }
        ManuallyDrop::into_inner(node).stop().await
    });
    tokio::select! {
        stopped = tokio::time::timeout(STOP_TIMEOUT, stopping) => match stopped.map(flatten) {
            Ok(Ok(())) => ExitCode::SUCCESS,
            Ok(Err(reason)) => fail(&format!("the node did not stop cleanly: {reason}; recovery runs at the next start")),
            Err(_) => fail(&format!("the node did not stop within {STOP_TIMEOUT:?}; recovery runs at the next start")),
        },
        again = signals.next() => {
            tracing::warn!("{} again: terminating immediately; recovery runs at the next start", again.name);
            ExitCode::from(again.exit_code)
        }
    }
}

/// Treats a panic during shutdown as a failure.
fn flatten(ended: Result<Result<usize, String>, tokio::task::JoinError>) -> Result<(), String> {
    // The front end has already warned about abandoned connections.
    ended.unwrap_or_else(|error| Err(error.to_string())).map(|_left| ())
}
